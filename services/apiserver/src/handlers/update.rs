//! update: replaces an object, or its subresource status, scale or finalize.

use apiserver_kinds::{
    AnyObject, approve, complete_status,
    conversion::{self, Convert},
    meta, replacement, warnings,
};
use apiserver_request::{
    Causes, RequestContext, Target, WriteOptions, WriteResult,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use bytes::Bytes;
use proto::k8s::{certificates::v1::CertificateSigningRequest, core::v1::Namespace, meta::v1::Time};

use super::{
    Api,
    guaranteed_update::{UpdateRequest, UpdateScope, is_missing},
    owner_references::{Origin, remove_duplicates},
    ownership::{self, Ownership},
    unknown_fields::drop_unknown_fields,
};
use crate::admission::request::{Caller, RequestOptions};

impl Api {
    /// Replaces an object or a subresource.
    ///
    /// # Errors
    /// 400, 403, 404, 409 if resourceVersion or uid differ from the stored ones, 413, 422.
    pub async fn update(
        &self,
        context: &RequestContext,
        target: Target<'_>,
        raw: Bytes,
        options: &WriteOptions,
    ) -> Result<WriteResult> {
        target.check_object_verb(Verb::Update)?;
        let registered = &*self.registered(&target)?;
        let decision = self.authorize(context, Verb::Update, &target).await?;
        options.check_field_manager("UpdateOptions")?;
        if target.subresource == "scale" {
            let mut written = self.update_scale(context, registered, &target, &raw, options).await?;
            written.warnings.extend(warnings::of_write(context, &target, &written.object));
            return Ok(written);
        }
        let scope = self.update_scope(&target)?;
        let mut sent = self.decode_sent(target.resource, registered, &raw)?;
        let unknown = drop_unknown_fields(registered, &mut *sent, options.field_validation)?;
        meta::set_namespace_and_name(sent.meta_mut(), &target)?;
        remove_duplicates(sent.meta_mut(), Origin::Body);
        let request = UpdateRequest {
            registered,
            namespace: target.namespace,
            name: &sent.meta().name.clone(),
            scope,
            dry_run: options.dry_run,
        };
        if request.name.is_empty() {
            return Err(StatusError::bad_request("name must be provided"));
        }
        let manager = options.manager();
        let ownership = Ownership::Updated(ownership::writer(registered, &target, &manager, self.now()));
        let caller = Caller { user: context, target, options: RequestOptions::Write(options) };
        let updated = self
            .guaranteed_update_by(Some(caller), ownership, request, |old, entry| {
                decision.check(target.resource, target.name, &entry.raw)?;
                replacement::check_version(registered.info, target.subresource, sent.meta(), options.is_rest)?;
                let converted = conversion::of(target.resource)
                    .map(|conversion| conversion.to_storage(&*sent, Some(old)))
                    .transpose()
                    .map_err(|causes| StatusError::invalid(target.resource, target.name, causes.into_causes()))?;
                let new = converted.as_deref().unwrap_or(&*sent);
                self.check_updater(context, &target, new, old)?;
                self.check_claim_status(context, Verb::Update, &target, new, old)?;
                self.with_subresource_of(&target, new, old)
            })
            .await;
        let is_created = |error: &StatusError| {
            let is_unconditional = options.is_rest || replacement::lacks_version(sent.meta());
            let creates = is_unconditional && replacement::creates_missing(registered.info);
            creates && target.subresource.is_empty() && is_missing(error, registered, &sent.meta().name)
        };
        if updated.as_ref().is_err_and(is_created) {
            if options.is_rest && !sent.meta().uid.is_empty() {
                let why =
                    format!("Precondition failed: UID in precondition: {}, UID in object meta: ", sent.meta().uid);
                return Err(StatusError::conflict(target.resource, target.name, &why));
            }
            self.authorize(context, Verb::Create, &target).await?;
            sent.meta_mut().resource_version.clear();
            let mut written = self.create_sent(context, target, sent, options, ownership).await?;
            written.warnings.extend(unknown);
            return Ok(written);
        }
        let object = updated?.converted_to(target.resource)?;
        let mut warnings = warnings::of_write(context, &target, &object);
        warnings.extend(unknown);
        Ok(WriteResult { object, created: false, warnings })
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

    /// The object to store: the sent one, or the stored one with what the subresource changes.
    pub(super) fn with_subresource_of(
        &self,
        target: &Target<'_>,
        sent: &dyn AnyObject,
        old: &dyn AnyObject,
    ) -> Result<Box<dyn AnyObject>> {
        match target.subresource {
            "finalize" => with_finalizers_of(target, sent, old),
            "approval" => with_approval_of(target, sent, old, self.now()),
            "status" => {
                let mut new = sent.duplicate();
                if let (Some(request), Some(stored)) = (new.as_kind_mut(), old.as_kind()) {
                    complete_status(request, stored, self.now());
                }
                Ok(new)
            }
            _ => Ok(sent.duplicate()),
        }
    }
}

/// The subresource approval.
fn with_approval_of(
    target: &Target<'_>,
    sent: &dyn AnyObject,
    old: &dyn AnyObject,
    now: Time,
) -> Result<Box<dyn AnyObject>> {
    let (Some(request), Some(stored)) = (sent.as_kind::<CertificateSigningRequest>(), old.as_kind()) else {
        return Err(StatusError::bad_request("only a CertificateSigningRequest has the subresource approval"));
    };
    let approved = approve(request, stored, now)
        .map_err(|causes| StatusError::invalid(target.resource, &old.meta().name, causes.into_causes()))?;
    Ok(Box::new(approved))
}

/// The subresource finalize: the stored namespace with the sent `spec.finalizers`. Without finalizers a terminating
/// namespace is removed.
fn with_finalizers_of(target: &Target<'_>, sent: &dyn AnyObject, old: &dyn AnyObject) -> Result<Box<dyn AnyObject>> {
    let sent: &Namespace =
        sent.as_kind().ok_or_else(|| StatusError::bad_request("only a Namespace has the subresource finalize"))?;
    let mut new = old.duplicate();
    if let Some(namespace) = new.as_kind_mut::<Namespace>() {
        let finalizers = sent.spec.as_ref().map(|spec| spec.finalizers.clone()).unwrap_or_default();
        let stored = &mut namespace.spec.get_or_insert_default().finalizers;
        let mut causes = Causes::default();
        for (at, added) in finalizers.iter().enumerate().filter(|(_, name)| !stored.contains(name)) {
            meta::validate_finalizer(added, &format!("spec.finalizers[{at}]"), &mut causes);
        }
        if !causes.is_empty() {
            return Err(StatusError::invalid(target.resource, target.name, causes.into_causes()));
        }
        *stored = finalizers;
        let meta = proto::Kind::meta_mut(namespace);
        let sent_meta = proto::Kind::meta(sent);
        meta.resource_version.clone_from(&sent_meta.resource_version);
        meta.uid.clone_from(&sent_meta.uid);
    }
    Ok(new)
}
