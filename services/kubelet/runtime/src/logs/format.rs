//! The file formats of logs: those of Docker's log drivers, and that of CRI. Pure.

use std::borrow::Cow;

use jiff::Timestamp;
use prost::Message;
use serde::Deserialize;

/// How a runtime stores the output of a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Protobuf messages, each with its length before and after it.
    Local,
    /// A JSON object a line.
    JsonFile,
    /// Lines of `TIME STREAM F|P TEXT`. After a P the line goes on in the next one.
    Cri,
}

/// A line, or a part of a long or unfinished one.
pub struct Entry {
    pub text: Vec<u8>,
    pub time: Timestamp,
    pub is_stderr: bool,
}

impl Entry {
    pub fn ends_line(&self) -> bool {
        self.text.ends_with(b"\n")
    }
}

#[derive(Deserialize)]
struct JsonEntry<'a> {
    #[serde(default)]
    log: String,
    #[serde(borrow, default)]
    time: Cow<'a, str>,
    #[serde(borrow, default)]
    stream: Cow<'a, str>,
}

/// Docker's `LogEntry`. Its line lacks the newline.
#[derive(Message)]
struct LocalEntry {
    #[prost(string, tag = "1")]
    source: String,
    #[prost(int64, tag = "2")]
    time_ns: i64,
    #[prost(bytes = "vec", tag = "3")]
    line: Vec<u8>,
    #[prost(message, optional, tag = "5")]
    part: Option<Part>,
}

#[derive(Message)]
struct Part {
    #[prost(bool, tag = "1")]
    is_last: bool,
}

const STDERR: &str = "stderr";
const LENGTH_BYTES: usize = 4;
/// Docker's own limit for the message of a `local` entry.
const MESSAGE_BYTES_MAX: usize = 1_000_000;
/// How each message begins: its source is "stdout" or "stderr".
const MESSAGE_START: &[u8] = b"\x0a\x06std";

/// The size of a `local` entry, by the length at one of its ends. None if no entry has that length.
fn entry_size(length: &[u8; LENGTH_BYTES]) -> Option<usize> {
    let length = usize::try_from(u32::from_be_bytes(*length)).ok()?;
    (MESSAGE_START.len()..=MESSAGE_BYTES_MAX).contains(&length).then_some(length + 2 * LENGTH_BYTES)
}

/// The message of a `local` entry; None if the bytes are not exactly one entry.
fn message(raw: &[u8]) -> Option<&[u8]> {
    let (before, rest) = raw.split_first_chunk::<LENGTH_BYTES>()?;
    let (message, after) = rest.split_last_chunk::<LENGTH_BYTES>()?;
    (before == after && entry_size(before) == Some(raw.len()) && message.starts_with(MESSAGE_START)).then_some(message)
}

/// Follows `parseCRILog` of Kubernetes' client of CRI.
fn cri_entry(line: &[u8]) -> Option<Entry> {
    let start = line.iter().position(|byte| *byte != 0)?;
    let mut parts = line[start..].strip_suffix(b"\n")?.splitn(4, |byte| *byte == b' ');
    let time = str::from_utf8(parts.next()?).ok()?.parse().ok()?;
    let (stream, tags, mut text) = (parts.next()?, parts.next()?, parts.next()?.to_vec());
    if tags.split(|byte| *byte == b':').next() != Some(b"P") {
        text.push(b'\n');
    }
    Some(Entry { text, time, is_stderr: stream == STDERR.as_bytes() })
}

/// A file is read in pieces. Each is an entry, or damage: a power failure leaves truncated entries and zeros.
impl LogFormat {
    #[cfg(test)]
    pub const ALL: [Self; 3] = [Self::Local, Self::JsonFile, Self::Cri];

    /// The size of the first piece; None if it takes later bytes to tell.
    pub(super) fn first_size(self, bytes: &[u8]) -> Option<usize> {
        if self != Self::Local {
            return bytes.iter().position(|byte| *byte == b'\n').map(|newline| newline + 1);
        }
        let start = bytes.get(LENGTH_BYTES..LENGTH_BYTES + MESSAGE_START.len())?;
        match entry_size(bytes.first_chunk()?).filter(|_| start == MESSAGE_START) {
            Some(size) if message(bytes.get(..size)?).is_some() => Some(size),
            _ => Some(1),
        }
    }

    /// The size of the last piece; None if there is none, or it takes earlier bytes to tell. `earlier` says how many the
    /// file has.
    pub(super) fn last_size(self, bytes: &[u8], earlier: u64) -> Option<usize> {
        let (_, before_last) = bytes.split_last()?;
        if self != Self::Local {
            let newline = before_last.iter().rposition(|byte| *byte == b'\n');
            return newline.map(|newline| before_last.len() - newline).or((earlier == 0).then_some(bytes.len()));
        }
        let Some(size) = bytes.last_chunk().map_or(Some(LENGTH_BYTES), entry_size) else { return Some(1) };
        match bytes.len().checked_sub(size) {
            Some(start) if message(&bytes[start..]).is_some() => Some(size),
            None if earlier > 0 => None,
            _ => Some(1),
        }
    }

    /// None for damage.
    pub(super) fn parse(self, piece: &[u8]) -> Option<Entry> {
        if self == Self::Cri {
            return cri_entry(piece);
        }
        if self == Self::JsonFile {
            let start = piece.iter().position(|byte| *byte != 0)?;
            let entry: JsonEntry = serde_json::from_slice(piece[start..].strip_suffix(b"\n")?).ok()?;
            let time = entry.time.parse().unwrap_or_default();
            return Some(Entry { text: entry.log.into_bytes(), time, is_stderr: entry.stream == STDERR });
        }
        let LocalEntry { source, time_ns, line: mut text, part } = LocalEntry::decode(message(piece)?).ok()?;
        if part.is_none_or(|part| part.is_last) {
            text.push(b'\n');
        }
        let time = Timestamp::from_nanosecond(time_ns.into()).unwrap_or_default();
        Some(Entry { text, time, is_stderr: source == STDERR })
    }

    /// An entry as a runtime writes it.
    #[cfg(test)]
    pub(super) fn encode(self, text: &str, time: Timestamp) -> Vec<u8> {
        if self == Self::Cri {
            let (tag, text) = text.strip_suffix('\n').map_or(('P', text), |text| ('F', text));
            return format!("{time} stdout {tag} {text}\n").into_bytes();
        }
        if self == Self::JsonFile {
            let entry = serde_json::json!({ "log": text, "stream": "stdout", "time": time.to_string() });
            return format!("{entry}\n").into_bytes();
        }
        let entry = LocalEntry {
            source: "stdout".into(),
            time_ns: time.as_nanosecond().try_into().unwrap(),
            line: text.trim_end_matches('\n').into(),
            part: (!text.ends_with('\n')).then_some(Part { is_last: false }),
        };
        let length = u32::try_from(entry.encoded_len()).unwrap().to_be_bytes();
        [&length[..], &entry.encode_to_vec(), &length].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_entries_are_read_or_left_out() {
        let entries = LogFormat::ALL.map(|format| format.encode("a\u{e9}\n", Timestamp::UNIX_EPOCH));
        fuzzing::fuzz(&entries, &["\0", "\\ud800", "-009999", "+25:00", "\"log\":"], |bytes| {
            LogFormat::ALL.iter().any(|format| {
                let sizes = [format.first_size(bytes), format.last_size(bytes, 0), format.last_size(bytes, 1)];
                assert!(sizes.iter().flatten().all(|size| (1..=bytes.len()).contains(size)));
                format.parse(bytes).is_some()
            })
        });
    }
}
