//! Whether NetworkPolicies let traffic through to a Service's pods.

use std::{net::IpAddr, sync::Arc};

use ipnet::IpNet;
use objects::{gateway::SHARED_NAMESPACE, pod::port_number, selector::Labels};
use proto::{
    Kind,
    k8s::{
        core::v1::{Namespace, Pod},
        meta::v1::LabelSelector,
        networking::v1::{IpBlock, NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort},
    },
};
use shell_command::command;

use crate::{
    deleted,
    log::address::Address,
    remedies::argument,
    report::ObjectRef,
    snapshot::{Found, Snapshot},
    steps::{ABSENT, Cause, Steps, listed},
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
    let edit = command!("stay edit {}", argument(&first));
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
/// Deleted policies that are tested for having allowed a connection.
const DELETED_MAX: usize = 5;

type Rule<'a> = (&'a [NetworkPolicyPeer], &'a [NetworkPolicyPort]);

fn rules<'a>(policy: &'a NetworkPolicy, direction: &str) -> Vec<Rule<'a>> {
    let specs = policy.spec.iter();
    match direction {
        EGRESS => specs.flat_map(|spec| &spec.egress).map(|rule| (&rule.to[..], &rule.ports[..])).collect(),
        _ => specs.flat_map(|spec| &spec.ingress).map(|rule| (&rule.from[..], &rule.ports[..])).collect(),
    }
}

fn restricting<'a>(snapshot: &'a Snapshot, pod: &Pod, direction: &str) -> Vec<&'a Arc<NetworkPolicy>> {
    let all = snapshot.list::<NetworkPolicy>(&pod.meta().namespace).unwrap_or_default();
    all.into_iter().filter(|policy| restricts(policy, pod, direction)).collect()
}

/// The policy that keeps a pod from connecting to a port of another one, and its direction: `None` if there is none, or if
/// that is not known.
pub fn refusal(
    snapshot: &Snapshot,
    client: &Pod,
    pod: &Pod,
    (port, protocol): (i32, &str),
) -> Option<(ObjectRef, &'static str)> {
    [(EGRESS, client, pod), (INGRESS, pod, client)].into_iter().find_map(|(direction, own, other)| {
        let policies = restricting(snapshot, own, direction);
        // One of the policies has to allow it, and none can forbid it.
        let is_allowed = policies.iter().flat_map(|policy| rules(policy, direction)).any(|(peers, ports)| {
            covers(ports, pod, port, protocol)
                && (peers.is_empty() || peers.iter().any(|peer| is_peer(snapshot, &own.meta().namespace, peer, other)))
        });
        policies.first().filter(|_| !is_allowed).map(|policy| (ObjectRef::of(&***policy), direction))
    })
}

/// Explains a [`refusal`]. `destination` is the pod, or its Service.
pub fn blocked(
    snapshot: &Snapshot,
    (client, pod): (&Pod, &Pod),
    destination: &ObjectRef,
    (port, protocol): (i32, &str),
    steps: &mut Steps,
) -> Option<Cause> {
    if [client, pod].into_iter().any(|one| objects::pod::spec(one).host_network) || client.meta().uid == pod.meta().uid
    {
        return None;
    }
    let (object, direction) = refusal(snapshot, client, pod, (port, protocol))?;
    let all = restricting(snapshot, if direction == EGRESS { client } else { pod }, direction);
    let cause = denial(&all, direction, client, &format!("{destination} (pod port {port})"), steps)?;
    let allowed_it = |old: &NetworkPolicy| {
        let mut before = snapshot.copy();
        before.put(old.clone());
        refusal(&before, client, pod, (port, protocol)).is_none()
    };
    if let Some(old) = deleted::absent::<NetworkPolicy>(snapshot, &object.namespace).take(DELETED_MAX).find(allowed_it)
    {
        steps.problem(ObjectRef::of(&old), ABSENT);
    }
    Some(cause)
}

/// Explains egress policies that cannot allow an address which is not that of a known pod or Service.
pub fn blocked_outside(snapshot: &Snapshot, client: &Pod, address: &Address, steps: &mut Steps) -> Option<Cause> {
    let policies = restricting(snapshot, client, EGRESS);
    let may_match = |peer: &NetworkPolicyPeer| match &peer.ip_block {
        Some(block) => address.ip().is_none() || contains(block, &address.host),
        None => {
            let has_address = |pod: &&Arc<Pod>| objects::pod::status(pod).pod_ip == address.host;
            peer.namespace_selector.is_some()
                && snapshot.list::<Pod>("").is_none_or(|pods| pods.iter().any(has_address))
        }
    };
    let may_allow = policies.iter().flat_map(|policy| rules(policy, EGRESS)).any(|(peers, ports)| {
        address.port.is_none_or(|port| covers(ports, client, port, "TCP"))
            && (peers.is_empty() || peers.iter().any(may_match))
    });
    let is_exempt = objects::pod::spec(client).host_network || objects::pod::status(client).host_ip == address.host;
    if may_allow || is_exempt { None } else { denial(&policies, EGRESS, client, &address.to_string(), steps) }
}

fn denial(
    policies: &[&Arc<NetworkPolicy>],
    direction: &str,
    client: &Pod,
    to: &str,
    steps: &mut Steps,
) -> Option<Cause> {
    let edit = command!("stay edit {}", argument(&ObjectRef::of(&***policies.first()?)));
    let rule = |(peers, ports): Rule<'_>| {
        let peers = if peers.is_empty() {
            "any address".to_owned()
        } else {
            listed(&Vec::from_iter(peers.iter().map(describe)))
        };
        let ports = Vec::from_iter(ports.iter().filter_map(|one| {
            let port = one.port.as_ref()?;
            let number = if port.str_val.is_empty() { port.int_val.to_string() } else { port.str_val.clone() };
            Some(format!("{number}/{}", one.protocol.as_deref().unwrap_or("TCP")))
        }));
        if ports.is_empty() { peers } else { format!("{peers} on {}", listed(&ports)) }
    };
    let allowed = Vec::from_iter(policies.iter().flat_map(|policy| rules(policy, direction)).map(rule));
    let allowed = if allowed.is_empty() { "nothing".to_owned() } else { format!("only {}", listed(&allowed)) };
    for policy in policies {
        steps.problem(ObjectRef::of(&***policy), format!("does not allow the connection to {to}"));
    }
    let names = listed(&Vec::from_iter(policies.iter().map(|policy| &policy.meta().name)));
    let (from, direction) = (ObjectRef::of(client), direction.to_lowercase());
    let text = format!(
        "The NetworkPolicy {names} blocks connections from {from} to {to}: its {direction} rules allow {allowed}."
    );
    Some(Cause::new(text).run(format!("Allow the connection in spec.{direction}"), edit))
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
    let (key, value) = objects::gateway::POD_LABEL;
    let is_gateway = wanted.matches(&[(key.to_owned(), value.to_owned())].into());
    namespaces.iter().any(|namespace| match snapshot.list::<Pod>(namespace) {
        _ if is_gateway && namespace == SHARED_NAMESPACE => true,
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
