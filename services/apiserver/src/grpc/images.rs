//! `forestay.node.v1.Images` for the whole cluster: forwards each call to the kubelet of the node that it names.

use std::sync::Arc;

use apiserver_request::{state::RequestState, status_error::Result, verbs::Verb};
use apiserver_verbs::Api;
use futures::StreamExt;
use proto::forestay::node::{v1 as wire, v1::images_client::ImagesClient};
use tonic::{Request, Response, Status, Streaming, transport::Channel};

use super::{
    node::{authorize_node, until_end},
    response::status,
};

pub struct ImagesService {
    pub api: Arc<Api>,
}

type RpcResult<T> = std::result::Result<Response<T>, Status>;

impl ImagesService {
    /// Connects to the kubelet of a node. As for other requests to kubelets, this needs the right to `nodes/proxy`.
    async fn kubelet(&self, state: &RequestState, node: &str, verb: Verb) -> Result<ImagesClient<Channel>> {
        authorize_node(&self.api, state, verb, node, "proxy").await?;
        self.api.kubelet_channel(node).await.map(ImagesClient::new)
    }
}

#[tonic::async_trait]
impl wire::images_server::Images for ImagesService {
    async fn list(&self, request: Request<wire::ListImagesRequest>) -> RpcResult<wire::ListImagesResponse> {
        let state = RequestState::of_extensions(request.extensions());
        let request = request.into_inner();
        let mut kubelet = self.kubelet(&state, &request.node, Verb::Get).await.map_err(status)?;
        kubelet.list(request).await
    }

    async fn load(&self, request: Request<Streaming<wire::LoadImagesRequest>>) -> RpcResult<wire::LoadImagesResponse> {
        let state = RequestState::of_extensions(request.extensions());
        let mut requests = request.into_inner();
        let first = requests.message().await?.unwrap_or_default();
        let mut kubelet = self.kubelet(&state, &first.node, Verb::Create).await.map_err(status)?;
        let requests = futures::stream::iter([first]).chain(until_end(requests, self.api.shutdown.clone()));
        kubelet.load(requests).await
    }

    async fn remove(&self, request: Request<wire::RemoveImageRequest>) -> RpcResult<wire::RemoveImageResponse> {
        let state = RequestState::of_extensions(request.extensions());
        let request = request.into_inner();
        let mut kubelet = self.kubelet(&state, &request.node, Verb::Delete).await.map_err(status)?;
        kubelet.remove(request).await
    }
}
