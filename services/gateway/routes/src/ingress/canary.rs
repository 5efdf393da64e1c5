//! A canary Ingress takes a part of the requests of another Ingress with the same host and path.

use gateway_table::{Policy, Rule, Target, ValueMatch};

use super::reader::Reader;
use crate::route::{check_regex, is_token};

#[derive(PartialEq)]
pub struct Canary {
    /// Each with whether it selects the canary or the main backend.
    headers: Vec<(ValueMatch, bool)>,
    cookies: Vec<(ValueMatch, bool)>,
    weight: u32,
    total: u32,
    /// From the canary's own annotations. Only the policy of the main Ingress is applied.
    policy: Box<Policy>,
}

impl Canary {
    pub fn parse(reader: &mut Reader<'_>, policy: Policy) -> Self {
        let [header, cookie] = ["canary-by-header", "canary-by-cookie"]
            .map(|name| reader.parse(name, "a name", |value| is_token(value).then_some(value)));
        let headers = header.map(|name| match header_value(reader) {
            Some((value, is_regex)) => vec![(ValueMatch { name: name.to_owned(), value, is_regex }, true)],
            None => always_or_never(name),
        });
        let total = reader.number("canary-weight-total").unwrap_or(100).max(1);
        let weight = reader.number("canary-weight").unwrap_or(0).min(total);
        Self {
            headers: headers.unwrap_or_default(),
            cookies: cookie.map(always_or_never).unwrap_or_default(),
            weight,
            total,
            policy: Box::new(policy),
        }
    }

    /// Whether `main` has every restriction of the canary.
    pub fn is_protected_by(&self, main: &Rule) -> bool {
        let unrestricted = Policy::default();
        let (own, main) = (&self.policy, main.policy.as_deref().unwrap_or(&unrestricted));
        (own.allowed_sources.is_empty() || own.allowed_sources == main.allowed_sources)
            && (own.denied_sources.is_empty() || own.denied_sources == main.denied_sources)
            && (own.basic_auth.is_none() || own.basic_auth == main.basic_auth)
            && (own.external_auth.is_none() || own.external_auth == main.external_auth)
    }

    /// Returns the rules that replace `main`, in order of precedence.
    pub fn split(&self, main: &Rule, canary: &[Target]) -> Vec<Rule> {
        let select =
            |is_canary: bool| if is_canary { Rule { targets: canary.to_vec(), ..main.clone() } } else { main.clone() };
        let mut rules = Vec::new();
        for (header, is_canary) in &self.headers {
            let mut rule = select(*is_canary);
            rule.matches.iter_mut().for_each(|matched| matched.headers.push(header.clone()));
            rules.push(rule);
        }
        for (cookie, is_canary) in &self.cookies {
            let mut rule = select(*is_canary);
            rule.matches.iter_mut().for_each(|matched| matched.cookies.push(cookie.clone()));
            rules.push(rule);
        }
        let shares = [(main.targets.as_slice(), self.total - self.weight), (canary, self.weight)];
        let targets = shares
            .into_iter()
            .flat_map(|(targets, weight)| targets.iter().map(move |target| Target { weight, ..target.clone() }));
        rules.push(Rule { targets: targets.collect(), ..main.clone() });
        rules
    }
}

fn header_value(reader: &mut Reader<'_>) -> Option<(String, bool)> {
    reader.parse("canary-by-header-value", "text", |value| Some((value.to_owned(), false))).or_else(|| {
        reader.parse("canary-by-header-pattern", "a regular expression", |pattern| {
            let unanchored = format!(".*(?:{pattern}).*");
            check_regex(&unanchored).is_ok().then_some((unanchored, true))
        })
    })
}

fn always_or_never(name: &str) -> Vec<(ValueMatch, bool)> {
    let exact = |value: &str| ValueMatch { name: name.to_owned(), value: value.to_owned(), is_regex: false };
    vec![(exact("always"), true), (exact("never"), false)]
}
