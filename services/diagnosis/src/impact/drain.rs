//! A drain: pods are evicted as their disruption budgets allow, and a replacement that runs lets the next one go.

use objects::{
    disruption::{covers, is_unprotected},
    node::effect,
    pod::{is_ready, spec},
    taint::UNSCHEDULABLE,
};
use proto::{
    Kind,
    k8s::{
        core::v1::Pod,
        policy::v1::{PodDisruptionBudget, PodDisruptionBudgetStatus},
    },
};

use super::trial::{Trial, is_of_node, taint};
use crate::{remedies::template_owner, report::ObjectRef, steps::listed};

/// A budget, and its status at this point of the drain.
struct Budget<'a> {
    object: &'a PodDisruptionBudget,
    status: PodDisruptionBudgetStatus,
}

impl Budget<'_> {
    fn allows(&self, pod: &Pod) -> bool {
        let policy = self.object.spec.as_ref().and_then(|spec| spec.unhealthy_pod_eviction_policy.as_deref());
        let is_healthy = self.status.current_healthy >= self.status.desired_healthy && self.status.desired_healthy > 0;
        self.status.disruptions_allowed > 0 || !is_ready(pod) && (is_healthy || policy == Some("AlwaysAllow"))
    }
}

/// Counts a pod that ends (-1), or a replacement that is as ready as it was (1).
fn count(budgets: &mut [Budget<'_>], pod: &Pod, change: i32) {
    for budget in budgets.iter_mut().filter(|budget| is_ready(pod) && covers(budget.object, pod)) {
        budget.status.disruptions_allowed += change;
        budget.status.current_healthy += change;
    }
}

/// The budgets that refuse the pod's eviction. The API server evicts no pod that has several.
fn refusing<'a>(budgets: &[Budget<'a>], pod: &Pod) -> Vec<&'a PodDisruptionBudget> {
    let own: Vec<&Budget<'a>> = budgets.iter().filter(|one| !is_unprotected(pod) && covers(one.object, pod)).collect();
    own.iter().filter(|budget| own.len() > 1 || !budget.allows(pod)).map(|budget| budget.object).collect()
}

pub fn run(trial: &mut Trial<'_>, nodes: &[String]) {
    trial.change_nodes(nodes, |node| {
        let spec = node.spec.get_or_insert_default();
        spec.unschedulable = true;
        spec.taints.push(taint(UNSCHEDULABLE, effect::NO_SCHEDULE));
    });
    let budgets = trial.before.list::<PodDisruptionBudget>("").unwrap_or_default().into_iter();
    let mut budgets: Vec<Budget<'_>> =
        budgets.map(|object| Budget { object, status: object.status.clone().unwrap_or_default() }).collect();
    let mut left = trial.pods_on(nodes);
    left.retain(|pod| !is_of_node(pod));
    let (mut unplaced, mut is_first) = (Vec::new(), true);
    loop {
        let is_evicted = |pod: &mut &Pod| {
            let is_allowed = refusing(&budgets, pod).is_empty();
            if is_allowed {
                count(&mut budgets, pod, -1);
            }
            is_allowed
        };
        let mut evicted: Vec<&Pod> = left.extract_if(.., is_evicted).collect();
        if evicted.is_empty() {
            break;
        }
        if std::mem::take(&mut is_first) {
            trial.down.extend(evicted.iter().map(|pod| ObjectRef::of(*pod)));
        }
        evicted.iter().for_each(|pod| note_lost_files(trial, pod));
        evicted.retain(|pod| trial.end(pod));
        evicted.extend(unplaced.drain(..).map(|(pod, _)| pod));
        let placed;
        (placed, unplaced) = trial.place(evicted);
        placed.iter().for_each(|pod| count(&mut budgets, pod, 1));
    }
    trial.impact.replacements.extend(unplaced.into_iter().map(|(_, replacement)| replacement));
    note_refusals(trial, &budgets, &left);
}

fn note_lost_files(trial: &mut Trial<'_>, pod: &Pod) {
    let volumes = spec(pod).volumes.iter();
    let volumes =
        volumes.filter(|volume| volume.volume_source.as_ref().is_some_and(|source| source.empty_dir.is_some()));
    for volume in volumes {
        trial.add(template_owner(pod), false, format!("would lose the files in emptyDir {:?}", volume.name));
    }
}

fn note_refusals(trial: &mut Trial<'_>, budgets: &[Budget<'_>], left: &[&Pod]) {
    let refused: Vec<_> = left.iter().map(|pod| (pod.meta().name.as_str(), refusing(budgets, pod))).collect();
    for Budget { object, status } in budgets {
        let own = refused.iter().filter(|(_, by)| by.iter().any(|budget| std::ptr::eq(*budget, *object)));
        let (names, by): (Vec<&str>, Vec<usize>) = own.map(|(name, by)| (*name, by.len())).unzip();
        let why = match by.iter().max() {
            None => continue,
            Some(1) => {
                format!("{} would be healthy, but the minimum is {}", status.current_healthy, status.desired_healthy)
            }
            Some(_) => "a pod covered by multiple PodDisruptionBudgets cannot be evicted".to_owned(),
        };
        trial.add(
            ObjectRef::of(*object),
            true,
            format!("blocks the eviction of {}, so the drain would not finish: {why}", listed(&names)),
        );
    }
}
