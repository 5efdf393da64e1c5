//! Decides which namespace may use each host name on the shared Gateway.
//!
//! Owners are recorded in ConfigMaps. The age of routes is not enough, because a host can be added to an old route.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use objects::gateway::{HOSTS_ANNOTATION, SHARED_NAMESPACE};

use crate::{
    desired::{Desired, Problem},
    entry::{Content, OWNERS_PREFIX},
    hostname::{is_top_level, scope, scopes},
    key::{Key, Kind},
    snapshot::Snapshot,
};

/// The number of ConfigMaps, which bounds the size of each write.
const SHARDS: u8 = 16;
/// Keeps one namespace from filling a ConfigMap, which would stop new owners from being recorded.
pub const RECORD_BYTES_MAX: usize = 384 << 10;

/// The use of a host name by a route or Ingress.
pub struct Claim<'a> {
    pub route: &'a Key,
    pub host: &'a str,
    pub namespace: &'a str,
    pub created: i64,
    pub secret: Option<&'a Key>,
}

/// The keys are the [`scope`]s of host names.
pub struct Owners<'a> {
    reserved: HashMap<&'a str, Vec<&'a str>>,
    claimed: HashMap<&'a str, &'a str>,
    /// Why a free host name was not granted, by namespace and host.
    refused: HashMap<&'a str, HashMap<&'a str, &'static str>>,
}

impl<'a> Owners<'a> {
    /// Decides `claims`, which are sorted by age, and adds the changes of the record to `desired`.
    /// With `hosts`, only their records are considered.
    pub fn decide(
        snapshot: &'a Snapshot,
        claims: &[Claim<'a>],
        hosts: Option<&BTreeSet<String>>,
        desired: &mut BTreeMap<Key, Desired>,
    ) -> Self {
        let mut owners =
            Self { reserved: HashMap::new(), refused: HashMap::new(), claimed: HashMap::with_capacity(claims.len()) };
        for (key, entry) in snapshot.reserving_namespaces() {
            let Content::Namespace { hosts, .. } = &entry.content else { continue };
            for host in hosts {
                owners.reserved.entry(scope(host)).or_default().push(&key.name);
            }
        }
        let mut holdings = Holdings::new(claims);
        let mut changes: BTreeMap<Key, BTreeMap<String, Option<String>>> = BTreeMap::new();
        let in_use: HashSet<(&str, &str)> = claims.iter().map(|claim| (claim.host, claim.namespace)).collect();
        for (key, host, namespace) in records(snapshot, hosts) {
            if in_use.contains(&(host.as_str(), namespace.as_str())) && owners.allows(host, namespace, false) {
                holdings.add(host, namespace);
                owners.claimed.insert(scope(host), namespace);
            } else {
                changes.entry(key).or_default().insert(host.clone(), None);
            }
        }
        for &Claim { host, namespace, .. } in claims {
            if !owners.claimed.contains_key(scope(host)) && owners.allows(host, namespace, true) {
                let is_reserved = scopes(host).any(|scope| owners.reserved.contains_key(scope));
                if let Some(reason) = holdings.objection(host, namespace).filter(|_| !is_reserved) {
                    owners.refused.entry(namespace).or_default().insert(host, reason);
                    continue;
                }
                holdings.add(host, namespace);
                owners.claimed.insert(scope(host), namespace);
                changes.entry(shard(host)).or_default().insert(host.to_owned(), Some(namespace.to_owned()));
            }
        }
        desired.extend(changes.into_iter().map(|(key, changes)| (key, Desired::Owners(changes))));
        owners
    }

    /// The most specific reservation decides, and otherwise the most specific claim.
    fn allows(&self, host: &str, namespace: &str, respects_claims: bool) -> bool {
        if !self.reserved.is_empty()
            && let Some(namespaces) = scopes(host).find_map(|scope| self.reserved.get(scope))
        {
            return namespaces.contains(&namespace);
        }
        // A claim on `*.com` does not block the names below it.
        let mut binding = scopes(host).filter(|wider| *wider == scope(host) || !is_top_level(wider));
        !respects_claims || binding.find_map(|scope| self.claimed.get(scope)).is_none_or(|owner| *owner == namespace)
    }

    pub fn is_reserved(&self, host: &str) -> bool {
        scopes(host).any(|scope| self.reserved.contains_key(scope))
    }

    /// Checks that `namespace` may use `host`. Rules without a host belong to nobody.
    pub fn check(&self, host: &str, namespace: &str) -> Result<(), Problem> {
        if let Some(reason) = self.refused.get(namespace).and_then(|hosts| hosts.get(host)) {
            let message = format!(
                "host {host} {reason}; an administrator can reserve the host with the Namespace annotation {HOSTS_ANNOTATION}"
            );
            return Err(Problem::new("HostnameConflict", message));
        }
        if host.is_empty() || self.allows(host, namespace, true) {
            return Ok(());
        }
        let reserved = scopes(host).find_map(|scope| self.reserved.get(scope)?.first());
        let owner =
            reserved.or_else(|| scopes(host).find_map(|scope| self.claimed.get(scope))).copied().unwrap_or_default();
        let message = format!(
            "host {host} belongs to namespace {owner}; an administrator can reassign or share it with the Namespace \
             annotation {HOSTS_ANNOTATION}"
        );
        Err(Problem::new("HostnameConflict", message))
    }
}

/// What namespaces already own, as far as it restricts new claims.
struct Holdings<'a> {
    record_bytes: HashMap<&'a str, usize>,
    /// The owners of names below each requested wildcard, except those like `*.com`.
    below: HashMap<&'a str, HashSet<&'a str>>,
}

impl<'a> Holdings<'a> {
    fn new(claims: &[Claim<'a>]) -> Self {
        let wildcards = claims.iter().filter_map(|claim| claim.host.strip_prefix('*'));
        let below = wildcards.filter(|suffix| !is_top_level(suffix)).map(|suffix| (suffix, HashSet::new()));
        Self { record_bytes: HashMap::new(), below: below.collect() }
    }

    fn add(&mut self, host: &str, namespace: &'a str) {
        *self.record_bytes.entry(namespace).or_default() += host.len() + namespace.len();
        for scope in scopes(host) {
            if let Some(owners) = self.below.get_mut(scope) {
                owners.insert(namespace);
            }
        }
    }

    fn objection(&self, host: &str, namespace: &str) -> Option<&'static str> {
        if self.below.get(scope(host)).is_some_and(|owners| owners.iter().any(|owner| *owner != namespace)) {
            return Some("covers a host that belongs to another namespace");
        }
        let is_full = self.record_bytes.get(namespace).is_some_and(|bytes| *bytes >= RECORD_BYTES_MAX);
        is_full.then_some("would exceed the limit on hosts that a namespace can claim")
    }
}

/// The ConfigMap, host name and namespace of the records for `hosts`, or of all records.
pub fn records<'a>(snapshot: &'a Snapshot, hosts: Option<&BTreeSet<String>>) -> Vec<(Key, &'a String, &'a String)> {
    let mut records = Vec::new();
    let Some(hosts) = hosts else {
        for (key, entry) in snapshot.in_namespace(Kind::ConfigMap, SHARED_NAMESPACE) {
            let Content::Owners(owners) = &entry.content else { continue };
            records.extend(owners.iter().map(|(host, namespace)| (key.clone(), host, namespace)));
        }
        return records;
    };
    for host in hosts {
        let key = shard(host);
        let Some(Content::Owners(owners)) = snapshot.content(&key) else { continue };
        records.extend(owners.get_key_value(host).map(|(host, namespace)| (key, host, namespace)));
    }
    records
}

/// The ConfigMap in which the controller records the owner of `host`.
pub fn shard(host: &str) -> Key {
    let number = host.bytes().fold(0, u8::wrapping_add) % SHARDS;
    Key::new(Kind::ConfigMap, SHARED_NAMESPACE, &format!("{OWNERS_PREFIX}{number:x}"))
}
