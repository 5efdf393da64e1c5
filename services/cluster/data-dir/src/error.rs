//! Errors of the data directory. Each message includes its cause.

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
    #[error(transparent)]
    Pki(#[from] forestay_pki::Error),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
    #[error("{0:#}")]
    Store(anyhow::Error),
    #[error("{0} is in use by another forestay process: stop that process, or choose another --data-dir")]
    Locked(PathBuf),
    #[error("{0} is in use: stop the process that is running the store")]
    StoreInUse(PathBuf),
    #[error(
        "a restore, recovery or import in {0} did not finish: start the master, or run the interrupted command again"
    )]
    SwapPending(PathBuf),
    #[error("{0} exists and is not an empty directory: move it elsewhere, or choose another --data-dir")]
    StoreExists(PathBuf),
    #[error(
        "cannot replace {0}, which is a mount point: save any data in it with `forestay backup`, unmount it, then run the restore or import again"
    )]
    MountPoint(PathBuf),
    #[error(
        "cannot exchange {0} with the new store on this file system: run `forestay backup`, then `forestay restore --replace`"
    )]
    CannotExchange(PathBuf),
    #[error("the staged file {0} is not recognized and cannot be installed")]
    UnknownFile(PathBuf),
    #[error("{0} was created while the cluster's data was in {1}: move one of the two out of the data directory")]
    TwoStores(PathBuf, PathBuf),
    #[error("`forestay {0}` did not finish in {1}: run the same command again")]
    Unfinished(&'static str, PathBuf),
    #[error("{0}; to create a new cluster instead, run `forestay reset` first")]
    LeftoverScratch(Box<Error>),
    #[error(
        "{0} belonged to a node, or to a master whose store is gone: restore a backup with `forestay restore`, or run `forestay reset` before you join or create a cluster"
    )]
    StoreLost(PathBuf),
    #[error("another forestay process is using {0}: wait for that process to finish")]
    ScratchInUse(PathBuf),
    #[error("{0} is a symbolic link: remove it")]
    SymbolicLink(PathBuf),
    #[error(
        "{0} is not private (owner {1}, mode {2:o}), so another user could read the cluster's keys: remove the directory, or choose another one"
    )]
    NotPrivate(PathBuf, u32, u32),
    #[error(
        "{0} contains witness data: start the witness with `forestay witness`, or remove it by running `forestay members --remove` on a master and `forestay reset --witness` here"
    )]
    HasWitness(PathBuf),
    #[error("the file uses format version {0}, but this build supports version {1}")]
    UnknownFormat(u32, u32),
    #[error("invalid build {0:?}: expected a SHA-256 digest")]
    InvalidDigest(String),
    #[error(
        "other users can write to {0} or one of its parent directories: make these directories writable only by the current user"
    )]
    WritableByOthers(PathBuf),
    #[error("{0} is mounted with noexec: upgrade by installing a package")]
    NoExec(PathBuf),
    #[error("{0} has only {1} MiB free, but {2} MiB is required")]
    NoSpace(PathBuf, u64, u64),
    #[error("user {0} is neither root nor the user running this master")]
    ForeignUser(u32),
    #[error("the running master closed the connection: check its log")]
    ConnectionClosed,
    #[error("{0}")]
    RequestFailed(String),
}

// `#[from]` would make it the source too, and repeat it in the message.
impl From<anyhow::Error> for Error {
    fn from(error: anyhow::Error) -> Self {
        Self::Store(error)
    }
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
