//! A master's part in the upgrade of the witness: it brings task and build to its [`Mailbox`](super::Mailbox), and records its
//! report. All masters do so at once, so it goes on while one restarts.

use std::{convert::Infallible, time::Duration};

use anyhow::{Context, Result, ensure};
use forestay_data_dir::builds::Builds;
use forestay_machine::local_machine::LocalMachine;
use forestay_membership::witness::on_master::{Expect, answer, connect};
use futures::StreamExt;
use proto::forestay::cluster::v1::{
    AssignWitnessRequest, DownloadBuildResponse, Upgrade, UpgradeReport, upgrade_task::Action,
    witness_upgrades_client::WitnessUpgradesClient,
};
use raft_store::Member;
use tokio::{sync::watch, task::JoinSet, time::timeout};
use tonic::transport::Channel;
use tracing::debug;

use super::{
    plan::{self, WITNESS},
    service::{printable_report, store_report},
    transfer,
};
use crate::{master, plans::upgrade_operation};

const INTERVAL: Duration = Duration::from_millis(500);
/// For a witness that is away after the upgrade has ended.
const INTERVAL_AFTER_END: Duration = Duration::from_secs(10);

pub async fn run(local: &LocalMachine, store: &Member, view: &watch::Sender<Option<Upgrade>>) -> Infallible {
    let (mut changes, mut sending) = (view.subscribe(), JoinSet::new());
    loop {
        let upgrade = changes.borrow_and_update().clone();
        let pause = match upgrade.filter(|upgrade| !upgrade.id.is_empty()) {
            None => Duration::MAX,
            Some(upgrade) => match exchange(local, store, &mut sending).await {
                Ok(Action::Wait) => Duration::MAX,
                Ok(_) => INTERVAL,
                Err(error) => {
                    debug!(error = format!("{error:#}"), "cannot send the upgrade task to the witness");
                    if plan::is_in_progress(&upgrade) { INTERVAL } else { INTERVAL_AFTER_END }
                }
            },
        };
        // A witness whose reports keep changing must not cause writes without a pause.
        tokio::time::sleep(INTERVAL).await;
        let _ = timeout(pause.saturating_sub(INTERVAL), changes.changed()).await;
    }
}

/// Returns what the witness is to do.
async fn exchange(local: &LocalMachine, store: &Member, sending: &mut JoinSet<()>) -> Result<Action> {
    let Some(witness) = store.witness() else { return Ok(Action::Wait) };
    let (view, machine) = (master::engine(local, store).view().await?, format!("{WITNESS}{}", witness.name));
    let (upgrade, revision) = (upgrade_operation::last(&view)?, view.revision(upgrade_operation::HEAD));
    let task = plan::task(&upgrade, &machine);
    let action = task.action();
    if action == Action::Revert && !upgrade_operation::may_witness_revert(&view, &upgrade, &machine) {
        return Ok(action);
    }
    let mut client = WitnessUpgradesClient::new(connect(local, &witness.url, Expect::ThisAddress)?);
    let answered = answer(client.assign(AssignWitnessRequest { task: Some(task), revision })).await?;
    if action == Action::Wait {
        return Ok(action);
    }
    if let Some(report) = answered.report.filter(|report| report.id == upgrade.id) {
        let report = printable_report(UpgradeReport { machine, ..report });
        if !upgrade.reports.contains(&report) {
            store_report(store, &report).await?;
        }
    }
    while sending.try_join_next().is_some() {}
    if action != Action::Stage {
        sending.abort_all();
    } else if !answered.wanted_sha256.is_empty() && sending.is_empty() {
        sending.spawn(send(local, client, &upgrade, &answered.wanted_sha256).await?);
    }
    Ok(action)
}

async fn send(
    local: &LocalMachine,
    mut client: WitnessUpgradesClient<Channel>,
    upgrade: &Upgrade,
    sha256: &str,
) -> Result<impl Future<Output = ()> + use<>> {
    let mut builds = upgrade.spec.iter().flat_map(|spec| &spec.builds);
    ensure!(builds.any(|build| build.file_sha256 == sha256), "the upgrade has no such build");
    let pieces =
        transfer::send(&Builds::of_master(&local.data_dir).file(sha256)).await.context("cannot open the build")?;
    // A read that fails ends the stream, and the witness refuses the digest.
    let messages =
        pieces.scan((), |(), piece| std::future::ready(piece.ok().map(|piece| DownloadBuildResponse { piece })));
    Ok(async move {
        if let Err(status) = client.send(messages).await {
            debug!(%status, "cannot send the build to the witness");
        }
    })
}
