//! What a node reports about its copy.

use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Status {
    pub role: Role,
    pub connection: Connection,
    pub disk: Disk,
    pub peer_disk: Disk,
    /// Writes are suspended until the store or the peer answers.
    pub frozen: bool,
    /// New users may mount the device.
    pub mountable: bool,
    /// The size of the replicated device. The file system may grow to a capacity once this has reached it.
    pub device_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resync_percent: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting: Option<Wait>,
    /// Why the last step failed. The node keeps retrying.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Role {
    Primary,
    #[default]
    Secondary,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Connection {
    /// The kernel will not connect until it is told to.
    #[default]
    StandAlone,
    Connecting,
    Connected,
}

/// DRBD's disk states.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Disk {
    #[default]
    Unknown,
    /// Failed or detached.
    Diskless,
    /// A resync has yet to finish, so the contents are unusable.
    Inconsistent,
    /// Usable, and known to be stale.
    Outdated,
    /// Usable, and possibly stale.
    Consistent,
    UpToDate,
}

/// Why a copy is unavailable or not redundant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Wait {
    Store,
    Owner,
    Peer,
    /// Only the other copy or a forced promotion ends this wait.
    PossiblyStale,
    Resync,
    Users,
    FailedDisk,
    WrongCopy,
    IncompleteCopy,
    NotMember,
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Store => "waiting for the control plane to confirm which copy may be written",
            Self::Owner => "waiting for the node that owns the volume",
            Self::Peer => "waiting for the second copy",
            Self::PossiblyStale => "this copy may lack acknowledged writes; waiting for the other copy",
            Self::Resync => "waiting for the resync to finish",
            Self::Users => "waiting for the volume's pods to stop before a switchover",
            Self::FailedDisk => "this copy's disk failed",
            Self::WrongCopy => "the image on this node is missing or is not the recorded copy",
            Self::IncompleteCopy => "this copy is unusable because its resync did not finish",
            Self::NotMember => "this node no longer holds a copy",
        })
    }
}
