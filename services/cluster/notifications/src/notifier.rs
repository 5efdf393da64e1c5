//! Checks the cluster while this master is the Raft leader. Without the Secret it only holds a watch in the store.

use std::{convert::Infallible, time::Duration};

use anyhow::{Context as _, Result};
use api_client::Backoff;
use forestay_machine::local_machine::LocalMachine;
use forestay_operations::store_records::Records;
use forestay_pki::certificates::Holder;
use futures::future::BoxFuture;
use jiff::Timestamp;
use proto::Kind as _;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use crate::{
    check::Checker,
    config::{Config, NAMESPACE, SECRET, read_secret},
    findings::Observation,
    observer::Observer,
    tracker::{Incident, Tracker},
    webhook,
};

pub const RECORD: &str = "notifications";

/// What the next leader needs to know. It is not an object, so neither undo nor RBAC reaches it.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Record {
    /// The record is void for any other Secret.
    pub secret_uid: String,
    pub reported: Vec<Incident>,
    pub last_delivery: i64,
    pub error: String,
}

struct Notifier {
    local: LocalMachine,
    records: Records,
    /// As this master last read or wrote it.
    stored: Record,
    /// Ahead of `stored` while the store rejects writes: a full disk must be reported, and only once.
    current: Record,
    tracker: Tracker,
    observer: Observer,
    is_heartbeat_failing: bool,
}

/// Runs on every master whose store is in its process.
pub fn run(local: LocalMachine) -> BoxFuture<'static, Infallible> {
    Box::pin(async move {
        let Some(records) = local.store.clone().map(Records) else { return std::future::pending().await };
        let (stored, current, tracker, observer) = Default::default();
        let mut notifier = Notifier { local, records, stored, current, tracker, observer, is_heartbeat_failing: false };
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(10));
        loop {
            match notifier.until_reconfigured().await {
                Ok(()) => backoff.reset(),
                Err(error) => {
                    debug!(error = format!("{error:#}"), "cannot read the notification settings; retrying");
                    sleep(backoff.wait()).await;
                }
            }
        }
    })
}

impl Notifier {
    async fn until_reconfigured(&mut self) -> Result<()> {
        let (exists, mut changes) =
            self.records.watch_object(&format!("/registry/secrets/{NAMESPACE}/{SECRET}")).await?;
        if !exists {
            self.records.set(RECORD, &Record::default()).await?;
            return Ok(changes.changed().await?);
        }
        let secret = read_secret(&self.local.client_as(&Holder::Admin)?).await?.context("the Secret was deleted")?;
        let config = match Config::parse(&secret.data) {
            Ok(config) => config,
            Err(error) => {
                warn!(%error, "notifications are disabled until secret {NAMESPACE}/{SECRET} is corrected");
                return Ok(changes.changed().await?);
            }
        };
        self.tracker.reset_rate_limit();
        loop {
            let started = Instant::now();
            if let Err(error) = self.check(&config, &secret.meta().uid).await {
                warn!(error = format!("{error:#}"), "cannot complete the check for notifications");
            }
            // However large the cluster, checks run at most half of the time.
            tokio::select! {
                changed = changes.changed() => return Ok(changed?),
                () = sleep(config.interval.max(started.elapsed())) => {}
            }
        }
    }

    async fn check(&mut self, config: &Config, secret_uid: &str) -> Result<()> {
        if !self.is_leader().await? {
            // What this master has sighted will be outdated when it leads again.
            self.tracker = Tracker::resume(&self.current.reported);
            return Ok(());
        }
        let checker = checker(&self.local, config)?;
        let observation = self.observer.observe(|part| checker.run(part)).await;
        // This read needs a quorum, so a deposed leader sends nothing.
        let (stored, revision) = self.records.get::<Record>(RECORD).await?;
        if !self.is_leader().await? {
            return Ok(());
        }
        if stored != self.stored || self.current.secret_uid != secret_uid {
            let new = Record { secret_uid: secret_uid.to_owned(), ..Record::default() };
            self.current = if stored.secret_uid == secret_uid { stored.clone() } else { new };
            (self.tracker, self.stored) = (Tracker::resume(&self.current.reported), stored);
        }
        self.report(config, &observation).await;
        if self.current != self.stored && self.records.replace(RECORD, revision, &self.current).await? {
            self.stored = self.current.clone();
        }
        if let Some(error) = observation.diagnosis_error {
            anyhow::bail!("cannot diagnose workloads: {error}");
        }
        let heartbeat = webhook::heartbeat(config).await;
        if !std::mem::replace(&mut self.is_heartbeat_failing, heartbeat.is_err())
            && let Err(error) = heartbeat
        {
            warn!(error = format!("{error:#}"), "cannot send the notification heartbeat");
        }
        Ok(())
    }

    async fn report(&mut self, config: &Config, observation: &Observation) {
        let now = Timestamp::now().as_second();
        let Some(mut news) = self.tracker.observe(observation, config.includes_warnings, now) else { return };
        if !config.includes_logs {
            news.problems.iter_mut().chain(&mut news.resolved).for_each(|incident| incident.finding.redact());
        }
        match webhook::send(config, &news).await.map_err(|error| format!("{error:#}")) {
            Ok(()) => {
                info!(problems = news.problems.len(), resolved = news.resolved.len(), "sent a notification");
                self.tracker.delivered();
                (self.current.reported, self.current.last_delivery) = (self.tracker.reported(), now);
                self.current.error.clear();
            }
            Err(error) if error == self.current.error => {}
            Err(error) => {
                warn!(%error, "cannot send a notification; retrying");
                self.current.error = error;
            }
        }
    }

    async fn is_leader(&self) -> Result<bool> {
        Ok(self.records.0.status().await?.leader == self.records.0.member_id())
    }
}

fn checker(local: &LocalMachine, config: &Config) -> Result<Checker> {
    let certificates = local.certificates();
    let identity = certificates.identity(&Holder::Admin)?;
    Ok(Checker {
        servers: local.servers(),
        ca_pem: certificates.cluster_ca()?,
        cert_pem: identity.cert_pem,
        key_pem: identity.key_pem,
        includes_logs: config.includes_logs,
    })
}
