//! What a check of the Pod Security Standards looks at, and how it words what it finds.

use std::collections::BTreeMap;

use proto::k8s::core::v1::PodSpec;

/// A pod or a template, and the minor version of the rules.
pub(super) struct Subject<'a> {
    pub annotations: &'a BTreeMap<String, String>,
    pub spec: &'a PodSpec,
    pub version: u32,
}

/// Why a pod breaks a standard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Violation {
    /// "host namespaces"
    pub reason: &'static str,
    /// "hostNetwork=true"
    pub detail: String,
}

impl Violation {
    pub fn new(reason: &'static str, detail: String) -> Self {
        Self { reason, detail }
    }
}

/// `"a", "b"`
pub(super) fn quoted<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    names.into_iter().map(|name| format!("\"{name}\"")).collect::<Vec<_>>().join(", ")
}

/// `container "a"`, `containers "a", "b"`
pub(super) fn listed(one: &str, names: &[&str]) -> String {
    format!("{one}{} {}", if names.len() == 1 { "" } else { "s" }, quoted(names.iter().copied()))
}
