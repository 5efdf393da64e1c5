//! `stay drain`: cordons nodes and evicts their pods, within the disruption budgets.

mod replicas;
mod volumes;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{anyhow, bail};
use api_client::{Error, Target};
use futures::future::join_all;
use objects::{annotation::CONFIG_MIRROR, meta::controller_of, pod, selector::Labels};
use proto::{
    Kind as _, Object,
    k8s::{
        core::v1::Pod,
        meta::v1::{DeleteOptions, ObjectMeta},
        policy::v1::Eviction,
    },
};
use tokio::{sync::mpsc, time::Instant};

use super::cordon::{Nodes, set_unschedulable};
use crate::{
    duration,
    failure::Failures,
    flags::{DryRun, PatchFlags},
    output::{ResourceObject, Streams},
    resource,
    session::{Session, is_not_found, write_options},
    watch::wait_until_deleted,
};

/// Time between two attempts to evict a pod that a budget protects.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// Bound of the queue of output lines.
const LINES_QUEUED_MAX: usize = 64;

/// Prepare nodes for maintenance by cordoning them and evicting their pods
#[derive(Debug, clap::Args)]
pub struct Drain {
    #[command(flatten)]
    pub nodes: Nodes,
    #[command(flatten)]
    pub filters: PodFilters,
    /// Termination grace period, in seconds; -1 uses each pod's own setting
    #[arg(long, default_value_t = -1, allow_negative_numbers = true)]
    pub grace_period: i64,
    /// Maximum time to wait, such as 30s or 5m; 0s waits indefinitely
    #[arg(long, value_name = "SPAN", default_value = "0s", value_parser = duration::limit)]
    pub timeout: Duration,
    /// Label selector for the pods to evict
    #[arg(long, default_value = "", value_name = "LABELS")]
    pub pod_selector: String,
    /// Delete the pods instead of evicting them, bypassing disruption budgets
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub disable_eviction: bool,
    /// First move the node's built-in volumes to other nodes, as `stay volume move` does
    #[arg(long, conflicts_with = "grace_period", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub move_volumes: bool,
    #[command(flatten)]
    pub patch_flags: PatchFlags,
}

/// Which pods may be evicted.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct PodFilters {
    /// Also evict pods that have no controller; they will not be replaced
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub force: bool,
    /// Leave DaemonSet pods on the node
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub ignore_daemonsets: bool,
    /// Also evict pods that use emptyDir volumes; their data will be lost
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true", alias = "delete-local-data")]
    pub delete_emptydir_data: bool,
    /// Do not wait for pods that have been terminating for more than this many seconds; 0 waits for all pods
    #[arg(long, default_value_t = 0)]
    pub skip_wait_for_delete_timeout: u32,
}

/// What happens to the pods of a node.
#[derive(Debug, Default)]
struct Plan {
    evict: Vec<Pod>,
    /// Pods by reason.
    warnings: BTreeMap<&'static str, Vec<String>>,
    errors: BTreeMap<String, Vec<String>>,
}

impl Drain {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        if Labels::parse(&self.pod_selector).is_err() {
            bail!("--pod-selector=<pod_selector> must be a valid label selector");
        }
        let mut failures = Failures::default();
        let nodes = self.nodes.read(session, streams, &mut failures).await?;
        set_unschedulable(true, &nodes, &self.patch_flags, session, streams, &mut failures).await?;
        let mut pending = Vec::new();
        for node in &nodes {
            let name = node.meta()?.name;
            match self.drain(session, node, streams).await {
                Ok(()) => writeln!(streams.out, "node/{name} drained{}", self.patch_flags.dry_run.suffix())?,
                Err(error) => {
                    let context = format!("unable to drain node {name:?} due to error");
                    failures.report(streams, &error.context(context))?;
                    pending.push(name);
                }
            }
        }
        if !pending.is_empty() {
            writeln!(streams.err, "There are pending nodes to be drained:")?;
            pending.iter().try_for_each(|name| writeln!(streams.err, " {name}"))?;
        }
        failures.into_result()
    }

    async fn drain(&self, session: &Session, node: &ResourceObject, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let name = node.meta()?.name;
        let awaits_replicas = node.meta()?.annotations.contains_key(objects::annotation::VOLUME_SUPPORT)
            && !matches!(self.patch_flags.dry_run, DryRun::Client | DryRun::Server);
        if awaits_replicas {
            Box::pin(replicas::wait_for_resync(session, &name, self.timeout, streams)).await?;
        }
        let mut plan = self.plan(session, &name).await?;
        if self.move_volumes && plan.errors.is_empty() {
            Box::pin(volumes::move_all(self, session, &name, streams)).await?;
            // A StatefulSet's pod now runs elsewhere under the same name.
            plan = self.plan(session, &name).await?;
        } else if plan.errors.is_empty() {
            volumes::warn(session, &name, &plan.evict, streams).await?;
        }
        if !plan.errors.is_empty() {
            let problem =
                |(reason, pods): (&String, &Vec<String>)| format!("cannot delete {reason}: {}", pods.join(", "));
            bail!("{}", plan.errors.iter().map(problem).collect::<Vec<_>>().join("; "));
        }
        if !plan.warnings.is_empty() {
            let warning = |(reason, pods): (&&str, &Vec<String>)| format!("{reason}: {}", pods.join(", "));
            let warnings: Vec<String> = plan.warnings.iter().map(warning).collect();
            writeln!(streams.err, "Warning: {}", warnings.join("; "))?;
        }
        if self.patch_flags.dry_run == DryRun::Client {
            for pod in &plan.evict {
                writeln!(streams.out, "evicting pod {} (dry run)", key(pod))?;
            }
            return Ok(());
        }
        self.evict_all(session, &plan.evict, streams).await?;
        if awaits_replicas && self.pod_selector.is_empty() {
            Box::pin(replicas::wait_for_switchover(session, &name, streams)).await?;
        }
        Ok(())
    }

    async fn plan(&self, session: &Session, node: &str) -> anyhow::Result<Plan> {
        let selection =
            api_client::Selection { labels: self.pod_selector.clone(), fields: format!("spec.nodeName={node}") };
        let pods = session.list_as::<Pod>("", selection).await?;
        let mut missing = BTreeSet::new();
        let sets: BTreeSet<(String, String)> = pods.iter().filter_map(daemon_set_of).collect();
        for (namespace, name) in sets {
            let info = resource::lookup("daemonsets.apps")?;
            match session.get(crate::session::target(info, &namespace, &name)).await {
                Ok(_) => {}
                Err(error) if is_not_found(&error) => drop(missing.insert((namespace, name))),
                Err(error) => return Err(error),
            }
        }
        Ok(plan(pods, &missing, &self.filters, process_runtime::clock::system().now().as_second()))
    }

    /// Evicts pods concurrently, and prints what happens.
    async fn evict_all(&self, session: &Session, pods: &[Pod], streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let deadline = (!self.timeout.is_zero()).then(|| Instant::now() + self.timeout);
        let (lines, mut printed) = mpsc::channel(LINES_QUEUED_MAX);
        let evictions = pods.iter().map(|pod| {
            let lines = lines.clone();
            async move {
                let evicted = self.evict(session, pod, &lines);
                let Some(deadline) = deadline else { return evicted.await };
                let timeout =
                    || anyhow!("error when evicting {}: global timeout reached: {:?}", quoted(pod), self.timeout);
                tokio::time::timeout_at(deadline, evicted).await.unwrap_or_else(|_| Err(timeout()))
            }
        });
        let mut evictions = std::pin::pin!(join_all(evictions));
        drop(lines);
        let results = loop {
            tokio::select! {
                biased;
                Some(line) = printed.recv() => print(line, streams)?,
                results = &mut evictions => break results,
            }
        };
        while let Ok(line) = printed.try_recv() {
            print(line, streams)?;
        }
        let problems: Vec<String> =
            results.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")).collect();
        if problems.is_empty() { Ok(()) } else { Err(anyhow!("{}", problems.join("; "))) }
    }

    /// Evicts a pod, as soon as its disruption budget allows, and waits until it is deleted.
    async fn evict(&self, session: &Session, pod: &Pod, lines: &mpsc::Sender<Line>) -> anyhow::Result<()> {
        let (meta, dry_run) = (pod.meta(), self.patch_flags.dry_run);
        let target = api_client::target::<Pod>(&meta.namespace, &meta.name);
        loop {
            lines.send(Line::Out(format!("evicting pod {}{}", key(pod), dry_run.suffix()))).await.ok();
            match self.remove(session, &target, meta).await {
                Ok(()) => break,
                Err(error) if is_not_found(&error) => return Ok(()),
                Err(error) if matches!(error.downcast_ref(), Some(Error::TooManyRequests(_))) => {
                    let delay = RETRY_DELAY.as_secs();
                    let line = format!("error when evicting {} (will retry after {delay}s): {error:#}", quoted(pod));
                    lines.send(Line::Err(line)).await.ok();
                    session.delay(RETRY_DELAY).await;
                }
                Err(error) => return Err(error.context(format!("error when evicting {}", quoted(pod)))),
            }
        }
        if dry_run == DryRun::Server {
            return Ok(());
        }
        wait_until_deleted(session, target, &meta.uid).await?;
        let done = if self.disable_eviction { "deleted" } else { "evicted" };
        lines.send(Line::Out(format!("pod/{} {done}", meta.name))).await.ok();
        Ok(())
    }

    async fn remove(&self, session: &Session, target: &Target, pod: &ObjectMeta) -> anyhow::Result<()> {
        let is_dry = self.patch_flags.dry_run == DryRun::Server;
        let options = DeleteOptions {
            grace_period_seconds: (self.grace_period >= 0).then_some(self.grace_period),
            dry_run: if is_dry { vec!["All".to_owned()] } else { Vec::new() },
            ..Default::default()
        };
        if self.disable_eviction {
            return session.delete(target.clone(), options).await.map(drop);
        }
        let metadata = ObjectMeta { name: pod.name.clone(), namespace: pod.namespace.clone(), ..Default::default() };
        let eviction = Eviction { metadata: Some(metadata), delete_options: Some(options) };
        let target = Target { subresource: "eviction".to_owned(), ..target.clone() };
        let options = write_options(self.patch_flags.dry_run, &self.patch_flags.field_manager);
        session.create(target, Object::of(&eviction), options).await.map(drop)
    }
}

/// A line of output.
enum Line {
    Out(String),
    Err(String),
}

fn print(line: Line, streams: &mut Streams<'_>) -> anyhow::Result<()> {
    match line {
        Line::Out(line) => writeln!(streams.out, "{line}")?,
        Line::Err(line) => writeln!(streams.err, "{line}")?,
    }
    Ok(streams.out.flush()?)
}

/// `default/web`
fn key(pod: &Pod) -> String {
    objects::meta::key(pod.meta())
}

/// `pods/"web" -n "default"`
fn quoted(pod: &Pod) -> String {
    format!("pods/{:?} -n {:?}", pod.meta().name, pod.meta().namespace)
}

/// Namespace and name of the DaemonSet that controls a pod.
fn daemon_set_of(pod: &Pod) -> Option<(String, String)> {
    let owner =
        controller_of(pod.meta()).filter(|owner| owner.kind == "DaemonSet" && owner.api_version == "apps/v1")?;
    Some((pod.meta().namespace.clone(), owner.name.clone()))
}

/// Decides which pods are evicted. `missing` are DaemonSets that no longer exist.
fn plan(pods: Vec<Pod>, missing: &BTreeSet<(String, String)>, filters: &PodFilters, now: i64) -> Plan {
    let mut plan = Plan::default();
    let skipped_after = i64::from(filters.skip_wait_for_delete_timeout);
    for pod in pods {
        let (meta, key) = (pod.meta(), key(&pod));
        let deleted = meta.deletion_timestamp.map(|time| time.seconds);
        let is_skipped = skipped_after > 0 && deleted.is_some_and(|deleted| now - deleted > skipped_after);
        if is_skipped || meta.annotations.contains_key(CONFIG_MIRROR) {
            continue;
        }
        let mut refuse = |reason: &str| plan.errors.entry(reason.to_owned()).or_default().push(key.clone());
        let mut reasons = Vec::new();
        if !pod::is_terminal(&pod) {
            let daemon_set = daemon_set_of(&pod);
            match daemon_set.as_ref().map(|set| missing.contains(set)) {
                Some(false) if filters.ignore_daemonsets => {
                    plan.warnings.entry("ignoring DaemonSet-managed Pods").or_default().push(key);
                    continue;
                }
                Some(false) => {
                    refuse("DaemonSet-managed Pods (use --ignore-daemonsets to ignore)");
                    continue;
                }
                Some(true) if !filters.force => {
                    refuse("Pods whose DaemonSet does not exist (use --force to override)");
                    continue;
                }
                Some(true) => reasons.push("deleting Pods whose DaemonSet does not exist"),
                None => {}
            }
            let has_volume = |volume: &proto::k8s::core::v1::Volume| {
                volume.volume_source.as_ref().is_some_and(|source| source.empty_dir.is_some())
            };
            if pod::spec(&pod).volumes.iter().any(has_volume) {
                if !filters.delete_emptydir_data {
                    refuse("Pods with local storage (use --delete-emptydir-data to override)");
                    continue;
                }
                reasons.push("deleting Pods with local storage");
            }
            if controller_of(meta).is_none() {
                if !filters.force {
                    refuse("Pods that declare no controller (use --force to override)");
                    continue;
                }
                reasons.push("deleting Pods that declare no controller");
            }
        }
        for reason in reasons {
            plan.warnings.entry(reason).or_default().push(key.clone());
        }
        plan.evict.push(pod);
    }
    plan
}

#[cfg(test)]
mod tests;
