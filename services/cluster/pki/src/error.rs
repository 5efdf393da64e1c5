//! Errors of certificates and keyrings. Each message includes its cause.

use std::{
    fmt::Display,
    io,
    path::{Path, PathBuf},
};

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot {action} {path}: {cause}")]
    File { action: &'static str, path: PathBuf, cause: io::Error },
    #[error("{context}: {cause}")]
    Failed { context: String, cause: Box<Error> },
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Tls(#[from] process_runtime::tls::Error),
    #[error("the current CA is also named {0}: provide a CA with a different subject")]
    SameSubject(String),
    #[error("{0} uses the same key as a retired CA: provide a CA with a new key")]
    RetiredKey(String),
    #[error("{0} uses the same key as another CA: each cluster CA and store CA, old or new, needs its own key")]
    SharedKey(String),
    #[error(
        "{0} has a path length of 0, so kubelets would reject the masters: replace the CA by running `k3s certificate rotate-ca`"
    )]
    CannotCrossSign(String),
    #[error(
        "the store CA is an issuer of the cluster CA, so every node could read the store: use a separate CA for the store"
    )]
    StoreCaIsIssuer,
    #[error("the keyring is corrupt, or was written by a newer version")]
    CorruptKeyring,
    #[error("the bundle contains text before its first file")]
    MalformedBundle,
    #[error("the bundle is missing a file: {0}")]
    IncompleteBundle(&'static str),
    #[error("{0} belongs to another cluster: choose another --data-dir, or empty this one")]
    OtherCluster(PathBuf),
    #[error("the data is not a master's CA bundle")]
    NotABundle,
}

pub(crate) fn require(condition: bool, error: Error) -> Result<()> {
    if condition { Ok(()) } else { Err(error) }
}

pub(crate) fn cannot(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |cause| Error::File { action, path: path.to_owned(), cause }
}

pub(crate) fn failed<E: Into<Error>>(context: impl Display) -> impl FnOnce(E) -> Error {
    move |cause| Error::Failed { context: context.to_string(), cause: Box::new(cause.into()) }
}
