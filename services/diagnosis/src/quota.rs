//! Which limits of a ResourceQuota are reached.

use proto::k8s::core::v1::ResourceQuota;
use shell_command::command;

use crate::{
    refusal::quota::{hard, used},
    remedies::argument,
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Cause, Steps},
};

pub fn explain(_: &Snapshot, quota: &ResourceQuota, steps: &mut Steps) -> Option<Cause> {
    let object = ObjectRef::of(quota);
    let (hard, used) = (hard(quota), used(quota));
    let is_reached = |(name, limit): &(&String, &_)| used.get(name) >= **limit;
    let reached: Vec<String> =
        hard.0.iter().filter(is_reached).map(|(name, limit)| format!("{} of {limit} {name}", used.get(name))).collect();
    if reached.is_empty() {
        steps.ok(object, "is within all its limits");
        return None;
    }
    let reached = reached.join(", ");
    steps.problem(object.clone(), format!("is exhausted: {reached}"));
    Some(
        Cause::new(format!("{object} is exhausted: {reached} are in use."))
            .run("Raise the limits in spec.hard", command!("stay edit {}", argument(&object)))
            .advise("Or delete objects that count against the quota"),
    )
}
