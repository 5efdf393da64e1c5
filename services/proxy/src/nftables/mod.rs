//! nftables dataplane: one table, changed in one `nft -f -` transaction at a time.

mod affinity;
mod balancer;
mod client_maps;
mod connections;
mod gateway_ports;
mod script;
mod set_elements;
mod source_ranges;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use async_trait::async_trait;
use netfilter::{header, nft};
use objects::ip_family::Family;
use process_runtime::tick;
use tokio::time::Instant;
use tracing::debug;

pub(crate) use affinity::{AffinityEntries, MapElement};
pub(crate) use balancer::ClientScope;
pub(crate) use script::{MASQUERADE_MARK, TableState, command, guard, hook, nft_protocol, removal, target};
pub use script::{Ranges, TABLE};
pub(crate) use set_elements::{Element, elements, sets};

use crate::{
    dataplane::{CHECK_INTERVAL, ConnectionCounts, Dataplane, Maintenance},
    diff::Changes,
    route::Routes,
    rules::{Frontend, RuleSet},
};

pub struct Nftables {
    ranges: Ranges,
    table_state: TableState,
    next_check: Instant,
    check: netfilter::RulesetCheck,
}

impl Nftables {
    /// Checks that the kernel and nft accept the table, without changing anything.
    ///
    /// # Errors
    /// Where nftables is missing or too old.
    pub async fn probe(ranges: Ranges) -> anyhow::Result<Self> {
        let (script, _) = script::rebuild(&ranges, &RuleSet::new());
        nft(&["--check", "--file", "-"], &script)
            .await
            .context("cannot use nftables (Debian: apt-get install nftables; requires root or CAP_NET_ADMIN)")?;
        let table_state = TableState::for_all(ranges.family());
        Ok(Self { ranges, table_state, check: Default::default(), next_check: tick::deadline(CHECK_INTERVAL) })
    }
}

#[async_trait]
impl Dataplane for Nftables {
    fn name(&self) -> &'static str {
        "nftables"
    }

    async fn rebuild(&mut self, rules: &RuleSet) -> anyhow::Result<()> {
        let (script, table_state) = script::rebuild(&self.ranges, rules);
        build_table(&script, &self.ranges, rules).await?;
        self.table_state = table_state;
        Ok(())
    }

    async fn apply(&mut self, changes: &Changes) -> anyhow::Result<()> {
        let family = self.ranges.family();
        let affinity = self.table_state.affinity(family, changes).await?;
        let script = self.table_state.change(&self.ranges, changes, &affinity);
        if !script.is_empty() {
            nft(&["--file", "-"], &script).await.context("cannot update the service table")?;
        }
        delete_late_affinity(&self.table_state, family, changes).await
    }

    async fn maintenance_due(&mut self) {
        tokio::time::sleep_until(self.next_check).await;
    }

    async fn maintain(&mut self) -> anyhow::Result<Maintenance> {
        self.next_check = tick::deadline(CHECK_INTERVAL);
        if self.table_state.has_many_unused_chains() {
            return Ok(Maintenance::RebuildNeeded("the service table has many unused chains"));
        }
        Ok(if self.check.passes(table_exists(self.ranges.family())).await {
            Maintenance::Done
        } else {
            Maintenance::RebuildNeeded("the service table was deleted")
        })
    }

    async fn remove(&mut self) -> anyhow::Result<()> {
        remove().await?;
        self.table_state = TableState::for_all(self.ranges.family());
        Ok(())
    }
}

/// Whether the service table of an IP family exists. This chain is in it with every dataplane.
pub(crate) async fn table_exists(family: Family) -> bool {
    nft(&["list", "chain", header(family), TABLE, "refuse"], "").await.is_ok()
}

/// Replaces the table with the one of this script. Session affinity is kept where the rules still allow it.
pub(crate) async fn build_table(script: &str, ranges: &Ranges, rules: &RuleSet) -> anyhow::Result<()> {
    // Without a table there are no entries.
    let affinity = list_all_affinity(ranges.family()).await.unwrap_or_default();
    if !affinity.is_empty() {
        let own = Routes::open()?.own_addresses(ranges.services).await?;
        let (mut clients, mut elements) = (String::new(), BTreeMap::<_, Vec<_>>::new());
        for MapElement { map, key, value } in affinity.kept(ranges, &own, rules) {
            elements.entry(map).or_default().push(format!("{key} : {value}"));
        }
        elements.iter().for_each(|(map, elements)| command(&mut clients, ranges.family(), "add", map, elements));
        match nft(&["--file", "-"], &[script, &clients].concat()).await {
            Ok(_) => return Ok(()),
            Err(error) => {
                debug!(error = format!("{error:#}"), "cannot restore session affinity; building the table without it")
            }
        }
    }
    nft(&["--file", "-"], script).await.context("cannot build the service table")?;
    Ok(())
}

/// The affinity entries of these frontends; for IPv4 of all, if there are any.
async fn list_affinity(family: Family, frontends: impl Iterator<Item = &Frontend>) -> anyhow::Result<AffinityEntries> {
    let maps: BTreeSet<String> = match family {
        Family::IPv4 => frontends.map(|_| "affinity".to_owned()).collect(),
        Family::IPv6 => frontends.flat_map(client_maps::maps).collect(),
    };
    let mut listings = Vec::new();
    for map in maps {
        let listing = nft(&["--json", "list", "map", header(family), TABLE, &map], "").await;
        listings.push(listing.context("cannot list session affinity entries")?);
    }
    AffinityEntries::parse(&listings)
}

/// The affinity entries of all frontends. There may be none that this process knows: another one has made the table.
async fn list_all_affinity(family: Family) -> anyhow::Result<AffinityEntries> {
    let listing = match family {
        Family::IPv4 => nft(&["--json", "list", "map", header(family), TABLE, "affinity"], "").await?,
        Family::IPv6 => {
            let names = nft(&["--json", "--terse", "list", "maps", header(family)], "").await?;
            // With their elements the maps of a large cluster take seconds.
            if !String::from_utf8_lossy(&names).contains(client_maps::ADDRESS_MAP) {
                return Ok(AffinityEntries::default());
            }
            nft(&["--json", "list", "maps", header(family)], "").await?
        }
    };
    AffinityEntries::parse(&[listing])
}

/// Deletes stale affinity entries again, after the changes are applied.
///
/// A client that connected between the listing and the change may have got a removed backend, and each retry would
/// extend its entry. From now on no client gets that backend.
pub(crate) async fn delete_late_affinity(
    table_state: &TableState,
    family: Family,
    changes: &Changes,
) -> anyhow::Result<()> {
    let affinity = table_state.affinity(family, changes).await?;
    let script = balancer::delete_stale_affinity(family, changes, &affinity);
    if !script.is_empty() {
        nft(&["--file", "-"], &script).await.context("cannot delete session affinity entries for removed backends")?;
    }
    Ok(())
}

/// Connection counts of the kernel, for these IP families.
///
/// # Errors
/// Where a service table does not exist.
pub async fn connections(families: &[Family]) -> anyhow::Result<ConnectionCounts> {
    connections_of(ClientScope::All, families).await
}

pub(crate) async fn connections_of(clients: ClientScope, families: &[Family]) -> anyhow::Result<ConnectionCounts> {
    let mut counted = ConnectionCounts::new();
    for family in families {
        for dispatch_map in clients.dispatch_maps() {
            let listing = nft(&["--json", "list", "map", header(*family), TABLE, dispatch_map.name()], "").await?;
            for (key, connections) in connections::parse(&listing)? {
                *counted.entry(key).or_default() += connections;
            }
        }
    }
    Ok(counted)
}

/// Deletes the table if it exists.
pub async fn remove() -> anyhow::Result<()> {
    netfilter::remove_table(TABLE).await
}
