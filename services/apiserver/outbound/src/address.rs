//! Which addresses of pods and nodes this server may connect to.

use std::net::IpAddr;

use apiserver_request::status_error::{Result, StatusError};

/// Parses the address of a pod or node. Whoever may write a status must not direct this server to itself.
///
/// # Errors
/// 400 for an address that is none, or only has a meaning on its own machine or link.
pub fn reachable(address: &str) -> Result<IpAddr> {
    address.parse().ok().filter(is_global).ok_or_else(not_allowed)
}

pub(super) fn is_global(address: &IpAddr) -> bool {
    let address = address.to_canonical();
    let is_link_local = match address {
        IpAddr::V4(v4) => v4.is_link_local() || v4.is_broadcast(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    !is_link_local && !address.is_loopback() && !address.is_unspecified() && !address.is_multicast()
}

pub(crate) fn not_allowed() -> StatusError {
    StatusError::bad_request("address not allowed")
}
