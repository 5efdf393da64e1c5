//! Compiled rules, in the shape of their schema. Parts without rules have no node.

use std::{collections::BTreeMap, sync::Arc};

use model::structural::{Additional, Nested, Structural, ValueType};
use proto::k8s::apiextensions::v1::ValidationRule;

use super::{field_path, shape::shape_of};
use crate::{Environment, Program, Shape, ShapeKind, Type};

/// The rules of a value, and of the values within it.
#[derive(Debug)]
pub(super) struct Node {
    pub rules: Vec<Rule>,
    pub shape: Option<Arc<Shape>>,
    /// `object`, as messages have it.
    pub type_name: &'static str,
    pub properties: BTreeMap<String, Self>,
    pub additional: Option<Box<Self>>,
    pub items: Option<Box<Self>>,
    /// Those of `allOf`, for the same value.
    pub all_of: Vec<Self>,
}

#[derive(Debug)]
pub(super) struct Rule {
    pub source: ValidationRule,
    /// What is wrong with it, if it is no expression.
    pub program: Result<Program, String>,
    pub message: Option<Program>,
    pub reads_old: bool,
    /// The field that its violations name, below the value.
    pub field: Option<String>,
}

/// Where rules are written: in a schema, or in an `allOf` beside it.
#[derive(Clone, Copy)]
enum Source<'s> {
    Schema(&'s Structural),
    Nested(&'s Nested),
}

impl<'s> Source<'s> {
    fn rules(self) -> &'s [ValidationRule] {
        match self {
            Self::Schema(schema) => &schema.rules,
            Self::Nested(nested) => &nested.rules,
        }
    }

    fn properties(self) -> Vec<(&'s String, Self)> {
        match self {
            Self::Schema(schema) => schema.properties.iter().map(|(name, it)| (name, Self::Schema(it))).collect(),
            Self::Nested(nested) => nested.properties.iter().map(|(name, it)| (name, Self::Nested(it))).collect(),
        }
    }

    fn additional(self) -> Option<Self> {
        match self {
            Self::Schema(schema) => additional(schema).map(Self::Schema),
            Self::Nested(nested) => nested.additional_properties.as_deref().map(Self::Nested),
        }
    }

    fn items(self) -> Option<Self> {
        match self {
            Self::Schema(schema) => schema.items.as_deref().map(Self::Schema),
            Self::Nested(nested) => nested.items.as_deref().map(Self::Nested),
        }
    }

    fn all_of(self) -> &'s [Nested] {
        match self {
            Self::Schema(schema) => schema.validation.as_deref().map_or(&[], |validation| &validation.all_of),
            Self::Nested(nested) => &nested.validation.all_of,
        }
    }

    fn has_rules(self) -> bool {
        match self {
            Self::Schema(schema) => schema.contents.has_rules,
            // Small, and seldom.
            Self::Nested(_) => true,
        }
    }
}

fn additional(schema: &Structural) -> Option<&Structural> {
    if let Additional::Typed(values) = &schema.additional_properties { Some(values) } else { None }
}

impl Node {
    /// `is_resource`: the values have apiVersion, kind and metadata.
    pub fn compile(schema: &Structural, is_resource: bool) -> Option<Self> {
        compile(Source::Schema(schema), schema, shape_of(schema, is_resource).as_ref())
    }
}

/// Compiles the rules for values with this schema and shape.
fn compile(source: Source<'_>, schema: &Structural, shape: Option<&Arc<Shape>>) -> Option<Node> {
    if !source.has_rules() {
        return None;
    }
    let elements = shape.and_then(|shape| match &shape.kind {
        ShapeKind::List { elements, .. } | ShapeKind::Map(elements) => Some(elements),
        _ => None,
    });
    let property = |(name, source): (&String, _)| {
        let property = schema.properties.get(name)?;
        let known = shape.and_then(|shape| match &shape.kind {
            ShapeKind::Object(object) => object.fields.values().find(|field| field.name == *name),
            _ => None,
        });
        // Expressions of the object around may not see it.
        let own = known.map(|field| field.shape.clone()).or_else(|| shape_of(property, property.is_embedded_resource));
        Some((name.clone(), compile(source, property, own.as_ref())?))
    };
    let node = Node {
        rules: source.rules().iter().map(|rule| compile_rule(rule, schema, shape)).collect(),
        shape: shape.cloned(),
        type_name: schema.value_type.map_or("", ValueType::name),
        properties: source.properties().into_iter().filter_map(property).collect(),
        additional: source.additional().and_then(|source| compile(source, additional(schema)?, elements)).map(Box::new),
        items: source.items().and_then(|source| compile(source, schema.items.as_deref()?, elements)).map(Box::new),
        all_of: source.all_of().iter().filter_map(|nested| compile(Source::Nested(nested), schema, shape)).collect(),
    };
    let has_rules = !node.rules.is_empty()
        || !node.properties.is_empty()
        || node.additional.is_some()
        || node.items.is_some()
        || !node.all_of.is_empty();
    has_rules.then_some(node)
}

/// The variables of a rule.
pub(super) fn environment(rule: &ValidationRule, shape: &Shape) -> Environment {
    let own = Type::of_shape(shape);
    let old = if rule.optional_old_self == Some(true) { Type::optional(own.clone()) } else { own.clone() };
    Environment::new().with("self", own).with("oldSelf", old)
}

pub(super) fn compile_rule(rule: &ValidationRule, schema: &Structural, shape: Option<&Arc<Shape>>) -> Rule {
    let failed =
        |why: String| Rule { source: rule.clone(), program: Err(why), message: None, reads_old: false, field: None };
    let Some(shape) = shape else { return failed("failed to convert to declType for CEL validation rules".to_owned()) };
    let environment = environment(rule, shape);
    let program = match Program::compile(&rule.rule, &environment) {
        Ok(program) if matches!(program.result(), Type::Bool) => program,
        Ok(_) => return failed("cel expression must evaluate to a bool".to_owned()),
        Err(error) => return failed(format!("compilation failed: {error}")),
    };
    let message = Some(&rule.message_expression).filter(|text| !text.is_empty());
    let message = message.and_then(|text| Program::compile(text, &environment).ok());
    Rule {
        source: rule.clone(),
        reads_old: program.reads("oldSelf"),
        program: Ok(program),
        message: message.filter(|program| matches!(program.result(), Type::String)),
        field: Some(&rule.field_path)
            .filter(|path| !path.is_empty())
            .and_then(|path| field_path::read(path, schema).ok()),
    }
}
