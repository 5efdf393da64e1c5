//! Follows the API: what changes there goes to the cache and the queue.

use std::{fmt, sync::Arc};

use api_client::{Cache, Change, ObjectName, panics};
use proto::{
    Kind,
    k8s::{
        coordination::v1::Lease,
        core::v1::{Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod, Service},
        policy::v1::PodDisruptionBudget,
        resource::v1::{DeviceClass, DeviceTaintRule, ResourceClaim, ResourceSlice},
        storage::v1::{CsiDriver, CsiNode, CsiStorageCapacity, StorageClass, VolumeAttachment},
    },
};

use super::{PANICS, SchedulingLoop, remove_pod, requeue_helped_pods};
use crate::{
    cache::{ClusterCache, claim_key},
    measured_usage,
    profile::Profile,
    queue::Queue,
    queueing_hints::{ClusterChanges, Retry},
    requirements::{PodKey, PodRequirements},
};

impl SchedulingLoop {
    pub(super) fn load_caches(&self, queue: &mut Queue) {
        let mut shared = self.cache.write();
        let cache = shared.insert(ClusterCache::default());
        self.claim_binder.waiting.clear();
        // Pods last: they are held against everything else.
        let all = [
            every(&self.leases),
            every(&self.namespaces),
            every(&self.services),
            every(&self.nodes),
            every(&self.claim_binder.claims),
            every(&self.claim_binder.volumes),
            every(&self.classes),
            every(&self.csi_nodes),
            every(&self.csi_drivers),
            every(&self.capacities),
            every(&self.attachments),
            every(&self.device_classes),
            every(&self.device_taint_rules),
            every(&self.slices),
            every(&self.claim_binder.devices.claims),
            every(&self.pods),
        ];
        let mut changed = ClusterChanges::default();
        all.iter().flatten().for_each(|change| self.observe(cache, queue, &mut changed, change));
    }

    pub(super) fn apply_changes(&self, queue: &mut Queue, changes: &[Change]) {
        let mut shared = self.cache.write();
        let cache = shared.get_or_insert_default();
        let mut changed = ClusterChanges::default();
        cache.expire_unmeasured(std::time::Instant::now());
        changes.iter().for_each(|change| self.observe(cache, queue, &mut changed, change));
        if changed.has_claims() {
            self.claim_binder.changed.notify_waiters();
        }
        requeue_helped_pods(queue, cache, changed);
    }

    /// An object on which this panics is looked at again when it changes.
    fn observe(&self, cache: &mut ClusterCache, queue: &mut Queue, changed: &mut ClusterChanges, change: &Change) {
        let object = fmt::from_fn(|f| {
            let kind = proto::ARMS.iter().find(|arm| arm.0 == change.arm).map_or("", |arm| arm.3);
            write!(f, "{kind} {}/{}", change.namespace, change.name)
        });
        let _ = panics::contain(PANICS, object, || self.observe_kind(cache, queue, changed, change));
    }

    fn observe_kind(&self, cache: &mut ClusterCache, queue: &mut Queue, changed: &mut ClusterChanges, change: &Change) {
        let Change { namespace, name, .. } = change;
        if change.is::<Pod>() {
            // The key shares its text with the informer's cache.
            let (ObjectName { namespace, name }, pod) = match self.pods.handle(namespace, name) {
                Some(pod) => (pod.name().clone(), Some(pod.load())),
                None => (ObjectName::new(namespace, name), None),
            };
            self.observe_pod(cache, queue, changed, PodKey { namespace, name }, pod.as_deref());
        } else if change.is::<Node>() {
            let has_changed = match self.nodes.get("", name) {
                Some(node) => cache.observe_node(&node),
                None => {
                    cache.remove_node(name);
                    true
                }
            };
            if has_changed {
                changed.node(name);
            }
        } else if change.is::<Lease>() {
            let lease = self.leases.get(namespace, name);
            cache.observe_usage(name, lease.as_deref().and_then(measured_usage::of_lease));
        } else if change.is::<Namespace>() {
            let found = self.namespaces.get("", name);
            if cache.observe_namespace(name, found.as_ref().map(|found| &found.meta().labels)) {
                changed.topology();
            }
        } else if change.is::<Service>() {
            let service = self.services.get(namespace, name);
            let spec = service.as_ref().and_then(|service| service.spec.as_ref());
            cache.observe_service(namespace, name, spec.map(|spec| &spec.selector));
            if self.configuration.profiles.iter().any(|profile| profile.has_required_default_spread()) {
                changed.topology();
            }
        } else if change.is::<PodDisruptionBudget>() {
            *self.parsed_budgets.lock() = None;
        } else if change.is::<ResourceClaim>() {
            let key = claim_key(namespace, name);
            if cache.devices.observe_claim(&key, self.claim_binder.devices.claims.get(namespace, name)) {
                changed.devices();
            }
            changed.resource_claim(key);
        } else if change.is::<DeviceClass>() {
            cache.observe_device_class(name, self.device_classes.get("", name));
            changed.devices();
        } else if change.is::<DeviceTaintRule>() {
            cache.devices.observe_taint_rule(name, self.device_taint_rules.get("", name));
            changed.devices();
        } else if change.is::<ResourceSlice>() {
            cache.devices.observe_slice(name, self.slices.get("", name).as_deref());
            changed.devices();
        } else {
            self.observe_storage(cache, changed, change);
        }
    }

    fn observe_storage(&self, cache: &mut ClusterCache, changed: &mut ClusterChanges, change: &Change) {
        let (Change { namespace, name, .. }, volumes) = (change, &mut cache.volumes);
        let may_help = if change.is::<PersistentVolumeClaim>() {
            let key = claim_key(namespace, name);
            volumes.observe_claim(key.clone(), self.claim_binder.claims.get(namespace, name));
            changed.claim(key);
            false
        } else if change.is::<PersistentVolume>() {
            volumes.observe_volume(name, self.claim_binder.volumes.get("", name));
            true
        } else if change.is::<StorageClass>() {
            volumes.observe_class(name, self.classes.get("", name));
            true
        } else if change.is::<CsiNode>() {
            volumes.csi.observe_node(name, self.csi_nodes.get("", name).as_deref())
        } else if change.is::<CsiDriver>() {
            volumes.csi.observe_driver(name, self.csi_drivers.get("", name).as_deref())
        } else if change.is::<CsiStorageCapacity>() {
            volumes.csi.observe_capacity(claim_key(namespace, name), self.capacities.get(namespace, name))
        } else if change.is::<VolumeAttachment>() {
            volumes.csi.observe_attachment(name, self.attachments.get("", name).as_deref())
        } else {
            false
        };
        if may_help {
            changed.volumes();
        }
    }

    pub(super) fn observe_pod(
        &self,
        cache: &mut ClusterCache,
        queue: &mut Queue,
        changed: &mut ClusterChanges,
        key: PodKey,
        pod: Option<&Pod>,
    ) {
        let Some(pod) = pod.filter(|pod| !objects::pod::is_terminal(pod)) else {
            stop_scheduling(cache, queue, &key);
            remove_pod(cache, changed, &key);
            return;
        };
        let spec = objects::pod::spec(pod);
        let info = cache.pod_info(&key, pod);
        if !spec.node_name.is_empty() {
            queue.remove(&key);
            cache.verdicts.remove(&key);
            let observed = cache.observe_assigned_pod(&info, &spec.node_name);
            changed.pod_observed(&info, &spec.node_name, observed);
            return;
        }
        if cache.is_assumed(&key, &info.uid) {
            return;
        }
        // An earlier pod of the same name may have been on a node.
        remove_pod(cache, changed, &key);
        if queue.get(&key).is_some_and(|queued| queued.uid != info.uid) {
            stop_scheduling(cache, queue, &key);
        }
        let profile = self.configuration.profile(&spec.scheduler_name);
        let is_ready = !info.is_terminating && spec.scheduling_gates.is_empty() && !info.waits_for_claims();
        let Some(profile) = profile.filter(|_| is_ready) else {
            stop_scheduling(cache, queue, &key);
            return;
        };
        let pod_requirements = PodRequirements { info, profile: Arc::<Profile>::clone(profile) };
        let pod_requirements = cache.share_template(pod_requirements);
        let nominated = &objects::pod::status(pod).nominated_node_name;
        let is_renominated = cache.nominations.observe(&pod_requirements, nominated);
        queue.add_or_update(pod_requirements);
        if is_renominated {
            // A backoff continues: the nomination may come from the binding that has just failed.
            queue.requeue(&key, Retry::Now, std::time::Instant::now());
        }
    }
}

/// Forgets what is known of a pod that has waited for a node.
fn stop_scheduling(cache: &mut ClusterCache, queue: &mut Queue, key: &PodKey) {
    queue.remove(key);
    cache.nominations.remove(key);
    cache.verdicts.remove(key);
}

/// A change for each object of a kind.
fn every<K: Kind>(cache: &Cache<K>) -> Vec<Change> {
    cache.names().into_iter().map(|(namespace, name)| Change { arm: K::ARM, namespace, name }).collect()
}
