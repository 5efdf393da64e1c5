//! The built-in admission rules, in the order in which a write passes them. The first refusal is the answer.
//!
//! To add a rule, add a file here and a line to one of the lists.

mod certificate_requester;
mod certificate_signer;
mod claim_status;
mod default_ingress_class;
pub(crate) mod default_toleration_seconds;
mod deny_external_ips;
mod device_access;
mod limit_ranger;
pub mod namespace_lifecycle;
mod node_certificates;
mod node_network;
mod node_restriction;
mod node_taint;
mod param_access;
pub(crate) mod pod_resize;
mod pod_security;
mod pod_status;
mod priority;
mod role_escalation;
mod runtime_class;
pub mod service_account;
mod storage;
pub mod topology;
mod volume_replication;
mod volume_restore;

use apiserver_kinds::AnyObject;
use proto::k8s::{
    apps::v1::ControllerRevision,
    certificates::v1::{CertificateSigningRequest as Csr, ClusterTrustBundle, PodCertificateRequest},
    core::v1::{Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod},
    networking::v1::Ingress,
    scheduling::v1::PriorityClass,
};

use crate::{
    inherited_mistakes,
    rule::{Action, Attempt, Rule},
};

/// A [`Rule`] of its name, the writes that it applies to, and an `async fn`.
macro_rules! rule {
    ($name:literal, $applies:expr, $action:ident($run:path)) => {
        Rule {
            name: $name,
            applies: $applies,
            action: Action::$action(|attempt, object| Box::pin($run(attempt, object))),
        }
    };
}

/// The rules that a cluster for tests can turn off.
pub const OPTIONAL: [&str; 10] = [
    "DefaultIngressClass",
    "DefaultStorageClass",
    "DefaultTolerationSeconds",
    "LimitRanger",
    "PodSecurity",
    "Priority",
    "RuntimeClass",
    "ServiceAccount",
    "StorageObjectInUseProtection",
    "TaintNodesByCondition",
];

/// Whether this user may write this content. For every object that a client sends or patches, at any subresource but `scale`,
/// and again after policies or webhooks have changed it.
pub const AUTHORIZING: &[Rule] = &[
    rule!("NodeRestriction", node_restriction::applies, Validate(node_restriction::validate)),
    rule!("NodeNetwork", node_network::applies, Validate(node_network::validate)),
    rule!("RoleEscalation", role_escalation::applies, Validate(role_escalation::validate)),
    rule!("PolicyParamAccess", param_access::applies, Validate(param_access::validate)),
    rule!("VolumeReplication", volume_replication::applies, Mutate(volume_replication::admit)),
    rule!("VolumeRestore", volume_restore::applies, Validate(volume_restore::validate)),
    rule!("DenyServiceExternalIPs", deny_external_ips::applies, Validate(deny_external_ips::validate)),
    rule!("CertificateRequester", created::<Csr>, Mutate(certificate_requester::admit)),
    rule!("ClusterTrustBundleAttest", any::<ClusterTrustBundle>, Validate(certificate_signer::validate_bundle)),
    rule!("CertificateSubjectRestriction", created::<Csr>, Validate(certificate_signer::validate_subject)),
    rule!("CertificateApproval,CertificateSigning", updated::<Csr>, Validate(certificate_signer::validate_update)),
    rule!("ResourceClaimStatus", claim_status::applies, Validate(claim_status::validate)),
];

/// For new objects alone, after the defaults of their kind, and again after policies or webhooks have changed them.
pub const MUTATING: &[Rule] = &[
    rule!("NamespaceLifecycle", namespace_lifecycle::applies, Validate(namespace_lifecycle::validate)),
    rule!("DefaultTolerationSeconds", default_toleration_seconds::applies, Mutate(default_toleration_seconds::admit)),
    rule!("PodTopologyLabels", topology::applies, Mutate(topology::admit)),
    rule!("LimitRanger", any::<Pod>, Mutate(limit_ranger::admit)),
    rule!("ServiceAccount", any::<Pod>, Mutate(service_account::admit)),
    rule!("Priority", any::<Pod>, Mutate(priority::admit)),
    rule!("RuntimeClass", runtime_class::applies, Mutate(runtime_class::admit)),
    rule!("TaintNodesByCondition", any::<Node>, Mutate(node_taint::admit)),
    rule!("StorageObjectInUseProtection", any::<PersistentVolume>, Mutate(storage::protect_volume)),
    rule!("StorageObjectInUseProtection", any::<PersistentVolumeClaim>, Mutate(storage::protect_claim)),
    rule!("DefaultStorageClass", any::<PersistentVolumeClaim>, Mutate(storage::set_default_class)),
    rule!("DefaultIngressClass", any::<Ingress>, Mutate(default_ingress_class::admit)),
];

/// For the `resize` subresource, before policies and webhooks.
pub const RESIZING: &[Rule] = &[rule!("LimitRanger", not_terminating::<Pod>, Mutate(limit_ranger::admit))];

/// For new objects and updates of a spec, after the validation of their kind.
pub const VALIDATING: &[Rule] = &[
    rule!("RuntimeClass", created::<Pod>, Validate(runtime_class::validate)),
    rule!("LimitRanger", not_terminating::<Pod>, Validate(limit_ranger::validate_pod)),
    rule!("LimitRanger", not_terminating::<PersistentVolumeClaim>, Validate(limit_ranger::validate_claim)),
    rule!("PersistentVolumeClaimResize", updated::<PersistentVolumeClaim>, Validate(storage::validate_resize)),
    rule!("Priority", not_terminating::<PriorityClass>, Validate(priority::validate)),
    rule!("ServiceAccount", updated::<Pod>, Validate(service_account::validate)),
    rule!("PodResizeValidator", updated::<Pod>, Validate(pod_resize::validate)),
    rule!("PodSecurity", any::<Namespace>, Validate(pod_security::validate_namespace)),
    rule!("PodSecurity", pod_security::applies, Validate(pod_security::validate)),
    rule!("DeviceAdminAccess", device_access::applies, Validate(device_access::validate)),
    // This runs here so that no webhook can remove its annotation.
    rule!("InvalidTemplate", created::<ControllerRevision>, Mutate(inherited_mistakes::mark_revision)),
];

/// For a client's updates of a status, after the validation of their kind.
pub const STATUS: &[Rule] = &[
    rule!("PodStatus", pod_status::node_changes_qos, Mutate(pod_status::keep_qos)),
    rule!("PodStatus", any::<Pod>, Validate(pod_status::validate)),
    rule!("PodCertificateSigning", any::<PodCertificateRequest>, Validate(certificate_signer::validate_answer)),
];

fn any<K: proto::Kind>(_: &Attempt<'_>, object: &dyn AnyObject) -> bool {
    object.as_kind::<K>().is_some()
}

fn created<K: proto::Kind>(attempt: &Attempt<'_>, object: &dyn AnyObject) -> bool {
    attempt.old.is_none() && any::<K>(attempt, object)
}

fn updated<K: proto::Kind>(attempt: &Attempt<'_>, object: &dyn AnyObject) -> bool {
    attempt.old.is_some() && any::<K>(attempt, object)
}

fn not_terminating<K: proto::Kind>(attempt: &Attempt<'_>, object: &dyn AnyObject) -> bool {
    !attempt.is_terminating() && any::<K>(attempt, object)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_optional_rule_exists_and_none_authorizes() {
        let has = |rules: &[Rule], name| rules.iter().any(|rule| rule.name == name);
        for name in OPTIONAL {
            assert!((has(MUTATING, name) || has(VALIDATING, name)) && !has(AUTHORIZING, name), "{name}");
        }
    }
}
