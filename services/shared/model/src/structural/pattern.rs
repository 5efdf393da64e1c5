//! Patterns of schemas. Definitions have hundreds, mostly the same few: equal ones are compiled once, when a value needs them.

use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, LazyLock, Mutex, OnceLock, PoisonError, Weak},
};

use regex::bytes::Regex;

use crate::re2;

/// A regular expression of Go's syntax.
#[derive(Clone)]
pub struct Pattern(Arc<Shared>);

struct Shared {
    source: String,
    compiled: OnceLock<Result<Regex, String>>,
}

/// Patterns in use. They are forgotten with the last schema that has them.
static PATTERNS: LazyLock<Mutex<HashMap<String, Weak<Shared>>>> = LazyLock::new(Mutex::default);

impl Pattern {
    pub fn new(source: &str) -> Self {
        let mut patterns = PATTERNS.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(shared) = patterns.get(source).and_then(Weak::upgrade) {
            return Self(shared);
        }
        if patterns.len() == patterns.capacity() {
            patterns.retain(|_, shared| shared.strong_count() > 0);
        }
        let shared = Arc::new(Shared { source: source.to_owned(), compiled: OnceLock::new() });
        patterns.insert(source.to_owned(), Arc::downgrade(&shared));
        Self(shared)
    }

    pub fn source(&self) -> &str {
        &self.0.source
    }

    /// Whether a part of the text matches.
    ///
    /// # Errors
    /// Why the pattern is none.
    pub fn is_match(&self, text: &str) -> Result<bool, &str> {
        let compiled = self.0.compiled.get_or_init(|| re2::matcher(&self.0.source).map_err(|error| error.to_string()));
        compiled.as_ref().map(|regex| regex.is_match(text.as_bytes())).map_err(String::as_str)
    }
}

impl fmt::Debug for Pattern {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.source().fmt(out)
    }
}
