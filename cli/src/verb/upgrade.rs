//! `stay upgrade`: sends a build to the cluster, and shows how the cluster rolls it out. The cluster needs `stay` no further.

mod files;
mod progress;

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, anyhow, ensure};
use futures::{StreamExt as _, stream};
use proto::forestay::cluster::v1::{self as wire, upgrade::Phase, upgrades_client::UpgradesClient};
use tokio::{
    io::AsyncReadExt as _,
    time::{Instant, sleep, timeout},
};
use tonic::{Code, Status, transport::Channel};

use crate::{duration, output::Streams, session::Session};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Beyond the upgrade's timeout, after which a single master is back with its previous build.
const OUTAGE_ALLOWANCE: Duration = Duration::from_secs(120);
/// How long machines may take to confirm the end.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(20);
const ATTACH_TIMEOUT: Duration = Duration::from_secs(60);

type Masters = UpgradesClient<Channel>;

/// Upgrade the masters, the witness and the nodes one at a time; if any machine becomes unhealthy, all are rolled back
#[derive(Debug, clap::Args)]
pub struct Upgrade {
    /// Builds to install, one per architecture: release .tar.gz archives or `forestay` binaries
    #[arg(value_name = "BUILD", required_unless_present_any = ["resume", "abort"])]
    builds: Vec<PathBuf>,
    #[command(flatten)]
    trust: files::Trust,
    /// Do not upgrade; only check that the builds are valid, the cluster is healthy and every machine would accept its
    /// build
    #[arg(long, conflicts_with_all = ["resume", "abort"])]
    #[arg(num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    dry_run: bool,
    /// Skip this node; can be repeated
    #[arg(long, value_name = "NAME", conflicts_with_all = ["resume", "abort"])]
    skip_node: Vec<String>,
    /// Skip the witness
    #[arg(long, conflicts_with_all = ["resume", "abort"])]
    #[arg(num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    skip_witness: bool,
    /// Do not roll back when pods restart or become unready
    #[arg(long, conflicts_with_all = ["resume", "abort"])]
    #[arg(num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    ignore_pods: bool,
    /// Maximum time to wait for a machine to become healthy with the new build
    #[arg(long, value_name = "SPAN", default_value = "3m", value_parser = seconds, conflicts_with_all = ["resume", "abort"])]
    timeout: u32,
    /// Minimum time that a machine must remain healthy before the next one restarts
    #[arg(long, value_name = "SPAN", default_value = "10s", value_parser = seconds, conflicts_with_all = ["resume", "abort"])]
    min_ready: u32,
    /// Follow the upgrade in progress, or show the result of the last one
    #[arg(long, conflicts_with_all = ["builds", "abort", "Trust"])]
    #[arg(num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    resume: bool,
    /// Roll back the upgrade in progress
    #[arg(long, conflicts_with_all = ["builds", "Trust"])]
    #[arg(num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    abort: bool,
}

fn seconds(text: &str) -> anyhow::Result<u32> {
    let seconds = u32::try_from(duration::seconds(text)?).ok();
    seconds.filter(|seconds| *seconds <= 3600).context("expected a duration between 0s and 1h")
}

impl Upgrade {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
        let mut masters = Masters::new(session.channel()?.clone());
        let upgrade = if self.resume || self.abort {
            attach(&mut masters, self.abort).await.map_err(refused)?
        } else {
            self.start(session, &mut masters, streams).await?
        };
        let ended = follow(&mut masters, upgrade, streams).await?;
        for error in &ended.errors {
            writeln!(streams.err, "error: {error}")?;
        }
        writeln!(streams.out, "{}", progress::outcome(&ended))?;
        let is_as_asked = (ended.phase() == Phase::Succeeded || self.abort) && progress::unconfirmed(&ended).is_empty();
        Ok(u8::from(!is_as_asked))
    }

    async fn start(
        &self,
        session: &Session,
        masters: &mut Masters,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<wire::Upgrade> {
        ensure!(
            self.min_ready < self.timeout,
            "--min-ready {}s must be less than --timeout {}s",
            self.min_ready,
            self.timeout
        );
        ensure!(!self.builds.is_empty(), "specify a build: either a .tar.gz release archive or a forestay binary");
        let mut spec = wire::UpgradeSpec {
            timeout_seconds: self.timeout,
            min_ready_seconds: self.min_ready,
            dry_run: self.dry_run,
            ignore_pods: self.ignore_pods,
            skip: self.skip_node.iter().map(|name| format!("node/{name}")).collect(),
            ..self.trust.verify(&self.builds)?
        };
        if self.skip_witness {
            let witness = witness(session).await.context("--skip-witness: the cluster does not report a witness")?;
            spec.skip.push(format!("witness/{}", witness.name));
        }
        for (path, build) in self.builds.iter().zip(&mut spec.builds) {
            writeln!(streams.out, "{}: for {}, sha256 {}", path.display(), build.architecture, build.file_sha256)?;
            streams.out.flush()?;
            if !self.dry_run {
                build.source = upload(masters, path, build.clone()).await?;
            }
        }
        let upgrade = masters.start(spec).await.map_err(refused)?.into_inner();
        if self.ignore_pods && !upgrade.spec.as_ref().is_some_and(|spec| spec.ignore_pods) {
            writeln!(streams.err, "warning: --ignore-pods has no effect because the master is older than version 0.4")?;
        }
        Ok(upgrade)
    }
}

async fn witness(session: &Session) -> Option<wire::WitnessStatus> {
    let mut master = wire::cluster_client::ClusterClient::new(session.channel().ok()?.clone());
    timeout(ANSWER_TIMEOUT, master.status(wire::StatusRequest {})).await.ok()?.ok()?.into_inner().store?.witness
}

/// Returns where the other masters find the file.
async fn upload(masters: &mut Masters, path: &Path, build: wire::Build) -> anyhow::Result<String> {
    let file = tokio::fs::File::open(path).await.with_context(|| format!("cannot open {}", path.display()))?;
    // A read that fails ends the stream, and the master refuses the digest.
    let pieces = stream::unfold(file, |mut file| async move {
        let mut piece = Vec::with_capacity(build_files::PIECE_BYTES);
        let count = file.read_buf(&mut piece).await.ok()?;
        (count > 0).then(|| (wire::UploadBuildRequest { build: None, piece: piece.into() }, file))
    });
    let first = wire::UploadBuildRequest { build: Some(build), ..Default::default() };
    Ok(masters.upload(stream::iter([first]).chain(pieces.fuse())).await.map_err(refused)?.into_inner().source)
}

async fn get(masters: &mut Masters) -> Result<wire::Upgrade, Status> {
    let answer = timeout(ANSWER_TIMEOUT, masters.get(wire::GetUpgradeRequest {})).await;
    Ok(answer.map_err(|_| Status::deadline_exceeded("the master is not responding"))??.into_inner())
}

/// Finds the last upgrade, or aborts it. It may just take a step, or restart the master that is asked.
async fn attach(masters: &mut Masters, aborts: bool) -> Result<wire::Upgrade, Status> {
    let began = Instant::now();
    loop {
        let answer = match aborts {
            true => masters.abort(wire::AbortUpgradeRequest {}).await.map(tonic::Response::into_inner),
            false => get(masters).await,
        };
        let lasting = [
            Code::NotFound,
            Code::FailedPrecondition,
            Code::PermissionDenied,
            Code::Unauthenticated,
            Code::Unimplemented,
        ];
        match answer {
            Err(status) if !lasting.contains(&status.code()) && began.elapsed() < ATTACH_TIMEOUT => {
                sleep(POLL_INTERVAL).await
            }
            answer => return answer,
        }
    }
}

/// Prints each line of progress once, and returns the upgrade as it has ended.
async fn follow(
    masters: &mut Masters,
    mut upgrade: wire::Upgrade,
    streams: &mut Streams<'_>,
) -> anyhow::Result<wire::Upgrade> {
    let patience =
        Duration::from_secs(upgrade.spec.as_ref().map_or(0, |it| it.timeout_seconds.into())) + OUTAGE_ALLOWANCE;
    let (mut printed, mut answered, mut ended) = (BTreeSet::new(), Instant::now(), None);
    loop {
        for line in progress::lines(&upgrade) {
            if printed.insert(line.clone()) {
                writeln!(streams.out, "{line}")?;
            }
        }
        streams.out.flush()?;
        if matches!(upgrade.phase(), Phase::Succeeded | Phase::Failed) {
            let waited = ended.get_or_insert_with(Instant::now).elapsed();
            if progress::unconfirmed(&upgrade).is_empty() || waited > CONFIRMATION_TIMEOUT {
                return Ok(upgrade);
            }
        }
        sleep(POLL_INTERVAL).await;
        match get(masters).await {
            Ok(newer) => {
                ensure!(
                    newer.id == upgrade.id,
                    "upgrade {} has ended, and user {} has started another",
                    upgrade.id,
                    newer.user
                );
                (upgrade, answered) = (newer, Instant::now());
            }
            Err(status) => ensure!(
                answered.elapsed() < patience,
                "{}: the upgrade is continuing in the background; run `stay upgrade --resume` to monitor it",
                status.message()
            ),
        }
    }
}

fn refused(status: Status) -> anyhow::Error {
    match status.code() {
        Code::Unimplemented => anyhow!(
            "the responding master does not support `stay upgrade`: upgrade it with the package manager (`stay status` lists the versions)"
        ),
        _ => api_client::Error::from(status).into(),
    }
}
