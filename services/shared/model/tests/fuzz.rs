//! Whatever users write, reading and evaluating it ends, without a panic and within limits of time and memory.

use std::{collections::BTreeMap, fs, sync::LazyLock};

use fuzzing::{fuzz, fuzz_within};
use model::{
    cron, int_or_percent,
    job::Indexes,
    jsonpath::JsonPath,
    managed_fields::{Application, FieldSet, Writer, apply},
    patch, pem, re2,
    schema::Protobuf,
    selector::{Fields, Labels},
    structural::Structural,
    validate, yaml,
};
use prost::Message;
use proto::{
    codec::{MessageId, proto_to_value, schema, value_to_proto},
    k8s::{apiextensions::v1::JsonSchemaProps, intstr::IntOrString, meta::v1::Time},
};
use serde_json::{Value, json};

/// Values in a document, as in the API server.
const VALUES_MAX: usize = 100_000;

/// Every kind of object, as a user would write it.
static MANIFESTS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let text = fs::read_to_string("../../../tests/cluster/tests/data/every-kind.yaml").unwrap();
    text.split("\n---\n").filter(|text| text.contains("kind:")).map(str::to_owned).collect()
});

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap_or_default()
}

fn pod() -> (MessageId, Value) {
    let pod = yaml::parse(
        "{apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}}, spec: {containers: [{name: a, image: b, \
         ports: [{containerPort: 80, protocol: TCP}]}, {name: c}], volumes: [{name: v, emptyDir: {}}]}}",
        "pod",
    );
    (schema().kind("v1", "Pod").unwrap(), pod.unwrap().remove(0).value)
}

#[test]
fn yaml_is_read_and_written_alike() {
    fuzz(&MANIFESTS, &["&a ", "*a", "<<: ", "!!binary ", "|-\n", "\n---\n", "? ", "\t", "\n  ", "- "], |bytes| {
        let Ok(documents) = yaml::parse_within(text(bytes), "body", VALUES_MAX) else { return false };
        for document in &documents {
            assert_eq!(yaml::parse(&yaml::to_string(&document.value), "again").unwrap()[0].value, document.value);
        }
        !documents.is_empty()
    });
}

#[test]
fn patches_change_an_object_or_are_refused() {
    let (message, pod) = pod();
    let words = &["\"$patch\":\"delete\",", "\"$patch\":\"replace\",", "null", "/-", "~1", "\"$retainKeys\":[\"a\"],"];
    let operations = [
        r#"[{"op":"test","path":"/metadata/name","value":"web"},{"op":"copy","from":"/spec","path":"/spec/x"}]"#,
        r#"[{"op":"add","path":"/spec/containers/1","value":{}},{"op":"move","from":"/spec/containers/0","path":"/a"}]"#,
        r#"[{"op":"remove","path":"/spec/containers/0/ports"},{"op":"replace","path":"/metadata","value":null}]"#,
    ];
    fuzz(&operations, words, |bytes| patch::json(&pod, bytes).is_ok());
    let merged = [
        r#"{"metadata":{"labels":{"app":null,"b":"c"}},"spec":{"containers":[{"name":"a","image":"d"}]}}"#,
        r#"{"spec":{"$setElementOrder/containers":[{"name":"c"},{"name":"a"}],"containers":[{"$patch":"delete","name":"a"}]}}"#,
        r#"{"metadata":{"$deleteFromPrimitiveList/finalizers":["x"]},"spec":{"volumes":[{"$retainKeys":["name"],"name":"v"}]}}"#,
    ];
    fuzz(&merged, words, |bytes| {
        if let Ok(patched) = patch::merge(&pod, bytes) {
            let _ = patch::three_way(Some(message), Some(&pod), &patched, &pod);
            let _ = patch::three_way(None, Some(&pod), &patched, &pod);
        }
        patch::strategic(message, &pod, bytes).is_ok()
    });
}

#[test]
fn configurations_are_applied_or_refused() {
    let (message, live) = pod();
    let stored = |object: &Value| {
        let raw = value_to_proto(message, object).map_err(|error| error.to_string())?.bytes;
        proto_to_value(message, &raw, Some(("v1", "Pod"))).map_err(|error| error.to_string())
    };
    let configurations =
        [live.to_string(), r#"{"spec":{"containers":[{"name":"c","ports":[{"containerPort":1}]}]}}"#.into()];
    let writer = Writer { manager: "kubectl", api_version: "v1", subresource: "", now: Time::default() };
    fuzz(&configurations, &["null", "{}", "\"name\":\"a\",", "[]", "\"protocol\":\"UDP\","], |bytes| {
        let Ok(config) = serde_json::from_slice(bytes) else { return false };
        let application = Application {
            schema: Protobuf::Message(message),
            live: &live,
            config: &config,
            entries: &[],
            writer,
            unwritten: &["status"],
            is_forced: false,
            stored: &stored,
        };
        let Ok(applied) = apply(&application) else { return false };
        // Who owns the fields can be read by the next one who applies.
        apply(&Application { live: &applied.object, entries: &applied.entries, ..application }).is_ok()
    });
    let fields = [
        r#"{"f:metadata":{"f:labels":{".":{},"f:app":{}}},"f:spec":{"f:containers":{"k:{\"name\":\"a\"}":{"v:1":{},"i:0":{}}}}}"#,
    ];
    fuzz(&fields, &["\"f:a\":{}", "\"k:{}\":{}", "\"v:[]\":{}", "\"i:-1\":{}", "\\\""], |bytes| {
        let Ok(set) = FieldSet::from_json(bytes) else { return false };
        FieldSet::from_json(&set.to_json()).is_ok_and(|again| again == set)
    });
}

#[test]
fn schemas_and_patterns_hold_for_any_object() {
    let (_, pod) = pod();
    let message = schema().message("k8s.api.apiextensions.v1.JSONSchemaProps").unwrap();
    let schemas = [
        r#"{"type":"object","required":["spec"],"properties":{"spec":{"type":"object","additionalProperties":{"type":"array",
            "maxItems":3,"items":{"type":"object","anyOf":[{"required":["a"]},{"required":["name"]}]}}}}}"#,
        r#"{"type":"object","x-kubernetes-preserve-unknown-fields":true,"properties":{"kind":{"type":"string","pattern":"^P(o|x){1,9}d$",
            "enum":["Pod"],"default":"Pod"},"metadata":{"type":"object"},"at":{"type":"string","format":"date-time"}}}"#,
    ];
    let words = &["\"nullable\":true,", "\"default\":[{}],", "\"not\":{},", "\"allOf\":[{}],", "{99}", "\"items\":{},"];
    fuzz(&schemas, words, |bytes| {
        let props = serde_json::from_slice::<Value>(bytes).ok().and_then(|value| value_to_proto(message, &value).ok());
        let Some(props) = props.and_then(|props| JsonSchemaProps::decode(props.bytes.as_slice()).ok()) else {
            return false;
        };
        let Ok(compiled) = Structural::compile(&props) else { return false };
        let mut object = pod.clone();
        compiled.prune(&mut object);
        compiled.set_defaults(&mut object);
        compiled.validate(&object, Some(&pod));
        compiled.validate_defaults("schema");
        true
    });
    let patterns = [r"^(a|bc*)+\d{2,30}$", r"[[:alpha:]_-]+\Q.*\E(?i:x)", r"(?P<name>\pL+?)|\x{10FFFF}"];
    let words = &["{1000}", "(?s)", "*", "+", "|", "[^", "&&", "\\b", "\\8"];
    fuzz_within(5 * re2::BYTES_MAX as u64, &patterns, words, |bytes| {
        re2::matcher(text(bytes)).is_ok_and(|pattern| pattern.is_match(&[b'a'; 1000]) || !pattern.as_str().is_empty())
    });
}

#[test]
fn selectors_and_paths_find_something_or_are_refused() {
    let labels: BTreeMap<String, String> = [("app".to_owned(), "web".to_owned())].into();
    fuzz(
        &["app=web,tier in (a,b),!canary", "example.com/size>5, app notin (x)"],
        &["(", "),", "==", " in ", ","],
        |bytes| {
            Labels::parse(text(bytes)).is_ok_and(|selector| {
                selector.matches(&labels);
                Labels::parse(&selector.to_string()).unwrap() == selector
            })
        },
    );
    fuzz(&[r"metadata.name=web,spec.nodeName!=a\,b"], &["\\", ",", "=", "!="], |bytes| {
        Fields::parse(text(bytes)).is_ok_and(|selector| {
            selector.matches(|_| "web");
            Fields::parse(&selector.to_string()).unwrap() == selector
        })
    });
    let (_, pod) = pod();
    let templates = [
        r#"{range .spec.containers[*]}{.name}{"\t"}{end}"#,
        "{.spec.containers[?(@.name==\"a\")].ports[0:2].containerPort}{..name}",
        "{.metadata['name','labels']}",
    ];
    fuzz(&templates, &["..", "[*]", "[-1:]", "{end}", "[?(@.", "{range .spec}", "$"], |bytes| {
        let _ = JsonPath::parse_path(text(bytes)).map(|path| path.values(&pod).len());
        // A template writes the object as often as its user wants it to.
        let is_short = bytes.len() < 2000;
        JsonPath::parse(text(bytes)).map(|path| is_short.then(|| path.text(&pod))).is_ok()
    });
}

#[test]
fn schedules_name_a_next_time_or_none() {
    let (after, until) = ("2026-12-22T21:31:07Z".parse().unwrap(), "2029-12-22T21:31:07Z".parse().unwrap());
    fuzz(
        &["*/15 0-6,22 * jan-mar mon", "30 2 29 2 *", "@every 1h30m", "@weekly"],
        &["*", "/", ",", " ", "TZ=", "0"],
        |bytes| {
            let Ok(schedule) = cron::Schedule::parse(text(bytes)) else { return false };
            let next = schedule.next(after);
            assert!(next.is_none_or(|next| next > after), "{schedule:?}");
            assert_eq!(schedule.latest(after, until).is_some(), next.is_some_and(|next| next <= until), "{schedule:?}");
            true
        },
    );
    fuzz(&["Europe/Berlin", "UTC"], &["/", "..", "posix/"], |bytes| cron::time_zone(text(bytes)).is_ok());
}

#[test]
fn names_numbers_and_indexes_are_valid_or_not() {
    fuzz(&["0,2-5,7", "1"], &["-", ",", " "], |bytes| {
        let indexes = Indexes::parse(text(bytes), 10);
        assert!(indexes.len() <= 10 && indexes.missing().take(20).count() <= 20);
        Indexes::parse_strict(text(bytes), 10).is_ok()
    });
    fuzz(&["25%", "100%"], &["%", "-", "+"], |bytes| {
        let value = IntOrString { r#type: 1, int_val: 0, str_val: text(bytes).to_owned() };
        int_or_percent::scaled_value(&value, i32::MAX, int_or_percent::Rounding::Up).is_some()
    });
    let checks = [validate::dns_label, validate::dns_subdomain, validate::dns1035_label, validate::path_segment];
    let others = [validate::qualified_name, validate::label_value, validate::config_key, validate::port_name];
    fuzz(&["web-1", "a"], &["..", "/", "*.", "é", "\0", "::1", "10.0.0.0/8"], |bytes| {
        let _ = (validate::ip(text(bytes)), validate::cidr(text(bytes)), validate::wildcard_subdomain(text(bytes)));
        checks.iter().chain(&others).all(|check| check(text(bytes)).is_empty())
    });
}

fn patched(object: &Value, operations: &[Value]) -> Result<Value, patch::Error> {
    patch::json(object, &serde_json::to_vec(operations).unwrap())
}

/// The result was once so deep that to write or free it overflowed the stack.
#[test]
fn operations_cannot_nest_a_value_deeper_and_deeper() {
    let nested = (0..100).fold(json!({}), |inner, _| json!({ "a": inner }));
    let deepest = format!("/b{}", "/a".repeat(100));
    let add = json!({"op": "add", "path": "/b", "value": nested});
    assert!(patched(&json!({}), std::slice::from_ref(&add)).is_ok());
    for operation in ["add", "replace", "move", "copy"] {
        let deeper = json!({"op": operation, "from": "/a", "path": deepest, "value": nested});
        let refused = patched(&json!({ "a": nested }), &[add.clone(), deeper]).unwrap_err();
        assert_eq!(refused.to_string(), "the JSON patch nests values deeper than 120 levels", "{operation}");
    }
}

#[test]
fn operations_cannot_shift_a_long_list_again_and_again() {
    let object = json!({ "l": vec![0; 10_000] });
    let inserted = |path: &str| patched(&object, &vec![json!({"op": "add", "path": path, "value": 1}); 3000]);
    assert!(inserted("/l/0").unwrap_err().to_string().contains("moves more than"));
    assert!(inserted("/l/-").is_ok());
}

/// Each of these once took the square of its size: minutes.
#[test]
fn many_keys_cost_no_more_than_their_text() {
    let keys: Vec<String> = (0..50_000).map(|index| format!("k{index:05}")).collect();
    let map = |value: Value| -> Value { keys.iter().map(|key| (key.clone(), value.clone())).collect() };
    let others: Vec<String> = keys.iter().map(|key| format!("{key}x")).collect();
    let object = json!({"metadata": {"labels": map(json!("")), "annotations": map(json!("")), "finalizers": keys}});
    let changes = json!({"metadata": {
        "labels": map(Value::Null), "annotations": {"$retainKeys": others}, "$deleteFromPrimitiveList/finalizers": others,
    }});
    let result = patch::strategic(pod().0, &object, changes.to_string().as_bytes()).unwrap();
    assert!(result == json!({"metadata": {"labels": {}, "annotations": {}, "finalizers": keys}}));

    let repeated: Vec<String> = keys.iter().rev().map(|key| format!(r#""f:data":{{"f:{key}":{{}}}}"#)).collect();
    let fields = format!("{{{}}}", repeated.join(","));
    assert_eq!(FieldSet::from_json(fields.as_bytes()).unwrap().paths().len(), keys.len());
}

#[test]
fn mistakes_below_a_long_key_make_a_short_message() {
    let (message, live) = pod();
    let mut container: Value = (0..2000).map(|index| (format!("unknown{index}"), json!(1))).collect();
    container["name"] = "n".repeat(100_000).into();
    let refused = apply(&Application {
        schema: Protobuf::Message(message),
        live: &live,
        config: &json!({"spec": {"containers": [container]}}),
        entries: &[],
        writer: Writer { manager: "a", api_version: "v1", subresource: "", now: Time::default() },
        unwritten: &[],
        is_forced: false,
        stored: &|object| Ok(object.clone()),
    });
    assert!(refused.unwrap_err().to_string().len() < 100_000);
}

#[test]
fn paths_are_bounded_in_depth_and_in_what_they_visit() {
    // Brackets in quotes close nothing.
    let filters = format!("{}{}", "[?(@[']']".repeat(5000), ")]".repeat(5000));
    assert!(JsonPath::parse_path(&filters).unwrap_err().to_string().contains("at most 16 levels deep"));
    assert!(
        JsonPath::parse(&"{ range .a}".repeat(100_000)).unwrap_err().to_string().contains("at most 16 levels deep")
    );
    let nested = (0..100).fold(json!([]), |inner, _| json!([inner]));
    let multiplying = format!("{}.a{}", "..[?(@".repeat(16), ")]".repeat(16));
    assert!(JsonPath::parse_path(&multiplying).unwrap().values(&nested).is_empty());
}

#[test]
fn a_pattern_has_a_longest_text() {
    assert!(re2::compile(&"{".repeat(40_000)).unwrap_err().ends_with("40000 bytes, but at most 32768 are allowed"));
}

#[test]
fn blocks_of_pem_are_read_as_they_are_written() {
    let samples = [pem::encode("A", &[7; 100]) + &pem::encode("B", b"b")];
    fuzz(&samples, &["-----BEGIN ", "-----END ", "-----", "\n", "\r\n", ": ", "="], |bytes| {
        for block in pem::blocks(text(bytes)) {
            assert_eq!(pem::blocks(&pem::encode("A", &block.der))[0].der, block.der);
        }
        !pem::blocks(text(bytes)).is_empty()
    });
}
