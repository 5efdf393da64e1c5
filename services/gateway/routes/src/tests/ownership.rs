use gateway_table::managed::{self, Record};
use objects::gateway::CertificateState;

use super::*;

impl Cluster {
    /// Returns whether the route is served.
    fn claim(&mut self, name: &str, host: &str) -> bool {
        self.apply(Kind::HttpRoute, name, &format!("spec: {{{SHARED}, hostnames: ['{host}'], {TO_WEB}}}"));
        self.serves(name)
    }

    fn serves(&self, name: &str) -> bool {
        self.table().routes.contains_key(&format!("HTTPRoute/{name}"))
    }
}

#[test]
fn older_route_cannot_take_a_host_until_it_is_released() {
    let mut cluster = Cluster::new();
    assert!(cluster.claim("b/old", "other.test") && cluster.claim("a/shop", "shop.test"));
    assert!(!cluster.claim("b/old", "shop.test") && cluster.serves("a/shop"));
    assert_eq!(cluster.route_condition("b/old", "Accepted"), "False/HostnameConflict");
    assert!(cluster.events[0].starts_with("NotServed: host shop.test belongs to namespace a"));
    cluster.apply(Kind::HttpRoute, "a/shop", "spec: {rules: [{retry: {}}]}");
    assert!(!cluster.serves("b/old"), "an invalid route keeps its hosts");
    cluster.delete(Kind::HttpRoute, "a/shop");
    assert!(cluster.serves("b/old"));
}

#[test]
fn wildcard_requires_and_then_owns_all_names_below_it() {
    let mut cluster = Cluster::new();
    assert!(cluster.claim("b/top", "*.test") && cluster.claim("b/early", "early.shop.test"));
    assert!(!cluster.claim("a/all", "*.shop.test") && cluster.serves("b/early"));
    cluster.delete(Kind::HttpRoute, "b/early");
    assert!(cluster.serves("a/all"));
    assert!(!cluster.claim("b/late", "late.shop.test") && !cluster.claim("b/late", "*.eu.shop.test"));
    assert!(!cluster.claim("a/top", "*.test"));
}

#[test]
fn namespace_annotation_reassigns_and_shares_hosts() {
    const RESERVE: &str = "metadata: {annotations: {forestay.dev/gateway-hosts: '*.shop.test'}}";
    let mut cluster = Cluster::new();
    assert!(cluster.claim("b/r", "www.shop.test") && !cluster.claim("a/r", "www.shop.test"));
    cluster.apply(Kind::Namespace, "a", RESERVE);
    assert!(cluster.serves("a/r") && !cluster.serves("b/r"));
    cluster.apply(Kind::Namespace, "b", RESERVE);
    assert!(cluster.serves("a/r") && cluster.serves("b/r"));
    for listener in ["http", "https"] {
        assert_eq!(cluster.table().listeners[listener].reserved_hosts["*.shop.test"].namespaces, ["a", "b"]);
    }
    cluster.apply(Kind::Namespace, "a", "metadata: {annotations: null}");
    assert_eq!(cluster.table().listeners["http"].reserved_hosts["*.shop.test"].namespaces, ["b"]);
}

#[test]
fn host_is_protected_on_listeners_without_its_route() {
    let mut cluster = Cluster::new();
    cluster.claim("a/r", "shop.test");
    assert!(!cluster.table().routes.contains_key("unrouted"));
    cluster.apply(
        Kind::HttpRoute,
        "a/r",
        "spec: {parentRefs: [{namespace: kube-system, name: forestay, sectionName: https}]}",
    );
    let guard = &cluster.table().routes["unrouted"].attachments[0];
    assert_eq!((guard.listener.as_str(), guard.hostnames[0].as_str()), ("http", "shop.test"));
    assert!(cluster.table().listeners.values().all(|listener| listener.exclusive_hosts));
}

#[test]
fn secret_is_presented_only_for_the_hosts_of_its_namespace() {
    let mut cluster = Cluster::new();
    cluster.claim("a/r", "shop.test");
    cluster.certificate("b/tls", "shop.test");
    let annotation = "metadata: {annotations: {forestay.dev/tls-secret: tls}}";
    cluster.apply(
        Kind::HttpRoute,
        "b/r",
        &format!("{annotation}, spec: {{{SHARED}, hostnames: [shop.test, b.test], {TO_WEB}}}"),
    );
    assert_eq!(cluster.table().certificates["Secret/b/tls/hosts"].hostnames, ["b.test"]);
    assert_eq!(cluster.compiled.certificates.hosts, [("shop.test".to_owned(), "a".to_owned())].into());
    cluster.apply(Kind::HttpRoute, "a/r", annotation);
    assert!(cluster.report(Kind::HttpRoute, "a/r").unwrap().warnings[0].starts_with("Secret a/tls does not exist"));
}

#[test]
fn automatic_certificate_is_reported_and_enables_the_redirect() {
    let mut cluster = Cluster::new();
    cluster.claim("a/r", "shop.test");
    cluster.apply(Kind::HttpRoute, "a/r", "metadata: {annotations: {forestay.dev/https-redirect: 'true'}}");
    let pending = Record { host: "shop.test".into(), key_authorization: "token.key".into(), ..Record::default() };
    let issued = Record { chain_pem: "chain".into(), expires: 1, ..pending.clone() };
    for (namespace, record, state) in [
        ("b", issued.clone(), CertificateState::Pending),
        ("kube-system", Record { error: "rate limit".into(), ..pending }, CertificateState::Failed),
        ("kube-system", issued, CertificateState::Ready),
    ] {
        cluster.secret(
            &format!("{namespace}/{}", managed::secret_name("shop.test")),
            managed::SECRET_TYPE,
            record.into_data(),
        );
        assert_eq!(cluster.report(Kind::HttpRoute, "a/r").unwrap().hosts[0].certificate, state);
        assert_eq!(cluster.table().routes["HTTPRoute/a/r"].rules[0].policy.is_some(), state == CertificateState::Ready);
        assert_eq!(cluster.table().challenges.is_empty(), namespace == "b");
    }
}

#[test]
fn host_without_a_certificate_does_not_disable_the_redirect_of_another() {
    let mut cluster = Cluster::new();
    cluster.claim("a/r", "shop.test', 'www.test");
    cluster.apply(Kind::HttpRoute, "a/r", "metadata: {annotations: {forestay.dev/https-redirect: 'true'}}");
    for (host, expected) in [("shop.test", [[true], [false]]), ("www.test", [[true], [true]])] {
        let record = Record { host: host.into(), chain_pem: "chain".into(), expires: 1, ..Record::default() };
        cluster.secret(
            &format!("kube-system/{}", managed::secret_name(host)),
            managed::SECRET_TYPE,
            record.into_data(),
        );
        let redirects = ["shop.test", "www.test"].map(|host| {
            let routes = cluster.table().routes.values();
            let routes = routes.filter(|route| route.attachments[0].hostnames.iter().any(|name| name == host));
            Vec::from_iter(routes.map(|route| route.rules[0].policy.is_some()))
        });
        assert_eq!(redirects, expected);
    }
}

#[test]
fn long_proof_5000_routes_compile_with_linear_allocations() {
    const ROUTES: usize = 5000;
    let mut cluster = Cluster::new();
    cluster.claim("a/first", "first.test");
    cluster.assign("192.0.2.1");
    let mut route = yaml(&format!("spec: {{{SHARED}, {TO_WEB}}}"));
    for number in 1..ROUTES {
        route["spec"]["hostnames"] = json!([format!("{number}.test")]);
        cluster.store(&key(Kind::HttpRoute, &format!("a/{number}")), &route);
    }
    let started = std::time::Instant::now();
    let used = allocation_counter::measure(|| cluster.compiled = compile(&cluster.snapshot, SETTINGS));
    println!("{:?}, {used:?}", started.elapsed());
    assert_eq!(cluster.table().routes.len(), ROUTES);
    assert!(used.count_total < 60 * ROUTES as u64 && used.bytes_max < 24 << 20);
}

#[test]
fn one_namespace_cannot_fill_the_record_of_owners() {
    let mut cluster = Cluster::new();
    let hosts = Value::from_iter((0..1700).map(|number| format!("{number:0>240}.test")));
    cluster.claim("b/r", "b.test");
    cluster.store(&key(Kind::HttpRoute, "a/r"), &yaml(&format!("spec: {{{SHARED}, hostnames: {hosts}, {TO_WEB}}}")));
    assert_eq!(compile(&cluster.snapshot, SETTINGS).certificates.hosts.len(), 1600);
}

#[test]
fn failure_on_some_nodes_is_only_a_warning() {
    let mut cluster = Cluster::new();
    cluster.claim("a/r", "shop.test");
    cluster.assign("192.0.2.1");
    let (service, ready) = (cluster.services().remove(0), objects::load_balancer::GATEWAY_READY);
    cluster.apply(
        Kind::Service,
        &service,
        &format!("status: {{conditions: [{{type: {ready}, status: 'True', reason: Degraded}}]}}"),
    );
    let report = cluster.report(Kind::HttpRoute, "a/r").unwrap();
    assert_eq!((report.programmed, report.errors.len(), report.warnings.len(), cluster.events.len()), (true, 0, 1, 0));
}
