//! Pods and NetworkPolicies as enforcement needs them. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use api_client::{Entry, Error};
use ipnet::IpNet;
use objects::{pod, selector::Labels};
use proto::{
    Kind, Object,
    k8s::{
        core::v1::Pod,
        meta::v1::{LabelSelector, ObjectMeta},
        networking::v1::{NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort},
    },
};
use sha2::{Digest, Sha256};

use crate::rules::Protocol;

/// What policies need to know of a pod. A node watches all pods of the cluster: whole ones would take much memory.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PodSummary {
    meta: ObjectMeta,
    pub node: String,
    /// Pods in the host's network are part of their node: policies neither restrict nor select them.
    pub is_host_network: bool,
    /// None before the pod has a network, and once it has ended: another pod may have its address then.
    pub addresses: Vec<IpAddr>,
    named_ports: Vec<(String, PortRange)>,
}

impl PodSummary {
    pub fn of(pod: &Pod) -> Self {
        let (spec, status) = (pod::spec(pod), pod::status(pod));
        let is_host_network = spec.host_network;
        let has_network = !is_host_network && !pod::is_terminal(pod);
        let addresses = status.pod_ips.iter().map(|ip| &ip.ip).chain([&status.pod_ip]).filter(|_| has_network);
        let addresses: BTreeSet<IpAddr> = addresses.filter_map(|address| address.parse().ok()).collect();
        let ports = pod::containers(pod).flat_map(|container| &container.ports).filter(|port| !port.name.is_empty());
        let named_port = |port: &proto::k8s::core::v1::ContainerPort| {
            let number = u16::try_from(port.container_port).ok()?;
            Some((port.name.clone(), PortRange::single(Protocol::parse(&port.protocol)?, number)))
        };
        let meta = Kind::meta(pod);
        Self {
            meta: ObjectMeta {
                namespace: meta.namespace.clone(),
                name: meta.name.clone(),
                uid: meta.uid.clone(),
                labels: meta.labels.clone(),
                creation_timestamp: meta.creation_timestamp,
                ..ObjectMeta::default()
            },
            node: spec.node_name.clone(),
            is_host_network,
            addresses: addresses.into_iter().collect(),
            named_ports: ports.filter_map(named_port).collect(),
        }
    }

    pub fn key(&self) -> ObjectKey {
        object_key(&self.meta.namespace, &self.meta.name)
    }

    pub fn labels(&self) -> &BTreeMap<String, String> {
        &self.meta.labels
    }

    /// In seconds.
    pub fn created_at(&self) -> i64 {
        self.meta.creation_timestamp.map_or(0, |time| time.seconds)
    }

    /// The node's end of the pod's network interface.
    pub fn interface(&self) -> String {
        interface_name(&self.meta.uid)
    }
}

impl Entry for PodSummary {
    fn read(object: &Object) -> Result<Self, Error> {
        Ok(Self::of(&object.decode_as()?))
    }

    fn meta(&self) -> &ObjectMeta {
        &self.meta
    }
}

/// Namespace and name.
pub type ObjectKey = Arc<(String, String)>;

pub fn object_key(namespace: &str, name: &str) -> ObjectKey {
    Arc::new((namespace.to_owned(), name.to_owned()))
}

/// Prefix of the names of all pods' interfaces.
pub const INTERFACE_PREFIX: &str = "fsp";

/// The name that the kubelet gives to the node's end of a pod's interface. It is known before the interface exists, so
/// that a pod's rules can be there first.
pub fn interface_name(uid: &str) -> String {
    let digest = Sha256::digest(uid.as_bytes());
    format!("{INTERFACE_PREFIX}{}", &hex::encode(digest)[..11])
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Direction {
    Ingress,
    Egress,
}

impl Direction {
    pub const BOTH: [Self; 2] = [Self::Ingress, Self::Egress];
}

/// A NetworkPolicy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The pods that it restricts, in its namespace.
    pub pods: Labels,
    /// Absent: ingress is not restricted.
    pub ingress: Option<Vec<Rule>>,
    /// Absent: egress is not restricted.
    pub egress: Option<Vec<Rule>>,
}

/// A rule allows traffic with any of its peers on any of its ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// Absent: everybody.
    pub peers: Option<Vec<Peer>>,
    /// Absent: all protocols and ports.
    pub ports: Option<Vec<Port>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Peer {
    Pods {
        /// Absent: the policy's own.
        namespaces: Option<Labels>,
        pods: Labels,
    },
    Block {
        range: IpNet,
        except: Vec<IpNet>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Port {
    Number(PortRange),
    /// The port that the pod at the receiving end has by this name.
    Named(Protocol, String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PortRange {
    pub protocol: Protocol,
    pub first: u16,
    pub last: u16,
}

impl PortRange {
    pub fn single(protocol: Protocol, port: u16) -> Self {
        Self { protocol, first: port, last: port }
    }
}

impl Policy {
    pub fn of(policy: &NetworkPolicy) -> Self {
        let spec = policy.spec.clone().unwrap_or_default();
        // The API server sets the types; a policy without any was stored before it did.
        let has_type = |name: &str, default: bool| match spec.policy_types.is_empty() {
            true => default,
            false => spec.policy_types.iter().any(|listed| listed == name),
        };
        let ingress = spec.ingress.iter().map(|rule| Rule::of(&rule.from, &rule.ports)).collect();
        let egress = spec.egress.iter().map(|rule| Rule::of(&rule.to, &rule.ports)).collect();
        Self {
            // Without a selector it restricts all pods of its namespace.
            pods: labels(&spec.pod_selector.unwrap_or_default()),
            ingress: has_type("Ingress", true).then_some(ingress),
            egress: has_type("Egress", !spec.egress.is_empty()).then_some(egress),
        }
    }

    /// The number of CIDRs, and the number of ports and of rules with CIDRs. The table can grow with their product, because
    /// each address range has its own list of rules and ports.
    pub(crate) fn cost(&self) -> [usize; 2] {
        let cidrs = |peer: &Peer| if let Peer::Block { except, .. } = peer { 1 + except.len() } else { 0 };
        self.ingress.iter().chain(&self.egress).flatten().fold([0, 0], |[ranges, entries], rule| {
            let own: usize = rule.peers.iter().flatten().map(cidrs).sum();
            [ranges + own, entries + usize::from(own > 0) + rule.ports.as_ref().map_or(0, Vec::len)]
        })
    }

    /// The policy still isolates its pods, but allows nothing.
    pub(crate) fn clear_rules(&mut self) {
        self.ingress.iter_mut().chain(&mut self.egress).for_each(Vec::clear);
    }

    /// The rules of a direction; absent if the policy does not restrict it.
    pub fn rules(&self, direction: Direction) -> Option<&[Rule]> {
        match direction {
            Direction::Ingress => self.ingress.as_deref(),
            Direction::Egress => self.egress.as_deref(),
        }
    }
}

/// The API server accepts no invalid selector. One that is stored nevertheless selects nothing.
fn labels(selector: &LabelSelector) -> Labels {
    Labels::of(Some(selector)).unwrap_or_else(|_| Labels::nothing())
}

impl Rule {
    fn of(peers: &[NetworkPolicyPeer], ports: &[NetworkPolicyPort]) -> Self {
        Self {
            peers: (!peers.is_empty()).then(|| peers.iter().filter_map(Peer::of).collect()),
            ports: (!ports.is_empty()).then(|| ports.iter().filter_map(Port::of).collect()),
        }
    }

    /// Whether a pod is one of the peers. `own_namespace` is the policy's; `namespace_labels` are those of the pod's.
    pub fn selects(&self, own_namespace: &str, pod: &PodSummary, namespace_labels: &BTreeMap<String, String>) -> bool {
        let Some(peers) = &self.peers else { return true };
        peers.iter().any(|peer| match peer {
            Peer::Pods { namespaces, pods } => {
                let is_in_namespace = match namespaces {
                    Some(namespaces) => namespaces.matches(namespace_labels),
                    None => pod.meta.namespace == own_namespace,
                };
                is_in_namespace && pods.matches(pod.labels())
            }
            Peer::Block { .. } => false,
        })
    }

    /// The ports of the rule that have numbers.
    pub fn numbered_ports(&self) -> impl Iterator<Item = PortRange> {
        self.ports.iter().flatten().filter_map(|port| match port {
            Port::Number(range) => Some(*range),
            Port::Named(..) => None,
        })
    }

    /// The numbers of its named ports at a pod.
    pub fn named_ports(&self, pod: &PodSummary) -> Vec<PortRange> {
        let find = |port: &Port| match port {
            Port::Named(protocol, name) => {
                let mut known = pod.named_ports.iter();
                known.find(|(known, range)| known == name && range.protocol == *protocol).map(|(_, range)| *range)
            }
            Port::Number(_) => None,
        };
        self.ports.iter().flatten().filter_map(find).collect()
    }

    pub fn has_named_ports(&self) -> bool {
        self.ports.iter().flatten().any(|port| matches!(port, Port::Named(..)))
    }
}

impl Peer {
    fn of(peer: &NetworkPolicyPeer) -> Option<Self> {
        if let Some(block) = &peer.ip_block {
            let range = |text: &String| text.parse().ok().map(|range: IpNet| range.trunc());
            return Some(Self::Block {
                range: range(&block.cidr)?,
                except: block.except.iter().map(range).collect::<Option<_>>()?,
            });
        }
        let namespaces = peer.namespace_selector.as_ref().map(labels);
        let pods = match &peer.pod_selector {
            Some(selector) => labels(selector),
            None if namespaces.is_some() => Labels::everything(),
            None => return None,
        };
        Some(Self::Pods { namespaces, pods })
    }
}

impl Port {
    fn of(port: &NetworkPolicyPort) -> Option<Self> {
        let protocol = Protocol::parse(port.protocol.as_deref().unwrap_or_default())?;
        let Some(number) = &port.port else {
            return Some(Self::Number(PortRange { protocol, first: 0, last: u16::MAX }));
        };
        if number.r#type != 0 {
            return Some(Self::Named(protocol, number.str_val.clone()));
        }
        let first = u16::try_from(number.int_val).ok()?;
        let last = port.end_port.map_or(Some(first), |last| u16::try_from(last).ok())?;
        Some(Self::Number(PortRange { protocol, first, last }))
    }
}
