//! Reads YAML and JSON manifests, and writes YAML.
//!
//! Scalars follow YAML 1.1, as in kubectl: `0440` is octal, `yes` is true. Documents know the line and column of each field,
//! for error messages.

mod build;
mod emit;
mod json;
mod path;
mod scalar;

use std::{collections::HashMap, sync::Arc};

use serde_json::Value;

pub use emit::to_string;

#[deprecated(note = "use `Position`")]
pub type Place = Position;
use path::Path;

/// One document as JSON, with the positions of its fields.
#[derive(Clone, Debug)]
pub struct Document {
    pub value: Value,
    source: String,
    start: Position,
    /// Positions in the whole document, also if this is an element of a `kind: List`.
    positions: Arc<HashMap<Path, FieldPositions>>,
    /// The path of this document's root.
    root: Path,
}

/// A position in a manifest; line and column start at 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub line: usize,
    pub column: usize,
}

#[derive(Clone, Copy, Debug)]
struct FieldPositions {
    key: Position,
    value: Position,
}

/// A syntax error in a manifest, and its position.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}:{line}:{column}: {message}")]
pub struct Error {
    pub file: String,
    pub line: usize,
    pub column: usize,
    pub message: String,
}

/// Nesting limit.
const DEPTH_MAX: usize = 120;
/// Limit on the values that anchors and aliases expand to, against "billion laughs" attacks.
const ALIASED_MAX: usize = 400_000;
/// Text in anchors and aliases counts as one more value per this many bytes.
const TEXT_BYTES: usize = 256;

/// Parses all documents, and skips empty ones.
///
/// # Errors
/// The first error: invalid syntax, an unknown alias, a duplicate key, or a value that JSON lacks.
pub fn parse(text: &str, source: &str) -> Result<Vec<Document>, Error> {
    parse_within(text, source, usize::MAX)
}

/// As [`parse`], with a limit for untrusted text: a value may need a hundred times as much memory as its text.
///
/// # Errors
/// As [`parse`], and if the text has more than `values_max` values.
pub fn parse_within(text: &str, source: &str, values_max: usize) -> Result<Vec<Document>, Error> {
    parse_with(text, source, values_max, None)
}

/// As [`parse`], but of a key that a map has twice the last value counts, as in kubectl. Also returns where that happened.
///
/// # Errors
/// As [`parse`].
pub fn parse_with_duplicates(text: &str, source: &str) -> Result<(Vec<Document>, Vec<Error>), Error> {
    parse_with_duplicates_within(text, source, usize::MAX)
}

/// As [`parse_with_duplicates`], with the limit of [`parse_within`].
///
/// # Errors
/// As [`parse_within`].
pub fn parse_with_duplicates_within(
    text: &str,
    source: &str,
    values_max: usize,
) -> Result<(Vec<Document>, Vec<Error>), Error> {
    let mut duplicates = Vec::new();
    Ok((parse_with(text, source, values_max, Some(&mut duplicates))?, duplicates))
}

/// Without a list for `duplicates`, the first one is an error.
fn parse_with(
    text: &str,
    source: &str,
    values_max: usize,
    mut duplicates: Option<&mut Vec<Error>>,
) -> Result<Vec<Document>, Error> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    if text.trim_start().starts_with(['{', '[']) {
        match json::parse(text, source, values_max, duplicates.as_deref_mut()) {
            Ok(documents) => return Ok(documents),
            // It may be YAML in flow style, which also starts with a brace.
            Err(problem) => {
                duplicates.iter_mut().for_each(|found| found.clear());
                return build::parse(text, source, values_max, duplicates).map_err(|_| problem);
            }
        }
    }
    build::parse(text, source, values_max, duplicates)
}

impl Document {
    /// The name of the file or other source.
    pub fn source(&self) -> &str {
        &self.source
    }

    /// The beginning of the document.
    pub fn start(&self) -> Position {
        self.start
    }

    /// The position of a field's name (`spec.containers[0].image`) or of a list element. For a missing field that of its
    /// nearest ancestor.
    pub fn position_of(&self, path: &str) -> Position {
        self.nearest(path).map_or(self.start, |positions| positions.key)
    }

    /// The position of a field's value. For a missing field as [`Self::position_of`].
    pub fn value_position_of(&self, path: &str) -> Position {
        self.nearest(path).map_or(self.start, |positions| positions.value)
    }

    /// An error at a position of this document.
    pub fn error(&self, position: Position, message: impl Into<String>) -> Error {
        Error { file: self.source.clone(), line: position.line, column: position.column, message: message.into() }
    }

    /// An item of a `kind: List` as a document of its own.
    pub fn element(&self, path: &str, value: Value) -> Document {
        let (source, positions) = (self.source.clone(), self.positions.clone());
        Document { value, source, start: self.value_position_of(path), positions, root: self.root.then(path).then(".") }
    }

    fn nearest(&self, path: &str) -> Option<&FieldPositions> {
        // Each dot or bracket ends the path of an ancestor.
        let ends = path.match_indices(['.', '[']).map(|(at, _)| at).chain([path.len()]);
        let (mut reached, mut from, mut found) = (self.root, 0, None);
        for end in ends {
            reached = reached.then(&path[from..end]);
            from = end;
            found = self.positions.get(&reached).or(found);
        }
        found
    }
}

fn error(source: &str, position: Position, message: impl Into<String>) -> Error {
    Error { file: source.to_owned(), line: position.line, column: position.column, message: message.into() }
}

/// Notes a key that is given twice, or refuses it.
fn duplicate(found: &mut Option<&mut Vec<Error>>, source: &str, position: Position, key: &str) -> Result<(), Error> {
    let problem = error(source, position, format!("key {key:?} already set in map"));
    let Some(found) = found else { return Err(problem) };
    found.push(problem);
    Ok(())
}

fn too_many(source: &str, position: Position, values_max: usize) -> Error {
    error(source, position, format!("more than {values_max} values"))
}

#[cfg(test)]
mod tests;
