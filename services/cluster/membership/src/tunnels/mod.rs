//! Tunnels, by which masters reach the kubelet of a node behind NAT: the node's end, and the masters' gRPC service.

pub mod client;
pub mod service;
