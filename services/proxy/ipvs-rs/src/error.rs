//! Errors, with the kernel's reasons.

use std::io;

use netlink_packet_core::ErrorMessage;

use crate::change::Change;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("this kernel does not support IPVS: the ip_vs module is missing or cannot be loaded")]
    Missing,
    #[error("cannot communicate with the kernel over netlink: {0}")]
    Socket(#[from] io::Error),
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// A bug in the kernel, or in this crate.
    #[error("malformed response from the kernel: {0}")]
    Malformed(String),
}

/// A change or query that the kernel rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot {what}: {reason}{}", .says.as_ref().map(|says| format!(" ({says})")).unwrap_or_default())]
pub struct Refusal {
    /// The rejected operation as a verb phrase.
    pub what: String,
    pub reason: Reason,
    /// The kernel's own error text (extended acknowledgement), if any.
    pub says: Option<String>,
}

/// The meaning of the kernel's error number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    #[error("it already exists")]
    Exists,
    #[error("there is no such service")]
    NoService,
    #[error("the service has no such destination")]
    NoDestination,
    #[error("the kernel has no ip_vs_* module for this scheduler or persistence engine")]
    NoScheduler,
    #[error("there is no such network interface")]
    NoInterface,
    #[error("this operation requires root or CAP_NET_ADMIN in this network namespace")]
    Denied,
    #[error("the lower threshold exceeds the upper threshold, or the weight is out of range")]
    OutOfRange,
    #[error("invalid values; a destination must be a single host in the same address family as the service")]
    Invalid,
    #[error("this kernel's IPVS does not support this address family")]
    NoFamily,
    #[error("{}", words(.0))]
    Other(i32),
}

impl Refusal {
    /// `change` is absent for queries.
    pub(crate) fn of(what: String, change: Option<&Change>, error: &ErrorMessage) -> Self {
        let is_of_destination = change.is_some_and(Change::is_of_destination);
        let reason = match error.code.saturating_abs() {
            libc::EEXIST => Reason::Exists,
            libc::ESRCH => Reason::NoService,
            libc::ENOENT if is_of_destination => Reason::NoDestination,
            libc::ENOENT => Reason::NoScheduler,
            libc::ENODEV => Reason::NoInterface,
            libc::EPERM | libc::EACCES => Reason::Denied,
            libc::ERANGE => Reason::OutOfRange,
            libc::EINVAL => Reason::Invalid,
            libc::EAFNOSUPPORT => Reason::NoFamily,
            other => Reason::Other(other),
        };
        Self { what, reason, says: error.extended_ack_message().map(str::to_owned) }
    }
}

fn words(code: &i32) -> io::Error {
    io::Error::from_raw_os_error(*code)
}
