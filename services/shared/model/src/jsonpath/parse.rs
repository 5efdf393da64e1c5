//! The syntax of JSONPath templates.

use serde_json::Value;

use super::{Comparison, Error, Operand, Part, Step};

/// Ranges and filters within each other.
const DEPTH_MAX: usize = 16;

const COMPARISONS: [(&str, Comparison); 6] = [
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<=", Comparison::LessOrEqual),
    (">=", Comparison::GreaterOrEqual),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
];

macro_rules! error {
    ($($text:tt)*) => { Error::Invalid(format!($($text)*)) };
}

pub fn template(mut text: &str) -> Result<Vec<Part>, Error> {
    Ok(parts(&mut text, 0)?.0)
}

/// The parts up to `{end}` or the end of the text, and whether it was `{end}`. `ranges`: those around the parts.
fn parts(rest: &mut &str, ranges: usize) -> Result<(Vec<Part>, bool), Error> {
    if ranges > DEPTH_MAX {
        return Err(error!("ranges may be nested at most {DEPTH_MAX} levels deep"));
    }
    let mut parts = Vec::new();
    loop {
        let (text, action) = rest.split_at(rest.find('{').unwrap_or(rest.len()));
        if !text.is_empty() {
            parts.push(Part::Values(Operand::Literal(text.into())));
        }
        *rest = action;
        if action.is_empty() {
            return Ok((parts, false));
        }
        let close = outside(&action[1..], |c| c == '}').ok_or_else(|| error!("unclosed action: {action:?}"))? + 1;
        *rest = &action[close + 1..];
        let action = action[1..close].trim();
        if action == "end" {
            return if ranges > 0 { Ok((parts, true)) } else { Err(error!("not in range, nothing to end")) };
        }
        let Some(path) = action.strip_prefix("range").filter(|path| !path.starts_with(char::is_alphanumeric)) else {
            parts.push(Part::Values(operand(action, 0)?));
            continue;
        };
        let (steps, (inner, is_closed)) = (steps(path, 0)?, self::parts(rest, ranges + 1)?);
        if !is_closed && ranges > 0 {
            return Err(error!("{{range}} without {{end}} in the template"));
        }
        // kubectl takes a last range without an end, and then runs what follows the last `{end}` on the whole object.
        let behind = inner.iter().rposition(|part| matches!(part, Part::Range(..))).map_or(0, |at| at + 1);
        let again = if is_closed { Vec::new() } else { inner[behind..].to_vec() };
        parts.push(Part::Range(steps, inner));
        parts.extend(again);
    }
}

/// The position of the first such character outside of quotes and brackets.
fn outside(text: &str, is_wanted: impl Fn(char) -> bool) -> Option<usize> {
    let (mut quote, mut depth, mut is_escaped) = (None, 0usize, false);
    for (at, c) in text.char_indices() {
        match (quote, c) {
            _ if is_escaped => is_escaped = false,
            (_, '\\') => is_escaped = true,
            (Some(open), c) if c == open => quote = None,
            (Some(_), _) => {}
            (None, c) if depth == 0 && is_wanted(c) => return Some(at),
            (None, '"' | '\'') => quote = Some(c),
            (None, '[') => depth += 1,
            (None, ']') => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    None
}

fn operand(text: &str, filters: usize) -> Result<Operand, Error> {
    let text = text.trim();
    let literal: Value = match text.chars().next() {
        Some('"' | '\'') => unquote(text).ok_or_else(|| error!("cannot parse the text {text}"))?.into(),
        Some('+' | '-' | '0'..='9') => match text.parse::<i64>() {
            Ok(number) => number.into(),
            Err(_) => text.parse::<f64>().map_err(|_| error!("cannot parse number {text}"))?.into(),
        },
        _ if matches!(text, "true" | "false") => (text == "true").into(),
        _ => return Ok(Operand::Path(steps(text, filters)?)),
    };
    Ok(Operand::Literal(literal))
}

/// The content of a text in single or double quotes, with Go's escapes; `None` if it is not one such text.
pub fn unquote(text: &str) -> Option<String> {
    let quote = text.chars().next().filter(|quote| matches!(quote, '"' | '\''))?;
    let mut chars = text[1..].strip_suffix(quote)?.chars();
    let mut bytes = Vec::new();
    while let Some(c) = chars.next() {
        let letter = match c {
            c if c == quote || c == '\n' => return None,
            '\\' => {
                let (escape, rest) = (chars.as_str(), chars.as_str().get(1..)?);
                let (digits, count, radix) = match chars.next()? {
                    '0'..='7' => (escape, 3, 8),
                    'x' => (rest, 2, 16),
                    'u' => (rest, 4, 16),
                    'U' => (rest, 8, 16),
                    c => {
                        let control = "abfnrtv\\".find(c).map(|at| b"\x07\x08\x0c\n\r\t\x0b\\"[at]);
                        bytes.push(control.or((c == quote).then_some(quote as u8))?);
                        continue;
                    }
                };
                let code = u32::from_str_radix(digits.get(..count)?, radix).ok()?;
                chars = digits[count..].chars();
                if count < 4 {
                    bytes.push(u8::try_from(code).ok()?);
                    continue;
                }
                char::from_u32(code)?
            }
            c => c,
        };
        bytes.extend(letter.encode_utf8(&mut [0; 4]).as_bytes());
    }
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// `filters`: the filters and quotes around the path.
pub fn steps(path: &str, filters: usize) -> Result<Vec<Step>, Error> {
    if filters > DEPTH_MAX {
        return Err(error!("filters may be nested at most {DEPTH_MAX} levels deep"));
    }
    let (mut steps, mut rest) = (Vec::new(), path);
    loop {
        // Both `$` and `@` are the present value.
        rest = rest.trim_start_matches([' ', '$', '@']);
        if rest.is_empty() {
            return Ok(steps);
        } else if let Some(inside) = rest.strip_prefix('[') {
            let end = outside(inside, |c| c == ']').ok_or_else(|| error!("unterminated array in {path:?}"))?;
            steps.push(subscript(inside[..end].trim(), filters)?);
            rest = &inside[end + 1..];
        } else if let Some(behind) = rest.strip_prefix("..") {
            if steps.last() == Some(&Step::Descendants) {
                return Err(error!("invalid multiple recursive descent"));
            }
            steps.push(Step::Descendants);
            rest = if behind.starts_with(|c: char| c.is_alphanumeric() || c == '_' || c == '*') {
                &rest[1..]
            } else {
                behind
            };
        } else if let Some(inside) = rest.strip_prefix('.') {
            let end = field_end(inside);
            match &inside[..end] {
                "" => {}
                "*" => steps.push(Step::Every),
                name => steps.push(Step::Field(name.replace('\\', ""))),
            }
            rest = &inside[end..];
        } else {
            return Err(error!(
                "cannot parse {path:?} at {rest:?}: a path must start with a dot, and text must be quoted"
            ));
        }
    }
}

fn field_end(text: &str) -> usize {
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '\\' => _ = chars.next(),
            ' ' | '\t' | '\r' | '\n' | '.' | ',' | '[' | ']' | '$' | '@' | '{' | '}' => return at,
            _ => {}
        }
    }
    text.len()
}

/// Parses what is in brackets: `*`, `0`, `-1`, `1:3`, `'name'`, `0,2` or `?(@.field=="value")`.
fn subscript(text: &str, filters: usize) -> Result<Step, Error> {
    if let Some(condition) = text.strip_prefix("?(").and_then(|text| text.strip_suffix(')')) {
        return filter(condition, filters + 1);
    }
    let (mut members, mut rest) = (Vec::new(), text);
    while let Some(comma) = outside(rest, |c| c == ',') {
        members.push(member(rest[..comma].trim(), filters)?);
        rest = &rest[comma + 1..];
    }
    let last = member(rest.trim(), filters)?;
    if members.is_empty() {
        return Ok(last);
    }
    members.push(last);
    Ok(Step::Union(members))
}

fn member(text: &str, filters: usize) -> Result<Step, Error> {
    if text == "*" {
        return Ok(Step::Elements);
    }
    if let Some(key) = ['\'', '"'].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote)) {
        return Ok(match steps(&format!(".{key}"), filters + 1) {
            Ok(path) if !path.is_empty() => Step::Key(key.to_owned(), path),
            _ => Step::Field(key.to_owned()),
        });
    }
    let invalid = || error!("invalid array index {text}");
    let number = |number: &str| match number.trim() {
        "" => Ok(None),
        number => number.parse().map(Some).map_err(|_| invalid()),
    };
    match text.split(':').take(4).map(number).collect::<Result<Vec<Option<i64>>, Error>>()?[..] {
        [Some(index)] => Ok(Step::Index(index)),
        [start, end] => Ok(Step::Slice(start, end, None)),
        [start, end, step] => Ok(Step::Slice(start, end, step)),
        _ => Err(invalid()),
    }
}

/// Parses `@.field=="value"`, `@.number>3` or `@.field`.
fn filter(condition: &str, filters: usize) -> Result<Step, Error> {
    let is_operator = |c: char| matches!(c, '!' | '<' | '>' | '=');
    let Some(at) = outside(condition, is_operator) else { return Ok(Step::Exists(steps(condition, filters)?)) };
    let (left, rest) = condition.split_at(at);
    let (operator, right) = rest.split_at(rest.find(|c| !is_operator(c)).unwrap_or(rest.len()));
    let comparison = COMPARISONS.iter().find(|(known, _)| *known == operator);
    let (_, comparison) = comparison.ok_or_else(|| error!("unrecognized filter operator {operator}"))?;
    Ok(Step::Filter(operand(left, filters)?, *comparison, operand(right, filters)?))
}
