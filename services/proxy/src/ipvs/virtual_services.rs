//! Service rules as virtual services of IPVS. Pure: it tracks what was applied.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use ipvs_rs::{Change as Step, Destination, Persistence, Protocol as IpvsProtocol, Scheduler, Service, Target};
use objects::ip_family::Family;

use crate::{
    diff::Changes,
    rules::{Frontend, Protocol, Rule},
};

/// How long connections may last after their Service was deleted: another machine may get its address.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// Interval between checks of a draining backend. It grows, since connections may last for days.
const DRAIN_CHECK_MIN: Duration = Duration::from_secs(1);
const DRAIN_CHECK_MAX: Duration = Duration::from_secs(60);

/// The state of the kernel's virtual services, as applied.
#[derive(Debug, Default)]
pub struct VirtualServices {
    entries: BTreeMap<Target, Entry>,
    /// Services with draining backends.
    draining: BTreeMap<Target, DrainCheck>,
}

/// When to check draining backends for remaining connections.
#[derive(Clone, Copy, Debug)]
struct DrainCheck {
    /// When the last of them was removed.
    since: Instant,
    at: Instant,
}

#[derive(Debug)]
struct Entry {
    service: Service,
    backends: BTreeMap<SocketAddr, BackendState>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BackendState {
    Serving,
    /// Keeps its connections until they end, or until this time, and gets no new ones.
    Draining(Option<Instant>),
}

impl VirtualServices {
    /// The state that an earlier proxy left.
    pub fn from_kernel(listed: Vec<(Service, Vec<Destination>)>, now: Instant) -> Self {
        let mut services = Self::default();
        for (service, destinations) in listed {
            let state = |destination: &Destination| match destination.weight {
                0 => BackendState::Draining(None),
                _ => BackendState::Serving,
            };
            let backends = destinations.iter().map(|destination| (destination.address, state(destination)));
            let entry = Entry { backends: backends.collect(), service };
            if entry.is_draining() {
                services.draining.insert(entry.service.target, DrainCheck::first(now));
            }
            services.entries.insert(entry.service.target, entry);
        }
        services
    }

    /// Steps for a change. Node ports are served at `node_addresses`.
    pub fn change(&mut self, changes: &Changes, node_addresses: &BTreeSet<IpAddr>, now: Instant) -> Vec<Step> {
        let mut steps = Vec::new();
        for (key, change) in &changes.0 {
            for target in targets(key, node_addresses) {
                self.set(target, change.after.as_ref(), now, &mut steps);
            }
        }
        steps
    }

    /// Steps that remove all services except these.
    pub fn retain_only(&mut self, kept: &BTreeSet<Target>, now: Instant) -> Vec<Step> {
        let surplus: Vec<Target> = self.entries.keys().filter(|target| !kept.contains(target)).copied().collect();
        let mut steps = Vec::new();
        for target in surplus {
            self.set(target, None, now, &mut steps);
        }
        steps
    }

    /// Services with draining backends.
    #[cfg(test)]
    pub fn draining(&self) -> Vec<Target> {
        self.draining.keys().copied().collect()
    }

    /// When the next check is due.
    pub fn next_drain_check(&self) -> Option<Instant> {
        self.draining.values().map(|drain_check| drain_check.at).min()
    }

    /// Services whose check is due.
    pub fn drain_checks_due(&self, now: Instant) -> Vec<Target> {
        self.draining.iter().filter(|(_, drain_check)| drain_check.at <= now).map(|(target, _)| *target).collect()
    }

    /// Steps that remove draining backends without connections, or past their time.
    pub fn remove_drained(&mut self, target: Target, busy: &BTreeSet<SocketAddr>, now: Instant) -> Vec<Step> {
        let Some(entry) = self.entries.get_mut(&target) else { return Vec::new() };
        let mut steps = Vec::new();
        entry.backends.retain(|address, state| {
            let stays = match state {
                BackendState::Serving => true,
                BackendState::Draining(until) => busy.contains(address) && until.is_none_or(|until| now < until),
            };
            if !stays {
                steps.push(Step::DeleteDestination(target, *address));
            }
            stays
        });
        self.finish_change(target, &mut steps);
        if let Some(drain_check) = self.draining.get_mut(&target) {
            drain_check.at = now + now.duration_since(drain_check.since).clamp(DRAIN_CHECK_MIN, DRAIN_CHECK_MAX);
        }
        steps
    }

    /// Whether an address has any virtual service.
    pub fn serves(&self, address: IpAddr) -> bool {
        Protocol::ALL.into_iter().any(|protocol| {
            let at = |port| Target::Address(ipvs_protocol(protocol), SocketAddr::new(address, port));
            self.entries.range(at(0)..=at(u16::MAX)).next().is_some()
        })
    }

    /// All addresses with virtual services.
    pub fn addresses(&self) -> BTreeSet<IpAddr> {
        self.entries.keys().filter_map(address).collect()
    }

    fn set(&mut self, target: Target, rule: Option<&Rule>, now: Instant, steps: &mut Vec<Step>) {
        let wanted: BTreeSet<SocketAddr> =
            rule.iter().flat_map(|rule| rule.backends.iter()).map(|backend| backend.address).collect();
        if let Some(rule) = rule.filter(|_| !wanted.is_empty()) {
            self.set_service(service(target, rule), steps);
        }
        let Some(entry) = self.entries.get_mut(&target) else { return };
        for address in &wanted {
            match entry.backends.insert(*address, BackendState::Serving) {
                Some(BackendState::Serving) => {}
                Some(BackendState::Draining(_)) => steps.push(Step::SetDestination(target, Destination::new(*address))),
                None => steps.push(Step::AddDestination(target, Destination::new(*address))),
            }
        }
        // UDP flows and SCTP associations may never end.
        let is_tcp = matches!(target, Target::Address(IpvsProtocol::Tcp, _));
        let mut drain_check = None;
        entry.backends.retain(|address, state| {
            if wanted.contains(address) {
                return true;
            }
            let until = match *state {
                _ if rule.is_some() => None,
                BackendState::Draining(Some(until)) => Some(until),
                _ => Some(now + DRAIN_TIMEOUT),
            };
            let before = std::mem::replace(state, BackendState::Draining(until));
            if before != BackendState::Serving {
                return true;
            }
            if !is_tcp {
                steps.push(Step::DeleteDestination(target, *address));
                return false;
            }
            drain_check = Some(DrainCheck::first(now));
            steps.push(Step::SetDestination(target, Destination { weight: 0, ..Destination::new(*address) }));
            true
        });
        if let Some(drain_check) = drain_check {
            self.draining.insert(target, drain_check);
        }
        self.finish_change(target, steps);
    }

    fn set_service(&mut self, service: Service, steps: &mut Vec<Step>) {
        match self.entries.get_mut(&service.target) {
            Some(entry) if entry.service == service => {}
            Some(entry) => {
                steps.push(Step::SetService(service.clone()));
                entry.service = service;
            }
            None => {
                steps.push(Step::AddService(service.clone()));
                self.entries.insert(service.target, Entry { service, backends: BTreeMap::new() });
            }
        }
    }

    /// Completes a change: a service without backends is deleted.
    fn finish_change(&mut self, target: Target, steps: &mut Vec<Step>) {
        let Some(entry) = self.entries.get(&target) else { return };
        if !entry.is_draining() {
            self.draining.remove(&target);
        }
        if entry.backends.is_empty() {
            self.entries.remove(&target);
            steps.push(Step::DeleteService(target));
        }
    }
}

impl DrainCheck {
    fn first(now: Instant) -> Self {
        Self { since: now, at: now + DRAIN_CHECK_MIN }
    }
}

impl Entry {
    fn is_draining(&self) -> bool {
        self.backends.values().any(|state| *state != BackendState::Serving)
    }
}

/// The virtual services of a frontend.
pub fn targets(key: &Frontend, node_addresses: &BTreeSet<IpAddr>) -> Vec<Target> {
    let at = |address: IpAddr| Target::Address(ipvs_protocol(key.protocol), SocketAddr::new(address, key.port));
    match key.address {
        Some(address) => vec![at(address)],
        None => node_addresses.iter().copied().map(at).collect(),
    }
}

/// The frontend of a virtual service. For a node port it has the node's address.
pub fn key(target: &Target) -> Option<Frontend> {
    let Target::Address(protocol, place) = target else { return None };
    let protocol = Protocol::ALL.into_iter().find(|known| ipvs_protocol(*known) == *protocol)?;
    Some(Frontend { address: Some(address(target)?), protocol, port: place.port() })
}

pub fn address(target: &Target) -> Option<IpAddr> {
    match target {
        Target::Address(_, address) => Some(address.ip()),
        Target::Mark(..) => None,
    }
}

fn service(target: Target, rule: &Rule) -> Service {
    // Each client address has an affinity of its own.
    let prefix_length = address(&target).map_or(Family::IPv4, Family::of).prefix_max();
    let persistence =
        rule.affinity_seconds.map(|timeout_seconds| Persistence { timeout_seconds, prefix_length, engine: None });
    Service { persistence, ..Service::new(target, Scheduler::RoundRobin) }
}

fn ipvs_protocol(protocol: Protocol) -> IpvsProtocol {
    match protocol {
        Protocol::Tcp => IpvsProtocol::Tcp,
        Protocol::Udp => IpvsProtocol::Udp,
        Protocol::Sctp => IpvsProtocol::Sctp,
    }
}

#[cfg(test)]
#[path = "virtual_services_tests.rs"]
mod tests;
