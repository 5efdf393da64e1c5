//! The pods of a DaemonSet on each node: which are missing, which are too many, and which a rolling update replaces.
//! Pure.

use std::collections::HashMap;

use api_client::events::{NORMAL, WARNING};
use controller_runtime::Action;
use jiff::Timestamp;
use objects::{
    daemon_placement::Fit,
    label,
    meta::is_deleting,
    pod::{is_ready, phase},
};
use proto::{
    Kind,
    k8s::{apps::v1::DaemonSet, core::v1::Pod},
};

use super::update::{Allowance, Progress, Step, allows_surge};
use crate::availability::{is_available, next_available};

pub const GENERATION: &str = "deprecated.daemonset.template.generation";

/// A node, and the pods that were made for it.
#[derive(Debug)]
pub struct NodePods<'a> {
    pub node: &'a str,
    pub fit: Fit,
    /// The oldest first; pods that have ended and are being deleted are left out.
    pub pods: Vec<&'a Pod>,
}

/// The pods of a DaemonSet on some of its nodes.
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
    /// Events about them.
    pub events: Vec<Action>,
}

impl Changes<'_> {
    pub fn is_empty(&self) -> bool {
        self.created.is_empty() && self.deleted.is_empty()
    }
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
                phase::FAILED if self.retry_at(pod).is_some() => has_failed = true,
                phase::FAILED => self.replace_failed(pod, site.node, changes),
                phase::SUCCEEDED => {
                    let name = objects::meta::key(pod.meta());
                    let message =
                        format!("Found succeeded daemon pod {name} on node {}, will try to delete it", site.node);
                    changes.events.push(Action::event(self.set, NORMAL, "SucceededDaemonPod", message));
                    changes.deleted.push(pod);
                }
                _ => running.push(pod),
            }
        }
        if !allows_surge(self.set) {
            changes.deleted.extend(running.into_iter().skip(1));
            return;
        }
        // A failed pod keeps its place until it may be replaced: the next one would fail as well.
        if running.is_empty() && !has_failed && site.fit == Fit::Runs {
            changes.created.push(site.node);
        }
        let (new, mut old): (Vec<&Pod>, Vec<&Pod>) = running.into_iter().partition(|pod| self.is_updated(pod));
        // The pod that serves may not be the oldest, for example after the clock was set back.
        old.sort_by_key(|pod| !is_ready(pod));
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
        changes.events.push(Action::event(self.set, WARNING, "FailedDaemonPod", message));
        changes.deleted.push(pod);
    }

    /// The next step from pods of earlier templates to those of the present one.
    pub fn replace_outdated(&self, allowance: Allowance) -> Changes<'a> {
        let mut changes = Changes::default();
        for step in Step::ALL {
            let due = self
                .nodes
                .iter()
                .filter(|site| allowance.step(self.progress(site), site.fit == Fit::Runs) == Some(step));
            for site in due.take(allowance.limit(step)) {
                match step {
                    Step::CreateNew | Step::Surge => changes.created.push(site.node),
                    Step::DeleteOld | Step::Disrupt | Step::DeleteMisplaced => {
                        changes.deleted.extend(self.new_and_old(site).and_then(|(_, old)| old));
                    }
                }
            }
        }
        changes
    }

    pub fn progress(&self, site: &NodePods<'a>) -> Progress {
        match self.new_and_old(site) {
            None => Progress::Crowded,
            Some((None, None)) => Progress::Empty,
            Some((None, Some(old))) => Progress::Old { is_available: self.is_available(old) },
            Some((Some(new), None)) => Progress::New { is_available: self.is_available(new) },
            Some((Some(new), Some(old))) => {
                Progress::Both { is_old_available: self.is_available(old), is_new_available: self.is_available(new) }
            }
        }
    }

    /// When the next pod becomes available, or the backoff of a failed pod ends.
    pub fn next_deadline(&self) -> Option<Timestamp> {
        let pods = self.nodes.iter().flat_map(|site| site.pods.iter().copied());
        let available_at = next_available(pods.clone(), self.min_ready_seconds(), self.now);
        pods.filter_map(|pod| self.retry_at(pod)).chain(available_at).min()
    }

    /// A node's pod of the present template and its other one; `None` where it has several of either.
    fn new_and_old(&self, site: &NodePods<'a>) -> Option<(Option<&'a Pod>, Option<&'a Pod>)> {
        let staying = site.pods.iter().copied().filter(|pod| !is_deleting(pod.meta()));
        let (new, old): (Vec<&Pod>, Vec<&Pod>) = staying.partition(|pod| self.is_updated(pod));
        (new.len() <= 1 && old.len() <= 1).then(|| (new.first().copied(), old.first().copied()))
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

    fn min_ready_seconds(&self) -> i32 {
        self.set.spec.as_ref().map_or(0, |spec| spec.min_ready_seconds)
    }
}
