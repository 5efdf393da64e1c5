//! Connection counts per frontend, as listed by the kernel. Pure.
//!
//! Only the first packet of a connection passes the map.

use anyhow::Context as _;
use serde_json::Value;

use super::{affinity::port_of, script::nft_protocol};
use crate::{
    dataplane::ConnectionCounts,
    rules::{Frontend, Protocol},
};

/// Reads `nft --json list map` for a map from frontends to chains.
///
/// # Errors
/// Where the output is malformed.
pub fn parse(json: &[u8]) -> anyhow::Result<ConnectionCounts> {
    let listing: Value = serde_json::from_slice(json).context("cannot parse nft's list of services")?;
    let objects =
        listing["nftables"].as_array().context("cannot parse nft's list of services: the `nftables` key is missing")?;
    let elements = objects.iter().filter_map(|object| object["map"]["elem"].as_array()).flatten();
    elements
        .map(|element| entry(element).with_context(|| format!("cannot parse the service entry {element}")))
        .collect()
}

fn entry(element: &Value) -> Option<(Frontend, u64)> {
    let element = &element[0]["elem"];
    let (address, protocol, port) = match element["val"]["concat"].as_array()?.as_slice() {
        [address, protocol, port] => (Some(address.as_str()?.parse().ok()?), protocol, port),
        [protocol, port] => (None, protocol, port),
        _ => return None,
    };
    let protocol = Protocol::ALL.into_iter().find(|known| protocol.as_str() == Some(nft_protocol(*known)))?;
    Some((Frontend { address, protocol, port: port_of(port)? }, element["counter"]["packets"].as_u64()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::key;

    #[test]
    fn connections_are_read_for_addresses_and_node_ports() {
        let listing = |concat: &str| {
            let value = format!(
                r#"{{"elem": {{"val": {{"concat": [{concat}]}}, "counter": {{"packets": 7, "bytes": 420}}}}}}"#
            );
            format!(r#"{{"nftables": [{{"map": {{"elem": [[{value}, {{"goto": {{"target": "a"}}}}]]}}}}]}}"#)
        };
        assert_eq!(parse(listing(r#""10.96.0.1", "tcp", 80"#).as_bytes()).unwrap(), [(key("10.96.0.1", 80), 7)].into());
        assert_eq!(parse(listing(r#""tcp", 30080"#).as_bytes()).unwrap(), [(key("", 30080), 7)].into());
        assert_eq!(parse(br#"{"nftables": [{"map": {"name": "services"}}]}"#).unwrap(), [].into());
        assert!(parse(listing("1").as_bytes()).is_err());
    }
}
