//! `matchConditions` of webhooks.

use apiserver_kinds::policy::conditions::Conditions;
use apiserver_request::status_error::{Result, StatusError};
use proto::codec::ResourceInfo;
use tracing::warn;

use super::inputs::Prepared;
use crate::request::AdmissionRequest;

/// Whether a webhook whose rules match is called. If that cannot be told, it is not (`fails_open`), or the request is
/// refused.
///
/// # Errors
/// 403 if a condition cannot be evaluated.
pub(crate) async fn allow_call(
    conditions: &Conditions,
    request: &AdmissionRequest<'_>,
    resource: &'static ResourceInfo,
    fails_open: bool,
) -> Result<bool> {
    if conditions.is_empty() {
        return Ok(true);
    }
    let prepared = Prepared::new(request, request.view(resource).await?).await?;
    match conditions.hold(prepared.inputs(None)?) {
        Ok(is_called) => Ok(is_called),
        Err(why) if fails_open => {
            warn!(why = why.to_string(), "cannot evaluate a webhook's match conditions, skipping the webhook");
            Ok(false)
        }
        Err(why) => {
            let target = &request.caller.target;
            Err(StatusError::forbidden(target.resource, target.name, &why.to_string()))
        }
    }
}
