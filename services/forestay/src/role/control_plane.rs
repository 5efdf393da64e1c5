//! The endpoints of the control plane as this machine knows them, which Services must leave alone.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use futures::future::join_all;
use process_runtime::{tick::sleep, tls};
use tokio::{
    net::lookup_host,
    sync::watch,
    time::{Instant, timeout},
};

use super::ProcessContext;

const POLL_INTERVAL: Duration = Duration::from_secs(5);
const RESOLVE_INTERVAL: Duration = Duration::from_secs(60);
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);

/// Hosts and ports.
type Hosts = BTreeSet<(String, u16)>;

/// Returns the current endpoints, and a future that keeps them up to date.
pub(crate) async fn follow(
    context: &ProcessContext,
) -> (watch::Receiver<BTreeSet<SocketAddr>>, impl Future<Output = Infallible>) {
    let (mut known, mut resolved_at) = (hosts(context), Instant::now());
    let mut answers = BTreeMap::new();
    let (sender, receiver) = watch::channel(resolve(&known, &mut answers).await);
    let following = async move {
        loop {
            sleep(POLL_INTERVAL).await;
            let current = hosts(context);
            if current != known || resolved_at.elapsed() > RESOLVE_INTERVAL {
                let endpoints = resolve(&current, &mut answers).await;
                sender.send_if_modified(|sent| std::mem::replace(sent, endpoints) != *sent);
                (known, resolved_at) = (current, Instant::now());
            }
        }
    };
    (receiver, following)
}

/// The control plane's addresses that are in the load balancer pool.
pub(crate) fn in_pool(context: &ProcessContext) -> BTreeSet<IpAddr> {
    let settings = context.latest();
    let pool = &settings.load_balancer_addresses;
    if pool.is_empty() {
        return BTreeSet::new();
    }
    let addresses = hosts(context).into_iter().filter_map(|(host, _)| host.parse().ok());
    let addresses = addresses.chain(context.settings.local().advertise_addresses());
    addresses.filter(|address| pool.iter().any(|range| range.contains(*address))).collect()
}

/// Completes when [`in_pool`] differs from `known`.
pub(crate) async fn until_changed_in_pool(context: &ProcessContext, known: &BTreeSet<IpAddr>) {
    if context.latest().load_balancer_addresses.is_empty() {
        return std::future::pending().await;
    }
    while in_pool(context) == *known {
        sleep(POLL_INTERVAL).await;
    }
}

/// A master reads the store's membership, which includes masters that are down. A node knows the API servers that it uses.
fn hosts(context: &ProcessContext) -> Hosts {
    let settings = context.latest();
    let parse = |urls: &[String]| tls::endpoints(urls).unwrap_or_default();
    let mut hosts =
        Hosts::from_iter(context.servers.as_ref().map_or_else(|| parse(&settings.servers), tls::Servers::all));
    hosts.extend(
        settings
            .addresses
            .virtual_addresses()
            .into_iter()
            .map(|address| (address.to_string(), settings.ports.api_port)),
    );
    if let Some(store) = &context.store {
        let peers = store.members().unwrap_or_default().into_iter().flat_map(|member| member.peer_ur_ls);
        for (host, peer_port) in peers.chain([settings.local().peer_url()]).flat_map(|url| parse(&[url])) {
            hosts.extend([(host.clone(), peer_port), (host, settings.ports.api_port)]);
        }
        hosts.extend(store.witness().into_iter().flat_map(|witness| parse(&[witness.url])));
    }
    hosts
}

/// A host whose lookup fails keeps its last entry in `answers`.
async fn resolve(hosts: &Hosts, answers: &mut BTreeMap<(String, u16), Vec<SocketAddr>>) -> BTreeSet<SocketAddr> {
    let lookups: Vec<_> = hosts.iter().map(|host| timeout(RESOLVE_TIMEOUT, lookup_host(host.clone()))).collect();
    for (answer, host) in join_all(lookups).await.into_iter().zip(hosts) {
        if let Ok(Ok(endpoints)) = answer {
            answers.insert(host.clone(), endpoints.collect());
        }
    }
    answers.retain(|host, _| hosts.contains(host));
    answers.values().flatten().copied().filter(|endpoint| !endpoint.ip().is_loopback()).collect()
}
