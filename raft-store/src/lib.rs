//! An etcd-compatible key-value store: the etcd v3 API, Raft consensus, MVCC, and RocksDB for storage.
//!
//! ```text
//! request -> member -> consensus (one fsync per batch) -> state machine (pure) -> engine (one batch) -> watch,
//! response
//! ```
//! Each of these is a crate: `consensus` (the only one that uses openraft), `state_machine`, `engine` (the only one that uses
//! RocksDB). This one has the member that they make up, and its server. The store knows nothing about Kubernetes. [`Member`] is a running member; [`Member::serve`] serves etcd's gRPC API.
#![cfg_attr(test, allow(clippy::unwrap_used))]

#[doc(hidden)]
pub mod allocator;
mod etcd_files;
mod member;
mod metrics;
mod password;
mod server;
pub mod witness;

use consensus::lease;
pub use consensus::watch;
pub use {consensus, engine, state_machine};

pub use server::{ServerConfig, replaced_listener::serve_as_replaced};

pub use member::{
    AutoCompaction, Bootstrap, Cluster, ETCD_VERSION, Engine, Export, Member, Options, PeerTls, Peering, QUOTA_BYTES,
    Question, REQUEST_BYTES_MAX, Repair, Restore, Restored, StoppedMember, StoredMember, export_to_etcd, member_in,
    membership_requests,
};
pub use state_machine::RevisionBump;
