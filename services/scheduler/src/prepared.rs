//! [`PreparedPods`]: what was worked out for the pods of one template, kept for the next pods like them.
//!
//! The first pod of a Deployment is held against the whole cluster. For the others only what has changed since is looked at.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;

use crate::{
    cache::{Change, ClusterCache},
    cycle_state::FilterCounts,
    filter::Refusals,
    preemption::Candidates,
    profile::Profile,
    requirements::{PodRequirements, PodTemplate},
    schedule::FitError,
    score::ScoreCounts,
    verdicts::PreparedVerdicts,
};

/// Templates for which something is kept. Few are scheduled at a time.
const KEPT_MAX: usize = 64;

/// Tells whether anything has changed that scheduling depends on, volumes aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterState {
    pub(crate) epoch: u64,
    /// Number of changes of nodes and pods.
    pub(crate) changes: u64,
    pub(crate) nominations: u64,
}

/// What was worked out for the pods of one template and profile.
#[derive(Clone, Debug)]
pub struct Prepared {
    /// Both are found by their addresses, which stay theirs as long as they are here.
    template: Arc<PodTemplate>,
    _profile: Arc<Profile>,
    pub(crate) state: ClusterState,
    pub counts: Arc<FilterCounts>,
    pub score_counts: Arc<ScoreCounts>,
    pub refusals: Refusals,
    /// By position: whether the node is known to pass the rules on labels and taints. Changes of these start a new epoch.
    pub eligible: Vec<bool>,
    pub verdicts: PreparedVerdicts,
    /// What evictions would do for them.
    pub candidates: Candidates,
    /// Whether device classes stand for some of their extended resources.
    has_devices: bool,
    /// Why the last pod fitted no node, and why evictions would not have helped.
    failure: Option<(ClusterState, FitError)>,
    no_victims: Option<(ClusterState, FitError)>,
    /// When it was kept last.
    kept_at: u64,
}

impl Prepared {
    pub(crate) fn new(cache: &ClusterCache, pod: &PodRequirements, state: ClusterState) -> Self {
        Self {
            template: pod.template.clone(),
            _profile: pod.profile.clone(),
            state,
            counts: Arc::new(FilterCounts::of(cache, pod)),
            score_counts: Arc::new(ScoreCounts::of(cache, pod)),
            refusals: Refusals::default(),
            eligible: Vec::new(),
            verdicts: PreparedVerdicts::default(),
            candidates: Candidates::default(),
            has_devices: cache.devices.has_class_for(pod),
            failure: None,
            no_victims: None,
            kept_at: 0,
        }
    }

    /// Takes note of what has changed since.
    pub(crate) fn follow<'a>(
        &mut self,
        cache: &ClusterCache,
        pod: &PodRequirements,
        changes: impl Iterator<Item = &'a Change>,
    ) {
        for Change { at, pod: other } in changes {
            self.refusals.forget(*at);
            self.verdicts.forget(*at);
            self.candidates.forget(*at);
            let Some((other, by)) = other else { continue };
            if self.counts.depend_on(other) {
                Arc::make_mut(&mut self.counts).update(cache, pod, other, *at, *by);
            }
            if self.score_counts.depend_on(other) {
                Arc::make_mut(&mut self.score_counts).update(cache, pod, other, *at, *by);
            }
        }
    }

    /// Why a pod like this one fitted no node, if nothing has changed since.
    pub fn failure(&self, cache: &ClusterCache, pod: &PodRequirements) -> Option<&FitError> {
        self.current(self.failure.as_ref()).filter(|_| self.shares_failures(cache, pod))
    }

    /// Why evictions would not have helped it.
    pub fn no_victims(&self, cache: &ClusterCache, pod: &PodRequirements) -> Option<&FitError> {
        self.current(self.no_victims.as_ref()).filter(|_| self.shares_failures(cache, pod))
    }

    pub fn set_failure(&mut self, cache: &ClusterCache, pod: &PodRequirements, error: &FitError) {
        if self.shares_failures(cache, pod) {
            self.failure = Some((self.state, error.clone()));
        }
    }

    pub fn set_no_victims(&mut self, cache: &ClusterCache, pod: &PodRequirements, error: &FitError) {
        if self.shares_failures(cache, pod) {
            self.no_victims = Some((self.state, error.clone()));
        }
    }

    /// Whether the pod's failure depends only on its template and on [`ClusterState`]. Claims, devices and a nomination are
    /// further inputs, so a pod with any of them neither reads nor writes cached failures.
    fn shares_failures(&self, cache: &ClusterCache, pod: &PodRequirements) -> bool {
        !pod.has_claims() && !self.has_devices && cache.nominations.node_of(&pod.key).is_none()
    }

    fn current<'a>(&self, cached: Option<&'a (ClusterState, FitError)>) -> Option<&'a FitError> {
        cached.filter(|(state, _)| *state == self.state).map(|(_, error)| error)
    }
}

/// Addresses of template and profile.
type Key = (usize, usize);

fn key(pod: &PodRequirements) -> Key {
    (Arc::as_ptr(&pod.template).addr(), Arc::<Profile>::as_ptr(&pod.profile).addr())
}

#[derive(Debug, Default)]
pub struct PreparedPods(Mutex<Kept>);

#[derive(Debug, Default)]
struct Kept {
    pods: HashMap<Key, Prepared>,
    /// Number of times that something was kept.
    clock: u64,
}

/// A copy begins without any.
impl Clone for PreparedPods {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl PreparedPods {
    pub(crate) fn take(&self, pod: &PodRequirements) -> Option<Prepared> {
        self.0.lock().pods.remove(&key(pod))
    }

    pub(crate) fn keep(&self, pod: &PodRequirements, mut prepared: Prepared) {
        let mut kept = self.0.lock();
        kept.clock += 1;
        prepared.kept_at = kept.clock;
        debug_assert!(
            Arc::ptr_eq(&prepared.template, &pod.template),
            "the prepared state belongs to a different pod template"
        );
        kept.pods.insert(key(pod), prepared);
        if kept.pods.len() > KEPT_MAX {
            let oldest = kept.pods.iter().min_by_key(|(_, prepared)| prepared.kept_at).map(|(key, _)| *key);
            oldest.and_then(|key| kept.pods.remove(&key));
        }
    }
}
