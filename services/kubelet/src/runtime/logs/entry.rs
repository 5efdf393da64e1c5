//! Makes the lines of a log from its entries. Pure.

use std::io::Write;

use jiff::Timestamp;

use super::format::Entry;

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

    pub fn push(&mut self, entry: &Entry, text: &mut Vec<u8>) {
        if !self.is_open {
            self.is_shown = self.since.is_none_or(|since| entry.time >= since);
            if self.is_shown && self.timestamps {
                write!(text, "{:.9} ", entry.time).expect("memory takes all that is written");
            }
        }
        if self.is_shown {
            text.extend_from_slice(&entry.text);
        }
        self.is_open = !entry.ends_line();
    }
}
