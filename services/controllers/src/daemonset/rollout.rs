//! The pods of a DaemonSet on each node: which are missing, which are too many, and which a rolling update replaces.
//! Pure.

use std::collections::HashMap;

use api_client::events::{NORMAL, WARNING};
use controller_runtime::Action;
use jiff::Timestamp;
use objects::{
    daemon_placement::Fit,
    int_or_percent::{Rounding, scaled_value},
    label,
    meta::is_deleting,
    pod::{is_ready, phase},
};
use proto::{
    Kind,
    k8s::{
        apps::v1::{DaemonSet, RollingUpdateDaemonSet},
        core::v1::Pod,
        intstr::IntOrString,
    },
};

use crate::availability::is_available;

pub const GENERATION: &str = "deprecated.daemonset.template.generation";
const ON_DELETE: &str = "OnDelete";

/// A node, and the pods that were made for it.
#[derive(Debug)]
pub struct NodePods<'a> {
    pub node: &'a str,
    pub fit: Fit,
    /// The oldest first; pods that have ended and are being deleted are left out.
    pub pods: Vec<&'a Pod>,
}

/// The pods of a DaemonSet.
pub struct Rollout<'a> {
    pub set: &'a DaemonSet,
    /// The hash of the present revision.
    pub hash: &'a str,
    pub nodes: Vec<NodePods<'a>>,
    /// When failed pods may be replaced, by their uids.
    pub retries: &'a HashMap<String, Timestamp>,
    pub now: Timestamp,
}

/// What changes on the nodes.
#[derive(Debug, Default)]
pub struct Changes<'a> {
    /// Nodes that get a pod.
    pub created: Vec<&'a str>,
    pub deleted: Vec<&'a Pod>,
    /// Events about them, and when to look again.
    pub others: Vec<Action>,
}

impl Changes<'_> {
    pub fn is_empty(&self) -> bool {
        self.created.is_empty() && self.deleted.is_empty()
    }
}

/// A rolling update's limits.
struct RollingUpdateLimits {
    surge: usize,
    unavailable: usize,
}

impl<'a> Rollout<'a> {
    /// The pods that are missing and those that are too many, whatever they were made of.
    pub fn missing_and_surplus(&self) -> Changes<'a> {
        let mut changes = Changes::default();
        for site in &self.nodes {
            match site.fit {
                Fit::Runs if site.pods.is_empty() => changes.created.push(site.node),
                Fit::Runs | Fit::Keeps => self.keep_one(site, &mut changes),
                Fit::Excluded => changes.deleted.extend(site.pods.iter().filter(|pod| !is_deleting(pod.meta()))),
            }
        }
        changes
    }

    /// Leaves one pod that runs on a node; two while a new one is about to take over.
    fn keep_one(&self, site: &NodePods<'a>, changes: &mut Changes<'a>) {
        let (mut running, mut has_failed) = (Vec::new(), false);
        for pod in site.pods.iter().copied().filter(|pod| !is_deleting(pod.meta())) {
            match phase(pod) {
                phase::FAILED => match self.retry_at(pod) {
                    Some(due) => {
                        has_failed = true;
                        changes.others.push(Action::WakeAt(due));
                    }
                    None => self.replace_failed(pod, site.node, changes),
                },
                phase::SUCCEEDED => {
                    let name = objects::meta::key(pod.meta());
                    let message =
                        format!("Found succeeded daemon pod {name} on node {}, will try to delete it", site.node);
                    changes.others.push(Action::event(self.set, NORMAL, "SucceededDaemonPod", message));
                    changes.deleted.push(pod);
                }
                _ => running.push(pod),
            }
        }
        if !self.allows_surge() {
            changes.deleted.extend(running.into_iter().skip(1));
            return;
        }
        // A failed pod keeps its place until it may be replaced: the next one would fail as well.
        if running.is_empty() && !has_failed && site.fit == Fit::Runs {
            changes.created.push(site.node);
        }
        let (new, old): (Vec<&Pod>, Vec<&Pod>) = running.into_iter().partition(|pod| self.is_updated(pod));
        if let (Some(new), Some(old)) = (new.first().copied(), old.first().copied())
            && (!is_ready(old) || self.is_available(new))
        {
            changes.deleted.push(old);
        }
        changes.deleted.extend(new.into_iter().skip(1).chain(old.into_iter().skip(1)));
    }

    /// When a failed pod may be replaced, if that is not yet.
    fn retry_at(&self, pod: &Pod) -> Option<Timestamp> {
        self.retries.get(&pod.meta().uid).copied().filter(|due| *due > self.now)
    }

    fn replace_failed(&self, pod: &'a Pod, node: &str, changes: &mut Changes<'a>) {
        let name = objects::meta::key(pod.meta());
        let message = format!("Found failed daemon pod {name} on node {node}, will try to kill it");
        changes.others.push(Action::event(self.set, WARNING, "FailedDaemonPod", message));
        changes.deleted.push(pod);
    }

    /// The next step from pods of earlier templates to those of the present one.
    pub fn replace_outdated(&self) -> Changes<'a> {
        match self.limits() {
            None => Changes::default(),
            Some(limits) if limits.surge == 0 => self.delete_first(limits.unavailable),
            Some(limits) => self.create_first(limits.surge),
        }
    }

    /// Deletes old pods; the new ones are made when they have gone.
    fn delete_first(&self, max_unavailable: usize) -> Changes<'a> {
        let (mut unavailable, mut changes, mut candidates) = (0, Changes::default(), Vec::new());
        for site in self.relevant() {
            match self.new_and_old(site) {
                Some((Some(new), None)) => unavailable += usize::from(!self.is_available(new)),
                Some((None, Some(old))) if self.is_available(old) => candidates.push(old),
                Some((None, Some(old))) => {
                    // It is replaced without loss.
                    unavailable += 1;
                    changes.deleted.push(old);
                }
                _ => unavailable += 1,
            }
        }
        changes.deleted.extend(candidates.into_iter().take(max_unavailable.saturating_sub(unavailable)));
        changes
    }

    /// Creates new pods beside the old ones, which go when the new ones are available.
    fn create_first(&self, max_surge: usize) -> Changes<'a> {
        let (mut surge, mut available, mut changes) = (0, 0, Changes::default());
        let (mut candidates, mut misplaced) = (Vec::new(), Vec::new());
        for site in self.relevant() {
            let Some((new, old)) = self.new_and_old(site) else {
                surge += 1;
                continue;
            };
            available += usize::from(old.or(new).is_some_and(|pod| self.is_available(pod)));
            match (new, old) {
                (_, None) => {}
                (None, Some(old)) => match (site.fit == Fit::Runs, self.is_available(old)) {
                    (true, true) => candidates.push(site.node),
                    (true, false) => changes.created.push(site.node),
                    (false, true) => misplaced.push(old),
                    (false, false) => changes.deleted.push(old),
                },
                (Some(new), Some(old)) if self.is_available(new) => changes.deleted.push(old),
                (Some(_), Some(_)) => surge += 1,
            }
        }
        changes.created.extend(candidates.into_iter().take(max_surge.saturating_sub(surge)));
        // A pod on a node that should not run it any more stays until there are enough others.
        changes.deleted.extend(misplaced.into_iter().take(available.saturating_sub(self.desired())));
        changes
    }

    /// Nodes that run a pod, or should.
    fn relevant(&self) -> impl Iterator<Item = &NodePods<'a>> {
        self.nodes.iter().filter(|site| site.fit == Fit::Runs || !site.pods.is_empty())
    }

    /// Nodes that should run a pod.
    pub fn desired(&self) -> usize {
        self.nodes.iter().filter(|site| site.fit == Fit::Runs).count()
    }

    /// A node's pod of the present template and its other one; `None` where it has several of either.
    fn new_and_old(&self, site: &NodePods<'a>) -> Option<(Option<&'a Pod>, Option<&'a Pod>)> {
        let staying = site.pods.iter().copied().filter(|pod| !is_deleting(pod.meta()));
        let (new, old): (Vec<&Pod>, Vec<&Pod>) = staying.partition(|pod| self.is_updated(pod));
        (new.len() <= 1 && old.len() <= 1).then(|| (new.first().copied(), old.first().copied()))
    }

    /// `None` where only people replace pods.
    fn limits(&self) -> Option<RollingUpdateLimits> {
        let strategy = self.set.spec.as_ref().and_then(|spec| spec.update_strategy.as_ref());
        if strategy.is_some_and(|strategy| strategy.r#type == ON_DELETE) {
            return None;
        }
        let rolling = strategy.and_then(|strategy| strategy.rolling_update.clone()).unwrap_or_default();
        let desired = i32::try_from(self.desired()).unwrap_or(i32::MAX);
        let RollingUpdateDaemonSet { max_unavailable, max_surge } = rolling;
        let (surge, unavailable) = (count(max_surge.as_ref(), desired), count(max_unavailable.as_ref(), desired));
        // Without either, nothing could ever be replaced.
        Some(RollingUpdateLimits { surge, unavailable: if surge == 0 { unavailable.max(1) } else { unavailable } })
    }

    fn allows_surge(&self) -> bool {
        let strategy = self.set.spec.as_ref().and_then(|spec| spec.update_strategy.as_ref());
        let rolling = strategy.filter(|it| it.r#type != ON_DELETE).and_then(|it| it.rolling_update.as_ref());
        count(rolling.and_then(|rolling| rolling.max_surge.as_ref()), 1) > 0
    }

    /// Whether a pod was made of the present template.
    pub fn is_updated(&self, pod: &Pod) -> bool {
        let labels = &pod.meta().labels;
        let generation = self.set.meta().annotations.get(GENERATION);
        labels.get(label::CONTROLLER_REVISION_HASH).is_some_and(|hash| hash == self.hash)
            || (generation.is_some() && labels.get(label::POD_TEMPLATE_GENERATION) == generation)
    }

    pub fn is_available(&self, pod: &Pod) -> bool {
        is_available(pod, self.min_ready_seconds(), self.now)
    }

    pub fn min_ready_seconds(&self) -> i32 {
        self.set.spec.as_ref().map_or(0, |spec| spec.min_ready_seconds)
    }
}

/// A number of pods, or their share of all; none where there is no value.
fn count(value: Option<&IntOrString>, total: i32) -> usize {
    let count = value.and_then(|value| scaled_value(value, total, Rounding::Up));
    usize::try_from(count.unwrap_or(0)).unwrap_or(0)
}
