//! Rolling upgrades (docs/operate/upgrade.md, design 0029).
//!
//! The cluster's side: [`record`] keeps the upgrade in the store, [`plan`] decides its next step, [`coordinator`] takes it on
//! the store's leader, and [`service`] is the API. A machine's side: [`agent`] does what its task says, with [`staging`] and
//! [`health`]; `builds` has its files, [`launcher`] picks the program at each start, and [`guard`] watches a new one.
//! Between the two sides stand, for a witness, [`relay`] on the masters and its [`mailbox`].

mod agent;
mod coordinator;
mod guard;
mod health;
pub mod launcher;
mod mailbox;
mod plan;
#[cfg(test)]
mod plan_tests;
mod privilege;
mod record;
mod relay;
mod service;
mod staging;
mod transfer;

pub use self::{
    agent::{AgentOptions, follow, follow_as_witness},
    mailbox::Mailbox,
    service::UpgradesService,
    staging::Finalization,
};
