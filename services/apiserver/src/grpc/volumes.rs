//! `forestay.node.v1.Volumes`, `VolumeDirectories` and `VolumeMoves`: forwards each call to the kubelet of the node that it names.

use std::sync::Arc;

use apiserver_request::{state::RequestState, status_error::Result, verbs::Verb};
use apiserver_verbs::Api;
use futures::StreamExt;
use proto::forestay::node::{
    v1 as wire,
    v1::{
        volume_directories_client::VolumeDirectoriesClient, volume_moves_client::VolumeMovesClient,
        volumes_client::VolumesClient,
    },
};
use tonic::{Request, Response, Status, Streaming, transport::Channel};

use super::{
    node::{authorize_node, until_end},
    response::status,
};

pub struct VolumesService(pub Arc<Api>);

type RpcResult<T> = std::result::Result<Response<T>, Status>;

impl VolumesService {
    /// Connects to the kubelet of a node. Reading needs `create` on `nodes/proxy` too: monitoring often has `get`.
    async fn kubelet(&self, state: &RequestState, node: &str) -> Result<VolumesClient<Channel>> {
        self.channel(state, Verb::Create, node).await.map(VolumesClient::new)
    }

    async fn channel(&self, state: &RequestState, verb: Verb, node: &str) -> Result<Channel> {
        authorize_node(&self.0, state, verb, node, "proxy").await?;
        self.0.kubelet_channel(node).await
    }
}

#[tonic::async_trait]
impl wire::volumes_server::Volumes for VolumesService {
    type ExportStream = Streaming<wire::ExportVolumeResponse>;
    type SnapshotStream = Streaming<wire::SnapshotVolumesResponse>;

    async fn snapshot(&self, request: Request<wire::SnapshotVolumesRequest>) -> RpcResult<Self::SnapshotStream> {
        let state = RequestState::of_extensions(request.extensions());
        let request = request.into_inner();
        let mut kubelet = self.kubelet(&state, &request.node).await.map_err(status)?;
        Ok(Response::new(kubelet.snapshot(request).await?.into_inner()))
    }

    async fn export(&self, request: Request<wire::ExportVolumeRequest>) -> RpcResult<Self::ExportStream> {
        let state = RequestState::of_extensions(request.extensions());
        let request = request.into_inner();
        let mut kubelet = self.kubelet(&state, &request.node).await.map_err(status)?;
        Ok(Response::new(kubelet.export(request).await?.into_inner()))
    }

    async fn import(
        &self,
        request: Request<Streaming<wire::ImportVolumeRequest>>,
    ) -> RpcResult<wire::ImportVolumeResponse> {
        let state = RequestState::of_extensions(request.extensions());
        let mut requests = request.into_inner();
        let first = requests.message().await?.unwrap_or_default();
        let mut kubelet = self.kubelet(&state, &first.node).await.map_err(status)?;
        let requests = futures::stream::iter([first]).chain(until_end(requests, self.0.shutdown.clone()));
        kubelet.import(requests).await
    }
}

#[tonic::async_trait]
impl wire::volume_moves_server::VolumeMoves for VolumesService {
    type SessionStream = Streaming<wire::VolumeMoveResponse>;

    async fn session(&self, request: Request<Streaming<wire::VolumeMoveRequest>>) -> RpcResult<Self::SessionStream> {
        let state = RequestState::of_extensions(request.extensions());
        let mut requests = request.into_inner();
        let first = requests.message().await?.unwrap_or_default();
        // With `nodes/proxy`, the controller could also replace images.
        authorize_node(&self.0, &state, Verb::Create, &first.node, "volumes").await.map_err(status)?;
        let channel = self.0.kubelet_channel(&first.node).await.map_err(status)?;
        let requests = futures::stream::iter([first]).chain(until_end(requests, self.0.shutdown.clone()));
        Ok(Response::new(VolumeMovesClient::new(channel).session(requests).await?.into_inner()))
    }
}

#[tonic::async_trait]
impl wire::volume_directories_server::VolumeDirectories for VolumesService {
    async fn list(
        &self,
        request: Request<wire::ListVolumeDirectoriesRequest>,
    ) -> RpcResult<wire::ListVolumeDirectoriesResponse> {
        let state = RequestState::of_extensions(request.extensions());
        let request = request.into_inner();
        let channel = self.channel(&state, Verb::Get, &request.node).await.map_err(status)?;
        VolumeDirectoriesClient::new(channel).list(request).await
    }

    async fn purge(
        &self,
        request: Request<wire::PurgeVolumeDirectoryRequest>,
    ) -> RpcResult<wire::PurgeVolumeDirectoryResponse> {
        let state = RequestState::of_extensions(request.extensions());
        let request = request.into_inner();
        let channel = self.channel(&state, Verb::Delete, &request.node).await.map_err(status)?;
        VolumeDirectoriesClient::new(channel).purge(request).await
    }
}
