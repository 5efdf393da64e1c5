//! Sends one request to all kubelets, within one deadline.

use std::time::Duration;

use apiserver_request::status_error::{Result, StatusError};
use apiserver_storage::keys;
use futures::{StreamExt as _, stream};
use objects::{
    condition,
    node::{has_stock_kubelet, kubelet_port},
};
use prost::Message as _;
use proto::{
    Kind as _,
    forestay::node::v1::{SkippedNode, node_history_client::NodeHistoryClient},
    k8s::core::v1::Node,
};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout, timeout_at},
};
use tonic::{Code, Response, Status, transport::Channel};

use crate::Api;

const TIMEOUT: Duration = Duration::from_secs(4);
const NODES_AT_ONCE: usize = 64;
const RESPONSE_BYTES_MAX: usize = 6 << 20;
/// Log requests are exempt from priority and fairness, so this bounds their memory.
static FAN_OUTS: Semaphore = Semaphore::const_new(32);

pub(super) type Client = NodeHistoryClient<Channel>;

/// Passes each response to `add`, and returns the nodes without one. An empty `only` selects all nodes.
pub(super) async fn ask_nodes<T, F: Future<Output = Result<Response<T>, Status>>>(
    api: &Api,
    only: &str,
    ask: impl Fn(Client) -> F,
    mut add: impl FnMut(&str, T),
) -> Result<Vec<SkippedNode>> {
    let busy = |_| StatusError::too_many_requests("too many node history requests: try again later", 1);
    let _permit = timeout(TIMEOUT, FAN_OUTS.acquire()).await.map_err(busy)?;
    let clients = clients(api, only).await?;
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
                "it runs a Forestay version earlier than 0.4".to_owned()
            }
            Ok(Err(status)) => status.message().to_owned(),
            Err(_) => format!("no response within {} s", TIMEOUT.as_secs()),
        };
        skipped.push(SkippedNode { name, reason });
    }
    skipped.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(skipped)
}

async fn clients(api: &Api, only: &str) -> Result<Vec<(String, Result<Client, String>)>> {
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

fn client(api: &Api, node: &Node) -> Result<Client, String> {
    let ready = node.status.as_ref().and_then(|status| condition::find(&status.conditions, condition::READY));
    if ready.is_some_and(|ready| ready.status == condition::UNKNOWN) {
        return Err("it is unreachable".to_owned());
    }
    if has_stock_kubelet(node) {
        return Err("it runs the upstream Kubernetes kubelet".to_owned());
    }
    let channel = api.connections.backends.kubelets.channel(&node.meta().name, node);
    Ok(Client::new(channel.map_err(|error| error.message().to_owned())?).max_decoding_message_size(RESPONSE_BYTES_MAX))
}
