//! Regular expressions, in Go's syntax. They match in linear time, and their size is limited.

use std::{
    collections::HashMap,
    sync::{Arc, LazyLock, Mutex, PoisonError},
};

use model::re2;
use regex::bytes::Regex;

use super::{Result, Row, int, text};
use crate::{
    cost::Cost,
    meter::{Fault, Meter},
    value::{Text, Value},
};

pub(super) const TABLE: &[Row] = &[
    ("matches", &["(string, string) bool", "string.(string) bool"], Cost::Matches, |args, meter| {
        let text = text(&args[0])?;
        let pattern = compiled(super::text(&args[1])?, text, meter)?;
        Ok(Value::Bool(pattern.is_match(text.as_bytes())))
    }),
    ("find", &["string.(string) string"], Cost::Matches, |args, meter| {
        let (text, pattern) = (text(&args[0])?, regex(args, meter)?);
        let found = pattern.find(text.as_bytes()).and_then(|found| text.get(found.range()));
        Ok(found.map_or(Value::String(Text::Borrowed("")), Value::text))
    }),
    ("findAll", &["string.(string) list<string>", "string.(string, int) list<string>"], Cost::Matches, find_all),
];

/// The memory that a pattern is compiled within, tried in turn: a short pattern can be large, and slow to compile and to match.
const SIZES: [usize; 5] = [64 << 10, 256 << 10, 1 << 20, 4 << 20, re2::BYTES_MAX];
/// Bytes of a pattern whose compilation counts as one step of work.
const COMPILED_BYTES_PER_WORK: usize = 8;
/// Expressions are used for many objects, and their patterns seldom change.
const CACHED_BYTES_MAX: usize = 256 << 20;
static CACHE: LazyLock<Mutex<Cache>> = LazyLock::new(Mutex::default);

/// A pattern, and the size that it was compiled within.
type Compiled = (Arc<Regex>, usize);

#[derive(Default)]
struct Cache {
    patterns: HashMap<String, Compiled>,
    bytes: usize,
}

impl Cache {
    fn insert(&mut self, pattern: &str, compiled: Compiled) {
        let bytes = re2::bytes_kept(compiled.1);
        if self.bytes + bytes > CACHED_BYTES_MAX {
            *self = Self::default();
        }
        self.bytes += bytes;
        self.patterns.insert(pattern.to_owned(), compiled);
    }
}

/// Why a pattern is none. Quick: a large one is compiled only when it is used, where that has a cost.
pub(super) fn problem(pattern: &str) -> Option<String> {
    if cached(pattern).is_some() { None } else { compile_within(pattern, SIZES[0]).err() }
}

fn cached(pattern: &str) -> Option<Compiled> {
    CACHE.lock().unwrap_or_else(PoisonError::into_inner).patterns.get(pattern).cloned()
}

/// The compiled pattern, for one search in a text.
fn compiled(pattern: &str, text: &str, meter: &Meter) -> std::result::Result<Arc<Regex>, Fault> {
    let (regex, size) = cached(pattern).map_or_else(|| compile(pattern, meter), Ok)?;
    meter.work(text.len() as u64 * (size / SIZES[0] - 1) as u64)?;
    Ok(regex)
}

fn compile(pattern: &str, meter: &Meter) -> std::result::Result<Compiled, Fault> {
    for size in SIZES {
        meter.work((size / COMPILED_BYTES_PER_WORK) as u64)?;
        if let Some(compiled) = compile_within(pattern, size).map_err(Fault::from)? {
            return Ok(compiled);
        }
    }
    Err(Fault::new(re2::TOO_LARGE))
}

fn compile_within(pattern: &str, size: usize) -> std::result::Result<Option<Compiled>, String> {
    let regex = match re2::matcher_within(pattern, size) {
        Ok(regex) => regex,
        Err(re2::Error::TooLarge) => return Ok(None),
        Err(error) => return Err(error.to_string()),
    };
    let compiled = (Arc::new(regex), size);
    CACHE.lock().unwrap_or_else(PoisonError::into_inner).insert(pattern, compiled.clone());
    Ok(Some(compiled))
}

/// The pattern of `find` and `findAll`.
fn regex(args: &[Value<'_>], meter: &Meter) -> std::result::Result<Arc<Regex>, Fault> {
    compiled(text(&args[1])?, text(&args[0])?, meter).map_err(|fault| match fault {
        Fault::Failed(why) => Fault::from(format!("Illegal regex: {why}")),
        fault => fault,
    })
}

fn find_all<'a>(args: &[Value<'a>], meter: &Meter) -> Result<'a> {
    let (text, pattern) = (text(&args[0])?, regex(args, meter)?);
    let limit = usize::try_from(args.get(2).map_or(Ok(-1), int)?).unwrap_or(usize::MAX);
    let mut found = Vec::new();
    // An empty part may lie within a character, where Go has none.
    let parts = pattern.find_iter(text.as_bytes()).filter_map(|part| text.get(part.range()));
    for part in parts.take(limit) {
        meter.work(part.len() as u64 + 1)?;
        found.push(Value::text(part));
    }
    Ok(Value::list(found))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_counts_the_memory_of_searches_too() {
        let (mut cache, regex) = (Cache::default(), Arc::new(re2::matcher("a").unwrap()));
        let lengths = (0..1000).map(|index| {
            cache.insert(&index.to_string(), (regex.clone(), SIZES[0]));
            cache.patterns.len()
        });
        assert_eq!(lengths.max(), Some(341));
    }

    #[test]
    fn groups_do_not_capture() {
        let (regex, _) = compile_within("(a)(?P<b>b)", SIZES[0]).unwrap().unwrap();
        assert_eq!(regex.captures_len(), 1);
    }
}
