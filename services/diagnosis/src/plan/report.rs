//! [`Plan`]: as data for programs, and as text for people.

use std::{collections::BTreeMap, fmt};

use proto::envelope;
use serde::{Deserialize, Serialize};

use super::Declared;
use crate::{report::ObjectRef, steps::counted};

/// What applying objects would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Plan {
    pub objects: Vec<ObjectPlan>,
    /// Whether the pods were placed: that takes all nodes and pods of the cluster, which the user has to be allowed to
    /// read.
    pub is_placed: bool,
    /// What the user may not read.
    pub unreadable: Vec<String>,
}

/// What would become of an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Change {
    #[default]
    Created,
    Configured,
    Unchanged,
    Refused,
    /// Its namespace or its CustomResourceDefinition does not exist yet, so the server cannot judge it.
    Unchecked,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ObjectPlan {
    pub object: ObjectRef,
    pub change: Change,
    /// Why the server refuses it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub refusal: String,
    /// The changed lines of YAML, each after `-`, `+` or a space.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub diff: Vec<String>,
    /// Missing references that would keep later pods from starting, and why a Service would stop working.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<String>,
    /// Other missing references.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The new pods.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pods: Vec<PodPlan>,
    /// How many pods they replace.
    pub replaced: usize,
    /// The pods come and go, each time that a CronJob runs.
    pub is_periodic: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PodPlan {
    /// Empty for names that the server generates.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Empty if it fits no node, or is refused.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// Pods of lower priority that would be evicted for it: "namespace/name".
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub evicts: Vec<String>,
    /// Why it would not run.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub problem: String,
}

impl ObjectPlan {
    pub(super) fn of(declared: &Declared) -> Self {
        let Declared { change, object, refusal } = declared;
        let meta = envelope::metadata(&object.raw).unwrap_or_default();
        let object = ObjectRef::new(&object.api_version, &object.kind, &meta.namespace, &meta.name);
        Self { object, change: *change, refusal: refusal.clone(), ..Self::default() }
    }
}

impl Plan {
    /// Whether everything would be accepted, and every pod would run.
    pub fn is_feasible(&self) -> bool {
        self.objects.iter().all(|one| one.refusal.is_empty() && one.problems.is_empty())
            && self.pods().all(|pod| pod.problem.is_empty())
    }

    fn pods(&self) -> impl Iterator<Item = &PodPlan> {
        self.objects.iter().flat_map(|one| &one.pods)
    }
}

impl fmt::Display for Change {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Created => "would be created",
            Self::Configured => "would be changed",
            Self::Unchanged => "unchanged",
            Self::Refused => "would be rejected",
            Self::Unchecked => "would be created; not checked, because its namespace or CRD does not exist yet",
        })
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = self.objects.iter().map(|one| one.object.to_string().len()).max().unwrap_or_default();
        for one in &self.objects {
            writeln!(out, "{:width$}  {}", one.object.to_string(), one.change)?;
            if !one.refusal.is_empty() {
                writeln!(out, "! {}", one.refusal)?;
            }
            one.diff.iter().try_for_each(|line| writeln!(out, "    {line}"))?;
            one.problems.iter().try_for_each(|problem| writeln!(out, "! {problem}"))?;
            one.warnings.iter().try_for_each(|warning| writeln!(out, "  warning: {warning}"))?;
            one.write_pods(out)?;
        }
        let (all, unfit) = (self.pods().count(), self.pods().filter(|pod| !pod.problem.is_empty()).count());
        let refused = self.objects.iter().filter(|one| !one.refusal.is_empty()).count();
        writeln!(out)?;
        if refused > 0 {
            write!(out, "{} would be rejected. ", counted(refused, "object"))?;
        }
        let broken: usize = self.objects.iter().map(|one| one.problems.len()).sum();
        if broken > 0 {
            write!(out, "{} would be broken. ", counted(broken, "reference"))?;
        }
        match (all, unfit) {
            _ if !self.is_placed => write!(out, "Pod placement is unknown.")?,
            (0, _) => write!(out, "There are no new pods.")?,
            (1, 0) => write!(out, "The new pod would run.")?,
            (all, 0) => write!(out, "All {all} new pods would run.")?,
            (all, unfit) => write!(out, "{unfit} of {all} new pods would not run.")?,
        }
        writeln!(out, " Nothing was changed.")?;
        if !self.unreadable.is_empty() {
            let unreadable = self.unreadable.join(", ");
            writeln!(out, "Some objects could not be read, so the plan may be incomplete: {unreadable}")?;
        }
        Ok(())
    }
}

impl ObjectPlan {
    fn write_pods(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let each_run = if self.is_periodic { "each run: " } else { "" };
        if self.replaced > 0 {
            writeln!(out, "  replaces {}", counted(self.replaced, "pod"))?;
        }
        let mut by_node: BTreeMap<&str, Vec<&PodPlan>> = BTreeMap::new();
        for pod in self.pods.iter().filter(|pod| pod.problem.is_empty()) {
            by_node.entry(&pod.node).or_default().push(pod);
        }
        for (node, planned) in by_node {
            writeln!(out, "  {each_run}{node}: {}", list(&planned))?;
            for pod in planned.iter().filter(|pod| !pod.evicts.is_empty()) {
                writeln!(out, "  {each_run}{node}: evicts {}", pod.evicts.join(", "))?;
            }
        }
        let mut problems: BTreeMap<&str, Vec<&PodPlan>> = BTreeMap::new();
        for pod in self.pods.iter().filter(|pod| !pod.problem.is_empty()) {
            problems.entry(&pod.problem).or_default().push(pod);
        }
        for (problem, planned) in problems {
            writeln!(out, "! {each_run}{} would not run. {problem}", list(&planned))?;
        }
        Ok(())
    }
}

/// Names, or their number where they are not known.
fn list(planned: &[&PodPlan]) -> String {
    match planned.iter().all(|pod| pod.name.is_empty()) {
        true => counted(planned.len(), "pod"),
        false => planned.iter().map(|pod| pod.name.as_str()).collect::<Vec<_>>().join(", "),
    }
}
