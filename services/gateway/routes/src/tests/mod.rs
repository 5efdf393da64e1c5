//! Tests on an in-memory cluster that applies the planned writes until none is left.

mod authentication;
mod gateways;
mod incremental;
mod ingresses;
mod memory;
mod ownership;

use std::collections::BTreeMap;

use gateway_table::{Message, Table};
use objects::gateway::{GROUP, REPORT_ANNOTATION, Report};
use proto::{
    Object,
    codec::{proto_to_value, schema},
    envelope,
    forestay::api::v1::CustomObject,
    k8s::core::v1::Secret,
};
use serde_json::{Value, json};

use crate::{Change, Compiled, Delta, Key, Kind, Settings, Snapshot, Write, compile, definitions, plan};

const SETTINGS: Settings = Settings { gateways_max: 2, installs_definitions: false };
const SHARED: &str = "parentRefs: [{namespace: kube-system, name: forestay}]";
const TO_WEB: &str = "rules: [{backendRefs: [{name: web, port: 80}]}]";

#[derive(Default)]
struct Cluster {
    objects: BTreeMap<Key, Value>,
    snapshot: Snapshot,
    compiled: Compiled,
    events: Vec<String>,
    now: i64,
    /// Turns [`Cluster::settle`] off.
    defers_writes: bool,
}

fn key(kind: Kind, name: &str) -> Key {
    let (namespace, name) = name.split_once('/').unwrap_or(("", name));
    Key::new(kind, namespace, name)
}

fn yaml(fields: &str) -> Value {
    objects::yaml::parse(&format!("{{{fields}}}"), "test").unwrap().remove(0).value
}

fn merge(target: &mut Value, patch: &Value) {
    let Some(fields) = patch.as_object() else { return target.clone_from(patch) };
    if !target.is_object() {
        *target = json!({});
    }
    for (name, value) in fields {
        merge(&mut target[name], value);
    }
    target.as_object_mut().unwrap().retain(|_, value| !value.is_null());
}

fn encode(kind: Kind, value: &Value) -> Option<Object> {
    if kind.group() != GROUP {
        return definitions::encode(kind, value);
    }
    let holder = definitions::encode(Kind::ConfigMap, &json!({"metadata": value["metadata"]}))?;
    Some(definitions::encode_custom(kind, envelope::metadata(&holder.raw).ok()?, value))
}

fn decode(kind: Kind, object: &Object) -> Value {
    match schema().resource(kind.group(), kind.plural()) {
        Some(resource) => proto_to_value(resource.message, &object.raw, None).unwrap(),
        None => serde_json::from_slice(&CustomObject::decode(&object.raw[..]).unwrap().json).unwrap(),
    }
}

/// The status and reason of a condition, as in `True/Accepted`.
fn condition(status: &Value, kind: &str) -> String {
    let found = status["conditions"].as_array().unwrap().iter().find(|found| found["type"] == kind).unwrap();
    format!("{}/{}", found["status"].as_str().unwrap(), found["reason"].as_str().unwrap())
}

impl Cluster {
    /// Has its own CRDs, and a Service `web` in the namespaces `a` and `b`.
    fn new() -> Self {
        let mut cluster = Self::default();
        cluster.store(&key(Kind::Definition, "gateways.gateway.networking.k8s.io"), &json!({}));
        for name in ["a/web", "b/web"] {
            cluster.store(&key(Kind::Service, name), &yaml("spec: {ports: [{name: http, port: 80}]}"));
        }
        cluster
    }

    fn store(&mut self, key: &Key, patch: &Value) -> Change {
        self.now += 1;
        let (uid, created) = (self.now.to_string(), proto::time::format(self.now));
        let meta = json!({"namespace": *key.namespace, "name": *key.name, "uid": uid, "creationTimestamp": created});
        let value = self.objects.entry(key.clone()).or_insert(json!({"metadata": meta}));
        merge(value, patch);
        let change = self.snapshot.apply(key.kind, &encode(key.kind, value).unwrap(), false).unwrap();
        assert!(change.error.is_none(), "{:?}", change.error);
        self.compiled.invalidate(&change);
        change
    }

    fn remove(&mut self, key: &Key) -> Change {
        let object = encode(key.kind, &self.objects.remove(key).unwrap()).unwrap();
        let change = self.snapshot.apply(key.kind, &object, true).unwrap();
        self.compiled.invalidate(&change);
        change
    }

    /// Creates or patches an object.
    fn apply(&mut self, kind: Kind, name: &str, fields: &str) {
        let change = self.store(&key(kind, name), &yaml(fields));
        self.settle(change);
    }

    fn delete(&mut self, kind: Kind, name: &str) {
        let change = self.remove(&key(kind, name));
        self.settle(change);
    }

    fn secret(&mut self, name: &str, kind: &str, data: impl IntoIterator<Item = (&'static str, String)>) {
        let data = data.into_iter().map(|(key, value)| (key.to_owned(), value.into())).collect();
        let secret = Object::of(&Secret { r#type: kind.to_owned(), data, ..Secret::default() });
        let change = self.store(&key(Kind::Secret, name), &decode(Kind::Secret, &secret));
        self.settle(change);
    }

    fn certificate(&mut self, name: &str, host: &str) {
        let signed = rcgen::generate_simple_self_signed([host.to_owned()]).unwrap();
        self.secret(
            name,
            "",
            [
                ("tls.crt", signed.cert.pem()),
                ("ca.crt", signed.cert.pem()),
                ("tls.key", signed.signing_key.serialize_pem()),
            ],
        );
    }

    /// Compiles the changes, and compares the result and its delta with a full compilation.
    fn refresh(&mut self) -> Delta {
        let (mut tables, hosts) = (self.compiled.tables.clone(), self.compiled.certificates.hosts.clone());
        let full = compile(&self.snapshot, SETTINGS);
        let keys = full.keys().chain(self.compiled.keys());
        let changed: Vec<Key> =
            keys.filter(|key| full.desired.get(*key) != self.compiled.desired.get(*key)).cloned().collect();
        let delta = self.compiled.refresh(&self.snapshot, SETTINGS);
        assert_eq!(self.compiled.tables, full.tables);
        assert_eq!(self.compiled.desired, full.desired);
        assert_eq!(self.compiled.certificates, full.certificates);
        assert_eq!(self.compiled.links, full.links);
        assert_eq!(self.compiled.ledger, full.ledger);
        assert!(changed.iter().all(|key| delta.objects.contains(key)), "{changed:?}");
        if !delta.is_full {
            for (id, update) in &delta.tables {
                tables.get_mut(id).unwrap().apply(update.clone());
            }
            assert_eq!(tables, full.tables);
            let wanted = &full.certificates.hosts;
            for host in hosts.keys().chain(wanted.keys()) {
                assert_eq!(delta.hosts.contains(host), hosts.get(host) != wanted.get(host), "{host}");
            }
        }
        delta
    }

    /// Works like the controller, and checks that its shortcuts skip no necessary work.
    fn settle(&mut self, change: Change) {
        if self.defers_writes {
            return;
        }
        let (mut change, mut queue) = (Some(change), Vec::new());
        for _ in 0..200 {
            if let Some(change) = change.take() {
                queue.extend(self.refresh().objects.into_iter().chain([change.key]));
            }
            let Some(key) = queue.pop() else {
                return assert!(self.objects.keys().all(|key| plan(&self.snapshot, &self.compiled, key, 0).is_none()));
            };
            change = plan(&self.snapshot, &self.compiled, &key, self.now).map(|write| self.execute(&key, write));
        }
        panic!("the writes do not converge: {queue:?}");
    }

    fn execute(&mut self, key: &Key, write: Write) -> Change {
        match write {
            Write::Create(object) | Write::Update(object) => {
                self.objects.remove(key);
                self.store(key, &decode(key.kind, &object))
            }
            Write::Patch { body, warnings, .. } => {
                self.events
                    .extend(warnings.into_iter().map(|warning| format!("{}: {}", warning.reason, warning.message)));
                self.store(key, &body)
            }
            Write::Delete { .. } => self.remove(key),
        }
    }

    fn services(&self) -> Vec<String> {
        let services = self.objects.keys().filter(|key| key.kind == Kind::Service && key.name.contains("-gateway-"));
        services.map(|key| format!("{}/{}", key.namespace, key.name)).collect()
    }

    /// Gives the first Gateway an address and a running proxy.
    fn assign(&mut self, address: &str) {
        let ready = format!("conditions: [{{type: {}, status: 'True'}}]", objects::load_balancer::GATEWAY_READY);
        let service = self.services().remove(0);
        self.apply(
            Kind::Service,
            &service,
            &format!("status: {{{ready}, loadBalancer: {{ingress: [{{ip: {address}}}]}}}}"),
        );
    }

    fn status(&self, kind: Kind, name: &str) -> &Value {
        &self.objects[&key(kind, name)]["status"]
    }

    fn route_condition(&self, name: &str, kind: &str) -> String {
        condition(&self.status(Kind::HttpRoute, name)["parents"][0], kind)
    }

    fn report(&self, kind: Kind, name: &str) -> Option<Report> {
        serde_json::from_str(self.objects[&key(kind, name)]["metadata"]["annotations"][REPORT_ANNOTATION].as_str()?)
            .ok()
    }

    fn table(&self) -> &Table {
        self.compiled.tables.values().next().unwrap()
    }

    /// Compiles mutations of an object.
    fn fuzz(self, kind: Kind, name: &str) {
        let sample = self.objects[&key(kind, name)].to_string();
        let snapshot = std::cell::RefCell::new(self.snapshot);
        fuzzing::fuzz(&[sample], &["*", "$", "(", "é", "4294967295", "99999999999999999999", ","], |input| {
            let Some(object) = serde_json::from_slice(input).ok().and_then(|value| encode(kind, &value)) else {
                return false;
            };
            let mut snapshot = snapshot.borrow_mut();
            let Ok(change) = snapshot.apply(kind, &object, false) else { return false };
            plan(&snapshot, &compile(&snapshot, SETTINGS), &change.key, 0);
            snapshot.apply(kind, &object, true).unwrap();
            change.error.is_none()
        });
    }
}

#[test]
fn definitions_are_completed_but_never_mixed_with_others() {
    let mut snapshot = Snapshot::default();
    assert_eq!(snapshot.missing_definitions().len(), 10);
    while let Some(key) = snapshot.missing_definitions().pop() {
        snapshot.apply(key.kind, &definitions::built_in(&key).unwrap(), false).unwrap();
    }
    assert_eq!(snapshot.keys().count(), 10);
    assert_eq!(Cluster::new().snapshot.missing_definitions(), []);
    assert!(definitions::FEATURES.is_sorted());
}
