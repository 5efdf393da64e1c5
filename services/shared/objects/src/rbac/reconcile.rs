//! Reconciliation of roles and bindings with what they should have at least: the API server's default roles when it
//! starts, and `stay auth reconcile`.

use std::collections::BTreeMap;

use proto::{
    Kind,
    k8s::{
        meta::v1::{LabelSelector, ObjectMeta},
        rbac::v1::{AggregationRule, ClusterRole, ClusterRoleBinding, PolicyRule, Role, RoleBinding, RoleRef, Subject},
    },
};

use super::uncovered;

pub use crate::annotation::RBAC_AUTO_UPDATE as AUTO_UPDATE;

/// What happens to rules and subjects that an object has and should not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extras {
    Keep,
    Remove,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    None,
    Create,
    Update,
    /// The role of a binding cannot change: delete the binding and create it again.
    Recreate,
}

/// How an object differs from what it should be.
#[derive(Clone, Debug, PartialEq)]
pub struct Difference<K> {
    pub operation: Operation,
    /// The reconciled object.
    pub object: K,
    /// The present object has opted out by the annotation [`AUTO_UPDATE`].
    pub is_protected: bool,
    pub missing_rules: Vec<PolicyRule>,
    pub extra_rules: Vec<PolicyRule>,
    pub missing_subjects: Vec<Subject>,
    pub extra_subjects: Vec<Subject>,
}

impl<K: Kind> Difference<K> {
    fn new(operation: Operation, object: K, is_protected: bool) -> Self {
        Self {
            operation,
            object,
            is_protected,
            missing_rules: Vec::new(),
            extra_rules: Vec::new(),
            missing_subjects: Vec::new(),
            extra_subjects: Vec::new(),
        }
    }
}

/// A Role or ClusterRole.
pub trait Rules: Kind + PartialEq {
    fn rules(&self) -> &Vec<PolicyRule>;
    fn rules_mut(&mut self) -> &mut Vec<PolicyRule>;
    fn aggregation(&self) -> Option<&AggregationRule>;
    fn set_aggregation(&mut self, rule: Option<AggregationRule>);
}

impl Rules for Role {
    fn rules(&self) -> &Vec<PolicyRule> {
        &self.rules
    }

    fn rules_mut(&mut self) -> &mut Vec<PolicyRule> {
        &mut self.rules
    }

    fn aggregation(&self) -> Option<&AggregationRule> {
        None
    }

    fn set_aggregation(&mut self, _rule: Option<AggregationRule>) {}
}

impl Rules for ClusterRole {
    fn rules(&self) -> &Vec<PolicyRule> {
        &self.rules
    }

    fn rules_mut(&mut self) -> &mut Vec<PolicyRule> {
        &mut self.rules
    }

    fn aggregation(&self) -> Option<&AggregationRule> {
        self.aggregation_rule.as_ref()
    }

    fn set_aggregation(&mut self, rule: Option<AggregationRule>) {
        self.aggregation_rule = rule;
    }
}

/// A RoleBinding or ClusterRoleBinding.
pub trait Binding: Kind + PartialEq {
    fn role(&self) -> Option<&RoleRef>;
    fn set_role(&mut self, role: RoleRef);
    fn subjects(&self) -> &Vec<Subject>;
    fn subjects_mut(&mut self) -> &mut Vec<Subject>;
}

macro_rules! binding {
    ($kind:ty) => {
        impl Binding for $kind {
            fn role(&self) -> Option<&RoleRef> {
                self.role_ref.as_ref()
            }

            fn set_role(&mut self, role: RoleRef) {
                self.role_ref = Some(role);
            }

            fn subjects(&self) -> &Vec<Subject> {
                &self.subjects
            }

            fn subjects_mut(&mut self) -> &mut Vec<Subject> {
                &mut self.subjects
            }
        }
    };
}

binding!(RoleBinding);
binding!(ClusterRoleBinding);

/// How a role becomes one that grants what `expected` does.
pub fn reconcile_role<K: Rules>(present: Option<&K>, expected: &K, extras: Extras) -> Difference<K> {
    let Some(present) = present else {
        let created = Difference::new(Operation::Create, expected.clone(), false);
        return Difference { missing_rules: expected.rules().clone(), ..created };
    };
    let mut role = present.clone();
    merge_metadata(role.meta_mut(), expected.meta());
    let missing = uncovered(present.rules(), expected.rules());
    // The rules of two aggregated roles are not theirs.
    let is_aggregated = expected.aggregation().is_some() && present.aggregation().is_some();
    let extra = if is_aggregated { Vec::new() } else { uncovered(expected.rules(), present.rules()) };
    match extras {
        Extras::Keep => role.rules_mut().extend(missing.iter().cloned()),
        Extras::Remove if !missing.is_empty() || !extra.is_empty() => role.rules_mut().clone_from(expected.rules()),
        Extras::Remove => {}
    }
    role.set_aggregation(reconciled_aggregation(present.aggregation(), expected.aggregation(), extras));
    let operation = if role == *present { Operation::None } else { Operation::Update };
    let changed = Difference::new(operation, role, is_protected(present.meta()));
    Difference { missing_rules: missing, extra_rules: extra, ..changed }
}

fn reconciled_aggregation(
    present: Option<&AggregationRule>,
    expected: Option<&AggregationRule>,
    extras: Extras,
) -> Option<AggregationRule> {
    let expected = expected?;
    let Some(present) = present else { return Some(expected.clone()) };
    let lacks = |rule: &AggregationRule, selector: &LabelSelector| !rule.cluster_role_selectors.contains(selector);
    let missing = expected.cluster_role_selectors.iter().filter(|selector| lacks(present, selector));
    let has_extra = present.cluster_role_selectors.iter().any(|selector| lacks(expected, selector));
    if extras == Extras::Remove && has_extra {
        return Some(expected.clone());
    }
    let mut selectors = present.cluster_role_selectors.clone();
    selectors.extend(missing.cloned());
    Some(AggregationRule { cluster_role_selectors: selectors })
}

/// How a binding becomes one that gives the role to the subjects of `expected`.
pub fn reconcile_binding<K: Binding>(present: Option<&K>, expected: &K, extras: Extras) -> Difference<K> {
    let Some(present) = present else {
        let created = Difference::new(Operation::Create, expected.clone(), false);
        return Difference { missing_subjects: expected.subjects().clone(), ..created };
    };
    if present.role() != expected.role() {
        return Difference::new(Operation::Recreate, expected.clone(), is_protected(present.meta()));
    }
    let mut binding = present.clone();
    merge_metadata(binding.meta_mut(), expected.meta());
    let only_in = |one: &[Subject], other: &[Subject]| -> Vec<Subject> {
        one.iter().filter(|subject| !other.contains(subject)).cloned().collect()
    };
    let missing = only_in(expected.subjects(), present.subjects());
    let extra = only_in(present.subjects(), expected.subjects());
    match extras {
        Extras::Keep => binding.subjects_mut().extend(missing.iter().cloned()),
        Extras::Remove if !missing.is_empty() || !extra.is_empty() => {
            binding.subjects_mut().clone_from(expected.subjects());
        }
        Extras::Remove => {}
    }
    let operation = if binding == *present { Operation::None } else { Operation::Update };
    let changed = Difference::new(operation, binding, is_protected(present.meta()));
    Difference { missing_subjects: missing, extra_subjects: extra, ..changed }
}

fn is_protected(present: &ObjectMeta) -> bool {
    present.annotations.get(AUTO_UPDATE).is_some_and(|value| value == "false")
}

/// Adds missing labels and annotations; those that are there keep their values.
fn merge_metadata(present: &mut ObjectMeta, expected: &ObjectMeta) {
    let merge = |present: &mut BTreeMap<String, String>, expected: &BTreeMap<String, String>| {
        for (key, value) in expected {
            present.entry(key.clone()).or_insert_with(|| value.clone());
        }
    };
    merge(&mut present.labels, &expected.labels);
    merge(&mut present.annotations, &expected.annotations);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rbac::{describe, tests::rule};

    fn role(rules: &[PolicyRule]) -> ClusterRole {
        ClusterRole { metadata: Some(ObjectMeta::default()), rules: rules.to_vec(), aggregation_rule: None }
    }

    #[test]
    fn a_role_gets_missing_rules_and_keeps_its_own() {
        let present = role(&[rule("get", "core", "pods"), rule("get", "core", "secrets")]);
        let expected = role(&[rule("get list", "core", "pods")]);
        let merged = reconcile_role(Some(&present), &expected, Extras::Keep);
        assert_eq!((merged.operation, merged.object.rules.len()), (Operation::Update, 3));
        assert_eq!(describe(&merged.missing_rules[0]), r#"{APIGroups:[""], Resources:["pods"], Verbs:["list"]}"#);
        let again = reconcile_role(Some(&merged.object), &expected, Extras::Keep);
        assert_eq!((again.operation, again.extra_rules.len()), (Operation::None, 1));
        assert_eq!(reconcile_role(Some(&present), &expected, Extras::Remove).object.rules, expected.rules);
        assert_eq!(reconcile_role(None, &expected, Extras::Keep).operation, Operation::Create);
    }

    #[test]
    fn a_role_can_opt_out() {
        let mut present = role(&[]);
        present.meta_mut().annotations.insert(AUTO_UPDATE.into(), "false".into());
        assert!(reconcile_role(Some(&present), &role(&[rule("get", "core", "pods")]), Extras::Keep).is_protected);
    }

    #[test]
    fn a_role_becomes_aggregated() {
        let selector = |key: &str| LabelSelector {
            match_labels: [(key.to_owned(), "true".to_owned())].into(),
            ..LabelSelector::default()
        };
        let with = |selectors: Vec<LabelSelector>| ClusterRole {
            aggregation_rule: Some(AggregationRule { cluster_role_selectors: selectors }),
            ..role(&[])
        };
        let (own, expected) = (with(vec![selector("own")]), with(vec![selector("view")]));
        assert_eq!(reconcile_role(Some(&role(&[])), &expected, Extras::Keep).object, expected);
        let merged = reconcile_role(Some(&own), &expected, Extras::Keep).object;
        assert_eq!(merged, with(vec![selector("own"), selector("view")]));
        assert_eq!(reconcile_role(Some(&own), &expected, Extras::Remove).object, expected);
        assert_eq!(reconcile_role(Some(&own), &role(&[]), Extras::Keep).object, role(&[]));
    }

    #[test]
    fn a_binding_to_another_role_is_made_anew() {
        let subject = |name: &str| Subject { kind: "User".into(), name: name.into(), ..Subject::default() };
        let binding = |role: &str, users: &[&str]| ClusterRoleBinding {
            metadata: Some(ObjectMeta::default()),
            role_ref: Some(RoleRef { name: role.into(), ..Default::default() }),
            subjects: users.iter().map(|user| subject(user)).collect(),
        };
        let present = binding("view", &["ann"]);
        let merged = reconcile_binding(Some(&present), &binding("view", &["bob"]), Extras::Keep);
        assert_eq!((merged.operation, merged.object), (Operation::Update, binding("view", &["ann", "bob"])));
        let replaced = reconcile_binding(Some(&present), &binding("view", &["bob"]), Extras::Remove);
        assert_eq!((replaced.object, replaced.extra_subjects), (binding("view", &["bob"]), vec![subject("ann")]));
        let other = reconcile_binding(Some(&present), &binding("edit", &["bob"]), Extras::Keep);
        assert_eq!(other.operation, Operation::Recreate);
    }
}
