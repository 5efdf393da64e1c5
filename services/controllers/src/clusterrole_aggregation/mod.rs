//! Gives ClusterRoles with an aggregationRule the rules of the roles that it selects.

use std::sync::Arc;

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::{rbac::aggregated, selector::Labels};
use proto::{Kind, k8s::rbac::v1::ClusterRole};

use crate::selection::{index_labels, matching};

/// An index with one value, which lists the roles that have an aggregationRule.
const AGGREGATED: &str = "aggregated";

pub struct AggregatedClusterRoles;

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub role: Arc<ClusterRole>,
    /// The roles that it may select.
    pub all: Vec<Arc<ClusterRole>>,
}

impl Controller for AggregatedClusterRoles {
    type Snapshot = Snapshot;
    const NAME: &'static str = "clusterroleaggregation";

    fn watches(&self, watches: Watches) -> Watches {
        index_labels::<ClusterRole>(watches)
            .index::<ClusterRole>(AGGREGATED, |role| role.aggregation_rule.iter().map(|_| String::new()).collect())
            .map::<ClusterRole>(|caches, changed| {
                let mut affected = caches.cache::<ClusterRole>().by_index(AGGREGATED, "");
                let meta = changed.meta();
                affected
                    .retain(|role| role.meta().name == meta.name || selectors(role).any(|it| it.matches(&meta.labels)));
                affected.iter().map(|role| Key::of(role.as_ref())).collect()
            })
    }

    fn observe(&self, caches: &Reflector, key: &Key, _: Timestamp) -> Option<Snapshot> {
        let role = caches.cache::<ClusterRole>().get("", &key.name)?;
        let all = selectors(&role).flat_map(|selector| matching::<ClusterRole>(caches, "", &selector)).collect();
        Some(Snapshot { role, all })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

fn selectors(role: &ClusterRole) -> impl Iterator<Item = Labels> {
    let selectors = role.aggregation_rule.iter().flat_map(|rule| &rule.cluster_role_selectors);
    selectors.filter_map(|selector| Labels::of(Some(selector)).ok())
}

pub fn plan(Snapshot { role, all }: &Snapshot) -> Vec<Action> {
    if role.aggregation_rule.is_none() {
        return Vec::new();
    }
    match aggregated(role, all.iter().map(AsRef::as_ref)) {
        Ok(rules) if rules != role.rules => vec![Action::update(&ClusterRole { rules, ..ClusterRole::clone(role) })],
        // The API server refuses invalid selectors.
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::{
        meta::v1::LabelSelector,
        rbac::v1::{AggregationRule, PolicyRule},
    };

    use super::*;
    use crate::testing::{FakeObjects, acting, check, labels, named, settles};

    fn part(name: &str, to: &str, resource: &str) -> ClusterRole {
        let mut role: ClusterRole = named(name);
        role.meta_mut().labels = labels(&[(to, "true")]);
        role.rules = vec![PolicyRule { resources: vec![resource.into()], ..Default::default() }];
        role
    }

    fn whole(name: &str, from: &str) -> ClusterRole {
        let selector = LabelSelector { match_labels: labels(&[(from, "true")]), ..Default::default() };
        let aggregation_rule = Some(AggregationRule { cluster_role_selectors: vec![selector] });
        ClusterRole { aggregation_rule, ..named(name) }
    }

    fn snapshot(fake_objects: &FakeObjects, name: &str) -> Snapshot {
        Snapshot { role: fake_objects.get(name).unwrap(), all: fake_objects.list() }
    }

    #[test]
    fn a_role_follows_those_that_it_selects() {
        let roles = [whole("view", "to-view"), part("pods", "to-view", "pods"), part("jobs", "to-edit", "jobs")];
        let mut fake_objects = FakeObjects::default().with(roles);
        check(plan(&snapshot(&fake_objects, "view")), expect!["update clusterrole/view\n"]);
        check(plan(&snapshot(&fake_objects, "pods")), expect![""]);
        settles(&mut fake_objects, 1, |fake_objects| plan(&snapshot(fake_objects, "view")), &[acting::<ClusterRole>]);
        assert_eq!(fake_objects.get::<ClusterRole>("view").unwrap().rules[0].resources, ["pods"]);
        let mut fake_objects = fake_objects.without::<ClusterRole>("pods");
        settles(&mut fake_objects, 1, |fake_objects| plan(&snapshot(fake_objects, "view")), &[acting::<ClusterRole>]);
        assert!(fake_objects.get::<ClusterRole>("view").unwrap().rules.is_empty());
    }

    #[test]
    fn terminating_role_still_loses_revoked_rules() {
        let mut view = ClusterRole { rules: vec![PolicyRule::default()], ..whole("view", "to-view") };
        view.meta_mut().deletion_timestamp = Some(crate::testing::ago(1));
        check(plan(&snapshot(&FakeObjects::default().with([view]), "view")), expect!["update clusterrole/view\n"]);
    }

    #[test]
    fn aggregated_roles_can_be_aggregated_again() {
        let mut view = whole("view", "to-view");
        view.meta_mut().labels = labels(&[("to-edit", "true")]);
        let roles = [whole("edit", "to-edit"), view, part("pods", "to-view", "pods")];
        let mut fake_objects = FakeObjects::default().with(roles);
        let both = |fake_objects: &FakeObjects| {
            ["view", "edit"].iter().flat_map(|name| plan(&snapshot(fake_objects, name))).collect()
        };
        settles(&mut fake_objects, 3, both, &[acting::<ClusterRole>]);
        assert_eq!(fake_objects.get::<ClusterRole>("edit").unwrap().rules[0].resources, ["pods"]);
    }
}
