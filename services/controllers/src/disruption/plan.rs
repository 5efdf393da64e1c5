//! Calculates the status of a PodDisruptionBudget. Pure.

use std::{collections::BTreeMap, sync::Arc};

use api_client::events::{EventRecord, NORMAL, WARNING};
use controller_runtime::Action;
use jiff::{SignedDuration, Timestamp};
use objects::{
    condition,
    disruption::{DELETION_TIMEOUT_SECONDS, DISRUPTION_ALLOWED, SYNC_FAILED, selector, set_allowed_condition},
    int_or_percent::{Rounding, scaled_value},
    meta::is_deleting,
    pod::is_ready,
};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::{
        core::v1::Pod,
        meta::v1::{Condition, Time},
        policy::v1::PodDisruptionBudget,
    },
};

use super::covered::PodCounts;
use crate::time::{api_time, instant};

/// No watch reports that a scale subresource has become readable.
const SCALE_RETRY: SignedDuration = SignedDuration::from_secs(30);

/// How many pods the controller of a pod wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scale {
    /// `uid` is that of the object whose size counts: a Deployment, not its ReplicaSets.
    Of { uid: String, replicas: i32 },
    /// The controller is gone.
    Missing,
    /// Its kind has no size, such as `jobs.batch`.
    None { resource: String },
    /// Why the size is not known.
    Failed(String),
}

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub budget: Arc<PodDisruptionBudget>,
    /// The pods that it covers.
    pub pods: PodCounts,
    /// Those of them that are listed in `status.disruptedPods`.
    pub evicted: Vec<Arc<Pod>>,
    /// The total size of their controllers that are in the caches.
    pub replicas: i32,
    /// The size of each other controller, by the name of its first pod. Empty unless the budget [`needs_scales`].
    pub scales: BTreeMap<Arc<str>, Scale>,
    /// Events for changed pods that other budgets also cover.
    pub warnings: Vec<EventRecord>,
    pub now: Timestamp,
}

/// The status as counted, where it is not what is stored.
pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let Snapshot { budget, now, .. } = snapshot;
    let bounds = match bounds(snapshot) {
        Ok(bounds) => bounds,
        Err(why) => {
            let mut actions = failed(budget, &why, api_time(*now));
            if snapshot.scales.values().any(|scale| matches!(scale, Scale::Failed(_))) {
                actions.push(Action::WakeAt(later(*now, SCALE_RETRY)));
            }
            return actions;
        }
    };
    let (disrupted, mut actions) = disrupted_pods(snapshot);
    let is_leaving = |pod: &&Arc<Pod>| disrupted.contains_key(&pod.meta().name) && is_ready(pod);
    let healthy = count(snapshot.pods.healthy.saturating_sub(snapshot.evicted.iter().filter(is_leaving).count()));
    // Without pods nothing is allowed: the first ones may appear before this controller counts them.
    let allowed = if bounds.expected > 0 { (healthy - bounds.desired).max(0) } else { 0 };

    let mut updated = PodDisruptionBudget::clone(budget);
    let generation = budget.meta().generation;
    let status = updated.status.get_or_insert_default();
    status.current_healthy = healthy;
    status.desired_healthy = bounds.desired;
    status.expected_pods = bounds.expected;
    status.disruptions_allowed = allowed;
    status.disrupted_pods = disrupted;
    status.observed_generation = generation;
    set_allowed_condition(&mut updated, api_time(*now));
    if updated.status == budget.status {
        return actions;
    }
    let remark = format!("allowed={allowed} healthy={healthy}/{} expected={}", bounds.desired, bounds.expected);
    actions.push(Action::update_status(&updated).remark(remark));
    if snapshot.pods.total == 0 {
        actions.push(Action::event(budget.as_ref(), NORMAL, "NoPods", "No matching pods found"));
    }
    if bounds.has_unmanaged {
        let message = format!(
            "Pods selected by this PodDisruptionBudget (selector: {}) were found to be unmanaged. As a result, the status of \
             the PDB cannot be calculated correctly, which may result in undefined behavior. To account for these pods please \
             set \".spec.minAvailable\" field of the PDB to an integer value.",
            selector(budget)
        );
        actions.push(Action::event(budget.as_ref(), WARNING, "UnmanagedPods", message));
    }
    actions
}

/// Whether the budget is relative to the sizes of its pods' controllers.
pub fn needs_scales(budget: &PodDisruptionBudget) -> bool {
    budget.spec.as_ref().is_some_and(|spec| {
        spec.max_unavailable.is_some() || spec.min_available.as_ref().is_some_and(|available| available.r#type != 0)
    })
}

/// How many pods there should be, and how many of them healthy.
struct Bounds {
    expected: i32,
    desired: i32,
    /// Whether there are pods that no controller would replace.
    has_unmanaged: bool,
}

/// # Errors
/// If the size of a pod's controller is needed and not known.
fn bounds(snapshot: &Snapshot) -> Result<Bounds, String> {
    let spec = snapshot.budget.spec.clone().unwrap_or_default();
    let share = |value, expected| {
        scaled_value(value, expected, Rounding::Up)
            .ok_or_else(|| "invalid value for IntOrString: invalid type: string is not a percentage".to_owned())
    };
    match (&spec.max_unavailable, &spec.min_available) {
        (Some(unavailable), _) => {
            let (expected, has_unmanaged) = expected_scale(snapshot)?;
            let desired = expected.saturating_sub(share(unavailable, expected)?).max(0);
            Ok(Bounds { expected, desired, has_unmanaged })
        }
        (None, Some(available)) if available.r#type == 0 => {
            let expected = count(snapshot.pods.total);
            Ok(Bounds { expected, desired: available.int_val, has_unmanaged: false })
        }
        (None, Some(available)) => {
            let (expected, has_unmanaged) = expected_scale(snapshot)?;
            Ok(Bounds { expected, desired: share(available, expected)?, has_unmanaged })
        }
        (None, None) => Ok(Bounds { expected: 0, desired: 0, has_unmanaged: false }),
    }
}

/// What the controllers of all pods want together, and whether there are pods without one.
fn expected_scale(snapshot: &Snapshot) -> Result<(i32, bool), String> {
    let mut sizes: BTreeMap<&str, i32> = BTreeMap::new();
    for (pod, scale) in &snapshot.scales {
        match scale {
            Scale::Of { uid, replicas } => drop(sizes.insert(uid, *replicas)),
            Scale::None { resource } => return Err(format!("{resource} does not implement the scale subresource")),
            Scale::Failed(why) => return Err(why.clone()),
            Scale::Missing => return Err(format!("found no controllers for pod {pod:?}")),
        }
    }
    Ok((sizes.into_values().fold(snapshot.replicas, i32::saturating_add), snapshot.pods.unmanaged > 0))
}

/// Evicted pods that have not begun to terminate yet. One that does not for too long counts as healthy again.
fn disrupted_pods(Snapshot { budget, evicted: pods, now, .. }: &Snapshot) -> (BTreeMap<String, Time>, Vec<Action>) {
    let evicted = budget.status.as_ref().map(|status| status.disrupted_pods.clone()).unwrap_or_default();
    let (mut waiting, mut actions) = (BTreeMap::new(), Vec::new());
    for pod in pods.iter().filter(|pod| !is_deleting(pod.meta())) {
        let Some(time) = evicted.get(&pod.meta().name) else { continue };
        let due = later(instant(time), SignedDuration::from_secs(DELETION_TIMEOUT_SECONDS));
        if due > *now {
            waiting.insert(pod.meta().name.clone(), *time);
            actions.push(Action::WakeAt(due));
        } else {
            let budget = objects::meta::key(budget.meta());
            let message = format!("Pod was expected by PDB {budget} to be deleted but it wasn't");
            actions.push(Action::event(pod.as_ref(), WARNING, "NotDeleted", message));
        }
    }
    (waiting, actions)
}

/// Pods that cannot be counted must not be evicted.
fn failed(budget: &Arc<PodDisruptionBudget>, why: &str, now: Time) -> Vec<Action> {
    let mut updated = PodDisruptionBudget::clone(budget);
    let status = updated.status.get_or_insert_default();
    status.disruptions_allowed = 0;
    let refusal = Condition {
        r#type: DISRUPTION_ALLOWED.to_owned(),
        status: condition::FALSE.to_owned(),
        reason: SYNC_FAILED.to_owned(),
        message: why.to_owned(),
        observed_generation: status.observed_generation,
        ..Condition::default()
    };
    condition::set(&mut status.conditions, refusal, now);
    if updated.status == budget.status {
        return Vec::new();
    }
    let message = format!("Failed to calculate the number of expected pods: {why}");
    vec![
        Action::update_status(&updated).remark(format!("allowed=0 {SYNC_FAILED}")),
        Action::event(budget.as_ref(), WARNING, "CalculateExpectedPodCountFailed", message),
    ]
}

fn count(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}
