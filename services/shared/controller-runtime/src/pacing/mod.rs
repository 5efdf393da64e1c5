//! [`Pacer`]: large plans create and delete pods only as fast as the scheduler and the nodes handle them
//! (docs/design/0123). It delays writes, and never changes or drops one.

mod turns;
mod window;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use api_client::{Builder, Selection};
use objects::{
    condition,
    pod::{is_live, is_terminal, spec, status},
};
use parking_lot::Mutex;
use proto::k8s::core::v1::Pod;
use tokio::{
    sync::{Mutex as FairMutex, Notify},
    time::{Instant, timeout_at},
};

use crate::{Action, Key};
use turns::{Turn, Turns};
use window::Window;

/// A plan that creates and deletes at most this many pods never waits.
const UNPACED_MAX: usize = 16;
/// A pod is tracked beyond its slot's timeout, because its startup time lengthens later timeouts.
const TRACKED_FOR: Duration = Duration::from_secs(30);

/// The window that the workload controllers of one manager share.
#[derive(Default)]
pub(crate) struct Pacer {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    window: Window,
    pods: HashMap<Key, TrackedPod>,
    turns: Turns,
    /// The plans that wait for slots. Only the first may take any.
    waiting: BTreeMap<Turn, Arc<Notify>>,
}

impl State {
    fn wake_first(&self) {
        if let Some(first) = self.waiting.values().next() {
            first.notify_one();
        }
    }
}

/// A plan's entry in [`State::waiting`], which is removed on drop.
struct Waiting<'a>(&'a Pacer, Turn);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.waiting.remove(&self.1);
        state.wake_first();
    }
}

struct TrackedPod {
    slot: u64,
    since: Instant,
    until: Milestone,
}

/// The change of a pod that releases its slot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Milestone {
    /// Its node has reported a status, which does not wait for images, volumes or probes.
    Started,
    Terminated,
}

/// The slots of one large plan.
pub(crate) struct PacedPlan {
    pacer: Arc<Pacer>,
    turn: Turn,
    slots: FairMutex<PlanSlots>,
}

struct PlanSlots {
    spare: Vec<Slot>,
    /// The number of actions that have not received a slot.
    needed: usize,
}

/// Permission to create or delete one pod. Dropping it returns it.
pub(crate) struct Slot {
    pacer: Arc<Pacer>,
    number: u64,
}

impl Pacer {
    pub(crate) fn watch_pods(self: Arc<Self>, builder: Builder) -> Builder {
        builder.watch::<Pod>(Selection::default()).on::<Pod>(move |_, before, after| {
            if let Some(pod) = after.or(before) {
                self.observe(pod, after.is_none());
            }
        })
    }

    /// Returns `None` for a plan that is too small to wait, or whose pods are gated or for another scheduler.
    pub(crate) fn pace(self: &Arc<Self>, actions: &[Action]) -> Option<PacedPlan> {
        let is_paced = match actions.iter().filter(|action| needs_slot(action)).nth(UNPACED_MAX)? {
            // The pods of a plan have one template.
            Action::Create(write) => write.object.decode_as::<Pod>().is_ok_and(|pod| can_start(&pod)),
            _ => true,
        };
        is_paced.then(|| {
            let needed = actions.iter().filter(|action| needs_slot(action)).count();
            let (turn, slots) = (self.state.lock().turns.add(needed), PlanSlots { spare: Vec::new(), needed });
            PacedPlan { pacer: self.clone(), turn, slots: FairMutex::new(slots) }
        })
    }

    async fn take_batch(self: &Arc<Self>, turn: Turn) -> Vec<Slot> {
        let (woken, _waiting) = (Arc::new(Notify::new()), Waiting(self, turn));
        self.state.lock().waiting.insert(turn, woken.clone());
        loop {
            let taken = {
                let State { window, turns, waiting, .. } = &mut *self.state.lock();
                let is_first = waiting.keys().next() == Some(&turn);
                is_first.then(|| window.take_batch(Instant::now()).inspect(|_| turns.grant(window::BATCH)))
            };
            match taken {
                Some(Ok(numbers)) => return numbers.map(|number| Slot { pacer: self.clone(), number }).collect(),
                Some(Err(deadline)) => drop(timeout_at(deadline, woken.notified()).await),
                None => woken.notified().await,
            }
        }
    }

    fn observe(&self, pod: &Pod, is_removed: bool) {
        let mut state = self.state.lock();
        if state.pods.is_empty() {
            return;
        }
        let (key, now) = (Key::of(pod), Instant::now());
        let Some(&TrackedPod { slot, since, until }) = state.pods.get(&key) else { return };
        match until {
            _ if is_removed || is_terminal(pod) => {}
            Milestone::Started if !can_start(pod) => {}
            Milestone::Started if status(pod).start_time.is_some() => state.window.record_startup(now - since, now),
            Milestone::Started | Milestone::Terminated => return,
        }
        state.pods.remove(&key);
        state.window.release(slot, now);
        state.wake_first();
    }
}

impl PacedPlan {
    /// Waits for a slot, if the action needs one.
    pub(crate) async fn slot_for(&self, action: &Action) -> Option<Slot> {
        if !needs_slot(action) {
            return None;
        }
        let mut slots = self.slots.lock().await;
        if slots.spare.is_empty() {
            slots.spare = self.pacer.take_batch(self.turn).await;
        }
        slots.needed = slots.needed.saturating_sub(1);
        slots.spare.pop()
    }
}

impl Drop for PacedPlan {
    fn drop(&mut self) {
        if self.slots.get_mut().needed > 0 {
            self.pacer.state.lock().turns.abandon(self.turn);
        }
    }
}

impl Slot {
    /// Passes the slot to a pod, and restarts its timeout. If the pod is past the milestone already, the slot times out.
    pub(crate) fn hold(self, pod: Key, until: Milestone) {
        let mut state = self.pacer.state.lock();
        let (since, tracked) = (Instant::now(), state.pods.len());
        if tracked == state.pods.capacity() {
            state.pods.retain(|_, pod| since - pod.since < TRACKED_FOR);
            // Keeps these scans rare.
            let kept = state.pods.len();
            state.pods.reserve(kept);
        }
        let slot = state.window.take(since);
        state.pods.insert(pod, TrackedPod { slot, since, until });
        // Dropping `self` takes the lock.
        drop(state);
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.pacer.state.lock();
        state.window.cancel(self.number);
        state.wake_first();
    }
}

fn needs_slot(action: &Action) -> bool {
    matches!(action, Action::Create(_) | Action::Delete(_))
        && action.target().is_some_and(|target| target.group.is_empty() && target.resource == "pods")
}

/// Whether a pod depends only on the default scheduler and its node.
fn can_start(pod: &Pod) -> bool {
    let scheduled = condition::find(&status(pod).conditions, condition::POD_SCHEDULED);
    is_live(pod)
        && spec(pod).scheduling_gates.is_empty()
        && matches!(spec(pod).scheduler_name.as_str(), "" | "default-scheduler")
        && scheduled.is_none_or(|scheduled| scheduled.status != condition::FALSE)
}

#[cfg(test)]
mod tests;
