//! What a StatefulSet does about its pods, claims and revisions. Pure.

use std::{
    collections::{BTreeMap, HashSet},
    ops::ControlFlow,
    sync::Arc,
};

use controller_runtime::Action;
use jiff::Timestamp;
use objects::meta::is_deleting;
use proto::{
    Kind,
    k8s::{
        apps::v1::StatefulSet,
        core::v1::{PersistentVolumeClaim, Pod},
    },
};

use super::{
    identity::{parse, revision},
    rollout::{Revision, Rollout},
    status,
};
use crate::{
    ownership::{ClaimedObjects, adopt, claim, release},
    revisions::{self, HasRevisions, Revisions},
};

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub set: Arc<StatefulSet>,
    /// All pods with names that the set gives, whoever controls them.
    pub pods: Vec<Arc<Pod>>,
    /// The claims of these pods, and of those that are missing.
    pub claims: BTreeMap<String, Arc<PersistentVolumeClaim>>,
    pub revisions: Revisions,
    pub now: Timestamp,
}

/// Steps from what is to what is wanted; empty once they agree.
pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let Snapshot { set, pods, claims, revisions, now } = snapshot;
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
    let history = match revisions::history(&**set, revisions) {
        ControlFlow::Continue(history) => history,
        ControlFlow::Break(first) => return first,
    };
    let update =
        Revision { name: history.present.meta().name.clone(), template: set.template().cloned().unwrap_or_default() };
    let current = set.status.as_ref().and_then(|status| history.find(&status.current_revision));
    let current = current.filter(|current| current.meta().name != update.name).and_then(|current| {
        Some(Revision { name: current.meta().name.clone(), template: revisions::template(current)? })
    });
    let current = current.unwrap_or_else(|| update.clone());

    let all: Vec<&Pod> = members.iter().map(|pod| &**pod).collect();
    let mut actions = status::report(set, &all, &current.name, &update.name, *now);
    if is_deleting(set.meta()) {
        return actions;
    }
    let is_used = |name: &str| name == current.name || all.iter().any(|pod| revision(pod) == name);
    actions.extend(history.truncation(&**set, |revision| is_used(&revision.meta().name)));
    actions.extend(history.renumbering);
    let mut taken: HashSet<&str> = pods.iter().map(|pod| pod.meta().name.as_str()).collect();
    for pod in &all {
        taken.remove(pod.meta().name.as_str());
    }
    let rollout = Rollout {
        set,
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
