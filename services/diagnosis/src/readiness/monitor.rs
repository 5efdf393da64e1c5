//! Decides, from successive snapshots, which pods to replace and when the wait is over. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use api_client::target;
use objects::{label::CONTROLLER_REVISION_HASH, pod, reason};
use proto::{
    Kind,
    forestay::api::v1::Change,
    k8s::{
        batch::v1::Job,
        core::v1::{ContainerStatus, Pod},
    },
};

use super::{
    outcome::{Outcome, Problem, Verdict},
    rollout::{self, Progress, Rollout, is},
};
use crate::{
    configuration, outdated,
    query::Query,
    remedies::template_owner,
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Steps, counted},
};

/// How long a controller has to replace a stuck pod by itself.
const STUCK_MIN: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Roll out new pods, because the running ones read another version of `source`.
    Restart {
        workload: ObjectRef,
        source: ObjectRef,
    },
    /// Delete an unready pod, so that its controller creates a new one.
    Replace {
        pod: ObjectRef,
        uid: String,
        reason: &'static str,
    },
    Report(String),
}

#[derive(Clone, Debug)]
pub struct Monitor {
    timeout: Duration,
    stable_for: Duration,
    workloads: BTreeMap<ObjectRef, Memory>,
}

/// What earlier observations showed of a workload. Times are since the wait began.
#[derive(Clone, Debug, Default)]
struct Memory {
    is_seen: bool,
    /// The progress deadline counts only if it is exceeded during the wait.
    has_progressed: bool,
    is_restarted: bool,
    /// The uids of pods that were in a crash loop at first, and so may not start again for five minutes.
    backing_off: BTreeSet<String>,
    /// By uid.
    stuck_since: BTreeMap<String, Duration>,
    /// Pod names. None is replaced twice.
    replaced: BTreeSet<String>,
    /// When each pod, by uid and restart count, was first seen in the ready workload.
    ready_since: BTreeMap<(String, i64), Duration>,
    /// When the workload last became ready.
    last_ready: Option<Duration>,
}

enum State {
    Gone,
    Finished,
    Running { since: Duration, unverified: Option<String> },
    Waiting(String),
    Failed(String),
    Unreadable,
}

/// One observation of a workload.
struct Observation<'a> {
    snapshot: &'a Snapshot,
    changes: &'a [Change],
    elapsed: Duration,
    workload: &'a ObjectRef,
    rollout: Rollout,
    /// Those that are neither terminating nor finished.
    pods: Vec<&'a Pod>,
}

impl Monitor {
    pub fn new(workloads: impl IntoIterator<Item = ObjectRef>, timeout: Duration, stable_for: Duration) -> Self {
        Self { timeout, stable_for, workloads: workloads.into_iter().map(|one| (one, Memory::default())).collect() }
    }

    /// Returns what to do now, and the outcome once it is known. Workloads that are ready at the timeout may still finish
    /// their `stable_for`.
    pub fn observe(
        &mut self,
        snapshot: &Snapshot,
        changes: &[Change],
        elapsed: Duration,
    ) -> (Vec<Action>, Option<Outcome>) {
        let (mut actions, mut workloads, mut is_settled) = (Vec::new(), Vec::new(), true);
        let (mut failed, mut unverified, is_late) = (Vec::new(), Vec::new(), elapsed >= self.timeout);
        for (workload, memory) in &mut self.workloads {
            let rollout = rollout::of(snapshot, workload).unwrap_or_default();
            let state = pods_of(snapshot, workload).map_or(State::Unreadable, |pods| {
                memory.assess(&Observation { snapshot, changes, elapsed, workload, rollout, pods }, &mut actions)
            });
            if !matches!(state, State::Running { .. }) {
                memory.ready_since.clear();
            }
            let verb = if memory.last_ready.is_some() { "stay" } else { "become" };
            let not_ready = |why: &str| Problem::new(workload, format!("did not {verb} ready ({why})"));
            match state {
                State::Gone => continue,
                State::Finished => {}
                State::Running { since, .. }
                    if since > self.timeout && memory.last_ready.is_some_and(|at| at < since) =>
                {
                    failed.push(not_ready("its pods restarted"));
                }
                State::Running { since, unverified: why } => {
                    memory.last_ready = Some(since);
                    is_settled &= elapsed.saturating_sub(since) >= self.stable_for;
                    unverified.extend(why.map(|why| Problem::new(workload, why)));
                }
                State::Waiting(_) | State::Unreadable if !is_late => is_settled = false,
                State::Waiting(why) => failed.push(not_ready(&why)),
                State::Failed(why) => failed.push(Problem::new(workload, why)),
                State::Unreadable => {
                    let why = format!("could not be checked: cannot read {}", snapshot.unreadable().join(", "));
                    unverified.push(Problem::new(workload, why));
                }
            }
            workloads.push(workload.clone());
        }
        if !failed.is_empty() {
            return (Vec::new(), Some(Outcome { verdict: Verdict::NotReady, workloads, problems: failed }));
        }
        let verdict = if unverified.is_empty() { Verdict::Ready } else { Verdict::Unverified };
        (actions, is_settled.then_some(Outcome { verdict, workloads, problems: unverified }))
    }
}

impl Memory {
    fn assess(&mut self, seen: &Observation<'_>, actions: &mut Vec<Action>) -> State {
        let Observation { workload, rollout, pods, .. } = seen;
        let has_controller = !is::<Job>(workload) && !is::<Pod>(workload);
        let is_status_only = are_pods_forbidden(seen.snapshot, workload);
        let waiting = match &rollout.progress {
            Progress::Unknown => return State::Unreadable,
            Progress::Absent if self.is_seen && has_controller => return State::Failed("was deleted".to_owned()),
            Progress::Absent => return State::Gone,
            Progress::Finished => return State::Finished,
            Progress::Failed => return State::Failed("failed".to_owned()),
            Progress::Unobserved => return State::Waiting("its controller has not seen the change".to_owned()),
            Progress::Stalled if self.has_progressed => {
                return State::Failed("exceeded its progress deadline".to_owned());
            }
            Progress::Stalled => Some("it exceeded its progress deadline".to_owned()),
            Progress::Waiting(why) => Some(why.clone()),
            Progress::Complete if is_status_only => None,
            Progress::Complete => {
                let ready = i32::try_from(pods.iter().filter(|pod| pod::is_ready(pod)).count()).unwrap_or(i32::MAX);
                (ready < rollout.wanted).then(|| format!("{ready} of {} pods are ready", rollout.wanted))
            }
        };
        if !self.is_seen {
            self.backing_off =
                pods.iter().filter(|pod| is_backing_off(pod)).map(|pod| pod.meta().uid.clone()).collect();
        }
        if !self.is_seen && has_controller && rollout.wanted == 0 {
            actions.push(Action::Report(format!("{workload} is configured to run no pods.")));
        }
        self.is_seen = true;
        self.has_progressed |= rollout.progress != Progress::Stalled;
        if is_status_only && waiting.is_none() {
            let since = *self.ready_since.entry((String::new(), 0)).or_insert(seen.elapsed);
            return State::Running { since, unverified: None };
        }
        let Some(why) = waiting else { return self.assess_ready(seen, actions) };
        if has_controller {
            self.replace_stuck(seen, actions);
        }
        State::Waiting(why)
    }

    fn assess_ready(&mut self, seen: &Observation<'_>, actions: &mut Vec<Action>) -> State {
        let Observation { snapshot, changes, elapsed, workload, rollout, pods } = seen;
        let mut unverified = None;
        let outdated = pods.iter().find_map(|pod| Some((pod, outdated::of_pod(snapshot, pod, changes).pop()?.source)));
        if let Some((pod, source)) = outdated {
            // A restart would only turn this into an outage.
            if let Some(cause) = configuration::explain(snapshot, pod, &mut Steps::default()) {
                return State::Failed(format!("can no longer start pods. {}", cause.text.trim_end_matches('.')));
            }
            let uses = format!("is still using a different version of {source}");
            if rollout.is_automatic && !self.is_restarted {
                self.is_restarted = true;
                actions.push(Action::Restart { workload: ObjectRef::clone(workload), source });
                return State::Waiting(format!("it {uses}"));
            }
            let pod = ObjectRef::of(*pod);
            unverified = Some(format!("{uses} and could not be restarted automatically: recreate {pod}"));
        }
        if self.last_ready.is_none() && rollout.held_back > 0 {
            let pods = counted(rollout.held_back, "pod");
            actions.push(Action::Report(format!(
                "The update strategy of {workload} keeps {pods} on an earlier template."
            )));
        }
        let run = |pod: &&Pod| {
            let run =
                (pod.meta().uid.clone(), statuses(pod).map(|status| i64::from(status.restart_count)).sum::<i64>());
            let since = self.ready_since.get(&run).copied().unwrap_or(*elapsed);
            (run, since)
        };
        self.ready_since = pods.iter().map(run).collect();
        self.ready_since.values().max().map_or(State::Finished, |since| State::Running { since: *since, unverified })
    }

    fn replace_stuck(&mut self, seen: &Observation<'_>, actions: &mut Vec<Action>) {
        let earlier = std::mem::take(&mut self.stuck_since);
        for pod in seen.pods.iter().filter(|pod| !pod::is_ready(pod)) {
            let Some(reason) = self.why_stuck(seen, pod) else { continue };
            let (name, uid) = (pod.meta().name.clone(), pod.meta().uid.clone());
            let since = earlier.get(&uid).copied().unwrap_or(seen.elapsed);
            self.stuck_since.insert(uid.clone(), since);
            if seen.elapsed.saturating_sub(since) >= STUCK_MIN && self.replaced.insert(name) {
                actions.push(Action::Replace { pod: ObjectRef::of(*pod), uid, reason });
            }
        }
    }

    fn why_stuck(&self, seen: &Observation<'_>, pod: &Pod) -> Option<&'static str> {
        let has_revision = |pod: &Pod, name: &String| pod.meta().labels.get(CONTROLLER_REVISION_HASH) == Some(name);
        // A StatefulSet waits for an unready pod forever, even after its template was corrected.
        if let Some((current, update)) = seen.rollout.revisions.as_ref().filter(|both| !has_revision(pod, &both.1)) {
            // The pod may be unready because the update is bad. Replacing it would then spread the update.
            let is_suspect = seen.pods.iter().any(|other| has_revision(other, update) && !pod::is_ready(other))
                || seen.has_terminating_pod();
            let first_unready = seen.pods.iter().find(|other| !pod::is_ready(other));
            let is_next = first_unready.is_some_and(|first| first.meta().uid == pod.meta().uid);
            let is_stuck = !has_revision(pod, current) || (seen.rollout.is_automatic && is_next && !is_suspect);
            return is_stuck.then_some("is stuck on a different revision");
        }
        if !seen.rollout.is_automatic {
            return None;
        }
        if !outdated::of_pod(seen.snapshot, pod, seen.changes).is_empty() {
            return Some("is not ready and has outdated configuration");
        }
        (self.backing_off.contains(&pod.meta().uid) && is_backing_off(pod)).then_some("was already in a crash loop")
    }
}

impl Observation<'_> {
    fn has_terminating_pod(&self) -> bool {
        let all = self.snapshot.list::<Pod>(&self.workload.namespace).unwrap_or_default();
        all.iter().any(|pod| pod::is_deleting(pod) && template_owner(pod) == *self.workload)
    }
}

/// Without permission to list pods, the workload's own status decides.
fn are_pods_forbidden(snapshot: &Snapshot, workload: &ObjectRef) -> bool {
    let pods = Query::Objects(target::<Pod>(&workload.namespace, ""));
    snapshot.forbidden().any(|query| *query == pods)
}

/// In the order of a StatefulSet's ordinals.
fn pods_of<'a>(snapshot: &'a Snapshot, workload: &ObjectRef) -> Option<Vec<&'a Pod>> {
    if are_pods_forbidden(snapshot, workload) {
        return Some(Vec::new());
    }
    let is_own = |pod: &Pod| *workload == if is::<Pod>(workload) { ObjectRef::of(pod) } else { template_owner(pod) };
    let all = snapshot.list::<Pod>(&workload.namespace)?.into_iter().map(|pod| &**pod);
    let mut pods: Vec<&Pod> = all.filter(|pod| pod::is_live(pod) && is_own(pod)).collect();
    pods.sort_by_key(|pod| pod.meta().name.len());
    Some(pods)
}

fn statuses(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    pod::status(pod).init_container_statuses.iter().chain(&pod::status(pod).container_statuses)
}

fn is_backing_off(pod: &Pod) -> bool {
    let mut waiting = statuses(pod).filter_map(|status| status.state.as_ref()?.waiting.as_ref());
    waiting.any(|waiting| waiting.reason == reason::CRASH_LOOP_BACK_OFF)
}
