//! A tar.gz of bounded size, which only its owner may read. It gets its name once it is whole, and replaces no file.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use flate2::{Compression, write::GzEncoder};
use jiff::Timestamp;
use tempfile::NamedTempFile;

/// Both before compression.
pub const FILE_BYTES_MAX: usize = 8 << 20;
const BYTES_MAX: usize = 64 << 20;

pub struct Archive {
    path: PathBuf,
    tar: tar::Builder<GzEncoder<NamedTempFile>>,
    room_bytes: usize,
    missing: Vec<String>,
}

impl Archive {
    pub fn create(path: &Path) -> Result<Self> {
        ensure!(!path.exists(), "{} already exists: specify a different file with --to", path.display());
        let file = NamedTempFile::new_in(path.parent().unwrap_or(path))
            .with_context(|| format!("cannot create {}", path.display()))?;
        let tar = tar::Builder::new(GzEncoder::new(file, Compression::default()));
        Ok(Self { path: path.to_owned(), tar, room_bytes: BYTES_MAX, missing: Vec::new() })
    }

    /// Adds the whole lines that fit.
    pub fn add(&mut self, name: &str, content: &str) -> Result<()> {
        let (mut content, room) = (content.as_bytes(), self.room_bytes.min(FILE_BYTES_MAX));
        if content.len() > room {
            content = &content[..content[..room].iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1)];
            self.note_missing(name, &format!("truncated after {} bytes", content.len()));
        }
        self.room_bytes -= content.len();
        self.append(name, content)
    }

    pub fn note_missing(&mut self, name: &str, why: &str) {
        self.missing.push(format!("{name}: {why}\n"));
    }

    /// Returns the number of missing parts.
    pub fn finish(mut self) -> Result<usize> {
        let missing = self.missing.concat();
        self.append("missing.txt", missing.as_bytes())?;
        let file = self.tar.into_inner().and_then(GzEncoder::finish);
        let named = file.and_then(|file| file.persist_noclobber(&self.path).map_err(|failed| failed.error));
        named.with_context(|| format!("cannot write {}", self.path.display()))?;
        Ok(self.missing.len())
    }

    fn append(&mut self, name: &str, content: &[u8]) -> Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(Timestamp::now().as_second().unsigned_abs());
        let appended = self.tar.append_data(&mut header, format!("forestay-support/{name}"), content);
        appended.with_context(|| format!("cannot write {}", self.path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_does_not_fit_is_cut_at_a_line_and_an_unfinished_archive_leaves_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let mut archive = Archive { room_bytes: 10, ..Archive::create(&folder.path().join("bundle")).unwrap() };
        archive.add("a", "one\ntwo\nthree\n").unwrap();
        archive.add("b", "four\n").unwrap();
        assert_eq!(archive.missing, ["a: truncated after 8 bytes\n", "b: truncated after 0 bytes\n"]);
        drop(archive);
        assert_eq!(folder.path().read_dir().unwrap().count(), 0);
    }
}
