//! Custom resources of the fake: those of established CustomResourceDefinitions.

use std::sync::Arc;

use api_client::{CUSTOM_ARM, Target, target};
use bytes::Bytes;
use objects::custom_resource::{is_established, served};
use prost::Message;
use proto::{
    Object, Resource as _, codec,
    forestay::api::v1::CustomObject,
    k8s::{
        apiextensions::v1::{
            CustomResourceDefinition, CustomResourceDefinitionCondition, CustomResourceSubresourceScale,
        },
        meta::v1::{ObjectMeta, Status, Time},
    },
    schema::Resource,
};
use serde_json::{Map, Value};

use super::{
    errors,
    store::{Store, Stored, unreadable},
};

/// Kept by a deleted definition until its objects are gone.
const CLEANUP: &str = "customresourcecleanup.apiextensions.k8s.io";

impl Store {
    /// All custom resources, in every version.
    pub(super) fn custom_resources(&self) -> Vec<Resource> {
        let id = (CustomResourceDefinition::GROUP.to_owned(), CustomResourceDefinition::PLURAL.to_owned());
        let decode = |stored: &Arc<Stored>| stored.object.decode_as::<CustomResourceDefinition>().ok();
        self.all(&id).filter_map(decode).flat_map(|definition| served(&definition)).collect()
    }

    /// The resource of a target.
    ///
    /// # Errors
    /// 404: it is neither built in nor that of an established definition.
    pub(super) fn resource(&self, target: &Target) -> Result<Resource, Status> {
        if let Some(known) = codec::schema().resource(&target.group, &target.resource) {
            return Ok(known.resource.clone());
        }
        let is_it = |resource: &Resource| target.version.is_empty() || resource.version == target.version;
        let served = self.definition(target).map(|definition| served(&definition)).unwrap_or_default();
        served.into_iter().find(is_it).ok_or_else(errors::unknown_resource)
    }

    fn definition(&self, of: &Target) -> Option<CustomResourceDefinition> {
        let named = target::<CustomResourceDefinition>("", &format!("{}.{}", of.resource, of.group));
        self.get(&named).ok()?.object.decode_as().ok()
    }

    /// Where the Scale of a custom resource's objects has its values.
    pub(super) fn scale_paths(&self, of: &Target) -> Option<CustomResourceSubresourceScale> {
        let spec = self.definition(of)?.spec?;
        let mut versions = spec.versions.into_iter().filter(|it| of.version.is_empty() || it.name == of.version);
        versions.find_map(|version| version.subresources?.scale)
    }
}

/// Marks a deleted definition, as the server does; one that was never served has no objects to wait for.
pub(super) fn terminating(object: &Object, meta: &mut ObjectMeta, now: Time) -> Result<Bytes, Status> {
    let mut definition: CustomResourceDefinition = object.decode_as().map_err(unreadable)?;
    if !is_established(&definition) {
        return Ok(object.raw.clone());
    }
    objects::meta::add_finalizer(meta, CLEANUP);
    let message = "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon";
    let condition = CustomResourceDefinitionCondition {
        r#type: "Terminating".into(),
        status: "True".into(),
        reason: "InstanceDeletionPending".into(),
        message: message.into(),
        ..Default::default()
    };
    objects::condition::set(&mut definition.status.get_or_insert_default().conditions, condition, now);
    Ok(Object::of(&definition).raw)
}

/// A new object: without a status, where that is written apart.
pub(super) fn created(object: Object, resource: &Resource) -> Result<Object, Status> {
    if object.arm != CUSTOM_ARM || !has_status(resource) {
        return Ok(object);
    }
    let mut fields = fields(&object.raw)?;
    fields.shift_remove("status");
    Ok(Object { raw: with_fields(&object.raw, fields)?, ..object })
}

/// The stored object with new fields, and whether that makes a new generation.
pub(super) fn updated(stored: &Bytes, new: &Bytes, resource: &Resource) -> Result<(Bytes, bool), Status> {
    let (before, mut after) = (fields(stored)?, fields(new)?);
    if has_status(resource) {
        after.shift_remove("status");
        after.extend(before.get("status").map(|status| ("status".to_owned(), status.clone())));
    }
    let is_changed = before != after;
    Ok((with_fields(new, after)?, is_changed))
}

/// The stored object with a new status.
pub(super) fn with_status(stored: &Bytes, new: &Bytes) -> Result<Bytes, Status> {
    let (mut before, mut after) = (fields(stored)?, fields(new)?);
    before.shift_remove("status");
    before.extend(after.shift_remove("status").map(|status| ("status".to_owned(), status)));
    with_fields(stored, before)
}

pub(super) fn has_status(resource: &Resource) -> bool {
    resource.subresources.iter().any(|part| part.name == "status")
}

fn fields(raw: &Bytes) -> Result<Map<String, Value>, Status> {
    let object = CustomObject::decode(raw.clone()).map_err(unreadable)?;
    if object.json.is_empty() { Ok(Map::new()) } else { serde_json::from_slice(&object.json).map_err(unreadable) }
}

fn with_fields(raw: &Bytes, fields: Map<String, Value>) -> Result<Bytes, Status> {
    let mut object = CustomObject::decode(raw.clone()).map_err(unreadable)?;
    let mut fields = Value::Object(fields);
    fields.sort_all_objects();
    object.json = if fields == Value::Object(Map::new()) { Bytes::new() } else { fields.to_string().into() };
    Ok(object.encode_to_vec().into())
}
