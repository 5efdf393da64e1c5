//! Values of expressions. Those of objects stay JSON until an expression reads them.

mod collections;
mod key;

use std::{cmp::Ordering, collections::BTreeMap, net::IpAddr, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use ipnet::IpNet;
use jiff::Timestamp;
use proto::quantity::Amount;
use serde_json::Value as Json;

use self::collections::Items;
pub use self::{
    collections::{List, Map},
    key::{Key, Text},
};
use crate::{
    functions::{Authorization, NamedFormat, Url},
    meter::{Fault, Meter},
    shape::{ANY, Shape, ShapeKind, Unique},
    time,
};

/// A value. Cloning one is cheap.
#[derive(Clone, Debug)]
pub enum Value<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(Text<'a>),
    Bytes(Arc<[u8]>),
    /// In nanoseconds.
    Duration(i64),
    Timestamp(Timestamp),
    List(List<'a>),
    Map(Map<'a>),
    Optional(Option<Arc<Self>>),
    /// The name of a type.
    Type(Text<'a>),
    Quantity(Amount),
    Ip(IpAddr),
    /// An address and the length of its network's prefix.
    Cidr(IpNet),
    Url(Arc<Url>),
    Semver(Arc<semver::Version>),
    Format(&'static NamedFormat),
    /// `authorizer`, and what its functions return.
    Authorization(Authorization<'a>),
}

impl<'a> Value<'a> {
    /// Reads JSON as its schema has it. JSON of another type is taken as it is.
    pub fn of_json(json: &'a Json, shape: &'a Shape) -> Self {
        match (json, &shape.kind) {
            (Json::Number(number), ShapeKind::Double) => Self::Double(number.as_f64().unwrap_or(f64::NAN)),
            (Json::String(text), kind) => of_text(text, kind),
            (Json::Array(items), ShapeKind::List { elements, unique }) => {
                Self::List(List { items: Items::Json(items, elements), unique })
            }
            (Json::Object(fields), ShapeKind::Map(values)) => Self::Map(Map::Json(fields, values)),
            (Json::Object(fields), ShapeKind::Object(shape)) => Self::Map(Map::Object(fields, shape)),
            (Json::Null, _) => Self::Null,
            (Json::Bool(bool), _) => Self::Bool(*bool),
            (Json::Number(number), _) => {
                number.as_i64().map_or_else(|| Self::Double(number.as_f64().unwrap_or(f64::NAN)), Self::Int)
            }
            (Json::Array(items), _) => Self::List(List { items: Items::Json(items, &ANY), unique: &Unique::No }),
            (Json::Object(fields), _) => Self::Map(Map::Json(fields, &ANY)),
        }
    }

    /// Reads JSON without a schema.
    pub fn of_any(json: &'a Json) -> Self {
        Self::of_json(json, &ANY)
    }

    pub fn text(text: impl Into<Arc<str>>) -> Self {
        Self::String(Text::Shared(text.into()))
    }

    pub fn list(values: Vec<Self>) -> Self {
        Self::List(values.into())
    }

    pub fn map(fields: BTreeMap<Key<'a>, Self>) -> Self {
        Self::Map(Map::New(Arc::new(fields)))
    }

    pub fn some(value: Self) -> Self {
        Self::Optional(Some(Arc::new(value)))
    }

    pub const NONE: Self = Self::Optional(None);

    /// The name of its type.
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null_type",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int",
            Self::Uint(_) => "uint",
            Self::Double(_) => "double",
            Self::String(_) => "string",
            Self::Bytes(_) => "bytes",
            Self::Duration(_) => "google.protobuf.Duration",
            Self::Timestamp(_) => "google.protobuf.Timestamp",
            Self::List(_) => "list",
            Self::Map(_) => "map",
            Self::Optional(_) => "optional_type",
            Self::Type(_) => "type",
            Self::Quantity(_) => "kubernetes.Quantity",
            Self::Ip(_) => "net.IP",
            Self::Cidr(_) => "net.CIDR",
            Self::Url(_) => "kubernetes.URL",
            Self::Semver(_) => "kubernetes.Semver",
            Self::Format(_) => "kubernetes.NamedFormat",
            Self::Authorization(authorization) => authorization.type_name(),
        }
    }

    /// Characters, bytes, elements or fields.
    pub fn size(&self) -> Option<u64> {
        Some(match self {
            Self::String(text) => text.chars().count() as u64,
            Self::Bytes(bytes) => bytes.len() as u64,
            Self::List(list) => list.len() as u64,
            Self::Map(map) => map.len() as u64,
            _ => return None,
        })
    }

    /// As the key of a map, where it can be one.
    pub fn key(&self) -> Option<Key<'a>> {
        Some(match self {
            Self::Bool(bool) => Key::Bool(*bool),
            Self::Int(int) => Key::Int(*int),
            Self::Uint(uint) => Key::Uint(*uint),
            Self::Double(double) => Key::Int(time::exact_int(*double)?),
            Self::String(text) => Key::String(text.clone()),
            _ => return None,
        })
    }

    /// Whether two values are equal. Those of different types are not, but numbers.
    ///
    /// # Errors
    /// If the values are too large to compare.
    pub fn equals(&self, other: &Self, meter: &Meter) -> Result<bool, Fault> {
        meter.work(1)?;
        Ok(match (self, other) {
            (Self::Null, Self::Null) => true,
            (Self::Bool(a), Self::Bool(b)) => a == b,
            (Self::String(a), Self::String(b)) => a == b,
            (Self::Bytes(a), Self::Bytes(b)) => a == b,
            (Self::Duration(a), Self::Duration(b)) => a == b,
            (Self::Timestamp(a), Self::Timestamp(b)) => a == b,
            (Self::List(a), Self::List(b)) => a.equals(b, meter)?,
            (Self::Map(a), Self::Map(b)) => a.equals(b, meter)?,
            (Self::Optional(None), Self::Optional(None)) => true,
            (Self::Optional(Some(a)), Self::Optional(Some(b))) => a.equals(b, meter)?,
            (Self::Type(a), Self::Type(b)) => a == b,
            (Self::Quantity(a), Self::Quantity(b)) => a == b,
            (Self::Ip(a), Self::Ip(b)) => a == b,
            (Self::Cidr(a), Self::Cidr(b)) => a == b,
            (Self::Url(a), Self::Url(b)) => a == b,
            (Self::Semver(a), Self::Semver(b)) => a.cmp_precedence(b).is_eq(),
            (Self::Format(a), Self::Format(b)) => a.name == b.name,
            _ => matches!(compare_numbers(self, other), Some(Some(Ordering::Equal))),
        })
    }

    /// The order of two values of the same type, or of two numbers.
    ///
    /// # Errors
    /// If they have no order.
    pub fn compare(&self, other: &Self) -> Result<Ordering, Fault> {
        Ok(match (self, other) {
            (Self::Bool(a), Self::Bool(b)) => a.cmp(b),
            (Self::String(a), Self::String(b)) => a.cmp(b),
            (Self::Bytes(a), Self::Bytes(b)) => a.cmp(b),
            (Self::Duration(a), Self::Duration(b)) => a.cmp(b),
            (Self::Timestamp(a), Self::Timestamp(b)) => a.cmp(b),
            _ => match compare_numbers(self, other) {
                Some(Some(order)) => order,
                Some(None) => return Err(Fault::new("NaN values cannot be ordered")),
                None => return Err(Fault::NoOverload),
            },
        })
    }

    /// The value as JSON; `None` for one that JSON cannot have.
    pub fn to_json(&self) -> Option<Json> {
        Some(match self {
            Self::Null => Json::Null,
            Self::Bool(bool) => Json::Bool(*bool),
            Self::Int(int) => Json::from(*int),
            Self::Uint(uint) => Json::from(*uint),
            Self::Double(double) => Json::Number(serde_json::Number::from_f64(*double)?),
            Self::String(text) => Json::String((**text).to_owned()),
            Self::Bytes(bytes) => Json::String(BASE64.encode(bytes)),
            Self::Duration(nanos) => Json::String(time::format_duration(*nanos)),
            Self::Timestamp(timestamp) => Json::String(timestamp.to_string()),
            Self::List(list) => Json::Array(list.iter().map(|item| item.to_json()).collect::<Option<_>>()?),
            Self::Map(map) => {
                let field = |(key, value): (Key<'_>, Self)| Some((key.to_string(), value.to_json()?));
                Json::Object(map.entries().map(field).collect::<Option<_>>()?)
            }
            Self::Optional(Some(value)) => value.to_json()?,
            Self::Quantity(amount) => Json::String(amount.to_string()),
            Self::Ip(address) => Json::String(address.to_string()),
            Self::Cidr(range) => Json::String(range.to_string()),
            _ => return None,
        })
    }
}

fn of_text<'a>(text: &'a str, kind: &ShapeKind) -> Value<'a> {
    let read = match kind {
        ShapeKind::Timestamp => time::parse_date_time(text).map(Value::Timestamp),
        ShapeKind::Duration => proto::duration::parse(text).ok().map(Value::Duration),
        ShapeKind::Bytes => BASE64.decode(text).ok().map(|bytes| Value::Bytes(bytes.into())),
        _ => None,
    };
    read.unwrap_or(Value::String(Text::Borrowed(text)))
}

/// `None` if one is no number, `Some(None)` if one is NaN.
fn compare_numbers(a: &Value<'_>, b: &Value<'_>) -> Option<Option<Ordering>> {
    let int = |value: &Value<'_>| match value {
        Value::Int(int) => Some(i128::from(*int)),
        Value::Uint(uint) => Some(i128::from(*uint)),
        _ => None,
    };
    Some(match (int(a), int(b), a, b) {
        (Some(a), Some(b), ..) => Some(a.cmp(&b)),
        (None, None, Value::Double(a), Value::Double(b)) => a.partial_cmp(b),
        (Some(a), None, _, Value::Double(b)) => compare_to_double(a, *b),
        (None, Some(b), Value::Double(a), _) => compare_to_double(b, *a).map(Ordering::reverse),
        _ => return None,
    })
}

fn compare_to_double(int: i128, double: f64) -> Option<Ordering> {
    if double.is_nan() {
        return None;
    }
    // Saturates far beyond all integers here.
    let whole = double.trunc() as i128;
    let fraction = || 0.0_f64.partial_cmp(&double.fract()).unwrap_or(Ordering::Equal);
    Some(int.cmp(&whole).then_with(fraction))
}
