//! Parses the times and durations of flags and settings (docs/reference/input.md).
//!
//! Fields of Kubernetes' API types keep Go's syntax, which [`proto::duration`] parses.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod duration;
pub mod time;
pub mod zone;

/// Removes surrounding whitespace, and replaces other whitespace, such as a pasted no-break space, with one space.
fn normalize_spaces(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
