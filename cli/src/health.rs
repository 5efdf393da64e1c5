//! Cluster health: `observe` queries masters, nodes and backups; `problems` diagnoses them, a pure function.

mod masters;
pub mod reachability;

use std::{collections::BTreeMap, time::Duration};

use api_client::{Config, Selection};
use futures::future::join_all;
use jiff::{SignedDuration, Timestamp};
use objects::{
    condition::{self, CERTIFICATE_OVERDUE, KERNEL_LACKS},
    label::NODE_ROLE_PREFIX,
};
use process_runtime::tls::Validity;
use prost::Message as _;
use proto::{
    Kind as _,
    forestay::cluster::v1::{Member, StatusRequest, StatusResponse, Store, cluster_client::ClusterClient},
    k8s::core::v1::{ConfigMap, Endpoints, Node},
};
use serde_json::{Value, json};

use self::reachability::NodePath;
use crate::session::Session;

/// Timeout of a status request.
const ANSWER_WITHIN: Duration = Duration::from_secs(6);

/// Log entries that a master may be behind before it counts as lagging.
const LAG_MAX: u64 = 5_000;
/// Above this p99 of fsync, writes are slow and leaders may miss heartbeats.
const SYNC_SECONDS_MAX: f64 = 0.1;
const BACKUP_AGE_MAX: SignedDuration = SignedDuration::from_hours(7 * 24);
/// Namespace and name of the ConfigMap that `forestay backup` writes.
const BACKUP: (&str, &str) = ("kube-system", "last-backup");

/// A snapshot of the cluster.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// By name: the status, or why the request failed.
    pub masters: BTreeMap<String, Result<StatusResponse, String>>,
    /// Why the API did not answer; the nodes are unknown then.
    pub api: Option<String>,
    pub nodes: Vec<Node>,
    pub last_backup: Option<Timestamp>,
    /// Between the nodes, if they were tried.
    pub paths: Vec<NodePath>,
}

impl Cluster {
    /// Queries the API and all known masters.
    ///
    /// # Errors
    /// Where the kubeconfig is missing or unusable.
    pub async fn observe(session: &Session) -> anyhow::Result<Self> {
        let (client, config) = (session.client()?, session.config()?);
        let mut cluster = Self::default();
        let asked = async {
            let endpoints = client.get::<Endpoints>("default", "kubernetes").await;
            let (nodes, _) = client.list::<Node>("", Selection::default()).await?;
            let backup = client.get::<ConfigMap>(BACKUP.0, BACKUP.1).await;
            Ok::<_, api_client::Error>((endpoints.ok(), nodes, backup.ok()))
        };
        let mut servers = config.servers.clone();
        match tokio::time::timeout(ANSWER_WITHIN, asked).await {
            Ok(Ok((endpoints, nodes, backup))) => {
                servers.extend(endpoints.iter().flat_map(addresses));
                cluster.nodes = nodes;
                cluster.last_backup = backup.and_then(|note| note.data.get("finished")?.parse().ok());
            }
            Ok(Err(error)) => cluster.api = Some(error.to_string()),
            Err(_) => cluster.api = Some(format!("no answer within {} s", ANSWER_WITHIN.as_secs())),
        }
        for (server, answer) in join_all(servers.into_iter().map(|server| status_of(&config, server))).await {
            match answer {
                Ok(status) => _ = cluster.masters.insert(status.name.clone(), Ok(status)),
                // An address may be an alias of a master that answered; `add_others` reports real members by name.
                Err(error) if cluster.api.is_some() => _ = cluster.masters.insert(server, Err(error)),
                Err(_) => {}
            }
        }
        cluster.add_others();
        Ok(cluster)
    }

    /// Adds members known only through other masters.
    fn add_others(&mut self) {
        let mut known: Vec<Member> = self.stores().flat_map(|(_, store)| store.members.clone()).collect();
        // A member that any master reaches is alive.
        known.sort_by_key(|member| !member.silence.is_empty());
        for Member { name, silence, .. } in known {
            let status = match silence.is_empty() {
                true => Ok(StatusResponse { name: name.clone(), ..StatusResponse::default() }),
                false => Err(silence),
            };
            self.masters.entry(name).or_insert(status);
        }
    }

    fn answering(&self) -> impl Iterator<Item = &StatusResponse> {
        self.masters.values().filter_map(|master| master.as_ref().ok())
    }

    fn stores(&self) -> impl Iterator<Item = (&str, &Store)> {
        self.answering().filter_map(|master| Some((master.name.as_str(), master.store.as_ref()?)))
    }

    /// The Raft role: "leads", "votes" or "learns", as reported by the masters that answered; "old" for one that was replaced.
    pub fn part_of(&self, master: &str) -> &'static str {
        if self.answering().any(|status| status.name == master && status.replaced_by.is_some()) {
            return "old";
        }
        let known = self.stores().flat_map(|(_, store)| &store.members).filter(|member| member.name == master);
        match known.max_by_key(|member| (member.leads, member.votes)) {
            Some(member) if member.leads => "leads",
            Some(member) if member.votes => "votes",
            Some(_) => "learns",
            None => "-",
        }
    }

    /// Log entries between a master's applied index and the newest index of any master.
    pub fn lag_of(&self, store: &Store) -> u64 {
        let newest = self.stores().map(|(_, store)| store.last_index).max().unwrap_or_default();
        newest.saturating_sub(store.applied_index)
    }

    pub fn to_value(&self, now: Timestamp) -> Value {
        let masters = self.masters.iter().map(|(name, master)| match master {
            Err(silence) => json!({"name": name, "part": self.part_of(name), "silence": silence}),
            Ok(status) => {
                let certificates = status.certificates.iter().map(|certificate| {
                    json!({"name": certificate.name, "issued": timestamp(certificate.issued), "ends": timestamp(certificate.ends)})
                });
                let mut value = json!({
                    "name": name,
                    "part": self.part_of(name),
                    "version": status.version,
                    "kernel": status.kernel,
                    "certificates": certificates.collect::<Vec<_>>(),
                });
                if let Some(store) = &status.store {
                    value["store"] = json!({
                        "term": store.term,
                        "lastIndex": store.last_index,
                        "appliedIndex": store.applied_index,
                        "lag": self.lag_of(store),
                        "revision": store.revision,
                        "sizeBytes": store.size_bytes,
                        "quotaBytes": store.quota_bytes,
                        "syncSeconds": {"p50": store.sync_seconds_p50, "p99": store.sync_seconds_p99},
                        "errors": store.errors,
                        "unreached": store.members.iter().filter(|member| !member.silence.is_empty())
                            .map(|member| &member.name).collect::<Vec<_>>(),
                    });
                }
                value
            }
        });
        let nodes = self.nodes.iter().map(|node| {
            let lacks: Vec<&str> = lacks(node).map(|(feature, _)| feature).collect();
            json!({"name": node.meta().name, "ready": is_ready(node), "roles": roles(node), "lacks": lacks})
        });
        let problems = self.problems(now).into_iter().map(
            |problem| json!({"severity": problem.severity.name(), "what": problem.what, "remedy": problem.remedy}),
        );
        json!({
            "masters": masters.collect::<Vec<_>>(),
            "oldMasters": self.old_masters().keys().map(|(name, _)| name).collect::<Vec<_>>(),
            "nodes": nodes.collect::<Vec<_>>(),
            "lastBackup": self.last_backup.map(|time| time.to_string()),
            "troubles": problems.collect::<Vec<_>>(),
        })
    }
}

fn timestamp(seconds: i64) -> String {
    Timestamp::from_second(seconds).unwrap_or_default().to_string()
}

fn addresses(endpoints: &Endpoints) -> Vec<String> {
    let of_subset = |subset: &proto::k8s::core::v1::EndpointSubset| {
        let ports: Vec<i32> = subset.ports.iter().map(|port| port.port).collect();
        let hosts = subset.addresses.iter().map(|address| address.ip.clone());
        hosts
            .flat_map(|host| ports.iter().map(move |port| (host.clone(), *port)).collect::<Vec<_>>())
            .filter_map(|(host, port)| {
                Some(format!("https://{}", process_runtime::tls::authority(&host, port.try_into().ok()?)))
            })
            .collect::<Vec<_>>()
    };
    endpoints.subsets.iter().flat_map(of_subset).collect()
}

async fn status_of(config: &Config, server: String) -> (String, Result<StatusResponse, String>) {
    let asking = async {
        let channel = Config { servers: vec![server.clone()], ..config.clone() }.channel();
        let mut master = ClusterClient::new(channel.map_err(|error| error.to_string())?);
        let answer = master.status(StatusRequest {}).await;
        answer.map(tonic::Response::into_inner).or_else(|status| {
            // An old master refuses every request, and attaches its status.
            let attached = StatusResponse::decode(status.details()).ok();
            attached.filter(|attached| attached.replaced_by.is_some()).ok_or_else(|| status.message().to_owned())
        })
    };
    let answer = tokio::time::timeout(ANSWER_WITHIN, asking).await;
    let silence = Err(format!("no answer within {} s", ANSWER_WITHIN.as_secs()));
    (server, answer.unwrap_or(silence))
}

pub fn is_ready(node: &Node) -> bool {
    conditions(node).any(|(name, holds)| name == condition::READY && holds)
}

fn conditions(node: &Node) -> impl Iterator<Item = (&str, bool)> {
    let all = node.status.iter().flat_map(|status| &status.conditions);
    all.map(|condition| (condition.r#type.as_str(), condition.status == condition::TRUE))
}

pub fn roles(node: &Node) -> Vec<&str> {
    node.meta().labels.keys().filter_map(|key| key.strip_prefix(NODE_ROLE_PREFIX)).collect()
}

/// An error impairs the cluster now; a warning may do so later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Error,
    Warning,
}

impl Severity {
    pub fn name(self) -> &'static str {
        if self == Self::Error { "error" } else { "warning" }
    }
}

/// A problem and its remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub severity: Severity,
    pub what: String,
    pub remedy: String,
}

pub fn error(what: impl Into<String>, remedy: impl Into<String>) -> Problem {
    Problem { severity: Severity::Error, what: what.into(), remedy: remedy.into() }
}

fn warning(what: impl Into<String>, remedy: impl Into<String>) -> Problem {
    Problem { severity: Severity::Warning, what: what.into(), remedy: remedy.into() }
}

impl Cluster {
    /// All problems, errors first.
    pub fn problems(&self, now: Timestamp) -> Vec<Problem> {
        let mut problems = self.of_all(now);
        for (name, master) in &self.masters {
            match master {
                Ok(status) => problems.extend(self.of_master(status, now)),
                Err(silence) => problems
                    .push(error(format!("master {name} does not answer: {silence}"), self.remedy_for_lost(name))),
            }
        }
        problems.extend(self.nodes.iter().flat_map(of_node));
        problems.extend(reachability::problems(&self.paths));
        problems.sort_by_key(|problem| problem.severity);
        problems
    }

    fn of_all(&self, now: Timestamp) -> Vec<Problem> {
        let mut problems = self.of_old_masters();
        if self.has_only_replaced_masters() {
            return problems;
        }
        if let Some(reason) = &self.api {
            let remedy = format!(
                "start more than half of the masters: the log of each says why one does not run; {}",
                masters::RECOVER
            );
            problems.push(error(format!("the API does not answer: {reason}"), remedy));
        }
        let leads = self.stores().any(|(_, store)| store.members.iter().any(|member| member.leads));
        if self.stores().next().is_some() && !leads {
            let remedy = format!(
                "more than half of the masters have to run and reach each other on the port of their stores, 2380; {}",
                masters::RECOVER
            );
            problems.push(error("no master leads: nothing can be written", remedy));
        }
        if self.masters.len() > 1 && self.masters.len().is_multiple_of(2) {
            let (count, less) = (self.masters.len(), self.masters.len() - 1);
            problems.push(warning(
                format!("{count} masters survive no more losses than {less}"),
                "join one more: `forestay token create --for master --print-join-command` on a master says how",
            ));
        }
        let versions = self.answering().map(|master| master.version.as_str());
        let mut versions: Vec<&str> = versions.filter(|version| !version.is_empty()).collect();
        versions.sort_unstable();
        versions.dedup();
        if versions.len() > 1 {
            let what = format!("the masters are of several builds: {}", versions.join(", "));
            problems.push(warning(what, "finish the upgrade, one master after the other"));
        }
        if self.api.is_some() {
            return problems;
        }
        if self.nodes.is_empty() {
            let remedy = "join one: `forestay token create --print-join-command` on a master says how";
            problems.push(warning("no node is there to run pods", remedy));
        }
        let remedy = "`forestay backup --to FOLDER` on a master, and keep the folder elsewhere";
        match self.last_backup {
            None => problems.push(warning("there is no backup", remedy)),
            Some(time) if now.duration_since(time) > BACKUP_AGE_MAX => {
                let days = now.duration_since(time).as_hours() / 24;
                problems.push(warning(format!("the last backup is {days} days old"), remedy));
            }
            Some(_) => {}
        }
        problems
    }

    fn of_master(&self, status: &StatusResponse, now: Timestamp) -> Vec<Problem> {
        let (mut problems, name) = (Vec::new(), &status.name);
        if self.part_of(name) == "learns" {
            let remedy = "wait until it has caught up: `stay status` says then that it votes";
            problems.push(error(format!("master {name} does not vote yet"), remedy));
        }
        for certificate in &status.certificates {
            let [issued, ends] =
                [certificate.issued, certificate.ends].map(|second| Timestamp::from_second(second).unwrap_or_default());
            if (Validity { issued, ends }).is_overdue(now) {
                let left = ends.as_second() - now.as_second();
                let what = if left > 0 { format!("ends in {} days", left / 86_400) } else { "has ended".to_owned() };
                let remedy = match certificate.name.ends_with("authority") {
                    true => "authorities are not renewed yet: plan a new cluster, and move to it",
                    false => "restart the master, and read in its log why the certificate was not renewed",
                };
                let what = format!("the certificate of the {} on {name} {what}", certificate.name);
                problems.push(if left > 0 { warning(what, remedy) } else { error(what, remedy) });
            }
        }
        if let Some(store) = &status.store {
            problems.extend(self.of_store(name, store));
        }
        problems
    }

    fn of_store(&self, name: &str, store: &Store) -> Vec<Problem> {
        let mut problems = Vec::new();
        for member in store.members.iter().filter(|member| !member.silence.is_empty()) {
            // A member that nobody reaches is reported once, as a master that does not answer.
            if self.masters.get(&member.name).is_some_and(Result::is_ok) {
                problems.push(error(
                    format!(
                        "{name} does not reach the store of {} at {}: {}",
                        member.name,
                        member.urls.join(", "),
                        member.silence
                    ),
                    "open TCP port 2380 between the masters, in both directions",
                ));
            }
        }
        for alarm in &store.errors {
            let remedy = match alarm.contains("NOSPACE") {
                true => "delete what is not needed, or make room on the disk: writes are taken again by themselves",
                false => "docs/running-a-store.md says what each alarm means and how it clears",
            };
            problems.push(error(format!("the store of {name} says: {}", alarm.trim()), remedy));
        }
        let lag = self.lag_of(store);
        if lag > LAG_MAX {
            let remedy = "it catches up by itself; if it does not, its disk or its network is too slow";
            problems.push(warning(format!("{name} is {lag} entries behind"), remedy));
        }
        if store.quota_bytes > 0 && store.size_bytes > store.quota_bytes / 5 * 4 {
            let what = format!("the store of {name} holds {} of {} bytes", store.size_bytes, store.quota_bytes);
            problems.push(warning(what, "delete what is not needed before writes are refused"));
        }
        if store.sync_seconds_p99 > SYNC_SECONDS_MAX {
            let what = format!(
                "one write of 100 waits {:.0} ms and more for the disk of {name}",
                store.sync_seconds_p99 * 1e3
            );
            problems.push(warning(what, "put --data-dir on a faster disk, or on one that nothing else writes to"));
        }
        problems
    }
}

fn of_node(node: &Node) -> Vec<Problem> {
    let name = &node.meta().name;
    let lack = |(feature, remedy)| warning(format!("the kernel of {name} lacks {feature}"), remedy);
    let mut problems: Vec<Problem> = lacks(node).map(lack).collect();
    if !is_ready(node) {
        let remedy = format!("start `forestay node` and Docker on it; `stay describe node {name}` says more");
        problems.push(error(format!("node {name} is not ready"), remedy));
        return problems;
    }
    let remedy = "read in that node's log why no master renewed it";
    problems.extend(said(node, CERTIFICATE_OVERDUE).map(|(_, what)| warning(format!("{name}: {what}"), remedy)));
    let pressures = conditions(node).filter(|(condition, holds)| *holds && condition.ends_with("Pressure"));
    problems.extend(pressures.map(|(condition, _)| {
        warning(format!("node {name} has {condition}"), "make room there, or move pods to other nodes")
    }));
    problems
}

/// Kernel features that a node reports as missing, each with the remedy.
fn lacks(node: &Node) -> impl Iterator<Item = (&str, &str)> {
    said(node, KERNEL_LACKS)
}

/// True conditions whose type has the prefix: the rest of the type, and the message.
fn said<'node>(node: &'node Node, prefix: &'static str) -> impl Iterator<Item = (&'node str, &'node str)> {
    let all = node
        .status
        .iter()
        .flat_map(|status| &status.conditions)
        .filter(|condition| condition.status == condition::TRUE);
    all.filter_map(move |condition| Some((condition.r#type.strip_prefix(prefix)?, condition.message.as_str())))
}

#[cfg(test)]
pub mod tests {
    use expect_test::expect;
    use proto::{forestay::cluster::v1::Certificate, k8s::core::v1::NodeCondition};

    use super::*;

    const DAY: i64 = 86_400;

    pub fn now() -> Timestamp {
        Timestamp::from_second(100 * DAY).unwrap()
    }

    fn member(name: &str, leads: bool) -> Member {
        let urls = vec![format!("https://{name}:2380")];
        Member { name: name.into(), urls, leads, votes: true, ..Member::default() }
    }

    fn master(name: &str) -> StatusResponse {
        let members = vec![member("m1", true), member("m2", false), member("m3", false)];
        let store = Store {
            term: 7,
            last_index: 9_000,
            applied_index: 9_000,
            sync_seconds_p99: 0.004,
            members,
            ..Store::default()
        };
        let certificate = Certificate { name: "apiserver".into(), issued: 70 * DAY, ends: 160 * DAY };
        StatusResponse {
            name: name.into(),
            version: "0.1.0".into(),
            store: Some(store),
            certificates: vec![certificate],
            ..StatusResponse::default()
        }
    }

    fn node(name: &str, status: &str) -> Node {
        let mut node = Node::default();
        node.meta_mut().name = name.to_owned();
        node.meta_mut().labels.insert(format!("{NODE_ROLE_PREFIX}worker"), String::new());
        node.status = Some(Default::default());
        add_condition(&mut node, "Ready", status, "");
        node
    }

    fn add_condition(node: &mut Node, kind: &str, status: &str, message: &str) {
        let (r#type, status, message) = (kind.into(), status.into(), message.into());
        let condition = NodeCondition { r#type, status, message, ..Default::default() };
        node.status.as_mut().unwrap().conditions.push(condition);
    }

    pub fn sound() -> Cluster {
        Cluster {
            masters: ["m1", "m2", "m3"].map(|name| (name.to_owned(), Ok(master(name)))).into(),
            api: None,
            nodes: vec![node("w1", "True")],
            last_backup: Some(now() - SignedDuration::from_hours(3)),
            paths: Vec::new(),
        }
    }

    fn text(cluster: &Cluster) -> String {
        let lines = cluster.problems(now()).into_iter();
        lines.map(|problem| format!("{}: {}\n", problem.severity.name(), problem.what)).collect()
    }

    #[test]
    fn a_sound_cluster_has_no_trouble() {
        assert_eq!(text(&sound()), "");
    }

    #[test]
    fn all_is_well_only_once_every_master_votes() {
        let mut cluster = sound();
        for master in cluster.masters.values_mut().flatten() {
            master.store.as_mut().unwrap().members[2].votes = false;
        }
        assert_eq!(text(&cluster), "error: master m3 does not vote yet\n");
    }

    #[test]
    fn each_trouble_is_told_with_the_worst_first() {
        let mut cluster = sound();
        let mut slow = master("m2");
        slow.version = "0.2.0".into();
        slow.certificates[0].ends = 105 * DAY;
        let store = slow.store.as_mut().unwrap();
        (store.applied_index, store.sync_seconds_p99) = (1_000, 0.25);
        (store.size_bytes, store.quota_bytes) = (90, 100);
        store.errors = vec!["memberID:1 alarm:NOSPACE ".into()];
        store.members[0].silence = "connection refused".into();
        store.members[2].silence = "no route to host".into();
        let mut first = master("m1");
        first.store.as_mut().unwrap().members[2].silence = "no route to host".into();
        cluster.masters = [("m1".to_owned(), Ok(first)), ("m2".to_owned(), Ok(slow))].into();
        cluster.add_others();
        add_condition(&mut cluster.nodes[0], "KernelLacksVxlan", "True", "load it");
        add_condition(&mut cluster.nodes[0], "CertificateOverdue", "True", "its certificate ends");
        cluster.nodes.push(node("w2", "Unknown"));
        cluster.last_backup = None;
        expect![[r#"
            error: m2 does not reach the store of m1 at https://m1:2380: connection refused
            error: the store of m2 says: memberID:1 alarm:NOSPACE
            error: master m3 does not answer: no route to host
            error: node w2 is not ready
            warning: the masters are of several builds: 0.1.0, 0.2.0
            warning: there is no backup
            warning: the certificate of the apiserver on m2 ends in 5 days
            warning: m2 is 8000 entries behind
            warning: the store of m2 holds 90 of 100 bytes
            warning: one write of 100 waits 250 ms and more for the disk of m2
            warning: the kernel of w1 lacks Vxlan
            warning: w1: its certificate ends
        "#]]
        .assert_eq(&text(&cluster));
    }
}
