//! Compiled expressions.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    check::{check, check_as_written},
    environment::Environment,
    estimate::estimate,
    evaluate::{Evaluation, Variables},
    meter::{Fault, Meter},
    plan::Step,
    shape::Shape,
    syntax::{Issue, parse},
    types::Type,
    value::Value,
};

/// Mistakes that are shown of one expression. Each repeats its line.
const ISSUES_MAX: usize = 20;

/// An expression that is ready to run. Compiled once, it serves all requests.
#[derive(Debug)]
pub struct Program {
    step: Step,
    result: Type,
    variables: BTreeSet<String>,
}

/// What is wrong with an expression: each mistake with its line, and a mark below the place.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CompileError(pub(crate) String);

/// What came of an evaluation, and what it cost.
#[derive(Debug)]
pub struct Outcome<'a> {
    pub result: Result<Value<'a>, Fault>,
    pub cost: u64,
}

impl Program {
    /// Compiles an expression.
    ///
    /// # Errors
    /// If it is no expression, reads something that is not there, or puts a value where its type does not fit.
    pub fn compile(text: &str, environment: &Environment) -> Result<Self, CompileError> {
        let show = |issues: Vec<Issue>| {
            let shown: Vec<String> = issues.iter().take(ISSUES_MAX).map(|issue| issue.show(text)).collect();
            CompileError(shown.join("\n"))
        };
        let expr = parse(text).map_err(|issue| show(vec![issue]))?;
        let checked = check(&expr, environment).map_err(show)?;
        let result = checked.parameters.settle(&checked.step.found);
        Ok(Self { step: checked.step, result, variables: checked.variables })
    }

    /// The most that a valid expression can cost, if its variables have this shape.
    pub(crate) fn estimate(text: &str, environment: &Environment, shape: &Arc<Shape>) -> u64 {
        let checked = parse(text).ok().and_then(|expr| check_as_written(&expr, environment).ok());
        checked.map_or(0, |checked| estimate(&checked.step, &checked.parameters, shape))
    }

    /// The type of its results.
    pub fn result(&self) -> &Type {
        &self.result
    }

    /// Whether it reads a variable.
    pub fn reads(&self, variable: &str) -> bool {
        self.variables.contains(variable)
    }

    /// Runs the expression, within the limits of one evaluation.
    pub fn evaluate<'a>(&'a self, variables: &dyn Variables<'a>) -> Outcome<'a> {
        let mut evaluation = Evaluation { variables, locals: Vec::new(), meter: Meter::default() };
        let result = evaluation.run(&self.step);
        Outcome { result, cost: evaluation.meter.cost() }
    }
}
