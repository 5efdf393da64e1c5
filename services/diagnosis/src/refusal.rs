//! Why the API server refuses what a controller wants to create.
//!
//! The controller's Event says which part of admission has denied it. For the details, and where there is no such Event, the pod
//! template is held against the objects that admission consults.

pub mod limit_range;
pub mod quota;
pub mod webhook;

use api_client::{denied_by::DeniedBy, events::EventCause};
use objects::{label, reason};
use proto::{
    Kind,
    k8s::{
        core::v1::{
            Event, LimitRange, Namespace, PersistentVolumeClaim, Pod, PodTemplateSpec, ResourceQuota, ServiceAccount,
        },
        scheduling::v1::PriorityClass,
    },
};
use shell_command::command;

use crate::{
    remedies::{argument, set_at},
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{ABSENT, Cause, Steps, quoted},
};

/// A create that the API server has refused.
#[derive(Default)]
pub struct FailedCreate<'a> {
    pub message: &'a str,
    /// The reason of the API server's Status, if the controller has recorded it.
    pub reason: Option<String>,
    pub denied_by: Option<DeniedBy>,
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
        let (reason, denied_by) = match EventCause::of(event) {
            Some(EventCause::WriteFailed { reason }) => (Some(reason), None),
            Some(EventCause::WriteDenied { reason, by }) => (Some(reason), Some(by)),
            _ => (None, None),
        };
        Self { message: &event.message, reason, denied_by, ..Self::default() }
    }
}

/// `workload` has the template that a user changes.
pub fn explain(snapshot: &Snapshot, workload: &ObjectRef, failed: &FailedCreate<'_>, steps: &mut Steps) -> Cause {
    steps.evidence(failed.message);
    let as_said = || no_pods(workload, &quoted(failed.message));
    let found = match (&failed.denied_by, failed.reason.as_deref()) {
        (Some(DeniedBy::PodSecurity), _) => Some(pod_security(snapshot, workload, failed.message)),
        (Some(DeniedBy::Webhook(name)), _) => Some(webhook::explain(snapshot, workload, name, failed, steps)),
        (Some(DeniedBy::Policy(_)), _) => {
            Some(as_said().advise(format!("{}, or change the policy", correct(workload))))
        }
        (Some(DeniedBy::Quota(name)), _) => by_built_in_rule(snapshot, workload, failed, steps).or_else(|| {
            // Webhooks may add to a pod, so that it needs more than its template says.
            let quota = argument(&ObjectRef::named::<ResourceQuota>(&workload.namespace, name));
            Some(as_said().advise(correct(workload)).run("Or change the quota", command!("stay edit {}", quota)))
        }),
        (_, None | Some("Forbidden")) => by_built_in_rule(snapshot, workload, failed, steps),
        (_, Some(webhook::CALL_FAILED)) => Some(webhook::of_unknown(workload, failed)),
        _ => None,
    };
    found.unwrap_or_else(|| as_said().advise(correct(workload)))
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
    if matches!(failed.denied_by, Some(DeniedBy::Quota(_))) {
        return quota::of_pod(snapshot, workload, &pod, failed, steps);
    }
    missing_reference(snapshot, workload, &pod, steps)
        .or_else(|| ranges.iter().find_map(|range| limit_range::explain(range, workload, &pod, failed.claims, steps)))
        .or_else(|| quota::of_pod(snapshot, workload, &pod, failed, steps))
}

fn missing_reference(snapshot: &Snapshot, workload: &ObjectRef, pod: &Pod, steps: &mut Steps) -> Option<Cause> {
    let (namespace, spec) = (&workload.namespace, objects::pod::spec(pod));
    let (account, class) = (&spec.service_account_name, &spec.priority_class_name);
    if !account.is_empty() && snapshot.get::<ServiceAccount>(namespace, account).is_absent() {
        steps.problem(ObjectRef::named::<ServiceAccount>(namespace, account), ABSENT);
        return Some(
            no_pods(workload, &format!("their ServiceAccount {account:?} does not exist"))
                .run("Create it", command!("stay create serviceaccount {} -n {}", account, namespace))
                .with([set_at(workload, "Or use a different ServiceAccount", "serviceaccount", "NAME")]),
        );
    }
    (!class.is_empty() && snapshot.get::<PriorityClass>("", class).is_absent()).then(|| {
        no_pods(workload, &format!("their PriorityClass {class:?} does not exist"))
            .run("Create it", command!("stay create priorityclass {} --value=1000", class))
            .advise(format!("Or correct priorityClassName in the pod template of {workload}"))
    })
}

fn pod_security(snapshot: &Snapshot, workload: &ObjectRef, message: &str) -> Cause {
    let namespace = &workload.namespace;
    let enforce = format!("{}enforce", label::POD_SECURITY_PREFIX);
    let level = snapshot.get::<Namespace>("", namespace).present().and_then(|found| found.meta().labels.get(&enforce));
    let level = level.map_or_else(|| "a Pod Security level".into(), |level| format!("the Pod Security level {level}"));
    let why = format!("the namespace enforces {level}, which they violate: {}", quoted(message));
    let relabel = command!("stay label namespace {} {}=LEVEL --overwrite", namespace, enforce);
    no_pods(workload, &why).advise(correct(workload)).run("Or relax the level for this namespace", relabel)
}

fn no_pods(workload: &ObjectRef, why: &str) -> Cause {
    Cause::new(format!("{workload} cannot create pods: {why}."))
}

fn correct(workload: &ObjectRef) -> String {
    format!("Correct the pod template of {workload}")
}
