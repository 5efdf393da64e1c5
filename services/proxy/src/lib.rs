//! The service proxy: load balancing of Services in the kernel of one node, and cluster DNS.
//!
//! [`rules::rules`] computes the rules of one Service, and [`diff`] what a change modifies; both are pure.
//! [`reconciler`] applies the changes to a [`dataplane`]: IPVS, nftables or iptables. [`dns`] answers queries from
//! the same watch caches. [`policy`] enforces NetworkPolicies beside it, with every dataplane, and [`announce`] answers
//! for load balancer addresses on the network segment.
//!
//! The proxy keeps the kernel's state in memory instead of reading it back: listing large tables takes seconds, and
//! nft prints some of them wrongly.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod announce;
mod budget;
pub mod conntrack;
mod control_plane;
pub mod dataplane;
pub mod diff;
pub mod dns;
mod dual_stack;
pub mod gateways;
mod grpc;
pub mod handover;
mod health;
pub mod iptables;
pub mod ipvs;
mod isolation;
mod lost_endpoints;
pub mod nftables;
pub mod node_addresses;
mod nodes;
mod options;
pub mod policy;
mod reconciler;
pub mod recording;
mod route;
pub mod rules;
mod run;
mod sysctl;
#[cfg(test)]
mod testing;
mod topology;

pub use announce::virtual_address;
pub use options::{Mode, Options};
pub use recording::Recording;
pub use route::{AddressChanges, route_conflicts};
pub use run::{cleanup, run};
