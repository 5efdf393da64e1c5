//! Announces addresses for as long as Services have some. Without any, nodes are not watched.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use api_client::{
    Cache, Change, Changes, Client, Reflector, Selection,
    events::{NORMAL, Recorder, WARNING},
};
use objects::{label, load_balancer};
use process_runtime::{
    shutdown::{Shutdown, Tasks},
    tick,
};
use proto::{
    Kind,
    k8s::{core::v1::Service, discovery::v1::EndpointSlice},
};
use tokio::sync::watch;
use tracing::{info, warn};

use super::{
    claim::{Claim, Reaction},
    election::{NodeSummary, Standing, endpoint_nodes},
    filter::{self, Filter, Rules},
    fitness::{Bid, Fitness, with_bid},
    packet::{self, Message},
    relay,
    segment::{Interface, Segment},
};
use crate::{
    control_plane::{self, ControlPlane},
    handover,
    node_addresses::publish,
    reconciler::{BY_SERVICE, SyncStatus, service_of},
};

/// The index of Services with announced addresses, under an empty value.
pub const ANNOUNCED: &str = "announced";

/// How often to look at the interface and the packet filter: others change them.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The caches are current if they have been for this long without a gap.
const CURRENT_FOR: Duration = Duration::from_millis(10);
/// How long a stopping holder waits for a standby to take over.
const HANDOVER_DELAY: Duration = Duration::from_secs(1);
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The index value of a Service with announced addresses.
pub fn announced(service: &Service) -> Vec<String> {
    let is_served = !service.meta().labels.contains_key(label::SERVICE_PROXY_NAME);
    let has_addresses = load_balancer::announced_addresses(service).next().is_some();
    if is_served && has_addresses { vec![String::new()] } else { Vec::new() }
}

/// Announces the addresses of Services that this node is elected for.
pub struct Announcer {
    pub client: Client,
    pub node_name: String,
    /// Addresses are announced on the interface with this one.
    pub node_ip: watch::Receiver<IpAddr>,
    /// Its addresses are neither announced nor filtered, even if a Service has one.
    pub control_plane: ControlPlane,
    /// What has to be filtered in this proxy mode.
    pub filter: Option<Rules>,
    /// The proxy's caches, with the index [`ANNOUNCED`].
    pub reflector: Reflector,
    /// Addresses are announced only while the node has their rules.
    pub sync_status: watch::Receiver<SyncStatus>,
    /// Measured while `is_contender` is true.
    pub fitness: watch::Receiver<Option<Fitness>>,
    pub is_contender: watch::Sender<bool>,
}

impl Announcer {
    /// Runs until `shutdown`.
    pub async fn run(mut self, shutdown: Shutdown) {
        let (services, mut changes) = (self.reflector.cache::<Service>(), self.reflector.changes());
        loop {
            while services.by_index(ANNOUNCED, "").is_empty() {
                tokio::select! {
                    () = shutdown.triggered() => return,
                    changes = changes.recv_all() => if changes.is_empty() { return },
                }
            }
            self.announce(&mut changes, &shutdown).await;
            if shutdown.is_triggered() {
                return;
            }
        }
    }

    /// Announces addresses until there are none.
    async fn announce(&mut self, changes: &mut Changes, shutdown: &Shutdown) {
        let shutdown = shutdown.child();
        let tasks = Tasks::of(&shutdown);
        let nodes = Reflector::builder(self.client.clone())
            .watch_entries::<NodeSummary>("", "nodes", Selection::default())
            .start(&tasks, shutdown.clone());
        let recorder = Recorder::start(self.client.clone(), "kube-proxy", &self.node_name, &tasks, shutdown.clone());
        tokio::select! {
            () = shutdown.triggered() => {}
            () = nodes.synced() => {
                let (relay_rules, scripts) = watch::channel(String::new());
                tokio::spawn(relay::install(relay::POOL_TABLE, scripts));
                let mut announcing = Announcing {
                    fitness: self.fitness.clone(),
                    is_contender: &self.is_contender,
                    relays: Vec::new(),
                    relay_rules,
                    node_name: &self.node_name,
                    node_ip: &self.node_ip,
                    control_plane: &self.control_plane,
                    reflector: &self.reflector,
                    services: self.reflector.cache(),
                    slices: self.reflector.cache(),
                    nodes: nodes.entries("", "nodes").expect("nodes are watched as summaries"),
                    recorder,
                    segment: None,
                    fault: String::new(),
                    filter: self.filter.map(Filter::new),
                    addresses: BTreeMap::new(),
                    known_nodes: BTreeMap::new(),
                    inputs: BTreeSet::new(),
                };
                announcing.run(changes, nodes.changes(), &mut self.sync_status, &shutdown).await;
                if handover::has_begun() {
                    announcing.send_restart_notices();
                } else {
                    announcing.hand_over().await;
                }
                publish(&self.is_contender, false);
            }
        }
        if self.filter.is_some()
            && !shutdown.is_triggered()
            && let Err(error) = filter::remove().await
        {
            warn!(error = format!("{error:#}"), "cannot remove the packet filter for load balancer addresses");
        }
        shutdown.trigger();
        tasks.join(SHUTDOWN_TIMEOUT).await;
    }
}

/// An announced address.
struct Address {
    claim: Claim,
    services: Vec<Arc<Service>>,
    standing: Standing,
}

struct Announcing<'a> {
    node_name: &'a str,
    node_ip: &'a watch::Receiver<IpAddr>,
    control_plane: &'a ControlPlane,
    reflector: &'a Reflector,
    services: Cache<Service>,
    slices: Cache<EndpointSlice>,
    nodes: Cache<NodeSummary>,
    recorder: Recorder,
    /// Absent while the node's interface cannot be used.
    segment: Option<Segment>,
    /// Why it cannot, as logged last.
    fault: String,
    filter: Option<Filter>,
    addresses: BTreeMap<IpAddr, Address>,
    /// The nodes that the standings count.
    known_nodes: BTreeMap<String, Arc<NodeSummary>>,
    /// The Services and EndpointSlices that the last election read, as "namespace/name".
    inputs: BTreeSet<String>,
    fitness: watch::Receiver<Option<Fitness>>,
    is_contender: &'a watch::Sender<bool>,
    relays: Vec<(IpAddr, relay::Relay)>,
    /// The script for `relays`.
    relay_rules: watch::Sender<String>,
}

impl Announcing<'_> {
    async fn run(
        &mut self,
        changes: &mut Changes,
        mut node_changes: Changes,
        sync_status: &mut watch::Receiver<SyncStatus>,
        shutdown: &Shutdown,
    ) {
        self.update_nodes(self.nodes.names().into_iter().map(|(_, name)| name));
        let mut check_at = Instant::now();
        loop {
            if check_at <= Instant::now() {
                check_at = tick::deadline(CHECK_INTERVAL).into_std();
                self.check().await;
            }
            let is_in_force = sync_status.borrow_and_update().is_in_force;
            let was_current = self.is_current();
            self.elect(is_in_force && self.segment.is_some());
            if self.addresses.is_empty() && self.services.by_index(ANNOUNCED, "").is_empty() {
                return;
            }
            if let Some(filter) = &mut self.filter {
                filter.set(self.addresses.keys().copied().collect()).await;
            }
            // Until something changes.
            loop {
                self.send_due();
                let due = self.addresses.values().filter_map(|address| address.claim.due()).min();
                let due = due.map_or(check_at, |due| due.min(check_at));
                tokio::select! {
                    () = shutdown.triggered() => return,
                    changes = changes.recv_all() => if changes.is_empty() {
                        return;
                    } else if !was_current || changes.iter().any(|change| self.is_relevant(change)) {
                        break;
                    },
                    changes = node_changes.recv_all() => if changes.is_empty() {
                        return;
                    } else if self.update_nodes(changes.into_iter().map(|change| change.name)) || !was_current {
                        break;
                    },
                    changed = sync_status.changed() => if changed.is_err() {
                        return;
                    } else if !was_current || sync_status.borrow().is_in_force != is_in_force {
                        break;
                    },
                    Ok(()) = self.fitness.changed() => break,
                    messages = receive(self.segment.as_ref()) => match messages {
                        Ok(messages) => messages.into_iter().for_each(|message| self.hear(message)),
                        Err(error) => {
                            self.fail(&format!("cannot receive packets: {error}"));
                            break;
                        }
                    },
                    () = tokio::time::sleep_until(due.into()) => if check_at <= Instant::now() { break },
                }
            }
        }
    }

    fn is_relevant(&self, change: &Change) -> bool {
        let Change { namespace, name, .. } = change;
        let has_input = |slice: Arc<EndpointSlice>| service_of(&slice).iter().any(|owner| self.inputs.contains(owner));
        self.inputs.contains(&format!("{namespace}/{name}"))
            || (change.is::<Service>()
                && self.services.get(namespace, name).is_some_and(|it| !announced(&it).is_empty()))
            || (change.is::<EndpointSlice>() && self.slices.get(namespace, name).is_some_and(has_input))
    }

    /// Returns whether a node changed in a way that matters for elections.
    fn update_nodes(&mut self, names: impl Iterator<Item = String>) -> bool {
        let mut is_changed = false;
        for name in names {
            let (old, new) = (self.known_nodes.remove(&name), self.nodes.get("", &name));
            if old != new {
                is_changed = true;
                for address in self.addresses.values_mut() {
                    address.standing.replace(old.as_deref(), new.as_deref());
                }
            }
            self.known_nodes.extend(new.map(|node| (name, node)));
        }
        is_changed
    }

    /// Opens the node's interface, again if it has changed.
    async fn check(&mut self) {
        let node_ip = *self.node_ip.borrow();
        match Interface::with_address(node_ip) {
            Ok(interface) if self.segment.as_ref().is_some_and(|segment| *segment.interface() == interface) => {}
            Ok(interface) => match Segment::open(interface) {
                Ok(segment) => {
                    info!(interface = segment.interface().name, "announcing load balancer addresses");
                    (self.segment, self.fault) = (Some(segment), String::new());
                    self.addresses.values_mut().for_each(|address| address.claim.announce_again(Instant::now()));
                }
                Err(error) => self.fail(&format!("{error:#}")),
            },
            Err(error) => self.fail(&format!("{error:#}")),
        }
        if let Some(filter) = &mut self.filter {
            filter.check().await;
        }
    }

    fn fail(&mut self, fault: &str) {
        self.segment = None;
        if self.fault != fault {
            warn!(reason = fault, "this node cannot announce load balancer addresses");
            self.fault = fault.to_owned();
        }
    }

    /// Whether the caches have the cluster's present state.
    fn is_current(&self) -> bool {
        self.reflector.current_since().elapsed() > CURRENT_FOR
    }

    /// Finds this node's place among the candidates for each address. It is none while it cannot serve.
    fn elect(&mut self, can_serve: bool) {
        let (now, is_current) = (Instant::now(), self.is_current());
        let (fitness, machine) = (*self.fitness.borrow_and_update(), *self.node_ip.borrow());
        let bid = fitness.map(|fitness| Bid { fitness: Fitness { serves_gateway: false, ..fitness }, machine });
        self.inputs.clear();
        let mut services: BTreeMap<IpAddr, Vec<Arc<Service>>> = BTreeMap::new();
        for service in self.services.by_index(ANNOUNCED, "") {
            self.inputs.insert(key_of(&*service));
            for address in load_balancer::announced_addresses(&service) {
                services.entry(address).or_default().push(service.clone());
            }
        }
        services.retain(|address, _| !control_plane::has_address(self.control_plane, *address));
        self.addresses.retain(|address, known| {
            let is_wanted = services.contains_key(address);
            if !is_wanted && known.claim.is_held() {
                info!(%address, "no longer announcing an address: no Service uses it");
            }
            is_wanted
        });
        for (address, services) in services {
            let of_services: Vec<_> = services.iter().map(|service| self.endpoint_nodes(service)).collect();
            // Services that share an address with a Local policy have the same pods.
            let endpoints: Option<BTreeSet<String>> =
                of_services.into_iter().reduce(|one, other| Some(one?.into_iter().chain(other?).collect())).flatten();
            let count = || Standing::new(address, self.node_name, endpoints.clone(), &self.known_nodes);
            let new = || Address { claim: Claim::new(now), services: Vec::new(), standing: count() };
            let known = self.addresses.entry(address).or_insert_with(new);
            if known.standing.endpoints != endpoints {
                known.standing = count();
            }
            let (rank, has_others) = known.standing.rank();
            let rank = rank.filter(|_| can_serve);
            known.services = services;
            if let Some(endpoints) = &endpoints {
                known.claim.set_endpoints(endpoints.contains(self.node_name), has_others, now);
            }
            let was_held = known.claim.is_held();
            if has_others {
                known.claim.expect_holder(now);
            }
            known.claim.set_bid(bid, now);
            known.claim.set_rank(rank, is_current, now);
            if was_held && !known.claim.is_held() {
                info!(%address, "no longer announcing an address: another node was elected, or no node can serve it");
            } else if !was_held && known.claim.is_held() {
                self.report_takeover(address);
            }
        }
        self.follow_held();
    }

    fn endpoint_nodes(&mut self, service: &Service) -> Option<BTreeSet<String>> {
        let slices = self.slices.by_index(BY_SERVICE, &key_of(service));
        self.inputs.extend(slices.iter().map(|slice| key_of(&**slice)));
        endpoint_nodes(service, &slices)
    }

    fn follow_held(&mut self) {
        let held = self.addresses.iter().filter(|(_, known)| known.claim.is_held()).map(|(address, _)| *address);
        if let Some(segment) = &mut self.segment {
            segment.follow(held);
        }
    }

    fn send_due(&mut self) {
        let Some(segment) = &self.segment else { return };
        let (now, mut taken) = (Instant::now(), Vec::new());
        for (address, known) in &mut self.addresses {
            let was_held = known.claim.is_held();
            segment.send_due(*address, &mut known.claim, now);
            if !was_held && known.claim.is_held() {
                taken.push(*address);
            }
        }
        let relays = self.addresses.iter().filter_map(|(address, known)| Some((*address, known.claim.relay(now)?)));
        let relays: Vec<_> = relays.collect();
        if relays != self.relays {
            let script = relay::script(relay::POOL_TABLE, &segment.interface().name, relays.iter().copied());
            self.relay_rules.send_replace(script);
            self.relays = relays;
        }
        let is_contender = self.addresses.values().any(|known| known.claim.is_contender());
        publish(self.is_contender, is_contender && self.known_nodes.len() > 1);
        if !taken.is_empty() {
            taken.into_iter().for_each(|address| self.report_takeover(address));
            self.follow_held();
        }
    }

    /// Asks the standbys to take over while this machine still forwards.
    async fn hand_over(&mut self) {
        self.addresses.retain(|_, known| known.claim.is_held() && known.standing.rank().1);
        let bid = Bid { fitness: Fitness::default(), machine: *self.node_ip.borrow() };
        for known in self.addresses.values_mut() {
            known.claim.set_bid(Some(bid), Instant::now());
        }
        if !self.addresses.is_empty() {
            self.send_due();
            tokio::time::sleep(HANDOVER_DELAY).await;
        }
    }

    fn send_restart_notices(&self) {
        let Some(segment) = &self.segment else { return };
        for (address, _) in self.addresses.iter().filter(|(_, known)| known.claim.is_held()) {
            let frames = packet::restart_notice(*address, segment.interface().mac);
            frames.iter().for_each(|frame| segment.send(*address, frame));
        }
    }

    fn report_takeover(&self, address: IpAddr) {
        let (Some(segment), Some(known)) = (&self.segment, self.addresses.get(&address)) else { return };
        let interface = &segment.interface().name;
        info!(%address, interface, "announcing an address");
        let message = format!("Node {} is announcing {address} on {interface}", self.node_name);
        for service in &known.services {
            self.recorder.event(service.as_ref(), NORMAL, "AddressAnnounced", &message);
        }
    }

    fn hear(&mut self, message: Message) {
        let Some(segment) = &self.segment else { return };
        let (now, own) = (Instant::now(), segment.interface().mac);
        match message {
            Message::Query(query) if query.sender_mac != own => {
                let Some(known) = self.addresses.get_mut(&query.address).filter(|known| known.claim.is_held()) else {
                    return;
                };
                segment.send(query.address, &with_bid(packet::answer(&query, own), known.claim.bid()));
                match query.sender {
                    None if query.is_broadcast => known.claim.hear_probe(now),
                    None => known.claim.hear_standby(query.sender_mac),
                    Some(_) => {}
                }
            }
            Message::Restart(address) => {
                if let Some(known) = self.addresses.get_mut(&address) {
                    known.claim.hear_restart();
                }
            }
            Message::Claim(address, machine, bid) if machine != own && self.addresses.contains_key(&address) => {
                let is_current = self.is_current();
                let Some(known) = self.addresses.get_mut(&address) else { return };
                match known.claim.hear_claim(machine, bid, is_current, now) {
                    Reaction::None => {}
                    Reaction::Yielded => {
                        info!(%address, %machine, "no longer announcing an address: another node took it over");
                        self.follow_held();
                    }
                    Reaction::Conflict => {
                        warn!(%address, %machine, "another machine is using a load balancer address");
                        let message = format!(
                            "{address} is also in use by {machine}, which is not a cluster node: change that machine's address, or remove the address from --load-balancer-addresses"
                        );
                        for service in &known.services {
                            self.recorder.event(service.as_ref(), WARNING, "AddressConflict", &message);
                        }
                    }
                }
            }
            _ => {}
        }
    }
}

fn key_of(object: &impl Kind) -> String {
    format!("{}/{}", object.meta().namespace, object.meta().name)
}

/// Waits for messages; for ever without a segment.
async fn receive(segment: Option<&Segment>) -> std::io::Result<Vec<Message>> {
    match segment {
        Some(segment) => segment.receive().await,
        None => std::future::pending().await,
    }
}
