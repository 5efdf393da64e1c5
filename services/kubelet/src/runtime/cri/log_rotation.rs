//! Rotates the logs that the runtime writes, and removes those of containers that are gone.

use std::{collections::HashSet, fs, path::Path, time::Duration};

use process_runtime::shutdown::Shutdown;
use tracing::warn;

use super::{Cri, api};
use crate::{
    retry::Retry,
    runtime::{
        Error, Runtime,
        logs::{FILE_BYTES_MAX, rotated},
    },
};

/// Kubernetes' `containerLogMonitorInterval`.
const INTERVAL_MAX: Duration = Duration::from_secs(10);

impl Cri {
    pub async fn rotate_logs(self, interval: Duration, shutdown: Shutdown) {
        let (mut gone, mut retry) = (HashSet::new(), Retry::new(interval, interval));
        let rounds = async {
            loop {
                match self.tend_logs(&mut gone).await {
                    Ok(()) => _ = retry.reset(),
                    // The node's condition says so.
                    Err(Error::Unavailable(_)) => {}
                    Err(error) if retry.should_log(&error) => {
                        warn!(%error, "cannot rotate the logs of containers, retrying")
                    }
                    Err(_) => {}
                }
                tokio::time::sleep(interval.min(INTERVAL_MAX)).await;
            }
        };
        tokio::select! {
            () = shutdown.triggered() => {}
            () = rounds => {}
        }
    }

    /// The files of containers in `gone` have stayed for one round, for collectors to read their last lines.
    async fn tend_logs(&self, gone: &mut HashSet<String>) -> Result<(), Error> {
        let ids = self.log_folders.ids();
        if ids.is_empty() {
            return Ok(());
        }
        let (listed, was_gone) = (self.pods().await?, std::mem::take(gone));
        let mut outcome = Ok(());
        for id in ids {
            let Some(path) = self.log_folders.path(&id) else { continue };
            let tended = match listed.iter().find(|summary| summary.id == id) {
                Some(summary) => self.rotate(&id, &path, summary.running).await,
                None if was_gone.contains(&id) => self.log_folders.remove(&id).map_err(file_error(&path)),
                None => {
                    gone.insert(id);
                    Ok(())
                }
            };
            outcome = outcome.and(tended);
        }
        outcome
    }

    async fn rotate(&self, id: &str, path: &Path, is_running: bool) -> Result<(), Error> {
        match fs::metadata(path) {
            Ok(file) if is_running && file.len() >= FILE_BYTES_MAX => {
                fs::rename(path, rotated(path)).map_err(file_error(path))?;
            }
            Ok(_) => return Ok(()),
            // An earlier kubelet ended during a rotation, or somebody has removed the file.
            Err(_) => {}
        }
        let reopened = match is_running {
            true => self.client.runtime::<api::Empty>("ReopenContainerLog", super::by_id(id)).await.map(drop),
            false => Ok(()),
        };
        if !path.exists() && rotated(path).exists() {
            // The runtime still writes to that file.
            fs::rename(rotated(path), path).map_err(file_error(path))?;
        }
        reopened
    }
}

pub fn file_error(path: &Path) -> impl Fn(std::io::Error) -> Error {
    move |error| Error::Refused(format!("{}: {error}", path.display()))
}
