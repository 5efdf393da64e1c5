//! Pod garbage collection: pods that have ended, once there are too many of them, and pods whose end nobody will
//! report.
//!
//! Pods of deleted nodes are the node controller's.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use api_client::{Aggregate, ObjectName, Reflector};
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
/// Time from a change to its collection. Pods that their owners release promptly are gone by then.
const DELAY: Duration = Duration::from_secs(10);
/// The index of terminating pods by node, which is empty for unscheduled ones.
const TERMINATING: &str = "terminating";
const TARGETS: &str = "targets";
const OUT_OF_SERVICE: &str = "out of service";
/// A pod that was to be deleted, and was not after this time, stays.
const TARGET_MAX: SignedDuration = SignedDuration::from_secs(120);

pub struct PodGarbage {
    pub ended_pods_max: usize,
}

#[derive(Clone, Debug)]
pub struct Snapshot {
    /// Finished pods beyond the limit.
    pub surplus: Vec<Arc<Pod>>,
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
        let one = |is_it: bool| is_it.then(String::new).into_iter().collect();
        let (queue, ended_pods_max) = (watches.queue(), self.ended_pods_max);
        // One key stands for all pods.
        let collect_if = move |is_needed: bool| {
            if is_needed {
                queue.add_after(Key::new("", "pods"), DELAY);
            }
            Vec::new()
        };
        let collect_for_node_if = collect_if.clone();
        watches
            .aggregate::<Pod, FinishedPods>()
            .index::<Pod>(TERMINATING, |pod| {
                is_terminating(pod).then(|| spec(pod).node_name.clone()).into_iter().collect()
            })
            .index::<Pod>(TARGETS, move |pod| one(target_since(pod).is_some()))
            .index::<Node>(OUT_OF_SERVICE, move |node| one(is_out_of_service(node)))
            .on::<Pod>(move |caches, _, pod| {
                collect_if(pod.is_some_and(|pod| needs_collection(caches, pod, ended_pods_max)))
            })
            .on::<Node>(move |_, _, node| collect_for_node_if(node.is_some_and(is_out_of_service)))
    }

    fn observe(&self, caches: &Reflector, _: &Key, now: Timestamp) -> Option<Snapshot> {
        let pods = caches.cache::<Pod>();
        let nodes = caches.cache::<Node>().names_by_index(OUT_OF_SERVICE, "", usize::MAX);
        let abandoned = nodes
            .iter()
            .map(|node| &*node.name)
            .chain([""])
            .flat_map(|node| pods.by_index(TERMINATING, node))
            .collect();
        let surplus = caches.aggregate(|FinishedPods(finished): &FinishedPods| {
            let surplus = finished.iter().take(finished.len().saturating_sub(self.ended_pods_max));
            surplus.filter_map(|(_, _, pod)| pods.get(&pod.namespace, &pod.name)).collect()
        });
        Some(Snapshot { surplus, abandoned, targets: pods.by_index(TARGETS, ""), now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

/// Finished pods in the order of their removal: evicted ones, which have neither result nor logs, and then the oldest.
#[derive(Default)]
struct FinishedPods(BTreeSet<((bool, i64), Arc<str>, ObjectName)>);

impl Aggregate<Pod> for FinishedPods {
    type Summary = (bool, i64);

    fn summarize(pod: &Pod) -> Option<Self::Summary> {
        let created = pod.meta().creation_timestamp.map_or(0, |time| time.seconds);
        (is_terminal(pod) && !is_removed(pod)).then(|| (status(pod).reason != reason::EVICTED, created))
    }

    fn update(&mut self, pod: &ObjectName, before: Option<Self::Summary>, after: Option<Self::Summary>) {
        if let Some(rank) = before {
            self.0.remove(&(rank, pod.name.clone(), pod.clone()));
        }
        self.0.extend(after.map(|rank| (rank, pod.name.clone(), pod.clone())));
    }
}

/// Whether a changed pod gives the collector work.
fn needs_collection(caches: &Reflector, pod: &Pod, ended_pods_max: usize) -> bool {
    let has_lost_node =
        || caches.cache::<Node>().get("", &spec(pod).node_name).is_some_and(|node| is_out_of_service(&node));
    target_since(pod).is_some()
        || (is_terminating(pod) && (!is_scheduled(pod) || has_lost_node()))
        || (is_terminal(pod) && caches.aggregate(|finished: &FinishedPods| finished.0.len()) > ended_pods_max)
}

fn is_terminating(pod: &Pod) -> bool {
    is_deleting(pod.meta()) && !(is_terminal(pod) && is_removed(pod))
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
pub fn plan(Snapshot { surplus, abandoned, targets, now }: &Snapshot) -> Vec<Action> {
    let stale_at = targets.iter().filter_map(|pod| Some(later(target_since(pod)?, TARGET_MAX)));
    let mut actions: Vec<Action> = stale_at.filter(|time| time > now).min().map(Action::WakeAt).into_iter().collect();
    actions.extend(surplus.iter().map(|pod| Action::remove(pod.as_ref())));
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
    let status = failed.status.get_or_insert_default();
    (status.phase, status.observed_generation) = (objects::pod::phase::FAILED.to_owned(), pod.meta().generation);
    Action::update_status(&failed).remark("phase=Failed")
}

#[cfg(test)]
mod tests {
    use client_testing::FakeApi;
    use controller_runtime::Manager;
    use expect_test::expect;
    use process_runtime::shutdown::{Shutdown, Tasks};
    use proto::k8s::core::v1::Taint;

    use super::*;
    use crate::testing::{ago, check, named, now, pod, running};

    fn ended(name: &str, age: i64, reason: &str) -> Arc<Pod> {
        let mut pod = pod(name, &[]);
        pod.meta_mut().creation_timestamp = Some(ago(age));
        let status = pod.status.as_mut().unwrap();
        (status.phase, status.reason) = ("Failed".into(), reason.into());
        Arc::new(pod)
    }

    fn quiet() -> Snapshot {
        Snapshot { surplus: vec![], abandoned: vec![], targets: vec![], now: now() }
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
                wake at 1970-01-12T13:46:41Z
                status pod/marked-120 DisruptionTarget=False
            "#]],
        );
    }

    /// The plan after a change of a cluster with two finished pods and a terminating one, which needs no timer.
    async fn plan_after(change: fn(&FakeApi)) -> Vec<String> {
        let (client, fake) = FakeApi::start().await;
        let mut stuck = running(pod("stuck", &[]), "n1", "10.0.0.1");
        stuck.meta_mut().deletion_timestamp = Some(ago(1));
        for pod in [ended("old", 90, ""), ended("older", 99, ""), Arc::new(stuck)] {
            fake.put(&*pod);
        }
        let (tasks, shutdown, key) = (Tasks::new(), Shutdown::new(), Key::new("", "pods"));
        let manager = Manager::new(client, process_runtime::clock::system()).with(PodGarbage { ended_pods_max: 2 });
        let manager = manager.start_paused("test", &tasks, shutdown.clone());
        manager.caches().synced().await;
        assert_eq!(manager.explain("podgc", &key).unwrap().next_wake, None);
        change(&fake);
        manager.caches().reached(fake.revision()).await;
        let explanation = manager.explain("podgc", &key).unwrap();
        assert!(explanation.next_wake.is_some());
        shutdown.trigger();
        explanation.plan
    }

    #[tokio::test]
    async fn evicted_pods_go_first_then_the_oldest() {
        let plan = plan_after(|fake| {
            for pod in [ended("evicted", 10, ""), ended("evicted", 10, "Evicted"), ended("new", 20, "")] {
                fake.put(&*pod);
            }
        });
        assert_eq!(plan.await, ["delete pod/evicted now", "delete pod/older now"]);
    }

    #[tokio::test]
    async fn abandoned_pods_and_disruption_targets_schedule_a_collection() {
        let out_of_service = plan_after(|fake| {
            let mut node: Node = named("n1");
            node.spec.get_or_insert_default().taints =
                vec![Taint { key: taint::OUT_OF_SERVICE.into(), ..Taint::default() }];
            fake.put(&node);
        });
        assert_eq!(out_of_service.await, ["status pod/stuck phase=Failed"]);
        let unscheduled = plan_after(|fake| drop(fake.edit::<Pod>("default", "stuck", |pod| pod.spec = None)));
        assert_eq!(unscheduled.await, ["status pod/stuck phase=Failed"]);
        let target = plan_after(|fake| {
            let mut marked = pod("marked", &[]);
            mark_target(&mut marked, "PreemptionByScheduler", "", ago(120));
            fake.put(&marked);
        });
        assert_eq!(target.await, ["status pod/marked DisruptionTarget=False"]);
    }

    #[test]
    fn failed_status_has_the_generation_of_the_pod() {
        let Action::UpdateStatus(write) = give_up(&pod("lost", &[]), None, now()) else {
            panic!("not a status update")
        };
        assert_eq!(status(&write.object.decode_as::<Pod>().unwrap()).observed_generation, 1);
    }

    #[test]
    fn a_pod_whose_node_is_gone_fails_before_it_is_removed() {
        let lost = running(pod("lost", &[]), "n1", "10.0.0.1");
        let abandoned = vec![Arc::new(lost), Arc::new(pod("unscheduled", &[])), ended("ended", 5, "")];
        check(
            plan(&Snapshot { abandoned, ..quiet() }),
            expect![[r#"
                status pod/lost phase=Failed
                status pod/unscheduled phase=Failed
                delete pod/ended now
            "#]],
        );
    }
}
