//! `forestay import` and `forestay export`: a cluster moves between Kubernetes and Forestay. See docs/operate/migrate.md.

mod definition;
pub(crate) mod export;
pub(crate) mod import;
mod installation;
mod k3s;
mod kine;
mod layout;
mod objects;
mod read_defaults;
mod unknown_fields;

pub use export::{ExportFlags, export};
pub use import::{ENCRYPTION_CONFIG, ImportFlags, ImportedFlags, check_not_imported, import};
