use futures::future::join_all;
use proto::{
    Kind,
    k8s::{
        core::v1::{Service, ServicePort, ServiceSpec},
        networking::v1::{IpAddress, IpAddressSpec, ParentReference, ServiceCidr, ServiceCidrSpec},
    },
};

use super::*;

fn service(name: &str, kind: &str) -> Service {
    let port = ServicePort { port: 80, ..Default::default() };
    let spec = ServiceSpec { r#type: kind.into(), ports: vec![port], ..Default::default() };
    named("default", name, Service { spec: Some(spec), ..Default::default() })
}

fn spec(service: &Service) -> &ServiceSpec {
    service.spec.as_ref().unwrap()
}

#[tokio::test]
async fn the_kubernetes_service_has_the_first_address() {
    let kubernetes = cluster().await.get::<Service>("default", "kubernetes").await.unwrap();
    assert_eq!(spec(&kubernetes).cluster_ip, "10.96.0.1");
}

#[tokio::test]
async fn a_service_is_given_an_address_and_defaults() {
    let cluster = cluster().await;
    let made = cluster.create(&service("web", "")).await.unwrap();
    let spec = spec(&made);
    assert!(spec.cluster_ip.starts_with("10.96."));
    assert_eq!(spec.cluster_ips.join(","), spec.cluster_ip);
    assert_eq!((spec.r#type.as_str(), spec.session_affinity.as_str()), ("ClusterIP", "None"));
    assert_eq!(spec.internal_traffic_policy.as_deref(), Some("Cluster"));
    assert_eq!((spec.ports[0].protocol.as_str(), spec.ports[0].target_port.as_ref().unwrap().int_val), ("TCP", 80));
}

#[tokio::test]
async fn the_name_of_a_service_may_begin_with_a_digit() {
    let cluster = cluster().await;
    assert!(spec(&cluster.create(&service("1web", "")).await.unwrap()).cluster_ip.starts_with("10.96."));
    let error = cluster.create(&service("1.web", "")).await.unwrap_err();
    assert!(error.code() == 422 && error.message().contains("must not contain dots"), "{error}");
}

#[tokio::test]
async fn an_address_belongs_to_one_service_until_that_is_deleted() {
    let cluster = cluster().await;
    let mut first = service("a", "");
    first.spec.as_mut().unwrap().cluster_ip = "10.96.5.5".into();
    cluster.create(&first).await.unwrap();
    first.meta_mut().name = "b".into();
    let error = cluster.create(&first).await.unwrap_err();
    assert_eq!(error.code(), 422);
    assert!(error.message().contains("provided IP is already allocated"), "{error}");
    cluster.delete::<Service>("default", "a", DeleteOptions::default()).await.unwrap();
    cluster.create(&first).await.unwrap();
}

#[tokio::test]
async fn node_ports_come_and_go_with_the_type() {
    let cluster = cluster().await;
    let made = cluster.create(&service("web", "NodePort")).await.unwrap();
    let port = spec(&made).ports[0].node_port;
    assert!((30000..=32767).contains(&port));
    assert_eq!(spec(&made).external_traffic_policy, "Cluster");

    let mut other = service("other", "NodePort");
    other.spec.as_mut().unwrap().ports[0].node_port = port;
    let error = cluster.create(&other).await.unwrap_err();
    assert!(error.message().contains(&format!("Invalid value: {port}: provided port is already allocated")));

    let mut inner = made.clone();
    let inner_spec = inner.spec.as_mut().unwrap();
    inner_spec.r#type = "ClusterIP".into();
    inner_spec.external_traffic_policy.clear();
    let inner = cluster.update(&inner).await.unwrap();
    assert_eq!(spec(&inner).ports[0].node_port, 0);
    assert_eq!(spec(&inner).cluster_ip, spec(&made).cluster_ip);
    cluster.create(&other).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_small_service_range_is_used_up_to_the_last_address() {
    let options = ApiOptions { service_cidr: "10.96.0.0/28".parse().unwrap(), ..ApiOptions::default() };
    let cluster = cluster_with(options).await;
    let services: Vec<Service> = (0..14).map(|n| service(&format!("s{n}"), "")).collect();
    let made = join_all(services.iter().map(|service| cluster.create(service))).await;
    let mut addresses: Vec<String> =
        made.iter().filter_map(|made| made.as_ref().ok()).map(|made| spec(made).cluster_ip.clone()).collect();
    addresses.sort();
    addresses.dedup();
    // 14 addresses, of which the kubernetes Service has one.
    assert_eq!(addresses.len(), 13);
    let error = made.into_iter().find_map(std::result::Result::err).unwrap();
    assert!(error.message().contains("no addresses are left in the service range 10.96.0.0/28"), "{error}");
}

#[tokio::test]
async fn a_headless_service_has_no_address_and_an_address_does_not_change() {
    let cluster = cluster().await;
    let mut headless = service("headless", "");
    headless.spec.as_mut().unwrap().cluster_ip = "None".into();
    assert_eq!(spec(&cluster.create(&headless).await.unwrap()).cluster_ip, "None");
    let mut made = cluster.create(&service("web", "")).await.unwrap();
    let spec = made.spec.as_mut().unwrap();
    (spec.cluster_ip, spec.cluster_ips) = ("10.96.7.7".into(), vec!["10.96.7.7".into()]);
    assert!(cluster.update(&made).await.unwrap_err().message().contains("may not change once set"));
}

#[tokio::test]
async fn an_unconditional_replace_keeps_the_address() {
    let cluster = cluster().await;
    let made = cluster.create(&service("web", "")).await.unwrap();
    let mut again = service("web", "");
    again.spec.as_mut().unwrap().ports[0].port = 81;
    let changed = cluster.update(&again).await.unwrap();
    assert_eq!(spec(&changed).cluster_ip, spec(&made).cluster_ip);
}

#[tokio::test]
async fn a_running_apiserver_is_an_endpoint_of_the_kubernetes_service() {
    let options = ApiOptions { advertise: Some(("192.0.2.7".parse().unwrap(), 6443)), ..ApiOptions::default() };
    let cluster = cluster_with(options).await;
    let mut heads = cluster.api().watch_cache.subscribe();
    let slice = loop {
        let found = cluster.get::<proto::k8s::discovery::v1::EndpointSlice>("default", "kubernetes").await;
        match found {
            Ok(slice) => break slice,
            Err(_) => heads.changed().await.unwrap(),
        }
    };
    assert_eq!(slice.endpoints[0].addresses, ["192.0.2.7"]);
    assert_eq!(slice.ports[0].port, Some(6443));
    let endpoints = cluster.get::<proto::k8s::core::v1::Endpoints>("default", "kubernetes").await.unwrap();
    assert_eq!(endpoints.subsets[0].addresses[0].ip, "192.0.2.7");
}

#[tokio::test]
async fn a_change_of_the_type_clears_fields_of_the_old_type() {
    let cluster = cluster().await;
    let types = ["NodePort", "LoadBalancer", "ClusterIP"];
    for (kind, next) in types.into_iter().flat_map(|kind| [(kind, "ClusterIP"), (kind, "ExternalName")]) {
        let made = cluster.create(&service(&format!("{kind}-{next}").to_lowercase(), kind)).await.unwrap();
        let mut changed = made.clone();
        let spec = changed.spec.as_mut().unwrap();
        spec.r#type = next.into();
        if next == "ExternalName" {
            spec.external_name = "example.com".into();
        }
        let changed = cluster.update(&changed).await.unwrap_or_else(|error| panic!("{kind} to {next}: {error}"));
        let spec = changed.spec.unwrap();
        assert_eq!((spec.external_traffic_policy.as_str(), spec.ports[0].node_port), ("", 0), "{kind} to {next}");
        assert_eq!(spec.allocate_load_balancer_node_ports, None);
        assert_eq!(spec.cluster_ip.is_empty(), next == "ExternalName");
    }
}

#[tokio::test]
async fn a_load_balancer_with_local_traffic_policy_gets_a_health_check_port() {
    let cluster = cluster().await;
    let mut desired = service("web", "LoadBalancer");
    desired.spec.as_mut().unwrap().external_traffic_policy = "Local".into();
    let made = cluster.create(&desired).await.unwrap();
    let port = spec(&made).health_check_node_port;
    assert!((30000..=32767).contains(&port) && port != spec(&made).ports[0].node_port);

    // No other Service gets this port, and an update without it keeps it.
    let mut other = service("other", "NodePort");
    other.spec.as_mut().unwrap().ports[0].node_port = port;
    let error = cluster.create(&other).await.unwrap_err();
    assert!(error.message().contains(&format!("Invalid value: {port}: provided port is already allocated")));
    let mut changed = made.clone();
    changed.spec.as_mut().unwrap().health_check_node_port = 0;
    assert_eq!(spec(&cluster.update(&changed).await.unwrap()).health_check_node_port, port);
    changed.spec.as_mut().unwrap().health_check_node_port = if port == 30000 { 30001 } else { 30000 };
    let error = cluster.update(&changed).await.unwrap_err();
    assert!(error.message().contains("spec.healthCheckNodePort") && error.message().contains("immutable"));

    // A change of the policy releases it.
    let mut open = made.clone();
    open.spec.as_mut().unwrap().external_traffic_policy = "Cluster".into();
    assert_eq!(spec(&cluster.update(&open).await.unwrap()).health_check_node_port, 0);
    cluster.create(&other).await.unwrap();
}

#[tokio::test]
async fn unsupported_service_features_are_invalid() {
    let cluster = cluster().await;
    let error_of = async |change: fn(&mut ServiceSpec)| {
        let mut desired = service("web", "");
        change(desired.spec.as_mut().unwrap());
        let error = cluster.create(&desired).await.unwrap_err();
        error.message().replace("Service \"web\" is invalid: ", "")
    };
    assert_eq!(
        error_of(|spec| spec.ip_families = vec!["IPv6".into()]).await,
        "spec.ipFamilies[0]: Invalid value: \"IPv6\": not configured on this cluster"
    );
    assert_eq!(
        error_of(|spec| spec.ip_family_policy = Some("RequireDualStack".into())).await,
        "spec.ipFamilyPolicy: Invalid value: \"RequireDualStack\": this cluster is not configured for dual-stack services"
    );
    assert_eq!(
        error_of(|spec| spec.load_balancer_class = Some("example.com/lb".into())).await,
        "spec.loadBalancerClass: Forbidden: may only be used when `type` is 'LoadBalancer'"
    );
    assert_eq!(
        error_of(|spec| spec.external_ips = vec!["127.0.0.1".into()]).await,
        "spec.externalIPs[0]: Invalid value: \"127.0.0.1\": may not be in the loopback range (127.0.0.0/8, ::1/128)"
    );
    assert!(
        error_of(|spec| spec.health_check_node_port = 30000).await.starts_with("spec.healthCheckNodePort: Invalid")
    );
}

#[tokio::test]
async fn a_service_has_an_address_of_each_of_its_families() {
    let options =
        ApiOptions { service_cidr: "10.96.0.0/16,fd00:10:96::/112".parse().unwrap(), ..ApiOptions::default() };
    let cluster = cluster_with(options).await;
    let mut both = service("web", "");
    both.spec.as_mut().unwrap().ip_family_policy = Some("PreferDualStack".into());
    let mut made = cluster.create(&both).await.unwrap();
    let [v4, v6] = <[String; 2]>::try_from(spec(&made).cluster_ips.clone()).unwrap();
    assert!(v4.starts_with("10.96.") && v6.starts_with("fd00:10:96::"), "{v4} {v6}");
    for (address, family) in [(&v4, "IPv4"), (&v6, "IPv6")] {
        let address: IpAddress = cluster.get("", address).await.unwrap();
        assert_eq!(address.meta().labels["ipaddress.kubernetes.io/ip-family"], family);
    }
    let error = cluster.create(&at("taken", &v6)).await.unwrap_err();
    assert!(error.message().ends_with("provided IP is already allocated"), "{error}");
    let error = cluster.create(&at("outside", "fd00::1")).await.unwrap_err();
    assert!(error.message().ends_with("The range of valid IPs is fd00:10:96::/112"), "{error}");

    // The policy alone decides whether it keeps the second one.
    made.spec.as_mut().unwrap().ip_family_policy = Some("SingleStack".into());
    let changed = cluster.update(&made).await.unwrap();
    assert_eq!((spec(&changed).cluster_ips.clone(), spec(&changed).ip_families.len()), (vec![v4], 1));
    assert_eq!(cluster.get::<IpAddress>("", &v6).await.unwrap_err().code(), 404);
    cluster.create(&at("free", &v6)).await.unwrap();
}

#[tokio::test]
async fn a_cluster_gets_a_second_family_by_a_changed_flag() {
    let first = cluster().await;
    crate::controllers::service_addresses::ensure_default_range(first.api()).await.unwrap();
    let mut preferring = service("prefers", "");
    preferring.spec.as_mut().unwrap().ip_family_policy = Some("PreferDualStack".into());
    let before = first.create(&preferring).await.unwrap();
    assert_eq!(spec(&before).cluster_ips.len(), 1);
    first.server.stop().await;

    let options =
        ApiOptions { service_cidr: "10.96.0.0/16,fd00:10:96::/112".parse().unwrap(), ..ApiOptions::default() };
    let server = Server::new(options, Arc::new(first.store.clone()));
    server.start().await;
    let cluster = Cluster { server, store: first.store, context: first.context };
    crate::controllers::service_addresses::ensure_default_range(cluster.api()).await.unwrap();
    let range: ServiceCidr = cluster.get("", "kubernetes").await.unwrap();
    assert_eq!(range.spec.unwrap().cidrs, ["10.96.0.0/16", "fd00:10:96::/112"]);
    // What was there stays as it is until somebody changes its policy.
    let mut present = cluster.get::<Service>("default", "prefers").await.unwrap();
    present.spec.as_mut().unwrap().ports[0].port = 81;
    let mut present = cluster.update(&present).await.unwrap();
    assert_eq!(spec(&present).cluster_ips, spec(&before).cluster_ips);
    present.spec.as_mut().unwrap().ip_family_policy = Some("RequireDualStack".into());
    assert_eq!(spec(&cluster.update(&present).await.unwrap()).cluster_ips.len(), 2);
}

#[tokio::test]
async fn a_dry_run_detects_an_allocated_address() {
    let cluster = cluster().await;
    let mut taken = service("web", "");
    taken.spec.as_mut().unwrap().cluster_ip = "10.96.0.1".into();
    let dry = WriteOptions { dry_run: true, ..Default::default() };
    let target = cluster.target::<Service>("default", "");
    let error = cluster.api().create(&cluster.request(), target, raw(&taken), &dry).await.unwrap_err();
    assert!(error.message().contains("provided IP is already allocated"), "{error}");
    let made = cluster.create(&service("web", "NodePort")).await.unwrap();
    let mut other = service("other", "NodePort");
    other.spec.as_mut().unwrap().ports[0].node_port = spec(&made).ports[0].node_port;
    let error = cluster.api().create(&cluster.request(), target, raw(&other), &dry).await.unwrap_err();
    assert!(error.message().contains("provided port is already allocated"), "{error}");
    assert_eq!(cluster.get::<Service>("default", "other").await.unwrap_err().code(), 404);
}

#[tokio::test]
async fn the_kubernetes_service_follows_its_apiserver() {
    let at =
        |address: &str, port| ApiOptions { advertise: Some((address.parse().unwrap(), port)), ..ApiOptions::default() };
    let until = async |cluster: &Cluster, desired: &[&str]| {
        let mut heads = cluster.api().watch_cache.subscribe();
        loop {
            let found = cluster.get::<proto::k8s::core::v1::Endpoints>("default", "kubernetes").await;
            let addresses = |endpoints: proto::k8s::core::v1::Endpoints| -> Vec<String> {
                let all = endpoints.subsets.into_iter().flat_map(|subset| subset.addresses);
                all.map(|address| address.ip).collect()
            };
            if found.is_ok_and(|endpoints| addresses(endpoints) == desired) {
                return;
            }
            // The timeout makes the test fail instead of hanging.
            tokio::time::timeout(std::time::Duration::from_secs(60), heads.changed()).await.unwrap().unwrap();
        }
    };
    let first = cluster_with(at("192.0.2.7", 6443)).await;
    until(&first, &["192.0.2.7"]).await;
    first.server.stop().await;
    let server = Server::new(at("192.0.2.8", 7443), Arc::new(first.store.clone()));
    server.start().await;
    let next = Cluster { server, store: first.store, context: first.context };
    until(&next, &["192.0.2.8"]).await;
    let port = async |cluster: &Cluster| {
        let service = cluster.get::<Service>("default", "kubernetes").await.unwrap();
        spec(&service).ports[0].target_port.as_ref().unwrap().int_val
    };
    assert_eq!(port(&next).await, 7443);
    next.server.stop().await;
    // An apiserver with a loopback address removes the stopped ones from the endpoints, and does not change the Service.
    let server = Server::new(at("127.0.0.1", 8443), Arc::new(next.store.clone()));
    server.start().await;
    let last = Cluster { server, store: next.store, context: next.context };
    until(&last, &[]).await;
    assert_eq!(port(&last).await, 7443);
}

fn at(name: &str, ip: &str) -> Service {
    let mut service = service(name, "");
    service.spec.as_mut().unwrap().cluster_ip = ip.into();
    service
}

#[tokio::test]
async fn every_cluster_ip_is_an_ip_address_that_comes_and_goes_with_its_service() {
    let cluster = cluster().await;
    let web = cluster.create(&service("web", "")).await.unwrap();
    let ip = web.spec.as_ref().unwrap().cluster_ip.clone();
    let address: IpAddress = cluster.get("", &ip).await.unwrap();
    assert_eq!(address.meta().resource_version, web.meta().resource_version, "one transaction");
    let parent = address.spec.unwrap().parent_ref.unwrap();
    assert_eq!(
        (parent.resource.as_str(), parent.namespace.as_str(), parent.name.as_str()),
        ("services", "default", "web")
    );

    // One that was deleted by hand comes back, and the address stays taken.
    cluster.delete::<IpAddress>("", &ip, DeleteOptions::default()).await.unwrap();
    assert_eq!(cluster.create(&at("other", &ip)).await.unwrap_err().code(), 422);
    crate::controllers::service_addresses::repair(cluster.api()).await.unwrap();
    cluster.get::<IpAddress>("", &ip).await.unwrap();

    cluster.delete::<Service>("default", "web", DeleteOptions::default()).await.unwrap();
    assert_eq!(cluster.get::<IpAddress>("", &ip).await.unwrap_err().code(), 404);
    cluster.create(&at("other", &ip)).await.unwrap();
}

#[tokio::test]
async fn an_ip_address_of_a_user_reserves_it() {
    let cluster = cluster().await;
    let parent = ParentReference { resource: "gateways".into(), name: "edge".into(), ..Default::default() };
    let address = IpAddress { spec: Some(IpAddressSpec { parent_ref: Some(parent) }), ..Default::default() };
    cluster.create(&named("", "10.96.0.77", address)).await.unwrap();
    let error = cluster.create(&at("web", "10.96.0.77")).await.unwrap_err();
    assert!(error.message().ends_with("provided IP is already allocated"), "{error}");
    cluster.delete::<IpAddress>("", "10.96.0.77", DeleteOptions::default()).await.unwrap();
    cluster.create(&at("web", "10.96.0.77")).await.unwrap();
}

#[tokio::test]
async fn the_clusters_range_is_a_service_cidr() {
    // A range given by one of its addresses counts as the range.
    let options = ApiOptions { service_cidr: "10.96.0.1/16".parse().unwrap(), ..ApiOptions::default() };
    let cluster = cluster_with(options).await;
    crate::controllers::service_addresses::ensure_default_range(cluster.api()).await.unwrap();
    let range: ServiceCidr = cluster.get("", "kubernetes").await.unwrap();
    assert_eq!(range.spec.unwrap().cidrs, ["10.96.0.0/16"]);
    assert!(objects::condition::is_true(&range.status.unwrap().conditions, "Ready"));
}

#[tokio::test]
async fn services_get_addresses_of_every_range_that_stays() {
    let options = ApiOptions { service_cidr: "10.96.0.0/30".parse().unwrap(), ..ApiOptions::default() };
    let cluster = cluster_with(options).await;
    // The kubernetes Service has the other address.
    assert_eq!(spec(&cluster.create(&service("a", "")).await.unwrap()).cluster_ip, "10.96.0.2");
    assert_eq!(cluster.create(&service("b", "")).await.unwrap_err().code(), 500);
    assert_eq!(cluster.create(&at("b", "10.97.0.1")).await.unwrap_err().code(), 422);

    let cidrs = vec!["10.97.0.0/30".to_owned()];
    let mut more = named("", "more", ServiceCidr { spec: Some(ServiceCidrSpec { cidrs }), ..Default::default() });
    more.meta_mut().finalizers = vec!["networking.k8s.io/service-cidr-finalizer".to_owned()];
    cluster.create(&more).await.unwrap();
    cluster.create(&at("b", "10.97.0.1")).await.unwrap();
    let mut last = cluster.create(&service("c", "")).await.unwrap();
    assert_eq!(spec(&last).cluster_ip, "10.97.0.2");

    cluster.delete::<Service>("default", "b", DeleteOptions::default()).await.unwrap();
    cluster.delete::<ServiceCidr>("", "more", DeleteOptions::default()).await.unwrap();
    let error = cluster.create(&service("d", "")).await.unwrap_err();
    assert!(error.message().contains("no addresses are left in the service range 10.96.0.0/30"), "{error}");
    let error = cluster.create(&at("d", "10.97.0.1")).await.unwrap_err();
    assert!(error.message().ends_with("The range of valid IPs is 10.96.0.0/30"), "{error}");
    // A Service that has such an address keeps it.
    last.spec.as_mut().unwrap().ports[0].port = 81;
    assert_eq!(spec(&cluster.update(&last).await.unwrap()).cluster_ip, "10.97.0.2");
}
