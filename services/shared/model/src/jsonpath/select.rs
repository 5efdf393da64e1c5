//! What the steps of a path select.

use std::cmp::Ordering;

use serde_json::Value;

use super::{Comparison, Error, MissingKeys, Operand, Step};

/// Values that a step may select: `..` finds a value once for each of its ancestors.
const VALUES_MAX: usize = 1_000_000;

pub struct Selector {
    missing: MissingKeys,
    /// Values that may still be visited.
    visits: usize,
}

type Values<'a> = Vec<&'a Value>;

impl Selector {
    pub fn new(missing: MissingKeys, visits: usize) -> Self {
        Self { missing, visits }
    }

    pub fn operand<'a>(&mut self, operand: &'a Operand, value: &'a Value) -> Result<Values<'a>, Error> {
        match operand {
            Operand::Literal(literal) => Ok(vec![literal]),
            Operand::Path(steps) => self.path(steps, vec![value]),
        }
    }

    pub fn path<'a>(&mut self, steps: &[Step], mut values: Values<'a>) -> Result<Values<'a>, Error> {
        for step in steps {
            if values.is_empty() {
                break;
            }
            values = self.step(step, &values)?;
        }
        Ok(values)
    }

    fn step<'a>(&mut self, step: &Step, values: &[&'a Value]) -> Result<Values<'a>, Error> {
        let mut selected = Vec::new();
        match step {
            Step::Union(members) => {
                for member in members {
                    let more = self.step(member, values)?;
                    self.add(&mut selected, more)?;
                }
            }
            Step::Key(key, path) if values.iter().all(|value| value.get(key).is_none()) => {
                self.visit(values.len())?;
                selected = self.path(path, values.to_vec())?;
            }
            step => {
                for value in values {
                    let more = self.within(step, value)?;
                    self.add(&mut selected, more)?;
                }
            }
        }
        match step {
            Step::Field(name) if selected.is_empty() && self.missing == MissingKeys::Error => {
                Err(Error::Invalid(format!("{name} is not found")))
            }
            _ => Ok(selected),
        }
    }

    fn add<'a>(&mut self, selected: &mut Values<'a>, more: Values<'a>) -> Result<(), Error> {
        self.visit(1 + more.len())?;
        selected.extend(more);
        if selected.len() > VALUES_MAX {
            return Err(Error::Invalid(format!("the path selects more than {VALUES_MAX} values")));
        }
        Ok(())
    }

    fn visit(&mut self, count: usize) -> Result<(), Error> {
        self.visits = self.visits.saturating_sub(count);
        if self.visits == 0 { Err(Error::Invalid("the path visits too many values".to_owned())) } else { Ok(()) }
    }

    /// What a step selects in one value.
    fn within<'a>(&mut self, step: &Step, value: &'a Value) -> Result<Values<'a>, Error> {
        Ok(match (step, value) {
            (Step::Field(name) | Step::Key(name, _), _) => value.get(name).into_iter().collect(),
            (Step::Every, _) | (Step::Elements, Value::Array(_) | Value::Object(_)) => children(value),
            (Step::Descendants, _) => {
                let (mut found, mut pending) = (Vec::new(), vec![value]);
                while let Some(next) = pending.pop() {
                    let inner = children(next);
                    self.visit(1)?;
                    if !inner.is_empty() || next.as_str().is_some_and(|text| !text.is_empty()) {
                        found.push(next);
                    }
                    pending.extend(inner.into_iter().rev());
                }
                found
            }
            (Step::Index(index), Value::Array(list)) => {
                let at = from_end(*index, list);
                let found = usize::try_from(at).ok().and_then(|at| list.get(at));
                vec![found.ok_or_else(|| out_of_bounds(at, list))?]
            }
            (Step::Slice(start, end, step), Value::Array(list)) => slice(list, *start, *end, step.unwrap_or(1))?,
            (Step::Exists(_) | Step::Filter(..), Value::Array(list)) => {
                let mut passed = Vec::new();
                for element in list {
                    self.visit(1)?;
                    if self.passes(step, element)? {
                        passed.push(element);
                    }
                }
                passed
            }
            (_, Value::Null) => Vec::new(),
            (_, other) => return Err(Error::Invalid(format!("{} is not array or slice", type_name(other)))),
        })
    }

    fn passes(&mut self, filter: &Step, element: &Value) -> Result<bool, Error> {
        match filter {
            Step::Exists(path) => Ok(self.path(path, vec![element]).is_ok_and(|found| !found.is_empty())),
            Step::Filter(left, comparison, right) => {
                match (&self.operand(left, element)?[..], &self.operand(right, element)?[..]) {
                    ([], _) | (_, []) => Ok(false),
                    ([left], [right]) => comparison.holds(left, right),
                    _ => Err(Error::Invalid("can only compare one element at a time".to_owned())),
                }
            }
            _ => Ok(true),
        }
    }
}

/// Fields by name, where Go takes them in any order.
fn children(value: &Value) -> Values<'_> {
    match value {
        Value::Array(list) => list.iter().collect(),
        Value::Object(fields) => {
            let mut fields: Vec<(&String, &Value)> = fields.iter().collect();
            fields.sort_by_key(|(name, _)| *name);
            fields.into_iter().map(|(_, value)| value).collect()
        }
        _ => Vec::new(),
    }
}

fn from_end(index: i64, list: &[Value]) -> i64 {
    if index < 0 { index + list.len() as i64 } else { index }
}

fn out_of_bounds(index: i64, list: &[Value]) -> Error {
    Error::OutOfBounds { index, length: list.len() }
}

fn slice(list: &[Value], start: Option<i64>, end: Option<i64>, step: i64) -> Result<Values<'_>, Error> {
    let length = list.len() as i64;
    let (start, end) = (from_end(start.unwrap_or(0), list), from_end(end.unwrap_or(length), list));
    match () {
        () if start == end => Ok(Vec::new()),
        () if !(0..length).contains(&start) => Err(out_of_bounds(start, list)),
        () if !(0..=length).contains(&end) => Err(out_of_bounds(end.saturating_sub(1), list)),
        () if start > end => Err(Error::Invalid(format!("starting index {start} is greater than ending index {end}"))),
        () if step <= 0 => Err(Error::Invalid("step must be > 0".to_owned())),
        () => Ok(list[start as usize..end as usize].iter().step_by(step as usize).collect()),
    }
}

/// As Go's messages name it.
fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Object(_) => "map[string]interface {}",
        Value::String(_) => "string",
        Value::Bool(_) => "bool",
        number if number.is_f64() => "float64",
        _ => "int64",
    }
}

impl Comparison {
    fn holds(self, left: &Value, right: &Value) -> Result<bool, Error> {
        let is_basic = |value: &Value| value.is_number() || value.is_string() || value.is_boolean();
        let order = match (left, right) {
            (Value::String(left), Value::String(right)) => left.cmp(right),
            (Value::Number(left), Value::Number(right)) => match left.as_i64().zip(right.as_i64()) {
                Some((left, right)) => left.cmp(&right),
                None => left.as_f64().partial_cmp(&right.as_f64()).unwrap_or(Ordering::Equal),
            },
            (Value::Bool(left), Value::Bool(right)) if matches!(self, Self::Equal | Self::NotEqual) => left.cmp(right),
            _ if is_basic(left) && is_basic(right) => {
                return Err(Error::Invalid("incompatible types for comparison".into()));
            }
            _ => return Err(Error::Invalid("invalid type for comparison".into())),
        };
        Ok(match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        })
    }
}
