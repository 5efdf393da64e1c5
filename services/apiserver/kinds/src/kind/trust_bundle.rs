//! ClusterTrustBundles (KEP-3257). They are stored as `v1`; `v1beta1` has the same fields.

use std::collections::BTreeMap;

use apiserver_request::Causes;
use objects::{certificates::bundle_prefix, pem, validate};
use proto::{Kind, k8s::certificates::v1::ClusterTrustBundle};

use super::certificate_request::{parse_certificate, validate_signer};
use crate::{Strategy, meta};

const BUNDLE_BYTES_MAX: usize = 1 << 20;

pub(super) struct ClusterTrustBundles;

impl Strategy for ClusterTrustBundles {
    type Object = ClusterTrustBundle;

    /// Follows `ValidateClusterTrustBundle`.
    fn validate(&self, bundle: &ClusterTrustBundle, causes: &mut Causes) {
        validate_identity(bundle, causes);
        validate_anchors(anchors(bundle), causes);
    }

    fn validate_update(&self, new: &ClusterTrustBundle, old: &ClusterTrustBundle, causes: &mut Causes) {
        validate_identity(new, causes);
        if anchors(new) != anchors(old) {
            validate_anchors(anchors(new), causes);
        }
        if signer(new) != signer(old) {
            causes.immutable("spec.signerName", signer(new));
        }
    }

    /// The rule depends on the signer: see [`name_problems`].
    fn validate_name(&self, _: &str) -> Vec<String> {
        Vec::new()
    }
}

fn signer(bundle: &ClusterTrustBundle) -> &str {
    bundle.spec.as_ref().map_or("", |spec| &spec.signer_name)
}

fn anchors(bundle: &ClusterTrustBundle) -> &str {
    bundle.spec.as_ref().map_or("", |spec| &spec.trust_bundle)
}

fn validate_identity(bundle: &ClusterTrustBundle, causes: &mut Causes) {
    let (name, problems) = (&bundle.meta().name, |name: &str| name_problems(signer(bundle), name));
    meta::validate_generate_name(&bundle.meta().generate_name, &problems, causes);
    if !name.is_empty() {
        causes.invalid_each("metadata.name", name, problems(name));
    }
    if !signer(bundle).is_empty() {
        validate_signer(signer(bundle), "spec.signerName", causes);
    }
}

/// A name tells the signer, so that nobody takes a name that pods trust. Follows `ValidateClusterTrustBundleName`.
pub(super) fn name_problems(signer: &str, name: &str) -> Vec<String> {
    let prefix = bundle_prefix(signer);
    match (signer, name.strip_prefix(&prefix)) {
        ("", _) if name.contains(':') => {
            vec!["ClusterTrustBundle without signer name must not have \":\" in its name".to_owned()]
        }
        ("", _) => validate::dns_subdomain(name),
        (_, Some(rest)) => validate::dns_subdomain(rest),
        (_, None) => vec![format!("ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}")],
    }
}

/// Follows `validateTrustBundle`.
fn validate_anchors(text: &str, causes: &mut Causes) {
    let field = "spec.trustBundle";
    if text.len() > BUNDLE_BYTES_MAX {
        return causes.too_long(field, BUNDLE_BYTES_MAX);
    }
    let blocks = pem::blocks(text);
    let (mut problems, mut places) = (Vec::new(), BTreeMap::<&[u8], Vec<String>>::new());
    for (index, block) in blocks.iter().enumerate() {
        places.entry(&block.der).or_default().push(index.to_string());
        let problem = match parse_certificate(&block.der) {
            _ if block.label != pem::CERTIFICATE => format!("has bad block type: {}", block.label),
            _ if block.has_headers => "has PEM block headers".to_owned(),
            None => "does not parse as X.509".to_owned(),
            Some(certificate) if !certificate.is_ca() => "does not have the CA bit set".to_owned(),
            Some(_) => continue,
        };
        problems.push(format!("entry {index} {problem}"));
    }
    if blocks.is_empty() {
        problems.push("at least one trust anchor must be provided".to_owned());
    } else if problems.is_empty() {
        let repeated = places.values().filter(|places| places.len() > 1);
        problems.extend(repeated.map(|places| format!("duplicate trust anchor (indices [{}])", places.join(" "))));
    }
    causes.invalid_each(field, "<value omitted>", problems);
}
