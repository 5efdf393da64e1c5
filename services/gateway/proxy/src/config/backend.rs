//! Backends, and the choice of an endpoint.

use std::{
    collections::HashMap,
    hash::Hasher,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
};

use gateway_table::{self as table, BackendProtocol};

use super::{Invalid, tls::BackendTls};
use crate::{limits::Options, recovery};

/// Cloud metadata services outside the link-local ranges: AWS, Google Cloud, Alibaba Cloud and Azure.
const METADATA: [IpAddr; 4] = [
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),
];

pub struct Backend {
    pub name: Arc<str>,
    pub is_http2: bool,
    pub tls: Option<Arc<BackendTls>>,
    pub endpoints: Vec<Endpoint>,
    next: AtomicUsize,
}

pub struct Endpoint {
    pub address: SocketAddr,
    /// The value of affinity cookies, equal on all nodes.
    pub id: u64,
    /// Shared with the versions of this endpoint in other tables.
    is_failed: Arc<AtomicBool>,
}

impl Backend {
    pub(super) fn new(
        name: &str,
        source: table::Backend,
        old: Option<&Self>,
        options: &Options,
        problems: &mut Vec<String>,
    ) -> Result<Self, Invalid> {
        let is_http2 = BackendProtocol::try_from(source.protocol)? == BackendProtocol::Http2;
        let known = old.iter().flat_map(|old| &old.endpoints);
        let failures: HashMap<_, _> = known.map(|endpoint| (endpoint.address, &endpoint.is_failed)).collect();
        let mut endpoints = Vec::with_capacity(source.endpoints.len());
        for text in &source.endpoints {
            match text.parse::<SocketAddr>() {
                Ok(address) if is_allowed(address.ip()) || options.allows_loopback && address.ip().is_loopback() => {
                    let mut hasher = fnv::FnvHasher::default();
                    hasher.write(text.as_bytes());
                    hasher.write(name.as_bytes());
                    endpoints.push(Endpoint {
                        address,
                        id: hasher.finish(),
                        is_failed: failures.get(&address).copied().cloned().unwrap_or_default(),
                    });
                }
                _ => {
                    problems.push(format!("endpoint {text:?} of backend {name} is ignored: the address is not allowed"))
                }
            }
        }
        let old_tls = old.filter(|old| old.is_http2 == is_http2).and_then(|old| old.tls.as_ref());
        let tls = match (source.tls, old_tls) {
            (Some(tls), Some(old)) if old.source == *tls => Some(old.clone()),
            (Some(tls), _) => Some(Arc::new(BackendTls::new(*tls, is_http2)?)),
            (None, _) => None,
        };
        let next = AtomicUsize::new(old.map_or(0, |old| old.next.load(Relaxed)));
        Ok(Self { name: name.into(), is_http2, tls, endpoints, next })
    }

    pub fn endpoint(&self, id: u64) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.id == id)
    }

    /// The id of the endpoint for `key`, by rendezvous hashing: when an endpoint is added or removed, only its keys move.
    pub fn endpoint_for(&self, key: &[u8]) -> Option<u64> {
        let mut hasher = fnv::FnvHasher::default();
        hasher.write(key);
        // FNV alone leaves the hashes of similar inputs correlated.
        let mix = |value: u64| (value ^ (value >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let rank = |endpoint: &&Endpoint| (!endpoint.is_failed(), mix(mix(mix(hasher.finish()) ^ endpoint.id)));
        self.endpoints.iter().max_by_key(rank).map(|endpoint| endpoint.id)
    }

    /// The preferred endpoint or the next in turn. Avoids those that were `tried` or have failed, if possible.
    pub fn choose(&self, preferred: Option<u64>, tried: &[SocketAddr]) -> Option<&Endpoint> {
        if self.endpoints.len() < 2 {
            return self.endpoints.first();
        }
        let (before, after) = self.endpoints.split_at(self.next.fetch_add(1, Relaxed) % self.endpoints.len());
        let preferred = preferred.and_then(|id| self.endpoint(id));
        let mut untried =
            preferred.into_iter().chain(after).chain(before).filter(|endpoint| !tried.contains(&endpoint.address));
        let healthy = untried.clone().find(|endpoint| !endpoint.is_failed());
        healthy.or_else(|| untried.next()).or(after.first())
    }
}

impl Endpoint {
    pub fn is_failed(&self) -> bool {
        self.is_failed.load(Relaxed)
    }

    pub fn record_failure(&self) {
        if !self.is_failed.swap(true, Relaxed) {
            tokio::spawn(recovery::probe(self.address, Arc::downgrade(&self.is_failed)));
        }
    }
}

/// The proxy runs in the node's network namespace, so routes must not reach what only the node should.
fn is_allowed(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let is_local = match address {
        IpAddr::V4(address) => address.is_link_local() || address.is_broadcast() || address.octets()[0] == 0,
        IpAddr::V6(address) => address.is_unicast_link_local() || address.is_unspecified(),
    };
    !(is_local || address.is_loopback() || address.is_multicast() || METADATA.contains(&address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_local_endpoints_are_ignored() {
        let endpoints = [
            "127.0.0.1:1",
            "[::1]:1",
            "[::ffff:127.0.0.1]:1",
            "0.0.0.0:1",
            "169.254.0.1:1",
            "[fe80::1]:1",
            "192.0.2.1:1",
        ];
        let source = table::Backend { endpoints: endpoints.map(String::from).into(), ..Default::default() };
        let mut problems = Vec::new();
        let backend = Backend::new("web", source, None, &Options::default(), &mut problems).unwrap();
        assert_eq!((backend.endpoints.len(), problems.len()), (1, 6));
        assert_eq!(backend.endpoints[0].address.to_string(), "192.0.2.1:1");
    }
}
