//! [`DeniedBy`]: which part of admission has refused a write.
//!
//! Kubernetes says that in the message only, and so does the REST API. Over gRPC it is also a cause of the Status.

use std::fmt;

use proto::k8s::meta::v1::Status;

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeniedBy {
    /// The Pod Security level of the namespace.
    PodSecurity,
    /// The ResourceQuota of this name.
    Quota(String),
    /// The webhook of this name, which has denied the write or could not be called.
    Webhook(String),
    /// The admission policy of this name.
    Policy(String),
}

impl DeniedBy {
    /// The reason of the cause in a Status.
    pub const CAUSE: &str = "DeniedBy";

    pub fn of(status: &Status) -> Option<Self> {
        let cause = status.details.as_ref()?.causes.iter().rfind(|cause| cause.reason == Self::CAUSE)?;
        Self::decode(&cause.message)
    }

    pub(crate) fn decode(code: &str) -> Option<Self> {
        Some(match code.split_once('/').unwrap_or((code, "")) {
            ("PodSecurity", _) => Self::PodSecurity,
            ("Quota", name) => Self::Quota(name.to_owned()),
            ("Webhook", name) => Self::Webhook(name.to_owned()),
            ("Policy", name) => Self::Policy(name.to_owned()),
            _ => return None,
        })
    }
}

/// The wire format: `Quota/small`.
impl fmt::Display for DeniedBy {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PodSecurity => out.write_str("PodSecurity"),
            Self::Quota(name) => write!(out, "Quota/{name}"),
            Self::Webhook(name) => write!(out, "Webhook/{name}"),
            Self::Policy(name) => write!(out, "Policy/{name}"),
        }
    }
}
