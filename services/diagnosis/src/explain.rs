//! From an object to its explanation.

use api_client::Target;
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

use crate::{
    autoscaler, budget, claim, finalizer, ingress, namespace, node, other, pod, quota,
    report::{Diagnosis, ObjectRef},
    service,
    snapshot::{Found, Snapshot, Stored},
    steps::{Cause, Steps},
    workload::{cron_job, daemon_set, deployment, job, replicas, stateful_set},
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
        Found::Present(found) => diagnosis(snapshot, found, explain),
        Found::Unknown => Steps::default().into_diagnosis(object, None),
        Found::Absent => {
            let cause = Cause::new(format!("{object} does not exist."));
            let mut steps = Steps::default();
            steps.problem(object.clone(), "does not exist");
            steps.into_diagnosis(object, Some(cause))
        }
    }
}

/// The diagnosis of one object.
pub fn diagnosis<K: Kind>(snapshot: &Snapshot, found: &K, explain: Explain<K>) -> Diagnosis {
    let (object, meta, mut steps) = (ObjectRef::of(found), found.meta(), Steps::default());
    // These two end in their own way.
    let is_generic = K::KIND != Pod::KIND && K::KIND != Namespace::KIND;
    let cause = match is_generic && is_deleting(meta) {
        true => Some(finalizer::explain(snapshot, &object, meta, &mut steps)),
        false => explain(snapshot, found, &mut steps),
    };
    steps.into_diagnosis(object, cause)
}
