//! update: replaces an object, or its subresource status, scale or finalize.

use apiserver_admission::{
    decode::decode_sent,
    request::{Caller, RequestOptions},
};
use apiserver_kinds::{
    Draft,
    conversion::{self, Convert},
    meta, replacement, warnings,
};
use apiserver_request::{
    Target, WriteOptions, WriteResult,
    state::RequestState,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use bytes::Bytes;
use futures::future::BoxFuture;

use super::{
    Api,
    guaranteed_update::{Source, UpdateRequest, UpdateScope, is_missing},
    owner_references::{Origin, remove_duplicates},
    ownership::{self, Ownership},
    pod_part::{PodPart, decode_sent_status},
    unknown_fields::drop_unknown_fields,
};

impl Api {
    /// Replaces an object or a subresource.
    ///
    /// # Errors
    /// 400, 403, 404, 409 if resourceVersion or uid differ from the stored ones, 413, 422.
    pub fn update<'a>(
        &'a self,
        state: &'a RequestState,
        target: Target<'a>,
        raw: Bytes,
        options: &'a WriteOptions,
    ) -> BoxFuture<'a, Result<WriteResult>> {
        Box::pin(async move {
            target.check_object_verb(Verb::Update)?;
            let registered = &*self.registered(&target)?;
            let decision = self.authorize_unboxed(state, Verb::Update, &target).await?;
            options.check_field_manager("UpdateOptions")?;
            self.reserve_sent(state, &target, &raw, true).await?;
            if target.subresource == "scale" {
                let mut written = self.update_scale(state, registered, &target, &raw, options).await?;
                written.warnings.extend(warnings::of_write(state, &target, &written.object));
                return Ok(written);
            }
            let scope = self.update_scope(&target)?;
            let manager = options.manager();
            let writer = ownership::writer(registered, &target, &manager, self.now());
            if !options.dry_run
                && let Some(object) = self.renew_node_lease(state, &target, &raw, &writer)
            {
                return Ok(WriteResult { object, created: false, warnings: Vec::new() });
            }
            let part = if scope == UpdateScope::Status { PodPart::for_status(registered, state, &raw) } else { None };
            let part = part.filter(|_| !self.admission.dynamic.may_match(&target));
            let decode = || -> Result<(Draft, Vec<String>)> {
                let mut sent = match part {
                    Some(_) => decode_sent_status(registered, &raw)?,
                    None => decode_sent(target.resource, registered, &raw)?,
                };
                let unknown = drop_unknown_fields(registered, &mut *sent, options.field_validation)?;
                meta::set_namespace_and_name(sent.meta_mut(), &target)?;
                remove_duplicates(sent.meta_mut(), Origin::Body, &state.notes);
                Ok((Draft::decoded(sent, raw.clone()), unknown))
            };
            let (sent, unknown) = decode()?;
            let sent_name = target.name.is_empty().then(|| sent.meta().name.clone());
            let (name, lacks_version) =
                (sent_name.as_deref().unwrap_or(target.name), replacement::lacks_version(sent.meta()));
            if name.is_empty() {
                return Err(StatusError::bad_request("name must be provided"));
            }
            // An attempt consumes the object. Retries are rare, so they decode it again.
            let mut unused = Some(sent);
            let mut take_sent = || unused.take().map_or_else(|| decode().map(|(sent, _)| sent), Ok);
            let request =
                UpdateRequest { registered, namespace: target.namespace, name, scope, dry_run: options.dry_run };
            let ownership = Ownership::Updated(writer);
            let source =
                Source::Object(Caller { state, target, options: RequestOptions::Write(options) }, Verb::Update);
            let updated = self
                .guaranteed_update_by(source, ownership, request, part, &mut |old, entry| {
                    decision.check(target.resource, target.name, &entry.raw)?;
                    let sent = take_sent()?;
                    replacement::check_version(registered.info, target.subresource, sent.meta(), options.is_rest)?;
                    let converted = conversion::of(target.resource)
                        .map(|conversion| conversion.to_storage(sent.object(), Some(old)))
                        .transpose()
                        .map_err(|causes| StatusError::invalid(target.resource, target.name, causes.into_causes()))?;
                    Ok(converted.map_or(sent, Draft::new))
                })
                .await;
            let is_created = |error: &StatusError| {
                let creates = (options.is_rest || lacks_version) && replacement::creates_missing(registered.info);
                creates && target.subresource.is_empty() && is_missing(error, registered, name)
            };
            if updated.as_ref().is_err_and(is_created) {
                let mut sent = take_sent()?;
                if options.is_rest && !sent.meta().uid.is_empty() {
                    let why =
                        format!("Precondition failed: UID in precondition: {}, UID in object meta: ", sent.meta().uid);
                    return Err(StatusError::conflict(target.resource, target.name, &why));
                }
                self.authorize(state, Verb::Create, &target).await?;
                sent.meta_mut().resource_version.clear();
                let mut written = self.create_sent(state, target, sent, options, ownership).await?;
                written.warnings.extend(unknown);
                return Ok(written);
            }
            let object = updated?.converted_to(target.resource)?;
            let mut warnings = warnings::of_write(state, &target, &object);
            warnings.extend(unknown);
            Ok(WriteResult { object, created: false, warnings })
        })
    }

    /// What an update of this subresource may change.
    pub(super) fn update_scope(&self, target: &Target<'_>) -> Result<UpdateScope> {
        match target.subresource {
            "" => Ok(UpdateScope::Spec),
            "status" if self.catalog.of(target.resource).is_some_and(|registered| registered.strategy.has_status()) => {
                Ok(UpdateScope::Status)
            }
            // The table of verbs has these for Namespaces and CertificateSigningRequests alone.
            "finalize" | "approval" => Ok(UpdateScope::Internal),
            part if self.catalog.part(target.resource, part).is_some() => Ok(UpdateScope::Spec),
            _ => Err(StatusError::unknown_resource()),
        }
    }
}
