//! Takes the steps of the running operation. Every master runs a driver; the record decides which one acts.

use std::{convert::Infallible, time::Duration};

use apiserver_storage::Store;
use serde_json::Value;
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};
use tonic::Status;
use tracing::{debug, warn};

use crate::{
    engine::{Engine, Error},
    operation::Cluster,
    store_records::Changes,
    view::{Record, View},
};

/// The pause between two observations grows with the time that a step has taken.
const POLL_MIN: Duration = Duration::from_millis(100);
const POLL_MAX: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Holds only a timer, so a crash or a new leader merely restarts the current timeout.
#[derive(Default)]
pub struct Driver {
    /// The operation's start time, step and state, and the uptime at which they were first seen.
    progress: Option<((i64, String, Value), Duration)>,
}

impl Driver {
    /// Makes one decision. Returns the time until the next one, or `None` if no operation is running.
    ///
    /// # Errors
    /// Returns an error if the decision was not carried out. The next call decides again.
    pub async fn tick<C: Cluster + ?Sized>(
        &mut self,
        engine: &Engine<C>,
        uptime: Duration,
    ) -> Result<Option<Duration>, Error> {
        let (last, view) = (self.progress.take(), engine.view().await?);
        let Some((operation, step)) = engine.running(&view) else {
            // Any master may close the record: the leader may run version 0.3.
            if view.record.is_running {
                let closed = Record { is_running: false, waiting_for: Vec::new(), ..view.record.clone() };
                engine.store(&view, closed, Vec::new()).await?;
            }
            return Ok(None);
        };
        let Record { driver, started, state, .. } = view.record_of(operation.name()).cloned().unwrap_or_default();
        if !driver.map_or(view.members.is_leader, |id| id == view.members.own_id) {
            return Ok(Some(2 * RETRY_DELAY));
        }
        let reached = (started, step, state);
        let since = last.filter(|(last, _)| *last == reached).map_or(uptime, |(_, since)| since);
        self.progress = Some((reached, since));
        let waited = uptime.saturating_sub(since);
        let next = operation.next(&engine.cluster, &view, waited).await;
        engine.apply(&view, operation, next).await?;
        // Reports in the store wake the driver, so they need no fast polling.
        let poll_min = if operation.keys().is_some() { RETRY_DELAY } else { POLL_MIN };
        Ok(Some((waited / 8).clamp(poll_min, POLL_MAX)))
    }
}

impl<C: Cluster + ?Sized> Engine<C> {
    /// Drives operations, and passes each new view to `publish`, or `None` while this master may be behind. While no
    /// operation is running, it only watches.
    pub async fn run(&self, store: &dyn Store, publish: &(dyn Fn(Option<&View>) + Sync)) -> Infallible {
        let changed = Notify::new();
        let watching = async {
            loop {
                let Err(status) = self.watch(store, publish, &changed).await;
                debug!(%status, "cannot watch operations");
                publish(None);
                sleep(RETRY_DELAY).await;
            }
        };
        tokio::select! {
            never = watching => never,
            never = self.drive(&changed) => never,
        }
    }

    async fn watch(
        &self,
        store: &dyn Store,
        publish: &(dyn Fn(Option<&View>) + Sync),
        changed: &Notify,
    ) -> Result<Infallible, Status> {
        let mut changes = Changes::below(store, &self.prefixes()).await?;
        loop {
            publish(Some(&self.view().await?));
            changed.notify_one();
            changes.changed().await?;
        }
    }

    async fn drive(&self, changed: &Notify) -> Infallible {
        let (mut driver, began) = (Driver::default(), Instant::now());
        loop {
            let pause = driver.tick(self, began.elapsed()).await.unwrap_or_else(|error| {
                match error {
                    Error::Effect(_) => warn!(%error, "a step of the running operation failed; retrying"),
                    _ => debug!(%error, "cannot advance the running operation; retrying"),
                }
                Some(RETRY_DELAY)
            });
            let Some(pause) = pause else {
                changed.notified().await;
                continue;
            };
            // Reports or reasons that keep changing must not cause a busy loop.
            sleep(pause / 4).await;
            let _ = timeout(pause * 3 / 4, changed.notified()).await;
        }
    }
}
