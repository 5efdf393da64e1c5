//! `stay top`: the live view, or the CPU and memory that nodes and pods use.

mod history;
mod routes;

use std::cmp::Reverse;

use anyhow::bail;
use api_client::Selection;
use model::table::since;
use objects::resources::{Amount, Quantities, Resources};
use proto::{
    Kind,
    forestay::node::v1::{HistorySelector, UsageKind},
    k8s::{
        core::v1::{Node, Pod},
        metrics::v1beta1::{NodeMetrics, PodMetrics},
    },
};

use self::history::Report;
use crate::{
    flags::SelectorFlags,
    live,
    output::{
        Streams, columns,
        usage::{cpu, memory},
    },
    session::Session,
};

/// Show a live view of the cluster. To show only CPU and memory usage, use `stay top nodes` or `stay top pods`
#[derive(Debug, clap::Args)]
pub struct Top {
    #[command(subcommand)]
    pub of: Option<TopOf>,
}

#[derive(Debug, clap::Subcommand)]
pub enum TopOf {
    #[command(visible_aliases = ["node", "no"])]
    Nodes(TopNodes),
    #[command(visible_aliases = ["pod", "po"])]
    Pods(TopPods),
    #[command(visible_aliases = ["claim", "pvc"])]
    Claims(TopClaims),
    #[command(visible_aliases = ["route", "ingress"])]
    Routes(routes::TopRoutes),
}

/// Show resource usage for nodes, both in absolute terms and as a percentage of allocatable resources
#[derive(Debug, clap::Args)]
pub struct TopNodes {
    /// Node name; defaults to all nodes
    #[arg(conflicts_with = "selector")]
    pub name: Option<String>,
    /// Label selector, such as key1=value1,key2!=value2,key3 in (a,b)
    #[arg(short = 'l', long, value_name = "LABELS")]
    pub selector: Option<String>,
    /// Sort by this resource, highest first
    #[arg(long, value_enum)]
    pub sort_by: Option<SortBy>,
    /// Omit column headers
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub no_headers: bool,
    /// Show usage as a percentage of the node's capacity
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub show_capacity: bool,
    /// Show usage over this period, such as 12h or 7d; with a name, as a timeline
    #[arg(long, value_name = "SPAN", value_parser = history::period, conflicts_with_all = ["selector", "show_capacity"])]
    pub since: Option<u32>,
}

/// Show resource usage for pods or their containers
#[derive(Debug, clap::Args)]
pub struct TopPods {
    /// Pod name; defaults to all pods in the namespace
    #[arg(conflicts_with_all = ["selector", "field_selector"])]
    pub name: Option<String>,
    #[command(flatten)]
    pub selector_flags: SelectorFlags,
    /// Sort by this resource, highest first
    #[arg(long, value_enum)]
    pub sort_by: Option<SortBy>,
    /// Show usage for each container
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub containers: bool,
    /// Omit column headers
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub no_headers: bool,
    /// Print the total resource usage
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub sum: bool,
    /// Show usage over this period, such as 12h or 7d; with a name, as a timeline
    #[arg(long, value_name = "SPAN", value_parser = history::period, conflicts_with_all = ["field_selector", "containers", "sum"])]
    pub since: Option<u32>,
}

/// Show the disk usage of mounted PersistentVolumeClaims
#[derive(Debug, clap::Args)]
pub struct TopClaims {
    /// Claim name, to show a timeline; defaults to all claims in the namespace
    #[arg(conflicts_with = "all_namespaces")]
    pub name: Option<String>,
    /// Include all namespaces
    #[arg(short = 'A', long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub all_namespaces: bool,
    /// Omit column headers
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub no_headers: bool,
    /// Show usage over this period, such as 12h or 7d
    #[arg(long, value_name = "SPAN", value_parser = history::period, default_value = "10m")]
    pub since: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum SortBy {
    Cpu,
    Memory,
}

/// A pod of this age should be measured.
const MEASURED_AFTER_SECONDS: i64 = 120;

impl Top {
    /// `help` renders the help of this verb.
    pub async fn run(self, help: fn() -> String, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
        match self.of {
            Some(TopOf::Nodes(nodes)) => nodes.run(session, streams).await?,
            Some(TopOf::Pods(pods)) => pods.run(session, streams).await?,
            Some(TopOf::Claims(claims)) => claims.run(session, streams).await?,
            Some(TopOf::Routes(routes)) => routes.run(session, streams).await?,
            None if live::is_present() => {
                return live::run(
                    session,
                    |session, word, namespace| Box::pin(super::get::table(session, word, namespace)),
                    streams,
                )
                .await;
            }
            None => {
                // Nobody would see a live view.
                write!(streams.err, "{}", help())?;
                return Ok(1);
            }
        }
        Ok(0)
    }
}

impl TopClaims {
    async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let Self { name, all_namespaces, no_headers, since } = self;
        let namespace = if all_namespaces { String::new() } else { session.namespace() };
        let selector = HistorySelector { namespace, name: name.unwrap_or_default(), ..Default::default() };
        Report { kind: UsageKind::Claim, selector, since, sort_by: None, no_headers }.print(session, streams).await
    }
}

impl TopNodes {
    async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        if let Self { since: Some(since), sort_by, no_headers, .. } = self {
            let selector = HistorySelector { name: self.name.unwrap_or_default(), ..Default::default() };
            return Report { kind: UsageKind::Node, selector, since, sort_by, no_headers }
                .print(session, streams)
                .await;
        }
        let client = session.client()?;
        let (mut metrics, nodes) = match &self.name {
            Some(name) => (vec![client.get::<NodeMetrics>("", name).await?], vec![client.get::<Node>("", name).await?]),
            None => {
                let selection = Selection { labels: self.selector.clone().unwrap_or_default(), ..Default::default() };
                let metrics = client.list::<NodeMetrics>("", selection.clone()).await?.0;
                (metrics, client.list::<Node>("", selection).await?.0)
            }
        };
        if metrics.is_empty() {
            bail!("metrics not available yet");
        }
        metrics.sort_by_key(|node| order(self.sort_by, &Resources::of(&node.usage), &[&node.meta().name]));
        let header = ["NAME", "CPU(cores)", "CPU(%)", "MEMORY(bytes)", "MEMORY(%)"];
        let mut rows: Vec<Vec<String>> = if self.no_headers { Vec::new() } else { vec![row(header)] };
        for measured in &metrics {
            let name = &measured.meta().name;
            let node = nodes.iter().find(|node| node.meta().name == *name);
            let available = node.map(|node| self.available(node)).unwrap_or_default();
            rows.push(node_row(name, &measured.usage, &available));
        }
        let is_measured = |node: &&Node| metrics.iter().any(|measured| measured.meta().name == node.meta().name);
        for node in nodes.iter().filter(|node| !is_measured(node)) {
            let unknown = "<unknown>";
            rows.push(row([node.meta().name.as_str(), unknown, unknown, unknown, unknown]));
        }
        Ok(columns::print(streams.out, &rows)?)
    }

    fn available(&self, node: &Node) -> Resources {
        let status = node.status.clone().unwrap_or_default();
        Resources::of(if self.show_capacity { &status.capacity } else { &status.allocatable })
    }
}

fn node_row(name: &str, usage: &Quantities, available: &Resources) -> Vec<String> {
    let used = Resources::of(usage);
    let percent = |resource| format!("{}%", used.get(resource).percent_of(available.get(resource)));
    let (cpu, memory) = (cpu(used.get("cpu")), memory(used.get("memory")));
    row([name, &cpu, &percent("cpu"), &memory, &percent("memory")])
}

impl TopPods {
    async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let client = session.client()?;
        let is_everywhere = self.selector_flags.all_namespaces;
        let namespace = if is_everywhere { String::new() } else { session.namespace() };
        if let Self { since: Some(since), sort_by, no_headers, .. } = self {
            let (name, labels) = (self.name.unwrap_or_default(), self.selector_flags.selection().labels);
            let selector = HistorySelector { namespace, name, labels, ..Default::default() };
            return Report { kind: UsageKind::Pod, selector, since, sort_by, no_headers }.print(session, streams).await;
        }
        let mut metrics = match &self.name {
            Some(name) => vec![client.get::<PodMetrics>(&namespace, name).await?],
            None => client.list::<PodMetrics>(&namespace, self.selector_flags.selection()).await?.0,
        };
        if metrics.is_empty() {
            let pods = client.list::<Pod>(&namespace, self.selector_flags.selection()).await?.0;
            explain_absence(&pods, jiff::Timestamp::now().as_second())?;
            match is_everywhere {
                true => writeln!(streams.err, "No resources found")?,
                false => writeln!(streams.err, "No resources found in {namespace} namespace.")?,
            }
            return Ok(());
        }
        metrics.sort_by_key(|pod| {
            let namespace = if is_everywhere { pod.meta().namespace.as_str() } else { "" };
            order(self.sort_by, &total(pod), &[namespace, &pod.meta().name])
        });
        Ok(columns::print(streams.out, &self.rows(&metrics))?)
    }

    fn rows(&self, metrics: &[PodMetrics]) -> Vec<Vec<String>> {
        // Which of the columns in front of the usage are there: namespace, pod, name.
        let shown = [self.selector_flags.all_namespaces, self.containers, true];
        let line = |names: [&str; 3], cpu: &str, memory: &str| {
            let names = names.into_iter().zip(shown).filter(|(_, is_shown)| *is_shown).map(|(name, _)| name);
            row(names.chain([cpu, memory]))
        };
        let usage =
            |names: [&str; 3], used: &Resources| line(names, &cpu(used.get("cpu")), &memory(used.get("memory")));
        let mut rows = Vec::new();
        if !self.no_headers {
            rows.push(line(["NAMESPACE", "POD", "NAME"], "CPU(cores)", "MEMORY(bytes)"));
        }
        for pod in metrics {
            let meta = pod.meta();
            if !self.containers {
                rows.push(usage([&meta.namespace, "", &meta.name], &total(pod)));
                continue;
            }
            let mut containers: Vec<_> = pod.containers.iter().collect();
            containers
                .sort_by_key(|container| order(self.sort_by, &Resources::of(&container.usage), &[&container.name]));
            for container in containers {
                rows.push(usage([&meta.namespace, &meta.name, &container.name], &Resources::of(&container.usage)));
            }
        }
        if self.sum {
            let mut sum = Resources::default();
            metrics.iter().for_each(|pod| sum.add(&total(pod)));
            rows.push(line(["", "", ""], "________", "________"));
            rows.push(usage(["", "", ""], &sum));
        }
        rows
    }
}

/// # Errors
/// There are pods: they are too young, or something is wrong.
fn explain_absence(pods: &[Pod], now: i64) -> anyhow::Result<()> {
    let created = |pod: &Pod| pod.meta().creation_timestamp.map_or(now, |time| time.seconds);
    if let Some(pod) = pods.iter().find(|pod| now - created(pod) > MEASURED_AFTER_SECONDS) {
        let (meta, age) = (pod.meta(), since(Some(created(pod)), now));
        bail!("Metrics not available for pod {}/{}, age: {age}", meta.namespace, meta.name);
    }
    if pods.is_empty() { Ok(()) } else { bail!("metrics not available yet") }
}

fn total(pod: &PodMetrics) -> Resources {
    let mut total = Resources::default();
    pod.containers.iter().for_each(|container| total.add(&Resources::of(&container.usage)));
    total
}

/// Sorts by descending usage, or else by name.
fn order(by: Option<SortBy>, used: &Resources, names: &[&str]) -> (Reverse<Amount>, Vec<String>) {
    let used = match by {
        None => Amount::default(),
        Some(SortBy::Cpu) => used.get("cpu"),
        Some(SortBy::Memory) => used.get("memory"),
    };
    (Reverse(used), names.iter().map(|name| (*name).to_owned()).collect())
}

/// kubectl, too, fills up the last column.
fn row<'a>(cells: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    cells.into_iter().chain([""]).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::{core::v1::NodeStatus, metrics::v1beta1::ContainerMetrics, resource::Quantity};

    use super::*;
    use crate::verb::fixture::Fixture;

    fn amounts(cpu: &str, memory: &str) -> Quantities {
        let quantity = |text: &str| Quantity { string: text.to_owned() };
        [("cpu".to_owned(), quantity(cpu)), ("memory".to_owned(), quantity(memory))].into()
    }

    fn put_node(fixture: &Fixture, name: &str, usage: Option<Quantities>) {
        let status =
            NodeStatus { allocatable: amounts("2", "1Gi"), capacity: amounts("4", "2Gi"), ..Default::default() };
        let mut node = Node { status: Some(status), ..Default::default() };
        node.meta_mut().name = name.to_owned();
        fixture.fake.put(&node);
        if let Some(usage) = usage {
            let mut metrics = NodeMetrics { usage, ..Default::default() };
            metrics.meta_mut().name = name.to_owned();
            fixture.fake.put(&metrics);
        }
    }

    fn put_pod(fixture: &Fixture, namespace: &str, name: &str, containers: &[(&str, &str, &str)]) {
        let container = |(name, cpu, memory): &(&str, &str, &str)| ContainerMetrics {
            name: (*name).to_owned(),
            usage: amounts(cpu, memory),
        };
        let mut pod = PodMetrics { containers: containers.iter().map(container).collect(), ..Default::default() };
        (pod.meta_mut().namespace, pod.meta_mut().name) = (namespace.to_owned(), name.to_owned());
        fixture.fake.put(&pod);
    }

    #[tokio::test]
    async fn nodes_are_compared_with_what_they_have() {
        let fixture = Fixture::new().await;
        fixture
            .check(
                "top nodes",
                expect![[r#"
            stderr: error: metrics not available yet
            exit code 1
        "#]],
            )
            .await;
        put_node(&fixture, "n1", Some(amounts("250500u", "300Mi")));
        put_node(&fixture, "n2", Some(amounts("1", "100Mi")));
        put_node(&fixture, "n3", None);
        fixture
            .check(
                "top nodes",
                expect![[r#"
            NAME   CPU(cores)   CPU(%)      MEMORY(bytes)   MEMORY(%)   
            n1     251m         12%         300Mi           29%         
            n2     1000m        50%         100Mi           9%          
            n3     <unknown>    <unknown>   <unknown>       <unknown>   
        "#]],
            )
            .await;
        fixture
            .check(
                "top no --sort-by=cpu --show-capacity --no-headers",
                expect![[r#"
            n2    1000m       25%         100Mi       4%          
            n1    251m        6%          300Mi       14%         
            n3    <unknown>   <unknown>   <unknown>   <unknown>   
        "#]],
            )
            .await;
        fixture
            .check(
                "top node n3",
                expect![[r#"
            stderr: Error from server (NotFound): nodes.metrics.k8s.io "n3" not found
            exit code 1
        "#]],
            )
            .await;
    }

    #[tokio::test]
    async fn pods_are_shown_with_their_containers_and_sum() {
        let fixture = Fixture::new().await;
        put_pod(&fixture, "default", "web", &[("log", "1m", "3Mi"), ("app", "99500u", "64Mi")]);
        put_pod(&fixture, "default", "db", &[("db", "20m", "512Mi")]);
        put_pod(&fixture, "kube-system", "dns", &[("dns", "2m", "12Mi")]);
        fixture
            .check(
                "top pods",
                expect![[r#"
            NAME   CPU(cores)   MEMORY(bytes)   
            db     20m          512Mi           
            web    101m         67Mi            
        "#]],
            )
            .await;
        fixture
            .check(
                "top pods --sort-by=cpu --sum",
                expect![[r#"
            NAME   CPU(cores)   MEMORY(bytes)   
            web    101m         67Mi            
            db     20m          512Mi           
                   ________     ________        
                   121m         579Mi           
        "#]],
            )
            .await;
        fixture
            .check(
                "top po -A --containers",
                expect![[r#"
            NAMESPACE     POD   NAME   CPU(cores)   MEMORY(bytes)   
            default       db    db     20m          512Mi           
            default       web   app    100m         64Mi            
            default       web   log    1m           3Mi             
            kube-system   dns   dns    2m           12Mi            
        "#]],
            )
            .await;
        fixture
            .check(
                "top pod -n kube-public",
                expect![[r#"
            stderr: No resources found in kube-public namespace.
        "#]],
            )
            .await;
    }
}
