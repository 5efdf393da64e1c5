//! Every field of a pod's spec has an effect, or is refused or dropped. `fields.tsv` names for each the file below `services/`
//! that reads it, a spec that is refused or pruned, or its feature gate. The kubelet's tests with Docker try those that nodes refuse.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use apiserver_request::Causes;
use prost::Message;
use proto::{
    codec::{FieldType, schema, value_to_proto},
    k8s::core::v1::Pod,
};
use serde_json::{Value, json};

use super::{EphemeralContainers, Pods};
use crate::{
    Draft,
    field_rules::{has_gated_fields, without_gated_fields},
    strategy::{set_defaults, validate},
};

const FIELDS: &str = include_str!("fields.tsv");
/// Types of other packages, such as label selectors, are not particular to pods.
const PACKAGE: &str = "k8s.api.core.v1.";

#[test]
fn every_field_has_an_effect_or_is_refused() {
    let rows = FIELDS.lines().skip(1).map(|line| {
        let mut columns = line.split('\t');
        let mut next = || columns.next().unwrap_or_default();
        ((next(), next()), (next(), next()))
    });
    let listed: BTreeMap<(&str, &str), (&str, &str)> = rows.collect();
    let mut unknown: BTreeSet<(&str, &str)> = listed.keys().copied().collect();
    let mut problems = Vec::new();
    let (mut left, mut seen) = (vec!["PodSpec"], BTreeSet::new());
    while let Some(name) = left.pop() {
        if !seen.insert(name) {
            continue;
        }
        let message = schema().message(&format!("{PACKAGE}{name}")).unwrap();
        for field in schema().json_fields(message) {
            unknown.remove(&(name, field.json_name));
            let (what, place) = listed.get(&(name, field.json_name)).copied().unwrap_or_default();
            if !is_so(what, place, field.name, field.json_name) {
                problems.push(format!("{name}.{}: {what:?} {place}", field.json_name));
            }
            if let (FieldType::Message(inner), "honoured") = (field.field_type, what) {
                left.extend(schema()[inner].full_name.strip_prefix(PACKAGE));
            }
        }
    }
    assert!(problems.is_empty(), "list these fields in fields.tsv with what becomes of them:\n{}", problems.join("\n"));
    assert_eq!(unknown, BTreeSet::new(), "no such fields");
}

/// Whether what the list says of a field is true.
fn is_so(what: &str, place: &str, name: &str, json_name: &str) -> bool {
    let services = Path::new(".").join("../..");
    match what {
        // "object": its fields are those of an object that is created from it.
        "honoured" | "object" => fs::read_to_string(services.join(place)).is_ok_and(|source| source.contains(name)),
        "refused by the API" => problems(place).contains(&format!(".{json_name}: ")),
        "dropped with a warning" => {
            let mut fields = schema().messages().flat_map(|(_, message)| &message.fields);
            fields.any(|field| field.name == name && field.rules().is_some_and(|rules| rules.feature_gate == place))
        }
        "unsupported" => is_dropped(place, json_name),
        "refused by nodes" => place.contains(&format!("\"{json_name}\":")),
        _ => false,
    }
}

fn is_dropped(example: &str, json_name: &str) -> bool {
    let (name, spec) = (format!("{PACKAGE}Pod"), serde_json::from_str::<Value>(example).unwrap());
    let raw = value_to_proto(schema().message(&name).unwrap(), &json!({ "spec": spec })).unwrap().bytes;
    let draft = Draft::new(Box::new(Pod::decode(raw.as_slice()).unwrap()));
    without_gated_fields(&name, &draft, None).is_some_and(|pruned| {
        pruned.warnings.concat().contains(&format!(".{json_name}: is ignored")) && !has_gated_fields(&name, &pruned.raw)
    })
}

/// What the API says of a pod with these parts of a spec.
fn problems(example: &str) -> String {
    let mut spec: Value = serde_json::from_str(example).unwrap();
    spec.as_object_mut().unwrap().entry("containers").or_insert(json!([{ "name": "c", "image": "i" }]));
    let message = schema().message(&format!("{PACKAGE}Pod")).unwrap();
    let mut pod = Pod::decode(value_to_proto(message, &json!({ "spec": spec })).unwrap().bytes.as_slice()).unwrap();
    let (pods, mut causes) = (Pods { lost_node_seconds: 300 }, Causes::default());
    set_defaults(&pods, &mut pod);
    match spec.get("ephemeralContainers") {
        Some(_) => validate(&EphemeralContainers, &pod, Some(&pod), &mut causes),
        None => validate(&pods, &pod, None, &mut causes),
    }
    causes.lines()
}

#[test]
fn a_field_that_is_accepted_does_not_pass_as_refused() {
    assert!(!is_so("refused by the API", r#"{"hostPID":true}"#, "host_pid", "hostPID"));
}
