//! PodCertificateRequests (KEP-4317). The spec is immutable, and the signer answers once.

mod beta;
mod key;
mod status;

use std::collections::BTreeMap;

use apiserver_request::Causes;
use objects::validate;
use proto::{
    Kind,
    k8s::certificates::v1::{PodCertificateRequest, PodCertificateRequestSpec},
};

pub use self::status::validate_issue_time;
use super::certificate_request::validate_signer;
use crate::{Strategy, meta};

pub(super) const LIFETIME_SECONDS_MIN: i32 = 3600;
const DAY_SECONDS: i32 = 24 * 3600;
const UID_BYTES_MAX: usize = 128;
const ANNOTATIONS_BYTES_MAX: usize = 256 << 10;

pub(super) struct PodCertificateRequests;

impl Strategy for PodCertificateRequests {
    type Object = PodCertificateRequest;

    fn prepare_status(&self, new: &mut PodCertificateRequest, old: &PodCertificateRequest) {
        meta::reset_for_status(new.meta_mut(), old.meta());
    }

    /// Follows `ValidatePodCertificateRequestCreate`.
    fn validate(&self, request: &PodCertificateRequest, causes: &mut Causes) {
        let spec = request.spec.clone().unwrap_or_default();
        validate_signer(&spec.signer_name, "spec.signerName", causes);
        validate_user_annotations(&spec.unverified_user_annotations, "spec.unverifiedUserAnnotations", causes);
        validate_subjects(&spec, causes);
        let (seconds, seconds_max) = (spec.max_expiration_seconds(), lifetime_seconds_max(&spec.signer_name));
        if !(LIFETIME_SECONDS_MIN..=seconds_max).contains(&seconds) {
            let detail = format!("must be in the range [{LIFETIME_SECONDS_MIN}, {seconds_max}]");
            causes.invalid_number("spec.maxExpirationSeconds", seconds.into(), detail);
        }
        key::validate(&spec, &beta::Proof::of(request), causes);
    }

    fn validate_update(&self, new: &PodCertificateRequest, old: &PodCertificateRequest, causes: &mut Causes) {
        if new.spec != old.spec || beta::Proof::of(new) != beta::Proof::of(old) {
            causes.inconsistent("spec", "field is immutable");
        }
    }

    fn validate_status(&self, new: &PodCertificateRequest, old: &PodCertificateRequest, causes: &mut Causes) {
        status::validate(new, old, causes);
    }
}

fn validate_subjects(spec: &PodCertificateRequestSpec, causes: &mut Causes) {
    for (subject, name, uid) in [
        ("pod", &spec.pod_name, &spec.pod_uid),
        ("serviceAccount", &spec.service_account_name, &spec.service_account_uid),
        ("node", &spec.node_name, &spec.node_uid),
    ] {
        causes.invalid_each(format!("spec.{subject}Name"), name, validate::dns_subdomain(name));
        if uid.is_empty() {
            causes.invalid(format!("spec.{subject}UID"), "", "must not be empty");
        } else if uid.len() > UID_BYTES_MAX {
            causes.too_long(format!("spec.{subject}UID"), UID_BYTES_MAX);
        }
    }
}

/// A day for the signers of Kubernetes, 91 days for others.
pub(super) fn lifetime_seconds_max(signer: &str) -> i32 {
    let domain = signer.split('/').next().unwrap_or_default();
    if domain == "kubernetes.io" || domain.ends_with(".kubernetes.io") { DAY_SECONDS } else { 91 * DAY_SECONDS }
}

/// Follows `ValidateUserAnnotations`.
pub(super) fn validate_user_annotations(annotations: &BTreeMap<String, String>, field: &str, causes: &mut Causes) {
    for key in annotations.keys().map(|key| key.to_lowercase()) {
        let problems = validate::qualified_name(&key);
        if key.is_empty() {
            causes.required(field, "");
        } else if problems.is_empty() && !key.contains('/') {
            causes.invalid(field, &key, "must be a domain-prefixed key (such as \"acme.io/foo\")");
        } else {
            causes.invalid_each(field, &key, problems);
        }
    }
    if annotations.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>() > ANNOTATIONS_BYTES_MAX {
        causes.too_long(field, ANNOTATIONS_BYTES_MAX);
    }
}
