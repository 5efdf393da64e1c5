//! Whether rules grant all that others grant: nobody may give away more than they have.

use std::collections::BTreeMap;

use proto::k8s::rbac::v1::PolicyRule;

use super::{ALL, covers_path};

/// Most combinations of a verb, group, resource and name into which [`uncovered`] splits rules.
pub const COMBINATIONS_MAX: usize = 100_000;

/// What `wanted` grants and `held` does not, as rules with one verb, one resource and one name each. Rules with more than
/// [`COMBINATIONS_MAX`] stay whole, and may then name more than is missing.
pub fn uncovered(held: &[PolicyRule], wanted: &[PolicyRule]) -> Vec<PolicyRule> {
    let open = not_covered_by_one(held, wanted);
    if combinations(held, wanted) > COMBINATIONS_MAX {
        return open.cloned().collect();
    }
    open.flat_map(singles).filter(|single| !held.iter().any(|rule| covers(rule, single))).collect()
}

/// How many combinations of values have to be compared to know what `held` lacks of `wanted`.
pub fn combinations(held: &[PolicyRule], wanted: &[PolicyRule]) -> usize {
    let of_rule = |rule: &PolicyRule| {
        let names = rule.resource_names.len().max(1);
        let objects = rule.api_groups.len().saturating_mul(rule.resources.len()).saturating_mul(names);
        objects.saturating_add(rule.non_resource_urls.len()).saturating_mul(rule.verbs.len())
    };
    not_covered_by_one(held, wanted).map(of_rule).fold(0, usize::saturating_add)
}

/// The rules that are not covered as a whole by one of the held ones.
fn not_covered_by_one<'a>(held: &'a [PolicyRule], wanted: &'a [PolicyRule]) -> impl Iterator<Item = &'a PolicyRule> {
    wanted.iter().filter(|rule| !held.iter().any(|held| covers(held, rule)))
}

/// Splits a rule into one for each combination of its values.
fn singles(rule: &PolicyRule) -> Vec<PolicyRule> {
    let one = |value: &String| vec![value.clone()];
    let names: Vec<Vec<String>> =
        if rule.resource_names.is_empty() { vec![Vec::new()] } else { rule.resource_names.iter().map(one).collect() };
    let mut singles = Vec::new();
    for group in &rule.api_groups {
        for resource in &rule.resources {
            for verb in &rule.verbs {
                singles.extend(names.iter().map(|name| PolicyRule {
                    verbs: one(verb),
                    api_groups: one(group),
                    resources: one(resource),
                    resource_names: name.clone(),
                    ..PolicyRule::default()
                }));
            }
        }
    }
    for path in &rule.non_resource_urls {
        singles.extend(rule.verbs.iter().map(|verb| PolicyRule {
            verbs: one(verb),
            non_resource_urls: one(path),
            ..PolicyRule::default()
        }));
    }
    singles
}

/// Whether a rule grants all that another one does.
fn covers(rule: &PolicyRule, other: &PolicyRule) -> bool {
    let has = |values: &[String], wanted: &str| values.iter().any(|value| value == ALL || value == wanted);
    let has_all = |values: &[String], wanted: &[String]| wanted.iter().all(|value| has(values, value));
    let has_names = rule.resource_names.is_empty()
        || (!other.resource_names.is_empty()
            && other.resource_names.iter().all(|name| rule.resource_names.contains(name)));
    has_all(&rule.verbs, &other.verbs)
        && has_all(&rule.api_groups, &other.api_groups)
        && other.resources.iter().all(|resource| covers_resource(&rule.resources, resource))
        && other.non_resource_urls.iter().all(|path| rule.non_resource_urls.iter().any(|held| covers_path(held, path)))
        && has_names
}

fn covers_resource(held: &[String], wanted: &str) -> bool {
    let part = wanted.split_once('/').map(|(_, part)| part);
    held.iter().any(|held| {
        held == ALL || held == wanted || part.is_some_and(|part| held.strip_prefix("*/").is_some_and(|it| it == part))
    })
}

/// Joins rules for the same resource and name, which differ only in their verb.
pub fn compact(singles: Vec<PolicyRule>) -> Vec<PolicyRule> {
    let mut rules: Vec<PolicyRule> = Vec::new();
    let mut places: BTreeMap<[Vec<String>; 3], usize> = BTreeMap::new();
    for rule in singles {
        if !rule.non_resource_urls.is_empty() {
            rules.push(rule);
            continue;
        }
        let key = [rule.api_groups.clone(), rule.resources.clone(), rule.resource_names.clone()];
        let place = *places.entry(key).or_insert(rules.len());
        match rules.get_mut(place) {
            Some(known) => known.verbs.extend(rule.verbs),
            None => rules.push(rule),
        }
    }
    rules
}

/// A rule in Kubernetes' messages: `{APIGroups:["apps"], Resources:["deployments"], Verbs:["get" "list"]}`.
pub fn describe(rule: &PolicyRule) -> String {
    let fields = [
        ("APIGroups", &rule.api_groups),
        ("Resources", &rule.resources),
        ("NonResourceURLs", &rule.non_resource_urls),
        ("ResourceNames", &rule.resource_names),
        ("Verbs", &rule.verbs),
    ];
    let shown = fields.iter().filter(|(_, values)| !values.is_empty()).map(|(name, values)| {
        let values: Vec<String> = values.iter().map(|value| format!("{value:?}")).collect();
        format!("{name}:[{}]", values.join(" "))
    });
    format!("{{{}}}", shown.collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::rbac::tests::rule;

    #[test]
    fn what_is_not_covered_is_named() {
        let held = [rule("get list", "core", "pods"), rule("*", "apps", "deployments */scale"), {
            let mut paths = rule("get", "", "");
            paths.non_resource_urls = vec!["/healthz/*".into()];
            paths
        }];
        let mut named = rule("get delete", "core", "pods");
        named.resource_names = vec!["web".into()];
        let mut paths = rule("get", "", "");
        paths.non_resource_urls = vec!["/healthz/etcd".into(), "/healthz".into()];
        let wanted = [
            rule("get watch delete", "core", "pods secrets"),
            rule("get", "apps", "deployments statefulsets/scale statefulsets"),
            named,
            paths,
        ];
        let missing: Vec<String> = compact(uncovered(&held, &wanted)).iter().map(describe).collect();
        expect![[r#"
            {APIGroups:[""], Resources:["pods"], Verbs:["watch" "delete"]}
            {APIGroups:[""], Resources:["secrets"], Verbs:["get" "watch" "delete"]}
            {APIGroups:["apps"], Resources:["statefulsets"], Verbs:["get"]}
            {APIGroups:[""], Resources:["pods"], ResourceNames:["web"], Verbs:["delete"]}
            {NonResourceURLs:["/healthz"], Verbs:["get"]}"#]]
        .assert_eq(&missing.join("\n"));
    }

    #[test]
    fn rules_with_too_many_combinations_stay_whole() {
        let many = |prefix: &str| (0..300).map(|number| format!("{prefix}{number}")).collect::<Vec<_>>();
        let wide =
            [PolicyRule { verbs: many("v"), api_groups: many("g"), resources: many("r"), ..PolicyRule::default() }];
        assert_eq!(combinations(&[], &wide), 27_000_000);
        assert_eq!(uncovered(&[], &wide), wide);
        let everything = [rule("*", "*", "*")];
        assert_eq!(combinations(&everything, &wide), 0);
        assert_eq!(uncovered(&everything, &wide), []);
    }

    #[test]
    fn a_name_covers_no_other_and_not_the_whole_resource() {
        let mut web = rule("get", "core", "pods");
        web.resource_names = vec!["web".into()];
        let web = [web];
        assert!(uncovered(&web, &web).is_empty());
        assert_eq!(uncovered(&web, &[rule("get", "core", "pods")]).len(), 1);
    }
}
