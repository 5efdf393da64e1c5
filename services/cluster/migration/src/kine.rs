//! The SQLite database of kine, which stands in for etcd in k3s: one row for each change, whose id is the revision.

use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use forestay_data_dir::temporary_store::{TemporaryStore, put_all};
use nix::{
    fcntl::{FcntlArg, fcntl},
    libc,
};
use proto::etcdserverpb::PutRequest;
use rusqlite::{Connection, OpenFlags};
use tokio::{runtime::Handle, task::spawn_blocking};

use crate::layout::EVENT_SECONDS;

const MAGIC: [u8; 16] = *b"SQLite format 3\0";
/// Rows that are in memory at a time.
const PAGE: usize = 100;
const PRESENT: &str = "SELECT CAST(name AS BLOB), CAST(COALESCE(value, '') AS BLOB), COALESCE(lease, 0) != 0 FROM kine \
    WHERE id IN (SELECT MAX(id) FROM kine GROUP BY name) AND deleted = 0";

pub fn is_sqlite(path: &Path) -> bool {
    let mut start = [0; MAGIC.len()];
    File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok() && start == MAGIC
}

/// Whether another process has the database open: with a write-ahead log, SQLite holds a lock for that long.
pub fn is_in_use(path: &Path) -> Result<bool> {
    let [l_type, l_whence, unlocked] =
        [libc::F_WRLCK, libc::SEEK_SET, libc::F_UNLCK].map(|one| i16::try_from(one).unwrap_or(0));
    let mut lock = libc::flock { l_type, l_whence, l_start: 0, l_len: 0, l_pid: 0 };
    fcntl(File::open(path)?, FcntlArg::F_GETLK(&mut lock)).context("cannot check whether the database is locked")?;
    Ok(lock.l_type != unlocked)
}

/// A store with the present keys, and at least the database's revision.
pub async fn restore(path: &Path, folder: PathBuf) -> Result<TemporaryStore> {
    let reading = || format!("cannot read {} as a k3s database", path.display());
    let (database, revision) = open(path).with_context(reading)?;
    let store = TemporaryStore::empty(folder, revision).await?;
    let (member, runtime) = (store.member.clone(), Handle::current());
    let copied = spawn_blocking(move || {
        let lease = runtime.block_on(member.lease_grant(EVENT_SECONDS))?;
        each_page(&database, lease, |puts| Ok(runtime.block_on(put_all(&member, puts))?))
    });
    match copied.await.map_err(anyhow::Error::from).and_then(|copied| copied) {
        Ok(()) => Ok(store),
        Err(error) => {
            store.close().await?;
            Err(error.context(reading()))
        }
    }
}

/// In a transaction, so that all reads are of this revision.
fn open(path: &Path) -> Result<(Connection, i64)> {
    let database = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    database.execute_batch("BEGIN")?;
    let revision: i64 = database.query_row("SELECT COALESCE(MAX(id), 0) FROM kine", [], |row| row.get(0))?;
    anyhow::ensure!((0..1 << 62).contains(&revision), "{revision} is not a valid revision");
    Ok((database, revision))
}

/// Keys that expire get `lease`.
fn each_page(database: &Connection, lease: i64, mut take: impl FnMut(Vec<PutRequest>) -> Result<()>) -> Result<()> {
    let mut statement = database.prepare(PRESENT)?;
    let mut rows = statement.query_map([], |row| {
        let (key, value, expires): (Vec<u8>, Vec<u8>, bool) = (row.get(0)?, row.get(1)?, row.get(2)?);
        Ok(PutRequest {
            key: key.into(),
            value: value.into(),
            lease: if expires { lease } else { 0 },
            ..Default::default()
        })
    })?;
    loop {
        let page: Vec<PutRequest> = rows.by_ref().take(PAGE).collect::<Result<_, _>>()?;
        if page.is_empty() {
            return Ok(());
        }
        take(page)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_change_of_each_key_counts_also_from_the_log() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("state.db");
        let writer = Connection::open(&path).unwrap();
        let changes = "PRAGMA journal_mode=WAL; CREATE TABLE kine (id INTEGER PRIMARY KEY, name TEXT, deleted INTEGER, lease INTEGER, value BLOB);
            INSERT INTO kine VALUES (1, 'changed', 0, 0, x'31'), (2, 'deleted', 0, 0, x'31'), (3, 'changed', 0, 0, x'32'),
            (4, 'deleted', 1, 0, x'31'), (5, 'again', 1, 0, x'31'), (6, 'again', 0, 3600, x'33'), (7, 'gap-7', 1, 0, NULL), (9, 'empty', 0, 0, NULL)";
        writer.execute_batch(changes).unwrap();
        let (database, revision) = open(&path).unwrap();
        writer.execute_batch("INSERT INTO kine VALUES (10, 'later', 0, 0, x'31')").unwrap();
        let mut found = Vec::new();
        each_page(&database, 8, |puts| {
            found.extend(
                puts.iter().map(|put| format!("{}={} {}", put.key.escape_ascii(), put.value.escape_ascii(), put.lease)),
            );
            Ok(())
        })
        .unwrap();
        found.sort();
        assert_eq!((revision, found.join(", ")), (9, "again=3 8, changed=2 0, empty= 0".to_owned()));
    }
}
