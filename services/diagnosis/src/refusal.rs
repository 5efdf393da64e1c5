//! Why the API server refuses what a controller wants to create.
//!
//! Its answer has no cause, as that of Kubernetes has none. So the pod template is held against the objects that
//! admission consults.

pub mod limit_range;
pub mod quota;
mod webhook;

use api_client::events::EventCause;
use objects::{label, reason};
use proto::{
    Kind,
    k8s::{
        admissionregistration::v1::ValidatingAdmissionPolicy,
        core::v1::{Event, LimitRange, Namespace, PersistentVolumeClaim, Pod, PodTemplateSpec, ServiceAccount},
        scheduling::v1::PriorityClass,
    },
};

use crate::{
    mentions::{mentions, quotes},
    remedies::{argument, set_at},
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Cause, Steps, quoted},
};

/// A create that the API server has refused.
#[derive(Default)]
pub struct FailedCreate<'a> {
    pub message: &'a str,
    /// The reason of the API server's Status, if the controller has recorded it.
    pub reason: Option<String>,
    /// Of the pods. A Deployment creates a ReplicaSet, and has none here.
    pub template: Option<&'a PodTemplateSpec>,
    /// Created with each pod.
    pub claims: &'a [PersistentVolumeClaim],
}

impl<'a> FailedCreate<'a> {
    /// The last pod that the controller of an object could not create.
    pub fn last<K: Kind>(snapshot: &'a Snapshot, owner: &K, template: Option<&'a PodTemplateSpec>) -> Option<Self> {
        Some(Self { template, ..Self::of(snapshot.warning(owner, &[reason::FAILED_CREATE])?) })
    }

    pub fn of(event: &'a Event) -> Self {
        let reason = match EventCause::of(event) {
            Some(EventCause::WriteFailed { reason }) => Some(reason),
            _ => None,
        };
        Self { message: &event.message, reason, ..Self::default() }
    }
}

/// `workload` has the template that a user changes.
pub fn explain(snapshot: &Snapshot, workload: &ObjectRef, failed: &FailedCreate<'_>, steps: &mut Steps) -> Cause {
    steps.evidence(failed.message);
    if failed.reason.as_ref().is_none_or(|reason| reason == "Forbidden")
        && let Some(cause) = by_built_in_rule(snapshot, workload, failed, steps)
    {
        return cause;
    }
    let cause = no_pods(workload, &quoted(failed.message));
    // Few users may read webhooks and policies: they are not asked for while the namespace may have the answer.
    if snapshot.is_incomplete() {
        return cause;
    }
    webhook::explain(snapshot, workload, failed, steps).unwrap_or_else(|| {
        let policies = snapshot.list::<ValidatingAdmissionPolicy>("").unwrap_or_default();
        if policies.iter().any(|policy| quotes(failed.message, &policy.meta().name)) {
            return cause.advise(format!("{}, or the policy", correct(workload)));
        }
        let cause = cause.advise(correct(workload));
        // Webhooks may add to a pod, so that it needs more than its template says.
        match quota::named(snapshot, &workload.namespace, failed.message).first() {
            Some(quota) => cause.run("Or change the quota", format!("stay edit {}", argument(&ObjectRef::of(*quota)))),
            None => cause,
        }
    })
}

fn by_built_in_rule(
    snapshot: &Snapshot,
    workload: &ObjectRef,
    failed: &FailedCreate<'_>,
    steps: &mut Steps,
) -> Option<Cause> {
    let Some(template) = failed.template else { return quota::of_replica_set(snapshot, workload, failed, steps) };
    let ranges = snapshot.list::<LimitRange>(&workload.namespace).unwrap_or_default();
    let mut pod = Pod { spec: template.spec.clone(), ..Pod::default() };
    limit_range::request_limits(&mut pod);
    ranges.iter().for_each(|range| limit_range::set_defaults(range, &mut pod));
    missing_reference(snapshot, workload, &pod, failed.message)
        .or_else(|| pod_security(snapshot, workload, failed.message))
        .or_else(|| ranges.iter().find_map(|range| limit_range::explain(range, workload, &pod, failed.claims, steps)))
        .or_else(|| quota::of_pod(snapshot, workload, &pod, failed, steps))
}

fn missing_reference(snapshot: &Snapshot, workload: &ObjectRef, pod: &Pod, message: &str) -> Option<Cause> {
    let (namespace, spec) = (&workload.namespace, objects::pod::spec(pod));
    let (account, class) = (&spec.service_account_name, &spec.priority_class_name);
    if mentions(message, account) && snapshot.get::<ServiceAccount>(namespace, account).is_absent() {
        return Some(
            no_pods(workload, &format!("their ServiceAccount {account:?} does not exist"))
                .run("Create it", format!("stay create serviceaccount {account} -n {namespace}"))
                .with([set_at(workload, "Or use another one", "serviceaccount", "NAME")]),
        );
    }
    (mentions(message, class) && snapshot.get::<PriorityClass>("", class).is_absent()).then(|| {
        no_pods(workload, &format!("their PriorityClass {class:?} does not exist"))
            .run("Create it", format!("stay create priorityclass {class} --value=1000"))
            .advise(format!("Or correct priorityClassName in the pod template of {workload}"))
    })
}

/// The message names the standard that the labels of the namespace enforce, as `LEVEL:VERSION`.
fn pod_security(snapshot: &Snapshot, workload: &ObjectRef, message: &str) -> Option<Cause> {
    let namespace = &workload.namespace;
    let labels = &snapshot.get::<Namespace>("", namespace).present()?.meta().labels;
    let enforce = format!("{}enforce", label::POD_SECURITY_PREFIX);
    let level = labels.get(&enforce)?;
    let version = labels.get(&format!("{enforce}-version")).map_or("latest", String::as_str);
    let (_, after) = message.split_once(&format!("{level}:{version}"))?;
    let violations = after.trim_start_matches(|char: char| !char.is_alphanumeric());
    let violations = quoted(if violations.is_empty() { message } else { violations });
    let why = format!("the namespace enforces the Pod Security level {level}, and they violate it: {violations}");
    let relabel = format!("stay label namespace {namespace} {enforce}=LEVEL --overwrite");
    Some(no_pods(workload, &why).advise(correct(workload)).run("Or allow more in this namespace", relabel))
}

fn no_pods(workload: &ObjectRef, why: &str) -> Cause {
    Cause::new(format!("{workload} gets no pods: {why}."))
}

fn correct(workload: &ObjectRef) -> String {
    format!("Correct the pod template of {workload}")
}
