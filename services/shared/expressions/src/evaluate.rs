//! Runs checked expressions. Costs are those of Kubernetes, where macros are loops over an accumulator.

mod folds;

use std::collections::BTreeMap;

use crate::{
    cost,
    functions::Function,
    meter::{Fault, Meter},
    plan::{ElementStep, EntryStep, FieldStep, Step, Task},
    syntax::Mode,
    value::{Key, Text, Value},
};

type Result<'a> = std::result::Result<Value<'a>, Fault>;

/// The values of the variables that the environment declares.
pub trait Variables<'a> {
    /// # Errors
    /// If the variable has no value.
    fn get(&self, name: &str) -> Result<'a>;
}

impl<'a, F: Fn(&str) -> Option<Value<'a>>> Variables<'a> for F {
    fn get(&self, name: &str) -> Result<'a> {
        self(name).ok_or_else(|| format!("no such attribute(s): {name}").into())
    }
}

pub(crate) struct Evaluation<'a, 'v> {
    pub variables: &'v dyn Variables<'a>,
    /// The variables of the macros around.
    pub locals: Vec<Value<'a>>,
    pub meter: Meter,
}

impl<'a> Evaluation<'a, '_> {
    pub fn run(&mut self, step: &'a Step) -> Result<'a> {
        match &step.task {
            Task::Constant(value) => Ok(value.clone()),
            Task::Variable(_) | Task::Local(_) | Task::Select { .. } | Task::Index { .. } | Task::Conditional(_) => {
                self.attribute(step, 1)
            }
            Task::Call { functions, arguments } => self.call(functions, arguments),
            Task::Among { value, keys } => {
                let value = self.run(value)?;
                Ok(Value::Bool(value.key().is_some_and(|key| keys.contains(&key))))
            }
            Task::And(terms) => self.decide(terms, false),
            Task::Or(terms) => self.decide(terms, true),
            Task::Otherwise { optional, other, is_value } => self.otherwise(optional, other, *is_value),
            Task::List(elements) => self.list(elements),
            Task::Map(entries) => self.map(entries),
            Task::Object(fields) => self.object(fields),
            Task::Fold(fold) => self.fold(fold),
        }
    }

    /// A variable and what is selected of it. Reading the variable costs `base`: nothing for an index, or after `?`.
    fn attribute(&mut self, step: &'a Step, base: u64) -> Result<'a> {
        match &step.task {
            Task::Variable(name) => {
                self.meter.charge(base + name.matches('.').count() as u64)?;
                self.variables.get(name)
            }
            Task::Local(index) => {
                self.meter.charge(base)?;
                Ok(self.locals[*index].clone())
            }
            Task::Select { operand, field, mode } => {
                let operand = self.attribute(operand, base)?;
                if *mode != Mode::Presence {
                    self.meter.charge(1)?;
                }
                select(operand, field, *mode)
            }
            Task::Index { operand, index, is_optional } => {
                let operand = self.attribute(operand, base)?;
                let index = self.attribute(index, 0)?;
                self.meter.charge(1)?;
                at(operand, &index, *is_optional)
            }
            Task::Conditional(parts) => match self.run(&parts[0])? {
                Value::Bool(true) => self.attribute(&parts[1], 0),
                Value::Bool(false) => self.attribute(&parts[2], 0),
                _ => Err(Fault::NoOverload),
            },
            Task::Constant(value) => Ok(value.clone()),
            _ => {
                let value = self.run(step)?;
                self.meter.charge(base)?;
                Ok(value)
            }
        }
    }

    fn call(&mut self, functions: &[&'static Function], arguments: &'a [Step]) -> Result<'a> {
        let arguments = self.arguments(arguments)?;
        for function in functions {
            if let (cost::Cost::Visits, Some(visited)) = (function.cost, arguments.first()) {
                cost::count_visits(visited, &self.meter)?;
            }
            let cost = function.cost.of(&arguments, None);
            self.meter.charge(cost.unwrap_or_default())?;
            match (function.run)(&arguments, &self.meter) {
                // Another function with this name may fit.
                Err(Fault::NoOverload) => self.meter.refund(cost.unwrap_or_default()),
                Ok(result) => {
                    if cost.is_none() {
                        self.meter.charge(function.cost.of(&arguments, Some(&result)).unwrap_or_default())?;
                    }
                    return Ok(result);
                }
                fault => return fault,
            }
        }
        Err(Fault::NoOverload)
    }

    /// The values of a call's arguments. A fault in one of two costs as much as the call, which may count in a macro around.
    fn arguments(&mut self, arguments: &'a [Step]) -> std::result::Result<Vec<Value<'a>>, Fault> {
        let mut values = Vec::with_capacity(arguments.len());
        let mut fault = None;
        for argument in arguments {
            match self.run(argument) {
                Ok(value) => values.push(value),
                Err(failed) if failed == Fault::CostExceeded || arguments.len() > 2 => return Err(failed),
                Err(failed) => fault = fault.or(Some(failed)),
            }
        }
        match fault {
            Some(fault) => {
                self.meter.charge(1)?;
                Err(fault)
            }
            None => Ok(values),
        }
    }

    /// `&&`, which is decided by a false term, or `||`, which is decided by a true one. That also settles terms that fail.
    fn decide(&mut self, terms: &'a [Step], deciding: bool) -> Result<'a> {
        let mut fault = None;
        for term in terms {
            match self.run(term) {
                Ok(Value::Bool(value)) if value == deciding => return Ok(Value::Bool(deciding)),
                Ok(Value::Bool(_)) => {}
                Ok(_) => fault = fault.or(Some(Fault::NoOverload)),
                Err(Fault::CostExceeded) => return Err(Fault::CostExceeded),
                Err(failed) => fault = fault.or(Some(failed)),
            }
        }
        fault.map_or(Ok(Value::Bool(!deciding)), Err)
    }

    fn otherwise(&mut self, optional: &'a Step, other: &'a Step, is_value: bool) -> Result<'a> {
        match self.run(optional)? {
            Value::Optional(Some(value)) if is_value => Ok((*value).clone()),
            value @ Value::Optional(Some(_)) => Ok(value),
            Value::Optional(None) => self.run(other),
            _ => Err(Fault::NoOverload),
        }
    }

    fn list(&mut self, elements: &'a [ElementStep]) -> Result<'a> {
        let mut values = Vec::with_capacity(elements.len());
        for ElementStep { value, is_optional } in elements {
            let value = self.run(value)?;
            values.extend(if *is_optional { unwrapped(&value)? } else { Some(value) });
        }
        self.meter.charge(cost::LIST)?;
        Ok(Value::list(values))
    }

    fn map(&mut self, entries: &'a [EntryStep]) -> Result<'a> {
        let mut fields = BTreeMap::new();
        for EntryStep { key, value, is_optional } in entries {
            let key = self.run(key)?;
            let key = key.key().ok_or_else(|| Fault::from(format!("unsupported key type: {}", key.type_name())))?;
            let value = self.run(value)?;
            if let Some(value) = if *is_optional { unwrapped(&value)? } else { Some(value) } {
                fields.insert(key, value);
            }
        }
        self.meter.charge(cost::MAP)?;
        Ok(Value::map(fields))
    }

    fn object(&mut self, fields: &'a [FieldStep]) -> Result<'a> {
        let mut values = BTreeMap::new();
        for FieldStep { name, value, is_optional } in fields {
            let value = self.run(value)?;
            if let Some(value) = if *is_optional { unwrapped(&value)? } else { Some(value) } {
                values.insert(Key::String(Text::Borrowed(name)), value);
            }
        }
        self.meter.charge(cost::OBJECT)?;
        Ok(Value::map(values))
    }
}

/// The value of an element that may be missing.
fn unwrapped<'a>(value: &Value<'a>) -> std::result::Result<Option<Value<'a>>, Fault> {
    match value {
        Value::Optional(value) => Ok(value.as_deref().cloned()),
        _ => Err(Fault::new("cannot initialize optional element from a non-optional value")),
    }
}

fn select<'a>(operand: Value<'a>, field: &'a str, mode: Mode) -> Result<'a> {
    let (operand, is_wrapped) = match operand {
        Value::Optional(None) if mode == Mode::Presence => return Ok(Value::Bool(false)),
        Value::Optional(None) => return Ok(Value::NONE),
        Value::Optional(Some(value)) => ((*value).clone(), true),
        operand => (operand, false),
    };
    let Value::Map(map) = &operand else { return Err(Fault::NoOverload) };
    let found = map.field(field);
    match mode {
        Mode::Presence => Ok(Value::Bool(found.is_some())),
        Mode::Value if !is_wrapped => found.ok_or_else(|| format!("no such key: {field}").into()),
        Mode::Value | Mode::Optional => Ok(found.map_or(Value::NONE, Value::some)),
    }
}

fn at<'a>(operand: Value<'a>, index: &Value<'a>, is_optional: bool) -> Result<'a> {
    let (operand, is_optional) = match operand {
        Value::Optional(None) => return Ok(Value::NONE),
        Value::Optional(Some(value)) => ((*value).clone(), true),
        operand => (operand, is_optional),
    };
    let key = index.key().ok_or(Fault::NoOverload)?;
    let found = match (&operand, &key) {
        (Value::Map(map), key) => map.get(key),
        (Value::List(list), Key::Int(index)) => usize::try_from(*index).ok().and_then(|index| list.get(index)),
        (Value::List(list), Key::Uint(index)) => usize::try_from(*index).ok().and_then(|index| list.get(index)),
        _ => return Err(Fault::NoOverload),
    };
    match (found, &operand) {
        (found, _) if is_optional => Ok(found.map_or(Value::NONE, Value::some)),
        (Some(found), _) => Ok(found),
        (None, Value::List(_)) => Err(format!("index out of bounds: {key}").into()),
        (None, _) => Err(format!("no such key: {key}").into()),
    }
}
