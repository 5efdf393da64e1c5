//! The kubelet's gRPC servers and its calls to plugins, without type parameters.
//!
//! Tonic and hyper are compiled again for each type of connection and of message. Here they see one of each.

pub mod authority;
pub mod client;
pub mod server;
