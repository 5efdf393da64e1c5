//! Joins the entries of a log into lines. Pure.
//!
//! conmon ends an entry wherever a read ends, so entries of one stream can lie inside a line of the other.

use std::io::Write;

use jiff::Timestamp;

use super::format::Entry;

/// A longer line is passed on in parts.
const LINE_BYTES_MAX: usize = 1 << 20;
/// A follower receives an unfinished line of this size, as under containerd.
pub const FOLLOWED_PART_BYTES: usize = 16 << 10;
/// Limits the search for the start of a line that ends in a tail.
const LEAD_ENTRIES_MAX: usize = 10_000;

#[derive(Default)]
struct OpenLine {
    /// None between lines.
    started_at: Option<Timestamp>,
    text: Vec<u8>,
}

/// Also filters lines by time and adds timestamps.
pub struct Lines {
    timestamps: bool,
    since: Option<Timestamp>,
    /// Stdout, then stderr.
    open: [OpenLine; 2],
}

impl Lines {
    pub fn new(timestamps: bool, since: Option<Timestamp>) -> Self {
        Self { timestamps, since, open: Default::default() }
    }

    pub fn push(&mut self, entry: &Entry, text: &mut Vec<u8>) {
        let line = &mut self.open[usize::from(entry.is_stderr)];
        let started_at = line.started_at.unwrap_or(entry.time);
        if self.since.is_none_or(|since| started_at >= since) {
            if self.timestamps && line.started_at.is_none() {
                write!(line.text, "{started_at:.9} ").expect("writing to memory cannot fail");
            }
            line.text.extend_from_slice(&entry.text);
        }
        line.started_at = (!entry.ends_line()).then_some(started_at);
        if entry.ends_line() || line.text.len() >= LINE_BYTES_MAX {
            text.append(&mut line.text);
        }
    }

    /// Takes the unfinished lines of at least this size, oldest first.
    pub fn flush(&mut self, bytes_min: usize) -> Vec<u8> {
        let mut lines = self.open.each_mut();
        lines.sort_by_key(|line| line.started_at);
        lines.into_iter().filter(|line| line.text.len() >= bytes_min).flat_map(|line| line.text.drain(..)).collect()
    }
}

/// Selects the entries of a log's last lines. The default selects all entries.
///
/// The tail follows a line of one stream. The other stream's first line may start earlier, in the "lead".
#[derive(Default)]
pub struct Tail {
    lines_left: usize,
    has_stream: [bool; 2],
    lead_stream: Option<usize>,
    lead_entries: usize,
}

impl Tail {
    pub fn new(lines: usize) -> Self {
        Self { lines_left: lines, ..Self::default() }
    }

    /// Receives the entries newest first, until it returns true.
    pub fn starts_after(&mut self, entry: &Entry) -> bool {
        let stream = usize::from(entry.is_stderr);
        if self.lead_stream.is_none() {
            // A stream's newest line may be unfinished.
            let is_line = !std::mem::replace(&mut self.has_stream[stream], true) || entry.ends_line();
            if let Some(left) = self.lines_left.checked_sub(usize::from(is_line)) {
                self.lines_left = left;
                return false;
            }
        }
        let wanted = *self.lead_stream.get_or_insert(1 - stream);
        let is_start = !self.has_stream[wanted]
            || (stream == wanted && entry.ends_line())
            || self.lead_entries == LEAD_ENTRIES_MAX;
        self.lead_entries += usize::from(!is_start);
        is_start
    }

    /// Receives the entries after the start, oldest first.
    pub fn includes(&mut self, entry: &Entry) -> bool {
        let Some(left) = self.lead_entries.checked_sub(1) else { return true };
        self.lead_entries = left;
        self.lead_stream == Some(usize::from(entry.is_stderr))
    }
}
