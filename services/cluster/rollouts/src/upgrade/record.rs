//! The last upgrade in the store. Its keys are outside those of objects, so no right to an object reaches them.

use std::{convert::Infallible, time::Duration};

use apiserver_storage::{Store, keys::prefix_end};
use forestay_data_dir::store::InProcessStore;
use futures::StreamExt;
use prost::Message;
use proto::{
    etcdserverpb::{
        Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
    },
    forestay::cluster::v1::{Upgrade, UpgradeReport},
};
use raft_store::Member;
use tokio::sync::watch;
use tonic::Status;
use tracing::debug;

use super::plan;

const PREFIX: &str = "/forestay/upgrade/";
/// The upgrade without its reports.
const HEAD: &str = "/forestay/upgrade/head";
/// A report counts only while this is its upgrade's id.
const ID: &str = "/forestay/upgrade/id";
/// A key for each machine: reports conflict with nothing.
const REPORTS: &str = "/forestay/upgrade/reports/";
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Changes that one read stands for.
const BATCH: usize = 1024;

#[derive(Clone, Debug, Default)]
pub struct Record {
    /// The default if there was none.
    pub upgrade: Upgrade,
    /// Of the last change other than a report.
    pub revision: i64,
}

/// # Errors
/// Where the store has no quorum.
pub async fn read(store: &Member) -> Result<Record, Status> {
    let all = RangeRequest { key: PREFIX.into(), range_end: prefix_end(PREFIX.as_bytes()), ..RangeRequest::default() };
    let damaged = |error: prost::DecodeError| Status::data_loss(format!("cannot read the last upgrade: {error}"));
    let (mut record, mut reports) = (Record::default(), Vec::new());
    for entry in store.range(all).await?.kvs {
        if entry.key == HEAD {
            record = Record { upgrade: Upgrade::decode(entry.value).map_err(damaged)?, revision: entry.mod_revision };
        } else if entry.key.starts_with(REPORTS.as_bytes()) {
            reports.push(UpgradeReport::decode(entry.value).map_err(damaged)?);
        }
    }
    record.upgrade.reports = reports;
    if record.upgrade.cluster_id != store.cluster_id() {
        plan::interrupt(&mut record.upgrade);
    }
    Ok(record)
}

/// Replaces `before`. Another upgrade starts without reports.
///
/// # Errors
/// `ABORTED` if the record has changed since.
pub async fn write(store: &Member, before: &Record, upgrade: &Upgrade) -> Result<(), Status> {
    let mut writes = vec![put(HEAD, Upgrade { reports: Vec::new(), ..upgrade.clone() }.encode_to_vec())];
    if upgrade.id != before.upgrade.id {
        let reports =
            DeleteRangeRequest { key: REPORTS.into(), range_end: prefix_end(REPORTS.as_bytes()), prev_kv: false };
        writes.extend([put(ID, upgrade.id.clone().into_bytes()), Request::RequestDeleteRange(reports)]);
    }
    write_if(store, HEAD, (CompareTarget::Mod, TargetUnion::ModRevision(before.revision)), writes).await
}

/// # Errors
/// `ABORTED` if the report is for another upgrade.
pub async fn report(store: &Member, report: &UpgradeReport) -> Result<(), Status> {
    let write = put(&format!("{REPORTS}{}", report.machine), report.encode_to_vec());
    write_if(store, ID, (CompareTarget::Value, TargetUnion::Value(report.id.clone().into())), vec![write]).await
}

fn put(key: &str, value: Vec<u8>) -> Request {
    Request::RequestPut(PutRequest { key: key.to_owned().into(), value: value.into(), ..PutRequest::default() })
}

async fn write_if(
    store: &Member,
    key: &'static str,
    (target, expected): (CompareTarget, TargetUnion),
    writes: Vec<Request>,
) -> Result<(), Status> {
    let compare = Compare {
        result: CompareResult::Equal.into(),
        target: target.into(),
        key: key.into(),
        target_union: Some(expected),
        ..Compare::default()
    };
    let success = writes.into_iter().map(|request| RequestOp { request: Some(request) }).collect();
    let written = store.txn(TxnRequest { compare: vec![compare], success, failure: Vec::new() }).await?;
    if written.succeeded { Ok(()) } else { Err(Status::aborted("another request has changed the upgrade: try again")) }
}

/// Keeps `view` current. It is `None` while this member may be behind.
pub async fn follow(store: &Member, view: &watch::Sender<Option<Record>>) -> Infallible {
    loop {
        if let Err(status) = follow_once(store, view).await {
            debug!(%status, "cannot watch upgrades");
        }
        view.send_replace(None);
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn follow_once(store: &Member, view: &watch::Sender<Option<Record>>) -> Result<(), Status> {
    let all = WatchCreateRequest {
        key: PREFIX.into(),
        range_end: prefix_end(PREFIX.as_bytes()),
        ..WatchCreateRequest::default()
    };
    // The first response says that the watch is created.
    let mut changes = InProcessStore(store.clone()).watch(all).await?.ready_chunks(BATCH);
    while let Some(responses) = changes.next().await {
        for response in responses {
            if response?.canceled {
                return Ok(());
            }
        }
        view.send_replace(Some(read(store).await?));
    }
    Ok(())
}
