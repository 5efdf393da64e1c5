//! End-to-end tests with a real kernel: the proxy in a network namespace of its own, pods in others.
//!
//! The namespaces belong to threads and have no names, so nothing remains however a test ends. The tests run on
//! nftables and iptables in this kernel, and on IPVS in that of a virtual machine, where `the_same_holds_...` runs
//! this program.
#![allow(clippy::unwrap_used)]

mod announcing;
mod gateways;
mod host;
mod ipv6;
mod policies;
mod policy_recipes;
mod proxy_modes;
mod segment;
mod services;
#[path = "../testbed/mod.rs"]
mod testbed;
mod udp;

use std::collections::BTreeMap;

use proto::k8s::core::v1::{ClientIpConfig, ServiceSpec, SessionAffinityConfig};
use testbed::ask;

const VIP: &str = "10.96.0.10";

/// The number of answers per pod.
fn answers(times: usize, address: &str) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for _ in 0..times {
        *counts.entry(ask(address).unwrap().pod).or_default() += 1;
    }
    counts
}

fn sticky(spec: &mut ServiceSpec) {
    spec.session_affinity = "ClientIP".to_owned();
    let client_ip = Some(ClientIpConfig { timeout_seconds: Some(300) });
    spec.session_affinity_config = Some(SessionAffinityConfig { client_ip });
}
