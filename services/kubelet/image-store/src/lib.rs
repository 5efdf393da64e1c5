//! The images of a node without a container daemon: pulled from registries or loaded from archives, and kept as one folder
//! for each layer, as overlayfs takes them.
//!
//! Registries and layers count as hostile: whoever may create a pod chooses them. See docs/design/0038.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod attributes;
mod catalog;
mod certs_dir;
mod challenge;
mod digest;
mod documents;
mod download;
mod folder;
mod implied;
mod load;
mod minimum_rate;
mod pull;
mod registry;
mod save;
mod sources;
mod store;
mod tar_reader;
#[cfg(test)]
mod tests;
mod unpack;
mod xattrs;

use std::{io, path::Path};

pub use catalog::Image;
pub use challenge::Login;
pub use digest::Digest;
pub use documents::RunSettings;
pub use folder::open_in_root;
pub use pull::{Name, Progress};
pub use sources::{Mirror, MirrorError, Sources};
pub use store::Store;

/// What has failed, and why.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

fn file_error(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| Error(format!("{}: {error}", path.display()))
}

/// Runs `work` on a thread that may block.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, Error> + Send + 'static) -> Result<T, Error> {
    tokio::task::spawn_blocking(work).await.map_err(|error| Error(error.to_string()))?
}
