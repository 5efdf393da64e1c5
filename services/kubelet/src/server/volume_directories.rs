//! The volume directories on this node's disk: `forestay.node.v1.VolumeDirectories`.

use std::sync::Arc;

use kubelet_host::tasks;
use proto::forestay::node::v1::{
    ListVolumeDirectoriesRequest, ListVolumeDirectoriesResponse, PurgeVolumeDirectoryRequest,
    PurgeVolumeDirectoryResponse, VolumeCopy, VolumeDirectory, volume_directories_server::VolumeDirectories,
};
use tonic::{Request, Response, Status};

use super::NodeService;
use crate::{
    volume::replicas,
    volume_data::{self, Directory, UsageMeter, VolumeData},
};

pub struct VolumeDirectoriesService {
    pub node: NodeService,
    pub data: VolumeData,
    pub meter: Arc<UsageMeter>,
}

fn describe_copy((volume, status): (String, replicas::Status)) -> VolumeCopy {
    VolumeCopy {
        volume,
        mountable: status.mountable,
        frozen: status.frozen,
        disk: format!("{:?}", status.disk),
        resync_percent: status.resync_percent.map(u32::from),
        waiting: status.waiting.map(|reason| reason.to_string()).unwrap_or_default(),
        error: status.error.unwrap_or_default(),
    }
}

#[tonic::async_trait]
impl VolumeDirectories for VolumeDirectoriesService {
    async fn list(
        &self,
        request: Request<ListVolumeDirectoriesRequest>,
    ) -> Result<Response<ListVolumeDirectoriesResponse>, Status> {
        self.node.authorize(request.extensions())?;
        // Otherwise a directory that is about to return would be reported as missing.
        self.data.catch_up().await.map_err(|error| Status::failed_precondition(format!("{error:#}")))?;
        let (path, root) = (self.data.root.clone(), self.data.root.display().to_string());
        let list = move || -> std::io::Result<Vec<Directory>> {
            let stranded = volume_data::list_stranded(&path).into_iter().map(|(directory, _)| directory);
            Ok(volume_data::list(&path)?.into_iter().chain(stranded).collect())
        };
        let listed = tasks::blocking(list).await.unwrap_or_else(|error| Err(error.into()));
        let listed = listed.map_err(|error| Status::internal(format!("cannot list {root}: {error}")))?;
        let usage = self.meter.usage().await;
        let describe = |directory: Directory| VolumeDirectory {
            used_bytes: usage.get(&directory).map(|used| used.bytes),
            deleted_seconds: directory.deleted_seconds,
            name: directory.name,
        };
        let directories = listed.into_iter().map(describe).collect();
        let retention_seconds = self.node.volume_retention.map(|retention| retention.as_secs());
        let copies = self.node.replica_statuses().into_iter().map(describe_copy).collect();
        Ok(Response::new(ListVolumeDirectoriesResponse { root, directories, retention_seconds, copies }))
    }

    async fn purge(
        &self,
        request: Request<PurgeVolumeDirectoryRequest>,
    ) -> Result<Response<PurgeVolumeDirectoryResponse>, Status> {
        self.node.authorize(request.extensions())?;
        let PurgeVolumeDirectoryRequest { name, deleted_seconds, .. } = request.into_inner();
        let purged = self.data.purge(Directory { name, deleted_seconds }).await;
        purged.map_err(|error| Status::failed_precondition(format!("{error:#}")))?;
        Ok(Response::new(PurgeVolumeDirectoryResponse {}))
    }
}
