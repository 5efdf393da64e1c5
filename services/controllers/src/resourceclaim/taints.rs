//! Evicts pods whose devices have got a `NoExecute` taint that their claims do not tolerate (KEP-5055).

use std::{collections::HashMap, sync::Arc};

use api_client::{Error, Reflector, events::NORMAL};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::{SignedDuration, Timestamp};
use objects::{
    disruption::mark_target,
    pod::{is_deleting, is_scheduled, is_terminal, spec, status},
    resource_claim::{PodClaim, is_made_for, is_pod, is_reserved_for, taint_by_rule, tolerates},
    taint,
};
use parking_lot::Mutex;
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::{
        core::v1::Pod,
        meta::v1::ObjectMeta,
        resource::v1::{
            DeviceRequestAllocationResult, DeviceTaint, DeviceTaintRule, DeviceToleration, ResourceClaim, ResourceSlice,
        },
    },
};

use super::{is_same_use, key_text};
use crate::time::{api_time, instant};

/// The index of slices by their pool, and of claims by those of their devices: "driver/pool".
const BY_POOL: &str = "devicepool";
/// As [`BY_POOL`], for the slices that have a `NoExecute` taint.
const TAINTED: &str = "tainted";

const EVENT_REASON: &str = "DeviceTaintManagerEviction";

#[derive(Default)]
pub struct DeviceTaintEviction {
    /// The uids of the pods whose eviction is scheduled.
    pending: Mutex<HashMap<Key, String>>,
}

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub pod: Arc<Pod>,
    /// The devices of its claims, each with the slices of its pool if any of them has a taint.
    pub devices: Vec<(DeviceRequestAllocationResult, Vec<Arc<ResourceSlice>>)>,
    pub rules: Vec<Arc<DeviceTaintRule>>,
    /// Whether the previous plan scheduled an eviction.
    pub was_pending: bool,
    pub now: Timestamp,
}

impl Controller for DeviceTaintEviction {
    type Snapshot = Snapshot;
    const NAME: &'static str = "devicetainteviction";

    fn watches(&self, watches: Watches) -> Watches {
        let has_claims = |pod: &Pod| !spec(pod).resource_claims.is_empty();
        // The pod is deleted once it has its condition.
        let is_same = move |before: &Pod, after: &Pod| {
            !has_claims(after) || (is_same_use(before, after) && status(before).conditions == status(after).conditions)
        };
        watches
            .index::<ResourceSlice>(BY_POOL, |slice| vec![pool_of(slice)])
            .index::<ResourceSlice>(TAINTED, |slice| can_evict(slice).then(|| pool_of(slice)).into_iter().collect())
            .index::<ResourceClaim>(BY_POOL, |claim| results(claim).map(|it| key_text(&it.driver, &it.pool)).collect())
            .map_changes::<Pod>(is_same, move |_, pod| has_claims(pod).then(|| Key::of(pod)).into_iter().collect())
            .map::<ResourceClaim>(|_, claim| consumers(claim))
            .map::<DeviceTaintRule>(|caches, rule| {
                let claims = if is_evicting(rule) { selected_claims(caches, rule) } else { Vec::new() };
                claims.iter().flat_map(|claim| consumers(claim)).collect()
            })
            .map::<ResourceSlice>(|caches, slice| {
                let pool = pool_of(slice);
                if caches.cache::<ResourceSlice>().count_by_index(TAINTED, &pool) == 0 && !can_evict(slice) {
                    return Vec::new();
                }
                let claims = caches.cache::<ResourceClaim>().by_index(BY_POOL, &pool);
                claims.iter().flat_map(|claim| consumers(claim)).collect()
            })
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let Some(pod) = caches.cache::<Pod>().get(&key.namespace, &key.name) else {
            self.pending.lock().remove(key);
            return None;
        };
        let was_pending = self.pending.lock().get(key) == Some(&pod.meta().uid);
        let slices = caches.cache::<ResourceSlice>();
        let with_pool = |device: DeviceRequestAllocationResult| {
            let pool = key_text(&device.driver, &device.pool);
            let is_tainted = slices.count_by_index(TAINTED, &pool) > 0;
            (device, if is_tainted { slices.by_index(BY_POOL, &pool) } else { Vec::new() })
        };
        let devices = devices_of(caches, &pod).into_iter().map(with_pool).collect();
        Some(Snapshot { pod, devices, rules: caches.cache::<DeviceTaintRule>().list(), was_pending, now })
    }

    fn remember(&self, key: &Key, snapshot: &Snapshot, _: Result<(), &Error>) {
        if eviction_time(snapshot).is_some() {
            self.pending.lock().insert(key.clone(), snapshot.pod.meta().uid.clone());
        } else {
            self.pending.lock().remove(key);
        }
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

/// Marks the pod when its time has come, then deletes it.
pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let Snapshot { pod, was_pending, now, .. } = snapshot;
    if !is_evictable(pod) {
        return Vec::new();
    }
    let Some(due) = eviction_time(snapshot) else {
        return was_pending
            .then(|| Action::event(&**pod, NORMAL, EVENT_REASON, "Cancelling deletion"))
            .into_iter()
            .collect();
    };
    if due > *now {
        return vec![Action::WakeAt(due)];
    }
    let mut marked = Pod::clone(pod);
    let why = "Device Taint manager: deleting due to NoExecute taint";
    if mark_target(&mut marked, "DeletionByDeviceTaintManager", why, api_time(*now)) {
        return vec![Action::update_status(&marked).remark("DisruptionTarget=True")];
    }
    vec![Action::event(&marked, NORMAL, EVENT_REASON, "Marking for deletion"), Action::delete(&marked)]
}

fn eviction_time(Snapshot { devices, rules, .. }: &Snapshot) -> Option<Timestamp> {
    let by_slices = devices.iter().filter_map(|(device, pool)| evicted_at(device, pool));
    let by_rules =
        rules.iter().flat_map(|rule| devices.iter().filter_map(move |(device, _)| evicted_by_rule_at(device, rule)));
    by_slices.chain(by_rules).min()
}

/// When the pods of a device have to go, by the newest generation of its pool. Follows `claimEvictionTime`.
fn evicted_at(device: &DeviceRequestAllocationResult, pool: &[Arc<ResourceSlice>]) -> Option<Timestamp> {
    let generation = |slice: &ResourceSlice| Some(slice.spec.as_ref()?.pool.as_ref()?.generation);
    let newest = pool.iter().map(|slice| generation(slice)).max()?;
    pool.iter().filter(|slice| generation(slice) == newest).find_map(|slice| {
        let found = slice.spec.as_ref()?.devices.iter().find(|found| found.name == device.device)?;
        found.taints.iter().filter_map(|taint| deadline(device, taint, slice.meta())).min()
    })
}

/// A rule also applies to an allocated device that its driver no longer publishes.
pub(super) fn evicted_by_rule_at(device: &DeviceRequestAllocationResult, rule: &DeviceTaintRule) -> Option<Timestamp> {
    deadline(device, taint_by_rule(rule, &device.driver, &device.pool, &device.device)?, rule.meta())
}

/// When a taint evicts the pods of a device, if ever. `source` is the object that has the taint.
fn deadline(device: &DeviceRequestAllocationResult, taint: &DeviceTaint, source: &ObjectMeta) -> Option<Timestamp> {
    let seconds = patience(&device.tolerations, taint).filter(|_| taint.effect == taint::NO_EXECUTE)?;
    let since = instant(&taint.time_added.or(source.creation_timestamp).unwrap_or_default());
    Some(later(since, SignedDuration::from_secs(seconds)))
}

pub(super) fn is_evictable(pod: &Pod) -> bool {
    is_scheduled(pod) && !is_deleting(pod) && !is_terminal(pod)
}

pub(super) fn effect(rule: &DeviceTaintRule) -> &str {
    rule.spec.as_ref().and_then(|spec| spec.taint.as_ref()).map_or("", |taint| &taint.effect)
}

pub(super) fn is_evicting(rule: &DeviceTaintRule) -> bool {
    effect(rule) == taint::NO_EXECUTE
}

pub(super) fn selects(rule: &DeviceTaintRule, device: &DeviceRequestAllocationResult) -> bool {
    taint_by_rule(rule, &device.driver, &device.pool, &device.device).is_some()
}

/// The claims with a device that the rule selects. Reads all claims, unless the rule names a driver and a pool.
pub(super) fn selected_claims(caches: &Reflector, rule: &DeviceTaintRule) -> Vec<Arc<ResourceClaim>> {
    let selector = rule.spec.as_ref().and_then(|spec| spec.device_selector.as_ref());
    let mut claims = match selector.and_then(|selector| selector.driver.as_ref().zip(selector.pool.as_ref())) {
        Some((driver, pool)) => caches.cache::<ResourceClaim>().by_index(BY_POOL, &key_text(driver, pool)),
        None => caches.cache::<ResourceClaim>().list(),
    };
    claims.retain(|claim| results(claim).any(|device| selects(rule, device)));
    claims
}

/// The devices of the claims that are reserved for a pod.
pub(super) fn devices_of(caches: &Reflector, pod: &Pod) -> Vec<DeviceRequestAllocationResult> {
    let (claims, namespace) = (caches.cache::<ResourceClaim>(), &pod.meta().namespace);
    let mut devices = Vec::new();
    for entry in &spec(pod).resource_claims {
        let claim = match PodClaim::of(pod, entry) {
            PodClaim::Shared(name) => claims.get(namespace, name),
            PodClaim::Own(name) => claims.get(namespace, name).filter(|claim| is_made_for(claim, pod)),
            PodClaim::NotNeeded | PodClaim::Missing => None,
        };
        if let Some(claim) = claim.filter(|claim| is_reserved_for(claim, pod)) {
            devices.extend(results(&claim).cloned());
        }
    }
    devices
}

/// For how many seconds a taint is tolerated; `None`: for ever.
fn patience(tolerations: &[DeviceToleration], taint: &DeviceTaint) -> Option<i64> {
    let matching = tolerations.iter().filter(|toleration| tolerates(toleration, taint));
    let seconds: Vec<i64> = matching.map(|toleration| toleration.toleration_seconds).collect::<Option<_>>()?;
    Some(seconds.into_iter().min().unwrap_or(0).max(0))
}

fn can_evict(slice: &ResourceSlice) -> bool {
    let devices = slice.spec.iter().flat_map(|spec| &spec.devices);
    devices.flat_map(|device| &device.taints).any(|taint| taint.effect == taint::NO_EXECUTE)
}

fn pool_of(slice: &ResourceSlice) -> String {
    let key = slice.spec.as_ref().and_then(|spec| Some(key_text(&spec.driver, &spec.pool.as_ref()?.name)));
    key.unwrap_or_default()
}

pub(super) fn results(claim: &ResourceClaim) -> impl Iterator<Item = &DeviceRequestAllocationResult> {
    let allocation = claim.status.iter().flat_map(|status| &status.allocation);
    allocation.flat_map(|allocation| &allocation.devices).flat_map(|devices| &devices.results)
}

/// The pods that a claim is reserved for.
pub(super) fn consumers(claim: &ResourceClaim) -> Vec<Key> {
    let pods = claim.status.iter().flat_map(|status| &status.reserved_for).filter(|consumer| is_pod(consumer));
    pods.map(|consumer| Key::new(&claim.meta().namespace, &consumer.name)).collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::resource::v1::Device;

    use super::*;
    use crate::testing::{ago, check, now, pod, running};

    /// With the device "a", whose taint is ten seconds old.
    fn slice(generation: i64, effect: &str) -> Arc<ResourceSlice> {
        let taint =
            DeviceTaint { key: "hot".into(), effect: effect.into(), time_added: Some(ago(10)), ..Default::default() };
        let mut slice = ResourceSlice::default();
        let spec = slice.spec.get_or_insert_default();
        spec.pool.get_or_insert_default().generation = generation;
        spec.devices.push(Device { name: "a".into(), taints: vec![taint], ..Default::default() });
        Arc::new(slice)
    }

    fn using(device: &str, tolerated: &[Option<i64>], pool: Vec<Arc<ResourceSlice>>) -> Snapshot {
        let toleration = |&toleration_seconds: &Option<i64>| DeviceToleration {
            operator: "Exists".into(),
            toleration_seconds,
            ..Default::default()
        };
        let tolerations = tolerated.iter().map(toleration).collect();
        let device = DeviceRequestAllocationResult { device: device.into(), tolerations, ..Default::default() };
        Snapshot {
            pod: Arc::new(running(pod("web", &[]), "n1", "10.0.0.1")),
            devices: vec![(device, pool)],
            rules: Vec::new(),
            was_pending: false,
            now: now(),
        }
    }

    #[test]
    fn a_pod_is_marked_and_then_deleted_for_the_taint_of_its_device() {
        let mut snapshot = using("a", &[], vec![slice(1, taint::NO_EXECUTE)]);
        check(plan(&snapshot), expect![["status pod/web DisruptionTarget=True\n"]]);
        let why = "Device Taint manager: deleting due to NoExecute taint";
        mark_target(Arc::make_mut(&mut snapshot.pod), "DeletionByDeviceTaintManager", why, ago(1));
        check(
            plan(&snapshot),
            expect![[r#"
                event pod/web Normal DeviceTaintManagerEviction: Marking for deletion
                delete pod/web
            "#]],
        );
    }

    #[test]
    fn tolerations_count_from_when_the_taint_was_added_and_only_the_newest_slices_count() {
        let tainted = || vec![slice(1, taint::NO_EXECUTE)];
        check(plan(&using("a", &[Some(60), Some(20)], tainted())), expect![["wake at 1970-01-12T13:46:50Z\n"]]);
        for spared in [
            using("a", &[Some(1), None], tainted()),
            using("b", &[], tainted()),
            using("a", &[], vec![slice(1, taint::NO_EXECUTE), slice(2, "NoSchedule")]),
        ] {
            check(plan(&spared), expect![""]);
            let canceled = plan(&Snapshot { was_pending: true, ..spared });
            assert_eq!(canceled[0].to_string(), "event pod/web Normal DeviceTaintManagerEviction: Cancelling deletion");
        }
    }
}
