//! Models of what runs on nodes. They use the API as the real programs do, and run nothing.

pub mod attacher;
mod containers;
pub mod kubelet;
