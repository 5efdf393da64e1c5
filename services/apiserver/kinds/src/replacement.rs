//! What a PUT may do, by kind: create an object that is missing, and replace one without naming its resourceVersion.

use apiserver_request::{
    CUSTOM_ARM,
    status_error::{Result, StatusError},
};
use proto::{
    codec::ResourceInfo,
    k8s::meta::v1::{ObjectMeta, StatusCause},
};

/// Resources whose objects a PUT creates if they are missing.
const CREATED: &[(&str, &str)] = &[
    ("", "endpoints"),
    ("", "events"),
    ("", "limitranges"),
    ("", "services"),
    ("coordination.k8s.io", "leases"),
    ("events.k8s.io", "events"),
    ("node.k8s.io", "runtimeclasses"),
    ("rbac.authorization.k8s.io", "clusterrolebindings"),
    ("rbac.authorization.k8s.io", "clusterroles"),
    ("rbac.authorization.k8s.io", "rolebindings"),
    ("rbac.authorization.k8s.io", "roles"),
];
/// Resources whose objects a PUT replaces only at a resourceVersion: somebody else may have changed them. Custom ones belong
/// to these, too.
const VERSIONED: &[(&str, &str)] = &[
    ("admissionregistration.k8s.io", "mutatingadmissionpolicies"),
    ("admissionregistration.k8s.io", "mutatingadmissionpolicybindings"),
    ("admissionregistration.k8s.io", "mutatingwebhookconfigurations"),
    ("admissionregistration.k8s.io", "validatingadmissionpolicies"),
    ("admissionregistration.k8s.io", "validatingadmissionpolicybindings"),
    ("admissionregistration.k8s.io", "validatingwebhookconfigurations"),
    ("certificates.k8s.io", "clustertrustbundles"),
    ("certificates.k8s.io", "podcertificaterequests"),
    ("coordination.k8s.io", "leases"),
    ("node.k8s.io", "runtimeclasses"),
    ("policy", "poddisruptionbudgets"),
    ("storage.k8s.io", "csidrivers"),
    ("storage.k8s.io", "csinodes"),
    ("storage.k8s.io", "csistoragecapacities"),
    ("storage.k8s.io", "volumeattachments"),
    ("storagemigration.k8s.io", "storageversionmigrations"),
];
/// As [`VERSIONED`], over REST only.
const VERSIONED_IN_REST: &[(&str, &str)] =
    &[("apiextensions.k8s.io", "customresourcedefinitions"), ("apiregistration.k8s.io", "apiservices")];

fn is_in(resources: &[(&str, &str)], info: &ResourceInfo) -> bool {
    resources.contains(&(info.resource.group.as_str(), info.resource.plural.as_str()))
}

/// Whether a write names no resourceVersion: it does not depend on the stored state.
pub fn lacks_version(sent: &ObjectMeta) -> bool {
    matches!(sent.resource_version.as_str(), "" | "0")
}

/// Whether an update is based on another state than the stored one, and is refused for that.
pub fn is_outdated(sent: &ObjectMeta, stored: &ObjectMeta) -> bool {
    !lacks_version(sent) && sent.resource_version != stored.resource_version
}

/// Whether a PUT creates an object that is missing.
pub fn creates_missing(info: &ResourceInfo) -> bool {
    is_in(CREATED, info)
}

/// # Errors
/// 422 if the object must name the resourceVersion that it replaces.
pub fn check_version(info: &ResourceInfo, subresource: &str, sent: &ObjectMeta, is_rest: bool) -> Result<()> {
    let is_versioned = match is_rest {
        _ if info.arm == CUSTOM_ARM => true,
        true => is_in(VERSIONED, info) || is_in(VERSIONED_IN_REST, info),
        false => is_in(VERSIONED, info) && subresource.is_empty(),
    };
    if !is_versioned || !lacks_version(sent) {
        return Ok(());
    }
    let cause = StatusCause {
        reason: "FieldValueInvalid".to_owned(),
        message: "Invalid value: 0: must be specified for an update".to_owned(),
        field: "metadata.resourceVersion".to_owned(),
    };
    Err(StatusError::invalid(info, &sent.name, vec![cause]))
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn the_tables_name_existing_resources() {
        for (group, plural) in CREATED.iter().chain(VERSIONED).chain(VERSIONED_IN_REST) {
            assert!(proto::codec::schema().resource(group, plural).is_some(), "{group}/{plural}");
        }
    }
}
