//! Announces load balancer addresses on the network segment: for each one, one node answers address resolution.
//!
//! [`election`] ranks the nodes for an address, and [`claim`] decides what this node does about it; both are pure.
//! [`packet`] has the packets of ARP and Neighbor Discovery, [`segment`] sends and receives them. The [`Announcer`]
//! connects these. docs/design/0013-standbys-ask-the-holder-of-an-address.md has the reasons.
//! [`monitor`] measures the [`fitness`] that overrides the ranking, and [`relay`] keeps connections open during a move.

mod announcer;
mod claim;
mod election;
mod filter;
mod fitness;
mod monitor;
mod packet;
mod parking;
mod ping;
mod relay;
mod segment;
pub mod virtual_address;

pub use announcer::{ANNOUNCED, Announcer, announced};
pub use filter::{Rules, remove, stop_rejecting};
pub use monitor::{FitnessMonitor, fitness_route};
pub use ping::{Pinger, TARGETS_MAX};
