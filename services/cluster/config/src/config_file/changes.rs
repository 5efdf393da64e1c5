//! Values whose meaning differs between releases. Pure.

use serde_json::Value;

#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    /// The first major and minor version with the new meaning.
    pub version: (u32, u32),
    /// Includes a spelling that all versions read the same way. Never quotes the value, which may be a secret.
    pub description: &'static str,
}

const EMPTY_LIST: Change = Change {
    version: (0, 4),
    description: "[] means an empty list instead of the default: write null for the default, or \"\" for an empty list",
};
const SEPARATORS: Change = Change {
    version: (0, 4),
    description: "spaces around commas, empty elements and a final line break are ignored: remove them",
};

/// Compares a value in a file with the flag values that this build derives from it.
pub(super) fn find(written: &Value, derived: &[String]) -> Option<Change> {
    let elements = written.as_array().map_or(std::slice::from_ref(written), Vec::as_slice);
    if elements.is_empty() {
        return (!derived.is_empty()).then_some(EMPTY_LIST);
    }
    // All versions join lists with commas, and prefix relative paths with a directory.
    let mut derived = derived.iter().flat_map(|value| value.split(','));
    let mut written = elements.iter().filter_map(Value::as_str).flat_map(|text| text.split(','));
    let is_same = written.all(|written| derived.any(|derived| derived.ends_with(written)));
    (!is_same).then_some(SEPARATORS)
}
