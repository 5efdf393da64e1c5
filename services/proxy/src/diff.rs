//! The merged rules of all Services, and the difference between two sets of rules. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use objects::ip_family::Family;

use crate::rules::{Frontend, Rule, RuleSet, ServiceKey};

/// The change of one frontend's rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub before: Option<Rule>,
    pub after: Option<Rule>,
}

/// Changed rules by frontend. Unchanged ones are not included.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes(pub BTreeMap<Frontend, Change>);

impl Changes {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Applies the changes to a set of rules.
    pub fn apply_to(&self, rules: &mut RuleSet) {
        for (key, change) in &self.0 {
            match &change.after {
                Some(rule) => rules.insert(*key, rule.clone()),
                None => rules.remove(key),
            };
        }
    }

    /// The changes that concern one IP family.
    pub fn of_family(&self, family: Family) -> Self {
        let part = |(key, change): (&Frontend, &Change)| {
            let rule = |rule: &Option<Rule>| rule.as_ref().and_then(|rule| rule_of_family(key, rule, family));
            let (before, after) = (rule(&change.before), rule(&change.after));
            (before != after).then_some((*key, Change { before, after }))
        };
        Self(self.0.iter().filter_map(part).collect())
    }

    fn note(&mut self, key: Frontend, before: Option<Rule>, after: Option<Rule>) {
        let before = self.0.remove(&key).map_or(before, |earlier| earlier.before);
        if before != after {
            self.0.insert(key, Change { before, after });
        }
    }
}

/// The rules that concern one IP family.
pub fn of_family(rules: &RuleSet, family: Family) -> RuleSet {
    rules.iter().filter_map(|(key, rule)| Some((*key, rule_of_family(key, rule, family)?))).collect()
}

/// A rule as one IP family has it: none for an address of the other. A node port has endpoints of both.
fn rule_of_family(key: &Frontend, rule: &Rule, family: Family) -> Option<Rule> {
    if key.address.is_some_and(|address| Family::of(address) != family) {
        return None;
    }
    let mut rule = rule.clone();
    rule.backends.retain_family(family);
    Some(rule)
}

/// The changes from `old` to `new`.
pub fn diff(old: &RuleSet, new: &RuleSet) -> Changes {
    let mut changes = Changes::default();
    for (key, rule) in old {
        changes.note(*key, Some(rule.clone()), new.get(key).cloned());
    }
    for (key, rule) in new.iter().filter(|(key, _)| !old.contains_key(key)) {
        changes.note(*key, None, Some(rule.clone()));
    }
    changes
}

/// The merged rules of all Services.
///
/// Two Services may claim the same frontend, as with an external address that both have. The first by
/// [`Origin`](crate::rules::Origin), then by namespace and name wins, regardless of order; the other gets it when the first
/// gives it up.
#[derive(Debug, Default)]
pub struct MergedRules {
    by_key: HashMap<Frontend, BTreeMap<ServiceKey, Rule>>,
    by_service: HashMap<ServiceKey, BTreeSet<Frontend>>,
    rules: RuleSet,
}

impl MergedRules {
    /// The merged rules.
    pub fn rules(&self) -> &RuleSet {
        &self.rules
    }

    /// Replaces a Service's rules, and adds what that modifies to `changes`.
    pub fn replace(&mut self, service: &ServiceKey, rules: RuleSet, changes: &mut Changes) {
        let former = self.by_service.remove(service).unwrap_or_default();
        let touched: BTreeSet<Frontend> = former.iter().chain(rules.keys()).copied().collect();
        if !rules.is_empty() {
            self.by_service.insert(service.clone(), rules.keys().copied().collect());
        }
        let mut rules = rules;
        for key in touched {
            let claims = self.by_key.entry(key).or_default();
            match rules.remove(&key) {
                Some(rule) => claims.insert(service.clone(), rule),
                None => claims.remove(service),
            };
            let after = claims.values().min_by_key(|rule| rule.origin).cloned();
            if after.is_none() {
                self.by_key.remove(&key);
            }
            let before = match after.clone() {
                Some(rule) => self.rules.insert(key, rule),
                None => self.rules.remove(&key),
            };
            changes.note(key, before, after);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::{any_rules, key, rule, service};

    #[test]
    fn of_two_claims_the_first_service_by_name_wins_and_the_other_follows() {
        let (mut claims, mut changes) = (MergedRules::default(), Changes::default());
        let shared = key("192.0.2.1", 80);
        let claim = |name: &str, port| RuleSet::from([(shared, rule(name, &[("10.244.0.1", port)]))]);
        claims.replace(&service("b"), claim("b", 2), &mut changes);
        claims.replace(&service("a"), claim("a", 1), &mut changes);
        assert_eq!(claims.rules()[&shared].service, service("a"));
        claims.replace(&service("a"), RuleSet::new(), &mut changes);
        assert_eq!(claims.rules()[&shared].service, service("b"));
        claims.replace(&service("b"), RuleSet::new(), &mut changes);
        assert!(claims.rules().is_empty() && changes.is_empty());
    }

    #[test]
    fn each_family_has_its_addresses_and_its_part_of_the_node_ports() {
        let both = [("10.244.0.1", 80), ("fd00:244::1", 80)];
        let rules = RuleSet::from([
            (key("10.96.0.1", 80), rule("web", &both[..1])),
            (key("fd00:96::1", 80), rule("web", &both[1..])),
            (key("", 30080), rule("web", &both)),
        ]);
        for (family, address, backend) in [(Family::IPv4, "10.96.0.1", both[0]), (Family::IPv6, "fd00:96::1", both[1])]
        {
            let part =
                RuleSet::from([(key(address, 80), rule("web", &[backend])), (key("", 30080), rule("web", &[backend]))]);
            assert_eq!(of_family(&rules, family), part);
            assert_eq!(diff(&RuleSet::new(), &rules).of_family(family), diff(&RuleSet::new(), &part));
        }
        let fewer = RuleSet::from([(key("", 30080), rule("web", &both[..1]))]);
        let changes = diff(&RuleSet::from([(key("", 30080), rule("web", &both))]), &fewer);
        assert!(changes.of_family(Family::IPv4).is_empty() && !changes.of_family(Family::IPv6).is_empty());
    }

    proptest! {
        #[test]
        fn a_difference_turns_the_old_into_the_new(old in any_rules(), new in any_rules()) {
            let mut rules = old.clone();
            let changes = diff(&old, &new);
            prop_assert!(changes.0.iter().all(|(key, change)| rules.get(key) == change.before.as_ref()));
            changes.apply_to(&mut rules);
            prop_assert_eq!(rules, new);
        }

        #[test]
        fn changes_of_services_add_up_to_the_difference(steps in prop::collection::vec((0..3u8, any_rules()), 0..8)) {
            let (mut claims, mut changes) = (MergedRules::default(), Changes::default());
            for (name, rules) in steps {
                let service = service(&format!("s{name}"));
                let rules = rules.into_iter().map(|(key, rule)| (key, Rule { service: service.clone(), ..rule }));
                claims.replace(&service, rules.collect(), &mut changes);
            }
            let all = diff(&RuleSet::new(), claims.rules());
            prop_assert_eq!(changes, all);
        }
    }
}
