//! Parses the YAML or JSON documents of a file. Pure.

use objects::yaml::{self, Document, Error};
use serde_json::Value;

use crate::lookalike::{describe_blank, is_blank};

/// Limit on comments without a preceding space. The text is parsed again for each.
const REPAIRS_MAX: usize = 200;

/// Parses all documents, and skips empty ones.
///
/// # Errors
/// Returns the first syntax error or duplicate key.
pub fn parse(text: &str, source: &str) -> Result<Vec<Document>, Error> {
    parse_within(text, source, usize::MAX)
}

/// Like [`parse`], with a limit on the number of values.
pub fn parse_within(text: &str, source: &str, values_max: usize) -> Result<Vec<Document>, Error> {
    let (documents, duplicates) = parse_syntax(text, source, values_max)?;
    duplicates.into_iter().next().map_or(Ok(documents), Err)
}

/// Like [`parse`], but rejects a second document.
pub fn parse_single(text: &str, source: &str) -> Result<Option<Document>, Error> {
    let mut documents = parse(text, source)?;
    if let Some(second) = documents.get(1) {
        return Err(second.error(second.start(), "expected exactly one document, but a second one starts here"));
    }
    Ok(documents.pop())
}

/// Parses as kubectl and etcd do: `80.0` is an integer, and the last of duplicate keys wins. Also returns the duplicates.
pub fn parse_lenient(text: &str, source: &str, values_max: usize) -> Result<(Vec<Document>, Vec<Error>), Error> {
    let (mut documents, duplicates) = parse_syntax(text, source, values_max)?;
    for document in &mut documents {
        // A line that is indented with no-break spaces becomes a top-level key.
        for key in document.value.as_object().into_iter().flat_map(|fields| fields.keys()) {
            if let Some(blank) = key.chars().find(|character| is_blank(*character)) {
                return Err(document.error(document.position_of(key), blank_message(blank)));
            }
        }
        convert_whole_numbers(&mut document.value);
    }
    Ok((documents, duplicates))
}

/// Replaces a `List` with its items. Items of a typed list, such as `PodList`, may omit apiVersion and kind.
pub fn expand_lists(mut document: Document) -> Vec<Document> {
    let kind = document.value["kind"].as_str().and_then(|kind| kind.strip_suffix("List")).map(str::to_owned);
    let Some(kind) = kind else { return vec![document] };
    let is_unnamed = document.value["metadata"]["name"].is_null();
    let items = match document.value.get_mut("items") {
        Some(Value::Array(items)) => std::mem::take(items),
        Some(Value::Null) if is_unnamed => Vec::new(),
        _ => return vec![document],
    };
    let expand = |(index, mut item): (usize, Value)| {
        if let Some(fields) = item.as_object_mut().filter(|_| !kind.is_empty()) {
            fields.entry("apiVersion").or_insert_with(|| document.value["apiVersion"].as_str().into());
            fields.entry("kind").or_insert_with(|| kind.as_str().into());
        }
        expand_lists(document.element(&format!("items[{index}]"), item))
    };
    items.into_iter().enumerate().flat_map(expand).collect()
}

/// The spelling of a number or boolean, since YAML reads `off` as false and `010` as 8. `None` for an alias.
pub fn as_written<'text>(text: &'text str, document: &Document, field: &str) -> Option<&'text str> {
    let (text, position) = (text.trim_start_matches('\u{feff}'), document.value_position_of(field));
    let rest = &text[offset(text, position.line, position.column)?..];
    rest.split(|c: char| !c.is_ascii_alphanumeric() && !"+-._".contains(c)).next().filter(|word| !word.is_empty())
}

fn parse_syntax(text: &str, source: &str, values_max: usize) -> Result<(Vec<Document>, Vec<Error>), Error> {
    let parse = |text: &str| yaml::parse_with_duplicates_within(text, source, values_max);
    let (mut text, mut repairs) = (text.trim_start_matches('\u{feff}').to_owned(), 0);
    let (documents, duplicates) = loop {
        let error = match parse(&text) {
            Ok(parsed) => break parsed,
            Err(error) => error,
        };
        // Go's parser accepts a comment directly after a quote or bracket.
        let Some(comment) = unseparated_comment(&text, &error).filter(|_| repairs < REPAIRS_MAX) else {
            let is_cause = |_: &Error| parse(&text.replace(is_blank, " ")).err().as_ref() != Some(&error);
            return Err(misplaced_blank(&text, source, error.line).filter(is_cause).unwrap_or(error));
        };
        text.insert(comment, ' ');
        repairs += 1;
    };
    // If no colon is followed by a plain space, the whole document is one string.
    let string = documents.iter().find(|document| document.value.as_str().is_some_and(|all| all.contains(is_blank)));
    match string.and_then(|document| misplaced_blank(&text, source, document.start().line)) {
        Some(error) => Err(error),
        None => Ok((documents, duplicates)),
    }
}

fn unseparated_comment(text: &str, error: &Error) -> Option<usize> {
    let start = offset(text, error.line, error.column)?;
    (text[start..].starts_with('#') && error.message.starts_with("comments must be separated")).then_some(start)
}

/// Finds an invisible character where the syntax needs a space, on the nearest line up to `last_line`.
fn misplaced_blank(text: &str, source: &str, last_line: usize) -> Option<Error> {
    let in_line = |(index, line): (usize, &str)| {
        let mut pairs = " ".chars().chain(line.chars()).zip(line.chars()).enumerate();
        let (column, (_, blank)) = pairs.find(|(_, (before, own))| is_blank(*own) && !before.is_alphanumeric())?;
        Some((index + 1, column + 1, blank))
    };
    let (line, column, blank) = text.lines().take(last_line).enumerate().filter_map(in_line).max()?;
    Some(Error { file: source.to_owned(), line, column, message: blank_message(blank) })
}

fn blank_message(blank: char) -> String {
    format!("{}: remove it, or replace it with a plain space", describe_blank(blank))
}

/// The byte offset of a position. Lines end with LF, CRLF or CR.
fn offset(text: &str, line: usize, column: usize) -> Option<usize> {
    let ends = text.match_indices(['\n', '\r']).filter(|(at, _)| !text[*at..].starts_with("\r\n"));
    let start = std::iter::once(0).chain(ends.map(|(at, _)| at + 1)).nth(line.checked_sub(1)?)?;
    Some(start + text[start..].char_indices().nth(column.checked_sub(1)?)?.0)
}

fn convert_whole_numbers(value: &mut Value) {
    match value {
        Value::Array(list) => list.iter_mut().for_each(convert_whole_numbers),
        Value::Object(fields) => fields.values_mut().for_each(convert_whole_numbers),
        Value::Number(number) if number.is_f64() => {
            if let Some(whole) = number.as_f64().filter(|number| number.fract() == 0.0 && number.abs() < 9.0e15) {
                *value = Value::from(whole as i64);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn misplaced_no_break_spaces_are_reported() {
        for (text, position) in [
            ("a:_1\nb: 2\n", "1:3"),
            ("a: 1\nb:_2\n", "2:3"),
            ("a:_1\n", "1:3"),
            ("a:\n__b: 1\n", "2:1"),
            ("{\"a\":_{\"b\": 1}}", "1:6"),
        ] {
            let error = parse_lenient(&text.replace('_', "\u{a0}"), "f", 100).unwrap_err().to_string();
            assert!(error.starts_with(&format!("f:{position}: unexpected no-break space (U+00A0)")), "{text}: {error}");
        }
    }

    #[test]
    fn no_break_spaces_in_values_are_content() {
        assert_eq!(parse("a: 'b:\u{a0}c'", "f").unwrap()[0].value, json!({"a": "b:\u{a0}c"}));
        assert!(!parse("a: 'b:\u{a0}c'\nd: e: f", "f").unwrap_err().message.contains("no-break"));
    }

    #[test]
    fn duplicate_keys_and_extra_documents_are_rejected() {
        assert_eq!(parse("a: 1\na: 2", "f").unwrap_err().line, 2);
        assert_eq!(parse_single("a: 1\n---\na: 2", "f").unwrap_err().line, 3);
        assert!(parse_single("---\na: '1'#comment\n---\n", "f").unwrap().is_some());
    }

    #[test]
    fn typed_nested_and_empty_lists_are_expanded() {
        let text =
            "kind: List\nitems:\n- {kind: List, items: null}\n- kind: PodList\n  apiVersion: v1\n  items:\n  - a: 1";
        let items = expand_lists(parse(text, "f").unwrap().remove(0));
        assert_eq!((items.len(), items[0].start().line), (1, 7));
        assert_eq!(items[0].value, json!({"a": 1, "apiVersion": "v1", "kind": "Pod"}));
    }

    #[test]
    fn spelling_is_found_with_any_line_ending() {
        for end in ["\n", "\r\n", "\r"] {
            let text = format!("\u{feff}a: 1{end}é: 010{end}");
            assert_eq!(as_written(&text, &parse(&text, "f").unwrap()[0], "é"), Some("010"));
        }
    }

    #[test]
    fn fuzz_files_do_not_panic() {
        let samples = [&b"kind: 'PodList'#a\nitems:\n- {a: 1.0}\n"[..], b"\xff\xfea\0:\0 \0b\0"];
        fuzzing::fuzz(&samples, &["\u{a0}", "\u{feff}", "\r", "---\n", "#"], |bytes| {
            let Ok(text) = crate::text::decode(bytes) else { return false };
            let Ok((documents, _)) = parse_lenient(&text, "f", 1000) else { return false };
            documents.into_iter().flat_map(expand_lists).count() > 0
        });
    }
}
