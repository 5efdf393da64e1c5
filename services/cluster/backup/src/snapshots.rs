//! Copies the sized and replicated volumes of a pod from one snapshot.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{Context, Result};
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::certificates::Holder;
use objects::{pod::is_terminal, volume::claims_of};
use proto::{
    Kind,
    forestay::node::v1::{
        ExportVolumeRequest, SnapshotVolumesRequest, SnapshotVolumesResponse, volumes_client::VolumesClient,
    },
    k8s::core::v1::Pod,
};
use tokio::time::{sleep, timeout};
use tonic::{Code, Status, Streaming};

use crate::{claims::refused, inventory::Volume, transfer::CHUNK_TIMEOUT};

const BUSY_DELAY: Duration = Duration::from_secs(1);

/// Joins the snapshot groups of volumes that share a pod.
pub fn join_groups(claims: &mut BTreeMap<String, Volume>, pods: &[Pod]) {
    for pod in pods.iter().filter(|pod| !is_terminal(pod)) {
        let mut by_node = BTreeMap::<String, BTreeSet<String>>::new();
        for used in claims_of(pod) {
            if let Some(volume) = claims.get(&format!("{}/{}", pod.meta().namespace, used.claim)) {
                by_node.entry(volume.node.clone()).or_default().extend(volume.snapshot_group.iter().cloned());
            }
        }
        for (node, group) in by_node.into_iter().filter(|(_, group)| group.len() > 1) {
            for volume in claims.values_mut().filter(|volume| volume.node == node && group.contains(&volume.directory))
            {
                volume.snapshot_group.clone_from(&group);
            }
        }
    }
}

/// The snapshot of the group that is being copied. The node removes it when this is dropped.
#[derive(Default)]
pub struct CurrentSnapshot {
    taken: Option<SnapshotVolumesRequest>,
    open: Option<(String, Streaming<SnapshotVolumesResponse>)>,
    /// Why the last request reads files that may change meanwhile.
    pub inconsistency: Option<String>,
}

impl CurrentSnapshot {
    /// Takes the snapshot of the volume's group unless it is the current one. Waits while another backup has one.
    pub async fn request(&mut self, local: &LocalMachine, volume: &Volume) -> Result<ExportVolumeRequest> {
        let directories = volume.snapshot_group.iter().cloned().collect();
        let wanted = SnapshotVolumesRequest { node: volume.node.clone(), directories };
        if wanted.directories.is_empty() {
            *self = Self {
                inconsistency: Some("only sized and replicated volumes have snapshots".to_owned()),
                ..Self::default()
            };
        } else if self.taken.as_ref() != Some(&wanted) {
            *self = Self::default();
            Box::pin(self.take(local, &wanted)).await?;
            self.taken = Some(wanted);
        }
        let snapshot = self.open.as_ref().map(|(id, _)| id.clone()).unwrap_or_default();
        Ok(ExportVolumeRequest { node: volume.node.clone(), folder: volume.directory.clone(), snapshot })
    }

    async fn take(&mut self, local: &LocalMachine, wanted: &SnapshotVolumesRequest) -> Result<()> {
        let mut nodes = VolumesClient::new(local.channel_as(&Holder::Admin)?);
        loop {
            let taking = async {
                let mut stream = nodes.snapshot(wanted.clone()).await?.into_inner();
                let first = stream.message().await?.ok_or_else(|| Status::unavailable("no response"))?;
                Ok::<_, Status>((first.id, stream))
            };
            match timeout(CHUNK_TIMEOUT, taking).await.context("the node did not take a snapshot in time")? {
                Ok(open) => {
                    self.open = Some(open);
                    return Ok(());
                }
                Err(status) if status.code() == Code::Aborted => {}
                Err(status) if matches!(status.code(), Code::FailedPrecondition | Code::Unimplemented) => {
                    self.inconsistency = Some(refused(status).to_string());
                    return Ok(());
                }
                Err(status) => return Err(refused(status)),
            }
            sleep(BUSY_DELAY).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_that_share_pods_share_a_snapshot() {
        let mut claims = BTreeMap::from(["a", "b", "c", "d", "plain"].map(|name| {
            let snapshot_group = (name != "plain").then(|| name.to_owned()).into_iter().collect();
            (format!("/{name}"), Volume { directory: name.into(), snapshot_group, ..Volume::default() })
        }));
        let pods = [["a", "b"], ["b", "c"], ["c", "plain"]].map(|names| {
            let mut pod = Pod::default();
            for name in names {
                let mut volume = proto::k8s::core::v1::Volume::default();
                let source = volume.volume_source.get_or_insert_default();
                source.persistent_volume_claim.get_or_insert_default().claim_name = name.into();
                pod.spec.get_or_insert_default().volumes.push(volume);
            }
            pod
        });
        join_groups(&mut claims, &pods);
        assert_eq!(Vec::from_iter(claims.values().map(|volume| volume.snapshot_group.len())), [3, 3, 3, 1, 0]);
    }
}
