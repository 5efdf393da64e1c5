//! Unix sockets in folders with long paths.

use std::{fs::File, io, os::fd::AsRawFd, path::Path};

/// Uses the socket's path through the open folder, since that of a socket has 107 bytes at most.
pub fn at_socket<T>(folder: &Path, name: &str, open: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let folder = File::open(folder)?;
    open(Path::new(&format!("/proc/self/fd/{}/{name}", folder.as_raw_fd())))
}
