//! `forestay.node.v1.NodeHistory` and `Traffic` for the whole cluster.

use std::sync::Arc;

use apiserver_request::state::RequestState;
use apiserver_verbs::{Api, node_history};
use proto::forestay::node::v1 as wire;
use tonic::{Request, Response, Status, Streaming};

use super::response::status;

pub struct NodeHistoryService(pub Arc<Api>);

type RpcResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl wire::node_history_server::NodeHistory for NodeHistoryService {
    type DeletedPodLogsStream = Streaming<wire::LogsResponse>;

    async fn list_deleted_pods(
        &self,
        request: Request<wire::ListDeletedPodsRequest>,
    ) -> RpcResult<wire::ListDeletedPodsResponse> {
        let state = RequestState::of_extensions(request.extensions());
        node_history::deleted_pods(&self.0, &state, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn deleted_pod_logs(
        &self,
        request: Request<wire::DeletedPodLogsRequest>,
    ) -> RpcResult<Self::DeletedPodLogsStream> {
        let state = RequestState::of_extensions(request.extensions());
        node_history::logs(&self.0, &state, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn list_usage(&self, request: Request<wire::ListUsageRequest>) -> RpcResult<wire::ListUsageResponse> {
        let state = RequestState::of_extensions(request.extensions());
        node_history::usage(&self.0, &state, request.into_inner()).await.map(Response::new).map_err(status)
    }
}

#[tonic::async_trait]
impl wire::traffic_server::Traffic for NodeHistoryService {
    async fn list_traffic(&self, request: Request<wire::ListTrafficRequest>) -> RpcResult<wire::ListTrafficResponse> {
        let state = RequestState::of_extensions(request.extensions());
        node_history::traffic::list(&self.0, &state, request.into_inner()).await.map(Response::new).map_err(status)
    }
}
