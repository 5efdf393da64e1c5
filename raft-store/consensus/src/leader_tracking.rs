//! Leader tracking: who the leader is, as far as this member has recent evidence.
//!
//! openraft reports the last known leader until a new one is elected, even if that one is down or has lost its quorum.
//! Clients should see "no leader" then.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use openraft::{Instant as _, Raft, async_runtime::watch::WatchReceiver};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::{TypeConfig, apply::StateMachine};

/// How often the time since the last contact is checked while there is no leader.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// When the leader last contacted this member.
#[derive(Clone, Debug)]
pub struct LeaderContact {
    begun: Instant,
    millis: Arc<AtomicU64>,
}

impl LeaderContact {
    pub fn new() -> LeaderContact {
        LeaderContact { begun: Instant::now(), millis: Arc::default() }
    }

    /// Records that the leader has just contacted this member.
    pub fn record(&self) {
        self.millis.fetch_max(self.begun.elapsed().as_millis() as u64, Ordering::Relaxed);
    }

    fn silence(&self) -> Duration {
        self.begun.elapsed().saturating_sub(Duration::from_millis(self.millis.load(Ordering::Relaxed)))
    }
}

/// What this member publishes about its group.
pub struct LeaderStatus {
    /// The current leader, if there is one.
    pub leader: watch::Sender<Option<u64>>,
    /// Whether this member is a learner that stays one until it is promoted.
    pub is_learner: Arc<AtomicBool>,
    pub term: Arc<AtomicU64>,
    /// While this member leads a cluster without other members: the term and the index of that membership.
    pub alone: watch::Sender<Option<(u64, u64)>>,
    /// Set once consensus has stopped.
    pub ended: watch::Sender<Option<StopReason>>,
}

/// Why consensus stopped; none after a regular shutdown.
pub type StopReason = Option<String>;

/// Publishes the leader until consensus stops. A leader without contact for `timeout_after`, or without a quorum, does
/// not count.
///
/// openraft publishes metrics with each entry. This task wakes only when the leader changes, and when its last contact
/// would expire. For a single member, all timers are stopped, so that an idle store uses no CPU.
pub async fn track(
    raft: Raft<TypeConfig, StateMachine>,
    leader_contact: LeaderContact,
    timeout_after: Duration,
    status: LeaderStatus,
) {
    let (mut changes, metrics) = (raft.server_metrics(), raft.metrics());
    let mut named = None;
    let mut since = Instant::now();
    let (mut alone, mut pause) = (None, CHECK_INTERVAL);
    loop {
        let is_over = match alone {
            Some(_) => changes.changed().await.is_err(),
            None => matches!(timeout(pause, changes.changed()).await, Ok(Err(_))),
        };
        // These are published before `metrics`, which may therefore lack the change that woke this task.
        let announced = {
            let server = changes.borrow_watched();
            (server.state, server.vote, server.current_leader, *server.membership_config.log_id())
        };
        if is_over || metrics.borrow_watched().running_state.is_err() {
            status.leader.send_replace(None);
            status.alone.send_replace(None);
            let failed = metrics.borrow_watched().running_state.as_ref().err().map(ToString::to_string);
            status.ended.send_replace(Some(failed));
            return;
        }
        let found = {
            let now = metrics.borrow_watched();
            if now.current_leader != named {
                (named, since) = (now.current_leader, Instant::now());
            }
            let members = now.membership_config.membership();
            let is_single_member = named == Some(now.id) && members.nodes().map(|(id, _)| *id).eq([now.id]);
            // Setting it wakes openraft's core, even if the value is unchanged.
            if raft.runtime_config().is_tick_enabled() == is_single_member {
                raft.runtime_config().tick(!is_single_member);
            }
            let membership_id = *now.membership_config.log_id();
            let is_current = announced == (now.state, now.vote, now.current_leader, membership_id);
            alone = (is_single_member && is_current && now.state.is_leader())
                .then(|| (now.current_term, membership_id.map_or(0, |id| id.index())));
            let learns = members.get_node(&now.id).is_some_and(|own| !own.votes_once_ready)
                && members.voter_ids().all(|id| id != now.id);
            status.is_learner.store(learns, Ordering::Relaxed);
            status.term.fetch_max(now.current_term, Ordering::Relaxed);
            let leads_alone = members.voter_ids().eq([now.id]);
            let silence = if named == Some(now.id) {
                now.last_quorum_acked.map_or(Duration::MAX, |acked| acked.elapsed())
            } else {
                leader_contact.silence()
            };
            let left = timeout_after.saturating_sub(silence.min(since.elapsed()));
            pause = if is_current && named.is_some() && !left.is_zero() { left } else { CHECK_INTERVAL };
            named.filter(|_| leads_alone || !left.is_zero())
        };
        status.leader.send_if_modified(|known| std::mem::replace(known, found) != found);
        status.alone.send_if_modified(|known| std::mem::replace(known, alone) != alone);
    }
}
