//! Container logs, read from the files that the runtime writes.
//!
//! Docker's own log stream loses and repeats lines when the files are rotated.

mod copy;
mod entry;
mod files;
mod folders;
mod format;
mod rotation;

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::{StreamExt, stream::BoxStream};
use kubelet_host::tasks;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::{Error, LogOptions};
use ::files::disk_use::FileUse;
pub use copy::{FILE_BYTES_MAX, LogCopy, rotated};
use entry::{FOLLOWED_PART_BYTES, Lines, Tail};
use files::LogFiles;
pub use folders::{LogFolders, log_path, pod_directory};
pub use format::LogFormat;
pub use rotation::{LogWriter, rotate_logs};

/// What a log takes of the disk, with its rotated files.
pub fn disk_use(log: &Path) -> FileUse {
    let name = log.file_name().unwrap_or_default().as_encoded_bytes();
    let entries = log.parent().and_then(|folder| fs::read_dir(folder).ok()).into_iter().flatten().flatten();
    let own = entries.filter(|entry| entry.file_name().as_encoded_bytes().starts_with(name));
    own.filter_map(|entry| ::files::disk_use::disk_use(&entry.path()).ok()).sum()
}

/// How often new output and rotated files are looked for.
const POLL: Duration = Duration::from_millis(100);

/// Chunks buffered for a slow reader.
const WAITING_MAX: usize = 2;

/// Streams the existing output. With `follow` also new output, until `ended` completes.
///
/// # Errors
/// The files cannot be opened.
pub async fn read(
    format: LogFormat,
    path: PathBuf,
    options: &LogOptions,
    ended: impl Future<Output = ()> + Send + 'static,
) -> io::Result<BoxStream<'static, Result<Bytes, Error>>> {
    let (follow, options) = (options.follow, options.clone());
    let log = tasks::blocking(move || Log::open(format, path, &options)).await.map_err(io::Error::other)??;
    let (sender, receiver) = mpsc::channel(WAITING_MAX);
    tasks::spawn(async move {
        if let Err(error) = send(log, follow, ended, &sender).await {
            // The error is lost if the reader is gone.
            let _ = sender.send(Err(Error::Refused(format!("cannot read the container's log: {error}")))).await;
        }
    });
    Ok(ReceiverStream::new(receiver).boxed())
}

struct Log {
    files: LogFiles,
    tail: Tail,
    lines: Lines,
    /// Keeps a tail at its length while the log grows, as in Kubernetes' `ReadLogs`. None: no limit.
    lines_left: Option<usize>,
    tracked_at: Instant,
}

impl Log {
    fn open(format: LogFormat, path: PathBuf, options: &LogOptions) -> io::Result<Self> {
        let tail_lines = options.tail_lines.map(|lines| usize::try_from(lines).unwrap_or(0));
        let mut tail = tail_lines.map(Tail::new).unwrap_or_default();
        let files = match tail_lines {
            Some(_) => LogFiles::open_after(format, path, |entry| tail.starts_after(entry))?,
            None => LogFiles::open(format, path)?,
        };
        Ok(Self {
            files,
            tail,
            lines: Lines::new(options.timestamps, options.since),
            lines_left: tail_lines.filter(|_| !options.follow),
            tracked_at: Instant::now(),
        })
    }

    /// The next lines; empty if there are none for now.
    fn next(&mut self, follow: bool) -> io::Result<Vec<u8>> {
        if follow && self.tracked_at.elapsed() >= POLL {
            self.track()?;
        }
        let mut text = Vec::new();
        let mut has_more = true;
        while text.is_empty() && has_more && self.lines_left != Some(0) {
            has_more = self.files.read(follow, |entry| {
                if self.lines_left != Some(0) && self.tail.includes(entry) {
                    self.lines.push(entry, &mut text);
                    self.lines_left = self.lines_left.map(|left| left - usize::from(entry.ends_line()));
                }
            })?;
        }
        Ok(text)
    }

    /// Opens new files before they are removed, even if the reader is slow.
    fn track(&mut self) -> io::Result<()> {
        self.tracked_at = Instant::now();
        self.files.track()
    }
}

async fn send(
    mut log: Log,
    follow: bool,
    ended: impl Future<Output = ()>,
    sender: &mpsc::Sender<Result<Bytes, Error>>,
) -> io::Result<()> {
    let mut ended = std::pin::pin!(ended);
    let mut is_last = !follow;
    loop {
        let text;
        (log, text) = tasks::blocking(move || {
            let text = log.next(follow);
            (log, text)
        })
        .await
        .map_err(io::Error::other)?;
        let mut text = Bytes::from(text?);
        if text.is_empty() && log.lines_left != Some(0) {
            text = log.lines.flush(if is_last { 0 } else { FOLLOWED_PART_BYTES }).into();
        }
        if text.is_empty() {
            if is_last {
                return Ok(());
            }
            tokio::select! {
                () = sender.closed() => return Ok(()),
                // The output is complete now, but may have grown since the last read.
                () = &mut ended => is_last = true,
                () = tokio::time::sleep(POLL) => {}
            }
            continue;
        }
        loop {
            tokio::select! {
                permit = sender.reserve() => {
                    let Ok(permit) = permit else { return Ok(()) };
                    permit.send(Ok(text));
                    break;
                }
                () = tokio::time::sleep(POLL), if follow => log.track()?,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, io::Write, path::Path};

    use super::*;

    /// Writes logs as Docker does: an entry for each line, with rotation.
    pub struct Writer {
        pub format: LogFormat,
        pub path: PathBuf,
        written: usize,
    }

    impl Writer {
        pub fn new(format: LogFormat, dir: &Path) -> Self {
            let path = dir.join(format!("{format:?}")).with_extension("log");
            fs::write(&path, "").unwrap();
            Self { format, path, written: 0 }
        }

        pub fn write_entry(&self, text: &str, second: u32) {
            self.write(&self.format.encode(text, format!("2026-01-01T00:00:{second:02}.5Z").parse().unwrap()));
        }

        fn write(&self, bytes: &[u8]) {
            fs::OpenOptions::new().append(true).open(&self.path).unwrap().write_all(bytes).unwrap();
        }

        pub fn count(&mut self, lines: usize) {
            for _ in 0..lines {
                self.written += 1;
                self.write_entry(&format!("{}\n", self.written), 0);
            }
        }

        pub fn rotate(&self) {
            let first = self.path.with_extension("log.1");
            let _ = fs::remove_file(&first);
            fs::rename(&self.path, &first).unwrap();
            fs::write(&self.path, "").unwrap();
        }
    }

    async fn text(writer: &Writer, options: LogOptions) -> String {
        let log = read(writer.format, writer.path.clone(), &options, std::future::pending()).await.unwrap();
        String::from_utf8(log.map(Result::unwrap).collect::<Vec<_>>().await.concat()).unwrap()
    }

    fn log(writer: &Writer) -> Log {
        Log::open(writer.format, writer.path.clone(), &LogOptions::default()).unwrap()
    }

    #[test]
    fn a_tail_grows_with_the_log_only_if_it_is_followed() {
        for (follow, expected) in [(false, "2\n3\n"), (true, "2\n3\n4\n5\n")] {
            let dir = tempfile::tempdir().unwrap();
            let mut writer = Writer::new(LogFormat::Local, dir.path());
            writer.count(3);
            let options = LogOptions { tail_lines: Some(2), follow, ..Default::default() };
            let mut log = Log::open(writer.format, writer.path.clone(), &options).unwrap();
            writer.count(2);
            assert_eq!([log.next(follow).unwrap(), log.next(follow).unwrap()].concat(), expected.as_bytes());
        }
    }

    /// Docker's own stream lost or repeated lines at each rotation.
    #[test]
    fn a_followed_log_has_every_line_once_across_rotations() {
        let dir = tempfile::tempdir().unwrap();
        let mut writer = Writer::new(LogFormat::Local, dir.path());
        writer.count(1000);
        writer.rotate();
        writer.count(1000);
        let mut log = log(&writer);
        let mut output = log.next(true).unwrap();
        // A slow reader: most of these files are deleted before they are read.
        for _ in 0..5 {
            writer.rotate();
            writer.count(1000);
            log.track().unwrap();
        }
        for _ in 0..5 {
            writer.count(500);
            writer.rotate();
            writer.count(500);
            while let Some(text) = Some(log.next(true).unwrap()).filter(|text| !text.is_empty()) {
                output.extend_from_slice(&text);
            }
        }
        let expected: String = (1..=writer.written).map(|line| format!("{line}\n")).collect();
        assert!(output == expected.as_bytes(), "{} of {} bytes", output.len(), expected.len());
    }

    #[test]
    fn lines_that_were_lost_are_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let mut writer = Writer::new(LogFormat::Local, dir.path());
        let mut log = log(&writer);
        for _ in 0..3 {
            writer.count(1);
            writer.rotate();
        }
        assert!(log.track().unwrap_err().to_string().contains("lines were lost"));
    }

    #[tokio::test]
    async fn a_followed_log_ends_with_its_container() {
        let dir = tempfile::tempdir().unwrap();
        let mut writer = Writer::new(LogFormat::Local, dir.path());
        writer.count(3);
        let options = LogOptions { follow: true, ..Default::default() };
        let log = read(writer.format, writer.path.clone(), &options, std::future::ready(())).await.unwrap();
        assert_eq!(log.map(Result::unwrap).collect::<Vec<_>>().await.concat(), b"1\n2\n3\n");
    }

    #[tokio::test]
    async fn tail_counts_lines_across_files_and_partial_entries() {
        let dir = tempfile::tempdir().unwrap();
        for format in LogFormat::ALL {
            let mut writer = Writer::new(format, dir.path());
            writer.count(20_000);
            writer.rotate();
            writer.write_entry("long ", 1);
            writer.write_entry("line\n", 1);
            writer.write_entry("prompt> ", 2);
            let tail = |lines| text(&writer, LogOptions { tail_lines: Some(lines), ..Default::default() });
            assert_eq!(tail(0).await, "");
            assert_eq!(tail(1).await, "prompt> ");
            assert_eq!(tail(2).await, "long line\nprompt> ");
            assert_eq!(tail(4).await, "19999\n20000\nlong line\nprompt> ");
            assert!(tail(1_000_000).await.starts_with("1\n2\n"));
        }
    }

    #[tokio::test]
    async fn timestamps_are_printed_and_filter_lines() {
        let dir = tempfile::tempdir().unwrap();
        for format in LogFormat::ALL {
            let writer = Writer::new(format, dir.path());
            writer.write_entry("one\n", 1);
            writer.write_entry("tw", 2);
            writer.write_entry("o\n", 3);
            let since = Some("2026-01-01T00:00:02Z".parse().unwrap());
            let options = LogOptions { timestamps: true, since, ..Default::default() };
            assert_eq!(text(&writer, options).await, "2026-01-01T00:00:02.500000000Z two\n");
        }
    }

    #[tokio::test]
    async fn invalid_entries_after_a_power_failure_are_skipped() {
        let dir = tempfile::tempdir().unwrap();
        for format in LogFormat::ALL {
            let writer = Writer::new(format, dir.path());
            writer.write_entry("one\n", 1);
            let truncated = format.encode("half\n", jiff::Timestamp::UNIX_EPOCH);
            writer.write(&[&truncated[..12], b"\n\0\0\0"].concat());
            writer.write_entry("two\n", 2);
            writer.write(&truncated[..12]);
            for tail_lines in [None, Some(2), Some(3)] {
                assert_eq!(text(&writer, LogOptions { tail_lines, ..Default::default() }).await, "one\ntwo\n");
            }
            assert_eq!(text(&writer, LogOptions { tail_lines: Some(1), ..Default::default() }).await, "two\n");
        }
    }

    #[tokio::test]
    async fn partial_entries_are_joined_per_stream() {
        let dir = tempfile::tempdir().unwrap();
        let writer = Writer::new(LogFormat::Cri, dir.path());
        let write = |entries: &str| {
            for entry in entries.split('|') {
                writer.write(format!("2026-01-01T00:00:00Z std{entry}\n").as_bytes());
            }
        };
        write("out F first|out P load|err P warn|out P ing ");
        let mut followed = log(&writer);
        assert_eq!(followed.next(true).unwrap(), b"first\n");
        writer.rotate();
        write("err F ing|err F again|err P prompt|out F done|err P >");
        assert_eq!(followed.next(true).unwrap(), b"warning\nagain\nloading done\n");
        let lines = ["first\n", "warning\n", "again\n", "loading done\n", "prompt>"];
        assert_eq!(text(&writer, LogOptions::default()).await, lines.concat());
        for count in 0..=5_u8 {
            let options = LogOptions { tail_lines: Some(count.into()), ..Default::default() };
            assert_eq!(text(&writer, options).await, lines[usize::from(5 - count)..].concat());
        }
    }
}
