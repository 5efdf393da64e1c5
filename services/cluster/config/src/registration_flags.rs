//! Flags for what a new Node gets, with the names and meanings that Kubernetes' kubelet has for them.

use anyhow::{Result, anyhow, ensure};
use clap::Args;
use kubelet::node_registration::{Registration, parse_label, parse_taint};

#[derive(Clone, Debug, Args)]
pub struct RegistrationFlags {
    /// Labels to add to the Node when it is created, separated by commas
    #[arg(long, value_name = "KEY=VALUE,...", value_delimiter = ',')]
    pub node_labels: Vec<String>,

    /// Taints to add to the Node when it is created, separated by commas
    #[arg(long, value_name = "KEY[=VALUE]:EFFECT,...", value_delimiter = ',')]
    pub register_with_taints: Vec<String>,

    /// Cloud provider ID of the machine, set as `spec.providerID` when the Node is created
    #[arg(long, value_name = "ID")]
    pub provider_id: Option<String>,

    /// Keep pods off a new Node until a cloud controller manager has initialized it and set its addresses
    #[arg(long, value_name = "NAME", value_parser = ["external"])]
    pub cloud_provider: Option<String>,
}

impl RegistrationFlags {
    /// # Errors
    /// A label or a taint has a mistake.
    pub fn parse(&self) -> Result<Registration> {
        let mut registration = Registration {
            provider_id: self.provider_id.clone().unwrap_or_default(),
            has_cloud_provider: self.cloud_provider.is_some(),
            ..Registration::default()
        };
        for text in self.node_labels.iter().filter(|text| !text.is_empty()) {
            let (key, value) = parse_label(text).map_err(|why| anyhow!("--node-labels {text:?}: {why}"))?;
            registration.labels.insert(key, value);
        }
        for text in self.register_with_taints.iter().filter(|text| !text.is_empty()) {
            let taint = parse_taint(text).map_err(|why| anyhow!("--register-with-taints {text:?}: {why}"))?;
            let is_new = registration.taints.iter().all(|other| other.key != taint.key || other.effect != taint.effect);
            ensure!(
                is_new,
                "--register-with-taints {text:?}: another taint has the same key and effect; remove one of them"
            );
            registration.taints.push(taint);
        }
        Ok(registration)
    }

    /// The same flags for another process on this machine.
    pub fn to_flags(&self) -> impl Iterator<Item = String> {
        let labels = self.node_labels.iter().map(|label| format!("--node-labels={label}"));
        labels
            .chain(self.register_with_taints.iter().map(|taint| format!("--register-with-taints={taint}")))
            .chain(self.provider_id.iter().map(|id| format!("--provider-id={id}")))
            .chain(self.cloud_provider.iter().map(|name| format!("--cloud-provider={name}")))
    }
}
