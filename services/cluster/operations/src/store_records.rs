//! Records as JSON under keys of the store that are no objects, so that no role of RBAC reaches them.

use std::collections::BTreeMap;

use apiserver_storage::{Store, keys};
use forestay_data_dir::store::InProcessStore;
use futures::{StreamExt, stream::BoxStream};
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest, WatchResponse,
    compare::{CompareResult, CompareTarget, TargetUnion},
    request_op::Request,
};
use raft_store::Member;
use serde::{Serialize, de::DeserializeOwned};
use tonic::Status;

const ROOT: &str = "/registry/forestay/";

/// A record that is absent has its type's default value, and one with that value is absent.
#[derive(Clone)]
pub struct Records(pub Member);

/// Notifies of changes below a prefix.
pub struct Changes(BoxStream<'static, Result<WatchResponse, Status>>);

impl Records {
    /// The id of this master, as a part of keys.
    pub fn own_id(&self) -> String {
        format!("{:x}", self.0.member_id())
    }

    /// The names of the masters, by id.
    pub fn masters(&self) -> Result<BTreeMap<String, String>, Status> {
        Ok(self.0.members()?.into_iter().map(|member| (format!("{:x}", member.id), member.name)).collect())
    }

    /// A record, and the revision of its last change.
    pub async fn get<T: DeserializeOwned + Default>(&self, key: &str) -> Result<(T, i64), Status> {
        get(&InProcessStore(self.0.clone()), key).await
    }

    /// The records below a prefix, by the rest of their keys.
    pub async fn list<T: DeserializeOwned>(&self, prefix: &str) -> Result<BTreeMap<String, T>, Status> {
        list(&InProcessStore(self.0.clone()), prefix).await
    }

    /// Writes a record unless it has changed since `revision`. Returns whether it was written.
    pub async fn replace<T>(&self, key: &str, revision: i64, record: &T) -> Result<bool, Status>
    where
        T: Serialize + Default + PartialEq,
    {
        replace(&InProcessStore(self.0.clone()), key, revision, record).await
    }

    /// Writes a record if the stored one differs.
    pub async fn set<T>(&self, key: &str, record: &T) -> Result<(), Status>
    where
        T: Serialize + DeserializeOwned + Default + PartialEq,
    {
        loop {
            let (stored, revision) = self.get::<T>(key).await?;
            if stored == *record || self.replace(key, revision, record).await? {
                return Ok(());
            }
        }
    }

    /// What a read after this call misses is notified.
    pub async fn watch(&self, prefix: &str) -> Result<Changes, Status> {
        let key = format!("{ROOT}{prefix}");
        let range_end = keys::prefix_end(key.as_bytes());
        let create = WatchCreateRequest { key: key.into(), range_end, ..WatchCreateRequest::default() };
        let mut changes = Changes(InProcessStore(self.0.clone()).watch(create).await?);
        // That it was created.
        changes.changed().await?;
        Ok(changes)
    }
}

impl Changes {
    /// Waits for the next change. Cancel safe.
    pub async fn changed(&mut self) -> Result<(), Status> {
        let response = self.0.next().await.transpose()?.filter(|response| !response.canceled);
        response.map(drop).ok_or_else(|| Status::unavailable("the store closed the watch"))
    }
}

/// Like [`Records::get`], for any store.
pub async fn get<T: DeserializeOwned + Default>(store: &dyn Store, key: &str) -> Result<(T, i64), Status> {
    let request = RangeRequest { key: format!("{ROOT}{key}").into(), ..RangeRequest::default() };
    match store.range(request).await?.kvs.pop() {
        Some(pair) => Ok((decode(key, &pair.value)?, pair.mod_revision)),
        None => Ok((T::default(), 0)),
    }
}

/// Like [`Records::list`], for any store.
pub async fn list<T: DeserializeOwned>(store: &dyn Store, prefix: &str) -> Result<BTreeMap<String, T>, Status> {
    let key = format!("{ROOT}{prefix}");
    let (range_end, length) = (keys::prefix_end(key.as_bytes()), key.len());
    let mut records = BTreeMap::new();
    for pair in store.range(RangeRequest { key: key.into(), range_end, ..RangeRequest::default() }).await?.kvs {
        records.insert(String::from_utf8_lossy(&pair.key[length..]).into_owned(), decode(prefix, &pair.value)?);
    }
    Ok(records)
}

/// Like [`Records::replace`], for any store.
pub async fn replace<T>(store: &dyn Store, key: &str, revision: i64, record: &T) -> Result<bool, Status>
where
    T: Serialize + Default + PartialEq,
{
    let is_unchanged = Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: format!("{ROOT}{key}").into(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Compare::default()
    };
    let key = is_unchanged.key.clone();
    let change = if *record == T::default() {
        Request::RequestDeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() })
    } else {
        let value = serde_json::to_vec(record).map_err(|error| Status::internal(error.to_string()))?.into();
        Request::RequestPut(PutRequest { key, value, ..PutRequest::default() })
    };
    let success = vec![RequestOp { request: Some(change) }];
    Ok(store.txn(TxnRequest { compare: vec![is_unchanged], success, failure: Vec::new() }).await?.succeeded)
}

fn decode<T: DeserializeOwned>(key: &str, value: &[u8]) -> Result<T, Status> {
    serde_json::from_slice(value).map_err(|error| Status::internal(format!("read {ROOT}{key}: {error}")))
}
