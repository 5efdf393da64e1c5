//! ClusterTrustBundles (KEP-3257) and PodCertificateRequests (KEP-4317).

use proto::k8s::{certificates::v1::PodCertificateRequest, meta::v1::Condition};

pub use crate::condition::ISSUED;
/// The types of conditions that a PodCertificateRequest may have: one of them, for good.
pub const ANSWERS: &[&str] = &[ISSUED, "Denied", "Failed"];

/// The condition by which the signer has issued the certificate, denied it, or failed.
pub fn answer(request: &PodCertificateRequest) -> Option<&Condition> {
    let mut conditions = request.status.iter().flat_map(|status| &status.conditions);
    conditions.find(|condition| condition.status == "True" && ANSWERS.contains(&condition.r#type.as_str()))
}

/// How the names of a signer's bundles begin: `example.com:foo:` for `example.com/foo`.
pub fn bundle_prefix(signer: &str) -> String {
    format!("{}:", signer.replace('/', ":"))
}
