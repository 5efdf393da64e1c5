//! How the pods of a Job are counted, and which of them a plan needs. A slot is a pod.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use api_client::{Aggregate, ObjectName, Reflector};
use jiff::Timestamp;
use objects::{
    job::{Indexes, awaits_the_end, is_indexed, spec},
    pod::{self, is_live, is_ready, phase},
    selector::Labels,
};
use proto::{
    Kind,
    k8s::{
        batch::v1::{Job, JobSpec},
        core::v1::Pod,
    },
};

use super::{
    backoff::replace_at,
    failure_policy::{Verdict, judge},
    pod_counts::Stage,
    pods::{earlier_failures, has_place, index, is_failed, is_surplus, is_terminating, is_tracked},
};
use crate::{
    adoption::Adopter,
    deletion_order::DeletionOrder,
    ownership::{Relation, claims_alike, controller_name, is_pod_of, pod_names, relation},
    tally::{Classified, EveryChange, Index, Rules, Tallies, Tally},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Class {
    is_stray: bool,
    pub is_tracked: bool,
    is_surplus: bool,
    pub is_live: bool,
    pub is_ready: bool,
    pub is_terminating: bool,
    /// It has succeeded or failed.
    has_result: bool,
    has_place: bool,
    /// It matches a `FailJob` rule of the pod failure policy.
    fails_job: bool,
    /// It has failed, and its index gets a new pod after the backoff of `backoffLimitPerIndex`.
    is_waiting: bool,
    /// It is waiting, and the pod failure policy does not ignore its failure.
    is_waiting_failure: bool,
    /// Container restarts, while it is pending or running.
    pub restarts: i64,
}

impl Class {
    pub fn is_active(&self) -> bool {
        self.is_live && !self.is_surplus
    }
}

pub struct Detail {
    /// Present while the pod is active.
    loss: Option<DeletionOrder>,
    /// The completion index that gets no other pod while this one runs.
    pub held_index: Option<i32>,
    waiting_index: Option<i32>,
}

pub struct PodRules {
    job: Arc<Job>,
    selector: Labels,
}

impl PodRules {
    pub fn new(job: &Arc<Job>) -> Self {
        Self { job: job.clone(), selector: job.selector() }
    }

    pub fn classify(&self, pod: &Pod, now: Timestamp) -> Option<Classified<Class, Detail>> {
        let spec = spec(&self.job);
        let backoff_end = backoff_end(spec, pod).filter(|time| *time > now);
        let class = match relation(self.job.meta(), pod.meta(), self.selector.matches(&pod.meta().labels)) {
            _ if !is_pod_of(&*self.job, pod) => return None,
            Relation::Member => Class {
                is_stray: false,
                is_tracked: is_tracked(pod),
                is_surplus: is_surplus(pod),
                is_live: is_live(pod),
                is_ready: is_live(pod) && is_ready(pod),
                is_terminating: is_terminating(pod),
                has_result: phase(pod) == phase::SUCCEEDED || is_failed(spec, pod),
                has_place: has_place(spec, pod),
                fails_job: is_failed(spec, pod) && matches!(judge(spec, pod), Verdict::FailJob(_)),
                is_waiting: backoff_end.is_some(),
                is_waiting_failure: backoff_end.is_some() && judge(spec, pod) != Verdict::Ignore,
                restarts: restarts(pod),
            },
            // A terminating Job releases no stray, but has to remove its finalizer.
            other if other == Relation::Stray || is_tracked(pod) => Class { is_stray: true, ..Class::default() },
            _ => return None,
        };
        let holds_index = class.is_live || (class.is_terminating && awaits_the_end(spec));
        let detail = Detail {
            loss: class.is_active().then(|| DeletionOrder::of(pod)),
            held_index: index(pod).filter(|_| holds_index && is_indexed(spec)),
            waiting_index: index(pod).filter(|_| class.is_waiting),
        };
        let expires_at = backoff_end.filter(|_| class.is_waiting);
        Some(Classified { class, detail, expires_at })
    }
}

/// When the index of a failed pod is retried; `None` if `backoffLimitPerIndex` does not retry it.
fn backoff_end(spec: &JobSpec, pod: &Pod) -> Option<Timestamp> {
    let limit = spec.backoff_limit_per_index?;
    if !(is_indexed(spec) && is_tracked(pod) && has_place(spec, pod) && is_failed(spec, pod)) {
        return None;
    }
    match judge(spec, pod) {
        Verdict::Ignore => replace_at(pod),
        Verdict::Count if earlier_failures(pod).0 < limit => replace_at(pod),
        _ => None,
    }
}

fn restarts(pod: &Pod) -> i64 {
    if !matches!(phase(pod), phase::PENDING | phase::RUNNING) {
        return 0;
    }
    let containers = pod::status(pod).init_container_statuses.iter().chain(&pod::status(pod).container_statuses);
    containers.map(|container| i64::from(container.restart_count)).sum()
}

/// The pods that the next plan counts, stops or releases, except for a surplus.
pub fn actionable(tally: &Tally<PodRules>, stage: Stage) -> BTreeSet<Arc<str>> {
    let is_due = |class: &Class| match stage {
        Stage::Running if class.is_live => class.is_surplus || !class.has_place,
        Stage::Running => class.is_tracked && class.has_result && !class.is_waiting,
        Stage::Failing | Stage::Succeeding => class.is_tracked || class.is_live,
        Stage::Deleting => class.is_tracked,
    };
    let mut names: BTreeSet<Arc<str>> =
        tally.index.held.duplicates().chain(tally.index.waiting.duplicates()).cloned().collect();
    names.extend(tally.first(usize::MAX, .., &|class| class.is_stray || is_due(class)));
    names.extend(tally.first(1, .., &|class| class.fails_job));
    names
}

/// The pods that hold or wait for each completion index, and the active pods in the order of a scale-down.
#[derive(Default)]
pub struct Holders {
    pub held: PodsByIndex,
    pub waiting: PodsByIndex,
    pub by_loss: BTreeSet<(DeletionOrder, Arc<str>)>,
}

impl Index<Arc<str>, Detail> for Holders {
    fn insert(&mut self, name: &Arc<str>, detail: &Detail) {
        self.by_loss.extend(detail.loss.map(|loss| (loss, name.clone())));
        self.held.insert(name, detail.held_index);
        self.waiting.insert(name, detail.waiting_index);
    }

    fn remove(&mut self, name: &Arc<str>, detail: &Detail) {
        if let Some(loss) = detail.loss {
            self.by_loss.remove(&(loss, name.clone()));
        }
        self.held.remove(name, detail.held_index);
        self.waiting.remove(name, detail.waiting_index);
    }
}

#[derive(Default)]
pub struct PodsByIndex {
    pods: BTreeMap<i32, Vec<Arc<str>>>,
    pub indexes: Indexes,
    /// Indexes with more than one pod.
    shared: BTreeSet<i32>,
}

impl PodsByIndex {
    pub fn of(&self, index: i32) -> &[Arc<str>] {
        self.pods.get(&index).map(Vec::as_slice).unwrap_or_default()
    }

    /// The pods with any of these indexes.
    pub fn among(&self, indexes: &Indexes) -> Vec<Arc<str>> {
        let (mut common, mut names) = (self.indexes.intersection(indexes), Vec::new());
        while let Some(index) = common.first() {
            common.remove(index);
            names.extend_from_slice(self.of(index));
        }
        names
    }

    fn duplicates(&self) -> impl Iterator<Item = &Arc<str>> {
        self.shared.iter().flat_map(move |index| self.of(*index))
    }

    fn insert(&mut self, name: &Arc<str>, index: Option<i32>) {
        let Some(index) = index else { return };
        let pods = self.pods.entry(index).or_default();
        pods.push(name.clone());
        self.indexes.insert(index);
        if pods.len() > 1 {
            self.shared.insert(index);
        }
    }

    fn remove(&mut self, name: &Arc<str>, index: Option<i32>) {
        let Some(index) = index else { return };
        let pods = self.pods.entry(index).or_default();
        pods.retain(|other| other != name);
        if pods.len() <= 1 {
            self.shared.remove(&index);
        }
        if pods.is_empty() {
            self.pods.remove(&index);
            self.indexes.remove(index);
        }
    }
}

/// The failed pods that a snapshot omits, because they only wait for the backoff of their index.
#[derive(Clone, Debug, Default)]
pub struct Waiting {
    pub indexes: Indexes,
    /// How many of them count toward `backoffLimit`.
    pub failures: i32,
}

impl Waiting {
    /// The waiting pods that are not in `loaded`, which has all or none of those of each index.
    pub fn except(loaded: &[Arc<Pod>], spec: &JobSpec, tally: &Tally<PodRules>) -> Self {
        let waiting = &tally.index.waiting;
        let mut indexes = waiting.indexes.clone();
        let mut failures = tally.counts().count_i32(|class| class.is_waiting_failure);
        for pod in loaded {
            let Some(index) = index(pod) else { continue };
            if waiting.of(index).iter().any(|name| **name == *pod.meta().name) {
                indexes.remove(index);
                failures -= i32::from(judge(spec, pod) != Verdict::Ignore);
            }
        }
        Self { indexes, failures }
    }
}

impl Rules for PodRules {
    type Slot = Arc<str>;
    type Class = Class;
    type Detail = Detail;
    type Index = Holders;

    fn slots(&self, caches: &Reflector) -> BTreeSet<Arc<str>> {
        pod_names(caches, self.job.meta())
    }

    fn differences(&self, earlier: &Self) -> Option<Vec<Arc<str>>> {
        let (now, before) = (spec(&self.job), spec(&earlier.job));
        let is_same = claims_alike(self.job.meta(), earlier.job.meta())
            && self.selector == earlier.selector
            && is_indexed(now) == is_indexed(before)
            && awaits_the_end(now) == awaits_the_end(before)
            && now.completions == before.completions
            && now.backoff_limit_per_index == before.backoff_limit_per_index
            && now.pod_failure_policy == before.pod_failure_policy;
        is_same.then(Vec::new)
    }
}

impl Aggregate<Pod> for Tallies<PodRules> {
    type Summary = EveryChange<String>;

    fn summarize(pod: &Pod) -> Option<Self::Summary> {
        controller_name::<Job>(pod).map(|job| EveryChange(job.to_owned()))
    }

    fn update(&mut self, pod: &ObjectName, before: Option<Self::Summary>, after: Option<Self::Summary>) {
        for EveryChange(job) in before.into_iter().chain(after) {
            self.mark(&pod.namespace, &job, pod.name.clone());
        }
    }
}
