//! `forestay.node.v1.Network` for the whole cluster: forwards each request to the kubelet of its node or pod.

use std::sync::Arc;

use apiserver_request::{
    Target,
    state::RequestState,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use apiserver_verbs::{Api, handlers::connect::Session};
use proto::forestay::node::{v1 as wire, v1::network_client::NetworkClient};
use tonic::{Request, Response, Status, transport::Channel};

use super::{node::NodeService, response::status};

pub struct NetworkService {
    pub api: Arc<Api>,
}

impl NetworkService {
    /// Connects to the kubelet. From a pod one connects to what a command in it could, so this needs the right to run one;
    /// from a node, that to `nodes/proxy`.
    async fn kubelet(&self, state: &RequestState, request: &mut wire::ProbeRequest) -> Result<NetworkClient<Channel>> {
        if let Some(pod) = request.pod.take() {
            let command = wire::StreamStart::default();
            let found =
                NodeService { api: self.api.clone() }.connect(state, Some(pod), Session::Exec(&command)).await?;
            request.pod = Some(found.target);
            request.node = found.node;
        } else if request.node.is_empty() {
            return Err(StatusError::bad_request("a node or pod is required as the source of the probe"));
        } else {
            let resource = self.api.find("", "nodes").ok_or_else(StatusError::unknown_resource)?;
            let target = Target { resource, namespace: "", name: &request.node, subresource: "proxy" };
            self.api.authorize(state, Verb::Create, &target).await?;
        }
        self.api.kubelet_channel(&request.node).await.map(NetworkClient::new)
    }
}

#[tonic::async_trait]
impl wire::network_server::Network for NetworkService {
    async fn probe(
        &self,
        request: Request<wire::ProbeRequest>,
    ) -> std::result::Result<Response<wire::ProbeResponse>, Status> {
        let state = RequestState::of_extensions(request.extensions());
        let mut request = request.into_inner();
        let mut kubelet = self.kubelet(&state, &mut request).await.map_err(status)?;
        kubelet.probe(request).await
    }
}
