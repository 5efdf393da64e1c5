mod hostile;

use expect_test::{Expect, expect};
use prost::Message;
use proto::{codec, k8s::apiextensions::v1::JsonSchemaProps};
use serde_json::{Value, json};

use super::*;
use crate::schema::{ListKind, Schema, Shape};

fn yaml(text: &str) -> Value {
    objects::yaml::parse(text, "test").unwrap().remove(0).value
}

fn props(text: &str) -> JsonSchemaProps {
    let message = codec::schema().message("k8s.api.apiextensions.v1.JSONSchemaProps").unwrap();
    let decoded = codec::value_to_proto(message, &yaml(text)).unwrap();
    assert_eq!(decoded.issues, []);
    JsonSchemaProps::decode(decoded.bytes.as_slice()).unwrap()
}

fn schema(text: &str) -> Structural {
    Structural::compile(&props(text)).unwrap()
}

fn lines(violations: &[Violation]) -> String {
    violations.iter().map(|found| format!("{} {}: {}\n", found.reason, found.field, found.message)).collect()
}

fn check(schema: &Structural, object: &str, expected: Expect) {
    expected.assert_eq(&lines(&schema.validate(&yaml(object), None)));
}

const CRON_TAB: &str = r"
type: object
required: [spec]
properties:
  spec:
    type: object
    required: [cron]
    properties:
      cron: {type: string, pattern: '^(\d+|\*)(/\d+)?(\s+(\d+|\*)(/\d+)?){4}$'}
      image: {type: string, minLength: 2, maxLength: 5}
      replicas: {type: integer, minimum: 1, maximum: 10, default: 1}
      policy: {type: string, enum: [Allow, Forbid], nullable: true}
      port: {x-kubernetes-int-or-string: true}
      weight: {type: number, multipleOf: 0.5, exclusiveMinimum: true, minimum: 0}
      since: {type: string, format: date-time}
      small: {type: integer, format: int32}
      limits: {type: object, maxProperties: 2, additionalProperties: {type: integer}}
      tags: {type: array, minItems: 1, x-kubernetes-list-type: set, items: {type: string}}
      steps:
        type: array
        maxItems: 3
        x-kubernetes-list-type: map
        x-kubernetes-list-map-keys: [name]
        items:
          type: object
          required: [name]
          properties: {name: {type: string}, run: {type: string, default: 'true'}, size: {type: integer, maximum: 5}}
      free: {type: object, x-kubernetes-preserve-unknown-fields: true, properties: {known: {type: object}}}
      template: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
  status: {type: object, properties: {ready: {type: boolean}}}
";

#[test]
fn unknown_fields_are_removed_and_named() {
    let mut object = yaml(
        "
        apiVersion: example.com/v1
        kind: CronTab
        metadata: {name: a, labels: {a: b}}
        extra: 1
        spec:
          cron: a
          Cron: b
          limits: {a: 1}
          steps: [{name: a, nmae: b}]
          free: {anything: {goes: 1}, known: {x: 1}}
          template: {apiVersion: v1, kind: Pod, metadata: {name: a, nmae: b}, spec: {x: 1}}
        ",
    );
    let unknown = schema(CRON_TAB).prune(&mut object);
    assert_eq!(
        unknown,
        [
            "unknown field \"extra\"",
            "unknown field \"spec.Cron\"",
            "unknown field \"spec.free.known.x\"",
            "unknown field \"spec.steps[0].nmae\"",
            "unknown field \"spec.template.metadata.nmae\"",
        ]
    );
    let expected = json!({
        "apiVersion": "example.com/v1", "kind": "CronTab", "metadata": { "name": "a", "labels": { "a": "b" } },
        "spec": {
            "cron": "a", "limits": { "a": 1 }, "steps": [{ "name": "a" }],
            "free": { "anything": { "goes": 1 }, "known": {} },
            "template": { "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "a" }, "spec": { "x": 1 } },
        },
    });
    assert_eq!(object, expected);
}

#[test]
fn defaults_fill_absent_fields_and_forbidden_nulls() {
    let mut object = json!({ "spec": { "replicas": null, "image": null, "policy": null, "steps": [{ "name": "a" }] } });
    schema(CRON_TAB).set_defaults(&mut object);
    let expected = json!({ "spec": { "replicas": 1, "policy": null, "steps": [{ "name": "a", "run": "true" }] } });
    assert_eq!(object, expected);
    let mut empty = json!({});
    schema(CRON_TAB).set_defaults(&mut empty);
    assert_eq!(empty, json!({}), "defaults stand in objects that exist");
}

#[test]
fn short_lists_with_long_defaults_do_not_fill_the_memory() {
    let long = "x".repeat(1 << 20);
    let items = format!("{{type: object, properties: {{a: {{type: string, default: {long}}}}}}}");
    let schema = schema(&format!("{{type: object, properties: {{l: {{type: array, items: {items}}}}}}}"));
    let mut object = json!({ "l": vec![json!({}); 10_000] });
    schema.set_defaults(&mut object);
    assert!(object.to_string().len() < 10 << 20);
}

#[test]
fn violations_have_the_words_of_kubernetes() {
    let schema = schema(CRON_TAB);
    check(&schema, "{spec: {cron: '* * * * */5', port: 80, weight: 1.5, replicas: 2.0}}", expect![""]);
    check(
        &schema,
        "{}",
        expect![[r#"
            FieldValueRequired spec: Required value
        "#]],
    );
    check(
        &schema,
        "
        spec:
          cron: '* *'
          image: a
          replicas: 11
          policy: Replace
          port: true
          weight: 0.2
          since: yesterday
          small: 3000000000
          limits: {a: x, b: 1, c: 2}
          tags: []
          steps: [{name: a}, {name: a}, {}, 1]
        status: {ready: null}
        ",
        expect![[r#"
            FieldValueInvalid spec.cron: Invalid value: "* *": spec.cron in body should match '^(\d+|\*)(/\d+)?(\s+(\d+|\*)(/\d+)?){4}$'
            FieldValueInvalid spec.image: Invalid value: "a": spec.image in body should be at least 2 chars long
            FieldValueInvalid spec.replicas: Invalid value: 11: spec.replicas in body should be less than or equal to 10
            FieldValueNotSupported spec.policy: Unsupported value: "Replace": supported values: "Allow", "Forbid"
            FieldValueTypeInvalid spec.port: Invalid value: "boolean": spec.port in body must be of type integer,string: "boolean"
            FieldValueInvalid spec.weight: Invalid value: 0.2: spec.weight in body should be a multiple of 0.5
            FieldValueTypeInvalid spec.since: Invalid value: "yesterday": spec.since in body must be of type date-time: "yesterday"
            FieldValueInvalid <nil>: Invalid value: "": Checked value must be of type integer with format int32 in spec.small
            FieldValueTooMany spec.limits: Too many: 3: must have at most 2 items
            FieldValueTypeInvalid spec.limits.a: Invalid value: "string": spec.limits.a in body must be of type integer: "string"
            FieldValueInvalid spec.tags: Invalid value: 0: spec.tags in body should have at least 1 items
            FieldValueTooMany spec.steps: Too many: 4: must have at most 3 items
            FieldValueRequired spec.steps[2].name: Required value
            FieldValueTypeInvalid spec.steps[3]: Invalid value: "integer": spec.steps[3] in body must be of type object: "integer"
            FieldValueTypeInvalid status.ready: Invalid value: "null": status.ready in body must be of type boolean: "null"
            FieldValueInvalid spec.steps[3]: Invalid value: 1: must be an object for an array of list-type map
        "#]],
    );
}

#[test]
fn elements_of_sets_and_maps_are_unique() {
    check(
        &schema(CRON_TAB),
        "{spec: {cron: '1 1 1 1 1', image: abcdef, tags: [a, b, a, a], steps: [{name: x}, {name: x}]}}",
        expect![[r#"
            FieldValueTooLong spec.image: Too long: may not be more than 5 bytes
            FieldValueDuplicate spec.tags[2]: Duplicate value: "a"
            FieldValueDuplicate spec.steps[1]: Duplicate value: {"name":"x"}
        "#]],
    );
}

#[test]
fn embedded_objects_have_a_kind_and_valid_metadata() {
    let template = "template: {kind: a_b, metadata: {labels: {a b: c}}}";
    check(
        &schema(CRON_TAB),
        &format!("{{spec: {{cron: '1 1 1 1 1', {template}}}}}"),
        expect![[r#"
            FieldValueRequired spec.template.apiVersion: Required value
            FieldValueInvalid spec.template.kind: Invalid value: "a_b": may have mixed case, but should otherwise match: a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')
            FieldValueInvalid spec.template.metadata.labels: Invalid value: "a b": name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')
        "#]],
    );
}

#[test]
fn alternatives_are_explained_by_the_nearest() {
    let schema = schema(
        "
        type: object
        properties:
          source:
            type: object
            properties: {url: {type: string}, path: {type: string}, ref: {type: string}}
            oneOf: [{required: [url]}, {required: [path]}]
            anyOf: [{properties: {ref: {enum: [main]}}}, {required: [path]}]
            allOf: [{properties: {url: {minLength: 3}}}]
            not: {required: [url, path]}
        ",
    );
    check(&schema, "{source: {url: abc, ref: main}}", expect![""]);
    check(
        &schema,
        "{source: {url: a, path: b, ref: c}}",
        expect![[r#"
            FieldValueInvalid <nil>: Invalid value: "": "source" must validate one and only one schema (oneOf). Found 2 valid alternatives
            FieldValueInvalid source.url: Invalid value: "a": source.url in body should be at least 3 chars long
            FieldValueInvalid <nil>: Invalid value: "": "source" must validate all the schemas (allOf). None validated
            FieldValueInvalid <nil>: Invalid value: "": "source" must not validate the schema (not)
        "#]],
    );
    check(
        &schema,
        "{source: {ref: c}}",
        expect![[r#"
            FieldValueInvalid <nil>: Invalid value: "": "source" must validate at least one schema (anyOf)
            FieldValueNotSupported source.ref: Unsupported value: "c": supported values: "main"
            FieldValueInvalid <nil>: Invalid value: "": "source" must validate one and only one schema (oneOf). Found none valid
            FieldValueRequired source.url: Required value
        "#]],
    );
}

#[test]
fn what_an_update_leaves_as_it_was_is_valid() {
    let schema = schema(CRON_TAB);
    let spec = |replicas: u32, size: u32, tag: &str| {
        json!({ "spec": {
            "cron": "old", "replicas": replicas, "tags": ["a", tag],
            "steps": [{ "name": "b", "size": 1 }, { "name": "a", "size": size }],
        }})
    };
    let old = json!({ "spec": { "cron": "old", "tags": ["a", "a"], "steps": [{ "name": "a", "size": 9 }] } });
    assert_eq!(lines(&schema.validate(&spec(2, 9, "a"), Some(&old))), "");
    let changed = schema.validate(&spec(20, 8, "a"), Some(&old));
    expect![[r#"
        FieldValueInvalid spec.replicas: Invalid value: 20: spec.replicas in body should be less than or equal to 10
        FieldValueInvalid spec.steps[1].size: Invalid value: 8: spec.steps[1].size in body should be less than or equal to 5
    "#]]
    .assert_eq(&lines(&changed));
}

#[test]
fn an_update_of_the_status_is_validated_by_itself() {
    let schema = schema(CRON_TAB);
    let old = json!({ "spec": { "cron": 1 } });
    let new = json!({ "spec": { "cron": 1 }, "status": { "ready": "yes" } });
    expect![[r#"
        FieldValueTypeInvalid status.ready: Invalid value: "string": ready in body must be of type boolean: "string"
    "#]]
    .assert_eq(&lines(&schema.validate_status(&new, &old)));
}

#[test]
fn rules_wait_for_types_and_required_fields() {
    let schema = schema(CRON_TAB);
    let blocked = rules_blocked(&schema.validate(&json!({}), None)).unwrap();
    assert!(blocked.message.starts_with("Invalid value: null: some validation rules were not checked"), "{blocked:?}");
    let low = json!({ "spec": { "cron": "1 1 1 1 1", "replicas": 0 } });
    assert_eq!(rules_blocked(&schema.validate(&low, None)), None);
}

#[test]
fn lists_merge_as_the_schema_says() {
    let schema = schema(CRON_TAB);
    let spec = schema.object_type().field("spec").unwrap();
    let kind = |name: &str| match spec.field(name).unwrap().shape() {
        Shape::List { kind, .. } => kind,
        other => panic!("{other:?}"),
    };
    assert_eq!(kind("tags"), ListKind::Set);
    assert_eq!(kind("steps"), ListKind::Map(&["name".to_owned()]));
    assert!(matches!(spec.shape(), Shape::Object { others: None, is_atomic: false }));
    let free = spec.field("free").unwrap();
    assert!(matches!(free.shape(), Shape::Object { others: Some(ObjectType::Unknown), .. }));
    assert!(matches!(spec.field("port").unwrap().shape(), Shape::Any));
    let labels = schema.object_type().field("metadata").unwrap().field("labels").unwrap();
    assert!(matches!(labels.shape(), Shape::Object { others: Some(_), is_atomic: false }));
    assert!(spec.field("template").unwrap().field("metadata").is_some());
}

#[test]
fn references_are_refused() {
    let refused = Structural::compile(&props("{type: object, properties: {a: {$ref: x, id: z}}}")).unwrap_err();
    expect![[r#"
        FieldValueForbidden properties[a].id: Forbidden: id is not supported
        FieldValueForbidden properties[a].$ref: Forbidden: $ref is not supported
    "#]]
    .assert_eq(&lines(&refused));
}

#[test]
fn fields_are_found_by_path() {
    let schema = schema(CRON_TAB);
    let found = |path: &str, allows_brackets| {
        schema.at_path(path, allows_brackets).map_or_else(|why| why, |found| format!("{:?}", found.value_type))
    };
    assert_eq!(found(".spec.replicas", false), "Some(Integer)");
    assert_eq!(found(".spec['replicas']", true), "Some(Integer)");
    assert_eq!(found(".spec.limits.cpu", false), "Some(Integer)");
    assert_eq!(found(".spec['replicas']", false), "array notation is not allowed");
    assert_eq!(found(".spec.size", false), "does not refer to a valid field");
    assert_eq!(found("spec", false), "expected [ or . but got: spec");
    assert_eq!(found(".spec.", false), "unexpected end of JSON path");
}
