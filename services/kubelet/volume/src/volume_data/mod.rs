//! The files of built-in volumes on this node. No other module moves or deletes them.
//!
//! The last copy of a volume's files is deleted only after a user deleted its claim and the retention has passed, or on a
//! flag that says so:
//!
//! | Function | Deletes on |
//! |---|---|
//! | `VolumeData::reconcile` | the end of `--deleted-volume-retention` |
//! | `VolumeData::purge` | `stay volume purge --delete-files` |
//! | `import::install` | `forestay restore --overwrite` |
//! | [`reset()`] | `forestay reset --delete-volumes` |
//!
//! A directory that no PersistentVolume names is an orphan. It stays, because the cluster may have been restored from an
//! older backup, or may be another cluster.

pub mod copy;
mod directories;
mod handover;
#[cfg(test)]
mod image_tests;
pub mod images;
pub mod import;
pub(crate) mod in_use;
mod plan;
mod reconcile;
mod reset;
pub mod snapshots;
mod stranded;
#[cfg(test)]
pub(crate) mod tests;
mod usage;

pub use directories::{Directory, is_valid_name, is_volume, list, root};
pub use handover::{CopyMissing, Handover};
pub use plan::is_released;
pub use reconcile::VolumeData;
pub use reset::{OnReset, reset, take_over};
pub use stranded::list_stranded;
pub use usage::UsageMeter;
