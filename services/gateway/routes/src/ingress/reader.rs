//! Reads annotation values, and reports the annotations that are invalid or were never read.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    known::{self, NGINX},
    snippet,
    table::Class,
};
use crate::desired::truncated;

/// Lists annotations that the owner of the Ingress has declared safe to ignore.
const IGNORE: &str = "forestay.dev/ignore-annotations";
pub const USER_HEADER: &str = "forestay.dev/basic-auth-user-header";
/// Bounds the size of the report.
const MESSAGES_MAX: usize = 20;
/// Values are copied into the rule of every path.
const VALUE_BYTES_MAX: usize = 16 << 10;

pub struct Reader<'a> {
    annotations: &'a BTreeMap<String, String>,
    ignored: BTreeSet<&'a str>,
    used: BTreeSet<&'a str>,
    /// Reasons not to serve the Ingress.
    pub errors: Vec<String>,
    pub warnings: Vec<String>,
    /// An unenforced annotation that restricts whole hosts.
    pub host_restriction: Option<String>,
}

impl<'a> Reader<'a> {
    pub fn new(annotations: &'a BTreeMap<String, String>) -> Self {
        let ignored = annotations.get(IGNORE).into_iter().flat_map(|list| list.split(',')).map(str::trim).collect();
        Self {
            annotations,
            ignored,
            used: BTreeSet::new(),
            errors: Vec::new(),
            warnings: Vec::new(),
            host_restriction: None,
        }
    }

    pub fn keys(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.annotations.keys().map(String::as_str)
    }

    pub fn has(&self, name: &str) -> bool {
        self.annotations.get(&format!("{NGINX}{name}")).is_some_and(|value| !value.trim().is_empty())
    }

    /// Parses the ingress-nginx annotation `name`. `expected` describes the valid values.
    pub fn parse<T>(&mut self, name: &str, expected: &str, parse: impl FnOnce(&'a str) -> Option<T>) -> Option<T> {
        self.parse_key(&format!("{NGINX}{name}"), expected, parse)
    }

    pub fn parse_key<T>(&mut self, key: &str, expected: &str, parse: impl FnOnce(&'a str) -> Option<T>) -> Option<T> {
        let (key, value) = self.annotations.get_key_value(key)?;
        self.used.insert(key);
        if value.len() > VALUE_BYTES_MAX {
            self.report(key, "exceeds 16 KiB");
            return None;
        }
        let parsed = parse(Some(value.trim()).filter(|value| !value.is_empty())?);
        if parsed.is_none() {
            self.report(key, &format!("must be {expected}, not {value:?}"));
        }
        parsed
    }

    pub fn flag(&mut self, name: &str) -> Option<bool> {
        self.parse(name, "true or false", boolean)
    }

    pub fn is_set(&mut self, name: &str) -> bool {
        self.flag(name) == Some(true)
    }

    pub fn number(&mut self, name: &str) -> Option<u32> {
        self.parse(name, "a whole number", |value| value.parse().ok())
    }

    pub fn word(&mut self, name: &str) -> Option<String> {
        self.parse(name, "text without spaces or nginx variables", |value| is_word(value).then(|| value.to_owned()))
    }

    /// Reads a comma-separated list.
    pub fn list(&mut self, name: &str, expected: &str, is_valid: fn(&str) -> bool) -> Option<Vec<String>> {
        self.parse(name, expected, |value| {
            Some(split(value)).filter(|items| !items.is_empty() && items.iter().all(|item| is_valid(item)))
        })
    }

    fn report(&mut self, key: &str, problem: &str) {
        if self.ignored.contains(key) {
            return;
        }
        let (is_read, unknown) =
            (self.used.contains(key), format!("if it is not needed, remove it or list it in the annotation {IGNORE}"));
        let (closes, note) = match known::find(key) {
            Some((Class::Implemented, _)) => (false, ""),
            Some((Class::Routing, _)) => (is_read, if is_read { "correct the value" } else { "" }),
            Some((Class::Harmless, note)) => (false, note),
            Some((Class::Enforced | Class::Refused, remedy)) => (true, remedy),
            Some((Class::RefusedForHost, remedy)) => {
                self.host_restriction = Some(key.to_owned());
                (true, remedy)
            }
            // Without it, the client could supply the header.
            None if key == USER_HEADER => (true, "name a header, on an Ingress with basic authentication"),
            // The table covers the final release of ingress-nginx, which ignores all other names.
            None if key.starts_with(NGINX) || known::name(key).is_none() => (false, ""),
            None => (true, unknown.as_str()),
        };
        let (messages, result) = if closes {
            (&mut self.errors, "cannot be ignored because it may restrict access, but")
        } else {
            (&mut self.warnings, "is ignored:")
        };
        if messages.len() < MESSAGES_MAX {
            let advice = match known::intended(key).filter(|other| !is_read && !self.annotations.contains_key(other)) {
                Some(other) => format!("; did you mean {other}?"),
                None if note.is_empty() => String::new(),
                None => format!("; {note}"),
            };
            messages.push(format!("annotation {key} {result} it {problem}{advice}"));
        }
    }

    /// Whether `key` repeats an applied annotation of ingress-nginx under another domain, as charts often do.
    fn is_copy(&self, key: &str, value: &str) -> bool {
        let original = known::name(key).and_then(|name| self.annotations.get_key_value(&format!("{NGINX}{name}")));
        original.is_some_and(|(original, applied)| applied == value && self.used.contains(original.as_str()))
    }

    /// Returns the errors and warnings, including those for annotations that were never read.
    pub fn finish(&mut self) -> [Vec<String>; 2] {
        for (key, value) in self.annotations {
            let is_set = match known::find(key) {
                Some((Class::Enforced | Class::Refused | Class::RefusedForHost, _)) => {
                    !["", "false", "off"].contains(&value.trim())
                }
                _ => (known::name(key).is_some() || key == USER_HEADER) && !value.trim().is_empty(),
            };
            if !is_set || self.used.contains(key.as_str()) || self.is_copy(key, value) {
                continue;
            }
            if key.ends_with("-snippet") && snippet::is_redundant(value) {
                self.warnings.push(format!("annotation {key} is ignored: the gateway does not need these directives"));
            } else {
                self.report(key, "is not supported, or does not apply to this Ingress");
            }
        }
        [&mut self.errors, &mut self.warnings]
            .map(|messages| messages.drain(..).take(MESSAGES_MAX).map(truncated).collect())
    }
}

pub fn boolean(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "t" | "1" | "on" => Some(true),
        "false" | "f" | "0" | "off" => Some(false),
        _ => None,
    }
}

pub fn is_word(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'$')
}

pub fn split(list: &str) -> Vec<String> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}
