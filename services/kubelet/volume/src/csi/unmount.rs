//! Gives the volumes of pods that have ended back to their drivers.
//!
//! A pod waits until its own mount is gone. If the driver then fails to unstage the volume, that is left to the node, as in
//! Kubernetes: the volume stays in use and is tried again, and another pod may take it meanwhile.

use std::io;

use futures::future::join_all;
use tracing::{debug, warn};

use super::{
    CsiVolumes,
    driver::explain,
    id,
    record::{Progress, Record},
};
use crate::Error;

impl CsiVolumes {
    pub fn has_volumes(&self, uid: &str) -> bool {
        self.folders.of_pod(uid).is_ok_and(|volumes| !volumes.is_empty())
    }

    /// Unmounts the volumes of a pod whose containers have ended, and lets them be detached from the node.
    ///
    /// # Errors
    /// Names the first volume that is still mounted.
    pub async fn release(&self, uid: &str) -> Result<(), Error> {
        let volumes = self.folders.of_pod(uid).map_err(Error::ReadRecords)?;
        let unmount = |record: Record| async move {
            let volume = record.name.clone();
            self.unmount(uid, record).await.map_err(|why| Error::Unmount { volume, why })
        };
        join_all(volumes.into_iter().map(unmount)).await.into_iter().collect::<Result<(), _>>()?;
        self.in_use.release(uid).await.map_err(Error::ReportInUse)
    }

    async fn unmount(&self, uid: &str, mut record: Record) -> Result<(), String> {
        let _busy = self.lock(&record).await;
        if record.published != Progress::None {
            let driver = self.drivers.get(&record.driver_name)?;
            let target = self.folders.target(uid, &record);
            driver.unpublish(&record.volume_handle, &target).await.map_err(|status| explain(&status))?;
            record.published = Progress::None;
            self.write(uid, &record)?;
        }
        let failed = |error: io::Error| error.to_string();
        if record.staged != Progress::None
            && !self.folders.is_used_by_others(uid, &record).map_err(failed)?
            && let Err(error) = self.unstage(&record).await
        {
            warn!(volume = record.name, error, "cannot unstage an unused volume, retrying");
            self.folders.write_left(&record).map_err(failed)?;
            if !record.attachment.is_empty() {
                self.in_use.keep(&self.folders.left_name(&record), &record).await;
            }
        }
        self.folders.forget(uid, &record).map_err(failed)
    }

    async fn unstage(&self, record: &Record) -> Result<(), String> {
        let driver = self.drivers.get(&record.driver_name)?;
        // Even if it fails: the driver may have done half of it.
        self.staged.lock().remove(&id(record));
        let staging = self.folders.staging(record);
        driver.unstage(&record.volume_handle, &staging).await.map_err(|status| explain(&status))?;
        self.folders.forget_staging(record).map_err(|error| error.to_string())?;
        self.grown_later.lock().remove(&id(record));
        self.in_use.release(&self.folders.left_name(record)).await?;
        self.folders.forget_left(record).map_err(|error| error.to_string())
    }

    /// Tries again to unstage the volumes that pods have left, unless others have them now.
    pub async fn unstage_left(&self) {
        let left = || self.folders.left(&self.node).unwrap_or_default();
        let unstage = |record: Record| async move {
            let _busy = self.lock(&record).await;
            // A pod may have come and gone meanwhile.
            if left().contains(&record)
                && self.folders.is_used_by_others("", &record).is_ok_and(|is_used| !is_used)
                && let Err(error) = self.unstage(&record).await
            {
                debug!(volume = record.name, error, "cannot unstage an unused volume, retrying");
            }
        };
        join_all(left().into_iter().map(unstage)).await;
    }
}
