//! Pod garbage collection: pods that have ended, once there are too many of them, and pods whose end nobody will
//! report.
//!
//! Pods of deleted nodes are the node controller's.

use std::sync::Arc;

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::{SignedDuration, Timestamp};
use objects::{
    condition,
    disruption::{DISRUPTION_TARGET, mark_target},
    meta::is_deleting,
    pod::{is_live, is_scheduled, is_terminal, spec, status},
    reason, taint,
};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::core::v1::{Node, Pod, PodCondition},
};

use crate::{
    node::ready_status,
    time::{api_time, instant},
};

/// Number of finished pods that are kept.
pub const ENDED_PODS_MAX: usize = 12_500;
/// Time from one look at all pods to the next.
const PERIOD: SignedDuration = SignedDuration::from_secs(20);
const ENDED: &str = "ended";
const TERMINATING: &str = "terminating";
const TARGETS: &str = "targets";
/// A pod that was to be deleted, and was not after this time, stays.
const TARGET_MAX: SignedDuration = SignedDuration::from_secs(120);

pub struct PodGarbage {
    pub ended_pods_max: usize,
}

#[derive(Clone, Debug)]
pub struct Snapshot {
    /// Empty unless there are too many.
    pub ended: Vec<Arc<Pod>>,
    pub ended_pods_max: usize,
    /// Terminating pods that no kubelet will remove: they have no node, or one that is out of service.
    pub abandoned: Vec<Arc<Pod>>,
    /// Pods that somebody was about to delete.
    pub targets: Vec<Arc<Pod>>,
    pub now: Timestamp,
}

impl Controller for PodGarbage {
    type Snapshot = Snapshot;
    const NAME: &'static str = "podgc";

    fn watches(&self, watches: Watches) -> Watches {
        // One key for all pods, at fixed times: what matters is their number.
        watches.queue().add(Key::new("", "pods"));
        let one = |is_it: bool| is_it.then(String::new).into_iter().collect();
        watches
            .index::<Pod>(ENDED, move |pod| one(is_terminal(pod)))
            .index::<Pod>(
                TERMINATING,
                move |pod| one(is_deleting(pod.meta()) && !(is_terminal(pod) && is_removed(pod))),
            )
            .index::<Pod>(TARGETS, move |pod| one(target_since(pod).is_some()))
            .watch::<Node>()
    }

    fn observe(&self, caches: &Reflector, _: &Key, now: Timestamp) -> Option<Snapshot> {
        let pods = caches.cache::<Pod>();
        let nodes = caches.cache::<Node>();
        let mut abandoned = pods.by_index(TERMINATING, "");
        abandoned.retain(|pod| {
            !is_scheduled(pod) || nodes.get("", &spec(pod).node_name).is_some_and(|node| is_out_of_service(&node))
        });
        let are_too_many = pods.count_by_index(ENDED, "") > self.ended_pods_max;
        let ended = if are_too_many { pods.by_index(ENDED, "") } else { Vec::new() };
        let targets = pods.by_index(TARGETS, "");
        Some(Snapshot { ended, ended_pods_max: self.ended_pods_max, abandoned, targets, now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

/// Whether its deletion waits for nothing but finalizers.
fn is_removed(pod: &Pod) -> bool {
    pod.meta().deletion_grace_period_seconds == Some(0) && !pod.meta().finalizers.is_empty()
}

/// Whether somebody has shut the node down, and says so.
pub fn is_out_of_service(node: &Node) -> bool {
    let taints = node.spec.as_ref().map(|spec| spec.taints.as_slice()).unwrap_or_default();
    ready_status(node) != Some(condition::TRUE) && taints.iter().any(|taint| taint.key == taint::OUT_OF_SERVICE)
}

/// Since when a pod that is not terminating says that it will be deleted.
fn target_since(pod: &Pod) -> Option<Timestamp> {
    let target = condition::find(&status(pod).conditions, DISRUPTION_TARGET)?;
    let is_target = target.status == condition::TRUE && target.reason != reason::TERMINATION_BY_KUBELET && is_live(pod);
    is_target.then(|| target.last_transition_time.as_ref().map_or(Timestamp::MIN, instant))
}

/// Removes what is too much, the oldest first.
pub fn plan(Snapshot { ended, ended_pods_max, abandoned, targets, now }: &Snapshot) -> Vec<Action> {
    let mut actions = vec![Action::WakeAt(later(*now, PERIOD))];
    let mut ended: Vec<&Arc<Pod>> = ended.iter().filter(|pod| !is_removed(pod)).collect();
    let surplus = ended.len().saturating_sub(*ended_pods_max);
    if surplus > 0 {
        // An evicted pod has neither result nor logs.
        let worth = |pod: &Pod| {
            let created = pod.meta().creation_timestamp.map_or(0, |time| time.seconds);
            (status(pod).reason != reason::EVICTED, created, pod.meta().name.clone())
        };
        ended.sort_by_cached_key(|pod| worth(pod));
        actions.extend(ended[..surplus].iter().map(|pod| Action::remove(pod.as_ref())));
    }
    actions.extend(abandoned.iter().map(|pod| give_up(pod, None, *now)));
    let is_stale = |pod: &&Arc<Pod>| target_since(pod).is_some_and(|since| later(since, TARGET_MAX) <= *now);
    actions.extend(targets.iter().filter(is_stale).map(|pod| spared(pod, *now)));
    actions
}

/// The pod without the claim that it will be deleted.
fn spared(pod: &Pod, now: Timestamp) -> Action {
    let mut spared = pod.clone();
    let wanted = PodCondition {
        r#type: DISRUPTION_TARGET.to_owned(),
        status: condition::FALSE.to_owned(),
        observed_generation: pod.meta().generation,
        ..PodCondition::default()
    };
    condition::set(&mut spared.status.get_or_insert_default().conditions, wanted, api_time(now));
    Action::update_status(&spared).remark("DisruptionTarget=False")
}

/// The next step to remove a pod that nobody runs any more. It fails first, so that its owner can count it.
/// `disruption` says why, if the pod is not to blame.
pub fn give_up(pod: &Pod, disruption: Option<&str>, now: Timestamp) -> Action {
    if is_terminal(pod) {
        return Action::remove(pod);
    }
    let mut failed = pod.clone();
    if let Some(why) = disruption {
        mark_target(&mut failed, "DeletionByPodGC", why, api_time(now));
    }
    failed.status.get_or_insert_default().phase = objects::pod::phase::FAILED.to_owned();
    Action::update_status(&failed).remark("phase=Failed")
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::testing::{ago, check, now, pod, running};

    fn ended(name: &str, age: i64, reason: &str) -> Arc<Pod> {
        let mut pod = pod(name, &[]);
        pod.meta_mut().creation_timestamp = Some(ago(age));
        let status = pod.status.as_mut().unwrap();
        (status.phase, status.reason) = ("Failed".into(), reason.into());
        Arc::new(pod)
    }

    fn quiet() -> Snapshot {
        Snapshot { ended: vec![], ended_pods_max: 1, abandoned: vec![], targets: vec![], now: now() }
    }

    #[test]
    fn a_pod_that_was_not_deleted_after_all_no_longer_says_so() {
        let targets = [119, 120].map(|seconds| {
            let mut pod = running(pod(&format!("marked-{seconds}"), &[]), "n1", "10.0.0.1");
            mark_target(&mut pod, "PreemptionByScheduler", "", ago(seconds));
            Arc::new(pod)
        });
        check(
            plan(&Snapshot { targets: targets.into(), ..quiet() }),
            expect![[r#"
                wake at 1970-01-12T13:47:00Z
                status pod/marked-120 DisruptionTarget=False
            "#]],
        );
    }

    #[test]
    fn evicted_pods_go_first_then_the_oldest() {
        let pods =
            vec![ended("old", 90, ""), ended("evicted", 10, "Evicted"), ended("new", 20, ""), ended("older", 99, "")];
        let snapshot = |ended_pods_max| Snapshot { ended: pods.clone(), ended_pods_max, ..quiet() };
        check(
            plan(&snapshot(2)),
            expect![[r#"
                wake at 1970-01-12T13:47:00Z
                delete pod/evicted now
                delete pod/older now
            "#]],
        );
        check(plan(&snapshot(4)), expect![["wake at 1970-01-12T13:47:00Z\n"]]);
    }

    #[test]
    fn a_pod_whose_node_is_gone_fails_before_it_is_removed() {
        let lost = running(pod("lost", &[]), "n1", "10.0.0.1");
        let abandoned = vec![Arc::new(lost), Arc::new(pod("unscheduled", &[])), ended("ended", 5, "")];
        check(
            plan(&Snapshot { abandoned, ..quiet() }),
            expect![[r#"
                wake at 1970-01-12T13:47:00Z
                status pod/lost phase=Failed
                status pod/unscheduled phase=Failed
                delete pod/ended now
            "#]],
        );
    }
}
