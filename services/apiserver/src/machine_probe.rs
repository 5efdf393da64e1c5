//! Asks this master and other nodes whether a node's machine still answers (design 0103).

use std::{net::SocketAddr, sync::Arc};

use apiserver_verbs::Api;
use futures::future::join_all;
use objects::failover::PROBE_DURATION;
use process_runtime::machine_probe::is_silent;
use proto::{
    Kind,
    forestay::node::v1::{Endpoint, Probe, ProbeRequest, network_client::NetworkClient, probe::Target},
    k8s::core::v1::Node,
};

/// True if the machine of `node` answers neither this master nor any of the `observers`, and at least one of them confirms that.
/// An observer on this master's machine counts only if there is no other.
pub async fn is_down(api: &Api, node: &Node, observers: &[Arc<Node>]) -> bool {
    let address_of = |node: &Node| api.connections.backends.kubelets.address(&node.meta().name, node).ok();
    let Some(address) = address_of(node) else { return false };
    let own = api.options.advertise.map(|(ip, _)| ip);
    let mut reports = Vec::new();
    for observer in observers {
        if observers.len() == 1 || address_of(observer).map(|address| address.ip()) != own {
            reports.push(is_answered(api, observer, address));
        }
    }
    let (is_silent_here, reports) = tokio::join!(is_silent(address, PROBE_DURATION), join_all(reports));
    is_silent_here && reports.contains(&Some(false)) && !reports.contains(&Some(true))
}

/// Whether `address` answers the observer; `None` if the observer does not report.
async fn is_answered(api: &Api, observer: &Node, address: SocketAddr) -> Option<bool> {
    let channel = api.connections.backends.kubelets.channel(&observer.meta().name, observer).ok()?;
    let endpoint = Endpoint { address: address.ip().to_string(), port: address.port().into() };
    let request = ProbeRequest { probes: vec![Probe { target: Some(Target::Tcp(endpoint)) }], ..Default::default() };
    let mut client = NetworkClient::new(channel);
    let response = tokio::time::timeout(PROBE_DURATION * 2, client.probe(request)).await.ok()?.ok()?;
    response.get_ref().results.first().map(|result| result.is_answered)
}
