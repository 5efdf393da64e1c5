//! The cases of all tables, with text and sizes that a tenant could choose.

use std::collections::BTreeSet;

use api_client::{Target, target as target_in};
use proto::{
    Object,
    codec::{proto_to_value, value_to_proto},
    k8s::core::v1::{ConfigMap, Node, Pod},
};
use serde_json::{Value, json};

use super::{Cluster, NAMESPACE, NOW, info, target, value};
use crate::{
    Query, QueryResult, Snapshot,
    alerts::{Scope, reworded},
    container::subject::Subject,
    explain, survey,
};

const MARKER: &str = "hostile";

fn cases() -> Vec<Value> {
    let tables = ["cluster", "evidence", "network", "pods", "reworded", "scheduling", "storage", "workloads"];
    let read = |name| value(&std::fs::read_to_string(format!("src/tests/{name}.yaml")).unwrap());
    tables.into_iter().flat_map(|name| read(name).as_array().unwrap().clone()).collect()
}

/// Maps all strings, including the keys of maps.
fn map_strings(value: &Value, map: &mut impl FnMut(&str) -> String) -> Value {
    match value {
        Value::String(text) => map(text).into(),
        Value::Array(items) => items.iter().map(|item| map_strings(item, map)).collect(),
        Value::Object(fields) => fields.iter().map(|(key, field)| (map(key), map_strings(field, map))).collect(),
        other => other.clone(),
    }
}

fn assert_harmless(command: &str) {
    let parts = Vec::from_iter(command.split('\''));
    assert!(parts.len() % 2 == 1 && !command.contains(|it: char| it.is_control() || it == '`'), "{command}");
    for pair in parts.chunks(2) {
        assert!(!pair[0].contains(MARKER) && !pair[0].contains(['$', ';', '"', '\\']), "{command}");
        assert!(pair.get(1).is_none_or(|quoted| !quoted.starts_with("--hostile")), "{command}");
    }
}

/// Each distinct string is replaced in all objects at once, so that references still lead to the same remedy.
#[test]
fn no_string_field_becomes_shell_syntax_or_a_flag() {
    let hostile = "--hostile $(hostile);'hostile' `hostile`\\\"\n\x1b";
    let mut affected = BTreeSet::new();
    for case in cases() {
        let (cluster, subject) = (Cluster::of(&case), target(case["why"].as_str().unwrap_or("Pod/app")));
        let objects = Vec::from_iter(cluster.objects.iter().filter_map(|(target, object)| {
            let (info, mut strings) = (info(&object.kind)?, BTreeSet::new());
            let json = proto_to_value(info.message, &object.raw, None).unwrap();
            map_strings(&json, &mut |text| strings.replace(text.to_owned()).unwrap_or_default());
            Some((target, info, json, strings))
        }));
        for original in BTreeSet::from_iter(objects.iter().flat_map(|(.., strings)| strings)) {
            let mut replace = |text: &str| if text == original && !text.is_empty() { hostile } else { text }.to_owned();
            let mut snapshot = cluster.snapshot.copy();
            for (target, info, json, _) in objects.iter().filter(|(.., strings)| strings.contains(original)) {
                // Times and quantities cannot be arbitrary text.
                let Ok(encoded) = value_to_proto(info.message, &map_strings(json, &mut replace)) else { continue };
                let object = Object::from_raw(&info.api_version(), &info.resource.kind, info.arm, encoded.bytes.into());
                snapshot.answer(Query::Objects((*target).clone()), Ok(QueryResult::Objects(vec![object]))).unwrap();
            }
            let (name, namespace) = (replace(&subject.name), replace(&subject.namespace));
            let found = explain(&snapshot, &Target { name, namespace, ..subject.clone() });
            assert!(!found.to_string().contains('\x1b'), "{found:?}");
            for command in found.remedies.iter().map(|remedy| remedy.command()) {
                assert_harmless(command);
                affected.extend(command.contains(MARKER).then(|| command.to_owned()));
            }
        }
    }
    assert!(affected.len() > 100, "{}", affected.len());
}

/// Appends the marker to all that containers print.
fn mark_output(value: &mut Value, is_output: bool) {
    match value {
        Value::String(text) if is_output => {
            *text = Vec::from_iter(text.lines().map(|line| format!("{line} {MARKER}"))).join("\n")
        }
        Value::Array(items) => items.iter_mut().for_each(|item| mark_output(item, is_output)),
        Value::Object(fields) => {
            let quotes = fields.contains_key("exitCode") || fields.get("reason").is_some_and(|it| it == "Unhealthy");
            for (key, field) in fields {
                mark_output(field, is_output || key == "logs" || key == "recent" || (quotes && key == "message"));
            }
        }
        _ => {}
    }
}

#[test]
fn redacted_problems_contain_no_output_of_containers() {
    let mut quoting = 0;
    for mut case in cases() {
        mark_output(&mut case, false);
        let Cluster { mut snapshot, objects } = Cluster::of(&case);
        let problems = survey(&snapshot, "").problems;
        quoting += usize::from(format!("{problems:?}").contains(MARKER));
        snapshot.redact();
        let found = reworded(&snapshot, &Scope::Cluster, &problems);
        assert!(found.len() == problems.len() && !format!("{found:?}").contains(MARKER), "{found:?}");
        for (target, object) in objects {
            snapshot.answer(Query::Objects(target), Ok(QueryResult::Objects(vec![object]))).unwrap();
        }
        assert_eq!(reworded(&snapshot, &Scope::Cluster, &problems), found, "objects that are read later");
    }
    assert!(quoting > 15, "{quoting}");
}

#[test]
fn confined_snapshot_does_not_list_all_namespaces() {
    let mut snapshot = Snapshot::unread(NOW);
    snapshot.confine();
    assert!(snapshot.cluster().is_none() && snapshot.list::<Pod>(NAMESPACE).is_none());
    assert_eq!(
        snapshot.take_missing(),
        [target_in::<Node>("", ""), target_in::<Pod>(NAMESPACE, "")].map(Query::Objects).into()
    );
}

#[test]
fn repeated_imports_share_their_values_and_are_limited() {
    let imports =
        Vec::from_iter((0..2000).map(|at| json!({"prefix": format!("P{at}_"), "configMapRef": {"name": "app"}})));
    let data: Value = (0..100).map(|at| (format!("k{at}"), "0".repeat(10_000))).collect();
    let container = json!({"name": "app", "env": [{"name": "DB_NAME"}], "envFrom": imports});
    let Cluster { snapshot, .. } = &Cluster::of(&json!({
        "with": ["app", "crashing"],
        "logs": {"app/app": "DB_NAME is required"},
        "objects": {"ConfigMap/app": {"data": data}, "Pod/app": {"spec": {"containers": [container]}}},
    }));
    let pod = snapshot.get::<Pod>(NAMESPACE, "app").present().unwrap();
    let variables = Subject { snapshot, pod, container: &objects::pod::spec(pod).containers[0] }.variables(true);
    let stored = &snapshot.get::<ConfigMap>(NAMESPACE, "app").present().unwrap().data["k0"];
    assert!(
        variables.len() < 20_000 && variables.iter().any(|it| it.value.map(<[u8]>::as_ptr) == Some(stored.as_ptr()))
    );
    assert!(explain(snapshot, &target("Pod/app")).cause.starts_with("DB_NAME is empty."));
}
