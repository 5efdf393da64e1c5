//! Roles and their bindings: validation of rules, subjects and the role, which a binding keeps for good.

use apiserver_request::Causes;
use objects::{
    rbac::{GROUP, set_default_groups},
    validate,
};
use proto::k8s::rbac::v1::{ClusterRole, ClusterRoleBinding, PolicyRule, Role, RoleBinding, RoleRef, Subject};

use crate::{Strategy, meta};

const SUBJECT_KINDS: &[&str] = &["ServiceAccount", "User", "Group"];

pub(super) struct Roles;

impl Strategy for Roles {
    type Object = Role;

    fn validate(&self, role: &Role, causes: &mut Causes) {
        validate_rules(&role.rules, Scope::Namespace, causes);
    }

    fn validate_name(&self, name: &str) -> Vec<String> {
        validate::path_segment(name)
    }
}

pub(super) struct ClusterRoles;

impl Strategy for ClusterRoles {
    type Object = ClusterRole;

    fn validate(&self, role: &ClusterRole, causes: &mut Causes) {
        validate_rules(&role.rules, Scope::Cluster, causes);
        let Some(aggregation) = &role.aggregation_rule else { return };
        let field = "aggregationRule.clusterRoleSelectors";
        if aggregation.cluster_role_selectors.is_empty() {
            causes.required(field, "at least one clusterRoleSelector required if aggregationRule is non-nil");
        }
        for (index, selector) in aggregation.cluster_role_selectors.iter().enumerate() {
            let (field, mut own) = (format!("{field}[{index}]"), Causes::default());
            meta::validate_selector(Some(selector), &field, &mut own);
            if !own.is_empty() {
                own.inconsistent(&field, "invalid label selector.");
            }
            causes.extend(own.into_causes());
        }
    }

    fn validate_name(&self, name: &str) -> Vec<String> {
        validate::path_segment(name)
    }
}

/// Implements [`Strategy`] for both kinds of bindings.
macro_rules! binding {
    ($strategy:ident, $kind:ty, $scope:expr) => {
        pub(super) struct $strategy;

        impl Strategy for $strategy {
            type Object = $kind;

            fn set_defaults(&self, binding: &mut $kind) {
                set_default_groups(&mut binding.subjects, binding.role_ref.get_or_insert_default());
            }

            fn validate(&self, binding: &$kind, causes: &mut Causes) {
                let role = binding.role_ref.clone().unwrap_or_default();
                validate_binding(&binding.subjects, &role, $scope, causes);
            }

            fn validate_update(&self, new: &$kind, old: &$kind, causes: &mut Causes) {
                self.validate(new, causes);
                // Bindings of earlier versions may lack their defaults.
                let mut old = old.clone();
                self.set_defaults(&mut old);
                validate_same_role(new.role_ref.as_ref(), old.role_ref.as_ref(), causes);
            }

            fn validate_name(&self, name: &str) -> Vec<String> {
                validate::path_segment(name)
            }
        }
    };
}

binding!(RoleBindings, RoleBinding, Scope::Namespace);
binding!(ClusterRoleBindings, ClusterRoleBinding, Scope::Cluster);

/// Where a role or binding applies.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Namespace,
    Cluster,
}

fn validate_rules(rules: &[PolicyRule], scope: Scope, causes: &mut Causes) {
    for (index, rule) in rules.iter().enumerate() {
        let field = format!("rules[{index}]");
        if rule.verbs.is_empty() {
            causes.required(format!("{field}.verbs"), "verbs must contain at least one value");
        }
        if !rule.non_resource_urls.is_empty() {
            let (field, urls) = (format!("{field}.nonResourceURLs"), serde_json::json!(rule.non_resource_urls));
            if scope == Scope::Namespace {
                causes.invalid_json(&field, &urls, "namespaced rules cannot apply to non-resource URLs");
            }
            if !(rule.api_groups.is_empty() && rule.resources.is_empty() && rule.resource_names.is_empty()) {
                let detail = "rules cannot apply to both regular resources and non-resource URLs";
                causes.invalid_json(&field, &urls, detail);
            }
            continue;
        }
        if rule.api_groups.is_empty() {
            causes.required(format!("{field}.apiGroups"), "resource rules must supply at least one api group");
        }
        if rule.resources.is_empty() {
            causes.required(format!("{field}.resources"), "resource rules must supply at least one resource");
        }
    }
}

fn validate_binding(subjects: &[Subject], role: &RoleRef, scope: Scope, causes: &mut Causes) {
    causes.supported("roleRef.apiGroup", &role.api_group, &[GROUP]);
    let kinds: &[&str] = if scope == Scope::Cluster { &["ClusterRole"] } else { &["Role", "ClusterRole"] };
    causes.supported("roleRef.kind", &role.kind, kinds);
    causes.required_valid("roleRef.name", &role.name, validate::path_segment);
    for (index, subject) in subjects.iter().enumerate() {
        validate_subject(subject, &format!("subjects[{index}]"), scope, causes);
    }
}

fn validate_subject(subject: &Subject, field: &str, scope: Scope, causes: &mut Causes) {
    if subject.name.is_empty() {
        causes.required(format!("{field}.name"), "");
    }
    match subject.kind.as_str() {
        "ServiceAccount" => {
            if !subject.name.is_empty() {
                causes.invalid_each(format!("{field}.name"), &subject.name, validate::dns_subdomain(&subject.name));
            }
            if !subject.api_group.is_empty() {
                causes.not_supported(format!("{field}.apiGroup"), &subject.api_group, &[""]);
            }
            if scope == Scope::Cluster && subject.namespace.is_empty() {
                causes.required(format!("{field}.namespace"), "");
            }
        }
        "User" | "Group" => {
            causes.supported(format_args!("{field}.apiGroup"), &subject.api_group, &[GROUP]);
        }
        other => causes.not_supported(format!("{field}.kind"), other, SUBJECT_KINDS),
    }
}

/// Who may use a binding trusts that it always grants the same.
fn validate_same_role(new: Option<&RoleRef>, old: Option<&RoleRef>, causes: &mut Causes) {
    if new == old {
        return;
    }
    let RoleRef { api_group, kind, name } = new.cloned().unwrap_or_default();
    let shown = format!("{{\"APIGroup\":{api_group:?},\"Kind\":{kind:?},\"Name\":{name:?}}}");
    causes.invalid_json("roleRef", shown, "cannot change roleRef");
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::{check, check_defaults, check_updates};

    #[test]
    fn rules_name_verbs_and_resources() {
        let rules = "
            rules: [{verbs: [get], apiGroups: [''], resources: [pods]}]
            ---
            rules: [{}, {verbs: [get], nonResourceURLs: [/healthz]}, {verbs: [get], nonResourceURLs: [/x], resources: [pods]}]
            ";
        check(
            &Roles,
            rules,
            expect![[r#"
            ---
            rules[0].verbs: Required value: verbs must contain at least one value
            rules[0].apiGroups: Required value: resource rules must supply at least one api group
            rules[0].resources: Required value: resource rules must supply at least one resource
            rules[1].nonResourceURLs: Invalid value: ["/healthz"]: namespaced rules cannot apply to non-resource URLs
            rules[2].nonResourceURLs: Invalid value: ["/x"]: namespaced rules cannot apply to non-resource URLs
            rules[2].nonResourceURLs: Invalid value: ["/x"]: rules cannot apply to both regular resources and non-resource URLs
        "#]],
        );
        check(
            &ClusterRoles,
            rules,
            expect![[r#"
            ---
            rules[0].verbs: Required value: verbs must contain at least one value
            rules[0].apiGroups: Required value: resource rules must supply at least one api group
            rules[0].resources: Required value: resource rules must supply at least one resource
            rules[2].nonResourceURLs: Invalid value: ["/x"]: rules cannot apply to both regular resources and non-resource URLs
        "#]],
        );
        check(
            &ClusterRoles,
            "
            aggregationRule: {clusterRoleSelectors: [{matchLabels: {to: view}}]}
            ---
            aggregationRule: {}
            ---
            aggregationRule: {clusterRoleSelectors: [{matchExpressions: [{key: to, operator: Is}]}]}
            ",
            expect![[r#"
                ---
                aggregationRule.clusterRoleSelectors: Required value: at least one clusterRoleSelector required if aggregationRule is non-nil
                ---
                aggregationRule.clusterRoleSelectors[0].matchExpressions[0].operator: Invalid value: "Is": not a valid selector operator
                aggregationRule.clusterRoleSelectors[0]: Invalid value: invalid label selector.
            "#]],
        );
    }

    #[test]
    fn a_binding_names_a_role_and_known_subjects() {
        check_defaults(
            &RoleBindings,
            "{roleRef: {kind: Role, name: a}, subjects: [{kind: User, name: jane}, {kind: ServiceAccount, name: b}]}",
            expect![[r#"
                metadata: {}
                subjects:
                - kind: User
                  apiGroup: rbac.authorization.k8s.io
                  name: jane
                - kind: ServiceAccount
                  name: b
                roleRef:
                  apiGroup: rbac.authorization.k8s.io
                  kind: Role
                  name: a
            "#]],
        );
        let bindings = "
            roleRef: {kind: Role, name: a}
            subjects: [{kind: ServiceAccount, name: b}]
            ---
            roleRef: {apiGroup: apps, kind: Job, name: a/b}
            subjects: [{kind: Robot}, {kind: ServiceAccount, name: B, apiGroup: apps}, {kind: User, name: jane, apiGroup: x}]
            ";
        check(
            &RoleBindings,
            bindings,
            expect![[r#"
            ---
            roleRef.apiGroup: Unsupported value: "apps": supported values: "rbac.authorization.k8s.io"
            roleRef.kind: Unsupported value: "Job": supported values: "Role", "ClusterRole"
            roleRef.name: Invalid value: "a/b": may not contain '/'
            subjects[0].name: Required value
            subjects[0].kind: Unsupported value: "Robot": supported values: "ServiceAccount", "User", "Group"
            subjects[1].name: Invalid value: "B": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')
            subjects[1].apiGroup: Unsupported value: "apps": supported values: ""
            subjects[2].apiGroup: Unsupported value: "x": supported values: "rbac.authorization.k8s.io"
        "#]],
        );
        check(
            &ClusterRoleBindings,
            bindings,
            expect![[r#"
            roleRef.kind: Unsupported value: "Role": supported values: "ClusterRole"
            subjects[0].namespace: Required value
            ---
            roleRef.apiGroup: Unsupported value: "apps": supported values: "rbac.authorization.k8s.io"
            roleRef.kind: Unsupported value: "Job": supported values: "ClusterRole"
            roleRef.name: Invalid value: "a/b": may not contain '/'
            subjects[0].name: Required value
            subjects[0].kind: Unsupported value: "Robot": supported values: "ServiceAccount", "User", "Group"
            subjects[1].name: Invalid value: "B": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')
            subjects[1].apiGroup: Unsupported value: "apps": supported values: ""
            subjects[1].namespace: Required value
            subjects[2].apiGroup: Unsupported value: "x": supported values: "rbac.authorization.k8s.io"
        "#]],
        );
    }

    #[test]
    fn a_binding_keeps_its_role() {
        check_updates(
            &RoleBindings,
            "
            roleRef: {kind: Role, name: a}
            ---
            roleRef: {kind: Role, name: a}
            subjects: [{kind: User, name: jane}]
            ---
            roleRef: {kind: ClusterRole, name: admin}
            ",
            expect![[r#"
                ---
                roleRef: Invalid value: {"APIGroup":"rbac.authorization.k8s.io","Kind":"ClusterRole","Name":"admin"}: cannot change roleRef
            "#]],
        );
    }
}
