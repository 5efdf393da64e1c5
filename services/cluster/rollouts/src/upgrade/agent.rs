//! A machine's part in an upgrade: it watches its task at the masters, does it, and reports. All connections go outwards, but
//! for a witness.
//!
//! Every task may be repeated or interrupted: what counts is in the state file.

use std::{convert::Infallible, fs, future::pending, path::Path, slice, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use api_client::Client;
use forestay_data_dir::builds::{self, Builds, Installed, Selection, Stage, Trial};
use forestay_machine::{
    calls::status_text,
    local_machine::{Live, LocalMachine},
};
use forestay_operations::restart;
use forestay_pki::certificates::Holder;
use futures::{StreamExt, TryStreamExt, future::BoxFuture};
use jiff::Timestamp;
use process_runtime::tls::Servers;
use proto::{
    forestay::cluster::v1::{
        Build, DownloadBuildRequest, UpgradeReport, UpgradeSpec, UpgradeTask, WatchUpgradeRequest,
        upgrade_report::State, upgrade_task::Action, upgrades_client::UpgradesClient,
    },
    k8s::core::v1::PersistentVolume,
};
use tokio::{
    sync::{OnceCell, watch},
    task::spawn_blocking,
    time::{Instant, sleep, timeout},
};
use tonic::{Code, Status, transport::Channel};
use tracing::{debug, info, warn};

use super::{
    health, launcher,
    mailbox::Mailbox,
    plan::{self, MASTER, NODE, WITNESS},
    staging, transfer,
};
use crate::{master, upgrade_flags::UpgradeFlags};

const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Well below the time in which a machine has to answer the checks.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);
const DOWNLOAD_ATTEMPTS: u32 = 6;

/// Which builds this process accepts, and what must be healthy after the switch.
pub struct AgentOptions {
    pub flags: UpgradeFlags,
    pub finalization: staging::Finalization,
    pub has_kubelet: bool,
    /// `None` if this process has no service proxy.
    pub proxy_health_port: Option<u16>,
    /// Fails if this process could not start again with its configuration.
    pub check_restart: Live<Result<()>>,
}

/// How tasks, builds and reports travel.
enum Link {
    Api(Channel),
    Witness(Mailbox),
}

struct Agent {
    local: LocalMachine,
    options: AgentOptions,
    machine: String,
    builds: Builds,
    link: Link,
    started: Timestamp,
    own_sha256: OnceCell<Option<String>>,
}

/// Takes part in upgrades, for a process that is about to start its roles.
pub fn follow(local: &LocalMachine, options: AgentOptions) -> BoxFuture<'static, Infallible> {
    let (name, data_dir) = (local.node_name(), &local.data_dir);
    let (machine, builds, holder) = match local.store {
        Some(_) => (format!("{MASTER}{name}"), Builds::of_master(data_dir), Holder::Admin),
        None if options.has_kubelet => (format!("{NODE}{name}"), Builds::of_node(data_dir), Holder::Node(name)),
        None => return Box::pin(pending()),
    };
    run(local.channel_as(&holder).and_then(|channel| Agent::new(local, machine, builds, Link::Api(channel), options)))
}

/// The data directory of `local` is the witness's folder.
pub fn follow_as_witness(
    local: &LocalMachine,
    options: AgentOptions,
    mailbox: Mailbox,
) -> BoxFuture<'static, Infallible> {
    let (name, builds) = (local.node_name(), Builds::of_witness(&local.data_dir));
    run(Agent::new(local, format!("{WITNESS}{name}"), builds, Link::Witness(mailbox), options))
}

fn run(agent: Result<Agent>) -> BoxFuture<'static, Infallible> {
    let agent = agent.inspect_err(|error| warn!(error = format!("{error:#}"), "cannot take part in upgrades"));
    Box::pin(async move {
        let Ok(agent) = agent else { return pending().await };
        if let Some(store) = agent.local.store.clone().filter(|store| store.options().peering.is_some()) {
            super::in_process_nodes::publish(store, agent.options.has_kubelet).await;
        }
        let channel = match &agent.link {
            Link::Api(channel) => channel,
            Link::Witness(mailbox) => agent.work(mailbox.tasks.subscribe()).await,
        };
        let tasks = watch::Sender::new(None);
        tokio::select! {
            never = agent.watch(channel, &tasks) => never,
            never = agent.work(tasks.subscribe()) => never,
        }
    })
}

impl Agent {
    fn new(local: &LocalMachine, machine: String, builds: Builds, link: Link, options: AgentOptions) -> Result<Self> {
        if launcher::is_superseded(&builds.read()?) {
            info!("another binary was installed: removing builds left by earlier upgrades");
            builds.write(Selection::default())?;
            builds.prune();
        }
        Ok(Self {
            local: local.clone(),
            machine,
            builds,
            link,
            options,
            started: Timestamp::now(),
            own_sha256: OnceCell::new(),
        })
    }

    async fn watch(&self, channel: &Channel, tasks: &watch::Sender<Option<UpgradeTask>>) -> Infallible {
        loop {
            let ended = self.watch_once(channel.clone(), tasks).await;
            debug!(?ended, "the upgrade watch ended");
            let lasts = |status: Status| {
                matches!(status.code(), Code::Unimplemented | Code::PermissionDenied | Code::Unauthenticated)
            };
            sleep(if ended.is_err_and(lasts) { RETRY_DELAY_MAX } else { 2 * RETRY_DELAY }).await;
        }
    }

    async fn watch_once(&self, channel: Channel, tasks: &watch::Sender<Option<UpgradeTask>>) -> Result<(), Status> {
        let request = WatchUpgradeRequest { machine: self.machine.clone() };
        let mut stream = UpgradesClient::new(channel).watch(request).await?.into_inner();
        while let Some(task) = stream.message().await? {
            tasks.send_if_modified(|known| known.replace(task) != *known);
        }
        Ok(())
    }

    async fn work(&self, mut tasks: watch::Receiver<Option<UpgradeTask>>) -> Infallible {
        loop {
            let task = tasks.borrow_and_update().clone();
            let working = async {
                if let Some(task) = task {
                    self.do_and_report(&task).await;
                }
                pending::<()>().await;
            };
            tokio::select! {
                () = working => {}
                _ = tasks.changed() => {}
            }
        }
    }

    async fn do_and_report(&self, task: &UpgradeTask) {
        let (id, machine, version) = (task.id.clone(), self.machine.clone(), env!("CARGO_PKG_VERSION").to_owned());
        let mut report = UpgradeReport { id, machine, version, ..UpgradeReport::default() };
        loop {
            match self.perform(task, &mut report.up_to_date).await {
                Ok(None) => return,
                Ok(Some(state)) => report.set_state(state),
                Err(error) => {
                    warn!(upgrade = task.id, action = ?task.action(), error = format!("{error:#}"), "an upgrade step failed");
                    // A failure is reported only by the previous build.
                    if self.builds.read().is_ok_and(|selection| selection.trial.is_some_and(|it| it.is_running())) {
                        sleep(RETRY_DELAY_MAX).await;
                        continue;
                    }
                    report.error = format!("{error:#}");
                    report.set_state(State::Failed);
                }
            }
            break;
        }
        if matches!(report.state(), State::Failed | State::Reverted | State::Committed) {
            self.builds.prune();
        }
        let mut masters = match &self.link {
            Link::Api(channel) => UpgradesClient::new(channel.clone()),
            Link::Witness(mailbox) => return mailbox.leave(report),
        };
        while !matches!(timeout(health::TIMEOUT, masters.report(report.clone())).await, Ok(Ok(_))) {
            sleep(RETRY_DELAY).await;
        }
    }

    /// Returns what to report, if anything.
    async fn perform(&self, task: &UpgradeTask, is_up_to_date: &mut bool) -> Result<Option<State>> {
        let spec = task.spec.clone().unwrap_or_default();
        match self.builds.read()?.trial {
            Some(trial) if trial.upgrade == task.id => return self.continue_trial(task.action(), &spec, trial).await,
            // The cluster knows that upgrade no more. Only its word commits a build.
            Some(trial) if trial.is_running() => return self.revert(),
            Some(Trial { stage: Stage::Requested, .. }) => self.builds.set_stage(Stage::Reverted, "")?,
            // The rollback is waiting for the restart lock.
            Some(Trial { stage: Stage::Reverted, build, .. }) if builds::running().as_ref() == Some(&build) => {
                return Ok(None);
            }
            _ => {}
        }
        let build = match task.action() {
            Action::Wait => return Ok(None),
            Action::Revert => return Ok(Some(State::Reverted)),
            _ => staging::admit(&self.options.flags, &spec)?,
        };
        if matches!(task.action(), Action::Check | Action::Switch) {
            (self.options.check_restart)().context("a restart would fail")?;
        }
        *is_up_to_date = self.runs(build).await;
        // Masters have the files of all architectures, for their nodes.
        let files = match self.local.store {
            Some(_) => spec.builds.as_slice(),
            None if *is_up_to_date => &[],
            None => slice::from_ref(build),
        };
        Ok(Some(match task.action() {
            Action::Check => {
                self.builds.check_room(build.program_bytes + files.iter().map(|it| it.file_bytes).sum::<u64>())?;
                State::Checked
            }
            Action::Stage => {
                for file in files {
                    self.download(file).await.context("cannot download the build")?;
                }
                if !*is_up_to_date {
                    self.stage(build, plan::duration_max(&spec, task.machines)).await?;
                }
                State::Staged
            }
            Action::Switch if *is_up_to_date => State::Healthy,
            Action::Switch => return self.switch(&task.id, &spec, build).await.map(|()| None),
            Action::Keep if *is_up_to_date => State::Kept,
            Action::Commit if *is_up_to_date => State::Committed,
            _ => bail!("another binary was installed during the upgrade"),
        }))
    }

    async fn continue_trial(&self, action: Action, spec: &UpgradeSpec, mut trial: Trial) -> Result<Option<State>> {
        if spec.ignore_pods {
            trial.pods.clear();
        }
        match (trial.stage, action) {
            (_, Action::Wait | Action::Check | Action::Stage) => Ok(None),
            (Stage::Failed, _) => Err(anyhow!(trial.problem)),
            // The restart is under way.
            (Stage::Reverted, _) if builds::running().as_ref() == Some(&trial.build) => Ok(None),
            (Stage::Reverted, _) => Ok(Some(State::Reverted)),
            // A master may still be waiting for the restart lock. It then restarts with its current build.
            (Stage::Requested, Action::Revert) if self.local.store.is_some() => {
                self.builds.set_stage(Stage::Reverted, "")?;
                Ok(Some(State::Reverted))
            }
            (Stage::Requested, _) | (Stage::Kept, Action::Switch) => Ok(None),
            (_, Action::Revert) => self.revert(),
            (_, Action::Switch) => {
                self.until_healthy(&trial, Duration::from_secs(spec.min_ready_seconds.into())).await?;
                self.builds.set_stage(Stage::Started, "the rest of the cluster was not healthy")?;
                Ok(Some(State::Healthy))
            }
            (_, Action::Keep) => Ok(self.builds.set_stage(Stage::Kept, "").map(|()| Some(State::Kept))?),
            (_, Action::Commit) => self.commit().map(|()| Some(State::Committed)),
        }
    }

    async fn runs(&self, build: &Build) -> bool {
        let own = Path::new("/proc/self/exe");
        if let Some(running) = builds::running() {
            return running == build.program_sha256;
        }
        let hash = || async move { spawn_blocking(move || builds::sha256_of(own)).await.ok()?.ok() };
        let has_its_size = fs::metadata(own).is_ok_and(|file| file.len() == build.program_bytes);
        has_its_size && self.own_sha256.get_or_init(hash).await.as_ref() == Some(&build.program_sha256)
    }

    async fn download(&self, build: &Build) -> Result<()> {
        for attempt in 1..DOWNLOAD_ATTEMPTS {
            if self.builds.file(&build.file_sha256).exists() || self.download_once(build).await.is_ok() {
                return Ok(());
            }
            sleep(attempt * RETRY_DELAY).await;
        }
        self.download_once(build).await
    }

    async fn download_once(&self, build: &Build) -> Result<()> {
        let channel = match &self.link {
            Link::Witness(mailbox) => {
                return transfer::receive(&self.builds, build, mailbox.ask_for(build).await?).await;
            }
            Link::Api(_) if self.local.store.is_some() => {
                let mut source = self.local.clone();
                source.known_servers = Some(Servers::new(slice::from_ref(&build.source))?);
                source.channel_as(&Holder::Admin)?
            }
            Link::Api(channel) => channel.clone(),
        };
        let request = DownloadBuildRequest { file_sha256: build.file_sha256.clone(), machine: self.machine.clone() };
        let response = UpgradesClient::new(channel).download(request).await;
        let messages = response.map_err(|status| anyhow!(status_text(&status)))?.into_inner();
        let pieces = messages.map_ok(|message| message.piece).boxed();
        transfer::receive(&self.builds, build, pieces).await
    }

    async fn stage(&self, build: &Build, duration_max: Duration) -> Result<()> {
        let (builds, unpacked) = (self.builds.clone(), build.clone());
        spawn_blocking(move || staging::unpack(&builds, &unpacked)).await?.context("cannot unpack the build")?;
        let capabilities = staging::probe(&self.builds.program(&build.program_sha256)).await?;
        if self.local.store.is_none() {
            return Ok(());
        }
        if !capabilities.has_image_volumes {
            let client = self.local.client_as(&Holder::Admin)?;
            let listing = client.list::<PersistentVolume>("", api_client::Selection::default());
            let listed = timeout(health::TIMEOUT, listing).await.context("the API is not responding")?;
            let (volumes, _) = listed.context("cannot list the volumes")?;
            staging::check_no_image_volumes(&volumes)?;
        }
        staging::check_finalization(&self.options.finalization, capabilities.machine_version, duration_max)
    }

    async fn switch(&self, upgrade: &str, spec: &UpgradeSpec, build: &Build) -> Result<()> {
        let build = build.program_sha256.clone();
        ensure!(self.builds.program(&build).exists(), "the downloaded build is missing");
        let (known, path) = (self.builds.read()?.installed, builds::installed_path());
        let identify = move || known.filter(|known| known.is_at(&path)).map_or_else(|| Installed::of(&path), Ok);
        let installed = spawn_blocking(identify).await??;
        let mut trial =
            Trial { upgrade: upgrade.to_owned(), build, timeout_seconds: spec.timeout_seconds, ..Trial::default() };
        if let (Link::Api(channel), true) = (&self.link, self.options.has_kubelet) {
            let pods = health::pods_on(&Client::from_channel(channel.clone()), &self.local.node_name()).await;
            let (pods, now) = (pods.context("cannot list the node's pods")?, Timestamp::now());
            (trial.pods, trial.long_ready_pods) = (health::stable(&pods, now), Some(health::long_ready(&pods, now)));
        }
        self.builds.change(|selection| {
            (selection.installed, selection.current, selection.trial) =
                (Some(installed), builds::running(), Some(trial));
        })?;
        restart::request_in_turn("an upgrade installed a new build");
        Ok(())
    }

    fn revert(&self) -> Result<Option<State>> {
        self.builds.set_stage(Stage::Reverted, "")?;
        restart::request_in_turn("the upgrade is being rolled back");
        Ok(None)
    }

    fn commit(&self) -> Result<()> {
        self.builds.change(|selection| selection.current = selection.trial.take().map(|trial| trial.build))?;
        info!(build = builds::running(), "keeping the new build");
        Ok(())
    }

    /// The guard sets the limit, and finds the last problem in the state file.
    async fn until_healthy(&self, trial: &Trial, min_ready: Duration) -> Result<()> {
        let mut since = None;
        loop {
            let checked = timeout(health::TIMEOUT, self.check_health(trial)).await.context("the API is not responding");
            let problem = match checked.and_then(|checked| checked) {
                Ok(()) => {
                    if since.get_or_insert_with(Instant::now).elapsed() >= min_ready {
                        return Ok(());
                    }
                    "it did not stay ready long enough".to_owned()
                }
                Err(problem) => {
                    since = None;
                    format!("{problem:#}")
                }
            };
            self.builds.set_stage(Stage::Started, &problem)?;
            sleep(RETRY_DELAY).await;
        }
    }

    async fn check_health(&self, trial: &Trial) -> Result<()> {
        let (local, client) = match &self.link {
            Link::Api(channel) => (&self.local, Client::from_channel(channel.clone())),
            Link::Witness(mailbox) => return mailbox.check_health().await,
        };
        if let Some(store) = &self.local.store {
            // A linearizable read: this member has caught up with a quorum.
            master::engine(local, store).view().await.context("cannot read from the store")?;
            health::pods_on(&client, &local.node_name()).await.context("cannot query the master's API server")?;
        }
        if self.options.has_kubelet {
            health::of_kubelet(&client, &local.node_name(), self.started).await?;
            let pods = health::pods_on(&client, &local.node_name()).await?;
            health::of_pods(&pods, &trial.pods, trial.long_ready_pods.as_ref(), self.started)?;
        }
        if let Some(port) = self.options.proxy_health_port {
            health::of_proxy(local.bind_address, port).await
        } else {
            Ok(())
        }
    }
}
