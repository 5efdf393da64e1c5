//! Elements of the table's sets, with reference counts: several rules may need the same element. Pure.

use std::collections::BTreeMap;

use netfilter::address_type;
use objects::ip_family::Family;

use super::script::{Ranges, command, target};
use crate::{
    diff::Changes,
    rules::{Frontend, Rule},
};

/// An element of one of the sets.
pub type Element = (&'static str, String);

/// The elements that a rule needs.
pub type Elements = fn(&Ranges, &Frontend, &Rule) -> Vec<Element>;

/// Declares the sets, without elements.
pub fn sets(family: Family) -> String {
    let kind = address_type(family);
    format!(
        " set local_endpoints {{ type {kind}; }}
 set hairpin {{ type {kind} . {kind}; }}
 set rejected {{ type {kind} . inet_proto . inet_service; }}
 set dropped {{ type {kind} . inet_proto . inet_service; }}
 set rejected_ports {{ type inet_proto . inet_service; }}
 set dropped_ports {{ type inet_proto . inet_service; }}
"
    )
}

/// How many rules need each element. It exists while the count is above zero.
#[derive(Clone, Debug, Default)]
pub struct ElementCounts(pub BTreeMap<Element, usize>);

impl ElementCounts {
    /// The nft script for a change.
    pub fn change(&mut self, ranges: &Ranges, changes: &Changes, elements: Elements) -> String {
        let mut before = BTreeMap::new();
        for (key, change) in &changes.0 {
            for element in change.before.iter().flat_map(|rule| elements(ranges, key, rule)) {
                let holders = self.0.entry(element.clone()).or_default();
                before.entry(element).or_insert(*holders);
                *holders = holders.saturating_sub(1);
            }
            for element in change.after.iter().flat_map(|rule| elements(ranges, key, rule)) {
                let holders = self.0.entry(element.clone()).or_default();
                before.entry(element).or_insert(*holders);
                *holders += 1;
            }
        }
        let (mut gone, mut come) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, Vec<_>>::new());
        for ((set, element), held) in before {
            let entry = (set, element);
            let holds = self.0.get(&entry).copied().unwrap_or_default();
            if holds == 0 {
                self.0.remove(&entry);
            }
            match (held > 0, holds > 0) {
                (true, false) => gone.entry(set).or_default().push(entry.1),
                (false, true) => come.entry(set).or_default().push(entry.1),
                _ => {}
            }
        }
        let mut script = String::new();
        gone.iter().for_each(|(set, elements)| command(&mut script, ranges.family(), "delete", set, elements));
        come.iter().for_each(|(set, elements)| command(&mut script, ranges.family(), "add", set, elements));
        script
    }
}

/// The elements that a rule needs in every mode.
pub fn elements(ranges: &Ranges, key: &Frontend, rule: &Rule) -> Vec<Element> {
    let mut elements = Vec::new();
    if rule.backends.drops() {
        elements.push((if key.address.is_some() { "dropped" } else { "dropped_ports" }, target(key)));
    } else if rule.backends.is_empty() && key.address.is_none_or(|address| !ranges.services.contains(&address)) {
        elements.push((if key.address.is_some() { "rejected" } else { "rejected_ports" }, target(key)));
    }
    if rule.backends.is_gateway {
        elements.push((if key.address.is_some() { "gateway_frontends" } else { "gateway_ports" }, target(key)));
    }
    for backend in rule.backends.all_backends().filter(|backend| backend.is_local) {
        let ip = backend.address.ip();
        elements.push(("local_endpoints", ip.to_string()));
        elements.push(("hairpin", format!("{ip} . {ip}")));
    }
    elements
}
