//! Keeps the volumes of a running pod up to date. Each has its own loop, which retries until it succeeds.

use std::{sync::Arc, time::Duration};

use api_client::panics::contain_async;
use futures::{
    FutureExt,
    future::{BoxFuture, join_all},
};
use kubelet_host::{retry::Retry, tasks};
use objects::reason;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;

use crate::{
    config_watcher::Freshness,
    executor::{PodExecutor, volumes::VolumeInputs},
    panics,
    pod::snapshot::{key, spec},
    volume::payload,
};

const RETRY: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// Dropping it stops the loops.
pub struct VolumeRefresh {
    inputs: watch::Sender<Arc<VolumeInputs>>,
    _task: AbortOnDropHandle<()>,
}

impl VolumeRefresh {
    pub fn start(executor: Arc<PodExecutor>, inputs: VolumeInputs) -> Self {
        let count = spec(&inputs.pod).volumes.len();
        let (inputs, wanted) = watch::channel(Arc::new(inputs));
        let task = tasks::spawn(async move {
            let volumes = join_all((0..count).map(|index| follow_volume(&executor, wanted.clone(), index)));
            tokio::join!(volumes, follow_start_objects(&executor, wanted.clone()));
        });
        Self { inputs, _task: AbortOnDropHandle::new(task) }
    }

    /// Refreshes every volume. One that is being refreshed now is refreshed again afterwards.
    pub fn request(&self, inputs: VolumeInputs) {
        self.inputs.send_replace(Arc::new(inputs));
    }
}

async fn follow_volume(executor: &PodExecutor, wanted: watch::Receiver<Arc<VolumeInputs>>, index: usize) {
    let attempt = |inputs: Arc<VolumeInputs>, is_first| {
        async move {
            let Some(volume) = spec(&inputs.pod).volumes.get(index) else { return Ok(()) };
            let refresh = Box::pin(executor.refresh_volume(&inputs, volume, is_first));
            match contain_async(panics::ACTION, key(&inputs.pod), refresh).await {
                Ok(outcome) => outcome.map_err(|error| error.to_string()),
                Err(_) => Err(format!("internal error while updating volume {:?}: see the node's log", volume.name)),
            }
        }
        .boxed()
    };
    reconcile(wanted, attempt, |inputs, error| executor.events.warning(&inputs.pod, reason::FAILED_MOUNT, &error))
        .await;
}

/// Updates the copies with which containers restart while the API is unavailable.
async fn follow_start_objects(executor: &PodExecutor, wanted: watch::Receiver<Arc<VolumeInputs>>) {
    let attempt = |inputs: Arc<VolumeInputs>, _| {
        async move {
            let references = payload::references_of_start(&inputs.pod);
            let read = executor.config_watcher.read(&inputs.pod, references, Freshness::Watched).await;
            read.map(drop).map_err(|error| error.message)
        }
        .boxed()
    };
    reconcile(wanted, attempt, |_, error| debug!(error, "cannot read a ConfigMap or Secret, retrying")).await;
}

/// Calls `attempt` now and after each change of `wanted`, until it succeeds. Its second argument is true before the first
/// success. Repeated errors are reported once.
async fn reconcile<'a, T: Clone>(
    mut wanted: watch::Receiver<T>,
    attempt: impl Fn(T, bool) -> BoxFuture<'a, Result<(), String>>,
    report: impl Fn(T, String),
) {
    let (mut retry, mut is_first) = (Retry::new(RETRY, RETRY_MAX), true);
    loop {
        let inputs = wanted.borrow_and_update().clone();
        let changed = match attempt(inputs.clone(), is_first).await {
            Ok(()) => {
                is_first = false;
                retry.reset();
                wanted.changed().await
            }
            Err(error) => {
                if retry.should_log(&error) {
                    report(inputs, error);
                }
                tokio::time::timeout(retry.wait(), wanted.changed()).await.unwrap_or(Ok(()))
            }
        };
        if changed.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn failed_refresh_is_retried_and_a_concurrent_change_is_not_lost() {
        let (sender, wanted) = watch::channel("red");
        let (attempts, reports) = (RefCell::new(Vec::new()), Cell::new(0));
        let attempt = |color, _| {
            attempts.borrow_mut().push(color);
            let count = attempts.borrow().len();
            if count == 3 {
                sender.send_replace("blue");
            }
            std::future::ready(if count < 3 { Err("timeout".to_owned()) } else { Ok(()) }).boxed()
        };
        let running = reconcile(wanted, attempt, |_, _| reports.set(reports.get() + 1));
        let _ = tokio::time::timeout(10 * RETRY_MAX, running).await;
        assert_eq!((attempts.take(), reports.get()), (vec!["red", "red", "red", "blue"], 1));
    }
}
