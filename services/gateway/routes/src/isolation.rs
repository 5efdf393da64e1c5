//! Whether a NetworkPolicy might block a connection. The gateway does not watch pods, so any doubt counts as a block.

use std::collections::BTreeMap;

use proto::k8s::networking::v1::NetworkPolicy;

use crate::key::{Key, Kind};

#[derive(PartialEq, Eq)]
pub struct Isolation {
    pod_labels: BTreeMap<String, String>,
    restricts_ingress: bool,
    pub restricts_egress: bool,
}

/// Stands for all NetworkPolicies of a namespace, as a dependency of routes.
pub fn policies_of(namespace: &str) -> Key {
    Key::new(Kind::NetworkPolicy, namespace, "")
}

impl Isolation {
    pub fn of(policy: NetworkPolicy) -> Self {
        let spec = policy.spec.unwrap_or_default();
        let [ingress, egress] = ["Ingress", "Egress"].map(|wanted| spec.policy_types.iter().any(|own| own == wanted));
        Self {
            restricts_ingress: ingress
                && !spec.ingress.iter().any(|rule| rule.from.is_empty() && rule.ports.is_empty()),
            restricts_egress: egress && !spec.egress.iter().any(|rule| rule.to.is_empty() && rule.ports.is_empty()),
            pod_labels: spec.pod_selector.unwrap_or_default().match_labels,
        }
    }

    /// Whether the policy might protect a pod of the Service with this selector.
    pub fn may_protect(&self, selector: &[(String, String)]) -> bool {
        self.restricts_ingress
            && selector.iter().all(|(key, value)| self.pod_labels.get(key).is_none_or(|own| own == value))
    }
}
