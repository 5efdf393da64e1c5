//! The files of one container log: `x.log`, and the rotated `x.log.1` and so on.
//!
//! Files are identified by inode and kept open, so they can be read to the end after they were renamed or removed.

use std::{
    collections::VecDeque,
    ffi::OsString,
    fs::File,
    io,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    time::Duration,
};

use files::file_tree::UntrustedFile;

use super::format::{Entry, LogFormat};

const CHUNK_BYTES: usize = 64 * 1024;
/// Longer entries are the result of a power failure.
const ENTRY_BYTES_MAX: usize = 1024 * 1024;
/// Limits the open files (10 MiB each) for a slow reader: most of them have been removed.
const HELD_MAX: usize = 8;

/// Device and inode.
type FileId = (u64, u64);

struct LogFile {
    file: File,
    id: FileId,
}

impl LogFile {
    fn open(path: &Path) -> io::Result<Self> {
        // Log collectors can write to these directories.
        let file = UntrustedFile::at(path)?.stream()?;
        let id = id(&file.metadata()?);
        Ok(Self { file, id })
    }
}

fn id(metadata: &std::fs::Metadata) -> FileId {
    (metadata.dev(), metadata.ino())
}

pub struct LogFiles {
    format: LogFormat,
    path: PathBuf,
    /// Oldest first, never empty. The first one is being read.
    files: VecDeque<LogFile>,
    /// Position in the first file.
    offset: u64,
    /// The beginning of an incomplete entry.
    part: Vec<u8>,
}

impl LogFiles {
    /// Opens the log at its beginning.
    pub fn open(format: LogFormat, path: PathBuf) -> io::Result<Self> {
        Ok(Self { format, files: open_all(&path)?.into(), path, offset: 0, part: Vec::new() })
    }

    /// Opens the log after the newest entry that `is_last` accepts, or else at its beginning.
    pub fn open_after(format: LogFormat, path: PathBuf, mut is_last: impl FnMut(&Entry) -> bool) -> io::Result<Self> {
        let mut files = open_all(&path)?;
        let (mut first, mut offset) = (0, 0);
        for (index, file) in files.iter().enumerate().rev() {
            if let Some(end) = find_backwards(format, &file.file, &mut is_last)? {
                (first, offset) = (index, end);
                break;
            }
        }
        files.drain(..first);
        Ok(Self { format, path, files: files.into(), offset, part: Vec::new() })
    }

    /// Reads a chunk and passes on the entries that are complete. False if there is nothing more to read for now.
    pub fn read(&mut self, follow: bool, mut each: impl FnMut(&Entry)) -> io::Result<bool> {
        let Some(first) = self.files.front() else { return Ok(false) };
        let mut chunk = vec![0; CHUNK_BYTES];
        let size = first.file.read_at(&mut chunk, self.offset)?;
        if size == 0 {
            return self.next_file(follow);
        }
        self.offset += size as u64;
        self.part.extend_from_slice(&chunk[..size]);
        let mut whole = 0;
        while let Some(size) = self.format.first_size(&self.part[whole..]) {
            if let Some(entry) = self.format.parse(&self.part[whole..whole + size]) {
                each(&entry);
            }
            whole += size;
        }
        self.part.drain(..whole);
        if self.part.len() > ENTRY_BYTES_MAX {
            self.part.clear();
        }
        Ok(true)
    }

    /// Continues with the next file. False if there is none.
    fn next_file(&mut self, follow: bool) -> io::Result<bool> {
        if let (Some(first), Some(next)) = (self.files.front(), self.files.get(1)) {
            // Containerd creates the next file before it closes this one, but writes to only one at a time.
            if self.files.len() > 2 || next.file.metadata()?.len() > 0 {
                if first.file.metadata()?.len() <= self.offset {
                    self.files.pop_front();
                    (self.offset, self.part) = (0, Vec::new());
                }
                return Ok(true);
            }
        }
        if !follow {
            return Ok(false);
        }
        if self.files.front().map(|last| last.file.metadata()).transpose()?.is_some_and(|now| now.len() < self.offset) {
            // The file was truncated.
            (self.offset, self.part) = (0, Vec::new());
            return Ok(true);
        }
        let known = self.files.len();
        self.track()?;
        Ok(self.files.len() > known)
    }

    /// Opens the files created since the last call.
    ///
    /// # Errors
    /// Lines were lost because the reader is too slow.
    pub fn track(&mut self) -> io::Result<()> {
        let Some(newest) = self.files.back().map(|file| file.id) else { return Ok(()) };
        // During a rotation the file does not exist for a moment.
        if !std::fs::metadata(&self.path).is_ok_and(|now| id(&now) != newest) {
            return Ok(());
        }
        let mut files = open_all(&self.path)?;
        let known = files.iter().position(|file| file.id == newest);
        files.drain(..known.map_or(0, |known| known + 1));
        self.files.extend(files);
        if known.is_none() || self.files.len() > HELD_MAX {
            return Err(io::Error::other(
                "log lines were lost: the container is logging faster than its output can be read",
            ));
        }
        Ok(())
    }
}

/// Opens all files of a log, oldest first.
fn open_all(path: &Path) -> io::Result<Vec<LogFile>> {
    const TRIES: usize = 50;
    const PAUSE: Duration = Duration::from_millis(2);
    for _ in 0..TRIES {
        let newest = match LogFile::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // The log is being rotated, or was removed.
                std::thread::sleep(PAUSE);
                continue;
            }
            newest => newest?,
        };
        let newest_id = newest.id;
        let mut files = vec![newest];
        for number in 1.. {
            let mut rotated = OsString::from(path);
            rotated.push(format!(".{number}"));
            match LogFile::open(Path::new(&rotated)) {
                Ok(file) => files.push(file),
                Err(error) if error.kind() == io::ErrorKind::NotFound => break,
                Err(error) => return Err(error),
            }
        }
        // If the newest file is still the same, no rotation happened while the others were opened.
        if std::fs::metadata(path).is_ok_and(|now| id(&now) == newest_id) {
            files.reverse();
            return Ok(files);
        }
    }
    Err(io::Error::new(io::ErrorKind::NotFound, format!("{} does not exist", path.display())))
}

/// Where the last entry of a file ends that `is_wanted` accepts.
fn find_backwards(
    format: LogFormat,
    file: &File,
    mut is_wanted: impl FnMut(&Entry) -> bool,
) -> io::Result<Option<u64>> {
    let mut start = file.metadata()?.len();
    // Data after `start` that has not been passed on.
    let mut left: Vec<u8> = Vec::new();
    loop {
        while let Some(size) = format.last_size(&left, start) {
            let entry = format.parse(&left[left.len() - size..]);
            if entry.is_some_and(|entry| is_wanted(&entry)) {
                return Ok(Some(start + left.len() as u64));
            }
            left.truncate(left.len() - size);
        }
        if start == 0 {
            return Ok(None);
        }
        let size = start.min(CHUNK_BYTES as u64);
        start -= size;
        let mut chunk = vec![0; size as usize];
        file.read_exact_at(&mut chunk, start)?;
        chunk.append(&mut left);
        left = chunk;
    }
}
