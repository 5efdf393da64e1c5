//! What load balancers need to know about a node.

use std::{collections::BTreeMap, net::IpAddr};

use objects::{
    condition,
    ip_family::Family,
    label,
    load_balancer::{GATEWAYS_ANNOTATION, PORTS_ANNOTATION, VIRTUAL_ADDRESS_ANNOTATION},
    meta::is_deleting,
    taint,
};
use proto::{Kind, k8s::core::v1::Node};

/// Bounds the text that a node can put into the conditions of Services.
const REPORT_CHARS_MAX: usize = 300;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Candidate {
    pub name: String,
    pub internal: Vec<IpAddr>,
    pub external: Vec<IpAddr>,
    pub is_ready: bool,
    pub is_excluded: bool,
    /// Whether the node can forward the virtual address to a Gateway. `None` unless it is on a master's machine and has reported this.
    pub serves_virtual_address: Option<bool>,
    /// The holder of each requested port, such as `80/TCP`; empty if the port is free. The other keys are those of
    /// [`Candidate::exceeded_limit`].
    pub ports: BTreeMap<String, String>,
    /// The error of each Gateway's proxy, by uid; empty if the proxy is serving.
    pub gateways: BTreeMap<String, String>,
}

pub fn has_cloud_provider(node: &Node) -> bool {
    node.spec.as_ref().is_some_and(|spec| {
        // Nodes imported from k3s keep the ID that its embedded provider gave them.
        let has_id = !spec.provider_id.is_empty() && !spec.provider_id.starts_with("k3s://");
        has_id || spec.taints.iter().any(|found| found.key == taint::UNINITIALIZED)
    })
}

impl Candidate {
    pub fn of(node: &Node) -> Self {
        let meta = node.meta();
        let addresses = |kind: &str| -> Vec<IpAddr> {
            let all = node.status.iter().flat_map(|status| &status.addresses);
            all.filter(|found| found.r#type == kind).filter_map(|found| found.address.parse().ok()).collect()
        };
        let report = |key: &str| -> BTreeMap<String, String> {
            let parsed = meta.annotations.get(key).and_then(|text| serde_json::from_str(text).ok());
            let report: BTreeMap<String, String> = parsed.unwrap_or_default();
            let clean = |text: String| text.chars().filter(|it| !it.is_control()).take(REPORT_CHARS_MAX).collect();
            report.into_iter().map(|(key, text)| (key, clean(text))).collect()
        };
        Self {
            name: meta.name.clone(),
            internal: addresses("InternalIP"),
            external: addresses("ExternalIP"),
            is_ready: node.status.as_ref().is_some_and(|it| condition::is_true(&it.conditions, condition::READY)),
            is_excluded: meta.labels.contains_key(label::EXCLUDE_FROM_EXTERNAL_LOAD_BALANCERS) || is_deleting(meta),
            serves_virtual_address: meta
                .annotations
                .get(VIRTUAL_ADDRESS_ANNOTATION)
                .filter(|_| meta.labels.contains_key(label::CONTROL_PLANE_ROLE))
                .map(|value| value == "true"),
            ports: report(PORTS_ANNOTATION),
            gateways: report(GATEWAYS_ANNOTATION),
        }
    }

    /// The address that clients outside the cluster should use.
    pub fn public_address(&self, family: Family) -> Option<IpAddr> {
        self.external.iter().chain(&self.internal).copied().find(|address| Family::of(*address) == family)
    }

    /// Explains why the node checks no further ports of this namespace.
    pub fn exceeded_limit(&self, namespace: &str) -> Option<&String> {
        self.ports.get(namespace).or_else(|| self.ports.get("*"))
    }

    pub fn serves_gateway(&self, uid: &str) -> bool {
        self.gateways.get(uid).is_some_and(String::is_empty)
    }
}
