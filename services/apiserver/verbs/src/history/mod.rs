//! The history of what people declare, and the way back: docs/use/undo.md, and design 0045.
//!
//! A record has the fields that its write changed, before and after. The past is the present with later records reverted.

mod claims;
mod custom;
mod dependents;
mod difference;
mod helm;
mod helm_tag;
pub(crate) mod lineage;
mod node_files;
mod owners;
mod past;
pub(crate) mod prune;
mod read;
mod record;
mod recreate;
mod restart;
mod rollback;
mod secrets;
mod selection;
mod trail;
mod undo;
mod writer;
mod writes;

pub use apiserver_storage::history::ObjectKey;

pub use self::trail::Undone;

/// As which requests for the history are authorized and audited.
pub const GROUP: &str = apiserver_auth::revocation::GROUP;
pub const RESOURCE: &str = "changes";
