//! Whether the cluster has changed since a backup. It only reads, and needs no history, which is compacted.

use anyhow::{Context, Result, anyhow};
use apiserver_storage::keys::{MASTER_LEASES, ROOT, TERMS, prefix_end};
use prost::Message as _;
use proto::{Kind as _, envelope, etcdserverpb::RangeRequest, k8s::core::v1::Node, mvccpb::KeyValue};
use raft_store::Member;
use sha2::{Digest, Sha256};
use tokio::time::timeout;

use crate::{contents::files, encryption::Key, options::BackupOptions, transfer::CHUNK_TIMEOUT};

const PAGE_KEYS: i64 = 10_000;
const PAGE_NODES: i64 = 200;
const NODES: &str = "/registry/nodes/";
/// What changes in an idle cluster, or through a backup itself.
const IGNORED_PREFIXES: [&str; 5] =
    ["/registry/coordination.k8s.io/leases/", "/registry/events/", MASTER_LEASES, TERMS, NODES];
const IGNORED_KEYS: [&str; 2] = ["/registry/configmaps/kube-system/last-backup", "/registry/forestay/compaction"];

/// A hash of the backup's files, of the store's keys with the revisions of their last changes, and of the Nodes without their
/// heartbeats.
///
/// # Errors
/// Without a quorum: a master that is cut off would take its old state for the present one.
pub async fn fingerprint(options: &BackupOptions, store: &Member) -> Result<String> {
    let mut hasher = Sha256::new();
    for (_, text) in files(options)? {
        hasher.update(text);
    }
    // After a change of the key, S3 needs a backup that the new one opens.
    if let Ok(key) = Key::read(options.flags.s3.backup_key_file.as_deref()) {
        hasher.update(key.id());
    }
    let keys = RangeRequest { keys_only: true, limit: PAGE_KEYS, ..RangeRequest::default() };
    for_each_row(store, ROOT, keys, |row| {
        if counts(&row.key) {
            hasher.update(&row.key);
            hasher.update(row.mod_revision.to_be_bytes());
        }
    })
    .await?;
    for_each_row(store, NODES, RangeRequest { limit: PAGE_NODES, ..RangeRequest::default() }, |row| {
        hasher.update(without_heartbeat(&row.value).unwrap_or_else(|| row.value.to_vec()));
    })
    .await?;
    Ok(hex::encode(hasher.finalize()))
}

/// Reads the rows below `prefix` in pages, each as `request` says.
async fn for_each_row(
    store: &Member,
    prefix: &str,
    request: RangeRequest,
    mut visit: impl FnMut(&KeyValue),
) -> Result<()> {
    let mut from = prefix.as_bytes().to_vec();
    loop {
        let rest = RangeRequest { key: from.into(), range_end: prefix_end(prefix.as_bytes()), ..request.clone() };
        let page = timeout(CHUNK_TIMEOUT, store.range(rest)).await.context("the store is not responding")?;
        let page = page.map_err(|status| anyhow!("cannot read the store: {}", status.message()))?;
        page.kvs.iter().for_each(&mut visit);
        match page.kvs.last() {
            Some(last) if page.more => from = [last.key.to_vec(), vec![0]].concat(),
            _ => return Ok(()),
        }
    }
}

/// A stored Node without what each report of its kubelet changes; `None` if it is encrypted.
fn without_heartbeat(stored: &[u8]) -> Option<Vec<u8>> {
    let (_, _, raw) = envelope::parts(stored).ok()?;
    let mut node = Node::decode(raw).ok()?;
    node.meta_mut().resource_version.clear();
    node.meta_mut().managed_fields.clear();
    objects::node::clear_heartbeat_times(node.status.get_or_insert_default());
    Some(node.encode_to_vec())
}

fn counts(key: &[u8]) -> bool {
    !IGNORED_PREFIXES.iter().any(|prefix| key.starts_with(prefix.as_bytes()))
        && !IGNORED_KEYS.iter().any(|ignored| key == ignored.as_bytes())
}
