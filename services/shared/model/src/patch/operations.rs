//! JSON patch (RFC 6902), with the liberties that clients of Kubernetes count on:
//!
//! - A missing field of an existing object is null: it can be tested, replaced and copied.
//! - A missing `value` is null.
//! - A negative index counts from the end of a list.

use json_patch::{AddOperation, PatchErrorKind, PatchOperation, jsonptr::PointerBuf};
use serde_json::{Map, Value};

use super::{Error, JsonPatchError};
use crate::footprint::json_tree_bytes;

/// Operations in one JSON patch.
const OPERATIONS_MAX: usize = 10_000;
/// Bytes that the copy operations of one JSON patch may add. Without a limit each could double the object.
const COPIED_BYTES_MAX: usize = 3 * 1024 * 1024;
/// The memory of those copies. Small values take far more than their text.
const COPIED_MEMORY_MAX: usize = 24 << 20;
/// Levels of the result. Without a limit each operation could put a value below the deepest one.
const DEPTH_MAX: usize = 120;
/// Values that the operations of one JSON patch may move: those that go deeper, and the elements behind a changed place of a
/// list.
const MOVED_MAX: usize = 20_000_000;

pub(super) fn apply(object: &Value, patch: &[u8]) -> Result<Value, JsonPatchError> {
    let (mut result, mut work) = (object.clone(), Work::default());
    for (at, operation) in parse(patch)?.into_iter().enumerate() {
        let Some(operation) = strict(operation, &result) else { continue };
        work.count(&operation, &result)?;
        json_patch::patch(&mut result, &[operation]).map_err(|problem| {
            let error =
                Error::Inapplicable(format!("the JSON patch's operation {at}: {}: {}", problem.kind, problem.path));
            match problem.kind {
                PatchErrorKind::TestFailed => JsonPatchError::TestFailed(error),
                _ => error.into(),
            }
        })?;
    }
    if !result.is_object() {
        return Err(Error::Inapplicable("the result of the JSON patch is not an object".to_owned()).into());
    }
    Ok(result)
}

/// What the operations of a patch have cost so far.
#[derive(Default)]
struct Work {
    copied_bytes: usize,
    copied_memory: usize,
    moved: usize,
}

impl Work {
    /// Counts an operation before it runs.
    fn count(&mut self, operation: &PatchOperation, object: &Value) -> Result<(), Error> {
        let at = |path: &PointerBuf| object.pointer(path.as_str());
        let (inserted, removed, placed) = match operation {
            PatchOperation::Test(_) => return Ok(()),
            PatchOperation::Add(add) => (Some(&add.path), None, Some(&add.value)),
            PatchOperation::Remove(remove) => (None, Some(&remove.path), None),
            PatchOperation::Replace(replace) => (None, None, Some(&replace.value)),
            PatchOperation::Move(moved) => {
                let goes_deeper = moved.path.count() > moved.from.count();
                (Some(&moved.path), Some(&moved.from), at(&moved.from).filter(|_| goes_deeper))
            }
            PatchOperation::Copy(copy) => {
                let text = at(&copy.from).map(Value::to_string).unwrap_or_default();
                self.copied_bytes += text.len();
                self.copied_memory += json_tree_bytes(text.as_bytes());
                (Some(&copy.path), None, at(&copy.from))
            }
        };
        if self.copied_bytes > COPIED_BYTES_MAX {
            return Err(Error::Malformed(format!("the JSON patch copies more than {COPIED_BYTES_MAX} bytes")));
        }
        if self.copied_memory > COPIED_MEMORY_MAX {
            let limit = COPIED_MEMORY_MAX >> 20;
            return Err(Error::Malformed(format!("the JSON patch copies more than {limit} MiB of decoded values")));
        }
        if placed.is_some_and(|value| operation.path().count() + self.levels(value) > DEPTH_MAX) {
            return Err(Error::Malformed(format!("the JSON patch nests values deeper than {DEPTH_MAX} levels")));
        }
        self.moved += inserted.into_iter().chain(removed).filter_map(|path| behind(object, path)).sum::<usize>();
        if self.moved > MOVED_MAX {
            let remedy = "replace the list in one operation";
            return Err(Error::Malformed(format!("the JSON patch moves more than {MOVED_MAX} values: {remedy}")));
        }
        Ok(())
    }

    /// Levels of lists and objects in a value, which the parser or [`DEPTH_MAX`] has bounded.
    fn levels(&mut self, value: &Value) -> usize {
        self.moved += 1;
        match value {
            Value::Array(elements) => 1 + elements.iter().map(|inner| self.levels(inner)).max().unwrap_or_default(),
            Value::Object(fields) => 1 + fields.values().map(|inner| self.levels(inner)).max().unwrap_or_default(),
            _ => 0,
        }
    }
}

/// The elements from a place of a list to its end; `None` if the path names no such place.
fn behind(object: &Value, path: &PointerBuf) -> Option<usize> {
    let (parent, index) = path.as_str().rsplit_once('/')?;
    object.pointer(parent)?.as_array()?.len().checked_sub(index.parse().ok()?)
}

fn parse(patch: &[u8]) -> Result<Vec<PatchOperation>, Error> {
    let malformed = |problem: serde_json::Error| Error::Malformed(format!("the JSON patch: {problem}"));
    let operations: Option<Vec<Option<Map<String, Value>>>> = serde_json::from_slice(patch).map_err(malformed)?;
    let operations = operations.unwrap_or_default();
    if operations.len() > OPERATIONS_MAX {
        let count = operations.len();
        return Err(Error::Malformed(format!(
            "the JSON patch has {count} operations, but at most {OPERATIONS_MAX} are allowed"
        )));
    }
    // As in Kubernetes, only a wrong type makes an operation malformed. One that is unknown or incomplete fails.
    let parse = |operation: Option<Map<String, Value>>| {
        let mut fields = operation.unwrap_or_default();
        let is_text = |name: &&str| fields.get(*name).is_none_or(|value| value.is_string() || value.is_null());
        if let Some(name) = ["op", "path", "from"].into_iter().find(|name| !is_text(name)) {
            return Err(Error::Malformed(format!("invalid JSON patch: {name} must be a string")));
        }
        fields.entry("value").or_insert(Value::Null);
        serde_json::from_value(Value::Object(fields))
            .map_err(|problem| Error::Inapplicable(format!("the JSON patch: {problem}")))
    };
    operations.into_iter().map(parse).collect()
}

/// The operation that does the same to this object by RFC 6902; `None` if there is nothing to do.
fn strict(mut operation: PatchOperation, object: &Value) -> Option<PatchOperation> {
    let (path, from, is_insert) = match &mut operation {
        PatchOperation::Add(add) => (&mut add.path, None, true),
        PatchOperation::Remove(remove) => (&mut remove.path, None, false),
        PatchOperation::Replace(replace) => (&mut replace.path, None, false),
        PatchOperation::Test(test) => (&mut test.path, None, false),
        PatchOperation::Move(moved) => (&mut moved.path, Some(&mut moved.from), false),
        PatchOperation::Copy(copy) => (&mut copy.path, Some(&mut copy.from), true),
    };
    count_from_start(path, object, is_insert);
    if let Some(from) = from {
        count_from_start(from, object, false);
    }
    let add = |path, value| Some(PatchOperation::Add(AddOperation { path, value }));
    match operation {
        PatchOperation::Test(test) if test.value.is_null() && lacks_field(object, &test.path) => None,
        PatchOperation::Replace(replace) if lacks_field(object, &replace.path) => add(replace.path, replace.value),
        PatchOperation::Copy(copy) if lacks_field(object, &copy.from) => add(copy.path, Value::Null),
        other => Some(other),
    }
}

/// Replaces negative indices. An insert at -1 is one behind the last element.
fn count_from_start(path: &mut PointerBuf, object: &Value, is_insert: bool) {
    if !path.as_str().contains("/-") {
        return;
    }
    let (mut counted, mut parent) = (String::new(), Some(object));
    let mut tokens = path.as_str().split('/').skip(1).peekable();
    while let Some(token) = tokens.next() {
        let behind = usize::from(is_insert && tokens.peek().is_none());
        let from_end = token.strip_prefix('-').and_then(|digits| digits.parse::<usize>().ok()).filter(|back| *back > 0);
        let index = parent.and_then(Value::as_array).and_then(|list| (list.len() + behind).checked_sub(from_end?));
        let step = index.map_or_else(|| format!("/{token}"), |index| format!("/{index}"));
        parent = parent.and_then(|parent| parent.pointer(&step));
        counted.push_str(&step);
    }
    if let Ok(counted) = counted.parse() {
        *path = counted;
    }
}

/// Whether only the last part of the path is missing.
fn lacks_field(object: &Value, path: &PointerBuf) -> bool {
    let parent = path.as_str().rsplit_once('/').and_then(|(parent, _)| object.pointer(parent));
    parent.is_some_and(Value::is_object) && object.pointer(path.as_str()).is_none()
}
