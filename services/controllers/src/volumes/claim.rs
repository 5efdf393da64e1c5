//! The controller of claims: collects what the [`binder`](super::binder) decides on.

use std::sync::Arc;

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::volume::{
    BIND_COMPLETED, Layout, SELECTED_NODE, capacity, claim_class, claims_of, default_class, fits, has_class,
    is_claimed, local, requested, volume_class, waits_for_consumer,
};
use proto::{
    Kind,
    k8s::{
        core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod},
        storage::v1::StorageClass,
    },
};

use super::{
    BY_CLAIM, BY_NODE, BY_USAGE, UNALLOCATED, Usage,
    binder::{LISTED_PODS_MAX, Snapshot, plan},
    claim_ref, first_pods, index_volumes, map_pods,
    provisioner::CandidateNode,
};

/// The index of claims without a volume by their class, "" for none, and of volumes that are reserved for nobody.
const UNBOUND: &str = "unbound";
/// The index of claims without a volume by the node that theirs has to be made on.
const SELECTED: &str = "selected";
/// The index of claims by the volume that they name.
const NAMED: &str = "named";
/// The index of unbound claims that name no volume, by their class.
const UNNAMED: &str = "unnamed";

pub struct Claims;

impl Controller for Claims {
    type Snapshot = Snapshot;
    const NAME: &'static str = "persistentvolumeclaim";

    fn watches(&self, watches: Watches) -> Watches {
        let watches = index_volumes(watches.each::<PersistentVolumeClaim>())
            .index::<PersistentVolumeClaim>(UNBOUND, |claim| {
                is_unbound(claim).then(|| claim_class(claim).to_owned()).into_iter().collect()
            })
            .index::<PersistentVolumeClaim>(SELECTED, |claim| {
                let node = claim.meta().annotations.get(SELECTED_NODE).filter(|_| is_unbound(claim));
                node.cloned().into_iter().collect()
            })
            .index::<PersistentVolumeClaim>(NAMED, |claim| {
                claim.spec.iter().map(|spec| spec.volume_name.clone()).filter(|name| !name.is_empty()).collect()
            })
            .index::<PersistentVolumeClaim>(UNNAMED, |claim| {
                let is_unnamed = claim.spec.as_ref().is_none_or(|spec| spec.volume_name.is_empty());
                (is_unnamed && is_unbound(claim)).then(|| claim_class(claim).to_owned()).into_iter().collect()
            })
            .index::<PersistentVolume>(UNBOUND, |volume| {
                (!is_claimed(volume)).then(|| volume_class(volume).to_owned()).into_iter().collect()
            })
            .map::<PersistentVolume>(|caches, volume| match claim_ref(volume) {
                Some(claim) => {
                    let mut keys = claims(caches, NAMED, &volume.meta().name);
                    keys.push(Key::new(&claim.namespace, &claim.name));
                    keys
                }
                None => contenders(caches, volume),
            })
            .map::<StorageClass>(|caches, class| {
                let mut keys = claims(caches, UNBOUND, &class.meta().name);
                keys.extend(claims(caches, UNBOUND, ""));
                keys
            })
            .map_changes::<Node>(
                |before, after| folders(before) == folders(after),
                |caches, node| claims(caches, SELECTED, &node.meta().name),
            );
        map_pods(watches, |_, pod| {
            claims_of(pod).iter().map(|claim| Key::new(&pod.meta().namespace, &claim.claim)).collect()
        })
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let claim = caches.cache::<PersistentVolumeClaim>().get(&key.namespace, &key.name)?;
        let name = claim.spec.as_ref().map(|spec| spec.volume_name.clone()).unwrap_or_default();
        let (volumes, classes) = (caches.cache::<PersistentVolume>(), caches.cache::<StorageClass>());
        let full_name = format!("{}/{}", key.namespace, key.name);
        let class = classes.get("", claim_class(&claim));
        let mut candidates = Vec::new();
        if is_unbound(&claim) && name.is_empty() {
            candidates = volumes.by_index(BY_CLAIM, &full_name);
            if !class.as_deref().is_some_and(waits_for_consumer) {
                candidates.extend(volumes.by_index(UNBOUND, claim_class(&claim)));
            }
        }
        let volume = volumes.get("", &name).filter(|_| !name.is_empty());
        let sites = match volume.as_deref() {
            Some(volume) if Layout::of(volume).is_image() && requested(&claim) > capacity(volume) => {
                let nodes = local::holders(volume).filter_map(|node| caches.cache::<Node>().get("", node));
                nodes.map(|node| site(caches, node, Layout::of(volume))).collect()
            }
            _ => class.as_deref().map(|class| sites(caches, &claim, class)).unwrap_or_default(),
        };
        Some(Snapshot {
            volume,
            candidates,
            default_class: if has_class(&claim) { None } else { default_class(&classes.list()).cloned() },
            sites,
            class,
            pods: pods(caches, &claim),
            claim,
            now,
        })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

fn is_unbound(claim: &PersistentVolumeClaim) -> bool {
    !claim.meta().annotations.contains_key(BIND_COMPLETED)
}

/// The pods that the plan for a claim depends on.
fn pods(caches: &Reflector, claim: &PersistentVolumeClaim) -> Vec<Arc<Pod>> {
    let (pods, meta) = (caches.cache::<Pod>(), claim.meta());
    let first = |usage: Usage, limit: usize| first_pods(&pods, BY_USAGE, &usage.of(&meta.namespace, &meta.name), limit);
    if objects::meta::is_deleting(meta) {
        [first(Usage::Protecting, 1), first(Usage::Ephemeral, usize::MAX)].concat()
    } else if is_unbound(claim) {
        first(Usage::Waiting, LISTED_PODS_MAX + 1)
    } else {
        Vec::new()
    }
}

/// The claims that name a free volume, or may choose it.
fn contenders(caches: &Reflector, volume: &PersistentVolume) -> Vec<Key> {
    let mut keys = claims(caches, NAMED, &volume.meta().name);
    let is_available = volume.status.as_ref().is_some_and(|status| status.phase == objects::phase::volume::AVAILABLE);
    // The scheduler chooses among the free volumes of a delayed class.
    if is_available && !is_delayed(caches, volume_class(volume)) {
        let unnamed = caches.cache::<PersistentVolumeClaim>().by_index(UNNAMED, volume_class(volume));
        keys.extend(unnamed.iter().filter(|claim| fits(volume, claim)).map(|claim| Key::of(claim.as_ref())));
    }
    keys
}

fn is_delayed(caches: &Reflector, class: &str) -> bool {
    caches.cache::<StorageClass>().get("", class).is_some_and(|class| waits_for_consumer(&class))
}

fn claims(caches: &Reflector, index: &str, value: &str) -> Vec<Key> {
    caches.cache::<PersistentVolumeClaim>().by_index(index, value).iter().map(|claim| Key::of(claim.as_ref())).collect()
}

fn folders(node: &Node) -> Option<&String> {
    node.meta().annotations.get(local::FOLDERS)
}

/// The nodes on which a local volume for the claim may be made: the selected one, or all where nobody selects any.
fn sites(caches: &Reflector, claim: &PersistentVolumeClaim, class: &StorageClass) -> Vec<CandidateNode> {
    let Some(layout) = Layout::of_provisioner(&class.provisioner).filter(|_| is_unbound(claim)) else {
        return Vec::new();
    };
    let nodes = caches.cache::<Node>();
    let nodes: Vec<Arc<Node>> = match claim.meta().annotations.get(SELECTED_NODE) {
        Some(selected) => nodes.get("", selected).into_iter().collect(),
        None if waits_for_consumer(class) && !layout.is_image() => Vec::new(),
        None => nodes.list(),
    };
    nodes.into_iter().map(|node| site(caches, node, layout)).collect()
}

pub(super) fn site(caches: &Reflector, node: Arc<Node>, layout: Layout) -> CandidateNode {
    let (volumes, name) = (caches.cache::<PersistentVolume>(), &node.meta().name);
    let promised = if layout.is_image() { volumes.by_index(UNALLOCATED, name) } else { Vec::new() };
    let promised_bytes =
        promised.iter().map(|volume| capacity(volume).value().unsigned_abs()).fold(0, u64::saturating_add);
    CandidateNode { volumes: volumes.count_by_index(BY_NODE, name), promised_bytes, node }
}
