//! Updates with optimistic concurrency: reads an object, changes it, and stores it if it has not changed since. Otherwise
//! starts again from the newer object.
//!
//! All updates of stored objects go through here: update, patch, scale, bind, finalize.

use apiserver_admission::{
    QuotaCharge, decode::OBJECT_BYTES_MAX, dynamic::Subject, request::Caller, rule::Attempt, rules,
};
use apiserver_auth::revocation;
use apiserver_kinds::{AnyObject, Draft, RegisteredResource, meta, replacement};
use apiserver_request::{
    Causes, GroupVersionKind, StoredObject, Target,
    notes::Notes,
    state::RequestState,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use apiserver_storage::{Entry, Outcome, Write, keys};
use futures::future::BoxFuture;
use proto::{
    codec::ResourceInfo,
    k8s::{autoscaling::v1::Scale, meta::v1::ObjectMeta},
};

use super::{
    Api,
    allocation::{AllocationState, allocation_changes},
    cost,
    fencing::term_record,
    ownership::{Ownership, record_update, within_limit},
    pod_part::{PodPart, needs_verification},
    replicas::{scale_of, set_replicas},
    stored::{decode_stored, written_object},
    subresource::with_subresource_of,
};
use crate::version::Version;

/// Attempts before a conflict is returned to the client.
const ATTEMPTS: usize = 32;

/// What an update may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateScope {
    /// Spec and metadata.
    Spec,
    /// Status, labels and annotations.
    Status,
    /// Everything, without defaults and validation of the kind: for bind and finalize.
    Internal,
}

/// An update of one stored object.
pub struct UpdateRequest<'a> {
    pub registered: &'a RegisteredResource,
    pub namespace: &'a str,
    pub name: &'a str,
    pub scope: UpdateScope,
    pub dry_run: bool,
}

impl<'a> UpdateRequest<'a> {
    pub(super) fn of(
        registered: &'a RegisteredResource,
        target: &Target<'a>,
        scope: UpdateScope,
        dry_run: bool,
    ) -> Self {
        Self { registered, namespace: target.namespace, name: target.name, scope, dry_run }
    }
}

/// Where an update comes from, which decides what admission it passes.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    /// A client has sent or patched the object.
    Object(Caller<'a>, Verb),
    /// A client has sent or patched its Scale.
    Scale(Caller<'a>),
    /// The server itself, which never waits for policies and webhooks.
    Server(&'a RequestState),
}

impl<'a> Source<'a> {
    fn state(self) -> &'a RequestState {
        match self {
            Self::Object(caller, _) | Self::Scale(caller) => caller.state,
            Self::Server(state) => state,
        }
    }

    fn caller(self) -> Option<Caller<'a>> {
        match self {
            Self::Object(caller, _) | Self::Scale(caller) => Some(caller),
            Self::Server(_) => None,
        }
    }
}

/// An update that has passed admission.
struct Admitted {
    new: Draft,
    old: Box<dyn AnyObject>,
    /// The whole new object, encoded. `new` and `old` may be only a [`PodPart`].
    raw: Vec<u8>,
}

/// Makes the new object of the stored one.
type Change<'a> = dyn FnMut(&dyn AnyObject, &Entry) -> Result<Draft> + Send + 'a;

impl Api {
    /// Replaces a stored object by what `update` returns for it. Calls `update` again after each conflict with another
    /// writer.
    ///
    /// `update` gets the object with its resourceVersion. If it returns another resourceVersion or uid, the update fails
    /// with a conflict. The fields keep their owners.
    pub fn guaranteed_update<'a>(
        &'a self,
        request: UpdateRequest<'a>,
        mut update: impl FnMut(&dyn AnyObject, &Entry) -> Result<Box<dyn AnyObject>> + Send + 'a,
    ) -> BoxFuture<'a, Result<StoredObject>> {
        Box::pin(async move {
            let state = RequestState::apiserver();
            self.guaranteed_update_by(Source::Server(&state), Ownership::Kept, request, None, &mut |old, entry| {
                update(old, entry).map(Draft::new)
            })
            .await
        })
    }

    /// As [`Api::guaranteed_update`], and records who owns the changed fields.
    ///
    /// With a `part`, all steps see only that part of a pod. The caller has checked that no policy or webhook matches.
    pub(super) fn guaranteed_update_by<'a>(
        &'a self,
        source: Source<'a>,
        ownership: Ownership<'a>,
        request: UpdateRequest<'a>,
        part: Option<PodPart>,
        update: &'a mut Change<'a>,
    ) -> BoxFuture<'a, Result<StoredObject>> {
        Box::pin(async move {
            let UpdateRequest { registered, namespace, name, scope, dry_run } = request;
            // Bindings and statuses of pods, and renewals of nodes, need no read. If the cache is behind, the transaction
            // fails; all other answers are held against the store first. Follows `cachedExistingObject` of Kubernetes' storage.
            let may_guess = scope != UpdateScope::Spec && !dry_run;
            let recent =
                may_guess.then(|| self.watch_cache.recent_pod(&keys::object(registered.info, namespace, name)));
            let target = Target { resource: registered.info, namespace, name, subresource: "" };
            let own_lease = || self.options.heartbeats.own_lease(&source.state().user, &target);
            let (mut entry, mut is_guess) = match recent.flatten().or_else(|| own_lease().filter(|_| !dry_run)) {
                Some(entry) => (entry, true),
                None => self.first_entry(source.state(), &request).await?,
            };
            let mut allocation = AllocationState::default();
            for _ in 0..ATTEMPTS {
                cost::reserve_stored(source.state(), registered.info.message, &entry.raw).await?;
                let admitted =
                    self.admit_update(source, ownership, &request, update, (&entry, part), &mut allocation).await;
                if part.is_some() && needs_verification(&entry.raw) {
                    let spliced = admitted.as_ref().map(|admitted| admitted.raw.as_slice());
                    Box::pin(self.verify_splice(source, ownership, &request, update, &entry, spliced)).await?;
                }
                let is_written =
                    |admitted: &Admitted| admitted.raw != entry.raw && admitted.raw.len() <= OBJECT_BYTES_MAX;
                if std::mem::take(&mut is_guess) && !admitted.as_ref().is_ok_and(is_written) {
                    let stored = self.entry(registered, namespace, name).await?;
                    if stored.revision != entry.revision {
                        entry = stored;
                        continue;
                    }
                }
                // 7. Quota and the transaction.
                let stored = self.store_updated(source.state(), &request, admitted?, &mut entry, &mut allocation);
                if let Some(written) = stored.await? {
                    return Ok(written);
                }
            }
            Err(StatusError::modified(registered.info, name))
        })
    }

    /// Repeats the steps before the transaction with the whole stored pod. This stores nothing, and has separate notes.
    ///
    /// # Errors
    /// 500 if the result differs from `spliced`, or has additional warnings.
    async fn verify_splice(
        &self,
        source: Source<'_>,
        ownership: Ownership<'_>,
        request: &UpdateRequest<'_>,
        update: &mut Change<'_>,
        entry: &Entry,
        spliced: Result<&[u8], &StatusError>,
    ) -> Result<()> {
        let (state, mut allocation) = (RequestState::of(source.state()), AllocationState::default());
        let repeated = match source {
            Source::Object(caller, verb) => Source::Object(Caller { state: &state, ..caller }, verb),
            Source::Scale(caller) => Source::Scale(Caller { state: &state, ..caller }),
            Source::Server(_) => Source::Server(&state),
        };
        // Without a part, this would call a webhook that was registered after the request began.
        let stored = (entry, Some(PodPart::WHOLE));
        let admitted = self.admit_update(repeated, ownership, request, update, stored, &mut allocation).await;
        let whole = admitted.as_ref().map(|admitted| admitted.raw.as_slice());
        if whole == spliced && source.state().notes.has_warnings_of(&state.notes) {
            return Ok(());
        }
        let message = format!(
            "updating {} gave different results for the partly decoded pod ({:?}) and the whole pod ({:?}); \
             add the fields that the update reads to pod_part.rs",
            entry.key,
            spliced.map(<[u8]>::len),
            whole.map(<[u8]>::len),
        );
        tracing::error!("{message}");
        Err(StatusError::internal(message))
    }

    /// The steps of an update before its transaction.
    async fn admit_update(
        &self,
        source: Source<'_>,
        ownership: Ownership<'_>,
        request: &UpdateRequest<'_>,
        update: &mut Change<'_>,
        (entry, part): (&Entry, Option<PodPart>),
        allocation: &mut AllocationState,
    ) -> Result<Admitted> {
        let UpdateRequest { registered, namespace, name, .. } = *request;
        let (state, verb, target) = match source {
            Source::Object(caller, verb) => (caller.state, verb, caller.target),
            Source::Scale(caller) => (caller.state, Verb::Update, caller.target),
            Source::Server(state) => {
                (state, Verb::Update, Target { resource: registered.info, namespace, name, subresource: "" })
            }
        };
        let (mut old, selected) = match part {
            Some(part) => part.decode_stored(entry).map(|(old, selected)| (old, Some(selected)))?,
            None => (decode_stored(registered, entry)?, None),
        };
        old.meta_mut().resource_version = entry.revision.to_string();
        let mut new = update(&*old, entry)?;
        if part.is_some() {
            new.set_partial();
        }
        self.options.heartbeats.update_version(&state.user, &target, entry, new.meta_mut());
        let attempt = self.attempt(state, verb, target, registered, Some(&*old));
        let caller = source.caller().filter(|_| part.is_none() && self.admission.dynamic.applies_to(target.resource));

        // 1. Authorization of the content.
        let mut new = match source {
            Source::Object(..) => authorized(attempt, ownership, new, &*old).await?,
            Source::Scale(_) | Source::Server(_) => new,
        };

        // 2. Preconditions, defaults, and the owners of fields.
        check_preconditions(registered.info, new.meta(), old.meta())?;
        prepare(request, &mut new, &*old, &state.notes);
        record_update(registered, &mut new, &*old, selected.as_deref().unwrap_or(&entry.raw[..]), ownership)?;

        // 3. Mutating admission: built-in rules, policies, webhooks.
        if target.subresource == "resize" {
            attempt.admit(rules::RESIZING, &mut new).await?;
            prepare(request, &mut new, &*old, &state.notes);
        }
        if let Some(caller) = caller {
            Box::pin(self.mutate_updated(attempt, caller, request, &mut new, &*old)).await?;
        }

        // 4. Validation.
        let attempt = Attempt { now: self.now(), ..attempt };
        registered.strategy.set_times(&mut new, &*old, attempt.now);
        validate(request, &new, &*old, &state.notes)?;
        if request.scope == UpdateScope::Status && source.caller().is_some() {
            attempt.admit(rules::STATUS, &mut new).await?;
        }
        state.notes.warn_all(warnings(request, new.object(), &*old));

        // 5. Validating admission: built-in rules.
        if request.scope == UpdateScope::Spec {
            self.fill_token(&mut new).await?;
            attempt.admit(rules::VALIDATING, &mut new).await?;
        }
        self.authorize_claim(state, &new, Some(&*old)).await?;

        // 6. Allocation, then validating policies and webhooks.
        self.allocate(registered, &mut new, Some(&*old), allocation)?;
        if let Some(caller) = caller {
            new.meta_mut().resource_version.clone_from(&old.meta().resource_version);
            Box::pin(self.validate_updated(caller, registered, new.object(), &*old)).await?;
            new.meta_mut().resource_version.clear();
        }

        let raw = match part {
            Some(part) => part.splice(&entry.raw, new.encoded()),
            None => new.take_encoded(),
        };
        Ok(Admitted { raw: within_limit(raw, &mut new), new, old })
    }

    /// Stores an admitted object. `None` after a conflict: `entry` and `allocation` are then ready for the next attempt.
    async fn store_updated(
        &self,
        state: &RequestState,
        request: &UpdateRequest<'_>,
        Admitted { new, old, raw }: Admitted,
        entry: &mut Entry,
        allocation: &mut AllocationState,
    ) -> Result<Option<StoredObject>> {
        let UpdateRequest { registered, name, dry_run, .. } = *request;
        let (new, old) = (new.object(), &*old);
        let stored_version = GroupVersionKind::of(registered.stored).api_version;
        let is_unchanged = raw == entry.raw[..] && entry.api_version() == stored_version;
        if is_unchanged && !self.objects.is_stale(&entry.key).await? {
            return written_object(registered.info, raw, entry.revision).map(Some);
        }
        let is_deleted = is_deletion_complete(registered, new);
        let value = if is_deleted { None } else { Some(self.to_storage(registered, &raw).await?) };
        let allocations = allocation_changes(registered, (!is_deleted).then_some(new), Some(old), self.now());
        let charge = match request.scope {
            UpdateScope::Spec => {
                self.admission.quotas.charge(&state.staged, registered.info, new, Some(old), self.now_seconds()).await?
            }
            UpdateScope::Status | UpdateScope::Internal => QuotaCharge::default(),
        };
        if dry_run && !state.staged.is_active() {
            let Some(key) = self.find_allocated(&allocations).await? else {
                return written_object(registered.info, raw, entry.revision).map(Some);
            };
            Box::pin(self.handle_allocation_conflict(allocation, registered, new, &key)).await?;
            return Ok(None);
        }
        let versions = (Some(Version::of(old, &entry.raw)), Some(Version::of(new, &raw)));
        // A write to a status can also change labels and annotations.
        let is_declared = request.scope == UpdateScope::Spec
            || (&old.meta().labels, &old.meta().annotations) != (&new.meta().labels, &new.meta().annotations);
        let write = Write {
            history: if is_declared { self.record_change(state, registered, versions, value.as_ref())? } else { None },
            key: entry.key.clone(),
            expected_revision: entry.revision,
            value,
            allocations,
            related: charge.writes(),
            record: if is_deleted {
                revocation::on_removal(old, self.now_seconds())
            } else {
                term_record(new, Some(old))
            },
            lease: self.ttl_leases.lease(self.objects.store(), registered.strategy.ttl_seconds()).await?,
            ..Write::default()
        };
        if !state.staged.is_active()
            && self.options.heartbeats.defer(&self.objects, &state.user, (new, old), &write).await?
        {
            self.metrics.deferred_heartbeats.inc();
            return written_object(registered.info, raw, entry.revision).map(Some);
        }
        match self.commit(state, write).await? {
            Outcome::Written { revision } => {
                self.admission.quotas.stored(charge, revision);
                self.wait_for_admission_cache(registered.info, revision).await;
                return written_object(registered.info, raw, revision).map(Some);
            }
            Outcome::Conflict(Some(newer)) => *entry = self.in_version(registered, newer).await?,
            Outcome::Conflict(None) => return Err(StatusError::not_found(registered.info, name)),
            Outcome::AlreadyAllocated(key) => {
                Box::pin(self.handle_allocation_conflict(allocation, registered, new, &key)).await?;
            }
            Outcome::RelatedConflict => self.admission.quotas.refresh(&charge).await?,
            Outcome::NamespaceMissing => {
                return Err(StatusError::internal("unexpected namespace check failure during an update"));
            }
        }
        Ok(None)
    }

    /// Lets policies and webhooks change an updated object.
    async fn mutate_updated(
        &self,
        attempt: Attempt<'_>,
        caller: Caller<'_>,
        request: &UpdateRequest<'_>,
        new: &mut Draft,
        old: &dyn AnyObject,
    ) -> Result<()> {
        let registered = request.registered;
        let subject = self.updated_subject(caller, registered)?;
        let Some(mut mutation) = self.admission.dynamic.mutation(subject) else { return Ok(()) };
        if caller.target.subresource == "scale" {
            let (scale, old_scale) = scales(registered, new.object(), old)?;
            let mut scale: Box<dyn AnyObject> = Box::new(scale);
            if mutation.run(&mut scale, Some(&old_scale)).await? {
                mutation.run(&mut scale, Some(&old_scale)).await?;
                let replicas = scale.as_kind::<Scale>().and_then(|scale| scale.spec.as_ref()).map(|spec| spec.replicas);
                set_replicas(registered, new.object_mut(), replicas.unwrap_or_default())?;
            }
            return Ok(());
        }
        new.meta_mut().resource_version.clone_from(&old.meta().resource_version);
        if !mutation.run(new.boxed_mut(), Some(old)).await? {
            new.meta_mut().resource_version.clear();
            return Ok(());
        }
        mutation.run(new.boxed_mut(), Some(old)).await?;
        mutation.keep_owners(new.meta_mut());
        // This also clears the resourceVersion, which is not stored.
        prepare(request, new, old, &attempt.state.notes);
        Attempt { is_reinvoked: true, ..attempt }.admit(rules::AUTHORIZING, new).await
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
            return self.admission.dynamic.validate(subject, Some(&new), Some(&old)).await;
        }
        self.admission.dynamic.validate(subject, Some(new), Some(old)).await
    }

    fn updated_subject<'a>(&self, caller: Caller<'a>, registered: &'a RegisteredResource) -> Result<Subject<'a>> {
        let kind = self.kind_of(caller.target.resource, caller.target.subresource);
        let kind = kind.ok_or_else(StatusError::unknown_resource)?;
        Ok(Subject { caller, kind, registered: Some(registered) })
    }
}

/// Checks all that a client has sent, and returns the object that its subresource makes of it.
async fn authorized(
    attempt: Attempt<'_>,
    ownership: Ownership<'_>,
    mut sent: Draft,
    old: &dyn AnyObject,
) -> Result<Draft> {
    // The owners that an apply has worked out hold at every subresource.
    let owners = matches!(ownership, Ownership::Applied).then(|| std::mem::take(&mut sent.meta_mut().managed_fields));
    attempt.admit(rules::AUTHORIZING, &mut sent).await?;
    let mut new = with_subresource_of(&attempt.target, sent, old, attempt.now)?;
    if let Some(owners) = owners {
        new.meta_mut().managed_fields = owners;
    }
    Ok(new)
}

/// The Scales of an updated object and of the stored one, as admission sees them.
fn scales(registered: &RegisteredResource, new: &dyn AnyObject, old: &dyn AnyObject) -> Result<(Scale, Scale)> {
    let revision = old.meta().resource_version.parse().unwrap_or_default();
    Ok((scale_of(registered, new, revision)?, scale_of(registered, old, revision)?))
}

/// Applies system fields and defaults to an updated object.
fn prepare(request: &UpdateRequest<'_>, new: &mut Draft, old: &dyn AnyObject, notes: &Notes) {
    let strategy = &request.registered.strategy;
    if request.scope == UpdateScope::Status {
        let meta = new.meta_mut();
        if meta.owner_references != old.meta().owner_references {
            meta.owner_references.clone_from(&old.meta().owner_references);
        }
        meta.finalizers.clone_from(&old.meta().finalizers);
    }
    meta::keep_system_fields(new.meta_mut(), old.meta());
    notes.warn_all(strategy.drop_gated_fields(new, Some(old)));
    match request.scope {
        UpdateScope::Spec => {
            strategy.set_defaults(new.object_mut());
            if strategy.prepare_update(new.object_mut(), old) {
                new.meta_mut().generation += 1;
            }
        }
        UpdateScope::Status => strategy.prepare_status(new.object_mut(), old),
        UpdateScope::Internal => {}
    }
}

/// # Errors
/// 422 if the updated object breaks a rule of its kind.
fn validate(request: &UpdateRequest<'_>, new: &Draft, old: &dyn AnyObject, notes: &Notes) -> Result<()> {
    let registered = request.registered;
    let mut causes = mistakes(registered, request.scope, new, old);
    notes.warn_all(causes.take_warnings());
    if !causes.is_empty() {
        causes.forgive(&match request.scope {
            // Custom resources ratchet by their schema, and their transition rules never do (KEP-4008).
            _ if registered.strategy.custom().is_some() => {
                mistakes(registered, UpdateScope::Internal, &Draft::new(old.duplicate()), old)
            }
            UpdateScope::Spec => stored_mistakes(registered, old),
            scope => mistakes(registered, scope, &Draft::new(old.duplicate()), old),
        });
    }
    if causes.is_empty() {
        return Ok(());
    }
    Err(StatusError::invalid(registered.info, request.name, causes.into_causes()))
}

fn mistakes(registered: &RegisteredResource, scope: UpdateScope, new: &Draft, old: &dyn AnyObject) -> Causes {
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
    let mut stored = Draft::new(stored.duplicate());
    registered.strategy.set_defaults(stored.object_mut());
    mistakes(registered, UpdateScope::Spec, &stored, stored.object())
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
