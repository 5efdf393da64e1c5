//! Copies the sized and replicated volumes of a pod from one snapshot.

use std::time::Duration;

use anyhow::{Context, Result};
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::certificates::Holder;
use proto::forestay::node::v1::{
    ExportVolumeRequest, SnapshotVolumesRequest, SnapshotVolumesResponse, volumes_client::VolumesClient,
};
use tokio::time::{sleep, timeout};
use tonic::{Code, Status, Streaming};

use crate::{
    inventory::Volume,
    transfer::{CHUNK_TIMEOUT, refused},
};

const BUSY_DELAY: Duration = Duration::from_secs(1);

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
