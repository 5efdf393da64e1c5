//! Session affinity at IPv6 addresses, as nft scripts. Pure.
//!
//! One map with the clients of all frontends, as IPv4 has it, is not possible: nft 1.0.6 fails on rules that add an element with two
//! IPv6 addresses to a map. So each frontend has maps of its own, from a client to the address and to the port of its endpoint. The
//! chain `recall` sends a known client there, and `record` remembers a new one.

use std::net::IpAddr;

use super::{
    balancer::AFFINITY_MAX,
    script::{TABLE, nft_protocol},
};
use crate::rules::{Frontend, Protocol};

/// Marks the first packet of a connection to a node port with affinity. A Service may have the same port at another address.
const NODE_PORT_MARK: &str = "0x8000";
pub const ADDRESS_MAP: &str = "affinity_address_";
pub const PORT_MAP: &str = "affinity_port_";
const IP: &str = "ip6";
const ADDRESS: &str = "ipv6_addr";

/// The part of a frontend in the names of its objects, as in "fd00-96--a_tcp_80" and "node_tcp_30080".
fn name(key: &Frontend) -> String {
    let address = key.address.map_or_else(|| "node".to_owned(), |address| address.to_string().replace(':', "-"));
    format!("{address}_{}_{}", nft_protocol(key.protocol), key.port)
}

/// The frontend with this part of a name.
pub fn frontend(name: &str) -> Option<Frontend> {
    let [address, protocol, port] = name.split('_').collect::<Vec<_>>()[..] else { return None };
    let address = match address {
        "node" => None,
        address => Some(address.replace('-', ":").parse::<IpAddr>().ok()?),
    };
    let protocol = Protocol::ALL.into_iter().find(|known| nft_protocol(*known) == protocol)?;
    Some(Frontend { address, protocol, port: port.parse().ok()? })
}

/// The maps with the clients of a frontend.
pub fn maps(key: &Frontend) -> [String; 2] {
    [ADDRESS_MAP, PORT_MAP].map(|map| format!("{map}{}", name(key)))
}

/// Declares the maps that lead to the chains of each frontend, and the chain that remembers clients.
pub fn base() -> String {
    let of_address = format!("{ADDRESS} . ");
    let maps = ["recall", "record"].into_iter().flat_map(|map| [(map, "", of_address.as_str()), (map, "_ports", "")]);
    let maps = maps.map(|(map, ports, address)| {
        format!(" map {map}{ports} {{ type {address}inet_proto . inet_service : verdict; }}\n")
    });
    let records = Protocol::ALL.map(nft_protocol).map(|protocol| {
        let asked = "meta l4proto . ct original proto-dst";
        format!(
            "  meta l4proto {protocol} ct original {IP} daddr . {asked} vmap @record\n  \
             meta mark and {NODE_PORT_MARK} == {NODE_PORT_MARK} meta l4proto {protocol} {asked} vmap @record_ports\n"
        )
    });
    format!("{} chain remember {{\n{} }}\n", maps.collect::<String>(), records.concat())
}

/// The map of this kind that leads to the chain of a frontend: of "recall" or "record".
pub fn verdict_map(kind: &str, is_node_port: bool) -> String {
    format!("{kind}{}", if is_node_port { "_ports" } else { "" })
}

/// The rules that send a known client to its endpoint, for a chain that all frontends of a kind share. `target` is its match.
pub fn recall(target: &str, is_node_port: bool) -> String {
    let mark = if is_node_port { format!("  meta mark set meta mark or {NODE_PORT_MARK}\n") } else { String::new() };
    format!("{mark}  {target} vmap @{}\n", verdict_map("recall", is_node_port))
}

/// The verdicts that lead to the chains of a frontend, by the kind of their map.
pub fn verdicts(key: &Frontend) -> [(&'static str, String); 2] {
    ["recall", "record"].map(|kind| (kind, format!("jump {kind}_{}", name(key))))
}

/// Creates the maps and chains of a frontend.
pub fn creation(key: &Frontend, seconds: u32) -> String {
    let ([addresses, ports], protocol) = (maps(key), nft_protocol(key.protocol));
    let name = name(key);
    format!(
        "table {IP} {TABLE} {{
 map {addresses} {{ type {ADDRESS} : {ADDRESS}; size {AFFINITY_MAX}; flags dynamic,timeout; }}
 map {ports} {{ type {ADDRESS} : inet_service; size {AFFINITY_MAX}; flags dynamic,timeout; }}
 chain recall_{name} {{
  meta l4proto {protocol} dnat {IP} to {IP} saddr map @{addresses} : {IP} saddr map @{ports}
 }}
 chain record_{name} {{
  {}
 }}
}}
",
        record(key, seconds)
    )
}

/// Changes how long the clients of a frontend are remembered.
pub fn change(key: &Frontend, seconds: u32) -> String {
    let chain = format!("{IP} {TABLE} record_{}", name(key));
    format!("flush chain {chain}\nadd rule {chain} {}\n", record(key, seconds))
}

/// Deletes the maps and chains of a frontend, to which no verdict leads any more.
pub fn removal(key: &Frontend) -> String {
    let ([addresses, ports], name) = (maps(key), name(key));
    format!(
        "delete chain {IP} {TABLE} recall_{name}\ndelete chain {IP} {TABLE} record_{name}\n\
         delete map {IP} {TABLE} {addresses}\ndelete map {IP} {TABLE} {ports}\n"
    )
}

/// At this point the packet has the endpoint's address, and conntrack the client's own.
fn record(key: &Frontend, seconds: u32) -> String {
    let [addresses, ports] = maps(key);
    let client = format!("ct original {IP} saddr timeout {seconds}s");
    format!(
        "meta l4proto {} update @{addresses} {{ {client} : {IP} daddr }} update @{ports} {{ {client} : th dport }}",
        nft_protocol(key.protocol)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::key;

    #[test]
    fn a_frontend_is_read_back_from_the_names_of_its_maps() {
        for key in [key("fd00:96::a", 80), key("::1", 443), key("", 30080)] {
            let [addresses, ports] = maps(&key);
            assert_eq!(addresses.strip_prefix(ADDRESS_MAP).and_then(frontend), Some(key));
            assert_eq!(ports.strip_prefix(PORT_MAP).and_then(frontend), Some(key));
        }
        assert_eq!(frontend("fd00-96--a_tcp"), None);
    }
}
