//! Calls: which function is meant, and what it returns.

use std::collections::BTreeSet;

use super::{Checker, step, undeclared};
use crate::{
    functions::{self, Function, pattern_problem},
    meter::Meter,
    plan::{Step, Task},
    syntax::{Expr, Issue, qualified_name},
    types::Type,
    value::{Key, Value},
};

/// Conversions, whose constant results are worked out once.
const CONVERSIONS: &[&str] = &["bool", "bytes", "double", "duration", "int", "string", "timestamp", "uint"];

impl Checker<'_> {
    pub(super) fn call(&mut self, at: usize, name: &str, target: Option<&Expr>, arguments: &[Expr]) -> Step {
        if let (Some(target), "or" | "orValue", [other]) = (target, name, arguments) {
            return self.otherwise(at, name, target, other);
        }
        // `ip.isCanonical(x)` is a function with a dot, if `ip` is no variable of a macro.
        let qualified = target.and_then(qualified_name).filter(|prefix| !self.is_local(prefix));
        let qualified = qualified.map(|prefix| format!("{prefix}.{name}"));
        if let Some((name, functions)) = qualified.and_then(|name| Some((name.clone(), functions::named(&name)?))) {
            let arguments = arguments.iter().map(|argument| self.check(argument)).collect();
            return self.resolve(at, &name, functions, arguments, false);
        }
        if name == "format" {
            self.formats += 1;
        }
        let steps: Vec<Step> = target.into_iter().chain(arguments).map(|argument| self.check(argument)).collect();
        if name == "format" {
            self.formats -= 1;
        }
        let Some(functions) = functions::named(name) else { return self.fail(undeclared(at, name)) };
        if let (Some(literal), Some(first)) = (steps.last().and_then(Step::constant), arguments.first())
            && let Some(text) = invalid_literal(name, literal)
        {
            return self.fail(Issue::new(first.at, text));
        }
        self.resolve(at, name, functions, steps, target.is_some())
    }

    fn resolve(
        &mut self,
        at: usize,
        name: &str,
        functions: &'static [Function],
        arguments: Vec<Step>,
        is_member: bool,
    ) -> Step {
        let types: Vec<Type> = arguments.iter().map(|argument| argument.found.clone()).collect();
        let mut result: Option<Type> = None;
        let mut fitting: Vec<&'static Function> = Vec::new();
        for function in functions {
            for overload in function.overloads.iter().filter(|overload| overload.is_member == is_member) {
                let offset = self.parameters.add(overload.parameters);
                let wanted: Vec<Type> = overload.arguments.iter().map(|wanted| wanted.shifted(offset)).collect();
                if !self.parameters.fit_all(&wanted, &types) {
                    continue;
                }
                let found = self.parameters.resolve(&overload.result.shifted(offset));
                result = Some(match result {
                    Some(known) if !known.is_same(&found) => Type::Dyn,
                    _ => found,
                });
                if !fitting.iter().any(|known| std::ptr::eq(*known, function)) {
                    fitting.push(function);
                }
            }
        }
        let Some(result) = result else { return self.no_overload(at, name, &types, is_member) };
        if !self.folds_constants {
            return step(Task::Call { functions: fitting, arguments }, result);
        }
        if let Some(constant) = constant_call(name, &fitting, &arguments) {
            return step(Task::Constant(constant), result);
        }
        let keys = among(name, &arguments);
        let mut arguments = arguments;
        match keys {
            Some(keys) => step(Task::Among { value: Box::new(arguments.swap_remove(0)), keys }, Type::Bool),
            None => step(Task::Call { functions: fitting, arguments }, result),
        }
    }

    fn otherwise(&mut self, at: usize, name: &str, target: &Expr, other: &Expr) -> Step {
        let (optional, other) = (self.check(target), self.check(other));
        let value = Type::Parameter(self.parameters.add(1));
        let is_value = name == "orValue";
        let result = if is_value { value.clone() } else { Type::optional(value.clone()) };
        let types = [optional.found.clone(), other.found.clone()];
        if !self.parameters.fit_all(&[Type::optional(value), result.clone()], &types) {
            return self.no_overload(at, name, &types, true);
        }
        let found = self.parameters.resolve(&result);
        step(Task::Otherwise { optional: Box::new(optional), other: Box::new(other), is_value }, found)
    }
}

/// What is wrong with a text that a function cannot read, whatever the object.
fn invalid_literal(name: &str, literal: &Value<'static>) -> Option<String> {
    let Value::String(text) = literal else { return None };
    let is_invalid = match name {
        "duration" => proto::duration::parse(text).is_err(),
        "timestamp" => crate::time::parse_timestamp(text).is_none(),
        "matches" | "find" | "findAll" => pattern_problem(text).is_some(),
        _ => false,
    };
    is_invalid.then(|| format!("invalid {name} argument"))
}

fn constant_call(name: &str, functions: &[&'static Function], arguments: &[Step]) -> Option<Value<'static>> {
    let (true, [argument]) = (CONVERSIONS.contains(&name), arguments) else { return None };
    let constant = argument.constant()?.clone();
    let mut results =
        functions.iter().map(|function| (function.run)(std::slice::from_ref(&constant), &Meter::default()));
    results.find_map(Result::ok)
}

/// The elements of a constant list in which `in` looks for a value.
fn among(name: &str, arguments: &[Step]) -> Option<BTreeSet<Key<'static>>> {
    let ("@in", [_, list]) = (name, arguments) else { return None };
    let Value::List(list) = list.constant()? else { return None };
    list.iter().map(|item| item.key()).collect()
}
