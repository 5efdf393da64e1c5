//! What a StatefulSet's status says: its pods, by readiness and by revision.

use controller_runtime::Action;
use jiff::Timestamp;
use objects::{
    meta::is_deleting,
    pod::{is_ready, phase},
};
use proto::{
    Kind,
    k8s::{
        apps::v1::{StatefulSet, StatefulSetStatus},
        core::v1::Pod,
    },
};

use super::identity::{revision, spec};
use crate::availability::{is_available, next_available};

/// The status as counted now, where it is not what is stored; and when the next pod becomes available.
pub fn report(set: &StatefulSet, pods: &[&Pod], current: &str, update: &str, now: Timestamp) -> Vec<Action> {
    let min_ready_seconds = spec(set).min_ready_seconds;
    let count = |is_counted: &dyn Fn(&Pod) -> bool| {
        i32::try_from(pods.iter().filter(|pod| is_counted(pod)).count()).unwrap_or(i32::MAX)
    };
    let is_running = |pod: &Pod| phase(pod) == phase::RUNNING && is_ready(pod);
    let before = set.status.clone().unwrap_or_default();
    let mut status = StatefulSetStatus {
        observed_generation: set.meta().generation,
        replicas: count(&|_| true),
        ready_replicas: count(&is_running),
        current_replicas: count(&|pod| !is_deleting(pod.meta()) && revision(pod) == current),
        updated_replicas: count(&|pod| !is_deleting(pod.meta()) && revision(pod) == update),
        current_revision: current.to_owned(),
        update_revision: update.to_owned(),
        collision_count: Some(before.collision_count.unwrap_or(0)),
        conditions: before.conditions,
        available_replicas: count(&|pod| is_running(pod) && is_available(pod, min_ready_seconds, now)),
    };
    let is_rolling = spec(set).update_strategy.as_ref().is_none_or(|strategy| strategy.r#type != "OnDelete");
    let wanted = spec(set).replicas.unwrap_or(1);
    if is_rolling && [status.updated_replicas, status.ready_replicas, status.replicas] == [wanted; 3] {
        // The update is complete.
        status.current_replicas = status.updated_replicas;
        status.current_revision.clone_from(&status.update_revision);
    }
    let running = pods.iter().copied().filter(|pod| is_running(pod));
    let mut actions: Vec<Action> =
        next_available(running, min_ready_seconds, now).map(Action::WakeAt).into_iter().collect();
    let remark = format!(
        "replicas={} ready={} available={} current={} updated={}",
        status.replicas,
        status.ready_replicas,
        status.available_replicas,
        status.current_replicas,
        status.updated_replicas
    );
    let updated = StatefulSet { status: Some(status), ..set.clone() };
    if updated != *set {
        actions.push(Action::update_status(&updated).remark(remark));
    }
    actions
}
