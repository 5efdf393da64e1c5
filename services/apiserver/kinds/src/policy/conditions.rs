//! Match conditions of webhooks and policies: expressions that must all be true.

use expressions::{CONDITIONS_COST_MAX, Type, Value as CelValue};
use proto::k8s::admissionregistration::v1::MatchCondition;

use super::evaluation::{Composition, Evaluation, Expression, Failure, Inputs, InvalidExpression, Scope, environment};

/// The conditions of one webhook or policy, compiled.
#[derive(Debug, Default)]
pub struct Conditions(Vec<Expression>);

static NO_VARIABLES: Composition = Composition::NONE;

impl Conditions {
    /// The conditions of a webhook.
    pub fn of_webhook(conditions: &[MatchCondition]) -> Self {
        Self::compile(conditions, &environment(Scope { has_authorizer: true, ..Scope::default() }))
    }

    pub fn compile(conditions: &[MatchCondition], environment: &expressions::Environment) -> Self {
        let compiled =
            |condition: &MatchCondition| Expression::compile(&condition.expression, environment, &[Type::Bool]);
        Self(conditions.iter().map(compiled).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// What is wrong with the conditions in a field.
    pub(crate) fn mistakes(&self, field: &str) -> Vec<InvalidExpression> {
        let conditions = self.0.iter().enumerate();
        conditions.filter_map(|(index, condition)| condition.mistake(format!("{field}[{index}].expression"))).collect()
    }

    /// Whether a webhook is to be called.
    ///
    /// # Errors
    /// If a condition cannot be evaluated, and no other one is false. The failure policy decides then.
    pub fn hold(&self, inputs: Inputs<'_>) -> Result<bool, Failure> {
        self.hold_with(inputs, &NO_VARIABLES)
    }

    pub(crate) fn hold_with(&self, inputs: Inputs<'_>, composition: &Composition) -> Result<bool, Failure> {
        if self.is_empty() {
            return Ok(true);
        }
        let mut evaluation = Evaluation::new(inputs, composition, CONDITIONS_COST_MAX);
        let mut failures = Vec::new();
        for condition in &self.0 {
            match evaluation.run(condition) {
                Ok(CelValue::Bool(true)) => {}
                Ok(_) => return Ok(false),
                Err(failure @ Failure::Budget(_)) => return Err(failure),
                Err(Failure::Expression(why)) => failures.push(why),
            }
        }
        match failures.as_slice() {
            [] => Ok(true),
            [only] => Err(Failure::Expression(only.clone())),
            all => Err(Failure::Expression(format!("[{}]", all.join(", ")))),
        }
    }
}
