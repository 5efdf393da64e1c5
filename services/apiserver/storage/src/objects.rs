//! Reads and writes objects. Writes use optimistic concurrency: one transaction compares the revisions and stores the
//! object together with its allocations and quota updates.

use std::sync::Arc;

use apiserver_request::{
    StoredObject,
    status_error::{Result, StatusError},
    write::{AllocationKey, RelatedUpdate, Write},
};
use bytes::Bytes;
use process_runtime::message_size::MessageTooLarge;
use proto::{
    Resource,
    codec::{ResourceInfo, schema},
    envelope,
    etcdserverpb::{
        Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseOp, TxnRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
        response_op::Response,
    },
    mvccpb::KeyValue,
};
use tonic::Code;
use tracing::warn;

use crate::{Skipped, Store, group_commit::GroupCommit, keys};

/// Objects that are read at once, where all are.
const PAGE: i64 = 1000;

/// The size at which [`Objects::list_part`] may end.
const PART_BYTES: usize = 4 << 20;

/// A stored object: key, revision, and the message without resourceVersion.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub key: String,
    pub revision: i64,
    api_version: Bytes,
    pub raw: Bytes,
}

impl Entry {
    pub(super) fn read(pair: KeyValue) -> Result<Self> {
        let key = String::from_utf8(pair.key.to_vec()).map_err(StatusError::internal)?;
        let (api_version, _, raw) = envelope::parts(&pair.value)
            .map_err(|error| StatusError::internal(format!("cannot read the stored object {key}: {error}")))?;
        let (api_version, raw) = (pair.value.slice_ref(api_version.as_bytes()), pair.value.slice_ref(raw));
        Ok(Self { key, revision: pair.mod_revision, api_version, raw })
    }

    /// The object with its resourceVersion.
    ///
    /// # Errors
    /// If the stored bytes cannot be decoded.
    pub fn object(&self, resource: &'static ResourceInfo) -> Result<StoredObject> {
        let revision = self.revision.unsigned_abs();
        let raw = envelope::splice_resource_version(&self.raw, revision).map_err(StatusError::internal)?;
        Ok(StoredObject::new(resource, revision, raw))
    }

    /// The version in which it was stored: "v1", "apps/v1".
    pub fn api_version(&self) -> &str {
        std::str::from_utf8(&self.api_version).unwrap_or_default()
    }
}

/// One page of a range.
#[derive(Debug)]
pub struct Page {
    pub revision: i64,
    pub entries: Vec<Entry>,
    /// Keys after this page.
    pub remaining: i64,
}

fn is_lease_renewal(write: &Write) -> bool {
    write.expected_revision != 0 && write.value.is_some() && write.key.starts_with(keys::NODE_LEASES)
}

/// The result of a [`Write`]. All but `Written` changed nothing.
#[derive(Debug)]
pub enum Outcome {
    Written {
        revision: i64,
    },
    /// The object does not have the expected revision. This is the current one.
    Conflict(Option<Entry>),
    NamespaceMissing,
    /// Another object has allocated the value with this key.
    AlreadyAllocated(String),
    /// A related object does not have its expected revision.
    RelatedConflict,
}

/// The objects in a store.
#[derive(Clone)]
pub struct Objects {
    store: Arc<dyn Store>,
    lease_renewals: Arc<GroupCommit>,
    skipped: Option<Arc<Skipped>>,
}

impl Objects {
    pub fn new(store: Arc<dyn Store>) -> Self {
        Self { store, lease_renewals: Arc::default(), skipped: None }
    }

    /// The same objects, but lists leave out the unreadable ones that `skipped` accepts.
    pub fn skipping(&self, skipped: Arc<Skipped>) -> Self {
        Self { skipped: Some(skipped), ..self.clone() }
    }

    pub fn store(&self) -> &Arc<dyn Store> {
        &self.store
    }

    /// The newest state of one object.
    pub async fn get(&self, key: &str) -> Result<Option<Entry>> {
        self.get_at(key, 0).await
    }

    /// One object as the nearest member has it, without a round trip to a quorum. The store may have a newer one, or none.
    pub async fn guess(&self, key: &str) -> Option<Entry> {
        let request = RangeRequest { key: key.to_bytes(), serializable: true, ..RangeRequest::default() };
        Entry::read(self.store.range(request).await.ok()?.kvs.pop()?).ok()
    }

    /// The newest state of an object of a built-in kind, without its resourceVersion.
    pub async fn read<K: Resource>(&self, namespace: &str, name: &str) -> Result<Option<K>> {
        let info = schema().resource(K::GROUP, K::PLURAL).ok_or_else(StatusError::unknown_resource)?;
        let Some(entry) = self.get(&keys::object(info, namespace, name)).await? else { return Ok(None) };
        K::decode_bytes(entry.raw).map(Some).map_err(StatusError::internal)
    }

    /// One object at a revision; at the newest one if that is 0.
    pub async fn get_at(&self, key: &str, revision: i64) -> Result<Option<Entry>> {
        let request = RangeRequest { key: key.as_bytes().to_vec().into(), revision, ..RangeRequest::default() };
        let answer = self.store.range(request).await.map_err(store_error)?;
        answer.kvs.into_iter().next().map(Entry::read).transpose()
    }

    /// Objects whose keys begin with `prefix` and follow `after`, in key order. A `limit` of 0 returns all, a `revision` of
    /// 0 reads the newest one.
    pub async fn list(&self, prefix: &str, after: &str, limit: i64, revision: i64) -> Result<Page> {
        self.list_within(prefix, after, limit, revision, usize::MAX).await
    }

    /// Like [`Self::list`], but a page of large objects may end before the limit.
    pub async fn list_part(&self, prefix: &str, after: &str, limit: i64, revision: i64) -> Result<Page> {
        self.list_within(prefix, after, limit, revision, PART_BYTES).await
    }

    async fn list_within(
        &self,
        prefix: &str,
        after: &str,
        limit: i64,
        revision: i64,
        bytes_max: usize,
    ) -> Result<Page> {
        let key = if after.is_empty() {
            Bytes::copy_from_slice(prefix.as_bytes())
        } else {
            let mut key = after.as_bytes().to_vec();
            key.push(0);
            key.into()
        };
        let range_end = keys::prefix_end(prefix.as_bytes());
        let request = RangeRequest { key, range_end, limit, revision, ..RangeRequest::default() };
        let Some(skipped) = &self.skipped else { return self.page(request, bytes_max).await };
        match self.page(request.clone(), bytes_max).await {
            Err(error) if error.code() == 500 => Box::pin(self.page_by_object(request, skipped)).await,
            page => page,
        }
    }

    async fn page_by_object(&self, request: RangeRequest, skipped: &Skipped) -> Result<Page> {
        let requested = request.revision;
        let answer = self.store.range(RangeRequest { keys_only: true, ..request }).await.map_err(store_error)?;
        let revision = if requested > 0 { requested } else { answer.header.map_or(0, |header| header.revision) };
        let mut entries = Vec::new();
        for pair in &answer.kvs {
            let key = String::from_utf8_lossy(&pair.key);
            match self.get_at(&key, revision).await {
                Ok(entry) => entries.extend(entry),
                Err(error) => skipped.add(&key, error)?,
            }
        }
        Ok(Page { revision, entries, remaining: (answer.count - answer.kvs.len() as i64).max(0) })
    }

    async fn page(&self, request: RangeRequest, bytes_max: usize) -> Result<Page> {
        let revision = request.revision;
        let answer = self.store.range_within(request, bytes_max).await.map_err(store_error)?;
        let head = answer.header.map_or(0, |header| header.revision);
        let remaining = if answer.more { answer.count - answer.kvs.len() as i64 } else { 0 };
        let entries = answer.kvs.into_iter().map(Entry::read).collect::<Result<Vec<_>>>()?;
        Ok(Page { revision: if revision > 0 { revision } else { head }, entries, remaining: remaining.max(0) })
    }

    /// Calls `with` for each object whose key begins with `prefix`, at one revision (0: the newest one). Reads page by page,
    /// and returns the revision.
    pub async fn for_each(&self, prefix: &str, revision: i64, mut with: impl FnMut(&Entry) + Send) -> Result<i64> {
        let (mut after, mut revision) = (String::new(), revision);
        loop {
            let mut page = self.list(prefix, &after, PAGE, revision).await?;
            revision = page.revision;
            page.entries.iter().for_each(&mut with);
            match page.entries.pop() {
                Some(last) if page.remaining > 0 => after = last.key,
                _ => return Ok(revision),
            }
        }
    }

    /// The keys that begin with `prefix`.
    pub async fn keys(&self, prefix: &str) -> Result<Vec<String>> {
        let request = RangeRequest {
            key: Bytes::copy_from_slice(prefix.as_bytes()),
            range_end: keys::prefix_end(prefix.as_bytes()),
            keys_only: true,
            ..RangeRequest::default()
        };
        let answer = self.store.range(request).await.map_err(store_error)?;
        Ok(answer.kvs.into_iter().filter_map(|pair| String::from_utf8(pair.key.to_vec()).ok()).collect())
    }

    /// The number of keys that begin with `prefix`.
    pub async fn count(&self, prefix: &str) -> Result<i64> {
        self.count_at(prefix, 0).await
    }

    /// Like [`Self::count`], at a revision; at the newest one if that is 0.
    pub async fn count_at(&self, prefix: &str, revision: i64) -> Result<i64> {
        let request = RangeRequest {
            revision,
            key: Bytes::copy_from_slice(prefix.as_bytes()),
            range_end: keys::prefix_end(prefix.as_bytes()),
            count_only: true,
            ..RangeRequest::default()
        };
        Ok(self.store.range(request).await.map_err(store_error)?.count)
    }

    /// Whether the object should be written again although nothing of it changes: its encryption key was replaced.
    pub async fn is_stale(&self, key: &str) -> Result<bool> {
        self.store.is_stale(key).await.map_err(store_error)
    }

    /// Writes a value that is no object again, if its encryption key was replaced.
    pub async fn rewrite_if_stale(&self, key: &str) -> Result<()> {
        if !self.is_stale(key).await? {
            return Ok(());
        }
        let request = RangeRequest { key: Bytes::copy_from_slice(key.as_bytes()), ..RangeRequest::default() };
        let Some(pair) = self.store.range(request).await.map_err(store_error)?.kvs.into_iter().next() else {
            return Ok(());
        };
        let compare = vec![has_revision(key, pair.mod_revision)];
        let transaction = TxnRequest { compare, success: vec![put(key, pair.value, pair.lease)], failure: Vec::new() };
        // Where another apiserver was faster, there is nothing left to do.
        self.store.txn(transaction).await.map_err(store_error).map(drop)
    }

    /// The store's newest revision, confirmed by a quorum.
    pub async fn revision(&self) -> Result<i64> {
        Ok(self.header().await?.revision)
    }

    /// The store's id, which a restore or recovery changes.
    pub async fn cluster_id(&self) -> Result<u64> {
        Ok(self.header().await?.cluster_id)
    }

    async fn header(&self) -> Result<proto::etcdserverpb::ResponseHeader> {
        let request =
            RangeRequest { key: Bytes::from_static(b"\0"), count_only: true, limit: 1, ..RangeRequest::default() };
        let answer = self.store.range(request).await.map_err(store_error)?;
        Ok(answer.header.unwrap_or_default())
    }

    /// Writes one object if nothing conflicts.
    ///
    /// # Errors
    /// 409 if the term of [`Write::fencing_token`] is over; or the store's.
    pub async fn commit(&self, write: &Write) -> Result<Outcome> {
        if is_lease_renewal(write) {
            self.lease_renewals.join().await;
        }
        let answer = match self.store.txn(transaction(write)).await {
            // A full store takes only deletions, which are the way out.
            Err(status) if is_full(&status) && write.value.is_none() && write.history.is_some() => {
                warn!(key = write.key, "the store is full: this deletion will not be recorded in the history");
                self.store.txn(transaction(&Write { history: None, ..write.clone() })).await
            }
            answer => answer,
        };
        let answer = answer.map_err(store_error)?;
        let revision = answer.header.as_ref().map_or(0, |header| header.revision);
        if answer.succeeded {
            return Ok(Outcome::Written { revision });
        }
        let mut found = answer.responses.into_iter().map(|op| match op {
            ResponseOp { response: Some(Response::ResponseRange(range)) } => range.kvs.into_iter().next(),
            _ => None,
        });
        let object = found.next().flatten();
        if object.as_ref().map_or(0, |pair| pair.mod_revision) != write.expected_revision {
            return Ok(Outcome::Conflict(object.map(Entry::read).transpose()?));
        }
        if let Some(token) = write.fencing_token
            && let Some(term) = found.next().flatten().filter(|term| term.mod_revision > token.revision)
        {
            let message = format!(
                "the fencing token {token} belongs to an earlier leader: the Lease was reacquired at revision {}",
                term.mod_revision
            );
            return Err(StatusError::new(409, "Conflict", message));
        }
        if write.namespace_key.is_some() && found.next().flatten().is_none() {
            return Ok(Outcome::NamespaceMissing);
        }
        for allocation in &write.allocations.allocate {
            if found.next().flatten().is_some() {
                return Ok(Outcome::AlreadyAllocated(allocation.key.clone()));
            }
        }
        Ok(Outcome::RelatedConflict)
    }
}

pub(crate) fn transaction(write: &Write) -> TxnRequest {
    let checks = 1 + usize::from(write.fencing_token.is_some()) + usize::from(write.namespace_key.is_some());
    let (mut compare, mut failure) = (Vec::with_capacity(checks + 1), Vec::with_capacity(checks));
    let object_key = write.key.to_bytes();
    compare.push(has_revision(&object_key, write.expected_revision));
    failure.push(get(&object_key, false));
    if let Some(token) = write.fencing_token {
        let term = keys::term(token.lease);
        compare.push(is_unchanged_after(&term, token.revision));
        failure.push(get(&term, true));
    }
    if let Some(namespace) = &write.namespace_key {
        let namespace = &namespace.to_bytes();
        compare.push(Compare {
            result: CompareResult::Greater.into(),
            target: CompareTarget::Create.into(),
            key: namespace.clone(),
            target_union: Some(TargetUnion::CreateRevision(0)),
            range_end: Bytes::new(),
        });
        compare.extend(write.namespace_revision_max.map(|max| is_unchanged_after(namespace, max)));
        failure.push(get(namespace, true));
    }
    let mut success = Vec::with_capacity(1 + usize::from(write.history.is_some()));
    success.push(match &write.value {
        Some(value) => put(&object_key, value.clone(), write.lease),
        None => delete(&write.key),
    });
    for AllocationKey { key, value } in &write.allocations.allocate {
        compare.push(has_revision(key, 0));
        failure.push(get(key, true));
        success.push(put(key, value.clone(), 0));
    }
    success.extend(write.allocations.release.iter().map(|key| delete(key)));
    success.extend(write.record.iter().chain(&write.history).map(|(key, value)| put(key, value.clone(), 0)));
    for RelatedUpdate { key, expected_revision, expected_value, value } in &write.related {
        let mut is_unchanged = has_revision(key, *expected_revision);
        if let Some(expected) = expected_value {
            is_unchanged.target = CompareTarget::Value.into();
            is_unchanged.target_union = Some(TargetUnion::Value(expected.clone()));
        }
        compare.push(is_unchanged);
        success.push(put(key, value.clone(), 0));
    }
    TxnRequest { compare, success, failure }
}

/// A key in a transaction. As [`Bytes`] it is shared between operations.
pub(crate) trait Key: AsRef<[u8]> {
    fn to_bytes(&self) -> Bytes {
        Bytes::copy_from_slice(self.as_ref())
    }
}

impl Key for str {}

impl Key for String {}

impl Key for Bytes {
    fn to_bytes(&self) -> Bytes {
        self.clone()
    }
}

pub(crate) fn has_revision(key: &(impl Key + ?Sized), revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: key.to_bytes(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        range_end: Bytes::new(),
    }
}

/// Also holds for a key that does not exist.
fn is_unchanged_after(key: &(impl Key + ?Sized), revision: i64) -> Compare {
    Compare { result: CompareResult::Less.into(), ..has_revision(key, revision.saturating_add(1)) }
}

pub(crate) fn get(key: &(impl Key + ?Sized), keys_only: bool) -> RequestOp {
    let key = key.to_bytes();
    RequestOp { request: Some(Request::RequestRange(RangeRequest { key, keys_only, ..RangeRequest::default() })) }
}

pub(crate) fn put(key: &(impl Key + ?Sized), value: Bytes, lease: i64) -> RequestOp {
    let key = key.to_bytes();
    RequestOp { request: Some(Request::RequestPut(PutRequest { key, value, lease, ..PutRequest::default() })) }
}

pub(crate) fn delete(key: &str) -> RequestOp {
    let key = Bytes::copy_from_slice(key.as_bytes());
    RequestOp { request: Some(Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() })) }
}

pub(crate) fn is_full(status: &tonic::Status) -> bool {
    status.code() == Code::ResourceExhausted && status.message().contains("database space exceeded")
}

/// Converts an error of the store into an API error.
pub fn store_error(status: tonic::Status) -> StatusError {
    if let Some(too_large) = MessageTooLarge::of(&status) {
        return StatusError::internal(format!("store error: {too_large}"));
    }
    match status.code() {
        Code::OutOfRange if status.message().contains("compacted") => StatusError::expired(
            "The resourceVersion for the provided list or watch is too old; start again from a fresh list",
        ),
        Code::OutOfRange => StatusError::resource_version_too_large(status.message()),
        Code::Unavailable => StatusError::unavailable(format!("the store is not responding: {}", status.message())),
        Code::DeadlineExceeded | Code::Cancelled => {
            StatusError::timeout(format!("the store did not respond in time: {}", status.message()))
        }
        // 500 as in Kubernetes. After a 429, clients would retry in silence what only an operator can mend.
        _ if is_full(&status) => StatusError::internal(format!(
            "the control plane's disk is full, or its store is over its quota (run `stay doctor` to find out which): {}",
            status.message()
        )),
        Code::ResourceExhausted => StatusError::too_many_requests(format!("store error: {}", status.message()), 1),
        _ => StatusError::internal(format!("store error: {}", status.message())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_over_the_size_limit_is_no_compacted_or_future_revision() {
        let message = "Error, decoded message length too large: found 300 bytes, the limit is: 200 bytes";
        let error = store_error(tonic::Status::out_of_range(message));
        assert_eq!(
            (error.code(), error.message()),
            (500, "Internal error occurred: store error: a gRPC message of 300 bytes is over the limit of 200 bytes")
        );
    }
}
