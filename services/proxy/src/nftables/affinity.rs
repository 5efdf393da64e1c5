//! Session affinity: which backend each client keeps, as listed by the kernel. Pure.
//!
//! The kernel creates the entries itself. They are read when a Service with affinity loses an endpoint, because a
//! stale entry would send its client nowhere, and when the table is rebuilt, because the new one has none.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

use anyhow::Context as _;
use serde_json::Value;

use super::{
    client_maps,
    script::{Ranges, TABLE, nft_protocol},
};
use crate::{
    diff::{Change, Changes},
    rules::{Backend, Backends, Frontend, Protocol, Rule, RuleSet},
};

/// The affinity of one client to a backend of one Service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    client: IpAddr,
    /// As the client asked for it. At IPv6, node ports have no address.
    asked: Frontend,
    backend: SocketAddr,
    /// Seconds until it expires.
    expires: u64,
}

/// The affinity entries of all Services.
#[derive(Debug, Default)]
pub struct AffinityEntries(Vec<Entry>);

/// An element of one of the maps that hold an entry.
#[derive(Debug, PartialEq, Eq)]
pub struct MapElement {
    pub map: String,
    pub key: String,
    pub value: String,
}

impl AffinityEntries {
    /// The frontends whose entries a change can make stale, so that they must be read first.
    pub fn needed_for(changes: &Changes) -> impl Iterator<Item = &Frontend> {
        let needed = changes.0.iter().filter(|(_, change)| {
            let mut before = change.before.iter().flat_map(|rule| rule.backends.all_backends());
            before.any(|was| is_lost(change, was.address))
        });
        needed.map(|(key, _)| key)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads the outputs of `nft --json list map`, and of `nft --json list maps`.
    ///
    /// # Errors
    /// Where an output is malformed.
    pub fn parse(listings: &[Vec<u8>]) -> anyhow::Result<Self> {
        let (mut entries, mut ports) = (Vec::new(), BTreeMap::new());
        for json in listings {
            let listing: Value = serde_json::from_slice(json).context("cannot parse nft's session affinity entries")?;
            let objects = listing["nftables"]
                .as_array()
                .context("cannot parse nft's session affinity entries: the `nftables` key is missing")?;
            for map in objects.iter().map(|object| &object["map"]).filter(|map| map["table"] == TABLE) {
                let (name, elements) = (map["name"].as_str().unwrap_or_default(), map["elem"].as_array());
                let of = |prefix| name.strip_prefix(prefix).and_then(client_maps::frontend);
                for element in elements.into_iter().flatten() {
                    let malformed = || format!("cannot parse the session affinity entry {element}");
                    if name == "affinity" {
                        entries.push(entry(element).with_context(malformed)?);
                    } else if let Some(asked) = of(client_maps::ADDRESS_MAP) {
                        entries.push(entry_of(asked, element).with_context(malformed)?);
                    } else if let Some(asked) = of(client_maps::PORT_MAP) {
                        let (client, _) = client_of(element).with_context(malformed)?;
                        ports.insert((asked, client), port_of(&element[1]).with_context(malformed)?);
                    }
                }
            }
        }
        // A client that is only in one of its maps is about to be forgotten.
        entries.retain_mut(|entry| match ports.get(&(entry.asked, entry.client)) {
            Some(port) => {
                entry.backend.set_port(*port);
                true
            }
            None => entry.backend.port() != 0,
        });
        Ok(Self(entries))
    }

    /// Entries whose backend was removed from their Service, as elements of the nft maps.
    pub fn stale(&self, changes: &Changes) -> impl Iterator<Item = MapElement> {
        let is_stale = move |entry: &&Entry| {
            let change = entry.keys().into_iter().find_map(|key| changes.0.get(&key));
            change.is_some_and(|change| is_lost(change, entry.backend))
        };
        self.0.iter().filter(is_stale).flat_map(Entry::elements)
    }

    /// Entries that match these rules, as elements of the nft maps. Keys have the remaining time.
    ///
    /// Clients inside the cluster are pods, and this node with its addresses `own`.
    pub fn kept(&self, ranges: &Ranges, own: &BTreeSet<IpAddr>, rules: &RuleSet) -> Vec<MapElement> {
        let kept = self.0.iter().filter_map(|entry| {
            let rule = entry.keys().into_iter().find_map(|key| rules.get(&key))?;
            let is_inside = own.contains(&entry.client) || ranges.pods.is_some_and(|pods| pods.contains(&entry.client));
            let of = if is_inside { Backends::for_internal_clients } else { Backends::for_external_clients };
            let (timeout, backend) = (rule.affinity_seconds?, entry.backend);
            let expires = entry.expires.min(timeout.into());
            (expires > 0 && keeps(rule, of, backend)).then(|| {
                let time = format!(" timeout {timeout}s expires {expires}s");
                entry.elements().into_iter().map(move |element| MapElement { key: element.key + &time, ..element })
            })
        });
        kept.flatten().collect()
    }
}

impl Entry {
    /// The frontends that the client may have used: an address of no Service is the node's.
    fn keys(&self) -> [Frontend; 2] {
        [self.asked, Frontend { address: None, ..self.asked }]
    }

    /// The entry in the nft maps that hold it: one for IPv4, two for IPv6.
    fn elements(&self) -> Vec<MapElement> {
        let Frontend { address, protocol, port } = self.asked;
        let (client, ip, backend_port) = (self.client.to_string(), self.backend.ip(), self.backend.port().to_string());
        if let Some(IpAddr::V4(address)) = address {
            let key = format!("{client} . {address} . {} . {port}", nft_protocol(protocol));
            return vec![MapElement { map: "affinity".to_owned(), key, value: format!("{ip} . {backend_port}") }];
        }
        let maps = client_maps::maps(&self.asked).into_iter().zip([ip.to_string(), backend_port]);
        maps.map(|(map, value)| MapElement { map, key: client.clone(), value }).collect()
    }
}

/// Whether a change removes this backend for some kind of client. An entry does not tell which kind its client is.
fn is_lost(change: &Change, backend: SocketAddr) -> bool {
    let kinds: [fn(&Backends) -> &[Backend]; 2] = [Backends::for_external_clients, Backends::for_internal_clients];
    kinds.into_iter().any(|of| {
        let keeps = |rule: &Option<Rule>| rule.as_ref().is_some_and(|rule| keeps(rule, of, backend));
        keeps(&change.before) && !keeps(&change.after)
    })
}

/// Whether a rule sends clients of a kind to this backend, with affinity.
fn keeps(rule: &Rule, of: fn(&Backends) -> &[Backend], backend: SocketAddr) -> bool {
    rule.affinity_seconds.is_some() && of(&rule.backends).iter().any(|held| held.address == backend)
}

/// An element of the map with the clients of all frontends.
fn entry(element: &Value) -> Option<Entry> {
    let (client, expires) = client_of(element)?;
    let [_, asked, protocol, port] = key_of(element)["concat"].as_array()?.as_slice() else { return None };
    let [ip, backend_port] = element[1]["concat"].as_array()?.as_slice() else { return None };
    let protocol = Protocol::ALL.into_iter().find(|known| protocol.as_str() == Some(nft_protocol(*known)))?;
    Some(Entry {
        client,
        asked: Frontend { address: Some(asked.as_str()?.parse().ok()?), protocol, port: port_of(port)? },
        backend: SocketAddr::new(ip.as_str()?.parse().ok()?, port_of(backend_port)?),
        expires,
    })
}

/// An element of a map from a frontend's clients to addresses. The port of the backend is in another map.
fn entry_of(asked: Frontend, element: &Value) -> Option<Entry> {
    let (client, expires) = client_of(element)?;
    Some(Entry { client, asked, backend: SocketAddr::new(element[1].as_str()?.parse().ok()?, 0), expires })
}

/// The client of an element, and the seconds until it expires.
fn client_of(element: &Value) -> Option<(IpAddr, u64)> {
    let key = key_of(element);
    let client = key["concat"].get(0).unwrap_or(key);
    // An entry about to expire has no remaining time.
    Some((client.as_str()?.parse().ok()?, element[0]["elem"]["expires"].as_u64().unwrap_or_default()))
}

/// With a timeout the key is nested one level deeper.
fn key_of(element: &Value) -> &Value {
    let key = &element[0];
    if key["elem"].is_object() { &key["elem"]["val"] } else { key }
}

pub fn port_of(value: &Value) -> Option<u16> {
    value.as_u64()?.try_into().ok()
}
