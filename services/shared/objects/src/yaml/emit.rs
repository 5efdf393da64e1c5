//! Writes YAML in kubectl's format: block style, lists not indented, quotes only if a reader would misinterpret the text.

use std::fmt::Write as _;

use serde_json::Value;

use super::scalar;

/// As kubectl does it. YAML's own limit is 1024 characters.
const KEY_BYTES_MAX: usize = 128;

/// Formats a value as a YAML document, which ends with a line feed.
pub fn to_string(value: &Value) -> String {
    let mut text = String::new();
    match value {
        Value::Object(fields) if !fields.is_empty() => write_fields(&mut text, value, 0, false),
        Value::Array(values) if !values.is_empty() => write_list(&mut text, values, 0, false),
        scalar => {
            write_scalar(&mut text, scalar, 0);
            text.push('\n');
        }
    }
    text
}

fn write_fields(text: &mut String, value: &Value, indent: usize, is_started: bool) {
    let mut is_started = is_started;
    for (name, value) in value.as_object().into_iter().flatten() {
        if !is_started {
            pad(text, indent);
        }
        is_started = false;
        // Readers take a longer key only where a question mark announces it.
        let is_long = name.len() > KEY_BYTES_MAX;
        if is_long {
            text.push_str("? ");
        }
        write_key(text, name);
        if is_long {
            text.push('\n');
            pad(text, indent);
        }
        text.push(':');
        match value {
            Value::Object(fields) if !fields.is_empty() => {
                text.push(if is_long { ' ' } else { '\n' });
                write_fields(text, value, indent + 2, is_long);
            }
            Value::Array(values) if !values.is_empty() => {
                text.push(if is_long { ' ' } else { '\n' });
                write_list(text, values, if is_long { indent + 2 } else { indent }, is_long);
            }
            scalar => {
                text.push(' ');
                write_scalar(text, scalar, indent + 2);
                text.push('\n');
            }
        }
    }
}

fn write_list(text: &mut String, values: &[Value], indent: usize, is_started: bool) {
    let mut is_started = is_started;
    for value in values {
        if !is_started {
            pad(text, indent);
        }
        is_started = false;
        text.push_str("- ");
        match value {
            Value::Object(fields) if !fields.is_empty() => write_fields(text, value, indent + 2, true),
            Value::Array(values) if !values.is_empty() => write_list(text, values, indent + 2, true),
            scalar => {
                write_scalar(text, scalar, indent + 2);
                text.push('\n');
            }
        }
    }
}

fn write_scalar(text: &mut String, value: &Value, indent: usize) {
    match value {
        Value::String(string) => write_text(text, string, indent),
        Value::Array(_) => text.push_str("[]"),
        Value::Object(_) => text.push_str("{}"),
        other => _ = write!(text, "{other}"),
    }
}

/// A key must be on one line.
fn write_key(text: &mut String, key: &str) {
    if key.contains('\n') {
        write_quoted(text, key);
    } else {
        write_text(text, key, 0);
    }
}

fn write_text(text: &mut String, string: &str, indent: usize) {
    let is_printable = string.chars().all(|c| c == '\n' || is_printable(c));
    if is_printable && string.contains('\n') && !string.starts_with([' ', '\n', '\t']) && !has_trailing_space(string) {
        write_block(text, string, indent);
    } else if !is_printable || string.contains('\n') {
        write_quoted(text, string);
    } else if needs_quotes(string) {
        // Double quotes for text that looks like another type, single quotes for text with YAML syntax.
        if is_other_type(string) {
            write_quoted(text, string);
        } else {
            _ = write!(text, "'{}'", string.replace('\'', "''"))
        }
    } else {
        text.push_str(string);
    }
}

/// Writes a JSON string, which is valid in YAML if more characters are escaped.
fn write_quoted(text: &mut String, string: &str) {
    for char in Value::from(string).to_string().chars() {
        if is_printable(char) { text.push(char) } else { _ = write!(text, "\\u{:04x}", u32::from(char)) }
    }
}

/// Whether YAML allows the character unescaped. Some parsers treat U+2028 and U+2029 as line breaks.
fn is_printable(char: char) -> bool {
    !char.is_control() && !matches!(char, '\u{feff}' | '\u{fffe}' | '\u{ffff}' | '\u{2028}' | '\u{2029}')
}

fn write_block(text: &mut String, string: &str, indent: usize) {
    let body = string.trim_end_matches('\n');
    let chomping = match string.len() - body.len() {
        0 => "-",
        1 => "",
        _ => "+",
    };
    text.push('|');
    text.push_str(chomping);
    let lines = if chomping == "+" { &string[..string.len() - 1] } else { body };
    for line in lines.split('\n') {
        text.push('\n');
        if !line.is_empty() {
            pad(text, indent.max(2));
            text.push_str(line);
        }
    }
}

fn pad(text: &mut String, indent: usize) {
    text.extend(std::iter::repeat_n(' ', indent));
}

fn has_trailing_space(string: &str) -> bool {
    string.split('\n').any(|line| line.ends_with([' ', '\t']))
}

/// Whether the text would be read as a boolean, a number or null without quotes.
fn is_other_type(string: &str) -> bool {
    !matches!(scalar::plain(string), Ok(Value::String(_))) || is_date(string)
}

/// Go's YAML library quotes dates, since older parsers read them as timestamps.
fn is_date(string: &str) -> bool {
    let bytes = string.as_bytes();
    bytes.len() >= 8
        && bytes[..4].iter().all(u8::is_ascii_digit)
        && bytes[4] == b'-'
        && bytes[5].is_ascii_digit()
        && string.chars().all(|c| c.is_ascii_digit() || matches!(c, '-' | ':' | 'T' | 't' | 'Z' | '.' | '+' | ' '))
}

fn needs_quotes(string: &str) -> bool {
    is_other_type(string)
        || string.starts_with([
            '-', '?', ':', ',', '[', ']', '{', '}', '#', '&', '*', '!', '|', '>', '\'', '"', '%', '@', '`', ' ', '=',
        ]) && !is_plain_dash(string)
        || string.ends_with([' ', ':'])
        || string.contains(": ")
        || string.contains(" #")
        || string.starts_with("...")
        || string == "<<"
}

/// `-x` is text; `- x` would be a list.
fn is_plain_dash(string: &str) -> bool {
    matches!(string.as_bytes(), [b'-' | b'?' | b':', next, ..] if *next != b' ') && !string.starts_with("---")
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::json;

    use super::*;

    #[test]
    fn values_are_written_as_kubectl_writes_them() {
        let value = json!({
            "apiVersion": "v1", "empty": {}, "none": [], "null": null, "number": 3, "ok": true,
            "list": [{"name": "a", "args": ["-c", "x: y", "*"]}, [1, 2]],
            "text": {"bool": "true", "number": "8", "date": "2026-01-01T00:00:00Z", "empty": "", "colon": "a: b", "quote": "it's",
                "lines": "one\ntwo\n", "cut": "one\ntwo", "tab": "a\tb", "plain": "it is: fine", "hash": "#x", "y": "y"},
        });
        expect![[r##"
            apiVersion: v1
            empty: {}
            none: []
            "null": null
            number: 3
            ok: true
            list:
            - name: a
              args:
              - -c
              - 'x: y'
              - '*'
            - - 1
              - 2
            text:
              bool: "true"
              number: "8"
              date: "2026-01-01T00:00:00Z"
              empty: ""
              colon: 'a: b'
              quote: it's
              lines: |
                one
                two
              cut: |-
                one
                two
              tab: "a\tb"
              plain: 'it is: fine'
              hash: '#x'
              "y": "y"
        "##]]
        .assert_eq(&to_string(&value));
    }

    #[test]
    fn long_keys_are_announced() {
        let key = "k".repeat(129);
        let value = json!({"a": {&key: {"b": 1, "c": 2}}, &key: [1, 2]});
        let expected = format!("a:\n  ? {key}\n  : b: 1\n    c: 2\n? {key}\n: - 1\n  - 2\n");
        assert_eq!(to_string(&value), expected);
        assert_eq!(crate::yaml::parse(&expected, "x").unwrap()[0].value, value);
        assert_eq!(to_string(&json!({&key[1..]: 1})), format!("{}: 1\n", &key[1..]));
    }

    #[test]
    fn what_is_written_reads_back() {
        let long = "k".repeat(2000);
        let short = [
            "a", "", " a", "a ", "- a", "-a", "a:", "a: b", "a #b", "0x1", "1e3", "~", "null", "|", "a\n", "a\n\n",
            "\na", "a\n b \n", "é", "'", "\"", "%", "[x", "{", "<<", "=", "\u{7f}", "1_0", "---", "yes", "---a",
            "--- a", "... a", "a\nb: c", "a\n--- b",
        ];
        for string in short.into_iter().chain([long.as_str()]) {
            let value = json!({"v": string, "l": [string, [string]], string: {string: string}});
            let written = to_string(&value);
            let read = crate::yaml::parse(&written, "x")
                .unwrap_or_else(|error| panic!("{string:?} written as {written:?}: {error}"));
            assert_eq!(read[0].value, value, "{written}");
        }
    }
}
