//! Why a namespace that was deleted does not end.

use api_client::{Target, target};
use model::table::span;
use objects::{
    condition::{self, find},
    meta::is_deleting,
};
use proto::{
    Kind, Resource,
    k8s::core::v1::{Event, Namespace, Pod},
};
use shell_command::command;

use crate::{
    deletion, finalizer,
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Cause, Steps, quoted},
};

pub fn explain(snapshot: &Snapshot, namespace: &Namespace, steps: &mut Steps) -> Option<Cause> {
    let (object, meta) = (ObjectRef::of(namespace), namespace.meta());
    if !is_deleting(meta) {
        steps.ok(object, format!("is active; `{}` lists its problems", command!("stay why -n {}", meta.name)));
        return None;
    }
    let since = span(meta.deletion_timestamp.as_ref().map_or(0, |time| snapshot.now - time.seconds).max(0));
    let conditions = namespace.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
    let problem = |kind: &str| find(conditions, kind).filter(|condition| condition.status == condition::TRUE);
    steps.problem(object.clone(), format!("was deleted {since} ago"));
    if let Some(condition) = problem(condition::NAMESPACE_DELETION_DISCOVERY_FAILURE) {
        steps.evidence(&condition.message);
        let why = quoted(&condition.message);
        return Some(
            Cause::new(format!("{object} still exists because the controllers cannot list its contents: {why}."))
                .run("Check the masters", "stay doctor"),
        );
    }
    if let Some(condition) = problem(condition::NAMESPACE_CONTENT_REMAINING) {
        steps.evidence(&condition.message);
        if let Some(cause) = remaining(snapshot, &meta.name, steps) {
            return Some(cause.after(format!("{object} cannot be removed until it is empty.")));
        }
    }
    if let Some(condition) = problem(condition::NAMESPACE_DELETION_CONTENT_FAILURE) {
        steps.evidence(&condition.message);
        let why = quoted(&condition.message);
        return Some(Cause::new(format!("{object} still exists because its contents cannot be deleted: {why}.")));
    }
    if !meta.finalizers.is_empty() {
        return Some(finalizer::explain(snapshot, &object, meta, steps));
    }
    let finalizers = namespace.spec.as_ref().map(|spec| spec.finalizers.as_slice()).unwrap_or_default();
    Some(match finalizers.iter().find(|finalizer| *finalizer != objects::finalizer::NAMESPACE) {
        Some(foreign) => Cause::new(format!(
            "{object} will remain until the controller responsible for its finalizer {foreign:?} has cleaned up."
        ))
        .advise("Check that the controller is running, and read its log"),
        None => Cause::normal(format!("The contents of {object} are being deleted.")),
    })
}

/// Finds the first object that is left. Pods are deleted before all else.
fn remaining(snapshot: &Snapshot, namespace: &str, steps: &mut Steps) -> Option<Cause> {
    let mut left = snapshot.metadata(&target::<Pod>(namespace, ""));
    if left.is_empty() && !snapshot.is_incomplete() {
        for resource in snapshot.resources().iter().filter(|resource| resource.resource != Event::PLURAL) {
            left.extend(snapshot.metadata(&Target { namespace: namespace.to_owned(), ..resource.clone() }));
        }
    }
    // One with a finalizer keeps others from nothing but itself; the rest goes without help.
    let (object, meta) = left.iter().find(|(_, meta)| !meta.finalizers.is_empty()).or(left.first())?;
    if object.kind == Pod::KIND
        && let Some(pod) = snapshot.get::<Pod>(namespace, &object.name).present()
    {
        return Some(deletion::of_pod(snapshot, pod, steps));
    }
    Some(finalizer::explain(snapshot, object, meta, steps))
}
