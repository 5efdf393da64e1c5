//! Single points of failure, found by planning the loss of each node.

use std::{
    collections::{BTreeMap, BTreeSet},
    slice,
};

use objects::{load_balancer::gateway_nodes, pod::spec};
use proto::{
    Kind,
    k8s::{
        apps::v1::{Deployment, ReplicaSet},
        core::v1::{Node, Pod},
    },
};
use serde::Serialize;
use shell_command::command;

use super::{
    availability::{Reason, Workload},
    forecast::is_serving,
    loss,
    quorum::Quorum,
    trial::Trial,
    volumes,
};
use crate::{
    remedies::{argument, template_owner},
    report::{ObjectRef, Remedy},
    snapshot::Snapshot,
    steps::{listed, printable},
};

/// The workloads of larger clusters are not checked.
const NODES_MAX: usize = 100;
const PODS_MAX: usize = 5000;
const PLANS_MAX: usize = 10;
const REPORTED_MAX: usize = 30;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct WeakPoint {
    pub what: String,
    pub remedy: Remedy,
}

impl WeakPoint {
    pub(super) fn incomplete(why: &str) -> Self {
        let remedy = Remedy::new("Check one node at a time", "stay plan lose NODE");
        Self { what: format!("there may be further single points of failure: {why}"), remedy }
    }

    fn new(machines: &[String], effect: &str, remedy: Remedy) -> Self {
        let any = if machines.len() > 1 { "any of " } else { "" };
        Self { what: printable(&format!("if {any}{} fails, {effect}", listed(machines))), remedy }
    }
}

/// Empty for a cluster with one node, where everything depends on that node. Pure.
pub fn weak_points_of(snapshot: &Snapshot) -> Vec<WeakPoint> {
    let nodes = snapshot.list::<Node>("").unwrap_or_default();
    if nodes.len() < 2 {
        return Vec::new();
    }
    let mut found = Vec::from_iter(of_quorum(&Quorum::of(snapshot)));
    if nodes.len() > NODES_MAX || snapshot.list::<Pod>("").is_some_and(|pods| pods.len() > PODS_MAX) {
        found.push(WeakPoint::incomplete("the cluster is too large to check every node"));
        return found;
    }
    let gateways = gateway_nodes(nodes.iter().map(|node| node.meta()));
    let suspects = sole_nodes(snapshot);
    let suspects: Vec<&String> = gateways.iter().chain(suspects.difference(&gateways)).collect();
    let mut entrances = BTreeMap::<Reason, (BTreeSet<String>, BTreeSet<String>)>::new();
    let mut workloads = Vec::new();
    for &node in suspects.iter().take(PLANS_MAX) {
        let mut trial = Trial::new(snapshot);
        volumes::switch_over(&mut trial, slice::from_ref(node));
        let availability = loss::run(&mut trial, slice::from_ref(node));
        workloads.extend(availability.workloads.iter().filter_map(|workload| of_workload(node, workload)));
        for host in availability.hosts {
            if let Some(reason @ (Reason::Address | Reason::Gateway)) = host.forecast.reason {
                let (machines, hosts) = entrances.entry(reason).or_default();
                machines.insert(node.clone());
                hosts.insert(host.host);
            }
        }
    }
    for (reason, (machines, hosts)) in entrances {
        found.push(of_entrance(reason, &Vec::from_iter(machines), &listed(&Vec::from_iter(hosts))));
    }
    found.extend(workloads);
    if found.len() > REPORTED_MAX || suspects.len() > PLANS_MAX {
        found.truncate(REPORTED_MAX);
        found.push(WeakPoint::incomplete("the list is truncated"));
    }
    found
}

/// The nodes that run all ready pods of some workload.
fn sole_nodes(snapshot: &Snapshot) -> BTreeSet<String> {
    let mut nodes = BTreeMap::<ObjectRef, BTreeSet<&String>>::new();
    for pod in snapshot.list::<Pod>("").unwrap_or_default().into_iter().filter(|pod| is_serving(pod)) {
        nodes.entry(template_owner(pod)).or_default().insert(&spec(pod).node_name);
    }
    nodes.into_values().filter(|nodes| nodes.len() == 1).flatten().cloned().collect()
}

fn of_quorum(quorum: &Quorum) -> Option<WeakPoint> {
    let needed: Vec<String> =
        quorum.voters.keys().filter(|name| !quorum.survives(slice::from_ref(*name))).cloned().collect();
    let unless = if quorum.is_inferred { ", unless there is a witness or a master that is not a node" } else { "" };
    let remedy = Remedy::new(
        "Keep three masters running. To add one, run on a master",
        "forestay token create --for machine --print-join-command",
    );
    (!needed.is_empty()).then(|| WeakPoint::new(&needed, &format!("the API would be down{unless}"), remedy))
}

fn of_entrance(reason: Reason, machines: &[String], hosts: &str) -> WeakPoint {
    if reason == Reason::Gateway {
        let remedy = Remedy::new(
            "Select at least two gateway nodes",
            "stay label node NODE1 NODE2 node-restriction.kubernetes.io/gateway=true",
        );
        return WeakPoint::new(machines, &format!("no gateway would serve {hosts}"), remedy);
    }
    let remedy = Remedy::new(
        "Have DNS or a load balancer check http://NODE:10256/healthz/gateway, or point DNS at a virtual address, which needs at least two masters that are gateway nodes",
        "forestay settings set virtual-address=ADDRESS",
    );
    WeakPoint::new(machines, &format!("{hosts} would be down for clients that use the machine's address"), remedy)
}

fn of_workload(node: &str, Workload { object, ready_pods, forecast }: &Workload) -> Option<WeakPoint> {
    let remedy = match forecast.reason? {
        Reason::Volume => Remedy::new(
            "Replicate the data with `stay volume move CLAIM --to-class replicated`, or in the application. To see what a restore would lose, run",
            command!("stay plan lose {}", node),
        ),
        // The pods follow a replicated volume, and a second replica would run on the same node.
        Reason::Replicas if forecast.replaced_after_seconds.is_none() => return None,
        Reason::Image => Remedy::new(
            "Imported images are copied to other nodes automatically. If this persists, import the image again",
            "stay image import ARCHIVE",
        ),
        Reason::Unschedulable => Remedy::new(
            "Add capacity, or relax the constraints that this plan names",
            command!("stay plan lose {}", node),
        ),
        _ if *ready_pods > 1 => Remedy::new(
            "Spread the replicas with topologySpreadConstraints on kubernetes.io/hostname",
            command!("stay edit {}", argument(object)),
        ),
        _ if [Deployment::KIND, ReplicaSet::KIND].contains(&object.kind.as_str()) => {
            Remedy::new("Run a second replica", command!("stay scale {} --replicas=2", argument(object)))
        }
        _ => Remedy::advice("Run a second replica on another node"),
    };
    Some(WeakPoint::new(&[node.to_owned()], &format!("{object} in {} {forecast}", object.namespace), remedy))
}
