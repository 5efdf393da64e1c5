//! Deletes copies of volumes when their disk fills up, before that evicts pods. Never deletes the copy of unavailable files.

use std::{cmp::Reverse, fs, time::Duration};

use anyhow::{Context, Result};
use forestay_data_dir::shared_directory::PrivateDirectory;
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::certificates::Holder;
use proto::forestay::node::v1::{ExportVolumeRequest, volumes_client::VolumesClient};
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::{
    inventory::{Inventory, Volume},
    options::BackupOptions,
    peer_directory::{self, DIRECTORY, HeldCopy},
    peer_plan,
    space::Reserve,
    transfer::blocking,
};

const POLL_INTERVAL: Duration = Duration::from_secs(10);
const FULL_POLL_INTERVAL: Duration = Duration::from_secs(60);
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
const PROBE_BYTES_MAX: usize = 1 << 20;

/// Never returns on a master that has made no copy.
pub async fn until_full(options: &BackupOptions) {
    match is_full(options).await {
        Err(_) => std::future::pending::<()>().await,
        Ok(true) => sleep(FULL_POLL_INTERVAL).await,
        Ok(false) => {}
    }
    while !is_full(options).await.unwrap_or(false) {
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the copies that remain. Needs neither free space nor a store that accepts writes.
pub async fn make_room(
    options: &BackupOptions,
    inventory: &Inventory,
    mut held: Vec<HeldCopy>,
) -> Result<Vec<HeldCopy>> {
    let mut candidates = held.clone();
    candidates.sort_by_key(|one| Reverse((peer_plan::is_deleted(&one.copy, inventory), one.bytes)));
    for HeldCopy { path, copy, .. } in candidates {
        if !is_full(options).await? {
            break;
        }
        let is_expendable = match inventory.claims.get(&copy.claim) {
            Some(volume) if volume.id.uid == copy.volume.uid => {
                inventory.ready_nodes.contains(&volume.id.node_uid)
                    && matches!(timeout(PROBE_TIMEOUT, has_files(&options.local, volume)).await, Ok(Ok(true)))
            }
            _ => peer_plan::is_deleted(&copy, inventory),
        };
        if is_expendable {
            warn!(claim = %copy.claim, "deleting the copy of a volume because the disk is nearly full");
            held.retain(|one| one.path != path);
            blocking(move || {
                // The archive goes first, because a directory without a manifest is never pruned.
                let directory = PrivateDirectory::open(&path)?;
                fs::remove_file(directory.path.join(&copy.file))?;
                files::file_tree::remove(&path).with_context(|| format!("cannot delete {}", path.display()))
            })
            .await?;
        }
    }
    Ok(held)
}

async fn is_full(options: &BackupOptions) -> Result<bool> {
    let (directory, options) = (options.flags.folder(&options.local.data_dir).join(DIRECTORY), options.clone());
    blocking(move || Ok(Reserve::configured(&directory, &options)?.room()? == 0)).await
}

/// Reads the start of the volume, because a Ready node may have just failed, or lost its disk.
pub async fn has_files(local: &LocalMachine, volume: &Volume) -> Result<bool> {
    let mut nodes = VolumesClient::new(local.channel_as(&Holder::Admin)?);
    let request =
        ExportVolumeRequest { node: volume.node.clone(), folder: volume.directory.clone(), snapshot: String::new() };
    let (mut chunks, mut archive) = (nodes.export(request).await?.into_inner(), Vec::<u8>::new());
    while let Some(response) = chunks.message().await? {
        archive.extend_from_slice(&response.chunk);
        if archive.len() > PROBE_BYTES_MAX {
            return Ok(true);
        }
    }
    Ok(!peer_directory::is_empty(archive.as_slice()))
}
