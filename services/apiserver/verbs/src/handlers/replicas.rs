//! The replicas of a workload or a custom object, read and written as an `autoscaling/v1` Scale. Pure.

use apiserver_kinds::{AnyObject, RegisteredResource};
use apiserver_request::status_error::{Result, StatusError};
use proto::k8s::{
    apiextensions::v1::CustomResourceSubresourceScale,
    apps::v1::{Deployment, ReplicaSet, StatefulSet},
    autoscaling::v1::{Scale, ScaleSpec, ScaleStatus},
    core::v1::ReplicationController,
    meta::v1::ObjectMeta,
};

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
pub(super) fn scale_paths(registered: &RegisteredResource) -> Option<&CustomResourceSubresourceScale> {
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
        objects::selector::Labels::exactly(&selector).to_string()
    });
    macro_rules! selector {
        () => {
            |object| {
                let selector = object.spec.as_ref().and_then(|spec| spec.selector.as_ref());
                objects::selector::Labels::of(selector).map(|labels| labels.to_string()).unwrap_or_default()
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
        let message = format!("cannot set replicas: {path} passes through a value that is not an object");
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
