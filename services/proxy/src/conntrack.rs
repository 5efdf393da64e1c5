//! Deletes stale UDP flows from connection tracking (conntrack). A flow keeps its backend for as long as packets
//! arrive, even if the backend is gone.
//!
//! A TCP connection to a missing backend fails by itself, unless the backend's machine is down.

use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, SocketAddr},
    process::Stdio,
    sync::Once,
    time::Duration,
};

use ipnet::IpNet;
use objects::ip_family::Family;
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::Command,
};
use tracing::{debug, warn};

use crate::{
    diff::Changes,
    rules::{Backend, Backends, Frontend, Protocol, Rule, RuleSet},
};

const TIMEOUT: Duration = Duration::from_secs(10);
/// With more flows than this, they are deleted per address instead of per backend.
const PAIRS_MAX: usize = 64;
/// With more addresses than this, they are deleted per port: each deletion runs a command.
const ADDRESSES_MAX: usize = 256;

/// A set of flows to a Service address or node port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flow {
    pub address: Option<IpAddr>,
    pub port: u16,
    pub nat_target: NatTarget,
}

/// The destination of flows after NAT.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NatTarget {
    /// This backend, or the original address if there was no NAT.
    Address(SocketAddr),
    /// Any backend.
    AnyBackend,
    /// Any destination, also without NAT: the flows began when there was no backend.
    Any,
}

/// UDP flows whose backend stopped serving with these changes, of the IP family of the Service range. Pure.
pub fn stale(changes: &Changes, services: IpNet) -> BTreeSet<Flow> {
    let mut flows = BTreeSet::new();
    let changes = changes.of_family(Family::of_network(services));
    for (key, change) in changes.0.iter().filter(|(key, _)| key.protocol == Protocol::Udp) {
        let (before, after) = (change.before.as_ref(), change.after.as_ref());
        let had = before.into_iter().flat_map(|rule| rule.backends.serving());
        let keeps =
            |was: &Backend| after.is_some_and(|rule| rule.backends.serving().any(|is| is.address == was.address));
        let flow = |nat_target| Flow { address: key.address, port: key.port, nat_target };
        flows.extend(had.filter(|was| !keeps(was)).map(|was| flow(NatTarget::Address(was.address))));
        // Without a backend, packets to a node port reached the node itself, and those to an external address were
        // routed on. Such flows are tracked too. Those to the Service range were rejected before, and dropped packets leave no flow.
        let begins_to_serve = |clients: fn(&Backends) -> &[Backend]| {
            let serves = |rule: Option<&Rule>| rule.is_some_and(|rule| !clients(&rule.backends).is_empty());
            !serves(before) && serves(after)
        };
        let is_new = begins_to_serve(Backends::for_external_clients) || begins_to_serve(Backends::for_internal_clients);
        let is_guarded = key.address.is_some_and(|address| services.contains(&address));
        let was_dropping = before.is_some_and(|rule| rule.backends.drops());
        if !is_guarded && !was_dropping && is_new {
            flows.insert(flow(NatTarget::Any));
        }
    }
    bounded(flows)
}

/// Lists UDP flows of the IP family of the Service range that do not match these rules. Needed after a restart or a failure, when the changes are unknown.
/// Empty without the `conntrack` command.
pub async fn stale_flows(rules: &RuleSet, services: IpNet) -> BTreeSet<Flow> {
    bounded(run_tool(list_flows(rules, services)).await.unwrap_or_default())
}

/// Reads all flows of this machine, possibly very many, and keeps only stale ones.
async fn list_flows(rules: &RuleSet, services: IpNet) -> io::Result<BTreeSet<Flow>> {
    let mut child = conntrack(Family::of_network(services), "udp", "--dump").stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(child.stdout.take().expect("its output is piped")).lines();
    let mut flows = BTreeSet::new();
    while let Some(line) = lines.next_line().await? {
        flows.extend(stale_flow(&line, rules, services));
    }
    child.wait().await?;
    Ok(flows)
}

/// The flow in a line of `conntrack --dump`, if it is one of ours and does not match these rules. Pure.
///
/// A line has the client's addresses and ports first, then those of the reply.
fn stale_flow(line: &str, rules: &RuleSet, services: IpNet) -> Option<Flow> {
    let value = |name: &str, at| line.split(' ').filter_map(|word| word.strip_prefix(name)).nth(at);
    let asked = SocketAddr::new(value("dst=", 0)?.parse().ok()?, value("dport=", 0)?.parse().ok()?);
    let answering = SocketAddr::new(value("src=", 1)?.parse().ok()?, value("sport=", 1)?.parse().ok()?);
    let rule = |address| rules.get(&Frontend { address, protocol: Protocol::Udp, port: asked.port() });
    let is_current = |rule: &Rule| rule.backends.serving().any(|backend| backend.address == answering);
    let is_stale = match (rule(Some(asked.ip())), rule(None)) {
        (Some(rule), _) => !is_current(rule),
        // The Service was deleted.
        (None, _) if services.contains(&asked.ip()) => true,
        // Without NAT, a flow may go to the same port of another machine, which has replied then.
        (None, Some(rule)) => !is_current(rule) && (answering != asked || line.contains("[UNREPLIED]")),
        (None, None) => false,
    };
    is_stale.then(|| Flow { address: Some(asked.ip()), port: asked.port(), nat_target: NatTarget::Address(answering) })
}

/// Merges the flows into fewer, wider sets if there are many.
fn bounded(flows: BTreeSet<Flow>) -> BTreeSet<Flow> {
    if flows.len() <= PAIRS_MAX {
        return flows;
    }
    let wider = |flow: Flow| match flow.nat_target {
        NatTarget::Address(place) if flow.address == Some(place.ip()) => Flow { nat_target: NatTarget::Any, ..flow },
        NatTarget::Address(_) => Flow { nat_target: NatTarget::AnyBackend, ..flow },
        NatTarget::AnyBackend | NatTarget::Any => flow,
    };
    let flows: BTreeSet<Flow> = flows.into_iter().map(wider).collect();
    if flows.len() <= ADDRESSES_MAX {
        return flows;
    }
    flows.into_iter().map(|flow| Flow { address: None, port: flow.port, nat_target: NatTarget::Any }).collect()
}

/// Deletes flows of an IP family with the `conntrack` command. Without it they expire when no packets arrive.
pub async fn delete_flows(flows: &BTreeSet<Flow>, family: Family) {
    for flow in flows {
        let mut command = conntrack(family, "udp", "--delete");
        command.args(["--orig-port-dst", &flow.port.to_string()]);
        if let Some(address) = flow.address {
            command.args(["--orig-dst", &address.to_string()]);
        }
        match flow.nat_target {
            NatTarget::Address(place) => {
                command.args(["--reply-src", &place.ip().to_string(), "--reply-port-src", &place.port().to_string()]);
            }
            NatTarget::AnyBackend => _ = command.arg("--dst-nat"),
            NatTarget::Any => {}
        }
        // The command also fails if no flow matches.
        let Some(status) = run_tool(command.status()).await else { return };
        debug!(?flow, %status, "conntrack entries deleted");
    }
}

/// Deletes the TCP flows from a Service address to a pod. The next packet of each reaches another backend, which resets it.
pub(crate) async fn delete_connections(service: IpAddr, pod: IpAddr) {
    let mut command = conntrack(Family::of(service), "tcp", "--delete");
    command.args(["--orig-dst", &service.to_string(), "--reply-src", &pod.to_string()]);
    let status = run_tool(command.status()).await;
    debug!(%service, %pod, ?status, "conntrack entries deleted");
}

fn conntrack(family: Family, protocol: &str, verb: &str) -> Command {
    let mut command = Command::new("conntrack");
    command.args([verb, "--family", &family.name().to_lowercase(), "--proto", protocol]);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
    command
}

/// The output of the `conntrack` command; `None` if it is missing or hangs. Warns once if it is missing.
async fn run_tool<T>(run: impl Future<Output = io::Result<T>>) -> Option<T> {
    static WARNED: Once = Once::new();
    match tokio::time::timeout(TIMEOUT, run).await {
        Ok(Ok(outcome)) => Some(outcome),
        Ok(Err(error)) => {
            WARNED.call_once(
                || warn!(%error, "cannot run conntrack: UDP clients may keep sending traffic to removed backends"),
            );
            None
        }
        Err(_) => {
            warn!("conntrack timed out after {TIMEOUT:?}");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::{
        diff::diff,
        testing::{backend, key, rule},
    };

    #[test]
    fn flows_are_stale_when_their_backend_goes_or_where_there_was_none_before() {
        let port = Frontend { address: None, protocol: Protocol::Udp, port: 30053 };
        let address = Frontend { address: Some([10, 96, 0, 10].into()), port: 53, ..port };
        let external = Frontend { address: Some([192, 0, 2, 7].into()), ..address };
        let tcp = Frontend { protocol: Protocol::Tcp, ..port };
        let stale = |before: &RuleSet, after: &RuleSet| stale(&diff(before, after), "10.96.0.0/16".parse().unwrap());
        let rules = |backends: &[(&str, u16)]| -> RuleSet {
            [port, address, external, tcp].into_iter().map(|key| (key, rule("dns", backends))).collect()
        };
        let one = rules(&[("10.244.0.1", 53)]);
        let flow = |key: Frontend, nat_target| Flow { address: key.address, port: key.port, nat_target };
        let unserved = BTreeSet::from([port, external].map(|key| flow(key, NatTarget::Any)));
        assert_eq!(stale(&rules(&[]), &one), unserved);
        assert_eq!(stale(&RuleSet::new(), &one), unserved);
        let gone = NatTarget::Address(SocketAddr::from(([10, 244, 0, 1], 53)));
        let all = BTreeSet::from([port, address, external].map(|key| flow(key, gone)));
        assert_eq!(stale(&one, &rules(&[("10.244.0.2", 53)])), all);
        assert_eq!(stale(&one, &rules(&[("10.244.0.1", 5353)])), all);
    }

    #[test]
    fn flows_from_outside_are_stale_when_the_first_local_backend_comes() {
        let port = Frontend { address: None, protocol: Protocol::Udp, port: 30053 };
        let rules = |local: &[(&str, u16)]| {
            let mut rule = rule("dns", local);
            rule.backends.internal = Some(vec![backend("10.244.1.1", 53)]);
            RuleSet::from([(port, rule)])
        };
        let changes = diff(&rules(&[]), &rules(&[("10.244.0.1", 53)]));
        let all = Flow { address: None, port: 30053, nat_target: NatTarget::Any };
        assert_eq!(stale(&changes, "10.96.0.0/16".parse().unwrap()), BTreeSet::from([all]));
    }

    #[test]
    fn flows_that_match_no_rule_are_stale() {
        let at = |address: &str, port| {
            (Frontend { protocol: Protocol::Udp, ..key(address, port) }, rule("dns", &[("10.244.0.7", 53)]))
        };
        let rules = RuleSet::from([at("10.96.0.10", 53), at("", 30053)]);
        let lines = [
            // To the current pod, and to a former one.
            "udp      17 118 src=10.244.0.5 dst=10.96.0.10 sport=41234 dport=53 \
             src=10.244.0.7 dst=10.244.0.5 sport=53 dport=41234 [ASSURED] mark=0 use=1",
            "udp      17 29 src=10.244.0.5 dst=10.96.0.10 sport=41235 dport=53 packets=9 bytes=540 \
             [UNREPLIED] src=10.244.0.6 dst=10.244.0.5 sport=53 dport=41235 packets=0 bytes=0 mark=0 use=1",
            // To a deleted Service.
            "udp      17 29 src=10.244.0.5 dst=10.96.0.99 sport=41234 dport=8125 \
             src=10.244.0.6 dst=10.244.0.5 sport=8125 dport=41234 mark=0 use=1",
            // To this node's port, from before it had a backend; to the same port of another node, which replies.
            "udp      17 29 src=192.168.78.2 dst=192.168.77.1 sport=41234 dport=30053 \
             [UNREPLIED] src=192.168.77.1 dst=192.168.78.2 sport=30053 dport=41234 mark=0 use=1",
            "udp      17 29 src=10.244.0.5 dst=192.168.77.2 sport=41234 dport=30053 \
             src=192.168.77.2 dst=192.168.77.1 sport=30053 dport=41234 mark=0 use=1",
            // To no Service.
            "udp      17 29 src=10.244.0.5 dst=192.0.2.53 sport=41234 dport=53 \
             [UNREPLIED] src=192.0.2.53 dst=192.168.77.1 sport=53 dport=41234 mark=0 use=1",
            "udp      17 29 src=fd00::5 dst=fd00::10 sport=41234 dport=53 \
             [UNREPLIED] src=fd00::7 dst=fd00::5 sport=53 dport=41234 mark=0 use=1",
        ];
        let services = "10.96.0.0/16".parse().unwrap();
        let stale_flows: Vec<Flow> = lines.iter().filter_map(|line| stale_flow(line, &rules, services)).collect();
        let flow = |address: [u8; 4], port: u16, place: [u8; 4]| Flow {
            address: Some(address.into()),
            port,
            nat_target: NatTarget::Address(SocketAddr::from((place, port))),
        };
        let expected = [
            flow([10, 96, 0, 10], 53, [10, 244, 0, 6]),
            flow([10, 96, 0, 99], 8125, [10, 244, 0, 6]),
            flow([192, 168, 77, 1], 30053, [192, 168, 77, 1]),
        ];
        assert_eq!(stale_flows, expected);
    }

    #[test]
    fn many_flows_are_deleted_per_address() {
        let address = IpAddr::from([10, 96, 0, 10]);
        let flow = |nat_target| Flow { address: Some(address), port: 53, nat_target };
        let backends = (0..=PAIRS_MAX)
            .map(|host| NatTarget::Address(SocketAddr::new(Ipv4Addr::from_bits(host as u32).into(), 53)));
        let flows = backends.chain([NatTarget::Address(SocketAddr::new(address, 53))]).map(flow).collect();
        assert_eq!(bounded(flows), BTreeSet::from([NatTarget::AnyBackend, NatTarget::Any].map(flow)));
    }

    #[test]
    fn flows_to_very_many_addresses_are_deleted_per_port() {
        // A pod that sends to the port number of a node port at many external addresses.
        let world = (0..100_000).map(|bits| IpAddr::from(Ipv4Addr::from_bits(bits)));
        let flows = world.map(|address| Flow {
            address: Some(address),
            port: 30053,
            nat_target: NatTarget::Address(SocketAddr::new(address, 30053)),
        });
        let all = Flow { address: None, port: 30053, nat_target: NatTarget::Any };
        assert_eq!(bounded(flows.collect()), BTreeSet::from([all]));
    }
}
