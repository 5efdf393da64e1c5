//! Causes and remedies, as a table: each case of a `.yaml` file is a cluster, and the `.txt` file beside it has what
//! [`explain`] says of it.
//!
//! Objects are written as `Kind/name: {fields}`. What all of them have is filled in, also owners and events: `owner:
//! Deployment/web`, `about: Pod/web-1`. `with` names sets of `fixtures.yaml`, to which a case adds its own fields. To
//! write the texts anew, run the tests with `UPDATE_EXPECT=1`, and read the difference.

mod applications;
mod availability;
mod evidence;
mod hostile;
mod impact;
mod plan;
mod readiness;
mod survey;

use std::{fmt::Write as _, sync::LazyLock};

use api_client::{CUSTOM_ARM, DynamicObject, Target, target_of};
use expect_test::{ExpectFile, expect_file};
use model::patch;
use objects::yaml;
use proto::{
    Kind as _, Object,
    codec::{ResourceInfo, schema, value_to_proto},
    k8s::core::v1::{Service, ServiceSpec},
};
use serde_json::{Map, Value, json};

use crate::{Destination, Query, QueryResult, Snapshot, explain};

/// 2026-01-05T12:00:00Z
const NOW: i64 = 1_767_614_400;
const NAMESPACE: &str = "shop";

/// The cluster of a case.
pub struct Cluster {
    pub snapshot: Snapshot,
    pub objects: Vec<(Target, Object)>,
}

fn value(text: &str) -> Value {
    yaml::parse(text, "cases").unwrap().remove(0).value
}

fn info(kind: &str) -> Option<&'static ResourceInfo> {
    // Events have two groups, and autoscalers two versions.
    let all = schema().resources().iter().filter(|info| info.resource.kind == kind);
    all.max_by_key(|info| (info.resource.group.is_empty(), &info.resource.version))
}

fn split(reference: &str) -> (&str, &str) {
    reference.split_once('/').unwrap_or_else(|| panic!("{reference}: Kind/name"))
}

fn target(reference: &str) -> Target {
    let (kind, name) = split(reference);
    match info(kind) {
        Some(info) => target_of(&info.resource, NAMESPACE, name),
        None => Target {
            group: "example.com".into(),
            version: "v1".into(),
            resource: format!("{}s", kind.to_lowercase()),
            namespace: NAMESPACE.into(),
            name: name.into(),
            ..Target::default()
        },
    }
}

/// Fills in what all objects have.
fn object(reference: &str, fields: &Value) -> (Target, Object) {
    let ((kind, name), target) = (split(reference), target(reference));
    let uid = |kind: &str, name: &str| format!("{}-{name}", kind.to_lowercase());
    let mut whole = json!({ "metadata": {
        "name": name, "uid": uid(kind, name), "creationTimestamp": "2026-01-05T11:00:00Z", "generation": 1,
    }});
    if !target.namespace.is_empty() {
        whole["metadata"]["namespace"] = NAMESPACE.into();
    }
    let mut fields = fields.as_object().cloned().unwrap_or_default();
    if let Some(owner) = fields.shift_remove("owner") {
        let (kind, name) = split(owner.as_str().unwrap());
        let api_version = info(kind).unwrap().api_version();
        whole["metadata"]["ownerReferences"] = json!([
            { "apiVersion": api_version, "kind": kind, "name": name, "uid": uid(kind, name), "controller": true },
        ]);
    }
    if let Some(about) = fields.shift_remove("about") {
        let (kind, name) = split(about.as_str().unwrap());
        let namespace = if info(kind).is_some_and(|info| !info.resource.namespaced) { "" } else { NAMESPACE };
        whole["type"] = "Warning".into();
        whole["lastTimestamp"] = "2026-01-05T11:59:00Z".into();
        whole["involvedObject"] = json!({ "kind": kind, "namespace": namespace, "name": name, "uid": uid(kind, name) });
    }
    let whole = patch::merge(&whole, Value::Object(fields).to_string().as_bytes()).unwrap();
    (target, encoded(kind, whole))
}

fn encoded(kind: &str, mut whole: Value) -> Object {
    let Some(info) = info(kind) else {
        let metadata = value_to_proto(schema().message("k8s.api.meta.v1.ObjectMeta").unwrap(), &whole["metadata"]);
        let fields = whole.as_object_mut().unwrap();
        fields.shift_remove("metadata");
        let object = DynamicObject {
            api_version: "example.com/v1".into(),
            kind: kind.into(),
            metadata: prost::Message::decode(&*metadata.unwrap().bytes).unwrap(),
            fields: std::mem::take(fields),
        };
        let object = object.to_object().unwrap();
        assert_eq!(object.arm, CUSTOM_ARM);
        return object;
    };
    let decoded = value_to_proto(info.message, &whole).unwrap_or_else(|error| panic!("{error} in {whole}"));
    assert!(decoded.issues.is_empty(), "{:?} in {whole}", decoded.issues);
    Object::from_raw(&info.api_version(), kind, info.arm, decoded.bytes.into())
}

impl Cluster {
    /// The objects of a case, with the sets of fixtures that it names.
    pub fn of(case: &Value) -> Self {
        static FIXTURES: LazyLock<Value> = LazyLock::new(|| value(include_str!("fixtures.yaml")));
        let mut objects = Value::Object(Map::new());
        for name in case["with"].as_array().into_iter().flatten() {
            let set = &FIXTURES[name.as_str().unwrap()];
            assert!(set.is_object(), "no fixtures are called {name}");
            objects = patch::merge(&objects, set.to_string().as_bytes()).unwrap();
        }
        if case["objects"].is_object() {
            objects = patch::merge(&objects, case["objects"].to_string().as_bytes()).unwrap();
        }
        let objects = objects.as_object().unwrap();
        let objects: Vec<(Target, Object)> = objects.iter().map(|(name, fields)| object(name, fields)).collect();
        let all = objects.iter().map(|(target, object)| (target, object));
        let mut snapshot = Snapshot::whole(NOW, all).unwrap();
        for (of, text) in case["logs"].as_object().into_iter().flatten() {
            let (pod, container) = split(of);
            for is_previous in [false, true] {
                let (pod, container) = (pod.to_owned(), container.to_owned());
                let query = Query::Log { namespace: NAMESPACE.into(), pod, container, is_previous };
                snapshot.answer(query, Ok(QueryResult::Log(text.as_str().unwrap().to_owned()))).unwrap();
            }
        }
        for (of, accepted) in case["ports"].as_object().into_iter().flatten() {
            let (pod, port) = of.split_once(':').unwrap();
            // "localhost": only there.
            for at_localhost in [false, true] {
                let accepts = accepted == "accepted" || at_localhost && accepted == "localhost";
                let answer = if accepts { Ok(()) } else { Err("Connection refused (os error 111)".to_owned()) };
                let (pod, port) = (pod.to_owned(), port.parse().unwrap());
                let query = Query::Port { namespace: NAMESPACE.into(), pod, port, at_localhost };
                snapshot.answer(query, Ok(QueryResult::Port(answer))).unwrap();
            }
        }
        // "POD NAME: ADDRESS", "POD ADDRESS:PORT: ''"; an error begins with "!".
        for (of, outcome) in case["reach"].as_object().into_iter().flatten() {
            let ((pod, to), outcome) = (of.split_once(' ').unwrap(), outcome.as_str().unwrap());
            let destination = match to.rsplit_once(':') {
                Some((address, port)) => Destination::Port { address: address.to_owned(), port: port.parse().unwrap() },
                None => Destination::Name(to.to_owned()),
            };
            let answer =
                outcome.strip_prefix('!').map_or_else(|| Ok(vec![outcome.to_owned()]), |why| Err(why.to_owned()));
            let query = Query::Reach { namespace: NAMESPACE.into(), pod: pod.to_owned(), destination };
            snapshot.answer(query, Ok(QueryResult::Reach(answer))).unwrap();
        }
        evidence::add(&mut snapshot, case);
        if let Some(client) = case["from"].as_str() {
            snapshot = snapshot.from_pod(NAMESPACE, client);
        }
        Self { snapshot, objects }
    }
}

/// Holds all cases of a table against the texts.
fn check(cases: &str, expected: ExpectFile) {
    let mut text = String::new();
    for case in value(cases).as_array().unwrap() {
        let (name, subject) = (case["case"].as_str().unwrap(), case["why"].as_str().unwrap());
        let diagnosis = explain(&Cluster::of(case).snapshot, &target(subject));
        let back: crate::Diagnosis = serde_json::from_str(&serde_json::to_string(&diagnosis).unwrap()).unwrap();
        assert_eq!(back, diagnosis);
        writeln!(text, "=== {name}\n{diagnosis}").unwrap();
    }
    expected.assert_eq(&text);
}

#[test]
fn pods() {
    check(include_str!("pods.yaml"), expect_file!["pods.txt"]);
}

#[test]
fn scheduling() {
    check(include_str!("scheduling.yaml"), expect_file!["scheduling.txt"]);
}

#[test]
fn workloads() {
    check(include_str!("workloads.yaml"), expect_file!["workloads.txt"]);
}

#[test]
fn causes_are_found_whatever_the_wording_of_messages() {
    check(include_str!("reworded.yaml"), expect_file!["reworded.txt"]);
}

#[test]
fn storage() {
    check(include_str!("storage.yaml"), expect_file!["storage.txt"]);
}

#[test]
fn network() {
    check(include_str!("network.yaml"), expect_file!["network.txt"]);
}

/// Each node serves them, also where they have no endpoints.
#[test]
fn the_services_of_api_and_dns_need_no_endpoints() {
    for (namespace, name) in [("default", "kubernetes"), ("kube-system", "kube-dns")] {
        let mut snapshot = Snapshot::whole(NOW, []).unwrap();
        let mut service = Service {
            spec: Some(ServiceSpec { cluster_ip: "10.96.0.1".into(), ..Default::default() }),
            ..Default::default()
        };
        (service.meta_mut().namespace, service.meta_mut().name) = (namespace.into(), name.into());
        snapshot.put(service);
        let found = explain(&snapshot, &api_client::target::<Service>(namespace, name));
        assert!(found.cause.is_empty() && !found.is_problem(), "{found}");
    }
}

#[test]
fn cluster() {
    check(include_str!("cluster.yaml"), expect_file!["cluster.txt"]);
}
