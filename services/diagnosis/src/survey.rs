//! What does not work in a namespace.

use std::fmt;

use objects::{annotation::HELM_RELEASE_NAME, meta::controller_of};
use proto::{
    Kind,
    k8s::{
        apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
        autoscaling::v2::HorizontalPodAutoscaler,
        batch::v1::{CronJob, Job},
        core::v1::{Namespace, Node, PersistentVolumeClaim, Pod, ReplicationController, Service},
        networking::v1::Ingress,
    },
};
use serde::{Deserialize, Serialize};

use crate::{
    autoscaler, claim, deleted,
    explain::{Explain, diagnosis},
    history::local_time,
    ingress, namespace as of_namespace, node, pod,
    report::{Diagnosis, ObjectRef, undo_advice, write_unreadable},
    route, route_fields, service,
    snapshot::{Snapshot, Stored},
    steps::listed,
    verdict::Verdict,
    workload::{self, cron_job, daemon_set, deployment, job, replicas, stateful_set},
};

/// What does not work in a namespace, or in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Survey {
    /// Each cause once, with the first object that shows it.
    pub problems: Vec<Diagnosis>,
    /// Workloads that do not run, and have no problem: they are starting, or scaled to 0.
    pub waiting: Vec<Diagnosis>,
    /// Objects with findings that are not known to affect users.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Diagnosis>,
    /// Servers and routes for which no successful request was observed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unverified: Vec<ObjectRef>,
    /// What the user may not read.
    pub unreadable: Vec<String>,
    /// Every examined object, including those whose cause is listed under another object.
    #[serde(skip)]
    pub verdicts: Vec<ObjectVerdict>,
}

/// A [`Diagnosis`] without its explanation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ObjectVerdict {
    pub object: ObjectRef,
    pub verdict: Verdict,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests: Option<Verdict>,
}

/// Explains everything in a namespace that does not work; in the whole cluster, for the namespace "". Pure.
pub fn survey(snapshot: &Snapshot, namespace: &str) -> Survey {
    of_selection(snapshot, Selection::of(namespace))
}

/// Explains the objects of a Helm release. Returns `None` if it has no workload, Service, route or claim.
pub fn of_release(snapshot: &Snapshot, namespace: &str, release: &str) -> Option<Survey> {
    let is_member = |object: &ObjectRef| {
        let target = deleted::target(object).unwrap_or_else(|| route_fields::target_of(object));
        let all = snapshot.metadata(&target);
        all.iter().any(|(_, meta)| meta.annotations.get(HELM_RELEASE_NAME).is_some_and(|name| name == release))
    };
    let mut survey: Option<Survey> = None;
    each(snapshot, Selection::of(namespace), &is_member, &mut |found, may_wait| {
        survey.get_or_insert_default().record(found, may_wait)
    });
    survey
}

/// An active namespace has the verdict of the worst object in it.
pub fn with_contents(snapshot: &Snapshot, namespace: Diagnosis) -> Diagnosis {
    if namespace.object.kind != Namespace::KIND || !namespace.cause.is_empty() {
        return namespace;
    }
    let Survey { problems, warnings, unverified, .. } = survey(snapshot, &namespace.object.name);
    match problems.into_iter().chain(warnings).next() {
        Some(worst) => Diagnosis { object: namespace.object, steps: [namespace.steps, worst.steps].concat(), ..worst },
        None if unverified.is_empty() => namespace,
        None => Diagnosis { verdict: Verdict::Unknown, requests: Some(Verdict::Unknown), ..namespace },
    }
}

/// The objects that a survey explains.
#[derive(Clone, Copy)]
pub struct Selection<'a> {
    pub nodes: bool,
    /// "" for all namespaces.
    pub namespace: Option<&'a str>,
    /// Includes the Namespace objects themselves.
    pub namespace_objects: bool,
}

impl<'a> Selection<'a> {
    pub fn of(namespace: &'a str) -> Self {
        Self { nodes: namespace.is_empty(), namespace: Some(namespace), namespace_objects: namespace.is_empty() }
    }
}

pub fn of_selection(snapshot: &Snapshot, selection: Selection<'_>) -> Survey {
    let mut survey = Survey::default();
    each(snapshot, selection, &|_| true, &mut |found, may_wait| survey.record(found, may_wait));
    survey
}

/// Calls `record` with the diagnosis of each wanted object, and whether its kind can be waiting.
pub fn each(
    snapshot: &Snapshot,
    selection: Selection<'_>,
    is_wanted: &dyn Fn(&ObjectRef) -> bool,
    record: &mut dyn FnMut(Diagnosis, bool),
) {
    if selection.nodes {
        Collection { snapshot, namespace: "", is_wanted, record }.add::<Node>(node::explain, false);
    }
    let Some(namespace) = selection.namespace else { return };
    if selection.namespace_objects {
        let is_wanted = &|object: &ObjectRef| (namespace.is_empty() || object.name == namespace) && is_wanted(object);
        Collection { snapshot, namespace: "", is_wanted, record }.add::<Namespace>(of_namespace::explain, false);
    }
    let mut found = Collection { snapshot, namespace, is_wanted, record };
    found.add::<Deployment>(deployment::explain, true);
    found.add::<StatefulSet>(stateful_set::explain, true);
    found.add::<DaemonSet>(daemon_set::explain, true);
    found.add::<CronJob>(cron_job::explain, false);
    found.add::<Job>(job::explain, false);
    found.add::<ReplicaSet>(replicas::of_replica_set, true);
    found.add::<ReplicationController>(replicas::of_controller, true);
    found.add::<Pod>(pod::explain, true);
    found.add::<PersistentVolumeClaim>(claim::explain, false);
    found.add::<Service>(service::explain, false);
    found.add::<Ingress>(ingress::explain, false);
    for of_route in route::survey(snapshot, namespace).into_iter().filter(|route| is_wanted(&route.object)) {
        (found.record)(of_route, false);
    }
    found.add::<HorizontalPodAutoscaler>(autoscaler::explain, false);
}

struct Collection<'a> {
    snapshot: &'a Snapshot,
    namespace: &'a str,
    is_wanted: &'a dyn Fn(&ObjectRef) -> bool,
    record: &'a mut dyn FnMut(Diagnosis, bool),
}

impl Collection<'_> {
    /// Adds the diagnoses of all objects of a kind that no workload controls.
    fn add<K: Stored>(&mut self, explain: Explain<K>, may_wait: bool) {
        let objects = self.snapshot.list::<K>(self.namespace).unwrap_or_default();
        let is_covered = |object: &K| {
            controller_of(object.meta()).is_some_and(|owner| workload::KINDS.contains(&owner.kind.as_str()))
        };
        for object in objects.into_iter().filter(|object| !is_covered(object)) {
            if (self.is_wanted)(&ObjectRef::of(&**object)) {
                (self.record)(diagnosis(self.snapshot, &**object, explain), may_wait);
            }
        }
    }
}

impl Survey {
    pub fn is_problem(&self) -> bool {
        !self.problems.is_empty()
    }

    fn record(&mut self, found: Diagnosis, may_wait: bool) {
        self.verdicts.push(ObjectVerdict {
            object: found.object.clone(),
            verdict: found.verdict,
            requests: found.requests,
        });
        let Self { problems, waiting, warnings, unverified, .. } = self;
        if found.requests == Some(Verdict::Unknown) && !found.is_problem() {
            unverified.push(found.object.clone());
        }
        // A Service has the same cause as its workload.
        let is_known = problems
            .iter()
            .any(|known| known.steps.last() == found.steps.last() && is_client(known) == is_client(&found));
        if found.is_problem() && !is_known {
            problems.push(found);
        } else if may_wait && !found.is_problem() && !found.cause.is_empty() {
            waiting.push(found);
        } else if found.verdict == Verdict::Warning && warnings.iter().all(|known| known.warnings != found.warnings) {
            warnings.push(found);
        }
    }
}

/// Whether the object fails because of a Service that it uses. That must not hide the object at fault.
fn is_client(problem: &Diagnosis) -> bool {
    let mut after_pod = problem.steps.iter().skip_while(|step| step.object.kind != Pod::KIND);
    after_pod.any(|step| step.object.kind == Service::KIND)
}

impl fmt::Display for Survey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, problem) in self.problems.iter().enumerate() {
            if at > 0 {
                writeln!(out)?;
            }
            write_short(out, problem)?;
        }
        if self.problems.is_empty() {
            writeln!(out, "No problems found.")?;
        }
        for found in &self.warnings {
            writeln!(
                out,
                "\nWarning for {} -n {}: {}",
                found.object,
                found.object.namespace,
                found.warnings.join(" ")
            )?;
        }
        if self.problems.is_empty() && !self.unverified.is_empty() {
            let names = Vec::from_iter(self.unverified.iter().map(ToString::to_string));
            writeln!(out, "\nNo successful request was observed for {}.", listed(&names))?;
        }
        if !self.waiting.is_empty() {
            writeln!(out, "\nNot running (expected):")?;
        }
        for waiting in &self.waiting {
            writeln!(out, "  {}", waiting.cause)?;
        }
        if !self.unreadable.is_empty() {
            write_unreadable(out, &self.unreadable)?;
        }
        Ok(())
    }
}

/// The object, the cause and the best remedy.
fn write_short(out: &mut fmt::Formatter<'_>, problem: &Diagnosis) -> fmt::Result {
    let namespace = match problem.object.namespace.as_str() {
        "" => String::new(),
        namespace => format!(" -n {namespace}"),
    };
    writeln!(out, "{}{namespace}", problem.object)?;
    writeln!(out, "  {}", problem.cause)?;
    if let Some(change) = problem.changes.first() {
        writeln!(out, "  At {}, {}. {}", local_time(change.time), change.sentence(), undo_advice(change))?;
    }
    for warning in &problem.warnings {
        writeln!(out, "  Warning: {warning}")?;
    }
    match problem.remedies.first() {
        Some(remedy) => writeln!(out, "  {remedy}"),
        None => Ok(()),
    }
}
