//! Several writes in one transaction (docs/design/0046). The verbs add their writes to the [`Staged`] of their request.

use std::collections::{BTreeMap, BTreeSet};

use apiserver_request::status_error::{Result, StatusError};
use bytes::Bytes;
use prost::Message;
use proto::{
    etcdserverpb::{RangeRequest, TxnRequest, request_op::Request},
    mvccpb::KeyValue,
};
use tracing::warn;

use crate::{
    Entry, Objects, Outcome, Staged, Write,
    history::seen_by_caches,
    objects::{put, transaction},
    store_error,
};

/// Of a transaction, with its history. Forestay's store takes 2 MiB, and encryption adds a little.
pub const BYTES_MAX: usize = 1900 << 10;
/// Comparisons, or keys that are written. Forestay's store takes as many.
pub const OPERATIONS_MAX: usize = 2048;
/// Written by each transaction of several objects.
const SHARED_REVISION: &str = "/registry/forestay/shared-revision";

/// The staged objects whose keys begin with `prefix`, with the revisions that they have in the store; `None` for a deletion.
pub fn below(staged: &Staged, prefix: &str) -> BTreeMap<String, Option<Entry>> {
    let mut found = BTreeMap::new();
    staged.with(|writes| {
        for write in writes.iter() {
            let related = write.related.iter().map(|other| (&other.key, other.expected_revision, Some(&other.value)));
            for (key, mod_revision, value) in
                related.chain([(&write.key, write.expected_revision, write.value.as_ref())])
            {
                if key.starts_with(prefix) {
                    let pair = |value: &Bytes| KeyValue {
                        key: key.clone().into(),
                        value: value.clone(),
                        mod_revision,
                        ..Default::default()
                    };
                    found.insert(key.clone(), value.and_then(|value| Entry::read(pair(value)).ok()));
                }
            }
        }
    });
    found
}

/// The object that is staged with this key.
pub fn get(staged: &Staged, key: &str) -> Option<Entry> {
    below(staged, key).remove(key).flatten()
}

fn any(staged: &Staged, predicate: impl Fn(&Write) -> bool) -> bool {
    staged.with(|writes| writes.iter().any(predicate)) == Some(true)
}

impl Objects {
    /// As [`Self::get`], for admission: it also sees what the same transaction creates.
    pub async fn get_with_staged(&self, staged: &Staged, key: &str) -> Result<Option<Entry>> {
        match get(staged, key) {
            Some(entry) => Ok(Some(entry)),
            None => self.get(key).await,
        }
    }

    /// Answers as [`Self::commit`] would now, with the revision 0.
    pub async fn stage(&self, staged: &Staged, write: Write) -> Result<Outcome> {
        if any(staged, |earlier| earlier.key == write.key) {
            return Err(StatusError::bad_request(
                "a transaction can write an object only once: remove one of the two writes",
            ));
        }
        if write.expected_revision == 0
            && let Some(stored) = self.get(&write.key).await?
        {
            return Ok(Outcome::Conflict(Some(stored)));
        }
        for wanted in &write.allocations.allocate {
            let is_staged = any(staged, |earlier| earlier.allocations.allocate.iter().any(|own| own.key == wanted.key));
            if is_staged || self.keys(&wanted.key).await?.contains(&wanted.key) {
                return Ok(Outcome::AlreadyAllocated(wanted.key.clone()));
            }
        }
        staged.with(|writes| writes.push(write)).ok_or_else(|| StatusError::internal("no transaction is open"))?;
        Ok(Outcome::Written { revision: 0 })
    }

    /// Stores all writes, and returns their revision; `None` if something that one of them depends on has changed.
    pub async fn commit_all(&self, writes: &[Write]) -> Result<Option<i64>> {
        let answer = self.store().txn(merged(writes)?).await.map_err(store_error)?;
        if !answer.succeeded {
            return Ok(None);
        }
        // So that lists are of a later revision, and their watches get no event again.
        if let Err(error) = self.store().txn(seen_by_caches([])).await {
            warn!(
                error = error.message(),
                "cannot advance the revision after a transaction: REST watches may receive its events again"
            );
        }
        Ok(Some(answer.header.map_or(0, |header| header.revision)))
    }

    /// Whether [`Self::commit_all`] has made this revision. False if that cannot be read any more.
    pub async fn is_shared(&self, revision: i64) -> bool {
        let request = RangeRequest { key: SHARED_REVISION.into(), revision, keys_only: true, ..Default::default() };
        self.store()
            .range(request)
            .await
            .is_ok_and(|answer| answer.kvs.iter().any(|pair| pair.mod_revision == revision))
    }
}

/// # Errors
/// 413 if the store would not take it.
pub fn merged(writes: &[Write]) -> Result<TxnRequest> {
    let created: BTreeSet<&String> =
        writes.iter().filter(|write| write.expected_revision == 0).map(|write| &write.key).collect();
    let (mut compare, mut success, mut places) = (Vec::new(), Vec::new(), BTreeMap::new());
    for write in writes {
        let namespace_key = write.namespace_key.clone().filter(|key| !created.contains(key));
        let own = transaction(&Write { namespace_key, ..write.clone() });
        for wanted in own.compare {
            if !compare.contains(&wanted) {
                compare.push(wanted);
            }
        }
        // A quota is written by each object that it counts. The last value has them all.
        for operation in own.success {
            let key = match &operation.request {
                Some(Request::RequestPut(put)) => put.key.clone(),
                Some(Request::RequestDeleteRange(delete)) => delete.key.clone(),
                _ => continue,
            };
            let place = *places.entry(key).or_insert(success.len());
            match success.get_mut(place) {
                Some(earlier) => *earlier = operation,
                None => success.push(operation),
            }
        }
    }
    success.push(put(SHARED_REVISION, Bytes::new(), 0));
    let operations = compare.len().max(success.len());
    let all = TxnRequest { compare, success, failure: Vec::new() };
    if all.encoded_len() > BYTES_MAX || operations > OPERATIONS_MAX {
        let message = format!(
            "this transaction is too large: including its history, it totals {} bytes and {operations} keys (the \
             limits are {BYTES_MAX} bytes and {OPERATIONS_MAX} keys); split it into smaller transactions",
            all.encoded_len()
        );
        return Err(StatusError::new(413, "RequestEntityTooLarge", message));
    }
    Ok(all)
}
