//! Kubernetes' JSONPath, for `-o jsonpath=...` and the columns of custom resources: templates with fields of the object in braces,
//! `{.metadata.name}`, `{.items[*].status.podIP}`, `{.metadata.annotations.a\.b}`, `{.items[?(@.kind=="Pod")]}`,
//! `{range .items[*]}{.metadata.name}{"\n"}{end}`.
//!
//! Follows client-go's `util/jsonpath`. Beyond it, `['a.b']` finds a key of that name, `[*]` takes maps, and filters compare
//! whole numbers with fractions.

mod parse;
mod select;

use objects::json::{compact, go_float, sorted};
use serde_json::Value;

pub use parse::unquote;
use select::Selector;

/// Values that a single path may visit in one object. Filters within filters multiply.
const VISITS_MAX: usize = 1_000_000;

/// What is wrong with a template, or with an object for it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    #[error("array index out of bounds: index {index}, length {length}")]
    OutOfBounds { index: i64, length: usize },
    /// The template is malformed, or does not fit the value in another way.
    #[error("{0}")]
    Invalid(String),
}

/// A parsed template.
#[derive(Clone, Debug, PartialEq)]
pub struct JsonPath {
    parts: Vec<Part>,
}

/// What a field that no value has gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingKeys {
    Nothing,
    Error,
}

#[derive(Clone, Debug, PartialEq)]
enum Part {
    Values(Operand),
    Range(Vec<Step>, Vec<Part>),
}

#[derive(Clone, Debug, PartialEq)]
enum Operand {
    Literal(Value),
    Path(Vec<Step>),
}

#[derive(Clone, Debug, PartialEq)]
enum Step {
    Field(String),
    /// `['a.b']`: the key as it is written where a value has it, else the text as a path.
    Key(String, Vec<Step>),
    /// Negative indexes count from the end.
    Index(i64),
    /// The elements from the first index up to the second, and the distance between them.
    Slice(Option<i64>, Option<i64>, Option<i64>),
    /// `[*]`
    Elements,
    /// `.*`
    Every,
    /// The value and everything in it.
    Descendants,
    /// The elements that have a value at the path.
    Exists(Vec<Step>),
    /// The elements for which a comparison holds.
    Filter(Operand, Comparison, Operand),
    /// What the first step selects, then what the others do.
    Union(Vec<Step>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl JsonPath {
    /// # Errors
    /// Names the invalid part.
    pub fn parse(template: &str) -> Result<Self, Error> {
        Ok(Self { parts: parse::template(template)? })
    }

    /// Parses a single path: `{.status.phase}` or `.status.phase`.
    ///
    /// # Errors
    /// Names the invalid part.
    pub fn parse_path(text: &str) -> Result<Self, Error> {
        let inner = text.trim().trim_start_matches('{').trim_end_matches('}').trim();
        let path = if inner.starts_with(['.', '[', '$', '@']) { inner.to_owned() } else { format!(".{inner}") };
        Ok(Self { parts: vec![Part::Values(Operand::Path(parse::steps(&path, 0)?))] })
    }

    /// The values that a single path selects; none where [`Self::try_values`] fails.
    pub fn values<'a>(&self, value: &'a Value) -> Vec<&'a Value> {
        self.try_values(value).unwrap_or_default()
    }

    /// The values that a single path selects.
    ///
    /// # Errors
    /// An index is out of bounds, a value has the wrong type for its step, or the path visits too many values.
    pub fn try_values<'a>(&self, value: &'a Value) -> Result<Vec<&'a Value>, Error> {
        match &self.parts[..] {
            [Part::Values(Operand::Path(steps))] => {
                Selector::new(MissingKeys::Nothing, VISITS_MAX).path(steps, vec![value])
            }
            _ => Ok(Vec::new()),
        }
    }

    /// Renders the template; missing fields are empty, and so is all where [`Self::try_text`] fails.
    pub fn text(&self, value: &Value) -> String {
        self.try_text(value, MissingKeys::Nothing).unwrap_or_default()
    }

    /// Renders the template.
    ///
    /// # Errors
    /// As [`Self::results`].
    pub fn try_text(&self, value: &Value, missing: MissingKeys) -> Result<String, Error> {
        let printed = |value: &&Value| match value {
            Value::Null => "null".to_owned(),
            Value::Number(number) if number.is_f64() => go_float(number.as_f64().unwrap_or_default()),
            other => shown(other),
        };
        let joined = |values: &Vec<&Value>| values.iter().map(printed).collect::<Vec<_>>().join(" ");
        Ok(self.results(value, missing)?.iter().map(joined).collect())
    }

    /// The values of each text and action of the template, in order.
    ///
    /// # Errors
    /// An index is out of bounds, a value has the wrong type for its step, or a field is missing that must not be.
    pub fn results<'a>(&'a self, value: &'a Value, missing: MissingKeys) -> Result<Vec<Vec<&'a Value>>, Error> {
        let mut results = Vec::new();
        // Templates run in the process of the user who wrote them, on whole lists: they visit what they ask for.
        collect(&self.parts, value, &mut Selector::new(missing, usize::MAX), &mut results)?;
        Ok(results)
    }
}

fn collect<'a>(
    parts: &'a [Part],
    value: &'a Value,
    selector: &mut Selector,
    results: &mut Vec<Vec<&'a Value>>,
) -> Result<(), Error> {
    for part in parts {
        match part {
            Part::Values(operand) => results.push(selector.operand(operand, value)?),
            Part::Range(steps, inner) => {
                for one in selector.path(steps, vec![value])? {
                    collect(inner, one, selector, results)?;
                }
            }
        }
    }
    Ok(())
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

    /// What kubectl prints for templates is recorded in the tests of `stay`.
    #[test]
    fn templates_take_more_than_kubectl_does() {
        let value = json!({"labels": {"x.y/z": "1", "a, b": "2"}, "list": [{"n": 1}, {"n": 2.5}]});
        for (template, expected) in [
            ("{.labels['x.y/z']}", "1"),
            (r"{.labels['x\.y/z']}", "1"),
            (r#"{.labels["a, b"]}"#, "2"),
            ("{.labels[*]}", "2 1"),
            ("{.list[?(@.n>1)].n}", "2.5"),
        ] {
            assert_eq!(JsonPath::parse(template).unwrap().text(&value), expected, "{template}");
        }
    }

    #[test]
    fn wrong_templates_are_refused() {
        for template in ["{.a", "{end}", "{a}", "{.a[x]}", "{.a[]}", "{.a[?(b)]}", "{.a[?(@.b==x)]}"] {
            assert!(JsonPath::parse(template).is_err(), "{template}");
        }
        assert!(JsonPath::parse_path(&".a[?(@".repeat(100_000)).is_err());
        assert!(JsonPath::parse(&"{range .a}".repeat(100_000)).is_err());
    }
}
