//! Bugs that are put in on purpose, to show that seeds find them. They sit in the simulated connections, not in the product.

use std::{sync::OnceLock, time::Duration};

use api_client::Target;
use apiserver::storage::{Store, testing::MemoryStore};
use bytes::Bytes;
use clap::ValueEnum;
use prost::Message;
use proto::{
    Kind, Object, Resource,
    etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest, request_op::Request},
    forestay::api::v1::UpdateRequest,
    k8s::core::v1::{ConfigMap, ResourceQuota},
};

use super::host::Process;
use crate::history::key;

/// How long a write of [`Bug::UnsyncedWrite`] is only in memory.
const SYNC_DELAY: Duration = Duration::from_secs(5);

/// Set at the start of a seed, in its own process.
pub static PLANTED: OnceLock<Bug> = OnceLock::new();

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub enum Bug {
    /// The Job controller's client sends a write again when the connection fails.
    RepeatedWrite,
    /// The quota controller writes its count without a resourceVersion.
    MissingPrecondition,
    /// An update of a ConfigMap is acknowledged before it is on disk.
    UnsyncedWrite,
    /// Leaders send no fencing token, as in Kubernetes.
    UnfencedLeader,
}

impl Bug {
    fn is_planted(self) -> bool {
        PLANTED.get() == Some(&self)
    }
}

pub fn repeats_writes(writer: &str) -> bool {
    Bug::RepeatedWrite.is_planted() && writer.ends_with("/job-controller")
}

pub fn remove_fencing_token(headers: &mut http::HeaderMap) {
    if Bug::UnfencedLeader.is_planted() {
        headers.remove(objects::fencing::HEADER);
    }
}

/// The gRPC frame that is sent in place of a message; `None` if the bug leaves that alone.
pub fn without_precondition(method: &str, message: Bytes) -> Option<Bytes> {
    if !Bug::MissingPrecondition.is_planted() || method != "UpdateStatus" {
        return None;
    }
    let is_quota = |target: &Target| target.resource == ResourceQuota::PLURAL;
    let mut request = UpdateRequest::decode(message).ok().filter(|request| request.target.iter().any(is_quota))?;
    let mut quota: ResourceQuota = request.object.take()?.decode_as().ok()?;
    quota.meta_mut().resource_version.clear();
    request.object = Some(Object::of(&quota));
    let mut frame = vec![0];
    frame.extend(u32::try_from(request.encoded_len()).ok()?.to_be_bytes());
    frame.extend(request.encode_to_vec());
    Some(frame.into())
}

/// Before a transaction: brings back the value that it replaces, if its process crashes soon.
pub async fn undo_at_crash(store: &MemoryStore, process: &Process, transaction: &TxnRequest) {
    let Some(RequestOp { request: Some(Request::RequestPut(put)) }) = transaction.success.first() else { return };
    if !Bug::UnsyncedWrite.is_planted() || !put.key.starts_with(key::<ConfigMap>("", "").as_bytes()) {
        return;
    }
    let stored = store.range(RangeRequest { key: put.key.clone(), ..RangeRequest::default() }).await;
    let Some(synced) = stored.unwrap_or_default().kvs.pop() else { return };
    let request = Some(Request::RequestPut(PutRequest { value: synced.value, ..put.clone() }));
    let (store, crashed) = (store.clone(), process.crashed.clone());
    tokio::spawn(async move {
        if tokio::time::timeout(SYNC_DELAY, crashed.triggered()).await.is_ok() {
            let undo = TxnRequest { success: vec![RequestOp { request }], ..TxnRequest::default() };
            store.txn(undo).await.expect("the store in memory does not fail");
        }
    });
}
