//! Patches and applies that skip a conversion or a pruning give the same results as those that do not.

use model::{
    managed_fields::{
        Application, Applied, Writer, apply, apply_with, are_equal_but_for_times, changes, custom_changes,
        value_changes,
    },
    patch::{self, MergePatch},
    structural::Structural,
};
use proptest::{collection::vec, prelude::*, sample::select};
use prost::Message;
use proto::{
    codec::{MessageId, proto_to_value, schema, value_to_proto},
    k8s::{apiextensions::v1::JsonSchemaProps, meta::v1::Time},
};
use serde_json::{Value, json};

const PATCHES: &[&str] = &[
    "metadata: {name: a, labels: {a: b}, finalizers: [f, g]}",
    "metadata: {labels: {c: d}, unknown: 1}",
    "metadata: {labels: null, name: null}",
    "metadata: {$deleteFromPrimitiveList/finalizers: [f]}",
    "metadata: null",
    "spec: {containers: [{name: a, image: i}, {name: b}], nodeName: node}",
    "spec: {$setElementOrder/containers: [{name: b}, {name: a}]}",
    "spec: {tolerations: [{key: a, unknown: 1}, {key: b}]}",
    "spec: {tolerations: []}",
    "spec: {securityContext: {runAsUser: 0, seLinuxOptions: {role: r}}}",
    "spec: {securityContext: {seLinuxOptions: {role: null}}}",
    "spec: {securityContext: {$patch: delete}}",
    "spec: {$retainKeys: [nodeName]}",
    "spec: {hostname: 1}",
    "status: {phase: Running, containerStatuses: [{name: a, unknown: 1}]}",
    "status: {phase: null, containerStatuses: null}",
    "status: {conditions: [{type: Ready, unknown: 1}]}",
    "status: {}",
    "status: null",
    "json: 1",
];

const WIDGET: &str = "
type: object
properties:
  status: {type: object, x-kubernetes-preserve-unknown-fields: true}
  spec:
    type: object
    properties:
      size: {type: integer}
      tags: {type: array, x-kubernetes-list-type: set, items: {type: string}}
      parts:
        type: array
        x-kubernetes-list-type: map
        x-kubernetes-list-map-keys: [name]
        items: {type: object, required: [name], properties: {name: {type: string}, size: {type: integer}}}
";
const WIDGET_FIELDS: &[&str] = &[
    "metadata: {labels: {a: b}}",
    "metadata: {labels: {c: d}, finalizers: [f]}",
    "spec: {}",
    "spec: {size: 1}",
    "spec: {size: 2}",
    "spec: {tags: [a, b]}",
    "spec: {tags: []}",
    "spec: {tags: null}",
    "spec: {parts: [{name: a}, {name: b}]}",
    "spec: {parts: [{name: a, size: 1}, {name: b, size: 2}]}",
    "spec: {parts: [{name: c}, {name: a, size: 3}]}",
    "status: {a: {b: 1}}",
    "status: {a: {}}",
];

fn yaml(text: &str) -> Value {
    objects::yaml::parse(text, "test").unwrap().remove(0).value
}

/// An object that combines up to three fragments.
fn combination(fragments: &'static [&'static str]) -> impl Strategy<Value = Value> {
    vec(select(fragments), 1..4).prop_map(|fragments| {
        let mut combined = json!({});
        for fragment in fragments {
            for (name, value) in yaml(fragment).as_object().unwrap() {
                let mut value = value.clone();
                if let (Some(fields), Some(earlier)) = (value.as_object_mut(), combined[name].as_object()) {
                    fields.extend(earlier.clone());
                }
                combined[name] = value;
            }
        }
        combined
    })
}

fn widget() -> Structural {
    let message = schema().message("k8s.api.apiextensions.v1.JSONSchemaProps").unwrap();
    let raw = value_to_proto(message, &yaml(WIDGET)).unwrap().bytes;
    Structural::compile(&JsonSchemaProps::decode(raw.as_slice()).unwrap()).unwrap()
}

fn check_patches(message: MessageId, is_strategic: bool, patches: &[Value]) {
    let mut stored = Vec::new();
    for document in patches {
        let body = document.to_string().into_bytes();
        let parsed = MergePatch::parse(message, &body).unwrap();
        let whole = proto_to_value(message, &stored, None).unwrap();
        let selected = proto_to_value(message, &parsed.select(&stored).unwrap(), None).unwrap();
        let results = if is_strategic {
            [patch::strategic(message, &whole, &body), parsed.apply_strategic(selected)]
        } else {
            [patch::merge(&whole, &body), Ok(parsed.apply(selected))]
        };
        // When a merge patch removes a field, it moves another one, so that the order of warnings is arbitrary.
        let ordered = |object: Value| if is_strategic { object } else { objects::json::sorted(object) };
        let [expected, mut found] =
            results.map(|result| result.map(|object| value_to_proto(message, &ordered(object))));
        if let Ok(Ok(decoded)) = &mut found {
            decoded.bytes = parsed.splice(&stored, &decoded.bytes).unwrap();
            stored.clone_from(&decoded.bytes);
        }
        assert_eq!(found, expected, "{document} on {whole}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn patching_selected_fields_equals_patching_the_object(patches in vec(combination(PATCHES), 1..8)) {
        let pod = schema().message("k8s.api.core.v1.Pod").unwrap();
        check_patches(pod, true, &patches);
        check_patches(pod, false, &patches);
        check_patches(schema().custom_object(), false, &patches);
    }

    #[test]
    fn skipped_pruning_would_remove_nothing(
        unowned in combination(WIDGET_FIELDS),
        configs in vec(combination(WIDGET_FIELDS), 2),
        writes in vec((select(vec!["a", "b"]), 0..2usize), 1..8),
    ) {
        let widget = widget();
        let mut current = Applied { object: unowned, entries: Vec::new() };
        for (manager, index) in writes {
            // A path that is no longer declared forces the pruning.
            let mut padded = current.entries.clone();
            for entry in padded.iter_mut().filter(|entry| entry.manager == manager) {
                let raw = &mut entry.fields_v1.as_mut().unwrap().raw;
                raw.pop();
                raw.extend_from_slice(br#","f:gone":{}}"#);
            }
            let application = Application {
                schema: widget.object_type(),
                live: &current.object,
                config: &configs[index],
                entries: &current.entries,
                writer: Writer { manager, api_version: "v1", subresource: "", now: Time::default() },
                unwritten: &[],
                is_forced: true,
                stored: &|object| Ok(object.clone()),
            };
            let found = apply_with(&application, &|_| true).unwrap();
            let expected = apply(&Application { entries: &padded, ..application }).unwrap();
            prop_assert_eq!(&found.object, &expected.object);
            prop_assert!(are_equal_but_for_times(&found.entries, &expected.entries));
            current = found;
        }
    }

    #[test]
    fn decoded_custom_objects_differ_where_their_json_does(
        old in combination(WIDGET_FIELDS),
        new in combination(WIDGET_FIELDS),
    ) {
        let (widget, meta) = (widget(), schema().object_meta());
        let [old, new] = [old, new].map(|mut whole| {
            let mut fields = whole.as_object().unwrap().clone();
            whole["metadata"] = fields.shift_remove("metadata").unwrap_or_else(|| json!({}));
            (value_to_proto(meta, &whole["metadata"]).unwrap().bytes, fields, whole)
        });
        let metadata = changes(meta, &old.0, &new.0).unwrap();
        let found = custom_changes(widget.object_type(), metadata, Some(&old.1), &new.1);
        prop_assert_eq!(found, value_changes(widget.object_type(), &old.2, &new.2));
    }
}
