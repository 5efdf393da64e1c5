//! Reports the findings of the preflight check in the log and as node conditions.

pub use preflight::node::{FORWARDING, SYSTEM_BUS};
use preflight::{
    facts::{self, Facts},
    node::{self, Needs},
};
use tracing::warn;

use crate::{Options, PodNetwork, RuntimeChoice};

/// A feature that does not work on this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingFeature {
    /// Suffix of the node condition: "Vxlan" in "KernelLacksVxlan".
    pub feature: &'static str,
    /// What needs the feature, and how to get it.
    pub remedy: String,
}

/// Finds the features that a node currently lacks.
pub type KernelCheck = fn(&Options) -> Vec<MissingFeature>;

pub fn missing_features(options: &Options) -> Vec<MissingFeature> {
    let facts = Facts::gather();
    let findings = node::check(&facts, needs(options)).into_iter().chain(node::check_forwarding(&facts));
    findings
        .filter_map(|finding| Some(MissingFeature { feature: finding.feature?, remedy: finding.to_string() }))
        .collect()
}

/// Findings never stop the kubelet: a wrong one must not take down a node that works.
pub fn log_findings(options: &Options) {
    for finding in node::check(&Facts::gather(), needs(options)) {
        warn!("{finding}");
    }
}

fn needs(options: &Options) -> Needs {
    Needs {
        builtin_runtime: matches!(options.runtime, RuntimeChoice::Builtin(_)),
        custom_oci_runtime: matches!(&options.runtime, RuntimeChoice::Builtin(builtin) if builtin.handlers.contains_key("")),
        builtin_network: options.pod_network == PodNetwork::Builtin,
        wireguard: options.wireguard,
        is_service: facts::is_service(),
    }
}
