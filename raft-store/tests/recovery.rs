//! Recovery after power failures and disk errors.

use std::{
    fs::{self, OpenOptions},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use prost::Message;
use proto::{
    etcdserverpb::{PutRequest, RangeRequest},
    forestay::raft::v1::Identity,
};
use raft_store::{
    Member, Options,
    engine::{Batch, DataDir, Durability, Engine, Fault, MemoryDataDir, View, Visit, WithView},
};

fn put(key: String, bytes: usize) -> PutRequest {
    PutRequest { key: key.into(), value: vec![b'v'; bytes].into(), ..PutRequest::default() }
}

async fn keys(member: &Member) -> Vec<String> {
    let all =
        RangeRequest { key: vec![0].into(), range_end: vec![0].into(), keys_only: true, ..RangeRequest::default() };
    member.range(all).await.unwrap().kvs.into_iter().map(|kv| String::from_utf8(kv.key.to_vec()).unwrap()).collect()
}

/// A data directory as after a crash: a copy made while the member runs.
async fn crashed(count: usize) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::start(options(&dir.path().join("live"))).await.unwrap();
    for number in 0..count {
        member.put(put(format!("k{number:03}"), 200)).await.unwrap();
    }
    copy(&dir.path().join("live"), &dir.path().join("crashed"));
    member.shutdown().await.unwrap();
    dir
}

fn options(dir: &Path) -> Options {
    Options { data_dir: dir.to_owned(), ..Options::default() }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_symlink() {
            std::os::unix::fs::symlink(fs::read_link(entry.path()).unwrap(), target).unwrap();
        } else if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// The newest segment file of the raft log, and the length of its contents.
fn newest(dir: &Path) -> (PathBuf, u64) {
    let mut files: Vec<PathBuf> = fs::read_dir(dir.join("log")).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    files.sort();
    let file = files.pop().unwrap();
    let bytes = fs::read(&file).unwrap();
    let written = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    (file, written as u64)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_loses_nothing_acknowledged() {
    let dir = crashed(60).await;
    let member = Member::start(options(&dir.path().join("crashed"))).await.unwrap();
    assert_eq!(keys(&member).await.len(), 60);
    member.shutdown().await.unwrap();
}

/// Overwrites the last `bytes` of the log. Returns how many of 60 keys exist after a restart.
async fn after_spoiling(spoil: impl Fn(&Path, u64)) -> Vec<String> {
    let dir = crashed(60).await;
    let place = dir.path().join("crashed");
    let (file, written) = newest(&place);
    spoil(&file, written);
    let member = Member::start(options(&place)).await.unwrap();
    let found = keys(&member).await;
    member.put(put("after".to_owned(), 10)).await.unwrap();
    member.shutdown().await.unwrap();
    drop(member);
    let again = Member::start(options(&place)).await.unwrap();
    assert_eq!(keys(&again).await.len(), found.len() + 1);
    again.shutdown().await.unwrap();
    found
}

fn write_at(file: &Path, offset: u64, bytes: &[u8]) {
    OpenOptions::new().write(true).open(file).unwrap().write_all_at(bytes, offset).unwrap();
}

fn assert_all_but_the_last(found: &[String]) {
    assert!(found.len() >= 59, "more than the last batch was lost: {} of 60 left", found.len());
    assert!(found.iter().enumerate().all(|(number, key)| *key == format!("k{number:03}")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_torn_tail_loses_the_last_batch_only() {
    let found = after_spoiling(|file, written| {
        OpenOptions::new().write(true).open(file).unwrap().set_len(written - 40).unwrap()
    })
    .await;
    assert_all_but_the_last(&found);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_zeroed_tail_loses_the_last_batch_only() {
    let found = after_spoiling(|file, written| write_at(file, written - 40, &[0; 40])).await;
    assert_all_but_the_last(&found);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_garbled_tail_loses_the_last_batch_only() {
    let found = after_spoiling(|file, written| write_at(file, written - 40, &[0xa5; 40])).await;
    assert_all_but_the_last(&found);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flip_in_the_middle_of_the_log_refuses_to_start() {
    let dir = crashed(60).await;
    let place = dir.path().join("crashed");
    let (file, written) = newest(&place);
    let bytes = fs::read(&file).unwrap();
    let middle = written / 2;
    write_at(&file, middle, &[bytes[middle as usize] ^ 0x40]);
    let refused = format!("{:#}", Member::start(options(&place)).await.err().expect("a damaged log was opened"));
    assert!(refused.contains("raft-store repair"), "{refused}");
    // Nothing was changed: with the original file, all data is there.
    write_at(&file, middle, &[bytes[middle as usize]]);
    let member = Member::start(options(&place)).await.unwrap();
    assert_eq!(keys(&member).await.len(), 60);
    member.shutdown().await.unwrap();
}

/// The newest file of the state whose name contains `part`, and its length.
fn newest_of_state(place: &Path, part: &str) -> (PathBuf, u64) {
    let state = place.join(fs::read_link(place.join("CURRENT-STATE")).unwrap());
    let files = fs::read_dir(state).unwrap().map(|entry| entry.unwrap().path());
    let newest = files.filter(|path| path.to_string_lossy().contains(part)).max().unwrap();
    let length = fs::metadata(&newest).unwrap().len();
    (newest, length)
}

/// A flush writes a new SST file and then adds it to the manifest. Power may fail during either write, and the disk may
/// not have synced.
#[tokio::test(flavor = "multi_thread")]
async fn a_torn_flush_of_the_state_is_made_up_for_or_refused() {
    type Spoil = fn(&Path, u64);
    let torn: Spoil = |file, length| OpenOptions::new().write(true).open(file).unwrap().set_len(length - 20).unwrap();
    let zeroed: Spoil = |file, length| write_at(file, length - 60, &[0; 60]);
    let garbled: Spoil = |file, length| write_at(file, length - 60, &rand::random::<[u8; 60]>());
    let mut recovered = 0;
    let spoils = [torn, zeroed, garbled];
    for (part, spoil) in ["MANIFEST", ".sst"].into_iter().flat_map(|part| spoils.map(|spoil| (part, spoil))) {
        let dir = tempfile::tempdir().unwrap();
        for life in 0..2 {
            let member = Member::start(options(dir.path())).await.unwrap();
            for number in 0..30 {
                member.put(put(format!("k{:03}", life * 30 + number), 200)).await.unwrap();
            }
            member.shutdown().await.unwrap();
        }
        let (file, length) = newest_of_state(dir.path(), part);
        spoil(&file, length);
        match Member::start(options(dir.path())).await {
            Ok(member) => {
                assert_eq!(keys(&member).await, (0..60).map(|number| format!("k{number:03}")).collect::<Vec<_>>());
                recovered += 1;
                member.shutdown().await.unwrap();
            }
            Err(error) => {
                let log = format!("{error:#}");
                assert!(log.contains("open the state") && log.contains("raft-store restore"), "{part}: {log}");
            }
        }
    }
    assert!(recovered > 0, "nothing was made up for");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_format_refuses_to_start() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("store");
    Member::start(options(&place)).await.unwrap().shutdown().await.unwrap();
    let identity = Identity::decode(fs::read(place.join("IDENTITY")).unwrap().as_slice()).unwrap();
    fs::write(place.join("IDENTITY"), Identity { format: 9, ..identity }.encode_to_vec()).unwrap();
    let refused = Member::start(options(&place)).await.err().expect("an unknown format was opened").to_string();
    assert!(refused.contains("format 9"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_log_is_gone_refuses_to_start() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::start(options(dir.path())).await.unwrap();
    member.put(put("k".to_owned(), 10)).await.unwrap();
    member.shutdown().await.unwrap();
    drop(member);
    fs::remove_dir_all(dir.path().join("log")).unwrap();
    let refused = Member::start(options(dir.path())).await.err().unwrap();
    assert!(format!("{refused:#}").contains("but no raft log"), "{refused:#}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_of_large_entries_is_dropped_before_their_number_says_so() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = options(dir.path());
    options.timing.log_bytes_max = 8 << 20;
    let member = Member::start(options).await.unwrap();
    for _ in 0..60 {
        member.put(put("k".to_owned(), 1 << 20)).await.unwrap();
    }
    let bytes = || -> u64 {
        let files = fs::read_dir(dir.path().join("log")).unwrap();
        files.filter_map(|file| file.ok()?.metadata().ok()).map(|file| file.len()).sum()
    };
    let shortened = async {
        // Entries of 8 MiB may stay, in up to four segments of 4 MiB; four more are kept for reuse.
        while bytes() > 32 << 20 {
            // Files are removed once the next write is durable.
            member.put(put("k".to_owned(), 1)).await.unwrap();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), shortened).await.expect("the log keeps its sixty megabytes");
    member.shutdown().await.unwrap();
    drop(member);
    let member = Member::start(self::options(dir.path())).await.unwrap();
    assert_eq!(keys(&member).await, ["k"]);
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_in_use_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::start(options(dir.path())).await.unwrap();
    let refused = format!("{:#}", Member::start(options(dir.path())).await.err().expect("the folder was opened twice"));
    assert!(refused.contains("is in use by another process"), "{refused}");
    member.shutdown().await.unwrap();
}

/// A log that records when each sync returned.
#[derive(Debug)]
struct Traced {
    inner: Arc<dyn Engine>,
    trace: Arc<Trace>,
}

#[derive(Debug, Default)]
struct Trace {
    clock: AtomicU64,
    /// When each row of the log became durable.
    durable: Mutex<Vec<(u64, usize)>>,
}

impl View for Traced {
    fn get(&self, key: &[u8]) -> std::io::Result<Option<bytes::Bytes>> {
        self.inner.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> std::io::Result<()> {
        self.inner.scan(from, to, visit)
    }
}

impl Engine for Traced {
    fn write(&self, batch: Batch, durability: Durability) -> std::io::Result<()> {
        let entries = batch
            .ops
            .iter()
            .filter(|op| matches!(op, raft_store::engine::Op::Put(key, _) if key.starts_with(b"l")))
            .count();
        self.inner.write(batch, durability)?;
        if durability == Durability::Synced && entries > 0 {
            let now = self.trace.clock.fetch_add(1, Ordering::SeqCst);
            self.trace.durable.lock().push((now, entries));
        }
        Ok(())
    }

    fn view(&self, with_view: WithView<'_>) -> std::io::Result<()> {
        self.inner.view(with_view)
    }

    fn flush(&self) -> std::io::Result<()> {
        self.inner.flush()
    }

    fn size(&self) -> (u64, u64) {
        self.inner.size()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_write_is_acknowledged_before_its_sync_returned() {
    let trace = Arc::new(Trace::default());
    let data_dir = MemoryDataDir::new();
    let log = Traced { inner: data_dir.log(), trace: trace.clone() };
    let member = Member::start_in(Arc::new(data_dir.with_log(Arc::new(log))), Options::default()).await.unwrap();
    let before: usize = trace.durable.lock().iter().map(|(_, entries)| entries).sum();
    let mut acknowledged = 0;
    for round in 0..50 {
        let writes = (0..8).map(|number| member.put(put(format!("{round}-{number}"), 8)));
        for answer in futures::future::join_all(writes).await {
            answer.unwrap();
            acknowledged += 1;
        }
        // Each acknowledged write is one log entry, and must be synced by now.
        let durable: usize = trace.durable.lock().iter().map(|(_, entries)| entries).sum();
        assert!(durable - before >= acknowledged, "{acknowledged} writes acknowledged, {} durable", durable - before);
    }
    let syncs = trace.durable.lock().len();
    assert!(syncs < acknowledged, "{syncs} syncs for {acknowledged} writes: nothing was batched");
    member.shutdown().await.unwrap();
}

/// Writes, loses power, and counts the remaining acknowledged writes.
async fn left_after_power_cut(fault: Option<Fault>) -> (usize, usize) {
    let data_dir = MemoryDataDir::new();
    let member = Member::start_in(Arc::new(data_dir.clone()), Options::default()).await.unwrap();
    data_dir.log.set_fault(fault);
    for number in 0..20 {
        member.put(put(format!("k{number}"), 8)).await.unwrap();
    }
    data_dir.cut_power();
    data_dir.log.set_fault(Some(Fault::FailWrites));
    // The process dies with the machine; its final writes do not reach the disk.
    let _ = member.shutdown().await;
    drop(member);
    data_dir.cut_power();
    data_dir.log.set_fault(None);
    let member = Member::start_in(Arc::new(data_dir), Options::default()).await.unwrap();
    let left = keys(&member).await.len();
    member.shutdown().await.unwrap();
    (20, left)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_power_cut_loses_nothing_acknowledged() {
    let (written, left) = left_after_power_cut(None).await;
    assert_eq!(left, written);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_planted_missing_sync_is_caught() {
    let (written, left) = left_after_power_cut(Some(Fault::SkipSync)).await;
    assert!(left < written, "the net has a hole: writes that were never synced survived a power cut");
}
