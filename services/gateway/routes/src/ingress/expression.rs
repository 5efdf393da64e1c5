//! Ingress paths as regular expressions. ingress-nginx ignores case, and anchors only the start.

use gateway_table::{Match, PathKind};

use crate::{desired::Problem, route::check_regex};

/// A dot is omitted, because it also matches itself.
const OPERATORS: [char; 13] = ['\\', '^', '$', '*', '+', '?', '(', ')', '[', ']', '{', '}', '|'];
/// Keeps the expression of [`covering`] within the proxy's size limit.
const PREFIX_BYTES_MAX: usize = 100;

pub fn has_operators(path: &str) -> bool {
    path.contains(OPERATORS)
}

pub fn parse(path: &str) -> Result<Match, Problem> {
    let matched = unchecked(path);
    check_regex(&matched.path).map_err(|problem| check_regex(path).err().unwrap_or(problem))?;
    Ok(matched)
}

/// Matches at least the requests that `path` could match as an expression or a glob, even if it is invalid.
pub fn covering(path: &str) -> Match {
    let end = path.find(|c: char| !c.is_ascii_graphic() || OPERATORS.contains(&c)).unwrap_or(path.len());
    let is_last_optional = path[end..].starts_with(['?', '*', '{']);
    let end = end.saturating_sub(is_last_optional.into()).min(PREFIX_BYTES_MAX);
    unchecked(if has_outer_alternative(path) { "" } else { &path[..end] })
}

fn has_outer_alternative(path: &str) -> bool {
    let mut depth = 0;
    path.chars().any(|c| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        c == '|' && depth <= 0
    })
}

fn unchecked(path: &str) -> Match {
    Match { path_kind: PathKind::Regex.into(), path: format!("(?i)(?:{path}).*"), ..Match::default() }
}
