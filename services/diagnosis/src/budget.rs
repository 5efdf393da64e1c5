//! Why a PodDisruptionBudget allows no eviction.

use std::sync::Arc;

use objects::{disruption::covers, pod::is_ready};
use proto::{
    Kind,
    k8s::{core::v1::Pod, intstr::IntOrString, policy::v1::PodDisruptionBudget},
};
use shell_command::command;

use crate::{
    pod,
    remedies::{argument, template_owner},
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Cause, Steps},
};

const SCALABLE: [&str; 4] = ["Deployment", "StatefulSet", "ReplicaSet", "ReplicationController"];

pub fn explain(snapshot: &Snapshot, budget: &PodDisruptionBudget, steps: &mut Steps) -> Option<Cause> {
    let (object, name) = (ObjectRef::of(budget), &budget.meta().name);
    let status = budget.status.clone().unwrap_or_default();
    let (healthy, desired, expected) = (status.current_healthy, status.desired_healthy, status.expected_pods);
    if status.disruptions_allowed > 0 {
        steps.ok(object, format!("allows {} more evictions", status.disruptions_allowed));
        return None;
    }
    if expected == 0 {
        steps.problem(object.clone(), "does not select any pods");
        return Some(
            Cause::new(format!(
                "The PodDisruptionBudget {name:?} does not protect any pods: no pod matches its selector."
            ))
            .run("Correct spec.selector", command!("stay edit {}", argument(&object))),
        );
    }
    let finding = format!(
        "does not allow evictions: {healthy} of {expected} pods are healthy, and the required minimum is {desired}"
    );
    steps.problem(object.clone(), finding);
    let pods = snapshot.list::<Pod>(&budget.meta().namespace).unwrap_or_default();
    let covered: Vec<&Arc<Pod>> = pods.into_iter().filter(|pod| covers(budget, pod)).collect();
    let unready = covered.iter().find(|pod| !is_ready(pod) && !steps.has(&ObjectRef::of(&****pod)));
    if let Some(unready) = unready.filter(|_| healthy < expected)
        && let Some(cause) = pod::explain(snapshot, unready, steps)
    {
        let unready = ObjectRef::of(&***unready);
        let sentence =
            format!("The PodDisruptionBudget {name:?} does not allow evictions while {unready} is not ready.");
        return Some(cause.after(sentence));
    }
    let spec = budget.spec.clone().unwrap_or_default();
    let amount = |amount: IntOrString| if amount.r#type == 0 { amount.int_val.to_string() } else { amount.str_val };
    let rule = match (spec.min_available, spec.max_unavailable) {
        (Some(min), _) => format!("minAvailable is {}", amount(min)),
        (_, Some(max)) => format!("maxUnavailable is {}", amount(max)),
        _ => "it sets neither minAvailable nor maxUnavailable".to_owned(),
    };
    let pods = if expected == 1 { "its only pod".to_owned() } else { format!("any of its {expected} pods") };
    let cause = Cause::new(format!("The PodDisruptionBudget {name:?} does not allow the eviction of {pods}: {rule}."));
    let owner = covered.first().map(|pod| template_owner(pod));
    let cause = match owner.filter(|owner| SCALABLE.contains(&owner.kind.as_str())) {
        Some(owner) => {
            cause.run("Add a replica", command!("stay scale {} --replicas={}", argument(&owner), expected + 1))
        }
        None => cause,
    };
    let patch = r#"{"spec":{"minAvailable":null,"maxUnavailable":1}}"#;
    Some(
        cause.run(
            "Or allow one eviction at a time",
            command!("stay patch {} --type=merge -p {}", argument(&object), patch),
        ),
    )
}
