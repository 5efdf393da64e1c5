//! Administrative access to devices goes beside the claims that have them. It is only for namespaces that are labelled for it.

use std::collections::BTreeMap;

use apiserver_kinds::AnyObject;
use apiserver_request::{
    Causes,
    status_error::{Result, StatusError},
};
use proto::k8s::resource::v1::{DeviceRequest, ResourceClaim, ResourceClaimTemplate};

use crate::rule::Attempt;

const LABEL: &str = "resource.kubernetes.io/admin-access";

pub(super) fn applies(attempt: &Attempt<'_>, object: &dyn AnyObject) -> bool {
    attempt.old.is_none() && first_request(object).is_some()
}

pub(super) async fn validate(attempt: &Attempt<'_>, object: &dyn AnyObject) -> Result<()> {
    let Some(index) = first_request(object) else { return Ok(()) };
    let namespace = attempt.cluster.namespace(&attempt.state.staged, &object.meta().namespace).await?;
    check(&namespace.meta().labels).map_err(|why| {
        let mut causes = Causes::default();
        causes.forbidden(format!("spec.devices.requests[{index}].adminAccess"), why);
        StatusError::invalid(attempt.info, &object.meta().name, causes.into_causes())
    })
}

/// The index of the first request for it, in a claim or a template of claims.
pub(crate) fn first_request(object: &dyn AnyObject) -> Option<usize> {
    let of_template = || object.as_kind::<ResourceClaimTemplate>()?.spec.as_ref()?.spec.as_ref();
    let spec = object.as_kind::<ResourceClaim>().and_then(|claim| claim.spec.as_ref()).or_else(of_template)?;
    let is_admin =
        |request: &DeviceRequest| request.exactly.as_ref().is_some_and(|exact| exact.admin_access == Some(true));
    spec.devices.as_ref()?.requests.iter().position(is_admin)
}

/// # Errors
/// If the namespace does not allow it.
pub(crate) fn check(namespace: &BTreeMap<String, String>) -> Result<(), String> {
    if namespace.get(LABEL).is_some_and(|value| value == "true") {
        return Ok(());
    }
    Err(format!("admin access to devices requires the `{LABEL}: true` label on the containing namespace"))
}

#[cfg(test)]
mod tests {
    use proto::k8s::resource::v1::{DeviceClaim, ExactDeviceRequest, ResourceClaimSpec, ResourceClaimTemplateSpec};

    use super::*;

    fn is_requested(object: &dyn AnyObject) -> bool {
        first_request(object).is_some()
    }

    #[test]
    fn administrative_access_needs_a_labelled_namespace() {
        let spec = |admin_access| {
            let exactly = Some(ExactDeviceRequest { admin_access, ..Default::default() });
            let requests = vec![DeviceRequest { exactly, ..Default::default() }];
            Some(ResourceClaimSpec { devices: Some(DeviceClaim { requests, ..Default::default() }) })
        };
        let claim = |admin_access| ResourceClaim { spec: spec(admin_access), ..Default::default() };
        let template = ResourceClaimTemplateSpec { spec: spec(Some(true)), ..Default::default() };
        let template = ResourceClaimTemplate { spec: Some(template), ..Default::default() };
        assert!(is_requested(&claim(Some(true))) && is_requested(&template));
        assert!(!is_requested(&claim(Some(false))) && !is_requested(&claim(None)));

        let labels = |value: &str| BTreeMap::from([(LABEL.to_owned(), value.to_owned())]);
        assert_eq!(check(&labels("true")), Ok(()));
        assert!(check(&labels("false")).is_err() && check(&BTreeMap::new()).is_err());
    }
}
