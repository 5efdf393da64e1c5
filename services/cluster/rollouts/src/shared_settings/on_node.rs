//! A node follows the changed settings by a stream from a master.

use std::{convert::Infallible, time::Duration};

use anyhow::Result;
use api_client::Backoff;
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::certificates::Holder;
use proto::forestay::cluster::v1::{
    ReportSettingsRequest, WatchSettingsRequest, configuration_client::ConfigurationClient,
};
use tokio::time::timeout;
use tracing::debug;

use super::{
    Changed,
    follower::{Follower, RETRY, Step},
    values::SharedFlags,
};

const CALL_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn run(local: &LocalMachine, mut follower: Follower<impl SharedFlags>) -> Infallible {
    let mut backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(15));
    loop {
        // No warning: masters of earlier builds do not have the method.
        if let Err(error) = follow(local, &mut follower, &mut backoff).await {
            debug!(error = format!("{error:#}"), "cannot sync the cluster's settings; retrying");
        }
        tokio::time::sleep(backoff.wait()).await;
    }
}

async fn follow(local: &LocalMachine, follower: &mut Follower<impl SharedFlags>, backoff: &mut Backoff) -> Result<()> {
    follower.pass_trial().await?;
    let mut masters = ConfigurationClient::new(local.channel_as(&Holder::Node(local.node_name()))?);
    let mut stream = timeout(CALL_TIMEOUT, masters.watch_settings(WatchSettingsRequest {})).await??.into_inner();
    let (mut changed, mut reported) = (Changed::default(), ReportSettingsRequest::default());
    loop {
        tokio::select! {
            message = stream.message() => {
                let Some(message) = message? else { return Ok(()) };
                changed = Changed { generation: message.generation, values: message.values };
            }
            () = tokio::time::sleep(RETRY), if !reported.problem.is_empty() => {}
        }
        let error = match follower.take(&changed) {
            Ok(Step::Done) => None,
            Ok(Step::Restart(trial)) => Some(follower.restart(trial).await),
            Err(error) => Some(error),
        };
        let problem = error.map(|error| follower.refuse(changed.generation, &error).reason).unwrap_or_default();
        let report = ReportSettingsRequest { generation: changed.generation, problem };
        if report != reported {
            timeout(CALL_TIMEOUT, masters.report_settings(report.clone())).await??;
            reported = report;
        }
        backoff.reset();
    }
}
