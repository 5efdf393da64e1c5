//! The conditions of one match.

use std::{borrow::Cow, sync::Arc};

use gateway_table::{self as table, Expression, PathKind};
use http::{HeaderName, Method, request::Parts};
use percent_encoding::percent_decode_str;

use super::{Invalid, expressions::Expressions};
use crate::{headers, path};

pub struct Matcher {
    pub path: Path,
    conditions: Vec<Condition>,
}

pub enum Path {
    Exact(String),
    /// Without a trailing slash.
    Prefix(String),
    StringPrefix(String),
    Regex(Arc<Expression>),
}

enum Condition {
    Method(Method),
    Header(HeaderName, Value),
    Query(String, Value),
    Cookie(String, Value),
}

enum Value {
    Exact(String),
    Regex(Arc<Expression>),
}

pub fn first_segment(path: &str) -> &str {
    let rest = path.strip_prefix('/').unwrap_or(path);
    &rest[..rest.bytes().position(|byte| byte == b'/').unwrap_or(rest.len())]
}

impl Matcher {
    pub(super) fn new(source: &table::Match, namespace: &str, expressions: &mut Expressions) -> Result<Self, Invalid> {
        let literal = || path::normalize(if source.path.is_empty() { "/" } else { &source.path });
        let path = match PathKind::try_from(source.path_kind)? {
            PathKind::Exact => Path::Exact(literal()?.into_owned()),
            PathKind::Prefix => Path::Prefix(literal()?.trim_end_matches('/').to_owned()),
            PathKind::StringPrefix => Path::StringPrefix(literal()?.into_owned()),
            PathKind::Regex => Path::Regex(expressions.get(namespace, &source.path)?),
        };
        let mut value = |source: &table::ValueMatch| {
            if source.is_regex {
                expressions.get(namespace, &source.value).map(Value::Regex)
            } else {
                Ok(Value::Exact(source.value.clone()))
            }
        };
        let mut conditions = Vec::new();
        if !source.method.is_empty() {
            conditions.push(Condition::Method(source.method.parse()?));
        }
        for header in &source.headers {
            conditions.push(Condition::Header(header.name.parse()?, value(header)?));
        }
        for parameter in &source.query {
            conditions.push(Condition::Query(parameter.name.clone(), value(parameter)?));
        }
        for cookie in &source.cookies {
            conditions.push(Condition::Cookie(cookie.name.clone(), value(cookie)?));
        }
        Ok(Self { path, conditions })
    }

    /// Stands in for an invalid match, so that its requests do not reach a less restricted rule.
    pub(super) fn covering(source: &table::Match) -> Self {
        let prefix = if source.path_kind() == PathKind::Regex { "" } else { source.path.trim_end_matches('/') };
        Self { path: Path::Prefix(prefix.to_owned()), conditions: Vec::new() }
    }

    /// The first segment of all matching paths, or empty if it varies.
    pub fn segment(&self) -> &str {
        match &self.path {
            Path::Exact(path) | Path::Prefix(path) => first_segment(path),
            Path::StringPrefix(_) | Path::Regex(_) => "",
        }
    }

    pub fn matches(&self, path: &str, request: &Parts) -> bool {
        let has_path = match &self.path {
            Path::Exact(exact) => path == exact,
            Path::Prefix(prefix) => {
                path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            }
            Path::StringPrefix(prefix) => path.starts_with(prefix),
            Path::Regex(regex) => regex.is_match(path.as_bytes()),
        };
        has_path && self.conditions.iter().all(|condition| condition.holds(request))
    }
}

impl Condition {
    fn holds(&self, request: &Parts) -> bool {
        let (expected, found) = match self {
            Self::Method(method) => return request.method == method,
            Self::Header(name, value) => {
                let values = request.headers.get_all(name).into_iter().map(|value| Cow::from(value.as_bytes()));
                (value, values.reduce(|joined, next| [joined, next].join(&b',').into()))
            }
            Self::Query(name, value) => (value, parameter(request.uri.query().unwrap_or_default(), name)),
            Self::Cookie(name, value) => (value, headers::cookie(&request.headers, name).map(Cow::from)),
        };
        found.is_some_and(|found| match expected {
            Value::Exact(exact) => *found == *exact.as_bytes(),
            Value::Regex(regex) => regex.is_match(&found),
        })
    }
}

/// The first value of a query parameter.
fn parameter<'a>(query: &'a str, name: &str) -> Option<Cow<'a, [u8]>> {
    let mut pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.find(|(key, _)| percent_decode_str(key).eq(name.bytes())).map(|(_, value)| percent_decode_str(value).into())
}
