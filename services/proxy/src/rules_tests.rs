use expect_test::{Expect, expect};
use objects::label;
use proto::k8s::{
    core::v1::{LoadBalancerIngress, LoadBalancerStatus, ServiceStatus},
    discovery::v1::{EndpointConditions, EndpointHints, EndpointPort, ForNode, ForZone},
};

use super::*;

fn service(change: impl FnOnce(&mut ServiceSpec)) -> Service {
    let port = ServicePort { name: "http".to_owned(), port: 80, protocol: "TCP".to_owned(), ..ServicePort::default() };
    let mut spec = ServiceSpec { cluster_ip: "10.96.0.10".to_owned(), ports: vec![port], ..ServiceSpec::default() };
    change(&mut spec);
    let mut service = Service { spec: Some(spec), ..Service::default() };
    service.meta_mut().namespace = "default".to_owned();
    service.meta_mut().name = "web".to_owned();
    service
}

fn endpoint(address: &str, node: &str) -> Endpoint {
    Endpoint {
        addresses: vec![address.to_owned()],
        node_name: Some(node.to_owned()),
        conditions: Some(EndpointConditions { ready: Some(true), ..EndpointConditions::default() }),
        ..Endpoint::default()
    }
}

fn in_condition(mut endpoint: Endpoint, ready: bool, serving: bool, terminating: bool) -> Endpoint {
    endpoint.conditions =
        Some(EndpointConditions { ready: Some(ready), serving: Some(serving), terminating: Some(terminating) });
    endpoint
}

fn slice(endpoints: Vec<Endpoint>) -> EndpointSlice {
    let port = EndpointPort {
        name: Some("http".to_owned()),
        port: Some(8080),
        protocol: Some("TCP".to_owned()),
        ..EndpointPort::default()
    };
    EndpointSlice { address_type: "IPv4".to_owned(), endpoints, ports: vec![port], ..EndpointSlice::default() }
}

fn three() -> EndpointSlice {
    slice(vec![endpoint("10.244.1.3", "other"), endpoint("10.244.0.2", "here"), endpoint("10.244.0.1", "here")])
}

fn check(service: &Service, slices: &[EndpointSlice], expected: Expect) {
    let slices: Vec<&EndpointSlice> = slices.iter().collect();
    let mut text = String::new();
    for (key, rule) in
        rules(&Snapshot { node: "here", zone: "north", families: &[Family::IPv4], service, slices: &slices })
    {
        let list = |backends: &[Backend]| {
            let addresses: Vec<String> = backends.iter().map(|backend| backend.address.to_string()).collect();
            addresses.join(", ")
        };
        let affinity = rule.affinity_seconds.map(|seconds| format!(" sticky {seconds}s")).unwrap_or_default();
        let masquerade = if rule.masquerade { " masquerade" } else { "" };
        let inside = rule.backends.internal.as_ref().map(|inside| format!(" inside [{}]", list(inside)));
        let sources = rule.backends.source_ranges.as_ref().map(|sources| format!(" only from {sources:?}"));
        let (inside, sources) = (inside.unwrap_or_default(), sources.unwrap_or_default());
        text += &format!("{key} -> [{}]{affinity}{masquerade}{inside}{sources}\n", list(&rule.backends));
    }
    expected.assert_eq(&text);
}

#[test]
fn a_cluster_ip_leads_to_every_ready_endpoint() {
    check(
        &service(|_| ()),
        &[three()],
        expect![[r#"
        10.96.0.10:80 TCP -> [10.244.0.1:8080, 10.244.0.2:8080, 10.244.1.3:8080]
    "#]],
    );
}

#[test]
fn a_service_without_endpoints_has_a_rule_that_refuses() {
    check(
        &service(|_| ()),
        &[],
        expect![[r#"
        10.96.0.10:80 TCP -> []
    "#]],
    );
}

#[test]
fn headless_external_and_foreign_services_have_no_rules() {
    check(&service(|spec| spec.cluster_ip = "None".to_owned()), &[three()], expect![""]);
    check(&service(|spec| spec.r#type = "ExternalName".to_owned()), &[three()], expect![""]);
    check(&service(|spec| spec.cluster_ip = "fd00::1".to_owned()), &[three()], expect![""]);
    let mut foreign = service(|_| ());
    foreign.meta_mut().labels.insert(label::SERVICE_PROXY_NAME.to_owned(), "x".to_owned());
    check(&foreign, &[three()], expect![""]);
}

#[test]
fn a_node_port_answers_on_every_address_and_masquerades() {
    check(
        &service(|spec| spec.ports[0].node_port = 30080),
        &[slice(vec![endpoint("10.244.0.1", "here")])],
        expect![[r#"
        node:30080 TCP -> [10.244.0.1:8080] masquerade
        10.96.0.10:80 TCP -> [10.244.0.1:8080]
    "#]],
    );
}

#[test]
fn external_traffic_policy_local_keeps_to_this_node_and_the_clients_address() {
    let service = service(|spec| {
        spec.ports[0].node_port = 30080;
        spec.external_traffic_policy = "Local".to_owned();
    });
    check(
        &service,
        &[three()],
        expect![[r#"
        node:30080 TCP -> [10.244.0.1:8080, 10.244.0.2:8080] inside [10.244.0.1:8080, 10.244.0.2:8080, 10.244.1.3:8080]
        10.96.0.10:80 TCP -> [10.244.0.1:8080, 10.244.0.2:8080, 10.244.1.3:8080]
    "#]],
    );
}

#[test]
fn internal_traffic_policy_local_keeps_to_this_node() {
    let service = service(|spec| spec.internal_traffic_policy = Some("Local".to_owned()));
    check(
        &service,
        &[three()],
        expect![[r#"
        10.96.0.10:80 TCP -> [10.244.0.1:8080, 10.244.0.2:8080]
    "#]],
    );
    check(
        &service,
        &[slice(vec![endpoint("10.244.1.3", "other")])],
        expect![[r#"
        10.96.0.10:80 TCP -> []
    "#]],
    );
}

#[test]
fn external_and_balancer_addresses_lead_there_too() {
    let mut service = service(|spec| spec.external_ips = vec!["192.0.2.7".to_owned()]);
    let ingress = |ip: &str, mode: Option<&str>| LoadBalancerIngress {
        ip: ip.to_owned(),
        ip_mode: mode.map(str::to_owned),
        ..LoadBalancerIngress::default()
    };
    let ingress = vec![ingress("192.0.2.8", Some("VIP")), ingress("192.0.2.9", Some("Proxy"))];
    service.status =
        Some(ServiceStatus { load_balancer: Some(LoadBalancerStatus { ingress }), ..ServiceStatus::default() });
    check(
        &service,
        &[slice(vec![endpoint("10.244.0.1", "here")])],
        expect![[r#"
        10.96.0.10:80 TCP -> [10.244.0.1:8080]
        192.0.2.7:80 TCP -> [10.244.0.1:8080] masquerade
        192.0.2.8:80 TCP -> [10.244.0.1:8080] masquerade
    "#]],
    );
}

/// A service with an external address, and one that a load balancer has.
fn balanced(change: impl FnOnce(&mut ServiceSpec)) -> Service {
    let mut service = service(|spec| {
        (spec.r#type, spec.external_ips) = ("LoadBalancer".to_owned(), vec!["192.0.2.7".to_owned()]);
        change(spec);
    });
    let ingress = vec![LoadBalancerIngress { ip: "192.0.2.8".to_owned(), ..LoadBalancerIngress::default() }];
    service.status =
        Some(ServiceStatus { load_balancer: Some(LoadBalancerStatus { ingress }), ..ServiceStatus::default() });
    service
}

#[test]
fn clients_inside_of_the_cluster_have_all_endpoints_at_addresses_from_outside() {
    let local = || balanced(|spec| spec.external_traffic_policy = "Local".to_owned());
    check(
        &local(),
        &[three()],
        expect![[r#"
        10.96.0.10:80 TCP -> [10.244.0.1:8080, 10.244.0.2:8080, 10.244.1.3:8080]
        192.0.2.7:80 TCP -> [10.244.0.1:8080, 10.244.0.2:8080] inside [10.244.0.1:8080, 10.244.0.2:8080, 10.244.1.3:8080]
        192.0.2.8:80 TCP -> [10.244.0.1:8080, 10.244.0.2:8080] inside [10.244.0.1:8080, 10.244.0.2:8080, 10.244.1.3:8080]
    "#]],
    );
    check(
        &local(),
        &[slice(vec![endpoint("10.244.1.3", "other")])],
        expect![[r#"
        10.96.0.10:80 TCP -> [10.244.1.3:8080]
        192.0.2.7:80 TCP -> [] inside [10.244.1.3:8080]
        192.0.2.8:80 TCP -> [] inside [10.244.1.3:8080]
    "#]],
    );
}

#[test]
fn a_load_balancers_address_is_open_to_its_source_ranges_only() {
    let open_to = |ranges: &[&str]| {
        let ranges = ranges.iter().map(|range| range.to_string()).collect();
        balanced(|spec| spec.load_balancer_source_ranges = ranges)
    };
    let slices = [slice(vec![endpoint("10.244.0.1", "here")])];
    check(
        &open_to(&["192.168.1.0/24", " 10.1.2.3/8", "10.0.0.0/16", "2001:db8::/64"]),
        &slices,
        expect![[r#"
        10.96.0.10:80 TCP -> [10.244.0.1:8080]
        192.0.2.7:80 TCP -> [10.244.0.1:8080] masquerade
        192.0.2.8:80 TCP -> [10.244.0.1:8080] masquerade only from [10.0.0.0/8, 192.168.1.0/24]
    "#]],
    );
    let at_balancer = |ranges: &[&str]| {
        let rules = rules(&Snapshot {
            node: "here",
            zone: "north",
            families: &[Family::IPv4],
            service: &open_to(ranges),
            slices: &[&slices[0]],
        });
        rules[&crate::testing::key("192.0.2.8", 80)].backends.source_ranges.clone()
    };
    assert_eq!(at_balancer(&["10.0.0.0/8", "0.0.0.0/0"]), None);
    assert_eq!(at_balancer(&["2001:db8::/64"]), Some(Vec::new()));
}

#[test]
fn client_affinity_lasts_three_hours_unless_said_otherwise() {
    let mut sticky = service(|spec| spec.session_affinity = "ClientIP".to_owned());
    check(
        &sticky,
        &[],
        expect![[r#"
        10.96.0.10:80 TCP -> [] sticky 10800s
    "#]],
    );
    let config = sticky.spec.as_mut().unwrap().session_affinity_config.get_or_insert_default();
    config.client_ip.get_or_insert_default().timeout_seconds = Some(60);
    check(
        &sticky,
        &[],
        expect![[r#"
        10.96.0.10:80 TCP -> [] sticky 60s
    "#]],
    );
}

#[test]
fn an_endpoint_that_is_not_ready_gets_nothing() {
    let endpoints =
        vec![endpoint("10.244.0.1", "here"), in_condition(endpoint("10.244.0.2", "here"), false, false, false)];
    check(
        &service(|_| ()),
        &[slice(endpoints)],
        expect![[r#"
        10.96.0.10:80 TCP -> [10.244.0.1:8080]
    "#]],
    );
}

#[test]
fn endpoints_that_leave_serve_only_where_no_other_does() {
    let leaving = in_condition(endpoint("10.244.0.2", "here"), false, true, true);
    check(
        &service(|_| ()),
        &[slice(vec![leaving.clone()])],
        expect![[r#"
        10.96.0.10:80 TCP -> [10.244.0.2:8080]
    "#]],
    );
    check(
        &service(|_| ()),
        &[slice(vec![endpoint("10.244.0.1", "here"), leaving])],
        expect![[r#"
        10.96.0.10:80 TCP -> [10.244.0.1:8080]
    "#]],
    );
}

#[test]
fn an_endpoint_in_two_slices_counts_once() {
    let once = || slice(vec![endpoint("10.244.0.1", "here")]);
    check(
        &service(|_| ()),
        &[once(), once()],
        expect![[r#"
        10.96.0.10:80 TCP -> [10.244.0.1:8080]
    "#]],
    );
}

#[test]
fn ports_match_by_name_and_protocol() {
    let mut other_name = slice(vec![endpoint("10.244.0.1", "here")]);
    other_name.ports[0].name = Some("admin".to_owned());
    let mut other_protocol = slice(vec![endpoint("10.244.0.2", "here")]);
    other_protocol.ports[0].protocol = Some("UDP".to_owned());
    let mut other_family = slice(vec![endpoint("fd00::1", "here")]);
    other_family.address_type = "IPv6".to_owned();
    check(
        &service(|_| ()),
        &[other_name, other_protocol, other_family],
        expect![[r#"
        10.96.0.10:80 TCP -> []
    "#]],
    );
}

#[test]
fn each_port_of_a_service_leads_to_what_its_pods_call_by_that_name() {
    let service = service(|spec| {
        let dns = |name: &str, protocol: &str| ServicePort {
            name: name.to_owned(),
            port: 53,
            protocol: protocol.to_owned(),
            ..ServicePort::default()
        };
        spec.ports.extend([dns("dns", "UDP"), dns("dns-tcp", "TCP")]);
    });
    let named = |name: &str, protocol: &str, port| EndpointPort {
        name: Some(name.to_owned()),
        protocol: Some(protocol.to_owned()),
        port: Some(port),
        ..EndpointPort::default()
    };
    let mut old = slice(vec![endpoint("10.244.0.1", "here")]);
    old.ports.extend([named("dns", "UDP", 5353), named("dns-tcp", "TCP", 5353)]);
    // Pods of another version listen elsewhere under the same name, and not at all under another.
    let mut new = slice(vec![endpoint("10.244.0.2", "here")]);
    new.ports = vec![named("http", "TCP", 9090), named("dns", "UDP", 53)];
    check(
        &service,
        &[old, new],
        expect![[r#"
        10.96.0.10:53 TCP -> [10.244.0.1:5353]
        10.96.0.10:80 TCP -> [10.244.0.1:8080, 10.244.0.2:9090]
        10.96.0.10:53 UDP -> [10.244.0.1:5353, 10.244.0.2:53]
    "#]],
    );
}

#[test]
fn load_balancers_ask_for_the_endpoints_of_services_that_keep_to_them() {
    let asked = |kind: &str, policy: &str, labels: &[&str]| {
        let mut service = service(|spec| {
            (spec.r#type, spec.external_traffic_policy) = (kind.to_owned(), policy.to_owned());
            spec.health_check_node_port = 30100;
        });
        service.meta_mut().labels.extend(labels.iter().map(|label| (label.to_string(), "x".to_owned())));
        local_endpoints(&Snapshot {
            node: "here",
            zone: "north",
            families: &[Family::IPv4],
            service: &service,
            slices: &[&three()],
        })
    };
    assert_eq!(asked("LoadBalancer", "Local", &[]), Some((30100, 2)));
    assert_eq!(asked("LoadBalancer", "Cluster", &[]), None);
    assert_eq!(asked("NodePort", "Local", &[]), None);
    // Another proxy answers for it.
    assert_eq!(asked("LoadBalancer", "Local", &[label::SERVICE_PROXY_NAME]), None);
}

#[test]
fn each_address_leads_to_endpoints_of_its_family() {
    let mut service = service(|spec| {
        spec.cluster_ips = vec!["10.96.0.10".to_owned(), "fd00:96::a".to_owned()];
        spec.ports[0].node_port = 30080;
        spec.external_ips = vec!["2001:db8::7".to_owned()];
    });
    service.spec.as_mut().unwrap().load_balancer_source_ranges = vec!["10.0.0.0/8".to_owned()];
    let mut ipv6 = slice(vec![endpoint("fd00:244::1", "here")]);
    ipv6.address_type = "IPv6".to_owned();
    let slices = [&slice(vec![endpoint("10.244.0.1", "here")]), &ipv6];
    let rules =
        rules(&Snapshot { node: "here", zone: "north", families: &Family::ALL, service: &service, slices: &slices });
    let backends = |rule: &Rule| rule.backends.iter().map(|it| it.address.to_string()).collect::<Vec<_>>().join(" ");
    let text: String = rules.iter().map(|(key, rule)| format!("{key} -> {}\n", backends(rule))).collect();
    expect![[r#"
        node:30080 TCP -> 10.244.0.1:8080 [fd00:244::1]:8080
        10.96.0.10:80 TCP -> 10.244.0.1:8080
        [2001:db8::7]:80 TCP -> [fd00:244::1]:8080
        [fd00:96::a]:80 TCP -> [fd00:244::1]:8080
    "#]]
    .assert_eq(&text);
}

/// Which Service has each frontend, of those that are given in the order of their names.
fn winners(services: &[Service]) -> Vec<String> {
    let mut merged = crate::diff::MergedRules::default();
    for (name, service) in ["a", "b", "c"].into_iter().zip(services) {
        let mut service = service.clone();
        service.meta_mut().name = name.to_owned();
        let rules =
            rules(&Snapshot { node: "here", zone: "north", families: &Family::ALL, service: &service, slices: &[] });
        merged.replace(&crate::testing::service(name), rules, &mut crate::diff::Changes::default());
    }
    let shown = |(key, rule): (&Frontend, &Rule)| format!("{key} {} {:?}", rule.service.name, rule.origin);
    merged.rules().iter().map(shown).collect()
}

#[test]
fn an_external_ip_takes_no_cluster_ip_no_load_balancers_address_and_none_of_the_node() {
    let wanted = ["10.96.0.10", "10.96.0.11", "192.0.2.1", "192.0.2.2", "169.254.1.53", "::ffff:127.0.0.1", "fe80::1"];
    let taking = service(|spec| spec.external_ips = wanted.map(str::to_owned).into());
    let mut balanced = service(|spec| spec.cluster_ip = "10.96.0.11".to_owned());
    let ingress = ["192.0.2.1", "10.96.0.12"].map(|ip| LoadBalancerIngress { ip: ip.to_owned(), ..Default::default() });
    let load_balancer = Some(LoadBalancerStatus { ingress: ingress.into() });
    balanced.status = Some(ServiceStatus { load_balancer, ..Default::default() });
    assert_eq!(
        winners(&[taking, balanced, service(|spec| spec.cluster_ip = "10.96.0.12".to_owned())]),
        [
            "10.96.0.10:80 TCP a Allocated",
            "10.96.0.11:80 TCP b Allocated",
            "10.96.0.12:80 TCP c Allocated",
            "192.0.2.1:80 TCP b LoadBalancer",
            "192.0.2.2:80 TCP a ExternalIp",
        ]
    );
}

#[test]
fn a_slice_with_the_headless_label_is_not_served() {
    let mut headless = three();
    headless.meta_mut().labels.insert(label::HEADLESS.to_owned(), String::new());
    check(
        &service(|_| ()),
        &[headless],
        expect![[r#"
        10.96.0.10:80 TCP -> []
    "#]],
    );
}

/// An endpoint with hints for a zone and a node; an empty name means none.
fn hinted(address: &str, node: &str, for_zone: &str, for_node: &str) -> Endpoint {
    let named = |name: &str| Some(name.to_owned()).filter(|name| !name.is_empty());
    let hints = EndpointHints {
        for_zones: named(for_zone).map(|name| ForZone { name }).into_iter().collect(),
        for_nodes: named(for_node).map(|name| ForNode { name }).into_iter().collect(),
    };
    Endpoint { hints: Some(hints), ..endpoint(address, node) }
}

#[test]
fn hints_prefer_this_node_then_its_zone_then_all() {
    let hosts = |endpoints: &[&Endpoint]| {
        let slice = slice(endpoints.iter().copied().cloned().collect());
        let service = service(|_| ());
        let snapshot =
            Snapshot { node: "here", zone: "north", families: &[Family::IPv4], service: &service, slices: &[&slice] };
        let backends = rules(&snapshot).into_values().next().unwrap().backends;
        backends.iter().map(|backend| backend.address.ip().to_string().replace("10.0.0.", "")).collect::<String>()
    };
    let own = hinted("10.0.0.1", "here", "north", "here");
    let near = hinted("10.0.0.2", "near", "north", "near");
    let far = hinted("10.0.0.3", "far", "south", "far");
    assert_eq!(hosts(&[&own, &near, &far]), "1");
    assert_eq!(hosts(&[&in_condition(own.clone(), false, true, true), &near, &far]), "2");
    assert_eq!(hosts(&[&far, &hinted("10.0.0.4", "far", "south", "far")]), "34");
    // Hints that are incomplete do not count, unless only endpoints that are not ready lack them.
    assert_eq!(hosts(&[&own, &hinted("10.0.0.2", "near", "north", ""), &far]), "12");
    assert_eq!(hosts(&[&own, &endpoint("10.0.0.2", "near"), &far]), "123");
    assert_eq!(hosts(&[&own, &in_condition(endpoint("10.0.0.2", "near"), false, true, true), &far]), "1");
    let [own, far] = [own, far].map(|endpoint| in_condition(endpoint, false, true, true));
    assert_eq!(hosts(&[&own, &far]), "13");
}

#[test]
fn a_local_policy_ignores_hints() {
    check(
        &service(|spec| {
            spec.ports[0].node_port = 30080;
            spec.external_traffic_policy = "Local".to_owned();
        }),
        &[slice(vec![
            hinted("10.244.0.1", "here", "south", ""),
            hinted("10.244.0.2", "here", "north", ""),
            hinted("10.244.1.3", "other", "north", ""),
        ])],
        expect![[r#"
        node:30080 TCP -> [10.244.0.1:8080, 10.244.0.2:8080] inside [10.244.0.2:8080, 10.244.1.3:8080]
        10.96.0.10:80 TCP -> [10.244.0.2:8080, 10.244.1.3:8080]
    "#]],
    );
}

fn rules_of(service: &Service, slice: &EndpointSlice) -> RuleSet {
    rules(&Snapshot { node: "here", zone: "north", families: &Family::ALL, service, slices: &[slice] })
}

#[test]
fn local_policy_drops_only_if_other_nodes_have_endpoints() {
    let local = service(|spec| spec.internal_traffic_policy = Some("Local".to_owned()));
    for (node, is_serving, drops) in [("here", true, false), ("other", true, true), ("other", false, false)] {
        let rules = rules_of(&local, &slice(vec![in_condition(endpoint("10.244.0.1", node), false, is_serving, true)]));
        assert_eq!(rules.values().any(|rule| rule.backends.drops()), drops, "{node} {is_serving}");
    }
}

#[test]
fn udp_flows_stay_until_their_endpoint_stops_serving() {
    let udp = service(|spec| spec.ports[0].protocol = "UDP".to_owned());
    let [ready, terminating, stopped] = [(true, true), (false, true), (false, false)].map(|(is_ready, is_serving)| {
        let old = in_condition(endpoint("10.244.0.1", "here"), is_ready, is_serving, !is_ready);
        let mut both = slice(vec![old, endpoint("10.244.0.2", "here")]);
        both.ports[0].protocol = Some("UDP".to_owned());
        rules_of(&udp, &both)
    });
    let stale = |before: &RuleSet, after: &RuleSet| {
        crate::conntrack::stale(&crate::diff::diff(before, after), "10.96.0.0/16".parse().unwrap()).len()
    };
    assert_eq!([stale(&ready, &terminating), stale(&terminating, &stopped)], [0, 1]);
}

#[test]
fn endpoint_serves_by_default_and_only_at_its_first_address() {
    let conditions = Some(EndpointConditions { ready: Some(false), serving: None, terminating: Some(true) });
    let addresses = vec!["10.244.0.2".to_owned(), "10.244.0.1".to_owned()];
    let slices = [slice(vec![Endpoint { addresses, conditions, ..Endpoint::default() }])];
    check(&service(|_| ()), &slices, expect!["10.96.0.10:80 TCP -> [10.244.0.2:8080]\n"]);
}

#[test]
fn external_ip_of_a_family_that_the_service_lacks_is_ignored() {
    assert_eq!(rules_of(&service(|spec| spec.external_ips = vec!["2001:db8::7".to_owned()]), &three()).len(), 1);
}

#[test]
fn pod_without_target_ports_is_unreachable() {
    let mut pods = slice(vec![Endpoint { target_ref: Some(Default::default()), ..endpoint("10.244.0.1", "here") }]);
    assert_eq!(reachable_endpoints(&pods).count(), 1);
    pods.ports.clear();
    assert_eq!(reachable_endpoints(&pods).count(), 0);
}

#[test]
fn terminating_endpoint_gets_no_traffic_once_its_address_is_reused() {
    let [old, new] = [true, false].map(|is_old| in_condition(endpoint("10.244.0.1", "here"), false, is_old, is_old));
    check(&service(|_| ()), &[slice(vec![old]), slice(vec![new])], expect!["10.96.0.10:80 TCP -> []\n"]);
}

#[test]
fn first_local_endpoint_leaves_udp_flows_to_other_nodes_alone() {
    let udp = service(|spec| {
        spec.external_traffic_policy = "Local".to_owned();
        (spec.ports[0].protocol, spec.ports[0].node_port) = ("UDP".to_owned(), 30053);
    });
    let [remote, all] = [1, 3].map(|count| {
        let mut pods = three();
        pods.endpoints.truncate(count);
        pods.ports[0].protocol = Some("UDP".to_owned());
        rules_of(&udp, &pods)
    });
    assert!(crate::conntrack::stale(&crate::diff::diff(&remote, &all), "10.96.0.0/16".parse().unwrap()).is_empty());
}
