//! Stores that live while one command copies objects from one to another.

use std::{
    fs::File,
    path::{Path, PathBuf},
    sync::Arc,
};

use apiserver_storage::{EncryptedStore, SecretsKeys, Store};
use futures::{StreamExt, TryStreamExt, stream};
use proto::{
    etcdserverpb::{PutRequest, RangeRequest},
    mvccpb::KeyValue,
};
use raft_store::{Cluster, Member, Options, Restore, RevisionBump, engine::TempDir, state_machine::next_key};

use crate::{
    error::{Error, Result, failed},
    store::{InProcessStore, STORE_REQUEST_BYTES_MAX},
};

/// Keys that are read at a time.
const PAGE: i64 = 100;
/// Writes at a time. Even the largest objects stay below the store's limit for waiting commands.
const WRITES_MAX: usize = (16 << 20) / STORE_REQUEST_BYTES_MAX - 1;

/// A store without a port. [`TemporaryStore::close`] must follow also after an error: RocksDB crashes if the process exits while
/// it works.
pub struct TemporaryStore {
    pub member: Member,
    _folder: TempDir,
}

impl TemporaryStore {
    /// With the keys of a snapshot, or of the data directory of an etcd, and with at least this revision.
    pub async fn restore(source: &Path, folder: PathBuf, revision_min: i64) -> Result<Self> {
        let Options { name, advertise_peer_urls, .. } = Options::default();
        let restore = Restore {
            snapshot: source.to_owned(),
            data_dir: folder.clone(),
            cluster: Cluster { token: name.clone(), members: [(name.clone(), advertise_peer_urls.clone())].into() },
            name,
            advertise_peer_urls,
            skip_checksum: false,
            revision_bump: RevisionBump { bump_revision: 0, mark_compacted: revision_min > 0 },
        };
        tokio::task::spawn_blocking(move || restore.run_at_least(revision_min)).await??;
        Self::open(folder).await
    }

    /// Without keys. Its first write follows this revision.
    pub async fn empty(folder: PathBuf, revision: i64) -> Result<Self> {
        let snapshot = folder.with_extension("empty");
        Self::open(folder.with_extension("first")).await?.save(&snapshot).await?;
        Self::restore(&snapshot, folder, revision).await
    }

    async fn open(data_dir: PathBuf) -> Result<Self> {
        let folder = TempDir { path: data_dir.clone() };
        let options =
            Options { data_dir, request_bytes_max: STORE_REQUEST_BYTES_MAX, quota_bytes: None, ..Options::default() };
        Ok(Self {
            member: Member::start(options).await.map_err(failed("cannot open a temporary store"))?,
            _folder: folder,
        })
    }

    /// With the providers of an `--encryption-provider-config`, and a cluster's own keys.
    pub fn encrypted(&self, providers: Option<PathBuf>, keys: SecretsKeys) -> Result<EncryptedStore> {
        let store = EncryptedStore::new(Arc::new(InProcessStore(self.member.clone())), providers)?;
        store.set_keys(keys);
        Ok(store)
    }

    pub async fn revision(&self) -> Result<i64> {
        Ok(self.member.status().await.map_err(anyhow::Error::from)?.header.map_or(0, |header| header.revision))
    }

    /// Writes a snapshot, and closes the store.
    pub async fn save(self, to: &Path) -> Result<()> {
        let (member, to) = (self.member.clone(), to.to_owned());
        let saved =
            tokio::task::spawn_blocking(move || Ok::<_, Error>(member.export()?.write_to(&mut File::create_new(to)?)?))
                .await;
        self.close().await?;
        saved?
    }

    pub async fn close(self) -> Result<()> {
        Ok(self.member.shutdown().await?)
    }
}

/// All keys of a store that nobody writes to.
pub struct Pages<'a> {
    store: &'a dyn Store,
    request: RangeRequest,
}

impl<'a> Pages<'a> {
    pub fn of(store: &'a dyn Store) -> Self {
        Self {
            store,
            request: RangeRequest { key: "\0".into(), range_end: "\0".into(), limit: PAGE, ..Default::default() },
        }
    }

    /// Those that begin with `prefix`.
    pub fn below(store: &'a dyn Store, prefix: &str) -> Self {
        let (key, range_end) = (prefix.to_owned().into(), apiserver_storage::keys::prefix_end(prefix.as_bytes()));
        Self { store, request: RangeRequest { key, range_end, limit: PAGE, ..Default::default() } }
    }

    pub async fn next(&mut self) -> Result<Option<Vec<KeyValue>>> {
        let page = self
            .store
            .range(self.request.clone())
            .await
            .map_err(|status| Error::RequestFailed(status.message().into()))?
            .kvs;
        let Some(last) = page.last() else { return Ok(None) };
        self.request.key = next_key(&last.key);
        Ok(Some(page))
    }
}

pub async fn put_all(store: &Member, puts: Vec<PutRequest>) -> Result<()> {
    let put = |request: PutRequest| async move {
        let key = request.key.clone();
        store
            .put(request)
            .await
            .map(drop)
            .map_err(|status| Error::RequestFailed(format!("write {}: {}", key.escape_ascii(), status.message())))
    };
    stream::iter(puts).map(put).buffer_unordered(WRITES_MAX).try_collect().await
}
