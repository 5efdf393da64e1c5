//! Whether NetworkPolicies let traffic through to a Service's pods.

use std::{net::IpAddr, sync::Arc};

use ipnet::IpNet;
use objects::{pod::port_number, selector::Labels};
use proto::{
    Kind,
    k8s::{
        core::v1::{Namespace, Pod},
        meta::v1::LabelSelector,
        networking::v1::{IpBlock, NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort},
    },
};

use crate::{
    remedies::argument,
    report::ObjectRef,
    snapshot::{Found, Snapshot},
    steps::{Cause, Steps},
};

/// Explains policies that let nobody connect to a port of the pod; names those whom they let.
pub fn explain(
    snapshot: &Snapshot,
    service: &ObjectRef,
    pod: &Pod,
    (port, protocol): (i32, &str),
    steps: &mut Steps,
) -> Option<Cause> {
    let policies = snapshot.list::<NetworkPolicy>(&service.namespace)?;
    let selecting: Vec<&Arc<NetworkPolicy>> =
        policies.into_iter().filter(|policy| restricts(policy, pod, INGRESS)).collect();
    let first = ObjectRef::of(&***selecting.first()?);
    let rules = selecting.iter().flat_map(|policy| policy.spec.iter().flat_map(|spec| &spec.ingress));
    let open: Vec<&NetworkPolicyIngressRule> = rules.filter(|rule| covers(&rule.ports, pod, port, protocol)).collect();
    if open.iter().any(|rule| rule.from.is_empty()) {
        return None;
    }
    let peers: Vec<&NetworkPolicyPeer> = open.iter().flat_map(|rule| &rule.from).collect();
    let names: Vec<&str> = selecting.iter().map(|policy| policy.meta().name.as_str()).collect();
    let names = names.join(", ");
    let edit = format!("stay edit {}", argument(&first));
    if peers.is_empty() {
        steps.problem(first, format!("blocks all connections to port {port} of these pods"));
        return Some(
            Cause::new(format!(
                "The NetworkPolicy {names} blocks all connections to port {port} on the pods behind {service}."
            ))
            .run("Allow the traffic with a rule in spec.ingress", edit),
        );
    }
    let shown: Vec<String> = peers.iter().map(|peer| describe(peer)).collect();
    let shown = shown.join("; ");
    if peers.iter().any(|peer| matches_somebody(snapshot, &service.namespace, peer)) {
        steps.ok(first, format!("allows only these sources on port {port}: {shown}"));
        return None;
    }
    steps.problem(first, format!("allows only these sources on port {port}, but none of them exists: {shown}"));
    Some(
        Cause::new(format!(
            "The NetworkPolicy {names} allows only {shown} to connect to port {port} on the pods behind {service}, but no such pods exist."
        ))
        .run("Correct the labels in spec.ingress[].from", edit)
        .advise("Or add these labels to the client pods"),
    )
}

const INGRESS: &str = "Ingress";
const EGRESS: &str = "Egress";

/// The policy that keeps a pod from connecting to a port of another one: `None` if there is none, or if that is not known.
pub fn refusal(snapshot: &Snapshot, client: &Pod, pod: &Pod, (port, protocol): (i32, &str)) -> Option<ObjectRef> {
    let policies = |of: &Pod, direction| {
        let all = snapshot.list::<NetworkPolicy>(&of.meta().namespace).unwrap_or_default();
        all.into_iter().filter(|policy| restricts(policy, of, direction)).collect::<Vec<_>>()
    };
    let allows = |own: &Pod, other: &Pod, peers: &[NetworkPolicyPeer], ports: &[NetworkPolicyPort]| {
        covers(ports, pod, port, protocol)
            && (peers.is_empty() || peers.iter().any(|peer| is_peer(snapshot, &own.meta().namespace, peer, other)))
    };
    let (leaving, entering) = (policies(client, EGRESS), policies(pod, INGRESS));
    let may_leave = |policy: &NetworkPolicy| {
        policy.spec.iter().flat_map(|spec| &spec.egress).any(|rule| allows(client, pod, &rule.to, &rule.ports))
    };
    let may_enter = |policy: &NetworkPolicy| {
        policy.spec.iter().flat_map(|spec| &spec.ingress).any(|rule| allows(pod, client, &rule.from, &rule.ports))
    };
    // One of the policies has to allow it, and none can forbid it.
    let left = leaving.first().filter(|_| !leaving.iter().any(|policy| may_leave(policy)));
    let entered = entering.first().filter(|_| !entering.iter().any(|policy| may_enter(policy)));
    left.or(entered).map(|policy| ObjectRef::of(&***policy))
}

/// Whether a rule of a policy in the namespace `own` means a pod.
fn is_peer(snapshot: &Snapshot, own: &str, peer: &NetworkPolicyPeer, pod: &Pod) -> bool {
    if let Some(block) = &peer.ip_block {
        return contains(block, &objects::pod::status(pod).pod_ip);
    }
    let meta = pod.meta();
    let is_in_namespace = match &peer.namespace_selector {
        None => meta.namespace == own,
        Some(wanted) => match snapshot.get::<Namespace>("", &meta.namespace) {
            Found::Present(found) => selector(Some(wanted)).matches(&found.meta().labels),
            Found::Absent => false,
            Found::Unknown => true,
        },
    };
    is_in_namespace && selector(peer.pod_selector.as_ref()).matches(&meta.labels)
}

fn contains(IpBlock { cidr, except }: &IpBlock, address: &str) -> bool {
    let Ok(address) = address.parse::<IpAddr>() else { return false };
    let has = |net: &String| net.parse::<IpNet>().is_ok_and(|net| net.contains(&address));
    has(cidr) && !except.iter().any(has)
}

/// Policies without types are for ingress, and for egress where they have rules for it.
fn restricts(policy: &NetworkPolicy, pod: &Pod, direction: &str) -> bool {
    let Some(spec) = &policy.spec else { return false };
    let is_directed = match spec.policy_types.as_slice() {
        [] => direction == INGRESS || !spec.egress.is_empty(),
        types => types.iter().any(|kind| kind == direction),
    };
    is_directed && selector(spec.pod_selector.as_ref()).matches(&pod.meta().labels)
}

/// Here, an empty or absent selector selects everything.
fn selector(selector: Option<&LabelSelector>) -> Labels {
    selector.map_or_else(Labels::everything, |_| Labels::of(selector).unwrap_or_else(|_| Labels::nothing()))
}

fn covers(ports: &[NetworkPolicyPort], pod: &Pod, port: i32, protocol: &str) -> bool {
    let is_it = |allowed: &NetworkPolicyPort| {
        if allowed.protocol.as_deref().unwrap_or("TCP") != protocol {
            return false;
        }
        let Some(first) = &allowed.port else { return true };
        let Some(first) = port_number(pod, first, protocol) else { return false };
        (first..=allowed.end_port.unwrap_or(first)).contains(&port)
    };
    ports.is_empty() || ports.iter().any(is_it)
}

/// Whether a peer can be anybody. What is not known, or an address, may be.
fn matches_somebody(snapshot: &Snapshot, own: &str, peer: &NetworkPolicyPeer) -> bool {
    if peer.ip_block.is_some() {
        return true;
    }
    let namespaces: Vec<String> = match &peer.namespace_selector {
        None => vec![own.to_owned()],
        Some(wanted) => {
            let Some(all) = snapshot.list::<Namespace>("") else { return true };
            let wanted = selector(Some(wanted));
            all.iter().filter(|one| wanted.matches(&one.meta().labels)).map(|one| one.meta().name.clone()).collect()
        }
    };
    let wanted = selector(peer.pod_selector.as_ref());
    namespaces.iter().any(|namespace| match snapshot.list::<Pod>(namespace) {
        Some(pods) => pods.iter().any(|pod| wanted.matches(&pod.meta().labels)),
        None => true,
    })
}

fn describe(peer: &NetworkPolicyPeer) -> String {
    if let Some(block) = &peer.ip_block {
        return format!("addresses in {}", block.cidr);
    }
    let labels = |chosen: &Option<LabelSelector>| selector(chosen.as_ref()).to_string();
    let pods = match labels(&peer.pod_selector) {
        all if all.is_empty() => "pods".to_owned(),
        labels => format!("pods with {labels}"),
    };
    match (&peer.namespace_selector, labels(&peer.namespace_selector)) {
        (None, _) => format!("{pods} in this namespace"),
        (_, all) if all.is_empty() => format!("{pods} in all namespaces"),
        (_, labels) => format!("{pods} in namespaces with {labels}"),
    }
}
