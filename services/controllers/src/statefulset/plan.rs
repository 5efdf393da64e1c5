//! What a StatefulSet does about its pods, claims and revisions. Pure.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    ops::ControlFlow,
    sync::Arc,
};

use controller_runtime::Action;
use jiff::Timestamp;
use objects::{meta::is_deleting, pod::phase};
use proto::{
    Kind,
    k8s::{
        apps::v1::StatefulSet,
        core::v1::{PersistentVolumeClaim, Pod},
    },
};

use super::{
    classes::Class,
    identity::{parse, spec},
    rollout::{Revision, Rollout},
    status,
};
use crate::{
    adoption::Adopter,
    availability::next_available,
    ownership::{ClaimedObjects, adopt, claim, release},
    revisions::{self, HasRevisions, History},
    tally::Counts,
};

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub set: Arc<StatefulSet>,
    /// The totals of all ordinals.
    pub counts: Counts<Class>,
    /// At least the ordinals to act on or to wait for.
    pub ordinals: BTreeSet<i32>,
    /// The pods with these ordinals, whoever controls them.
    pub pods: Vec<Arc<Pod>>,
    /// The claims of these pods, and of those that are missing.
    pub claims: BTreeMap<String, Arc<PersistentVolumeClaim>>,
    /// Pods that it controls, but whose names are not its own.
    pub misnamed: Vec<Arc<Pod>>,
    pub history: ControlFlow<Vec<Action>, History>,
    pub now: Timestamp,
}

/// Steps from what is to what is wanted; empty once they agree.
pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let Snapshot { set, counts, ordinals, pods, misnamed, claims, history, now } = snapshot;
    let selector = set.selector();
    if !selector.matches(revisions::template_labels(&**set)) {
        // An earlier version stored it: its pods would not be its own.
        return Vec::new();
    }
    let ClaimedObjects { members, adoptable, strays } = claim(&**set, pods, |labels| selector.matches(labels));
    if !adoptable.is_empty() || !strays.is_empty() {
        let released = strays.iter().map(|pod| release(&**set, &**pod));
        return released.chain(adoptable.iter().map(|pod| adopt(&**set, &**pod))).collect();
    }
    let history = match history {
        ControlFlow::Continue(history) => history,
        ControlFlow::Break(first) => return first.clone(),
    };
    let update =
        Revision { name: history.present.meta().name.clone(), template: set.template().cloned().unwrap_or_default() };
    let current = set.status.as_ref().and_then(|status| history.find(&status.current_revision));
    let current = current.filter(|current| current.meta().name != update.name).and_then(|current| {
        Some(Revision { name: current.meta().name.clone(), template: revisions::template(current)? })
    });
    let current = current.unwrap_or_else(|| update.clone());

    let all: Vec<&Pod> = members.iter().map(|pod| &**pod).collect();
    // The totals may be slightly ahead of `now`, so the pods that the plan waits for need their own wake-up.
    let running = all.iter().copied().filter(|pod| phase(pod) == phase::RUNNING);
    let wake_at = next_available(running, spec(set).min_ready_seconds, *now).into_iter().chain(counts.expires_at).min();
    let mut actions: Vec<Action> = wake_at.map(Action::WakeAt).into_iter().collect();
    actions.extend(status::report(set, counts, &current.name, &update.name));
    if is_deleting(set.meta()) {
        return actions;
    }
    actions.extend(misnamed.iter().map(|pod| release(&**set, &**pod)));
    let is_used = |name: &str| name == current.name || counts.count(|class| class.revision == name) > 0;
    actions.extend(history.truncation(&**set, |revision| is_used(&revision.meta().name)));
    actions.extend(history.renumbering.clone());
    let mut taken: HashSet<&str> = pods.iter().map(|pod| pod.meta().name.as_str()).collect();
    for pod in &all {
        taken.remove(pod.meta().name.as_str());
    }
    let rollout = Rollout {
        set,
        counts,
        ordinals,
        pods: all.iter().filter_map(|pod| Some((parse(&pod.meta().name)?.1, *pod))).collect(),
        taken,
        claims,
        current,
        update,
        now: *now,
    };
    actions.extend(rollout.next());
    actions
}
