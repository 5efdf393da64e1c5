//! [`Impact`]: as data for programs, and as text for people.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use super::availability::{Availability, Outcome};
use crate::{
    plan::PodPlan,
    report::{ObjectRef, Step},
    steps::{counted, listed, printable},
};

/// What a disruption would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Impact {
    /// Of a deletion: the objects that it names, and their dependents.
    pub deleted: Vec<ObjectRef>,
    pub replacements: Vec<Replacement>,
    pub findings: Vec<Step>,
    /// Set for the loss of nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub availability: Option<Availability>,
    /// What the user may not read.
    pub unreadable: Vec<String>,
}

/// A pod that ends, and for which its controller creates another.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Replacement {
    pub workload: ObjectRef,
    /// Has the name of the pod that ends, and the fate of the new one.
    #[serde(flatten)]
    pub pod: PodPlan,
}

impl Impact {
    /// Whether a pod would not run again or evict another, data or a Service would be lost, or a drain would not end.
    pub fn is_problem(&self) -> bool {
        self.findings.iter().any(|found| found.is_problem)
            || self.availability.iter().flat_map(|all| &all.hosts).any(|host| host.forecast.outcome != Outcome::Up)
            || self.unplaced() > 0
            || self.replacements.iter().any(|one| !one.pod.evicts.is_empty())
    }

    fn unplaced(&self) -> usize {
        self.replacements.iter().filter(|one| !one.pod.problem.is_empty()).count()
    }

    fn write_deleted(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut by_kind: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for object in &self.deleted {
            by_kind.entry(object.kind.to_lowercase()).or_default().push(&object.name);
        }
        by_kind.iter().try_for_each(|(kind, names)| writeln!(out, "- {kind}: {}", printable(&listed(names))))
    }

    fn write_replacements(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut by_workload: BTreeMap<&ObjectRef, Vec<&PodPlan>> = BTreeMap::new();
        for one in &self.replacements {
            by_workload.entry(&one.workload).or_default().push(&one.pod);
        }
        for (workload, pods) in by_workload {
            let workload = with_namespace(workload);
            let (mut by_node, mut by_problem) = (BTreeMap::<&str, usize>::new(), BTreeMap::<&str, usize>::new());
            for pod in &pods {
                match pod.problem.as_str() {
                    "" => *by_node.entry(&pod.node).or_default() += 1,
                    problem => *by_problem.entry(problem).or_default() += 1,
                }
            }
            for (node, count) in by_node {
                writeln!(out, "  {workload}: {} would start on {node}", counted(count, "pod"))?;
            }
            for pod in pods.iter().filter(|pod| !pod.evicts.is_empty()) {
                writeln!(out, "! {workload}: evicts {} from {}", pod.evicts.join(", "), pod.node)?;
            }
            for (problem, count) in by_problem {
                writeln!(out, "! {workload}: {} would not run. {problem}", counted(count, "pod"))?;
            }
        }
        Ok(())
    }
}

fn with_namespace(object: &ObjectRef) -> String {
    printable(&match object.namespace.as_str() {
        "" => object.to_string(),
        namespace => format!("{object} in {namespace}"),
    })
}

impl fmt::Display for Impact {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_deleted(out)?;
        self.write_replacements(out)?;
        for found in &self.findings {
            let mark = if found.is_problem { '!' } else { ' ' };
            writeln!(out, "{mark} {}: {}", with_namespace(&found.object), found.finding)?;
        }
        if !(self.deleted.is_empty() && self.replacements.is_empty() && self.findings.is_empty()) {
            writeln!(out)?;
        }
        if let Some(text) = self.availability.as_ref().map(ToString::to_string).filter(|text| !text.is_empty()) {
            writeln!(out, "{text}")?;
        }
        if !self.deleted.is_empty() {
            write!(out, "{} would be deleted. ", counted(self.deleted.len(), "object"))?;
        }
        match (self.replacements.len(), self.unplaced()) {
            (0, _) if self.unreadable.is_empty() => write!(out, "No pods would be replaced. ")?,
            (0, _) => {}
            (all, 0) => write!(out, "{} would be replaced. ", counted(all, "pod"))?,
            (all, unplaced) => write!(out, "{unplaced} of {all} replacements would not run. ")?,
        }
        writeln!(out, "Nothing was changed.")?;
        if !self.unreadable.is_empty() {
            let unreadable = listed(&self.unreadable);
            writeln!(out, "Some objects could not be read, so the plan may be incomplete: {unreadable}")?;
        }
        Ok(())
    }
}
