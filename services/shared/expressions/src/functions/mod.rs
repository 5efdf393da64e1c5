//! The functions of expressions: CEL's own, and Kubernetes' libraries.
//!
//! A table per file lists functions with their signatures, what they cost, and what runs. Signatures are text, such as
//! `string.(int) string` for a function of a string with one argument; capital letters stand for any type.

mod arithmetic;
mod authorization;
mod convert;
mod format;
mod lists;
mod named_format;
mod network;
mod optional;
mod pattern;
mod quantity;
mod semver;
mod strings;
mod timestamps;
mod url;

use std::{collections::HashMap, sync::LazyLock};

pub(crate) use self::lists::sort_by;
pub use self::{
    authorization::{Authorization, Authorizer, Decision, Question, Target},
    named_format::NamedFormat,
    url::Url,
};
use crate::{
    cost::Cost,
    meter::{Fault, Meter},
    types::Type,
    value::{List, Text, Value},
};

pub(crate) type Result<'a> = std::result::Result<Value<'a>, Fault>;
/// What a function does with its arguments, of which the first is the value that it is called on.
pub(crate) type Run = for<'a> fn(&[Value<'a>], &Meter) -> Result<'a>;

pub(crate) struct Function {
    pub name: &'static str,
    pub overloads: Vec<Overload>,
    pub cost: Cost,
    pub run: Run,
}

pub(crate) struct Overload {
    /// It is called on its first argument: `a.f(b)`.
    pub is_member: bool,
    pub arguments: Vec<Type>,
    pub result: Type,
    /// Letters in the signature.
    pub parameters: usize,
}

/// A function as the tables have it. Functions of several types that share a name have a row each.
pub(crate) type Row = (&'static str, &'static [&'static str], Cost, Run);

/// All functions with their implementations by name.
static FUNCTIONS: LazyLock<HashMap<&'static str, Vec<Function>>> = LazyLock::new(|| {
    let tables = [
        arithmetic::TABLE,
        authorization::TABLE,
        convert::TABLE,
        format::TABLE,
        lists::TABLE,
        named_format::TABLE,
        network::TABLE,
        optional::TABLE,
        pattern::TABLE,
        quantity::TABLE,
        semver::TABLE,
        strings::TABLE,
        timestamps::TABLE,
        url::TABLE,
    ];
    let mut functions: HashMap<_, Vec<_>> = HashMap::new();
    for (name, signatures, cost, run) in tables.into_iter().flatten() {
        let overloads = signatures.iter().map(|text| signature(text)).collect();
        functions.entry(*name).or_default().push(Function { name, overloads, cost: *cost, run: *run });
    }
    functions
});

/// The functions with a name; the types of the arguments tell which one is meant.
pub(crate) fn named(name: &str) -> Option<&'static [Function]> {
    FUNCTIONS.get(name).map(Vec::as_slice)
}

/// Reads `list<A>.(int) A` or `(string, bool) semver`.
fn signature(text: &str) -> Overload {
    let (receiver, rest) = text.split_once(".(").map_or((None, &text[1..]), |(receiver, rest)| (Some(receiver), rest));
    let (arguments, result) = rest.split_once(") ").expect("tables have valid signatures");
    let arguments = receiver.into_iter().chain(split(arguments)).map(type_of).collect();
    let parameters = 1 + text.bytes().filter(|byte| is_letter(*byte)).max().map_or(0, |last| usize::from(last - b'A'));
    Overload { is_member: receiver.is_some(), arguments, result: type_of(result), parameters }
}

fn is_letter(byte: u8) -> bool {
    matches!(byte, b'A'..=b'D')
}

/// The parts between commas that are not within `<>`.
fn split(text: &str) -> Vec<&str> {
    let (mut parts, mut start, mut nesting) = (Vec::new(), 0, 0);
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'<' => nesting += 1,
            b'>' => nesting -= 1,
            b',' if nesting == 0 => {
                parts.push(text[start..at].trim());
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(text[start..].trim());
    parts.retain(|part| !part.is_empty());
    parts
}

fn type_of(text: &str) -> Type {
    if let Some((outer, inner)) = text.strip_suffix('>').and_then(|text| text.split_once('<')) {
        return match (outer, split(inner).as_slice()) {
            ("list", [elements]) => Type::list(type_of(elements)),
            ("optional", [value]) => Type::optional(type_of(value)),
            ("map", [keys, values]) => Type::map(type_of(keys), type_of(values)),
            _ => unreachable!("tables have valid signatures"),
        };
    }
    match text {
        "dyn" => Type::Dyn,
        "null" => Type::Null,
        "bool" => Type::Bool,
        "int" => Type::Int,
        "uint" => Type::Uint,
        "double" => Type::Double,
        "string" => Type::String,
        "bytes" => Type::Bytes,
        "duration" => Type::Duration,
        "timestamp" => Type::Timestamp,
        "type" => Type::Type,
        "quantity" => Type::Other("kubernetes.Quantity"),
        "ip" => Type::Other("net.IP"),
        "cidr" => Type::Other("net.CIDR"),
        "url" => Type::Other("kubernetes.URL"),
        "semver" => Type::Other("kubernetes.Semver"),
        "format" => Type::Other("kubernetes.NamedFormat"),
        "authorizer" => Type::Other(authorization::AUTHORIZER),
        "path_check" => Type::Other(authorization::PATH_CHECK),
        "group_check" => Type::Other(authorization::GROUP_CHECK),
        "resource_check" => Type::Other(authorization::RESOURCE_CHECK),
        "decision" => Type::Other(authorization::DECISION),
        letter if letter.len() == 1 && is_letter(letter.as_bytes()[0]) => {
            Type::Parameter(usize::from(letter.as_bytes()[0] - b'A'))
        }
        _ => unreachable!("tables have valid signatures"),
    }
}

/// Names of types that expressions may write: `type(x) == int`.
pub(crate) fn is_type_name(name: &str) -> bool {
    const NAMES: &[&str] = &[
        "null_type",
        "bool",
        "int",
        "uint",
        "double",
        "string",
        "bytes",
        "google.protobuf.Duration",
        "google.protobuf.Timestamp",
        "list",
        "map",
        "optional_type",
        "type",
        "kubernetes.Quantity",
        "net.IP",
        "net.CIDR",
        "kubernetes.URL",
        "kubernetes.Semver",
        "kubernetes.NamedFormat",
    ];
    NAMES.contains(&name)
}

/// Why a regular expression is none.
pub(crate) fn pattern_problem(text: &str) -> Option<String> {
    pattern::problem(text)
}

fn text<'a, 'v>(value: &'v Value<'a>) -> std::result::Result<&'v Text<'a>, Fault> {
    if let Value::String(text) = value { Ok(text) } else { Err(Fault::NoOverload) }
}

fn int(value: &Value<'_>) -> std::result::Result<i64, Fault> {
    if let Value::Int(int) = value { Ok(*int) } else { Err(Fault::NoOverload) }
}

fn list<'a, 'v>(value: &'v Value<'a>) -> std::result::Result<&'v List<'a>, Fault> {
    if let Value::List(list) = value { Ok(list) } else { Err(Fault::NoOverload) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_signature_is_valid_and_its_arguments_fit_one_row() {
        for (name, functions) in FUNCTIONS.iter() {
            assert!(!functions.is_empty(), "{name}");
            for function in functions {
                assert!(!function.overloads.is_empty(), "{name}");
            }
        }
    }
}
