//! The gRPC service `forestay.cluster.v1.Gateways` of a master.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

use api_client::{Client, Reflector};
use futures::future::BoxFuture;
use gateway_controller::Tables;
use gateway_table::Message;
use objects::load_balancer::gateway_nodes;
use process_runtime::{
    grpc::ConnectInfo,
    shutdown::{Shutdown, Tasks},
};
use proto::forestay::cluster::v1::{
    GatewayUpdate, WatchGatewaysRequest, WatchGatewaysResponse,
    gateways_server::{Gateways, GatewaysServer},
};
use tokio::sync::{Notify, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// The names of the gateway nodes, once they are known.
type Placement = watch::Receiver<Option<BTreeSet<String>>>;
/// The version of each table that a node has, by the uid of its Gateway.
type Versions = BTreeMap<String, u64>;
type Sender = mpsc::Sender<Result<WatchGatewaysResponse, Status>>;
/// Completes once this master's tables may be outdated. Its streams end then, so that nodes use another master.
pub type StoreLost = Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

pub struct Service {
    client: Option<Client>,
    tables: watch::Receiver<Option<Tables>>,
    /// Nodes are watched from the first call on.
    placement: OnceLock<Placement>,
    store_lost: StoreLost,
    shutdown: Shutdown,
}

/// `client` must be allowed to watch nodes. Without it, no node is a gateway node.
pub fn server(
    client: Option<Client>,
    tables: watch::Receiver<Option<Tables>>,
    store_lost: StoreLost,
    shutdown: Shutdown,
) -> GatewaysServer<Service> {
    GatewaysServer::new(Service { client, tables, placement: OnceLock::new(), store_lost, shutdown })
        .max_decoding_message_size(4096)
}

#[tonic::async_trait]
impl Gateways for Service {
    type WatchStream = ReceiverStream<Result<WatchGatewaysResponse, Status>>;

    async fn watch(&self, request: Request<WatchGatewaysRequest>) -> Result<Response<Self::WatchStream>, Status> {
        // Only the certificate counts, so that revoking it ends the stream.
        let peer = request.extensions().get::<ConnectInfo>().and_then(|info| info.peer.clone()).unwrap_or_default();
        let node = request.into_inner().node;
        if peer.common_name != format!("system:node:{node}")
            || !peer.organizations.iter().any(|it| it == "system:nodes")
        {
            return Err(Status::permission_denied(
                "watching a node's Gateways requires the certificate of that node's kubelet",
            ));
        }
        let placement = self.placement.get_or_init(|| follow_nodes(self.client.clone(), self.shutdown.clone())).clone();
        let (tables, store_lost, shutdown) = (self.tables.clone(), (self.store_lost)(), self.shutdown.clone());
        // A slow node skips versions instead of queueing them.
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = store_lost => {}
                () = shutdown.triggered() => {}
                () = sender.closed() => {}
                _ = stream(&node, placement, tables, &sender) => {}
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

fn follow_nodes(client: Option<Client>, shutdown: Shutdown) -> Placement {
    let (sender, receiver) = watch::channel(None);
    tokio::spawn(async move {
        let Some(client) = client else {
            sender.send_replace(Some(BTreeSet::new()));
            return shutdown.triggered().await;
        };
        let (tasks, changed) = (Tasks::new(), Arc::new(Notify::new()));
        let notify = changed.clone();
        let builder = Reflector::builder(client).on_meta("", "nodes", move |_, before, after| {
            if before.map(|node| (&node.uid, &node.labels)) != after.map(|node| (&node.uid, &node.labels)) {
                notify.notify_one();
            }
        });
        let reflector = builder.start(&tasks, shutdown.clone());
        let following = async {
            reflector.synced().await;
            while let Some(nodes) = reflector.metadata("", "nodes") {
                let chosen = Some(gateway_nodes(nodes.list().iter().map(|node| &node.metadata)));
                sender.send_if_modified(|sent| std::mem::replace(sent, chosen) != *sent);
                changed.notified().await;
            }
        };
        tokio::select! {
            () = shutdown.triggered() => {}
            () = following => {}
        }
    });
    receiver
}

/// Sends changes until a channel closes. A node that is not a gateway node is told to run nothing.
async fn stream(
    node: &str,
    mut placement: Placement,
    mut tables: watch::Receiver<Option<Tables>>,
    sender: &Sender,
) -> Option<()> {
    let mut sent = None;
    loop {
        let is_chosen = placement.borrow_and_update().as_ref().map(|nodes| nodes.contains(node));
        let pending = match (is_chosen, &*tables.borrow_and_update()) {
            (Some(true), Some(wanted)) => messages(&mut sent, wanted),
            (Some(false), _) => messages(&mut sent, &Tables::new()),
            _ => Vec::new(),
        };
        for message in pending {
            sender.send(Ok(message)).await.ok()?;
        }
        tokio::select! {
            changed = placement.changed() => changed.ok()?,
            changed = tables.changed(), if is_chosen == Some(true) => changed.ok()?,
        }
    }
}

/// The messages that bring a node from `sent` to `wanted`. Updates `sent`.
fn messages(sent: &mut Option<Versions>, wanted: &Tables) -> Vec<WatchGatewaysResponse> {
    let message = |update| WatchGatewaysResponse { uids: wanted.keys().map(|id| id.uid.clone()).collect(), update };
    let sent = sent.replace(wanted.iter().map(|(id, table)| (id.uid.clone(), table.version())).collect());
    let updates = wanted.iter().flat_map(|(id, table)| {
        let version = sent.as_ref().and_then(|sent| sent.get(&id.uid)).copied().unwrap_or(0);
        table.since(version).into_iter().map(move |update| GatewayUpdate {
            uid: id.uid.clone(),
            namespace: id.namespace.clone(),
            name: id.name.clone(),
            table: update.encode_to_vec().into(),
        })
    });
    let mut messages: Vec<_> = updates.map(Some).map(message).collect();
    if messages.is_empty() && sent.is_none_or(|sent| sent.len() != wanted.len()) {
        messages.push(message(None));
    }
    messages
}

#[cfg(test)]
mod tests {
    use gateway_controller::GatewayId;
    use gateway_table::{Table, Update, VersionedTable};

    use super::*;

    #[tokio::test]
    async fn node_receives_tables_only_while_it_is_a_gateway_node() {
        let id = GatewayId { namespace: "shop".into(), name: "web".into(), uid: "1".into() };
        let mut table = VersionedTable::default();
        table.apply(Update::full(Table::default()));
        let (_tables, tables) = watch::channel(Some(Tables::from([(id, table)])));
        let ((chosen, placement), (sender, mut receiver)) = (watch::channel(None), mpsc::channel(1));
        tokio::spawn(async move { stream("a", placement, tables, &sender).await });
        for node in ["b", "a", "b", "a"] {
            chosen.send_replace(Some([node.to_owned()].into()));
            let message = receiver.recv().await.unwrap().unwrap();
            let is_full = message.update.map(|update| Update::decode(update.table).unwrap().is_full);
            assert_eq!((message.uids.len(), is_full), if node == "a" { (1, Some(true)) } else { (0, None) });
        }
    }
}
