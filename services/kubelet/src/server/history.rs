//! `forestay.node.v1.NodeHistory` for this node. The API server applies defaults, and hides earlier namespaces.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream;
use jiff::Timestamp;
use kubelet_history::{deleted_pods::DeletedPods, log, selector::Selector, usage::UsageHistory};
use kubelet_host::tasks;
use parking_lot::Mutex;
use proto::{
    Kind as _,
    forestay::node::v1::{
        DeletedPodLogsRequest, HistorySelector, ListDeletedPodsRequest, ListDeletedPodsResponse, ListUsageRequest,
        ListUsageResponse, LogsRequest, LogsResponse, node_history_server::NodeHistory,
    },
    k8s::core::v1::Pod,
};
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use super::{NodeService, ResponseStream, StreamKind, container_name, logs};

/// Requests must not occupy the threads that pods need.
static THREADS: Semaphore = Semaphore::const_new(2);

pub struct HistoryService {
    pub node: NodeService,
    pub deleted_pods: Arc<DeletedPods>,
    pub usage: Arc<Mutex<UsageHistory>>,
}

#[tonic::async_trait]
impl NodeHistory for HistoryService {
    type DeletedPodLogsStream = ResponseStream<LogsResponse>;

    async fn list_deleted_pods(
        &self,
        request: Request<ListDeletedPodsRequest>,
    ) -> Result<Response<ListDeletedPodsResponse>, Status> {
        self.node.authorize(request.extensions())?;
        let (request, store) = (request.into_inner(), self.deleted_pods.clone());
        let (selector, limit) = (parse(request.selector.unwrap_or_default())?, request.limit as usize);
        blocking(move || store.list(&selector, limit)).await.map(Response::new)
    }

    async fn deleted_pod_logs(
        &self,
        request: Request<DeletedPodLogsRequest>,
    ) -> Result<Response<Self::DeletedPodLogsStream>, Status> {
        self.node.authorize(request.extensions())?;
        let (request, store) = (request.into_inner().request.unwrap_or_default(), self.deleted_pods.clone());
        let namespace = request.target.as_ref().map_or("", |target| &target.namespace);
        let permit = self.node.streams.acquire(namespace, StreamKind::Log)?;
        let limit = request.limit_bytes;
        let text = blocking(move || read_log(&store, &request)).await??;
        Ok(Response::new(permit.attach(logs::messages(logs::limited(stream::iter([Ok(text)]), limit)))))
    }

    async fn list_usage(&self, request: Request<ListUsageRequest>) -> Result<Response<ListUsageResponse>, Status> {
        self.node.authorize(request.extensions())?;
        let (request, usage) = (request.into_inner(), self.usage.clone());
        let selector = parse(request.selector.clone().unwrap_or_default())?;
        blocking(move || usage.lock().list(&request, &selector, Timestamp::now().as_second())).await.map(Response::new)
    }
}

pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    let permit = THREADS.acquire().await;
    let done = tasks::blocking(move || {
        let _permit = permit;
        work()
    });
    done.await.map_err(|error| Status::internal(error.to_string()))
}

fn parse(selector: HistorySelector) -> Result<Selector, Status> {
    Selector::parse(selector).map_err(|error| Status::invalid_argument(error.to_string()))
}

fn read_log(store: &DeletedPods, request: &LogsRequest) -> Result<Bytes, Status> {
    let target = request.target.clone().unwrap_or_default();
    let [namespace, name, uid] = [&target.namespace, &target.pod, &target.uid].map(String::clone);
    let selector = parse(HistorySelector { namespace, name, uid, ..HistorySelector::default() })?;
    let gone = || Status::not_found(format!("deleted pod {:?} is no longer retained", target.pod));
    let record = store.list(&selector, 1).pods.pop().ok_or_else(gone)?;
    let pod = Pod { status: record.status_before_deletion, ..record.pod.unwrap_or_default() };
    let container = container_name(&pod, &target)?;
    // As for a live pod, the last run of a container in back-off is also its previous one.
    let state = objects::pod::container_status(&pod, &container).and_then(|status| status.state.as_ref());
    let previous = request.previous && state.is_none_or(|state| state.waiting.is_none());
    let index = record.logs.iter().position(|log| log.container == container && log.previous == previous);
    let index = index.ok_or_else(|| {
        let why = if previous { "has no previous run" } else { "never started, or its log has already been removed" };
        Status::failed_precondition(format!("container {container:?} in deleted pod {:?} {why}", target.pod))
    })?;
    let text = store.log(&pod.meta().uid, index).map_err(|_| gone())?;
    let tail = request.tail_lines.map(|lines| usize::try_from(lines).unwrap_or(0));
    Ok(log::select(&text, tail, logs::since(request, Timestamp::now()), request.timestamps).into())
}
