//! Ends TCP connections through cluster IPs to pods that are deleted from an unreachable node. Their clients would
//! otherwise retransmit for about 15 minutes. See docs/design/0102.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use api_client::{Client, Reflector, Selection};
use objects::label;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::{
        core::v1::Service,
        discovery::v1::{Endpoint, EndpointSlice},
    },
};
use tokio::time::sleep;

use crate::{conntrack, nodes::NodeSummary, rules};

/// The name and the only key of the index of EndpointSlices that have an endpoint that gets no traffic.
pub const INDEX: &str = "stopped";
/// Lets the reconciler remove the endpoint first.
const DELAY: Duration = Duration::from_secs(1);
/// Each deletion scans the kernel's table.
const PAUSE: Duration = Duration::from_millis(100);
const PAIRS_MAX: usize = 1000;

pub fn index(slice: &EndpointSlice) -> Vec<String> {
    Vec::from_iter(slice.endpoints.iter().any(is_stopped).then(|| INDEX.to_owned()))
}

fn is_stopped(endpoint: &Endpoint) -> bool {
    rules::condition(endpoint).is_none()
}

/// Pairs of a cluster IP and a pod's address. With the cluster IP, a forged slice affects only its own Service.
///
/// `latest` is the current version of `slice`. A force-deleted pod leaves it without ever being terminating.
fn lost(
    service: &Service,
    slice: &EndpointSlice,
    latest: &EndpointSlice,
    is_unreachable: impl Fn(&str) -> bool,
) -> Vec<(IpAddr, IpAddr)> {
    let listed: BTreeSet<_> = latest.endpoints.iter().map(|endpoint| &endpoint.addresses).collect();
    let is_deleted = |endpoint: &Endpoint| {
        endpoint.conditions.unwrap_or_default().terminating == Some(true) || !listed.contains(&endpoint.addresses)
    };
    let pair = |endpoint: &Endpoint| {
        let pod: IpAddr = endpoint.addresses.first()?.parse().ok()?;
        let mut own = rules::cluster_addresses(service.spec.as_ref()?).into_iter();
        let own = own.find(|own| own.is_ipv4() == pod.is_ipv4())?;
        is_unreachable(endpoint.node_name.as_deref()?).then_some((own, pod))
    };
    slice.endpoints.iter().filter(|endpoint| is_stopped(endpoint) && is_deleted(endpoint)).filter_map(pair).collect()
}

pub fn start(client: Client, reflector: Reflector, tasks: &Tasks, shutdown: &Shutdown) {
    let (following, shutdown) = (follow(client, reflector, tasks.clone(), shutdown.clone()), shutdown.clone());
    tasks.spawn("lost endpoints", async move {
        tokio::select! {
            () = shutdown.triggered() => {}
            () = following => {}
        }
    });
}

async fn follow(client: Client, reflector: Reflector, tasks: Tasks, shutdown: Shutdown) {
    let (services, slices) = (reflector.cache::<Service>(), reflector.cache::<EndpointSlice>());
    let mut changes = reflector.changes();
    while slices.by_index(INDEX, INDEX).is_empty() {
        if changes.recv_all().await.is_empty() {
            return;
        }
    }
    let builder = Reflector::builder(client).watch_entries::<NodeSummary>("", "nodes", Selection::default());
    let watch = builder.start(&tasks, shutdown);
    let (nodes, mut node_changes, mut handled) = (NodeSummary::cache(&watch), watch.changes(), BTreeSet::new());
    let mut previous = slices.by_index(INDEX, INDEX);
    watch.synced().await;
    loop {
        let of_slice = |slice: &EndpointSlice| {
            let service = services.get(&slice.meta().namespace, slice.meta().labels.get(label::SERVICE_NAME)?)?;
            let latest = slices.get(&slice.meta().namespace, &slice.meta().name).unwrap_or_default();
            Some(lost(&service, slice, &latest, |name| nodes.get("", name).is_some_and(|node| node.is_unreachable)))
        };
        let current = slices.by_index(INDEX, INDEX);
        let pairs: BTreeSet<_> =
            previous.iter().chain(&current).filter_map(|slice| of_slice(slice)).flatten().collect();
        previous = current;
        sleep(DELAY).await;
        for &(service, pod) in pairs.difference(&handled).take(PAIRS_MAX) {
            conntrack::delete_connections(service, pod).await;
            sleep(PAUSE).await;
        }
        handled = pairs;
        let batch = tokio::select! {
            batch = changes.recv_all() => batch,
            batch = node_changes.recv_all() => batch,
        };
        if batch.is_empty() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::k8s::discovery::v1::EndpointConditions;

    use super::*;

    #[test]
    fn only_deleted_pods_on_unreachable_nodes_lose_their_connections() {
        let endpoint = |address: &str, node: &str, terminating, serving| Endpoint {
            addresses: vec![address.to_owned()],
            node_name: Some(node.to_owned()),
            conditions: Some(EndpointConditions {
                ready: Some(false),
                serving: Some(serving),
                terminating: Some(terminating),
            }),
            ..Endpoint::default()
        };
        let endpoints = vec![
            endpoint("10.244.0.1", "down", true, false),
            endpoint("10.244.0.2", "down", false, false),
            endpoint("10.244.0.3", "down", true, true),
            endpoint("10.244.1.1", "up", true, false),
        ];
        let (mut service, slice) = (Service::default(), EndpointSlice { endpoints, ..EndpointSlice::default() });
        service.spec.get_or_insert_default().cluster_ips = vec!["fd00::7".to_owned(), "10.96.0.7".to_owned()];
        let expected = (IpAddr::from([10, 96, 0, 7]), IpAddr::from([10, 244, 0, 1]));
        assert_eq!(lost(&service, &slice, &slice, |node| node == "down"), [expected]);
        let force_deleted = (expected.0, IpAddr::from([10, 244, 0, 2]));
        assert_eq!(lost(&service, &slice, &EndpointSlice::default(), |node| node == "down"), [expected, force_deleted]);
    }
}
