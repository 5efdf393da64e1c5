//! Which masters, and whether the witness, have followed a key rotation.

use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use forestay_machine::{calls::status_text, local_machine::LocalMachine};
use forestay_pki::{certificates::Holder, keyring::Keyring};
use proto::forestay::cluster::v1::{Member, StatusRequest, StatusResponse, Store, cluster_client::ClusterClient};
use tokio::time::timeout;

use crate::plans::{progress::Progress, skipping::Pending};

pub const NO_STORE: &str = "rotation needs `forestay up` or `forestay master`, not roles running in separate processes";
const STATUS_TIMEOUT: Duration = Duration::from_secs(20);

/// The masters, as the one on this machine sees them.
pub struct Masters(pub Store);

impl Masters {
    pub async fn ask(local: &LocalMachine) -> Result<Self> {
        status(local).await?.store.map(Self).context(NO_STORE)
    }

    /// Those that have not reported `keyring`.
    pub fn pending(&self, progress: &Progress, keyring: &Keyring) -> Vec<Pending> {
        let behind = self.0.members.iter().filter(|member| !progress.has_reported(&member.name, keyring));
        let pending = behind.map(|Member { name, silence, .. }| match silence.is_empty() {
            true => Pending::required(
                format!("master {name}"),
                "has not caught up yet: if this persists, check its log, or upgrade it",
            ),
            false => Pending::required(
                format!("master {name}"),
                format!("is not responding: start it, or remove it with `forestay members --remove {name}`"),
            ),
        });
        pending.collect()
    }

    /// The witness, until a master has brought it the present authorities.
    pub fn pending_witness(&self) -> Option<Pending> {
        let name = &self.0.witness.as_ref().filter(|witness| !witness.has_current_authorities)?.name;
        let reason = format!("has not caught up yet: start it, or remove it with `forestay members --remove {name}`");
        Some(Pending::required(format!("witness {name}"), reason))
    }
}

pub async fn status(local: &LocalMachine) -> Result<StatusResponse> {
    let mut master = ClusterClient::new(local.channel_as(&Holder::Admin)?);
    let answer = timeout(STATUS_TIMEOUT, master.status(StatusRequest {})).await.context("cannot query the master")?;
    Ok(answer.map_err(|status| anyhow!("cannot query the master: {}", status_text(&status)))?.into_inner())
}
