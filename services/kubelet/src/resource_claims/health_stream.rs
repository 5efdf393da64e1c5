//! Follows a driver's reports on the health of its devices, and wakes the pods that they concern.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use parking_lot::Mutex;
use process_runtime::shutdown::Shutdown;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::{Code, Status, transport::Channel};
use tracing::{info, warn};

use super::{
    ClaimManager,
    health::{DeviceKey, HealthTable},
};
use crate::plugin_api::v1alpha1::{NodeWatchResourcesRequest, dra_resource_health_client::DraResourceHealthClient};

/// Time from the end of a stream to the next.
pub const REOPEN_AFTER: Duration = Duration::from_secs(5);

/// The task of one registration of a driver.
pub struct HealthStream {
    pub manager: Arc<ClaimManager>,
    pub driver: String,
    pub channel: Channel,
    pub table: Arc<Mutex<HealthTable>>,
    /// The registration has ended, or the kubelet does.
    pub ended: Shutdown,
}

impl HealthStream {
    /// Runs until the registration ends, or the driver turns out to have no health service.
    pub async fn run(self) {
        let mut logged = None;
        loop {
            let followed = self.follow().await;
            if self.manager.shutdown.is_triggered() {
                return;
            }
            let changed = self.table.lock().clear();
            self.wake(changed).await;
            match followed {
                Err(status) if status.code() == Code::Unimplemented => {
                    return info!(driver = %self.driver, "a DRA driver does not report the health of its devices");
                }
                Err(status) if logged != Some(status.code()) => {
                    warn!(driver = %self.driver, error = status.message(), "cannot watch device health, retrying");
                    logged = Some(status.code());
                }
                _ => {}
            }
            tokio::select! {
                () = self.ended.triggered() => return,
                () = sleep(REOPEN_AFTER) => {}
            }
        }
    }

    /// Keeps the table up to date for as long as one stream lasts.
    async fn follow(&self) -> Result<(), Status> {
        let mut client = DraResourceHealthClient::new(self.channel.clone());
        let mut reports = tokio::select! {
            () = self.ended.triggered() => return Ok(()),
            opened = client.node_watch_resources(NodeWatchResourcesRequest {}) => opened?.into_inner(),
        };
        loop {
            let expiry = self.table.lock().next_expiry();
            let changed = tokio::select! {
                () = self.ended.triggered() => return Ok(()),
                report = reports.message() => match report? {
                    Some(report) => self.table.lock().report(report.devices, Instant::now()),
                    None => return Ok(()),
                },
                () = sleep_until(expiry.unwrap_or_else(Instant::now)), if expiry.is_some() => {
                    self.table.lock().expire(Instant::now())
                }
            };
            self.wake(changed).await;
        }
    }

    async fn wake(&self, changed: BTreeSet<DeviceKey>) {
        if changed.is_empty() {
            return;
        }
        let pods = self.manager.claims.lock().pods_with(&self.driver, &changed);
        for uid in pods {
            // The receiver lives as long as the kubelet.
            let _ = self.manager.changes.send(uid).await;
        }
    }
}
