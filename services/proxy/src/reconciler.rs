//! The reconciliation loop: recomputes the rules of changed Services, and applies the difference to the dataplane.

use std::{
    collections::{BTreeSet, HashMap},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use api_client::{
    Cache, Change, Changes as CacheChanges, Reflector,
    events::{Recorder, WARNING},
};
use jiff::Timestamp;
use objects::{
    ip_family::{Cidrs, Family},
    label,
    load_balancer::{GATEWAY_LABEL, ON_NODES},
};
use parking_lot::RwLock;
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind,
    k8s::{
        core::v1::{Node, Service},
        discovery::v1::EndpointSlice,
    },
};
use tokio::{sync::watch, time::Instant};
use tracing::{debug, info, warn};

use crate::{
    budget::Budget,
    conntrack,
    control_plane::{self, ControlPlane, Reserved},
    dataplane::{Dataplane, Maintenance},
    diff::{Changes, MergedRules},
    dns,
    gateways::{self, Proxies},
    health::{HealthCheck, HealthChecks},
    node_addresses::{self, Frontends},
    nodes::OtherNodes,
    rules::{self, RuleSet, ServiceKey, Snapshot, local_endpoints, rules_with},
};

/// Changes within this time are applied together. It covers one step of a rollout, and is too short to notice.
const COALESCE: Duration = Duration::from_millis(5);
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// The limit of [`rules::multiplied_entries`] in a namespace.
pub const ENTRIES_MAX: usize = 100_000;

/// Index of EndpointSlices by "namespace/service".
pub const BY_SERVICE: &str = "service";

pub struct Reconciler {
    pub node_name: String,
    /// The node's zone that the rules are computed for.
    pub zone: String,
    pub service_cidr: Cidrs,
    pub reflector: Reflector,
    pub services: Cache<Service>,
    pub slices: Cache<EndpointSlice>,
    pub dataplane: Box<dyn Dataplane>,
    /// This node's DNS server.
    pub dns_server: Option<dns::DnsServer>,
    /// The address of this node's API proxy for pods.
    pub api_proxy: Option<SocketAddr>,
    pub control_plane: ControlPlane,
    /// Derived from `control_plane`.
    pub reserved: Reserved,
    /// The frontends on this node's own addresses.
    pub on_node: watch::Receiver<Frontends>,
    pub proxies: watch::Receiver<Proxies>,
    pub other_nodes: OtherNodes,
    pub budget: Budget,
    pub recorder: Recorder,
    pub rule_state: Arc<RwLock<RuleState>>,
    pub sync_status: watch::Sender<SyncStatus>,
    pub checks: watch::Sender<HealthChecks>,
    /// Notified when the kernel may have lost a part of what the dataplane has installed.
    pub rebuild_due: Arc<tokio::sync::Notify>,
}

/// How far the kernel's rules are in sync with the API.
#[derive(Clone, Copy, Debug, Default)]
pub struct SyncStatus {
    /// The revision of the rules that were applied last.
    pub revision: u64,
    pub at: Option<Timestamp>,
    /// False until the first rules are applied, and after a failure.
    pub is_in_force: bool,
    /// The first failure since the rules were last applied.
    pub failing_since: Option<Instant>,
}

/// The desired rules, with their revision.
#[derive(Default)]
pub struct RuleState {
    pub merged: MergedRules,
    pub revision: u64,
    pub counters: Counters,
}

/// Numbers of changes, rebuilds and failures since the process started.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counters {
    pub changes: u64,
    pub rebuilds: u64,
    pub failures: u64,
}

/// Whether the dataplane has the expected rules.
enum SyncState {
    InSync,
    /// A call failed. All rules are rebuilt, but not before this time.
    OutOfSync {
        retry_at: Instant,
        delay: Duration,
    },
}

impl Reconciler {
    /// Runs until `shutdown`. Returns the dataplane.
    pub async fn run(mut self, mut events: CacheChanges, shutdown: Shutdown) -> Box<dyn Dataplane> {
        // The Service of each slice: a deleted slice no longer has its label.
        let mut owners = HashMap::new();
        // The first rules after a restart must not lock other nodes out of a Gateway.
        let exposed = self.services.by_index(node_addresses::INDEX, GATEWAY_LABEL);
        if !self.proxies.borrow().is_empty() && exposed.iter().any(|it| gateways::restricts_node_ports(it)) {
            self.other_nodes.prefetch().await;
        }
        self.load(&mut owners);
        let mut state = self.rebuild(RETRY_FIRST).await;
        loop {
            let retry_at = match state {
                SyncState::InSync => None,
                SyncState::OutOfSync { retry_at, .. } => Some(retry_at),
            };
            let batch = tokio::select! {
                () = shutdown.triggered() => break,
                () = tokio::time::sleep_until(retry_at.unwrap_or_else(Instant::now)), if retry_at.is_some() => Vec::new(),
                () = self.dataplane.maintenance_due(), if retry_at.is_none() => {
                    state = self.maintain().await;
                    continue;
                }
                () = self.rebuild_due.notified() => {
                    state = self.rebuild(RETRY_FIRST).await;
                    continue;
                }
                Ok(()) = self.control_plane.changed() => {
                    let changes = self.recompute_all();
                    if matches!(state, SyncState::InSync) {
                        state = self.apply(&changes).await;
                    }
                    continue;
                }
                Ok(()) = self.on_node.changed() => {
                    state = self.refresh(ON_NODES, state).await;
                    continue;
                }
                Ok(()) = self.proxies.changed() => {
                    state = self.refresh(GATEWAY_LABEL, state).await;
                    continue;
                }
                Ok(()) = self.other_nodes.addresses.changed() => {
                    state = self.refresh(GATEWAY_LABEL, state).await;
                    continue;
                }
                first = events.recv() => {
                    let Some(first) = first else { break };
                    tokio::time::sleep(COALESCE).await;
                    std::iter::once(first).chain(events.take()).collect()
                }
            };
            let changes = self.update(&batch, &mut owners);
            state = match state {
                SyncState::InSync => self.apply(&changes).await,
                SyncState::OutOfSync { retry_at, delay } if retry_at <= Instant::now() => self.rebuild(delay * 2).await,
                out_of_sync => out_of_sync,
            };
        }
        self.dataplane
    }

    /// Recomputes and applies the Services with this value in [`node_addresses::INDEX`].
    async fn refresh(&mut self, value: &str, state: SyncState) -> SyncState {
        let services = self.services.by_index(node_addresses::INDEX, value);
        let changes = self.recompute(services.iter().map(|service| key_of(&**service)).collect());
        if matches!(state, SyncState::InSync) { self.apply(&changes).await } else { state }
    }

    fn current_zone(&self) -> String {
        let node = self.reflector.cache::<Node>().get("", &self.node_name);
        node.and_then(|node| node.meta().labels.get(label::ZONE).cloned()).unwrap_or_default()
    }

    fn load(&mut self, owners: &mut HashMap<(String, String), ServiceKey>) {
        self.zone = self.current_zone();
        for slice in self.slices.list() {
            owners.extend(owner(&slice).map(|owner| (name_of(&*slice), owner)));
        }
        self.recompute_all();
    }

    fn recompute_all(&mut self) -> Changes {
        let (own, is_ipvs) = (control_plane::own_addresses(), self.dataplane.name() == "ipvs");
        self.reserved = Reserved::new(&self.control_plane.borrow_and_update(), &own, is_ipvs);
        let mut services: BTreeSet<ServiceKey> =
            self.services.list().iter().map(|service| key_of(&**service)).collect();
        services.extend(self.dns_server.map(|_| dns::DnsServer::service()));
        self.recompute(services)
    }

    /// Recomputes the Services that the events affect.
    fn update(&mut self, batch: &[Change], owners: &mut HashMap<(String, String), ServiceKey>) -> Changes {
        let mut affected = BTreeSet::new();
        let zone = self.current_zone();
        if zone != self.zone {
            self.zone = zone;
            affected.extend(owners.values().cloned());
        }
        for change in batch {
            if change.is::<Service>() {
                affected.insert(ServiceKey { namespace: change.namespace.clone(), name: change.name.clone() });
            } else if change.is::<EndpointSlice>() {
                let name = (change.namespace.clone(), change.name.clone());
                let slice = self.slices.get(&change.namespace, &change.name);
                let now = slice.as_deref().and_then(owner);
                let before = match now.clone() {
                    Some(owner) => owners.insert(name, owner),
                    None => owners.remove(&name),
                };
                affected.extend(now.into_iter().chain(before));
            }
        }
        self.recompute(affected)
    }

    fn entries(&self, key: &ServiceKey, service: &Service) -> usize {
        let slices = || self.slices.by_index(BY_SERVICE, &key.to_string());
        rules::multiplied_entries(service, || slices().iter().map(|slice| slice.endpoints.len()).sum())
    }

    /// Charges the `affected` Services to their namespaces, and adds those that this rejects or admits.
    fn charge(&mut self, affected: &mut BTreeSet<ServiceKey>) {
        for key in &*affected {
            let entries = self.services.get(&key.namespace, &key.name).map_or(0, |service| self.entries(key, &service));
            self.budget.set(&key.namespace, &key.name, [entries, 0]);
        }
        for (namespace, name) in self.budget.settle() {
            if let Some(service) =
                self.services.get(&namespace, &name).filter(|_| self.budget.rejects(&namespace, &name))
            {
                let message = format!(
                    "the Service is not served, because its namespace would exceed the limit of {ENTRIES_MAX} rules (ports x addresses x endpoints): remove ports, external IPs or source ranges"
                );
                warn!(namespace, name, "{message}");
                self.recorder.event(&*service, WARNING, "TooManyRules", message);
            }
            affected.insert(ServiceKey { namespace, name });
        }
    }

    fn recompute(&mut self, mut affected: BTreeSet<ServiceKey>) -> Changes {
        self.charge(&mut affected);
        let mut changes = Changes::default();
        let revision = self.reflector.revision();
        let computed: Vec<_> = affected.into_iter().map(|key| (self.compute(&key), key)).collect();
        let mut rule_state = self.rule_state.write();
        for ((rules, local), key) in computed {
            self.update_health_check(&key, local);
            rule_state.merged.replace(&key, rules, &mut changes);
        }
        rule_state.revision = revision;
        changes
    }

    /// Computes a Service's rules, and its health check port with the number of local endpoints.
    fn compute(&self, key: &ServiceKey) -> (RuleSet, Option<(u16, usize)>) {
        let slices = self.slices.by_index(BY_SERVICE, &key.to_string());
        let slices: Vec<&EndpointSlice> = slices.iter().map(|slice| &**slice).collect();
        let (mut wanted, mut local) = (RuleSet::new(), None);
        // The Service may have grown since it was charged.
        if let Some(service) = self.services.get(&key.namespace, &key.name)
            && !self.budget.rejects(&key.namespace, &key.name)
            && self.entries(key, &service) <= ENTRIES_MAX
        {
            let families: Vec<Family> = self.service_cidr.families().collect();
            let (node, zone) = (self.node_name.as_str(), self.zone.as_str());
            let snapshot = Snapshot { node, zone, families: &families, service: &service, slices: &slices };
            let is_on_nodes = objects::load_balancer::find_condition(&service, ON_NODES).is_some();
            let on_node = self.on_node.borrow().get(key).filter(|_| is_on_nodes).cloned().unwrap_or_default();
            (wanted, local) = (rules_with(&snapshot, &on_node), local_endpoints(&snapshot));
            gateways::redirect(&service, &self.proxies.borrow(), &mut wanted);
            gateways::restrict(&service, &families, || self.other_nodes.ranges(), &mut wanted);
            // A rule that rejects connections would also block a host program that starts listening on the port.
            wanted.retain(|frontend, rule| !on_node.contains(frontend) || !rule.backends.is_empty());
        }
        wanted.retain(|frontend, _| {
            let is_reserved = self.reserved.contains(frontend);
            if is_reserved {
                warn!(service = %key, %frontend, "ignoring a Service address that would capture control plane traffic");
            }
            !is_reserved
        });
        if let Some(dns_server) = &self.dns_server {
            dns_server.add_rules(key, &mut wanted);
        }
        if let Some(address) = self.api_proxy.filter(|_| key.namespace == "default" && key.name == "kubernetes") {
            let is_of_family = |key: &rules::Frontend| key.address.is_some_and(|it| it.is_ipv4() == address.is_ipv4());
            for (_, rule) in wanted.iter_mut().filter(|(key, _)| is_of_family(key)) {
                rule.backends = [rules::Backend { address, is_local: true }].into_iter().collect();
            }
        }
        (wanted, local)
    }

    fn update_health_check(&self, service: &ServiceKey, local: Option<(u16, usize)>) {
        let wanted = local.map(|(port, endpoints)| (port, HealthCheck { service: service.clone(), endpoints }));
        self.checks.send_if_modified(|checks| {
            let current = checks.iter().find(|(_, check)| check.service == *service);
            let current = current.map(|(port, check)| (*port, check.clone()));
            if current == wanted {
                return false;
            }
            if let Some((port, _)) = current {
                checks.remove(&port);
            }
            checks.extend(wanted);
            true
        });
    }

    /// Records that the current revision is applied.
    fn mark_in_sync(&self, count: fn(&mut Counters)) {
        let mut rule_state = self.rule_state.write();
        count(&mut rule_state.counters);
        let revision = rule_state.revision;
        self.sync_status.send_replace(SyncStatus {
            revision,
            at: Some(Timestamp::now()),
            is_in_force: true,
            failing_since: None,
        });
    }

    /// A hollow node has no rules in the kernel; the machine's conntrack entries belong to others.
    fn has_kernel(&self) -> bool {
        self.dataplane.name() != "recording"
    }

    async fn apply(&mut self, changes: &Changes) -> SyncState {
        if changes.is_empty() {
            self.mark_in_sync(|_| ());
            return SyncState::InSync;
        }
        let began = Instant::now();
        match self.dataplane.apply(changes).await {
            Ok(()) => {
                debug!(keys = changes.0.len(), took = ?began.elapsed(), "service rules changed");
                self.mark_in_sync(|counters| counters.changes += 1);
                if self.has_kernel() {
                    for services in self.service_cidr.iter() {
                        let stale = conntrack::stale(changes, services);
                        conntrack::delete_flows(&stale, Family::of_network(services)).await;
                    }
                }
                SyncState::InSync
            }
            Err(error) => {
                self.rule_state.write().counters.failures += 1;
                warn!(error = format!("{error:#}"), "cannot update service rules; rebuilding all rules");
                self.rebuild(RETRY_FIRST).await
            }
        }
    }

    async fn maintain(&mut self) -> SyncState {
        match self.dataplane.maintain().await {
            Ok(Maintenance::Done) => SyncState::InSync,
            Ok(Maintenance::RebuildNeeded(reason)) => {
                info!(reason, "rebuilding all service rules");
                self.rebuild(RETRY_FIRST).await
            }
            Err(error) => {
                warn!(error = format!("{error:#}"), "cannot check service rules; rebuilding all rules");
                self.rebuild(RETRY_FIRST).await
            }
        }
    }

    async fn rebuild(&mut self, delay: Duration) -> SyncState {
        let rules = self.rule_state.read().merged.rules().clone();
        match self.dataplane.rebuild(&rules).await {
            Ok(()) => {
                debug!(keys = rules.len(), "all service rules rebuilt");
                self.mark_in_sync(|counters| counters.rebuilds += 1);
                if self.has_kernel() {
                    for services in self.service_cidr.iter() {
                        let stale = conntrack::stale_flows(&rules, services).await;
                        conntrack::delete_flows(&stale, Family::of_network(services)).await;
                    }
                }
                SyncState::InSync
            }
            Err(error) => {
                let delay = delay.min(RETRY_MAX);
                warn!(error = format!("{error:#}"), retry_in = ?delay, "cannot build service rules");
                self.rule_state.write().counters.failures += 1;
                self.sync_status.send_modify(|sync_status| {
                    sync_status.is_in_force = false;
                    sync_status.failing_since.get_or_insert_with(Instant::now);
                });
                SyncState::OutOfSync { retry_at: Instant::now() + delay, delay }
            }
        }
    }
}

/// The index value of a slice: its Service.
pub fn service_of(slice: &EndpointSlice) -> Vec<String> {
    owner(slice).map(|owner| owner.to_string()).into_iter().collect()
}

fn owner(slice: &EndpointSlice) -> Option<ServiceKey> {
    let name = slice.meta().labels.get(label::SERVICE_NAME)?.clone();
    Some(ServiceKey { namespace: slice.meta().namespace.clone(), name })
}

fn key_of(object: &impl Kind) -> ServiceKey {
    ServiceKey { namespace: object.meta().namespace.clone(), name: object.meta().name.clone() }
}

fn name_of(object: &impl Kind) -> (String, String) {
    (object.meta().namespace.clone(), object.meta().name.clone())
}
