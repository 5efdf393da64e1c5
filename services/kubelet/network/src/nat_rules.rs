//! NAT rules for the pods of a node, as an nftables table or as iptables chains: host ports (DNAT) and masquerading. Each
//! IP family has its own. Pure.
//!
//! Host ports are few and rarely change, so each change replaces all rules in one transaction.

use std::{collections::BTreeSet, fmt::Write as _, net::IpAddr};

use ipnet::IpNet;
use netfilter::{Chains, SERVICE_MARK, address_type, header, iptables::ChainPrefixes, loopback};
use objects::ip_family::Family;

use super::{
    config::WIREGUARD_INTERFACE as WIREGUARD, host_ports::HostPorts, kernel_routes::tunnel_name,
    veth::PREFIX as POD_INTERFACES,
};

pub const TABLE: &str = "forestay_pods";
pub const CHAIN_PREFIXES: ChainPrefixes = &["FPOD-"];
const HOOKS: [(&str, &str); 3] =
    [("PREROUTING", "-j FPOD-ENTER"), ("OUTPUT", "-j FPOD-ENTER"), ("POSTROUTING", "-j FPOD-LEAVE")];

/// DNAT for host ports, and masquerading for traffic that leaves the cluster.
///
/// A pod that reaches itself through its host port is masqueraded, too. So is traffic from outside the pod CIDR that
/// enters the tunnel to another node: replies to its own address would bypass the tunnel.
///
/// Host ports answer on the loopback address of IPv6 and, with nftables, on those of IPv4. Replies to these come in at the
/// pods' interfaces, which must accept them ([`super::veth`]). For IPv4 the chain `guard` drops everything else that pods send
/// there; the kernel does so for IPv6.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NatRules {
    /// The pod CIDR of the whole cluster.
    pub pod_cidr: IpNet,
    /// The Service CIDR, if known: host ports do not apply to its addresses.
    pub service_cidr: Option<IpNet>,
    pub ports: HostPorts,
    /// With WireGuard. Packets of pod addresses pass no other interface to other machines, whatever routes a DHCP server or
    /// another program adds. Only with nftables.
    pub is_encrypted: bool,
}

impl NatRules {
    pub fn family(&self) -> Family {
        Family::of_network(self.pod_cidr)
    }

    /// The nft script that replaces the table.
    pub fn nftables(&self) -> String {
        let (pods, family) = (self.pod_cidr, self.family());
        let (ip, kind, loopback, tunnel) =
            (header(family), address_type(family), loopback(family), tunnel_name(family));
        let not_services = self.service_cidr.map(|services| format!("{ip} daddr != {services} ")).unwrap_or_default();
        let enter = format!("{not_services}meta mark and {SERVICE_MARK} == 0 fib daddr type local jump open");
        let guard = match family {
            Family::IPv4 => format!(
                " chain guard {{
  type filter hook input priority 0; policy accept;
  iifname != \"lo\" ip daddr {loopback} ct state new,invalid drop
 }}
"
            ),
            Family::IPv6 => String::new(),
        };
        let multicast = multicast(family);
        let encryption = if self.is_encrypted { self.encryption_chains() } else { String::new() };
        let mut script = format!(
            "add table {ip} {TABLE}
delete table {ip} {TABLE}
table {ip} {TABLE} {{
 map on_address {{ type {kind} . inet_proto . inet_service : {kind} . inet_service; }}
 map on_node {{ type inet_proto . inet_service : {kind} . inet_service; }}
 set hairpin {{ type {kind} . {kind}; }}
 chain open {{
  dnat {ip} addr . port to {ip} daddr . meta l4proto . th dport map @on_address
  dnat {ip} addr . port to meta l4proto . th dport map @on_node
 }}
 chain prerouting {{
  type nat hook prerouting priority -101; policy accept;
  {ip} daddr != {loopback} {enter}
 }}
 chain output {{
  type nat hook output priority -101; policy accept;
  {enter}
 }}
{guard}{encryption} chain postrouting {{
  type nat hook postrouting priority 95; policy accept;
  ct status dnat {ip} saddr . {ip} daddr @hairpin masquerade
  {ip} saddr {loopback} {ip} daddr {pods} masquerade
  {ip} saddr {pods} {ip} daddr != {pods} {ip} daddr != {multicast} masquerade
  oifname \"{tunnel}\" {ip} saddr != {pods} masquerade
  oifname \"{WIREGUARD}\" {ip} saddr != {pods} masquerade
 }}
}}
"
        );
        for (port, to) in self.ports.iter() {
            let (map, address) = match port.address {
                Some(address) => ("on_address", format!("{address} . ")),
                None => ("on_node", String::new()),
            };
            let element = format!("{address}{} . {} : {} . {}", port.protocol, port.port, to.ip(), to.port());
            writeln!(script, "add element {ip} {TABLE} {map} {{ {element} }}").expect("a String takes everything");
        }
        for pod in self.host_port_pods() {
            writeln!(script, "add element {ip} {TABLE} hairpin {{ {pod} . {pod} }}")
                .expect("a String takes everything");
        }
        script
    }

    fn encryption_chains(&self) -> String {
        let (ip, pods) = (header(self.family()), self.pod_cidr);
        let chains =
            [("prerouting", "saddr", "iifname"), ("postrouting", "daddr", "oifname")].map(|(hook, address, link)| {
                format!(
                    " chain unencrypted_{hook} {{
  type filter hook {hook} priority 0; policy accept;
  {ip} {address} {pods} {link} != \"{POD_INTERFACES}*\" {link} != \"{WIREGUARD}\" {link} != \"lo\" counter drop
 }}
"
                )
            });
        chains.concat()
    }

    /// The iptables chains. SCTP rules are included only if the kernel supports them.
    pub fn iptables(&self, has_sctp: bool) -> Chains {
        let (pods, family, mut chains) = (self.pod_cidr, self.family(), Chains::new(CHAIN_PREFIXES));
        let (single, tunnel) = (family.prefix_max(), tunnel_name(family));
        for (chain, rule) in HOOKS {
            chains.add("nat", chain, rule);
        }
        let mut enter = |rule: String| chains.add("nat", "FPOD-ENTER", rule);
        if family == Family::IPv4 {
            enter(format!("-d {} -j RETURN", loopback(family)));
        }
        if let Some(services) = self.service_cidr {
            enter(format!("-d {services} -j RETURN"));
        }
        enter("-m addrtype ! --dst-type LOCAL -j RETURN".to_owned());
        for (port, to) in self.ports.iter().filter(|(port, _)| has_sctp || port.protocol != "sctp") {
            let address = port.address.map(|address| format!("-d {address}/{single} ")).unwrap_or_default();
            enter(format!("{address}-p {} --dport {} -j DNAT --to-destination {to}", port.protocol, port.port));
        }
        let mut leave = |rule: String| chains.add("nat", "FPOD-LEAVE", rule);
        for ip in self.host_port_pods() {
            leave(format!("-s {ip}/{single} -d {ip}/{single} -m conntrack --ctstate DNAT -j MASQUERADE"));
        }
        if family == Family::IPv6 {
            leave(format!("-s {} -d {pods} -j MASQUERADE", loopback(family)));
        }
        leave(format!("-s {pods} -d {} -j RETURN", multicast(family)));
        leave(format!("-s {pods} ! -d {pods} -j MASQUERADE"));
        leave(format!("! -s {pods} -o {tunnel} -j MASQUERADE"));
        leave(format!("! -s {pods} -o {WIREGUARD} -j MASQUERADE"));
        chains
    }

    /// Addresses of the pods that have host ports.
    fn host_port_pods(&self) -> BTreeSet<IpAddr> {
        self.ports.iter().map(|(_, to)| to.ip()).collect()
    }
}

fn multicast(family: Family) -> &'static str {
    match family {
        Family::IPv4 => "224.0.0.0/4",
        Family::IPv6 => "ff00::/8",
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use expect_test::expect;

    use super::*;
    use crate::host_ports::HostPort;

    fn rules() -> NatRules {
        let port = |protocol, port, address: &str| HostPort { protocol, port, address: address.parse().ok() };
        let to = |port| SocketAddr::new([10, 244, 0, 5].into(), port);
        let mut ports = HostPorts::default();
        let of_pod = [
            (port("tcp", 8080, ""), to(80)),
            (port("udp", 53, "10.0.0.1"), to(5353)),
            (port("sctp", 3868, ""), to(3868)),
        ];
        ports.open("a", of_pod.into()).unwrap();
        NatRules {
            pod_cidr: "10.244.0.0/16".parse().unwrap(),
            service_cidr: "10.96.0.0/16".parse().ok(),
            ports,
            is_encrypted: false,
        }
    }

    #[test]
    fn nftables_finds_host_ports_in_maps() {
        let script = rules().nftables();
        let entry =
            "ip daddr != 127.0.0.0/8 ip daddr != 10.96.0.0/16 meta mark and 0x2000 == 0 fib daddr type local jump open";
        assert!(script.contains(entry));
        let elements: String =
            script.lines().filter(|line| line.contains("add element")).map(|l| format!("{l}\n")).collect();
        expect![[r#"
            add element ip forestay_pods on_node { sctp . 3868 : 10.244.0.5 . 3868 }
            add element ip forestay_pods on_node { tcp . 8080 : 10.244.0.5 . 80 }
            add element ip forestay_pods on_address { 10.0.0.1 . udp . 53 : 10.244.0.5 . 5353 }
            add element ip forestay_pods hairpin { 10.244.0.5 . 10.244.0.5 }
        "#]]
        .assert_eq(&elements);
    }

    #[test]
    fn iptables_rules_match_and_omit_unsupported_protocols() {
        let script = |has_sctp| Chains::new(CHAIN_PREFIXES).change(&rules().iptables(has_sctp));
        expect![[r#"
            *nat
            :FPOD-ENTER - [0:0]
            :FPOD-LEAVE - [0:0]
            -A FPOD-ENTER -d 127.0.0.0/8 -j RETURN
            -A FPOD-ENTER -d 10.96.0.0/16 -j RETURN
            -A FPOD-ENTER -m addrtype ! --dst-type LOCAL -j RETURN
            -A FPOD-ENTER -p tcp --dport 8080 -j DNAT --to-destination 10.244.0.5:80
            -A FPOD-ENTER -d 10.0.0.1/32 -p udp --dport 53 -j DNAT --to-destination 10.244.0.5:5353
            -A FPOD-LEAVE -s 10.244.0.5/32 -d 10.244.0.5/32 -m conntrack --ctstate DNAT -j MASQUERADE
            -A FPOD-LEAVE -s 10.244.0.0/16 -d 224.0.0.0/4 -j RETURN
            -A FPOD-LEAVE -s 10.244.0.0/16 ! -d 10.244.0.0/16 -j MASQUERADE
            -A FPOD-LEAVE ! -s 10.244.0.0/16 -o fstunnel -j MASQUERADE
            -A FPOD-LEAVE ! -s 10.244.0.0/16 -o fswireguard -j MASQUERADE
            -I OUTPUT -j FPOD-ENTER
            -I POSTROUTING -j FPOD-LEAVE
            -I PREROUTING -j FPOD-ENTER
            COMMIT
        "#]]
        .assert_eq(&script(false));
        assert!(script(true).contains("-p sctp --dport 3868"));
    }
}
