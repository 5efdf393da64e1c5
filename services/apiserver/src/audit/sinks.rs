//! Passes events to the log file and the webhook, within the tenants' budgets.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use anyhow::Result;
use apiserver_request::user::Tenant;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::warn;

use super::{
    budget::{Budgets, Class},
    log::{Log, LogOptions, WARNING_INTERVAL},
    webhook::{AuditWebhookOptions, Webhook},
};
use crate::metrics::Metrics;

/// The default of [`SinkOptions::tenant_mib_per_hour`]: about 100 requests per second at the level Metadata.
pub const TENANT_MIB_PER_HOUR: u32 = 256;

/// Where events go: to one or both.
#[derive(Clone, Debug, Default)]
pub struct SinkOptions {
    pub log: Option<LogOptions>,
    pub webhook: Option<AuditWebhookOptions>,
    /// The budget of each tenant; 0 for no limit.
    pub tenant_mib_per_hour: u32,
}

impl From<LogOptions> for SinkOptions {
    fn from(log: LogOptions) -> Self {
        Self { log: Some(log), webhook: None, tenant_mib_per_hour: TENANT_MIB_PER_HOUR }
    }
}

#[derive(Debug)]
pub(super) struct Sinks {
    log: Option<Log>,
    webhook: Option<Webhook>,
    budgets: Option<Mutex<Budgets>>,
    /// Events since the metrics were last updated.
    written: AtomicUsize,
    dropped: AtomicUsize,
    warned: Mutex<Option<Instant>>,
}

impl Sinks {
    pub fn open(SinkOptions { log, webhook, tenant_mib_per_hour }: SinkOptions) -> Result<Self> {
        Ok(Self {
            budgets: Budgets::new(tenant_mib_per_hour, log.as_ref().and_then(LogOptions::capacity_bytes))
                .map(Mutex::new),
            log: log.map(Log::open).transpose()?,
            webhook: webhook.map(Webhook::start).transpose()?,
            written: AtomicUsize::new(0),
            dropped: AtomicUsize::new(0),
            warned: Mutex::default(),
        })
    }

    /// How long the tenant's budget stays exhausted; `None` if it has room.
    pub fn exhausted_for(&self, tenant: Option<&Tenant>, class: Class) -> Option<Duration> {
        let (tenant, budgets, now) = (tenant?, self.budgets.as_ref()?, Instant::now());
        let is_congested = self.log.as_ref().is_some_and(Log::is_congested)
            || self.webhook.as_ref().is_some_and(Webhook::is_congested);
        let wait = Some(budgets.lock().wait(tenant, class, is_congested, now)).filter(|wait| !wait.is_zero())?;
        let mut warned = self.warned.lock();
        if warned.is_none_or(|warned| now >= warned + WARNING_INTERVAL) {
            warn!(
                ?tenant,
                is_congested,
                "a tenant has exceeded --audit-tenant-budget; events for its rejected requests may be dropped"
            );
            *warned = Some(now);
        }
        Some(wait)
    }

    /// Writes a line with an event.
    pub fn write(&self, line: Bytes, tenant: Option<&Tenant>, class: Class) {
        if class == Class::BestEffort && self.exhausted_for(tenant, class).is_some() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            return;
        }
        if let Some((budgets, tenant)) = self.budgets.as_ref().zip(tenant) {
            budgets.lock().charge(tenant, class, line.len(), Instant::now());
        }
        self.written.fetch_add(1, Ordering::Relaxed);
        if let Some(webhook) = &self.webhook {
            webhook.write(line.clone());
        }
        if let Some(log) = &self.log {
            log.write(line);
        }
    }

    pub async fn flush(&self) {
        if let Some(webhook) = &self.webhook {
            webhook.flush().await;
        }
    }

    pub fn measure(&self, metrics: &Metrics) {
        metrics.audit_events.inc_by(self.written.swap(0, Ordering::Relaxed) as u64);
        let lost = [
            ("log", self.log.as_ref().map(Log::take_lost)),
            ("webhook", self.webhook.as_ref().map(Webhook::take_lost)),
            ("budget", self.budgets.as_ref().map(|_| self.dropped.swap(0, Ordering::Relaxed))),
        ];
        for (plugin, lost) in lost {
            if let Some(lost) = lost {
                metrics.audit_errors.with_label_values(&[plugin]).inc_by(lost as u64);
            }
        }
    }
}
