//! Updates with optimistic concurrency: reads an object, changes it, and stores it if it has not changed since. Otherwise
//! starts again from the newer object.
//!
//! All updates of stored objects go through here: update, patch, scale, bind, finalize.

use bytes::Bytes;
use model::footprint::Footprint;
use proto::{
    codec::ResourceInfo,
    envelope::{self, splice_resource_version},
    k8s::{autoscaling::v1::Scale, meta::v1::ObjectMeta},
};

use super::{
    Api,
    allocation::{AllocationState, allocation_changes},
    ownership::{Ownership, encode_within_limit, record_update},
    scale::{scale_of, set_replicas},
};
use crate::{
    admission::{
        QuotaCharge,
        dynamic::Subject,
        request::Caller,
        rules::{certificate_signer, pod_status},
    },
    api::{GroupVersionKind, StoredObject, notes},
    auth::revocation,
    registry::{AnyObject, Causes, RegisteredResource, conversion, meta, replacement},
    status_error::{Result, StatusError},
    storage::{Entry, Outcome, Write},
};

/// Largest encoded object: etcd's limit for a request.
pub(crate) const OBJECT_BYTES_MAX: usize = 1_572_864;
/// Memory of a decoded object. A CustomResourceDefinition that fills the store's limit with fields takes less.
const DECODED_BYTES_MAX: usize = 128 << 20;
/// Levels of the JSON in a custom object or a raw field. Its managedFields are some levels deeper, and must stay within what the
/// codec reads: otherwise no list with the object could be answered in JSON.
const JSON_DEPTH_MAX: usize = 110;
/// Attempts before a conflict is returned to the client.
const ATTEMPTS: usize = 32;

/// What an update may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UpdateScope {
    /// Spec and metadata.
    Spec,
    /// Status, labels and annotations.
    Status,
    /// Everything, without defaults and validation of the kind: for bind and finalize.
    Internal,
}

/// An update of one stored object.
pub(crate) struct UpdateRequest<'a> {
    pub registered: &'a RegisteredResource,
    pub namespace: &'a str,
    pub name: &'a str,
    pub scope: UpdateScope,
    pub dry_run: bool,
}

/// The stored form of an object: its message in an envelope.
///
/// # Errors
/// 413 if it is too large.
pub(crate) fn to_storage(info: &ResourceInfo, raw: &[u8]) -> Result<Bytes> {
    if raw.len() > OBJECT_BYTES_MAX {
        return Err(StatusError::too_large(raw.len(), OBJECT_BYTES_MAX));
    }
    let gvk = GroupVersionKind::of(info);
    Ok(envelope::wrap(gvk.api_version, gvk.kind, raw).into())
}

/// The object as the client gets it after a write at `revision`; 0 for a dry run.
pub(crate) fn written_object(info: &'static ResourceInfo, raw: Vec<u8>, revision: i64) -> Result<StoredObject> {
    let revision = revision.unsigned_abs();
    let raw = Bytes::from(raw);
    let raw =
        if revision == 0 { raw } else { splice_resource_version(&raw, revision).map_err(StatusError::internal)? };
    Ok(StoredObject::new(info, revision, raw))
}

/// # Errors
/// 413 for an object that would take too much memory, 400 for one that is too deep.
fn check_footprint(Footprint { bytes, json_depth }: Footprint) -> Result<()> {
    if bytes > DECODED_BYTES_MAX {
        let message = format!(
            "Request entity too large: the object would take {} MiB of memory, the limit is {} MiB; shorten its lists",
            bytes.div_ceil(1 << 20),
            DECODED_BYTES_MAX >> 20
        );
        return Err(StatusError::new(413, "RequestEntityTooLarge", message));
    }
    if json_depth > JSON_DEPTH_MAX {
        let message = format!("the object has JSON of {json_depth} levels, at most {JSON_DEPTH_MAX} are allowed");
        return Err(StatusError::bad_request(message));
    }
    Ok(())
}

impl Api {
    /// Decodes an object that a client sent. `requested` may be another version of the registered resource.
    pub(crate) fn decode_sent(
        &self,
        requested: &ResourceInfo,
        registered: &RegisteredResource,
        raw: &[u8],
    ) -> Result<Box<dyn AnyObject>> {
        if raw.len() > OBJECT_BYTES_MAX {
            return Err(StatusError::too_large(raw.len(), OBJECT_BYTES_MAX));
        }
        check_footprint(Footprint::of(requested.message, raw))?;
        let decoded = match conversion::of(requested) {
            Some(conversion) => conversion.decode(raw),
            None => registered.strategy.decode(raw),
        };
        decoded.map_err(|error| {
            StatusError::bad_request(format!("the object is not a {}: {error}", requested.resource.kind))
        })
    }

    pub(super) fn decode_stored(&self, registered: &RegisteredResource, entry: &Entry) -> Result<Box<dyn AnyObject>> {
        registered
            .strategy
            .decode(&entry.raw)
            .map_err(|error| StatusError::internal(format!("read the stored object {}: {error}", entry.key)))
    }

    /// Replaces a stored object by what `update` returns for it. Calls `update` again after each conflict with another
    /// writer.
    ///
    /// `update` gets the object with its resourceVersion. If it returns another resourceVersion or uid, the update fails
    /// with a conflict. The fields keep their owners.
    pub(crate) async fn guaranteed_update(
        &self,
        request: UpdateRequest<'_>,
        update: impl FnMut(&dyn AnyObject, &Entry) -> Result<Box<dyn AnyObject>> + Send,
    ) -> Result<StoredObject> {
        self.guaranteed_update_by(None, Ownership::Kept, request, update).await
    }

    /// As [`Api::guaranteed_update`], and records who owns the changed fields. Policies and webhooks see the update if it has a
    /// caller.
    pub(super) async fn guaranteed_update_by(
        &self,
        caller: Option<Caller<'_>>,
        ownership: Ownership<'_>,
        request: UpdateRequest<'_>,
        mut update: impl FnMut(&dyn AnyObject, &Entry) -> Result<Box<dyn AnyObject>> + Send,
    ) -> Result<StoredObject> {
        let UpdateRequest { registered, namespace, name, dry_run, .. } = request;
        let mut entry = self.entry(registered, namespace, name).await?;
        let mut allocation = AllocationState::default();
        for _ in 0..ATTEMPTS {
            let mut old = self.decode_stored(registered, &entry)?;
            old.meta_mut().resource_version = entry.revision.to_string();
            let mut new = update(&*old, &entry)?;
            check_preconditions(registered.info, new.meta(), old.meta())?;
            prepare(&request, &mut *new, &*old);
            record_update(registered, &mut *new, &*old, &entry.raw, ownership)?;
            let user = caller.map(|caller| caller.user);
            let caller = caller.filter(|caller| self.has_dynamic_admission(caller.target.resource));
            if let Some(caller) = caller {
                // Boxed, so that other writes have no room for it.
                Box::pin(self.mutate_updated(caller, &request, &mut new, &*old)).await?;
            }
            registered.strategy.set_times(&mut *new, &*old, self.now());
            validate(&request, &*new, &*old)?;
            if let Some(user) = user.filter(|_| request.scope == UpdateScope::Status) {
                pod_status::admit(user, registered.info, &mut *new, &*old)?;
                certificate_signer::validate_answer(self, user, registered.info, &*new, &*old)?;
            }
            warnings(&request, &*new, &*old).into_iter().for_each(notes::warn);
            if request.scope == UpdateScope::Spec {
                self.fill_token_secret(&mut *new).await?;
                self.admission().validate(registered.info, &*new, Some(&*old))?;
                self.admission().check_ephemeral_containers(registered.info, &*new, &*old).await?;
                self.admission().check_resize(registered.info, &*new, &*old).await?;
                self.admission().check_pod_security(registered.info, &*new, Some(&*old)).await?;
            }
            self.allocate(registered, &mut *new, Some(&*old), &mut allocation)?;
            if let Some(caller) = caller {
                new.meta_mut().resource_version.clone_from(&old.meta().resource_version);
                Box::pin(self.validate_updated(caller, registered, &*new, &*old)).await?;
                new.meta_mut().resource_version.clear();
            }

            let raw = encode_within_limit(&mut *new);
            let stored_version = GroupVersionKind::of(registered.stored).api_version;
            let is_unchanged = raw == entry.raw[..] && entry.api_version() == stored_version;
            if is_unchanged && !self.objects.is_stale(&entry.key).await? {
                return written_object(registered.info, raw, entry.revision);
            }
            let is_deleted = is_deletion_complete(registered, &*new);
            let value = if is_deleted { None } else { Some(self.to_storage(registered, &raw).await?) };
            let allocations = allocation_changes(registered, (!is_deleted).then_some(&*new), Some(&*old), self.now());
            let charge = match request.scope {
                UpdateScope::Spec => {
                    self.quotas.charge(registered.info, &*new, Some(&*old), self.now_seconds()).await?
                }
                UpdateScope::Status | UpdateScope::Internal => QuotaCharge::default(),
            };
            if dry_run {
                let Some(key) = self.find_allocated(&allocations).await? else {
                    return written_object(registered.info, raw, entry.revision);
                };
                self.handle_allocation_conflict(&mut allocation, registered, &*new, &key).await?;
                continue;
            }
            let write = Write {
                key: entry.key.clone(),
                expected_revision: entry.revision,
                value,
                allocations,
                related: charge.writes(),
                record: is_deleted.then(|| revocation::on_removal(&*old, self.now_seconds())).flatten(),
                lease: self.ttl_leases.lease(self.objects.store(), registered.strategy.ttl_seconds()).await?,
                ..Write::default()
            };
            match self.objects.commit(&write).await? {
                Outcome::Written { revision } => {
                    self.quotas.stored(charge, revision);
                    self.wait_for_admission_cache(registered.info, revision).await;
                    return written_object(registered.info, raw, revision);
                }
                Outcome::Conflict(Some(newer)) => entry = self.in_version(registered, newer).await?,
                Outcome::Conflict(None) => return Err(StatusError::not_found(registered.info, name)),
                Outcome::AlreadyAllocated(key) => {
                    self.handle_allocation_conflict(&mut allocation, registered, &*new, &key).await?;
                }
                Outcome::RelatedConflict => self.quotas.refresh(&charge).await?,
                Outcome::NamespaceMissing => {
                    return Err(StatusError::internal("an update does not check the namespace"));
                }
            }
        }
        Err(StatusError::modified(registered.info, name))
    }

    /// Lets policies and webhooks change an updated object.
    async fn mutate_updated(
        &self,
        caller: Caller<'_>,
        request: &UpdateRequest<'_>,
        new: &mut Box<dyn AnyObject>,
        old: &dyn AnyObject,
    ) -> Result<()> {
        let registered = request.registered;
        let subject = self.updated_subject(caller, registered)?;
        let Some(mut mutation) = self.mutation(subject) else { return Ok(()) };
        if caller.target.subresource == "scale" {
            let (scale, old_scale) = scales(registered, &**new, old)?;
            let mut scale: Box<dyn AnyObject> = Box::new(scale);
            if mutation.run(&mut scale, Some(&old_scale)).await? {
                mutation.run(&mut scale, Some(&old_scale)).await?;
                let replicas = scale.as_kind::<Scale>().and_then(|scale| scale.spec.as_ref()).map(|spec| spec.replicas);
                set_replicas(registered, &mut **new, replicas.unwrap_or_default())?;
            }
            return Ok(());
        }
        new.meta_mut().resource_version.clone_from(&old.meta().resource_version);
        if !mutation.run(new, Some(old)).await? {
            new.meta_mut().resource_version.clear();
            return Ok(());
        }
        mutation.run(new, Some(old)).await?;
        mutation.keep_owners(new.meta_mut());
        // This also clears the resourceVersion, which is not stored.
        prepare(request, &mut **new, old);
        self.check_updater(caller.user, &caller.target, &**new, old)
    }

    /// Asks policies and webhooks whether an update is allowed.
    async fn validate_updated(
        &self,
        caller: Caller<'_>,
        registered: &RegisteredResource,
        new: &dyn AnyObject,
        old: &dyn AnyObject,
    ) -> Result<()> {
        let subject = self.updated_subject(caller, registered)?;
        if caller.target.subresource == "scale" {
            let (new, old) = scales(registered, new, old)?;
            return self.validate_dynamically(subject, Some(&new), Some(&old)).await;
        }
        self.validate_dynamically(subject, Some(new), Some(old)).await
    }

    fn updated_subject<'a>(&self, caller: Caller<'a>, registered: &'a RegisteredResource) -> Result<Subject<'a>> {
        let kind = self.kind_of(caller.target.resource, caller.target.subresource);
        let kind = kind.ok_or_else(StatusError::unknown_resource)?;
        Ok(Subject { caller, kind, registered: Some(registered) })
    }
}

/// The Scales of an updated object and of the stored one, as admission sees them.
fn scales(registered: &RegisteredResource, new: &dyn AnyObject, old: &dyn AnyObject) -> Result<(Scale, Scale)> {
    let revision = old.meta().resource_version.parse().unwrap_or_default();
    Ok((scale_of(registered, new, revision)?, scale_of(registered, old, revision)?))
}

/// Applies system fields and defaults to an updated object.
fn prepare(request: &UpdateRequest<'_>, new: &mut dyn AnyObject, old: &dyn AnyObject) {
    let strategy = &request.registered.strategy;
    if request.scope == UpdateScope::Status {
        let meta = new.meta_mut();
        meta.owner_references.clone_from(&old.meta().owner_references);
        meta.finalizers.clone_from(&old.meta().finalizers);
    }
    meta::keep_system_fields(new.meta_mut(), old.meta());
    strategy.drop_gated_fields(new, Some(old)).into_iter().for_each(notes::warn);
    match request.scope {
        UpdateScope::Spec => {
            strategy.set_defaults(new);
            if strategy.prepare_update(new, old) {
                new.meta_mut().generation += 1;
            }
        }
        UpdateScope::Status => strategy.prepare_status(new, old),
        UpdateScope::Internal => {}
    }
}

/// # Errors
/// 422 if the updated object breaks a rule of its kind.
fn validate(request: &UpdateRequest<'_>, new: &dyn AnyObject, old: &dyn AnyObject) -> Result<()> {
    let registered = request.registered;
    let mut causes = mistakes(registered, request.scope, new, old);
    causes.take_warnings().into_iter().for_each(notes::warn);
    if !causes.is_empty() {
        causes.forgive(&match request.scope {
            // Custom resources ratchet by their schema, and their transition rules never do (KEP-4008).
            _ if registered.strategy.custom().is_some() => mistakes(registered, UpdateScope::Internal, old, old),
            UpdateScope::Spec => stored_mistakes(registered, old),
            scope => mistakes(registered, scope, old, old),
        });
    }
    if causes.is_empty() {
        return Ok(());
    }
    Err(StatusError::invalid(registered.info, request.name, causes.into_causes()))
}

fn mistakes(registered: &RegisteredResource, scope: UpdateScope, new: &dyn AnyObject, old: &dyn AnyObject) -> Causes {
    let mut causes = Causes::default();
    match scope {
        UpdateScope::Spec => registered.strategy.validate_update(new, old, &mut causes),
        UpdateScope::Status => registered.strategy.validate_status(new, old, &mut causes),
        UpdateScope::Internal => {}
    }
    meta::validate(registered.info, new.meta(), |_| Vec::new(), &mut causes);
    meta::validate_update(new.meta(), old.meta(), &mut causes);
    causes
}

/// What is wrong with a stored object. Earlier versions stored objects that are refused now. Their other fields can still
/// be changed: a controller must be able to remove its finalizer.
pub(crate) fn stored_mistakes(registered: &RegisteredResource, stored: &dyn AnyObject) -> Causes {
    let mut stored = stored.duplicate();
    registered.strategy.set_defaults(&mut *stored);
    mistakes(registered, UpdateScope::Spec, &*stored, &*stored)
}

fn warnings(request: &UpdateRequest<'_>, new: &dyn AnyObject, old: &dyn AnyObject) -> Vec<String> {
    match request.scope {
        UpdateScope::Spec => request.registered.strategy.warnings(new, Some(old)),
        UpdateScope::Status => request.registered.strategy.status_warnings(new, old),
        UpdateScope::Internal => Vec::new(),
    }
}

/// Whether a terminating object can be removed: no finalizers and no grace period are left.
pub(super) fn is_deletion_complete(registered: &RegisteredResource, object: &dyn AnyObject) -> bool {
    let meta = object.meta();
    meta.deletion_timestamp.is_some()
        && meta.finalizers.is_empty()
        && meta.deletion_grace_period_seconds.unwrap_or(0) == 0
        && !registered.strategy.is_held(object)
}

/// Whether an update has failed because its object does not exist. Others may be missing, too: the role of a binding.
pub(super) fn is_missing(error: &StatusError, registered: &RegisteredResource, name: &str) -> bool {
    *error == StatusError::not_found(registered.info, name)
}

/// Compares uid and resourceVersion, if the new object has them.
fn check_preconditions(info: &ResourceInfo, new: &ObjectMeta, old: &ObjectMeta) -> Result<()> {
    if !new.uid.is_empty() && new.uid != old.uid {
        let why = format!("Precondition failed: UID in precondition: {}, UID in object meta: {}", new.uid, old.uid);
        return Err(StatusError::conflict(info, &old.name, &why));
    }
    if replacement::is_outdated(new, old) {
        return Err(StatusError::modified(info, &old.name));
    }
    Ok(())
}
