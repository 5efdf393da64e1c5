use gateway_table::managed::{self, Record};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::*;

const HOSTS: &str = "a.test|b.test|c.test|d.test|*.test|*.x.test|a.x.test|b.x.test|*.y.x.test|a.y.x.test";
const PARENTS: &str = "{namespace: kube-system, name: forestay}|{namespace: kube-system, name: forestay, sectionName: https}|\
    {namespace: a, name: own}|{namespace: a, name: own}, {namespace: kube-system, name: forestay}|\
    {kind: ListenerSet, namespace: a, name: set}";
const ANNOTATIONS: &str = "||@canary: 'true', @canary-weight: '10'|@use-regex: 'true'|@ssl-passthrough: 'true'|@auth-tls-secret: x|\
    @backend-protocol: HTTPS, @proxy-ssl-secret: a/tls|kubernetes.io/ingress.class: other";
const ROUTE: &str = "metadata: {annotations: {<|forestay.dev/tls-secret: tls|forestay.dev/https-redirect: 'true'>}}, \
    spec: {parentRefs: [<PARENTS>], hostnames: ['<HOSTS>'<|||, b.test>], \
    rules: [{backendRefs: [{<||namespace: b, >name: <web|api>, port: 80}]}]}";
const INGRESS: &str = "metadata: {annotations: {<ANNOTATIONS>}}, spec: {<|tls: [{secretName: tls}], >rules: [{host: '<|HOSTS>', \
    http: {paths: [{path: </|/a>, pathType: Prefix, backend: {service: {name: <web|api>, port: {number: 80}}}}]}}]}";
const SLICE: &str = "metadata: {labels: {kubernetes.io/service-name: <web|api>}}, ports: [{name: http, port: 8080}], \
    endpoints: [{addresses: [10.0.0.<1|2|3>]}]";
const GATEWAY: &str = "spec: {gatewayClassName: forestay, allowedListeners: {namespaces: {from: All}}, listeners: [{name: http, \
    port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: <All|Selector>, selector: {matchLabels: {open: a}}}}}]}";
const LISTENER_SET: &str = "spec: {parentRef: {<name: own|namespace: kube-system, name: forestay>}, \
    listeners: [{name: more, port: 81, protocol: HTTP}]}";
const POLICY: &str = "spec: {targetRefs: [{group: '', kind: Service, name: api}<|, {group: '', kind: Service, name: web}>], \
    validation: {hostname: a.test, <wellKnownCACertificates: System|caCertificateRefs: [{group: '', kind: Secret, name: tls}]>}}";
const GRANT: &str = "spec: {from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: a}], to: [{group: '', kind: Service}]}";
const NAMESPACE: &str = "metadata: {labels: {open: <a|b>}, annotations: {<|||forestay.dev/gateway-hosts: '*.x.test'>}}";

/// The frequency, kind, name and fields of random objects.
const TEMPLATES: [(u32, Kind, &str, &str); 12] = [
    (20, Kind::HttpRoute, "<a|b>/<r|s|t|u>", ROUTE),
    (20, Kind::Ingress, "<a|b>/<i|j|k>", INGRESS),
    (4, Kind::Service, "<a|b>/<web|api>", "spec: {ports: [{name: http, port: <80|80|81>}]}"),
    (4, Kind::EndpointSlice, "<a|b>/<e|f>", SLICE),
    (4, Kind::Secret, "<a|b>/tls", ""),
    (6, Kind::Secret, "<HOSTS>", ""),
    (3, Kind::Namespace, "<a|b>", NAMESPACE),
    (2, Kind::Gateway, "<a/own|a/own|a/own|kube-system/forestay>", GATEWAY),
    (1, Kind::ListenerSet, "a/set", LISTENER_SET),
    (1, Kind::BackendTlsPolicy, "a/<p|q>", POLICY),
    (1, Kind::ReferenceGrant, "b/g", GRANT),
    (1, Kind::ConfigMap, "kube-system/forestay-gateway-hosts-<0|f>", "data: {a.test: <a|b>}"),
];

/// Replaces each `<a|b>` with one of its alternatives.
fn expand(template: &str, random: &mut StdRng) -> String {
    let text = template.replace("HOSTS", HOSTS).replace("PARENTS", PARENTS).replace("ANNOTATIONS", ANNOTATIONS);
    let parts = text.split(['<', '>']).map(|part| *Vec::from_iter(part.split('|')).choose(random).unwrap());
    parts.collect::<String>().replace('@', "nginx.ingress.kubernetes.io/")
}

impl Cluster {
    fn change_at_random(&mut self, random: &mut StdRng) {
        let &(_, kind, name, fields) = TEMPLATES.choose_weighted(random, |template| template.0).unwrap();
        let name = expand(name, random);
        let target = key(kind, &name);
        if self.objects.contains_key(&target) && random.random_ratio(1, 3) {
            self.remove(&target);
        } else if kind == Kind::Secret && name.ends_with("/tls") {
            self.certificate(&name, "a.test");
        } else if kind == Kind::Secret {
            let secret = format!("kube-system/{}", managed::secret_name(&name));
            let (key_authorization, chain_pem) = (expand("<|a.key|b.key>", random), expand("<|old|new>", random));
            let record = Record { host: name, key_authorization, chain_pem, expires: 1, ..Record::default() };
            self.objects.remove(&key(kind, &secret));
            self.secret(&secret, managed::SECRET_TYPE, record.into_data());
        } else {
            if let Some(object) = self.objects.get_mut(&target) {
                merge(object, &json!({"spec": null, "metadata": {"annotations": null}}));
            }
            self.store(&target, &yaml(&expand(fields, random)));
        }
    }

    /// Like [`Cluster::settle`], but with one pass for each batch of writes.
    fn write_all(&mut self) {
        loop {
            self.refresh();
            let keys = std::collections::BTreeSet::from_iter(self.objects.keys().chain(self.compiled.keys()).cloned());
            let writes = keys.into_iter().filter_map(|key| Some((plan(&self.snapshot, &self.compiled, &key, 0)?, key)));
            let writes = Vec::from_iter(writes);
            if writes.is_empty() {
                return;
            }
            for (write, key) in writes {
                self.execute(&key, write);
            }
        }
    }
}

fn compare_with_full_compilation(seeds: std::ops::Range<u64>) {
    let mut partial_updates = 0;
    for seed in seeds.clone() {
        println!("seed {seed}");
        let (mut cluster, mut random) =
            (Cluster { defers_writes: true, ..Cluster::new() }, StdRng::seed_from_u64(test_seeds::seed(seed)));
        for _ in 0..120 {
            for _ in 0..random.random_range(1..=2) {
                cluster.change_at_random(&mut random);
            }
            partial_updates += u64::from(!cluster.refresh().tables.is_empty());
            if random.random_ratio(1, 10) {
                cluster.write_all();
            }
        }
    }
    assert!(partial_updates > 20 * (seeds.end - seeds.start), "only {partial_updates} partial updates");
}

#[test]
fn random_changes_give_the_result_of_a_full_compilation() {
    compare_with_full_compilation(0..5);
}

#[test]
fn long_proof_random_changes_give_the_result_of_a_full_compilation() {
    compare_with_full_compilation(5..60);
}

/// The allocations for a changed route, changed endpoints and a deleted route, among `routes` in one namespace.
fn allocations_among(routes: usize) -> u64 {
    let mut cluster = Cluster::new();
    let mut route = yaml(&format!("spec: {{{SHARED}, hostnames: [first.test], {TO_WEB}}}"));
    let changed = key(Kind::HttpRoute, "a/first");
    cluster.store(&changed, &route);
    cluster.apply(Kind::Service, "a/api", "spec: {ports: [{name: http, port: 80}]}");
    for number in 1..routes {
        route["spec"]["hostnames"] = json!([format!("{number}.test")]);
        cluster.store(&key(Kind::HttpRoute, &format!("a/{number}")), &route);
    }
    cluster.compiled.refresh(&cluster.snapshot, SETTINGS);
    let measure = |cluster: &mut Cluster| {
        let refresh = || assert_eq!(cluster.compiled.refresh(&cluster.snapshot, SETTINGS).tables.len(), 1);
        allocation_counter::measure(refresh).count_total
    };
    cluster.store(&changed, &yaml("spec: {rules: [{backendRefs: [{name: api, port: 80}]}]}"));
    let mut total = measure(&mut cluster);
    cluster.store(&key(Kind::EndpointSlice, "a/e"), &yaml(&SLICE.replace("<web|api>", "api").replace("<1|2|3>", "1")));
    total += measure(&mut cluster);
    cluster.remove(&changed);
    total + measure(&mut cluster)
}

#[test]
fn cost_of_a_change_does_not_grow_with_the_routes() {
    budgets::check(&[
        ("gateway.changes_among_100.allocations", allocations_among(100)),
        ("gateway.changes_among_1000.allocations", allocations_among(1000)),
    ]);
}
