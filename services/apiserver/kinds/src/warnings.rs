//! Warnings about fields that are stored but have no effect yet.
//!
//! Whoever implements a feature removes its lines from these tables.

use std::{collections::HashMap, sync::LazyLock};

use apiserver_request::{RequestContext, StoredObject, Target, protobuf_field};
use proto::codec::{ResourceInfo, proto_to_value, schema};
use serde_json::Value;

/// Ignored fields of other resources: group, resource, path, effect. `[]` means each element, `=` requires a value.
const FIELDS: &[(&str, &str, &str, &str)] = &[
    ("", "persistentvolumes", "spec.persistentVolumeReclaimPolicy=Recycle", "is ignored: delete the data manually"),
    ("storage.k8s.io", "csidrivers", "spec.seLinuxMount=true", "is ignored: volumes are relabeled file by file"),
];

/// Ignored fields of a pod's spec, or of a workload's pod template.
const POD_FIELDS: &[(&str, &str)] = &[
    (
        "hostUsers=false",
        "requires a node with the built-in runtime or containerd 2: Docker does not support per-pod user namespaces",
    ),
    ("securityContext.windowsOptions", WINDOWS_ONLY),
    ("containers[].securityContext.windowsOptions", WINDOWS_ONLY),
    ("initContainers[].securityContext.windowsOptions", WINDOWS_ONLY),
    ("volumes[].projected.sources[].podCertificate.keyType=ECDSAP521", NO_SUCH_KEYS),
    ("volumes[].projected.sources[].podCertificate.keyType=RSA3072", NO_SUCH_KEYS),
    ("volumes[].projected.sources[].podCertificate.keyType=RSA4096", NO_SUCH_KEYS),
];
const NO_SUCH_KEYS: &str = "is rejected by nodes: use ED25519, ECDSAP256 or ECDSAP384";
const WINDOWS_ONLY: &str = "applies only to Windows, but all nodes run Linux";

/// Warnings per response; a pod may have many containers.
const WARNINGS_MAX: usize = 10;

/// An ignored field of one resource.
struct Rule {
    path: String,
    effect: &'static str,
    /// Where an encoded object has the field. Most objects have none of them, and are not converted to JSON.
    numbers: Vec<u32>,
}

/// By the field number of the kind.
static RULES: LazyLock<HashMap<u32, Vec<Rule>>> = LazyLock::new(|| {
    let resources = schema().resources().iter().map(|resource| (resource.arm, rules(resource)));
    resources.filter(|(_, rules)| !rules.is_empty()).collect()
});

fn rules(info: &ResourceInfo) -> Vec<Rule> {
    let named = (info.resource.group.as_str(), info.resource.plural.as_str());
    let pod_spec = match named {
        ("", "pods") => Some("spec."),
        ("", "replicationcontrollers")
        | ("apps", "daemonsets" | "deployments" | "replicasets" | "statefulsets")
        | ("batch", "jobs") => Some("spec.template.spec."),
        ("batch", "cronjobs") => Some("spec.jobTemplate.spec.template.spec."),
        _ => None,
    };
    let own = FIELDS.iter().filter(|(group, plural, ..)| (*group, *plural) == named);
    let own = own.map(|(.., path, effect)| ((*path).to_owned(), *effect));
    let of_pods = pod_spec
        .into_iter()
        .flat_map(|spec| POD_FIELDS.iter().map(move |(path, effect)| (format!("{spec}{path}"), *effect)));
    let rule =
        |(path, effect): (String, _)| Rule { numbers: protobuf_field::numbers(info.message, &path), path, effect };
    own.chain(of_pods).map(rule).collect()
}

/// Warnings for a user who has written this object. Components of the control plane get none.
pub fn of_write(context: &RequestContext, target: &Target<'_>, written: &StoredObject) -> Vec<String> {
    let is_component = context.user.starts_with("system:") && !context.user.starts_with("system:serviceaccount:");
    if is_component || !matches!(target.subresource, "" | "scale") {
        return Vec::new();
    }
    let Some(rules) = RULES.get(&target.resource.arm).filter(|_| target.subresource.is_empty()) else {
        return Vec::new();
    };
    let mut by_field = rules.chunk_by(|one, other| one.numbers == other.numbers);
    if !by_field.any(|rules| protobuf_field::is_present(&written.raw, &rules[0].numbers)) {
        return Vec::new();
    }
    let Ok(object) = proto_to_value(written.gvk.message, &written.raw, None) else { return Vec::new() };
    let found = rules.iter().flat_map(|rule| {
        let mut places = Vec::new();
        find(&object, &rule.path, "", &mut places);
        places.into_iter().map(move |place| format!("{place}: {}", rule.effect))
    });
    found.take(WARNINGS_MAX).collect()
}

/// Escapes a warning to printable ASCII, for HTTP headers and gRPC metadata.
pub fn printable(warning: &str) -> String {
    let mut text = String::with_capacity(warning.len());
    for char in warning.chars() {
        if matches!(char, ' '..='~') { text.push(char) } else { text.extend(char.escape_unicode()) }
    }
    text
}

/// Collects the fields of an object that match a path of the tables.
fn find(value: &Value, path: &str, place: &str, places: &mut Vec<String>) {
    let (path, expected) = path.split_once('=').map_or((path, None), |(path, expected)| (path, Some(expected)));
    // An escaped dot belongs to the name.
    let dot = path.match_indices('.').map(|(at, _)| at).find(|at| !path[..*at].ends_with('\\'));
    let (step, rest) = dot.map_or((path, None), |dot| (&path[..dot], Some(&path[dot + 1..])));
    let rest = rest.map(|rest| expected.map_or_else(|| rest.to_owned(), |expected| format!("{rest}={expected}")));
    let name = step.trim_end_matches("[]").replace('\\', "");
    let Some(found) = value.get(&name).filter(|found| !is_empty(found)) else { return };
    let place = if place.is_empty() { name } else { format!("{place}.{name}") };
    let elements = match (step.ends_with("[]"), found) {
        (true, Value::Array(list)) => {
            list.iter().enumerate().map(|(at, element)| (element, format!("{place}[{at}]"))).collect()
        }
        _ => vec![(found, place)],
    };
    for (element, place) in elements {
        match &rest {
            Some(rest) => find(element, rest, &place, places),
            None if expected.is_none_or(|expected| is_text(element, expected)) => places.push(place),
            None => {}
        }
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        _ => false,
    }
}

fn is_text(value: &Value, expected: &str) -> bool {
    match value {
        Value::String(text) => text == expected,
        Value::Bool(flag) => expected == if *flag { "true" } else { "false" },
        _ => false,
    }
}

/// The warning for a Kubernetes field that was dropped because Forestay does not implement it.
pub fn unsupported_field(field: &str) -> String {
    format!("{field}: is ignored because Forestay does not support this field")
}

#[cfg(test)]
mod tests {
    use proto::codec::{Cardinality, FieldType, MessageId, Scalar, value_to_proto};
    use serde_json::json;

    use super::*;

    #[test]
    fn the_tables_name_existing_resources_and_fields() {
        let pods = POD_FIELDS.iter().map(|(path, _)| ("", "pods", format!("spec.{path}")));
        for (group, plural, path) in
            FIELDS.iter().map(|(group, plural, path, _)| (*group, *plural, (*path).to_owned())).chain(pods)
        {
            let mut message = schema().resource(group, plural).unwrap().message;
            let path = path.split('=').next().unwrap_or_default();
            for step in path.split('.').filter(|_| !path.starts_with("metadata.labels")) {
                let field = schema().json_field(message, step.trim_end_matches("[]"));
                let field = field.unwrap_or_else(|| panic!("{plural}: {path} has no {step}"));
                if let proto::codec::FieldType::Message(inner) = field.field_type {
                    message = inner;
                }
            }
        }
    }

    /// An object with the field at a path.
    fn with_field(message: MessageId, path: &str) -> Value {
        let (path, expected) = path.split_once('=').unwrap_or((path, "x"));
        let (step, rest) = path.split_once('.').unwrap_or((path, ""));
        let name = step.trim_end_matches("[]");
        let field = schema().json_field(message, name).unwrap();
        let value = match field.field_type {
            FieldType::Message(_) if rest.is_empty() => json!({}),
            FieldType::Message(inner) => with_field(inner, &format!("{rest}={expected}")),
            FieldType::Scalar(Scalar::Bool) => json!(expected == "true"),
            FieldType::Scalar(_) => json!(expected),
        };
        json!({ name: if field.cardinality == Cardinality::List { json!([value]) } else { value } })
    }

    #[test]
    fn ignored_fields_are_found_in_encoded_objects() {
        let mut count = 0;
        for info in schema().resources() {
            for rule in RULES.get(&info.arm).into_iter().flatten() {
                let object = with_field(info.message, &rule.path);
                let mut places = Vec::new();
                find(&object, &rule.path, "", &mut places);
                let raw = value_to_proto(info.message, &object).unwrap().bytes;
                assert_eq!((places.len(), protobuf_field::is_present(&raw, &rule.numbers)), (1, true), "{}", rule.path);
                let empty = value_to_proto(info.message, &json!({ "spec": {} })).unwrap().bytes;
                assert!(!protobuf_field::is_present(&empty, &rule.numbers), "{}", rule.path);
                count += 1;
            }
        }
        assert_eq!(count, FIELDS.len() + 8 * POD_FIELDS.len());
    }

    #[test]
    fn a_path_finds_all_matching_fields() {
        let object = json!({"spec": {"hostUsers": false, "containers": [{}, {"securityContext": {"procMount": "Unmasked"}},
            {"securityContext": {"procMount": "Default"}}]}, "metadata": {"labels": {"a.b/c": "x"}}});
        for (path, expected) in [
            ("spec.hostUsers=false", &["spec.hostUsers"][..]),
            ("spec.hostUsers=true", &[]),
            ("spec.containers[].securityContext.procMount=Unmasked", &["spec.containers[1].securityContext.procMount"]),
            ("metadata.labels.a\\.b/c", &["metadata.labels.a.b/c"]),
            ("spec.absent.field", &[]),
        ] {
            let mut places = Vec::new();
            find(&object, path, "", &mut places);
            assert_eq!(places, expected, "{path}");
        }
    }
}
