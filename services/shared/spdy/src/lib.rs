//! The wire format of SPDY/3.1, and a client for the streams of container runtimes and of Kubernetes' kubelet.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod client;
pub mod command;
pub mod frame;
pub mod headers;
pub mod port_forward;
