//! Entries of Docker's `json-file` logs. Pure.

use std::{borrow::Cow, io::Write};

use jiff::Timestamp;
use serde::Deserialize;

/// One log entry: a line, or a part of a long line.
#[derive(Deserialize)]
struct Entry<'a> {
    #[serde(borrow, default)]
    log: Cow<'a, str>,
    #[serde(borrow, default)]
    time: Cow<'a, str>,
}

impl<'a> Entry<'a> {
    /// None for invalid entries: a power failure leaves truncated ones and zeros.
    fn parse(raw: &'a [u8]) -> Option<Self> {
        let start = raw.iter().position(|byte| *byte != 0)?;
        serde_json::from_slice(&raw[start..]).ok()
    }
}

/// Whether an entry ends with a newline.
pub fn ends_line(raw: &[u8]) -> bool {
    Entry::parse(raw).is_some_and(|entry| entry.log.ends_with('\n'))
}

/// Filters lines by time and adds timestamps.
pub struct Lines {
    timestamps: bool,
    since: Option<Timestamp>,
    /// The last entry did not end its line.
    is_open: bool,
    is_shown: bool,
}

impl Lines {
    pub fn new(timestamps: bool, since: Option<Timestamp>) -> Self {
        Self { timestamps, since, is_open: false, is_shown: true }
    }

    pub fn push(&mut self, raw: &[u8], text: &mut Vec<u8>) {
        let Some(entry) = Entry::parse(raw) else { return };
        if !self.is_open && (self.timestamps || self.since.is_some()) {
            let time = entry.time.parse::<Timestamp>().unwrap_or_default();
            self.is_shown = self.since.is_none_or(|since| time >= since);
            if self.is_shown && self.timestamps {
                write!(text, "{time:.9} ").expect("memory takes all that is written");
            }
        }
        if self.is_shown {
            text.extend_from_slice(entry.log.as_bytes());
        }
        self.is_open = !entry.log.ends_with('\n');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_entries_are_shown_or_left_out() {
        let entries = [r#"{"log":"a\u00e9\n","stream":"stdout","time":"2026-01-02T03:04:05.123456789Z"}"#];
        fuzzing::fuzz(&entries, &["\0", "\\ud800", "-009999", "+25:00", "\"log\":"], |bytes| {
            Lines::new(true, Some(Timestamp::UNIX_EPOCH)).push(bytes, &mut Vec::new());
            ends_line(bytes)
        });
    }
}
