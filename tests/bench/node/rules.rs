//! Time to write the rules of many services into the kernel, as a starting node does, and to change one. No API server.

use std::{
    net::{Ipv4Addr, SocketAddr},
    time::Instant,
};

use proxy::{
    dataplane::Dataplane,
    diff::diff,
    iptables::Iptables,
    ipvs::Ipvs,
    nftables::{Nftables, Ranges},
    rules::{Backend, Frontend, Protocol, Rule, RuleSet, ServiceKey},
};

use crate::{ProxyMode, Scale, percentile_ms, testbed::in_namespace};

/// Number of changes for the median.
const CHANGES: u32 = 9;

fn ranges() -> Ranges {
    Ranges { services: "10.96.0.0/14".parse().unwrap(), pods: Some("10.128.0.0/9".parse().unwrap()) }
}

pub fn has_ipvs() -> bool {
    let (sender, receiver) = std::sync::mpsc::channel();
    in_namespace(async move |_| {
        let state = tempfile::tempdir().unwrap();
        sender.send(Ipvs::open(ranges(), state.path()).await.is_ok()).unwrap();
    });
    receiver.recv().unwrap_or(false)
}

pub fn run(mode: ProxyMode, scale: Scale) {
    for (services, endpoints) in [(10_000, 3), (1_000, 100)] {
        // A new namespace: for two minutes after many backends were removed, IPVS adds new ones slowly.
        in_namespace(async move |_| {
            let services = u32::try_from(scale.count(services)).unwrap();
            let mut now: RuleSet = (0..services).map(|nth| rule(nth, endpoints)).collect();
            let state = tempfile::tempdir().unwrap();
            let mut kernel: Box<dyn Dataplane> = match mode {
                ProxyMode::Nftables => Box::new(Nftables::probe(ranges()).await.unwrap()),
                ProxyMode::Ipvs => Box::new(Ipvs::open(ranges(), state.path()).await.unwrap()),
                ProxyMode::Iptables => Box::new(Iptables::probe(ranges()).await.unwrap()),
            };
            let began = Instant::now();
            kernel.rebuild(&now).await.unwrap();
            let all = began.elapsed();

            let mut times = Vec::new();
            for nth in 0..CHANGES {
                let mut next = now.clone();
                next.extend([rule(nth, endpoints + 1)]);
                let changes = diff(&now, &next);
                let began = Instant::now();
                kernel.apply(&changes).await.unwrap();
                times.push(began.elapsed());
                now = next;
            }
            println!(
                "{}, {services} services of {endpoints} endpoints: {:.0} ms for all, {:.1} ms for one endpoint more",
                kernel.name(),
                all.as_secs_f64() * 1e3,
                percentile_ms(&mut times, 500)
            );
            kernel.remove().await.unwrap();
        });
    }
}

fn rule(nth: u32, endpoints: u32) -> (Frontend, Rule) {
    let key = Frontend {
        address: Some(Ipv4Addr::from_bits(0x0a60_0000 + nth + 1).into()),
        protocol: Protocol::Tcp,
        port: 80,
    };
    let endpoint = |of: u32| SocketAddr::from((Ipv4Addr::from_bits(0x0a80_0000 + nth * 128 + of + 1), 8080));
    let rule = Rule {
        service: ServiceKey { namespace: "default".to_owned(), name: format!("service-{nth}") },
        origin: proxy::rules::Origin::Allocated,
        port_name: String::new(),
        backends: (0..endpoints).map(|of| Backend { address: endpoint(of), is_local: false }).collect(),
        affinity_seconds: None,
        masquerade: false,
    };
    (key, rule)
}
