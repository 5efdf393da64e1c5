//! The audit log: who did what, and when, as `audit.k8s.io/v1` events in a file or for a webhook. A policy says what is recorded.

mod body;
mod budget;
mod event;
mod log;
mod policy;
mod record;
mod sinks;
mod webhook;

use std::{path::Path, sync::Arc};

use anyhow::Result;
use apiserver_storage::config_file;

pub use self::{
    log::LogOptions,
    sinks::{SinkOptions, TENANT_MIB_PER_HOUR},
    webhook::AuditWebhookOptions,
};
use self::{policy::Policy, sinks::Sinks};
use crate::metrics::Metrics;

const API_VERSIONS: [&str; 1] = ["audit.k8s.io/v1"];

/// Records requests as a policy says.
#[derive(Clone, Debug)]
pub struct AuditLog {
    policy: Arc<Policy>,
    sinks: Arc<Sinks>,
}

impl AuditLog {
    /// Opens the log, and starts the thread for the webhook. Without a policy file, metadata of all requests are recorded.
    ///
    /// # Errors
    /// If the policy has a mistake, or the log cannot be created.
    pub fn open(policy_file: Option<&Path>, sinks: impl Into<SinkOptions>) -> Result<Self> {
        let policy = match policy_file {
            None => Policy::metadata_of_everything(),
            Some(path) => {
                let (document, policy): (_, Policy) = config_file::read(path, &API_VERSIONS, "Policy")?;
                policy.check(&document)?;
                policy
            }
        };
        Ok(Self { policy: policy.into(), sinks: Sinks::open(sinks.into())?.into() })
    }

    /// Waits until the webhook has all events of requests that have ended.
    pub(crate) async fn flush(&self) {
        self.sinks.flush().await;
    }

    /// Updates the metrics.
    pub(crate) fn measure(&self, metrics: &Metrics) {
        self.sinks.measure(metrics);
    }
}
