//! Reads and writes single files that a container, an image or a plugin controls.
//!
//! Such a file may be larger than memory, or a link to a file of the node. Opening it may block: forever for a FIFO, and for
//! 45 seconds if a process holds a lease on it.

use std::{
    fs::{self, File},
    io::{self, Read, Seek, Write},
    os::fd::OwnedFd,
    path::Path,
};

use rustix::{
    fs::{FileType, Mode, OFlags, ResolveFlags, fstat, open, openat2},
    io::Errno,
};

use super::path_of;

const AS_PATH: OFlags = OFlags::PATH.union(OFlags::CLOEXEC);

/// A regular file, held by an `O_PATH` descriptor so that it cannot be swapped after the check.
///
/// Constructors fail with `InvalidInput` for every other file type. Access fails with `WouldBlock` while the file has a lease.
pub struct UntrustedFile(OwnedFd);

impl UntrustedFile {
    /// A file in a trusted directory. It must not be a symbolic link.
    pub fn at(path: &Path) -> io::Result<Self> {
        Self::new(open(path, AS_PATH | OFlags::NOFOLLOW, Mode::empty())?)
    }

    /// As [`Self::at`], but creates a missing file.
    pub fn create(path: &Path) -> io::Result<Self> {
        match File::create_new(path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => Self::at(path),
        }
    }

    /// Follows links anywhere. Only for paths whose links are trusted.
    pub fn following_links(path: &Path) -> io::Result<Self> {
        Self::new(open(path, AS_PATH, Mode::empty())?)
    }

    /// A file in a volume. Fails with `CrossesDevices` if the path or a link leads out of `root`.
    pub fn beneath(root: &Path, path: &Path) -> io::Result<Self> {
        Self::new(open_beneath(&open(root, AS_PATH | OFlags::DIRECTORY, Mode::empty())?, path)?)
    }

    /// Takes a descriptor that was opened with `O_PATH`.
    pub fn new(file: OwnedFd) -> io::Result<Self> {
        match FileType::from_raw_mode(fstat(&file)?.st_mode) {
            FileType::RegularFile => Ok(Self(file)),
            _ => Err(io::Error::new(io::ErrorKind::InvalidInput, "not a regular file")),
        }
    }

    fn reopen(&self, flags: OFlags) -> io::Result<File> {
        match open(path_of(&self.0), flags | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty()) {
            Err(Errno::AGAIN) => Err(io::Error::new(io::ErrorKind::WouldBlock, "a process holds a lease on the file")),
            opened => Ok(opened?.into()),
        }
    }

    /// Opens the file for a caller that reads it in chunks.
    pub fn stream(&self) -> io::Result<File> {
        self.reopen(OFlags::RDONLY)
    }

    /// Reads the whole file, or fails with `FileTooLarge`.
    pub fn read(&self, bytes_max: u64) -> io::Result<Vec<u8>> {
        let content = self.read_start(bytes_max.saturating_add(1))?;
        if content.len() as u64 > bytes_max {
            let message = format!("expected a regular file of at most {bytes_max} bytes");
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
        }
        Ok(content)
    }

    /// As [`Self::read`], for UTF-8.
    pub fn read_text(&self, bytes_max: u64) -> io::Result<String> {
        String::from_utf8(self.read(bytes_max)?).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    pub fn read_start(&self, bytes_max: u64) -> io::Result<Vec<u8>> {
        read_at_most(self.stream()?, bytes_max)
    }

    pub fn read_end(&self, bytes_max: u64) -> io::Result<Vec<u8>> {
        let mut file = self.stream()?;
        file.seek(io::SeekFrom::Start(file.metadata()?.len().saturating_sub(bytes_max)))?;
        read_at_most(file, bytes_max)
    }

    pub fn has_content(&self, content: &[u8]) -> bool {
        self.read(content.len() as u64).is_ok_and(|present| present == content)
    }

    /// Replaces the content in place, so that bind mounts of the file show it.
    pub fn overwrite(&self, content: &[u8]) -> io::Result<()> {
        self.reopen(OFlags::WRONLY | OFlags::TRUNC)?.write_all(content)
    }

    pub fn set_mode(&self, mode: u32) -> io::Result<()> {
        fs::set_permissions(path_of(&self.0), std::os::unix::fs::PermissionsExt::from_mode(mode))
    }
}

fn read_at_most(file: File, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    file.take(bytes_max).read_to_end(&mut content)?;
    Ok(content)
}

/// Opens a path with `O_PATH`. Fails with `EXDEV` if it leads out of `root`.
pub fn open_beneath(root: &OwnedFd, path: &Path) -> Result<OwnedFd, Errno> {
    const ATTEMPTS: usize = 100;
    let how = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
    // EAGAIN means that part of the path was renamed during the lookup.
    let mut attempts = (0..ATTEMPTS).map(|_| openat2(root, path, AS_PATH, Mode::empty(), how));
    attempts.find(|opened| !matches!(opened, Err(Errno::AGAIN))).unwrap_or(Err(Errno::AGAIN))
}

#[cfg(test)]
mod tests {
    use std::{
        io::ErrorKind,
        os::unix::fs::{FileExt, symlink},
        process::{Command, Stdio},
    };

    use super::*;
    use crate::file_tree::archive::pack;

    #[test]
    fn huge_files_are_read_only_in_part() {
        let huge = tempfile::NamedTempFile::new().unwrap();
        huge.as_file().write_all_at(b"start", 0).unwrap();
        huge.as_file().write_all_at(b"end", 1 << 40).unwrap();
        let file = UntrustedFile::at(huge.path()).unwrap();
        assert!(file.read_start(5).unwrap() == b"start" && file.read_end(3).unwrap() == b"end");
        assert_eq!(file.read(4096).unwrap_err().kind(), ErrorKind::FileTooLarge);
        assert!(!file.has_content(b"start"));
        file.overwrite(b"start").unwrap();
        assert!(file.has_content(b"start") && file.read_end(4096).unwrap() == b"start");
    }

    #[test]
    fn links_fifos_and_directories_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name| dir.path().join(name);
        symlink("target", path("link")).unwrap();
        nix::unistd::mkfifo(&path("fifo"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        fs::create_dir(path("directory")).unwrap();
        for name in ["link", "fifo", "directory"] {
            assert_eq!(UntrustedFile::create(&path(name)).err().unwrap().kind(), ErrorKind::InvalidInput, "{name}");
        }
        assert!(!path("target").exists() && UntrustedFile::following_links(&path("fifo")).is_err());
    }

    /// Runs `test` while another process holds a write lease. `on_break` is that process's handler for SIGIO.
    fn with_lease(on_break: &str, test: impl FnOnce(&Path)) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("leased");
        let script = format!(
            "$SIG{{IO}} = {on_break}; open(F, '>', shift) && fcntl(F, {}, {}) or die $!; syswrite(STDOUT, 1); <STDIN>",
            libc::F_SETLEASE,
            libc::F_WRLCK
        );
        let mut command = Command::new("perl");
        let mut holder =
            command.args(["-e", &script]).arg(&path).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        holder.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        test(&path);
        holder.wait().unwrap();
    }

    #[test]
    fn a_lease_fails_reads_writes_and_archives_instead_of_blocking_them() {
        with_lease("'IGNORE'", |path| {
            let file = UntrustedFile::create(path).unwrap();
            assert_eq!(file.read(1).unwrap_err().kind(), ErrorKind::WouldBlock);
            assert_eq!(file.overwrite(b"").unwrap_err().kind(), ErrorKind::WouldBlock);
            let error = pack(path.parent().unwrap(), &mut io::sink()).unwrap_err();
            assert_eq!(error.to_string(), "cannot open \"data/leased\": a process holds a lease on the file");
        });
    }

    #[test]
    fn an_archive_includes_a_file_whose_lease_is_released_on_request() {
        with_lease("sub { close F }", |path| pack(path.parent().unwrap(), &mut io::sink()).unwrap());
    }
}
