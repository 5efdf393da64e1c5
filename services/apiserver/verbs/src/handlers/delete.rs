//! delete: removes an object at once, or marks it as terminating until its finalizers and grace period are over.

use apiserver_admission::{
    request::{AdmissionRequest, Caller, RequestOptions},
    rules::namespace_lifecycle,
};
use apiserver_auth::{attributes::Decision, revocation};
use apiserver_kinds::{AnyObject, RegisteredResource, conversion::Convert};
use apiserver_request::{
    Causes, DeleteResult, GroupVersionKind, ListOptions, ObjectList, Target,
    notes::Notes,
    options::{dry_run_causes, invalid_options},
    state::RequestState,
    status_error::{Result, StatusError},
    verbs::{Verb, is_resource},
};
use apiserver_storage::{Entry, Outcome, Write};
use futures::future::BoxFuture;
use objects::finalizer::{FOREGROUND_DELETION, ORPHAN};
use proto::{
    codec::ResourceInfo,
    k8s::meta::v1::{DeleteOptions, ObjectMeta, Time},
};

use super::{
    Api,
    allocation::allocation_changes,
    cost,
    guaranteed_update::is_deletion_complete,
    stored::{decode_stored, to_storage, written_object},
};
use crate::version::Version;

const ATTEMPTS: usize = 32;
const POLICIES: &[&str] = &["Foreground", "Background", "Orphan"];
/// Resources whose default propagation policy is Orphan: kinds that are older than garbage collection.
const ORPHANED_BY_DEFAULT: &[(&str, &str)] = &[("", "replicationcontrollers"), ("batch", "jobs")];
/// Resources without dependents: they get no finalizer for the garbage collector.
const WITHOUT_DEPENDENTS: &[(&str, &str)] = &[("", "events"), ("events.k8s.io", "events")];
/// The longest grace period, 68 years: so its end does not overflow.
const GRACE_SECONDS_MAX: i64 = i32::MAX as i64;
/// Page size while a collection is deleted.
const COLLECTION_PAGE: i64 = 500;

impl Api {
    /// Deletes an object, or marks it as terminating if finalizers or a grace period delay that.
    ///
    /// # Errors
    /// 403, 404, 409 if a precondition fails, 422 for invalid options.
    pub fn delete<'a>(
        &'a self,
        state: &'a RequestState,
        target: Target<'a>,
        options: &'a DeleteOptions,
    ) -> BoxFuture<'a, Result<DeleteResult>> {
        Box::pin(async move {
            target.check_object_verb(Verb::Delete)?;
            let registered = &*self.registered(&target)?;
            let decision = self.authorize(state, Verb::Delete, &target).await?;
            check_options(options, &state.notes)?;
            warn_of_orphans(registered.info, options, &state.notes);
            self.warn_of_lost_secrets(state, &target).await?;
            let caller = Caller { state, target, options: RequestOptions::Delete(options) };
            let deleted =
                self.delete_one(caller, registered, target.namespace, target.name, options, &decision).await?;
            Ok(DeleteResult { object: deleted.object.converted_to(target.resource)?, ..deleted })
        })
    }

    fn delete_one<'a>(
        &'a self,
        caller: Caller<'a>,
        registered: &'a RegisteredResource,
        namespace: &'a str,
        name: &'a str,
        options: &'a DeleteOptions,
        decision: &'a Decision,
    ) -> BoxFuture<'a, Result<DeleteResult>> {
        Box::pin(async move {
            let info = registered.info;
            namespace_lifecycle::validate_delete(info, name)?;
            let is_dry_run = options.dry_run.iter().any(|stage| stage == "All");
            let mut entry = self.entry(registered, namespace, name).await?;
            for _ in 0..ATTEMPTS {
                // 1. Authorization of this object, and preconditions.
                decision.check(info, name, &entry.raw)?;
                cost::reserve_stored(caller.state, info.message, &entry.raw).await?;
                let old = decode_stored(registered, &entry)?;
                check_preconditions(info, old.meta(), &entry, options)?;

                // 2. Grace period and finalizers.
                let deletion = plan(registered, &*old, options, self.options.garbage_collection, self.now());
                let (object, is_gone) = match deletion {
                    Deletion::Unchanged => {
                        return Ok(DeleteResult {
                            object: written_object(info, old.encode(), entry.revision)?,
                            gone: false,
                        });
                    }
                    Deletion::Remove(object) => (object, true),
                    Deletion::Terminating(object) => (object, false),
                };

                // 3. Admission: policies and webhooks.
                if self.admission.dynamic.applies_to(caller.target.resource) {
                    self.admit_deletion(caller, &*old, entry.revision).await?;
                }

                // 4. The transaction.
                let raw = object.encode();
                if is_dry_run && !caller.state.staged.is_active() {
                    return Ok(DeleteResult { object: written_object(info, raw, entry.revision)?, gone: is_gone });
                }
                let value = if is_gone { None } else { Some(self.to_storage(registered, &raw).await?) };
                let last = Version::of(&*old, &entry.raw);
                let write = Write {
                    history: self.record_change(caller.state, registered, (Some(last), None), value.as_ref())?,
                    key: entry.key.clone(),
                    expected_revision: entry.revision,
                    value,
                    allocations: if is_gone {
                        allocation_changes(registered, None, Some(&*old), self.now())
                    } else {
                        Default::default()
                    },
                    record: is_gone.then(|| revocation::on_removal(&*old, self.now_seconds())).flatten(),
                    ..Write::default()
                };
                match self.commit_deletion(caller.state, registered, &*old, &raw, write).await? {
                    Outcome::Written { revision } => {
                        self.wait_for_admission_cache(info, revision).await;
                        return Ok(DeleteResult { object: written_object(info, raw, revision)?, gone: is_gone });
                    }
                    Outcome::Conflict(Some(newer)) => entry = self.in_version(registered, newer).await?,
                    Outcome::Conflict(None) => return Err(StatusError::not_found(info, name)),
                    Outcome::NamespaceMissing | Outcome::AlreadyAllocated(_) | Outcome::RelatedConflict => {
                        return Err(StatusError::internal(
                            "unexpected allocation, namespace or related-object conflict during a deletion",
                        ));
                    }
                }
            }
            Err(StatusError::modified(info, name))
        })
    }

    /// Commits the write of a deletion. A pod that needs no grace period is first stored as `marked`, with its deletion
    /// timestamp, because watchers recognize a deleted pod by that field. If the server fails between the two writes, the
    /// kubelet or the pod garbage collector removes the pod.
    pub(super) async fn commit_deletion(
        &self,
        state: &RequestState,
        registered: &RegisteredResource,
        old: &dyn AnyObject,
        marked: &[u8],
        write: Write,
    ) -> Result<Outcome> {
        let is_immediate = write.value.is_none()
            && old.meta().deletion_timestamp.is_none()
            && registered.strategy.grace_seconds(old, None) == Some(0);
        // A transaction writes each object once.
        if !is_immediate || state.staged.is_active() {
            return self.commit(state, write).await;
        }
        let mark = async {
            let value = Some(to_storage(registered.info, marked)?);
            self.commit(state, Write { value, ..write.clone() }).await
        };
        let mut revision = match mark.await {
            Ok(Outcome::Written { revision }) => revision,
            Ok(conflict) => return Ok(conflict),
            // A full store accepts only removals.
            Err(_) => return self.commit(state, write).await,
        };
        for _ in 0..ATTEMPTS {
            let removal = Write { key: write.key.clone(), expected_revision: revision, ..Write::default() };
            match self.commit(state, removal).await? {
                Outcome::Conflict(Some(newer)) if decode_stored(registered, &newer)?.meta().uid == old.meta().uid => {
                    revision = newer.revision;
                }
                // Another client saw the timestamp and removed the pod first.
                Outcome::Conflict(_) => return Ok(Outcome::Written { revision }),
                removed => return Ok(removed),
            }
        }
        Err(StatusError::modified(registered.info, &old.meta().name))
    }

    /// Asks policies and webhooks whether an object may be deleted.
    async fn admit_deletion(&self, caller: Caller<'_>, old: &dyn AnyObject, revision: i64) -> Result<()> {
        let mut old = old.duplicate();
        old.meta_mut().resource_version = revision.to_string();
        let kind = GroupVersionKind::of(caller.target.resource);
        self.admission
            .dynamic
            .admit_unchanged(&AdmissionRequest::new(&self.admission.cluster, caller, kind, None, Some(&*old)))
            .await
    }

    /// Deletes the objects of a list, or of its first page if it has a limit. Returns them as they were listed.
    ///
    /// # Errors
    /// As [`Api::delete`]; objects that others delete meanwhile are skipped.
    pub fn delete_collection<'a>(
        &'a self,
        state: &'a RequestState,
        target: Target<'a>,
        mut page: ListOptions,
        options: &'a DeleteOptions,
    ) -> BoxFuture<'a, Result<ObjectList>> {
        Box::pin(async move {
            target.check_object_verb(Verb::DeleteCollection)?;
            let registered = &*self.registered(&target)?;
            self.authorize_selection(state, Verb::DeleteCollection, &target, &page.selection).await?;
            check_options(options, &state.notes)?;
            warn_of_orphans(registered.info, options, &state.notes);
            self.warn_of_lost_secrets(state, &target).await?;
            // As in Kubernetes, webhooks learn the names from the objects.
            let caller = Caller { state, target, options: RequestOptions::Delete(options) };
            cost::hold_selection(state, &page.selection)?;
            let limit = usize::try_from(page.limit).ok().filter(|limit| *limit > 0);
            let mut deleted = ObjectList::default();
            loop {
                let left = limit.and_then(|limit| i64::try_from(limit - deleted.items.len()).ok());
                page.limit = left.unwrap_or(COLLECTION_PAGE);
                let listed = self.list_authorized(registered, &target, &page).await?;
                // The response has all deleted objects.
                state.memory.hold(listed.items.iter().map(|object| 2 * object.raw.len()).sum())?;
                for object in listed.items {
                    let meta = object.metadata()?;
                    let target = Target { namespace: &meta.namespace, ..target };
                    let caller = Caller { target, ..caller };
                    let done =
                        self.delete_one(caller, registered, &meta.namespace, &meta.name, options, &Decision::Allow);
                    match done.await {
                        Err(error) if error.code() != 404 => return Err(error),
                        _ => deleted.items.push(object.converted_to(target.resource)?),
                    }
                }
                if listed.rest.is_empty() && (limit.is_some() || listed.continue_.is_empty()) {
                    let (revision, continue_, remaining) = (listed.revision, listed.continue_, listed.remaining);
                    return Ok(ObjectList { revision, continue_, remaining, ..deleted });
                }
                page.continue_ = if listed.rest.is_empty() { listed.continue_ } else { listed.rest };
            }
        })
    }
}

/// Rejects unknown values: a misspelt propagation policy must not delete dependents. Warns of options without effect.
pub(super) fn check_options(options: &DeleteOptions, notes: &Notes) -> Result<()> {
    if options.ignore_store_read_error_with_cluster_breaking_potential == Some(true) {
        notes.warn(
            "ignoreStoreReadErrorWithClusterBreakingPotential is not supported: only readable objects can be \
             deleted; if the object is encrypted, its key must be in --encryption-provider-config",
        );
    }
    let mut causes = Causes::default();
    if let Some(policy) = &options.propagation_policy {
        if !POLICIES.contains(&policy.as_str()) {
            causes.not_supported("propagationPolicy", policy, POLICIES);
        }
        if options.orphan_dependents.is_some() {
            let detail = "orphanDependents and deletionPropagation cannot be both set";
            causes.invalid("propagationPolicy", policy, detail);
        }
    }
    dry_run_causes(&options.dry_run, &mut causes);
    if causes.is_empty() { Ok(()) } else { Err(invalid_options("DeleteOptions", causes)) }
}

fn warn_of_orphans(info: &ResourceInfo, options: &DeleteOptions, notes: &Notes) {
    let names_policy = options.propagation_policy.is_some() || options.orphan_dependents.is_some();
    if is_resource(info, "batch", "jobs") && !names_policy {
        notes.warn(
            "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to remove them \
             or set propagationPolicy=Orphan to suppress this warning",
        );
    }
}

/// What a delete request does to an object.
pub(super) enum Deletion {
    /// Nothing: it is terminating already.
    Unchanged,
    /// Marks the object with a deletion timestamp.
    Terminating(Box<dyn AnyObject>),
    /// Removes the object, of which this is the last state.
    Remove(Box<dyn AnyObject>),
}

/// Follows `BeforeDelete` and `updateForGracefulDeletionAndFinalizers`.
pub(super) fn plan(
    registered: &RegisteredResource,
    old: &dyn AnyObject,
    options: &DeleteOptions,
    has_garbage_collection: bool,
    now: Time,
) -> Deletion {
    let mut marked = old.duplicate();
    let requested = options.grace_period_seconds.map(|seconds| if seconds < 0 { 1 } else { seconds });
    let own_grace = registered.strategy.grace_seconds(old, requested);
    let grace = own_grace.unwrap_or(0).clamp(0, GRACE_SECONDS_MAX);
    let running = old.meta().deletion_grace_period_seconds.unwrap_or(0);
    // A second delete may shorten the grace period. Otherwise it changes nothing, not even the propagation policy.
    let shorter = requested.filter(|seconds| *seconds < running);
    if old.meta().deletion_timestamp.is_some() && running > 0 && shorter.is_none() {
        return Deletion::Unchanged;
    }
    if has_garbage_collection {
        let finalizers = &mut marked.meta_mut().finalizers;
        let required = propagation_finalizer(registered.info, finalizers, options);
        finalizers.retain(|name| ![ORPHAN, FOREGROUND_DELETION].contains(&name.as_str()) || required == Some(name));
        if let Some(finalizer) = required {
            objects::meta::add_finalizer(marked.meta_mut(), finalizer);
        }
    }
    let is_held = !marked.meta().finalizers.is_empty() || registered.strategy.is_held(old);
    let meta = marked.meta_mut();
    match meta.deletion_timestamp {
        Some(due) => {
            if let Some(shorter) = shorter {
                let due = due.seconds - running + shorter;
                meta.deletion_timestamp = Some(Time { seconds: due.max(now.seconds), nanos: 0 });
                // What is overdue gets a last second: only a period of 0 removes the object without its kubelet.
                meta.deletion_grace_period_seconds = Some(if due < now.seconds { shorter.min(1) } else { shorter });
            }
        }
        None => {
            if own_grace.is_none() && !is_held {
                return Deletion::Remove(marked);
            }
            meta.deletion_timestamp = Some(Time { seconds: now.seconds + grace, nanos: 0 });
            meta.deletion_grace_period_seconds =
                Some(grace).filter(|_| !is_resource(registered.info, "", "namespaces"));
            if meta.generation > 0 {
                meta.generation += 1;
            }
            registered.strategy.mark_deleted(&mut *marked);
        }
    }
    if is_deletion_complete(registered, &*marked) {
        return Deletion::Remove(marked);
    }
    if marked.encode() == old.encode() { Deletion::Unchanged } else { Deletion::Terminating(marked) }
}

/// The finalizer that tells the garbage collector the propagation policy: from the request, else from the object's
/// finalizers, else the resource's default.
fn propagation_finalizer(info: &ResourceInfo, finalizers: &[String], options: &DeleteOptions) -> Option<&'static str> {
    let resource = (info.resource.group.as_str(), info.resource.plural.as_str());
    if WITHOUT_DEPENDENTS.contains(&resource) {
        return None;
    }
    match (options.orphan_dependents, options.propagation_policy.as_deref()) {
        (Some(true), _) | (None, Some("Orphan")) => Some(ORPHAN),
        (None, Some("Foreground")) => Some(FOREGROUND_DELETION),
        (Some(false), _) | (None, Some(_)) => None,
        (None, None) => {
            let own = [ORPHAN, FOREGROUND_DELETION].into_iter().find(|own| finalizers.iter().any(|name| name == own));
            own.or_else(|| ORPHANED_BY_DEFAULT.contains(&resource).then_some(ORPHAN))
        }
    }
}

pub(super) fn check_preconditions(
    info: &ResourceInfo,
    meta: &ObjectMeta,
    entry: &Entry,
    options: &DeleteOptions,
) -> Result<()> {
    let Some(preconditions) = &options.preconditions else { return Ok(()) };
    let revision = entry.revision.to_string();
    for (name, expected, found, cause) in [
        ("UID", &preconditions.uid, &meta.uid, "deleted and then recreated"),
        ("ResourceVersion", &preconditions.resource_version, &revision, "modified"),
    ] {
        if let Some(expected) = expected.as_ref().filter(|expected| *expected != found) {
            let why = format!(
                "the {name} in the precondition ({expected}) does not match the {name} in record ({found}). The object \
                 might have been {cause}"
            );
            return Err(StatusError::conflict_on(&info.resource.group, &info.resource.kind, &meta.name, &why));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proto::codec::schema;

    use super::*;

    #[test]
    fn the_propagation_policy_is_the_requests_then_the_objects_then_the_resources() {
        let options = |policy: &str, orphan: Option<bool>| DeleteOptions {
            propagation_policy: Some(policy.to_owned()).filter(|policy| !policy.is_empty()),
            orphan_dependents: orphan,
            ..DeleteOptions::default()
        };
        for (resource, own, policy, orphan, expected) in [
            ("/replicationcontrollers", "", "", None, Some(ORPHAN)),
            ("batch/jobs", "", "", None, Some(ORPHAN)),
            ("batch/cronjobs", "", "", None, None),
            ("apps/deployments", "", "", None, None),
            ("/pods", "", "", None, None),
            ("batch/jobs", "", "Background", None, None),
            ("batch/jobs", "", "", Some(false), None),
            ("batch/jobs", FOREGROUND_DELETION, "", None, Some(FOREGROUND_DELETION)),
            ("/pods", "", "", Some(true), Some(ORPHAN)),
            ("/pods", ORPHAN, "Foreground", None, Some(FOREGROUND_DELETION)),
            ("/pods", ORPHAN, "Background", None, None),
            ("/events", "", "Orphan", None, None),
        ] {
            let (group, plural) = resource.split_once('/').unwrap();
            let info = schema().resource(group, plural).unwrap();
            let found = propagation_finalizer(info, &[own.to_owned()], &options(policy, orphan));
            assert_eq!(found, expected, "{resource} {own} {policy} {orphan:?}");
        }
    }
}
