//! Decodes an object of a client or a webhook, within the limits of size, memory and depth.

use apiserver_kinds::{AnyObject, RegisteredResource, conversion};
use apiserver_request::status_error::{Result, StatusError};
use model::footprint::Footprint;
use proto::codec::ResourceInfo;

/// Largest encoded object: etcd's limit for a request.
pub const OBJECT_BYTES_MAX: usize = 1_572_864;
/// Memory of a decoded object. A CustomResourceDefinition that fills the store's limit with fields takes less.
pub const DECODED_BYTES_MAX: usize = 128 << 20;
/// Levels of the JSON in a custom object or a raw field. Its managedFields are some levels deeper, and must stay within what the
/// codec reads: otherwise no list with the object could be answered in JSON.
const JSON_DEPTH_MAX: usize = 110;

/// Decodes an object that a client sent. `requested` may be another version of the registered resource.
pub fn decode_sent(
    requested: &ResourceInfo,
    registered: &RegisteredResource,
    raw: &[u8],
) -> Result<Box<dyn AnyObject>> {
    check_limits(requested, raw)?;
    let decoded = match conversion::of(requested) {
        Some(conversion) => conversion.decode(raw),
        None => registered.strategy.decode(raw),
    };
    decoded
        .map_err(|error| StatusError::bad_request(format!("the object is not a {}: {error}", requested.resource.kind)))
}

/// # Errors
/// 413 for an object that is too large or would take too much memory, 400 for one that is too deep.
pub fn check_limits(requested: &ResourceInfo, raw: &[u8]) -> Result<()> {
    if raw.len() > OBJECT_BYTES_MAX {
        return Err(StatusError::too_large(raw.len(), OBJECT_BYTES_MAX));
    }
    let Footprint { bytes, json_depth } = Footprint::of(requested.message, raw);
    if bytes > DECODED_BYTES_MAX {
        let message = format!(
            "Request entity too large: the object would use {} MiB of memory, but the limit is {} MiB; shorten its lists",
            bytes.div_ceil(1 << 20),
            DECODED_BYTES_MAX >> 20
        );
        return Err(StatusError::new(413, "RequestEntityTooLarge", message));
    }
    if json_depth > JSON_DEPTH_MAX {
        let message = format!(
            "the object contains JSON nested {json_depth} levels deep, but at most {JSON_DEPTH_MAX} are allowed"
        );
        return Err(StatusError::bad_request(message));
    }
    Ok(())
}
