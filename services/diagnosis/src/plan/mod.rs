//! What applying objects would do: where their pods would run, and what would be in the way. Changes nothing.
//!
//! The API server judges each object, and one pod of each workload, in a dry run: it sets defaults, and applies
//! validation, quotas and admission. The scheduler's rules then place all pods, one after another.

mod admission;
mod claims;
mod limits;
mod placement;
mod pods;
mod quota;
mod reachability;
mod references;
mod report;

use std::collections::BTreeSet;

use api_client::Error;
use proto::{
    Kind, Object,
    k8s::{
        apps::v1::{Deployment, StatefulSet},
        core::v1::{ConfigMap, Namespace, PersistentVolume, Secret, Service, ServiceAccount},
        scheduling::v1::PriorityClass,
        storage::v1::StorageClass,
    },
};

pub use limits::Limits;
pub(crate) use placement::SchedulingSimulator;
pub use report::{Change, ObjectPlan, Plan, PodPlan};

use crate::{
    read::{self, Source},
    snapshot::{Snapshot, Stored, cluster},
};
use admission::Admission;
use placement::Trial;
use pods::Workload;
use quota::Quotas;

/// An object of the user's files, after the dry run of its write.
#[derive(Clone, Debug)]
pub struct Declared {
    pub change: Change,
    /// As the server would store it; as it was declared, where the server could not judge it.
    pub object: Object,
    /// Why the server refuses it.
    pub refusal: String,
}

/// Says what applying these objects would do.
///
/// # Errors
/// The server does not answer, or the plan is beyond [`Limits::LOCAL`].
pub async fn plan(source: impl Into<Source>, declared: &[Declared]) -> Result<Plan, Error> {
    plan_within(source, declared, Limits::LOCAL).await
}

/// As [`plan`], with other limits.
///
/// # Errors
/// The server does not answer, or the plan is beyond the limits.
pub async fn plan_within(source: impl Into<Source>, declared: &[Declared], limits: Limits) -> Result<Plan, Error> {
    limits.check_objects(declared)?;
    let source = source.into();
    let mut snapshot = Snapshot::unread(read::now());
    let admission = Admission::of(declared);
    let workloads = read::complete(&source, &mut snapshot, |snapshot| {
        // Asks for all that placing will need.
        let _ = snapshot.cluster();
        declared.iter().map(|one| pods::workload(snapshot, one)).collect::<Vec<_>>()
    })
    .await?;
    limits.check_workloads(&workloads)?;
    let mut admitted = Vec::new();
    for workload in workloads {
        admitted.push(match workload {
            Some(workload) if workload.needs_admission() => Some(admission.admit(&source, workload).await?),
            workload => workload,
        });
    }
    // Admission may have added to the pods.
    limits.check_workloads(&admitted)?;
    let found = read::complete(&source, &mut snapshot, |snapshot| place(snapshot, declared, &admitted)).await?;
    Ok(Plan { unreadable: snapshot.unreadable(), ..found })
}

/// As [`plan`], without limits and without an API server that judges the objects. Pure.
pub fn of_snapshot(snapshot: &Snapshot, declared: &[Declared]) -> Plan {
    let workloads: Vec<_> = declared.iter().map(|one| pods::workload(snapshot, one)).collect();
    place(snapshot, declared, &workloads)
}

/// Places the pods of all workloads, in the order of their objects. Pure.
fn place(snapshot: &Snapshot, declared: &[Declared], workloads: &[Option<Workload>]) -> Plan {
    let mut after = snapshot.copy();
    observe(&mut after, declared);
    for workload in workloads.iter().flatten() {
        references::assume_root_ca(&mut after, &workload.template);
    }
    claims::observe(&mut after, declared, workloads);
    let before = snapshot.copy().for_release();
    let mut quotas = Quotas::of(snapshot, declared);
    let mut cluster = cluster::of(&after);
    let names: BTreeSet<_> = declared.iter().map(|one| ObjectPlan::of(one).object).collect();
    let objects = declared.iter().zip(workloads).map(|(one, workload)| {
        let mut planned = ObjectPlan::of(one);
        let template = workload.as_ref().map(|workload| &workload.template);
        planned.warnings = references::warnings(&after, one, template);
        if one.change == Change::Configured && [ConfigMap::ARM, Secret::ARM].contains(&one.object.arm) {
            planned.problems = references::broken_readers(snapshot, &after, &planned.object, &names);
        }
        reachability::check((&before, &after), one, workloads, &mut planned);
        let mut workload = workload.clone();
        if let Some(workload) = workload.as_mut().filter(|workload| workload.refusal.is_empty())
            && let Some(missing) = references::of_pod(&after, &workload.template)
        {
            if workload.count() > 0 && cluster.is_some() {
                workload.refusal = missing;
            } else {
                planned.problems.push(missing);
            }
        }
        if let (Some(workload), Some(cluster)) = (&workload, &mut cluster) {
            planned.is_periodic = workload.is_periodic;
            let mut trial = Trial { after: &mut after, cluster, quotas: &mut quotas };
            (planned.pods, planned.replaced) = trial.run(workload);
        }
        planned
    });
    let objects = objects.collect();
    Plan { objects, is_placed: cluster.is_some(), ..Plan::default() }
}

/// Adds the declared objects that count for the scheduler, or that others refer to.
fn observe(after: &mut Snapshot, declared: &[Declared]) {
    fn put<K: Stored>(after: &mut Snapshot, object: &Object) {
        if let Ok(object) = object.decode_as::<K>() {
            after.put(object);
        }
    }
    for Declared { object, .. } in declared.iter().filter(|one| one.refusal.is_empty()) {
        match object.arm {
            <Service as Kind>::ARM => put::<Service>(after, object),
            <Namespace as Kind>::ARM => put::<Namespace>(after, object),
            <PersistentVolume as Kind>::ARM => put::<PersistentVolume>(after, object),
            <PriorityClass as Kind>::ARM => put::<PriorityClass>(after, object),
            <StorageClass as Kind>::ARM => put::<StorageClass>(after, object),
            <ConfigMap as Kind>::ARM => put::<ConfigMap>(after, object),
            <ServiceAccount as Kind>::ARM => put::<ServiceAccount>(after, object),
            <Deployment as Kind>::ARM => put::<Deployment>(after, object),
            <StatefulSet as Kind>::ARM => put::<StatefulSet>(after, object),
            <Secret as Kind>::ARM => {
                let Ok(mut secret) = object.decode_as::<Secret>() else { continue };
                // The server has not converted a Secret whose namespace does not exist yet.
                secret.data.extend(secret.string_data.keys().map(|key| (key.clone(), Vec::new())));
                after.put(secret);
            }
            _ => {}
        }
    }
}
