//! Fills the cluster with the pods of a plan, one after another, as their controllers and the scheduler would.

use std::{collections::BTreeMap, sync::Arc};

use proto::{Kind, k8s::core::v1::Pod};
use scheduler::explain::{ScheduleResult, Snapshot as SchedulerSnapshot};

use super::{
    PodPlan,
    pods::{Update, Workload},
    quota::Quotas,
};
use crate::{remedies::template_owner, report::ObjectRef, scheduling, snapshot::Snapshot, steps::Steps};

/// The cluster while it is filled.
pub struct Trial<'a> {
    pub after: &'a mut Snapshot,
    pub cluster: &'a mut SchedulerSnapshot,
    pub quotas: &'a mut Quotas,
}

impl Trial<'_> {
    /// Places the pods of a workload. Returns them, and how many old ones they replace.
    pub fn run(&mut self, workload: &Workload) -> (Vec<PodPlan>, usize) {
        if !workload.is_periodic {
            return self.place_all(workload);
        }
        // Jobs that come and go take nothing from the workloads that stay.
        let (mut after, mut cluster, mut quotas) = (self.after.copy(), self.cluster.clone(), self.quotas.clone());
        Trial { after: &mut after, cluster: &mut cluster, quotas: &mut quotas }.place_all(workload)
    }

    fn place_all(&mut self, workload: &Workload) -> (Vec<PodPlan>, usize) {
        let mut old = workload.replaced.clone();
        let (all, wanted) = (old.len(), workload.count());
        if workload.update == Update::Recreate {
            old.drain(..).for_each(|pod| self.remove(&pod));
        }
        let mut planned: Vec<PodPlan> = Vec::new();
        let mut problems = BTreeMap::new();
        let mut running = 0;
        for (pod, _) in workload.pods() {
            if !workload.refusal.is_empty() {
                planned.push(PodPlan { problem: workload.refusal.clone(), ..PodPlan::default() }.named(workload, &pod));
                continue;
            }
            let mut is_successor = false;
            match workload.update {
                Update::Recreate => {}
                Update::OneByOne => {
                    if let Some(at) = old.iter().position(|old| is_predecessor(old, &pod)) {
                        self.remove(&old.remove(at));
                        is_successor = true;
                    }
                }
                Update::Rolling { surge, .. } => {
                    while old.len() + running >= wanted + surge && self.remove_one(workload, &mut old, running) {}
                }
            }
            let mut found = self.place(&pod, &mut problems);
            while !found.problem.is_empty() && self.remove_one(workload, &mut old, running) {
                found = self.place(&pod, &mut problems);
            }
            let is_stuck = !found.problem.is_empty();
            running += usize::from(!is_stuck);
            planned.push(found.named(workload, &pod));
            if is_stuck && is_successor {
                // The others keep running as they are.
                break;
            }
        }
        if running == wanted {
            old.drain(..).for_each(|pod| self.remove(&pod));
        }
        (planned, all - old.len())
    }

    /// Ends an old pod, if the rolling update may do so now.
    fn remove_one(&mut self, workload: &Workload, old: &mut Vec<Arc<Pod>>, running: usize) -> bool {
        let Update::Rolling { unavailable, .. } = workload.update else { return false };
        let may_remove = old.len() + running > workload.count().saturating_sub(unavailable);
        let removed = if may_remove { old.pop() } else { None };
        removed.iter().for_each(|pod| self.remove(pod));
        removed.is_some()
    }

    fn remove(&mut self, pod: &Pod) {
        let (namespace, name) = (&pod.meta().namespace, &pod.meta().name);
        self.cluster.remove(namespace, name);
        self.after.remove::<Pod>(namespace, name);
        self.quotas.release(pod);
    }

    fn place(&mut self, pod: &Pod, problems: &mut BTreeMap<String, String>) -> PodPlan {
        if let Err(problem) = self.quotas.take(pod) {
            return PodPlan { problem, ..PodPlan::default() };
        }
        let found = SchedulingSimulator { after: self.after, cluster: self.cluster }.place(pod, problems);
        if found.node.is_empty() {
            self.quotas.release(pod);
        }
        found
    }
}

/// Puts pods where the scheduler would, in both views of the cluster.
pub struct SchedulingSimulator<'a> {
    pub after: &'a mut Snapshot,
    pub cluster: &'a mut SchedulerSnapshot,
}

impl SchedulingSimulator<'_> {
    /// `problems` has the explanations of the scheduler's messages so far, for pods that are alike.
    pub fn place(&mut self, pod: &Pod, problems: &mut BTreeMap<String, String>) -> PodPlan {
        let (node, evicts) = match self.cluster.place(pod) {
            ScheduleResult::Node(node) => (node, Vec::new()),
            ScheduleResult::AfterEviction { node, victims, .. } => {
                let evicts: Vec<String> = victims.iter().map(ToString::to_string).collect();
                for victim in evicts.iter().filter_map(|victim| victim.split_once('/')) {
                    self.after.remove::<Pod>(victim.0, victim.1);
                }
                (node, evicts)
            }
            ScheduleResult::Unschedulable(message) => {
                let problem = problems.entry(message).or_insert_with_key(|message| self.explain(pod, message));
                return PodPlan { problem: problem.clone(), ..PodPlan::default() };
            }
        };
        let mut placed = pod.clone();
        placed.spec.get_or_insert_default().node_name.clone_from(&node);
        self.after.put(placed);
        PodPlan { node, evicts, ..PodPlan::default() }
    }

    /// Why a pod fits no node, in a sentence.
    fn explain(&self, pod: &Pod, message: &str) -> String {
        let mut steps = Steps::default();
        if !objects::pod::spec(pod).scheduling_gates.is_empty() {
            return format!("{message}.");
        }
        let cause = scheduling::of_claims(self.after, pod, &mut steps)
            .unwrap_or_else(|| scheduling::on_nodes(self.after, self.cluster, pod, &mut steps));
        // Pods that have no name yet have one here that none can have.
        match pod.meta().name.contains(' ') {
            true => cause.text.replace(&ObjectRef::of(pod).to_string(), &format!("a pod of {}", template_owner(pod))),
            false => cause.text,
        }
    }
}

/// Whether the old pod has to go for the new one: it has its name, or its node.
fn is_predecessor(old: &Pod, new: &Pod) -> bool {
    old.meta().name == new.meta().name || scheduling::pinned_to(new) == Some(&*objects::pod::spec(old).node_name)
}

impl PodPlan {
    fn named(self, workload: &Workload, pod: &Pod) -> Self {
        Self { name: if workload.has_names { pod.meta().name.clone() } else { String::new() }, ..self }
    }
}
