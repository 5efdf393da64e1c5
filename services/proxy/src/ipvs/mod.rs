//! IPVS dataplane: virtual services in the kernel's own load balancer, and a small nftables table for what IPVS
//! lacks.
//!
//! A change costs a few netlink messages, however many Services there are. Removed backends keep their connections
//! until those end (connection draining). The proxy needs all of IPVS for itself: this mode fails if another program
//! has virtual services. With both IP families there is one dataplane for each, which leaves alone those of the other.

mod nft_table;
mod timeouts;
mod virtual_services;

use std::{
    collections::BTreeSet,
    fs,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    time::Instant,
};

use anyhow::{Context as _, bail};
use async_trait::async_trait;
use futures::{FutureExt, StreamExt, TryStreamExt};
use ipvs_rs::{Change as Step, Error, Ipvs as Kernel, Target, Timeouts};
use netfilter::nft;
use objects::ip_family::Family;
use process_runtime::tick;
use tracing::{debug, warn};

use self::virtual_services::VirtualServices;
use crate::{
    dataplane::{CHECK_INTERVAL, ConnectionCounts, Dataplane, Maintenance},
    diff::{Changes, diff},
    nftables::{self, AffinityEntries, ClientScope, Ranges, TableState},
    route::{AddressChanges, Routes},
    rules::RuleSet,
    sysctl,
};

pub struct Ipvs {
    kernel: Kernel,
    routes: Routes,
    ranges: Ranges,
    virtual_services: VirtualServices,
    nft_table: TableState,
    /// Addresses of this node, where node ports are served.
    node_addresses: BTreeSet<IpAddr>,
    /// External addresses with a local route of ours.
    routed: BTreeSet<IpAddr>,
    address_changes: AddressChanges,
    /// The kernel's timeouts before this proxy changed them.
    timeouts: Timeouts,
    /// When to check that the nftables table still exists.
    next_check: Instant,
    check: netfilter::RulesetCheck,
}

impl Ipvs {
    /// Opens the kernel's IPVS.
    ///
    /// # Errors
    /// Where the kernel has no IPVS, another program uses it, or nftables does not accept the table.
    pub async fn open(ranges: Ranges, state_dir: &Path) -> anyhow::Result<Self> {
        let mut kernel = Kernel::connect().await?;
        let marker = marker(state_dir);
        if !marker.exists() {
            let first = kernel.services().next().await.transpose()?;
            if let Some(service) = first {
                bail!(
                    "another program is using IPVS on this machine ({}): remove its services with `ipvsadm --clear`, \
                     or use --proxy-mode nftables",
                    service.object.target
                );
            }
        }
        nft(&["--check", "--file", "-"], &nft_table::base(&ranges))
            .await
            .context("cannot use nftables, which IPVS mode also requires (Debian: apt-get install nftables)")?;
        fs::create_dir_all(state_dir).with_context(|| format!("cannot create {}", state_dir.display()))?;
        let timeouts = timeouts::raise(&mut kernel, &marker).await?;
        sysctl::set(state_dir, &sysctl::ipvs(&sysctl::release()))?;
        Ok(Self {
            kernel,
            routes: Routes::open()?,
            ranges,
            virtual_services: VirtualServices::default(),
            nft_table: nft_table::table_state(ranges.family()),
            node_addresses: BTreeSet::new(),
            routed: BTreeSet::new(),
            address_changes: AddressChanges::open()?,
            timeouts,
            check: Default::default(),
            next_check: tick::deadline(CHECK_INTERVAL).into_std(),
        })
    }

    /// Applies planned steps to the kernel. An address gets its route after its service.
    async fn apply_steps(&mut self, script: &str, steps: &[Step]) -> anyhow::Result<()> {
        let touched: BTreeSet<IpAddr> = steps.iter().filter_map(served_address).collect();
        let is_outside = |ip: &IpAddr| !self.ranges.services.contains(ip) && !self.node_addresses.contains(ip);
        let (come, gone): (Vec<_>, Vec<_>) = touched
            .into_iter()
            .filter(is_outside)
            .filter(|ip| self.virtual_services.serves(*ip) != self.routed.contains(ip))
            .partition(|ip| self.virtual_services.serves(*ip));
        let family = self.ranges.family();
        let (added, deleted) = (nft_table::routed(family, "add", &come), nft_table::routed(family, "delete", &gone));
        let script = [script, &added, &deleted].concat();
        if !script.is_empty() {
            nft(&["--file", "-"], &script).await.context("cannot update the nftables table for IPVS mode")?;
        }
        if let Some((_, refusal)) = self.kernel.change_all(steps).await?.into_iter().next() {
            return Err(refusal.into());
        }
        for ip in come {
            self.routes.install_address(ip).await?;
            self.routed.insert(ip);
        }
        for ip in gone {
            self.routes.remove_address(ip).await?;
            self.routed.remove(&ip);
        }
        Ok(())
    }

    /// The kernel's virtual services, from an earlier proxy or from before a failure.
    async fn load_from_kernel(&mut self) -> anyhow::Result<VirtualServices> {
        let services: Vec<_> = self.kernel.services().map_ok(|service| service.object).try_collect().await?;
        let mut listed = Vec::new();
        let is_of_family = |service: &ipvs_rs::Service| {
            virtual_services::address(&service.target)
                .is_some_and(|address| Family::of(address) == self.ranges.family())
        };
        for service in services.into_iter().filter(is_of_family) {
            let destinations = self.kernel.destinations(service.target).map_ok(|destination| destination.object);
            let destinations = destinations.try_collect().await?;
            listed.push((service, destinations));
        }
        Ok(VirtualServices::from_kernel(listed, Instant::now()))
    }

    /// Removes drained backends: those that were removed and have no connections left.
    async fn remove_drained(&mut self) -> anyhow::Result<()> {
        let mut steps = Vec::new();
        for target in self.virtual_services.drain_checks_due(Instant::now()) {
            let busy = busy_backends(&mut self.kernel, target).await?;
            steps.extend(self.virtual_services.remove_drained(target, &busy, Instant::now()));
        }
        debug!(steps = steps.len(), "drained backends removed");
        self.apply_steps("", &steps).await
    }
}

#[async_trait]
impl Dataplane for Ipvs {
    fn name(&self) -> &'static str {
        "ipvs"
    }

    /// Existing connections survive: only differences are changed.
    async fn rebuild(&mut self, rules: &RuleSet) -> anyhow::Result<()> {
        self.node_addresses = self.routes.own_addresses(self.ranges.services).await?;
        self.routed = self.routes.single_addresses(self.ranges.family()).await?;
        self.virtual_services = self.load_from_kernel().await?;
        self.nft_table = nft_table::table_state(self.ranges.family());
        let (all, now) = (diff(&RuleSet::new(), rules), Instant::now());
        let mut steps = self.virtual_services.change(&all, &self.node_addresses, now);
        let kept = rules.keys().flat_map(|key| virtual_services::targets(key, &self.node_addresses)).collect();
        steps.extend(self.virtual_services.retain_only(&kept, now));

        let served = self.virtual_services.addresses();
        let is_unused = |ip: &IpAddr| !served.contains(ip) || self.node_addresses.contains(ip);
        let unused: Vec<IpAddr> = self.routed.iter().copied().filter(is_unused).collect();
        for ip in unused {
            self.routes.remove_address(ip).await?;
            self.routed.remove(&ip);
        }
        let routed: Vec<IpAddr> = self.routed.iter().copied().collect();
        let elements = self.nft_table.change(&self.ranges, &all, &AffinityEntries::default())
            + &nft_table::routed(self.ranges.family(), "add", &routed);
        nftables::build_table(&(nft_table::base(&self.ranges) + &elements), &self.ranges, rules).await?;
        self.apply_steps("", &steps).await
    }

    async fn apply(&mut self, changes: &Changes) -> anyhow::Result<()> {
        let family = self.ranges.family();
        let affinity = self.nft_table.affinity(family, changes).await?;
        let script = self.nft_table.change(&self.ranges, changes, &affinity);
        let steps = self.virtual_services.change(changes, &self.node_addresses, Instant::now());
        self.apply_steps(&script, &steps).await?;
        nftables::delete_late_affinity(&self.nft_table, family, changes).await
    }

    async fn maintenance_due(&mut self) {
        let drain_check = self.virtual_services.next_drain_check();
        tokio::select! {
            () = tokio::time::sleep_until(drain_check.unwrap_or_else(Instant::now).into()), if drain_check.is_some() => {}
            () = self.address_changes.changed() => {}
            () = tokio::time::sleep_until(self.next_check.into()) => {}
        }
    }

    async fn maintain(&mut self) -> anyhow::Result<Maintenance> {
        while self.address_changes.changed().now_or_never().is_some() {}
        if self.routes.own_addresses(self.ranges.services).await? != self.node_addresses {
            return Ok(Maintenance::RebuildNeeded("the node's addresses changed"));
        }
        if self.next_check <= Instant::now() {
            self.next_check = tick::deadline(CHECK_INTERVAL).into_std();
            if self.nft_table.has_many_unused_chains() {
                return Ok(Maintenance::RebuildNeeded("the nftables table for IPVS mode has many unused chains"));
            }
            if !self.check.passes(nftables::table_exists(self.ranges.family())).await {
                return Ok(Maintenance::RebuildNeeded("the nftables table for IPVS mode was deleted"));
            }
            let present = self.routes.single_addresses(self.ranges.family()).await?;
            for ip in &self.routed - &present {
                self.routes.install_address(ip).await?;
            }
        }
        self.remove_drained().await?;
        Ok(Maintenance::Done)
    }

    async fn remove(&mut self) -> anyhow::Result<()> {
        self.kernel.change(Step::Flush).await?;
        self.kernel.change(Step::SetTimeouts(self.timeouts)).await?;
        self.virtual_services = VirtualServices::default();
        self.nft_table = nft_table::table_state(self.ranges.family());
        nftables::remove().await
    }
}

/// Connection counts of the kernel for these IP families, up to two seconds old.
///
/// # Errors
/// Where the kernel has no IPVS, or the nftables table does not exist.
pub async fn connections(families: &[Family]) -> anyhow::Result<ConnectionCounts> {
    let mut counted = nftables::connections_of(ClientScope::Internal, families).await?;
    let services: Vec<_> = Kernel::connect().await?.services().try_collect().await?;
    for listed in services {
        if let Some(key) = virtual_services::key(&listed.object.target) {
            *counted.entry(key).or_default() += listed.counters.connections;
        }
    }
    Ok(counted)
}

/// Removes the virtual services of a proxy in this mode, if there was one.
pub async fn remove(state_dir: &Path) -> anyhow::Result<()> {
    let marker = marker(state_dir);
    if !marker.exists() {
        return Ok(());
    }
    match Kernel::connect().await {
        Ok(mut kernel) => {
            kernel.change(Step::Flush).await?;
            timeouts::restore(&mut kernel, &marker).await?;
        }
        Err(Error::Missing) => warn!("this kernel no longer supports IPVS; nothing to remove"),
        Err(error) => return Err(error).context("cannot remove the virtual services from IPVS"),
    }
    fs::remove_file(&marker).with_context(|| format!("cannot remove {}", marker.display()))
}

/// Whether the last proxy was in this mode.
pub fn is_in_use(state_dir: &Path) -> bool {
    marker(state_dir).exists()
}

/// This file marks the virtual services as ours, and holds the original timeouts.
fn marker(state_dir: &Path) -> PathBuf {
    state_dir.join("ipvs-is-ours")
}

async fn busy_backends(kernel: &mut Kernel, target: Target) -> anyhow::Result<BTreeSet<SocketAddr>> {
    let mut busy = BTreeSet::new();
    let mut destinations = kernel.destinations(target);
    while let Some(destination) = destinations.try_next().await? {
        if destination.counters.active + destination.counters.inactive > 0 {
            busy.insert(destination.object.address);
        }
    }
    Ok(busy)
}

/// The address that a step starts or stops serving.
fn served_address(step: &Step) -> Option<IpAddr> {
    match step {
        Step::AddService(service) => virtual_services::address(&service.target),
        Step::DeleteService(target) => virtual_services::address(target),
        _ => None,
    }
}
