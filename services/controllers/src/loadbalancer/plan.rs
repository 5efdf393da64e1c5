//! Who gets which address. Pure.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use api_client::events::{NORMAL, WARNING};
use controller_runtime::Action;
use jiff::{SignedDuration, Timestamp};
use objects::{condition, load_balancer, meta::is_deleting};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::{
        core::v1::{LoadBalancerIngress, LoadBalancerStatus, Service, ServiceSpec},
        meta::v1::Condition,
    },
};

use super::{AddressRange, Family, Snapshot, has_condition, on_nodes};
use crate::time::{api_time, instant};

/// Annotations that MetalLB's users know: the wished addresses, and a key for Services that may share one.
const WISHED_ADDRESSES: [&str; 2] = ["metallb.io/loadBalancerIPs", "metallb.universe.tf/loadBalancerIPs"];
const SHARING_KEY: [&str; 2] = ["metallb.io/allow-shared-ip", "metallb.universe.tf/allow-shared-ip"];

/// The condition's reason once a Service has all its addresses.
pub(super) const FULLY_ALLOCATED: &str = "IPAllocated";

/// Without a pool, another load balancer has this long to give a new Service its address.
const PATIENCE: SignedDuration = SignedDuration::from_secs(10);
const NO_POOL: &str = "no load balancer has assigned an address to this Service: start the masters with \
                       --node-load-balancer=true or --load-balancer-addresses, or install a load balancer such as MetalLB";

/// The address of one family that a Service has or needs.
struct Request<'a> {
    service: &'a Arc<Service>,
    family: Family,
    /// What it gets; the error says why it gets nothing.
    outcome: Result<IpAddr, String>,
}

/// Plans each Service for either node addresses or the pool.
pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let cluster = snapshot.on_nodes.as_ref();
    let (served, others): (Vec<_>, Vec<_>) =
        snapshot.services.iter().partition(|service| cluster.is_some_and(|cluster| cluster.serves(service)));
    let may_retain = |service: &Service| snapshot.retained.node_addresses && load_balancer::is_own(service);
    let (leaving, others): (Vec<_>, Vec<_>) = others.into_iter().partition(|service| {
        let is_retained = may_retain(service) && load_balancer::retained(service).is_some();
        !is_retained && load_balancer::find_condition(service, load_balancer::ON_NODES).is_some()
    });
    let leave = |service: &Arc<Service>| match may_retain(service) && !snapshot.pool.is_empty() {
        true => on_nodes::retain(service),
        false => on_nodes::release(service),
    };
    let mut actions: Vec<Action> = leaving.into_iter().map(leave).collect();
    if let Some(cluster) = cluster {
        actions.extend(cluster.plan(served, &snapshot.services, snapshot.now));
    }
    actions.extend(plan_pool(snapshot, others));
    actions
}

/// Keeps what suits, then grants wishes, then gives the lowest free addresses; older Services first.
///
/// An address counts as taken while any Service has it in its status, so that no two have it even for a moment.
fn plan_pool<'a>(snapshot: &'a Snapshot, services: Vec<&'a Arc<Service>>) -> Vec<Action> {
    let (mut own, others): (Vec<&Arc<Service>>, Vec<_>) =
        services.into_iter().partition(|service| load_balancer::is_own(service) && !is_of_another(service));
    let mut actions: Vec<Action> = others.iter().filter_map(|service| release(service)).collect();
    own.retain(|service| load_balancer::is_allocated(service) || !is_deleting(service.meta()));
    if snapshot.pool.is_empty() {
        // Addresses that were given before stay.
        let without = own.into_iter().filter(|service| !load_balancer::is_allocated(service));
        actions.extend(without.flat_map(|service| report_missing_pool(service, snapshot)));
        return actions;
    }
    own.sort_by_key(|service| (created_at(service), &service.meta().namespace, &service.meta().name));

    let is_in = |ranges: &[AddressRange], address: IpAddr| ranges.iter().any(|range| range.contains(address));
    let mut allocation = Allocation::new(snapshot);
    let (mut requests, mut pending) = (Vec::new(), Vec::new());
    for service in own {
        for family in allocation.families(service) {
            let present = load_balancer::addresses(service)
                .find(|address| Family::of(*address) == family && is_in(&snapshot.pool, *address));
            match present.filter(|address| allocation.may_keep(service, *address)) {
                Some(address) => allocation.take(address, service),
                None => pending.push(requests.len()),
            }
            let outcome = present.ok_or_else(String::new);
            requests.push(Request { service, family, outcome });
        }
    }
    let former = pending.iter().map(|at| requests[*at].service);
    for service in others.into_iter().chain(former) {
        load_balancer::addresses(service).for_each(|address| allocation.take(address, service));
    }
    let has_wish = |at: &usize| matches!(wished_address(requests[*at].service, requests[*at].family), Ok(Some(_)));
    pending.sort_by_key(|at| !has_wish(at));
    for at in pending {
        let Request { service, family, .. } = requests[at];
        requests[at].outcome = allocation.find(service, family);
        if let Ok(address) = requests[at].outcome {
            allocation.take(address, service);
        }
    }
    for of_service in requests.chunk_by(|one, next| Arc::ptr_eq(one.service, next.service)) {
        let retained: Vec<IpAddr> = load_balancer::announced_addresses(of_service[0].service)
            .filter(|address| is_in(&snapshot.retained.ranges, *address) && !is_in(&snapshot.pool, *address))
            .collect();
        let outcomes = of_service.iter().map(|request| request.outcome.as_ref()).chain(retained.iter().map(Ok));
        actions.extend(report(of_service[0].service, outcomes, snapshot.now));
    }
    actions
}

/// Whether another load balancer has given the Service its address. The class of this cluster is for no other.
pub(super) fn is_of_another(service: &Service) -> bool {
    let has_class = service.spec.as_ref().is_some_and(|spec| spec.load_balancer_class.is_some());
    !has_class && !load_balancer::ingress(service).is_empty() && !load_balancer::is_allocated(service)
}

fn created_at(service: &Service) -> Timestamp {
    service.meta().creation_timestamp.as_ref().map_or(Timestamp::MIN, instant)
}

/// Which addresses are taken, and by whom.
struct Allocation<'a> {
    snapshot: &'a Snapshot,
    holders: BTreeMap<IpAddr, Vec<&'a Service>>,
    /// The addresses of the pool that have not been looked at yet, by family.
    rest: BTreeMap<Family, Box<dyn Iterator<Item = IpAddr> + 'a>>,
}

impl<'a> Allocation<'a> {
    fn new(snapshot: &'a Snapshot) -> Self {
        let addresses = |family: Family| -> Box<dyn Iterator<Item = IpAddr> + 'a> {
            let ranges = snapshot.pool.iter().filter(move |range| range.family() == family);
            Box::new(ranges.flat_map(move |range| range.free(&snapshot.used)))
        };
        let rest = Family::ALL.map(|family| (family, addresses(family))).into();
        let mut allocation = Self { snapshot, holders: BTreeMap::new(), rest };
        for service in &snapshot.services {
            let external = service.spec.iter().flat_map(|spec| &spec.external_ips);
            external.filter_map(|ip| ip.parse().ok()).for_each(|ip| allocation.take(ip, service));
        }
        allocation
    }

    fn take(&mut self, address: IpAddr, service: &'a Service) {
        self.holders.entry(address).or_default().push(service);
    }

    /// The families of which a Service gets an address: its own, as far as the pool has them.
    fn families(&self, service: &Service) -> Vec<Family> {
        let names = service.spec.as_ref().map(|spec| spec.ip_families.as_slice()).unwrap_or_default();
        let mut own: Vec<Family> =
            Family::ALL.into_iter().filter(|it| names.iter().any(|name| name == it.name())).collect();
        own.sort_by_key(|family| names.iter().position(|name| name == family.name()));
        let first = own.first().copied().unwrap_or(Family::IPv4);
        own.retain(|family| self.snapshot.pool.iter().any(|range| range.family() == *family));
        if own.is_empty() { vec![first] } else { own }
    }

    /// Whether a Service may have an address.
    fn check(&self, service: &Service, address: IpAddr) -> Result<(), String> {
        let pool = &self.snapshot.pool;
        if !pool.iter().any(|range| range.contains(address)) {
            let pool = pool.iter().map(AddressRange::to_string).collect::<Vec<_>>().join(", ");
            return Err(format!(
                "{address} is not in --load-balancer-addresses: choose an address from {pool}, or add this address to the flag"
            ));
        }
        if let Some(machine) = self.snapshot.machines.get(&address) {
            return Err(format!("{address} is the address of {machine}: choose a different address"));
        }
        let is_obstacle = |holder: &&&Service| !std::ptr::eq(**holder, service) && !may_share(holder, service);
        match self.holders.get(&address).into_iter().flatten().find(is_obstacle) {
            Some(holder) => {
                let holder = holder.meta();
                Err(format!(
                    "{address} belongs to the Service {}/{}: choose another address, or share this one by using the annotation {}",
                    holder.namespace, holder.name, SHARING_KEY[0]
                ))
            }
            None => Ok(()),
        }
    }

    fn may_keep(&self, service: &Service, address: IpAddr) -> bool {
        let wished = wished_address(service, Family::of(address));
        wished.is_ok_and(|wished| wished.is_none_or(|wished| wished == address)) && self.check(service, address).is_ok()
    }

    /// The address that a Service without one gets.
    ///
    /// # Errors
    /// Why there is none, for its owner.
    fn find(&mut self, service: &Service, family: Family) -> Result<IpAddr, String> {
        if let Some(wished) = wished_address(service, family)? {
            return self.check(service, wished).map(|()| wished);
        }
        let of_family = |address: &&IpAddr| Family::of(**address) == family;
        if sharing_key(service).is_some()
            && let Some(shared) =
                self.holders.keys().filter(of_family).find(|taken| self.check(service, **taken).is_ok())
        {
            return Ok(*shared);
        }
        let (holders, machines) = (&self.holders, &self.snapshot.machines);
        let is_free = |address: &IpAddr| !holders.contains_key(address) && !machines.contains_key(address);
        let free = self.rest.get_mut(&family).and_then(|rest| rest.find(is_free));
        free.ok_or_else(|| {
            let name = family.name();
            match self.snapshot.pool.iter().any(|range| range.family() == family) {
                true => format!(
                    "all {name} addresses in --load-balancer-addresses are in use: add more addresses, or delete a Service \
                     of type LoadBalancer"
                ),
                false => format!("--load-balancer-addresses has no {name} addresses: add a range for that IP family"),
            }
        })
    }
}

/// Whether two Services may have one address: both agree, no port is in both, and a node that has endpoints of one has
/// those of the other where that matters.
fn may_share(one: &Service, other: &Service) -> bool {
    let (Some(first), Some(second)) = (&one.spec, &other.spec) else { return false };
    let ports =
        |spec: &ServiceSpec| -> Vec<_> { spec.ports.iter().map(|port| (port.protocol.clone(), port.port)).collect() };
    let is_local = |spec: &ServiceSpec| spec.external_traffic_policy == "Local";
    let has_same_pods = one.meta().namespace == other.meta().namespace && first.selector == second.selector;
    let second_ports = ports(second);
    sharing_key(one).is_some_and(|key| sharing_key(other) == Some(key))
        && !ports(first).iter().any(|port| second_ports.contains(port))
        && (!is_local(first) && !is_local(second) || is_local(first) && is_local(second) && has_same_pods)
}

/// The address of a family that the Service asks for.
///
/// # Errors
/// Where it asks for something else.
pub(super) fn wished_address(service: &Service, family: Family) -> Result<Option<IpAddr>, String> {
    let (text, source) = match annotation(service, WISHED_ADDRESSES) {
        Some((name, text)) => (text, name),
        None => (service.spec.as_ref().map_or("", |spec| &spec.load_balancer_ip), "spec.loadBalancerIP"),
    };
    if text.is_empty() {
        return Ok(None);
    }
    // One for each family.
    let wished: Result<Vec<IpAddr>, _> = text.split(',').map(|address| address.trim().parse()).collect();
    let wished = wished.map_err(|_| format!("{source}: {text:?} is not an IP address"))?;
    if let Some(found) = wished.iter().find(|address| Family::of(**address) == family) {
        return Ok(Some(*found));
    }
    let families = service.spec.as_ref().map(|spec| spec.ip_families.as_slice()).unwrap_or_default();
    // The Service may have an address of the other family, too.
    let is_for_other = wished.iter().any(|address| families.iter().any(|name| name == Family::of(*address).name()));
    let problem =
        || format!("{source}: {text:?} does not match the Service's IP family: choose an {} address", family.name());
    if is_for_other { Ok(None) } else { Err(problem()) }
}

pub(super) fn sharing_key(service: &Service) -> Option<&str> {
    annotation(service, SHARING_KEY).map(|(_, key)| key)
}

/// The first of these annotations that is set, with its name.
fn annotation<'a>(service: &'a Service, names: [&'static str; 2]) -> Option<(&'static str, &'a str)> {
    let found = |name: &'static str| Some((name, service.meta().annotations.get(name)?.as_str()));
    names.into_iter().filter_map(found).find(|(_, value)| !value.is_empty())
}

/// Says once that there is no pool, unless another load balancer may still give the Service an address.
fn report_missing_pool(service: &Arc<Service>, snapshot: &Snapshot) -> Vec<Action> {
    let now = snapshot.now;
    let has_class = service.spec.as_ref().is_some_and(|spec| spec.load_balancer_class.is_some());
    let due = later(created_at(service), PATIENCE);
    if !has_class && now < due {
        return vec![Action::WakeAt(due)];
    }
    let problem = snapshot.on_nodes.as_ref().map_or(NO_POOL.to_owned(), |cluster| {
        let other = if cluster.has_metallb { "MetalLB" } else { "the cloud provider" };
        let class = load_balancer::CLASS;
        format!("waiting for {other} to assign an address: to use the nodes' addresses, create the Service with loadBalancerClass {class}")
    });
    report(service, [Err(&problem)].into_iter(), now)
}

/// Writes into the status which addresses the Service has, and why some are missing, if that is news.
fn report<'a>(
    service: &Arc<Service>,
    outcomes: impl Iterator<Item = Result<&'a IpAddr, &'a String>>,
    now: Timestamp,
) -> Vec<Action> {
    let (mut addresses, mut problems) = (Vec::new(), Vec::new());
    for outcome in outcomes {
        match outcome {
            Ok(address) => addresses.push(*address),
            Err(problem) => problems.push(problem.as_str()),
        }
    }
    let ingress: Vec<_> = addresses.iter().copied().map(virtual_ip).collect();
    let assigned = addresses.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(", ");
    let assigned = (!addresses.is_empty()).then(|| format!("Assigned IP {assigned}"));
    let problem = (!problems.is_empty()).then(|| problems.join("; "));
    let message = [assigned.as_deref(), problem.as_deref()].into_iter().flatten().collect::<Vec<_>>().join("; ");
    let wanted = Condition {
        r#type: load_balancer::ALLOCATED.to_owned(),
        status: condition::status_of(!addresses.is_empty()).to_owned(),
        reason: if problems.is_empty() { FULLY_ALLOCATED } else { "AllocationFailed" }.to_owned(),
        message: message.clone(),
        ..Condition::default()
    };
    let conditions = service.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
    let is_known = condition::find(conditions, load_balancer::ALLOCATED)
        .is_some_and(|known| (&known.status, &known.message) == (&wanted.status, &wanted.message));
    let is_same = load_balancer::ingress(service) == ingress;
    if is_known && is_same {
        return Vec::new();
    }
    let mut updated = Service::clone(service);
    let status = updated.status.get_or_insert_default();
    status.load_balancer = Some(LoadBalancerStatus { ingress });
    condition::set(&mut status.conditions, wanted, api_time(now));
    let mut actions = vec![Action::update_status(&updated).remark(message)];
    let assigned = assigned.filter(|_| !is_same);
    actions.extend(assigned.map(|assigned| Action::event(service.as_ref(), NORMAL, "IPAllocated", assigned)));
    actions.extend(problem.map(|problem| Action::event(service.as_ref(), WARNING, "AllocationFailed", problem)));
    actions
}

pub(super) fn virtual_ip(address: IpAddr) -> LoadBalancerIngress {
    let ip_mode = Some("VIP".to_owned());
    LoadBalancerIngress { ip: address.to_string(), ip_mode, ..LoadBalancerIngress::default() }
}

/// Ends this cluster's part in a Service that is another load balancer's, or no longer of this type.
fn release(service: &Arc<Service>) -> Option<Action> {
    if !has_condition(service) {
        return None;
    }
    let mut released = Service::clone(service);
    let status = released.status.get_or_insert_default();
    if load_balancer::is_allocated(service) {
        status.load_balancer = Some(LoadBalancerStatus::default());
    }
    status.conditions.retain(|condition| condition.r#type != load_balancer::ALLOCATED);
    Some(Action::update_status(&released).remark("released"))
}
