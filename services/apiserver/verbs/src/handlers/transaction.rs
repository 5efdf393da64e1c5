//! Several writes in one transaction of the store. Each passes its own verb, which stages it (docs/design/0046).

use std::time::Duration;

use apiserver_request::{
    Patch, StoredObject, Target, WriteOptions, WriteResult,
    state::RequestState,
    status_error::{Result, StatusError},
};
use apiserver_storage::{Outcome, Write, keys, staging};
use bytes::Bytes;
use proto::{envelope::splice_resource_version, k8s::meta::v1::DeleteOptions};

use super::Api;

pub const WRITES_MAX: usize = 256;
/// Of all objects, also the unchanged ones: a short patch may be of a large object.
const OBJECTS_BYTES_MAX: usize = 8 << 20;
/// While others change the same objects, their namespaces or their quotas.
const ATTEMPTS: usize = 16;
const CACHE_WAIT_MAX: Duration = Duration::from_secs(1);

pub enum Operation<'a> {
    Create(Bytes, &'a WriteOptions),
    Update(Bytes, &'a WriteOptions),
    Patch(Patch<'a>, &'a WriteOptions),
    Delete(&'a DeleteOptions),
}

pub struct Committed {
    /// 0 if nothing was stored.
    pub revision: u64,
    /// One for each write. All are stored only if all have passed.
    pub results: Vec<Result<WriteResult>>,
}

/// What admission looks up comes before what it is looked up for.
pub(crate) fn rank(group: &str, plural: &str) -> u8 {
    match (group, plural) {
        ("", "namespaces") => 0,
        ("", "resourcequotas") => 1,
        ("", "serviceaccounts")
        | ("node.k8s.io", "runtimeclasses")
        | ("rbac.authorization.k8s.io", "roles" | "clusterroles")
        | ("scheduling.k8s.io", "priorityclasses") => 2,
        ("", "configmaps" | "persistentvolumeclaims" | "secrets") => 3,
        _ => 4,
    }
}

impl Api {
    /// Stores all writes or none. In a dry run each must be one. An `Err` among them could not be decoded, and fails the others.
    ///
    /// # Errors
    /// 400 or 413 beyond the limits, 409 if others keep changing the objects, and those of the store.
    pub async fn commit_all(
        &self,
        state: &RequestState,
        writes: &[Result<(Target<'_>, Operation<'_>)>],
        is_dry_run: bool,
    ) -> Result<Committed> {
        if writes.is_empty() || writes.len() > WRITES_MAX {
            return Err(StatusError::bad_request(format!(
                "a transaction must have 1 to {WRITES_MAX} writes, not {}",
                writes.len()
            )));
        }
        for _ in 0..ATTEMPTS {
            state.staged.begin();
            let results = self.stage_all(state, writes).await;
            let staged = state.staged.finish();
            let mut results = results?;
            if results.iter().any(Result::is_err) || staged.is_empty() {
                return Ok(Committed { revision: 0, results });
            }
            if is_dry_run {
                return staging::merged(&staged).map(|_| Committed { revision: 0, results });
            }
            let stored = self.objects.commit_all(&staged).await?;
            // Admission must know the present quotas and namespaces, for the next attempt or the next request.
            let newest = match stored {
                Some(revision) => revision,
                None => self.objects.revision().await?,
            };
            self.watch_cache.wait_for_revision(newest.unsigned_abs(), CACHE_WAIT_MAX).await;
            if let Some(revision) = stored.map(i64::unsigned_abs) {
                for written in results.iter_mut().flatten().filter(|written| written.object.revision == 0) {
                    let StoredObject { resource, gvk, ref raw, .. } = written.object;
                    let raw = splice_resource_version(raw, revision).map_err(StatusError::internal)?;
                    written.object = StoredObject::with_kind(resource, gvk, revision, raw);
                }
                return Ok(Committed { revision, results });
            }
            state.limit_timeout(Duration::MAX)?;
        }
        Err(StatusError::new(
            409,
            "Conflict",
            "other clients keep changing these objects, their namespaces or their quotas: try again",
        ))
    }

    async fn stage_all(
        &self,
        state: &RequestState,
        writes: &[Result<(Target<'_>, Operation<'_>)>],
    ) -> Result<Vec<Result<WriteResult>>> {
        let mut order: Vec<usize> = (0..writes.len()).collect();
        order.sort_by_key(|index| {
            writes[*index]
                .as_ref()
                .ok()
                .map(|(target, _)| rank(&target.resource.resource.group, &target.resource.resource.plural))
        });
        let (mut results, mut bytes) = (Vec::new(), 0);
        for index in order {
            state.notes.turn_to(index);
            let result = match &writes[index] {
                Ok((target, operation)) => self.stage_one(state, *target, operation).await,
                Err(error) => Err(error.clone()),
            };
            bytes += result.as_ref().map_or(0, |written| written.object.raw.len());
            if bytes > OBJECTS_BYTES_MAX {
                let message = format!(
                    "the objects in this transaction total more than {OBJECTS_BYTES_MAX} bytes: split the transaction"
                );
                return Err(StatusError::new(413, "RequestEntityTooLarge", message));
            }
            results.push((index, result));
        }
        results.sort_by_key(|(index, _)| *index);
        Ok(results.into_iter().map(|(_, result)| result).collect())
    }

    async fn stage_one(
        &self,
        state: &RequestState,
        target: Target<'_>,
        operation: &Operation<'_>,
    ) -> Result<WriteResult> {
        // Reviews and bindings are not stored as they are sent, and heartbeats may stay in memory.
        let is_node_lease = keys::object(target.resource, target.namespace, target.name).starts_with(keys::NODE_LEASES);
        if !target.subresource.is_empty() || self.catalog.of(target.resource).is_none() || is_node_lease {
            return Err(StatusError::bad_request(
                "a transaction can write only whole, stored objects and cannot include node Leases: send this write separately",
            ));
        }
        match operation {
            Operation::Create(raw, options) => self.create(state, target, raw.clone(), options).await,
            Operation::Update(raw, options) => self.update(state, target, raw.clone(), options).await,
            Operation::Patch(patch, options) => self.patch(state, target, patch.clone(), options).await,
            Operation::Delete(options) => {
                let object = self.delete(state, target, options).await?.object;
                Ok(WriteResult { object, created: false, warnings: Vec::new() })
            }
        }
    }

    /// Stores the write of a request, or stages it inside a transaction.
    ///
    /// # Errors
    /// 409 if it comes from a leader whose successor has been elected.
    pub(super) async fn commit(&self, state: &RequestState, write: Write) -> Result<Outcome> {
        let write = Write { fencing_token: state.fencing_token, ..write };
        if state.staged.is_active() {
            Box::pin(self.objects.stage(&state.staged, write)).await
        } else {
            self.objects.commit(&write).await
        }
    }
}
