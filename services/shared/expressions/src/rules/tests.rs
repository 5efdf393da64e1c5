use expect_test::{Expect, expect};
use model::structural::{Structural, Violation};
use proptest::{collection::vec, option, prelude::*};
use prost::Message;
use proto::{codec, k8s::apiextensions::v1::JsonSchemaProps};
use serde_json::{Value as Json, json};

use super::{Rules, check_rules};

fn yaml(text: &str) -> Json {
    objects::yaml::parse(text, "test").unwrap().remove(0).value
}

fn schema(text: &str) -> Structural {
    let message = codec::schema().message("k8s.api.apiextensions.v1.JSONSchemaProps").unwrap();
    let decoded = codec::value_to_proto(message, &yaml(text)).unwrap();
    assert_eq!(decoded.issues, []);
    Structural::compile(&JsonSchemaProps::decode(decoded.bytes.as_slice()).unwrap()).unwrap()
}

fn lines(violations: &[Violation]) -> String {
    violations.iter().map(|found| format!("{} {}: {}\n", found.reason, found.field, found.message)).collect()
}

const BACKUP: &str = r#"
type: object
properties:
  spec:
    type: object
    x-kubernetes-validations:
    - {rule: self.keep >= self.least, messageExpression: "self.keep == 1 ? 'keep two' : 'keep more'", fieldPath: .keep}
    - {rule: "!has(oldSelf.namespace) || has(self.namespace)", reason: FieldValueForbidden, message: stays}
    - {rule: "oldSelf.hasValue() || self.keep < 9", optionalOldSelf: true}
    properties:
      keep: {type: integer}
      least: {type: integer, default: 0}
      namespace: {type: string, maxLength: 63}
      disks:
        type: array
        maxItems: 9
        x-kubernetes-list-type: map
        x-kubernetes-list-map-keys: [name]
        items:
          type: object
          required: [name]
          properties: {name: {type: string, maxLength: 9}, size: {type: integer}}
          x-kubernetes-validations: [{rule: self.size >= oldSelf.size, message: disks do not shrink}]
"#;

#[test]
fn objects_keep_the_rules_of_their_schema() {
    let (schema, rules) = (schema(BACKUP), Rules::default());
    assert_eq!(check_rules(&schema, "schema"), []);
    let check = |new: &str, old: Option<&str>, expected: Expect| {
        let findings = rules.validate(&schema, &yaml(new), old.map(yaml).as_ref());
        let warnings = findings.warnings.iter().map(|warning| format!("warning: {warning}\n"));
        expected.assert_eq(&(lines(&findings.violations) + &warnings.collect::<String>()));
    };
    check("{spec: {keep: 1, least: 1}}", None, expect![[r#""#]]);
    check(
        "{spec: {keep: 9, least: 10}}",
        None,
        expect![[r#"
        FieldValueInvalid spec.keep: Invalid value: keep more
        FieldValueInvalid spec: Invalid value: failed rule: oldSelf.hasValue() || self.keep < 9
    "#]],
    );
    check(
        "{spec: {keep: 9, least: 1}}",
        Some("{spec: {keep: 1, least: 1, namespace: x}}"),
        expect![[r#"
        FieldValueForbidden spec: Forbidden: stays
    "#]],
    );
    // What was as wrong before may stay.
    check(
        "{spec: {keep: 1, least: 2}}",
        Some("{spec: {keep: 1, least: 2}}"),
        expect![[r#"
        warning: spec.keep: Invalid value: keep two
    "#]],
    );
    // Elements are compared with those of the same name.
    check(
        "{spec: {keep: 1, least: 1, disks: [{name: new, size: 1}, {name: b, size: 1}, {name: a, size: 3}]}}",
        Some("{spec: {keep: 1, least: 1, disks: [{name: a, size: 3}, {name: b, size: 2}]}}"),
        expect![[r#"
            FieldValueInvalid spec.disks[1]: Invalid value: disks do not shrink
        "#]],
    );
}

#[test]
fn mistakes_in_rules_are_found_in_the_definition() {
    let schema = schema(
        r#"
        type: object
        x-kubernetes-validations:
        - {rule: self.spec.keeps > 1}
        - {rule: self.spec.keep}
        - {rule: 'self.spec.names.all(a, self.spec.names.all(b, a.contains(b)))'}
        - {rule: 'true', messageExpression: '1', fieldPath: .missing}
        properties:
          spec:
            type: object
            properties:
              keep: {type: integer}
              names:
                type: array
                items: {type: string, x-kubernetes-validations: [{rule: self == oldSelf}]}
        "#,
    );
    expect![[r#"
        FieldValueInvalid schema.x-kubernetes-validations[0].rule: Invalid value: {"Rule":"self.spec.keeps > 1","Message":"","MessageExpression":"","Reason":null,"FieldPath":"","OptionalOldSelf":null}: compilation failed: ERROR: <input>:1:10: undefined field 'keeps'
         | self.spec.keeps > 1
         | .........^
        FieldValueInvalid schema.x-kubernetes-validations[1].rule: Invalid value: {"Rule":"self.spec.keep","Message":"","MessageExpression":"","Reason":null,"FieldPath":"","OptionalOldSelf":null}: cel expression must evaluate to a bool
        FieldValueForbidden schema.x-kubernetes-validations[2].rule: Forbidden: estimated rule cost exceeds budget by factor of more than 100x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)
        FieldValueInvalid schema.x-kubernetes-validations[3].fieldPath: Invalid value: ".missing": must be a valid path
        FieldValueForbidden schema.properties[spec].properties[names].items.x-kubernetes-validations[0].rule: Forbidden: estimated rule cost exceeds budget by factor of more than 100x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)
        FieldValueInvalid schema.properties[spec].properties[names].items.x-kubernetes-validations[0].rule: Invalid value: "self == oldSelf": oldSelf cannot be used on the uncorrelatable portion of the schema within schema.properties[spec].properties[names]
        FieldValueForbidden schema.x-kubernetes-validations[2].rule: Forbidden: contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema
        FieldValueForbidden schema.properties[spec].properties[names].items.x-kubernetes-validations[0].rule: Forbidden: contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema
        FieldValueForbidden schema: Forbidden: x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema exceeds budget by factor of more than 100x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)
    "#]].assert_eq(&lines(&check_rules(&schema, "schema")));
}

/// The fields of an object that may break the schema and the rules of [`BACKUP`].
fn backup_fields() -> impl Strategy<Value = Json> {
    let disk = ("a|b|c|much-too-long", 0..2_u8).prop_map(|(name, size)| json!({"name": name, "size": size}));
    option::weighted(0.9, (0..2_u8, vec(disk, 0..3))).prop_map(|spec| match spec {
        Some((keep, disks)) => json!({"spec": {"keep": keep, "least": 1, "disks": disks}}),
        None => json!({}),
    })
}

proptest! {
    #[test]
    fn fields_are_validated_like_whole_objects(new in backup_fields(), other in backup_fields()) {
        let (schema, rules) = (schema(&[BACKUP, "required: [metadata, spec]"].concat()), Rules::default());
        prop_assert!(!schema.needs_whole_object());
        let whole = |fields: &Json, version: &str| {
            let mut whole = fields.clone();
            whole["metadata"] = json!({"resourceVersion": version});
            whole
        };
        for old in [None, Some(&new), Some(&other)] {
            let (whole_new, whole_old) = (whole(&new, ""), old.map(|old| whole(old, "1")));
            let (new, old) = (new.as_object().unwrap(), old.and_then(Json::as_object));
            prop_assert_eq!(schema.validate_fields(new, old), schema.validate(&whole_new, whole_old.as_ref()));
            let expected = rules.validate(&schema, &whole_new, whole_old.as_ref());
            prop_assert_eq!(rules.validate_fields(&schema, new, old), expected);
        }
    }
}

#[test]
fn restrictions_of_the_root_or_the_name_need_the_whole_object() {
    for restriction in [
        "x-kubernetes-validations: [{rule: 'true'}]",
        "maxProperties: 3",
        "anyOf: [{required: [spec]}]",
        "properties: {kind: {type: string, enum: [Backup]}}",
        "properties: {metadata: {type: object, properties: {name: {type: string, maxLength: 5}}}}",
    ] {
        assert!(schema(&format!("type: object\n{restriction}")).needs_whole_object(), "{restriction}");
    }
}
