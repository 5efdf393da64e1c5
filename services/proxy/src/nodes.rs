//! The addresses from which the cluster's nodes connect.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

use api_client::{Cache, Client, Entry, Error, Reflector, Selection};
use ipnet::IpNet;
use objects::{ip_family::nth_address, load_balancer::GATEWAYS_ANNOTATION, taint::UNREACHABLE};
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Object,
    k8s::{core::v1::Node, meta::v1::ObjectMeta},
};
use tokio::sync::{Notify, watch};

const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

pub struct NodeSummary {
    pub meta: ObjectMeta,
    /// Its internal addresses, and the first of each pod range, which it uses in tunnels.
    pub addresses: Vec<IpAddr>,
    pub reports_proxies: bool,
    pub is_unreachable: bool,
}

impl NodeSummary {
    pub fn cache(reflector: &Reflector) -> Cache<Self> {
        reflector.entries("", "nodes").expect("nodes are watched as summaries")
    }
}

impl Entry for NodeSummary {
    fn read(object: &Object) -> Result<Self, Error> {
        let Node { metadata, spec, status } = object.decode_as()?;
        let ObjectMeta { name, uid, labels, creation_timestamp, annotations, .. } = metadata.unwrap_or_default();
        let internal = status.iter().flat_map(|status| &status.addresses).filter(|it| it.r#type == "InternalIP");
        let ranges = spec.iter().flat_map(|spec| &spec.pod_cidrs);
        let tunnels = ranges.filter_map(|range| nth_address(range.parse().ok()?, 1));
        Ok(Self {
            meta: ObjectMeta { name, uid, labels, creation_timestamp, ..ObjectMeta::default() },
            addresses: internal.filter_map(|it| it.address.parse().ok()).chain(tunnels).collect(),
            reports_proxies: annotations.contains_key(GATEWAYS_ANNOTATION),
            is_unreachable: spec.iter().flat_map(|spec| &spec.taints).any(|taint| taint.key == UNREACHABLE),
        })
    }

    fn meta(&self) -> &ObjectMeta {
        &self.meta
    }
}

/// The addresses of all other nodes. Few nodes need them, so the watch starts on first use.
pub struct OtherNodes {
    demand: Arc<Notify>,
    pub addresses: watch::Receiver<Option<BTreeSet<IpAddr>>>,
}

impl OtherNodes {
    pub fn start(client: Client, own_name: String, tasks: &Tasks, shutdown: &Shutdown) -> Self {
        let (demand, (sender, addresses)) = (Arc::new(Notify::new()), watch::channel(None));
        let (demanded, watches, stop) = (demand.clone(), tasks.clone(), shutdown.clone());
        let following = async move {
            demanded.notified().await;
            let builder = Reflector::builder(client).watch_entries::<NodeSummary>("", "nodes", Selection::default());
            let reflector = builder.start(&watches, stop);
            let mut changes = reflector.changes();
            reflector.synced().await;
            loop {
                let others = NodeSummary::cache(&reflector).list().into_iter().filter(|it| it.meta.name != own_name);
                let current = Some(BTreeSet::from_iter(others.flat_map(|it| it.addresses.clone())));
                sender.send_if_modified(|sent| std::mem::replace(sent, current) != *sent);
                if changes.recv_all().await.is_empty() {
                    return;
                }
            }
        };
        let shutdown = shutdown.clone();
        tasks.spawn("addresses of other nodes", async move {
            tokio::select! {
                () = shutdown.triggered() => {}
                () = following => {}
            }
        });
        Self { demand, addresses }
    }

    /// Empty until the watch has synced.
    pub fn ranges(&self) -> Vec<IpNet> {
        self.demand.notify_one();
        self.addresses.borrow().iter().flatten().map(|address| IpNet::from(*address)).collect()
    }

    /// Starts the watch and waits briefly for it.
    pub async fn prefetch(&mut self) {
        self.demand.notify_one();
        let _ = tokio::time::timeout(SYNC_TIMEOUT, self.addresses.wait_for(Option::is_some)).await;
    }
}
