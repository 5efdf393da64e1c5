//! Prepares and grows built-in volumes.

use std::path::PathBuf;

use kubelet_host::tasks;
use objects::{
    resources::Amount,
    volume::{Layout, capacity},
};
use proto::{Kind, k8s::core::v1::PersistentVolume};

use super::{ClaimedVolumes, Prepared};
use crate::{
    local_folder,
    replicas::reuse,
    volume_data::images::{self, Reservation},
};

impl ClaimedVolumes {
    /// Sets what images must leave free on the disk.
    #[must_use]
    pub fn with_headroom(self, headroom_bytes: u64) -> Self {
        Self { headroom_bytes, ..self }
    }

    pub(super) async fn mount_built_in(&self, volume: PersistentVolume, read_only: bool) -> anyhow::Result<Prepared> {
        let (layout, reservation) = (Layout::of(&volume), self.reservation(capacity(&volume)));
        if layout == Layout::Replicated {
            let name = volume.meta().name.clone();
            let files = self.mount_replica(&name).await?;
            return Ok(Prepared { replica: Some(name), ..Prepared::files(files, read_only) });
        }
        let entry = local_folder::ensure(&self.client, volume.clone(), &self.folders).await?;
        let image = layout.is_image().then(|| entry.clone());
        let files = tasks::blocking(move || {
            reuse::check(&entry, &volume)?;
            images::prepare(&entry, layout, reservation)
        })
        .await??;
        Ok(Prepared { image, ..Prepared::files(files, read_only) })
    }

    pub(super) async fn grow_image(&self, entry: PathBuf, size: Amount) -> anyhow::Result<()> {
        let reservation = self.reservation(size);
        tasks::blocking(move || images::grow(&entry, reservation)).await?
    }

    fn reservation(&self, size: Amount) -> Reservation {
        Reservation { capacity_bytes: size.value().unsigned_abs(), headroom_bytes: self.headroom_bytes }
    }
}
