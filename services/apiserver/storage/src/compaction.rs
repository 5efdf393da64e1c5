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
use tracing::warn;

use crate::{Store, keys, store_error};

/// Compacts at every interval to the revision of one interval before.
pub async fn run(store: Arc<dyn Store>, interval: Duration, shutdown: Shutdown) {
    let (mut version, mut revision) = (0, 0);
    loop {
        tokio::select! {
            () = shutdown.triggered() => return,
            () = tokio::time::sleep(interval) => {}
        }
        match compact_once(&*store, version, revision).await {
            Ok(next) => (version, revision) = next,
            Err(error) => warn!(%error, "compaction of the store failed, trying again at the next interval"),
        }
    }
}

/// Compacts to `revision`, if no other apiserver did so since the key had this `version`.
///
/// Returns the key's version, and the current revision: the one to compact to next time.
pub async fn compact_once(store: &dyn Store, version: i64, revision: i64) -> Result<(i64, i64)> {
    let key = Bytes::from_static(keys::COMPACTION.as_bytes());
    let transaction = TxnRequest {
        compare: vec![Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Version.into(),
            key: key.clone(),
            target_union: Some(TargetUnion::Version(version)),
            range_end: Bytes::new(),
        }],
        success: vec![RequestOp {
            request: Some(Request::RequestPut(PutRequest {
                key: key.clone(),
                value: revision.to_string().into(),
                ..PutRequest::default()
            })),
        }],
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
    if revision > 0 {
        store.compact(revision).await.map_err(store_error)?;
    }
    Ok((version + 1, current))
}
