use gateway_table::{BackendProtocol, Protocol, Rule, compile_regex};

use super::*;

const MANY: &str = "proxy-body-size: 8m, proxy-read-timeout: '90', proxy-connect-timeout: '2', upstream-vhost: inner.test, \
    whitelist-source-range: '10.0.0.0/8, 192.0.2.1', affinity: cookie, session-cookie-expires: '60', enable-cors: 'true', \
    backend-protocol: GRPCS, x-forwarded-prefix: /a, permanent-redirect: 'https://new.test$request_uri'";

impl Cluster {
    /// Applies an Ingress for `shop.test`. Annotations without a domain are those of ingress-nginx.
    fn ingress(&mut self, name: &str, path: &str, annotations: &str) {
        let qualify = |name: &str| {
            if name.contains('/') { name.to_owned() } else { format!("nginx.ingress.kubernetes.io/{name}") }
        };
        let annotations: Value =
            yaml(annotations).as_object().unwrap().iter().map(|(name, value)| (qualify(name), value.clone())).collect();
        let path = json!({"path": path, "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"name": "http"}}}});
        let spec = json!({"rules": [{"host": "shop.test", "http": {"paths": [path]}}]});
        self.apply(Kind::Ingress, name, &format!("metadata: {{annotations: {annotations}}}, spec: {spec}"));
    }

    fn rules(&self, name: &str) -> &[Rule] {
        &self.table().routes[&format!("Ingress/{name}/shop.test")].rules
    }

    fn address(&self, name: &str) -> Option<&str> {
        self.status(Kind::Ingress, name)["loadBalancer"]["ingress"][0]["ip"].as_str()
    }
}

fn served(path: &str, annotations: &str) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.ingress("a/i", path, annotations);
    cluster.assign("192.0.2.1");
    cluster
}

#[test]
fn ingress_has_the_gateway_address_until_its_class_changes() {
    let mut cluster = served("/", "");
    assert_eq!((cluster.address("a/i"), cluster.events.len()), (Some("192.0.2.1"), 0));
    cluster.apply(Kind::Ingress, "a/i", "metadata: {annotations: null}");
    cluster.assign("192.0.2.2");
    assert_eq!(cluster.address("a/i"), Some("192.0.2.2"));
    cluster.apply(Kind::Ingress, "a/i", "spec: {ingressClassName: nginx}");
    assert_eq!((cluster.address("a/i"), cluster.report(Kind::Ingress, "a/i")), (None, None));
    cluster.apply(Kind::IngressClass, "nginx", "spec: {controller: forestay.dev/gateway}");
    assert_eq!(cluster.address("a/i"), Some("192.0.2.2"));
}

#[test]
fn ingress_without_a_class_yields_to_another_controller() {
    let mut cluster = served("/", "");
    cluster.apply(Kind::IngressClass, "other", "spec: {controller: example.com/other}");
    cluster.ingress("a/new", "/new", "");
    assert_eq!((cluster.address("a/i"), cluster.address("a/new")), (Some("192.0.2.1"), None));
    cluster.apply(Kind::Ingress, "a/i", "status: {loadBalancer: {ingress: [{ip: 192.0.2.9}]}}");
    assert_eq!((cluster.address("a/i"), cluster.table().routes.len()), (Some("192.0.2.9"), 0));
}

#[test]
fn unsupported_access_annotation_blocks_all_paths() {
    for annotations in [
        "auth-url: 'https://$unknown'",
        "auth-type: digest, auth-secret: users",
        "auth-type: basic, auth-secret: b/users",
        "auth-type: basic, auth-secret: ''",
        "auth-secret: users",
        "forestay.dev/basic-auth-user-header: X-User",
        "server-snippet: 'proxy_buffering off; deny all;'",
        "auth-tls-secret: a/ca",
        "configuration-snippet: 'deny all;'",
        "whitelist-source-range: office",
        "whitelist-source-range: ','",
        "ssl-passthrough: 'true', whitelist-source-range: 10.0.0.0/8",
        "backend-protocol: HTTPS, proxy-ssl-secret: b/tls",
        "traefik.ingress.kubernetes.io/router.middlewares: login",
        "haproxy.org/auth-type: basic-auth",
        "traefik.ingress.kubernetes.io/router.entrypoints: vpn",
        "traefik.ingress.kubernetes.io/router.pathmatcher: Path",
        "alb.ingress.kubernetes.io/scheme: internal",
        "konghq.com/methods: GET",
        "nginx.org/server-snippets: 'deny all;'",
        "ingress.example.com/public: 'false'",
        "whitelist-source-ranges: 10.0.0.0/8",
        "rewrite-target: /public/$uri",
    ] {
        let cluster = served("/admin", annotations);
        assert_eq!((cluster.rules("a/i")[0].status, cluster.address("a/i")), (503, None), "{annotations}");
        assert!(cluster.table().backends.is_empty());
        assert!(
            cluster.events[0].starts_with("NotServed: the Ingress is not being served: annotation"),
            "{:?}",
            cluster.events
        );
    }
}

#[test]
fn unknown_or_invalid_annotation_gives_one_warning() {
    for annotation in [
        "proxy-buffering: 'on'",
        "proxy-body-size: large",
        "cors-max-age: '5'",
        "server-snippets: x",
        "server-snippet: 'proxy_ssl_verify off;'",
        "nginx.org/websocket-services: web",
    ] {
        let cluster = served("/", &format!("{annotation}, cert-manager.io/issuer: x, enable-global-auth: 'false'"));
        assert_eq!((cluster.rules("a/i")[0].status, cluster.events.len()), (0, 1), "{:?}", cluster.events);
        assert!(cluster.events[0].starts_with("IgnoredSetting: annotation nginx."));
    }
}

#[test]
fn annotations_become_filters_and_policies() {
    let cluster = served("/", MANY);
    assert_eq!(cluster.events, [""; 0]);
    let rule = &cluster.rules("a/i")[0];
    let (filters, policy) = (rule.filters.clone().unwrap(), rule.policy.clone().unwrap());
    assert_eq!((policy.body_bytes_max, policy.read_timeout_ms, policy.connect_timeout_ms), (8 << 20, 90_000, 2000));
    assert_eq!(policy.allowed_sources, ["10.0.0.0/8", "192.0.2.1"]);
    assert_eq!(policy.affinity.unwrap().cookie_attributes, "Path=/; Max-Age=60");
    assert_eq!([filters.rewrite_host, filters.redirect.unwrap().hostname], ["inner.test", "new.test"]);
    assert!(!filters.cors.unwrap().allow_credentials, "credentials must not be allowed for every origin");
    let backend = &cluster.table().backends[&rule.targets[0].backend];
    assert!(backend.protocol() == BackendProtocol::Http2 && backend.tls.is_some());
}

#[test]
fn regular_expressions_follow_ingress_nginx() {
    let mut cluster = served("/(.*)", "rewrite-target: /v1/$1");
    cluster.ingress("a/longer", "/images", "");
    cluster.ingress("a/same", "/", "rewrite-target: /");
    cluster.ingress("a/invalid", "/x/(?!y)", "use-regex: 'true'");
    let first = |name| &cluster.rules(name)[0];
    assert_eq!(&compile_regex(&first("a/i").matches[0].path).unwrap().captures(b"/a/b").unwrap()[1], b"a/b");
    assert!(first("a/longer").matches[0].priority > first("a/i").matches[0].priority);
    assert_eq!(first("a/same").filters, None);
    assert_eq!((first("a/invalid").matches[0].path.as_str(), first("a/invalid").status), ("(?i)(?:/x/).*", 503));
}

#[test]
fn annotations_of_other_controllers_can_require_https() {
    for (annotation, redirects) in [
        ("traefik.ingress.kubernetes.io/router.entrypoints: websecure", true),
        ("traefik.ingress.kubernetes.io/router.entrypoints: 'web, websecure'", false),
        ("traefik.ingress.kubernetes.io/router.tls: 'true'", true),
        ("traefik.ingress.kubernetes.io/router.tls.certresolver: acme", true),
        ("konghq.com/protocols: https", true),
        ("kubernetes.io/ingress.allow-http: 'false'", true),
        ("ingress.kubernetes.io/force-ssl-redirect: 'true'", true),
        ("konghq.com/methods: GET, forestay.dev/ignore-annotations: konghq.com/methods", false),
    ] {
        let cluster = served("/", annotation);
        let rule = &cluster.rules("a/i")[0];
        assert_eq!((rule.status, rule.policy.is_some()), (0, redirects), "{annotation}");
    }
}

#[test]
fn restricted_path_precedes_a_public_expression_of_its_host() {
    const OFFICE: &str = "whitelist-source-range: 192.0.2.0/24";
    for (path, annotations, request, status) in [
        ("/(admin|metrics)", OFFICE, "/admin", 0),
        ("/admin", OFFICE, "/ADMIN.php", 0),
        ("/admins?(?!x)", OFFICE, "/Admin", 503),
        ("/a(?!x)|/b", OFFICE, "/b", 503),
        ("/admin", "auth-type: basic", "/ADMIN", 503),
        ("/admin/*", "alb.ingress.kubernetes.io/auth-type: oidc", "/admin/users", 503),
    ] {
        let mut cluster = served("/", "use-regex: 'true'");
        cluster.ingress("a/private", path, annotations);
        let rule = &cluster.rules("a/private")[0];
        let matched = &rule.matches[1];
        assert!(compile_regex(&matched.path).unwrap().is_match(request.as_bytes()), "{path}");
        assert!(matched.priority > cluster.rules("a/i")[0].matches[0].priority, "{path}");
        assert_eq!((rule.status, cluster.events.is_empty()), (status, status == 0), "{path}");
    }
}

#[test]
fn restriction_of_a_whole_host_closes_the_owners_other_ingresses() {
    let mut cluster = served("/", "");
    for (name, status) in [("b/mutual", 0), ("a/mutual", 503)] {
        cluster.ingress(name, "/api", "auth-tls-secret: a/ca");
        assert_eq!(cluster.rules("a/i")[0].status, status);
    }
    assert!(cluster.report(Kind::Ingress, "a/i").unwrap().errors[0].contains("a/mutual restricts the whole host"));
    cluster.delete(Kind::Ingress, "a/mutual");
    assert_eq!(cluster.rules("a/i")[0].status, 0);
}

#[test]
fn canary_splits_the_main_ingress_and_inherits_its_restrictions() {
    let mut cluster = served("/", "denylist-source-range: 10.0.0.0/8");
    cluster.ingress("b/canary", "/", "canary: 'true', canary-weight: '100'");
    assert_eq!(cluster.rules("a/i")[0].targets.len(), 1);
    cluster.ingress("a/canary", "/", "canary: 'true', canary-weight: '10', canary-by-header: x-new");
    let rules = cluster.rules("a/i");
    assert_eq!([0, 1].map(|index| rules[index].matches[0].headers[0].value.as_str()), ["always", "never"]);
    assert_eq!([0, 1].map(|index| rules[2].targets[index].weight), [90, 10]);
    assert!(rules.iter().all(|rule| rule.policy.is_some()) && cluster.table().routes.len() == 1);
}

#[test]
fn canary_may_only_repeat_restrictions() {
    for (range, targets, events) in [("10.0.0.0/8", 2, 0), ("10.0.0.0/24", 1, 1)] {
        let mut cluster = served("/", "whitelist-source-range: 10.0.0.0/8");
        cluster.ingress("a/canary", "/", &format!("canary: 'true', whitelist-source-range: {range}"));
        assert_eq!((cluster.rules("a/i")[0].targets.len(), cluster.events.len()), (targets, events));
    }
}

#[test]
fn misspelled_annotation_gets_a_suggestion() {
    let events = served("/", "proxy-body-szie: 1m").events;
    assert!(events[0].ends_with("did you mean nginx.ingress.kubernetes.io/proxy-body-size?"), "{events:?}");
}

#[test]
fn tls_section_selects_the_secret_and_redirects() {
    let mut cluster = served("/", "");
    assert_eq!((cluster.compiled.certificates.hosts.len(), &cluster.rules("a/i")[0].policy), (1, &None));
    cluster.apply(Kind::Ingress, "a/i", "spec: {tls: [{hosts: ['*.test'], secretName: tls}]}");
    assert_eq!(cluster.compiled.certificates.hosts.len(), 1, "the Secret is absent");
    cluster.certificate("a/tls", "other.test");
    assert!(cluster.events[1].starts_with("CertificateFailed: Secret a/tls does not list shop.test"));
    cluster.certificate("a/tls", "shop.test");
    assert_eq!(cluster.report(Kind::Ingress, "a/i").unwrap().hosts[0].error, "");
    cluster.ingress("a/solver", "/.well-known/acme-challenge/x", "");
    assert_eq!(cluster.rules("a/i")[0].policy.as_ref().unwrap().https_redirect_port, 443);
    assert_eq!((cluster.compiled.certificates.hosts.len(), &cluster.rules("a/solver")[0].policy), (0, &None));
    assert_eq!(cluster.table().certificates["Secret/a/tls/hosts"].hostnames, ["shop.test"]);
}

#[test]
fn redirects_use_the_external_port() {
    let mut cluster = served("/", "force-ssl-redirect: 'true'");
    let class = "metadata: {annotations: {forestay.dev/external-ports: '8080:80, 8443:443'}}, spec: {controllerName: forestay.dev/gateway}";
    cluster.apply(Kind::GatewayClass, "forestay", class);
    assert_eq!(cluster.rules("a/i")[0].policy.as_ref().unwrap().https_redirect_port, 8443);
}

#[test]
fn passthrough_gets_a_listener_and_no_certificate() {
    let cluster = served("/", "ssl-passthrough: 'true'");
    assert_eq!(cluster.table().listeners["passthrough/shop.test"].protocol(), Protocol::TlsPassthrough);
    assert!(cluster.compiled.certificates.hosts.is_empty() && cluster.rules("a/i")[0].targets.is_empty());
}

#[test]
fn fuzz_ingresses() {
    served("/a", &format!("{MANY}, app-root: /a, from-to-www-redirect: 'true'")).fuzz(Kind::Ingress, "a/i");
}
