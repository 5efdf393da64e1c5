//! Kubelet server: the gRPC services of `forestay.node.v1` for logs, exec, attach, port-forward, stats, images and
//! tries of the network, and [the HTTPS API](http_api) of Kubernetes' kubelet on the same port.
//!
//! Only the apiserver and administrators may use gRPC. The apiserver authorizes its own clients.

pub mod claim_usage;
mod direct_clients;
pub mod ephemeral_usage;
mod history;
pub mod http_api;
mod image_archives;
mod images;
mod logs;
mod metrics;
pub mod network;
mod observation;
pub mod pod_resources;
pub mod stats;
mod stream_budget;
mod streaming;
mod summary;
pub mod traffic;
pub mod usage_sampler;
mod volume_directories;
mod volume_moves;
mod volumes;

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    pin::Pin,
    sync::Arc,
    time::Duration,
};

use futures::{Stream, StreamExt, TryStreamExt, stream};
use kubelet_history::{deleted_pods::DeletedPods, usage::UsageHistory};
use kubelet_host::grpc::server::{Accepted, serve, tls_client};
use objects::annotation::DEFAULT_CONTAINER;
use parking_lot::Mutex;
use process_runtime::{
    connection_limit::ClientLimiter,
    grpc::{CONNECTION_AGE_MAX, Connection, SYSTEM_MASTERS, accept, limit_anonymous},
    shutdown::Shutdown,
    tls::{ClientAuth, Peer, server_config},
};
use proto::{
    Kind,
    forestay::node::v1::{
        Container as Target, ImportImageRequest, ImportImageResponse, LogsRequest, LogsResponse, PortForwardRequest,
        PortForwardResponse, StatsRequest, StatsResponse, StreamRequest, StreamResponse,
        image_archives_server::ImageArchivesServer,
        images_server::ImagesServer,
        network_server::NetworkServer,
        node_history_server::NodeHistoryServer,
        node_server::{Node, NodeServer},
        traffic_server::TrafficServer,
        volume_directories_server::VolumeDirectoriesServer,
        volume_moves_server::VolumeMovesServer,
        volumes_server::VolumesServer,
    },
    k8s::core::v1::Pod,
};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{
    Extensions, Request, Response, Status, Streaming,
    service::{Routes, RoutesBuilder},
    transport::Server,
};
use tracing::info;

use crate::{
    ServerTls,
    eviction::Threshold,
    imported_images::ImportedImages,
    pod::{
        dns::ClusterDns,
        runtime_config::NodeConfig,
        snapshot::{spec, status},
    },
    runtime::{Container, Error, Runtime, Sandbox, namespace::NetworkNamespace},
    static_pods::NodePods,
    volume::replicas::{self, Replicas},
    volume_data::{UsageMeter, VolumeData},
};
use direct_clients::DirectClients;
use http_api::HttpApi;
use stats::StatsProvider;
use stream_budget::{StreamBudget, StreamKind};

/// Connections that wait at once to learn whether their certificates are revoked.
const CHECKS_MAX: usize = 256;
/// Interval of HTTP/2 pings on idle connections. API servers send their own more often.
const KEEP_ALIVE: Duration = Duration::from_secs(30);
/// Concurrent HTTP/2 streams of a connection. An API server has one connection for all logs and sessions of this node.
const STREAMS_MAX: u32 = 4096;
/// Connections without a client certificate, such as those of Prometheus: of all addresses, and of one.
const ANONYMOUS_CONNECTIONS_MAX: usize = 256;
const CLIENT_ANONYMOUS_CONNECTIONS_MAX: usize = 64;
/// What is held for a pod that does not read its input. [`StreamBudget`] limits the total, so the connection need not.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
const CONNECTION_WINDOW_BYTES: u32 = STREAMS_MAX * STREAM_WINDOW_BYTES;

/// Implements `forestay.node.v1`.
#[derive(Clone)]
pub struct NodeService {
    runtime: Arc<dyn Runtime>,
    pods: NodePods,
    stats: Arc<StatsProvider>,
    streams: Arc<StreamBudget>,
    volume_retention: Option<Duration>,
    replicas: Option<Arc<Replicas>>,
    dns: ClusterDns,
    volumes: Option<(VolumeData, Arc<UsageMeter>, Vec<Threshold>)>,
    history: Option<(Arc<DeletedPods>, Arc<Mutex<UsageHistory>>)>,
    traffic: Option<Arc<traffic::TrafficCollector>>,
    imported_images: Option<Arc<ImportedImages>>,
    /// False only in tests without TLS.
    requires_administrator: bool,
}

impl NodeService {
    pub fn new(
        runtime: Arc<dyn Runtime>,
        node_config: NodeConfig,
        pods: NodePods,
        requires_administrator: bool,
    ) -> Self {
        let streams = StreamBudget::new(process_runtime::memory_limit::memory_bytes() as u64);
        let stats = Arc::new(StatsProvider::new(runtime.clone(), node_config));
        Self {
            stats,
            streams,
            runtime,
            pods,
            volume_retention: None,
            replicas: None,
            dns: ClusterDns::default(),
            volumes: None,
            history: None,
            traffic: None,
            imported_images: None,
            requires_administrator,
        }
    }

    /// Reports how long the files of deleted volumes are kept; `None` if pods have no files.
    #[must_use]
    pub fn with_volume_retention(self, volume_retention: Option<Duration>) -> Self {
        Self { volume_retention, ..self }
    }

    /// Serves the data of the built-in volumes. A restore stays clear of the eviction `thresholds`.
    #[must_use]
    pub fn with_volumes(self, data: VolumeData, meter: Arc<UsageMeter>, thresholds: Vec<Threshold>) -> Self {
        Self { volumes: Some((data, meter, thresholds)), ..self }
    }

    #[must_use]
    pub fn with_replicas(self, replicas: Option<Arc<Replicas>>) -> Self {
        Self { replicas, ..self }
    }

    fn replica_statuses(&self) -> std::collections::BTreeMap<String, replicas::Status> {
        self.replicas.as_ref().map(|replicas| replicas.statuses()).unwrap_or_default()
    }

    /// Serves deleted pods and past usage.
    #[must_use]
    pub fn with_history(self, deleted_pods: Arc<DeletedPods>, usage: Arc<Mutex<UsageHistory>>) -> Self {
        Self { history: Some((deleted_pods, usage)), ..self }
    }

    pub fn with_traffic(self, collector: Arc<traffic::TrafficCollector>) -> Self {
        Self { traffic: Some(collector), ..self }
    }

    /// With the DNS that pods ask.
    #[must_use]
    pub fn with_dns(self, dns: ClusterDns) -> Self {
        Self { dns, ..self }
    }

    /// Serves gRPC and `http` until shutdown.
    ///
    /// # Errors
    /// TLS cannot be set up, or the server fails.
    pub async fn serve(
        self,
        http: HttpApi,
        listener: TcpListener,
        tls: Option<Arc<ServerTls>>,
        shutdown: Shutdown,
    ) -> anyhow::Result<()> {
        info!(address = %listener.local_addr()?, "serving forestay.node.v1 and the kubelet's HTTPS API");
        let mut routes = RoutesBuilder::default();
        let (health, health_server) = tonic_health::server::health_reporter();
        health.set_serving::<NodeServer<Self>>().await;
        health.set_serving::<ImagesServer<Self>>().await;
        health.set_serving::<NetworkServer<Self>>().await;
        let reflection = process_runtime::reflection::Reflection::new(proto::DESCRIPTORS);
        routes.add_service(health_server).add_service(reflection);
        routes.add_service(ImageArchivesServer::new(self.clone()));
        routes.add_service(ImagesServer::new(self.clone())).add_service(NetworkServer::new(self.clone()));
        if let Some((data, meter, thresholds)) = self.volumes.clone() {
            let directories =
                volume_directories::VolumeDirectoriesService { node: self.clone(), data: data.clone(), meter };
            routes.add_service(VolumeDirectoriesServer::new(directories));
            let volumes = volumes::VolumesService::start(self.clone(), data, thresholds);
            routes.add_service(VolumeMovesServer::new(volume_moves::VolumeMovesService::start(volumes.clone())));
            routes.add_service(VolumesServer::new(volumes));
        }
        if let Some((deleted_pods, usage)) = self.history.clone() {
            routes.add_service(NodeHistoryServer::new(history::HistoryService {
                node: self.clone(),
                deleted_pods,
                usage,
            }));
        }
        if let Some(collector) = self.traffic.clone() {
            routes.add_service(TrafficServer::new(traffic::TrafficService { node: self.clone(), collector }));
        }
        routes.add_service(NodeServer::new(self));
        let router = http.add_to(routes.routes().into_axum_router());
        let server = Server::builder()
            .accept_http1(true)
            .max_concurrent_streams(STREAMS_MAX)
            .max_connection_age(CONNECTION_AGE_MAX)
            .http2_keepalive_interval(Some(KEEP_ALIVE))
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let incoming = match tls {
            Some(tls) => {
                let protocols = &["h2", "http/1.1"];
                let config = server_config(&tls.identity, &tls.client_ca_pem, ClientAuth::Optional, protocols)?;
                let limiter = ClientLimiter::new(ANONYMOUS_CONNECTIONS_MAX, CLIENT_ANONYMOUS_CONNECTIONS_MAX);
                let accepted = without_revoked(accept(listener, config, shutdown.clone()), tls.is_revoked.clone());
                let direct = DirectClients::new(router.clone(), shutdown.clone());
                let keep_administrators = move |connection: Connection| {
                    if connection.info().peer.as_ref().is_some_and(is_administrator) {
                        return std::future::ready(Ok(Some(Accepted::tls(connection))));
                    }
                    direct.accept(connection);
                    std::future::ready(Ok(None))
                };
                limit_anonymous(accepted, limiter).try_filter_map(keep_administrators).boxed()
            }
            None => TcpListenerStream::new(listener).map_ok(Accepted::plain).boxed(),
        };
        Ok(serve(server, Routes::from(router), incoming, shutdown).await?)
    }

    /// Authorizes a request by its extensions.
    fn authorize(&self, request: &Extensions) -> Result<(), Status> {
        if !self.requires_administrator {
            return Ok(());
        }
        let peer = tls_client(request).and_then(|info| info.peer.as_ref());
        match peer {
            Some(peer) if is_administrator(peer) => Ok(()),
            Some(peer) => Err(Status::permission_denied(format!(
                "\"{}\" is not allowed to access the kubelet directly: connect through the API server",
                peer.common_name
            ))),
            None => {
                Err(Status::unauthenticated("a client certificate for an API server or an administrator is required"))
            }
        }
    }

    fn pod(&self, target: &Target) -> Result<Arc<Pod>, Status> {
        let Target { namespace, pod: name, uid, .. } = target;
        let pod = self.pods.find(namespace, name, uid);
        pod.ok_or_else(|| Status::not_found(format!("pod \"{namespace}/{name}\" is not on this node")))
    }

    /// The newest attempt of the container, or the one before it.
    async fn container(&self, target: &Target, is_previous: bool) -> Result<Container, Status> {
        let pod = self.pod(target)?;
        let name = container_name(&pod, target)?;
        let state = self.runtime.pod(&pod.meta().uid).await.map_err(|error| to_status(&error))?;
        logs::attempt(&pod, &state, &name, is_previous).cloned().map_err(Status::failed_precondition)
    }

    async fn open_log(&self, target: &Target, request: &LogsRequest) -> Result<ResponseStream<LogsResponse>, Status> {
        let permit = self.streams.acquire(&target.namespace, StreamKind::Log)?;
        let container = self.container(target, request.previous).await?;
        Ok(permit.attach(logs::read(&self.runtime, &container, request).await?))
    }

    async fn running(&self, target: &Target) -> Result<Container, Status> {
        let container = self.container(target, false).await?;
        if container.is_running() {
            return Ok(container);
        }
        Err(Status::failed_precondition(format!("container \"{}\" is not running", container.name)))
    }
}

fn is_administrator(peer: &Peer) -> bool {
    peer.organizations.iter().any(|organization| organization == SYSTEM_MASTERS)
}

/// Closes the connections of revoked certificates before they send a request.
fn without_revoked(
    accepted: impl Stream<Item = std::io::Result<Connection>> + Send + 'static,
    is_revoked: crate::IsRevoked,
) -> stream::BoxStream<'static, std::io::Result<Connection>> {
    let checked = accepted.map(move |connection| {
        let certificate = connection.as_ref().ok().and_then(|connection| connection.info().certificate.clone());
        let asking = certificate.map(|certificate| is_revoked(certificate));
        async move {
            let is_refused = match asking {
                Some(asking) => asking.await,
                None => false,
            };
            (!is_refused).then_some(connection)
        }
    });
    checked.buffer_unordered(CHECKS_MAX).filter_map(std::future::ready).boxed()
}

/// The requested container. Without a name the pod's default container, or else its first.
fn container_name(pod: &Pod, target: &Target) -> Result<String, Status> {
    let spec = spec(pod);
    let names: Vec<&str> = objects::pod::container_names(pod).collect();
    let wanted = match target.container.as_str() {
        "" => match (pod.meta().annotations.get(DEFAULT_CONTAINER), spec.containers.as_slice()) {
            (Some(name), _) => name.as_str(),
            (None, [first, ..]) => first.name.as_str(),
            (None, []) => "",
        },
        name => name,
    };
    if names.contains(&wanted) {
        return Ok(wanted.to_owned());
    }
    let message =
        format!("container {wanted} is not valid for pod {}: choose one of [{}]", pod.meta().name, names.join(" "));
    Err(Status::invalid_argument(message))
}

/// The pod's IP address; localhost where the runtime has no network namespaces.
fn pod_ip(pod: &Pod, sandbox: &Sandbox) -> Result<IpAddr, Status> {
    if sandbox.network_namespace == NetworkNamespace::Own {
        return Ok(Ipv4Addr::LOCALHOST.into());
    }
    // A pod in the host's network has the node's address.
    let ip = sandbox.ips.first().copied().or_else(|| status(pod).pod_ip.parse().ok());
    ip.ok_or_else(|| Status::failed_precondition("the pod has no IP address yet"))
}

pub(crate) fn to_status(error: &Error) -> Status {
    match error {
        Error::NotFound(message) => Status::not_found(message),
        Error::Conflict(message) => Status::failed_precondition(message),
        Error::Refused(message) => Status::internal(message),
        Error::Timeout { .. } => Status::deadline_exceeded(error.to_string()),
        Error::Unavailable(message) => Status::unavailable(message),
    }
}

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl Node for NodeService {
    type LogsStream = ResponseStream<LogsResponse>;
    type ExecStream = ResponseStream<StreamResponse>;
    type AttachStream = ResponseStream<StreamResponse>;
    type PortForwardStream = ResponseStream<PortForwardResponse>;

    async fn logs(&self, request: Request<LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        self.authorize(request.extensions())?;
        let request = request.into_inner();
        let target = request.target.clone().ok_or_else(|| Status::invalid_argument("target: name a container"))?;
        self.open_log(&target, &request).await.map(Response::new)
    }

    async fn exec(&self, request: Request<Streaming<StreamRequest>>) -> Result<Response<Self::ExecStream>, Status> {
        self.authorize(request.extensions())?;
        let (start, input) = streaming::start(request.into_inner()).await?;
        if start.command.is_empty() {
            return Err(Status::invalid_argument("command: specify a program to run"));
        }
        let target = start.target.clone().unwrap_or_default();
        let permit = self.streams.acquire(&target.namespace, StreamKind::Command)?;
        let container = self.running(&target).await?;
        let session = self.runtime.exec(&container.id, &start.command, &streaming::streams(&start)).await;
        let session = session.map_err(|error| to_status(&error))?;
        Ok(Response::new(streaming::run(session, &start, input, permit)))
    }

    async fn attach(&self, request: Request<Streaming<StreamRequest>>) -> Result<Response<Self::AttachStream>, Status> {
        self.authorize(request.extensions())?;
        let (start, input) = streaming::start(request.into_inner()).await?;
        let target = start.target.clone().unwrap_or_default();
        let permit = self.streams.acquire(&target.namespace, StreamKind::Command)?;
        let container = self.running(&target).await?;
        let session = self.runtime.attach(&container.id, &streaming::streams(&start)).await;
        let session = session.map_err(|error| to_status(&error))?;
        Ok(Response::new(streaming::run(session, &start, input, permit)))
    }

    async fn port_forward(
        &self,
        request: Request<Streaming<PortForwardRequest>>,
    ) -> Result<Response<Self::PortForwardStream>, Status> {
        self.authorize(request.extensions())?;
        let mut input = request.into_inner();
        let first = input.message().await?;
        let first =
            first.ok_or_else(|| Status::invalid_argument("the first request must specify the pod and the port"))?;
        let pod = self.pod(&first.target.clone().unwrap_or_default())?;
        let permit = self.streams.acquire(&pod.meta().namespace, StreamKind::PortForward)?;
        let state = self.runtime.pod(&pod.meta().uid).await.map_err(|error| to_status(&error))?;
        let sandbox = state.live_sandbox();
        let sandbox = sandbox.ok_or_else(|| Status::failed_precondition("the pod is not running"))?;
        let addresses = match first.at_pod_ip {
            true => vec![pod_ip(&pod, sandbox)?],
            // A program may listen in one IP family only.
            false if sandbox.ips.iter().any(IpAddr::is_ipv6) => {
                vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]
            }
            false => vec![Ipv4Addr::LOCALHOST.into()],
        };
        let connected = streaming::connect_in(&sandbox.network_namespace, &addresses, first.port).await?;
        Ok(Response::new(streaming::forward(connected, first, input, permit)))
    }

    async fn stats(&self, request: Request<StatsRequest>) -> Result<Response<StatsResponse>, Status> {
        self.authorize(request.extensions())?;
        Ok(Response::new(self.stats.stats(&self.pods.list()).await))
    }

    async fn import_image(
        &self,
        request: Request<Streaming<ImportImageRequest>>,
    ) -> Result<Response<ImportImageResponse>, Status> {
        self.authorize(request.extensions())?;
        let mut input = request.into_inner();
        let first = input.message().await?;
        let first = first.ok_or_else(|| Status::invalid_argument("the first request must specify the image"))?;
        if first.image.is_empty() {
            return Err(Status::invalid_argument("image: a name is required, in the form \"name:tag\""));
        }
        let rest = input.filter_map(async |request| request.ok().map(|request| request.chunk));
        let archive = stream::iter([first.chunk]).chain(rest).filter(|chunk| std::future::ready(!chunk.is_empty()));
        let id = self.runtime.import_image(&first.image, &first.changes, archive.boxed()).await;
        Ok(Response::new(ImportImageResponse { id: id.map_err(|error| to_status(&error))? }))
    }
}
