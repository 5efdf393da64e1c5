//! Applies the NAT rules for pods, and lets pod traffic pass the host's firewall.
//!
//! Docker sets the policy of the FORWARD chain to DROP, and `ufw enable` that of INPUT. An accept in a table of our own
//! cannot override that. Accept rules are therefore added to INPUT and to `DOCKER-USER`, or to FORWARD if that chain
//! does not exist. All other rules are in our own table or chains.

use std::{
    io,
    net::{IpAddr, SocketAddr},
};

use ipnet::IpNet;
use netfilter::{Iptables, MASQUERADE_MARK, header, nft, run};
use objects::ip_family::Family;
use process_runtime::ports_and_paths;
use tracing::{debug, info};

use super::{
    Error, firewalld,
    host_ports::{HostPort, HostPorts},
    nat_rules::{CHAIN_PREFIXES, NatRules, TABLE},
};

const COMMENT: &str = "forestay pods";
/// The proxy's iptables rule that rejects traffic to Services without endpoints. Our accept rules must come after it.
const PROXY_GUARD_RULE: &str = "-A INPUT -j FORESTAY-GUARD";

/// The packet filter in use.
#[derive(Clone, Copy, Debug)]
pub enum PacketFilter {
    Nftables,
    /// Fallback for kernels without nftables.
    Iptables(Iptables),
}

/// The NAT rules for this node's pods in one IP family, and the packet filter that applies them.
#[derive(Debug)]
pub struct Firewall {
    pub filter: PacketFilter,
    pub rules: NatRules,
}

impl PacketFilter {
    /// Selects nftables, or else iptables. Changes nothing.
    ///
    /// # Errors
    /// Neither works on this machine.
    pub async fn find(family: Family) -> Result<Self, Error> {
        let nftables = match Self::nftables(family).await {
            Ok(filter) => return Ok(filter),
            Err(error) => format!("{error:#}"),
        };
        info!(reason = nftables, "nftables is not usable, trying iptables");
        Self::iptables(family).await.map_err(|error| {
            Error::Refused(format!(
                "neither nftables nor iptables is usable (on Debian, run `apt install nftables`): {nftables}; {error:#}"
            ))
        })
    }

    /// # Errors
    /// The program `nft` or the kernel's support is missing.
    pub async fn nftables(family: Family) -> anyhow::Result<Self> {
        nft(&["--check", "--file", "-"], &sample_rules(family).nftables()).await?;
        Ok(Self::Nftables)
    }

    /// # Errors
    /// The program `iptables` or the kernel's support is missing.
    pub async fn iptables(family: Family) -> anyhow::Result<Self> {
        let sample = sample_rules(family);
        Ok(Self::Iptables(Iptables::probe(family, |has_sctp| sample.iptables(has_sctp)).await?))
    }
}

impl Firewall {
    /// Replaces the installed rules by these.
    ///
    /// # Errors
    /// The packet filter rejects them; nothing has changed then.
    pub async fn apply(&self) -> Result<(), Error> {
        let applied = match self.filter {
            PacketFilter::Nftables => nft(&["--file", "-"], &self.rules.nftables()).await.map(drop),
            PacketFilter::Iptables(iptables) => match iptables.current(CHAIN_PREFIXES).await {
                Ok(present) => iptables.replace(&present, &self.rules.iptables(iptables.has_sctp)).await,
                Err(error) => Err(error),
            },
        };
        applied.map_err(refused)
    }

    /// Removes the rules left in the other packet filter from the time when it was in use. They lead to old pods.
    ///
    /// # Errors
    /// The rules exist and cannot be removed.
    pub async fn remove_unused_backend(&self) -> Result<(), Error> {
        match self.filter {
            PacketFilter::Nftables => netfilter::iptables::remove(CHAIN_PREFIXES).await,
            PacketFilter::Iptables(_) => netfilter::remove_table(TABLE).await,
        }
        .map_err(refused)
    }

    /// Restores missing rules, such as after another program flushed the firewall. Returns whether all are in place.
    ///
    /// # Errors
    /// See [`Firewall::apply`].
    pub async fn restore(&self) -> Result<bool, Error> {
        // Programs that rewrite the filter table remove only the accept rules, and leave the NAT rules.
        let accepted = add_accept_rules(&self.rules).await;
        let is_present = match self.filter {
            PacketFilter::Nftables => {
                nft(&["list", "chain", header(self.rules.family()), TABLE, "open"], "").await.is_ok()
            }
            PacketFilter::Iptables(iptables) => {
                let required = self.rules.iptables(iptables.has_sctp);
                iptables.current(CHAIN_PREFIXES).await.is_ok_and(|present| present.has_same_chains_as(&required))
            }
        };
        if is_present {
            return accepted;
        }
        info!("NAT rules for pods are missing, restoring them");
        self.apply().await.and(accepted)
    }
}

fn refused(error: anyhow::Error) -> Error {
    Error::Refused(format!("the packet filter rejected the NAT rules for pods: {error:#}"))
}

/// Sample rules that use every packet filter feature that real ones may need.
fn sample_rules(family: Family) -> NatRules {
    let (pods, services): (IpAddr, IpAddr) = match family {
        Family::IPv4 => ([10, 244, 0, 0].into(), [10, 96, 0, 0].into()),
        Family::IPv6 => ([0xfd00, 0x244, 0, 0, 0, 0, 0, 0].into(), [0xfd00, 0x96, 0, 0, 0, 0, 0, 0].into()),
    };
    let mut ports = HostPorts::default();
    let of_pod = ["tcp", "udp", "sctp"].into_iter().flat_map(|protocol| {
        let port = |address| HostPort { protocol, port: 80, address };
        [port(None), port(Some(services))]
    });
    let to = SocketAddr::new(pods, 80);
    // Cannot conflict: these are the only host ports.
    let _ = ports.open("", of_pod.map(|port| (port, to)).collect());
    let net = |address| IpNet::new_assert(address, family.prefix_max() / 2);
    NatRules { pod_cidr: net(pods), service_cidr: Some(net(services)), ports, is_encrypted: false }
}

/// Removes the accept rules for these pods, and all NAT rules.
///
/// # Errors
/// Rules exist and cannot be removed.
pub async fn remove(pods: IpNet) -> Result<(), Error> {
    let family = Family::of_network(pods);
    let removed = firewalld::remove(pods).await;
    removed.map_err(|error| Error::Refused(format!("cannot remove the pod policies from firewalld: {error}")))?;
    for (chain, addresses) in present(&list_rules(family).await.unwrap_or_default(), pods) {
        iptables(family, &["-D", chain], addresses).await;
    }
    netfilter::iptables::remove(CHAIN_PREFIXES).await.map_err(refused)?;
    netfilter::remove_table(TABLE).await.map_err(refused)
}

/// Deletes the conntrack entries of these UDP ports, so that existing flows use the new rules. Without the program
/// `conntrack` a flow keeps its old destination until it is idle.
pub async fn delete_udp_conntrack(family: Family, ports: &[u16]) {
    let family = family.name().to_lowercase();
    for port in ports {
        // Fails if there are no entries.
        let port = port.to_string();
        let words = ["--delete", "--family", &family, "--proto", "udp", "--orig-port-dst", &port];
        let _ = run("conntrack", &words, "").await;
    }
}

/// A rule that accepts packets, and its position in the chain.
#[derive(Debug, PartialEq, Eq)]
struct AcceptRule {
    chain: &'static str,
    position: usize,
    /// As `iptables -S` prints them: "-s 10.244.0.0/16".
    addresses: String,
}

/// Adds accept rules where the host's firewall would drop pod traffic. Returns false if iptables failed.
///
/// # Errors
/// The policies for firewalld cannot be written.
pub async fn add_accept_rules(rules: &NatRules) -> Result<bool, Error> {
    let is_complete = add_to_iptables(rules).await;
    let accepted = firewalld::accept(rules.pod_cidr, &local_destinations(rules)).await;
    accepted
        .map(|()| is_complete)
        .map_err(|error| Error::Refused(format!("cannot write the pod policies to /etc/firewalld: {error}")))
}

/// The node's addresses that pods may connect to: those of Services, and that of DNS.
fn local_destinations(rules: &NatRules) -> Vec<IpNet> {
    let names = IpNet::from(ports_and_paths::dns(rules.family() == Family::IPv6).ip());
    rules.service_cidr.into_iter().chain([names]).collect()
}

async fn add_to_iptables(rules: &NatRules) -> bool {
    let family = rules.family();
    let listed = match list_rules(family).await {
        Ok(listed) => listed,
        // Without iptables, there is nothing to add.
        Err(error) => return error.downcast_ref::<io::Error>().is_some_and(|it| it.kind() == io::ErrorKind::NotFound),
    };
    let mut is_complete = true;
    for AcceptRule { chain, position, addresses } in missing(&listed, rules) {
        // Some versions of iptables list an existing rule in another form.
        let is_present = iptables(family, &["-C", chain], &addresses).await;
        if !is_present && !iptables(family, &["-I", chain, &position.to_string()], &addresses).await {
            debug!(chain, addresses, "cannot add an accept rule for pod traffic");
            is_complete = false;
        }
    }
    is_complete
}

/// Accepts IPv4 packets from an interface, if iptables might drop them.
pub(crate) async fn accept_interface(name: &str) {
    let (family, matched) = (Family::IPv4, format!("-i {name}"));
    if list_rules(family).await.is_ok_and(|listed| !is_open(&listed, "INPUT"))
        && !iptables(family, &["-C", "INPUT"], &matched).await
    {
        iptables(family, &["-I", "INPUT"], &matched).await;
    }
}

/// Undoes [`accept_interface`].
pub(crate) async fn forget_interface(name: &str) {
    iptables(Family::IPv4, &["-D", "INPUT"], &format!("-i {name}")).await;
}

/// Runs an iptables command for the accept rule of these addresses; true if it succeeds.
async fn iptables(family: Family, verb: &[&str], addresses: &str) -> bool {
    let rule = addresses.split(' ').chain(["-m", "comment", "--comment", COMMENT, "-j", "ACCEPT"]);
    let words: Vec<&str> = ["-w"].into_iter().chain(verb.iter().copied()).chain(rule).collect();
    run(program(family), &words, "").await.is_ok()
}

fn program(family: Family) -> &'static str {
    match family {
        Family::IPv4 => "iptables",
        Family::IPv6 => "ip6tables",
    }
}

/// The output of `iptables -S`.
async fn list_rules(family: Family) -> anyhow::Result<String> {
    let listed = run(program(family), &["-w", "-S"], "").await?;
    Ok(String::from_utf8_lossy(&listed).into_owned())
}

/// The packets that must be accepted, by chain. Each match names the pod CIDR, by which its rule is found again.
///
/// FORWARD sees packets from and to pods. INPUT sees DNS queries and, with IPVS, all traffic from pods to Services,
/// which IPVS redirects after INPUT. In the other modes it sees connections to endpoints on the node itself, such as the API
/// server, whose destination is already translated.
///
/// FORWARD also sees connections to Services where neither end is a pod, as from a node port to a pod in the network of another
/// host. All of these are masqueraded: the first packet has the mark or a cluster IP, and the others are known by their
/// translation. kube-proxy has the chain `KUBE-FORWARD` for them.
fn required(rules: &NatRules) -> [(&'static str, Vec<String>); 2] {
    let NatRules { pod_cidr: pods, service_cidr, .. } = rules;
    let local = local_destinations(rules).into_iter().map(|to| format!("-s {pods} -d {to}"));
    // Gateway proxies listen on the address of the DNS server. Like other Services, they bypass the inbound rules.
    let gateways = IpNet::from(ports_and_paths::dns(rules.family() == Family::IPv6).ip());
    let translated = [format!("-s {pods}"), format!("! -s {pods} -d {gateways}")];
    let local = local.chain(translated.map(|addresses| format!("{addresses} -m conntrack --ctstate DNAT")));
    let masqueraded =
        [format!("mark --mark {MASQUERADE_MARK}/{MASQUERADE_MARK}"), "conntrack --ctstate SNAT".to_owned()];
    let cluster_ips = service_cidr.map(|services| format!("conntrack --ctstate DNAT --ctorigdst {services}"));
    let of_services = masqueraded.into_iter().chain(cluster_ips).map(|matched| format!("! -d {pods} -m {matched}"));
    let forwarded = [format!("-s {pods}"), format!("-d {pods}")].into_iter().chain(of_services);
    [("FORWARD", forwarded.collect()), ("INPUT", local.collect())]
}

/// The accept rules that the firewall still needs. Pure.
fn missing(listed: &str, rules: &NatRules) -> Vec<AcceptRule> {
    let (present, mut missing) = (present(listed, rules.pod_cidr), Vec::new());
    for (hook, required) in required(rules) {
        // Adding the first rule would create a table that outlives the rule.
        if is_open(listed, hook) {
            continue;
        }
        let has_user_chain = hook == "FORWARD" && listed.contains("-N DOCKER-USER\n");
        let chain = if has_user_chain { "DOCKER-USER" } else { hook };
        let mut rules = listed.lines().filter(|line| line.starts_with("-A") && is_in_chain(line, chain));
        let position = rules.position(|rule| rule == PROXY_GUARD_RULE).map_or(1, |guard| guard + 2);
        let lacks = required.into_iter().filter(|addresses| !present.contains(&(chain, addresses.as_str())));
        missing.extend(lacks.map(|addresses| AcceptRule { chain, position, addresses }));
    }
    missing
}

/// The existing accept rules for these pods, by chain and addresses. Pure.
fn present(listed: &str, pods: IpNet) -> Vec<(&str, &str)> {
    let pods = pods.to_string();
    let accept = |line| {
        let (chain, rule) = str::strip_prefix(line, "-A ")?.split_once(' ')?;
        let (addresses, rest) = rule.split_once(" -m comment ")?;
        (rest.contains(COMMENT) && addresses.contains(&pods)).then_some((chain, addresses))
    };
    listed.lines().filter_map(accept).collect()
}

/// Whether a chain accepts everything: no rules, and the policy ACCEPT.
fn is_open(listed: &str, chain: &str) -> bool {
    let mut rules = listed.lines().filter(|line| is_in_chain(line, chain));
    rules.next().is_some_and(|policy| policy == format!("-P {chain} ACCEPT")) && rules.next().is_none()
}

fn is_in_chain(line: &str, chain: &str) -> bool {
    line.split(' ').nth(1) == Some(chain)
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    fn check(listed: &str, expected: Expect) {
        let missing = missing(listed, &sample_rules(Family::IPv4));
        let line = |AcceptRule { chain, position, addresses }: &AcceptRule| format!("{chain} {position} {addresses}\n");
        expected.assert_eq(&missing.iter().map(line).collect::<String>());
    }

    #[test]
    fn only_an_empty_chain_that_accepts_needs_no_rule_for_pods() {
        check("-P INPUT ACCEPT\n-P FORWARD ACCEPT\n-P OUTPUT DROP\n", expect![""]);
        check(
            "-P INPUT ACCEPT\n-P FORWARD ACCEPT\n-P OUTPUT ACCEPT\n-N DOCKER-USER\n-A FORWARD -j DOCKER-USER\n",
            expect![[r#"
                DOCKER-USER 1 -s 10.244.0.0/16
                DOCKER-USER 1 -d 10.244.0.0/16
                DOCKER-USER 1 ! -d 10.244.0.0/16 -m mark --mark 0x4000/0x4000
                DOCKER-USER 1 ! -d 10.244.0.0/16 -m conntrack --ctstate SNAT
                DOCKER-USER 1 ! -d 10.244.0.0/16 -m conntrack --ctstate DNAT --ctorigdst 10.96.0.0/16
            "#]],
        );
    }

    /// After `ufw enable` pods could not use DNS, nor Services on IPVS.
    #[test]
    fn pods_reach_services_and_dns_through_a_closed_firewall() {
        let ufw = "-P INPUT DROP\n-P FORWARD DROP\n-N ufw-before-input\n-A INPUT -j ufw-before-input\n";
        check(
            ufw,
            expect![[r#"
                FORWARD 1 -s 10.244.0.0/16
                FORWARD 1 -d 10.244.0.0/16
                FORWARD 1 ! -d 10.244.0.0/16 -m mark --mark 0x4000/0x4000
                FORWARD 1 ! -d 10.244.0.0/16 -m conntrack --ctstate SNAT
                FORWARD 1 ! -d 10.244.0.0/16 -m conntrack --ctstate DNAT --ctorigdst 10.96.0.0/16
                INPUT 1 -s 10.244.0.0/16 -d 10.96.0.0/16
                INPUT 1 -s 10.244.0.0/16 -d 169.254.1.53/32
                INPUT 1 -s 10.244.0.0/16 -m conntrack --ctstate DNAT
                INPUT 1 ! -s 10.244.0.0/16 -d 169.254.1.53/32 -m conntrack --ctstate DNAT
            "#]],
        );
        let ours = "-m comment --comment \"forestay pods\" -j ACCEPT\n";
        let guarded = format!(
            "-P FORWARD ACCEPT\n-P INPUT DROP\n-A INPUT -i lo -j ACCEPT\n{PROXY_GUARD_RULE}\n-A INPUT -s 10.244.0.0/16 -d 10.96.0.0/16 {ours}"
        );
        check(
            &guarded,
            expect![[r#"
                INPUT 3 -s 10.244.0.0/16 -d 169.254.1.53/32
                INPUT 3 -s 10.244.0.0/16 -m conntrack --ctstate DNAT
                INPUT 3 ! -s 10.244.0.0/16 -d 169.254.1.53/32 -m conntrack --ctstate DNAT
            "#]],
        );
        assert_eq!(
            present(&guarded, sample_rules(Family::IPv4).pod_cidr),
            [("INPUT", "-s 10.244.0.0/16 -d 10.96.0.0/16")]
        );
        assert!(present(ufw, sample_rules(Family::IPv4).pod_cidr).is_empty());
    }
}
