//! Addresses that change: this machine's own, those of the masters, and the virtual address of the API.

mod connections;
pub mod detect;
pub mod follow;
pub mod problems;
pub mod reconnect;
pub mod virtual_address;
