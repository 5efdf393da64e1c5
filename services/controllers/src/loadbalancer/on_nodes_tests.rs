use objects::{label, load_balancer::GATEWAY_NODE_LABEL};
use proto::k8s::{
    core::v1::{Container, ContainerPort, ServiceSpec},
    meta::v1::ObjectMeta,
};

use super::*;
use crate::{
    loadbalancer::{Retained, Snapshot, plan::plan},
    testing::{FakeObjects, acting, ago, labels, named, now},
};

fn tcp(ports: &[i32]) -> Vec<ServicePort> {
    ports.iter().map(|port| ServicePort { port: *port, protocol: "TCP".into(), ..ServicePort::default() }).collect()
}

fn service(name: &str, ports: &[i32]) -> Service {
    let spec = ServiceSpec {
        r#type: "LoadBalancer".into(),
        ip_families: vec!["IPv4".into()],
        ports: tcp(ports),
        ..ServiceSpec::default()
    };
    Service { spec: Some(spec), ..named(name) }
}

/// Two nodes that report ports 80 and 443 as free.
fn cluster() -> Cluster {
    let node = |number: u8| Candidate {
        name: format!("n{number}"),
        internal: vec![[192, 0, 2, number].into()],
        is_ready: true,
        ports: labels(&[("80/TCP", ""), ("443/TCP", "")]),
        ..Candidate::default()
    };
    Cluster {
        nodes: vec![node(1), node(2)],
        gateway_nodes: ["n2".to_owned()].into(),
        endpoint_nodes: BTreeMap::new(),
        node_ports: 30000..=32767,
        has_metallb: false,
        has_cloud_provider: false,
        pod_warnings: Vec::new(),
    }
}

fn settle_with_pool(cluster: Option<&Cluster>, pool: &str, objects: &mut FakeObjects) {
    settle_retaining(cluster, pool, &Retained::default(), objects);
}

fn settle_retaining(cluster: Option<&Cluster>, pool: &str, retained: &Retained, objects: &mut FakeObjects) {
    for _ in 0..5 {
        let pool = pool.split_whitespace().map(|range| range.parse().unwrap()).collect();
        let on_nodes = cluster.cloned();
        let actions = plan(&Snapshot {
            pool,
            retained: retained.clone(),
            services: objects.list(),
            machines: BTreeMap::new(),
            used: Default::default(),
            on_nodes,
            now: now(),
        });
        if !actions.iter().any(Action::is_write) {
            return;
        }
        actions.iter().filter(|action| action.is_write()).for_each(|action| acting::<Service>(objects, action));
    }
    panic!("the plan does not settle");
}

/// Returns the served addresses and the problem of a Service once the plan has settled.
fn settle(cluster: &Cluster, objects: &mut FakeObjects, name: &str) -> (String, String) {
    settle_with_pool(Some(cluster), "", objects);
    let service = objects.get::<Service>(name).unwrap();
    assert_eq!(load_balancer::announced_addresses(&service).count(), 0);
    let served = load_balancer::ingress(&service).iter().flat_map(|entry| {
        entry.ports.iter().filter(|port| port.error.is_none()).map(|port| format!("{}:{}", entry.ip, port.port))
    });
    (served.collect::<Vec<_>>().join(" "), load_balancer::problem(&service).unwrap_or_default().to_owned())
}

fn alone(cluster: &Cluster, service: Service) -> (String, String) {
    settle(cluster, &mut FakeObjects::default().with([service]), "a")
}

const BOTH: &str = "192.0.2.1:80 192.0.2.2:80";

#[test]
fn only_nodes_that_report_all_ports_free_are_listed() {
    let mut cluster = cluster();
    assert_eq!(alone(&cluster, service("a", &[80])), (BOTH.into(), String::new()));
    assert_eq!(alone(&cluster, service("a", &[80, 81])).0, "");
    assert!(alone(&cluster, service("a", &[30001])).1.contains("reserved for NodePorts"));
    cluster.nodes[0].ports.insert("443/TCP".into(), "nginx".into());
    assert_eq!(
        alone(&cluster, service("a", &[80, 443])),
        ("192.0.2.2:80 192.0.2.2:443".into(), "port 443/TCP is used by nginx on node n1".into())
    );
}

#[test]
fn older_service_cannot_take_an_assigned_port() {
    let mut objects = FakeObjects::default().with([service("a", &[80]), service("b", &[443])]);
    settle(&cluster(), &mut objects, "a");
    let mut older = Service::clone(&objects.get::<Service>("a").unwrap());
    older.spec.get_or_insert_default().ports = tcp(&[80, 443]);
    objects.put(&older);
    let (served, problem) = settle(&cluster(), &mut objects, "a");
    assert_eq!(served, BOTH);
    assert!(problem.starts_with("port 443/TCP is used by the Service") && problem.ends_with("/b"), "{problem}");
    assert_eq!(settle(&cluster(), &mut objects.without::<Service>("b"), "a").1, "");
}

#[test]
fn external_ip_on_a_node_holds_its_ports() {
    let mut holder = service("b", &[80]);
    let spec = holder.spec.get_or_insert_default();
    (spec.r#type, spec.external_ips) = ("ClusterIP".into(), vec!["192.0.2.1".into()]);
    assert_eq!(settle(&cluster(), &mut FakeObjects::default().with([service("a", &[80]), holder]), "a").0, "");
}

#[test]
fn other_load_balancers_take_precedence() {
    let of_class = |class: &str| {
        let mut service = service("a", &[80]);
        service.spec.get_or_insert_default().load_balancer_class = Some(class.into());
        service
    };
    let (metallb, mut cloud) = (Cluster { has_metallb: true, ..cluster() }, cluster());
    cloud.has_cloud_provider = true;
    assert_eq!(alone(&cluster(), of_class("example.com/other")), (String::new(), String::new()));
    for other in [&metallb, &cloud] {
        assert_eq!(alone(other, service("a", &[80])).0, "");
        assert_eq!(alone(other, of_class(load_balancer::CLASS)).0, BOTH);
    }
    let mut objects = FakeObjects::default().with([service("a", &[80])]);
    assert_eq!([&cluster(), &cloud, &metallb].map(|cluster| settle(cluster, &mut objects, "a").0), [BOTH, BOTH, ""]);
}

#[test]
fn old_addresses_are_retained_until_they_are_withdrawn() {
    let mut objects = FakeObjects::default().with([service("a", &[80])]);
    settle(&cluster(), &mut objects, "a");
    for (pool, previous, node_addresses, expected) in [
        ("10.0.0.1", "", true, "10.0.0.1"),
        ("10.0.0.2", "10.0.0.1", true, "10.0.0.2 10.0.0.1"),
        ("10.0.0.1", "10.0.0.2", false, "10.0.0.1 10.0.0.2"),
        ("10.0.0.1", "", false, "10.0.0.1"),
    ] {
        let ranges = previous.split_whitespace().map(|range| range.parse().unwrap()).collect();
        settle_retaining(None, pool, &Retained { ranges, node_addresses }, &mut objects);
        let service = objects.get::<Service>("a").unwrap();
        let announced: Vec<String> = load_balancer::announced_addresses(&service).map(|it| it.to_string()).collect();
        assert_eq!(announced.join(" "), expected);
        let on_nodes = node_addresses.then(|| (vec!["192.0.2.1", "192.0.2.2"], vec!["80/TCP"]));
        assert_eq!(load_balancer::retained(&service), on_nodes);
    }
}

#[test]
fn new_pool_replaces_node_addresses() {
    let mut objects = FakeObjects::default().with([service("a", &[80])]);
    settle(&cluster(), &mut objects, "a");
    settle_with_pool(None, "192.0.2.240", &mut objects);
    let service = objects.get::<Service>("a").unwrap();
    assert!(load_balancer::addresses(&service).eq([IpAddr::from([192, 0, 2, 240])]));
    assert_eq!(find_condition(&service, ON_NODES), None);
}

#[test]
fn nodes_that_can_serve_are_preferred() {
    let (mut cluster, mut web) = (cluster(), service("a", &[80]));
    cluster.nodes[0].is_ready = false;
    assert_eq!(alone(&cluster, web.clone()).0, "192.0.2.2:80");
    cluster.nodes[1].is_ready = false;
    assert_eq!(alone(&cluster, web.clone()).0, BOTH);
    cluster.endpoint_nodes.insert(key(web.meta()), ["n1".to_owned()].into());
    assert_eq!(alone(&cluster, web.clone()).0, "192.0.2.1:80");
    web.meta_mut().labels = labels(&[(GATEWAY_LABEL, "uid")]);
    assert_eq!(alone(&cluster, web).0, "192.0.2.2:80");
}

#[test]
fn gateway_nodes_are_labelled_then_control_plane_then_oldest() {
    let node =
        |age: i64| ObjectMeta { name: age.to_string(), creation_timestamp: Some(ago(age)), ..ObjectMeta::default() };
    let chosen = |nodes: &[ObjectMeta]| load_balancer::gateway_nodes(nodes).into_iter().collect::<String>();
    let mut nodes = [1, 2, 3, 4, 5].map(node);
    assert_eq!(chosen(&nodes), "345");
    for (at, pair, expected) in [
        (4, (GATEWAY_NODE_LABEL, "false"), "234"),
        (0, (label::CONTROL_PLANE_ROLE, ""), "1"),
        (1, (GATEWAY_NODE_LABEL, "true"), "2"),
    ] {
        assert!(!label::is_allowed_for_kubelet(pair.0));
        nodes[at].labels = labels(&[pair]);
        assert_eq!(chosen(&nodes), expected);
    }
}

#[test]
fn unchecked_port_is_explained_by_the_exceeded_limit() {
    for (scope, is_named) in [("default", true), ("*", true), ("other", false)] {
        let mut cluster = cluster();
        cluster.nodes.iter_mut().for_each(|node| _ = node.ports.insert(scope.into(), "limit".into()));
        assert_eq!(alone(&cluster, service("a", &[81, 82])).1 == "limit", is_named);
        assert_eq!(alone(&cluster, service("a", &[80])), (BOTH.into(), String::new()));
    }
}

#[test]
fn host_port_cannot_take_a_port_that_a_gateway_has() {
    let (mut gateway, mut pod) = (service("a", &[80]), named::<Pod>("p"));
    gateway.meta_mut().labels = labels(&[(GATEWAY_LABEL, "uid")]);
    let ports = vec![ContainerPort { host_port: 80, ..ContainerPort::default() }];
    let spec = pod.spec.get_or_insert_default();
    (spec.node_name, spec.containers) = ("n2".into(), vec![Container { ports, ..Container::default() }]);
    let (mut objects, pods) = (FakeObjects::default().with([gateway]), [Arc::new(pod)]);
    for (count, served, warnings) in [(1, "", 0), (0, "192.0.2.2:80", 0), (1, "192.0.2.2:80", 1)] {
        let mut cluster = cluster();
        cluster.add_host_ports(&pods[..count], &objects.list());
        assert_eq!((settle(&cluster, &mut objects, "a").0.as_str(), cluster.pod_warnings.len()), (served, warnings));
    }
}
