//! Addresses that change: this machine's own, those of the masters, and the virtual address of the API.

mod connections;
pub(crate) mod control_plane;
pub(crate) mod detect;
pub(crate) mod follow;
pub(crate) mod problems;
pub mod reconnect;
pub(crate) mod virtual_address;
