//! The node ports of a Service: which it keeps, may ask for, and gets. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use apiserver_request::Causes;
use proto::k8s::core::v1::ServiceSpec;

use super::{has_node_ports, is_balanced, needs_health_port};
use crate::{Allocation, Pool};

const HEALTH_PORT: &str = "spec.healthCheckNodePort";
const ALLOCATED: &str = "provided port is already allocated";

/// Whether a port that asks for no node port gets one.
fn gets_node_ports(spec: &ServiceSpec) -> bool {
    spec.r#type == "NodePort" || is_balanced(spec) && spec.allocate_load_balancer_node_ports != Some(false)
}

/// The node ports that have an effect, each with the index of its port.
fn used(spec: &ServiceSpec) -> impl Iterator<Item = (usize, i32)> {
    let numbers = spec.ports.iter().map(|port| port.node_port).enumerate();
    numbers.filter(move |(_, number)| *number != 0 && has_node_ports(spec))
}

fn field(index: usize) -> String {
    format!("spec.ports[{index}].nodePort")
}

/// In a new Service, the protocols of one port number share the node port that one of them asks for. Follows `initNodePorts`.
pub(crate) fn share_requested(spec: &mut ServiceSpec) {
    if !gets_node_ports(spec) {
        return;
    }
    // The first one counts.
    let requests = spec.ports.iter().rev().filter(|port| port.node_port != 0);
    let requested: BTreeMap<i32, i32> = requests.map(|port| (port.port, port.node_port)).collect();
    for port in spec.ports.iter_mut().filter(|port| port.node_port == 0) {
        port.node_port = requested.get(&port.port).copied().unwrap_or_default();
    }
}

/// A port keeps its node port by its name, unless the update gives that to another. Follows `patchAllocatedValues`.
pub(crate) fn keep_allocated(new: &mut ServiceSpec, old: &ServiceSpec) {
    if gets_node_ports(old) && gets_node_ports(new) {
        let requested: BTreeSet<i32> = used(new).map(|(_, number)| number).collect();
        let free = old.ports.iter().filter(|port| !requested.contains(&port.node_port));
        let by_name: BTreeMap<&str, i32> = free.map(|port| (port.name.as_str(), port.node_port)).collect();
        for port in new.ports.iter_mut().filter(|port| port.node_port == 0) {
            port.node_port = by_name.get(port.name.as_str()).copied().unwrap_or_default();
        }
    }
    if needs_health_port(old) && needs_health_port(new) && new.health_check_node_port == 0 {
        new.health_check_node_port = old.health_check_node_port;
    }
}

/// Whether the requested ports can be allocated, as far as the Service itself tells. Those of `old` stay.
///
/// # Errors
/// The first that cannot.
pub(crate) fn check_requested(
    spec: &ServiceSpec,
    old: Option<&ServiceSpec>,
    range: &RangeInclusive<u16>,
) -> Result<(), Causes> {
    let refuse = |field: &str, number: i32, detail: &str| {
        let mut causes = Causes::default();
        causes.invalid_number(field, number.into(), detail);
        Err(causes)
    };
    let is_outside = |number: i32| !u16::try_from(number).is_ok_and(|number| range.contains(&number));
    let outside = || {
        let (first, last) = (range.start(), range.end());
        format!("provided port is not in the valid range. The range of valid ports is {first}-{last}")
    };
    let kept: BTreeSet<i32> = old.into_iter().flat_map(used).map(|(_, number)| number).collect();
    let old_health = old.map_or(0, |old| old.health_check_node_port);
    let (mut taken, mut shared) = (BTreeSet::new(), BTreeMap::new());
    for (index, number) in used(spec) {
        let is_again = !taken.insert(number);
        // In a new Service only the protocols of one port number may have the same node port.
        let is_shared = shared.insert(spec.ports[index].port, number) == Some(number);
        if kept.contains(&number) {
            continue;
        }
        if is_outside(number) {
            return refuse(&field(index), number, &outside());
        }
        if number == old_health || old.is_none() && is_again && !is_shared {
            return refuse(&field(index), number, ALLOCATED);
        }
    }
    match spec.health_check_node_port {
        number if number == 0 || !needs_health_port(spec) || old.is_some_and(needs_health_port) => Ok(()),
        number if is_outside(number) => refuse(HEALTH_PORT, number, &outside()),
        number if taken.contains(&number) => refuse(HEALTH_PORT, number, ALLOCATED),
        _ => Ok(()),
    }
}

pub(crate) fn allocations(spec: &ServiceSpec) -> Vec<Allocation> {
    let mut seen = BTreeSet::new();
    let ports = used(spec).filter(|(_, number)| seen.insert(*number)).map(|(index, number)| (number, field(index)));
    let health = Some((spec.health_check_node_port, HEALTH_PORT.to_owned())).filter(|(number, _)| *number != 0);
    let allocation =
        |(number, field): (i32, String)| Allocation { pool: Pool::NodePorts, value: number.to_string(), field };
    ports.chain(health).map(allocation).collect()
}

/// Picks the node ports that are missing. In a new Service the protocols of one port number get the same.
///
/// # Errors
/// If `pick` has none left.
pub(crate) fn allocate(
    spec: &mut ServiceSpec,
    is_new: bool,
    pick: &mut dyn FnMut(Pool) -> Option<String>,
) -> Result<(), Pool> {
    let mut own: BTreeSet<i32> = spec.ports.iter().map(|port| port.node_port).collect();
    own.insert(spec.health_check_node_port);
    let mut pick_port = || -> Result<i32, Pool> {
        loop {
            let port = pick(Pool::NodePorts).and_then(|port| port.parse().ok()).ok_or(Pool::NodePorts)?;
            // The Service may name this port itself; that is not stored yet.
            if own.insert(port) {
                return Ok(port);
            }
        }
    };
    if gets_node_ports(spec) {
        let mut picked: BTreeMap<i32, i32> = BTreeMap::new();
        for port in spec.ports.iter_mut().filter(|port| port.node_port == 0) {
            port.node_port = match picked.get(&port.port) {
                Some(number) if is_new => *number,
                _ => pick_port()?,
            };
            picked.insert(port.port, port.node_port);
        }
    }
    if needs_health_port(spec) && spec.health_check_node_port == 0 {
        spec.health_check_node_port = pick_port()?;
    }
    Ok(())
}
