//! Keeps the node's replication link in step with the records of its volumes.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result};
use kubelet_host::retry::Retry;
use kubelet_network::wireguard::replication::{Pair, ReplicationLink};
use parking_lot::Mutex;
use process_runtime::tick;
use tokio::{
    sync::{Notify, watch},
    time::{sleep, sleep_until},
};
use tracing::warn;
use volume_record::Record;
use volume_replica::Link;

const CHECK_INTERVAL: Duration = Duration::from_secs(30);

pub struct Links {
    node: String,
    link: tokio::sync::Mutex<ReplicationLink>,
    /// By volume.
    pairs: Mutex<BTreeMap<String, Pair>>,
    /// Until all volumes and nodes are known, an update would cut the connections that an earlier process made.
    is_complete: watch::Sender<bool>,
    changed: Notify,
}

impl Links {
    pub fn new(node: String, link: ReplicationLink) -> Self {
        let is_complete = watch::Sender::new(false);
        Self { node, link: link.into(), pairs: Mutex::default(), is_complete, changed: Notify::new() }
    }

    pub fn set(&self, volume: &str, record: Option<&Record>) {
        let pair = record.and_then(|record| {
            Some(Pair { index: record.index, port: record.port(), partner: record.partner_of(&self.node)?.to_owned() })
        });
        match pair {
            Some(pair) => self.pairs.lock().insert(volume.to_owned(), pair),
            None => self.pairs.lock().remove(volume),
        };
        self.changed.notify_one();
    }

    /// Reports that all volumes are set, and that a Node may have changed.
    pub fn refresh(&self) {
        self.is_complete.send_replace(true);
        self.changed.notify_one();
    }

    pub async fn connect(&self, volume: &str, partner: &str) -> Result<Link> {
        self.update().await?;
        let pair = self.pairs.lock().get(volume).filter(|pair| pair.partner == partner).cloned();
        let pair = pair.context("the other copy has moved")?;
        let [local, remote] = self.link.lock().await.addresses(&pair)?;
        Ok(Link { local, remote })
    }

    /// Never returns.
    pub async fn maintain(&self) {
        let mut retry = Retry::new(Duration::from_secs(1), Duration::from_secs(5));
        let mut due = tick::deadline(CHECK_INTERVAL);
        loop {
            if let Err(error) = self.update().await.map_err(|error| format!("{error:#}")) {
                if retry.should_log(&error) {
                    warn!(error, "cannot update the replication link, retrying");
                }
                sleep(retry.wait()).await;
                continue;
            }
            retry.reset();
            let is_used = !self.pairs.lock().is_empty();
            tokio::select! {
                () = self.changed.notified() => continue,
                () = sleep_until(due), if is_used => due = tick::deadline(CHECK_INTERVAL),
            }
            if let Err(error) = self.link.lock().await.check().await {
                warn!(error = format!("{error:#}"), "cannot check the replication link");
            }
        }
    }

    async fn update(&self) -> Result<()> {
        self.is_complete.subscribe().wait_for(|is_complete| *is_complete).await.map(drop)?;
        let mut link = self.link.lock().await;
        let pairs = self.pairs.lock().values().cloned().collect();
        link.update(pairs).await
    }
}
