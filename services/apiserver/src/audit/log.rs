//! The audit log's file: one event a line, written by a thread of its own, and rotated by size.
//!
//! It never delays a request: events that do not fit into the queue, or not onto the disk, are lost and counted.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, BufWriter, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use bytes::Bytes;
use jiff::{Timestamp, ToSpan, tz::TimeZone};
use process_runtime::clock::{self, Clock};
use tracing::warn;

/// Size of the events that wait for the disk.
const QUEUED_BYTES_MAX: usize = 32 << 20;
const QUEUED_EVENTS_MAX: usize = 65_536;
/// How long startup waits for the file. Opening blocks on a dead NFS server, or on a pipe without a reader.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval of warnings while events are lost.
pub(super) const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// The end of a rotated file's name, before its extension.
const BACKUP_TIME: &str = "%Y-%m-%dT%H-%M-%S%.3f";

/// Where events go, and how long they are kept. 0 stands for no limit, as in kube-apiserver's flags.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogOptions {
    /// `-` is the standard output.
    pub path: PathBuf,
    pub age_days_max: u32,
    pub backups_max: u32,
    /// 100 if it is 0.
    pub size_mib_max: u64,
}

impl LogOptions {
    fn file_bytes_max(&self) -> u64 {
        if self.size_mib_max == 0 { 100 << 20 } else { self.size_mib_max.saturating_mul(1 << 20) }
    }

    /// The total size of all files, if their number is limited.
    pub(super) fn capacity_bytes(&self) -> Option<u64> {
        (self.backups_max > 0).then(|| self.file_bytes_max().saturating_mul(u64::from(self.backups_max) + 1))
    }
}

/// The file system of a log whose number of files is not limited.
#[derive(Clone, Copy)]
struct Disk {
    total_bytes: u64,
    free_bytes: u64,
}

impl Disk {
    fn of(file: &File) -> Option<Self> {
        // A device or a pipe takes no space.
        file.metadata().ok().filter(fs::Metadata::is_file)?;
        let stats = nix::sys::statvfs::fstatvfs(file).ok().filter(|stats| stats.blocks() > 0)?;
        let bytes = |blocks: u64| blocks.saturating_mul(stats.fragment_size());
        Some(Self { total_bytes: bytes(stats.blocks()), free_bytes: bytes(stats.blocks_available()) })
    }

    /// Free space is checked at each rotation, so one file must be much smaller than the reserve.
    fn file_bytes_max(self) -> u64 {
        self.total_bytes / 20
    }

    /// How many of the rotated files with these sizes, oldest first, to delete so that a fifth of the disk is free.
    ///
    /// A tenth of the disk is always kept: otherwise anyone who can fill the disk could erase the log.
    fn surplus(self, sizes: &[u64]) -> usize {
        let (mut free, mut kept) = (self.free_bytes, sizes.iter().sum::<u64>());
        let is_deleted = |size: &&u64| {
            let is_low = free < self.total_bytes / 5;
            (free, kept) = (free + **size, kept - **size);
            is_low && kept >= self.total_bytes / 10
        };
        sizes.iter().take_while(is_deleted).count()
    }
}

/// A handle to the writing thread, which ends when the last one is dropped.
#[derive(Clone, Debug)]
pub(super) struct Log {
    lines: mpsc::SyncSender<Bytes>,
    queued_bytes: Arc<AtomicUsize>,
    lost: Arc<AtomicUsize>,
}

impl Log {
    /// # Errors
    /// Returns an error if the path is wrong. A full, failing or hanging disk is not an error.
    pub fn open(options: LogOptions) -> Result<Self> {
        let (lines, received) = mpsc::sync_channel(QUEUED_EVENTS_MAX);
        let log = Self { lines, queued_bytes: Arc::default(), lost: Arc::default() };
        let path = options.path.display().to_string();
        let mut writer = Writer::new(options, clock::system());
        let (report, opened) = mpsc::channel();
        let Self { queued_bytes, lost, .. } = log.clone();
        let write = move || {
            let _ = report.send(if writer.is_standard_output() { Ok(()) } else { writer.open_file() });
            let mut warned: Option<Instant> = None;
            while let Ok(first) = received.recv() {
                // One flush for all that wait.
                let batch: Vec<Bytes> = std::iter::once(first).chain(received.try_iter()).collect();
                queued_bytes.fetch_sub(batch.iter().map(Bytes::len).sum(), Ordering::Relaxed);
                let Err(error) = writer.write(&batch) else { continue };
                lost.fetch_add(batch.len(), Ordering::Relaxed);
                if warned.is_none_or(|warned| warned.elapsed() >= WARNING_INTERVAL) {
                    warn!(%error, "cannot write the audit log: events will be lost until this is fixed");
                    warned = Some(Instant::now());
                }
            }
        };
        thread::Builder::new()
            .name("audit-log".to_owned())
            .spawn(write)
            .context("cannot start the audit log thread")?;
        match opened.recv_timeout(OPEN_TIMEOUT).unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(()) => {}
            Err(error) if is_wrong_path(&error) => {
                return Err(error).context(format!("cannot open the audit log {path}"));
            }
            Err(error) => warn!(path, %error, "cannot open the audit log: events may be lost until this is fixed"),
        }
        Ok(log)
    }

    /// Writes a line soon, if there is room.
    pub fn write(&self, line: Bytes) {
        let length = line.len();
        let has_room = self.queued_bytes.fetch_add(length, Ordering::Relaxed) + length <= QUEUED_BYTES_MAX;
        if !has_room || self.lines.try_send(line).is_err() {
            self.queued_bytes.fetch_sub(length, Ordering::Relaxed);
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Whether the queue is more than half full.
    pub fn is_congested(&self) -> bool {
        self.queued_bytes.load(Ordering::Relaxed) > QUEUED_BYTES_MAX / 2
    }

    /// Events that were lost since the last call.
    pub fn take_lost(&self) -> usize {
        self.lost.swap(0, Ordering::Relaxed)
    }
}

/// Whether the administrator must correct the path or its permissions, as opposed to a fault of the storage.
fn is_wrong_path(error: &io::Error) -> bool {
    use io::ErrorKind::{AlreadyExists, InvalidFilename, IsADirectory, NotADirectory, NotFound, PermissionDenied};
    matches!(error.kind(), AlreadyExists | InvalidFilename | IsADirectory | NotADirectory | NotFound | PermissionDenied)
}

struct Writer {
    options: LogOptions,
    clock: Arc<dyn Clock>,
    /// `None` after an error: the next event opens it again.
    file: Option<BufWriter<File>>,
    size: u64,
    /// As of when the file was opened.
    disk: Option<Disk>,
}

impl Writer {
    fn new(options: LogOptions, clock: Arc<dyn Clock>) -> Self {
        Self { options, clock, file: None, size: 0, disk: None }
    }

    fn is_standard_output(&self) -> bool {
        self.options.path == Path::new("-")
    }

    fn open_file(&mut self) -> io::Result<()> {
        let path = &self.options.path;
        if let Some(folder) = path.parent() {
            fs::create_dir_all(folder)?;
        }
        // What users do is nobody else's business.
        let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path)?;
        self.size = file.metadata()?.len();
        self.disk = Disk::of(&file).filter(|_| self.options.backups_max == 0);
        self.file = Some(BufWriter::new(file));
        Ok(())
    }

    fn write(&mut self, lines: &[Bytes]) -> io::Result<()> {
        if self.is_standard_output() {
            let mut output = io::stdout().lock();
            lines.iter().try_for_each(|line| output.write_all(line))?;
            return output.flush();
        }
        let written = lines.iter().try_for_each(|line| self.write_line(line));
        let flushed = written.and_then(|()| self.file.as_mut().map_or(Ok(()), Write::flush));
        if flushed.is_err()
            && let Some(file) = self.file.take()
        {
            // Without this, the rest of a line would be written when the disk has room again.
            let _ = file.into_parts();
        }
        flushed
    }

    fn write_line(&mut self, line: &[u8]) -> io::Result<()> {
        if self.file.is_none() {
            self.open_file()?;
        }
        let size_max = self.options.file_bytes_max().min(self.disk.map_or(u64::MAX, Disk::file_bytes_max));
        if self.size > 0 && self.size + line.len() as u64 > size_max {
            self.rotate()?;
        }
        self.size += line.len() as u64;
        self.file.as_mut().map_or(Ok(()), |file| file.write_all(line))
    }

    /// Renames the full file, starts a new one, and deletes those that are too old or too many.
    fn rotate(&mut self) -> io::Result<()> {
        if let Some(mut file) = self.file.take() {
            file.flush()?;
        }
        let now = self.clock.now();
        let (beginning, end) = name_parts(&self.options.path);
        let backup = format!("{beginning}{}{end}", now.strftime(BACKUP_TIME));
        fs::rename(&self.options.path, self.options.path.with_file_name(backup))?;
        self.open_file()?;
        let folder =
            self.options.path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let names = fs::read_dir(folder)?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let mut backups: Vec<_> =
            names.filter_map(|name| Some((backup_time(&name, &beginning, &end)?, name))).collect();
        backups.sort();
        let size = |(_, name): &(Timestamp, String)| fs::metadata(folder.join(name)).map_or(0, |file| file.len());
        let surplus = self.disk.map_or(0, |disk| disk.surplus(&backups.iter().map(size).collect::<Vec<_>>()));
        for (_, name) in backups.drain(..surplus) {
            warn!(
                file = name,
                "deleting the oldest audit log because the disk is over 80% full; free up space or set --audit-log-maxbackup"
            );
            fs::remove_file(folder.join(name))?;
        }
        for name in outdated(backups, now, &self.options) {
            fs::remove_file(folder.join(name))?;
        }
        Ok(())
    }
}

/// What the names of rotated files begin and end with: "audit-" and ".log".
fn name_parts(path: &Path) -> (String, String) {
    let text = |part: Option<&std::ffi::OsStr>| part.unwrap_or_default().to_string_lossy().into_owned();
    let end = path.extension().map(|end| format!(".{}", end.to_string_lossy())).unwrap_or_default();
    (format!("{}-", text(path.file_stem())), end)
}

/// When a file was rotated; `None` for other files.
fn backup_time(name: &str, beginning: &str, end: &str) -> Option<Timestamp> {
    let time = name.strip_prefix(beginning)?.strip_suffix(end)?;
    let time = jiff::civil::DateTime::strptime(BACKUP_TIME, time).ok()?;
    time.to_zoned(TimeZone::UTC).ok().map(|time| time.timestamp())
}

/// The rotated files to delete.
fn outdated(mut backups: Vec<(Timestamp, String)>, now: Timestamp, options: &LogOptions) -> Vec<String> {
    backups.sort_by(|one, other| other.cmp(one));
    let hours = i64::from(options.age_days_max) * 24;
    let oldest = now.checked_sub(hours.hours()).ok().filter(|_| options.age_days_max > 0);
    let too_many = |index: usize| options.backups_max > 0 && index >= options.backups_max as usize;
    let too_old = |time: Timestamp| oldest.is_some_and(|oldest| time < oldest);
    let outdated = backups.into_iter().enumerate().filter(|(index, (time, _))| too_many(*index) || too_old(*time));
    outdated.map(|(_, (_, name))| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(folder: &Path) -> Vec<String> {
        let mut names: Vec<String> =
            fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    #[test]
    fn full_files_are_rotated_and_old_ones_deleted() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("audit-other.log"), "not ours").unwrap();
        fs::write(folder.path().join("audit-2001-01-01T00-00-00.000.log"), "old").unwrap();
        let path = folder.path().join("audit.log");
        let options = LogOptions { path, backups_max: 2, size_mib_max: 1, ..LogOptions::default() };
        let time = clock::Manual::at("2026-05-06T07:08:09Z".parse().unwrap());
        let mut writer = Writer::new(options, Arc::new(time.clone()));
        let line = Bytes::from(vec![b'x'; 600 << 10]);
        for _ in 0..3 {
            time.advance(Duration::from_millis(1500));
            writer.write(std::slice::from_ref(&line)).unwrap();
        }
        let expected =
            ["audit-2026-05-06T07-08-12.000.log", "audit-2026-05-06T07-08-13.500.log", "audit-other.log", "audit.log"];
        assert_eq!(names(folder.path()), expected);
        assert_eq!(fs::metadata(folder.path().join("audit.log")).unwrap().len(), line.len() as u64);
    }

    #[test]
    fn files_are_deleted_by_age_and_number() {
        let day = |day: i8| jiff::civil::date(2026, 5, day).to_zoned(TimeZone::UTC).unwrap().timestamp();
        let backups = || (1..=5).map(|number| (day(number), number.to_string())).collect();
        let deleted = |age_days_max, backups_max| {
            let options = LogOptions { age_days_max, backups_max, ..LogOptions::default() };
            outdated(backups(), day(6), &options).join(" ")
        };
        assert_eq!([deleted(0, 0), deleted(3, 0), deleted(0, 2), deleted(3, 2)], ["", "2 1", "3 2 1", "3 2 1"]);
    }

    #[test]
    fn low_disk_space_deletes_old_files_but_keeps_a_tenth_of_the_disk() {
        let surplus = |free_bytes, files| Disk { total_bytes: 1000, free_bytes }.surplus(&vec![10; files]);
        assert_eq!([surplus(200, 70), surplus(175, 70), surplus(0, 14), surplus(0, 5)], [0, 3, 4, 0]);
    }

    #[test]
    fn wrong_path_prevents_startup() {
        let directory = tempfile::tempdir().unwrap();
        let error = Log::open(LogOptions { path: directory.path().into(), ..LogOptions::default() }).unwrap_err();
        assert!(error.to_string().starts_with("cannot open the audit log"), "{error}");
    }

    #[test]
    fn a_disk_that_refuses_writes_loses_events_and_nothing_else() {
        let log = Log::open(LogOptions { path: "/dev/full".into(), ..LogOptions::default() }).unwrap();
        for _ in 0..3 {
            log.write("{}\n".into());
        }
        let mut lost = 0;
        while lost < 3 {
            thread::yield_now();
            lost += log.take_lost();
        }
        assert_eq!(lost, 3);
    }
}
