//! What remains on disk after a compaction.

use std::{fs, ops::ControlFlow, path::Path, sync::Arc, time::Duration};

use proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest, HashKvRequest, PutRequest};
use raft_store::{
    Member, Options,
    engine::{DataDir, MemoryDataDir},
};

/// Rows of the history and of the version index.
fn rows(data_dir: &MemoryDataDir) -> (usize, usize) {
    let count = |from: &[u8], to: &[u8]| {
        let mut rows = 0;
        let mut visit = |_: &[u8], _: &[u8]| {
            rows += 1;
            Ok(ControlFlow::Continue(()))
        };
        data_dir.state().scan(from, to, &mut visit).unwrap();
        rows
    };
    (count(b"r", b"s"), count(b"v", b"w"))
}

/// Size of the state's SST files.
fn on_disk(dir: &Path) -> u64 {
    let state = dir.join(fs::read_link(dir.join("CURRENT-STATE")).unwrap());
    let files = fs::read_dir(state).unwrap().map(|entry| entry.unwrap().path());
    // A file may be removed meanwhile.
    let rows = files.filter(|path| path.extension().is_some_and(|extension| extension == "sst"));
    rows.filter_map(|path| Some(fs::metadata(path).ok()?.len())).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compaction_gives_the_disk_its_space_back_while_the_store_serves() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::start(Options { data_dir: dir.path().to_owned(), ..Options::default() }).await.unwrap();
    let mut revision = 0;
    for number in 0..400 {
        // Random data does not compress.
        let value: Vec<u8> = (0..100_000).map(|_| rand::random()).collect();
        let put = PutRequest { key: format!("k{}", number % 10).into(), value: value.into(), ..PutRequest::default() };
        revision = member.put(put).await.unwrap().header.unwrap().revision;
    }
    let full = on_disk(dir.path());
    assert!(full > 25_000_000, "{full} bytes for forty megabytes");
    member.compaction(CompactionRequest { revision, physical: true }).await.unwrap();
    let shrunk = async {
        while on_disk(dir.path()) > 5_000_000 {
            member.put(PutRequest { key: "meanwhile".into(), ..PutRequest::default() }).await.unwrap();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let left = || format!("{} of {full} bytes are left", on_disk(dir.path()));
    tokio::time::timeout(Duration::from_secs(60), shrunk).await.unwrap_or_else(|_| panic!("{}", left()));
    member.shutdown().await.unwrap();
}

async fn hash(member: &Member, revision: i64) -> u32 {
    member.hash_kv(HashKvRequest { revision }).await.unwrap().hash
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sweep_leaves_what_can_be_read_and_nothing_else() {
    let data_dir = MemoryDataDir::new();
    let member = Member::start_in(Arc::new(data_dir.clone()), Options::default()).await.unwrap();
    // More changes than one compaction step processes, with large values, which are stored in the history only.
    for round in 0..400 {
        for key in 0..7 {
            let value = vec![b'v'; if key == 3 { 5_000 } else { 10 }];
            let put = PutRequest { key: format!("k{key}").into(), value: value.into(), ..PutRequest::default() };
            member.put(put).await.unwrap();
        }
        if round % 50 == 49 {
            let delete = DeleteRangeRequest { key: "k5".into(), range_end: "k7".into(), ..Default::default() };
            member.delete_range(delete).await.unwrap();
        }
    }
    let revision = member.status().await.unwrap().header.unwrap().revision;
    // Keys 0 to 4 exist; 5 and 6 were deleted by the last change.
    let before = (hash(&member, revision - 30).await, hash(&member, revision).await);
    member.compaction(CompactionRequest { revision: revision - 30, physical: true }).await.unwrap();
    assert_eq!((hash(&member, revision - 30).await, hash(&member, revision).await), before);
    let (history, versions) = rows(&data_dir);
    // All seven keys at the compacted revision, and the later changes.
    assert_eq!((history, versions), (7 + 31, 7 + 31));

    member.compaction(CompactionRequest { revision, physical: true }).await.unwrap();
    assert_eq!(hash(&member, revision).await, before.1);
    // The two deletions are at the compacted revision itself, so a watch can still read them.
    assert_eq!(rows(&data_dir), (5 + 2, 5 + 2));

    let last = member.put(PutRequest { key: "k0".into(), ..PutRequest::default() }).await.unwrap();
    let revision = last.header.unwrap().revision;
    member.compaction(CompactionRequest { revision, physical: true }).await.unwrap();
    assert_eq!(rows(&data_dir), (5, 5));
    member.shutdown().await.unwrap();
}
