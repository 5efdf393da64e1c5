//! From an object to its explanation.

use api_client::Target;
use model::table::span;
use objects::meta::is_deleting;
use proto::{
    Kind, Resource,
    k8s::{
        apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
        autoscaling::v2::HorizontalPodAutoscaler,
        batch::v1::{CronJob, Job},
        core::v1::{
            Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod, ReplicationController, ResourceQuota,
            Service,
        },
        networking::v1::Ingress,
        policy::v1::PodDisruptionBudget,
    },
};
use shell_command::command;

use crate::{
    autoscaler, budget, claim,
    container::past,
    deleted, finalizer, ingress, namespace, node, other, pod, quota,
    report::{Diagnosis, ObjectRef},
    route, service,
    snapshot::{Found, Snapshot, Stored},
    steps::{ABSENT, Cause, Steps},
    workload::{self, cron_job, daemon_set, deployment, job, replicas, stateful_set},
};

/// Explains objects of one kind.
pub type Explain<K> = fn(&Snapshot, &K, &mut Steps) -> Option<Cause>;

/// Says why an object does not work. Pure: the snapshot is all that it knows.
pub fn explain(snapshot: &Snapshot, subject: &Target) -> Diagnosis {
    macro_rules! dispatch {
        ($($kind:ty => $explain:path,)*) => {
            $(if is::<$kind>(subject) {
                return of::<$kind>(snapshot, subject, $explain);
            })*
        };
    }
    dispatch! {
        Pod => pod::explain,
        Deployment => deployment::explain,
        ReplicaSet => replicas::of_replica_set,
        ReplicationController => replicas::of_controller,
        StatefulSet => stateful_set::explain,
        DaemonSet => daemon_set::explain,
        Job => job::explain,
        CronJob => cron_job::explain,
        HorizontalPodAutoscaler => autoscaler::explain,
        PodDisruptionBudget => budget::explain,
        ResourceQuota => quota::explain,
        PersistentVolumeClaim => claim::explain,
        PersistentVolume => claim::explain_volume,
        Service => service::explain,
        Ingress => ingress::explain,
        Node => node::explain,
        Namespace => namespace::explain,
    }
    let mut steps = Steps::default();
    if let Some(found) = snapshot.other(subject) {
        if route::is_route(subject) {
            return route::diagnosis(snapshot, found);
        }
        let cause = other::explain(snapshot, found, &mut steps);
        return steps.into_diagnosis(named(subject, &found.kind), cause);
    }
    // Of other built-in kinds, only the metadata matters.
    let object = named(subject, "");
    let all = snapshot.metadata(subject);
    let found = all.into_iter().find(|(object, _)| object.name == subject.name);
    let (object, cause) = match found {
        Some((object, meta)) if is_deleting(meta) => {
            let cause = finalizer::explain(snapshot, &object, meta, &mut steps);
            (object, Some(cause))
        }
        Some((object, _)) => {
            steps.ok(object.clone(), "exists; objects of this kind have no status to check");
            (object, None)
        }
        None => (object, None),
    };
    steps.into_diagnosis(object, cause)
}

fn is<K: Resource>(subject: &Target) -> bool {
    K::GROUP == subject.group && K::PLURAL == subject.resource
}

fn named(subject: &Target, kind: &str) -> ObjectRef {
    let version = if subject.version.is_empty() { "v1" } else { &subject.version };
    ObjectRef {
        api_version: if subject.group.is_empty() { version.to_owned() } else { format!("{}/{version}", subject.group) },
        kind: if kind.is_empty() { subject.resource.clone() } else { kind.to_owned() },
        namespace: subject.namespace.clone(),
        name: subject.name.clone(),
    }
}

fn of<K: Stored>(snapshot: &Snapshot, subject: &Target, explain: Explain<K>) -> Diagnosis {
    let object = named(subject, K::KIND);
    match snapshot.get::<K>(&subject.namespace, &subject.name) {
        Found::Present(found) if workload::KINDS.contains(&K::KIND) => of_workload(snapshot, found, explain),
        Found::Present(found) => diagnosis(snapshot, found, explain),
        Found::Unknown => Steps::default().into_diagnosis(object, None),
        Found::Absent => {
            let cause = Cause::new(format!("{object} does not exist."));
            let mut steps = Steps::default();
            steps.problem(object.clone(), ABSENT);
            steps.into_diagnosis(object, Some(cause))
        }
    }
}

/// Also checks the workload's Services, which a survey lists separately, and its deleted pods.
fn of_workload<K: Kind>(snapshot: &Snapshot, found: &K, explain: Explain<K>) -> Diagnosis {
    let object = ObjectRef::of(found);
    let mut result = diagnosis(snapshot, found, |snapshot, found, steps| {
        explain(snapshot, found, steps).or_else(|| service::of_workload(snapshot, &object, steps))
    });
    if !result.steps.iter().any(|step| step.is_problem && step.object.kind == Pod::KIND) {
        result.deleted_pods.extend(past::last_failed(snapshot, &object));
    }
    result
}

/// Explains an object that no longer exists. Returns `None` if neither the history nor a node knows it.
pub fn explain_deleted(snapshot: &Snapshot, subject: &Target) -> Option<Diagnosis> {
    let deletion = deleted::deletion(snapshot, subject.clone());
    let object = named(subject, deletion.map_or(Pod::KIND, |change| &change.kind));
    let pod = if is::<Pod>(subject) { snapshot.deleted_pods(&object).first() } else { None };
    let sentence = match deletion {
        Some(change) => deleted::sentence(snapshot, change),
        None => format!("{object} was deleted {} ago.", span((snapshot.now - pod?.deleted_ms / 1000).max(0))),
    };
    let mut steps = Steps::default();
    steps.problem(object.clone(), ABSENT);
    let cause = match pod.map(|pod| past::failure(snapshot, &past::last_state(pod), &mut steps)) {
        Some(Some(failure)) => failure.after(sentence),
        Some(None) => Cause::new(sentence)
            .run("Read its log", command!("stay logs --deleted {} -n {}", object.name, object.namespace)),
        None => Cause::new(sentence),
    };
    let failed = workload::KINDS.contains(&object.kind.as_str()).then(|| past::last_failed(snapshot, &object));
    Some(Diagnosis {
        deleted_pods: failed.flatten().into_iter().collect(),
        ..steps.into_diagnosis(object, Some(cause))
    })
}

/// The diagnosis of one object.
pub fn diagnosis<K: Kind>(
    snapshot: &Snapshot,
    found: &K,
    explain: impl Fn(&Snapshot, &K, &mut Steps) -> Option<Cause>,
) -> Diagnosis {
    let (object, meta, mut steps) = (ObjectRef::of(found), found.meta(), Steps::default());
    // These two end in their own way.
    let is_generic = K::KIND != Pod::KIND && K::KIND != Namespace::KIND;
    let cause = match is_generic && is_deleting(meta) {
        true => Some(finalizer::explain(snapshot, &object, meta, &mut steps)),
        false => explain(snapshot, found, &mut steps),
    };
    let absent = steps.absent().filter(|absent| absent.kind != Pod::KIND).and_then(deleted::target);
    let cause = cause.map(|cause| match absent.and_then(|target| deleted::deletion(snapshot, target)) {
        Some(deletion) => cause.after(deleted::sentence(snapshot, deletion)),
        None => cause,
    });
    steps.into_diagnosis(object, cause)
}
