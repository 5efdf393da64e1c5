//! Keeps a build that a sandboxed process has written from running outside the sandbox.
//!
//! A master's unit runs as root without capabilities, and can write all of the data directory. So a privileged process gives
//! its builds to another owner, and runs only those: without capabilities, such a file can be neither made nor changed.

use std::{
    fs::{self, File, Permissions},
    os::{
        fd::AsRawFd,
        unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown},
    },
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use nix::{fcntl::OFlag, unistd::geteuid};

/// No account has this id, the -1 of 16 bits. It is within the ids that a container gets.
const OWNER: u32 = 65535;
const CAP_CHOWN: u64 = 1;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "the build was written by a process without root capabilities (for example, in a master's sandbox), so it is not allowed to run with those capabilities"
    )]
    LessPrivileged,
    #[error(transparent)]
    Open(#[from] std::io::Error),
}

/// A program that this process may run.
pub struct Program(File);

impl Program {
    /// # Errors
    /// Where it is missing, or a process with fewer privileges may have written it.
    pub fn open(path: &Path) -> Result<Self, Error> {
        let file =
            File::options().read(true).custom_flags((OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits()).open(path)?;
        let found = file.metadata()?;
        let is_protected = found.uid() == OWNER && found.mode() & 0o222 == 0;
        if is_protected || !is_privileged() { Ok(Self(file)) } else { Err(Error::LessPrivileged) }
    }

    /// The file that was checked, whatever has taken its name since. Valid until this is dropped.
    pub fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.0.as_raw_fd()).into()
    }
}

/// To be called on a new program, before it is written.
///
/// # Errors
/// Where the file system cannot change owners.
pub fn protect(program: &File) -> Result<()> {
    if is_privileged() {
        program.set_permissions(Permissions::from_mode(0o555))?;
        fchown(program, Some(OWNER), None).with_context(|| {
            format!("cannot change the binary's owner to user {OWNER} (upgrade with a package instead)")
        })?;
    }
    Ok(())
}

fn is_privileged() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let effective = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapEff:")?.trim(), 16).ok());
    effective.map_or_else(|| geteuid().is_root(), |capabilities| capabilities & CAP_CHOWN != 0)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_program_that_is_swapped_after_the_check_does_not_run() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("forestay");
        let mut file = File::create(&path).unwrap();
        protect(&file).unwrap();
        file.write_all(b"checked").unwrap();
        let program = Program::open(&path).unwrap();
        fs::remove_file(&path).unwrap();
        fs::write(&path, "swapped").unwrap();
        assert_eq!(fs::read(program.path()).unwrap(), b"checked");
        assert_eq!(Program::open(&path).is_err(), is_privileged());
    }
}
