//! Kubernetes' JSONPath, for `-o jsonpath=...` and the columns of custom resources: templates with fields of the object in braces,
//! `{.metadata.name}`, `{.items[*].status.podIP}`, `{.metadata.annotations.a\.b}`, `{.items[?(@.kind=="Pod")]}`,
//! `{range .items[*]}{.metadata.name}{"\n"}{end}`.

use std::cell::Cell;

use serde_json::Value;

use crate::json::{compact, sorted};

/// Ranges and filters within each other.
const DEPTH_MAX: usize = 16;
/// Values that a step may select: `..` finds a value once for each of its ancestors.
const VALUES_MAX: usize = 100_000;
/// Values that a single path may visit in one object. Filters within filters multiply.
const VISITS_MAX: usize = 1_000_000;

/// What is wrong with a template.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

macro_rules! error {
    ($($text:tt)*) => { Error(format!($($text)*)) };
}

/// A parsed template.
#[derive(Clone, Debug, PartialEq)]
pub struct JsonPath {
    parts: Vec<Part>,
}

#[derive(Clone, Debug, PartialEq)]
enum Part {
    Text(String),
    Values(Vec<Step>),
    Range(Vec<Step>, Vec<Part>),
}

#[derive(Clone, Debug, PartialEq)]
enum Step {
    Field(String),
    /// Negative indexes count from the end.
    Index(i64),
    /// The elements from the first index up to the second.
    Slice(Option<i64>, Option<i64>),
    Every,
    /// The value and everything in it.
    Descendants,
    /// The elements whose field compares so with a value.
    Filter(Vec<Step>, Comparison, Value),
    /// What any of several steps selects.
    Union(Vec<Step>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Comparison {
    /// The field is present.
    Exists,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// The longer ones first: `<=` begins with `<`.
const COMPARISONS: [(&str, Comparison); 6] = [
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<=", Comparison::LessOrEqual),
    (">=", Comparison::GreaterOrEqual),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
];

impl JsonPath {
    /// # Errors
    /// Names the invalid part.
    pub fn parse(template: &str) -> Result<Self, Error> {
        let mut rest = template;
        let parts = parts(&mut rest, 0)?;
        Ok(Self { parts })
    }

    /// Parses a single path: `{.status.phase}` or `.status.phase`.
    ///
    /// # Errors
    /// Names the invalid part.
    pub fn parse_path(text: &str) -> Result<Self, Error> {
        let inner = text.trim().trim_start_matches('{').trim_end_matches('}');
        let path = if inner.starts_with(['.', '[', '$']) { inner.to_owned() } else { format!(".{inner}") };
        Ok(Self { parts: vec![Part::Values(steps(&path, 0)?)] })
    }

    /// The values that a single path selects.
    pub fn values<'a>(&self, value: &'a Value) -> Vec<&'a Value> {
        match &self.parts[..] {
            [Part::Values(steps)] => found(steps, value, &Cell::new(VISITS_MAX)),
            _ => Vec::new(),
        }
    }

    /// Renders the template; missing fields are empty.
    pub fn text(&self, value: &Value) -> String {
        let mut text = String::new();
        write_parts(&self.parts, value, &mut text);
        text
    }
}

/// `ranges`: those around the parts.
fn parts(rest: &mut &str, ranges: usize) -> Result<Vec<Part>, Error> {
    if ranges > DEPTH_MAX {
        return Err(error!("ranges may nest at most {DEPTH_MAX} deep"));
    }
    let is_in_range = ranges > 0;
    let mut parts = Vec::new();
    while !rest.is_empty() {
        let Some(open) = rest.find('{') else {
            parts.push(Part::Text(std::mem::take(rest).to_owned()));
            break;
        };
        if open > 0 {
            parts.push(Part::Text(rest[..open].to_owned()));
        }
        let close = closing(&rest[open..]).ok_or_else(|| error!("unclosed action in the template: {rest:?}"))? + open;
        let action = rest[open + 1..close].trim();
        *rest = &rest[close + 1..];
        if action == "end" {
            return if is_in_range { Ok(parts) } else { Err(error!("{{end}} without {{range}} in the template")) };
        }
        if let Some(path) = action.strip_prefix("range ") {
            let steps = steps(path.trim(), 0)?;
            parts.push(Part::Range(steps, self::parts(rest, ranges + 1)?));
        } else if action.starts_with(['"', '\'']) {
            parts.push(Part::Text(quoted(action)?));
        } else {
            parts.push(Part::Values(steps(action, 0)?));
        }
    }
    if is_in_range { Err(error!("{{range}} without {{end}} in the template")) } else { Ok(parts) }
}

/// Position of the closing brace, ignoring quoted ones.
fn closing(text: &str) -> Option<usize> {
    let (mut quote, mut is_escaped) = (None, false);
    for (at, c) in text.char_indices() {
        match (quote, c) {
            _ if is_escaped => is_escaped = false,
            (_, '\\') => is_escaped = true,
            (Some(open), c) if c == open => quote = None,
            (None, '"' | '\'') => quote = Some(c),
            (None, '}') => return Some(at),
            _ => {}
        }
    }
    None
}

fn quoted(text: &str) -> Result<String, Error> {
    let inner = text.get(1..text.len().saturating_sub(1)).unwrap_or_default();
    let json = format!("\"{}\"", inner.replace("\\'", "'").replace('"', "\\\"").replace("\\\\\"", "\\\""));
    serde_json::from_str(&json).map_err(|_| error!("the template's text {text} is not understood"))
}

/// `filters`: those around the path.
fn steps(path: &str, filters: usize) -> Result<Vec<Step>, Error> {
    if filters > DEPTH_MAX {
        return Err(error!("filters may nest at most {DEPTH_MAX} deep"));
    }
    let mut steps = Vec::new();
    let mut rest = path.strip_prefix('$').unwrap_or(path);
    if rest.starts_with(|c: char| c.is_alphanumeric()) {
        return Err(error!("the path {path:?} must begin with a dot"));
    }
    while !rest.is_empty() {
        if let Some(inside) = rest.strip_prefix('[') {
            let end = bracket_end(inside).ok_or_else(|| error!("unterminated array in {path:?}"))?;
            steps.push(subscript(inside[..end].trim(), path, filters)?);
            rest = &inside[end + 1..];
        } else if let Some(inside) = rest.strip_prefix("..") {
            steps.push(Step::Descendants);
            // What follows is a field or a subscript.
            if inside.starts_with('[') {
                rest = inside;
            } else {
                rest = &rest[1..];
            }
        } else if let Some(inside) = rest.strip_prefix('.') {
            let mut name = String::new();
            let mut chars = inside.char_indices();
            let mut end = inside.len();
            while let Some((at, c)) = chars.next() {
                match c {
                    '\\' => name.extend(chars.next().map(|(_, c)| c)),
                    '.' | '[' => {
                        end = at;
                        break;
                    }
                    c => name.push(c),
                }
            }
            match name.as_str() {
                "" => {}
                "*" => steps.push(Step::Every),
                _ => steps.push(Step::Field(name)),
            }
            rest = &inside[end..];
        } else {
            return Err(error!("the path {path:?} is not understood at {rest:?}"));
        }
    }
    Ok(steps)
}

/// Position of the closing bracket; those in quotes or nested ones do not count.
fn bracket_end(text: &str) -> Option<usize> {
    let (mut quote, mut depth) = (None, 0);
    for (at, c) in text.char_indices() {
        match (quote, c) {
            (Some(open), c) if c == open => quote = None,
            (Some(_), _) => {}
            (None, '"' | '\'') => quote = Some(c),
            (None, '[') => depth += 1,
            (None, ']') if depth == 0 => return Some(at),
            (None, ']') => depth -= 1,
            _ => {}
        }
    }
    None
}

/// Parses what is in brackets: `*`, `0`, `-1`, `1:3`, `'name'`, `0,2` or `?(@.field=="value")`.
fn subscript(text: &str, path: &str, filters: usize) -> Result<Step, Error> {
    let is_quoted = text.starts_with(['\'', '"']) && text.len() > 1 && text.ends_with(&text[..1]);
    if text == "*" {
        return Ok(Step::Every);
    }
    if let Some(condition) = text.strip_prefix("?(").and_then(|text| text.strip_suffix(')')) {
        return filter(condition.trim(), filters);
    }
    if is_quoted && !text[1..text.len() - 1].contains(&text[..1]) {
        return Ok(Step::Field(text[1..text.len() - 1].to_owned()));
    }
    if text.contains(',') {
        let parts = text.split(',').map(|part| subscript(part.trim(), path, filters));
        return Ok(Step::Union(parts.collect::<Result<_, Error>>()?));
    }
    let number = |number: &str| match number.trim() {
        "" => Ok(None),
        number => number
            .parse()
            .map(Some)
            .map_err(|_| error!("invalid array index {number:?} in {path:?}: use a number or *")),
    };
    if let Some((start, end)) = text.split_once(':') {
        return Ok(Step::Slice(number(start)?, number(end)?));
    }
    number(text)?.map(Step::Index).ok_or_else(|| error!("an array index is missing in {path:?}"))
}

/// Parses `@.field=="value"`, `@.number>3` or `@.field`.
fn filter(condition: &str, filters: usize) -> Result<Step, Error> {
    let comparison = COMPARISONS.iter().find_map(|(operator, comparison)| {
        condition.split_once(operator).map(|(field, value)| (field, *comparison, value.trim()))
    });
    let (field, comparison, value) = comparison.unwrap_or((condition, Comparison::Exists, "null"));
    let field = field.trim().strip_prefix('@').ok_or_else(|| error!("the filter {condition:?} must begin with @"))?;
    let value = match value.strip_prefix('\'').and_then(|value| value.strip_suffix('\'')) {
        Some(text) => text.into(),
        None => {
            serde_json::from_str(value).map_err(|_| error!("the value of the filter {condition:?} needs quotes"))?
        }
    };
    Ok(Step::Filter(steps(field, filters + 1)?, comparison, value))
}

impl Comparison {
    fn holds(self, found: Option<&Value>, wanted: &Value) -> bool {
        let Some(found) = found else { return false };
        let order = match (found.as_f64(), wanted.as_f64()) {
            (Some(found), Some(wanted)) => found.partial_cmp(&wanted),
            _ => found.as_str().zip(wanted.as_str()).map(|(found, wanted)| found.cmp(wanted)),
        };
        let is_equal = order.map_or_else(|| found == wanted, std::cmp::Ordering::is_eq);
        match self {
            Self::Exists => true,
            Self::Equal => is_equal,
            Self::NotEqual => !is_equal,
            Self::Less => order.is_some_and(std::cmp::Ordering::is_lt),
            Self::LessOrEqual => order.is_some_and(std::cmp::Ordering::is_le),
            Self::Greater => order.is_some_and(std::cmp::Ordering::is_gt),
            Self::GreaterOrEqual => order.is_some_and(std::cmp::Ordering::is_ge),
        }
    }
}

/// Templates run in the process of the user who wrote them, on whole lists: they visit what they ask for.
fn write_parts(parts: &[Part], value: &Value, text: &mut String) {
    let found = |steps| found(steps, value, &Cell::new(usize::MAX));
    for part in parts {
        match part {
            Part::Text(plain) => text.push_str(plain),
            Part::Values(steps) => {
                let shown: Vec<String> = found(steps.as_slice()).into_iter().map(shown).collect();
                text.push_str(&shown.join(" "));
            }
            Part::Range(steps, inner) => {
                found(steps.as_slice()).into_iter().for_each(|one| write_parts(inner, one, text))
            }
        }
    }
}

/// What a path selects. Nothing more is found once no `visits` are left.
fn found<'a>(steps: &[Step], value: &'a Value, visits: &Cell<usize>) -> Vec<&'a Value> {
    let mut values = vec![value];
    for step in steps {
        values = values.into_iter().flat_map(|value| selected(step, value, visits)).take(VALUES_MAX).collect();
        if values.is_empty() {
            break;
        }
    }
    values
}

/// What one step selects in a value.
fn selected<'a>(step: &Step, value: &'a Value, visits: &Cell<usize>) -> Vec<&'a Value> {
    let visited = match (step, value) {
        (Step::Union(steps), _) => steps.len(),
        (Step::Every | Step::Slice(..) | Step::Filter(..), Value::Array(list)) => list.len(),
        (Step::Every, Value::Object(fields)) => fields.len(),
        _ => 0,
    };
    let left = visits.get().checked_sub(1 + visited);
    visits.set(left.unwrap_or_default());
    if left.is_none() {
        return Vec::new();
    }
    // Negative indexes count from the end.
    let position = |index: i64, list: &[Value]| {
        let at = if index < 0 { list.len() as i64 + index } else { index };
        usize::try_from(at).unwrap_or(0).min(list.len())
    };
    match (step, value) {
        (Step::Field(name), Value::Object(fields)) => fields.get(name).into_iter().collect(),
        (Step::Every, Value::Array(list)) => list.iter().collect(),
        (Step::Every, Value::Object(fields)) => fields.values().collect(),
        (Step::Index(index), Value::Array(list)) => {
            let at = if *index < 0 { list.len() as i64 + index } else { *index };
            usize::try_from(at).ok().and_then(|at| list.get(at)).into_iter().collect()
        }
        (Step::Slice(start, end), Value::Array(list)) => {
            let (start, end) = (position(start.unwrap_or(0), list), end.map_or(list.len(), |end| position(end, list)));
            list.get(start..end).into_iter().flatten().collect()
        }
        (Step::Filter(field, comparison, wanted), Value::Array(list)) => list
            .iter()
            .filter(|element| comparison.holds(found(field, element, visits).first().copied(), wanted))
            .collect(),
        (Step::Union(steps), _) => steps.iter().flat_map(|step| selected(step, value, visits)).collect(),
        (Step::Descendants, _) => {
            let inner = selected(&Step::Every, value, visits);
            std::iter::once(value).chain(inner.into_iter().flat_map(|inner| selected(step, inner, visits))).collect()
        }
        _ => Vec::new(),
    }
}

/// A value as text: text as it is, nothing for null, JSON for all others.
pub fn shown(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => compact(&sorted(other.clone())),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn templates_give_what_kubectl_gives() {
        let value = json!({"items": [{"metadata": {"name": "a", "labels": {"x.y/z": "1"}}, "n": 1}, {"metadata": {"name": "b"}}]});
        for (template, expected) in [
            ("{.items[0].metadata.name}", "a"),
            ("{.items[*].metadata.name}", "a b"),
            ("{.items[-1:].metadata.name}", "b"),
            ("{.items[0:1].metadata.name}", "a"),
            ("{.items[0,1].metadata.name}", "a b"),
            ("{.items[?(@.n==1)].metadata.name}", "a"),
            ("{.items[?(@.n>1)].metadata.name}", ""),
            (r#"{.items[?(@.metadata.name!="a")].metadata.name}"#, "b"),
            ("{.items[?(@.n)].metadata.name}", "a"),
            ("{..name}", "a b"),
            ("{.items[-1].metadata.name}", "b"),
            (r"{.items[0].metadata.labels.x\.y/z}", "1"),
            ("{.items[0].metadata.labels['x.y/z']}", "1"),
            ("{range .items[*]}{.metadata.name}{\"\\n\"}{end}", "a\nb\n"),
            ("name={.items[0].metadata.name};", "name=a;"),
            ("{.items[0].metadata}", r#"{"labels":{"x.y/z":"1"},"name":"a"}"#),
            ("{$.items[0].n}{.nope}", "1"),
        ] {
            match JsonPath::parse(template) {
                Ok(path) => assert_eq!(path.text(&value), expected, "{template}"),
                Err(_) => assert_eq!(expected, "", "{template}"),
            }
        }
        for template in ["{.a", "{end}", "{range .a}", "{a}", "{.a[x]}", "{.a[]}", "{.a[?(b)]}", "{.a[?(@.b==x)]}"] {
            assert!(JsonPath::parse(template).is_err(), "{template}");
        }
        assert!(JsonPath::parse_path(&".a[?(@".repeat(100_000)).is_err());
        assert!(JsonPath::parse(&"{range .a}".repeat(100_000)).is_err());
    }
}
