//! Keeps replaced addresses in service until the operator withdraws them, because DNS still points to them. Pure.

use super::values::Values;

const POOL: &str = "load-balancer-addresses";
const ON_NODES: &str = "node-load-balancer";
/// Each setting with addresses, and the setting that collects its earlier values.
const PREVIOUS: [(&str, &str); 2] =
    [("virtual-address", "previous-virtual-addresses"), (POOL, "previous-load-balancer-addresses")];

/// Adds the replaced addresses to `changes`. Unsetting an address does not retain it.
pub(super) fn retain(before: &Values, after: &Values, changes: &mut Values) {
    for (name, previous) in PREVIOUS {
        let new = list(after, name);
        if !changes.contains_key(name) || new.is_empty() || changes.contains_key(previous) {
            continue;
        }
        let mut kept = [list(before, previous), list(before, name)].concat();
        if !kept.is_empty() {
            kept.retain(|old| !new.contains(old));
            changes.insert(previous.to_owned(), kept.join(","));
        }
    }
}

/// Whether the response to `changes` includes this setting.
pub(super) fn is_reported(name: &str, changes: &Values) -> bool {
    changes.contains_key(name) || name == ON_NODES && !list(changes, POOL).is_empty()
}

/// Explains which old addresses are still served, and how to withdraw them.
pub fn notices(reported: &Values) -> Vec<String> {
    let notice = |what: &str, command: &str| {
        format!("{what}. After you have updated DNS and clients, withdraw them with `forestay settings {command}`.")
    };
    let mut notices = Vec::new();
    for (_, previous) in PREVIOUS.into_iter().filter(|(_, previous)| !list(reported, previous).is_empty()) {
        notices.push(notice("The previous addresses keep serving", &format!("unset {previous}")));
    }
    if !list(reported, POOL).is_empty() && list(reported, ON_NODES) == ["true"] {
        notices.push(notice("Node addresses that Services already have keep serving", "set node-load-balancer=false"));
    }
    notices
}

fn list<'a>(values: &'a Values, name: &str) -> Vec<&'a str> {
    values.get(name).map(|value| value.split_terminator(',').collect()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_addresses_accumulate_until_they_are_used_again() {
        let (name, previous) = PREVIOUS[0];
        let mut settings = Values::new();
        for (new, expected) in [("a", ""), ("b", "a"), ("c", "a,b"), ("a", "b,c"), ("a", "b,c")] {
            let mut changes = Values::from([(name.to_owned(), new.to_owned())]);
            retain(&settings, &changes.clone(), &mut changes);
            assert_eq!(notices(&changes).is_empty(), expected.is_empty());
            settings.extend(changes);
            assert_eq!(list(&settings, previous).join(","), expected);
        }
    }
}
