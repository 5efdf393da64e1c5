//! NetworkPolicies, enforced in one nftables table on every node.
//!
//! [`index`] finds the policies of this node's pods and the peers that their rules name, [`access`] turns them into
//! the [`elements`] of a few sets and maps, and [`script`] into transactions; all are pure. The [`Enforcer`] applies
//! them.
//!
//! A pod is recognized by its interface, whose name is known once the pod is bound to the node. So its rules are there
//! before its network is. Packets of interfaces without rules are dropped: a new pod is never open.

pub mod access;
mod blocks;
pub mod elements;
mod gateway;
pub mod index;
pub mod objects;
mod reconciler;
pub mod script;
mod selector_index;
mod table;

pub use gateway::Gateway;
pub use index::{Change, Index};
pub use reconciler::{Enforcer, remove};
pub use script::Hook;
pub use table::Table;
