//! No owner has more pods than it asks for, and rollouts keep within maxSurge and maxUnavailable.

use std::collections::BTreeMap;

use objects::{
    condition,
    meta::{controller_of, is_deleting},
    pod,
};
use proto::{
    Kind,
    k8s::{
        apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
        core::v1::Pod,
        intstr::IntOrString,
    },
};

use super::{
    budgets::is_healthy,
    step::{Step, Verdict, count, dependents, in_namespace, owner, require},
};
use crate::history::{State, Stored};

/// What ReplicaSets, Deployments, StatefulSets and DaemonSets have in common.
pub(super) struct Rollout {
    pub replicas: i32,
    surge: i32,
    unavailable: i32,
    observed_generation: i64,
    /// By its status: pods, updated ones, available ones.
    counts: [i32; 3],
}

impl Rollout {
    pub fn of(stored: &Stored) -> Option<Self> {
        let number = |value: &Option<IntOrString>| value.as_ref().map_or(0, |value| value.int_val);
        let (replicas, limits, observed_generation, counts) = if let Some(set) = stored.get::<ReplicaSet>() {
            let status = set.status.clone().unwrap_or_default();
            (size(set), None, status.observed_generation, [status.replicas, status.replicas, status.available_replicas])
        } else if let Some(deployment) = stored.get::<Deployment>() {
            let (spec, status) = (deployment.spec.as_ref()?, deployment.status.clone().unwrap_or_default());
            let rolling = spec.strategy.as_ref().and_then(|strategy| strategy.rolling_update.as_ref());
            let limits = rolling.map(|rolling| (number(&rolling.max_surge), number(&rolling.max_unavailable)));
            let counts = [status.replicas, status.updated_replicas, status.available_replicas];
            (spec.replicas(), limits, status.observed_generation, counts)
        } else if let Some(set) = stored.get::<StatefulSet>() {
            let status = set.status.clone().unwrap_or_default();
            let counts = [status.replicas, status.updated_replicas, status.available_replicas];
            (set.spec.as_ref()?.replicas(), Some((0, 1)), status.observed_generation, counts)
        } else {
            let set = stored.get::<DaemonSet>()?;
            let status = set.status.clone().unwrap_or_default();
            let rolling = set.spec.as_ref()?.update_strategy.as_ref().and_then(|it| it.rolling_update.as_ref());
            let limits = rolling.map(|rolling| (number(&rolling.max_surge), number(&rolling.max_unavailable)));
            let counts = [status.current_number_scheduled, status.updated_number_scheduled, status.number_available];
            (status.desired_number_scheduled, limits, status.observed_generation, counts)
        };
        let (surge, unavailable) = limits.unwrap_or((0, replicas));
        Some(Self { replicas, surge, unavailable, observed_generation, counts })
    }

    pub fn is_complete(&self, generation: i64) -> bool {
        self.is_complete_with(generation, self.replicas)
    }

    /// Whether all pods are updated, and exactly `available` of them are available.
    pub fn is_complete_with(&self, generation: i64, available: i32) -> bool {
        self.observed_generation == generation && self.counts == [self.replicas, self.replicas, available]
    }
}

pub(super) fn size(set: &ReplicaSet) -> i32 {
    set.spec.as_ref().map_or(0, |spec| spec.replicas())
}

/// Replicas plus surge, by uid and generation. A controller may act on any generation from the observed one on.
#[derive(Default)]
pub(super) struct Sizes(BTreeMap<String, BTreeMap<i64, i32>>);

impl Sizes {
    pub fn check(&mut self, step: Step<'_>) -> Verdict {
        for stored in step.transaction.changes.iter().filter_map(|change| change.after.as_ref()) {
            let Some(rollout) = Rollout::of(stored) else { continue };
            let sizes = self.0.entry(stored.meta.uid.clone()).or_default();
            sizes.insert(stored.meta.generation, rollout.replicas + rollout.surge);
            sizes.retain(|generation, _| *generation >= rollout.observed_generation);
        }
        for (before, after) in step.changes::<ReplicaSet>() {
            let grown = after.filter(|set| size(set) > before.map_or(0, size));
            let Some(deployment) = grown.and_then(|set| owner::<Deployment>(step.state, set)) else { continue };
            let total: i32 = dependents::<ReplicaSet>(step.state, deployment).into_iter().map(size).sum();
            require!(total <= self.max(deployment), "surge", deployment, "asks for {total} pods");
        }
        for created in step.created::<Pod>() {
            one_daemon_per_node(step.state, created)?;
            let Some(set) = owner::<ReplicaSet>(step.state, created) else { continue };
            let live = count(dependents::<Pod>(step.state, set).into_iter().filter(|pod| pod::is_live(pod)));
            require!(live <= self.max(set), "replicas", set, "has {live} pods");
            recreated_alone(step.state, set)?;
        }
        Ok(())
    }

    fn max(&self, owner: &impl Kind) -> i32 {
        self.0.get(&owner.meta().uid).and_then(|sizes| sizes.values().max().copied()).unwrap_or(0)
    }
}

/// One of each revision. The affinity names the node.
fn one_daemon_per_node(state: &State, created: &Pod) -> Verdict {
    let Some(set) = owner::<DaemonSet>(state, created) else { return Ok(()) };
    let is_same = |pod: &Pod| {
        pod::spec(pod).affinity == pod::spec(created).affinity && pod.meta().labels == created.meta().labels
    };
    let same = count(dependents::<Pod>(state, set).into_iter().filter(|pod| pod::is_live(pod) && is_same(pod)));
    require!(same <= 1, "replicas", set, "has {same} pods for one node");
    Ok(())
}

/// With the strategy Recreate, a ReplicaSet gets a pod only when those of the others have ended.
fn recreated_alone(state: &State, set: &ReplicaSet) -> Verdict {
    let Some(deployment) = owner::<Deployment>(state, set) else { return Ok(()) };
    let strategy = deployment.spec.as_ref().and_then(|spec| spec.strategy.as_ref());
    if strategy.is_some_and(|strategy| strategy.r#type == "Recreate") {
        let runs = |set: &&ReplicaSet| !dependents::<Pod>(state, *set).into_iter().all(pod::is_terminal);
        let versions = count(dependents::<ReplicaSet>(state, deployment).into_iter().filter(runs));
        require!(versions <= 1, "surge", deployment, "runs {versions} versions at once");
    }
    Ok(())
}

/// The ready pods that rollouts have to leave, by namespace: from when an owner is complete until it is scaled or deleted.
#[derive(Default)]
pub(super) struct Availability(BTreeMap<String, Floor>);

struct Floor {
    min: i32,
    /// The update of a `Parallel` StatefulSet was interrupted. As in Kubernetes, it then starts again at the highest ordinal,
    /// and does not wait for lower ones.
    is_restarted: bool,
}

impl Availability {
    pub fn check(&mut self, step: Step<'_>) -> Verdict {
        let ready = |namespace: &str| count(in_namespace::<Pod>(step.state, namespace).filter(|pod| is_healthy(pod)));
        for change in &step.transaction.changes {
            let Some(stored) = change.before.as_ref().filter(|stored| stored.kind != ReplicaSet::KIND) else {
                continue;
            };
            let (Some(before), namespace) = (Rollout::of(stored), &stored.meta.namespace) else { continue };
            let after = change.after.as_ref().filter(|after| !is_deleting(&after.meta));
            match after.and_then(|after| Some((Rollout::of(after)?, after.meta.generation))) {
                Some((after, generation)) if after.is_complete(generation) && ready(namespace) == after.replicas => {
                    self.0.insert(
                        namespace.clone(),
                        Floor { min: after.replicas - after.unavailable, is_restarted: false },
                    );
                }
                Some((after, generation)) if after.replicas == before.replicas => {
                    let is_interrupted =
                        generation != stored.meta.generation && !before.is_complete(stored.meta.generation);
                    if is_interrupted && is_parallel(stored) {
                        self.0.entry(namespace.clone()).and_modify(|floor| floor.is_restarted = true);
                    }
                }
                _ => _ = self.0.remove(namespace),
            }
        }
        for (before, after) in step.changes::<Pod>() {
            let Some(lost) = before.filter(|pod| is_healthy(pod) && !after.is_some_and(is_healthy)) else { continue };
            let Some(floor) = self.0.get_mut(&lost.meta().namespace) else { continue };
            if after.is_none_or(is_deleted_by_owner) {
                let left = ready(&lost.meta().namespace);
                let min = floor.min - if floor.is_restarted { unavailable_below(step.state, lost) } else { 0 };
                require!(left >= min, "unavailable", lost, "is deleted, which leaves {left} of {min} ready pods");
            } else {
                // The controller may not have seen this yet.
                floor.min -= 1;
            }
        }
        Ok(())
    }
}

/// The number of lower ordinals without a ready pod.
fn unavailable_below(state: &State, pod: &Pod) -> i32 {
    let ordinal = |pod: &Pod| pod.meta().name.rsplit('-').next().and_then(|it| it.parse::<i32>().ok()).unwrap_or(0);
    let lower = in_namespace::<Pod>(state, &pod.meta().namespace).filter(|other| ordinal(other) < ordinal(pod));
    ordinal(pod) - count(lower.filter(|other| is_healthy(other)))
}

fn is_parallel(stored: &Stored) -> bool {
    let spec = stored.get::<StatefulSet>().and_then(|set| set.spec.as_ref());
    spec.is_some_and(|spec| spec.pod_management_policy == "Parallel")
}

/// Evictions leave a mark, and users delete pods in no other way.
fn is_deleted_by_owner(pod: &Pod) -> bool {
    let is_marked = condition::is_true(&pod::status(pod).conditions, condition::DISRUPTION_TARGET);
    pod::is_deleting(pod) && controller_of(pod.meta()).is_some() && !is_marked
}
