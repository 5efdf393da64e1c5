//! What becomes of one request. Pure.

use std::{sync::Arc, time::Duration};

use controller_runtime::Action;
use jiff::{SignedDuration, Timestamp};
use objects::{condition, meta::is_deleting};
use process_runtime::{
    clock::later,
    tls::{CertificateRequest, Identity},
};
use proto::{
    Kind,
    k8s::{
        certificates::v1::{CertificateSigningRequest, CertificateSigningRequestCondition},
        meta::v1::Time,
    },
};

use super::signer::{Signer, Subject};
use crate::time::{api_time, instant};

/// Requests with a certificate, and refused ones, are kept for this long.
const DONE_KEPT: SignedDuration = SignedDuration::from_hours(1);
/// Requests that nobody decided on or signed are kept for this long.
const OPEN_KEPT: SignedDuration = SignedDuration::from_hours(24);
/// Between two questions whether a request may be approved.
const RETRY_MIN: SignedDuration = SignedDuration::from_secs(1);
const RETRY_MAX: SignedDuration = SignedDuration::from_secs(1000);

/// A permission to be approved without a person: `create` on this subresource of certificatesigningrequests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AutoApproval {
    pub subresource: &'static str,
    message: &'static str,
}

/// A kubelet that renews its own certificate.
const SELF_NODE_CLIENT: AutoApproval = AutoApproval {
    subresource: "selfnodeclient",
    message: "Auto approving self kubelet client certificate after SubjectAccessReview.",
};
/// Anybody, such as a new machine, that asks for the certificate of a kubelet.
const NODE_CLIENT: AutoApproval = AutoApproval {
    subresource: "nodeclient",
    message: "Auto approving kubelet client certificate after SubjectAccessReview.",
};

/// The answer to [`Step`], as far as there is one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepOutcome {
    Allowed(AutoApproval),
    /// The certificate, in PEM.
    Signed(String),
    /// The request cannot be signed: why.
    Unsignable(String),
}

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub request: Arc<CertificateSigningRequest>,
    pub answer: Option<StepOutcome>,
    pub now: Timestamp,
}

/// What a request waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The first permission that its user has approves it.
    Approve(Vec<AutoApproval>),
    /// This request, which its signer has checked.
    Sign(Box<CertificateRequest>),
    /// It can never be signed: why.
    Fail(String),
    /// Somebody else, or it is done.
    None,
}

/// The next step for a request.
pub fn next_step(request: &CertificateSigningRequest) -> Step {
    let (spec, status) = (request.spec.clone().unwrap_or_default(), request.status.clone().unwrap_or_default());
    if !status.certificate.is_empty() || is_deleting(request.meta()) {
        return Step::None;
    }
    let Some(signer) = Signer::of(&spec.signer_name) else { return Step::None };
    let checked = CertificateRequest::parse(&spec.request).map_err(|error| error.to_string());
    let checked = checked.and_then(|read| signer.check(&Subject::of(&read), &spec.usages).map(|()| read));
    let has = |kind: &str| find(&status.conditions, kind).is_some();
    match (has(condition::APPROVED), has(condition::DENIED) || has(condition::FAILED), checked) {
        (_, true, _) => Step::None,
        (true, _, Ok(read)) => Step::Sign(Box::new(read)),
        (true, _, Err(why)) => Step::Fail(why),
        (false, _, Ok(read)) if signer == Signer::KubeletClient => {
            let is_own = read.user() == Some(spec.username.as_str());
            Step::Approve(is_own.then_some(SELF_NODE_CLIENT).into_iter().chain([NODE_CLIENT]).collect())
        }
        (false, ..) => Step::None,
    }
}

/// Deletes a request that is old, or does the next step with its answer.
pub fn plan(Snapshot { request, answer, now }: &Snapshot) -> Vec<Action> {
    if is_deleting(request.meta()) {
        return Vec::new();
    }
    let end = end_of(request);
    if end.is_some_and(|end| end <= *now) {
        return vec![Action::delete(request.as_ref())];
    }
    let mut actions: Vec<Action> = end.map(Action::WakeAt).into_iter().collect();
    let mut updated = CertificateSigningRequest::clone(request);
    let status = updated.status.get_or_insert_default();
    match (&next_step(request), answer) {
        (Step::Approve(_), Some(StepOutcome::Allowed(approval))) => {
            status.conditions.push(condition(condition::APPROVED, "AutoApproved", approval.message, api_time(*now)));
            actions.push(Action::update_part(&updated, "approval").remark("AutoApproved"));
        }
        // Its user may get the permission later. The older the request, the rarer the question.
        (Step::Approve(_), _) => actions.push(Action::WakeAt(later(*now, retry_after(request, *now)))),
        (Step::Sign(_), Some(StepOutcome::Signed(certificate))) => {
            status.certificate = certificate.clone().into_bytes();
            actions.push(Action::update_status(&updated).remark("signed"));
        }
        (Step::Fail(why), _) | (Step::Sign(_), Some(StepOutcome::Unsignable(why))) => {
            status.conditions.push(condition(condition::FAILED, "SignerValidationFailure", why, api_time(*now)));
            actions.push(Action::update_status(&updated).remark(format!("Failed: {why}")));
        }
        (Step::Sign(_) | Step::None, _) => {}
    }
    actions
}

/// Revocations have a resolution of one second. A certificate that is signed in the second of its request could fall under a
/// revocation that preceded the request, such as the one that each joining node causes.
pub fn signing_delay(request: &CertificateSigningRequest, now: Timestamp) -> Option<Duration> {
    let is_new = request.meta().creation_timestamp?.seconds == now.as_second();
    is_new.then(|| Duration::from_secs(1).saturating_sub(Duration::new(0, now.subsec_nanosecond().unsigned_abs())))
}

fn retry_after(request: &CertificateSigningRequest, now: Timestamp) -> SignedDuration {
    let created = request.meta().creation_timestamp.as_ref().map_or(now, instant);
    now.duration_since(created).clamp(RETRY_MIN, RETRY_MAX)
}

/// When a request is deleted.
fn end_of(request: &CertificateSigningRequest) -> Option<Timestamp> {
    let status = request.status.clone().unwrap_or_default();
    let since = |time: Option<&Time>, kept| time.map(|time| later(instant(time), kept));
    let changed = |kind: &str, kept| {
        since(find(&status.conditions, kind).and_then(|condition| condition.last_update_time.as_ref()), kept)
    };
    let is_issued = !status.certificate.is_empty();
    let open = since(request.meta().creation_timestamp.as_ref(), OPEN_KEPT).filter(|_| status.conditions.is_empty());
    let approved = changed(condition::APPROVED, if is_issued { DONE_KEPT } else { OPEN_KEPT });
    let expired = String::from_utf8(status.certificate.clone()).ok().filter(|_| is_issued && approved.is_some());
    let expired = expired.and_then(|pem| Identity::new(pem, String::new()).validity().ok()).map(|valid| valid.ends);
    [open, approved, changed(condition::DENIED, DONE_KEPT), changed(condition::FAILED, DONE_KEPT), expired]
        .into_iter()
        .flatten()
        .min()
}

fn find<'a>(
    conditions: &'a [CertificateSigningRequestCondition],
    kind: &str,
) -> Option<&'a CertificateSigningRequestCondition> {
    conditions.iter().find(|condition| condition.r#type == kind)
}

fn condition(kind: &str, reason: &str, message: &str, now: Time) -> CertificateSigningRequestCondition {
    CertificateSigningRequestCondition {
        r#type: kind.to_owned(),
        status: condition::TRUE.to_owned(),
        reason: reason.to_owned(),
        message: message.to_owned(),
        last_update_time: Some(now),
        last_transition_time: Some(now),
    }
}
