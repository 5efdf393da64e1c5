//! The scale subresource: replicas of a workload, as an `autoscaling/v1` Scale.

use apiserver_kinds::{AnyObject, RegisteredResource, meta};
use apiserver_request::{
    Causes, GroupVersionKind, RequestContext, StoredObject, Target, WriteOptions, WriteResult,
    status_error::{Result, StatusError},
};
use apiserver_storage::Entry;
use bytes::Bytes;
use model::managed_fields::{REPLICAS, scale_entries, with_scale_entries};
use prost::Message;
use proto::k8s::{
    apiextensions::v1::CustomResourceSubresourceScale,
    apps::v1::{Deployment, ReplicaSet, StatefulSet},
    autoscaling::v1::{Scale, ScaleSpec, ScaleStatus},
    core::v1::ReplicationController,
    meta::v1::{ManagedFieldsEntry, ObjectMeta},
};

use super::{
    Api,
    guaranteed_update::{UpdateRequest, UpdateScope},
    ownership::{self, Ownership},
};
use crate::admission::request::{Caller, RequestOptions};

impl Api {
    pub(super) fn get_scale(&self, registered: &RegisteredResource, entry: &Entry) -> Result<StoredObject> {
        let object = self.decode_stored(registered, entry)?;
        if let Some(path) = missing_replicas(registered, &*object) {
            return Err(StatusError::internal(format!("the spec replicas field {path:?} does not exist")));
        }
        as_stored(registered, &scale_of(registered, &*object, entry.revision)?, entry.revision)
    }

    pub(super) async fn update_scale(
        &self,
        context: &RequestContext,
        registered: &RegisteredResource,
        target: &Target<'_>,
        raw: &[u8],
        options: &WriteOptions,
    ) -> Result<WriteResult> {
        let mut sent = Scale::decode(raw)
            .map_err(|error| StatusError::bad_request(format!("the object is not an autoscaling/v1 Scale: {error}")))?;
        meta::set_namespace_and_name(sent.metadata.get_or_insert_default(), target)?;
        let manager = options.manager();
        let ownership = Ownership::Updated(ownership::writer(registered, target, &manager, self.now()));
        self.write_scale(context, registered, target, options, ownership, |_, _| Ok(sent.clone())).await
    }

    /// Updates the replicas of the scaled object. `update` gets the current Scale and its managedFields, and returns the new
    /// one.
    pub(super) async fn write_scale(
        &self,
        context: &RequestContext,
        registered: &RegisteredResource,
        target: &Target<'_>,
        options: &WriteOptions,
        ownership: Ownership<'_>,
        mut update: impl FnMut(&Scale, &[ManagedFieldsEntry]) -> Result<Scale> + Send,
    ) -> Result<WriteResult> {
        let request = UpdateRequest {
            registered,
            namespace: target.namespace,
            name: target.name,
            scope: UpdateScope::Spec,
            dry_run: options.dry_run,
        };
        let caller = Caller { user: context, target: *target, options: RequestOptions::Write(options) };
        let path = scale_paths(registered).map_or(REPLICAS, |paths| &paths.spec_replicas_path);
        let updated = self
            .guaranteed_update_by(Some(caller), ownership, request, |old, entry| {
                let current = scale_of(registered, old, entry.revision)?;
                let owners = &old.meta().managed_fields;
                let is_apply = matches!(ownership, Ownership::Applied);
                let scale = update(&current, &if is_apply { scale_entries(owners, path) } else { Vec::new() })?;
                let replicas = scale.spec.as_ref().map_or(0, |spec| spec.replicas);
                // A custom object is validated itself, and blamed at its own path.
                if scale_paths(registered).is_none() {
                    validate(&scale, target.name)?;
                }
                if replicas == 0
                    && let Some(path) = missing_replicas(registered, old)
                {
                    return Err(StatusError::bad_request(format!("the spec replicas field {path:?} cannot be empty")));
                }
                let mut new = old.duplicate();
                set_replicas(registered, &mut *new, replicas)?;
                let meta = scale.metadata.unwrap_or_default();
                new.meta_mut().resource_version = meta.resource_version;
                new.meta_mut().uid = meta.uid;
                if is_apply {
                    let api_version = GroupVersionKind::of(registered.info).api_version;
                    new.meta_mut().managed_fields = with_scale_entries(owners, &meta.managed_fields, api_version, path);
                }
                Ok(new)
            })
            .await?;
        let object = registered.strategy.decode(&updated.raw).map_err(StatusError::internal)?;
        let revision = i64::try_from(updated.revision).unwrap_or(0);
        let scale = scale_of(registered, &*object, revision)?;
        Ok(WriteResult { object: as_stored(registered, &scale, revision)?, created: false, warnings: Vec::new() })
    }
}

/// Follows `ValidateScale`.
fn validate(scale: &Scale, name: &str) -> Result<()> {
    let mut causes = Causes::default();
    if let Some(sent) = &scale.metadata {
        meta::validate_labels(&sent.labels, "metadata.labels", &mut causes);
        meta::validate_annotations(&sent.annotations, "metadata.annotations", &mut causes);
    }
    if let Some(replicas) = scale.spec.as_ref().map(|spec| spec.replicas).filter(|replicas| *replicas < 0) {
        causes.invalid_number("spec.replicas", i64::from(replicas), "must be greater than or equal to 0");
    }
    match causes.is_empty() {
        true => Ok(()),
        false => Err(StatusError::invalid_kind("autoscaling", "Scale", name, causes.into_causes())),
    }
}

fn as_stored(registered: &RegisteredResource, scale: &Scale, revision: i64) -> Result<StoredObject> {
    let gvk =
        GroupVersionKind::by_field_number(<Scale as proto::Kind>::ARM).ok_or_else(StatusError::unknown_resource)?;
    Ok(StoredObject::with_kind(registered.info, gvk, revision.unsigned_abs(), Bytes::from(scale.encode_to_vec())))
}

/// Where a custom object should have its replicas, if it has none there.
fn missing_replicas<'a>(registered: &'a RegisteredResource, scaled: &dyn AnyObject) -> Option<&'a str> {
    let path = &scale_paths(registered)?.spec_replicas_path;
    scaled.as_custom()?.field(path).is_none_or(|replicas| !replicas.is_i64()).then_some(path)
}

/// The Scale of an object. A custom one without replicas has zero.
///
/// # Errors
/// 404 for kinds without replicas.
pub(super) fn scale_of(registered: &RegisteredResource, scaled: &dyn AnyObject, revision: i64) -> Result<Scale> {
    if let (Some(paths), Some(object)) = (scale_paths(registered), scaled.as_custom()) {
        let replicas = |path: &str| object.field(path).and_then(serde_json::Value::as_i64);
        let wanted = replicas(&paths.spec_replicas_path).unwrap_or_default();
        let current = replicas(&paths.status_replicas_path).unwrap_or_default();
        let selector = paths.label_selector_path.as_deref().and_then(|path| object.field(path)?.as_str());
        let [wanted, current] = [wanted, current].map(|count| i32::try_from(count).unwrap_or(i32::MAX));
        return Ok(scale(scaled.meta(), revision, wanted, current, selector.unwrap_or_default().to_owned()));
    }
    scale_of_workload(scaled, revision).ok_or_else(StatusError::unknown_resource)
}

/// Where a custom resource has its replicas.
fn scale_paths(registered: &RegisteredResource) -> Option<&CustomResourceSubresourceScale> {
    registered.strategy.custom()?.scale.as_ref()
}

/// The Scale of a workload; `None` for kinds without replicas.
fn scale_of_workload(scaled: &dyn AnyObject, revision: i64) -> Option<Scale> {
    macro_rules! of {
        ($kind:ty, $selector:expr) => {
            if let Some(object) = scaled.as_kind::<$kind>() {
                let spec = object.spec.as_ref();
                let replicas = spec.and_then(|spec| spec.replicas).unwrap_or(1);
                let current = object.status.as_ref().map_or(0, |status| status.replicas);
                let selector: fn(&$kind) -> String = $selector;
                return Some(scale(scaled.meta(), revision, replicas, current, selector(object)));
            }
        };
    }
    of!(ReplicationController, |object| {
        let selector = object.spec.as_ref().map(|spec| spec.selector.clone()).unwrap_or_default();
        model::selector::Labels::exactly(&selector).to_string()
    });
    macro_rules! selector {
        () => {
            |object| {
                let selector = object.spec.as_ref().and_then(|spec| spec.selector.as_ref());
                model::selector::Labels::of(selector).map(|labels| labels.to_string()).unwrap_or_default()
            }
        };
    }
    of!(Deployment, selector!());
    of!(ReplicaSet, selector!());
    of!(StatefulSet, selector!());
    None
}

/// # Errors
/// 422 if a custom object has something else where its definition expects replicas.
pub(super) fn set_replicas(registered: &RegisteredResource, scaled: &mut dyn AnyObject, replicas: i32) -> Result<()> {
    if let Some(paths) = scale_paths(registered) {
        let path = &paths.spec_replicas_path;
        if scaled.as_custom_mut().is_some_and(|object| object.set_field(path, replicas.into())) {
            return Ok(());
        }
        let message = format!("the replicas cannot be set: {path} is not a field of objects in this object");
        return Err(StatusError::new(422, "Invalid", message));
    }
    set_replicas_of_workload(scaled, replicas);
    Ok(())
}

fn set_replicas_of_workload(scaled: &mut dyn AnyObject, replicas: i32) {
    if let Some(object) = scaled.as_kind_mut::<ReplicationController>() {
        object.spec.get_or_insert_default().replicas = Some(replicas);
    } else if let Some(object) = scaled.as_kind_mut::<Deployment>() {
        object.spec.get_or_insert_default().replicas = Some(replicas);
    } else if let Some(object) = scaled.as_kind_mut::<ReplicaSet>() {
        object.spec.get_or_insert_default().replicas = Some(replicas);
    } else if let Some(object) = scaled.as_kind_mut::<StatefulSet>() {
        object.spec.get_or_insert_default().replicas = Some(replicas);
    }
}

fn scale(meta: &ObjectMeta, revision: i64, replicas: i32, current: i32, selector: String) -> Scale {
    Scale {
        metadata: Some(ObjectMeta {
            name: meta.name.clone(),
            namespace: meta.namespace.clone(),
            uid: meta.uid.clone(),
            resource_version: revision.to_string(),
            creation_timestamp: meta.creation_timestamp,
            ..ObjectMeta::default()
        }),
        spec: Some(ScaleSpec { replicas }),
        status: Some(ScaleStatus { replicas: current, selector }),
    }
}
