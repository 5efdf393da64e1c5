//! Builders for tests.

use std::net::{IpAddr, SocketAddr};

use proptest::prelude::*;

use crate::rules::{Backend, Frontend, Origin, Protocol, Rule, RuleSet, ServiceKey};

pub fn service(name: &str) -> ServiceKey {
    ServiceKey { namespace: "default".to_owned(), name: name.to_owned() }
}

pub fn key(address: &str, port: u16) -> Frontend {
    Frontend { address: address.parse().ok(), protocol: Protocol::Tcp, port }
}

pub fn backend(address: &str, port: u16) -> Backend {
    let address = SocketAddr::new(address.parse().unwrap(), port);
    let is_local = match address.ip() {
        IpAddr::V4(ip) => ip.octets()[2] == 0,
        IpAddr::V6(ip) => ip.segments()[2] == 0,
    };
    Backend { address, is_local }
}

/// Backends of 10.244.0.0/24 and fd00:244:0::/48 are local.
pub fn rule(service_name: &str, backends: &[(&str, u16)]) -> Rule {
    Rule {
        service: service(service_name),
        origin: Origin::Allocated,
        port_name: String::new(),
        backends: backends.iter().map(|(address, port)| backend(address, *port)).collect(),
        affinity_seconds: None,
        masquerade: false,
    }
}

fn any_key() -> impl Strategy<Value = Frontend> {
    let addresses: [Option<IpAddr>; 4] =
        [Some([10, 96, 0, 1].into()), Some([10, 96, 0, 2].into()), Some([192, 0, 2, 1].into()), None];
    (prop::sample::select(addresses.to_vec()), prop::sample::select(vec![Protocol::Tcp, Protocol::Udp]), 80..82u16)
        .prop_map(|(address, protocol, port)| Frontend { address, protocol, port })
}

fn any_backends() -> impl Strategy<Value = Vec<Backend>> {
    let places = prop::collection::btree_set((0..2u8, 1..6u8), 0..5);
    places.prop_map(|places| places.iter().map(|(net, host)| backend(&format!("10.244.{net}.{host}"), 8080)).collect())
}

fn any_rule() -> impl Strategy<Value = Rule> {
    let affinity = prop::option::weighted(0.4, prop::sample::select(vec![60u32, 10800]));
    let sources = ["", "10.0.0.0/8", "10.0.0.0/8 192.168.0.0/16"];
    let sources = prop::option::weighted(0.4, prop::sample::select(sources.to_vec()));
    (any_backends(), prop::option::of(any_backends()), sources, affinity, any::<bool>()).prop_map(
        |(backends, inside, sources, affinity_seconds, masquerade)| {
            let mut rule = Rule { affinity_seconds, masquerade, ..rule("web", &[]) };
            rule.backends = backends.into_iter().collect();
            rule.backends.internal = inside;
            let range = |range: &str| range.parse().unwrap();
            rule.backends.source_ranges = sources.map(|sources| sources.split_whitespace().map(range).collect());
            rule
        },
    )
}

pub fn any_rules() -> impl Strategy<Value = RuleSet> {
    prop::collection::btree_map(any_key(), any_rule(), 0..10).prop_map(|mut rules| {
        for (_, rule) in rules.iter_mut().filter(|(key, _)| key.address != Some([192, 0, 2, 1].into())) {
            // As for real Services: only external addresses have source ranges.
            rule.backends.source_ranges = None;
        }
        rules
    })
}
