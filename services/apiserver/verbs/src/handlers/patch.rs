//! patch: applies a JSON, merge or strategic merge patch to the stored object, and updates it. Server-side apply also creates
//! an object that is missing.

use apiserver_admission::request::{Caller, RequestOptions};
use apiserver_auth::attributes::Decision;
use apiserver_kinds::{
    Draft, RegisteredResource,
    conversion::{self, Convert},
    meta, warnings,
};
use apiserver_request::{
    Causes, GroupVersionKind, Patch, PatchKind, Target, WriteOptions, WriteResult,
    options::invalid_options,
    state::RequestState,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use bytes::Bytes;
use futures::future::BoxFuture;
use model::managed_fields::Writer;
use prost::Message;
use proto::{envelope::with_resource_version, k8s::autoscaling::v1::Scale};

use super::{
    Api,
    apply::{AppliedKind, AppliedObject, applied, configuration, decode_applied},
    cost,
    guaranteed_update::{Source, UpdateRequest, UpdateScope, is_missing},
    owner_references::{Origin, remove_duplicates},
    ownership::{self, Ownership, unwritten_fields},
    patched::{merge_patch, patched, patched_fields},
    pod_part::PodPart,
};

/// Attempts to create an applied object or to change the one that somebody else has created meanwhile.
const ATTEMPTS: usize = 8;

impl Api {
    /// Patches an object or a subresource.
    ///
    /// # Errors
    /// As [`Api::update`]; 400 for a malformed patch, 409 if an applied field has another owner, 422 if the result is invalid.
    pub fn patch<'a>(
        &'a self,
        state: &'a RequestState,
        target: Target<'a>,
        patch: Patch<'a>,
        options: &'a WriteOptions,
    ) -> BoxFuture<'a, Result<WriteResult>> {
        Box::pin(async move {
            target.check_object_verb(Verb::Patch)?;
            let registered = &*self.registered(&target)?;
            let decision = self.authorize(state, Verb::Patch, &target).await?;
            check_options(&patch, options)?;
            if patch.kind == PatchKind::Strategic && registered.strategy.structural().is_some() {
                return Err(StatusError::unsupported_media_type(
                    "the body of the request was in an unknown format - accepted media types include: \
                 application/json-patch+json, application/merge-patch+json, application/apply-patch+yaml",
                ));
            }
            cost::reserve_patch(state, &patch).await?;
            if target.subresource == "scale" {
                return self.patch_scale(state, registered, &target, &patch, options).await;
            }
            for _ in 0..ATTEMPTS {
                let creates = patch.kind == PatchKind::Apply && target.subresource.is_empty();
                match self.patch_stored(state, &target, &decision, &patch, options).await {
                    Err(error) if creates && is_missing(&error, registered, target.name) => {}
                    result => return result,
                }
                match self.create_applied(state, target, &patch, options).await {
                    // Somebody else has created it meanwhile.
                    Err(error) if error.reason() == "AlreadyExists" => {}
                    result => return result,
                }
            }
            Err(StatusError::modified(target.resource, target.name))
        })
    }

    async fn patch_stored(
        &self,
        state: &RequestState,
        target: &Target<'_>,
        decision: &Decision,
        patch: &Patch<'_>,
        options: &WriteOptions,
    ) -> Result<WriteResult> {
        let registered = &*self.registered(target)?;
        let request = UpdateRequest::of(registered, target, self.update_scope(target)?, options.dry_run);
        let manager = options.manager();
        let writer = ownership::writer(registered, target, &manager, self.now());
        let is_apply = patch.kind == PatchKind::Apply;
        let ownership = if is_apply { Ownership::Applied } else { Ownership::Updated(writer) };
        let (gvk, conversion) = (GroupVersionKind::of(target.resource), conversion::of(target.resource));
        let kind = applied_kind(registered, target);
        let parsed = merge_patch(gvk, patch);
        let part = parsed
            .as_ref()
            .filter(|_| request.scope == UpdateScope::Status)
            .and_then(|parsed| PodPart::for_status_patch(registered, state, parsed.document()))
            .filter(|_| !self.admission.dynamic.may_match(target));
        let mut warnings = Vec::new();
        let caller = Caller { state, target: *target, options: RequestOptions::Write(options) };
        let object = self
            .guaranteed_update_by(Source::Object(caller, Verb::Patch), ownership, request, part, &mut |old, entry| {
                decision.check(target.resource, target.name, &entry.raw)?;
                let current: Bytes = match conversion {
                    Some(conversion) => conversion.convert_stored(old).encode().into(),
                    None if kind.schema.is_some() => with_resource_version(&entry.raw, entry.revision.unsigned_abs())
                        .map_err(StatusError::internal)?,
                    None if part.is_some() => old.encode_selected().into(),
                    None => old.encode().into(),
                };
                let AppliedObject { raw, entries, fields } = if is_apply {
                    let writer = Writer { api_version: gvk.api_version, ..writer };
                    let config = configuration(patch, options.field_validation, &state.notes)?;
                    applied(kind, target, &current, old.as_custom(), &old.meta().managed_fields, config, writer)?
                } else {
                    let (raw, value) = patched(&current, kind, patch, parsed.as_ref(), options, &mut warnings)?;
                    let fields = old.as_custom().and_then(|old| patched_fields(&old.fields, parsed.as_ref(), value));
                    AppliedObject { raw, entries: Vec::new(), fields }
                };
                cost::reserve_now(state, gvk.message, &raw)?;
                let mut new = decode_applied(target, registered, &raw, fields)?;
                check_name(&new.meta().name, target.name)?;
                meta::set_namespace_and_name(new.meta_mut(), target)?;
                remove_duplicates(new.meta_mut(), Origin::Mutation, &state.notes);
                let uid = &new.meta().uid;
                if options.is_rest && !uid.is_empty() && *uid != old.meta().uid {
                    let mut causes = Causes::default();
                    causes.immutable("metadata.uid", uid);
                    return Err(StatusError::invalid(target.resource, target.name, causes.into_causes()));
                }
                if let Some(conversion) = conversion {
                    new = conversion
                        .to_storage(&*new, Some(old))
                        .map_err(|causes| StatusError::invalid(target.resource, target.name, causes.into_causes()))?;
                }
                if is_apply {
                    new.meta_mut().managed_fields = entries;
                }
                Ok(if conversion.is_some() { Draft::new(new) } else { Draft::decoded(new, raw.into()) })
            })
            .await?
            .converted_to(target.resource)?;
        warnings.extend(warnings::of_write(state, target, &object));
        Ok(WriteResult { object, created: false, warnings })
    }

    /// Server-side apply of an object that does not exist.
    async fn create_applied(
        &self,
        state: &RequestState,
        target: Target<'_>,
        patch: &Patch<'_>,
        options: &WriteOptions,
    ) -> Result<WriteResult> {
        let registered = &*self.registered(&target)?;
        self.authorize(state, Verb::Create, &target).await?;
        let (gvk, manager) = (GroupVersionKind::of(target.resource), options.manager());
        let writer = ownership::writer(registered, &target, &manager, self.now());
        let writer = Writer { api_version: gvk.api_version, ..writer };
        let kind = applied_kind(registered, &target);
        let config = configuration(patch, options.field_validation, &state.notes)?;
        let AppliedObject { raw, entries, fields } = applied(kind, &target, b"", None, &[], config, writer)?;
        cost::reserve_now(state, gvk.message, &raw)?;
        let mut object = decode_applied(&target, registered, &raw, fields)?;
        let uid = &object.meta().uid;
        if !uid.is_empty() {
            let why =
                format!("uid mismatch: the provided object specified uid {uid}, and no existing object was found");
            return Err(StatusError::conflict(target.resource, target.name, &why));
        }
        if options.is_rest {
            check_name(&object.meta().name, target.name)?;
            object.meta_mut().resource_version.clear();
        }
        object.meta_mut().managed_fields = entries;
        self.create_sent(state, target, Draft::decoded(object, raw.into()), options, Ownership::Applied).await
    }

    async fn patch_scale(
        &self,
        state: &RequestState,
        registered: &RegisteredResource,
        target: &Target<'_>,
        patch: &Patch<'_>,
        options: &WriteOptions,
    ) -> Result<WriteResult> {
        let gvk =
            GroupVersionKind::by_field_number(<Scale as proto::Kind>::ARM).ok_or_else(StatusError::unknown_resource)?;
        let kind = AppliedKind { gvk, schema: None, unwritten: &["status"] };
        let manager = options.manager();
        let writer = ownership::writer(registered, target, &manager, self.now());
        let is_apply = patch.kind == PatchKind::Apply;
        let ownership = if is_apply { Ownership::Applied } else { Ownership::Updated(writer) };
        let mut warnings = Vec::new();
        let mut written = self
            .write_scale(state, registered, target, options, ownership, &mut |current, owners| {
                let raw = current.encode_to_vec();
                if !is_apply {
                    let (raw, _) = patched(&raw, kind, patch, None, options, &mut warnings)?;
                    let scale = Scale::decode(raw.as_slice()).map_err(StatusError::internal)?;
                    check_name(&proto::Kind::meta(&scale).name, target.name)?;
                    return Ok(scale);
                }
                let writer = Writer { api_version: gvk.api_version, ..writer };
                let config = configuration(patch, options.field_validation, &state.notes)?;
                let AppliedObject { raw, entries, .. } = applied(kind, target, &raw, None, owners, config, writer)?;
                let mut scale = Scale::decode(raw.as_slice()).map_err(StatusError::internal)?;
                scale.metadata.get_or_insert_default().managed_fields = entries;
                Ok(scale)
            })
            .await?;
        warnings.extend(warnings::of_write(state, target, &written.object));
        written.warnings = warnings;
        Ok(written)
    }
}

fn applied_kind<'a>(registered: &'a RegisteredResource, target: &Target<'_>) -> AppliedKind<'a> {
    AppliedKind {
        gvk: GroupVersionKind::of(target.resource),
        schema: registered.strategy.structural(),
        unwritten: unwritten_fields(registered, target.subresource),
    }
}

/// # Errors
/// 422 if an apply has no field manager, or another patch is forced.
fn check_options(patch: &Patch<'_>, options: &WriteOptions) -> Result<()> {
    let mut causes = Causes::default();
    if patch.kind != PatchKind::Apply && patch.force {
        causes.forbidden("force", "may not be specified for non-apply patch");
    } else if patch.kind == PatchKind::Apply && options.field_manager.is_empty() {
        causes.required("fieldManager", "is required for apply patch");
    }
    options.field_manager_causes(&mut causes);
    if causes.is_empty() { Ok(()) } else { Err(invalid_options("PatchOptions", causes)) }
}

/// Follows `checkName`.
///
/// # Errors
/// 400 unless the written object has the name that the request has.
pub fn check_name(sent: &str, requested: &str) -> Result<()> {
    Err(StatusError::bad_request(match sent {
        _ if sent == requested => return Ok(()),
        "" => format!("the name of the object ({requested} based on URL) was undeterminable: name must be provided"),
        _ => format!("the name of the object ({sent}) does not match the name on the URL ({requested})"),
    }))
}
