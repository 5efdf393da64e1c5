//! RBAC: what rules allow, which rules cover others, aggregated roles, and reconciliation of roles and bindings.

mod cover;
mod reconcile;

pub use cover::{COMBINATIONS_MAX, combinations, compact, describe, uncovered};
pub use reconcile::{AUTO_UPDATE, Binding, Difference, Extras, Operation, Rules, reconcile_binding, reconcile_role};

use proto::{
    Kind,
    k8s::rbac::v1::{ClusterRole, PolicyRule, RoleRef, Subject},
};

use crate::selector::{Error, Labels};

/// The API group of roles and bindings.
pub const GROUP: &str = "rbac.authorization.k8s.io";
/// Every verb, API group, resource or path.
const ALL: &str = "*";

/// What a rule may allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request<'a> {
    /// `name` is empty for requests that name no object.
    Resource { verb: &'a str, group: &'a str, resource: &'a str, subresource: &'a str, name: &'a str },
    /// A path that belongs to no resource, such as `/healthz`.
    Path { verb: &'a str, path: &'a str },
}

/// Fills in the API groups of a binding's role, users and groups.
pub fn set_default_groups(subjects: &mut [Subject], role: &mut RoleRef) {
    if role.api_group.is_empty() {
        role.api_group = GROUP.to_owned();
    }
    for subject in subjects {
        if subject.api_group.is_empty() && matches!(subject.kind.as_str(), "User" | "Group") {
            subject.api_group = GROUP.to_owned();
        }
    }
}

/// Whether a rule allows a request.
pub fn allows(rule: &PolicyRule, request: &Request<'_>) -> bool {
    let has = |values: &[String], wanted: &str| values.iter().any(|value| value == ALL || value == wanted);
    match *request {
        Request::Resource { verb, group, resource, subresource, name } => {
            has(&rule.verbs, verb)
                && has(&rule.api_groups, group)
                && rule.resources.iter().any(|allowed| is_resource(allowed, resource, subresource))
                && (rule.resource_names.is_empty() || rule.resource_names.iter().any(|allowed| allowed == name))
        }
        Request::Path { verb, path } => {
            has(&rule.verbs, verb) && rule.non_resource_urls.iter().any(|allowed| covers_path(allowed, path))
        }
    }
}

/// `pods`, `pods/log`, `*/scale` or `*`. The last stands for all subresources, too.
fn is_resource(allowed: &str, resource: &str, subresource: &str) -> bool {
    match allowed.split_once('/') {
        None => allowed == ALL || (subresource.is_empty() && allowed == resource),
        Some((of, part)) => !subresource.is_empty() && part == subresource && (of == ALL || of == resource),
    }
}

/// `/healthz`, `/healthz/*` or `*`.
fn covers_path(allowed: &str, path: &str) -> bool {
    allowed == path || (allowed.ends_with('*') && path.starts_with(allowed.trim_end_matches('*')))
}

/// The rules that a ClusterRole gets by its aggregationRule: those of all selected roles, by name, each once.
///
/// # Errors
/// For an invalid label selector.
pub fn aggregated<'a>(
    role: &ClusterRole,
    roles: impl IntoIterator<Item = &'a ClusterRole>,
) -> Result<Vec<PolicyRule>, Error> {
    let name = &role.meta().name;
    let mut others: Vec<&ClusterRole> = roles.into_iter().filter(|other| other.meta().name != *name).collect();
    others.sort_by(|one, other| one.meta().name.cmp(&other.meta().name));
    let mut rules: Vec<PolicyRule> = Vec::new();
    for selector in role.aggregation_rule.iter().flat_map(|rule| &rule.cluster_role_selectors) {
        let selector = Labels::of(Some(selector))?;
        for rule in others.iter().filter(|other| selector.matches(&other.meta().labels)).flat_map(|role| &role.rules) {
            if !rules.contains(rule) {
                rules.push(rule.clone());
            }
        }
    }
    Ok(rules)
}

#[cfg(test)]
mod tests {
    use proto::k8s::{meta::v1::LabelSelector, rbac::v1::AggregationRule};

    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(|word| if word == "core" { String::new() } else { word.to_owned() }).collect()
    }

    pub(super) fn rule(verbs: &str, groups: &str, resources: &str) -> PolicyRule {
        PolicyRule {
            verbs: words(verbs),
            api_groups: words(groups),
            resources: words(resources),
            ..PolicyRule::default()
        }
    }

    #[test]
    fn rules_allow_what_they_name() {
        let is_allowed = |rule: &PolicyRule, verb, group, resource: &'static str, name| {
            let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
            allows(rule, &Request::Resource { verb, group, resource, subresource, name })
        };
        let pods = rule("get list", "core", "pods pods/log");
        for (resource, expected) in [("pods", true), ("pods/log", true), ("pods/exec", false), ("nodes", false)] {
            assert_eq!(is_allowed(&pods, "get", "", resource, "web"), expected, "{resource}");
        }
        assert!(!is_allowed(&pods, "delete", "", "pods", "web"));
        assert!(!is_allowed(&pods, "get", "metrics.k8s.io", "pods", "web"));

        let scales = rule("*", "*", "*/scale");
        assert!(is_allowed(&scales, "patch", "apps", "deployments/scale", "web"));
        assert!(!is_allowed(&scales, "patch", "apps", "deployments", "web"));
        assert!(!is_allowed(&scales, "patch", "", "pods/fullscale", "web"));
        assert!(is_allowed(&rule("get", "apps", "*"), "get", "apps", "deployments/status", "web"));

        let named = PolicyRule { resource_names: words("web db"), ..pods };
        assert!(is_allowed(&named, "get", "", "pods", "db"));
        // A list of all objects names none of them.
        assert!(!is_allowed(&named, "list", "", "pods", ""));
    }

    #[test]
    fn paths_end_with_an_asterisk() {
        let rule =
            PolicyRule { verbs: words("get"), non_resource_urls: words("/apis /healthz/*"), ..Default::default() };
        let is_allowed = |verb, path| allows(&rule, &Request::Path { verb, path });
        assert!(is_allowed("get", "/apis") && is_allowed("get", "/healthz/etcd"));
        assert!(!is_allowed("get", "/apis/apps") && !is_allowed("get", "/healthz") && !is_allowed("post", "/apis"));
        let every = PolicyRule { verbs: words("*"), non_resource_urls: words("*"), ..Default::default() };
        assert!(allows(&every, &Request::Path { verb: "post", path: "/x" }));
        // A rule for paths allows no resource.
        let request = Request::Resource { verb: "get", group: "", resource: "pods", subresource: "", name: "" };
        assert!(!allows(&every, &request));
    }

    #[test]
    fn an_aggregated_role_has_each_rule_of_the_selected_roles_once() {
        let role = |name: &str, labels: &[(&str, &str)], rules: &[PolicyRule]| {
            let mut role = ClusterRole { rules: rules.to_vec(), ..Default::default() };
            role.meta_mut().name = name.to_owned();
            role.meta_mut().labels =
                labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
            role
        };
        let (pods, jobs) = (rule("get", "core", "pods"), rule("get", "batch", "jobs"));
        let selector = LabelSelector { match_labels: [("to-view".into(), "true".into())].into(), ..Default::default() };
        let mut view = role("view", &[("to-view", "true")], &[rule("*", "*", "*")]);
        view.aggregation_rule = Some(AggregationRule { cluster_role_selectors: vec![selector] });
        let roles = [
            role("z", &[("to-view", "true")], &[jobs.clone(), pods.clone()]),
            role("a", &[("to-view", "true")], std::slice::from_ref(&pods)),
            role("other", &[], &[rule("get", "core", "secrets")]),
            view.clone(),
        ];
        assert_eq!(aggregated(&view, &roles).unwrap(), [pods, jobs]);
    }
}
