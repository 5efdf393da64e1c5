//! Keeps the kernel's table in line with the API for as long as there are NetworkPolicies. Without any there is no table,
//! and pods are not watched.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context as _;
use api_client::{
    Cache, Change as CacheChange, Changes, Client, Reflector, Selection,
    events::{Recorder, WARNING},
};
use objects::load_balancer::GATEWAY_LABEL;
use process_runtime::{
    shutdown::{Shutdown, Tasks},
    tick,
};
use proto::{
    Kind,
    k8s::{
        core::v1::{Namespace, Node, Pod, Service},
        networking::v1::NetworkPolicy,
    },
};
use tokio::{sync::watch, time::Instant};
use tracing::{debug, info, warn};

use super::{
    gateway::Gateway,
    index::{Change, Index},
    objects::{PodSummary, Policy, object_key},
    script::{Hook, TABLE},
    table::Table,
};
use crate::{budget::Budget, gateways::Proxies, nodes::NodeSummary};

/// Changes within this time are applied together.
const COALESCE: Duration = Duration::from_millis(5);
/// How often to check that the table still exists. Until then, a firewall that flushes it opens all pods.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(30);
/// The limit for the product of [`Policy::cost`] in a namespace.
const ENTRIES_MAX: usize = 500_000;

/// Enforces NetworkPolicies for the pods of one node.
pub struct Enforcer {
    pub client: Client,
    pub node_name: String,
    pub hook: Hook,
    pub state_dir: PathBuf,
    pub proxies: watch::Receiver<Proxies>,
}

impl Enforcer {
    /// Runs until `shutdown`. The table stays: pods remain protected while the proxy restarts.
    pub async fn run(self, tasks: Tasks, shutdown: Shutdown) {
        self.close_after_reboot().await;
        let reflector = Reflector::builder(self.client.clone())
            .watch::<NetworkPolicy>(Selection::default())
            .start(&tasks, shutdown.clone());
        let (policies, mut events) = (reflector.cache::<NetworkPolicy>(), reflector.changes());
        tokio::select! {
            () = shutdown.triggered() => return,
            () = reflector.synced() => {}
        }
        loop {
            if policies.is_empty() {
                // A table that is left behind drops the packets of every new pod.
                let is_removed = self.remove_table().await;
                tokio::select! {
                    () = tokio::time::sleep(CHECK_INTERVAL), if !is_removed => {}
                    () = shutdown.triggered() => return,
                    changes = events.recv_all() => if changes.is_empty() { return },
                }
                continue;
            }
            let table = tokio::select! {
                () = shutdown.triggered() => return,
                table = self.usable_table(&tasks, &shutdown) => table,
            };
            let revision = self.enforce(table, &tasks, &shutdown).await;
            if shutdown.is_triggered() {
                return;
            }
            // This cache may still have the last policy, or already a new one.
            tokio::select! {
                () = shutdown.triggered() => return,
                () = reflector.reached(revision) => {}
                _ = events.recv_all() => {}
            }
        }
    }

    /// Closes all pods if the machine has started anew: policies were in force, and are not known yet.
    async fn close_after_reboot(&self) {
        if !marker(&self.state_dir).exists() || Table::exists().await {
            return;
        }
        if let Err(error) = async { Table::probe(self.hook).await?.block_all().await }.await {
            warn!(error = format!("{error:#}"), "pod traffic is unrestricted until network policies are loaded");
        }
    }

    async fn remove_table(&self) -> bool {
        let removed = remove(&self.state_dir).await;
        removed
            .inspect_err(|error| {
                warn!(error = format!("{error:#}"), "cannot remove the network policy table; retrying")
            })
            .is_ok()
    }

    /// The table, as soon as nftables works on this machine. Reports it if it does not.
    async fn usable_table(&self, tasks: &Tasks, shutdown: &Shutdown) -> Table {
        let mut is_reported = false;
        loop {
            match Table::probe(self.hook).await {
                Ok(table) => return table,
                Err(error) if !is_reported => {
                    self.report_unsupported(&error, tasks, shutdown).await;
                    is_reported = true;
                }
                Err(_) => {}
            }
            tokio::time::sleep(RETRY_MAX).await;
        }
    }

    /// Enforces policies until there are none. Returns the revision at which that was so.
    async fn enforce(&self, table: Table, tasks: &Tasks, shutdown: &Shutdown) -> u64 {
        let watches = shutdown.child();
        let reflector = Reflector::builder(self.client.clone())
            .watch::<NetworkPolicy>(Selection::default())
            .watch::<Namespace>(Selection::default())
            .watch_entries::<PodSummary>("", "pods", Selection::default())
            .watch_entries::<NodeSummary>("", "nodes", Selection::default())
            .watch::<Service>(Selection { labels: GATEWAY_LABEL.to_owned(), ..Selection::default() })
            .isolate_failures()
            .start(tasks, watches.clone());
        let recorder = Recorder::start(self.client.clone(), "kube-proxy", &self.node_name, tasks, watches.clone());
        let events = reflector.changes();
        tokio::select! {
            () = shutdown.triggered() => {}
            () = reflector.synced() => {
                info!("enforcing network policies");
                Enforcement::new(self, table, &reflector, recorder).run(events, shutdown).await;
            }
        }
        let revision = reflector.read_lock().revision();
        watches.trigger();
        revision
    }

    async fn report_unsupported(&self, error: &anyhow::Error, tasks: &Tasks, shutdown: &Shutdown) {
        let reason = format!("{error:#}");
        warn!(reason, "network policies are not enforced on this node: all pod traffic is allowed");
        let recorder = Recorder::start(self.client.clone(), "kube-proxy", &self.node_name, tasks, shutdown.clone());
        match self.client.get::<Node>("", &self.node_name).await {
            Ok(node) => recorder.event(
                &node,
                WARNING,
                "NetworkPoliciesNotEnforced",
                format!(
                    "All pod traffic on this node is allowed: network policies require nftables (Debian: apt-get install nftables): {reason}"
                ),
            ),
            Err(error) => debug!(%error, "cannot get the Node object to record an event"),
        }
    }
}

/// Removes the table.
///
/// # Errors
/// Where it exists and cannot be removed.
pub async fn remove(state_dir: &Path) -> anyhow::Result<()> {
    netfilter::remove_table(TABLE).await?;
    match fs::remove_file(marker(state_dir)) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).context("cannot remove the network policy marker file")
        }
        _ => Ok(()),
    }
}

/// This file exists while policies are in force. After a reboot it is all that is left of them.
fn marker(state_dir: &Path) -> PathBuf {
    state_dir.join("network-policies-in-force")
}

/// The table and what it is made of.
struct Enforcement {
    table: Table,
    index: Index,
    marker: PathBuf,
    policies: Cache<NetworkPolicy>,
    namespaces: Cache<Namespace>,
    pods: Cache<PodSummary>,
    nodes: Cache<NodeSummary>,
    /// Those of Gateways.
    services: Cache<Service>,
    proxies: watch::Receiver<Proxies>,
    budget: Budget,
    recorder: Recorder,
}

impl Enforcement {
    fn new(enforcer: &Enforcer, table: Table, reflector: &Reflector, recorder: Recorder) -> Self {
        Self {
            table,
            index: Index::new(&enforcer.node_name),
            marker: marker(&enforcer.state_dir),
            policies: reflector.cache(),
            namespaces: reflector.cache(),
            pods: reflector.entries("", "pods").expect("pods are watched as summaries"),
            nodes: NodeSummary::cache(reflector),
            services: reflector.cache(),
            proxies: enforcer.proxies.clone(),
            budget: Budget::new(|[ranges, entries]| ranges.saturating_mul(entries) <= ENTRIES_MAX),
            recorder,
        }
    }

    async fn run(mut self, mut events: Changes, shutdown: &Shutdown) {
        self.load();
        // Whether the kernel has the table, and when to build it, or to check that it still exists.
        let (mut is_in_force, mut due, mut delay) = (false, Instant::now(), RETRY_FIRST);
        let mut check = netfilter::RulesetCheck::default();
        while !self.policies.is_empty() {
            let batch = tokio::select! {
                () = shutdown.triggered() => return,
                () = tokio::time::sleep_until(due) => Vec::new(),
                Ok(()) = self.proxies.changed() => Vec::new(),
                first = events.recv() => {
                    let Some(first) = first else { return };
                    tokio::time::sleep(COALESCE).await;
                    std::iter::once(first).chain(events.take()).collect()
                }
            };
            let changes = self.read(&batch);
            self.index.update(changes);
            let concerns_gateway = batch.is_empty() || batch.iter().any(|it| it.is::<Node>() || it.is::<Service>());
            if concerns_gateway && self.update_gateway() {
                (is_in_force, due) = (false, Instant::now());
            }
            let is_due = due <= Instant::now();
            let began = Instant::now();
            let applied = match (is_in_force, is_due) {
                (true, false) => self.table.apply(&mut self.index).await,
                (false, false) => continue,
                (true, true) if check.passes(Table::exists()).await => self.table.apply(&mut self.index).await,
                (_, true) => self.rebuild().await,
            };
            match applied {
                Ok(()) => {
                    debug!(objects = batch.len(), took = ?began.elapsed(), "network policies applied");
                    (is_in_force, delay) = (true, RETRY_FIRST);
                    if is_due {
                        due = tick::deadline(CHECK_INTERVAL);
                    }
                }
                // A change that fails is followed by a rebuild at once.
                Err(error) if is_in_force => {
                    warn!(error = format!("{error:#}"), "cannot update network policies; rebuilding the table");
                    (is_in_force, due) = (false, Instant::now());
                }
                Err(error) => {
                    warn!(error = format!("{error:#}"), retry_in = ?delay, "cannot enforce network policies");
                    due = Instant::now() + delay;
                    delay = (delay * 2).min(RETRY_MAX);
                }
            }
        }
    }

    fn load(&mut self) {
        let policies = self.read_policies(self.policies.names());
        let namespaces = self.namespaces.list().into_iter();
        let namespaces = namespaces
            .map(|namespace| Change::Namespace(namespace.meta().name.clone(), Some(namespace.meta().labels.clone())));
        let pods = self.pods.list().into_iter().map(|pod| Change::Pod(pod.key(), Some(pod)));
        self.index.update(policies.into_iter().chain(namespaces).chain(pods));
        self.update_gateway();
    }

    /// Returns whether the gateway has changed.
    fn update_gateway(&mut self) -> bool {
        let nodes = if self.services.is_empty() { Vec::new() } else { self.nodes.list() };
        let gateway = Gateway::of(&nodes, &self.services.list(), &self.proxies.borrow());
        let is_changed = gateway != *self.index.gateway();
        if is_changed {
            self.index.update([Change::Gateway(gateway)]);
        }
        is_changed
    }

    /// The present state of these policies, and of those that the budget rejects or admits as a result.
    fn read_policies(&mut self, mut names: Vec<(String, String)>) -> Vec<Change> {
        let mut read = BTreeMap::new();
        while !names.is_empty() {
            for (namespace, name) in names {
                let found = self.policies.get(&namespace, &name).map(|object| (Policy::of(&object), object));
                self.budget.set(&namespace, &name, found.as_ref().map_or([0, 0], |(policy, _)| policy.cost()));
                read.insert(object_key(&namespace, &name), found);
            }
            names = self.budget.settle();
            names.retain(|(namespace, name)| !read.contains_key(&object_key(namespace, name)));
        }
        for (key, found) in &mut read {
            if let Some((policy, object)) = found
                && self.budget.rejects(&key.0, &key.1)
            {
                policy.clear_rules();
                let message = format!(
                    "the NetworkPolicy allows no traffic, because its namespace would exceed the limit of {ENTRIES_MAX} for CIDRs x (ports + rules with CIDRs): merge rules, CIDRs or ports"
                );
                warn!(namespace = key.0, name = key.1, "{message}");
                self.recorder.event(&**object, WARNING, "TooManyRules", message);
            }
        }
        read.into_iter().map(|(key, found)| Change::Policy(key, found.map(|(policy, _)| policy))).collect()
    }

    /// The present state of changed pods, policies and namespaces.
    fn read(&mut self, batch: &[CacheChange]) -> Vec<Change> {
        let (mut changes, mut policies) = (Vec::new(), Vec::new());
        for change in batch {
            let (namespace, name) = (&change.namespace, &change.name);
            if change.is::<Pod>() {
                changes.push(Change::Pod(object_key(namespace, name), self.pods.get(namespace, name)));
            } else if change.is::<NetworkPolicy>() {
                policies.push((namespace.clone(), name.clone()));
            } else if change.is::<Namespace>() {
                let labels = self.namespaces.get("", name).map(|namespace| namespace.meta().labels.clone());
                changes.push(Change::Namespace(name.clone(), labels));
            }
        }
        changes.extend(self.read_policies(policies));
        changes
    }

    async fn rebuild(&mut self) -> anyhow::Result<()> {
        self.table.rebuild(&mut self.index).await?;
        if !self.marker.exists() {
            let created = self.marker.parent().map_or(Ok(()), fs::create_dir_all);
            created
                .and_then(|()| fs::write(&self.marker, ""))
                .context("cannot write the network policy marker file")?;
        }
        Ok(())
    }
}
