//! Copies imported images to the nodes that lack them (design 0104).
//!
//! A node is checked when it or the catalog changes. Archives pass through this server, so nodes need no access to each other.

pub(crate) mod catalog;
pub(crate) mod inspection;
mod transfer;

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use apiserver_request::status_error::StatusError;
use apiserver_storage::keys::{MASTER_LEASES, prefix_end};
use apiserver_verbs::Api;
use futures::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use proto::{
    etcdserverpb::{RangeRequest, WatchCreateRequest},
    k8s::core::v1::Node,
};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{debug, warn};
use transfer::Holders;

const NODES: &str = "/registry/nodes/";
/// Nodes that are updated at the same time.
const UPDATES_MAX: usize = 4;
const UPDATE_TIMEOUT: Duration = Duration::from_secs(3600);
/// Merges changes, and lets `stay image import` reach the other nodes first. Also the first delay after a failure.
const DELAY: Duration = Duration::from_secs(1);
/// Limits the delay after failures to about four minutes.
const DOUBLINGS_MAX: u32 = 8;
/// Earlier failures are expected while an import runs.
const QUIET_FAILURES: u32 = 6;
/// Without a catalog, larger clusters are not searched for images of earlier releases.
const ADOPTION_NODES_MAX: usize = 100;

/// Yields the name of its node with the result.
type Update<'a> = BoxFuture<'a, (Arc<str>, Result<()>)>;

pub(crate) fn architecture(node: &Node) -> &str {
    node.status.as_ref().and_then(|status| status.node_info.as_ref()).map_or("", |info| info.architecture.as_str())
}

/// Only the reports of such a node may change the catalog.
pub(crate) async fn is_on_a_master(api: &Api, name: &str, node: &Node) -> Result<bool, StatusError> {
    let keys = api.objects.keys(MASTER_LEASES).await?;
    let masters = keys.iter().filter_map(|key| key.strip_prefix(MASTER_LEASES)?.parse::<SocketAddr>().ok());
    let mut ips = masters.map(|master| master.ip()).chain(api.options.advertise.map(|(ip, _)| ip));
    let address = api.connections.backends.kubelets.address(name, node);
    Ok(objects::failover::can_be_probed(node) && address.is_ok_and(|address| ips.any(|ip| ip == address.ip())))
}

/// One API server of the cluster should run this.
pub async fn distribute(api: &Api) -> Infallible {
    loop {
        if let Err(error) = follow(api).await {
            debug!(%error, "cannot watch nodes and imported images, retrying");
        }
        sleep(DELAY).await;
    }
}

async fn follow(api: &Api) -> Result<()> {
    let (store, range_end) = (api.objects.store(), prefix_end(NODES.as_bytes()));
    let all = RangeRequest { key: NODES.into(), range_end: range_end.clone(), keys_only: true, ..Default::default() };
    let listed = store.range(all).await?;
    let start_revision = listed.header.as_ref().map_or(0, |header| header.revision + 1);
    let of_nodes = WatchCreateRequest { key: NODES.into(), range_end, start_revision, ..Default::default() };
    let of_catalog = WatchCreateRequest { key: catalog::KEY.into(), start_revision, ..Default::default() };
    let mut node_changes = store.watch(of_nodes).await?;
    let mut catalog_changes = store.watch(of_catalog).await?;
    let has_catalog = catalog::read(api).await?.1 > 0;
    let nodes = listed.kvs.iter().map(|stored| node_name(&stored.key)).collect();
    let (mut queue, holders) = (Queue { nodes, has_catalog, ..Queue::default() }, Holders::default());
    queue.add_all();
    let mut updates = FuturesUnordered::<Update<'_>>::new();
    loop {
        let next = queue.next_due();
        let due_at = next.as_ref().map_or_else(Instant::now, |(_, at)| *at);
        tokio::select! {
            response = catalog_changes.next() => {
                let response = response.context("the watch ended")??;
                ensure!(!response.canceled, "the watch was canceled");
                if !response.events.is_empty() {
                    queue.has_catalog = true;
                    queue.add_all();
                }
            }
            response = node_changes.next() => {
                let response = response.context("the watch ended")??;
                ensure!(!response.canceled, "the watch was canceled");
                for stored in response.events.iter().filter_map(|event| event.kv.as_ref()) {
                    queue.node_changed(node_name(&stored.key), !stored.value.is_empty());
                }
            }
            () = sleep_until(due_at), if next.is_some() => {
                if let Some((name, _)) = next {
                    queue.start(&name);
                    updates.push(update(api, &holders, name, queue.nodes.len() > 1));
                }
            }
            Some((name, result)) = updates.next() => queue.finish(name, result),
        }
    }
}

fn update<'a>(api: &'a Api, holders: &'a Holders, name: Arc<str>, has_peers: bool) -> Update<'a> {
    Box::pin(async move {
        let result = timeout(UPDATE_TIMEOUT, transfer::update_node(api, holders, &name, has_peers)).await;
        (name, result.unwrap_or_else(|elapsed| Err(elapsed.into())))
    })
}

fn node_name(key: &[u8]) -> Arc<str> {
    String::from_utf8_lossy(key.get(NODES.len()..).unwrap_or_default()).into()
}

/// The nodes to update, each with its number of consecutive failures.
#[derive(Default)]
struct Queue {
    nodes: BTreeSet<Arc<str>>,
    has_catalog: bool,
    waiting: BTreeMap<Arc<str>, (Instant, u32)>,
    running: BTreeMap<Arc<str>, u32>,
}

impl Queue {
    fn add(&mut self, name: Arc<str>) {
        if self.has_catalog || (2..=ADOPTION_NODES_MAX).contains(&self.nodes.len()) {
            let soon = Instant::now() + DELAY;
            let (due_at, _) = self.waiting.entry(name).or_insert((soon, 0));
            *due_at = soon.min(*due_at);
        }
    }

    fn add_all(&mut self) {
        self.nodes.clone().into_iter().for_each(|name| self.add(name));
    }

    fn node_changed(&mut self, name: Arc<str>, exists: bool) {
        if !exists {
            self.nodes.remove(&name);
        } else if self.nodes.insert(name.clone()) && self.nodes.len() == 2 {
            // The first node may have images to adopt.
            self.add_all();
        }
        self.add(name);
    }

    fn next_due(&self) -> Option<(Arc<str>, Instant)> {
        if self.running.len() >= UPDATES_MAX {
            return None;
        }
        let idle = self.waiting.iter().filter(|(name, _)| !self.running.contains_key(*name));
        idle.min_by_key(|(_, (at, _))| *at).map(|(name, (at, _))| (name.clone(), *at))
    }

    fn start(&mut self, name: &Arc<str>) {
        let failures = self.waiting.remove(name).map_or(0, |(_, failures)| failures);
        self.running.insert(name.clone(), failures);
    }

    fn finish(&mut self, name: Arc<str>, result: Result<()>) {
        let failures = self.running.remove(&name).unwrap_or(0);
        let Err(error) = result else { return };
        if failures == QUIET_FAILURES && self.has_catalog {
            warn!(node = %name, error = format!("{error:#}"), "cannot update a node's imported images, retrying");
        }
        let retry_at = Instant::now() + DELAY * 2_u32.pow(failures.min(DOUBLINGS_MAX));
        self.waiting.entry(name).or_insert((retry_at, 0)).1 = failures.saturating_add(1);
    }
}
