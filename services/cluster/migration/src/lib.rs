//! `forestay import` and `forestay export`: a cluster moves between Kubernetes and Forestay. See docs/operate/migrate.md.
#![cfg_attr(test, allow(clippy::unwrap_used))]
// Futures that call the store are nested more deeply than the default allows.
#![recursion_limit = "256"]

mod definition;
pub mod export;
pub mod import;
mod installation;
mod k3s;
mod kine;
mod layout;
mod objects;
mod read_defaults;
mod unknown_fields;

pub use export::{ExportFlags, export};
pub use import::{ENCRYPTION_CONFIG, ImportFlags, ImportedFlags, check_not_imported, import};
