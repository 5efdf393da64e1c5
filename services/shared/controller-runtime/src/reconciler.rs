//! The controller loop: takes a key from the work queue, observes, plans, executes, and waits until the caches show the
//! writes.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use api_client::{
    Client, Error, Reflector,
    panics::{self, Panic},
    unreadable::qualified,
};
use jiff::Timestamp;
use parking_lot::Mutex;
use process_runtime::{
    clock::{self, Clock},
    shutdown::Shutdown,
};
use tokio::sync::Notify;
use tracing::{Instrument, Span, debug, error_span, warn};

use crate::{
    Executor, Key, Queue,
    any_controller::{AnyController, Planned},
    controller::Explanation,
    own_writes::OwnWrites,
    pacing::Pacer,
};

/// One controller with its work queue.
pub(crate) struct Reconciler {
    controller: Arc<dyn AnyController>,
    pub(crate) queue: Queue<Key>,
    caches: Reflector,
    executor: Executor,
    clock: Arc<dyn Clock>,
    shutdown: Shutdown,
    /// The error of each key whose last attempt failed.
    failures: Mutex<HashMap<Key, String>>,
    own_writes: OwnWrites,
    /// The controller is paused while one of these resources cannot be read.
    needed: BTreeSet<(String, String)>,
    pacer: Option<Arc<Pacer>>,
}

impl Reconciler {
    pub(crate) fn new(
        controller: Arc<dyn AnyController>,
        queue: Queue<Key>,
        client: Client,
        caches: Reflector,
        executor: Executor,
        clock: Arc<dyn Clock>,
        shutdown: Shutdown,
    ) -> Self {
        let (failures, own_writes) = (Mutex::default(), OwnWrites::new(client, caches.clone()));
        Self {
            controller,
            queue,
            caches,
            executor,
            clock,
            shutdown,
            failures,
            own_writes,
            needed: BTreeSet::new(),
            pacer: None,
        }
    }

    pub(crate) fn needing(self, needed: BTreeSet<(String, String)>) -> Self {
        Self { needed, ..self }
    }

    pub(crate) fn paced_by(self, pacer: Option<Arc<Pacer>>) -> Self {
        Self { pacer, ..self }
    }

    /// Waits until the controller's caches are complete and up to date. Returns false at shutdown.
    pub(crate) async fn wait_for_caches(&self) -> bool {
        tokio::select! {
            biased;
            () = self.shutdown.triggered() => false,
            () = self.caches.readable(&self.needed) => true,
        }
    }

    pub(crate) fn tenant(&self, key: &Key) -> String {
        panics::contain(self.controller.name(), key, || self.controller.tenant(&self.caches, key)).unwrap_or_default()
    }

    /// Fails with the name of an unreadable resource: an object that its cache lacks may exist.
    fn plan(&self, key: &Key, now: Timestamp) -> Result<Option<Planned>, String> {
        let guard = self.caches.read_lock();
        if let Some((group, plural)) = self.caches.unreadable().intersection(&self.needed).next() {
            return Err(qualified(group, plural));
        }
        Ok(self.controller.plan(&self.caches, guard, key, now))
    }

    /// Reconciles a key that was taken from the queue, and returns its cooldown. Notifies `pacing` if its plan is paced.
    pub(crate) async fn process(&self, key: &Key, pacing: &Notify) -> Duration {
        let (name, mut cooldown) = (self.controller.name(), Duration::ZERO);
        let reconcile = self.reconcile(key, pacing, &mut cooldown).instrument(span(name, key));
        if let Err(panic) = panics::contain_async(name, key, reconcile).await {
            self.panicked(key, &panic);
        }
        cooldown
    }

    async fn reconcile(&self, key: &Key, pacing: &Notify, cooldown: &mut Duration) {
        if !self.wait_until_visible(key).await {
            debug!("the caches are lagging behind this controller's writes; waiting");
            return self.queue.add(key.clone());
        }
        tokio::select! {
            biased;
            () = self.controller.fetch(&self.caches, key, self.clock.now()) => {}
            () = self.shutdown.triggered() => return,
        }
        let (now, looked_at) = (self.clock.now(), Instant::now());
        let Ok(planned) = self.plan(key, now) else { return self.queue.add(key.clone()) };
        let Some((snapshot, actions)) = planned.filter(|(_, actions)| !actions.is_empty()) else {
            return self.succeeded(key);
        };
        let collection = self.own_writes.watched_collection(&actions);
        let paced = self.pacer.as_ref().and_then(|pacer| pacer.pace(&actions));
        if paced.is_some() {
            pacing.notify_one();
        }
        let outcome = self.executor.execute_paced(actions, paced).await;
        if let Some(collection) = collection {
            self.own_writes.record(key, collection, &outcome);
        }
        let result = outcome.error.as_ref().map_or(Ok(()), Err);
        let reported = panics::contain(self.controller.name(), key, || self.controller.executed(key, snapshot, result));
        if let Some(time) = outcome.wake_at {
            // Counted from when the plan was made: the clock may have been set since.
            let wait = Duration::try_from(time.duration_since(now)).unwrap_or_default();
            let wait = wait.saturating_sub(looked_at.elapsed());
            // A failed key is retried after its backoff, not at once.
            if (outcome.error.is_none() && reported.is_ok()) || !wait.is_zero() {
                self.queue.add_after(key.clone(), wait);
            }
            if clock::was_advanced_since(now) {
                self.queue.add(key.clone());
            }
        }
        *cooldown = match (reported, outcome.error) {
            (Err(panic), _) => return self.panicked(key, &panic),
            (_, Some(error)) => return self.failed(key, &error),
            _ if outcome.written.is_empty() => Duration::ZERO,
            (Ok(cooldown), None) => cooldown,
        };
        self.succeeded(key);
        if !self.wait_until_visible(key).await {
            self.queue.add(key.clone());
        }
    }

    async fn wait_until_visible(&self, key: &Key) -> bool {
        tokio::select! {
            biased;
            is_visible = self.own_writes.wait_until_visible(key) => is_visible,
            // The executor sends nothing any more.
            () = self.shutdown.triggered() => true,
        }
    }

    fn succeeded(&self, key: &Key) {
        self.queue.forget(key);
        self.failures.lock().remove(key);
    }

    fn panicked(&self, key: &Key, panic: &Panic) {
        self.failures.lock().insert(key.clone(), panic.to_string());
        self.queue.retry(key.clone());
    }

    fn failed(&self, key: &Key, error: &Error) {
        if error.is_conflict() || error.is_outage() || error.is_namespace_terminating() {
            debug!(%error, "reconcile failed; retrying");
        } else {
            warn!(%error, "reconcile failed; retrying with backoff");
        }
        self.failures.lock().insert(key.clone(), error.to_string());
        self.queue.retry(key.clone());
    }

    /// A dry run: plans are pure.
    pub(crate) fn explain(&self, key: &Key) -> Explanation {
        let mut error = self.failures.lock().get(key).cloned().unwrap_or_default();
        let planned = panics::contain(self.controller.name(), key, || {
            let (snapshot, actions) = self.plan(key, self.clock.now()).unwrap_or_else(|resource| {
                error = format!("the controller is paused because it cannot read {resource}; run `stay doctor`");
                None
            })?;
            Some((format!("{snapshot:#?}"), actions.iter().map(ToString::to_string).collect::<Vec<_>>()))
        });
        let next_wake = self.queue.due_in(key).and_then(|wait| self.clock.now().checked_add(wait).ok());
        match planned.map(Option::unwrap_or_default) {
            Ok((snapshot, plan)) => Explanation { snapshot, plan, next_wake, error },
            Err(panic) => Explanation { next_wake, error: panic.to_string(), ..Explanation::default() },
        }
    }
}

/// The span of one reconcile. Its level is `error`, so that a log line of any level names it.
fn span(controller: &str, key: &Key) -> Span {
    error_span!("reconcile", %controller, %key)
}
