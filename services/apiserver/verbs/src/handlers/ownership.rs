//! Field ownership of written objects: `metadata.managedFields`.

use apiserver_admission::decode::OBJECT_BYTES_MAX;
use apiserver_kinds::{AnyObject, Draft, RegisteredResource, conversion};
use apiserver_request::{
    GroupVersionKind, Target, protobuf_field,
    status_error::{Result, StatusError},
};
use model::{
    managed_fields::{self, Changes, RESTORING_MANAGER, Writer, are_equal_but_for_times, are_valid, is_reset},
    structural::Structural,
};
use proto::{
    codec::{self, ResourceInfo, proto_to_value},
    k8s::meta::v1::{ManagedFieldsEntry, Time},
};

use super::{
    field_numbers::custom_object,
    replica_owners::{ReplicaOwners, Template},
};

pub(super) const MANAGED_FIELDS: &[u32] = &[1, 17];
/// The manager of objects that the server itself creates.
const APISERVER: &str = "kube-apiserver";
/// Built-in kinds of which a write of the status changes no metadata.
const STATUS_ALONE: &[&str] = &[
    "APIService",
    "FlowSchema",
    "PriorityLevelConfiguration",
    "ResourceClaim",
    "ServiceCIDR",
    "StorageVersionMigration",
    "ValidatingAdmissionPolicy",
    "VolumeAttachment",
];

/// Who owns the fields that a write changes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Ownership<'a> {
    /// Who owned them before: the server's own bookkeeping leaves no trace, as in Kubernetes.
    Kept,
    /// The client.
    Updated(Writer<'a>),
    /// The new object says it: server-side apply has worked it out.
    Applied,
}

impl Ownership<'static> {
    /// Of an object that the server creates for itself.
    pub fn of_server(info: &ResourceInfo, now: Time) -> Self {
        let api_version = GroupVersionKind::of(info).api_version;
        Self::Updated(Writer { manager: APISERVER, api_version, subresource: "", now })
    }
}

/// The writer of a request for an object of this resource.
pub(super) fn writer<'a>(
    registered: &RegisteredResource,
    target: &Target<'a>,
    manager: &'a str,
    now: Time,
) -> Writer<'a> {
    // The fields are recorded as the stored version names them.
    let is_same = conversion::of(target.resource).is_some_and(|conversion| conversion.has_same_fields());
    let api_version = GroupVersionKind::of(if is_same { target.resource } else { registered.info }).api_version;
    Writer { manager, api_version, subresource: target.subresource, now }
}

/// What differs between two encoded objects. Those of custom resources are compared as JSON, by their schema.
///
/// # Errors
/// If they cannot be decoded.
pub(crate) fn changes<'a>(
    gvk: GroupVersionKind,
    schema: Option<&Structural>,
    old: &'a [u8],
    new: &'a [u8],
) -> Result<Changes<'a>> {
    let Some(schema) = schema else {
        return managed_fields::changes(gvk.message, old, new).map_err(StatusError::internal);
    };
    let value = |raw| proto_to_value(gvk.message, raw, Some((gvk.api_version, gvk.kind)));
    let (old, new) = (value(old).map_err(StatusError::internal)?, value(new).map_err(StatusError::internal)?);
    Ok(managed_fields::value_changes(schema.object_type(), &old, &new).into_owned())
}

/// Like [`changes`], but does not parse custom objects again. `stored` is the encoding of `old`.
fn written_changes<'a>(
    registered: &'a RegisteredResource,
    old: Option<&'a dyn AnyObject>,
    stored: &'a [u8],
    new: &'a Draft,
) -> Result<Changes<'a>> {
    let (Some(schema), Some(custom)) = (registered.strategy.structural(), new.object().as_custom()) else {
        return changes(GroupVersionKind::of(registered.info), None, stored, new.encoded());
    };
    let [before, after] = [stored, new.encoded()]
        .map(|raw| protobuf_field::messages(raw, custom_object::METADATA).next().unwrap_or_default());
    let metadata =
        managed_fields::changes(codec::schema().object_meta(), before, after).map_err(StatusError::internal)?;
    let old = old.and_then(|old| old.as_custom()).map(|old| &old.fields);
    Ok(managed_fields::custom_changes(schema.object_type(), metadata, old, &custom.fields))
}

/// The fields that a request for this subresource does not write. Follows `GetResetFields` of the strategies.
pub(super) fn unwritten_fields(registered: &RegisteredResource, subresource: &str) -> &'static [&'static str] {
    match (subresource, registered.strategy.structural()) {
        ("status", None) if STATUS_ALONE.contains(&registered.info.resource.kind.as_str()) => &["metadata", "spec"],
        ("status", None) if registered.info.resource.kind == "Deployment" => &["metadata.labels", "spec"],
        ("status", None) => &["spec"],
        ("status", Some(_)) => &["metadata", "spec"],
        (_, Some(_)) if !registered.strategy.has_status() => &[],
        _ => &["status"],
    }
}

/// Whether the write is an undo, which sends the owners itself. This grants nothing: any update may replace `managedFields`.
fn is_restoring(writer: &Writer<'_>, sent: &[ManagedFieldsEntry]) -> bool {
    writer.manager == RESTORING_MANAGER && writer.subresource.is_empty() && (sent.is_empty() || are_valid(sent))
}

/// Sets the defaults of a new object, and records the owners of its fields: before admission adds its own, which nobody owns.
pub(super) fn set_defaults_and_owners(
    registered: &RegisteredResource,
    draft: &mut Draft,
    ownership: Ownership<'_>,
    replicas: &ReplicaOwners,
) -> Result<()> {
    let template = Template::of(draft);
    registered.strategy.set_defaults(draft.object_mut());
    let Ownership::Updated(writer) = ownership else { return Ok(()) };
    if is_restoring(&writer, &draft.meta().managed_fields) {
        return Ok(());
    }
    if let Some(entry) = template.as_ref().and_then(|template| replicas.get(template, &writer)) {
        draft.meta_mut().managed_fields = vec![entry];
        return Ok(());
    }
    draft.meta_mut().managed_fields.clear();
    let changes = written_changes(registered, None, b"", draft)?;
    let entries =
        managed_fields::updated_by(&[], changes.without_system_fields(unwritten_fields(registered, "")), &writer);
    if let (Some(template), [ManagedFieldsEntry { fields_v1: Some(fields), .. }]) = (template, &entries[..]) {
        replicas.insert(template, fields.clone());
    }
    draft.meta_mut().managed_fields = entries;
    Ok(())
}

/// Returns `raw`, the whole encoded object. One that fits into the store only without its managedFields loses them.
pub(super) fn within_limit(raw: Vec<u8>, draft: &mut Draft) -> Vec<u8> {
    if raw.len() <= OBJECT_BYTES_MAX {
        return raw;
    }
    draft.meta_mut().managed_fields.clear();
    protobuf_field::without(&raw, MANAGED_FIELDS)
}

/// Records the owners of an updated object's fields. `stored` is the old object as it is in the store.
pub(super) fn record_update(
    registered: &RegisteredResource,
    new: &mut Draft,
    old: &dyn AnyObject,
    stored: &[u8],
    ownership: Ownership<'_>,
) -> Result<()> {
    let before = &old.meta().managed_fields;
    if matches!(ownership, Ownership::Kept) && new.meta().managed_fields == *before {
        return Ok(());
    }
    let sent = std::mem::take(&mut new.meta_mut().managed_fields);
    let after = match ownership {
        Ownership::Kept => {
            new.meta_mut().managed_fields.clone_from(before);
            return Ok(());
        }
        Ownership::Applied => sent,
        Ownership::Updated(writer) if is_restoring(&writer, &sent) => sent,
        Ownership::Updated(writer) => {
            // Only an update of the object itself may write its managedFields, or reset them.
            let is_whole = writer.subresource.is_empty();
            if is_whole && is_reset(&sent) {
                return Ok(());
            }
            let entries = if is_whole && sent != *before && are_valid(&sent) { &sent } else { before };
            // Objects without managedFields get them with their first apply.
            if entries.is_empty() {
                return Ok(());
            }
            let changes = written_changes(registered, Some(old), stored, new)?.without_system_fields(&[]);
            if !changes.is_empty() {
                let updated = managed_fields::updated_by(entries, changes, &writer);
                new.meta_mut().managed_fields = updated;
                return Ok(());
            }
            entries.clone()
        }
    };
    // A write that changes nothing but times changes nothing.
    if after != *before && are_equal_but_for_times(&after, before) {
        new.meta_mut().managed_fields.clone_from(before);
        if new.encoded() == stored {
            return Ok(());
        }
    }
    new.meta_mut().managed_fields = after;
    Ok(())
}
