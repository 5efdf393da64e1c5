//! `-o kyaml`: YAML in flow style, with all text in quotes (KEP-5295).

use objects::unicode::is_printable;
use serde_json::Value;

/// A document, with the line that begins it.
pub fn to_string(value: &Value) -> String {
    format!("---\n{}\n", node(value, ""))
}

fn node(value: &Value, indent: &str) -> String {
    let inner = format!("{indent}  ");
    match value {
        Value::String(text) if text.contains('\n') => lines(text, &inner),
        Value::String(text) => format!("\"{}\"", escaped(text)),
        Value::Object(fields) if !fields.is_empty() => {
            let line = |(name, value): (&String, &Value)| format!("{inner}{}: {},\n", key(name), node(value, &inner));
            format!("{{\n{}{indent}}}", fields.iter().map(line).collect::<String>())
        }
        Value::Array(list) if list.iter().all(|element| element.is_object() || element.is_array()) => {
            format!("[{}]", list.iter().map(|element| node(element, indent)).collect::<Vec<_>>().join(", "))
        }
        Value::Array(list) => {
            let line = |element: &Value| format!("{inner}{},\n", node(element, &inner));
            format!("[\n{}{indent}]", list.iter().map(line).collect::<String>())
        }
        other => other.to_string(),
    }
}

/// In quotes only if it has unusual letters, or could be read as something else than text.
fn key(name: &str) -> String {
    let is_letter = |c: char| c.is_alphanumeric() || c == '_';
    let is_plain = name.chars().all(|c| is_letter(c) || "-./".contains(c))
        && name.starts_with(is_letter)
        && name.ends_with(is_letter);
    let lower = name.to_lowercase().replace('_', "");
    let is_date = lower.split('-').count() == 3 && lower.split('-').all(|part| part.parse::<u16>().is_ok());
    let is_other = ["null", "t", "f", "true", "false", "y", "n", "yes", "no", "on", "off"].contains(&lower.as_str())
        || lower.parse::<f64>().is_ok()
        || ["0x", "0o", "0b"].iter().any(|prefix| lower.starts_with(prefix));
    if is_plain && !is_other && !is_date {
        name.to_owned()
    } else {
        format!("\"{}\"", escaped(name).replace('\t', "\\t"))
    }
}

/// Each line of the text on a line of its own, joined by backslashes.
fn lines(text: &str, indent: &str) -> String {
    let line = |line: &str| {
        let start = if line.starts_with([' ', '\t']) { '\\' } else { ' ' };
        format!("{indent}{start}{}\\\n", escaped(line))
    };
    format!("\"\\\n{}{indent}\"", text.split_inclusive('\n').map(line).collect::<String>())
}

fn escaped(text: &str) -> String {
    const NAMED: &str = "\"\\\x07\x08\x0c\n\r\x0b\0\x1b\u{85}\u{a0}\u{2028}\u{2029}";
    let letter = |c: char| match (NAMED.chars().zip("\"\\abfnrv0eN_LP".chars()).find(|pair| pair.0 == c), u32::from(c))
    {
        (Some((_, name)), _) => format!("\\{name}"),
        _ if c == '\t' || is_printable(c) => c.into(),
        (_, code @ ..0x80) => format!("\\x{code:02x}"),
        (_, code @ ..0x10000) => format!("\\u{code:04x}"),
        (_, code) => format!("\\U{code:08x}"),
    };
    text.chars().map(letter).collect()
}
