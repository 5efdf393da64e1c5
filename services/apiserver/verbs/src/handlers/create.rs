//! create: admission, defaults, validation, then one transaction that requires the name to be free.

use std::time::Duration;

use apiserver_admission::{
    AdmissionCache,
    decode::decode_sent,
    dynamic::{Mutation, Subject},
    request::{Caller, RequestOptions},
    rule::Attempt,
    rules::{self, namespace_lifecycle},
};
use apiserver_auth::{
    authentication::{SentToken, forget_token},
    authorization::Authorizer,
};
use apiserver_kinds::{
    AnyObject, Catalog, Draft, RegisteredResource,
    conversion::{self, Convert},
    meta, replacement, warnings,
};
use apiserver_request::{
    Causes, StoredObject, Target, WriteOptions, WriteResult,
    state::RequestState,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use apiserver_storage::{Entry, Outcome, Write, keys};
use bytes::Bytes;
use futures::future::BoxFuture;
use proto::codec::ResourceInfo;

use super::{
    Api,
    allocation::{AllocationState, allocation_changes},
    fencing::term_record,
    owner_references::{Origin, remove_duplicates},
    ownership::{self, Ownership, set_defaults_and_owners, within_limit},
    review,
    stored::written_object,
    unknown_fields::drop_unknown_fields,
};
use crate::version::Version;

/// Names tried for `generateName`.
const GENERATED_NAMES_MAX: usize = 8;
/// Attempts, if others update the same quota or allocate the same values.
const ATTEMPTS: usize = 256;
/// How long a write of an object that admission looks up waits until the cache has it.
const CACHE_WAIT_MAX: Duration = Duration::from_secs(1);

/// An object that has passed validation.
struct NewObject {
    draft: Draft,
    has_generated_name: bool,
    /// The client has sent it with a resourceVersion.
    has_version: bool,
    /// Admission has seen all changes of its namespace up to this revision.
    namespace_revision: i64,
}

impl Api {
    /// Stores a new object.
    ///
    /// # Errors
    /// 400, 403, 404 if the namespace is missing, 409 if the name is taken, 413, 422.
    pub fn create<'a>(
        &'a self,
        state: &'a RequestState,
        target: Target<'a>,
        raw: Bytes,
        options: &'a WriteOptions,
    ) -> BoxFuture<'a, Result<WriteResult>> {
        Box::pin(async move {
            target.check_object_verb(Verb::Create)?;
            self.reserve_sent(state, &target, &raw, false).await?;
            if review::is_review(target.resource) {
                return self.review(state, target, &raw, options).await;
            }
            let named = &target.resource.resource;
            match (named.group.as_str(), named.plural.as_str(), target.subresource) {
                ("", "bindings", "") | ("", "pods", "binding") => {
                    return self.create_binding(state, target, &raw, options).await;
                }
                ("", "pods", "eviction") => return self.create_eviction(state, target, &raw, options).await,
                ("", "serviceaccounts", "token") => return self.create_token(state, target, &raw, options).await,
                (_, _, "") => {}
                _ => return Err(StatusError::method_not_supported(target.resource, "create")),
            }
            let registered = &*self.registered(&target)?;
            self.authorize(state, Verb::Create, &target).await?;
            options.check_field_manager("CreateOptions")?;
            let mut object = decode_sent(target.resource, registered, &raw)?;
            let unknown = drop_unknown_fields(registered, &mut *object, options.field_validation)?;
            let (manager, now) = (options.manager(), self.now());
            let ownership = Ownership::Updated(ownership::writer(registered, &target, &manager, now));
            let mut written = self.create_sent(state, target, Draft::decoded(object, raw), options, ownership).await?;
            written.warnings.extend(unknown);
            Ok(written)
        })
    }

    /// Stores an object that a client has sent or applied. The caller has authorized it.
    pub(super) async fn create_sent(
        &self,
        state: &RequestState,
        target: Target<'_>,
        mut draft: Draft,
        options: &WriteOptions,
        ownership: Ownership<'_>,
    ) -> Result<WriteResult> {
        let registered = &*self.registered(&target)?;
        meta::set_namespace_and_name(draft.meta_mut(), &target)?;
        remove_duplicates(draft.meta_mut(), Origin::Body, &state.notes);
        if registered.strategy.custom().is_some_and(|custom| custom.is_terminating) {
            let why = "create not allowed while custom resource definition is terminating";
            return Err(StatusError::forbidden(registered.info, &draft.meta().name, why));
        }
        if let Some(conversion) = conversion::of(target.resource) {
            *draft.boxed_mut() = conversion
                .to_storage(draft.object(), None)
                .map_err(|causes| StatusError::invalid(target.resource, &draft.meta().name, causes.into_causes()))?;
        }
        let attempt = self.attempt(state, Verb::Create, target, registered, None);
        let name = draft.meta().name.clone();
        let named = Target { name: &name, ..target };
        let caller = Caller { state, target: named, options: RequestOptions::Write(options) };
        let sent_token = SentToken::of(draft.object());
        let stored = self.admit_and_store(attempt, Some(caller), ownership, registered, draft, options.dry_run).await?;
        let object = sent_token.hide_other(stored)?.converted_to(target.resource)?;
        let warnings = warnings::of_write(state, &target, &object);
        Ok(WriteResult { object, created: true, warnings })
    }

    /// Stores a new object of the server itself, whose namespace is set. It never waits for policies and webhooks.
    pub async fn create_object(
        &self,
        registered: &RegisteredResource,
        object: Box<dyn AnyObject>,
        dry_run: bool,
    ) -> Result<StoredObject> {
        let (state, namespace) = (RequestState::apiserver(), object.meta().namespace.clone());
        let target = Target { resource: registered.info, namespace: &namespace, name: "", subresource: "" };
        let attempt = self.attempt(&state, Verb::Create, target, registered, None);
        let ownership = Ownership::of_server(registered.info, self.now());
        self.admit_and_store(attempt, None, ownership, registered, Draft::new(object), dry_run).await
    }

    /// The steps of a create, for an object whose namespace is set. The server's own have no `caller`.
    fn admit_and_store<'a>(
        &'a self,
        attempt: Attempt<'a>,
        caller: Option<Caller<'a>>,
        ownership: Ownership<'a>,
        registered: &'a RegisteredResource,
        mut draft: Draft,
        dry_run: bool,
    ) -> BoxFuture<'a, Result<StoredObject>> {
        Box::pin(async move {
            let (strategy, notes) = (&registered.strategy, &attempt.state.notes);
            let subject = caller.map(|caller| Subject::of_resource(caller, registered));
            let has_version = !replacement::lacks_version(draft.meta());

            // 1. Authorization of the content.
            if caller.is_some() {
                attempt.admit(rules::AUTHORIZING, &mut draft).await?;
            }

            // 2. Defaults, and the owners of fields.
            meta::clear_system_fields(draft.meta_mut());
            let mut may_be_gated = draft.sent().is_none_or(|sent| strategy.has_gated_fields(sent));
            set_defaults_and_owners(registered, &mut draft, ownership, &self.replica_owners)?;

            // 3. Mutating admission: built-in rules, policies, webhooks.
            let namespace_revision = self.watch_cache.head().cast_signed();
            attempt.admit(rules::MUTATING, &mut draft).await?;
            if let Some(mutation) = subject.and_then(|subject| self.admission.dynamic.mutation(subject)) {
                may_be_gated |= Box::pin(mutate_new(attempt, mutation, &mut draft)).await?;
            }

            // 4. The fields that the server sets.
            let has_generated_name = draft.meta().name.is_empty() && !draft.meta().generate_name.is_empty();
            if has_generated_name {
                let name = meta::generate_name(&draft.meta().generate_name);
                draft.meta_mut().name = name;
            }
            let now = self.now();
            meta::fill_system_fields(draft.meta_mut(), strategy.has_generation(), now);
            self.fill_token(&mut draft).await?;
            if may_be_gated {
                notes.warn_all(strategy.drop_gated_fields(&mut draft, None));
            }
            notes.warn_all(strategy.prepare_create(draft.object_mut(), now));
            if !may_be_gated {
                // Only defaults or built-in rules can have set a gated field. This check shares the encoding of the later steps.
                notes.warn_all(strategy.drop_gated_fields(&mut draft, None));
            }

            // 5. Validation.
            self.validate_new(attempt.state, registered, &draft).await?;
            notes.warn_all(strategy.warnings(draft.object(), None));

            // 6. Validating admission: built-in rules.
            attempt.admit(rules::VALIDATING, &mut draft).await?;
            self.authorize_claim(attempt.state, &draft, None).await?;

            // 7. Allocation, validating policies and webhooks, quota, and the transaction. A conflict repeats these.
            let new = NewObject { draft, has_generated_name, has_version, namespace_revision };
            self.store_new(attempt.state, subject, registered, new, dry_run).await
        })
    }

    async fn validate_new(&self, state: &RequestState, registered: &RegisteredResource, draft: &Draft) -> Result<()> {
        let mut causes = Causes::default();
        meta::validate(registered.info, draft.meta(), |name| registered.strategy.validate_name(name), &mut causes);
        registered.strategy.validate(draft, &mut causes);
        state.notes.warn_all(causes.take_warnings());
        if !causes.is_empty() {
            Box::pin(self.admission.cluster.forgive_inherited(state, registered, draft.object(), &mut causes)).await?;
        }
        if causes.is_empty() {
            return Ok(());
        }
        Err(StatusError::invalid(registered.info, &draft.meta().name, causes.into_causes()))
    }

    async fn store_new(
        &self,
        state: &RequestState,
        subject: Option<Subject<'_>>,
        registered: &RegisteredResource,
        NewObject { mut draft, has_generated_name, has_version, mut namespace_revision }: NewObject,
        dry_run: bool,
    ) -> Result<StoredObject> {
        let info = registered.info;
        let mut allocation = AllocationState::default();
        let mut names_left = if has_generated_name { GENERATED_NAMES_MAX - 1 } else { 0 };
        // The object without allocated values, to allocate again after a conflict.
        let unallocated = registered.strategy.has_allocations().then(|| draft.object().duplicate());
        let lease = self.ttl_leases.lease(self.objects.store(), registered.strategy.ttl_seconds()).await?;
        let mut is_admitted = false;
        for _ in 0..ATTEMPTS {
            self.allocate(registered, &mut draft, None, &mut allocation)?;
            if let Some(mut subject) = subject.filter(|_| !is_admitted) {
                if subject.caller.target.name.is_empty() {
                    subject.caller.target.name = &draft.meta().name;
                }
                self.admission.dynamic.validate(subject, Some(draft.object()), None).await?;
                is_admitted = true;
            }
            // In Kubernetes the storage refuses this, after all admission.
            if has_version && !dry_run {
                return Err(StatusError::bad_request("resourceVersion should not be set on objects to be created"));
            }
            let raw = within_limit(draft.take_encoded(), &mut draft);
            let value = self.to_storage(registered, &raw).await?;
            let mut charge =
                self.admission.quotas.charge(&state.staged, info, draft.object(), None, self.now_seconds()).await?;
            let allocations = allocation_changes(registered, Some(draft.object()), None, self.now());
            let outcome = if dry_run && !state.staged.is_active() {
                let key = keys::object(info, &draft.meta().namespace, &draft.meta().name);
                if let Some(stored) = self.objects.get(&key).await? {
                    return Err(name_taken(info, &draft.meta().name, Some(&stored)));
                }
                match self.find_allocated(&allocations).await? {
                    Some(key) => Outcome::AlreadyAllocated(key),
                    None => return written_object(info, raw, 0),
                }
            } else {
                let namespace = &draft.meta().namespace;
                let new = Version::of(draft.object(), &raw);
                let write = Write {
                    history: self.record_change(state, registered, (None, Some(new)), Some(&value))?,
                    key: keys::object(info, namespace, &draft.meta().name),
                    expected_revision: 0,
                    value: Some(value),
                    namespace_key: (!namespace.is_empty())
                        .then(|| [keys::ROOT, "namespaces/", namespace.as_str()].concat()),
                    namespace_revision_max: Some(namespace_revision),
                    allocations,
                    related: charge.writes(),
                    record: term_record(draft.object(), None),
                    lease,
                    ..Write::default()
                };
                charge.submit(std::pin::pin!(self.commit(state, write))).await?
            };
            match outcome {
                Outcome::Written { revision } => {
                    self.admission.quotas.stored(charge, revision);
                    self.wait_for_admission_cache(info, revision).await;
                    return written_object(info, raw, revision);
                }
                Outcome::Conflict(_) if names_left > 0 => {
                    names_left -= 1;
                    is_admitted = false;
                    let name = meta::generate_name(&draft.meta().generate_name);
                    registered.strategy.rename(draft.object_mut(), name);
                    forget_token(draft.object_mut());
                    self.fill_token(&mut draft).await?;
                }
                Outcome::Conflict(stored) => return Err(name_taken(info, &draft.meta().name, stored.as_ref())),
                Outcome::NamespaceMissing => {
                    return Err(namespace_lifecycle::missing_namespace(&self.catalog, &draft.meta().namespace));
                }
                Outcome::AlreadyAllocated(key) => {
                    is_admitted = false;
                    Box::pin(self.handle_allocation_conflict(&mut allocation, registered, draft.object(), &key))
                        .await?;
                    if let Some(unallocated) = &unallocated {
                        let name = draft.meta().name.clone();
                        draft = Draft::new(unallocated.duplicate());
                        draft.meta_mut().name = name;
                    }
                }
                Outcome::RelatedConflict => {
                    namespace_revision =
                        namespace_lifecycle::validate_stored(&self.objects, &state.staged, info, draft.object())
                            .await?;
                    self.admission.quotas.refresh(&charge).await?;
                }
            }
        }
        Err(StatusError::too_many_requests(
            format!(
                "cannot create {} {:?}: too many concurrent writes; try again",
                info.resource.plural,
                draft.meta().name
            ),
            1,
        ))
    }

    /// After a write of an object that admission or authorization look up: waits until their caches have it, so that the
    /// user's next request is checked against it.
    pub(super) async fn wait_for_admission_cache(&self, info: &ResourceInfo, revision: i64) {
        if AdmissionCache::covers(info) || Authorizer::covers(info) || Catalog::covers(info) {
            self.watch_cache.wait_for_revision(revision.unsigned_abs(), CACHE_WAIT_MAX).await;
        }
    }
}

/// Lets policies and webhooks change a new object, and returns whether they did. The built-in rules then look at it again.
async fn mutate_new(attempt: Attempt<'_>, mut mutation: Mutation<'_>, draft: &mut Draft) -> Result<bool> {
    if !mutation.run(draft.boxed_mut(), None).await? {
        return Ok(false);
    }
    // They may have renamed it.
    let again = Attempt { target: Target { name: "", ..attempt.target }, is_reinvoked: true, ..attempt };
    again.admit(rules::MUTATING, draft).await?;
    mutation.run(draft.boxed_mut(), None).await?;
    mutation.keep_owners(draft.meta_mut());
    remove_duplicates(draft.meta_mut(), Origin::Mutation, &attempt.state.notes);
    meta::set_namespace_and_name(draft.meta_mut(), &again.target)?;
    again.admit(rules::AUTHORIZING, draft).await.map(|()| true)
}

/// 409. It says so if the object that has the name is terminating.
fn name_taken(info: &ResourceInfo, name: &str, stored: Option<&Entry>) -> StatusError {
    let meta = stored.and_then(|stored| proto::envelope::metadata(&stored.raw).ok());
    let is_terminating = meta.is_some_and(|meta| meta.deletion_timestamp.is_some());
    StatusError::already_exists(info, name).with_prefix(if is_terminating { "object is being deleted: " } else { "" })
}
