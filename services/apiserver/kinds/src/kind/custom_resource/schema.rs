//! Schemas of custom resources: what OpenAPI and Kubernetes' extensions allow, part by part.

use apiserver_request::Causes;
use expressions::rules::{check_defaults, check_rules};
use model::structural::Structural;
use proto::k8s::apiextensions::v1::JsonSchemaProps;
use serde_json::json;

use super::structure;

const TYPES: &[&str] = &["array", "boolean", "integer", "number", "object", "string"];
const LIST_TYPES: &[&str] = &["atomic", "set", "map"];
const MAP_TYPES: &[&str] = &["atomic", "granular"];
/// Fields that a schema may have at its root if the status is a subresource.
const ROOT_FIELDS: &str = "[Description Type Format Title Maximum ExclusiveMaximum Minimum ExclusiveMinimum MaxLength \
                           MinLength Pattern MaxItems MinItems UniqueItems MultipleOf Required Items Properties \
                           ExternalDocs Example XPreserveUnknownFields XValidations]";

/// What the surroundings of a schema forbid.
#[derive(Clone, Copy, Default)]
struct SchemaContext<'a> {
    is_root: bool,
    is_in_metadata: bool,
    /// Why it may have no default.
    forbids_default: Option<&'a str>,
}

/// Validates a whole schema. `has_status`: the status is a subresource. Follows `validateCustomResourceDefinitionValidation`:
/// structure, defaults and rules are each checked only if what comes before them is right.
pub(super) fn validate(schema: &JsonSchemaProps, has_status: bool, field: &str, causes: &mut Causes) {
    if has_status {
        validate_root_fields(schema, field, causes);
    }
    if schema.nullable {
        causes.forbidden(format!("{field}.nullable"), "nullable cannot be true at the root");
    }
    let (mut found, mut of_parts) = (Causes::default(), Causes::default());
    validate_part(schema, SchemaContext { is_root: true, ..SchemaContext::default() }, field, &mut of_parts);
    match Structural::compile(schema) {
        Ok(_) if parts(schema).any(|part| part.x_kubernetes_preserve_unknown_fields == Some(false)) => {}
        Ok(structural) => {
            structure::validate(schema, field, &mut found);
            for check in [Structural::validate_defaults, check_defaults] {
                if found.is_empty() {
                    found.extend(check(&structural, field).into_iter().map(Into::into));
                }
            }
            if found.is_empty() && of_parts.is_empty() {
                found.extend(check_rules(&structural, field).into_iter().map(Into::into));
            }
        }
        Err(violations) => {
            for violation in violations.iter().filter(|_| of_parts.is_empty()) {
                found.invalid(field, "", format!("OpenAPIV3Schema {}: {}", violation.field, violation.message));
            }
        }
    }
    causes.extend(found.into_causes().into_iter().chain(of_parts.into_causes()));
}

/// A schema and all schemas within it.
pub(super) fn parts(root: &JsonSchemaProps) -> impl Iterator<Item = &JsonSchemaProps> {
    let mut open = vec![root];
    std::iter::from_fn(move || {
        let schema = open.pop()?;
        open.extend(schema.properties.values().chain(&schema.all_of).chain(&schema.any_of).chain(&schema.one_of));
        open.extend(schema.items.as_ref().and_then(|items| items.schema.as_deref()));
        open.extend(schema.additional_properties.as_ref().and_then(|additional| additional.schema.as_deref()));
        open.extend(schema.not.as_deref());
        Some(schema)
    })
}

fn validate_root_fields(schema: &JsonSchemaProps, field: &str, causes: &mut Causes) {
    if !matches!(schema.r#type.as_str(), "" | "object") {
        let detail =
            "only \"object\" is allowed as the type at the root of the schema if the status subresource is enabled";
        return causes.invalid(format!("{field}.type"), &schema.r#type, detail);
    }
    let forbidden = [
        schema.nullable,
        schema.default.is_some(),
        !schema.r#enum.is_empty(),
        schema.max_properties.is_some() || schema.min_properties.is_some(),
        !(schema.all_of.is_empty() && schema.any_of.is_empty() && schema.one_of.is_empty() && schema.not.is_none()),
        schema.additional_properties.is_some(),
        schema.x_kubernetes_embedded_resource || schema.x_kubernetes_int_or_string,
        schema.x_kubernetes_list_type.is_some() || schema.x_kubernetes_map_type.is_some(),
        !schema.x_kubernetes_list_map_keys.is_empty(),
        !schema.schema.is_empty() || unsupported(schema).next().is_some(),
    ];
    if forbidden.contains(&true) {
        let detail = format!(
            "only {ROOT_FIELDS} fields are allowed at the root of the schema if the status subresource is enabled"
        );
        causes.inconsistent(field, detail);
    }
}

/// The keywords of JSON Schema in a schema that Kubernetes does not have.
fn unsupported(schema: &JsonSchemaProps) -> impl Iterator<Item = &'static str> {
    let keywords = [
        ("id", !schema.id.is_empty()),
        ("additionalItems", schema.additional_items.is_some()),
        ("patternProperties", !schema.pattern_properties.is_empty()),
        ("definitions", !schema.definitions.is_empty()),
        ("dependencies", !schema.dependencies.is_empty()),
        ("$ref", schema.r#ref.is_some()),
    ];
    keywords.into_iter().filter_map(|(name, is_set)| is_set.then_some(name))
}

fn validate_part(schema: &JsonSchemaProps, place: SchemaContext<'_>, field: &str, causes: &mut Causes) {
    validate_supported(schema, place, field, causes);
    validate_list(schema, field, causes);
    validate_unique_elements(schema, field, causes);
    let inner = SchemaContext { is_root: false, ..place };
    if let Some(additional) = &schema.additional_properties {
        let field = format!("{field}.additionalProperties");
        if !schema.properties.is_empty() && (!additional.allows || additional.schema.is_some()) {
            causes.forbidden(&field, "additionalProperties and properties are mutual exclusive");
        }
        if let Some(schema) = additional.schema.as_deref() {
            let reason = "inside additionalProperties applying to object metadata";
            let forbids_default = if place.is_in_metadata { Some(reason) } else { place.forbids_default };
            validate_part(schema, SchemaContext { forbids_default, ..inner }, &field, causes);
        }
    }
    for (name, property) in &schema.properties {
        let is_metadata = matches!(name.as_str(), "apiVersion" | "kind" | "metadata")
            && (place.is_root || schema.x_kubernetes_embedded_resource);
        let reason = format!("in top-level {name}");
        let inner = SchemaContext {
            is_root: false,
            is_in_metadata: place.is_in_metadata || is_metadata,
            forbids_default: if is_metadata && place.is_root { Some(&reason) } else { place.forbids_default },
        };
        validate_part(property, inner, &format!("{field}.properties[{name}]"), causes);
    }
    if let Some(items) = schema.items.as_ref().and_then(|items| items.schema.as_deref()) {
        validate_part(items, inner, &format!("{field}.items"), causes);
    }
    for (name, parts) in [("allOf", &schema.all_of), ("anyOf", &schema.any_of), ("oneOf", &schema.one_of)] {
        for (index, part) in parts.iter().enumerate() {
            validate_part(part, inner, &format!("{field}.{name}[{index}]"), causes);
        }
    }
    if let Some(not) = schema.not.as_deref() {
        validate_part(not, inner, &format!("{field}.not"), causes);
    }
}

/// Refuses parts of JSON Schema that OpenAPI or Kubernetes do not have.
fn validate_supported(schema: &JsonSchemaProps, place: SchemaContext<'_>, field: &str, causes: &mut Causes) {
    if !schema.r#type.is_empty() && !TYPES.contains(&schema.r#type.as_str()) {
        causes.not_supported(format!("{field}.type"), &schema.r#type, TYPES);
    }
    for name in unsupported(schema) {
        causes.forbidden(format!("{field}.{name}"), format!("{name} is not supported"));
    }
    if schema.r#type == "null" {
        let detail = "type cannot be set to null, use nullable as an alternative";
        causes.forbidden(format!("{field}.type"), detail);
    }
    if schema.items.as_ref().is_some_and(|items| !items.j_son_schemas.is_empty()) {
        causes.forbidden(format!("{field}.items"), "items must be a schema object and not an array");
    }
    if schema.unique_items {
        let detail = "uniqueItems cannot be set to true since the runtime complexity becomes quadratic";
        causes.forbidden(format!("{field}.uniqueItems"), detail);
    }
    if schema.x_kubernetes_preserve_unknown_fields == Some(false) {
        let detail = "must be true or undefined";
        causes.invalid_json(format!("{field}.x-kubernetes-preserve-unknown-fields"), false, detail);
    }
    if let Some(reason) = place.forbids_default.filter(|_| schema.default.is_some()) {
        causes.forbidden(format!("{field}.default"), format!("must not be set {reason}"));
    }
    if place.is_in_metadata && schema.x_kubernetes_embedded_resource {
        let detail = "must not be used inside of resource meta";
        causes.forbidden(format!("{field}.x-kubernetes-embedded-resource"), detail);
    }
}

/// How server-side apply merges lists and maps.
fn validate_list(schema: &JsonSchemaProps, field: &str, causes: &mut Causes) {
    for (name, value, wanted, supported) in [
        ("x-kubernetes-map-type", &schema.x_kubernetes_map_type, "object", MAP_TYPES),
        ("x-kubernetes-list-type", &schema.x_kubernetes_list_type, "array", LIST_TYPES),
    ] {
        let Some(value) = value else { continue };
        if schema.r#type != wanted {
            let (field, detail) = (format!("{field}.type"), format!("must be {wanted} if {name} is specified"));
            match schema.r#type.as_str() {
                "" => causes.required(field, &detail),
                found => causes.invalid(field, found, detail),
            }
        }
        causes.supported(format_args!("{field}.{name}"), value, supported);
    }
    let (keys, at) = (&schema.x_kubernetes_list_map_keys, format!("{field}.x-kubernetes-list-map-keys"));
    let is_map = schema.x_kubernetes_list_type.as_deref() == Some("map");
    if !is_map {
        if !keys.is_empty() {
            let (field, detail) =
                (format!("{field}.x-kubernetes-list-type"), "must be map if x-kubernetes-list-map-keys is non-empty");
            match &schema.x_kubernetes_list_type {
                None => causes.required(field, detail),
                Some(found) => causes.invalid(field, found, detail),
            }
        }
        return;
    }
    if keys.is_empty() {
        causes.required(&at, "must not be empty if x-kubernetes-list-type is map");
    }
    let Some(items) = schema.items.as_ref().and_then(|items| items.schema.as_deref()) else {
        causes.required(format!("{field}.items"), "must have a schema if x-kubernetes-list-type is map");
        return;
    };
    if items.r#type != "object" {
        let detail = "must be object if parent array's x-kubernetes-list-type is map";
        causes.invalid(format!("{field}.items.type"), &items.r#type, detail);
        return;
    }
    for (index, key) in keys.iter().enumerate() {
        match items.properties.get(key) {
            Some(property) if matches!(property.r#type.as_str(), "array" | "object") => {
                let detail = "must be a scalar type if parent array's x-kubernetes-list-type is map";
                causes.invalid(format!("{field}.items.properties[{key}].type"), &property.r#type, detail);
            }
            Some(_) => {}
            None => causes.invalid_json(&at, json!(keys), "entries must all be names of item properties"),
        }
        if keys[..index].contains(key) {
            causes.invalid_json(&at, json!(keys), "must not contain duplicate entries");
        }
    }
}

/// Elements of sets and maps have an identity, which no null and no changing part may blur.
fn validate_unique_elements(schema: &JsonSchemaProps, field: &str, causes: &mut Causes) {
    let list_type = schema.x_kubernetes_list_type.as_deref().unwrap_or_default();
    let items = schema.items.as_ref().and_then(|items| items.schema.as_deref());
    let Some(items) = items.filter(|_| matches!(list_type, "set" | "map")) else { return };
    let field = format!("{field}.items");
    if items.nullable {
        let detail = format!("cannot be nullable when x-kubernetes-list-type is {list_type}");
        causes.forbidden(format!("{field}.nullable"), detail);
    }
    if list_type == "set" {
        let detail = "must be atomic as item of a list with x-kubernetes-list-type=set";
        let is_atomic = |found: &Option<String>, default: &str| found.as_deref().unwrap_or(default) == "atomic";
        for (name, wanted, found, default) in [
            ("x-kubernetes-list-type", "array", &items.x_kubernetes_list_type, "atomic"),
            ("x-kubernetes-map-type", "object", &items.x_kubernetes_map_type, "granular"),
        ] {
            if items.r#type == wanted && !is_atomic(found, default) {
                causes.invalid_json(format!("{field}.{name}"), json!(found), detail);
            }
        }
        return;
    }
    for key in &schema.x_kubernetes_list_map_keys {
        let Some(property) = items.properties.get(key) else { continue };
        let field = format!("{field}.properties[{key}]");
        if !items.required.contains(key) && property.default.is_none() {
            let detail =
                "this property is in x-kubernetes-list-map-keys, so it must have a default or be a required property";
            causes.required(format!("{field}.default"), detail);
        }
        if property.nullable {
            let detail = "this property is in x-kubernetes-list-map-keys, so it cannot be nullable";
            causes.forbidden(format!("{field}.nullable"), detail);
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use prost::Message;
    use proto::codec;

    use super::*;

    fn check(yaml: &str, expected: Expect) {
        let message = codec::schema().message("k8s.api.apiextensions.v1.JSONSchemaProps").unwrap();
        let value = objects::yaml::parse(yaml, "schema").unwrap().remove(0).value;
        let schema = JsonSchemaProps::decode(codec::value_to_proto(message, &value).unwrap().bytes.as_slice()).unwrap();
        let mut causes = Causes::default();
        validate(&schema, false, "schema", &mut causes);
        expected.assert_eq(&causes.lines());
    }

    #[test]
    fn every_part_of_a_schema_has_a_type() {
        check(
            "
            type: object
            properties:
              port: {x-kubernetes-int-or-string: true, anyOf: [{type: integer}, {type: string}]}
              size: {x-kubernetes-int-or-string: true, allOf: [{anyOf: [{type: integer}, {type: string}]}, {minLength: 2}]}
              metadata: {type: object, properties: {name: {type: string, maxLength: 5}}}
            ",
            expect![""],
        );
        check(
            "{properties: {a: {}, b: {type: array}, c: {type: array, items: {}}}}",
            expect![[r#"
                schema.properties[a].type: Required value: must not be empty for specified object fields
                schema.properties[b].items: Required value: must be specified
                schema.properties[c].items.type: Required value: must not be empty for specified array items
                schema.type: Required value: must not be empty at the root
            "#]],
        );
        check(
            "{type: string, nullable: true, additionalProperties: {type: any}, properties: {metadata: {description: a}}}",
            expect![[r#"
                schema.nullable: Forbidden: nullable cannot be true at the root
                schema.properties[metadata].type: Required value: must not be empty for specified object fields
                schema.additionalProperties: Forbidden: must not be used at the root
                schema.type: Invalid value: "string": must be object at the root
                schema.properties[metadata].type: Invalid value: "": must be object
                schema.properties[metadata]: Forbidden: must not specify anything other than name and generateName, but metadata is implicitly specified
                schema.additionalProperties: Forbidden: additionalProperties and properties are mutual exclusive
                schema.additionalProperties.type: Unsupported value: "any": supported values: "array", "boolean", "integer", "number", "object", "string"
            "#]],
        );
    }

    #[test]
    fn what_cannot_be_served_is_refused() {
        check(
            "{type: object, $ref: x, uniqueItems: true, properties: {a: {type: object, anyOf: [{type: object}]}}}",
            expect![[r#"
                schema.$ref: Forbidden: $ref is not supported
                schema.uniqueItems: Forbidden: uniqueItems cannot be set to true since the runtime complexity becomes quadratic
            "#]],
        );
        check(
            "
            type: object
            anyOf: [{required: [a]}, {properties: {b: {minimum: 1}}}]
            properties:
              a: {type: string, pattern: '(?!a)'}
              o: {type: object, x-kubernetes-embedded-resource: true}
            ",
            expect![[r#"
                schema.properties[a].pattern: Invalid value: "(?!a)": must be a valid regular expression, but isn't: error parsing regexp: invalid or unsupported Perl syntax: `(?!`
                schema.properties[o].properties: Required value: must not be empty if x-kubernetes-embedded-resource is true without x-kubernetes-preserve-unknown-fields
                schema.properties[b]: Required value: because it is defined in schema.anyOf[1].properties[b]
            "#]],
        );
    }

    #[test]
    fn elements_of_lists_can_be_told_apart() {
        check(
            "
            type: object
            properties:
              a: {type: array, x-kubernetes-list-type: map, items: {type: string}}
              b: {type: string, x-kubernetes-list-type: bag}
              c: {type: array, x-kubernetes-list-map-keys: [k], items: {type: string}}
              d: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k], items: {type: object}}
              e: {type: array, x-kubernetes-list-type: set, items: {type: object}}
              f:
                type: array
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys: [k, k, l]
                items: {type: object, required: [l], properties: {k: {type: string, nullable: true}, l: {type: object}}}
            ",
            expect![[r#"
                schema.properties[a].x-kubernetes-list-map-keys: Required value: must not be empty if x-kubernetes-list-type is map
                schema.properties[a].items.type: Invalid value: "string": must be object if parent array's x-kubernetes-list-type is map
                schema.properties[b].type: Invalid value: "string": must be array if x-kubernetes-list-type is specified
                schema.properties[b].x-kubernetes-list-type: Unsupported value: "bag": supported values: "atomic", "set", "map"
                schema.properties[c].x-kubernetes-list-type: Required value: must be map if x-kubernetes-list-map-keys is non-empty
                schema.properties[d].x-kubernetes-list-map-keys: Invalid value: ["k"]: entries must all be names of item properties
                schema.properties[e].items.x-kubernetes-map-type: Invalid value: null: must be atomic as item of a list with x-kubernetes-list-type=set
                schema.properties[f].x-kubernetes-list-map-keys: Invalid value: ["k","k","l"]: must not contain duplicate entries
                schema.properties[f].items.properties[l].type: Invalid value: "object": must be a scalar type if parent array's x-kubernetes-list-type is map
                schema.properties[f].items.properties[k].default: Required value: this property is in x-kubernetes-list-map-keys, so it must have a default or be a required property
                schema.properties[f].items.properties[k].nullable: Forbidden: this property is in x-kubernetes-list-map-keys, so it cannot be nullable
                schema.properties[f].items.properties[k].default: Required value: this property is in x-kubernetes-list-map-keys, so it must have a default or be a required property
                schema.properties[f].items.properties[k].nullable: Forbidden: this property is in x-kubernetes-list-map-keys, so it cannot be nullable
            "#]],
        );
    }

    #[test]
    fn defaults_fit_their_schema() {
        check(
            "
            type: object
            properties:
              a: {type: string, default: 1}
              b: {type: object, properties: {c: {type: integer, maximum: 5}}, default: {c: 6, d: 1}}
              e: {type: array, items: {type: string, default: ok}, default: [a]}
            ",
            expect![[r#"
                schema.properties[a].default: Invalid value: "integer":  in body must be of type string: "integer"
                schema.properties[b].default: Invalid value: {"c":6,"d":1}: must not have unknown fields
                schema.properties[b].default.c: Invalid value: 6: c in body should be less than or equal to 5
            "#]],
        );
        check(
            "{type: object, properties: {kind: {type: string, default: a}}}",
            expect![[r#"
                schema.properties[kind].default: Forbidden: must not be set in top-level kind
            "#]],
        );
    }

    #[test]
    fn rules_are_expressions_with_texts_that_can_be_shown() {
        check(
            r#"
            type: object
            properties: {a: {type: string}}
            x-kubernetes-validations:
            - {rule: ' '}
            - {rule: "self.a == 'x'", message: "x\ny", reason: Wrong}
            - {rule: self.b}
            - {rule: self.a != 'x', fieldPath: .a}
            "#,
            expect![[r#"
                schema.x-kubernetes-validations[0].rule: Required value: rule is not specified
                schema.x-kubernetes-validations[1].message: Invalid value: "x\ny": must not contain line breaks
                schema.x-kubernetes-validations[1].reason: Unsupported value: "Wrong": supported values: "FieldValueDuplicate", "FieldValueForbidden", "FieldValueInvalid", "FieldValueRequired"
                schema.x-kubernetes-validations[2].rule: Invalid value: {"Rule":"self.b","Message":"","MessageExpression":"","Reason":null,"FieldPath":"","OptionalOldSelf":null}: compilation failed: ERROR: <input>:1:5: undefined field 'b'
                 | self.b
                 | ....^
            "#]],
        );
    }
}
