//! The way of a request from another pod: the Service's name, its address, the rules of that pod's node, and the pods.

use std::sync::Arc;

use objects::pod::{is_live, is_ready, spec, status};
use proto::{
    Kind,
    k8s::core::v1::{Pod, ServicePort, ServiceSpec},
};
use shell_command::command;

use super::{HEADLESS, port};
use crate::{
    network_policy,
    query::Destination,
    remedies::argument,
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Cause, Steps, quoted},
};

/// Pods that are tried one by one where the Service's address does not answer.
const TRIED_MAX: usize = 5;
const LOG: &str = "journalctl -u forestay-* -n 50";

/// `ready` accept connections, as their own nodes say.
pub fn explain(
    snapshot: &Snapshot,
    object: &ObjectRef,
    service: &ServiceSpec,
    ready: &[&Arc<Pod>],
    steps: &mut Steps,
) -> Option<Cause> {
    let port = service.ports.iter().find(|port| port::protocol(port) == "TCP")?;
    let target = port::target(port, ready[0])?;
    let client = client(snapshot, object, ready, target)?;
    let (from, node) = (ObjectRef::of(&**client), &spec(client).node_name);
    let name = format!("{}.{}", object.name, object.namespace);
    let (address, number) = match service.cluster_ip.as_str() {
        HEADLESS => (status(ready[0]).pod_ip.clone(), target),
        address => (address.to_owned(), port.port),
    };
    let found = snapshot.reach(client, Destination::Name(format!("{name}.svc")));
    let connected = snapshot.reach(client, Destination::Port { address: address.clone(), port: number });
    // Both are asked for, before any answer is looked at.
    let (found, connected) = (found?, connected?);
    if let Err(why) = found {
        steps.problem(from.clone(), format!("cannot resolve {name}"));
        steps.evidence(why);
        return Some(
            Cause::new(format!("{from} on {node} cannot resolve {name}: {}.", quoted(why)))
                .run(format!("On {node}, read the DNS server's log"), LOG),
        );
    }
    let Err(why) = connected else {
        steps.ok(from, format!("can resolve the name and connect to port {number} of {address}"));
        return None;
    };
    if let Some((policy, _)) = network_policy::refusal(snapshot, client, ready[0], (target, "TCP")) {
        steps.problem(from.clone(), format!("cannot connect to port {number} of {address}"));
        steps.evidence(why);
        steps.problem(policy.clone(), "does not allow the connection");
        return Some(
            Cause::new(format!("The NetworkPolicy {} does not allow {from} to connect to {object}.", policy.name))
                .run("Allow the connection", command!("stay edit {}", argument(&policy))),
        );
    }
    broken(snapshot, object, port, (client, ready), why, steps)
}

/// Which part of the way is broken: that to the pods, or the rule that leads there.
fn broken(
    snapshot: &Snapshot,
    object: &ObjectRef,
    port: &ServicePort,
    (client, ready): (&Arc<Pod>, &[&Arc<Pod>]),
    why: &str,
    steps: &mut Steps,
) -> Option<Cause> {
    let (from, node) = (ObjectRef::of(&**client), &spec(client).node_name);
    let tried = ready.iter().take(TRIED_MAX).map(|pod| {
        let (address, port) = (status(pod).pod_ip.clone(), port::target(port, pod)?);
        Some((*pod, snapshot.reach(client, Destination::Port { address, port })?))
    });
    let tried: Vec<_> = tried.collect::<Vec<_>>().into_iter().flatten().collect();
    let Some((pod, why)) = tried.iter().find_map(|(pod, reached)| Some((*pod, reached.err()?))) else {
        if tried.is_empty() {
            return None;
        }
        steps.problem(from.clone(), "can connect to the pods, but not to the Service");
        steps.evidence(why);
        return Some(
            Cause::new(format!(
                "{node} is not forwarding connections to {object}: {from} can reach the Service's pods, but not its address."
            ))
            .run(format!("On {node}, see why its Service rules are not being applied"), LOG)
            .run("Check the masters and nodes", "stay doctor"),
        );
    };
    let (to, there) = (ObjectRef::of(&**pod), &spec(pod).node_name);
    steps.problem(from.clone(), format!("cannot reach {to} on {there}"));
    steps.evidence(why);
    Some(if there == node {
        Cause::new(format!(
            "{from} cannot reach {to}, although both are on {node}: a firewall on that node is dropping packets."
        ))
        .run(format!("On {node}, look for rules that drop forwarded packets"), "nft list ruleset")
    } else {
        Cause::new(format!(
            "{from} on {node} cannot reach {to}, which is running on {there} and accepting connections. Packets between these nodes are being lost."
        ))
        .run("Check the network between the nodes", "stay doctor")
    })
}

/// The pod that tries it: the one that was named, or one that the policies let through. Best is one of another node that
/// does not belong to the Service.
fn client<'a>(snapshot: &'a Snapshot, object: &ObjectRef, ready: &[&Arc<Pod>], target: i32) -> Option<&'a Arc<Pod>> {
    if let Some((namespace, name)) = snapshot.client() {
        return snapshot.list::<Pod>(namespace)?.into_iter().find(|pod| pod.meta().name == *name);
    }
    let is_usable = |pod: &&Arc<Pod>| {
        is_live(pod)
            && is_ready(pod)
            && !spec(pod).host_network
            && network_policy::refusal(snapshot, pod, ready[0], (target, "TCP")).is_none()
    };
    let is_behind = |pod: &Pod| ready.iter().any(|one| one.meta().name == pod.meta().name);
    let is_near = |pod: &Pod| spec(pod).node_name == spec(ready[0]).node_name;
    let pods = snapshot.list::<Pod>(&object.namespace)?.into_iter().filter(is_usable);
    pods.min_by_key(|pod| (is_behind(pod), is_near(pod)))
}
