//! Who may use a signer: the verbs `approve`, `sign` and `attest` on `signers`, by the signer's name.
//!
//! Kubernetes has a plugin for each: CertificateApproval, CertificateSigning, ClusterTrustBundleAttest, and
//! CertificateSubjectRestriction.

use apiserver_auth::attributes::Attributes;
use apiserver_kinds::{AnyObject, validate_issue_time};
use apiserver_request::{
    Causes,
    status_error::{Result, StatusError},
};
use objects::signer::APISERVER_CLIENT;
use process_runtime::tls::CertificateRequest;
use proto::{
    codec::ResourceInfo,
    k8s::certificates::v1::{CertificateSigningRequest, ClusterTrustBundle, PodCertificateRequest},
};

use crate::rule::Attempt;

const MASTERS: &str = "system:masters";

pub(super) async fn validate_subject(attempt: &Attempt<'_>, object: &dyn AnyObject) -> Result<()> {
    validate_create(object, attempt.target.resource)
}

/// # Errors
/// 403 for a request to be an administrator: whoever approves users must not make those.
fn validate_create(object: &dyn AnyObject, resource: &ResourceInfo) -> Result<()> {
    let Some(request) = object.as_kind::<CertificateSigningRequest>() else { return Ok(()) };
    let spec = request.spec.clone().unwrap_or_default();
    // Validation refuses a request that cannot be read.
    let is_for_masters = |request: CertificateRequest| request.organizations().iter().any(|name| name == MASTERS);
    if spec.signer_name != APISERVER_CLIENT || !CertificateRequest::parse(&spec.request).is_ok_and(is_for_masters) {
        return Ok(());
    }
    let why = format!("use of {APISERVER_CLIENT} signer with {MASTERS} group is not allowed");
    Err(StatusError::forbidden(resource, &object.meta().name, &why))
}

/// # Errors
/// 403 if the user may not approve requests for this signer, or not sign in its name.
pub(super) async fn validate_update(attempt: &Attempt<'_>, new: &dyn AnyObject) -> Result<()> {
    let target = &attempt.target;
    let (Some(new), Some(old)) = (new.as_kind::<CertificateSigningRequest>(), attempt.old_as()) else { return Ok(()) };
    let (Some(verb), Some(spec)) = (needed_verb(target.subresource, new, old), &old.spec) else { return Ok(()) };
    if may_use(attempt, verb, &spec.signer_name) {
        return Ok(());
    }
    let why = format!("user not permitted to {verb} requests with signerName {:?}", spec.signer_name);
    Err(StatusError::forbidden(target.resource, target.name, &why))
}

/// Checks a new or changed ClusterTrustBundle. The garbage collector changes owners and finalizers without the verb.
///
/// # Errors
/// 403 if the user may not attest for the bundle's signer.
pub(super) async fn validate_bundle(attempt: &Attempt<'_>, new: &dyn AnyObject) -> Result<()> {
    let Attempt { target, old, .. } = *attempt;
    let Some(ClusterTrustBundle { spec: Some(spec), .. }) = new.as_kind() else { return Ok(()) };
    let is_same = old.is_some_and(|old| {
        old.as_kind::<ClusterTrustBundle>().is_some_and(|old| old.spec.as_ref() == Some(spec))
            && old.meta().labels == new.meta().labels
            && old.meta().annotations == new.meta().annotations
    });
    if is_same || spec.signer_name.is_empty() || may_use(attempt, "attest", &spec.signer_name) {
        return Ok(());
    }
    let why = format!("user not permitted to attest for signerName {:?}", spec.signer_name);
    Err(StatusError::forbidden(target.resource, &new.meta().name, &why))
}

/// Checks the status of a PodCertificateRequest that has passed validation.
///
/// # Errors
/// 422, as in Kubernetes, if the certificate is not of now, or the user may not sign for the signer.
pub(super) async fn validate_answer(attempt: &Attempt<'_>, new: &dyn AnyObject) -> Result<()> {
    let (Some(request), Some(stored)) =
        (new.as_kind::<PodCertificateRequest>(), attempt.old_as::<PodCertificateRequest>())
    else {
        return Ok(());
    };
    if request.status.clone().unwrap_or_default() == stored.status.clone().unwrap_or_default() {
        return Ok(());
    }
    let (signer, mut causes) = (stored.spec.as_ref().map_or("", |spec| &spec.signer_name), Causes::default());
    validate_issue_time(request, attempt.now, &mut causes);
    if causes.is_empty() && !may_use(attempt, "sign", signer) {
        let detail = format!("User {:?} is not permitted to \"sign\" for signer {signer:?}", attempt.state.user);
        causes.forbidden("spec.signerName", detail);
    }
    if causes.is_empty() {
        Ok(())
    } else {
        Err(StatusError::invalid(attempt.info, &stored.meta().name, causes.into_causes()))
    }
}

/// Follows `IsAuthorizedForSignerName`.
fn may_use(attempt: &Attempt<'_>, verb: &str, signer: &str) -> bool {
    let any_of_domain = format!("{}/*", signer.split('/').next().unwrap_or_default());
    [signer, &any_of_domain].into_iter().any(|name| {
        let attributes =
            Attributes { verb, group: "certificates.k8s.io", resource: "signers", name, ..Attributes::default() };
        attempt.cluster.authorizer.authorize_now(attempt.state, &attributes).is_ok()
    })
}

/// What an update needs beyond the permission to write the subresource.
fn needed_verb(
    subresource: &str,
    new: &CertificateSigningRequest,
    old: &CertificateSigningRequest,
) -> Option<&'static str> {
    let decided = |request: &CertificateSigningRequest| request.status.clone().unwrap_or_default();
    match subresource {
        "approval" => Some("approve"),
        "status" if decided(new) != decided(old) => Some("sign"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proto::{
        Resource,
        codec::schema,
        k8s::certificates::v1::{CertificateSigningRequestSpec, CertificateSigningRequestStatus},
    };

    use super::*;

    #[test]
    fn nobody_asks_to_become_an_administrator() {
        let requests = schema().resource(CertificateSigningRequest::GROUP, CertificateSigningRequest::PLURAL).unwrap();
        // `openssl req -new -newkey ec -subj /O=testers/O=system:masters/CN=jane`
        let request = include_bytes!("../../testdata/request-for-masters.csr").to_vec();
        let refusal = |signer_name: &str| {
            let spec = CertificateSigningRequestSpec {
                request: request.clone(),
                signer_name: signer_name.to_owned(),
                ..Default::default()
            };
            let request = CertificateSigningRequest { spec: Some(spec), ..Default::default() };
            validate_create(&request, requests).err().map(|error| error.code())
        };
        assert_eq!(refusal(APISERVER_CLIENT), Some(403));
        assert_eq!(refusal("example.com/other"), None);
    }

    #[test]
    fn approving_and_signing_need_a_verb_of_their_own() {
        let status = CertificateSigningRequestStatus { certificate: b"PEM".to_vec(), ..Default::default() };
        let signed = CertificateSigningRequest { status: Some(status), ..Default::default() };
        let pending = CertificateSigningRequest::default();
        assert_eq!(needed_verb("approval", &pending, &pending), Some("approve"));
        assert_eq!(needed_verb("status", &signed, &pending), Some("sign"));
        assert_eq!(needed_verb("status", &signed, &signed), None);
        assert_eq!(needed_verb("", &signed, &pending), None);
    }
}
