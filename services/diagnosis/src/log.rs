//! Finds the errors in a container's log. It knows errno texts and common words for failures, and no single application.

pub mod address;
pub mod record;
pub mod request;
mod trace;

use serde_json::Value;

use crate::{
    foreign::{Phrases, classify},
    steps::shortened,
};

/// The kind of failure that a line reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    UnknownHost,
    Credentials,
    AddressInUse,
    AddressNotAvailable,
    ReadOnly,
    NoSpace,
    NoMemory,
    /// A limit on files, connections or processes.
    Exhausted,
    Denied,
    NoFile,
    Tls,
    Connection,
    Forbidden,
    /// HTTP status 5xx.
    ServerError,
}

#[rustfmt::skip]
const FAULTS: Phrases<Fault> = &[
    (Fault::UnknownHost, &[
        "name or service not known", "failure in name resolution", "name does not resolve", "no address associated",
        "no such host", "host not found", "unknown host", "unknownhost", "bad address", "nxdomain", "servfail", "getaddrinfo",
        "not resolve", "n't resolve", "to resolve", "not be resolved", "server can't find", "no servers could be reached",
    ]),
    (Fault::Credentials, &[
        "authentication fail", "authentication required", "auth failed", "invalid password", "wrong password",
        "invalid username", "no password", "access denied for", "invalid credentials", "unauthorized",
    ]),
    (Fault::AddressInUse, &["address already in use", "address in use", "eaddrinuse"]),
    (Fault::AddressNotAvailable, &["assign requested address", "address not available", "eaddrnotavail"]),
    (Fault::ReadOnly, &["read-only file system"]),
    (Fault::NoSpace, &["no space left", "disk quota exceeded"]),
    (Fault::NoMemory, &["cannot allocate memory", "out of memory", "outofmemory", "memoryerror"]),
    (Fault::Exhausted, &["too many", "max number of", "maximum number of", "not enough", "resource temporarily unavailable"]),
    (Fault::Denied, &["permission denied", "not permitted", "wrong ownership", "invalid permissions", "world access"]),
    (Fault::NoFile, &["no such file", "is a directory", "not a directory", "nonexistent directory", "filenotfound"]),
    (Fault::Tls, &["x509:", "certificate verify", "certificate has expired", "handshake fail", "wrong version number"]),
    (Fault::Connection, &[
        "connection refused", "econnrefused", "timed out", "etimedout", "i/o timeout", "timeout expired", "timeout connecting",
        "no route to host", "unreachable", "no response", "not connect", "n't connect", "unable to connect", "failed to connect",
        "not reach", "connection failed",
    ]),
    (Fault::Forbidden, &["forbidden"]),
    (Fault::ServerError, &[
        "internal server error", "bad gateway", "service unavailable", "service temporarily unavailable", "gateway time",
        "\" 500 ", "\" 502 ", "\" 503 ", "\" 504 ",
    ]),
];
const FATAL_WORDS: &str = "fatal panic panicked emerg crit critical alert";
const ERROR_WORDS: &str = "err cannot can't couldn't failed failure unable denied refused missing invalid unknown \
    unrecognized unexpected unsupported illegal incompatible bad wrong corrupt corrupted required killed aborting";
const ERROR_PHRASES: [&str; 13] = [
    "must be",
    "must not",
    "must specify",
    "could not",
    "not found",
    "no such",
    "not exist",
    "not set",
    "not specified",
    "not allowed",
    "not empty",
    "unbound variable",
    "segmentation fault",
];
const MINOR_LEVELS: &str = "debug info notice warn warning hint";
const MESSAGE_FIELDS: [&str; 10] = [
    "/msg",
    "/message",
    "/event",
    "/err",
    "/error",
    "/err/message",
    "/error/message",
    "/exception",
    "/exc_info",
    "/stack",
];
const DATE_WORDS: &str = "jan feb mar apr may jun jul aug sep oct nov dec utc gmt";
/// Characters of a line that are examined.
const LINE_CHARS_MAX: usize = 600;
/// Characters of a log that are repeated in a cause.
const QUOTE_CHARS_MAX: usize = 360;
/// Earlier records do not explain why a process ended.
const FINAL_RECORDS: usize = 50;
/// Errors this close to the last one belong to the same failure.
const PASSAGE_LINES: usize = 8;
/// Lines of each kind, errors and their continuations, in a quotation.
const QUOTED_LINES: usize = 3;

impl Fault {
    pub fn of(line: &str) -> Option<Self> {
        classify(FAULTS, line).filter(|_| !is_served_request(line))
    }

    pub fn is_network(self) -> bool {
        matches!(self, Self::UnknownHost | Self::Connection)
    }
}

/// An access log entry with a status below 500. The client chose its words.
fn is_served_request(line: &str) -> bool {
    let status = line.split_once(" HTTP/").and_then(|(_, rest)| rest.split_once('"')?.1.split_whitespace().next());
    status.and_then(|status| status.parse::<u16>().ok()).is_some_and(|status| status < 500)
}

fn words(line: &str) -> impl Iterator<Item = String> {
    // Paths and identifiers stay whole, so that /var/log/error.log is not an error.
    let words = line.split(|char: char| !char.is_alphanumeric() && !"'/_-".contains(char));
    words.filter(|word| !word.is_empty()).map(str::to_lowercase)
}

fn is_among(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

/// Whether the line's level is below "error".
pub fn is_minor(line: &str) -> bool {
    words(line).take(3).any(|word| is_among(MINOR_LEVELS, &word))
}

pub fn is_fatal(line: &str) -> bool {
    words(line).take(3).any(|word| is_among(FATAL_WORDS, &word))
}

pub fn is_retry(line: &str) -> bool {
    words(line).any(|word| is_among("waiting retry retrying reconnecting unavailable", &word))
}

pub fn is_error(line: &str) -> bool {
    if Fault::of(line).is_some() {
        return true;
    }
    let words: Vec<String> = words(line).collect();
    let is_error_word = |(at, word): (usize, &String)| {
        let is_type = !word.contains(['/', '_', '-']) && (word.ends_with("error") || word.ends_with("exception"));
        // "0 failed", "error=nil"
        let is_negated = (at > 0 && is_among("0 no", &words[at - 1]))
            || words.get(at + 1).is_some_and(|next| is_among("0 nil null none false", next));
        (is_type || is_among(FATAL_WORDS, word) || is_among(ERROR_WORDS, word)) && !is_negated
    };
    let lower = line.to_lowercase();
    let has_phrase = ERROR_PHRASES.iter().any(|phrase| lower.contains(phrase));
    !is_minor(line) && !is_served_request(line) && (has_phrase || words.iter().enumerate().any(is_error_word))
}

/// A line without its time and process ID. Of a JSON record, the level, message and error.
pub fn message(line: &str) -> String {
    if let Some(text) = structured(line) {
        return shortened(&text, LINE_CHARS_MAX);
    }
    let is_stamp = |word: &&str| {
        let is_address = word.matches('.').count() == 3;
        let letters = word.chars().filter(|char| char.is_alphabetic()).count();
        let is_numeric = letters == 0 || (letters <= 2 && word.starts_with(|char: char| !char.is_alphabetic()));
        (is_numeric && !is_address) || is_among(DATE_WORDS, &word.to_lowercase())
    };
    let is_stamped = has_stamp(line);
    let rest: Vec<&str> = line.split_whitespace().skip_while(|word| is_stamped && is_stamp(word)).collect();
    shortened(&if rest.is_empty() { line.trim().to_owned() } else { rest.join(" ") }, LINE_CHARS_MAX)
}

fn structured(line: &str) -> Option<String> {
    let record: Value = serde_json::from_str(Some(line).filter(|line| line.starts_with('{'))?).ok()?;
    let text = |field: &&str| {
        let entries =
            trace::fold(&Vec::from_iter(record.pointer(field)?.as_str()?.lines().filter(|it| !it.is_empty())));
        entries.into_iter().min_by_key(|entry| !entry.is_trace).map(|entry| entry.text)
    };
    let parts = Vec::from_iter(MESSAGE_FIELDS.iter().filter_map(text));
    // Node's loggers number their levels.
    let numbered = record["level"].as_u64().map(|level| if level < 50 { "info" } else { "error" }.to_owned());
    let level = ["/level", "/severity", "/levelname"].iter().find_map(text).or(numbered);
    (!parts.is_empty()).then(|| Vec::from_iter(level.into_iter().chain(parts)).join(": "))
}

fn without_colors(log: &str) -> String {
    let mut parts = log.split("\x1b[");
    let first = parts.next();
    let rest = parts.map(|part| {
        part.trim_start_matches(|char: char| char.is_ascii_digit() || char == ';').strip_prefix('m').unwrap_or(part)
    });
    first.into_iter().chain(rest).collect()
}

fn has_stamp(line: &str) -> bool {
    let first = line.trim_start_matches('[').split(' ').next().unwrap_or_default();
    first.starts_with(|char: char| char.is_ascii_digit()) && first.contains([':', '-', '/'])
}

/// Equal for repetitions of a message.
pub fn pattern(message: &str) -> String {
    message.chars().filter(|char| char.is_alphabetic()).collect()
}

/// The messages that say why a process ended: its last errors and their continuation, or else its last line.
pub fn final_passage(log: &str) -> Vec<String> {
    let log = without_colors(log);
    let entries = trace::fold(&Vec::from_iter(log.lines().filter(|line| !line.trim().is_empty())));
    let entries = &entries[entries.len().saturating_sub(FINAL_RECORDS)..];
    let lines: Vec<&str> = entries.iter().map(|entry| entry.text.as_str()).collect();
    let messages: Vec<String> = lines.iter().map(|line| message(line)).collect();
    // Usage texts are indented.
    let is_indented = |at: usize| trace::is_indented(lines[at]);
    let is_failure = |at: &usize| entries[*at].is_trace || (!is_indented(*at) && is_error(&messages[*at]));
    let errors: Vec<usize> = (0..lines.len()).filter(is_failure).collect();
    let Some(&last) = errors.last() else { return messages.last().cloned().into_iter().collect() };
    let mut chosen: Vec<usize> = Vec::new();
    for &at in errors.iter().rev().take_while(|at| last - **at <= PASSAGE_LINES) {
        if !chosen.iter().any(|known| is_repetition(&messages[*known], &messages[at])) {
            chosen.push(at);
        }
    }
    // The first errors name the cause, and later ones its effects.
    chosen.drain(1..chosen.len().saturating_sub(QUOTED_LINES - 1).max(1));
    chosen.extend(errors.iter().rfind(|at| entries[**at].is_trace && last - **at <= PASSAGE_LINES));
    for at in chosen.clone() {
        let is_heading = messages[at].ends_with([':', '*']);
        let continues = |next: &usize| {
            let is_detail = messages[*next].to_lowercase().starts_with("detail");
            let ends_log = at == last && lines.len() - last <= QUOTED_LINES;
            is_detail
                || (!entries[at].is_trace && !has_stamp(lines[*next]) && (is_heading || ends_log || is_indented(*next)))
        };
        chosen.extend((at + 1..lines.len()).take(QUOTED_LINES).take_while(continues));
    }
    chosen.sort_unstable();
    chosen.dedup();
    chosen.into_iter().map(|at| messages[at].clone()).collect()
}

/// Programs often write an error twice, with different prefixes.
fn is_repetition(one: &str, other: &str) -> bool {
    let (one, other) = (pattern(one), pattern(other));
    one.ends_with(&other) || other.ends_with(&one)
}

/// Messages as part of a cause.
pub fn quote(messages: &[String]) -> String {
    let mut text = String::new();
    for message in messages {
        if !text.is_empty() {
            text.push_str(if text.ends_with([':', '.']) { " " } else { " | " });
        }
        text.push_str(message);
    }
    shortened(&Vec::from_iter(text.split(' ').map(without_credentials)).join(" "), QUOTE_CHARS_MAX)
}

/// Masks the user and password of a URL. Other secrets in a log cannot be recognized.
fn without_credentials(word: &str) -> String {
    let parts = word.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once('@')?.1)));
    parts.map_or_else(|| word.to_owned(), |(scheme, host)| format!("{scheme}://***@{host}"))
}

/// The absolute paths in a line, except the program's own in a prefix such as `/bin/sh:`.
pub fn paths(line: &str) -> Vec<&str> {
    let tokens = line.split(|char: char| char.is_whitespace() || "\"'`‘’(),:;=[]".contains(char));
    let is_path = |token: &&str| token.len() > 1 && token.starts_with('/') && !token.starts_with("//");
    let mut paths: Vec<&str> = tokens.filter(is_path).map(|path| path.trim_end_matches('.')).collect();
    if paths.len() > 1 && line.starts_with('/') {
        paths.remove(0);
    }
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn final_passage_has_the_reason_and_not_only_the_last_line() {
        for (log, expected) in [
            (
                "up\nException in thread main: no url\n\tat Main.main(Main.java:5)\nbye",
                "Exception in thread main: no url",
            ),
            ("thread 'main' panicked at a.rs:5:\nno url", "thread 'main' panicked at a.rs:5: no url"),
            ("root is not permitted.\nSee the\nmanual for\nmore details.", "root is not permitted."),
            (
                "2026-01-05 12:00:00 UTC [1] unknown key x\n12:00:00 FATAL: giving up",
                "unknown key x | FATAL: giving up",
            ),
            ("2026/01/05 [emerg] 1#1: bad port\nweb: [emerg] bad port", "web: [emerg] bad port"),
            (r#"{"ts":1,"level":"error","msg":"cannot start","error":"no key"}"#, "error: cannot start: no key"),
            ("WARNING: saving has failed before\n0 failed\nwrote /var/log/error.log\ndone", "done"),
            ("\"GET / HTTP/1.1\" 200 5 \"fatal: permission denied\"\ndone", "done"),
            ("cannot open amqp://me:word@queue/a", "cannot open amqp://***@queue/a"),
            ("", ""),
        ] {
            assert_eq!(quote(&final_passage(log)), expected);
        }
    }

    #[test]
    fn any_combination_of_fragments_is_parsed_without_panic() {
        let parts = ["error:", "\n", " ", "é", "://", "[", ":1", "'", "/", "->", "port", "@"];
        for number in 0..parts.len().pow(4) {
            let text: String = (0..4).map(|place| parts[number / parts.len().pow(place) % parts.len()]).collect();
            let _ = (final_passage(&text), paths(&text), address::in_log(&text), address::in_setting(&text));
        }
    }
}
