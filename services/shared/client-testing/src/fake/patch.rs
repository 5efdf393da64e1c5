//! Patches of the fake, through the JSON form.

use api_client::{CUSTOM_ARM, PatchKind, error::failure};
use model::patch;
use proto::{Object, codec, k8s::meta::v1::Status};

use super::{errors, store::unreadable};

/// An object after a patch.
pub(super) fn patched(object: &Object, kind: PatchKind, patch: &[u8]) -> Result<Object, Status> {
    let is_custom = object.arm == CUSTOM_ARM;
    let message = match is_custom {
        true => codec::schema().custom_object(),
        false => codec::schema()
            .kind(&object.api_version, &object.kind)
            .ok_or_else(|| errors::bad_request(format!("{} {} has no schema", object.api_version, object.kind)))?,
    };
    let document = codec::proto_to_value(message, &object.raw, None).map_err(unreadable)?;
    let document = match kind {
        PatchKind::Json => patch::json(&document, patch),
        PatchKind::Merge => patch::merge(&document, patch),
        PatchKind::Strategic if is_custom => {
            let message = "the body of the request was in an unknown format - accepted media types include: \
                           application/json-patch+json, application/merge-patch+json, application/apply-patch+yaml";
            return Err(failure(415, "UnsupportedMediaType", message));
        }
        PatchKind::Strategic => patch::strategic(message, &document, patch),
        // The fake knows no owners of fields: nothing conflicts, and nothing is removed.
        PatchKind::Apply => patch::merge(&document, declared(patch)?.to_string().as_bytes()),
        PatchKind::Unknown => return Err(errors::bad_request("the patch must specify a type")),
    };
    let decoded = codec::value_to_proto(message, &document.map_err(unreadable)?).map_err(unreadable)?;
    Ok(Object { raw: decoded.bytes.into(), ..object.clone() })
}

/// The object that an applied configuration creates.
pub(super) fn created(patch: &[u8]) -> Result<Object, Status> {
    let config = declared(patch)?;
    let (api_version, kind) = (&config["apiVersion"], &config["kind"]);
    let (Some(api_version), Some(kind)) = (api_version.as_str(), kind.as_str()) else {
        return Err(errors::bad_request("the configuration must specify apiVersion and kind"));
    };
    let arm = proto::ARMS.iter().find(|arm| (arm.2, arm.3) == (api_version, kind));
    let (arm, message) = match (arm, codec::schema().kind(api_version, kind)) {
        (Some(arm), Some(message)) => (arm.0, message),
        // The target tells whether there is such a resource.
        _ => (CUSTOM_ARM, codec::schema().custom_object()),
    };
    let decoded = codec::value_to_proto(message, &config).map_err(unreadable)?;
    Ok(Object::from_raw(api_version, kind, arm, decoded.bytes.into()))
}

fn declared(patch: &[u8]) -> Result<serde_json::Value, Status> {
    let text = String::from_utf8_lossy(patch);
    let document = objects::yaml::parse(&text, "patch").map_err(unreadable)?.pop();
    document.map(|document| document.value).ok_or_else(|| errors::bad_request("the configuration is empty"))
}
