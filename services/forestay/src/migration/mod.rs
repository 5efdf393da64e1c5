//! `forestay import` and `forestay export`: a cluster moves between Kubernetes and Forestay. See docs/operate/migrate.md.

mod definition;
mod export;
mod import;
mod installation;
mod k3s;
mod kine;
mod layout;
mod objects;
mod read_defaults;
mod unknown_fields;

pub use export::{ExportFlags, export};
pub(crate) use import::{ENCRYPTION_CONFIG, check_not_imported};
pub use import::{ImportFlags, import};

/// Events get a lease of this many seconds in the new store, as API servers give them.
const EVENT_SECONDS: i64 = 3600;
