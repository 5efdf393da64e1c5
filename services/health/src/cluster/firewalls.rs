//! Firewalls of other programs. One is named only where it must be in the way, or where packets are seen to get lost.

use std::collections::BTreeMap;

use jiff::Timestamp;

use super::{Cluster, Problem, error, nodes};

pub fn check(cluster: &Cluster, _: Timestamp) -> Vec<Problem> {
    let machines: BTreeMap<_, _> = cluster.examined.machines().collect();
    let mut problems = Vec::new();
    for (name, found) in machines {
        for firewall in &found.machine.firewalls {
            let effect = match firewall.blocks_forwarding && cluster.examined.nodes.contains_key(name) {
                true => Some("does not forward pod traffic".to_owned()),
                false => lost_at(cluster, name).map(|lost| format!("may be blocking {lost}")),
            };
            let remedy = format!(
                "run `{}` on that machine to list the rules; allow traffic to and from the --pod-cidr range, and open the ports listed in docs/start/requirements.md",
                firewall.list_command
            );
            problems.extend(
                effect.map(|effect| error(format!("a firewall on {name} ({}) {effect}", firewall.name), remedy)),
            );
        }
    }
    problems
}

/// Traffic of this machine that does not arrive though both ends run.
fn lost_at(cluster: &Cluster, machine: &str) -> Option<&'static str> {
    let between_stores = cluster.stores().any(|(from, store)| {
        let mut silent = store.members.iter().filter(|member| !member.silence.is_empty());
        silent.any(|to| {
            (from == machine || to.name == machine) && cluster.masters.get(&to.name).is_some_and(Result::is_ok)
        })
    });
    let losses = [
        (between_stores, "the connections between the masters' stores"),
        (nodes::unreachable(cluster).any(|(node, ..)| node == machine), "its kubelet port"),
        (cluster.examined.lost_probes.iter().any(|lost| lost.node == machine), "its pods' connections"),
        (cluster.paths.iter().any(|path| path.is_lost_at(machine)), "traffic between the nodes"),
    ];
    losses.into_iter().find_map(|(is_lost, what)| is_lost.then_some(what))
}
