//! Compiles the schema of a CustomResourceDefinition's version.

use proto::k8s::apiextensions::v1::{Json, JsonSchemaProps, JsonSchemaPropsOrArray, JsonSchemaPropsOrBool};
use serde_json::Value;

use super::{
    Additional, Contents, ListType, Nested, Pattern, Structural, ValueType, ValueValidation, Violation, path::Path,
    violation,
};

/// Schemas within schemas. Decoding a definition has a similar bound.
const DEPTH_MAX: usize = 100;

impl Structural {
    /// Compiles a schema.
    ///
    /// # Errors
    /// The parts that no structural schema may have, such as references, with their paths within the schema.
    pub fn compile(schema: &JsonSchemaProps) -> Result<Self, Vec<Violation>> {
        let mut compiler = Compiler { violations: Vec::new(), depth: 0 };
        let compiled = compiler.structural(schema, &Path::Root);
        if compiler.violations.is_empty() { Ok(compiled) } else { Err(compiler.violations) }
    }
}

struct Compiler {
    violations: Vec<Violation>,
    depth: usize,
}

impl Compiler {
    fn forbid(&mut self, path: &Path<'_>, detail: &str) {
        self.violations.push(violation::forbidden(path.to_string(), detail));
    }

    /// Steps into a schema; false if they nest too deep.
    fn enter(&mut self, path: &Path<'_>) -> bool {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            self.forbid(path, &format!("schemas may be nested at most {DEPTH_MAX} levels deep"));
        }
        self.depth <= DEPTH_MAX
    }

    fn structural(&mut self, schema: &JsonSchemaProps, path: &Path<'_>) -> Structural {
        if !self.enter(path) {
            self.depth -= 1;
            return Structural::default();
        }
        self.check_supported(schema, path);
        let properties = schema.properties.iter().map(|(name, property)| {
            let compiled = self.structural(property, &path.field("properties").key(name));
            (name.clone(), compiled)
        });
        let properties = properties.collect();
        let additional_properties = match additional(schema) {
            None => Additional::None,
            Some(JsonSchemaPropsOrBool { schema: Some(schema), .. }) => {
                Additional::Typed(Box::new(self.structural(schema, &path.field("additionalProperties"))))
            }
            Some(JsonSchemaPropsOrBool { allows, .. }) if *allows => Additional::Allowed,
            Some(_) => Additional::None,
        };
        let items = items(schema).and_then(|items| items.schema.as_deref());
        let items = items.map(|items| Box::new(self.structural(items, &path.field("items"))));
        let default = schema.default.as_ref().map(|default| Box::new(self.json(default, &path.field("default"))));
        let validation = self.validation(schema, path);
        self.depth -= 1;
        let mut compiled = Structural {
            value_type: ValueType::of_name(&schema.r#type),
            is_nullable: schema.nullable,
            is_int_or_string: schema.x_kubernetes_int_or_string,
            preserves_unknown_fields: schema.x_kubernetes_preserve_unknown_fields == Some(true),
            is_embedded_resource: schema.x_kubernetes_embedded_resource,
            default: default.filter(|default| !default.is_null()),
            properties,
            additional_properties,
            items,
            list_type: match schema.x_kubernetes_list_type.as_deref() {
                Some("set") => ListType::Set,
                Some("map") => ListType::Map,
                _ => ListType::Atomic,
            },
            list_map_keys: schema.x_kubernetes_list_map_keys.clone(),
            is_atomic: schema.x_kubernetes_map_type.as_deref() == Some("atomic"),
            validation,
            rules: schema.x_kubernetes_validations.clone(),
            contents: Contents::default(),
        };
        compiled.contents = Contents::of(&compiled);
        compiled
    }

    fn nested(&mut self, schema: &JsonSchemaProps, path: &Path<'_>) -> Nested {
        if !self.enter(path) {
            self.depth -= 1;
            return Nested::default();
        }
        self.check_supported(schema, path);
        let properties = schema.properties.iter().map(|(name, property)| {
            let compiled = self.nested(property, &path.field("properties").key(name));
            (name.clone(), compiled)
        });
        let properties = properties.collect();
        let additional = additional(schema).and_then(|additional| additional.schema.as_deref());
        let additional = additional.map(|schema| Box::new(self.nested(schema, &path.field("additionalProperties"))));
        let items = items(schema).and_then(|items| items.schema.as_deref());
        let items = items.map(|items| Box::new(self.nested(items, &path.field("items"))));
        let validation = self.validation(schema, path);
        self.depth -= 1;
        Nested {
            value_type: ValueType::of_name(&schema.r#type),
            validation: validation.map(|validation| *validation).unwrap_or_default(),
            properties,
            additional_properties: additional,
            items,
            rules: schema.x_kubernetes_validations.clone(),
        }
    }

    /// `None` if every value is valid.
    fn validation(&mut self, schema: &JsonSchemaProps, path: &Path<'_>) -> Option<Box<ValueValidation>> {
        let mut all = |name: &str, schemas: &[JsonSchemaProps]| -> Vec<Nested> {
            let field = path.field(name);
            schemas.iter().enumerate().map(|(index, schema)| self.nested(schema, &field.index(index))).collect()
        };
        let (all_of, any_of, one_of) =
            (all("allOf", &schema.all_of), all("anyOf", &schema.any_of), all("oneOf", &schema.one_of));
        let not = schema.not.as_deref().map(|not| Box::new(self.nested(not, &path.field("not"))));
        let allowed = schema.r#enum.iter().map(|value| self.json(value, &path.field("enum"))).collect();
        let validation = ValueValidation {
            format: schema.format.clone(),
            maximum: schema.maximum,
            is_maximum_exclusive: schema.exclusive_maximum,
            minimum: schema.minimum,
            is_minimum_exclusive: schema.exclusive_minimum,
            multiple_of: schema.multiple_of,
            max_length: schema.max_length,
            min_length: schema.min_length,
            max_items: schema.max_items,
            min_items: schema.min_items,
            max_properties: schema.max_properties,
            min_properties: schema.min_properties,
            pattern: Some(schema.pattern.as_str()).filter(|pattern| !pattern.is_empty()).map(Pattern::new),
            allowed,
            required: schema.required.clone(),
            all_of,
            any_of,
            one_of,
            not,
        };
        (!validation.is_empty()).then(|| Box::new(validation))
    }

    fn json(&mut self, json: &Json, path: &Path<'_>) -> Value {
        // Null has no bytes.
        if json.raw.is_empty() {
            return Value::Null;
        }
        serde_json::from_slice(&json.raw).unwrap_or_else(|error| {
            self.forbid(path, &format!("no JSON: {error}"));
            Value::Null
        })
    }

    /// Refuses the parts of JSON Schema that OpenAPI does not have, or that refer to schemas elsewhere.
    fn check_supported(&mut self, schema: &JsonSchemaProps, path: &Path<'_>) {
        for (name, is_set) in [
            ("id", !schema.id.is_empty()),
            ("$schema", !schema.schema.is_empty()),
            ("$ref", schema.r#ref.as_ref().is_some_and(|target| !target.is_empty())),
            ("patternProperties", !schema.pattern_properties.is_empty()),
            ("dependencies", !schema.dependencies.is_empty()),
            ("additionalItems", schema.additional_items.is_some()),
            ("definitions", !schema.definitions.is_empty()),
        ] {
            if is_set {
                self.forbid(&path.field(name), &format!("{name} is not supported"));
            }
        }
        if items(schema).is_some_and(|items| !items.j_son_schemas.is_empty()) {
            self.forbid(&path.field("items"), "items must be a schema object and not an array");
        }
    }
}

fn items(schema: &JsonSchemaProps) -> Option<&JsonSchemaPropsOrArray> {
    schema.items.as_deref()
}

fn additional(schema: &JsonSchemaProps) -> Option<&JsonSchemaPropsOrBool> {
    schema.additional_properties.as_deref()
}

impl ValueValidation {
    fn is_empty(&self) -> bool {
        let bounds = [self.max_length, self.min_length, self.max_items, self.min_items];
        let is_bounded = [self.maximum, self.minimum, self.multiple_of].iter().any(Option::is_some)
            || bounds.iter().any(Option::is_some)
            || self.max_properties.is_some()
            || self.min_properties.is_some();
        let is_composed = !(self.all_of.is_empty() && self.any_of.is_empty() && self.one_of.is_empty());
        let is_listed = !(self.allowed.is_empty() && self.required.is_empty());
        !(is_bounded || is_composed || is_listed || !self.format.is_empty())
            && self.pattern.is_none()
            && self.not.is_none()
    }
}

impl Contents {
    fn of(schema: &Structural) -> Self {
        let mut contents = Self {
            has_embedded_resources: schema.is_embedded_resource,
            has_unique_lists: schema.list_type != ListType::Atomic,
            has_rules: !schema.rules.is_empty() || schema.validation.as_ref().is_some_and(|found| found.has_rules()),
        };
        let additional = match &schema.additional_properties {
            Additional::Typed(schema) => Some(schema.as_ref()),
            Additional::None | Additional::Allowed => None,
        };
        for inner in schema.properties.values().chain(additional).chain(schema.items.as_deref()) {
            contents.has_embedded_resources |= inner.contents.has_embedded_resources;
            contents.has_unique_lists |= inner.contents.has_unique_lists;
            contents.has_rules |= inner.contents.has_rules;
        }
        contents
    }
}

impl ValueValidation {
    fn has_rules(&self) -> bool {
        self.all_of.iter().any(Nested::has_rules)
    }
}

impl Nested {
    /// Whether there are rules in CEL; only `allOf` may have some.
    fn has_rules(&self) -> bool {
        !self.rules.is_empty()
            || self.validation.has_rules()
            || self.properties.values().any(Self::has_rules)
            || self.items.iter().chain(&self.additional_properties).any(|nested| nested.has_rules())
    }
}
