//! One running copy. Its file system is mounted whenever it is the primary, so that backups need no pod.

use std::{io, path::PathBuf, sync::Arc};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use proto::k8s::core::v1::PersistentVolume;
use tokio::sync::watch;
use tracing::{info, warn};
use volume_image::Image;
use volume_protocol::{Connection, Disk, Status};
use volume_replica::Replica;

use super::host::CopyHost;
use crate::blocking;

pub struct Member {
    pub host: Arc<CopyHost>,
    pub replica: Replica,
    /// The last version that a watch delivered.
    pub watched: Mutex<Option<Arc<PersistentVolume>>>,
}

impl Member {
    pub fn observe(&self, volume: &Arc<PersistentVolume>) {
        let before = self.watched.lock().replace(volume.clone());
        if before.is_none() && self.host.stored.lock().is_none() {
            self.host.links.set(&self.host.name, volume_record::read(volume).as_ref());
        }
        if before.as_ref() != Some(volume) {
            self.replica.wake();
        }
    }

    pub fn is_stopped(&self) -> bool {
        self.replica.watch().has_changed().is_err()
    }

    pub async fn until_disconnected(&self) {
        let mut changes = self.replica.watch();
        while self.replica.status().connection == Connection::Connected && changes.changed().await.is_ok() {}
    }

    /// Fails with the reason unless pods may use the copy.
    pub fn device(&self) -> Result<PathBuf> {
        self.replica.device().with_context(|| {
            let Status { error, waiting, .. } = self.replica.status();
            let why = error.or_else(|| waiting.map(|reason| reason.to_string()));
            why.unwrap_or_else(|| "waiting for this node's copy to become the primary".to_owned())
        })
    }

    /// Returns the directory of the files.
    pub async fn mount(&self) -> Result<PathBuf> {
        self.as_primary(|image, device| image.files().map_or_else(|| image.mount_through(&device), Ok)).await
    }

    pub async fn grow_file_system(&self, capacity_bytes: u64) -> Result<()> {
        let Status { device_bytes, error, .. } = self.replica.status();
        self.as_primary(move |image, device| {
            if !(capacity_bytes..=device_bytes).contains(&image.capacity()?) {
                let waiting = "waiting for both copies to be connected and to grow";
                return Err(io::Error::other(error.unwrap_or_else(|| waiting.to_owned())));
            }
            image.grow_file_system(&device)
        })
        .await
    }

    async fn as_primary<T: Send + 'static>(
        &self,
        work: impl FnOnce(Image, PathBuf) -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        // On a frozen device, the holder of the lock may be blocked.
        self.device()?;
        let turn = self.host.mounting.clone().lock_owned().await;
        let (device, image) = (self.device()?, self.host.image()?);
        let locked = move || {
            let _turn = turn;
            work(image, device)
        };
        Ok(blocking(locked).await?)
    }

    /// Logs and acts on each change of the status, until the replica stops.
    pub async fn follow(self: Arc<Self>, promotions: watch::Sender<()>) {
        let (volume, mut changes, mut before) = (&self.host.name, self.replica.watch(), Status::default());
        loop {
            let status = Status { resync_percent: None, error: None, ..changes.borrow_and_update().clone() };
            if status != before {
                let Status { role, connection, disk, peer_disk, frozen, mountable, .. } = status;
                let waiting = status.waiting.map(|reason| reason.to_string());
                info!(
                    volume,
                    ?role,
                    ?connection,
                    ?disk,
                    ?peer_disk,
                    frozen,
                    mountable,
                    waiting,
                    "replica changed state"
                );
            }
            if status.mountable && !before.mountable {
                match self.mount().await {
                    Ok(_) => info!(volume, "replicated volume is mounted"),
                    Err(error) => warn!(volume, error = format!("{error:#}"), "cannot mount a replicated volume"),
                }
                promotions.send_replace(());
            } else if status.disk != before.disk
                && matches!(status.disk, Disk::Inconsistent | Disk::UpToDate)
                && let Ok(image) = self.host.image()
                && let Err(error) = blocking(move || image.renew_reservation()).await
            {
                warn!(volume, %error, "a volume's space may not be fully reserved");
            }
            before = status;
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}
