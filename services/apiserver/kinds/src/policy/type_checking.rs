//! What the expressions of a policy get wrong about the objects that it names, for its status.
//!
//! That changes nothing for requests: an expression may be right for some of its objects.

use std::{collections::BTreeMap, sync::Arc};

use apiserver_request::CUSTOM_ARM;
use expressions::{Field, ObjectShape, Shape, ShapeKind, Type, escape, rules::shape_of_objects};
use proto::{
    codec::{Cardinality, FieldType, MessageId, ResourceInfo, Scalar, schema},
    k8s::admissionregistration::v1::{ExpressionWarning, Rule, TypeChecking, ValidatingAdmissionPolicySpec},
    schema::Form,
};

use super::evaluation::{Composition, Expression, Scope, environment};
use crate::custom::CustomResources;

/// Kinds that a policy is checked with.
const KINDS_MAX: usize = 10;

/// Checks the validations of a policy with all kinds that its rules name. Follows `TypeChecker`.
pub(crate) fn check(spec: &ValidatingAdmissionPolicySpec, custom: &CustomResources) -> TypeChecking {
    let rules = spec.match_constraints.iter().flat_map(|constraints| &constraints.resource_rules);
    let rules = rules.filter_map(|rule| rule.rule_with_operations.as_ref()?.rule.as_ref());
    let named: BTreeMap<_, _> = rules.flat_map(|rule| kinds(rule, custom)).map(|info| (key(info), info)).collect();
    let mut shapes = Shapes::default();
    let params = spec.param_kind.as_ref().and_then(|kind| match schema().kind(&kind.api_version, &kind.kind) {
        Some(message) => Some(shapes.of(message)),
        None => shapes.of_resource(custom.by_kind(&kind.api_version, &kind.kind)?, custom),
    });
    let params = params.map_or(Type::Dyn, |shape| Type::of_shape(&shape));
    let mut warnings: BTreeMap<(usize, &str), Vec<String>> = BTreeMap::new();
    for info in named.into_values().take(KINDS_MAX) {
        let Some(shape) = shapes.of_resource(info, custom) else { continue };
        let object = Type::of_shape(&shape);
        let scope = Scope { has_params: spec.param_kind.is_some(), has_authorizer: true, writes_objects: false };
        let mut own = environment(scope).with("object", object.clone()).with("oldObject", object);
        if spec.param_kind.is_some() {
            own.declare("params", params.clone());
        }
        Composition::compile(&spec.variables, &mut own);
        for (index, validation) in spec.validations.iter().enumerate() {
            let texts = [("expression", &validation.expression), ("messageExpression", &validation.message_expression)];
            for (name, text) in texts.into_iter().filter(|(_, text)| !text.is_empty()) {
                if let Err(why) = Expression::compile(text, &own, &[]).program {
                    let (group, version) = (&info.resource.group, &info.resource.version);
                    let why = format!("{group}/{version}, Kind={}: {why}\n", info.resource.kind);
                    warnings.entry((index, name)).or_default().push(why);
                }
            }
        }
    }
    let warning = |((index, name), why): ((usize, &str), Vec<String>)| ExpressionWarning {
        field_ref: format!("spec.validations[{index}].{name}"),
        warning: why.join("\n"),
    };
    TypeChecking { expression_warnings: warnings.into_iter().map(warning).collect() }
}

fn key(info: &ResourceInfo) -> [&str; 3] {
    let resource = &info.resource;
    [&resource.group, &resource.version, &resource.kind]
}

/// The kinds that a rule names one by one.
fn kinds(rule: &Rule, custom: &CustomResources) -> Vec<&'static ResourceInfo> {
    let has_any = |names: &[String]| names.iter().any(|name| name.contains('*'));
    let is_open = has_any(&rule.api_groups) || has_any(&rule.api_versions);
    let is_named = move |info: &&ResourceInfo| {
        let resource = &info.resource;
        !is_open
            && rule.api_groups.contains(&resource.group)
            && rule.api_versions.contains(&resource.version)
            && rule.resources.contains(&resource.plural)
    };
    let served = custom.all().flat_map(|definition| definition.served()).map(|registered| registered.info);
    schema().resources().iter().chain(served).filter(is_named).collect()
}

/// The shapes of messages, each made once: equal messages are of the same type.
#[derive(Default)]
struct Shapes {
    known: BTreeMap<&'static str, Arc<Shape>>,
    /// Those around the current one, which have no end if they stand in themselves.
    open: Vec<MessageId>,
}

impl Shapes {
    /// `None` for a custom resource whose schema has no type.
    fn of_resource(&mut self, info: &ResourceInfo, custom: &CustomResources) -> Option<Arc<Shape>> {
        if info.arm != CUSTOM_ARM {
            return Some(self.of(info.message));
        }
        let named = &info.resource;
        let registered = custom.find(&named.group, &named.plural)?.version(&named.version)?;
        let declared = shape_of_objects(registered.strategy.structural()?)?;
        let ShapeKind::Object(declared) = &declared.kind else { return None };
        // Unlike the rules of the schema, policies see all of the metadata.
        let metadata = self.of(schema().object_meta());
        let field = |(identifier, field): (&String, &Field)| {
            let shape = if field.name == "metadata" { &metadata } else { &field.shape };
            (identifier.clone(), Field { name: field.name.clone(), shape: shape.clone() })
        };
        let fields = declared.fields.iter().map(field).collect();
        Some(Shape::of(ShapeKind::Object(Arc::new(ObjectShape { name: named.kind.clone(), fields, is_open: false }))))
    }

    fn of(&mut self, message: MessageId) -> Arc<Shape> {
        let definition = &schema()[message];
        if let Some(known) = self.known.get(definition.full_name) {
            return known.clone();
        }
        // Times, quantities and their like are text or numbers.
        if definition.form != Form::Plain || self.open.contains(&message) {
            return Shape::any();
        }
        self.open.push(message);
        let type_meta = ["apiVersion", "kind"].into_iter().filter(|_| definition.is_object);
        let type_meta = type_meta.map(|name| (name, Shape::of(ShapeKind::String)));
        let fields: Vec<_> = schema().json_fields(message);
        let fields = fields.into_iter().map(|field| {
            let value = match field.field_type {
                FieldType::Message(inner) => self.of(inner),
                FieldType::Scalar(Scalar::String) => Shape::of(ShapeKind::String),
                FieldType::Scalar(Scalar::Bytes) => Shape::any(),
                FieldType::Scalar(Scalar::Bool) => Shape::of(ShapeKind::Bool),
                FieldType::Scalar(Scalar::Int32 | Scalar::Int64) => Shape::of(ShapeKind::Int),
                FieldType::Scalar(Scalar::Double) => Shape::of(ShapeKind::Double),
            };
            let shape = match field.cardinality {
                Cardinality::Single | Cardinality::Optional => value,
                Cardinality::List => Shape::list(value),
                Cardinality::Map => Shape::map(value),
            };
            (field.json_name, shape)
        });
        let field = |(name, shape): (&str, _)| Some((escape(name)?, Field { name: name.to_owned(), shape }));
        let fields = type_meta.chain(fields).filter_map(field).collect();
        let object = ObjectShape { name: definition.name.to_owned(), fields, is_open: false };
        let shape = Shape::of(ShapeKind::Object(Arc::new(object)));
        self.open.pop();
        self.known.insert(definition.full_name, shape.clone());
        shape
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::admissionregistration::v1::{
        MatchResources, NamedRuleWithOperations, RuleWithOperations, Validation, Variable,
    };

    use super::*;

    #[test]
    fn expressions_are_checked_with_the_kinds_that_rules_name() {
        let rule = Rule {
            api_groups: vec!["apps".into(), String::new()],
            api_versions: vec!["v1".into()],
            resources: vec!["deployments".into(), "pods".into(), "pods/status".into()],
            scope: None,
        };
        let rule = RuleWithOperations { rule: Some(rule), ..Default::default() };
        let rule = NamedRuleWithOperations { rule_with_operations: Some(rule), ..Default::default() };
        let constraints = MatchResources { resource_rules: vec![rule], ..Default::default() };
        let validation = |expression: &str, message: &str| Validation {
            expression: expression.into(),
            message_expression: message.into(),
            ..Default::default()
        };
        let spec = ValidatingAdmissionPolicySpec {
            match_constraints: Some(constraints),
            variables: vec![Variable { name: "labels".into(), expression: "object.metadata.labels".into() }],
            validations: vec![
                validation("'x' in variables.labels && object.kind != ''", ""),
                validation("object.spec.replicas > '1'", "'got ' + object.spec.replicas"),
                validation("object.spec.containers.all(c, c.resources.limits['cpu'] == '1' && c.image == 1)", ""),
            ],
            ..Default::default()
        };
        let lines: String = check(&spec, &CustomResources::default())
            .expression_warnings
            .iter()
            .map(|warning| format!("{}\n{}", warning.field_ref, warning.warning))
            .collect();
        expect![[r#"
            spec.validations[1].expression
            /v1, Kind=Pod: compilation failed: ERROR: <input>:1:12: undefined field 'replicas'
             | object.spec.replicas > '1'
             | ...........^

            apps/v1, Kind=Deployment: compilation failed: ERROR: <input>:1:22: found no matching overload for '_>_' applied to '(int, string)'
             | object.spec.replicas > '1'
             | .....................^
            spec.validations[1].messageExpression
            /v1, Kind=Pod: compilation failed: ERROR: <input>:1:21: undefined field 'replicas'
             | 'got ' + object.spec.replicas
             | ....................^

            apps/v1, Kind=Deployment: compilation failed: ERROR: <input>:1:8: found no matching overload for '_+_' applied to '(string, int)'
             | 'got ' + object.spec.replicas
             | .......^
            spec.validations[2].expression
            /v1, Kind=Pod: compilation failed: ERROR: <input>:1:75: found no matching overload for '_==_' applied to '(string, int)'
             | object.spec.containers.all(c, c.resources.limits['cpu'] == '1' && c.image == 1)
             | ..........................................................................^

            apps/v1, Kind=Deployment: compilation failed: ERROR: <input>:1:12: undefined field 'containers'
             | object.spec.containers.all(c, c.resources.limits['cpu'] == '1' && c.image == 1)
             | ...........^
        "#]].assert_eq(&lines);
    }
}
