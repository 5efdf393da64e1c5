//! Fields that a custom resource's schema does not have. Those of built-in kinds are found when a body is decoded.

use apiserver_kinds::{AnyObject, RegisteredResource};
use apiserver_request::{
    FieldValidation, GroupVersionKind,
    status_error::{Result, StatusError},
};

/// Removes unknown fields from a sent object, and returns warnings about them.
///
/// # Errors
/// 400 with strict validation.
pub(super) fn drop_unknown_fields(
    registered: &RegisteredResource,
    object: &mut dyn AnyObject,
    validation: FieldValidation,
) -> Result<Vec<String>> {
    let unknown = registered.strategy.drop_unknown_fields(object);
    match validation {
        FieldValidation::Strict if !unknown.is_empty() => {
            let GroupVersionKind { api_version, kind, .. } = GroupVersionKind::of(registered.info);
            let version = api_version.rsplit('/').next().unwrap_or(api_version);
            Err(StatusError::bad_request(format!(
                "{kind} in version {version:?} cannot be handled as a {kind}: strict decoding error: {}",
                unknown.join(", ")
            )))
        }
        FieldValidation::Ignore => Ok(Vec::new()),
        FieldValidation::Strict | FieldValidation::Warn => Ok(unknown),
    }
}
