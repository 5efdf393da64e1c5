//! Evicts pods whose devices have got a `NoExecute` taint that their claims do not tolerate (KEP-5055).

use std::sync::Arc;

use api_client::{Reflector, events::NORMAL};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::{SignedDuration, Timestamp};
use objects::{
    disruption::mark_target,
    pod::{is_deleting, is_scheduled, is_terminal, spec, status},
    resource_claim::{PodClaim, is_made_for, is_pod, is_reserved_for, tolerates},
};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::{
        core::v1::Pod,
        resource::v1::{DeviceRequestAllocationResult, DeviceTaint, DeviceToleration, ResourceClaim, ResourceSlice},
    },
};

use super::{is_same_use, key_text};
use crate::time::{api_time, instant};

/// The index of slices by their pool, and of claims by those of their devices: "driver/pool".
const BY_POOL: &str = "devicepool";
const NO_EXECUTE: &str = "NoExecute";

pub struct DeviceTaintEviction;

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub pod: Arc<Pod>,
    /// The devices of its claims, each with the slices of its pool.
    pub devices: Vec<(DeviceRequestAllocationResult, Vec<Arc<ResourceSlice>>)>,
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
            .index::<ResourceClaim>(BY_POOL, |claim| results(claim).map(|it| key_text(&it.driver, &it.pool)).collect())
            .map_changes::<Pod>(is_same, move |_, pod| has_claims(pod).then(|| Key::of(pod)).into_iter().collect())
            .map::<ResourceClaim>(|_, claim| consumers(claim))
            .map::<ResourceSlice>(|caches, slice| {
                let pool = pool_of(slice);
                if !caches.cache::<ResourceSlice>().by_index(BY_POOL, &pool).iter().any(|slice| can_evict(slice)) {
                    return Vec::new();
                }
                let claims = caches.cache::<ResourceClaim>().by_index(BY_POOL, &pool);
                claims.iter().flat_map(|claim| consumers(claim)).collect()
            })
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let pod = caches.cache::<Pod>().get(&key.namespace, &key.name)?;
        let (claims, slices) = (caches.cache::<ResourceClaim>(), caches.cache::<ResourceSlice>());
        let mut devices = Vec::new();
        for entry in &spec(&pod).resource_claims {
            let claim = match PodClaim::of(&pod, entry) {
                PodClaim::Shared(name) => claims.get(&key.namespace, name),
                PodClaim::Own(name) => claims.get(&key.namespace, name).filter(|claim| is_made_for(claim, &pod)),
                PodClaim::NotNeeded | PodClaim::Missing => None,
            };
            let Some(claim) = claim.filter(|claim| is_reserved_for(claim, &pod)) else { continue };
            for device in results(&claim) {
                devices.push((device.clone(), slices.by_index(BY_POOL, &key_text(&device.driver, &device.pool))));
            }
        }
        Some(Snapshot { pod, devices, now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

/// Marks the pod when its time has come, then deletes it.
pub fn plan(Snapshot { pod, devices, now }: &Snapshot) -> Vec<Action> {
    if !is_scheduled(pod) || is_deleting(pod) || is_terminal(pod) {
        return Vec::new();
    }
    let Some(due) = devices.iter().filter_map(|(device, pool)| evicted_at(device, pool)).min() else {
        return Vec::new();
    };
    if due > *now {
        return vec![Action::WakeAt(due)];
    }
    let mut marked = Pod::clone(pod);
    let why = "Device Taint manager: deleting due to NoExecute taint";
    if mark_target(&mut marked, "DeletionByDeviceTaintManager", why, api_time(*now)) {
        return vec![Action::update_status(&marked).remark("DisruptionTarget=True")];
    }
    vec![Action::event(&marked, NORMAL, "DeviceTaintManagerEviction", "Marking for deletion"), Action::delete(&marked)]
}

/// When the pods of a device have to go, by the newest generation of its pool. Follows `claimEvictionTime`.
fn evicted_at(device: &DeviceRequestAllocationResult, pool: &[Arc<ResourceSlice>]) -> Option<Timestamp> {
    let generation = |slice: &ResourceSlice| Some(slice.spec.as_ref()?.pool.as_ref()?.generation);
    let newest = pool.iter().map(|slice| generation(slice)).max()?;
    pool.iter().filter(|slice| generation(slice) == newest).find_map(|slice| {
        let found = slice.spec.as_ref()?.devices.iter().find(|found| found.name == device.device)?;
        let due = |taint: &DeviceTaint| {
            let since = instant(&taint.time_added.or(slice.meta().creation_timestamp).unwrap_or_default());
            Some(later(since, SignedDuration::from_secs(patience(&device.tolerations, taint)?)))
        };
        found.taints.iter().filter(|taint| taint.effect == NO_EXECUTE).filter_map(due).min()
    })
}

/// For how many seconds a taint is tolerated; `None`: for ever.
fn patience(tolerations: &[DeviceToleration], taint: &DeviceTaint) -> Option<i64> {
    let matching = tolerations.iter().filter(|toleration| tolerates(toleration, taint));
    let seconds: Vec<i64> = matching.map(|toleration| toleration.toleration_seconds).collect::<Option<_>>()?;
    Some(seconds.into_iter().min().unwrap_or(0).max(0))
}

fn can_evict(slice: &ResourceSlice) -> bool {
    let devices = slice.spec.iter().flat_map(|spec| &spec.devices);
    devices.flat_map(|device| &device.taints).any(|taint| taint.effect == NO_EXECUTE)
}

fn pool_of(slice: &ResourceSlice) -> String {
    let key = slice.spec.as_ref().and_then(|spec| Some(key_text(&spec.driver, &spec.pool.as_ref()?.name)));
    key.unwrap_or_default()
}

fn results(claim: &ResourceClaim) -> impl Iterator<Item = &DeviceRequestAllocationResult> {
    let allocation = claim.status.iter().flat_map(|status| &status.allocation);
    allocation.flat_map(|allocation| &allocation.devices).flat_map(|devices| &devices.results)
}

/// The pods that a claim is reserved for.
fn consumers(claim: &ResourceClaim) -> Vec<Key> {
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
            now: now(),
        }
    }

    #[test]
    fn a_pod_is_marked_and_then_deleted_for_the_taint_of_its_device() {
        let mut snapshot = using("a", &[], vec![slice(1, NO_EXECUTE)]);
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
        let tainted = || vec![slice(1, NO_EXECUTE)];
        check(plan(&using("a", &[Some(60), Some(20)], tainted())), expect![["wake at 1970-01-12T13:46:50Z\n"]]);
        for spared in [
            using("a", &[Some(1), None], tainted()),
            using("b", &[], tainted()),
            using("a", &[], vec![slice(1, NO_EXECUTE), slice(2, "NoSchedule")]),
        ] {
            check(plan(&spared), expect![""]);
        }
    }
}
