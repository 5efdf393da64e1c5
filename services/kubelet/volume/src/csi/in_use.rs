//! `volumesInUse` in the node's status: the attach/detach controller leaves these volumes at the node.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use api_client::{Client, Reflector};
use kubelet_host::retry::Retry;
use objects::volume::csi::{attachment_name, unique_name};
use process_runtime::shutdown::Shutdown;
use proto::k8s::{core::v1::Node, storage::v1::VolumeAttachment};
use tokio::sync::Mutex;
use tracing::warn;

use super::record::Record;

/// Writes of the status while others change it.
const ATTEMPTS: usize = 10;
/// Delay before a failed write is tried again.
const RETRY: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(30);

pub struct VolumesInUse {
    client: Client,
    node: String,
    /// The pods that have each volume, or are about to get it.
    used: Mutex<BTreeMap<String, BTreeSet<String>>>,
}

impl VolumesInUse {
    /// `used` are the volumes that pods had before the kubelet started, with the pods' uids.
    pub fn new(client: Client, node: String, used: impl IntoIterator<Item = (Record, String)>) -> Self {
        let mut by_volume: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (volume, uid) in used {
            by_volume.entry(name(&volume)).or_default().insert(uid);
        }
        Self { client, node, used: Mutex::new(by_volume) }
    }

    /// Lists a volume as in use for a pod. Once it is attached, returns what the driver needs to mount it; it stays
    /// attached until the pod releases it.
    ///
    /// # Errors
    /// The volume is not attached yet, or the API does not answer.
    pub(crate) async fn hold(&self, uid: &str, volume: &Record) -> Result<BTreeMap<String, String>, String> {
        let name = name(volume);
        let node = {
            let mut used = self.used.lock().await;
            used.entry(name.clone()).or_default().insert(uid.to_owned());
            // The controller looks at this list before it detaches a volume: what the node's status says from now on holds.
            self.report(&used).await?
        };
        let attached = node.status.map(|status| status.volumes_attached).unwrap_or_default();
        if attached.iter().all(|known| known.name != name) {
            return Err(format!("volume {} is not attached to the node yet", volume.name));
        }
        let attachment = attachment_name(&volume.driver_name, &volume.volume_handle, &self.node);
        let found = self.client.get::<VolumeAttachment>("", &attachment).await;
        let found = found.map_err(|error| format!("cannot get VolumeAttachment {attachment}: {error}"))?;
        if found.metadata.as_ref().is_some_and(|meta| meta.deletion_timestamp.is_some()) {
            return Err(format!("VolumeAttachment {attachment} is being deleted"));
        }
        let status = found.status.unwrap_or_default();
        if status.attached {
            return Ok(status.attachment_metadata);
        }
        let why = status.attach_error.map(|error| format!(": {}", error.message)).unwrap_or_default();
        Err(format!("volume {} is not attached to the node yet{why}", volume.name))
    }

    /// Keeps a volume in the list when its pod releases it, until `holder` does so too.
    pub async fn keep(&self, holder: &str, volume: &Record) {
        self.used.lock().await.entry(name(volume)).or_default().insert(holder.to_owned());
    }

    /// Removes the volumes of a pod from the list, unless others have them.
    ///
    /// # Errors
    /// The API does not answer. The volumes stay listed.
    pub(crate) async fn release(&self, uid: &str) -> Result<(), String> {
        let mut used = self.used.lock().await;
        let mut left = used.clone();
        left.retain(|_, pods| {
            pods.remove(uid);
            !pods.is_empty()
        });
        if left.len() < used.len() {
            self.report(&left).await?;
        }
        *used = left;
        Ok(())
    }

    /// Writes the list where it differs. Returns the node as it is then.
    async fn report(&self, used: &BTreeMap<String, BTreeSet<String>>) -> Result<Node, String> {
        let wanted: Vec<String> = used.keys().cloned().collect();
        for _ in 0..ATTEMPTS {
            let node = self.client.get::<Node>("", &self.node).await;
            let mut node = node.map_err(|error| format!("cannot get the node: {error}"))?;
            let status = node.status.get_or_insert_default();
            if status.volumes_in_use == wanted {
                return Ok(node);
            }
            status.volumes_in_use.clone_from(&wanted);
            match self.client.update_status(&node).await {
                Err(error) if error.is_conflict() => {}
                written => return written.map_err(|error| format!("cannot report the volumes in use: {error}")),
            }
        }
        Err("cannot report the volumes in use: too many conflicting updates".to_owned())
    }

    /// Repairs the list until shutdown: a write may have failed, and a Node that was deleted comes back without it.
    pub async fn run(&self, reflector: Reflector, shutdown: Shutdown) {
        let nodes = reflector.cache::<Node>();
        let mut changes = reflector.changes();
        let mut retry = Retry::new(RETRY, RETRY_MAX);
        tokio::select! {
            () = shutdown.triggered() => return,
            () = reflector.synced() => {}
        }
        loop {
            let listed = nodes.get("", &self.node).and_then(|node| Some(node.status.as_ref()?.volumes_in_use.clone()));
            let mut pause = Duration::MAX;
            {
                let used = self.used.lock().await;
                if listed.is_some_and(|listed| !listed.iter().eq(used.keys()))
                    && let Err(error) = self.report(&used).await
                {
                    if retry.should_log(&error) {
                        warn!(error, "cannot report the volumes in use, retrying");
                    }
                    pause = retry.wait();
                }
            }
            tokio::select! {
                () = shutdown.triggered() => return,
                () = tokio::time::sleep(pause) => {}
                batch = changes.recv_all() => if batch.is_empty() { return },
            }
        }
    }
}

fn name(volume: &Record) -> String {
    unique_name(&volume.driver_name, &volume.volume_handle)
}
