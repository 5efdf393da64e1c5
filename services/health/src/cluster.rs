//! Cluster health: `observe` queries masters, nodes and backups; `problems` diagnoses them, a pure function.

mod addresses;
mod backups;
mod builds;
mod certificates;
mod clocks;
mod components;
mod configuration;
mod credentials;
mod disks;
mod examination;
mod firewalls;
pub mod fixtures;
mod keys;
#[cfg(target_os = "linux")]
mod local_master;
pub mod machines;
mod masters;
mod nodes;
mod pod_network;
mod quorum;
mod reachability;
mod remote_nodes;
mod resources;
mod second_cluster;
mod store;
mod stuck_pods;
mod unchecked;
mod upgrades;
mod volume_copies;
mod volumes;
mod witness;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use api_client::{Config, Selection};
use futures::future::join_all;
use jiff::Timestamp;
use objects::{
    condition::{self, KERNEL_LACKS},
    label::NODE_ROLE_PREFIX,
};
use process_runtime::tls::Validity;
use prost::Message as _;
use proto::{
    Kind as _,
    forestay::cluster::v1::{Member, Operation, StatusRequest, StatusResponse, Store, cluster_client::ClusterClient},
    k8s::core::v1::{ConfigMap, Endpoints, Node},
};
use serde_json::{Value, json};

use self::{examination::Examination, reachability::NodePath};
use crate::Source;

/// A check is a pure function in a file of its own.
type Check = fn(&Cluster, Timestamp) -> Vec<Problem>;

/// Doctor's first line names the cause, so a check stands above those that see its effects.
const CHECKS: &[Check] = &[
    // Causes.
    masters::check,
    addresses::check,
    disks::check_space,
    clocks::check,
    credentials::check,
    certificates::check,
    firewalls::check,
    disks::check_speed,
    store::check,
    witness::check,
    // Symptoms.
    quorum::check,
    resources::check,
    components::check,
    nodes::check,
    |cluster, _| remote_nodes::problems(&cluster.nodes),
    |cluster, _| reachability::problems(&cluster.paths),
    pod_network::check,
    volumes::check,
    // What breaks nothing else.
    keys::check,
    configuration::check,
    upgrades::check,
    builds::check,
    backups::check,
    unchecked::check,
];

/// Timeout of a status request.
const ANSWER_WITHIN: Duration = Duration::from_secs(6);

/// Namespace and name of the ConfigMap that `forestay backup` writes.
const BACKUP: (&str, &str) = crate::copies::RECORD;

/// A snapshot of the cluster.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// By name: the status, or why the request failed.
    pub masters: BTreeMap<String, Result<StatusResponse, String>>,
    /// Why the API did not answer; the nodes are unknown then.
    pub api: Option<String>,
    pub nodes: Vec<Node>,
    pub last_backup: Option<Timestamp>,
    /// By master: "ok", or why its last scheduled backup failed.
    pub backup_schedules: BTreeMap<String, String>,
    pub saved_volumes: backups::SavedVolumes,
    /// Between the nodes, if they were tried.
    pub paths: Vec<NodePath>,
    /// The URL of each master that answered.
    pub servers: BTreeMap<String, String>,
    /// The masters that answered, as "NAME at URL", by the id of their store's cluster.
    pub stores_by_id: BTreeMap<u64, BTreeSet<String>>,
    /// One of the addresses that gave no status while the API answered, and why.
    pub unanswered: Option<String>,
    /// Of the kubeconfig's certificate.
    pub credentials: Option<Validity>,
    /// Whether the API answered with 401 or 403.
    pub is_refused: bool,
    /// What masters say about their addresses.
    pub address_problems: Vec<Problem>,
    pub examined: Examination,
}

impl Cluster {
    /// Queries the API and all known masters.
    pub async fn observe(source: &Source) -> Self {
        let (client, config) = (source.client(), &source.config);
        let credentials = config.identity.as_ref().and_then(|identity| identity.validity().ok());
        let mut cluster = Self { credentials, ..Self::default() };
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
                cluster.backup_schedules = backup.as_ref().map(backups::schedules).unwrap_or_default();
                cluster.saved_volumes = backup.as_ref().map(backups::SavedVolumes::of).unwrap_or_default();
                cluster.last_backup = backup.and_then(|note| note.data.get("finished")?.parse().ok());
            }
            Ok(Err(error)) => {
                (cluster.api, cluster.is_refused) = (Some(error.to_string()), matches!(error.status().code, 401 | 403))
            }
            Err(_) => cluster.api = Some(format!("no response within {} s", ANSWER_WITHIN.as_secs())),
        }
        for (server, answer, problem) in join_all(servers.into_iter().map(|server| status_of(config, server))).await {
            cluster.address_problems.extend(problem);
            match answer {
                Ok(status) => cluster.add(server, status),
                // An address may be an alias of a master that answered; `add_others` reports real members by name.
                Err(error) if cluster.api.is_some() => _ = cluster.masters.insert(server, Err(error)),
                Err(error) => cluster.unanswered = Some(format!("{server}: {error}")),
            }
        }
        cluster.add_others();
        cluster
    }

    fn add(&mut self, server: String, status: StatusResponse) {
        // Older builds tell no id.
        if let Some(store) = status.store.as_ref().filter(|store| store.cluster_id != 0) {
            self.stores_by_id.entry(store.cluster_id).or_default().insert(format!("{} at {server}", status.name));
        }
        // The last address wins: a node's API proxy, which may lead to another master next time, comes first.
        self.servers.insert(status.name.clone(), server);
        self.masters.insert(status.name.clone(), Ok(status));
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

    /// The voting masters and the witness by name, each with whether it responds.
    pub fn voters(&self) -> BTreeMap<String, bool> {
        let masters = self.masters.iter().filter(|(name, _)| matches!(self.part_of(name), "leads" | "votes"));
        let witness = self.witness().filter(|it| it.votes).map(|it| (it.name.clone(), it.silence.is_empty()));
        masters.map(|(name, status)| (name.clone(), status.is_ok())).chain(witness).collect()
    }

    /// Log entries between a master's applied index and the newest index of any master.
    pub fn lag_of(&self, store: &Store) -> u64 {
        let newest = self.stores().map(|(_, store)| store.last_index).max().unwrap_or_default();
        newest.saturating_sub(store.applied_index)
    }

    /// The running operation. Masters that are cut off may report one that has ended, and those before 0.4 report none.
    pub fn operation(&self) -> Option<&Operation> {
        let position = |master: &StatusResponse| {
            let store = master.store.as_ref()?;
            Some((store.members.iter().any(|member| member.leads), store.applied_index))
        };
        let has_leader = |master: &StatusResponse| position(master).is_some_and(|(has_leader, _)| has_leader);
        let has_quorum = self.answering().any(has_leader);
        let reporting =
            self.answering().filter(|master| master.operation.is_some() && has_leader(master) == has_quorum);
        reporting.max_by_key(|master| position(master))?.operation.as_ref()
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
            "witness": self.witness().map(witness::to_value),
            "oldMasters": self.old_masters().keys().map(|(name, _)| name).collect::<Vec<_>>(),
            "nodes": nodes.collect::<Vec<_>>(),
            "operation": self.operation().map(|it| json!({"name": it.name, "step": it.step, "waitingFor": it.waiting_for})),
            "lastBackup": self.last_backup.map(|time| time.to_string()),
            "troubles": problems.collect::<Vec<_>>(),
        })
    }
}

fn timestamp(seconds: i64) -> String {
    Timestamp::from_second(seconds).unwrap_or_default().to_string()
}

fn addresses(endpoints: &Endpoints) -> Vec<String> {
    let mut servers = Vec::new();
    for subset in &endpoints.subsets {
        for address in &subset.addresses {
            let ports = subset.ports.iter().filter_map(|port| u16::try_from(port.port).ok());
            servers.extend(ports.map(|port| format!("https://{}", process_runtime::tls::authority(&address.ip, port))));
        }
    }
    servers
}

async fn status_of(config: &Config, server: String) -> (String, Result<StatusResponse, String>, Option<Problem>) {
    let mut problem = None;
    let asking = async {
        let channel = machines::channel_to(config, &server);
        let mut master = ClusterClient::new(channel.map_err(|error| error.to_string())?);
        let (status, refusal) = match master.status(StatusRequest {}).await {
            Ok(response) => (response.into_inner(), None),
            // An old master, and one that has moved away from the others, refuse every request and attach their status.
            Err(refusal) => (StatusResponse::decode(refusal.details()).unwrap_or_default(), Some(refusal)),
        };
        problem = status.address_problem.as_ref().map(|problem| error(&problem.what, &problem.remedy));
        match refusal {
            Some(refusal) if status.replaced_by.is_none() => Err(refusal.message().to_owned()),
            _ => Ok(status),
        }
    };
    let answer = tokio::time::timeout(ANSWER_WITHIN, asking).await;
    let silence = Err(format!("no response within {} s", ANSWER_WITHIN.as_secs()));
    (server, answer.unwrap_or(silence), problem)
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

pub fn warning(what: impl Into<String>, remedy: impl Into<String>) -> Problem {
    Problem { severity: Severity::Warning, what: what.into(), remedy: remedy.into() }
}

impl Cluster {
    /// All problems: errors first, and among them causes before symptoms.
    pub fn problems(&self, now: Timestamp) -> Vec<Problem> {
        if self.has_only_replaced_masters() {
            return self.of_old_masters();
        }
        let second_cluster = second_cluster::problems(self);
        if !second_cluster.is_empty() {
            // The other checks would mistake its masters, its nodes and the shared virtual address for separate faults.
            return second_cluster;
        }
        if self.answering().next().is_none() && !self.address_problems.is_empty() {
            // The masters only have to find each other, and must not be recovered.
            return addresses::check(self, now);
        }
        let locked_out = credentials::check(self, now);
        if self.api.is_some() && self.answering().next().is_none() && !locked_out.is_empty() {
            // The masters may be well, and must not be recovered.
            return locked_out;
        }
        let mut problems: Vec<Problem> = CHECKS.iter().flat_map(|check| check(self, now)).collect();
        problems.sort_by_key(|problem| problem.severity);
        problems
    }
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

    pub use super::fixtures::{add_condition, now, sound};
    use super::{
        fixtures::{DAY, master, node},
        *,
    };

    pub fn text(cluster: &Cluster) -> String {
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
        assert_eq!(text(&cluster), "error: master m3 is not a voting member yet\n");
    }

    #[test]
    fn each_trouble_is_told_with_the_worst_first() {
        let mut cluster = sound();
        let mut slow = master("m2");
        slow.version = "0.2.0".into();
        slow.certificates[0].ends = 105 * DAY;
        let store = slow.store.as_mut().unwrap();
        (store.applied_index, store.recent_sync_seconds_p90) = (1_000, 0.25);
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
            error: m2 cannot reach the store on m1 at https://m1:2380: connection refused
            error: the store on m2 reports: memberID:1 alarm:NOSPACE
            error: master m3 is not responding: no route to host
            error: node w2 is not ready
            warning: the apiserver certificate on m2 expires in 5 days
            warning: w1: its certificate ends
            warning: the disk on m2 is slow: one in ten recent syncs took 250 ms or more
            warning: m2 is 8000 log entries behind
            warning: the store on m2 is using 90 of 100 bytes
            warning: node w1 lacks Vxlan
            warning: the masters are running different builds: 0.1.0, 0.2.0
            warning: there is no backup
        "#]]
        .assert_eq(&text(&cluster));
    }
}
