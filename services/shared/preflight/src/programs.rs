//! Finds installed programs.

use std::{
    env,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

/// The `PATH` of a systemd service.
pub const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Searches `PATH`, then [`SYSTEM_PATH`].
pub fn find(name: &str) -> Option<PathBuf> {
    let own = env::var_os("PATH").unwrap_or_default();
    let dirs = env::split_paths(&own).chain(env::split_paths(SYSTEM_PATH));
    dirs.map(|dir| dir.join(name)).find(|path| path.is_absolute() && is_program(path))
}

pub fn is_program(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}

/// Whether this process can run the program by its name alone.
pub(crate) fn is_in_path(name: &str) -> bool {
    env::var_os("PATH").is_none_or(|dirs| env::split_paths(&dirs).any(|dir| is_program(&dir.join(name))))
}
