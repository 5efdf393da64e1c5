//! Compaction of the store's history: deletes revisions that are older than an interval.
//!
//! All apiservers of a cluster, kube-apiserver included, coordinate through one key: the one that increases its version
//! compacts.

use std::{sync::Arc, time::Duration};

use apiserver_request::status_error::Result;
use bytes::Bytes;
use process_runtime::shutdown::Shutdown;
use proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest,
    compare::{CompareResult, CompareTarget, TargetUnion},
    request_op::Request,
    response_op::Response,
};
use tonic::Code;
use tracing::warn;

use crate::{Objects, Store, WatchCache, keys, store_error};

/// What an interval leaves to the next.
#[derive(Clone, Copy, Default)]
struct Round {
    /// Of the key that coordinates compaction.
    version: i64,
    /// The store's revision at its end.
    revision: i64,
    is_compacted: bool,
}

/// Compacts store and cache at every interval to the revision of one interval before. An unchanged store is not written to.
pub async fn run(store: Arc<dyn Store>, cache: Arc<WatchCache>, interval: Duration, shutdown: Shutdown) {
    let (objects, mut last) = (Objects::new(store), Round::default());
    loop {
        tokio::select! {
            () = shutdown.triggered() => return,
            () = tokio::time::sleep(interval) => {}
        }
        match next_round(&objects, last).await {
            Ok(next) => {
                cache.compact(u64::try_from(last.revision).unwrap_or(0));
                last = next;
            }
            Err(error) => warn!(%error, "store compaction failed, retrying at the next interval"),
        }
    }
}

async fn next_round(objects: &Objects, last: Round) -> Result<Round> {
    let (store, due) = (&**objects.store(), if last.is_compacted { 0 } else { last.revision });
    if objects.revision().await? == last.revision {
        // Without the key: writing it would make a revision for the next round to compact.
        compact_to(store, due).await?;
        return Ok(Round { is_compacted: true, ..last });
    }
    let (version, revision) = compact_once(store, last.version, due).await?;
    Ok(Round { version, revision, is_compacted: false })
}

/// Does nothing for revision 0, or where another apiserver was faster.
async fn compact_to(store: &dyn Store, revision: i64) -> Result<()> {
    if revision == 0 {
        return Ok(());
    }
    match store.compact(revision).await {
        Err(status) if status.code() == Code::OutOfRange => Ok(()),
        compacted => compacted.map_err(store_error),
    }
}

/// Compacts to `revision`, if no other apiserver did so since the key had this `version`.
///
/// Returns the key's version, and the current revision: the one to compact to next time.
pub async fn compact_once(store: &dyn Store, version: i64, revision: i64) -> Result<(i64, i64)> {
    let key = Bytes::from_static(keys::COMPACTION.as_bytes());
    let put = |key| {
        let put = PutRequest { key, value: revision.to_string().into(), ..PutRequest::default() };
        RequestOp { request: Some(Request::RequestPut(put)) }
    };
    let transaction = TxnRequest {
        compare: vec![Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Version.into(),
            key: key.clone(),
            target_union: Some(TargetUnion::Version(version)),
            range_end: Bytes::new(),
        }],
        success: vec![put(key.clone()), put(Bytes::from_static(keys::COMPACTION_MARK.as_bytes()))],
        failure: vec![RequestOp {
            request: Some(Request::RequestRange(RangeRequest { key, ..RangeRequest::default() })),
        }],
    };
    let response = store.txn(transaction).await.map_err(store_error)?;
    let current = response.header.map_or(0, |header| header.revision);
    if !response.succeeded {
        let found = response.responses.into_iter().next().and_then(|op| op.response);
        let version = match found {
            Some(Response::ResponseRange(range)) => range.kvs.first().map_or(0, |pair| pair.version),
            _ => 0,
        };
        return Ok((version, current));
    }
    compact_to(store, revision).await?;
    Ok((version + 1, current))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Write, testing::MemoryStore};

    #[tokio::test]
    async fn history_is_compacted_after_each_change_and_then_left_alone() {
        let store = MemoryStore::new();
        let (objects, mut round) = (Objects::new(Arc::new(store.clone())), Round::default());
        for key in ["a", "b"] {
            objects
                .commit(&Write { key: key.to_owned(), value: Some(Bytes::new()), ..Write::default() })
                .await
                .unwrap();
            let written = store.revision();
            for is_kept in [true, false, false, false] {
                round = next_round(&objects, round).await.unwrap();
                assert_eq!(objects.get_at("other", written).await.is_ok(), is_kept);
                assert_eq!(store.revision(), written + 1);
            }
        }
    }
}
