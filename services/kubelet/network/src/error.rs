//! Errors of the pod network.

use super::{host_ports, ipam};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Exhausted(#[from] ipam::Exhausted),
    #[error("{what}: {source}")]
    Netlink { what: String, source: rtnetlink::Error },
    #[error("{what}: {source}")]
    System { what: String, source: std::io::Error },
    #[error("{0}")]
    HostPort(#[from] host_ports::PortConflict),
    #[error("{0}")]
    Refused(String),
}
