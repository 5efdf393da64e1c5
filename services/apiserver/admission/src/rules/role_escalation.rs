//! Nobody may grant more than they have: checks of written roles and bindings, as in Kubernetes.
//!
//! Two verbs lift them: `escalate` on a role lets a user write any rules into it, `bind` lets a user give it away.

use std::collections::BTreeSet;

use apiserver_auth::{attributes::Attributes, rbac::missing_role};
use apiserver_kinds::AnyObject;
use apiserver_request::{
    Causes, Target,
    state::RequestState,
    status_error::{Result, StatusError},
    user::is_superuser,
};
use apiserver_storage::{Staged, keys, staging};
use objects::rbac::{COMBINATIONS_MAX, GROUP, combinations, compact, describe, uncovered};
use prost::Message;
use proto::{
    codec::schema,
    k8s::rbac::v1::{ClusterRole, ClusterRoleBinding, PolicyRule, Role, RoleBinding, RoleRef},
};

use crate::{cluster::Cluster, rule::Attempt};

pub(super) fn applies(attempt: &Attempt<'_>, _: &dyn AnyObject) -> bool {
    attempt.target.resource.resource.group == GROUP && !is_superuser(attempt.state)
}

/// # Errors
/// 403 if the role or binding grants what the user does not have; 404 if the role of a binding does not exist.
pub(super) async fn validate(attempt: &Attempt<'_>, new: &dyn AnyObject) -> Result<()> {
    let Attempt { cluster, state: context, ref target, old, .. } = *attempt;

    if old.is_some_and(|old| changes_only_ownership(new, old)) {
        return Ok(());
    }
    let writer = Writer { cluster, context, target, object_name: &new.meta().name };
    let old_cluster_role = old.and_then(|old| old.as_kind::<ClusterRole>());
    if let Some(role) = new.as_kind::<ClusterRole>() {
        writer.check_role(&role.rules, is_aggregated(role) || old_cluster_role.is_some_and(is_aggregated))
    } else if let Some(role) = new.as_kind::<Role>() {
        writer.check_role(&role.rules, false)
    } else if let Some(binding) = new.as_kind::<ClusterRoleBinding>() {
        writer.check_binding(binding.role_ref.as_ref())
    } else if let Some(binding) = new.as_kind::<RoleBinding>() {
        writer.check_binding(binding.role_ref.as_ref())
    } else {
        Ok(())
    }
}

/// Whether an update is one that garbage collection makes.
fn changes_only_ownership(new: &dyn AnyObject, old: &dyn AnyObject) -> bool {
    let mut new = new.duplicate();
    let (meta, old_meta) = (new.meta_mut(), old.meta());
    meta.owner_references.clone_from(&old_meta.owner_references);
    meta.finalizers.clone_from(&old_meta.finalizers);
    meta.managed_fields.clone_from(&old_meta.managed_fields);
    meta.resource_version.clone_from(&old_meta.resource_version);
    new.encode() == old.encode()
}

/// Those of a role that the same transaction writes. Both kinds of roles have their rules in the same field.
fn staged_rules(staged: &Staged, plural: &str, namespace: &str, name: &str) -> Option<Vec<PolicyRule>> {
    let entry = staging::get(staged, &keys::object(schema().resource(GROUP, plural)?, namespace, name))?;
    // The rules of an aggregated one come later.
    ClusterRole::decode(entry.raw).ok().filter(|role| !is_aggregated(role)).map(|role| role.rules)
}

fn is_aggregated(role: &ClusterRole) -> bool {
    role.aggregation_rule.as_ref().is_some_and(|rule| !rule.cluster_role_selectors.is_empty())
}

/// A user who writes a role or binding.
struct Writer<'a> {
    cluster: &'a Cluster,
    context: &'a RequestState,
    target: &'a Target<'a>,
    object_name: &'a str,
}

impl Writer<'_> {
    fn check_role(&self, rules: &[PolicyRule], is_aggregated: bool) -> Result<()> {
        let Target { resource, namespace, name, .. } = *self.target;
        if self.may("escalate", &resource.resource.plural, namespace, name) {
            return Ok(());
        }
        self.check_rules("rules", rules)?;
        // Such a role may get any rules.
        let all = || vec!["*".to_owned()];
        let everything = [
            PolicyRule { verbs: all(), api_groups: all(), resources: all(), ..PolicyRule::default() },
            PolicyRule { verbs: all(), non_resource_urls: all(), ..PolicyRule::default() },
        ];
        if is_aggregated && self.check_rules("rules", &everything).is_err() {
            return Err(self.forbid("must have cluster-admin privileges to use the aggregationRule"));
        }
        Ok(())
    }

    fn check_binding(&self, role: Option<&RoleRef>) -> Result<()> {
        // Validation names what is wrong with the role.
        let Some(role) = role else { return Ok(()) };
        let (plural, role_namespace) = match role.kind.as_str() {
            "ClusterRole" => ("clusterroles", ""),
            "Role" => ("roles", self.target.namespace),
            _ => return Ok(()),
        };
        if self.may("bind", plural, self.target.namespace, &role.name) {
            return Ok(());
        }
        let rules = staged_rules(&self.context.staged, plural, role_namespace, &role.name);
        let rules = rules.or_else(|| self.cluster.authorizer.rules_of_role(role_namespace, &role.name));
        let rules = rules.ok_or_else(|| StatusError::new(404, "NotFound", missing_role(role)))?;
        self.check_rules("roleRef", &rules)
    }

    fn may(&self, verb: &str, resource: &str, namespace: &str, name: &str) -> bool {
        let attributes = Attributes { verb, group: GROUP, resource, namespace, name, ..Attributes::default() };
        self.cluster.authorizer.authorize_now(self.context, &attributes).is_ok()
    }

    /// # Errors
    /// 403 with all rules that the user does not have; 422 if there are too many to compare. `field` has the rules.
    fn check_rules(&self, field: &str, rules: &[PolicyRule]) -> Result<()> {
        let (held, errors) = self.cluster.authorizer.rules(self.context, self.target.namespace);
        let count = combinations(&held, rules);
        if count > COMBINATIONS_MAX {
            let mut causes = Causes::default();
            let detail = format!(
                "the role has {count} combinations of verbs, apiGroups, resources and resourceNames, too many to \
                 compare with your permissions: split it into roles with at most {COMBINATIONS_MAX} combinations each"
            );
            causes.inconsistent(field, detail);
            return Err(StatusError::invalid(self.target.resource, self.object_name, causes.into_causes()));
        }
        let missing = compact(uncovered(&held, rules));
        if missing.is_empty() {
            return Ok(());
        }
        let missing: BTreeSet<String> = missing.iter().map(describe).collect();
        let missing: Vec<String> = missing.into_iter().collect();
        let groups: Vec<String> = self.context.groups.iter().map(|group| format!("{group:?}")).collect();
        let mut why = format!(
            "user {:?} (groups=[{}]) is attempting to grant RBAC permissions not currently held:\n{}",
            self.context.user,
            groups.join(" "),
            missing.join("\n")
        );
        if !errors.is_empty() {
            why = format!("{why}; resolution errors: [{}]", errors.join(", "));
        }
        Err(self.forbid(&why))
    }

    fn forbid(&self, why: &str) -> StatusError {
        StatusError::forbidden(self.target.resource, self.object_name, why)
    }
}
