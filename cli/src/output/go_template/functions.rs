//! The functions of templates: Go's own, and kubectl's `exists` and `base64decode`.

use std::cmp::Ordering;

use anyhow::{Context as _, bail, ensure};
use base64::{Engine as _, engine::general_purpose::STANDARD};

use objects::unicode::is_printable;

use super::{Value, printf::printf};

pub const NAMES: [&str; 20] = [
    "and",
    "or",
    "not",
    "len",
    "index",
    "slice",
    "eq",
    "ne",
    "lt",
    "le",
    "gt",
    "ge",
    "print",
    "println",
    "printf",
    "html",
    "js",
    "urlquery",
    "exists",
    "base64decode",
];

/// `bytes_max`: what `printf` may pad to.
pub fn call<'a>(name: &str, arguments: &[Value<'a>], bytes_max: usize) -> anyhow::Result<Value<'a>> {
    let text = |bytes: Vec<u8>| Value::Text(bytes.into());
    Ok(match (name, arguments) {
        // The caller has returned any earlier argument that decides.
        ("and" | "or", [.., last]) => last.clone(),
        ("not", [value]) => Value::Bool(!value.is_true()),
        ("len", [value]) => {
            Value::Int(value.length().with_context(|| format!("len of type {}", value.type_name()))? as i64)
        }
        ("index", [value, keys @ ..]) => index(value, keys)?,
        ("exists", [value, keys @ ..]) => {
            Value::Bool(keys.is_empty() || index(value, keys).is_ok_and(|found| !found.is_nil()))
        }
        ("slice", [value, bounds @ ..]) => slice(value, bounds)?,
        ("eq", [value, others @ ..]) if !others.is_empty() => {
            let mut answers = others.iter().map(|other| is_equal(value, other));
            Value::Bool(answers.find(|answer| !matches!(answer, Ok(false))).transpose()?.is_some())
        }
        ("ne", [left, right]) => Value::Bool(!is_equal(left, right)?),
        ("lt", [left, right]) => Value::Bool(order(left, right)?.is_lt()),
        ("le", [left, right]) => Value::Bool(order(left, right)?.is_le()),
        ("gt", [left, right]) => Value::Bool(order(left, right)?.is_gt()),
        ("ge", [left, right]) => Value::Bool(order(left, right)?.is_ge()),
        ("print", _) => text(sprint(arguments, Value::plain)),
        ("println", _) => {
            text([arguments.iter().map(Value::plain).collect::<Vec<_>>().join(&b' '), b"\n".to_vec()].concat())
        }
        ("printf", [Value::Text(format), rest @ ..]) => {
            text(printf(&String::from_utf8_lossy(format), rest, bytes_max)?)
        }
        ("html", _) => text(escaped(arguments, html)),
        ("js", _) => text(escaped(arguments, js)),
        ("urlquery", _) => text(sprint(arguments, Value::printed).into_iter().flat_map(query).collect()),
        ("base64decode", [Value::Text(encoded)]) => {
            let packed: Vec<u8> = encoded.iter().copied().filter(|byte| !b"\r\n".contains(byte)).collect();
            text(STANDARD.decode(packed).context("base64 decode failed")?)
        }
        _ => {
            let types: Vec<&str> = arguments.iter().map(Value::type_name).collect();
            bail!("wrong number or type of arguments: ({})", types.join(", "))
        }
    })
}

fn index<'a>(value: &Value<'a>, keys: &[Value<'a>]) -> anyhow::Result<Value<'a>> {
    ensure!(!value.is_nil(), "index of untyped nil");
    keys.iter().try_fold(value.clone(), |value, key| {
        let out_of_range = || format!("index out of range: {}", String::from_utf8_lossy(&key.plain()));
        let position = |at: i64| usize::try_from(at).unwrap_or(usize::MAX);
        match (&value, key) {
            (Value::Map(fields), Value::Text(key)) => {
                Ok(fields.get(&*String::from_utf8_lossy(key)).map_or(Value::Null, Value::of))
            }
            (Value::List(list), Value::Int(at)) => list.get(position(*at)).map(Value::of).with_context(out_of_range),
            (Value::Text(text), Value::Int(at)) => {
                text.get(position(*at)).map(|byte| Value::Int((*byte).into())).with_context(out_of_range)
            }
            _ => bail!("can't index item of type {} with {}", value.type_name(), key.type_name()),
        }
    })
}

fn slice<'a>(value: &Value<'a>, bounds: &[Value<'a>]) -> anyhow::Result<Value<'a>> {
    ensure!(bounds.len() <= 2 + usize::from(matches!(value, Value::List(_))), "too many slice indexes");
    let bound = |at: usize, default: usize| match bounds.get(at) {
        None => Ok(default),
        Some(Value::Int(bound)) => Ok(usize::try_from(*bound).unwrap_or(usize::MAX)),
        Some(other) => bail!("cannot index slice/array with type {}", other.type_name()),
    };
    let range = bound(0, 0)?..bound(1, value.length().unwrap_or(0))?;
    let part = match value {
        Value::List(list) => list.get(range).map(Value::List),
        Value::Text(text) => text.get(range).map(|part| Value::Text(part.to_vec().into())),
        other => bail!("can't slice item of type {}", other.type_name()),
    };
    part.context("index out of range")
}

fn is_equal(left: &Value<'_>, right: &Value<'_>) -> anyhow::Result<bool> {
    match (left, right) {
        _ if left.is_nil() || right.is_nil() => Ok(left.is_nil() && right.is_nil()),
        (Value::Bool(left), Value::Bool(right)) => Ok(left == right),
        _ => Ok(order(left, right)?.is_eq()),
    }
}

fn order(left: &Value<'_>, right: &Value<'_>) -> anyhow::Result<Ordering> {
    match (left, right) {
        (Value::Int(left), Value::Int(right)) => Ok(left.cmp(right)),
        (Value::Float(left), Value::Float(right)) => Ok(left.partial_cmp(right).unwrap_or(Ordering::Equal)),
        (Value::Text(left), Value::Text(right)) => Ok(left.cmp(right)),
        _ => bail!("incompatible types for comparison: {} and {}", left.type_name(), right.type_name()),
    }
}

/// As `fmt.Sprint`: a space stands between two values of which neither is text.
fn sprint<'a>(values: &[Value<'a>], print: fn(&Value<'a>) -> Vec<u8>) -> Vec<u8> {
    let (mut printed, mut follows_text) = (Vec::new(), true);
    for value in values {
        let is_text = matches!(value, Value::Text(_));
        printed.extend((!is_text && !follows_text).then_some(b' '));
        printed.extend(print(value));
        follows_text = is_text;
    }
    printed
}

fn escaped(values: &[Value<'_>], escape: fn(char) -> String) -> Vec<u8> {
    String::from_utf8_lossy(&sprint(values, Value::printed)).chars().map(escape).collect::<String>().into()
}

fn html(c: char) -> String {
    match c {
        '"' | '\'' => format!("&#{};", u32::from(c)),
        '&' => "&amp;".into(),
        '<' => "&lt;".into(),
        '>' => "&gt;".into(),
        '\0' => "\u{fffd}".into(),
        c => c.into(),
    }
}

fn js(c: char) -> String {
    match c {
        '\\' | '\'' | '"' => format!("\\{c}"),
        c if "<>&=".contains(c) || !is_printable(c) => format!("\\u{:04X}", u32::from(c)),
        c => c.into(),
    }
}

fn query(byte: u8) -> Vec<u8> {
    match byte {
        b' ' => vec![b'+'],
        _ if byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) => vec![byte],
        _ => percent_encoding::percent_encode_byte(byte).into(),
    }
}
