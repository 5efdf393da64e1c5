//! Estimates the memory of a verb without decoding its input, and reserves it.

use apiserver_admission::decode::DECODED_BYTES_MAX;
use apiserver_request::{
    Batch, Change, Patch, PatchKind, Selection, Target, WatchSet,
    memory::LIST_BYTES,
    protobuf_field,
    state::RequestState,
    status_error::{Result, StatusError},
};
use model::footprint::{Footprint, json_tree_bytes, tree_bytes};
use proto::codec::MessageId;
use serde::de::IgnoredAny;

use super::Api;

/// Copies of an object that a write has at once, both decoded and encoded.
const COPIES: usize = 3;
/// What the YAML parser buffers for each token of a flow sequence.
const YAML_TOKEN_BYTES: usize = 270;
/// The most that YAML aliases, or the copy operations of a JSON patch, expand to.
const EXPANSION_BYTES: usize = 48 << 20;
/// A parsed requirement or value of a selector.
const SELECTOR_TERM_BYTES: usize = 128;
/// Sets of a watch that may always select the same object.
const OVERLAPPING_SETS: usize = 4;
/// The further repetitions in one revision, decoded.
const REPEATED_BYTES_MAX: usize = 8 << 20;

fn decoded_bytes(message: MessageId, raw: &[u8]) -> usize {
    Footprint::of(message, raw).bytes.max(tree_bytes(message, raw))
}

/// 0 for a request without limits, which saves the scan.
fn object_bytes(state: &RequestState, message: MessageId, raw: &[u8]) -> usize {
    if state.memory.is_limited() { COPIES * (decoded_bytes(message, raw) + raw.len()) } else { 0 }
}

impl Api {
    /// Reserves memory for the object of a create or update. A replaced object probably has a similar size.
    pub(super) async fn reserve_sent(
        &self,
        state: &RequestState,
        target: &Target<'_>,
        raw: &[u8],
        is_update: bool,
    ) -> Result<()> {
        if !state.memory.is_limited() {
            return Ok(());
        }
        let message = self.kind_of(target.resource, target.subresource).map(|kind| kind.message);
        let bytes = object_bytes(state, message.unwrap_or(target.resource.message), raw);
        state.memory.reserve_sent(bytes, if is_update { bytes } else { 0 }).await
    }
}

pub(super) async fn reserve_stored(state: &RequestState, message: MessageId, raw: &[u8]) -> Result<()> {
    state.memory.reserve_stored(object_bytes(state, message, raw), raw.len()).await
}

/// For a verb that cannot wait, because it holds a lock or is in the middle of a patch.
pub(super) fn reserve_now(state: &RequestState, message: MessageId, raw: &[u8]) -> Result<()> {
    state.memory.reserve_now(object_bytes(state, message, raw))
}

pub(super) async fn reserve_patch(state: &RequestState, patch: &Patch<'_>) -> Result<()> {
    if patch.kind == PatchKind::Apply {
        return reserve_yaml(state, patch.body).await;
    }
    let parsed_bytes = json_tree_bytes(patch.body);
    if parsed_bytes > DECODED_BYTES_MAX {
        return Err(too_large(format!(
            "the patch would use {} MiB of memory, but the limit is {} MiB; shorten its lists",
            parsed_bytes.div_ceil(1 << 20),
            DECODED_BYTES_MAX >> 20
        )));
    }
    // An escape sequence can hide the name of an operation.
    let may_copy = patch.kind == PatchKind::Json && patch.body.windows(4).any(|at| at == b"copy" || at == br"\u00");
    let bytes = COPIES * (parsed_bytes + patch.body.len());
    state.memory.reserve_sent(bytes, if may_copy { EXPANSION_BYTES } else { bytes }).await
}

/// Reserves memory to parse a JSON body.
///
/// # Errors
/// 413 or 429.
pub async fn reserve_json(state: &RequestState, body: &[u8]) -> Result<()> {
    if !state.memory.is_limited() {
        return Ok(());
    }
    state.memory.reserve_sent(json_tree_bytes(body) + body.len(), 0).await
}

/// Reserves memory to parse a YAML body, which may be JSON.
///
/// # Errors
/// 413 or 429.
pub async fn reserve_yaml(state: &RequestState, body: &[u8]) -> Result<()> {
    if !state.memory.is_limited() {
        return Ok(());
    }
    if serde_json::from_slice::<IgnoredAny>(body).is_ok() {
        let bytes = COPIES * (json_tree_bytes(body) + body.len());
        return state.memory.reserve_sent(bytes, bytes).await;
    }
    // Only the parser knows which of these are within text.
    let tokens = body.iter().filter(|byte| matches!(byte, b',' | b':' | b'?' | b'[' | b'{' | b'\n')).count();
    let bytes = tokens * YAML_TOKEN_BYTES + 2 * COPIES * body.len();
    let expansion = if body.contains(&b'&') && body.contains(&b'*') { EXPANSION_BYTES } else { 0 };
    state.memory.reserve_sent(bytes, COPIES * bytes + expansion).await
}

/// Reserves memory for parsed selectors until the response ends.
///
/// # Errors
/// 429.
pub fn hold_selection(state: &RequestState, Selection { labels, fields }: &Selection) -> Result<()> {
    let bytes = |text: &str| 2 * text.len() + text.matches(',').count() * SELECTOR_TERM_BYTES;
    match bytes(labels) + bytes(fields) {
        0 => Ok(()),
        bytes => state.memory.hold(bytes),
    }
}

pub(super) async fn reserve_watch(state: &RequestState, sets: &[WatchSet]) -> Result<()> {
    sets.iter().try_for_each(|set| hold_selection(state, &set.selection))?;
    if sets.iter().any(|set| set.from == 0) { state.memory.reserve_read(LIST_BYTES).await } else { Ok(()) }
}

/// Checks a batch while its sets still share their objects. Each set gets its own copy when the batch is converted or encoded.
///
/// # Errors
/// 413 if the copies would be too large.
pub(super) fn check_overlap(batch: Batch) -> Result<Batch> {
    fn uid(change: &Change) -> &str {
        protobuf_field::text(&change.object.raw, &[1, 5])
    }
    let mut bytes = 0;
    for changes in batch.changes.chunk_by(|one, next| one.set < next.set && uid(one) == uid(next)) {
        for Change { object, .. } in changes.iter().skip(OVERLAPPING_SETS) {
            bytes += decoded_bytes(object.gvk.message, &object.raw);
            if bytes > REPEATED_BYTES_MAX {
                return Err(too_large(format!(
                    "{} sets of this watch select the same object, and its copies exceed {} MiB; remove overlapping sets",
                    changes.len(),
                    REPEATED_BYTES_MAX >> 20
                )));
            }
        }
    }
    Ok(batch)
}

fn too_large(why: String) -> StatusError {
    StatusError::new(413, "RequestEntityTooLarge", format!("Request entity too large: {why}"))
}
