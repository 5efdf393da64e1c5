//! How the pods of a Job are counted, and which of them a plan needs. A slot is a pod.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use api_client::{Aggregate, ObjectName, Reflector};
use objects::{
    job::{Indexes, awaits_the_end, is_indexed, spec},
    pod::{self, is_live, is_ready, phase},
    selector::Labels,
};
use proto::{
    Kind,
    k8s::{batch::v1::Job, core::v1::Pod},
};

use super::{
    failure_policy::{Verdict, judge},
    pod_counts::Stage,
    pods::{Loss, has_place, index, is_failed, is_terminating, is_tracked, loss},
};
use crate::{
    adoption::Adopter,
    ownership::{Relation, claims_alike, controller_name, is_pod_of, pod_names, relation},
    tally::{Classified, EveryChange, Index, Rules, Tallies, Tally},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Class {
    is_stray: bool,
    pub is_tracked: bool,
    pub is_live: bool,
    pub is_ready: bool,
    pub is_terminating: bool,
    /// It has succeeded or failed.
    has_result: bool,
    has_place: bool,
    /// It matches a `FailJob` rule of the pod failure policy.
    fails_job: bool,
    /// Container restarts, while it is pending or running.
    pub restarts: i64,
}

impl Class {
    pub fn is_active(&self) -> bool {
        self.is_live && self.is_tracked
    }
}

pub struct Detail {
    /// Present while the pod is active.
    loss: Option<Loss>,
    /// The completion index that gets no other pod while this one runs.
    pub held_index: Option<i32>,
}

pub struct PodRules {
    job: Arc<Job>,
    selector: Labels,
}

impl PodRules {
    pub fn new(job: &Arc<Job>) -> Self {
        Self { job: job.clone(), selector: job.selector() }
    }

    pub fn classify(&self, pod: &Pod) -> Option<Classified<Class, Detail>> {
        let spec = spec(&self.job);
        let class = match relation(self.job.meta(), pod.meta(), self.selector.matches(&pod.meta().labels)) {
            _ if !is_pod_of(&*self.job, pod) => return None,
            Relation::Member => Class {
                is_stray: false,
                is_tracked: is_tracked(pod),
                is_live: is_live(pod),
                is_ready: is_live(pod) && is_ready(pod),
                is_terminating: is_terminating(pod),
                has_result: phase(pod) == phase::SUCCEEDED || is_failed(spec, pod),
                has_place: has_place(spec, pod),
                fails_job: is_failed(spec, pod) && matches!(judge(spec, pod), Verdict::FailJob(_)),
                restarts: restarts(pod),
            },
            // A stray that is being deleted is not released, but has to lose its finalizer.
            other if other == Relation::Stray || is_tracked(pod) => Class { is_stray: true, ..Class::default() },
            _ => return None,
        };
        let holds_index = class.is_live || (class.is_terminating && awaits_the_end(spec));
        let detail = Detail {
            loss: class.is_active().then(|| loss(pod)),
            held_index: index(pod).filter(|_| holds_index && is_indexed(spec)),
        };
        Some(Classified { class, detail, expires_at: None })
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
        Stage::Running if class.is_live => !class.is_tracked || !class.has_place,
        Stage::Running => class.is_tracked && class.has_result,
        Stage::Failing | Stage::Succeeding => class.is_tracked || class.is_live,
        Stage::Deleting => class.is_tracked,
    };
    let mut names: BTreeSet<Arc<str>> =
        tally.index.shared.iter().flat_map(|index| tally.index.of(*index)).cloned().collect();
    names.extend(tally.first(usize::MAX, .., &|class| class.is_stray || is_due(class)));
    names.extend(tally.first(1, .., &|class| class.fails_job));
    names
}

/// The pods that hold each completion index, and the active pods in the order of a scale-down.
#[derive(Default)]
pub struct Holders {
    pods: BTreeMap<i32, Vec<Arc<str>>>,
    pub held: Indexes,
    /// Indexes with more than one pod.
    shared: BTreeSet<i32>,
    pub by_loss: BTreeSet<(Loss, Arc<str>)>,
}

impl Holders {
    pub fn of(&self, index: i32) -> &[Arc<str>] {
        self.pods.get(&index).map(Vec::as_slice).unwrap_or_default()
    }
}

impl Index<Arc<str>, Detail> for Holders {
    fn insert(&mut self, name: &Arc<str>, detail: &Detail) {
        self.by_loss.extend(detail.loss.map(|loss| (loss, name.clone())));
        let Some(index) = detail.held_index else { return };
        let pods = self.pods.entry(index).or_default();
        pods.push(name.clone());
        self.held.insert(index);
        if pods.len() > 1 {
            self.shared.insert(index);
        }
    }

    fn remove(&mut self, name: &Arc<str>, detail: &Detail) {
        if let Some(loss) = detail.loss {
            self.by_loss.remove(&(loss, name.clone()));
        }
        let Some(index) = detail.held_index else { return };
        let pods = self.pods.entry(index).or_default();
        pods.retain(|other| other != name);
        if pods.len() <= 1 {
            self.shared.remove(&index);
        }
        if pods.is_empty() {
            self.pods.remove(&index);
            self.held.remove(index);
        }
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
