//! Whether the cluster has changed since a backup. It only reads, and needs no history, which is compacted.

use anyhow::{Context, Result, anyhow};
use apiserver::storage::keys::{MASTER_LEASES, ROOT, TERMS};
use proto::etcdserverpb::RangeRequest;
use raft_store::Member;
use sha2::{Digest, Sha256};
use tokio::time::timeout;

use super::{CHUNK_TIMEOUT, encryption::Key, files};
use crate::role::ProcessContext;

const PAGE_KEYS: i64 = 10_000;
/// What changes in an idle cluster, or through a backup itself.
const IGNORED_PREFIXES: [&str; 4] =
    ["/registry/coordination.k8s.io/leases/", "/registry/events/", MASTER_LEASES, TERMS];
const IGNORED_KEYS: [&str; 2] = ["/registry/configmaps/kube-system/last-backup", "/registry/forestay/compaction"];

/// A hash of the backup's files, and of the store's keys with the revisions of their last changes.
///
/// # Errors
/// Without a quorum: a master that is cut off would take its old state for the present one.
pub async fn fingerprint(context: &ProcessContext, store: &Member) -> Result<String> {
    let mut hasher = Sha256::new();
    for (_, text) in files(context)? {
        hasher.update(text);
    }
    // After a change of the key, S3 needs a backup that the new one opens.
    if let Ok(key) = Key::read(context.settings.backups.s3.backup_key_file.as_deref()) {
        hasher.update(key.id());
    }
    let mut from = ROOT.as_bytes().to_vec();
    loop {
        let rest = RangeRequest { key: from.into(), range_end: "\0".into(), ..RangeRequest::default() };
        let page =
            timeout(CHUNK_TIMEOUT, store.range(RangeRequest { keys_only: true, limit: PAGE_KEYS, ..rest })).await;
        let page = page.context("the store does not answer")?;
        let page = page.map_err(|status| anyhow!("read the store: {}", status.message()))?;
        for row in page.kvs.iter().filter(|row| counts(&row.key)) {
            hasher.update(&row.key);
            hasher.update(row.mod_revision.to_be_bytes());
        }
        match page.kvs.last() {
            Some(last) if page.more => from = [last.key.to_vec(), vec![0]].concat(),
            _ => return Ok(hex::encode(hasher.finalize())),
        }
    }
}

fn counts(key: &[u8]) -> bool {
    key.starts_with(ROOT.as_bytes())
        && !IGNORED_PREFIXES.iter().any(|prefix| key.starts_with(prefix.as_bytes()))
        && !IGNORED_KEYS.iter().any(|ignored| key == ignored.as_bytes())
}
