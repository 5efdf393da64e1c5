//! `forestay.node.v1.Node` for the whole cluster: forwards each call to the kubelet that runs the pod.

use std::sync::Arc;

use apiserver_request::{
    Target,
    state::RequestState,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use apiserver_verbs::{
    Api,
    handlers::connect::{ContainerConnection, Session},
};
use futures::{Stream, StreamExt, stream::BoxStream};
use process_runtime::{
    drain::{self, DrainOnDrop},
    shutdown::Shutdown,
};
use prost::Message;
use proto::forestay::node::{v1 as wire, v1::node_client::NodeClient};
use tonic::{Request, Response, Status, Streaming, transport::Channel};

use super::response::status;

pub struct NodeService {
    pub api: Arc<Api>,
}

impl NodeService {
    /// Connects to the container that a request names.
    pub(super) async fn connect(
        &self,
        state: &RequestState,
        requested: Option<wire::Container>,
        session: Session<'_>,
    ) -> Result<ContainerConnection> {
        let requested = requested.filter(|requested| !requested.namespace.is_empty() && !requested.pod.is_empty());
        let requested =
            requested.ok_or_else(|| StatusError::bad_request("target.namespace and target.pod are required"))?;
        let pods = self.api.find("", "pods").ok_or_else(StatusError::unknown_resource)?;
        let (namespace, name, subresource) = (&requested.namespace, &requested.pod, session.subresource());
        let target = Target { resource: pods, namespace, name, subresource };
        let found = self.api.connect(state, target, &requested.container, session).await?;
        if !requested.uid.is_empty() && requested.uid != found.target.uid {
            let why = format!("the pod with that name has UID {}, not {}", found.target.uid, requested.uid);
            return Err(StatusError::conflict(pods, &requested.pod, &why));
        }
        Ok(found)
    }

    /// Connects to the kubelet of a node.
    async fn kubelet(&self, state: &RequestState, name: &str, subresource: &str) -> Result<NodeClient<Channel>> {
        authorize_node(&self.api, state, Verb::Get, name, subresource).await?;
        self.api.kubelet(name).await
    }
}

type RpcResult<T> = std::result::Result<Response<T>, Status>;
type RpcStream<T> = BoxStream<'static, std::result::Result<T, Status>>;

/// Authorizes a request for a subresource of a node.
pub async fn authorize_node(api: &Api, state: &RequestState, verb: Verb, name: &str, subresource: &str) -> Result<()> {
    if name.is_empty() {
        return Err(StatusError::bad_request("node is required: specify a node name"));
    }
    let resource = api.find("", "nodes").ok_or_else(StatusError::unknown_resource)?;
    api.authorize(state, verb, &Target { resource, namespace: "", name, subresource }).await.map(drop)
}

/// Requires a permission for `nodes/proxy` that is not limited to named nodes.
pub async fn authorize_all_nodes(api: &Api, state: &RequestState, verb: Verb) -> Result<()> {
    let resource = api.find("", "nodes").ok_or_else(StatusError::unknown_resource)?;
    api.authorize(state, verb, &Target { resource, namespace: "", name: "", subresource: "proxy" }).await.map(drop)
}

#[tonic::async_trait]
impl wire::node_server::Node for NodeService {
    type LogsStream = RpcStream<wire::LogsResponse>;

    async fn logs(&self, request: Request<wire::LogsRequest>) -> RpcResult<Self::LogsStream> {
        let state = RequestState::of_extensions(request.extensions());
        let request = request.into_inner();
        let mut found = self.connect(&state, request.target.clone(), Session::Logs).await.map_err(status)?;
        let request = wire::LogsRequest { target: Some(found.target), ..request };
        let responses = found.client.logs(request).await?.into_inner();
        Ok(Response::new(responses.boxed()))
    }

    type ExecStream = RpcStream<wire::StreamResponse>;

    async fn exec(&self, request: Request<Streaming<wire::StreamRequest>>) -> RpcResult<Self::ExecStream> {
        self.run_command(request, true).await
    }

    type AttachStream = RpcStream<wire::StreamResponse>;

    async fn attach(&self, request: Request<Streaming<wire::StreamRequest>>) -> RpcResult<Self::AttachStream> {
        self.run_command(request, false).await
    }

    type PortForwardStream = RpcStream<wire::PortForwardResponse>;

    async fn port_forward(
        &self,
        request: Request<Streaming<wire::PortForwardRequest>>,
    ) -> RpcResult<Self::PortForwardStream> {
        let state = RequestState::of_extensions(request.extensions());
        let mut requests = request.into_inner();
        let mut first = requests.message().await?.unwrap_or_default();
        let ports: Vec<u16> = u16::try_from(first.port).into_iter().collect();
        let mut found =
            self.connect(&state, first.target.take(), Session::PortForward(&ports)).await.map_err(status)?;
        first.target = Some(found.target.clone());
        let requests = futures::stream::iter([first]).chain(until_end(requests, self.api.shutdown.clone()));
        let responses = found.client.port_forward(requests).await?.into_inner();
        Ok(Response::new(DrainOnDrop::new(responses, drain::TIMEOUT, Message::encoded_len).boxed()))
    }

    async fn stats(&self, request: Request<wire::StatsRequest>) -> RpcResult<wire::StatsResponse> {
        let state = RequestState::of_extensions(request.extensions());
        let request = request.into_inner();
        let mut kubelet = self.kubelet(&state, &request.node, "stats").await.map_err(status)?;
        kubelet.stats(request).await
    }

    async fn import_image(
        &self,
        _request: Request<Streaming<wire::ImportImageRequest>>,
    ) -> RpcResult<wire::ImportImageResponse> {
        Err(Status::unimplemented("images must be imported directly on a node: connect to the address of its kubelet"))
    }
}

impl NodeService {
    /// Reads the first message of exec or attach, and connects to its container.
    async fn run_command(
        &self,
        request: Request<Streaming<wire::StreamRequest>>,
        is_exec: bool,
    ) -> RpcResult<RpcStream<wire::StreamResponse>> {
        use wire::stream_request::Input;
        let state = RequestState::of_extensions(request.extensions());
        let mut requests = request.into_inner();
        let Some(wire::StreamRequest { input: Some(Input::Start(mut start)) }) = requests.message().await? else {
            return Err(Status::invalid_argument("the first message must contain `start`"));
        };
        let container = start.target.take();
        let session = if is_exec { Session::Exec(&start) } else { Session::Attach(&start) };
        let mut found = self.connect(&state, container, session).await.map_err(status)?;
        start.target = Some(found.target.clone());
        let drain_timeout = drain::command_timeout(start.stdin, start.tty);
        let first = wire::StreamRequest { input: Some(Input::Start(start)) };
        let requests = futures::stream::iter([first]).chain(until_end(requests, self.api.shutdown.clone()));
        let responses = if is_exec { found.client.exec(requests).await } else { found.client.attach(requests).await };
        Ok(Response::new(DrainOnDrop::new(responses?.into_inner(), drain_timeout, Message::encoded_len).boxed()))
    }
}

/// The client's requests until it disconnects or this server stops. While the kubelet waits for more requests, the client's
/// connection cannot be closed.
pub(super) fn until_end<T: Send + 'static>(
    requests: Streaming<T>,
    shutdown: Shutdown,
) -> impl Stream<Item = T> + Send + 'static {
    requests
        .take_until(async move { shutdown.triggered().await })
        .take_while(|request| futures::future::ready(request.is_ok()))
        .filter_map(|request| futures::future::ready(request.ok()))
}
