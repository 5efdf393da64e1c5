//! Bootstrap controller: creates the default roles and the first StorageClass, and keeps the system namespaces and
//! PriorityClasses, the `kubernetes` Service with the endpoints of all running apiservers, and the `kube-dns` Service.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use apiserver_kinds::SYSTEM_CLASSES;
use apiserver_request::status_error::{Result, StatusError};
use apiserver_storage::{keys, store_error};
use futures::{
    FutureExt,
    future::{try_join, try_join_all},
};
use objects::label;
use process_runtime::tick;
use proto::{
    Kind, Resource,
    etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op::Request},
    k8s::{
        core::v1::{
            EndpointAddress, EndpointPort, EndpointSubset, Endpoints, Namespace, Service, ServicePort, ServiceSpec,
        },
        discovery::v1::{Endpoint, EndpointConditions, EndpointPort as SlicePort, EndpointSlice},
        intstr::IntOrString,
        scheduling::v1::PriorityClass,
    },
};
use tokio::time::Instant;
use tracing::{debug, warn};

use super::{default_roles::create_default_roles, default_storage_class, older_masters, renewals, service_addresses};
use crate::{controllers::ensure::ensure, handlers::Api};

const NAMESPACES: &[&str] = &["default", "kube-system", "kube-public"];
/// Created after the others, so that its existence shows theirs.
pub(crate) const LAST_NAMESPACE: &str = "kube-node-lease";
const DEFAULT: &str = "default";
const KUBERNETES: &str = "kubernetes";
/// An apiserver that does not renew its lease for this long is removed from the endpoints.
const LEASE_SECONDS: i64 = 10;
const RENEWAL: Duration = Duration::from_secs(2);
/// The interval while only Leases are written, so that no load can delay the renewal.
const IDLE_RENEWAL: Duration = Duration::from_secs(5);
/// While only Leases are written, the objects are only checked at this interval.
const RECHECK: Duration = Duration::from_mins(1);
/// The time for the watch cache to reach the store's revision. It does not see all keys.
const CACHE_LAG_MAX: Duration = Duration::from_millis(100);
const RETRY: Duration = Duration::from_millis(250);
const SECURE_PORT: i32 = 443;
const DNS: &str = "kube-dns";
const DNS_PORT: i32 = 53;

/// Creates and repairs these objects until the server stops.
pub(crate) async fn run(api: Arc<Api>) {
    let (mut lease, mut retry, mut has_default_roles) = (0, RETRY, false);
    let (mut has_older_masters, mut advertised) = (None, api.advertised.subscribe());
    if api.options.advertise.is_some_and(|(address, _)| address.is_loopback()) {
        warn!(
            "the advertised address is a loopback address, so this API server is not an endpoint of the kubernetes Service"
        );
    }
    let mut checked: Option<((u64, i64), Instant)> = None;
    loop {
        let (cache, head) = (&api.watch_cache, api.watch_cache.head());
        let round = async {
            if let Some(((cached, stored), at)) = checked
                && at.elapsed() < RECHECK
                && renewals::skip(cache, cached).is_some()
            {
                // Concurrent reads share a round trip to the quorum.
                let (revision, _) = try_join(api.objects.revision(), renew(&api, &mut lease)).await?;
                if revision == stored || cache.wait_for_revision(revision.unsigned_abs(), CACHE_LAG_MAX).await {
                    checked = Some(((head, revision), at));
                    return Ok(IDLE_RENEWAL);
                }
            }
            let revisions = (head, api.objects.revision().await?);
            reconcile(&api, &mut lease, &mut has_default_roles, &mut has_older_masters).await?;
            checked = (has_default_roles && has_older_masters.is_some()).then(|| (revisions, Instant::now()));
            Ok::<_, StatusError>(RENEWAL)
        };
        let pause = match round.await {
            Ok(pause) => pause,
            Err(error) => {
                debug!(%error, "cannot create the system objects yet, retrying");
                retry = (retry * 2).min(RENEWAL);
                retry
            }
        };
        tokio::select! {
            () = api.shutdown.triggered() => break,
            () = tick::sleep(pause) => {}
            () = renewals::until_other_write(cache, head).then(|()| tick::sleep(RENEWAL)) => {}
            _ = advertised.changed() => {
                checked = None;
                withdraw_endpoint(&api, std::mem::take(&mut lease)).await;
            }
        }
    }
    withdraw_endpoint(&api, lease).await;
}

/// Removes this apiserver's endpoint now. If that fails, its lease expires.
async fn withdraw_endpoint(api: &Api, lease: i64) {
    if lease != 0 {
        let _ = api.objects.store().lease_revoke(lease).await;
    }
}

async fn reconcile(
    api: &Api,
    lease: &mut i64,
    has_default_roles: &mut bool,
    has_older_masters: &mut Option<bool>,
) -> Result<()> {
    let created: Vec<_> = NAMESPACES.iter().map(|name| ensure_namespace(api, name)).collect();
    try_join_all(created).await?;
    ensure_namespace(api, LAST_NAMESPACE).await?;
    if !*has_default_roles {
        match create_default_roles(api).await {
            Ok(()) => *has_default_roles = true,
            // The rest does not depend on them.
            Err(error) => warn!(%error, "cannot create some default roles, retrying"),
        }
    }
    for (name, value, description) in SYSTEM_CLASSES {
        if api.admission.cache().get::<PriorityClass>("", name).is_none() {
            let mut class = PriorityClass { value, description: description.to_owned(), ..PriorityClass::default() };
            class.meta_mut().name = name.to_owned();
            ensure(api, class, |_, _| false).await?;
        }
    }
    if api.options.default_storage_class {
        default_storage_class::create_once(api).await?;
    }
    service_addresses::ensure_default_range(api).await?;
    let advertised = renew(api, lease).await?;
    if let Err(error) = older_masters::follow(api, has_older_masters).await {
        // The rest does not depend on it.
        warn!(%error, "cannot set the controller manager's permissions, retrying");
    }
    let apiservers = running_apiservers(api).await?;
    ensure(api, service(api, apiservers.first().copied()), |desired, found| {
        let (Some(desired), Some(found)) = (&desired.spec, &mut found.spec) else { return false };
        // Without endpoints the port does not matter: leave it to the apiserver that has one.
        let is_outdated = !apiservers.is_empty() && desired.ports != found.ports;
        if is_outdated {
            found.ports.clone_from(&desired.ports);
        }
        is_outdated
    })
    .await?;
    if let Some(address) = api.options.cluster_dns
        && let Err(error) = ensure(api, dns_service(address), |_, _| false).await
    {
        // Another Service may have this cluster IP. DNS works without the kube-dns Service.
        debug!(%error, %address, "cannot create the kube-dns Service");
    }
    // An apiserver that is no endpoint itself only removes the endpoints of stopped ones.
    if advertised.is_some() || (apiservers.is_empty() && has_endpoints(api).await?) {
        update_endpoints(api, &apiservers).await?;
    }
    Ok(())
}

async fn ensure_namespace(api: &Api, name: &str) -> Result<()> {
    let mut namespace = Namespace::default();
    name.clone_into(&mut namespace.meta_mut().name);
    ensure(api, namespace, |_, _| false).await
}

/// Does the work that becomes due without a change in the store. Returns the endpoint of this API server.
async fn renew(api: &Api, lease: &mut i64) -> Result<Option<SocketAddr>> {
    // No migration reaches these, and the old encryption key may go as soon as one has succeeded.
    try_join(api.objects.rewrite_if_stale(keys::SIGNING_KEYS), api.objects.rewrite_if_stale(keys::FRONT_PROXY)).await?;
    // Other machines cannot reach a loopback address.
    let advertised = api.advertised.borrow().filter(|own| !own.ip().is_loopback());
    if let Some(own) = advertised {
        renew_endpoint(api, own, lease).await?;
    }
    Ok(advertised)
}

async fn has_endpoints(api: &Api) -> Result<bool> {
    let registered =
        &*api.catalog.find(Endpoints::GROUP, Endpoints::PLURAL).ok_or_else(StatusError::unknown_resource)?;
    Ok(api.objects.get(&keys::object(registered.info, DEFAULT, KUBERNETES)).await?.is_some())
}

/// Makes these apiservers the endpoints of the `kubernetes` Service.
async fn update_endpoints(api: &Api, apiservers: &[SocketAddr]) -> Result<()> {
    ensure(api, endpoints(apiservers), |desired, found| {
        let is_outdated = desired.subsets != found.subsets;
        found.subsets.clone_from(&desired.subsets);
        is_outdated
    })
    .await?;
    let slices = slices(apiservers);
    let mut names: Vec<String> = slices.iter().map(|slice| slice.meta().name.clone()).collect();
    for slice in slices {
        update_slice(api, slice).await?;
    }
    // Slices of ports that no apiserver has any more become empty.
    let registered =
        &*api.catalog.find(EndpointSlice::GROUP, EndpointSlice::PLURAL).ok_or_else(StatusError::unknown_resource)?;
    let prefix = keys::object(registered.info, DEFAULT, &format!("{KUBERNETES}-"));
    let stored = api.objects.keys(&prefix).await?;
    let stored = stored.iter().filter_map(|key| key.rsplit('/').next());
    for name in stored.filter(|name| is_slice_name(name)) {
        if !names.iter().any(|known| known == name) {
            update_slice(api, slice(name.to_owned(), &[])).await?;
            names.push(name.to_owned());
        }
    }
    Ok(())
}

async fn update_slice(api: &Api, slice: EndpointSlice) -> Result<()> {
    ensure(api, slice, |desired, found| {
        let is_outdated = desired.endpoints != found.endpoints || desired.ports != found.ports;
        found.endpoints.clone_from(&desired.endpoints);
        found.ports.clone_from(&desired.ports);
        is_outdated
    })
    .await
}

/// Registers this apiserver's endpoint in the store under a lease, and renews that.
async fn renew_endpoint(api: &Api, own: SocketAddr, lease: &mut i64) -> Result<()> {
    let store = api.objects.store();
    if *lease != 0 && store.lease_keep_alive(*lease).await.map_err(store_error)? > 0 {
        return Ok(());
    }
    let granted = store.lease_grant(LEASE_SECONDS).await.map_err(store_error)?;
    let put = PutRequest {
        key: format!("{}{own}", keys::MASTER_LEASES).into(),
        value: older_masters::registration(own).into(),
        lease: granted,
        ..PutRequest::default()
    };
    let success = vec![RequestOp { request: Some(Request::RequestPut(put)) }];
    // If this fails, the lease expires unused.
    store.txn(TxnRequest { success, ..TxnRequest::default() }).await.map_err(store_error)?;
    *lease = granted;
    Ok(())
}

/// The endpoints of all running apiservers, sorted, so that all apiservers write the same objects.
async fn running_apiservers(api: &Api) -> Result<Vec<SocketAddr>> {
    let found = api.objects.keys(keys::MASTER_LEASES).await?;
    let names = found.iter().filter_map(|key| key.strip_prefix(keys::MASTER_LEASES));
    let mut apiservers: Vec<SocketAddr> = names.filter_map(|name| name.parse().ok()).collect();
    apiservers.sort_unstable();
    Ok(apiservers)
}

/// The `kubernetes` Service. Its target port is that of the first apiserver, or of this one.
fn service(api: &Api, first: Option<SocketAddr>) -> Service {
    let own = || api.options.advertise.map_or(6443, |(_, port)| port);
    let port = i32::from(first.map_or_else(own, |first| first.port()));
    let mut service = Service {
        spec: Some(ServiceSpec {
            r#type: "ClusterIP".to_owned(),
            cluster_ip: api.options.first_service_address().to_string(),
            ports: vec![ServicePort {
                name: "https".to_owned(),
                protocol: "TCP".to_owned(),
                port: SECURE_PORT,
                target_port: Some(IntOrString { int_val: port, ..IntOrString::default() }),
                ..ServicePort::default()
            }],
            ..ServiceSpec::default()
        }),
        ..Service::default()
    };
    let meta = service.meta_mut();
    (meta.namespace, meta.name) = (DEFAULT.to_owned(), KUBERNETES.to_owned());
    meta.labels.insert("component".to_owned(), "apiserver".to_owned());
    meta.labels.insert("provider".to_owned(), KUBERNETES.to_owned());
    service
}

/// The `kube-dns` Service. It has no endpoints: the proxy of each node answers DNS queries itself.
fn dns_service(address: IpAddr) -> Service {
    let port = |name: &str, protocol: &str| ServicePort {
        name: name.to_owned(),
        protocol: protocol.to_owned(),
        port: DNS_PORT,
        ..ServicePort::default()
    };
    let mut service = Service {
        spec: Some(ServiceSpec {
            r#type: "ClusterIP".to_owned(),
            cluster_ip: address.to_string(),
            ports: vec![port("dns", "UDP"), port("dns-tcp", "TCP")],
            ..ServiceSpec::default()
        }),
        ..Service::default()
    };
    let meta = service.meta_mut();
    (meta.namespace, meta.name) = ("kube-system".to_owned(), DNS.to_owned());
    meta.labels.insert("k8s-app".to_owned(), DNS.to_owned());
    service
}

/// One subset per port: several masters on one machine have different ports.
fn endpoints(apiservers: &[SocketAddr]) -> Endpoints {
    let mut by_port: BTreeMap<u16, Vec<EndpointAddress>> = BTreeMap::new();
    for apiserver in apiservers {
        let address = EndpointAddress { ip: apiserver.ip().to_string(), ..EndpointAddress::default() };
        by_port.entry(apiserver.port()).or_default().push(address);
    }
    let subset = |(port, addresses)| EndpointSubset {
        addresses,
        ports: vec![EndpointPort {
            name: "https".to_owned(),
            port: i32::from(port),
            protocol: "TCP".to_owned(),
            ..EndpointPort::default()
        }],
        ..EndpointSubset::default()
    };
    let mut endpoints = Endpoints { subsets: by_port.into_iter().map(subset).collect(), ..Endpoints::default() };
    let meta = endpoints.meta_mut();
    (meta.namespace, meta.name) = (DEFAULT.to_owned(), KUBERNETES.to_owned());
    meta.labels.insert(label::SKIP_MIRROR.to_owned(), "true".to_owned());
    endpoints
}

/// One slice per port and IP family. The first has the name of the Service, as in Kubernetes.
fn slices(apiservers: &[SocketAddr]) -> Vec<EndpointSlice> {
    let mut groups: BTreeMap<(u16, bool), Vec<SocketAddr>> = BTreeMap::new();
    for apiserver in apiservers {
        groups.entry((apiserver.port(), apiserver.is_ipv6())).or_default().push(*apiserver);
    }
    let mut slices: Vec<EndpointSlice> = groups
        .into_iter()
        .enumerate()
        .map(|(index, ((port, is_v6), apiservers))| {
            let family = if is_v6 { "-v6" } else { "" };
            let name = if index == 0 { KUBERNETES.to_owned() } else { format!("{KUBERNETES}-{port}{family}") };
            slice(name, &apiservers)
        })
        .collect();
    if slices.is_empty() {
        slices.push(slice(KUBERNETES.to_owned(), &[]));
    }
    slices
}

/// Whether [`slices`] may have created a slice with this name.
fn is_slice_name(name: &str) -> bool {
    let port = name.strip_prefix(KUBERNETES).and_then(|rest| rest.strip_prefix('-'));
    port.is_some_and(|port| port.strip_suffix("-v6").unwrap_or(port).parse::<u16>().is_ok())
}

/// A slice of apiservers that have the same port.
fn slice(name: String, apiservers: &[SocketAddr]) -> EndpointSlice {
    let https = apiservers.first().map(|apiserver| SlicePort {
        name: Some("https".to_owned()),
        protocol: Some("TCP".to_owned()),
        port: Some(i32::from(apiserver.port())),
        ..SlicePort::default()
    });
    let is_v6 = apiservers.first().is_some_and(SocketAddr::is_ipv6) || name.ends_with("-v6");
    let endpoint = |apiserver: &SocketAddr| Endpoint {
        addresses: vec![apiserver.ip().to_string()],
        conditions: Some(EndpointConditions { ready: Some(true), ..EndpointConditions::default() }),
        ..Endpoint::default()
    };
    let mut slice = EndpointSlice {
        address_type: if is_v6 { "IPv6" } else { "IPv4" }.to_owned(),
        endpoints: apiservers.iter().map(endpoint).collect(),
        ports: https.into_iter().collect(),
        ..EndpointSlice::default()
    };
    let meta = slice.meta_mut();
    (meta.namespace, meta.name) = (DEFAULT.to_owned(), name);
    meta.labels.insert(label::SERVICE_NAME.to_owned(), KUBERNETES.to_owned());
    slice
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn masters_at_one_port_share_a_slice_and_others_have_their_own() {
        let three = slices(&addresses(&["10.0.0.1:6443", "10.0.0.2:6443", "10.0.0.3:6443"]));
        assert_eq!((three.len(), three[0].endpoints.len(), three[0].meta().name.as_str()), (1, 3, "kubernetes"));

        let one_machine = addresses(&["10.0.0.1:6443", "10.0.0.1:6543", "[fd00::1]:6543"]);
        let names: Vec<_> = slices(&one_machine).iter().map(|slice| slice.meta().name.clone()).collect();
        assert_eq!(names, ["kubernetes", "kubernetes-6543", "kubernetes-6543-v6"]);
        assert!(names[1..].iter().all(|name| is_slice_name(name)) && !is_slice_name("kubernetes-dashboard"));
        let ports: Vec<_> = endpoints(&one_machine).subsets.iter().map(|subset| subset.ports[0].port).collect();
        assert_eq!(ports, [6443, 6543]);
    }

    #[test]
    fn without_a_running_apiserver_the_slice_is_empty() {
        let slices = slices(&[]);
        assert!(slices.len() == 1 && slices[0].endpoints.is_empty() && slices[0].ports.is_empty());
        assert!(endpoints(&[]).subsets.is_empty());
    }
}
