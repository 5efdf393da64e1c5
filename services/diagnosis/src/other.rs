//! Objects of all other kinds, such as custom resources: their conditions say what their controller found.

use api_client::{DynamicObject, events::WARNING};
use objects::{condition, meta::is_deleting};
use serde_json::Value;

use crate::{
    finalizer,
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Cause, Steps, quoted},
};

/// Conditions that are false while something is wrong.
const WANTED: [&str; 11] = [
    condition::READY,
    condition::AVAILABLE,
    "Synced",
    "Healthy",
    condition::ESTABLISHED,
    condition::NAMES_ACCEPTED,
    "Accepted",
    "Programmed",
    "Reconciled",
    "ResolvedRefs",
    condition::SUCCEEDED,
];
/// Conditions that are true while something is wrong.
const UNWANTED: [&str; 5] = [condition::FAILED, "Degraded", "Stalled", "Error", "Invalid"];

pub fn explain(snapshot: &Snapshot, found: &DynamicObject, steps: &mut Steps) -> Option<Cause> {
    let meta = &found.metadata;
    let object = ObjectRef::new(&found.api_version, &found.kind, &meta.namespace, &meta.name);
    if is_deleting(meta) {
        return Some(finalizer::explain(snapshot, &object, meta, steps));
    }
    let conditions = found.fields.get("status").and_then(|status| status["conditions"].as_array());
    let conditions = conditions.map(Vec::as_slice).unwrap_or_default();
    if let Some(problem) = conditions.iter().find(|condition| is_problem(condition)) {
        let text = |field: &str| problem[field].as_str().unwrap_or_default();
        let (reason, message) = (text("reason"), text("message"));
        steps.problem(object.clone(), format!("has the condition {}={}: {reason}", text("type"), text("status")));
        steps.evidence(message);
        let why = quoted(if message.is_empty() { reason } else { message });
        return Some(Cause::new(format!("{object} is not working; its controller reports: {why}.")));
    }
    let events = snapshot.events(&found.kind, &meta.namespace, &meta.name, &meta.uid);
    if let Some(warning) = events.first().filter(|event| event.r#type == WARNING) {
        steps.problem(object.clone(), format!("its latest event is a warning: {}", warning.reason));
        steps.evidence(&warning.message);
        return Some(Cause::new(format!("{object} has a problem: {}.", quoted(&warning.message))));
    }
    let finding = if conditions.is_empty() { "reports no conditions" } else { "its conditions report no problems" };
    steps.ok(object, finding);
    None
}

fn is_problem(condition: &Value) -> bool {
    let kind = condition["type"].as_str().unwrap_or_default();
    match condition["status"].as_str() {
        Some(condition::FALSE) => WANTED.contains(&kind),
        Some(condition::TRUE) => UNWANTED.contains(&kind),
        _ => false,
    }
}
