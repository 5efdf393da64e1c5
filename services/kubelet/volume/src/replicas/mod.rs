//! This node's copies of replicated volumes (design 0116). `volume-replica` decides; this module connects it to the API,
//! the images, the link and the pods.

mod host;
mod links;
mod location;
mod member;
pub(crate) mod reuse;
mod store;
mod supervisor;

pub use location::clean_up;
pub use store::Reconnect;
pub use supervisor::Replicas;
pub use volume_protocol::{Disk, Role, Status};
