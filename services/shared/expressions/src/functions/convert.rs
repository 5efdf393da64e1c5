//! Conversions between types, and sizes.

use std::sync::Arc;

use jiff::Timestamp;

use super::{Result, Row};
use crate::{
    cost::Cost,
    meter::{Fault, Meter},
    time,
    value::{Text, Value},
};

pub(super) const TABLE: &[Row] = &[
    (
        "size",
        &[
            "(string) int",
            "(bytes) int",
            "(list<A>) int",
            "(map<A, B>) int",
            "string.() int",
            "bytes.() int",
            "list<A>.() int",
            "map<A, B>.() int",
        ],
        Cost::Unit,
        |args, _| args[0].size().map(|size| Value::Int(size as i64)).ok_or(Fault::NoOverload),
    ),
    ("type", &["(A) type"], Cost::Unit, |args, _| Ok(Value::Type(Text::Borrowed(args[0].type_name())))),
    ("dyn", &["(A) dyn"], Cost::Unit, |args, _| Ok(args[0].clone())),
    ("bool", &["(bool) bool", "(string) bool"], Cost::Unit, to_bool),
    (
        "int",
        &["(int) int", "(double) int", "(duration) int", "(string) int", "(timestamp) int", "(uint) int"],
        Cost::Unit,
        to_int,
    ),
    ("uint", &["(uint) uint", "(double) uint", "(int) uint", "(string) uint"], Cost::Unit, to_uint),
    ("double", &["(double) double", "(int) double", "(string) double", "(uint) double"], Cost::Unit, to_double),
    ("bytes", &["(bytes) bytes"], Cost::Unit, |args, _| Ok(args[0].clone())),
    ("bytes", &["(string) bytes"], Cost::Reads(1.0), |args, _| match &args[0] {
        Value::String(text) => Ok(Value::Bytes(text.as_bytes().into())),
        _ => Err(Fault::NoOverload),
    }),
    ("duration", &["(duration) duration", "(int) duration", "(string) duration"], Cost::Unit, to_duration),
    ("timestamp", &["(timestamp) timestamp", "(int) timestamp", "(string) timestamp"], Cost::Unit, to_timestamp),
    (
        "string",
        &[
            "(string) string",
            "(bool) string",
            "(double) string",
            "(duration) string",
            "(int) string",
            "(timestamp) string",
            "(uint) string",
        ],
        Cost::Unit,
        |args, _| match &args[0] {
            Value::Bytes(_) => Err(Fault::NoOverload),
            value => to_string(value),
        },
    ),
    ("string", &["(bytes) string"], Cost::Reads(1.0), |args, _| to_string(&args[0])),
    ("string", &["(ip) string", "(cidr) string"], Cost::Unit, |args, _| match &args[0] {
        Value::Ip(address) => Ok(Value::text(address.to_string())),
        Value::Cidr(range) => Ok(Value::text(range.to_string())),
        _ => Err(Fault::NoOverload),
    }),
];

const INT_OVERFLOW: Fault = Fault::new("integer overflow");
const UINT_OVERFLOW: Fault = Fault::new("unsigned integer overflow");

fn not_convertible(from: &Value<'_>, to: &str) -> Fault {
    format!("type conversion error from '{}' to '{to}'", from.type_name()).into()
}

fn to_bool<'a>(args: &[Value<'a>], _: &Meter) -> Result<'a> {
    match &args[0] {
        Value::Bool(bool) => Ok(Value::Bool(*bool)),
        Value::String(text) => match &**text {
            // literal: CEL's booleans
            "1" | "t" | "T" | "TRUE" | "true" | "True" => Ok(Value::Bool(true)),
            // literal: CEL's booleans
            "0" | "f" | "F" | "FALSE" | "false" | "False" => Ok(Value::Bool(false)),
            _ => Err(not_convertible(&args[0], "bool")),
        },
        _ => Err(Fault::NoOverload),
    }
}

fn to_int<'a>(args: &[Value<'a>], _: &Meter) -> Result<'a> {
    Ok(Value::Int(match &args[0] {
        Value::Int(int) => *int,
        Value::Uint(uint) => i64::try_from(*uint).map_err(|_| INT_OVERFLOW)?,
        Value::Double(double) if double.abs() < 9_223_372_036_854_775_808.0 => *double as i64,
        Value::Double(_) => return Err(INT_OVERFLOW),
        Value::Duration(nanos) => *nanos,
        Value::Timestamp(timestamp) => timestamp.as_second(),
        Value::String(text) => text.parse().map_err(|_| not_convertible(&args[0], "int"))?,
        _ => return Err(Fault::NoOverload),
    }))
}

fn to_uint<'a>(args: &[Value<'a>], _: &Meter) -> Result<'a> {
    Ok(Value::Uint(match &args[0] {
        Value::Uint(uint) => *uint,
        Value::Int(int) => u64::try_from(*int).map_err(|_| UINT_OVERFLOW)?,
        Value::Double(double) if (0.0..18_446_744_073_709_551_616.0).contains(double) => *double as u64,
        Value::Double(_) => return Err(UINT_OVERFLOW),
        Value::String(text) => text.parse().map_err(|_| not_convertible(&args[0], "uint"))?,
        _ => return Err(Fault::NoOverload),
    }))
}

fn to_double<'a>(args: &[Value<'a>], _: &Meter) -> Result<'a> {
    Ok(Value::Double(match &args[0] {
        Value::Double(double) => *double,
        Value::Int(int) => *int as f64,
        Value::Uint(uint) => *uint as f64,
        Value::String(text) => text.parse().map_err(|_| not_convertible(&args[0], "double"))?,
        _ => return Err(Fault::NoOverload),
    }))
}

fn to_duration<'a>(args: &[Value<'a>], _: &Meter) -> Result<'a> {
    Ok(Value::Duration(match &args[0] {
        Value::Duration(nanos) | Value::Int(nanos) => *nanos,
        Value::String(text) => {
            proto::duration::parse(text).map_err(|_| format!("time: invalid duration {:?}", &**text))?
        }
        _ => return Err(Fault::NoOverload),
    }))
}

fn to_timestamp<'a>(args: &[Value<'a>], _: &Meter) -> Result<'a> {
    Ok(Value::Timestamp(match &args[0] {
        Value::Timestamp(timestamp) => *timestamp,
        Value::Int(seconds) => Timestamp::from_second(*seconds).map_err(|_| Fault::new("timestamp overflow"))?,
        Value::String(text) => time::parse_timestamp(text)
            .ok_or_else(|| format!("parsing time {:?}: cannot parse it as RFC 3339", &**text))?,
        _ => return Err(Fault::NoOverload),
    }))
}

/// The value as text, as `string(x)` has it.
pub(super) fn to_string<'a>(value: &Value<'a>) -> Result<'a> {
    Ok(match value {
        Value::String(text) => Value::String(text.clone()),
        Value::Bool(bool) => Value::text(bool.to_string()),
        Value::Int(int) => Value::text(int.to_string()),
        Value::Uint(uint) => Value::text(uint.to_string()),
        Value::Double(double) => Value::text(double_text(*double)),
        Value::Duration(nanos) => Value::text(time::format_duration(*nanos)),
        Value::Timestamp(timestamp) => Value::text(timestamp.to_string()),
        Value::Bytes(bytes) => match std::str::from_utf8(bytes) {
            Ok(text) => Value::String(Text::Shared(Arc::from(text))),
            Err(_) => return Err(Fault::new("invalid UTF-8 in bytes, cannot convert to string")),
        },
        Value::Type(name) => Value::String(name.clone()),
        _ => return Err(Fault::NoOverload),
    })
}

/// A number as Go's shortest form has it.
fn double_text(double: f64) -> String {
    if double.is_infinite() {
        return if double > 0.0 { "+Inf" } else { "-Inf" }.to_owned();
    }
    if double.is_nan() || double == 0.0 || (1e-4..1e21).contains(&double.abs()) {
        return double.to_string();
    }
    let text = format!("{double:e}");
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let (sign, exponent) = exponent.strip_prefix('-').map_or(('+', exponent), |exponent| ('-', exponent));
    format!("{digits}e{sign}{exponent:0>2}")
}
