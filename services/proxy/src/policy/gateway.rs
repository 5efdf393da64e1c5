//! The built-in gateway as a peer of NetworkPolicies (design 0091). Pure.
//!
//! A proxy shares its node's addresses with masqueraded clients. Its node recognizes it by its user ID, and tells other nodes
//! with a DSCP value, which it removes from all other TCP packets.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use netfilter::header;
use objects::{
    gateway::{POD_LABEL, POLICIES_ANNOTATION, SHARED_NAMESPACE},
    ip_family::Family,
    load_balancer::{GATEWAY_LABEL, gateway_nodes},
};
use proto::{
    Kind,
    k8s::core::v1::{Pod, Service},
};

use super::{
    elements::GATEWAY_CLASS,
    objects::{Peer, PodSummary, Rule},
    script::{Hook, PRIORITY, TABLE, number},
};
use crate::{
    gateways::{FIRST_USER, LAST_USER, Proxies},
    nodes::NodeSummary,
};

/// From the pool for local use in RFC 2474.
const DSCP: u8 = 3;
/// A bit of the connection mark.
const MARK: &str = "0x1000";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gateway {
    /// Of the nodes that run proxies; empty if the cluster has no Gateway.
    pub addresses: BTreeSet<IpAddr>,
    /// Whether policies also apply between the proxies and the pods of this node.
    pub is_enforced_locally: bool,
}

impl Gateway {
    pub(crate) fn of(nodes: &[Arc<NodeSummary>], services: &[Arc<Service>], proxies: &Proxies) -> Self {
        let names = gateway_nodes(nodes.iter().map(|node| &node.meta));
        let nodes = nodes.iter().filter(|node| node.reports_proxies && names.contains(&node.meta.name));
        // Anyone can copy the label, but not into the Gateway's namespace.
        let genuine = services.iter().map(|service| service.meta()).filter(|meta| {
            let proxy = meta.labels.get(GATEWAY_LABEL).and_then(|uid| proxies.get(uid));
            proxy.is_some_and(|proxy| proxy.namespace == meta.namespace)
        });
        let choices =
            genuine.map(|meta| meta.annotations.get(POLICIES_ANNOTATION).is_some_and(|value| value == "true"));
        Self {
            addresses: nodes.flat_map(|node| &node.addresses).copied().collect(),
            is_enforced_locally: choices.min().unwrap_or(false),
        }
    }

    pub fn exists(&self) -> bool {
        !self.addresses.is_empty()
    }

    /// Whether a rule of a policy in `namespace` names the gateway. `system_labels` are those of [`SHARED_NAMESPACE`].
    pub(super) fn is_peer(&self, rule: &Rule, namespace: &str, system_labels: &BTreeMap<String, String>) -> bool {
        let mut pod = Pod::default();
        SHARED_NAMESPACE.clone_into(&mut pod.meta_mut().namespace);
        pod.meta_mut().labels.insert(POD_LABEL.0.to_owned(), POD_LABEL.1.to_owned());
        let has_address = |peer: &Peer| {
            let Peer::Block { range, except } = peer else { return false };
            self.addresses
                .iter()
                .any(|address| range.contains(address) && !except.iter().any(|it| it.contains(address)))
        };
        rule.selects(namespace, &PodSummary::of(&pod), system_labels) || rule.peers.iter().flatten().any(has_address)
    }

    /// The script that extends a new table.
    pub fn script(&self, hook: Hook) -> String {
        let (is_marked, mark) = (format!("ct mark and {MARK} == {MARK}"), format!("ct mark set ct mark or {MARK}"));
        let request = "meta l4proto tcp ct direction original";
        let (mut receive, mut send) = (String::new(), String::new());
        for family in Family::ALL {
            let ip = header(family);
            let nodes = self.addresses.iter().filter(|address| Family::of(**address) == family);
            let nodes = Vec::from_iter(nodes.map(IpAddr::to_string)).join(", ");
            if !nodes.is_empty() {
                receive += &format!("  {ip} dscp {DSCP} {request} {ip} saddr {{ {nodes} }} {mark}\n");
                send += &format!(
                    "  {ip} dscp {DSCP} {request} {ip} dscp set 0\n  {is_marked} {request} {ip} dscp set {DSCP}\n"
                );
            }
        }
        let judge = if self.is_enforced_locally { " oifname @ingress_pods jump ingress" } else { "" };
        // A reset fails the request at once, also on a pooled connection. The postrouting hook cannot send one.
        let reject = match hook {
            Hook::Forward => {
                format!("insert rule inet {TABLE} denied {is_marked} {request} counter reject with tcp reset\n")
            }
            Hook::Postrouting => String::new(),
        };
        format!(
            "table inet {TABLE} {{
 chain gateway_output {{
  type filter hook output priority {PRIORITY}; policy accept;
  meta skuid {FIRST_USER}-{LAST_USER} {request} {mark}{judge}
 }}
 chain gateway_send {{
  type filter hook postrouting priority {PRIORITY}; policy accept;
{send} }}
 chain gateway_receive {{
  type filter hook prerouting priority {PRIORITY}; policy accept;
{receive} }}
}}
add rule inet {TABLE} client {is_marked} meta priority set {}
{reject}",
            number(GATEWAY_CLASS)
        )
    }
}
