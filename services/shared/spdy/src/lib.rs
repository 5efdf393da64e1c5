//! The wire format of SPDY/3.1, for the API server's side of kubectl's streams and the kubelet's side of a runtime's.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod frame;
pub mod headers;
