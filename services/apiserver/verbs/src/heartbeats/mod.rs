//! Deferred heartbeats: with one API server and one node, renewals of the components' Leases and unchanged reports of the
//! node's status stay in memory until somebody could notice (design 0031).
//!
//! A deferred heartbeat is answered with the stored resourceVersion, so no revision exists that a crash could lose. Nothing
//! that a user writes is ever deferred.

mod classify;

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use apiserver_auth::attributes::Attributes;
use apiserver_kinds::AnyObject;
use apiserver_request::status_error::Result;
use apiserver_storage::{Objects, Write};
use futures::future::try_join_all;
use parking_lot::Mutex;
use proto::k8s::{coordination::v1::Lease, meta::v1::MicroTime};
use tokio::time::Instant;
use tracing::debug;

pub(crate) use self::classify::Carrier;

/// Heartbeats are stored for this long after they were observed. It exceeds a leader's longest renew deadline, so a candidate
/// never waits on a version that a live leader has renewed only in memory.
const OBSERVED_FOR: Duration = Duration::from_secs(15);
/// Longest wait of a request for deferred heartbeats to be stored. Reads must work with a disk that is full or hangs.
const FLUSH_WAIT_MAX: Duration = Duration::from_secs(3);

/// The deferred heartbeats of one API server. It defers none until [`Heartbeats::defer_while`] is called.
#[derive(Default)]
pub struct Heartbeats {
    is_only_server: Mutex<Option<Condition>>,
    leases: Deferred,
    nodes: Deferred,
}

type Condition = Box<dyn Fn() -> bool + Send + Sync>;

/// Heartbeats are stored for as long as a watch holds this.
pub(crate) type WatchGuard = Arc<()>;

/// The heartbeats of one kind.
#[derive(Default)]
struct Deferred {
    state: Mutex<State>,
    watches: WatchGuard,
    /// Held while heartbeats are stored, so that many readers cause one write.
    flushing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    /// The newest heartbeat by key.
    writes: BTreeMap<String, Write>,
    observed_at: Option<Instant>,
    /// The node that sent the last update.
    node: String,
    /// The last deferred renewal of a node's Lease: the node, `renewTime`, and when it arrived.
    renewal: Option<(String, MicroTime, Instant)>,
}

impl fmt::Debug for Heartbeats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Heartbeats").finish_non_exhaustive()
    }
}

impl Heartbeats {
    /// Defers heartbeats while `is_only_server` says that nothing else can read the store.
    ///
    /// Scheduler and controllers must stand for election in this process, and the node controller must ask
    /// [`Heartbeats::node_renewal`].
    pub fn defer_while(&self, is_only_server: impl Fn() -> bool + Send + Sync + 'static) {
        *self.is_only_server.lock() = Some(Box::new(is_only_server));
    }

    /// The `renewTime` of the last deferred renewal of a node's Lease, and when it arrived. It may be stored by now.
    pub fn node_renewal(&self, node: &str) -> Option<(MicroTime, std::time::Instant)> {
        let state = self.leases.state.lock();
        let (name, renew_time, arrived_at) = state.renewal.as_ref()?;
        (name == node).then_some((*renew_time, arrived_at.into_std()))
    }

    /// Keeps `write` in memory if it is a heartbeat that nobody observes. After `false` the caller commits it.
    ///
    /// # Errors
    /// The store's, if deferred heartbeats have to be stored first.
    pub(crate) async fn defer(
        &self,
        objects: &Objects,
        user: &str,
        (new, old): (&dyn AnyObject, &dyn AnyObject),
        write: &Write,
    ) -> Result<bool> {
        if classify::is_takeover(new, old) {
            // It conflicts with a renewal that the candidate has not seen.
            return self.leases.flush(objects).await.map(|()| false);
        }
        let Some(update) = classify::own_update(user, old) else { return Ok(false) };
        let deferred = self.of(update.carrier);
        if update.node.is_some_and(|node| deferred.follows_another_node(node)) {
            // To choose between nodes, the scheduler needs the usage on their Leases.
            return deferred.flush(objects).await.map(|()| false);
        }
        if deferred.is_observed(&deferred.state.lock()) || !classify::is_heartbeat(new, old) {
            return Ok(false);
        }
        let is_only_server = self.is_only_server.lock().as_ref().is_some_and(|holds| holds());
        let mut state = deferred.state.lock();
        if !is_only_server {
            state.observed_at = Some(Instant::now());
        }
        // Again, under the lock that a flush takes.
        if deferred.is_observed(&state) {
            return Ok(false);
        }
        state.writes.insert(write.key.clone(), write.clone());
        let renew_time = new.as_kind::<Lease>().and_then(|lease| lease.spec.as_ref()?.renew_time);
        if let Some((node, renew_time)) = update.node.zip(renew_time) {
            state.renewal = Some((node.to_owned(), renew_time, Instant::now()));
        }
        Ok(true)
    }

    /// Stores the heartbeats that an authorized request could notice.
    pub(crate) async fn before_request(&self, objects: &Objects, user: &str, request: &Attributes<'_>) {
        if let Some(carrier) = classify::observed_by(user, request) {
            // Boxed, or every request would carry its size.
            Box::pin(self.before_read(objects, carrier)).await;
        }
    }

    /// Stores the heartbeats of a kind. If that fails, the reader sees older times.
    pub(crate) async fn before_read(&self, objects: &Objects, carrier: Carrier) {
        let flushed = tokio::time::timeout(FLUSH_WAIT_MAX, self.of(carrier).flush(objects)).await;
        if !matches!(flushed, Ok(Ok(()))) {
            debug!(?carrier, ?flushed, "cannot store deferred heartbeats");
        }
    }

    /// For a watch that has passed [`Heartbeats::before_request`].
    pub(crate) fn watch_guard(&self, user: &str, request: &Attributes<'_>) -> Option<WatchGuard> {
        classify::observed_by(user, request).map(|carrier| self.of(carrier).watches.clone())
    }

    fn of(&self, carrier: Carrier) -> &Deferred {
        match carrier {
            Carrier::Leases => &self.leases,
            Carrier::Nodes => &self.nodes,
        }
    }
}

impl Deferred {
    fn is_observed(&self, state: &State) -> bool {
        Arc::strong_count(&self.watches) > 1 || state.observed_at.is_some_and(|at| at.elapsed() < OBSERVED_FOR)
    }

    /// Records that `node` sends an update. Returns whether the one before came from another node.
    fn follows_another_node(&self, node: &str) -> bool {
        let before = std::mem::replace(&mut self.state.lock().node, node.to_owned());
        !before.is_empty() && before != node
    }

    /// Stores the deferred heartbeats, and defers none for [`OBSERVED_FOR`]. After a failure or cancellation they remain.
    async fn flush(&self, objects: &Objects) -> Result<()> {
        let _flushing = self.flushing.lock().await;
        let writes: Vec<Write> = {
            let mut state = self.state.lock();
            state.observed_at = Some(Instant::now());
            state.writes.values().cloned().collect()
        };
        // A conflict means that a later write has replaced the heartbeat.
        let commits: Vec<_> = writes.iter().map(|write| objects.commit(write)).collect();
        try_join_all(commits).await?;
        self.state.lock().writes.clear();
        Ok(())
    }
}
