use gateway_table::{BackendProtocol, PathKind};

use super::*;

const HTTP: &str = "{name: http, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}";
const PARENT: &str = "parentRefs: [{namespace: a, name: edge}]";

fn gateway(listeners: &str) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.apply(Kind::Gateway, "a/edge", &format!("spec: {{gatewayClassName: forestay, listeners: [{listeners}]}}"));
    cluster
}

fn routed(rules: &str) -> Cluster {
    let mut cluster = gateway(HTTP);
    cluster.apply(Kind::HttpRoute, "a/r", &format!("spec: {{{PARENT}, {rules}}}"));
    cluster
}

#[test]
fn gateway_is_programmed_once_its_service_has_an_address() {
    let mut cluster = routed(TO_WEB);
    assert_eq!(condition(cluster.status(Kind::Gateway, "a/edge"), "Programmed"), "False/AddressNotAssigned");
    cluster.assign("192.0.2.1");
    let status = cluster.status(Kind::Gateway, "a/edge");
    assert_eq!(condition(status, "Programmed"), "True/Programmed");
    assert_eq!(status["addresses"][0]["value"], "192.0.2.1");
    assert_eq!(status["listeners"][0]["attachedRoutes"], 1);
    assert_eq!(cluster.compiled.tables.len(), 1, "the shared Gateway is not in use");
}

#[test]
fn service_follows_the_gateway_and_keeps_what_others_set() {
    let mut cluster = gateway(HTTP);
    let name = cluster.services().remove(0);
    cluster.apply(
        Kind::Service,
        &name,
        "metadata: {labels: {other: x}}, spec: {ports: [{name: port-80, port: 80, nodePort: 30001}]}",
    );
    cluster.apply(Kind::Gateway, "a/edge", "spec: {infrastructure: {labels: {old: x}}}");
    cluster.apply(Kind::Gateway, "a/edge", "spec: {infrastructure: {labels: {old: null, new: x}}}");
    let service = &cluster.objects[&key(Kind::Service, &name)];
    assert_eq!(
        ["other", "old", "new"].map(|label| service["metadata"]["labels"][label].is_string()),
        [true, false, true]
    );
    assert_eq!(service["spec"]["ports"][0]["nodePort"], 30001);
}

#[test]
fn other_controllers_keep_their_gateways_and_route_statuses() {
    let mut cluster = routed(TO_WEB);
    cluster.apply(Kind::HttpRoute, "a/r", "status: {parents: [{controllerName: example.com/other}]}");
    assert_eq!(cluster.status(Kind::HttpRoute, "a/r")["parents"].as_array().unwrap().len(), 2);
    cluster.apply(Kind::Gateway, "a/edge", "spec: {gatewayClassName: other}");
    assert_eq!(cluster.status(Kind::HttpRoute, "a/r")["parents"], json!([{"controllerName": "example.com/other"}]));
    assert!(cluster.compiled.tables.is_empty() && cluster.services().is_empty());
}

#[test]
fn newest_gateway_beyond_the_limit_gets_no_resources() {
    let mut cluster = gateway(HTTP);
    for name in ["a/c", "a/b"] {
        cluster.apply(Kind::Gateway, name, &format!("spec: {{gatewayClassName: forestay, listeners: [{HTTP}]}}"));
    }
    assert_eq!(condition(cluster.status(Kind::Gateway, "a/b"), "Programmed"), "False/NoResources");
    assert_eq!((cluster.compiled.tables.len(), cluster.services().len()), (2, 2));
}

#[test]
fn rejected_route_reports_why_it_is_not_attached() {
    for (name, fields, reason) in [
        ("a/r", "parentRefs: [{name: edge, port: 81}]", "False/NoMatchingParent"),
        ("b/r", PARENT, "False/NotAllowedByListeners"),
        ("a/r", "parentRefs: [{name: edge}], hostnames: [shop.test]", "False/NoMatchingListenerHostname"),
        ("a/r", "parentRefs: [{name: edge}], hostnames: [eu.www.shop.test]", "True/Accepted"),
    ] {
        let mut cluster = gateway("{name: http, port: 80, protocol: HTTP, hostname: '*.shop.test'}");
        cluster.apply(Kind::HttpRoute, name, &format!("spec: {{{fields}, {TO_WEB}}}"));
        assert_eq!(cluster.route_condition(name, "Accepted"), reason);
        assert_eq!(cluster.table().routes.is_empty(), reason.starts_with("False"));
    }
}

#[test]
fn backend_in_another_namespace_requires_a_grant_even_if_it_is_in_the_table() {
    let mut cluster = routed("rules: [{backendRefs: [{namespace: b, name: web, port: 80}]}]");
    cluster.apply(Kind::HttpRoute, "b/r", &format!("spec: {{{PARENT}, {TO_WEB}}}"));
    let is_served =
        |table: &Table| table.backends.contains_key(&table.routes["HTTPRoute/a/r"].rules[0].targets[0].backend);
    assert_eq!(cluster.route_condition("a/r", "ResolvedRefs"), "False/RefNotPermitted");
    assert!(!is_served(cluster.table()));
    cluster.apply(
        Kind::ReferenceGrant,
        "b/g",
        "spec: {from: [{kind: HTTPRoute, namespace: a}], to: [{kind: Service}]}",
    );
    assert!(is_served(cluster.table()));
    cluster.apply(Kind::ReferenceGrant, "b/g", "spec: {to: [{kind: Service, name: other}]}");
    assert!(!is_served(cluster.table()));
}

#[test]
fn certificate_in_another_namespace_requires_a_grant() {
    let mut cluster =
        gateway("{name: https, port: 443, protocol: HTTPS, tls: {certificateRefs: [{namespace: b, name: tls}]}}");
    let resolved =
        |cluster: &Cluster| condition(&cluster.status(Kind::Gateway, "a/edge")["listeners"][0], "ResolvedRefs");
    cluster.certificate("b/tls", "shop.test");
    assert_eq!((resolved(&cluster).as_str(), cluster.compiled.tables.len()), ("False/RefNotPermitted", 0));
    cluster.apply(Kind::ReferenceGrant, "b/g", "spec: {from: [{kind: Gateway, namespace: a}], to: [{kind: Secret}]}");
    assert_eq!(cluster.table().certificates["Secret/b/tls"].listeners, ["https"]);
    cluster.secret("b/tls", "", [("tls.key", rcgen::KeyPair::generate().unwrap().serialize_pem())]);
    assert_eq!(resolved(&cluster), "False/InvalidCertificateRef");
}

#[test]
fn listener_without_its_client_ca_is_not_served() {
    let mut cluster = gateway("{name: https, port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: tls}]}}");
    cluster.certificate("a/tls", "shop.test");
    cluster.apply(
        Kind::Gateway,
        "a/edge",
        "spec: {tls: {frontend: {default: {validation: {caCertificateRefs: [{kind: Secret, name: ca}]}}}}}",
    );
    assert!(cluster.compiled.tables.is_empty());
    cluster.certificate("a/ca", "ca.test");
    assert!(cluster.table().listeners["https"].client_validation.is_some());
}

#[test]
fn invalid_backend_tls_policy_does_not_fall_back_to_plain_text() {
    let mut cluster = routed(TO_WEB);
    let validation = "validation: {hostname: web.test, caCertificateRefs: [{kind: Secret, name: ca}]}";
    cluster.apply(Kind::BackendTlsPolicy, "a/p", &format!("spec: {{targetRefs: [{{name: web}}], {validation}}}"));
    assert_eq!(
        condition(&cluster.status(Kind::BackendTlsPolicy, "a/p")["ancestors"][0], "Accepted"),
        "False/NoValidCACertificate"
    );
    assert!(cluster.table().backends.is_empty());
    cluster.certificate("a/ca", "ca.test");
    assert_eq!(cluster.table().backends["a/web:80"].tls.as_ref().unwrap().server_name, "web.test");
}

#[test]
fn listener_set_must_be_allowed_and_loses_conflicts() {
    let mut cluster = gateway(HTTP);
    let listeners = format!(
        "{HTTP}, {{name: tcp, port: 80, protocol: TCP}}, {{name: own, port: 80, protocol: HTTP, hostname: a.test}}"
    );
    cluster.apply(Kind::ListenerSet, "a/s", &format!("spec: {{parentRef: {{name: edge}}, listeners: [{listeners}]}}"));
    assert_eq!(condition(cluster.status(Kind::ListenerSet, "a/s"), "Accepted"), "False/NotAllowed");
    cluster.apply(Kind::Gateway, "a/edge", "spec: {allowedListeners: {namespaces: {from: Same}}}");
    let conflicts =
        [0, 1, 2].map(|index| condition(&cluster.status(Kind::ListenerSet, "a/s")["listeners"][index], "Conflicted"));
    assert_eq!(conflicts, ["True/HostnameConflict", "True/ProtocolConflict", "False/NoConflicts"]);
    assert_eq!(cluster.table().listeners.len(), 2);
}

#[test]
fn terminating_endpoints_serve_only_without_ready_ones() {
    let mut cluster = routed(TO_WEB);
    let slice = "metadata: {labels: {kubernetes.io/service-name: web}}, ports: [{name: http, port: 8080}]";
    for (number, conditions) in [(1, "ready: true"), (2, "ready: false, serving: true"), (3, "ready: false")] {
        let endpoint = format!("{{addresses: [10.0.0.{number}], conditions: {{{conditions}}}}}");
        cluster.apply(Kind::EndpointSlice, &format!("a/{number}"), &format!("{slice}, endpoints: [{endpoint}]"));
    }
    assert_eq!(cluster.table().backends["a/web:80"].endpoints, ["10.0.0.1:8080"]);
    cluster.delete(Kind::EndpointSlice, "a/1");
    assert_eq!(cluster.table().backends["a/web:80"].endpoints, ["10.0.0.2:8080"]);
}

#[test]
fn statuses_and_unreferenced_objects_cause_no_compilation() {
    let mut cluster = routed(TO_WEB);
    for (kind, name, fields) in [
        (Kind::HttpRoute, "a/r", "status: {parents: []}"),
        (Kind::Service, "a/other", ""),
        (Kind::Secret, "a/other", ""),
    ] {
        let change = cluster.store(&key(kind, name), &yaml(fields));
        assert!(cluster.compiled.is_current(), "{}", change.key);
    }
}

#[test]
fn invalid_rules_are_dropped_and_unknown_filters_fail_requests() {
    let cluster = routed(
        "rules: [{matches: [{path: {type: RegularExpression, value: '('}}]}, {retry: {}}, \
         {filters: [{type: ExternalAuth}]}, {timeouts: {request: 1m30s500ms}}]",
    );
    assert_eq!(cluster.route_condition("a/r", "PartiallyInvalid"), "True/UnsupportedValue");
    let rules = &cluster.table().routes["HTTPRoute/a/r"].rules;
    assert_eq!((rules.len(), rules[0].status, rules[1].policy.as_ref().unwrap().request_timeout_ms), (2, 500, 90_500));
}

#[test]
fn grpc_methods_become_paths_on_http2_backends() {
    let mut cluster = gateway(HTTP);
    let matches = "matches: [{method: {service: a.B, method: C}}, {method: {service: a.B}}, {method: {method: C}}]";
    cluster.apply(
        Kind::GrpcRoute,
        "a/r",
        &format!("spec: {{{PARENT}, rules: [{{{matches}, backendRefs: [{{name: web, port: 80}}]}}]}}"),
    );
    let rule = &cluster.table().routes["GRPCRoute/a/r"].rules[0];
    let paths: Vec<_> = rule.matches.iter().map(|matched| (matched.path_kind(), matched.path.as_str())).collect();
    assert_eq!(paths, [(PathKind::Exact, "/a.B/C"), (PathKind::Prefix, "/a.B"), (PathKind::Regex, "/(?:[^/]+)/(?:C)")]);
    assert_eq!(cluster.table().backends[&rule.targets[0].backend].protocol(), BackendProtocol::Http2);
}

#[test]
fn fuzz_routes() {
    let cluster = routed(
        "hostnames: ['*.a.test'], rules: [{timeouts: {request: 1h2m3s4ms}, backendRefs: [{name: web, port: 80}], \
         matches: [{path: {value: /a}, headers: [{name: a, value: b}]}], \
         filters: [{type: URLRewrite, urlRewrite: {path: {replacePrefixMatch: /b}}}]}]",
    );
    cluster.fuzz(Kind::HttpRoute, "a/r");
}

#[test]
fn one_namespace_cannot_fill_the_table() {
    let mut cluster = gateway(HTTP);
    let mut large = yaml(&format!("spec: {{{PARENT}, {TO_WEB}}}"));
    large["spec"]["hostnames"] = json!(vec!["a.test"; 9000]);
    for name in ["a/old", "a/new", "b/other"] {
        cluster.store(&key(Kind::HttpRoute, name), &large);
        cluster.refresh();
    }
    assert_eq!(Vec::from_iter(cluster.table().routes.keys()), ["HTTPRoute/a/old", "HTTPRoute/b/other"]);
    cluster.remove(&key(Kind::HttpRoute, "a/old"));
    cluster.refresh();
    assert!(cluster.table().routes.contains_key("HTTPRoute/a/new"));
}

#[test]
fn only_new_services_enable_network_policies() {
    const ANNOTATION: &str = "forestay.dev/enforce-network-policies";
    let mut cluster = gateway(HTTP);
    let name = cluster.services().remove(0);
    let value =
        |cluster: &Cluster| cluster.objects[&key(Kind::Service, &name)]["metadata"]["annotations"][ANNOTATION].clone();
    assert_eq!(value(&cluster), "true");
    cluster.apply(Kind::Service, &name, &format!("metadata: {{annotations: {{{ANNOTATION}: null}}}}"));
    assert_eq!(value(&cluster), Value::Null);
}
