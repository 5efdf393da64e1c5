//! The rights of the process that runs all controllers: it fills their caches, and impersonates the service account of each.
//!
//! Before version 0.3 it wrote for all of them under its own name, with the rules of all their roles.

use std::collections::BTreeMap;

use objects::rbac::{AUTO_UPDATE, compact, uncovered};
use proto::{
    Kind,
    k8s::{
        meta::v1::ObjectMeta,
        rbac::v1::{ClusterRole, ClusterRoleBinding, PolicyRule},
    },
};

use super::{
    CONTROLLER_MANAGER, CONTROLLER_MANAGER_ROLE, CONTROLLER_ROLES, DefaultRole, Grantee, cluster_binding, on, role,
};

/// The service accounts in `kube-system` that controllers act as. They need not exist.
pub(crate) const ACCOUNTS: &str = "attachdetach-controller bootstrap-signer certificate-controller \
    clusterrole-aggregation-controller cronjob-controller customresourcedefinition-controller \
    daemon-set-controller deployment-controller device-taint-eviction-controller disruption-controller \
    endpointslice-controller ephemeral-volume-controller gateway-controller \
    generic-garbage-collector horizontal-pod-autoscaler \
    job-controller kube-apiserver-serving-clustertrustbundle-publisher namespace-controller node-controller \
    persistent-volume-binder pod-garbage-collector podcertificaterequestcleaner replicaset-controller \
    replication-controller resource-claim-controller resourcequota-controller service-account-controller \
    service-cidrs-controller service-controller statefulset-controller storage-version-migrator-controller \
    tokens-controller volume-move-controller volumeattributesclass-protection-controller";

const OWN_ROLE: DefaultRole = role(CONTROLLER_MANAGER_ROLE, &[on("list watch", "*", "*")]);

pub fn own_role() -> ClusterRole {
    OWN_ROLE.cluster_role(OWN_ROLE.name)
}

/// The same role as older controllers need it.
pub fn role_of_older() -> ClusterRole {
    ClusterRole { rules: rules_of_all_controllers(), ..own_role() }
}

/// The binding of Kubernetes' role for its controller manager.
pub fn unused_binding() -> ClusterRoleBinding {
    cluster_binding(CONTROLLER_MANAGER, CONTROLLER_MANAGER, &[])
}

/// Takes the rules of [`role_of_older`] out of the stored role. Returns whether that changes it.
pub fn narrow_role(stored: &mut ClusterRole) -> bool {
    let (own, older) = (own_role().rules, rules_of_all_controllers());
    let is_added = |rule: &&PolicyRule| !uncovered(&older, std::slice::from_ref(*rule)).is_empty();
    let rules: Vec<PolicyRule> = own.iter().chain(stored.rules.iter().filter(is_added)).cloned().collect();
    let is_changed = !is_protected(stored.meta()) && rules != stored.rules;
    if is_changed {
        stored.rules = rules;
    }
    is_changed
}

/// Takes the controller manager out of the stored [`unused_binding`]. Returns whether that changes it.
pub fn unbind(stored: &mut ClusterRoleBinding) -> bool {
    let subject = Grantee::User(CONTROLLER_MANAGER).subject();
    let is_changed = !is_protected(stored.meta()) && stored.subjects.contains(&subject);
    if is_changed {
        stored.subjects.retain(|other| *other != subject);
    }
    is_changed
}

fn is_protected(meta: &ObjectMeta) -> bool {
    meta.annotations.get(AUTO_UPDATE).is_some_and(|value| value == "false")
}

/// What the controllers may do together. Some may do much with all resources: of the others' rules only what is missing
/// counts.
fn rules_of_all_controllers() -> Vec<PolicyRule> {
    let all: Vec<PolicyRule> = CONTROLLER_ROLES.iter().flat_map(DefaultRole::policy_rules).collect();
    let (wide, narrow): (Vec<_>, Vec<_>) = all.into_iter().partition(|rule| rule.resources == ["*"]);
    let mut rules: Vec<PolicyRule> = Vec::new();
    for rule in wide.into_iter().chain(narrow) {
        let missing = compact(uncovered(&rules, &[rule]));
        rules.extend(missing);
    }
    // Resources with the same verbs share a rule.
    let mut joined: BTreeMap<[Vec<String>; 3], Vec<String>> = BTreeMap::new();
    for rule in rules {
        joined.entry([rule.api_groups, rule.resource_names, rule.verbs]).or_default().extend(rule.resources);
    }
    let rule = |([api_groups, resource_names, verbs], resources): ([Vec<String>; 3], Vec<String>)| PolicyRule {
        api_groups,
        resource_names,
        verbs,
        resources,
        ..PolicyRule::default()
    };
    joined.into_iter().map(rule).collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use objects::rbac::describe;

    use super::*;

    #[test]
    fn narrowing_keeps_what_an_operator_has_added_or_protected() {
        let added = on("create", "example.com", "widgets").policy_rule();
        let mut stored = role_of_older();
        stored.rules.push(added.clone());
        let mut protected = stored.clone();
        assert!(narrow_role(&mut stored) && !narrow_role(&mut stored));
        assert_eq!(stored.rules, [own_role().rules[0].clone(), added]);
        protected.meta_mut().annotations.insert(AUTO_UPDATE.into(), "false".into());
        assert!(!narrow_role(&mut protected));
    }

    #[test]
    fn an_older_controller_manager_creates_only_what_its_controllers_create() {
        let rules = rules_of_all_controllers();
        let has_create = |rule: &&PolicyRule| rule.verbs.iter().any(|verb| verb == "create" || verb == "*");
        let creating: Vec<String> = rules.iter().filter(has_create).map(describe).collect();
        expect![[r#"
            {APIGroups:[""], Resources:["events" "pods" "pods/binding" "endpoints" "endpoints/restricted" "persistentvolumeclaims" "persistentvolumes" "configmaps" "serviceaccounts"], Verbs:["create"]}
            {APIGroups:["apps"], Resources:["controllerrevisions" "replicasets"], Verbs:["create"]}
            {APIGroups:["authorization.k8s.io"], Resources:["subjectaccessreviews"], Verbs:["create"]}
            {APIGroups:["batch"], Resources:["jobs"], Verbs:["create"]}
            {APIGroups:["certificates.k8s.io"], Resources:["clustertrustbundles"], Verbs:["create"]}
            {APIGroups:["discovery.k8s.io"], Resources:["endpointslices" "endpointslices/restricted"], Verbs:["create"]}
            {APIGroups:["events.k8s.io"], Resources:["events"], Verbs:["create"]}
            {APIGroups:["extensions"], Resources:["replicasets"], Verbs:["create"]}
            {APIGroups:["resource.k8s.io"], Resources:["resourceclaims"], Verbs:["create"]}
            {APIGroups:["storage.k8s.io"], Resources:["volumeattachments"], Verbs:["create"]}"#]]
        .assert_eq(&creating.join("\n"));
    }
}
