//! Reduces each stack trace to one record: its exception and the root cause.

use super::{has_stamp, is_error, message, request::Request};
use crate::steps::shortened;

/// An exception's message can have this many lines before the first frame.
const MESSAGE_LINES: usize = 5;
/// Leaves room in a quotation for the root cause.
const WRAPPER_CHARS_MAX: usize = 200;
const CAUSED_BY: &str = ", caused by ";

/// A line, or a whole stack trace.
pub struct Entry {
    /// The index of its line in the input.
    pub line: usize,
    pub text: String,
    pub is_trace: bool,
}

/// The indices refer to entries.
#[derive(Clone, Copy)]
enum State {
    Outside,
    /// Python prints the frames first.
    BeforeException,
    AfterException(usize),
    /// Other runtimes print the exception first.
    InFrames(usize),
}

pub fn fold(lines: &[&str]) -> Vec<Entry> {
    let (mut entries, mut state) = (Vec::<Entry>::new(), State::Outside);
    // The Python exception that the next one wraps.
    let mut wrapped: Option<String> = None;
    for (at, &line) in lines.iter().enumerate() {
        let (text, next) = (line.trim(), lines.get(at + 1).copied().unwrap_or_default());
        let plain = || Entry { line: at, text: line.to_owned(), is_trace: false };
        match state {
            _ if text.ends_with("(most recent call last):")
                || (text.starts_with("File \"") && text.contains(", line ")) =>
            {
                state = State::BeforeException;
            }
            _ if text.starts_with("During handling of the above") || text.starts_with("The above exception was") => {
                let last = entries.iter().rposition(|entry| entry.is_trace);
                wrapped = last.map(|last| entries.remove(last).text);
                state = State::BeforeException;
            }
            State::BeforeException if is_indented(line) => {}
            // Standard output and standard error are interleaved.
            State::BeforeException if has_stamp(line) || Request::parse(line).is_some() => entries.push(plain()),
            State::BeforeException => {
                let text = wrapped.take().map_or_else(|| text.to_owned(), |cause| chained(text, &cause));
                state = State::AfterException(entries.len());
                entries.push(Entry { line: at, text, is_trace: true });
            }
            State::AfterException(trace)
                if at - entries[trace].line <= 2 && !has_stamp(line) && (is_indented(line) || is_indented(next)) =>
            {
                append(&mut entries[trace].text, text);
            }
            State::InFrames(trace) if is_indented(line) || is_frame(line, next) || cause(line).is_some() => {
                if let Some(cause) = cause(line) {
                    entries[trace].text = chained(&entries[trace].text, cause);
                }
            }
            State::InFrames(_) if text == "}" => {}
            _ if is_frame(line, next) => state = start_trace(&mut entries).map_or(State::Outside, State::InFrames),
            _ => {
                state = State::Outside;
                entries.push(plain());
            }
        }
    }
    entries
}

pub fn is_indented(line: &str) -> bool {
    line.starts_with([' ', '\t']) && !has_stamp(line.trim_start())
}

fn is_frame(line: &str, next: &str) -> bool {
    let text = line.trim();
    let after_number = text.trim_start_matches('#').trim_start_matches(|char: char| char.is_ascii_digit());
    let is_php = text.starts_with('#') && [" /", " {main}", " [internal"].iter().any(|it| after_number.starts_with(it));
    let is_go =
        (text.starts_with("goroutine ") && text.ends_with(':')) || (next.starts_with('\t') && next.contains(".go:"));
    let is_heading = ["Stack trace:", "Native stack trace"].contains(&text.trim_matches(['-', ' ']));
    let is_call = is_indented(line) && (text.starts_with("at ") || text.contains(":in "));
    is_call || is_php || is_go || is_heading || after_number.starts_with(": 0x")
}

/// A nested exception among the frames.
fn cause(line: &str) -> Option<&str> {
    let text = line.trim();
    let named = ["Caused by: ", "[cause]: ", "cause: "].iter().find_map(|prefix| text.strip_prefix(prefix));
    named.or_else(|| (is_indented(line) && text.starts_with("Error: ")).then_some(text))
}

/// Joins the lines of the message that precedes the first frame.
fn start_trace(entries: &mut Vec<Entry>) -> Option<usize> {
    let recent = || entries.iter().enumerate().rev().take(MESSAGE_LINES);
    let is_message = |entry: &Entry| !is_indented(&entry.text) && Request::parse(&entry.text).is_none();
    let mut unclaimed = recent().take_while(|(_, entry)| !entry.is_trace);
    let (first, _) = unclaimed
        .find(|(_, entry)| is_message(entry) && is_error(&message(&entry.text)))
        .or_else(|| recent().find(|(_, entry)| is_message(entry)))?;
    for entry in entries.split_off(first + 1) {
        if Request::parse(&entry.text).is_some() {
            entries.push(entry);
        } else {
            append(&mut entries[first].text, entry.text.trim());
        }
    }
    entries[first].is_trace = true;
    Some(first)
}

fn append(message: &mut String, line: &str) {
    if line.contains(char::is_alphabetic) {
        message.push(' ');
        message.push_str(line);
    }
}

/// Keeps both ends of a chain of exceptions.
fn chained(wrapper: &str, cause: &str) -> String {
    let outer = wrapper.split(CAUSED_BY).next().unwrap_or(wrapper);
    let root = cause.rsplit(CAUSED_BY).next().unwrap_or(cause);
    let shown = shortened(outer, WRAPPER_CHARS_MAX);
    match shown.contains(root.split_once(": ").map_or(root, |(_, reason)| reason)) {
        true => outer.to_owned(),
        false => format!("{shown}{CAUSED_BY}{root}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trace_is_one_entry_with_its_root_cause() {
        for (log, expected) in [
            (
                "Traceback (most recent call last):\n  File \"a.py\", line 1\n    f()\nKeyError: 'URL'\n\
                 During handling of the above exception, another exception occurred:\n\
                 Traceback (most recent call last):\n  File \"a.py\", line 3\nRuntimeError: no settings",
                "RuntimeError: no settings, caused by KeyError: 'URL'",
            ),
            (
                "TypeError: fetch failed\n    at f (a.js:9:5) {\n  [cause]: Error: connect ECONNREFUSED\n    errno: -111\n  }\n}",
                "TypeError: fetch failed, caused by Error: connect ECONNREFUSED",
            ),
            (
                "a.AException: x\n\tat A.a(A.java:1)\nCaused by: b.BException: y\n\t... 3 more\nCaused by: c.CException: z",
                "a.AException: x, caused by c.CException: z",
            ),
            ("panic: no key\ngoroutine 1 [running]:\nmain.main()\n\t/src/main.go:8 +0x1d", "panic: no key"),
            ("a.rb:1:in `f': no key (KeyError)\n\tfrom a.rb:3:in `<main>'", "a.rb:1:in `f': no key (KeyError)"),
            (
                "PHP Fatal error: no driver\nStack trace:\n#0 /a.php(3): f()\n#1 {main}\n  thrown in /a.php on line 3",
                "PHP Fatal error: no driver",
            ),
        ] {
            let entries = fold(&Vec::from_iter(["up"].into_iter().chain(log.lines()).chain(["bye"])));
            let found = Vec::from_iter(entries.iter().map(|entry| (entry.text.as_str(), entry.is_trace)));
            assert_eq!(found, [("up", false), (expected, true), ("bye", false)]);
        }
    }
}
