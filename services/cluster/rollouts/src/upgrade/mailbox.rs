//! The gRPC service `forestay.cluster.v1.WitnessUpgrades`. A witness has no right to ask the masters, so they leave its task and
//! its build here, and collect its report.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use proto::forestay::cluster::v1::{
    AssignWitnessRequest, AssignWitnessResponse, Build, DownloadBuildResponse, SendWitnessBuildResponse, UpgradeReport,
    UpgradeTask,
    witness_upgrades_server::{WitnessUpgrades, WitnessUpgradesServer},
};
use raft_store::witness::Witness;
use tokio::sync::{oneshot, watch};
use tonic::{Request, Response, Status, Streaming};

use super::{service::MESSAGE_BYTES_MAX, transfer::Pieces};

/// A master that has the file begins to send it much sooner.
const SENDER_TIMEOUT: Duration = Duration::from_secs(30);

/// Clones share it.
#[derive(Clone)]
pub struct Mailbox {
    voter: Witness,
    pub(super) tasks: watch::Sender<Option<UpgradeTask>>,
    contents: Arc<Mutex<Contents>>,
}

#[derive(Default)]
struct Contents {
    revision: i64,
    report: Option<UpgradeReport>,
    /// The digest of a file, and who waits for it.
    wanted: Option<(String, oneshot::Sender<Pieces>)>,
}

impl Mailbox {
    pub fn new(voter: Witness) -> Self {
        Self { voter, tasks: watch::Sender::new(None), contents: Arc::default() }
    }

    pub fn server(&self) -> WitnessUpgradesServer<Self> {
        WitnessUpgradesServer::new(self.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(super) fn leave(&self, report: UpgradeReport) {
        self.contents.lock().report = Some(report);
    }

    pub(super) async fn ask_for(&self, build: &Build) -> Result<Pieces> {
        let (sender, pieces) = oneshot::channel();
        self.contents.lock().wanted = Some((build.file_sha256.clone(), sender));
        tokio::time::timeout(SENDER_TIMEOUT, pieces)
            .await
            .ok()
            .and_then(Result::ok)
            .context("no master is sending the build")
    }

    pub(super) async fn check_health(&self) -> Result<()> {
        ensure!(self.voter.has_live_leader(), "the witness has no leader");
        self.voter.check_disk().await.context("the witness cannot store its vote")
    }
}

#[tonic::async_trait]
impl WitnessUpgrades for Mailbox {
    async fn assign(&self, request: Request<AssignWitnessRequest>) -> Result<Response<AssignWitnessResponse>, Status> {
        let (AssignWitnessRequest { task, revision }, mut contents) = (request.into_inner(), self.contents.lock());
        if let Some(task) = task.filter(|_| revision >= contents.revision) {
            contents.revision = revision;
            self.tasks.send_if_modified(|known| known.replace(task) != *known);
        }
        let wanted = contents.wanted.as_ref().filter(|(_, waiter)| !waiter.is_closed());
        let wanted_sha256 = wanted.map(|(sha256, _)| sha256.clone()).unwrap_or_default();
        Ok(Response::new(AssignWitnessResponse { report: contents.report.clone(), wanted_sha256 }))
    }

    async fn send(
        &self,
        request: Request<Streaming<DownloadBuildResponse>>,
    ) -> Result<Response<SendWitnessBuildResponse>, Status> {
        let (reading, read) = oneshot::channel::<()>();
        let pieces = request.into_inner().map_ok(move |message| {
            let _held = &reading;
            message.piece
        });
        let waiter = self.contents.lock().wanted.take();
        if waiter.is_none_or(|(_, waiter)| waiter.send(pieces.boxed()).is_err()) {
            return Err(Status::failed_precondition("the witness is not expecting a file"));
        }
        // The answer ends the stream. Whether the file was right is in the report.
        let _ = read.await;
        Ok(Response::new(SendWitnessBuildResponse {}))
    }
}
