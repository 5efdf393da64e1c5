//! Joining a cluster: a new machine needs only a master's address and a token (docs/design/0006).

pub mod ignored;
pub(crate) mod joined_nodes;
pub mod machine;
pub mod options;
mod rejoin;
mod renewal;
mod request;
pub mod token;
pub mod token_command;
pub(crate) mod token_hmac;

pub use joined_nodes::FIRST_JOIN;
pub use renewal::{keep_certificates, renew};
pub use request::{as_master, as_node, as_witness, inherit_identity, retry_until_accepted};
pub use token_command::{delete_untrusted_tokens, join_commands};

/// The metadata of a renewal by a node that runs a proxy only, and so has no Node object.
pub(crate) const WITHOUT_KUBELET: &str = "forestay-without-kubelet";

/// The common name in API server certificates. It tells masters from nodes, whose certificates have the same CA.
pub const MASTER: &str = "kube-apiserver";
