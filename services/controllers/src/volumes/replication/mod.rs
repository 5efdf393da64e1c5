//! The controller of replicated volumes: creates their records, places their second copies, and makes pods follow their
//! owners. Only nodes and administrators change an owner (design 0110).

mod placement;
mod plan;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::{SignedDuration, Timestamp};
use objects::{
    meta::is_deleting,
    phase,
    pod::{is_scheduled, is_terminal},
    resources::{Resources, pod_requests},
    volume::{Layout, claims_of, local, volume_class},
};
use parking_lot::Mutex;
use placement::Host;
pub(super) use placement::is_ready;
use plan::{Member, NamespaceVolumes};
use proto::{
    Kind,
    k8s::{
        core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod},
        storage::v1::StorageClass,
    },
};
use volume_record::{CopyId, State};

use super::{BY_CLAIM, BY_USAGE, Usage, claim::site, claim_ref, index_volumes, map_pods};

/// The class parameter for how long a copy may be absent before it is replaced.
pub const REBUILD_AFTER: &str = "rebuildAfter";
const DEFAULT_REBUILD_AFTER: Duration = Duration::from_secs(600);
/// The index of replicated volumes by the namespace of their claim, and by [`ALL`].
const REPLICATED: &str = "replicated";
const ALL: &str = "*";
/// The name of the only key that creates records, so that their indexes are unique.
const RECORDS: &str = "records";
/// The name of each namespace's key.
const COPIES: &str = "copies";

/// Runs beside the node controller, whose index of pods it uses.
#[derive(Default)]
pub struct Replication {
    /// By namespace. A new leader starts over, so an outage of the whole cluster does not count.
    absent_since: Mutex<HashMap<String, HashMap<CopyId, Timestamp>>>,
}

#[derive(Debug)]
pub enum Snapshot {
    Records(Vec<Arc<PersistentVolume>>),
    Copies(NamespaceVolumes),
}

impl Controller for Replication {
    type Snapshot = Snapshot;
    const NAME: &'static str = "volume-replication";

    fn watches(&self, watches: Watches) -> Watches {
        let watches = index_volumes(watches.watch::<PersistentVolume>())
            .index::<PersistentVolume>(REPLICATED, |volume| {
                namespace_of(volume).into_iter().flat_map(|namespace| [namespace.to_owned(), ALL.to_owned()]).collect()
            })
            .map::<PersistentVolume>(|_, volume| {
                let Some(namespace) = namespace_of(volume) else { return Vec::new() };
                let affects_indexes = volume_record::text(volume).is_none() || is_deleting(volume.meta());
                affects_indexes
                    .then(|| Key::new("", RECORDS))
                    .into_iter()
                    .chain([Key::new(namespace, COPIES)])
                    .collect()
            })
            .map::<PersistentVolumeClaim>(|caches, claim| {
                let namespace = &claim.meta().namespace;
                let matters = caches.cache::<PersistentVolume>().count_by_index(REPLICATED, namespace) > 0;
                matters.then(|| Key::new(namespace, COPIES)).into_iter().collect()
            })
            .map::<StorageClass>(|caches, _| all_namespaces(caches))
            .map_changes::<Node>(is_same_host, |caches, _| all_namespaces(caches));
        map_pods(watches, |caches, pod| {
            let namespace = &pod.meta().namespace;
            let matters = !claims_of(pod).is_empty()
                && caches.cache::<PersistentVolume>().count_by_index(REPLICATED, namespace) > 0;
            matters.then(|| Key::new(namespace, COPIES)).into_iter().collect()
        })
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let volumes = caches.cache::<PersistentVolume>();
        if key.name == RECORDS {
            return Some(Snapshot::Records(volumes.by_index(REPLICATED, ALL)));
        }
        let mut members: Vec<Member> = volumes
            .by_index(REPLICATED, &key.namespace)
            .into_iter()
            .filter_map(|volume| member(caches, volume))
            .collect();
        members.sort_by(|a, b| a.volume.meta().name.cmp(&b.volume.meta().name));
        self.time_absences(caches, &key.namespace, &mut members, now);
        (!members.is_empty())
            .then(|| Snapshot::Copies(NamespaceVolumes { hosts: hosts(caches, &members), members, now }))
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        match snapshot {
            Snapshot::Records(volumes) => plan::create_records(volumes),
            Snapshot::Copies(volumes) => plan::plan(volumes),
        }
    }
}

impl Replication {
    /// A peer is absent while a ready owner is alone, whether its machine or only its disk has failed.
    fn time_absences(&self, caches: &Reflector, namespace: &str, members: &mut [Member], now: Timestamp) {
        let mut all = self.absent_since.lock();
        let known = all.remove(namespace).unwrap_or_default();
        for member in members.iter_mut().filter(|member| member.record.state == State::Alone) {
            let has_owner = caches.cache::<Node>().get("", &member.record.owner).is_some_and(|node| is_ready(&node));
            let Some(copy) = member.record.peer_copy.filter(|_| has_owner) else { continue };
            let since = known.get(&copy).copied().unwrap_or(now);
            all.entry(namespace.to_owned()).or_default().insert(copy, since);
            let wait =
                member.class.as_deref().and_then(|class| rebuild_after(class).ok()).unwrap_or(DEFAULT_REBUILD_AFTER);
            // A new peer needs time to allocate its image.
            let wait = SignedDuration::try_from(wait.max(Duration::from_secs(30))).ok();
            member.rebuild_at = wait.and_then(|wait| since.checked_add(wait).ok());
        }
    }
}

pub fn rebuild_after(class: &StorageClass) -> Result<Duration, user_time::duration::Error> {
    class.parameters.get(REBUILD_AFTER).map_or(Ok(DEFAULT_REBUILD_AFTER), |text| user_time::duration::parse(text))
}

/// `None` unless the volume is replicated; empty if it has no claim.
fn namespace_of(volume: &PersistentVolume) -> Option<&str> {
    (Layout::of(volume) == Layout::Replicated).then(|| claim_ref(volume).map_or("", |claim| claim.namespace.as_str()))
}

fn all_namespaces(caches: &Reflector) -> Vec<Key> {
    let volumes = caches.cache::<PersistentVolume>().by_index(REPLICATED, ALL);
    volumes.iter().filter_map(|volume| Some(Key::new(namespace_of(volume)?, COPIES))).collect()
}

fn is_same_host(before: &Node, after: &Node) -> bool {
    let (old, new) = (before.meta(), after.meta());
    is_ready(before) == is_ready(after)
        && before.spec == after.spec
        && old.labels == new.labels
        && old.annotations == new.annotations
}

fn is_bound(volume: &PersistentVolume) -> bool {
    volume.status.as_ref().is_some_and(|status| status.phase == phase::volume::BOUND)
}

fn member(caches: &Reflector, volume: Arc<PersistentVolume>) -> Option<Member> {
    let phase = volume.status.as_ref().map_or("", |status| status.phase.as_str());
    // A new volume's pods decide where its second copy goes, so it has to be bound first.
    if phase == phase::volume::PENDING || (is_deleting(volume.meta()) && !is_bound(&volume)) {
        return None;
    }
    let record = volume_record::read(&volume)?;
    let mut pods = Vec::new();
    // A later claim with the same name has another volume.
    let claim = claim_ref(&volume).filter(|_| is_bound(&volume)).and_then(|reference| {
        let claim = caches.cache::<PersistentVolumeClaim>().get(&reference.namespace, &reference.name)?;
        (claim.meta().uid == reference.uid).then_some(claim)
    });
    if let Some(claim) = &claim {
        for usage in [Usage::Waiting, Usage::Protecting, Usage::Ephemeral] {
            pods.extend(
                caches.cache::<Pod>().by_index(BY_USAGE, &usage.of(&claim.meta().namespace, &claim.meta().name)),
            );
        }
    }
    pods.retain(|pod| !is_terminal(pod) || is_deleting(pod.meta()));
    pods.retain(|pod| pod.meta().deletion_grace_period_seconds != Some(0));
    let mut fixed_volumes = Vec::new();
    for pod in &pods {
        for used in claims_of(pod) {
            let name = format!("{}/{}", pod.meta().namespace, used.claim);
            fixed_volumes.extend(caches.cache::<PersistentVolume>().by_index(BY_CLAIM, &name));
        }
    }
    fixed_volumes.retain(|other| is_bound(other) && Layout::of(other) != Layout::Replicated);
    let class = caches.cache::<StorageClass>().get("", volume_class(&volume));
    Some(Member { volume, record, claim, class, pods, fixed_volumes, rebuild_at: None })
}

/// The members' nodes, or all nodes if a member may need another one.
fn hosts(caches: &Reflector, members: &[Member]) -> Vec<Host> {
    let may_place = members.iter().any(|member| member.record.can_change_peer());
    let has_waiting = members.iter().flat_map(|member| &member.pods).any(|pod| !is_scheduled(pod));
    let nodes = if may_place {
        caches.cache::<Node>().list()
    } else {
        let names: BTreeSet<&str> = members.iter().flat_map(|member| local::holders(&member.volume)).collect();
        names.into_iter().filter_map(|name| caches.cache::<Node>().get("", name)).collect()
    };
    let needs_requests =
        has_waiting || members.iter().any(|member| member.record.peer.is_none() || member.rebuild_at.is_some());
    let host = |node: Arc<Node>| {
        let mut requested = Resources::default();
        if needs_requests {
            let pods = caches.cache::<Pod>().by_index(crate::node::BY_NODE, &node.meta().name);
            pods.iter().filter(|pod| !is_terminal(pod)).for_each(|pod| requested.add(&pod_requests(pod)));
        }
        Host { site: site(caches, node, Layout::Replicated), requested }
    };
    nodes.into_iter().map(host).collect()
}
