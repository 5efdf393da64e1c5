//! Graceful shutdown: a shutdown signal, and named background tasks that are awaited at the end.

use std::{
    future::Future,
    io::Write,
    panic::AssertUnwindSafe,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};

/// A shutdown signal. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Shutdown(CancellationToken);

impl Shutdown {
    pub fn new() -> Self {
        Self::default()
    }

    /// A shutdown that SIGINT and SIGTERM trigger.
    ///
    /// # Errors
    /// The signal handlers cannot be installed.
    #[cfg(target_os = "linux")]
    pub fn on_signals() -> std::io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};

        let shutdown = Self::new();
        let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
        let triggered = shutdown.clone();
        tokio::spawn(async move {
            let name = tokio::select! {
                _ = terminate.recv() => "SIGTERM",
                _ = interrupt.recv() => "SIGINT",
            };
            tracing::info!(signal = name, "stopping");
            crate::sd_notify::stopping();
            triggered.trigger();
        });
        Ok(shutdown)
    }

    pub fn trigger(&self) {
        self.0.cancel();
    }

    pub fn is_triggered(&self) -> bool {
        self.0.is_cancelled()
    }

    /// Waits until the shutdown is triggered.
    pub async fn triggered(&self) {
        self.0.cancelled().await;
    }

    /// A shutdown that is triggered with this one, or by itself.
    pub fn child(&self) -> Self {
        Self(self.0.child_token())
    }
}

/// The background tasks of one component.
///
/// A panic in one of them stops the component, which could not do its work without that task.
#[derive(Clone, Debug, Default)]
pub struct Tasks(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// Tasks by name.
    running: Mutex<Vec<(&'static str, JoinHandle<()>)>>,
    component: Shutdown,
    panicked: OnceLock<&'static str>,
}

/// A task of a component panicked. The panic message is on standard error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the task \"{0}\" panicked")]
pub struct Panicked(pub &'static str);

impl Tasks {
    /// Tasks without a shutdown signal of their own.
    pub fn new() -> Self {
        Self::default()
    }

    /// The tasks of a component. `component` is its shutdown signal, which a panic triggers.
    pub fn of(component: &Shutdown) -> Self {
        Self(Arc::new(Inner { component: component.clone(), ..Inner::default() }))
    }

    /// Spawns a task that [`Tasks::join`] waits for.
    pub fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(name, Box::pin(task));
    }

    /// Not generic: tokio compiles some hundred functions for each type of future.
    fn spawn_boxed(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        let tasks = self.0.clone();
        let supervised = async move {
            if AssertUnwindSafe(task).catch_unwind().await.is_err() {
                error!(task = name, "task panicked; stopping its component");
                let _ = tasks.panicked.set(name);
                tasks.component.trigger();
            }
        };
        let mut running = self.0.running.lock();
        running.retain(|(_, handle)| !handle.is_finished());
        running.push((name, tokio::spawn(supervised)));
    }

    /// Reports a panic. To be called when the component has stopped.
    ///
    /// # Errors
    /// Names the first task that panicked.
    pub fn check(&self) -> Result<(), Panicked> {
        self.0.panicked.get().map_or(Ok(()), |name| Err(Panicked(name)))
    }

    /// Waits until all tasks have ended. After `grace`, the remaining ones are logged and aborted.
    pub async fn join(&self, grace: Duration) {
        let deadline = tokio::time::Instant::now() + grace;
        let tasks = std::mem::take(&mut *self.0.running.lock());
        for (name, mut handle) in tasks {
            match tokio::time::timeout_at(deadline, &mut handle).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => warn!(task = name, %error, "task failed"),
                Err(_) => {
                    warn!(task = name, "task did not stop in time and was aborted");
                    handle.abort();
                }
            }
        }
    }
}

/// Exits the process, and prints an error like a `main` that returns it.
///
/// For processes with an open RocksDB. Returning from `main` destroys RocksDB's global variables, and crashes if a task
/// that did not stop in time still uses the database. All data must be on disk before this call.
pub fn exit(outcome: anyhow::Result<()>) -> ! {
    let code = outcome.map_or_else(
        |error| {
            eprintln!("Error: {error:?}");
            1
        },
        |()| 0,
    );
    exit_with(code)
}

/// As [`exit`], with this code.
pub fn exit_with(code: u8) -> ! {
    // A closed pipe cannot be reported any more.
    let _ = std::io::stdout().flush();
    #[allow(unsafe_code, reason = "exits at once, whatever other threads are doing")]
    unsafe {
        libc::_exit(code.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_child_stops_with_its_parent_but_not_the_other_way_round() {
        let parent = Shutdown::new();
        let (one, other) = (parent.child(), parent.child());
        one.trigger();
        assert!(one.is_triggered() && !parent.is_triggered() && !other.is_triggered());
        parent.trigger();
        other.triggered().await;
    }

    #[tokio::test]
    async fn a_panic_in_a_task_stops_its_component_and_is_reported() {
        let process = Shutdown::new();
        let component = process.child();
        let tasks = Tasks::of(&component);
        tasks.spawn("sound", std::future::ready(()));
        assert_eq!(tasks.check(), Ok(()));
        tasks.spawn("broken", async { panic!("test") });
        component.triggered().await;
        assert!(!process.is_triggered(), "the component's owner decides what follows for others");
        tasks.join(Duration::from_secs(5)).await;
        assert_eq!(tasks.check(), Err(Panicked("broken")));
    }

    #[tokio::test]
    async fn join_aborts_a_task_that_does_not_stop() {
        let tasks = Tasks::new();
        tasks.spawn("stubborn", std::future::pending());
        tasks.join(Duration::from_millis(1)).await;
    }
}
