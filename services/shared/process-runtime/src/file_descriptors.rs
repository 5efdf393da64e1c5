//! The limit of open files (`RLIMIT_NOFILE`): raised at startup, with a reserve that client connections cannot use. A
//! store that cannot open a file for its log has to stop.

use std::{
    io,
    os::fd::AsRawFd,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tracing::{debug, warn};

pub use crate::connection_limit::Share;

/// Not available to clients: RocksDB opens up to 256 files, and the log, snapshots and peer connections need some too.
const RESERVED_MAX: u64 = 384;

/// Enough for any number of clients that a machine can serve.
const WANTED: u64 = 1 << 20;

/// Interval of the warning about refused connections.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The soft and the hard limit of open files.
fn open_files_max() -> io::Result<(u64, u64)> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    #[allow(unsafe_code, reason = "it fills in what it is given, which lives as long as the call")]
    let failed = unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) } != 0;
    if failed { Err(io::Error::last_os_error()) } else { Ok((limit.rlim_cur, limit.rlim_max)) }
}

fn set_open_files_max(soft: u64, hard: u64) -> io::Result<()> {
    let limit = libc::rlimit { rlim_cur: soft, rlim_max: hard };
    #[allow(unsafe_code, reason = "it reads what it is given, which lives as long as the call")]
    let failed = unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit) } != 0;
    if failed { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Raises the soft limit of open files towards the hard limit.
pub fn raise_open_files() {
    let raised = open_files_max().and_then(|(soft, hard)| {
        let wanted = hard.min(WANTED).max(soft);
        set_open_files_max(wanted, hard).map(|()| (soft, wanted))
    });
    match raised {
        Ok((from, to)) => debug!(from, to, "open file limit"),
        Err(error) => warn!(%error, "cannot raise the open file limit"),
    }
}

/// Whether an accepted connection may stay open.
pub fn admits(share: Share, connection: &impl AsRawFd) -> bool {
    let Ok((limit, _)) = open_files_max() else { return true };
    if share == Share::Peers || leaves_reserve(connection.as_raw_fd(), limit) {
        return true;
    }
    static LAST_WARNING: Mutex<Option<Instant>> = Mutex::new(None);
    let mut last_warning = LAST_WARNING.lock();
    if last_warning.is_none_or(|last| last.elapsed() > WARNING_INTERVAL) {
        *last_warning = Some(Instant::now());
        warn!(
            limit,
            "too many open files: refusing new client connections; raise the limit (LimitNOFILE= in a systemd unit, or ulimit -n in a shell)"
        );
    }
    false
}

/// A new descriptor gets the lowest free number, which tells roughly how many are open.
fn leaves_reserve(descriptor: i32, limit: u64) -> bool {
    u64::try_from(descriptor).unwrap_or_default() < limit - RESERVED_MAX.min(limit / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_leave_a_reserve() {
        assert!(leaves_reserve(639, 1_024) && !leaves_reserve(640, 1_024));
        assert!(leaves_reserve(127, 256) && !leaves_reserve(128, 256));
    }

    #[test]
    fn the_limit_is_raised_to_what_the_process_may_have() {
        let (_, hard) = open_files_max().unwrap();
        set_open_files_max(hard.min(512), hard).unwrap();
        raise_open_files();
        assert_eq!(open_files_max().unwrap(), (hard.min(WANTED), hard));
    }
}
