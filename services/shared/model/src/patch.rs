//! Patches: JSON patch (RFC 6902), merge patch (RFC 7386), strategic merge patch, and the three-way merge of `apply`.
//!
//! Strategic merge patches use the merge keys of lists in the schema. Custom objects have no schema: their lists are
//! replaced.

mod elements;
mod operations;
mod reach;
mod shape;
mod strategic;
mod three_way;

use proto::codec::{self, MessageId};
use serde_json::Value;

use reach::Reach;
use shape::Shape;

/// Why a patch cannot be applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The patch itself is invalid (400).
    #[error("{0}")]
    Malformed(String),
    /// The patch cannot be applied to this object (422).
    #[error("{0}")]
    Inapplicable(String),
}

#[derive(Debug, thiserror::Error)]
enum JsonPatchError {
    #[error(transparent)]
    TestFailed(Error),
    #[error(transparent)]
    Other(#[from] Error),
}

/// Applies a JSON patch.
///
/// # Errors
/// If the patch is malformed or too large, or an operation fails. Then no operation is applied.
pub fn json(object: &Value, patch: &[u8]) -> Result<Value, Error> {
    operations::apply(object, patch).map_err(|(JsonPatchError::TestFailed(error) | JsonPatchError::Other(error))| error)
}

/// Applies a JSON patch like [`json`]; `None` if one of its `test` operations fails.
pub fn json_if_tests_pass(object: &Value, patch: &[u8]) -> Result<Option<Value>, Error> {
    match operations::apply(object, patch) {
        Ok(patched) => Ok(Some(patched)),
        Err(JsonPatchError::TestFailed(_)) => Ok(None),
        Err(JsonPatchError::Other(error)) => Err(error),
    }
}

/// Applies a merge patch.
///
/// # Errors
/// If the patch is not a JSON object.
pub fn merge(object: &Value, patch: &[u8]) -> Result<Value, Error> {
    let mut result = object.clone();
    json_patch::merge(&mut result, &parsed(patch)?);
    Ok(result)
}

/// Applies a strategic merge patch to an object of the given message.
///
/// # Errors
/// If the patch is not a JSON object, or has an unknown or misplaced directive.
pub fn strategic(message: MessageId, object: &Value, patch: &[u8]) -> Result<Value, Error> {
    strategic::apply(Shape::Message(message), object.clone(), &parsed(patch)?)
}

/// A parsed merge patch or strategic merge patch for encoded objects of one message.
///
/// Convert the result of [`Self::select`] to JSON, patch it, encode it, and [`Self::splice`] it into the object.
#[derive(Debug)]
pub struct MergePatch {
    message: MessageId,
    document: Value,
    reach: Reach,
}

impl MergePatch {
    /// # Errors
    /// Returns an error if the patch is not a JSON object.
    pub fn parse(message: MessageId, patch: &[u8]) -> Result<Self, Error> {
        let document = parsed(patch)?;
        let reach = document.as_object().map_or(Reach::Whole, |fields| Reach::of(message, fields));
        Ok(Self { message, document, reach })
    }

    pub fn document(&self) -> &Value {
        &self.document
    }

    /// The encoded object without the fields that the patch does not read.
    ///
    /// # Errors
    /// Returns an error if the object is malformed.
    pub fn select(&self, stored: &[u8]) -> Result<Vec<u8>, codec::Error> {
        self.reach.select(stored)
    }

    /// As [`merge`].
    pub fn apply(&self, mut object: Value) -> Value {
        json_patch::merge(&mut object, &self.document);
        object
    }

    /// As [`strategic()`].
    ///
    /// # Errors
    /// Returns an error for an unknown or misplaced directive.
    pub fn apply_strategic(&self, object: Value) -> Result<Value, Error> {
        strategic::apply(Shape::Message(self.message), object, &self.document)
    }

    /// The whole encoded object, given its patched selection.
    ///
    /// # Errors
    /// Returns an error if either is malformed.
    pub fn splice(&self, stored: &[u8], patched: &[u8]) -> Result<Vec<u8>, codec::Error> {
        self.reach.splice(stored, patched)
    }
}

/// The three-way merge of `apply`: the strategic merge patch that updates `current` to what `modified` declares.
///
/// Removes fields that `original` (the last applied configuration) has and `modified` lacks. Keeps fields that others have
/// set. The patch is empty if nothing has to change. Without a message (custom objects) the result is a merge patch.
///
/// # Errors
/// If an element of a list lacks the list's merge key.
pub fn three_way(
    message: Option<MessageId>,
    original: Option<&Value>,
    modified: &Value,
    current: &Value,
) -> Result<Value, Error> {
    three_way::difference(message.map_or(Shape::Free, Shape::Message), original, modified, current)
}

fn parsed(patch: &[u8]) -> Result<Value, Error> {
    match serde_json::from_slice(patch) {
        Ok(patch @ Value::Object(_)) => Ok(patch),
        Ok(_) => Err(Error::Malformed("the patch must be a JSON object".to_owned())),
        Err(problem) => Err(Error::Malformed(format!("the patch is not valid JSON: {problem}"))),
    }
}

#[cfg(test)]
mod tests;
