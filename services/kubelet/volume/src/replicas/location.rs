//! Where each copy is on this machine, and how to free its device. None of this needs the API server.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context;
use files::Durability;
use kubelet_host::state_file;
use kubelet_network::wireguard::replication;
use objects::volume::local;
use proto::k8s::core::v1::PersistentVolume;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};
use volume_image::Image;

use crate::{
    blocking, subpath,
    volume_data::{self, in_use, is_released, is_valid_name},
};

const DRBD_MAJOR: u32 = 147;
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    pub directory: String,
    pub minor: u16,
}

impl Location {
    /// None unless `node` should run a copy of the volume.
    pub fn of(volume: &PersistentVolume, node: &str) -> Option<Self> {
        let record = volume_record::read(volume).filter(|record| record.copy_of(node).is_some())?;
        let directory = local::directory(volume).filter(|name| is_valid_name(name) && !is_released(volume))?;
        Some(Self { directory: directory.to_owned(), minor: record.index })
    }

    /// A record that only a later version can read is no reason to stop.
    pub fn is_wanted(&self, volume: &PersistentVolume, node: &str) -> bool {
        let is_unreadable = volume_record::text(volume).is_some() && volume_record::read(volume).is_none();
        (is_unreadable && !is_released(volume)) || Self::of(volume, node).as_ref() == Some(self)
    }

    pub async fn kill_users(&self) -> io::Result<()> {
        let device = self.device();
        blocking(move || in_use::kill_containers(&device)).await
    }

    /// Removes all mounts of the device, unless a container has one. Returns whether none is left. Blocks.
    pub fn unmount(&self, root: &Path) -> io::Result<bool> {
        let device = self.device();
        if !in_use::container_processes(&device)?.is_empty() {
            return Ok(false);
        }
        if !in_use::mount_points(&device).is_empty()
            && let Some(image) = Image::at(&root.join(&self.directory))
            // A move may have put another image in its place.
            && image.is_replica().unwrap_or(false)
        {
            image.unmount()?;
        }
        for point in in_use::mount_points(&device).iter().rev() {
            subpath::unmount(point)?;
            // This removes the copies of the mount that other namespaces have inherited.
            let _ = fs::remove_dir(point);
        }
        Ok(in_use::mount_points(&device).is_empty())
    }

    fn device(&self) -> String {
        format!("{DRBD_MAJOR}:{}", self.minor)
    }
}

fn file(root_dir: &Path) -> PathBuf {
    root_dir.join("replicas.json")
}

/// By volume. None if the node has never had a copy.
pub fn load(root_dir: &Path) -> io::Result<Option<BTreeMap<String, Location>>> {
    state_file::read(&file(root_dir))
}

pub fn save(root_dir: &Path, locations: &BTreeMap<String, Location>) -> io::Result<()> {
    state_file::write(&file(root_dir), locations, Durability::Intact)
}

/// Kills the users of a stopped kubelet's copies, and removes the devices and the link. The images stay.
pub async fn clean_up(root_dir: &Path) -> anyhow::Result<()> {
    let Some(locations) = load(root_dir)? else { return Ok(()) };
    let started = Instant::now();
    loop {
        for location in locations.values() {
            location.kill_users().await?;
        }
        match volume_replica::remove_all().await {
            Ok(()) => return replication::clean_up().await,
            Err(error) if started.elapsed() > CLEAN_UP_TIMEOUT => {
                return Err(error).context("a device is still in use: stop its users, or restart the machine");
            }
            Err(_) => sleep(Duration::from_millis(200)).await,
        }
        for location in locations.values() {
            let (location, root) = (location.clone(), volume_data::root(root_dir));
            // The device can freeze meanwhile, until the next round resumes it.
            let _ = timeout(CLEAN_UP_TIMEOUT / 10, blocking(move || location.unmount(&root))).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use objects::{
        annotation::REPLICATION,
        volume::{Layout, PROVISIONED_BY},
    };
    use proto::Kind;
    use volume_record::Record;

    use super::*;

    #[test]
    fn copy_runs_through_a_failover_and_until_it_is_replaced() {
        let mut volume = volume_data::tests::volume("a");
        volume.meta_mut().annotations.insert(PROVISIONED_BY.into(), Layout::Replicated.provisioner().into());
        let paired = Record::new("e", 7, "n1", 1).with_peer(Some("n2")).paired();
        volume_record::write(&mut volume, &paired);
        let location = Location::of(&volume, "n1").unwrap();
        volume_record::write(&mut volume, &paired.claimed("n2"));
        assert!(location.is_wanted(&volume, "n1"));
        volume_record::write(&mut volume, &paired.claimed("n2").with_peer(Some("n3")));
        assert!(!location.is_wanted(&volume, "n1"));
        volume.meta_mut().annotations.insert(REPLICATION.into(), "{}".into());
        assert!(location.is_wanted(&volume, "n1"));
        volume_record::discard(&mut volume);
        assert!(!location.is_wanted(&volume, "n1"));
    }
}
