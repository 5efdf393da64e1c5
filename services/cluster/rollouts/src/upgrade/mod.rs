//! Rolling upgrades (docs/operate/upgrade.md, design 0029).
//!
//! The cluster's side: [`plan`] decides the next step, the engine takes it on
//! the store's leader, and [`service`] is the API. A machine's side: [`agent`] does what its task says, with [`staging`] and
//! [`health`]; `builds` has its files, [`launcher`] picks the program at each start, and [`guard`] watches a new one.
//! Between the two sides stand, for a witness, [`relay`] on the masters and its [`mailbox`].

mod agent;
mod guard;
mod health;
mod in_process_nodes;
pub mod launcher;
mod mailbox;
mod privilege;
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
use crate::plans::upgrade as plan;
