//! A selector that matches no pod: because its workload has none, or because the labels differ.

use std::sync::Arc;

use proto::{
    Kind,
    k8s::{
        apps::v1::{DaemonSet, Deployment, StatefulSet},
        core::v1::Pod,
    },
};
use shell_command::command;

use super::{Labels, matches, text};
use crate::{
    deleted,
    remedies::{argument, template_owner},
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{ABSENT, Cause, Steps},
    workload::{daemon_set, deployment, stateful_set},
};

/// `pods` are all of the namespace.
pub fn explain(
    snapshot: &Snapshot,
    object: &ObjectRef,
    selector: &Labels,
    pods: &[&Arc<Pod>],
    steps: &mut Steps,
) -> Cause {
    let (wanted, namespace) = (text(selector), &object.namespace);
    steps.problem(object.clone(), format!("selects pods with {wanted}, but none exist"));
    let mut gone = None;
    macro_rules! of_workload {
        ($kind:ty, $explain:path) => {
            let all = snapshot.list::<$kind>(namespace).unwrap_or_default();
            let template = |one: &$kind| one.spec.as_ref()?.template.as_ref()?.metadata.clone();
            let is_meant = |one: &$kind| template(one).is_some_and(|meta| matches(selector, &meta.labels));
            if let Some(found) = all.into_iter().find(|one| is_meant(one) && !steps.has(&ObjectRef::of(&***one)))
                && let Some(cause) = $explain(snapshot, found, steps)
            {
                // What passes by itself has no remedy. What was meant so does, and is no help to the Service.
                let is_normal = cause.is_normal && cause.remedies.is_empty();
                return Cause { is_normal, ..cause.after(format!("{object} has no pods.")) };
            }
            gone = gone.or_else(|| {
                deleted::absent::<$kind>(snapshot, namespace).find(is_meant).map(|old| ObjectRef::of(&old))
            });
        };
    }
    of_workload!(Deployment, deployment::explain);
    of_workload!(StatefulSet, stateful_set::explain);
    of_workload!(DaemonSet, daemon_set::explain);
    if let Some(workload) = gone {
        steps.problem(workload, ABSENT);
        return Cause::new(format!("{object} has no pods because its workload no longer exists."));
    }
    let cause = Cause::new(format!("{object} has no pods: none in {namespace} matches its selector, {wanted}."));
    let edit = command!("stay edit {}", argument(object));
    let Some(near) = nearest(object, selector, pods) else {
        return cause.run("Correct spec.selector, or start pods that match it", edit);
    };
    let labels: Labels = near.meta().labels.iter().filter(|(key, _)| !key.ends_with("-hash")).map(cloned).collect();
    steps.problem(ObjectRef::of(&**near), format!("has the labels {}", text(&labels)));
    // A merge patch removes the keys that are null.
    let corrected = selector.keys().map(|key| match labels.get(key) {
        Some(value) => format!("{key:?}:{value:?}"),
        None => format!("{key:?}:null"),
    });
    let has_common = selector.keys().any(|key| labels.contains_key(key));
    let added = labels.iter().take(usize::from(!has_common)).map(|(key, value)| format!("{key:?}:{value:?}"));
    let corrected = corrected.chain(added).collect::<Vec<_>>().join(",");
    let patch = format!(r#"{{"spec":{{"selector":{{{corrected}}}}}}}"#);
    cause.followed_by(format!("{} has the labels {}.", ObjectRef::of(&**near), text(&labels))).run(
        format!("To target the pods of {}, select their labels", template_owner(near)),
        command!("stay patch {} --type=merge -p {}", argument(object), patch),
    )
}

fn cloned((key, value): (&String, &String)) -> (String, String) {
    (key.clone(), value.clone())
}

/// The pod that is most likely meant: of a workload with the Service's name, or with some of the labels.
fn nearest<'a>(object: &ObjectRef, selector: &Labels, pods: &[&'a Arc<Pod>]) -> Option<&'a Arc<Pod>> {
    let common = |pod: &Pod| {
        let labels = &pod.meta().labels;
        selector.iter().filter(|(key, value)| labels.get(*key) == Some(*value)).count()
    };
    let is_of_name = |pod: &&&Arc<Pod>| template_owner(pod).name == object.name;
    let has_key = |pod: &&&Arc<Pod>| selector.keys().any(|key| pod.meta().labels.contains_key(key));
    let with_common = pods.iter().filter(|pod| common(pod) > 0).max_by_key(|pod| common(pod));
    let found = pods.iter().find(is_of_name).or(with_common);
    // A single workload with another value of the same label: a typing error.
    let owners =
        |pods: &[&Arc<Pod>]| pods.iter().map(|pod| template_owner(pod)).collect::<std::collections::BTreeSet<_>>();
    found.or_else(|| pods.iter().find(has_key).filter(|_| owners(pods).len() == 1)).copied()
}
