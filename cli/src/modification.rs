//! Modifies existing objects: sends the difference between two states as a merge patch, a strategic one for built-in kinds.

use api_client::CUSTOM_ARM;
use model::patch;
use proto::{
    codec::{MessageId, ResourceInfo},
    forestay::api::v1::patch_request::Type,
};
use serde_json::{Value, json};

use crate::{
    flags::{DryRun, PatchFlags},
    output::ResourceObject,
    selection::ObjectRef,
    session::{Session, write_options},
};

/// Applies changes to objects, or only shows them.
pub struct Modifier<'a> {
    pub session: &'a Session,
    pub flags: &'a PatchFlags,
    /// `--local`: the server is not contacted.
    pub is_local: bool,
}

impl Modifier<'_> {
    /// Changes an object to what `modified` declares. Returns the new object, or none if there is nothing to change.
    ///
    /// # Errors
    /// If the server refuses the patch, or `modified` does not match the schema.
    pub async fn modify(&self, object: &ResourceObject, modified: &Value) -> anyhow::Result<Option<ResourceObject>> {
        let Some(patch) = difference(object, &object.value()?, modified)? else { return Ok(None) };
        if self.is_local || self.flags.dry_run == DryRun::Client {
            return ResourceObject::of_value(object.info, modified).map(Some);
        }
        self.send(object, &patch).await.map(Some)
    }

    /// Sends a merge patch for an object; see [`difference`].
    ///
    /// # Errors
    /// If the server refuses it.
    pub async fn send(&self, object: &ResourceObject, patch: &Value) -> anyhow::Result<ResourceObject> {
        let options = write_options(self.flags.dry_run, &self.flags.field_manager);
        let target = ObjectRef::of(object)?.target;
        let patched =
            self.session.patch(target, merge_type(object.info), patch.to_string().into_bytes(), options).await?;
        Ok(ResourceObject { info: object.info, object: patched })
    }
}

/// The message whose merge keys patches use. Custom resources have none: their lists are replaced.
pub fn merge_message(info: &ResourceInfo) -> Option<MessageId> {
    (info.arm != CUSTOM_ARM).then_some(info.message)
}

/// The type of patches that [`difference`] makes.
pub fn merge_type(info: &ResourceInfo) -> Type {
    if info.arm == CUSTOM_ARM { Type::Merge } else { Type::Strategic }
}

/// The merge patch from one state of an object to another; none if they are equal.
///
/// # Errors
/// If an element of a list lacks the list's merge key.
pub fn difference(object: &ResourceObject, before: &Value, after: &Value) -> anyhow::Result<Option<Value>> {
    let patch = patch::three_way(merge_message(object.info), Some(before), after, before)?;
    Ok((patch != json!({})).then_some(patch))
}
