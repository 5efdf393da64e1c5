use gateway_table::{Rule, UNAUTHENTICATED};

use super::*;

const BASIC: &str = "{type: ExtensionRef, extensionRef: {group: forestay.dev, kind: BasicAuth, name: users}}";

fn with_route(rules: &str) -> Cluster {
    let (mut cluster, metadata) = (Cluster::new(), "metadata: {annotations: {forestay.dev/limit-rps: '5'}}");
    cluster.apply(
        Kind::HttpRoute,
        "a/r",
        &format!("{metadata}, spec: {{{SHARED}, hostnames: [shop.test], rules: [{rules}]}}"),
    );
    cluster.assign("192.0.2.1");
    cluster
}

fn with_auth_url(url: &str) -> Cluster {
    let (mut cluster, annotations) = (Cluster::new(), json!({"nginx.ingress.kubernetes.io/auth-url": url}));
    let spec = "rules: [{host: shop.test}], defaultBackend: {service: {name: web, port: {number: 80}}}";
    cluster.apply(Kind::Service, "b/web", "spec: {selector: {app: login}}");
    cluster.apply(Kind::Ingress, "a/r", &format!("metadata: {{annotations: {annotations}}}, spec: {{{spec}}}"));
    cluster.assign("192.0.2.1");
    cluster
}

fn rule(cluster: &Cluster) -> &Rule {
    &cluster.table().routes.iter().find(|(id, _)| id.contains("/a/r")).unwrap().1.rules[0]
}

#[test]
fn basic_authentication_follows_its_secret() {
    let mut cluster = with_route(&format!("{{filters: [{BASIC}]}}"));
    assert_eq!(rule(&cluster).status, 503);
    cluster.secret("a/users", "", [("auth", "#old:{PLAIN}x\nann:{PLAIN}y:comment\nbob:unknown\n".to_owned())]);
    let policy = rule(&cluster).policy.clone().unwrap();
    assert_eq!(policy.denied_sources, [UNAUTHENTICATED]);
    assert_eq!(json!(policy.basic_auth.unwrap().users), json!({"ann": "{PLAIN}y"}));
    assert_eq!((rule(&cluster).status, policy.limits.unwrap().requests_per_second), (0, 5));
    assert_eq!(cluster.route_condition("a/r", "ResolvedRefs"), "False/InvalidAuthentication");
    cluster.delete(Kind::Secret, "a/users");
    assert_eq!(rule(&cluster).status, 503);
}

#[test]
fn invalid_rule_with_authentication_keeps_its_requests() {
    for (path, expected) in
        [("{value: /admin}", ("/admin", 0)), ("{type: RegularExpression, value: '('}", ("", i32::MAX))]
    {
        let cluster = with_route(&format!("{{matches: [{{path: {path}}}], retry: {{}}, filters: [{BASIC}]}}"));
        assert_eq!(cluster.route_condition("a/r", "Accepted"), "False/UnsupportedValue");
        let Rule { matches, status, .. } = rule(&cluster);
        assert_eq!((*status, (matches[0].path.as_str(), matches[0].priority)), (500, expected));
    }
    assert_eq!(rule(&with_route(&format!("{{}}, {{retry: {{}}, filters: [{BASIC}]}}"))).status, 500);
}

#[test]
fn external_filter_requires_a_grant_for_another_namespace() {
    for (namespace, is_served) in [("a", true), ("b", false)] {
        let server = json!({"protocol": "HTTP", "backendRef": {"namespace": namespace, "name": "web", "port": 80}});
        let cluster = with_route(&json!({"filters": [{"type": "ExternalAuth", "externalAuth": server}]}).to_string());
        let external = rule(&cluster).policy.clone().unwrap().external_auth.unwrap();
        assert_eq!(cluster.table().backends.contains_key(&external.backend), is_served);
    }
}

#[test]
fn authentication_url_cannot_name_an_address() {
    for host in ["192.0.2.1", "[2001:db8::1]", "localhost", "$http_x_server", "web.a.svc:80@x.test", "none.a.svc"] {
        assert_eq!(rule(&with_auth_url(&format!("http://{host}/check"))).status, 503, "{host}");
    }
    assert_eq!(rule(&with_auth_url("https://$host/oauth2/auth")).status, 0);
}

#[test]
fn service_that_pods_might_not_reach_requires_a_grant() {
    let slice = "metadata: {labels: {kubernetes.io/service-name: web}}, \
        ports: [{name: http, port: 80}], endpoints: [{addresses: [192.0.2.7]}]";
    let on_node = slice
        .replace("192.0.2.7", "192.0.2.1")
        .replace("web}", "web, endpointslice.kubernetes.io/managed-by: endpointslice-controller.k8s.io}");
    let in_pod = on_node.replace("192.0.2.1", "10.0.0.1");
    let grant = "spec: {from: [{group: networking.k8s.io, kind: Ingress, namespace: a}], to: [{kind: Service}]}";
    for (kind, name, fields, status) in [
        (Kind::NetworkPolicy, "b/p", "spec: {policyTypes: [Ingress], podSelector: {matchLabels: {app: db}}}", 0),
        (Kind::NetworkPolicy, "b/p", "spec: {policyTypes: [Ingress]}", 503),
        (Kind::NetworkPolicy, "a/p", "spec: {policyTypes: [Egress]}", 503),
        (Kind::EndpointSlice, "b/manual", slice, 503),
        (Kind::EndpointSlice, "b/node", on_node.as_str(), 503),
        (Kind::EndpointSlice, "b/pod", in_pod.as_str(), 0),
        (Kind::Service, "b/web", "spec: {selector: null}", 503),
    ] {
        let mut cluster = with_auth_url("http://web.b.svc.cluster.local/check");
        cluster.apply(kind, name, fields);
        assert_eq!(rule(&cluster).status, status, "{fields}");
        cluster.apply(Kind::ReferenceGrant, "b/grant", grant);
        assert_eq!(rule(&cluster).status, 0, "{fields}");
        cluster.apply(Kind::Service, "b/web", "spec: {type: ExternalName}");
        assert_eq!(rule(&cluster).status, 503, "{fields}");
    }
}

#[test]
fn only_the_unedited_built_in_definition_gains_the_filter() {
    let name = "httproutes.gateway.networking.k8s.io";
    for (suffix, generation, is_updated) in [("", 1, true), ("", 2, false), ("/pull/1", 1, false)] {
        let approval = format!("https://github.com/kubernetes-sigs/gateway-api{suffix}");
        let metadata = json!({"generation": generation, "annotations": {"api-approved.kubernetes.io": approval}});
        let mut cluster = Cluster::new();
        cluster.apply(Kind::Definition, name, &format!("metadata: {metadata}"));
        assert_eq!(cluster.objects[&key(Kind::Definition, name)].to_string().contains("ExternalAuth"), is_updated);
    }
}

#[test]
fn unserved_authentication_host_is_reported() {
    let mut cluster = with_auth_url("https://login.test/check");
    let errors = |cluster: &Cluster| cluster.report(Kind::Ingress, "a/r").unwrap().errors.concat();
    assert!(cluster.events.concat().contains("login.test has no route"));
    cluster.apply(Kind::HttpRoute, "b/login", &format!("spec: {{{SHARED}, hostnames: [login.test], {TO_WEB}}}"));
    assert!(errors(&cluster).contains("belongs to another namespace"));
    cluster.apply(Kind::Namespace, "b", "metadata: {annotations: {forestay.dev/gateway-hosts: login.test}}");
    assert_eq!(errors(&cluster), "");
    cluster.delete(Kind::HttpRoute, "b/login");
    assert!(errors(&cluster).contains("has no route"));
}
