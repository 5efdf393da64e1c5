//! The sources `clusterTrustBundle` and `podCertificate` of projected volumes. Follows `validateProjectionSources`.

use apiserver_request::Causes;
use proto::k8s::core::v1::{ClusterTrustBundleProjection, PodCertificateProjection};

use crate::{
    field_rules::unreserved_path,
    kind::{
        certificate_request::validate_signer,
        pod_certificate::{LIFETIME_SECONDS_MIN, lifetime_seconds_max, validate_user_annotations},
        trust_bundle::name_problems,
    },
    meta::validate_selector,
};

const KEY_TYPES: &[&str] = &["RSA3072", "RSA4096", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519"];

pub(super) fn validate_bundle(source: &ClusterTrustBundleProjection, field: &str, causes: &mut Causes) {
    match (&source.name, &source.signer_name) {
        (Some(_), Some(_)) => causes.inconsistent(field, "only one of name and signerName may be used"),
        (Some(name), None) => {
            if name.is_empty() {
                causes.required(format!("{field}.name"), "must be a valid object name");
            }
            let signer = name.rsplit_once(':').map(|(signer, _)| signer.replace(':', "/")).unwrap_or_default();
            for problem in name_problems(&signer, name) {
                causes.invalid(format!("{field}.name"), name, format!("not a valid clustertrustbundlename: {problem}"));
            }
            if source.label_selector.is_some() {
                let detail = "labelSelector must be unset if name is specified";
                causes.inconsistent(format!("{field}.labelSelector"), detail);
            }
        }
        (None, Some(signer)) => {
            validate_signer(signer, &format!("{field}.signerName"), causes);
            validate_selector(source.label_selector.as_ref(), &format!("{field}.labelSelector"), causes);
        }
        (None, None) => causes.required(field, "either name or signerName must be specified"),
    }
    if source.path.is_empty() {
        causes.required(format!("{field}.path"), "");
    }
    causes.invalid_each(format!("{field}.path"), &source.path, unreserved_path(&source.path));
}

pub(super) fn validate_certificate(source: &PodCertificateProjection, field: &str, causes: &mut Causes) {
    validate_signer(&source.signer_name, &format!("{field}.signerName"), causes);
    validate_user_annotations(&source.user_annotations, &format!("{field}.userAnnotations"), causes);
    causes.supported(format_args!("{field}.keyType"), &source.key_type, KEY_TYPES);
    let (min, max) = (LIFETIME_SECONDS_MIN, lifetime_seconds_max(&source.signer_name));
    if let Some(seconds) = source.max_expiration_seconds.filter(|seconds| !(min..=max).contains(seconds)) {
        let bound = if seconds < min { format!(">= {min}") } else { format!("<= {max}") };
        let detail = format!("if provided, maxExpirationSeconds must be {bound}");
        causes.invalid_number(format!("{field}.maxExpirationSeconds"), seconds.into(), detail);
    }
    let paths = [
        ("credentialBundlePath", &source.credential_bundle_path),
        ("keyPath", &source.key_path),
        ("certificateChainPath", &source.certificate_chain_path),
    ];
    for (name, path) in paths {
        causes.invalid_each(format!("{field}.{name}"), path, unreserved_path(path));
    }
    if paths.iter().all(|(_, path)| path.is_empty()) {
        causes.required(field, "specify at least one of credentialBundlePath, keyPath, and certificateChainPath");
    }
}
