//! What makes a schema structural: every part has a type, outside of `allOf` and its like. Only such a schema says which fields
//! an object has, whatever its values are.

use apiserver_request::Causes;
use model::re2;
use proto::k8s::apiextensions::v1::JsonSchemaProps;

/// Where a schema stands.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    Root,
    Item,
    Field,
}

pub(super) fn validate(schema: &JsonSchemaProps, field: &str, causes: &mut Causes) {
    validate_part(schema, Level::Root, field, causes);
    for (at, nested) in alternatives(schema, field) {
        validate_declared(nested, schema, field, &at, causes);
    }
}

/// The schemas below `allOf`, `anyOf`, `oneOf` and `not`.
fn alternatives<'a>(schema: &'a JsonSchemaProps, field: &str) -> Vec<(String, &'a JsonSchemaProps)> {
    let lists = [("anyOf", &schema.any_of), ("allOf", &schema.all_of), ("oneOf", &schema.one_of)];
    let listed = lists.into_iter().flat_map(|(name, schemas)| {
        schemas.iter().enumerate().map(move |(index, nested)| (format!("{field}.{name}[{index}]"), nested))
    });
    let not = schema.not.as_deref().map(|not| (format!("{field}.not"), not));
    listed.chain(not).collect()
}

fn items(schema: &JsonSchemaProps) -> Option<&JsonSchemaProps> {
    schema.items.as_ref()?.schema.as_deref()
}

fn validate_part(schema: &JsonSchemaProps, level: Level, field: &str, causes: &mut Causes) {
    if schema.r#type == "array" && items(schema).is_none() {
        causes.required(format!("{field}.items"), "must be specified");
    }
    if let Some(items) = items(schema) {
        validate_part(items, Level::Item, &format!("{field}.items"), causes);
    }
    for (name, property) in &schema.properties {
        validate_part(property, Level::Field, &format!("{field}.properties[{name}]"), causes);
    }
    if let Some(additional) = &schema.additional_properties {
        let field = format!("{field}.additionalProperties");
        if level == Level::Root {
            causes.forbidden(&field, "must not be used at the root");
        }
        if let Some(schema) = additional.schema.as_deref() {
            validate_part(schema, Level::Field, &field, causes);
        }
    }
    validate_extensions(schema, field, causes);
    validate_values(schema, is_int_or_string(&schema.any_of), begins_with_int_or_string(schema), field, causes);
    validate_type(schema, level, field, causes);
    validate_metadata(schema, level, field, causes);
}

fn validate_extensions(schema: &JsonSchemaProps, field: &str, causes: &mut Causes) {
    let preserves = schema.x_kubernetes_preserve_unknown_fields == Some(true);
    let is_embedded = schema.x_kubernetes_embedded_resource;
    if schema.x_kubernetes_int_or_string {
        let detail = "must be false if x-kubernetes-int-or-string is true";
        for (name, is_set) in
            [("x-kubernetes-preserve-unknown-fields", preserves), ("x-kubernetes-embedded-resource", is_embedded)]
        {
            if is_set {
                causes.invalid_json(format!("{field}.{name}"), true, detail);
            }
        }
    }
    if is_embedded && schema.additional_properties.is_some() {
        let detail = "must not be used if x-kubernetes-embedded-resource is set";
        causes.forbidden(format!("{field}.additionalProperties"), detail);
    }
    if is_embedded && !preserves && schema.properties.is_empty() {
        let detail = "must not be empty if x-kubernetes-embedded-resource is true without \
                      x-kubernetes-preserve-unknown-fields";
        causes.required(format!("{field}.properties"), detail);
    }
}

fn validate_type(schema: &JsonSchemaProps, level: Level, field: &str, causes: &mut Causes) {
    let (at, found) = (format!("{field}.type"), schema.r#type.as_str());
    let is_free = schema.x_kubernetes_int_or_string || schema.x_kubernetes_preserve_unknown_fields == Some(true);
    if schema.x_kubernetes_embedded_resource && found != "object" {
        let detail = "must be object if x-kubernetes-embedded-resource is true";
        if found.is_empty() { causes.required(&at, detail) } else { causes.invalid(&at, found, detail) }
    } else if found.is_empty() && !is_free {
        let place = match level {
            Level::Root => "at the root",
            Level::Item => "for specified array items",
            Level::Field => "for specified object fields",
        };
        causes.required(&at, &format!("must not be empty {place}"));
    }
    if level == Level::Root && !matches!(found, "" | "object") {
        causes.invalid(at, found, "must be object at the root");
    }
}

/// Objects have apiVersion, kind and metadata; a schema may restrict names alone.
fn validate_metadata(schema: &JsonSchemaProps, level: Level, field: &str, causes: &mut Causes) {
    let is_object = level == Level::Root || schema.x_kubernetes_embedded_resource;
    for (name, expected) in [("apiVersion", "string"), ("kind", "string"), ("metadata", "object")] {
        let found = schema.properties.get(name).filter(|found| is_object && found.r#type != expected);
        if let Some(found) = found {
            causes.invalid(format!("{field}.properties[{name}].type"), &found.r#type, format!("must be {expected}"));
        }
    }
    let Some(metadata) = schema.properties.get("metadata").filter(|_| level == Level::Root) else { return };
    let has_names_alone = metadata.properties.keys().all(|name| matches!(name.as_str(), "name" | "generateName"));
    let rest = JsonSchemaProps {
        r#type: String::new(),
        default: None,
        properties: if has_names_alone { Default::default() } else { metadata.properties.clone() },
        ..metadata.clone()
    };
    if rest != JsonSchemaProps::default() {
        let detail = "must not specify anything other than name and generateName, but metadata is implicitly specified";
        causes.forbidden(format!("{field}.properties[metadata]"), detail);
    }
}

/// Whether these are the two types of an int-or-string, which may be spelt out.
fn is_int_or_string(any_of: &[JsonSchemaProps]) -> bool {
    let is_only = |schema: &JsonSchemaProps, name: &str| {
        *schema == JsonSchemaProps { r#type: name.to_owned(), ..JsonSchemaProps::default() }
    };
    matches!(any_of, [first, second] if is_only(first, "integer") && is_only(second, "string"))
}

fn begins_with_int_or_string(schema: &JsonSchemaProps) -> bool {
    schema.all_of.first().is_some_and(|first| is_int_or_string(&first.any_of))
}

/// The restrictions of a value. `skips_any_of` and `skips_first`: the types of an int-or-string stand in `anyOf`, or in the first
/// part of `allOf`.
fn validate_values(schema: &JsonSchemaProps, skips_any_of: bool, skips_first: bool, field: &str, causes: &mut Causes) {
    for (at, nested) in alternatives(schema, field) {
        let is_any_of = schema.any_of.iter().any(|found| std::ptr::eq(found, nested));
        if !(skips_any_of && is_any_of) {
            let is_first = schema.all_of.first().is_some_and(|first| std::ptr::eq(first, nested));
            validate_nested(nested, skips_first && is_first, &at, causes);
        }
    }
    if !schema.pattern.is_empty()
        && let Err(why) = re2::matcher(&schema.pattern)
    {
        let detail = format!("must be a valid regular expression, but isn't: {why}");
        causes.invalid(format!("{field}.pattern"), &schema.pattern, detail);
    }
}

/// Below `allOf` and its like, values are restricted and not described.
fn validate_nested(schema: &JsonSchemaProps, skips_any_of: bool, field: &str, causes: &mut Causes) {
    validate_values(schema, skips_any_of, false, field, causes);
    if let Some(items) = items(schema) {
        validate_nested(items, false, &format!("{field}.items"), causes);
    }
    for (name, property) in &schema.properties {
        validate_nested(property, false, &format!("{field}.properties[{name}]"), causes);
    }
    let additional = schema.additional_properties.as_ref();
    for (name, is_set, expected) in [
        ("type", !schema.r#type.is_empty(), "empty"),
        ("additionalProperties", additional.is_some_and(|found| found.allows || found.schema.is_some()), "undefined"),
        ("default", schema.default.is_some(), "undefined"),
        ("title", !schema.title.is_empty(), "empty"),
        ("description", !schema.description.is_empty(), "empty"),
        ("nullable", schema.nullable, "false"),
        ("x-kubernetes-preserve-unknown-fields", schema.x_kubernetes_preserve_unknown_fields == Some(true), "false"),
        ("x-kubernetes-embedded-resource", schema.x_kubernetes_embedded_resource, "false"),
        ("x-kubernetes-int-or-string", schema.x_kubernetes_int_or_string, "false"),
        ("x-kubernetes-list-map-keys", !schema.x_kubernetes_list_map_keys.is_empty(), "empty"),
        ("x-kubernetes-list-type", schema.x_kubernetes_list_type.is_some(), "undefined"),
        ("x-kubernetes-map-type", schema.x_kubernetes_map_type.is_some(), "undefined"),
        ("x-kubernetes-validations", !schema.x_kubernetes_validations.is_empty(), "empty"),
    ] {
        if is_set {
            causes.forbidden(format!("{field}.{name}"), format!("must be {expected} to be structural"));
        }
    }
    if schema.properties.contains_key("metadata") {
        causes.forbidden(format!("{field}.properties[metadata]"), "must not be specified in a nested context");
    }
}

/// What an alternative restricts has to be declared outside of it.
fn validate_declared(
    nested: &JsonSchemaProps,
    declared: &JsonSchemaProps,
    declared_at: &str,
    nested_at: &str,
    causes: &mut Causes,
) {
    for (at, inner) in alternatives(nested, nested_at) {
        validate_declared(inner, declared, declared_at, &at, causes);
    }
    let mut check = |step: &str, nested: &JsonSchemaProps, declared: Option<&JsonSchemaProps>| {
        let (declared_at, nested_at) = (format!("{declared_at}.{step}"), format!("{nested_at}.{step}"));
        match declared {
            Some(declared) => validate_declared(nested, declared, &declared_at, &nested_at, causes),
            None => causes.required(declared_at, &format!("because it is defined in {nested_at}")),
        }
    };
    if let Some(nested) = items(nested) {
        check("items", nested, items(declared));
    }
    for (name, nested) in &nested.properties {
        check(&format!("properties[{name}]"), nested, declared.properties.get(name));
    }
}
