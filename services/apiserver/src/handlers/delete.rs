//! delete: removes an object at once, or marks it as terminating until its finalizers and grace period are over.

use proto::{
    codec::ResourceInfo,
    k8s::meta::v1::{DeleteOptions, ObjectMeta, Time},
};

use super::{
    Api,
    allocation::allocation_changes,
    guaranteed_update::{is_deletion_complete, written_object},
};
use crate::{
    admission::{
        notes,
        request::{AdmissionRequest, Caller, RequestOptions},
    },
    api::{
        DeleteResult, GroupVersionKind, ListOptions, RequestContext, Selection, StoredObject, Target,
        verbs::is_resource,
    },
    auth::authorization::{Decision, Verb},
    auth::revocation,
    registry::{AnyObject, Causes, RegisteredResource},
    status_error::{Result, StatusError},
    storage::{Entry, Outcome, Write},
};

const ATTEMPTS: usize = 32;
/// Namespaces that cannot be deleted.
const PROTECTED_NAMESPACES: &[&str] = &["default", "kube-system", "kube-public"];
const POLICIES: &[&str] = &["Background", "Foreground", "Orphan"];
/// Resources whose default propagation policy is Orphan: kinds that are older than garbage collection.
const ORPHANED_BY_DEFAULT: &[(&str, &str)] = &[("", "replicationcontrollers"), ("batch", "jobs")];
/// Resources without dependents: they get no finalizer for the garbage collector.
const WITHOUT_DEPENDENTS: &[(&str, &str)] = &[("", "events"), ("events.k8s.io", "events")];
const ORPHAN: &str = "orphan";
const FOREGROUND: &str = "foregroundDeletion";
/// The longest grace period, 68 years: so its end does not overflow.
const GRACE_SECONDS_MAX: i64 = i32::MAX as i64;
/// Page size while a collection is deleted.
const COLLECTION_PAGE: i64 = 500;

impl Api {
    /// Deletes an object, or marks it as terminating if finalizers or a grace period delay that.
    ///
    /// # Errors
    /// 403, 404, 409 if a precondition fails, 422 for invalid options.
    pub async fn delete(
        &self,
        context: &RequestContext,
        target: Target<'_>,
        options: &DeleteOptions,
    ) -> Result<DeleteResult> {
        target.check_object_verb(Verb::Delete)?;
        let registered = &*self.registered(&target)?;
        let decision = self.authorize(context, Verb::Delete, &target).await?;
        check_options(options)?;
        let caller = Caller { user: context, target, options: RequestOptions::Delete(options) };
        let deleted = self.delete_one(caller, registered, target.namespace, target.name, options, &decision).await?;
        Ok(DeleteResult { object: deleted.object.converted_to(target.resource)?, ..deleted })
    }

    async fn delete_one(
        &self,
        caller: Caller<'_>,
        registered: &RegisteredResource,
        namespace: &str,
        name: &str,
        options: &DeleteOptions,
        decision: &Decision,
    ) -> Result<DeleteResult> {
        let info = registered.info;
        if is_resource(info, "", "namespaces") && PROTECTED_NAMESPACES.contains(&name) {
            return Err(StatusError::forbidden(info, name, "this namespace may not be deleted"));
        }
        let is_dry_run = options.dry_run.iter().any(|stage| stage == "All");
        let mut entry = self.entry(registered, namespace, name).await?;
        for _ in 0..ATTEMPTS {
            decision.check(info, name, &entry.raw)?;
            let old = self.decode_stored(registered, &entry)?;
            check_preconditions(info, old.meta(), &entry, options)?;
            let deletion = plan(registered, &*old, options, self.options.garbage_collection, self.now());
            let (object, is_gone) = match deletion {
                Deletion::Unchanged => {
                    return Ok(DeleteResult {
                        object: written_object(info, old.encode(), entry.revision)?,
                        gone: false,
                    });
                }
                Deletion::Remove => (old.duplicate(), true),
                Deletion::Terminating(object) => (object, false),
            };
            if self.has_dynamic_admission(caller.target.resource) {
                Box::pin(self.admit_deletion(caller, &*old, entry.revision)).await?;
            }
            let raw = object.encode();
            if is_dry_run {
                return Ok(DeleteResult { object: written_object(info, raw, entry.revision)?, gone: is_gone });
            }
            let write = Write {
                key: entry.key.clone(),
                expected_revision: entry.revision,
                value: if is_gone { None } else { Some(self.to_storage(registered, &raw).await?) },
                allocations: if is_gone {
                    allocation_changes(registered, None, Some(&*old), self.now())
                } else {
                    Default::default()
                },
                record: is_gone.then(|| revocation::on_removal(&*old, self.now_seconds())).flatten(),
                ..Write::default()
            };
            match self.objects.commit(&write).await? {
                Outcome::Written { revision } => {
                    self.wait_for_admission_cache(info, revision).await;
                    return Ok(DeleteResult { object: written_object(info, raw, revision)?, gone: is_gone });
                }
                Outcome::Conflict(Some(newer)) => entry = self.in_version(registered, newer).await?,
                Outcome::Conflict(None) => return Err(StatusError::not_found(info, name)),
                Outcome::NamespaceMissing | Outcome::AlreadyAllocated(_) | Outcome::RelatedConflict => {
                    return Err(StatusError::internal("a deletion allocates nothing and checks no other object"));
                }
            }
        }
        Err(StatusError::modified(info, name))
    }

    /// Asks policies and webhooks whether an object may be deleted.
    async fn admit_deletion(&self, caller: Caller<'_>, old: &dyn AnyObject, revision: i64) -> Result<()> {
        let mut old = old.duplicate();
        old.meta_mut().resource_version = revision.to_string();
        let kind = GroupVersionKind::of(caller.target.resource);
        self.admit_unchanged(&AdmissionRequest::new(self, caller, kind, None, Some(&*old))).await
    }

    /// Deletes all objects that match a selection.
    ///
    /// # Errors
    /// As [`Api::delete`]; objects that others delete meanwhile are skipped.
    pub async fn delete_collection(
        &self,
        context: &RequestContext,
        target: Target<'_>,
        selection: &Selection,
        options: &DeleteOptions,
    ) -> Result<Vec<StoredObject>> {
        target.check_object_verb(Verb::DeleteCollection)?;
        let registered = &*self.registered(&target)?;
        self.authorize_selection(context, Verb::DeleteCollection, &target, selection).await?;
        check_options(options)?;
        // As in Kubernetes, webhooks learn the names from the objects.
        let caller = Caller { user: context, target, options: RequestOptions::Delete(options) };
        let mut deleted = Vec::new();
        let mut page = ListOptions { selection: selection.clone(), limit: COLLECTION_PAGE, ..ListOptions::default() };
        loop {
            let listed = self.list_authorized(registered, &target, &page).await?;
            for object in listed.items {
                let meta = object.metadata()?;
                let target = Target { namespace: &meta.namespace, ..target };
                let caller = Caller { target, ..caller };
                let done = self.delete_one(caller, registered, &meta.namespace, &meta.name, options, &Decision::Allow);
                match done.await {
                    Ok(done) => deleted.push(done.object.converted_to(target.resource)?),
                    Err(error) if error.code() == 404 => {}
                    Err(error) => return Err(error),
                }
            }
            page.continue_ = if listed.rest.is_empty() { listed.continue_ } else { listed.rest };
            if page.continue_.is_empty() {
                return Ok(deleted);
            }
        }
    }
}

/// Rejects unknown values: a misspelt propagation policy must not delete dependents. Warns of options without effect.
pub(super) fn check_options(options: &DeleteOptions) -> Result<()> {
    if options.ignore_store_read_error_with_cluster_breaking_potential == Some(true) {
        notes::warn(
            "ignoreStoreReadErrorWithClusterBreakingPotential is not supported: only an object that can be read is \
             deleted; if it is encrypted, its key must be in --encryption-provider-config",
        );
    }
    let mut causes = Causes::default();
    if let Some(policy) = &options.propagation_policy {
        causes.one_of("propagationPolicy", policy, POLICIES);
        if options.orphan_dependents.is_some() {
            let detail = "orphanDependents and deletionPropagation cannot be both set";
            causes.invalid("propagationPolicy", policy, detail);
        }
    }
    for stage in options.dry_run.iter().filter(|stage| *stage != "All") {
        causes.not_supported("dryRun", stage, &["All"]);
    }
    if causes.is_empty() {
        return Ok(());
    }
    Err(StatusError::invalid_kind("meta.k8s.io", "DeleteOptions", "", causes.into_causes()))
}

/// What a delete request does to an object.
pub(super) enum Deletion {
    /// Nothing: it is terminating already.
    Unchanged,
    /// Marks the object with a deletion timestamp.
    Terminating(Box<dyn AnyObject>),
    Remove,
}

pub(super) fn plan(
    registered: &RegisteredResource,
    old: &dyn AnyObject,
    options: &DeleteOptions,
    has_garbage_collection: bool,
    now: Time,
) -> Deletion {
    let mut marked = old.duplicate();
    let grace = registered.strategy.grace_seconds(old, options.grace_period_seconds).unwrap_or(0);
    let grace = grace.clamp(0, GRACE_SECONDS_MAX);
    if has_garbage_collection {
        let finalizers = &mut marked.meta_mut().finalizers;
        let required = propagation_finalizer(registered.info, finalizers, options);
        finalizers.retain(|name| ![ORPHAN, FOREGROUND].contains(&name.as_str()) || required == Some(name));
        if let Some(finalizer) = required {
            model::meta::add_finalizer(marked.meta_mut(), finalizer);
        }
    }
    let is_held = !marked.meta().finalizers.is_empty() || registered.strategy.is_held(old);
    let meta = marked.meta_mut();
    match meta.deletion_timestamp {
        // A second delete may shorten the grace period, but not extend it.
        Some(due) => {
            let running = meta.deletion_grace_period_seconds.unwrap_or(0);
            if grace < running {
                let requested_at = due.seconds - running;
                meta.deletion_timestamp = Some(Time { seconds: requested_at + grace, nanos: 0 });
                meta.deletion_grace_period_seconds = Some(grace);
            }
        }
        None => {
            if grace == 0 && !is_held {
                return Deletion::Remove;
            }
            meta.deletion_timestamp = Some(Time { seconds: now.seconds + grace, nanos: 0 });
            meta.deletion_grace_period_seconds = Some(grace);
            if registered.strategy.has_generation() && meta.generation > 0 {
                meta.generation += 1;
            }
            registered.strategy.mark_deleted(&mut *marked);
        }
    }
    if is_deletion_complete(registered, &*marked) {
        return Deletion::Remove;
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
        (None, Some("Foreground")) => Some(FOREGROUND),
        (Some(false), _) | (None, Some(_)) => None,
        (None, None) => {
            let own = [ORPHAN, FOREGROUND].into_iter().find(|own| finalizers.iter().any(|name| name == own));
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
    if let Some(uid) = preconditions.uid.as_deref().filter(|uid| *uid != meta.uid) {
        let why = format!("Precondition failed: UID in precondition: {uid}, UID in object meta: {}", meta.uid);
        return Err(StatusError::conflict(info, &meta.name, &why));
    }
    let revision = entry.revision.to_string();
    if let Some(expected) = preconditions.resource_version.as_deref().filter(|expected| *expected != revision) {
        let why = format!(
            "Precondition failed: ResourceVersion in precondition: {expected}, ResourceVersion in object meta: {revision}"
        );
        return Err(StatusError::conflict(info, &meta.name, &why));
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
            ("batch/jobs", FOREGROUND, "", None, Some(FOREGROUND)),
            ("/pods", "", "", Some(true), Some(ORPHAN)),
            ("/pods", ORPHAN, "Foreground", None, Some(FOREGROUND)),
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
