//! A copy of one container's log in the format of CRI: `TIME STREAM F|P TEXT`.
//!
//! The copy is its own checkpoint: it goes on after the entry that its last line was made from.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use super::{
    files::LogFiles,
    format::{Entry, LogFormat},
};

/// The size from which on a copy is rotated: Kubernetes' `containerLogMaxSize`.
pub const FILE_BYTES_MAX: u64 = 10 << 20;
/// Chunks of 64 KiB that one call reads, so that one container does not take all of the kubelet's time.
const CHUNKS_MAX: usize = 32;
/// Holds the last lines of a copy: Docker splits lines at 16 KiB.
const TAIL_BYTES: u64 = 128 << 10;

pub struct LogCopy {
    source: LogFiles,
    path: PathBuf,
    file: File,
    bytes: u64,
}

impl LogCopy {
    /// Opens the copy at `path`, and Docker's log where the copy ends.
    pub fn open(format: LogFormat, source: PathBuf, path: PathBuf) -> io::Result<Self> {
        let file = open(&path)?;
        let (bytes, mut last) = last_line(&file)?;
        // A crash may have left a part of a line.
        if file.metadata()?.len() > bytes {
            file.set_len(bytes)?;
        }
        if last.is_empty() && rotated(&path).exists() {
            (_, last) = last_line(&open(&rotated(&path))?)?;
        }
        let source = match last.is_empty() {
            true => LogFiles::open(format, source),
            false => LogFiles::open_after(format, source, |entry| {
                let mut lines = Vec::new();
                to_cri(entry, &mut lines);
                lines.ends_with(&last)
            }),
        };
        Ok(Self { source: source?, path, file, bytes })
    }

    /// Copies new entries. True if it has reached the end of the log. After an error the copy must be opened again.
    pub fn advance(&mut self) -> io::Result<bool> {
        self.source.track()?;
        let mut lines = Vec::new();
        for _ in 0..CHUNKS_MAX {
            if !self.source.read(true, |entry| to_cri(entry, &mut lines))? {
                return Ok(true);
            }
            if self.bytes >= FILE_BYTES_MAX && !lines.is_empty() {
                fs::rename(&self.path, rotated(&self.path))?;
                (self.file, self.bytes) = (open(&self.path)?, 0);
            }
            self.file.write_all(&lines)?;
            self.bytes += lines.len() as u64;
            lines.clear();
        }
        Ok(false)
    }
}

/// Where the earlier lines of a copy are.
pub fn rotated(path: &Path) -> PathBuf {
    path.with_extension("log.1")
}

/// Log collectors may write to these folders, too.
fn open(path: &Path) -> io::Result<File> {
    let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
    // trusted: does not block or follow links, and is read in chunks
    let file = File::options().read(true).append(true).create(true).mode(0o640).custom_flags(flags).open(path)?;
    if file.metadata()?.is_file() { Ok(file) } else { Err(io::Error::other("not a regular file")) }
}

/// The last complete line of a file, and where it ends.
fn last_line(file: &File) -> io::Result<(u64, Vec<u8>)> {
    let is_newline = |byte: &u8| *byte == b'\n';
    let mut end = file.metadata()?.len();
    while end > 0 {
        let start = end.saturating_sub(TAIL_BYTES);
        let mut tail = vec![0; (end - start) as usize];
        file.read_exact_at(&mut tail, start)?;
        match tail.iter().rposition(is_newline) {
            Some(last) if last + 1 == tail.len() => {
                let begin = tail[..last].iter().rposition(is_newline).map_or(0, |before| before + 1);
                return Ok((end, tail.split_off(begin)));
            }
            Some(last) => end = start + last as u64 + 1,
            None => end = start,
        }
    }
    Ok((0, Vec::new()))
}

/// Follows `parseCRILog` of Kubernetes' client of CRI. Pure.
fn to_cri(entry: &Entry, lines: &mut Vec<u8>) {
    let stream = if entry.is_stderr { "stderr" } else { "stdout" };
    for part in entry.text.split_inclusive(|byte| *byte == b'\n') {
        let (tag, text) = part.strip_suffix(b"\n").map_or(('P', part), |text| ('F', text));
        write!(lines, "{:.9} {stream} {tag} ", entry.time).expect("memory takes all that is written");
        lines.extend_from_slice(text);
        lines.push(b'\n');
    }
}

#[cfg(test)]
mod tests {
    use super::{super::tests::Writer, *};

    fn copy(writer: &Writer, path: &Path) {
        let mut copy = LogCopy::open(writer.format, writer.path.clone(), path.to_owned()).unwrap();
        while !copy.advance().unwrap() {}
    }

    fn texts(path: &Path) -> Vec<String> {
        let lines = fs::read_to_string(path).unwrap();
        lines.lines().map(|line| line.splitn(4, ' ').nth(3).unwrap().to_owned()).collect()
    }

    #[test]
    fn entries_of_both_drivers_become_full_and_partial_lines() {
        for format in LogFormat::ALL {
            let dir = tempfile::tempdir().unwrap();
            let (writer, path) = (Writer::new(format, dir.path()), dir.path().join("0.log"));
            for text in ["one\n", "\n", "tw", "o\n"] {
                writer.write_entry(text, 1);
            }
            copy(&writer, &path);
            let expected =
                ["F one", "F ", "P tw", "F o"].map(|end| format!("2026-01-01T00:00:01.500000000Z stdout {end}\n"));
            assert_eq!(fs::read_to_string(&path).unwrap(), expected.concat());
        }
    }

    #[test]
    fn a_copy_that_was_cut_anywhere_goes_on_with_each_line_once() {
        let dir = tempfile::tempdir().unwrap();
        let (mut writer, path) = (Writer::new(LogFormat::Local, dir.path()), dir.path().join("0.log"));
        writer.count(2);
        writer.rotate();
        writer.count(1);
        copy(&writer, &path);
        assert_eq!(texts(&path), ["1", "2", "3"]);
        let whole = fs::read(&path).unwrap();
        // A power failure leaves zeros.
        for (kept, zeros) in (0..=whole.len()).map(|kept| (kept, 0)).chain([(50, 300_000)]) {
            fs::write(&path, [&whole[..kept], &vec![0; zeros]].concat()).unwrap();
            copy(&writer, &path);
            assert!(fs::read(&path).unwrap() == whole, "cut at {kept}");
        }
        fs::rename(&path, rotated(&path)).unwrap();
        writer.count(1);
        copy(&writer, &path);
        assert_eq!(texts(&path), ["4"], "cut in a rotation");
        for _ in 0..2 {
            writer.rotate();
            writer.count(1);
        }
        copy(&writer, &path);
        assert_eq!(texts(&path), ["4", "5", "6"], "Docker has dropped the last line that was copied");
    }

    #[test]
    fn a_copy_has_two_files_of_limited_size() {
        let dir = tempfile::tempdir().unwrap();
        let (writer, path) = (Writer::new(LogFormat::Local, dir.path()), dir.path().join("0.log"));
        for number in 0..1500 {
            writer.write_entry(&format!("{number:016000}\n"), 0);
        }
        copy(&writer, &path);
        let files = [rotated(&path), path];
        assert!(files.iter().all(|file| fs::metadata(file).unwrap().len() < FILE_BYTES_MAX + TAIL_BYTES));
        let numbers: Vec<u32> = files.iter().flat_map(|file| texts(file)).map(|text| text.parse().unwrap()).collect();
        assert!(numbers.len() > 650 && numbers.iter().copied().eq(numbers[0]..1500), "{numbers:?}");
    }

    #[test]
    fn a_link_in_the_place_of_a_copy_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let (writer, path) = (Writer::new(LogFormat::Local, dir.path()), dir.path().join("0.log"));
        std::os::unix::fs::symlink(dir.path().join("other"), &path).unwrap();
        assert!(LogCopy::open(writer.format, writer.path, path).is_err());
        assert!(!dir.path().join("other").exists());
    }
}
