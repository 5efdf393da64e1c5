//! Reads annotation values, and reports the annotations that are invalid or were never read.

use std::collections::{BTreeMap, BTreeSet};

use super::known::{self, Class, NGINX};
use crate::desired::truncated;

/// Lists annotations that the owner of the Ingress has declared safe to ignore.
const IGNORE: &str = "forestay.dev/ignore-annotations";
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
        let remedy = match known::class(key) {
            _ if self.ignored.contains(key) => return,
            Some(Class::Routing) if self.used.contains(key) => "correct the value".to_owned(),
            None | Some(Class::Harmless | Class::Routing) => {
                return self.warnings.push(format!("annotation {key} is ignored: it {problem}"));
            }
            Some(Class::Restriction(remedy)) => remedy.to_owned(),
            Some(Class::HostRestriction(remedy)) => {
                self.host_restriction = Some(key.to_owned());
                remedy.to_owned()
            }
            Some(Class::Unknown) => format!("if it is not needed, remove it or list it in the annotation {IGNORE}"),
        };
        self.errors.push(format!(
            "annotation {key} cannot be ignored because it may restrict access, but it {problem}; {remedy}"
        ));
    }

    /// Returns the errors and warnings, including those for annotations that were never read.
    pub fn finish(&mut self) -> [Vec<String>; 2] {
        for (key, value) in self.annotations {
            let is_set = match known::class(key) {
                None => false,
                Some(Class::Restriction(_) | Class::HostRestriction(_)) => {
                    !["", "false", "off"].contains(&value.trim())
                }
                Some(_) => !value.trim().is_empty(),
            };
            if is_set && !self.used.contains(key.as_str()) {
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
