//! Graceful node shutdown: before the machine shuts down, its pods end as if they were evicted, the critical ones last.

pub mod logind;

use std::{collections::HashSet, sync::Arc, time::Duration};

use anyhow::bail;
use kubelet_host::retry::Retry;
use objects::pod::is_terminal;
use process_runtime::shutdown::Shutdown;
use proto::{Kind, k8s::core::v1::Node};
use tokio::sync::{mpsc, watch};
use tracing::{info, warn};

use crate::{
    events::Events,
    eviction::Eviction,
    pod::admission::{Rejection, is_critical},
    runtime::Runtime,
    static_pods::NodePods,
};

const POLL: Duration = Duration::from_millis(250);
const RETRY: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);

/// Kubernetes' `shutdownGracePeriod` and `shutdownGracePeriodCriticalPods`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShutdownGrace {
    /// Zero: shutdowns are not delayed.
    pub total: Duration,
    /// The last part of it.
    pub critical_pods: Duration,
}

/// For pods that come during a shutdown.
pub fn rejection() -> Rejection {
    let message = "Pod was rejected: Pod was rejected as the node is shutting down.".to_owned();
    Rejection { reason: "NodeShutdown".to_owned(), message, ..Rejection::default() }
}

pub struct ShutdownManager {
    pub grace: ShutdownGrace,
    pub node: Node,
    pub events: Events,
    pub pods: NodePods,
    pub runtime: Arc<dyn Runtime>,
    pub evictions: mpsc::Sender<Eviction>,
    pub is_shutting_down: watch::Sender<bool>,
}

impl ShutdownManager {
    pub async fn run(self, shutdown: Shutdown) {
        let mut retry = Retry::new(RETRY, RETRY_MAX);
        let rounds = async {
            loop {
                let Err(error) = self.follow().await;
                let error = format!("{error:#}");
                if retry.should_log(&error) && !*self.is_shutting_down.borrow() {
                    warn!(error, "--shutdown-grace-period has no effect without systemd-logind, retrying");
                }
                tokio::time::sleep(retry.wait()).await;
            }
        };
        tokio::select! {
            () = shutdown.triggered() => {}
            () = rounds => {}
        }
    }

    async fn follow(&self) -> anyhow::Result<std::convert::Infallible> {
        logind::allow_delay(self.grace.total).await?;
        let (mut announcements, mut delay) = (logind::announcements()?, None);
        loop {
            // Anybody can send a signal, so logind is asked.
            let is_shutting_down = logind::is_shutting_down().await?;
            let was_shutting_down = self.is_shutting_down.send_replace(is_shutting_down);
            if is_shutting_down != was_shutting_down {
                let message =
                    if is_shutting_down { "The machine is shutting down" } else { "The shutdown was canceled" };
                self.events.node(&self.node, "Shutdown", message);
            }
            if is_shutting_down && !was_shutting_down {
                info!("the machine is shutting down; terminating pods");
                self.end_pods(false, self.grace.total.saturating_sub(self.grace.critical_pods)).await;
                self.end_pods(true, self.grace.critical_pods).await;
                delay = None;
            } else if !is_shutting_down && delay.is_none() {
                delay = Some(logind::delay_shutdown().await?);
                info!(delay = ?self.grace.total, "graceful node shutdown is enabled");
            }
            if !announcements.next_line().await {
                bail!("`busctl monitor` exited");
            }
        }
    }

    /// Returns when these pods have ended and the API knows it, or after `grace`. Follows `killPods`.
    async fn end_pods(&self, critical: bool, grace: Duration) {
        let running = || {
            let pods = self.pods.list().into_iter().filter(|pod| is_critical(pod) == critical && !is_terminal(pod));
            pods.map(|pod| pod.meta().uid.clone()).collect::<HashSet<String>>()
        };
        let (uids, message) = (running(), "Pod was terminated in response to imminent node shutdown.");
        let why = Rejection {
            reason: "Terminated".to_owned(),
            is_disruption: true,
            ..Rejection::evicted(message.to_owned(), i64::try_from(grace.as_secs()).unwrap_or(i64::MAX))
        };
        for uid in &uids {
            // It fails only when the kubelet stops.
            let _ = self.evictions.send((uid.clone(), why.clone())).await;
        }
        // A sandbox stops after its volumes are unmounted.
        let has_sandboxes = async || {
            let listed = self.runtime.pods().await.unwrap_or_default();
            listed.iter().any(|summary| summary.running && uids.contains(&summary.pod.uid))
        };
        let ended = async {
            while !running().is_disjoint(&uids) || has_sandboxes().await {
                tokio::time::sleep(POLL).await;
            }
        };
        let _ = tokio::time::timeout(grace, ended).await;
    }
}
