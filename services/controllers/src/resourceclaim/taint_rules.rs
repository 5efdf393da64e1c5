//! Maintains the condition `EvictionInProgress` of DeviceTaintRules (KEP-5055).
//!
//! [`super::taints`] evicts the pods, and registers the index of claims that both controllers read.

use std::{collections::HashSet, sync::Arc};

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::{
    condition::{self, EVICTION_IN_PROGRESS},
    pod::spec,
    resource_claim::taint_by_rule,
    taint,
};
use proto::{
    Kind,
    k8s::{
        core::v1::Pod,
        meta::v1::Condition,
        resource::v1::{DeviceRequestAllocationResult, DeviceTaintRule, ResourceClaim, ResourceSlice},
    },
};

use super::{
    is_same_use,
    taints::{
        consumers, devices_of, effect, evicted_by_rule_at, is_evictable, is_evicting, results, selected_claims, selects,
    },
};
use crate::time::api_time;

/// The effect that only previews evictions.
const NO_EFFECT: &str = "None";
const PODS_PENDING: &str = "PodsPendingEviction";
const EVICTED: &str = "Completed"; // literal: a reason of this condition, not of a container

pub struct DeviceTaintRuleStatuses;

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub rule: Arc<DeviceTaintRule>,
    /// The number of pods that the rule has yet to evict, or would evict with the effect `NoExecute`.
    pub pods: usize,
    /// The number of published devices that the rule selects. Only counted for a preview.
    pub devices: usize,
    pub now: Timestamp,
}

impl Controller for DeviceTaintRuleStatuses {
    type Snapshot = Snapshot;
    const NAME: &'static str = "devicetaintrule";

    fn watches(&self, watches: Watches) -> Watches {
        let is_same = |before: &Pod, after: &Pod| {
            spec(after).resource_claims.is_empty()
                || (is_same_use(before, after) && is_evictable(before) == is_evictable(after))
        };
        watches
            .map::<DeviceTaintRule>(|_, rule| vec![Key::of(rule)])
            .map::<ResourceClaim>(|caches, claim| evicting_rules(caches, results(claim)))
            .map_changes::<Pod>(is_same, |caches, pod| evicting_rules(caches, devices_of(caches, pod).iter()))
            .watch::<ResourceSlice>()
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let rule = caches.cache::<DeviceTaintRule>().get("", &key.name)?;
        let (pods, devices) = match effect(&rule) {
            taint::NO_EXECUTE => (affected_pods(caches, &rule), 0),
            NO_EFFECT if current_condition(&rule).is_none() => {
                (affected_pods(caches, &rule), selected_devices(caches, &rule))
            }
            _ => (0, 0),
        };
        Some(Snapshot { rule, pods, devices, now })
    }

    fn plan(Snapshot { rule, pods, devices, now }: &Snapshot) -> Vec<Action> {
        let previous = current_condition(rule).map(|condition| condition.reason.as_str());
        let (reason, message) = match (effect(rule), previous) {
            (taint::NO_EXECUTE, _) if *pods > 0 => (PODS_PENDING, format!("Pods left to evict: {pods}.")),
            (taint::NO_EXECUTE, Some(PODS_PENDING | EVICTED)) => (EVICTED, "No pods are left to evict.".to_owned()),
            (taint::NO_EXECUTE, _) => ("NotStarted", "There are no pods to evict.".to_owned()),
            // As in Kubernetes, a preview is computed once.
            (NO_EFFECT, Some(_)) => return Vec::new(),
            (NO_EFFECT, None) => (
                "NoEffect",
                format!(
                    "Selected devices: {devices}. Pods that NoExecute would evict: {pods}. Recreate the rule to refresh these counts."
                ),
            ),
            _ => ("OtherEffect", "This effect does not evict pods.".to_owned()),
        };
        let wanted = Condition {
            r#type: EVICTION_IN_PROGRESS.to_owned(),
            status: condition::status_of(reason == PODS_PENDING).to_owned(),
            reason: reason.to_owned(),
            message,
            observed_generation: rule.meta().generation,
            last_transition_time: None,
        };
        let mut updated = DeviceTaintRule::clone(rule);
        let is_changed = condition::set(&mut updated.status.get_or_insert_default().conditions, wanted, api_time(*now));
        is_changed.then(|| Action::update_status(&updated).remark(reason)).into_iter().collect()
    }
}

/// The condition, if it describes the rule's current spec.
fn current_condition(rule: &DeviceTaintRule) -> Option<&Condition> {
    let found = condition::find(&rule.status.as_ref()?.conditions, EVICTION_IN_PROGRESS);
    found.filter(|condition| condition.observed_generation == rule.meta().generation)
}

fn evicting_rules<'a>(
    caches: &Reflector,
    devices: impl Iterator<Item = &'a DeviceRequestAllocationResult>,
) -> Vec<Key> {
    let devices: Vec<_> = devices.collect();
    if devices.is_empty() {
        return Vec::new();
    }
    let mut rules = caches.cache::<DeviceTaintRule>().list();
    rules.retain(|rule| is_evicting(rule) && devices.iter().any(|device| selects(rule, device)));
    rules.iter().map(|rule| Key::of(&**rule)).collect()
}

fn affected_pods(caches: &Reflector, rule: &DeviceTaintRule) -> usize {
    let mut evicting = rule.clone();
    taint::NO_EXECUTE.clone_into(&mut evicting.spec.get_or_insert_default().taint.get_or_insert_default().effect);
    let keys: HashSet<Key> = selected_claims(caches, rule).iter().flat_map(|claim| consumers(claim)).collect();
    keys.iter()
        .filter_map(|key| caches.cache::<Pod>().get(&key.namespace, &key.name))
        .filter(|pod| is_evictable(pod))
        .filter(|pod| devices_of(caches, pod).iter().any(|device| evicted_by_rule_at(device, &evicting).is_some()))
        .count()
}

fn selected_devices(caches: &Reflector, rule: &DeviceTaintRule) -> usize {
    let slices = caches.cache::<ResourceSlice>().list();
    let mut selected = HashSet::new();
    for slice in slices.iter().filter_map(|slice| slice.spec.as_ref()) {
        let pool = slice.pool.as_ref().map_or("", |pool| &pool.name);
        for device in &slice.devices {
            if taint_by_rule(rule, &slice.driver, pool, &device.name).is_some() {
                selected.insert((&slice.driver, pool, &device.name));
            }
        }
    }
    selected.len()
}
