//! Images of the node: their names, who may use those that are present, and the removal of unused ones.

pub mod collector;
pub mod credential_provider;
mod docker_config;
pub mod gc_policy;
pub mod pull_credentials;
pub mod pull_records;
pub(crate) mod pull_slots;

pub use crate::runtime::reference;
pub use gc_policy::CollectionPolicy;
pub use pull_records::Verification;

/// How images are pulled and removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageOptions {
    /// Images that are pulled at the same time.
    pub pulls_max: usize,
    /// Which images that are present need credentials.
    pub verification: Verification,
    pub collection: CollectionPolicy,
}

impl Default for ImageOptions {
    fn default() -> Self {
        Self { pulls_max: 5, verification: Verification::default(), collection: CollectionPolicy::default() }
    }
}
