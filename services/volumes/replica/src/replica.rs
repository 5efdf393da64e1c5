//! The task of one volume: read the record, observe, plan, act, and sleep until something changes.

use std::mem::{Discriminant, discriminant};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};
use tracing::{Instrument, info, info_span, warn};
use volume_protocol::node::{Action, Image, Machine, Observation, Plan, Timeouts};
use volume_protocol::{Record, Status};

use crate::error::Error;
use crate::executor::Executor;
use crate::handler::Handler;
use crate::host::Host;
use crate::kernel::Reading;

/// The first pause after a failure, and the only one while a failover may depend on the retry.
const RETRY: Duration = Duration::from_millis(500);
/// The kernel sends no events for the progress of a resync.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The handle of a volume's task. Dropping it ends the task, and leaves the device and its users running.
pub struct Replica {
    status: watch::Receiver<Status>,
    device: watch::Receiver<Option<PathBuf>>,
    wake: Arc<Notify>,
    task: AbortHandle,
}

struct Task<'a> {
    node: &'a str,
    executor: Executor<'a>,
    machine: Machine,
    timeouts: Timeouts,
    started: Instant,
    events: watch::Receiver<()>,
    wake: Arc<Notify>,
    status: watch::Sender<Status>,
    device: watch::Sender<Option<PathBuf>>,
    reading: Option<Reading>,
    failure: Option<Failure>,
}

/// The last plan that failed. Its own writes and events wake the task, and must not shorten the pause.
struct Failure {
    actions: Vec<Discriminant<Action>>,
    pause: Duration,
    at: Instant,
}

impl Replica {
    pub(crate) fn spawn(
        volume: String,
        node: String,
        host: Arc<dyn Host>,
        handler: Handler,
        timeouts: Timeouts,
        events: watch::Receiver<()>,
    ) -> Self {
        let (status, device) = (watch::Sender::default(), watch::Sender::default());
        let wake = Arc::new(Notify::new());
        let handles = (status.subscribe(), device.subscribe(), wake.clone());
        let span = info_span!("replica", %volume);
        let run = async move {
            let task = Task {
                node: &node,
                executor: Executor::new(&volume, &*host, &handler, timeouts),
                machine: Machine::new(&node, timeouts),
                timeouts,
                started: Instant::now(),
                events,
                wake,
                status,
                device,
                reading: None,
                failure: None,
            };
            task.run().await;
        };
        let (status, device, wake) = handles;
        Self { status, device, wake, task: tokio::spawn(run.instrument(span)).abort_handle() }
    }

    /// Must be called whenever the record may have changed: an idle task does not poll.
    pub fn wake(&self) {
        self.wake.notify_one();
    }

    pub fn status(&self) -> Status {
        self.status.borrow().clone()
    }

    pub fn watch(&self) -> watch::Receiver<Status> {
        self.status.clone()
    }

    /// The device, while new users may mount it.
    pub fn device(&self) -> Option<PathBuf> {
        self.device.has_changed().ok().and_then(|_| self.device.borrow().clone())
    }

    /// Waits for [`Replica::device`], without a deadline.
    pub async fn mountable(&self) -> Result<PathBuf, Error> {
        let mut changes = self.device.clone();
        loop {
            if let Some(device) = self.device() {
                return Ok(device);
            }
            changes.changed().await.map_err(|_| Error::Stopped)?;
        }
    }

    /// Ends the task and waits for that.
    pub async fn stop(&self) {
        self.task.abort();
        let mut changes = self.device.clone();
        while changes.changed().await.is_ok() {}
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Task<'_> {
    async fn run(mut self) {
        let mut error_pause = RETRY;
        loop {
            let pause = match self.step().await {
                Ok(pause) => {
                    error_pause = RETRY;
                    pause
                }
                Err(error) => {
                    self.publish(&Plan::default());
                    self.report(Some(&error));
                    error_pause = (error_pause * 2).min(self.timeouts.retry);
                    Some(error_pause)
                }
            };
            let _ = timeout(pause.unwrap_or(Duration::MAX), self.changed()).await;
        }
    }

    /// Returns the longest time to sleep, or an error if the volume cannot be observed.
    async fn step(&mut self) -> Result<Option<Duration>, Error> {
        if let Some(reading) = self.executor.read_kernel().await? {
            self.machine.observe(&reading.device, self.started.elapsed());
        }
        let answer = self.executor.read_record().await;
        let record = answer.as_ref().ok();
        self.reading = self.executor.read_kernel().await?;
        let observation = match (self.reading, record.filter(|record| record.copy_of(self.node).is_some())) {
            (Some(reading), _) => Observation::Up(reading.device),
            (None, Some(record)) => Observation::Down(self.executor.inspect_image(record).await?),
            (None, None) => Observation::Down(Image::Missing),
        };
        let plan = self.machine.plan(record, &observation, self.started.elapsed());
        self.publish(&plan);
        if !plan.actions.is_empty() {
            return Ok(Some(self.attempt(&plan.actions, record).await));
        }
        self.failure = None;
        self.report(answer.as_ref().err());
        if record.is_none() {
            return Ok(Some(RETRY));
        }
        let progressing = self.reading.is_some_and(|reading| reading.resync_percent.is_some());
        Ok(plan.recheck.or(progressing.then_some(PROGRESS_INTERVAL)))
    }

    /// Returns the time until the next attempt.
    async fn attempt(&mut self, actions: &[Action], record: Option<&Record>) -> Duration {
        let kinds: Vec<_> = actions.iter().map(discriminant).collect();
        self.failure.take_if(|failure| failure.actions != kinds);
        if let Some(rest) = self.failure.as_ref().and_then(|failure| failure.pause.checked_sub(failure.at.elapsed())) {
            return rest;
        }
        let longer = self.failure.take().map_or(RETRY, |failure| (failure.pause * 2).min(self.timeouts.retry));
        let pause = match self.perform(actions, record).await {
            Ok(()) => return Duration::ZERO,
            Err((_, Error::Conflict)) => RETRY / 10,
            Err((_, Error::Mounted)) => RETRY,
            Err((action, error)) => {
                self.report(Some(&error));
                match action {
                    Action::Write(_) => RETRY,
                    Action::Unmount | Action::Demote | Action::Down => longer.min(PROGRESS_INTERVAL),
                    _ => longer,
                }
            }
        };
        self.failure = Some(Failure { actions: kinds, pause, at: Instant::now() });
        pause
    }

    async fn perform<'p>(&mut self, actions: &'p [Action], record: Option<&Record>) -> Result<(), (&'p Action, Error)> {
        // A node without a link must not announce a connection in the record.
        if let Some(action @ (Action::Connect | Action::ConnectDiscarding)) = actions.last()
            && let Some(partner) = record.and_then(|record| record.partner_of(self.node))
        {
            self.executor.prepare_link(partner).await.map_err(|error| (action, error))?;
        }
        for action in actions {
            self.executor.perform(action, record).await.map_err(|error| (action, error))?;
            self.machine.completed(action, self.started.elapsed());
            match action {
                Action::Write(next) => info!(state = %next.state, owner = next.owner, next.counter, "wrote the record"),
                _ => info!(?action, "completed a replication step"),
            }
        }
        Ok(())
    }

    /// Waits for a change of the record or of this device.
    async fn changed(&mut self) {
        loop {
            tokio::select! {
                () = self.wake.notified() => return,
                Ok(()) = self.events.changed() => {}
            }
            if self.executor.read_kernel().await.ok() != Some(self.reading) {
                return;
            }
        }
    }

    fn publish(&self, plan: &Plan) {
        let minor = self.executor.minor().filter(|_| plan.mountable);
        self.device.send_replace(minor.map(|minor| format!("/dev/drbd{minor}").into()));
        let kernel = self.reading.map_or_else(Status::default, |Reading { device, resync_percent }| Status {
            role: device.role,
            connection: device.connection,
            disk: device.disk,
            peer_disk: device.peer_disk,
            frozen: device.frozen,
            device_bytes: device.size_bytes,
            resync_percent,
            ..Status::default()
        });
        self.status.send_if_modified(|status| {
            let next =
                Status { mountable: plan.mountable, waiting: plan.waiting, error: status.error.clone(), ..kernel };
            std::mem::replace(status, next) != *status
        });
    }

    fn report(&self, error: Option<&Error>) {
        let text = error.map(Error::to_string);
        let changed = self.status.send_if_modified(|status| std::mem::replace(&mut status.error, text) != status.error);
        if changed && let Some(error) = error {
            warn!(%error, "replication step failed; retrying");
        }
    }
}
