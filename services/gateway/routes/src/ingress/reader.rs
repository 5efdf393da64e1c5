//! Reads annotation values, and reports the annotations that are invalid or were never read.

use std::collections::{BTreeMap, BTreeSet};

use crate::desired::truncated;

const PREFIX: &str = "nginx.ingress.kubernetes.io/";
/// Parts of the annotation domains of Ingress controllers. Other annotations are not addressed to the gateway.
const CONTROLLER_DOMAINS: [&str; 12] = [
    "ingress.",
    "nginx.",
    "traefik.",
    "haproxy",
    "konghq.",
    "projectcontour.",
    "apisix.",
    "higress.",
    "zalando.",
    "ngrok.",
    "pomerium.",
    "kgateway.",
];
/// Parts of the names of annotations that may restrict access.
const ACCESS_WORDS: [&str; 24] = [
    "auth",
    "oidc",
    "client-ca",
    "snippet",
    "satisfy",
    "security",
    "owasp",
    "waf",
    "whitelist",
    "allowlist",
    "allow-list",
    "allowed",
    "deny",
    "blacklist",
    "blocklist",
    "source-range",
    "cidrs",
    "middlewares",
    "plugin",
    "filter",
    "jwt",
    "policy",
    "policies",
    "tls.options",
];
/// Bounds the size of the report.
const MESSAGES_MAX: usize = 20;
/// Values are copied into the rule of every path.
const VALUE_BYTES_MAX: usize = 16 << 10;

pub struct Reader<'a> {
    annotations: &'a BTreeMap<String, String>,
    used: BTreeSet<&'a str>,
    /// Reasons not to serve the Ingress.
    pub errors: Vec<String>,
    pub warnings: Vec<String>,
}

impl<'a> Reader<'a> {
    pub fn new(annotations: &'a BTreeMap<String, String>) -> Self {
        Self { annotations, used: BTreeSet::new(), errors: Vec::new(), warnings: Vec::new() }
    }

    /// Parses the ingress-nginx annotation `name`. `expected` describes the valid values.
    pub fn parse<T>(&mut self, name: &str, expected: &str, parse: impl FnOnce(&'a str) -> Option<T>) -> Option<T> {
        let (key, value) = self.annotations.get_key_value(&format!("{PREFIX}{name}"))?;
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
        self.parse(name, "true or false", |value| match value.to_ascii_lowercase().as_str() {
            "true" | "t" | "1" | "on" => Some(true),
            "false" | "f" | "0" | "off" => Some(false),
            _ => None,
        })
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
        if restricts_access(key) {
            self.errors
                .push(format!("annotation {key} cannot be ignored because it may restrict access, but it {problem}"));
        } else {
            self.warnings.push(format!("annotation {key} is ignored: it {problem}"));
        }
    }

    /// Returns the errors and warnings, including those for annotations that were never read.
    pub fn finish(mut self) -> [Vec<String>; 2] {
        for (key, value) in self.annotations {
            let domain = key.split('/').next().unwrap_or_default();
            let is_disabled = restricts_access(key) && ["", "false", "off"].contains(&value.trim());
            if !self.used.contains(key.as_str())
                && !is_disabled
                && CONTROLLER_DOMAINS.iter().any(|part| domain.contains(part))
            {
                self.report(key, "is not supported, or does not apply to this Ingress");
            }
        }
        [self.errors, self.warnings].map(|messages| messages.into_iter().take(MESSAGES_MAX).map(truncated).collect())
    }
}

fn restricts_access(key: &str) -> bool {
    let name = key.rsplit('/').next().unwrap_or_default().to_ascii_lowercase();
    // `limit-whitelist` exempts clients from rate limits.
    name == "proxy-ssl-verify" || (!name.starts_with("limit-") && ACCESS_WORDS.iter().any(|word| name.contains(word)))
}

pub fn is_word(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'$')
}

pub fn split(list: &str) -> Vec<String> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}
