//! The expressions of policies and match conditions: their variables, and their evaluation for one request.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

use expressions::{
    Authorization, Authorizer, Environment, Fault, Program, Shape, ShapeKind, Target, Type, Value as CelValue,
    Variables,
};
use proto::k8s::admissionregistration::v1::Variable;
use serde_json::Value;

/// What users see when the budget of a policy is spent.
const OUT_OF_BUDGET: &str =
    "validation failed due to running out of cost budget, no further validation rules will be run";

/// Which variables an expression may read besides those of every request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Scope {
    pub has_params: bool,
    pub has_authorizer: bool,
    /// It may write `Object{}` and `JSONPatch{}`.
    pub writes_objects: bool,
}

/// An expression, compiled or not.
#[derive(Debug)]
pub(crate) struct Expression {
    pub text: String,
    /// What is wrong with it.
    pub program: Result<Program, String>,
}

/// An expression that a policy or webhook cannot have.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct InvalidExpression {
    pub field: String,
    pub text: String,
    pub why: String,
}

impl Expression {
    /// What is wrong with the expression in this field.
    pub fn mistake(&self, field: String) -> Option<InvalidExpression> {
        let why = self.program.as_ref().err()?.clone();
        Some(InvalidExpression { field, text: self.text.clone(), why })
    }

    /// Compiles an expression whose result must be of one of these types.
    pub fn compile(text: &str, environment: &Environment, results: &[Type]) -> Self {
        let program = Program::compile(text, environment).map_err(|error| format!("compilation failed: {error}"));
        let program = program.and_then(|program| {
            let found = program.result().to_string();
            let is_expected = results.is_empty() || results.iter().any(|result| result.to_string() == found);
            if is_expected {
                return Ok(program);
            }
            let names: Vec<String> = results.iter().map(ToString::to_string).collect();
            Err(match names.as_slice() {
                [only] => format!("must evaluate to {only} but got {found}"),
                all => format!("must evaluate to one of [{}] but got {found}", all.join(" ")),
            })
        });
        Self { text: text.to_owned(), program }
    }
}

/// The variables that a policy declares, in their order: each may read those before it.
#[derive(Debug, Default)]
pub(crate) struct Composition {
    variables: BTreeMap<String, Expression>,
}

impl Composition {
    pub const NONE: Self = Self { variables: BTreeMap::new() };

    /// The declared variables that are no expressions.
    pub fn mistakes(&self, variables: &[Variable]) -> Vec<InvalidExpression> {
        let mistake = |(index, variable): (usize, &Variable)| {
            let compiled = self.variables.get(&format!("variables.{}", variable.name))?;
            compiled.mistake(format!("spec.variables[{index}].expression"))
        };
        variables.iter().enumerate().filter_map(mistake).collect()
    }

    /// Compiles the variables, and declares them.
    pub fn compile(variables: &[Variable], environment: &mut Environment) -> Self {
        let mut compiled = BTreeMap::new();
        for Variable { name, expression } in variables {
            let expression = Expression::compile(expression, environment, &[]);
            let found = expression.program.as_ref().map_or(Type::Dyn, |program| program.result().clone());
            let name = format!("variables.{name}");
            environment.declare(&name, found);
            compiled.insert(name, expression);
        }
        Self { variables: compiled }
    }
}

/// The variables of every request.
pub(crate) fn environment(scope: Scope) -> Environment {
    static REQUEST: LazyLock<Type> = LazyLock::new(|| Type::of_shape(&REQUEST_SHAPE));
    static NAMESPACE: LazyLock<Type> = LazyLock::new(|| Type::of_shape(&NAMESPACE_SHAPE));
    let mut environment = Environment::new()
        .with("object", Type::Dyn)
        .with("oldObject", Type::Dyn)
        .with("request", REQUEST.clone())
        .with("namespaceObject", NAMESPACE.clone());
    if scope.has_params {
        environment.declare("params", Type::Dyn);
    }
    if scope.has_authorizer {
        environment.declare("authorizer", Authorization::type_of_authorizer());
        environment.declare("authorizer.requestResource", Authorization::type_of_resource());
    }
    if scope.writes_objects { environment.writing_objects() } else { environment }
}

fn text() -> Arc<Shape> {
    Shape::of(ShapeKind::String)
}

fn request_shape() -> Arc<Shape> {
    let kind =
        || Shape::object("kubernetes.GroupVersionKind", [("group", text()), ("version", text()), ("kind", text())]);
    let resource = || {
        let fields = [("group", text()), ("version", text()), ("resource", text())];
        Shape::object("kubernetes.GroupVersionResource", fields)
    };
    let user = [
        ("username", text()),
        ("uid", text()),
        ("groups", Shape::list(text())),
        ("extra", Shape::map(Shape::list(text()))),
    ];
    let fields = [
        ("kind", kind()),
        ("resource", resource()),
        ("subResource", text()),
        ("requestKind", kind()),
        ("requestResource", resource()),
        ("requestSubResource", text()),
        ("name", text()),
        ("namespace", text()),
        ("operation", text()),
        ("userInfo", Shape::object("kubernetes.UserInfo", user)),
        ("dryRun", Shape::of(ShapeKind::Bool)),
        ("options", Shape::any()),
    ];
    Shape::object("kubernetes.AdmissionRequest", fields)
}

static NAMESPACE_SHAPE: LazyLock<Arc<Shape>> = LazyLock::new(|| {
    let time = || Shape::of(ShapeKind::Timestamp);
    let int = || Shape::of(ShapeKind::Int);
    let texts = || Shape::map(text());
    let metadata = [
        ("name", text()),
        ("generateName", text()),
        ("namespace", text()),
        ("labels", texts()),
        ("annotations", texts()),
        ("UID", text()),
        ("creationTimestamp", time()),
        ("deletionGracePeriodSeconds", int()),
        ("deletionTimestamp", time()),
        ("generation", int()),
        ("resourceVersion", text()),
        ("finalizers", Shape::list(text())),
    ];
    let condition =
        [("status", text()), ("type", text()), ("lastTransitionTime", time()), ("message", text()), ("reason", text())];
    let conditions = Shape::list(Shape::object("kubernetes.NamespaceCondition", condition));
    let spec = Shape::object("kubernetes.NamespaceSpec", [("finalizers", Shape::list(text()))]);
    let status = Shape::object("kubernetes.NamespaceStatus", [("conditions", conditions), ("phase", text())]);
    let metadata = Shape::object("kubernetes.NamespaceMetadata", metadata);
    Shape::object("kubernetes.Namespace", [("metadata", metadata), ("spec", spec), ("status", status)])
});

static REQUEST_SHAPE: LazyLock<Arc<Shape>> = LazyLock::new(request_shape);

/// What the expressions of a request read.
#[derive(Clone, Copy)]
pub struct Inputs<'a> {
    pub object: Option<&'a Value>,
    pub old_object: Option<&'a Value>,
    pub request: &'a Value,
    pub params: Option<&'a Value>,
    pub namespace: Option<&'a Value>,
    pub authorizer: &'a dyn Authorizer,
    /// The resource of the request, for `authorizer.requestResource`.
    pub target: &'a Target,
}

/// One policy's evaluation of one request, with its budget. Its variables are worked out when they are read, once.
pub(crate) struct Evaluation<'a> {
    inputs: Inputs<'a>,
    composition: &'a Composition,
    values: RefCell<BTreeMap<&'a str, Result<CelValue<'a>, Fault>>>,
    /// What variables have cost since the last expression.
    cost: Cell<u64>,
    cost_left: u64,
}

/// No expression has a result.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum Failure {
    /// This one alone.
    #[error("{0}")]
    Expression(String),
    /// The budget is spent: neither has a later one.
    #[error("{0}")]
    Budget(String),
}

impl<'a> Variables<'a> for Evaluation<'a> {
    fn get(&self, name: &str) -> Result<CelValue<'a>, Fault> {
        let any = |value: Option<&'a Value>| value.map_or(CelValue::Null, CelValue::of_any);
        Ok(match name {
            "object" => any(self.inputs.object),
            "oldObject" => any(self.inputs.old_object),
            "params" => any(self.inputs.params),
            "request" => CelValue::of_json(self.inputs.request, &REQUEST_SHAPE),
            "namespaceObject" => {
                self.inputs.namespace.map_or(CelValue::Null, |value| CelValue::of_json(value, &NAMESPACE_SHAPE))
            }
            "authorizer" => CelValue::Authorization(Authorization::new(self.inputs.authorizer)),
            "authorizer.requestResource" => {
                let target = self.inputs.target.clone();
                CelValue::Authorization(Authorization::of_resource(self.inputs.authorizer, target))
            }
            name => return self.variable(name),
        })
    }
}

impl<'a> Evaluation<'a> {
    pub fn new(inputs: Inputs<'a>, composition: &'a Composition, cost_max: u64) -> Self {
        Self { inputs, composition, values: RefCell::default(), cost: Cell::new(0), cost_left: cost_max }
    }

    fn variable(&self, name: &str) -> Result<CelValue<'a>, Fault> {
        if let Some(known) = self.values.borrow().get(name) {
            return known.clone();
        }
        let Some((name, expression)) = self.composition.variables.get_key_value(name) else {
            return Err(format!("no such attribute(s): {name}").into());
        };
        let short = name.trim_start_matches("variables.");
        let value = match &expression.program {
            Err(why) => Err(format!("composited variable {short:?} fails to compile: {why}").into()),
            Ok(program) => {
                let outcome = program.evaluate(self);
                self.cost.set(self.cost.get().saturating_add(outcome.cost));
                outcome.result.map_err(|fault| match fault {
                    Fault::CostExceeded => fault,
                    fault => format!("composited variable {short:?} fails to evaluate: {fault}").into(),
                })
            }
        };
        self.values.borrow_mut().insert(name, value.clone());
        value
    }

    /// Evaluates an expression.
    ///
    /// # Errors
    /// Why it has no result.
    pub fn run(&mut self, expression: &'a Expression) -> Result<CelValue<'a>, Failure> {
        let program = expression.program.as_ref();
        let program = program.map_err(|why| Failure::Expression(format!("compilation error: {why}")))?;
        let outcome = program.evaluate(&*self);
        let cost = outcome.cost.saturating_add(self.cost.take());
        self.cost_left = self.cost_left.checked_sub(cost).ok_or_else(|| Failure::Budget(OUT_OF_BUDGET.to_owned()))?;
        outcome.result.map_err(|fault| {
            Failure::Expression(format!("expression '{}' resulted in error: {fault}", expression.text))
        })
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use expressions::{Decision, Question, REQUEST_COST_MAX};
    use serde_json::json;

    use super::*;

    /// Allows everybody to read.
    pub(crate) struct Reading;

    impl Authorizer for Reading {
        fn authorize(&self, question: &Question<'_>) -> Decision {
            let account = question.service_account.map_or("the user", |(_, name)| name);
            let reason = format!("{account} wants to {} {}", question.verb, question.target.resource);
            Decision { is_allowed: question.verb == "get", reason, error: None }
        }
    }

    fn check(variables: &[(&str, &str)], texts: &[&str], expected: Expect) {
        let scope = Scope { has_params: true, has_authorizer: true, writes_objects: false };
        let mut environment = environment(scope);
        let variable = |(name, text): &(&str, &str)| Variable { name: (*name).into(), expression: (*text).into() };
        let composition = Composition::compile(&variables.iter().map(variable).collect::<Vec<_>>(), &mut environment);
        let object = json!({"metadata": {"name": "web", "namespace": "default"}, "spec": {"replicas": 3}});
        let request =
            json!({"operation": "CREATE", "userInfo": {"username": "ann", "groups": ["dev"]}, "dryRun": false});
        let namespace = json!({"metadata": {"name": "default", "labels": {"team": "a"}}});
        let target = Target { resource: "deployments".into(), group: "apps".into(), ..Target::default() };
        let inputs = Inputs {
            object: Some(&object),
            old_object: None,
            request: &request,
            params: Some(&namespace),
            namespace: Some(&namespace),
            authorizer: &Reading,
            target: &target,
        };
        let expressions: Vec<_> = texts.iter().map(|text| Expression::compile(text, &environment, &[])).collect();
        let mut evaluation = Evaluation::new(inputs, &composition, REQUEST_COST_MAX);
        let mut shown = String::new();
        for expression in &expressions {
            let result = match evaluation.run(expression) {
                Ok(value) => value.to_json().unwrap_or_default().to_string(),
                Err(failure) => format!("! {failure}"),
            };
            shown += &format!("{} -> {result}\n", expression.text);
        }
        expected.assert_eq(&shown);
    }

    #[test]
    fn expressions_read_the_request_and_the_variables_before_them() {
        check(
            &[("replicas", "object.spec.replicas"), ("double", "variables.replicas * 2"), ("broken", "object.missing")],
            &[
                "variables.double == 6 && oldObject == null",
                "variables.broken",
                "request.userInfo.username + '/' + request.operation",
                "namespaceObject.metadata.labels.team == params.metadata.labels['team']",
                "object.metadata.namespace",
                "request.missing",
                "variables.missing",
                "has(request.namespace)",
            ],
            expect![[r#"
                variables.double == 6 && oldObject == null -> true
                variables.broken -> ! expression 'variables.broken' resulted in error: composited variable "broken" fails to evaluate: no such key: missing
                request.userInfo.username + '/' + request.operation -> "ann/CREATE"
                namespaceObject.metadata.labels.team == params.metadata.labels['team'] -> true
                object.metadata.namespace -> "default"
                request.missing -> ! compilation error: compilation failed: ERROR: <input>:1:8: undefined field 'missing'
                 | request.missing
                 | .......^
                variables.missing -> ! compilation error: compilation failed: ERROR: <input>:1:10: undefined field 'missing'
                 | variables.missing
                 | .........^
                has(request.namespace) -> false
            "#]],
        );
    }

    #[test]
    fn expressions_ask_what_users_may_do() {
        check(
            &[],
            &[
                "authorizer.requestResource.check('get').allowed()",
                "authorizer.group('').resource('pods').namespace('a').name('b').check('delete').reason()",
                "authorizer.serviceAccount('default', 'bot').path('/metrics').check('get').reason()",
                "authorizer.path('')",
            ],
            expect![[r#"
                authorizer.requestResource.check('get').allowed() -> true
                authorizer.group('').resource('pods').namespace('a').name('b').check('delete').reason() -> "the user wants to delete pods"
                authorizer.serviceAccount('default', 'bot').path('/metrics').check('get').reason() -> "bot wants to get "
                authorizer.path('') -> ! expression 'authorizer.path('')' resulted in error: path must not be empty
            "#]],
        );
    }
}
