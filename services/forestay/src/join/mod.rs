//! Joining a cluster: a new machine needs only a master's address and a token (docs/design/0006).

pub(crate) mod ignored;
mod joined_nodes;
mod rejoin;
mod renewal;
mod request;
mod service;
pub mod token;
mod token_command;
mod token_hmac;

pub(crate) use joined_nodes::FIRST_JOIN;
pub use renewal::keep_certificates;
pub(crate) use renewal::renew;
pub(crate) use request::as_witness;
pub use request::{as_master, as_node, master_url, retry_until_accepted, status_text};
pub use service::ClusterService;
pub(crate) use service::require_administrator;
pub(crate) use token_command::delete_untrusted_tokens;
pub use token_command::{create, join_commands, run};

/// The metadata of a renewal by a node that runs a proxy only, and so has no Node object.
const WITHOUT_KUBELET: &str = "forestay-without-kubelet";

/// The common name in API server certificates. It tells masters from nodes, whose certificates have the same CA.
pub const MASTER: &str = "kube-apiserver";
