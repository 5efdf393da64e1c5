//! Errors of volumes.

use std::{io, path::PathBuf};

use kubelet_host::path_name::InvalidName;
use kubelet_pod::dns;

/// Why a pod's files cannot be prepared or released.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("MountVolume.SetUp failed for volume \"{volume}\" : {why}")]
    Volume { volume: String, why: String },
    #[error("cannot map block volume \"{volume}\": {why}")]
    BlockVolume { volume: String, why: String },
    #[error("{what} {path}: {source}")]
    File { what: &'static str, path: PathBuf, source: io::Error },
    #[error(transparent)]
    Dns(#[from] dns::LineBreak),
    #[error(transparent)]
    Name(#[from] InvalidName),
    #[error(transparent)]
    Hostname(#[from] dns::FqdnTooLong),
    #[error("env {variable:?}: file {path:?} of volume {volume:?}: {why}")]
    EnvFile { variable: String, path: String, volume: String, why: String },
    #[error("subPath \"{0}\" points outside its volume")]
    SubPathOutside(String),
    #[error("cannot open subPath \"{0}\": {1}")]
    OpenSubPath(String, nix::Error),
    #[error("cannot mount subPath \"{0}\": {1}")]
    MountSubPath(String, io::Error),
    #[error("cannot unmount volume {volume}: {why}")]
    Unmount { volume: String, why: String },
    #[error(transparent)]
    ReadRecords(io::Error),
    /// The Node's `volumesInUse` cannot be updated.
    #[error("{0}")]
    ReportInUse(String),
}

impl Error {
    /// The reason of the pod's event about a volume that cannot be prepared.
    pub fn event_reason(&self) -> &'static str {
        if matches!(self, Self::BlockVolume { .. }) { "FailedMapVolume" } else { objects::reason::FAILED_MOUNT }
    }
}
