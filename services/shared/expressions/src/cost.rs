//! What functions cost when they run, as Kubernetes counts it.

use crate::{
    meter::{Fault, Meter},
    value::{List, Value},
};

/// The cost of a new list, map or object.
pub(crate) const LIST: u64 = 10;
pub(crate) const MAP: u64 = 30;
pub(crate) const OBJECT: u64 = 40;

/// What the cost of a function depends on.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Cost {
    Unit,
    /// Reads its first argument so many times.
    Reads(f64),
    /// Visits each element of a list, or each ten characters of a string.
    Visits,
    /// Reads the shorter one of its arguments.
    Compares,
    /// Writes both arguments.
    Appends,
    /// Looks for a value in a list.
    Searches,
    /// Looks for a text in its first argument.
    Contains,
    /// Looks for a pattern, which is the second argument.
    Matches,
    /// Holds a text against a named format.
    Validates,
    /// Writes a string.
    Joins,
    /// Writes a list as long as its result.
    Lists,
    Flattens,
    /// Compares all elements of a list with each other.
    Sorts,
    /// Compares the elements of two lists, so many times.
    Pairs(u64),
    /// Asks whether an address or a range is within a range.
    Covers {
        is_range: bool,
    },
    /// Reads a selector.
    Selects,
    Authorizes,
}

impl Cost {
    /// The cost of a call. Without the result, `None` if it depends on that.
    pub fn of(self, arguments: &[Value<'_>], result: Option<&Value<'_>>) -> Option<u64> {
        let argument = |index: usize| arguments.get(index).map_or(1, size);
        Some(match self {
            Self::Unit => 1,
            Self::Reads(times) => tenth(argument(0), times),
            Self::Visits => arguments.first().map_or(1, visits),
            Self::Compares => tenth(argument(0).min(argument(1)), 1.0),
            Self::Appends => match arguments.first() {
                Some(Value::String(_) | Value::Bytes(_)) => tenth(argument(0).saturating_add(argument(1)), 1.0),
                _ => 1,
            },
            Self::Searches => {
                if matches!(arguments.get(1), Some(Value::List(_))) {
                    argument(1)
                } else {
                    1
                }
            }
            Self::Contains => tenth(argument(0), 1.0).saturating_mul(tenth(argument(1), 1.0)),
            Self::Matches => pattern(argument(0), argument(1)),
            Self::Validates => match arguments.first() {
                Some(Value::Format(format)) => pattern(argument(1), format.pattern_length),
                _ => 1,
            },
            Self::Joins => tenth(size(result?), 2.0),
            Self::Lists => allocates(size(result?) as f64),
            Self::Flattens => {
                let depth = if let Some(Value::Int(depth)) = arguments.get(1) { (*depth).max(0) as f64 } else { 1.0 };
                allocates(argument(0) as f64 * depth)
            }
            Self::Sorts => match arguments.first() {
                Some(Value::List(list)) => sorts(list),
                _ => 1,
            },
            Self::Pairs(times) => argument(0).saturating_mul(argument(1)).saturating_mul(times).saturating_add(1),
            Self::Covers { is_range } => {
                let (own, other) = (argument(0), arguments.get(1));
                let text = if let Some(Value::String(_)) = other { tenth(argument(1), 1.0) } else { 0 };
                tenth(own, 2.0) + text + if is_range { tenth(own, 1.0) + 1 } else { 0 }
            }
            // A list, with a requirement for each two characters.
            Self::Selects => {
                LIST + tenth(argument(1), 1.0) + (argument(1) as f64 * 0.5).ceil() as u64 * (LIST + OBJECT)
            }
            // Two per expression.
            Self::Authorizes => 350_000,
        })
    }
}

/// A tenth of a size, rounded up.
pub(crate) fn tenth(size: u64, times: f64) -> u64 {
    (size as f64 * times * 0.1).ceil() as u64
}

/// The cost of a regular expression with so many characters.
fn pattern(text: u64, pattern: u64) -> u64 {
    tenth(text.saturating_add(1), 1.0).saturating_mul((pattern as f64 * 0.25).ceil() as u64)
}

fn allocates(elements: f64) -> u64 {
    (elements as u64).saturating_add(1 + LIST)
}

/// The cost of sorting a list by its own elements.
pub(crate) fn sorts(list: &List<'_>) -> u64 {
    let has_texts = matches!(list.get(0), Some(Value::String(_) | Value::Bytes(_)));
    let elements = list.len() as f64;
    allocates(elements * elements * if has_texts { 2.1 } else { 2.0 })
}

/// Counts all values within one as work, before its cost is looked for: a list can have one list many times, at every level.
///
/// # Errors
/// If there are too many.
pub(crate) fn count_visits(value: &Value<'_>, meter: &Meter) -> Result<(), Fault> {
    meter.work(1)?;
    match value {
        Value::List(list) => list.iter().try_for_each(|item| count_visits(&item, meter)),
        Value::Map(map) => map.entries().try_for_each(|(_, value)| count_visits(&value, meter)),
        _ => Ok(()),
    }
}

fn visits(value: &Value<'_>) -> u64 {
    match value {
        Value::String(text) => (text.len() as f64 * 0.1) as u64,
        Value::Bytes(bytes) => (bytes.len() as f64 * 0.1) as u64,
        Value::List(list) => list.iter().map(|item| visits(&item)).sum(),
        Value::Map(map) => map.entries().map(|(key, value)| visits(&key.into()) + visits(&value)).sum(),
        _ => 1,
    }
}

/// The size of a value; 1 for one without a size.
pub(crate) fn size(value: &Value<'_>) -> u64 {
    match value {
        Value::Optional(Some(value)) => size(value),
        Value::Ip(address) => {
            if address.is_ipv4() {
                4
            } else {
                16
            }
        }
        Value::Cidr(range) => u64::from(range.prefix_len()).div_ceil(8),
        value => value.size().unwrap_or(1),
    }
}
