//! DaemonSets.

use std::sync::Arc;

use objects::node::{effect, is_selected, untolerated};
use proto::{
    Kind,
    k8s::{
        apps::v1::DaemonSet,
        core::v1::{Node, Taint},
    },
};
use shell_command::command;

use super::{hidden_problem, pods_of, unready};
use crate::{
    refusal::{self, FailedCreate},
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Cause, Steps},
};

pub fn explain(snapshot: &Snapshot, set: &DaemonSet, steps: &mut Steps) -> Option<Cause> {
    let (object, status) = (ObjectRef::of(set), set.status.clone().unwrap_or_default());
    let (wanted, ready) = (status.desired_number_scheduled, status.number_ready);
    if wanted == 0 {
        steps.problem(object.clone(), "has no eligible nodes");
        return Some(no_node(snapshot, set, &object));
    }
    let Some(pods) = pods_of(snapshot, set) else {
        steps.problem(object.clone(), format!("is ready on {ready} of {wanted} nodes"));
        return Some(Cause::unreadable(&object, "pods"));
    };
    if ready >= wanted && status.updated_number_scheduled >= wanted {
        steps.ok(object, format!("is ready on all {wanted} eligible nodes"));
        return hidden_problem(snapshot, &pods, steps);
    }
    steps.problem(object.clone(), format!("is ready on {ready} of {wanted} nodes"));
    if status.current_number_scheduled < wanted
        && let Some(failed) =
            FailedCreate::last(snapshot, set, set.spec.as_ref().and_then(|spec| spec.template.as_ref()))
    {
        return Some(refusal::explain(snapshot, &object, &failed, steps));
    }
    let cause = unready(snapshot, &pods, steps);
    Some(cause.unwrap_or_else(|| Cause::normal(format!("The pods of {object} are being replaced node by node."))))
}

fn no_node(snapshot: &Snapshot, set: &DaemonSet, object: &ObjectRef) -> Cause {
    let template = set.spec.as_ref().and_then(|spec| spec.template.as_ref()?.spec.clone()).unwrap_or_default();
    let Some(nodes) = snapshot.list::<Node>("") else { return Cause::unreadable(object, "nodes") };
    if nodes.is_empty() {
        return Cause::new(format!("{object} has no pods because the cluster has no nodes."));
    }
    let is_meant = |node: &&Arc<Node>| is_selected(&template, &node.meta().name, &node.meta().labels);
    let taint = nodes.into_iter().filter(is_meant).find_map(|node| {
        let taints = node.spec.as_ref().map(|spec| spec.taints.as_slice()).unwrap_or_default();
        untolerated(taints, &template.tolerations, &[effect::NO_SCHEDULE, effect::NO_EXECUTE])
    });
    if let Some(Taint { key, effect, .. }) = taint {
        return Cause::new(format!(
            "{object} has no pods: it does not tolerate the taint {key}:{effect} on its nodes."
        ))
        .advise(format!("Add {{key: {key}, operator: Exists}} to spec.template.spec.tolerations of {object}"));
    }
    let labels: Vec<String> = template.node_selector.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let Some(label) = labels.first() else {
        return Cause::new(format!("{object} has no pods: no node matches its nodeAffinity."))
            .advise(format!("Correct spec.template.spec.affinity of {object}, or label the intended nodes"));
    };
    Cause::new(format!(
        "{object} has no pods: no node has the labels {} required by its nodeSelector.",
        labels.join(",")
    ))
    .run("Label the intended nodes", command!("stay label node NODE {}", label))
    .advise(format!("Or correct spec.template.spec.nodeSelector of {object}"))
}
