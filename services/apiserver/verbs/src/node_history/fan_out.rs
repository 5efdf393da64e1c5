//! Sends one request to all kubelets, within one deadline.

use std::time::Duration;

use apiserver_request::status_error::{Result, StatusError};
use apiserver_storage::keys;
use futures::{StreamExt as _, stream};
use objects::{
    condition,
    load_balancer::gateway_nodes,
    node::{has_stock_kubelet, kubelet_port},
};
use prost::Message as _;
use proto::{
    Kind as _,
    forestay::node::v1::{SkippedNode, node_history_client::NodeHistoryClient},
    k8s::core::v1::Node,
};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, timeout, timeout_at},
};
use tonic::{Code, Response, Status, transport::Channel};

use crate::Api;

const TIMEOUT: Duration = Duration::from_secs(4);
const NODES_AT_ONCE: usize = 64;
pub(super) const RESPONSE_BYTES_MAX: usize = 6 << 20;
/// Log requests are exempt from priority and fairness, so this bounds their memory.
static FAN_OUTS: Semaphore = Semaphore::const_new(32);

pub(super) type Client = NodeHistoryClient<Channel>;
/// Nodes by name, each with its channel or the reason that it has none.
type Channels = Vec<(String, Result<Channel, String>)>;

/// Passes each response to `add`, and returns the nodes without one. An empty `only` selects all nodes.
pub(super) async fn ask_nodes<T, F: Future<Output = Result<Response<T>, Status>>>(
    api: &Api,
    only: &str,
    ask: impl Fn(Client) -> F,
    add: impl FnMut(&str, T),
) -> Result<Vec<SkippedNode>> {
    let _permit = permit().await?;
    let ask = move |channel: Channel| ask(Client::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX));
    Ok(ask_each(clients(api, only).await?, "0.4", ask, add).await)
}

pub(super) async fn permit() -> Result<SemaphorePermit<'static>> {
    let busy = || StatusError::too_many_requests("too many node history requests: try again later", 1);
    timeout(TIMEOUT, FAN_OUTS.acquire()).await.map_err(|_| busy())?.map_err(|_| busy())
}

/// `version` is the first release that serves the request.
pub(super) async fn ask_each<T, F: Future<Output = Result<Response<T>, Status>>>(
    clients: Channels,
    version: &str,
    ask: impl Fn(Channel) -> F,
    mut add: impl FnMut(&str, T),
) -> Vec<SkippedNode> {
    let (deadline, mut requests, mut skipped) = (Instant::now() + TIMEOUT, Vec::new(), Vec::new());
    for (name, client) in clients {
        match client.map(&ask) {
            Ok(request) => requests.push(async move { (name, timeout_at(deadline, request).await) }),
            Err(reason) => skipped.push(SkippedNode { name, reason }),
        }
    }
    let mut responses = stream::iter(requests).buffer_unordered(NODES_AT_ONCE);
    while let Some((name, response)) = responses.next().await {
        let reason = match response {
            Ok(Ok(response)) => {
                add(&name, response.into_inner());
                continue;
            }
            Ok(Err(status)) if status.code() == Code::Unimplemented => {
                format!("it runs a Forestay version earlier than {version}")
            }
            Ok(Err(status)) => status.message().to_owned(),
            Err(_) => format!("no response within {} s", TIMEOUT.as_secs()),
        };
        skipped.push(SkippedNode { name, reason });
    }
    skipped.sort_by(|one, other| one.name.cmp(&other.name));
    skipped
}

/// Other nodes are not asked, so they cannot make a route appear broken.
pub(super) async fn gateways(api: &Api) -> Result<Channels> {
    let prefix = keys::resource_prefix(api.find("", "nodes").ok_or_else(StatusError::unknown_resource)?);
    let (mut nodes, mut channels) = (Vec::new(), Vec::new());
    api.objects.for_each(&prefix, 0, |entry| nodes.extend(proto::envelope::metadata(&entry.raw).ok())).await?;
    let names = gateway_nodes(&nodes);
    for name in names {
        channels.extend(clients(api, &name).await?);
    }
    Ok(channels)
}

async fn clients(api: &Api, only: &str) -> Result<Channels> {
    let mut clients = Vec::new();
    // Hollow nodes have no port, and retain nothing.
    let mut add = |node: Option<Node>| {
        let node = node.filter(|node| kubelet_port(node).is_some());
        clients.extend(node.map(|node| (node.meta().name.clone(), client(api, &node))));
    };
    if only.is_empty() {
        let prefix = keys::resource_prefix(api.find("", "nodes").ok_or_else(StatusError::unknown_resource)?);
        api.objects.for_each(&prefix, 0, |entry| add(Node::decode(entry.raw.clone()).ok())).await?;
    } else {
        add(api.objects.read("", only).await?);
    }
    Ok(clients)
}

fn client(api: &Api, node: &Node) -> Result<Channel, String> {
    let ready = node.status.as_ref().and_then(|status| condition::find(&status.conditions, condition::READY));
    if ready.is_some_and(|ready| ready.status == condition::UNKNOWN) {
        return Err("it is unreachable".to_owned());
    }
    if has_stock_kubelet(node) {
        return Err("it runs the upstream Kubernetes kubelet".to_owned());
    }
    let channel = api.connections.backends.kubelets.channel(&node.meta().name, node);
    channel.map_err(|error| error.message().to_owned())
}
