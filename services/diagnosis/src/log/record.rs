//! The records of a running container's log.

use jiff::Timestamp;

use super::{Fault, is_error, is_fatal, is_minor, message, request::Request, trace, without_colors};

pub struct Record {
    /// In seconds.
    pub age: i64,
    pub message: String,
    pub is_trace: bool,
    /// Its level, or that of the line that introduces its stack trace, is below "error".
    pub is_minor: bool,
    pub request: Option<Request>,
}

impl Record {
    pub fn is_error(&self) -> bool {
        // Unlike the standard formats, an application's own entry for a failed request may include the reason.
        let may_explain = |request: &Request| request.has_failed() && !self.message.contains(" HTTP/");
        self.request.as_ref().is_none_or(may_explain) && (self.is_trace || is_error(&self.message))
    }

    /// Lower for errors that are more likely to state a cause than one of its effects.
    pub fn rank(&self) -> u8 {
        match Fault::of(&self.message) {
            _ if is_fatal(&self.message) => 0,
            _ if self.is_trace => 1,
            Some(Fault::ServerError) => 4,
            Some(_) => 2,
            None => 3,
        }
    }
}

/// Parses a log whose lines begin with their times. The oldest record comes first.
pub fn parse(log: &str, now: i64) -> Vec<Record> {
    let log = without_colors(log);
    let stamped = log.lines().filter_map(|line| {
        let (time, text) = line.split_once(' ').filter(|(_, text)| !text.trim().is_empty())?;
        Some(((now - time.parse::<Timestamp>().ok()?.as_second()).max(0), text))
    });
    let (ages, lines): (Vec<i64>, Vec<&str>) = stamped.unzip();
    let mut records: Vec<Record> = Vec::new();
    for entry in trace::fold(&lines).into_iter().filter(|it| !it.text.starts_with("  ") && !it.text.starts_with('\t')) {
        let (age, message, is_trace) = (ages[entry.line], message(&entry.text), entry.is_trace);
        let is_warning = |last: &Record| last.age == age && last.is_minor && last.message.contains("WARN");
        let is_minor = is_minor(&message) || (is_trace && records.last().is_some_and(is_warning));
        records.push(Record { age, message, is_trace, is_minor, request: Request::parse(&entry.text) });
    }
    records
}
