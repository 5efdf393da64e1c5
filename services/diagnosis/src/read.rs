//! Reads what explanations need, and nothing else.

use std::time::Duration;

use api_client::{Client, Error, Selection, Target, error::failure, target, target_of};
use futures::{StreamExt, stream};
use proto::{
    Kind,
    forestay::{
        api::v1::{ListChangesRequest, View},
        node::v1::{
            Container, DeletedPodLogsRequest, Endpoint, HistorySelector, ListDeletedPodsRequest, ListTrafficRequest,
            ListUsageRequest, LogsRequest, LogsResponse, Observe, PortForwardRequest, Probe, ProbeRequest, UsageKind,
            network_client::NetworkClient, node_client::NodeClient, probe,
        },
    },
    k8s::core::v1::{Event, Pod},
};
use tokio::time::Instant;
use tonic::{Response, Streaming, transport::Channel};

use crate::{
    explain::{explain, explain_deleted},
    query::{Destination, Query, QueryResult},
    report::{Diagnosis, ObjectRef},
    route::{Address, explain_address},
    snapshot::Snapshot,
    survey::{Survey, of_release, survey, with_contents},
};

/// Requests at the same time.
const REQUESTS_MAX: usize = 16;
/// Each round reads what the last one found to be missing.
const ROUNDS_MAX: usize = 40;
/// Lines of a log that are read. One stack trace can have a hundred.
const LOG_LINES: i64 = 300;
/// What is kept of their end: a line may have any length.
const LOG_BYTES_MAX: usize = 64 << 10;
/// Metadata of a failed port forward: the error of the connection from the kubelet to the pod.
const CONNECT_ERROR: &str = "forestay-connect-error";
/// A node may not answer.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);
/// After this time, no further running pods are examined: each one on a silent node costs a timeout.
const EXAMINATION_TIME: Duration = Duration::from_secs(20);
/// Changes that are read of one object, and of a resource or namespace.
const OBJECT_CHANGES: u32 = 10;
const NAMESPACE_CHANGES: u32 = 500;
const DELETED_PODS: u32 = 10;
/// A claim's usage is taken from the samples of this period.
const USAGE_SECONDS: u32 = 120;
const CLAIMS_MAX: u32 = 1000;

/// Where explanations read from; mostly made of a [`Client`].
#[derive(Clone)]
pub struct Source {
    pub client: Client,
    /// For logs and ports of pods. The API server forwards these requests to the nodes.
    pub nodes: NodeClient<Channel>,
    /// Tries the network from pods.
    pub network: NetworkClient<Channel>,
    /// Whether routes get test requests even if their traffic shows no failure. Callers that poll must not set this.
    pub checks_routes: bool,
}

impl From<&Client> for Source {
    fn from(client: &Client) -> Self {
        Self { client: client.clone(), nodes: client.nodes(), network: client.network(), checks_routes: false }
    }
}

/// Says why an object does not work.
///
/// # Errors
/// The object cannot be read, and no deletion of it is recorded. What else cannot be is in [`Diagnosis::unreadable`].
pub async fn diagnose(source: impl Into<Source>, subject: &Target) -> Result<Diagnosis, Error> {
    complete_diagnosis(source.into(), Snapshot::unread(now()).trying_ports(), subject).await
}

/// As [`diagnose`], and tries Services from the pod of this namespace and name.
///
/// # Errors
/// As [`diagnose`]; or there is no such pod.
pub async fn diagnose_from(
    source: impl Into<Source>,
    subject: &Target,
    (namespace, pod): (&str, &str),
) -> Result<Diagnosis, Error> {
    let source = source.into();
    source.client.get::<Pod>(namespace, pod).await?;
    complete_diagnosis(source, Snapshot::unread(now()).trying_ports().from_pod(namespace, pod), subject).await
}

/// Says why a URL does not work. Users who cannot read all namespaces search only `namespace`.
///
/// # Errors
/// The server does not respond.
pub async fn diagnose_address(source: Source, namespace: &str, address: &Address) -> Result<Diagnosis, Error> {
    let mut snapshot = Snapshot::unread(now()).trying_ports().checking_routes(source.checks_routes);
    let resources = read(&source, &Query::Resources).await?;
    snapshot.answer(Query::Resources, Ok(resources))?;
    let found = complete(&source, &mut snapshot, |snapshot| explain_address(snapshot, namespace, address)).await?;
    Ok(found.with_unreadable(snapshot.unreadable()))
}

async fn complete_diagnosis(source: Source, snapshot: Snapshot, subject: &Target) -> Result<Diagnosis, Error> {
    let mut snapshot = snapshot.checking_routes(source.checks_routes);
    let object = match source.client.get_object(subject.clone(), View::Full).await {
        Err(error) if error.is_not_found() => {
            return complete(&source, &mut snapshot, |snapshot| explain_deleted(snapshot, subject)).await?.ok_or(error);
        }
        found => found?,
    };
    snapshot.answer(Query::Objects(subject.clone()), Ok(QueryResult::Objects(vec![object])))?;
    let found =
        complete(&source, &mut snapshot, |snapshot| with_contents(snapshot, explain(snapshot, subject))).await?;
    Ok(found.with_unreadable(snapshot.unreadable()))
}

/// Says what does not work in a namespace; in all of them, for the namespace "".
///
/// # Errors
/// The server does not answer, or the user may not read the pods.
pub async fn diagnose_namespace(source: impl Into<Source>, namespace: &str) -> Result<Survey, Error> {
    let source = source.into();
    let mut snapshot = Snapshot::unread(now()).checking_routes(source.checks_routes && !namespace.is_empty());
    pods(&source, &mut snapshot, namespace).await?;
    let found = complete(&source, &mut snapshot, |snapshot| survey(snapshot, namespace)).await?;
    Ok(Survey { unreadable: snapshot.unreadable(), ..found })
}

/// As [`diagnose_namespace`], for the objects of one Helm release. Returns `None` if there are none to check.
///
/// # Errors
/// As [`diagnose_namespace`].
pub async fn diagnose_release(source: Source, namespace: &str, release: &str) -> Result<Option<Survey>, Error> {
    let mut snapshot = Snapshot::unread(now()).trying_ports().checking_routes(source.checks_routes);
    pods(&source, &mut snapshot, namespace).await?;
    let found = complete(&source, &mut snapshot, |snapshot| of_release(snapshot, namespace, release)).await?;
    Ok(found.map(|found| Survey { unreadable: snapshot.unreadable(), ..found }))
}

/// Reads the pods of a namespace, without which a survey would be meaningless.
pub async fn pods(source: &Source, snapshot: &mut Snapshot, namespace: &str) -> Result<(), Error> {
    let pods = Query::Objects(target::<Pod>(namespace, ""));
    let answer = read(source, &pods).await?;
    snapshot.answer(pods, Ok(answer))
}

/// Repeats a pure function until nothing that it asks for is missing.
pub async fn complete<T>(
    source: &Source,
    snapshot: &mut Snapshot,
    decide: impl Fn(&Snapshot) -> T,
) -> Result<T, Error> {
    let deadline = Instant::now() + EXAMINATION_TIME;
    for _ in 0..ROUNDS_MAX {
        let decided = decide(snapshot);
        let missing = snapshot.take_missing();
        if missing.is_empty() {
            return Ok(decided);
        }
        let answers = stream::iter(missing).map(|query| async move {
            let is_late =
                matches!(query, Query::RecentLog { .. } | Query::Observation { .. }) && Instant::now() > deadline;
            let answer = if is_late { None } else { Some(Box::pin(read(source, &query)).await) };
            (query, answer)
        });
        let mut answers: Vec<_> = answers.buffer_unordered(REQUESTS_MAX).collect().await;
        answers.sort_by_key(|(query, _)| matches!(query, Query::RouteCheck(_)));
        for (query, answer) in answers {
            // The application may have logged why the check failed.
            if let Query::RouteCheck(route) = &query
                && Instant::now() + NODE_TIMEOUT < deadline
            {
                snapshot.forget_recent_logs(&route.namespace);
            }
            if answer.is_none() {
                snapshot.note_unusable("the logs of some running pods (their nodes responded too slowly)");
            }
            snapshot.answer(query, answer.unwrap_or_else(|| Err(timed_out())))?;
        }
    }
    Ok(decide(snapshot))
}

async fn read(source: &Source, query: &Query) -> Result<QueryResult, Error> {
    let client = &source.client;
    match query {
        Query::Objects(target) if target.name.is_empty() => {
            let (objects, _) = client.list_objects(target.clone(), Selection::default(), View::Full).await?;
            Ok(QueryResult::Objects(objects))
        }
        Query::Objects(target) => Ok(QueryResult::Objects(vec![client.get_object(target.clone(), View::Full).await?])),
        Query::Resources => {
            let mut all = client.resources().await?;
            all.retain(|one| {
                one.namespaced && ["list", "delete"].iter().all(|verb| one.verbs.iter().any(|has| has == verb))
            });
            Ok(QueryResult::Resources(all.iter().map(|one| target_of(one, "", "")).collect()))
        }
        Query::VolumeCopies { node } => within_timeout(volume_copies(client, node)).await,
        Query::Events { namespace, name } => {
            let selection = Selection { fields: format!("involvedObject.name={name}"), ..Selection::default() };
            let (events, _) = client.list_objects(target::<Event>(namespace, ""), selection, View::Full).await?;
            Ok(QueryResult::Objects(events))
        }
        Query::Log { namespace, pod, container, is_previous } => {
            let request = tail_of(container_of(namespace, pod, container), *is_previous);
            within_timeout(async { log(source.nodes.clone().logs(request).await?).await }).await
        }
        Query::RecentLog { namespace, pod, container } => {
            let request = LogsRequest { timestamps: true, ..tail_of(container_of(namespace, pod, container), false) };
            within_timeout(async { log(source.nodes.clone().logs(request).await?).await }).await
        }
        Query::DeletedLog { namespace, pod, uid, node, container, is_previous } => {
            let container = Container { uid: uid.clone(), ..container_of(namespace, pod, container) };
            let request = DeletedPodLogsRequest { request: Some(tail_of(container, *is_previous)), node: node.clone() };
            within_timeout(async { log(client.node_history().deleted_pod_logs(request).await?).await }).await
        }
        Query::DeletedPods(object) => within_timeout(deleted_pods(client, object)).await,
        Query::ClaimUsage { namespace } => within_timeout(claim_usage(client, namespace)).await,
        Query::Traffic(route) => within_timeout(traffic(client, route, false)).await,
        Query::RouteCheck(route) => within_timeout(traffic(client, route, true)).await,
        Query::Host(name) => within_timeout(async { Ok(resolve(name).await) }).await,
        Query::Changes(target) => changes(client, target).await,
        Query::Observation { namespace, pod } => {
            within_timeout(observe(source.network.clone(), container_of(namespace, pod, ""))).await
        }
        Query::Port { namespace, pod, port, at_localhost } => {
            let first = PortForwardRequest {
                target: Some(container_of(namespace, pod, "")),
                port: u32::try_from(*port).unwrap_or_default(),
                at_pod_ip: !at_localhost,
                ..PortForwardRequest::default()
            };
            Ok(QueryResult::Port(within_timeout(connect(source.nodes.clone(), first)).await?))
        }
        Query::Reach { namespace, pod, destination } => {
            let target = match destination.clone() {
                Destination::Name(name) => probe::Target::Name(name),
                Destination::Port { address, port } => {
                    probe::Target::Tcp(Endpoint { address, port: u32::try_from(port).unwrap_or_default() })
                }
            };
            let request = ProbeRequest {
                pod: Some(container_of(namespace, pod, "")),
                probes: vec![Probe { target: Some(target) }],
                ..ProbeRequest::default()
            };
            Ok(QueryResult::Reach(within_timeout(reach(source.network.clone(), request)).await?))
        }
    }
}

async fn volume_copies(client: &Client, node: &str) -> Result<QueryResult, tonic::Status> {
    let request = proto::forestay::node::v1::ListVolumeDirectoriesRequest { node: node.to_owned() };
    let listed = client.volume_directories().list(request).await?;
    Ok(QueryResult::VolumeCopies(listed.into_inner().copies))
}

async fn resolve(name: &str) -> QueryResult {
    let found = tokio::net::lookup_host((name, 0)).await;
    QueryResult::Addresses(found.into_iter().flatten().map(|address| address.ip()).collect())
}

async fn changes(client: &Client, target: &Target) -> Result<QueryResult, Error> {
    let request = ListChangesRequest {
        target: Some(target.clone()),
        limit: if target.name.is_empty() { NAMESPACE_CHANGES } else { OBJECT_CHANGES },
        grouped: target.resource.is_empty(),
        ..ListChangesRequest::default()
    };
    Ok(QueryResult::Changes(client.history().list(request).await?.into_inner().changes))
}

async fn deleted_pods(client: &Client, object: &ObjectRef) -> Result<QueryResult, tonic::Status> {
    let mut selector = HistorySelector { namespace: object.namespace.clone(), ..HistorySelector::default() };
    match object.kind.as_str() {
        Pod::KIND => selector.name.clone_from(&object.name),
        kind => selector.owner = format!("{kind}/{}", object.name),
    }
    let request = ListDeletedPodsRequest { selector: Some(selector), limit: DELETED_PODS };
    Ok(QueryResult::DeletedPods(client.node_history().list_deleted_pods(request).await?.into_inner().pods))
}

async fn claim_usage(client: &Client, namespace: &str) -> Result<QueryResult, tonic::Status> {
    let request = ListUsageRequest {
        kind: UsageKind::Claim.into(),
        selector: Some(HistorySelector { namespace: namespace.to_owned(), ..HistorySelector::default() }),
        since_seconds: USAGE_SECONDS,
        limit: CLAIMS_MAX,
        ..ListUsageRequest::default()
    };
    Ok(QueryResult::Usage(client.node_history().list_usage(request).await?.into_inner().series))
}

async fn traffic(client: &Client, route: &ObjectRef, check: bool) -> Result<QueryResult, tonic::Status> {
    let ObjectRef { kind, namespace, name, .. } = route.clone();
    let request = ListTrafficRequest { kind, namespace, name, check, ..ListTrafficRequest::default() };
    Ok(QueryResult::Traffic(client.traffic().list_traffic(request).await?.into_inner()))
}

async fn observe(mut network: NetworkClient<Channel>, pod: Container) -> Result<QueryResult, tonic::Status> {
    let probes = vec![Probe { target: Some(probe::Target::Observe(Observe {})) }];
    let response = network.probe(ProbeRequest { pod: Some(pod), probes, ..ProbeRequest::default() }).await?;
    let found = response.into_inner().results.into_iter().find_map(|result| result.observation);
    Ok(QueryResult::Observation(found.unwrap_or_default()))
}

fn container_of(namespace: &str, pod: &str, container: &str) -> Container {
    let [namespace, pod, container] = [namespace, pod, container].map(str::to_owned);
    Container { namespace, pod, container, ..Container::default() }
}

async fn within_timeout<T>(request: impl Future<Output = Result<T, tonic::Status>>) -> Result<T, Error> {
    match tokio::time::timeout(NODE_TIMEOUT, request).await {
        Ok(answer) => Ok(answer?),
        Err(_) => Err(timed_out()),
    }
}

fn timed_out() -> Error {
    Error::from_status(failure(504, "Timeout", "the node is not responding"))
}

fn tail_of(container: Container, previous: bool) -> LogsRequest {
    LogsRequest { target: Some(container), previous, tail_lines: Some(LOG_LINES), ..LogsRequest::default() }
}

async fn log(response: Response<Streaming<LogsResponse>>) -> Result<QueryResult, tonic::Status> {
    let mut chunks = response.into_inner();
    let mut text = Vec::new();
    while let Some(part) = chunks.message().await? {
        text.extend_from_slice(&part.chunk);
        text.drain(..text.len().saturating_sub(LOG_BYTES_MAX));
    }
    Ok(QueryResult::Log(String::from_utf8_lossy(&text).into_owned()))
}

/// Opens a connection to a port of a pod, and closes it without sending anything.
async fn connect(
    mut nodes: NodeClient<Channel>,
    first: PortForwardRequest,
) -> Result<Result<(), String>, tonic::Status> {
    let last = PortForwardRequest { close: true, ..PortForwardRequest::default() };
    match nodes.port_forward(stream::iter([first, last])).await {
        Ok(_) => Ok(Ok(())),
        Err(status) => match status.metadata().get(CONNECT_ERROR).and_then(|why| why.to_str().ok()) {
            Some(why) => Ok(Err(why.to_owned())),
            None => Err(status),
        },
    }
}

async fn reach(
    mut network: NetworkClient<Channel>,
    request: ProbeRequest,
) -> Result<Result<Vec<String>, String>, tonic::Status> {
    let results = network.probe(request).await?.into_inner().results;
    let result = results.into_iter().next().ok_or_else(|| tonic::Status::internal("the node returned no result"))?;
    Ok(if result.error.is_empty() { Ok(result.addresses) } else { Err(result.error) })
}

pub fn now() -> i64 {
    process_runtime::clock::system().now().as_second()
}
