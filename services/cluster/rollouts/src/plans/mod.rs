//! The operations that the engine runs (docs/design/0064). They do I/O only through [`Machines`].

pub mod progress;
pub mod rotation;
pub mod settings;
#[cfg(test)]
mod simulation;
pub mod skipping;
#[cfg(test)]
mod tests;
pub mod upgrade;
pub mod upgrade_operation;
#[cfg(test)]
mod upgrade_tests;

use anyhow::Result;
use forestay_operations::{Cluster, Operation};
use forestay_pki::keyring::{Keyring, Rotation};

use self::{
    rotation::{Followers, KeyRotation, Keyrings, Proposal},
    settings::SettingsChange,
    upgrade_operation::RollingUpgrade,
};

/// All operations. The tests in this module crash, repeat and pair each of them.
pub const OPERATIONS: &[&dyn Operation<dyn Machines>] =
    &[&RollingUpgrade, &SettingsChange, &KeyRotation(Rotation::Encryption), &KeyRotation(Rotation::Authorities)];

pub type Engine = forestay_operations::Engine<dyn Machines>;
type Next = forestay_operations::Next<Box<Proposal>>;

/// What plans observe outside their keys in the store.
#[tonic::async_trait]
pub trait Machines: Cluster<Effect = Box<Proposal>> {
    /// Why the store, or the nodes among `machines`, are not healthy.
    async fn problems(&self, machines: &[String]) -> Vec<String>;
    fn keyrings(&self) -> Result<Keyrings>;
    /// Announces `keyring` once all masters have it, and finds what has not followed yet.
    async fn followers(&self, keyring: &Keyring, is_last: bool) -> Result<Followers>;
}
