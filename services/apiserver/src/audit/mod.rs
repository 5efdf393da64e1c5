//! The audit log: who did what, and when, as `audit.k8s.io/v1` events in a file or for a webhook. A policy says what is recorded.

mod event;
mod log;
mod policy;
mod record;
mod webhook;

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use anyhow::Result;
use apiserver_storage::config_file;
use bytes::Bytes;

use self::{log::Log, policy::Policy, webhook::Webhook};
pub use self::{log::LogOptions, webhook::AuditWebhookOptions};
use crate::metrics::Metrics;

const API_VERSIONS: [&str; 1] = ["audit.k8s.io/v1"];

/// Records requests as a policy says.
#[derive(Clone, Debug)]
pub struct AuditLog {
    policy: Arc<Policy>,
    sinks: Sinks,
}

/// Where events go: to one or both.
#[derive(Clone, Debug, Default)]
pub struct SinkOptions {
    pub log: Option<LogOptions>,
    pub webhook: Option<AuditWebhookOptions>,
}

impl From<LogOptions> for SinkOptions {
    fn from(log: LogOptions) -> Self {
        Self { log: Some(log), webhook: None }
    }
}

#[derive(Clone, Debug)]
struct Sinks {
    log: Option<Log>,
    webhook: Option<Webhook>,
    /// Events since the last look at the metrics.
    written: Arc<AtomicUsize>,
}

impl Sinks {
    /// Takes a line with an event.
    fn write(&self, line: Vec<u8>) {
        let line = Bytes::from(line);
        self.written.fetch_add(1, Ordering::Relaxed);
        if let Some(webhook) = &self.webhook {
            webhook.write(line.clone());
        }
        if let Some(log) = &self.log {
            log.write(line);
        }
    }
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
        let SinkOptions { log, webhook } = sinks.into();
        let (log, webhook) = (log.map(Log::open).transpose()?, webhook.map(Webhook::start).transpose()?);
        Ok(Self { policy: policy.into(), sinks: Sinks { log, webhook, written: Arc::default() } })
    }

    /// Waits until the webhook has all events of requests that have ended.
    pub(crate) async fn flush(&self) {
        if let Some(webhook) = &self.sinks.webhook {
            webhook.flush().await;
        }
    }

    /// Updates the metrics.
    pub(crate) fn measure(&self, metrics: &Metrics) {
        let Sinks { log, webhook, written } = &self.sinks;
        metrics.audit_events.inc_by(written.swap(0, Ordering::Relaxed) as u64);
        let lost = [("log", log.as_ref().map(Log::take_lost)), ("webhook", webhook.as_ref().map(Webhook::take_lost))];
        for (plugin, lost) in lost {
            if let Some(lost) = lost {
                metrics.audit_errors.with_label_values(&[plugin]).inc_by(lost as u64);
            }
        }
    }
}
