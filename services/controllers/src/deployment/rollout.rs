//! Rolling updates: a Deployment's ReplicaSets, and the next step from one to the other. Pure.

use proto::{
    Kind,
    k8s::{
        apps::v1::{Deployment, ReplicaSet},
        core::v1::PodTemplateSpec,
    },
};

use super::{
    revision::{has_same_pods, has_template, is_own, name_of_new_set, note_size, revision},
    rollback,
    size::{self, Resized, is_recreate, present, size, total, wanted},
};

/// The ReplicaSets of a Deployment.
pub struct Rollout<'a> {
    /// That of the present template.
    pub new: Option<&'a ReplicaSet>,
    /// All others, the oldest first.
    pub old: Vec<&'a ReplicaSet>,
}

/// The next step. It is decided anew from the result of the step before.
#[derive(Debug, PartialEq)]
pub enum Step<'a> {
    /// Creates the ReplicaSet of the present template with this number of replicas.
    Create(i32),
    Resize(Vec<Resized<'a>>),
    /// The rollout is complete: deletes ReplicaSets beyond `revisionHistoryLimit`.
    Clean(Vec<&'a ReplicaSet>),
    Wait,
}

impl<'a> Rollout<'a> {
    pub fn of(deployment: &Deployment, sets: impl IntoIterator<Item = &'a ReplicaSet>) -> Self {
        let mut old: Vec<&ReplicaSet> = sets.into_iter().collect();
        old.sort_by_key(|set| {
            let created = set.meta().creation_timestamp.map_or(0, |time| time.seconds);
            (created, set.meta().name.clone())
        });
        let none = PodTemplateSpec::default();
        let template = deployment.spec.as_ref().and_then(|spec| spec.template.as_ref()).unwrap_or(&none);
        let name = name_of_new_set(deployment);
        let at = old
            .iter()
            .position(|set| has_template(set, template))
            // Defaults that came since differ in the templates, not in what they were made from.
            .or_else(|| old.iter().position(|set| set.meta().name == name && is_own(set, deployment)))
            .or_else(|| old.iter().rposition(|set| has_same_pods(set, template)));
        Self { new: at.map(|at| old.remove(at)), old }
    }

    pub fn all(&self) -> impl Iterator<Item = &'a ReplicaSet> {
        self.old.iter().copied().chain(self.new)
    }

    /// The revision that the present template has, or gets.
    pub fn newest_revision(&self) -> i64 {
        self.old.iter().map(|set| revision(set)).max().unwrap_or(0).saturating_add(1)
    }

    /// The next step; `running` has the uids of the ReplicaSets with unfinished pods.
    pub fn next(&self, deployment: &Deployment, running: &[String], is_complete: bool) -> Step<'a> {
        let is_paused = deployment.spec.as_ref().is_some_and(|spec| spec.paused);
        let all: Vec<&ReplicaSet> = self.all().collect();
        if is_paused || size::was_scaled(deployment, &all) {
            let sizes = self.scaled(deployment, &all);
            if !sizes.is_empty() {
                return Step::Resize(sizes);
            }
        }
        if is_paused {
            // A pending rollback needs the history.
            return if rollback::requested(deployment).is_some() { Step::Wait } else { self.clean(deployment) };
        }
        let step = if is_recreate(deployment) { self.recreate(deployment, running) } else { self.roll(deployment) };
        if step == Step::Wait && is_complete { self.clean(deployment) } else { step }
    }

    fn roll(&self, deployment: &Deployment) -> Step<'a> {
        let size_of_all = total(self.all(), size);
        let Some(new) = self.new else {
            return Step::Create(size::of_new_set(deployment, 0, size_of_all));
        };
        let wanted = size::of_new_set(deployment, size(new), size_of_all);
        if wanted != size(new) {
            return Step::Resize(vec![(new, wanted)]);
        }
        resize_or_wait(size::of_old_sets(deployment, new, &self.old))
    }

    /// No pod of the new template begins before the last one of an old template has ended.
    fn recreate(&self, deployment: &Deployment, running: &[String]) -> Step<'a> {
        let old: Vec<Resized<'a>> = self.old.iter().filter(|set| size(set) > 0).map(|set| (*set, 0)).collect();
        if !old.is_empty() {
            return Step::Resize(old);
        }
        if self.old.iter().any(|set| !is_empty(set) || running.contains(&set.meta().uid)) {
            return Step::Wait;
        }
        match self.new {
            None => Step::Create(wanted(deployment)),
            Some(new) if size(new) != wanted(deployment) => Step::Resize(vec![(new, wanted(deployment))]),
            Some(_) => Step::Wait,
        }
    }

    /// Sizes for a Deployment that was scaled, whatever its rollout has come to.
    fn scaled(&self, deployment: &Deployment, all: &[&'a ReplicaSet]) -> Vec<Resized<'a>> {
        let wanted = wanted(deployment);
        let active: Vec<&ReplicaSet> = all.iter().copied().filter(|set| size(set) > 0).collect();
        let sizes = match (&active[..], self.new) {
            ([one], _) => vec![(*one, wanted)],
            ([], Some(new)) => vec![(new, wanted)],
            ([], None) => self.old.last().map(|latest| (*latest, wanted)).into_iter().collect(),
            (_, Some(new)) if size::is_saturated(deployment, new) => {
                self.old.iter().filter(|set| size(set) > 0).map(|set| (*set, 0)).collect()
            }
            _ if is_recreate(deployment) => Vec::new(),
            _ => size::proportional(deployment, &active),
        };
        // The next proportional scaling reads these annotations, which also change with `maxSurge`.
        let is_stale = |set: &ReplicaSet| {
            let mut noted = set.clone();
            note_size(&mut noted, deployment);
            noted != *set
        };
        let is_news = |(set, wanted): &Resized<'_>| {
            size(set) != *wanted || size::was_scaled(deployment, &[set]) || (active.len() > 1 && is_stale(set))
        };
        sizes.into_iter().filter(is_news).collect()
    }

    /// Old ReplicaSets without pods beyond `revisionHistoryLimit`, the oldest revision first.
    fn clean(&self, deployment: &Deployment) -> Step<'a> {
        let limit = deployment.spec.as_ref().and_then(|spec| spec.revision_history_limit);
        let Some(limit) = limit.and_then(|limit| usize::try_from(limit).ok()) else { return Step::Wait };
        let mut old: Vec<&ReplicaSet> =
            self.old.iter().copied().filter(|set| !objects::meta::is_deleting(set.meta())).collect();
        let surplus = old.len().saturating_sub(limit);
        old.sort_by_key(|set| revision(set));
        let gone: Vec<&ReplicaSet> = old.into_iter().take(surplus).filter(|set| is_empty(set)).collect();
        if gone.is_empty() { Step::Wait } else { Step::Clean(gone) }
    }
}

/// Whether a ReplicaSet has no pods and creates none: its controller has seen that it should have none.
fn is_empty(set: &ReplicaSet) -> bool {
    let observed = set.status.as_ref().map_or(0, |status| status.observed_generation);
    size(set) == 0 && present(set) == 0 && set.meta().generation <= observed
}

fn resize_or_wait(sizes: Vec<Resized<'_>>) -> Step<'_> {
    if sizes.is_empty() { Step::Wait } else { Step::Resize(sizes) }
}
