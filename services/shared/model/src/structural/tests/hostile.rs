//! Any schema and any object: nothing panics, and time, memory and depth are bounded.

use proptest::{collection, prelude::*, sample::select, test_runner::RngSeed};
use proto::k8s::apiextensions::v1::JsonSchemaProps;
use serde_json::Map;

use super::{codec, json, schema};
use crate::structural::{Structural, Value};

const NAMES: &[&str] = &["a", "b", "kind", "metadata", "apiVersion"];

fn any_value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        (-3_i64..12).prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        select(vec!["", "a", "ab", "1h", "10.0.0.1", "é"]).prop_map(Value::from),
    ];
    leaf.prop_recursive(4, 32, 4, |inner| {
        prop_oneof![
            collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            collection::btree_map(select(NAMES), inner, 0..4)
                .prop_map(|fields| fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()),
        ]
    })
}

/// A schema with some keywords, which need not fit together.
fn any_schema() -> impl Strategy<Value = Value> {
    let plain = prop_oneof![
        select(vec!["array", "boolean", "integer", "number", "object", "string"])
            .prop_map(|name| json!({ "type": name })),
        any_value().prop_map(|value| json!({ "default": value })),
        collection::vec(any_value(), 1..3).prop_map(|values| json!({ "enum": values })),
        select(vec!["date", "date-time", "duration", "email", "hostname", "ipv4", "int32", "uri", "uuid", "x"])
            .prop_map(|format| json!({ "format": format })),
        select(vec!["^a", "(", "[a-", r"\d{2}", "a{1001}"]).prop_map(|pattern| json!({ "pattern": pattern })),
        (-2_i64..5)
            .prop_map(|bound| json!({ "minimum": bound, "maxLength": bound, "minItems": bound, "multipleOf": bound })),
        Just(json!({ "nullable": true })),
        Just(json!({ "x-kubernetes-int-or-string": true })),
        Just(json!({ "x-kubernetes-preserve-unknown-fields": true })),
        Just(json!({ "x-kubernetes-embedded-resource": true })),
        Just(json!({ "x-kubernetes-list-type": "set" })),
        Just(json!({ "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["a"] })),
    ];
    let merged = |parts: Vec<Value>| -> Value {
        parts.into_iter().filter_map(|part| part.as_object().cloned()).flatten().collect::<Map<_, _>>().into()
    };
    let leaf = collection::vec(plain, 1..4).prop_map(merged);
    leaf.prop_recursive(4, 24, 3, move |inner| {
        let properties = collection::btree_map(select(NAMES), inner.clone(), 0..3);
        let part = prop_oneof![
            3 => properties.prop_map(|fields| json!({ "properties": fields, "required": ["a"] })),
            1 => inner.clone().prop_map(|schema| json!({ "additionalProperties": schema })),
            2 => inner.clone().prop_map(|schema| json!({ "type": "array", "items": schema })),
            1 => (select(vec!["allOf", "anyOf", "oneOf"]), collection::vec(inner.clone(), 1..3))
                .prop_map(|(name, schemas)| json!({ name: schemas })),
            1 => inner.clone().prop_map(|schema| json!({ "not": schema })),
        ];
        collection::vec(prop_oneof![part, inner], 1..4).prop_map(merged)
    })
}

fn decoded(schema: &Value) -> JsonSchemaProps {
    let message = codec::schema().message("k8s.api.apiextensions.v1.JSONSchemaProps").unwrap();
    let bytes = codec::value_to_proto(message, schema).unwrap().bytes;
    prost::Message::decode(bytes.as_slice()).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_schema_handles_any_object(schema in any_schema(), object in any_value(), old in any_value()) {
        let compiled = Structural::compile(&decoded(&schema));
        prop_assert!(compiled.is_ok(), "{:?}", compiled);
        let compiled = compiled.unwrap_or_default();
        compiled.validate(&object, Some(&old));
        compiled.validate_status(&object, &old);
        compiled.validate_defaults("schema");

        let mut known = object.clone();
        compiled.prune(&mut known);
        let again = compiled.prune(&mut known.clone());
        prop_assert!(again.is_empty(), "{:?} are left by {}", again, schema);
        let mut complete = known.clone();
        compiled.set_defaults(&mut complete);
        let mut twice = complete.clone();
        compiled.set_defaults(&mut twice);
        prop_assert_eq!(&complete, &twice, "of {} by {}", known, schema);
    }
}

#[test]
fn schemas_nest_only_so_deep() {
    let mut deep = JsonSchemaProps::default();
    for _ in 0..120 {
        deep = JsonSchemaProps { properties: [("a".to_owned(), deep)].into(), ..JsonSchemaProps::default() };
    }
    let refused = Structural::compile(&deep).unwrap_err();
    assert!(refused[0].message.contains("nested at most"), "{refused:?}");
}

#[test]
fn an_object_that_takes_too_long_is_refused() {
    let alternatives = vec!["{required: [b]}"; 200].join(", ");
    let schema = schema(&format!(
        "{{type: object, properties: {{l: {{type: array, items: {{type: object, anyOf: [{alternatives}]}}}}}}}}"
    ));
    let found = schema.validate(&json!({ "l": vec![json!({}); 10_000] }), None);
    assert!(found.last().unwrap().message.contains("takes too long to validate"), "{:?}", found.last());
}
