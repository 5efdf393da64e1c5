//! The gRPC service `forestay.cluster.v1.Upgrades` of one master.
//!
//! An upgrade runs code as root on every machine, which is more than any role grants. So callers are known by their
//! certificates alone.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::{Arc, Weak},
};

use api_client::{Client, Selection};
use apiserver_auth::revocation::NODE_USER;
use forestay_data_dir::{builds::Builds, store::InProcessStore};
use forestay_machine::local_machine::LocalMachine;
use forestay_operations::{
    Error, View,
    store_records::{has_value, transaction},
};
use forestay_pki::{
    callers::{administrator, certified},
    certificates::{Holder, NODES},
};
use futures::{
    StreamExt, TryStreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use jiff::Timestamp;
use process_runtime::{shutdown::Shutdown, tls};
use proto::{
    Kind,
    forestay::cluster::v1::{
        self as wire, Upgrade, UpgradeReport, UpgradeSpec, UpgradeTask,
        upgrade::Phase,
        upgrades_server::{Upgrades, UpgradesServer},
    },
    k8s::core::v1::Node,
};
use raft_store::Member;
use tokio::sync::{Mutex, watch};
use tonic::{Request, Response, Status, Streaming};
use tracing::info;

use super::{
    plan::{self, MASTER, NODE, WITNESS},
    relay, transfer,
};
use crate::{
    master::{self, restarts},
    plans::{Engine, upgrade_operation as operation},
};

pub(super) const MESSAGE_BYTES_MAX: usize = (1 << 20) + 1024;
const ERROR_CHARS_MAX: usize = 600;
const VERSION_CHARS_MAX: usize = 64;
/// Open watches and downloads of one machine. Those of a lost connection take a while to end.
const STREAMS_MAX: usize = 8;

#[derive(Clone)]
pub struct UpgradesService {
    local: LocalMachine,
    allow_upgrades: bool,
    /// The last upgrade; `None` while this master may be behind.
    view: watch::Sender<Option<Upgrade>>,
    /// Ends the streams.
    shutdown: Shutdown,
    uploading: Arc<Mutex<()>>,
    /// By machine; each of its streams holds a reference.
    streams: Arc<Mutex<BTreeMap<String, Weak<()>>>>,
}

impl UpgradesService {
    pub fn new(local: LocalMachine, allow_upgrades: bool, shutdown: Shutdown) -> Self {
        Self {
            local,
            allow_upgrades,
            view: watch::Sender::new(None),
            shutdown,
            uploading: Arc::default(),
            streams: Arc::default(),
        }
    }

    pub fn server(&self) -> UpgradesServer<Self> {
        UpgradesServer::new(self.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Runs this master's engine, for all operations, and passes the tasks of an upgrade on to the machines.
    pub fn run(&self) -> BoxFuture<'_, Infallible> {
        Box::pin(async move {
            // Without a store, `Start` says why it cannot.
            let Ok(store) = self.store() else { return std::future::pending().await };
            let (engine, watched) = (master::engine(&self.local, store), InProcessStore(store.clone()));
            let machine = format!("{MASTER}{}", self.local.node_name());
            let publish = |view: Option<&View>| {
                let upgrade = view.and_then(|view| operation::last(view).ok());
                self.view.send_if_modified(|known| std::mem::replace(known, upgrade) != *known);
            };
            tokio::select! {
                never = restarts::run(&engine, &machine) => never,
                never = engine.run(&watched, &publish) => never,
                never = relay::run(&self.local, store, &self.view) => never,
            }
        })
    }

    fn store(&self) -> Result<&Member, Status> {
        let text = "roles that run as separate processes must be upgraded with a package";
        self.local.store.as_ref().ok_or_else(|| Status::failed_precondition(text))
    }

    fn client(&self) -> Result<Client, Status> {
        self.local.client_as(&Holder::Admin).map_err(refused)
    }

    fn builds(&self) -> Builds {
        Builds::of_master(&self.local.data_dir)
    }

    fn engine(&self) -> Result<Engine, Status> {
        Ok(master::engine(&self.local, self.store()?))
    }

    async fn machines(&self, skip: &[String]) -> Result<Vec<String>, Status> {
        let (store, own) = (self.store()?, self.local.node_name());
        let listed = self.client()?.list::<Node>("", Selection::default()).await;
        let (nodes, _) = listed.map_err(|error| Status::unavailable(format!("cannot list the nodes: {error}")))?;
        let in_process = super::in_process_nodes::names(store).await.map_err(refused)?;
        let nodes =
            nodes.iter().filter(|node| objects::node::serves_grpc(node) && !in_process.contains(&node.meta().name));
        let mut machines: Vec<String> = nodes.map(|node| format!("{NODE}{}", node.meta().name)).collect();
        machines.extend(store.witness().map(|witness| format!("{WITNESS}{}", witness.name)));
        if let Some(unknown) = skip.iter().find(|name| !machines.contains(name)) {
            return Err(Status::invalid_argument(format!(
                "skip: {unknown} is neither a witness nor a node with its own process"
            )));
        }
        machines.retain(|name| !skip.contains(name));
        let (leader_id, mut leader) = (store.status().await?.leader, String::new());
        for member in store.members()? {
            let name = format!("{MASTER}{}", if member.id == store.member_id() { &own } else { &member.name });
            if member.id == leader_id {
                leader.clone_from(&name);
            }
            machines.push(name);
        }
        machines.sort();
        plan::order(&mut machines, &leader);
        Ok(machines)
    }

    /// The last upgrade, in which `machine` must take part.
    fn upgrade_of(&self, machine: &String) -> Result<Upgrade, Status> {
        let upgrade = self.view.borrow().clone();
        let upgrade = upgrade.filter(|upgrade| upgrade.machines.contains(machine));
        upgrade.ok_or_else(|| {
            Status::failed_precondition("this master has no record of an upgrade that includes this machine")
        })
    }

    /// Counts a stream against its machine's limit, and ends it with the server.
    async fn respond<T: 'static>(
        &self,
        machine: String,
        stream: BoxStream<'static, T>,
    ) -> Result<Response<BoxStream<'static, T>>, Status> {
        let mut streams = self.streams.lock().await;
        let open = streams.entry(machine).or_default();
        if open.strong_count() >= STREAMS_MAX {
            return Err(Status::resource_exhausted(format!("this machine already has {STREAMS_MAX} streams open")));
        }
        let (held, shutdown) = (open.upgrade().unwrap_or_default(), self.shutdown.clone());
        *open = Arc::downgrade(&held);
        let ended = async move {
            shutdown.triggered().await;
            drop(held);
        };
        Ok(Response::new(stream.take_until(ended).boxed()))
    }
}

fn require_machine<T>(request: &Request<T>, machine: &str) -> Result<(), Status> {
    let user = machine.strip_prefix(NODE).map(|node| format!("{NODE_USER}{node}"));
    if user.is_some() && user == certified(request, NODES) { Ok(()) } else { administrator(request).map(drop) }
}

fn invalid(error: anyhow::Error) -> Status {
    Status::invalid_argument(format!("{error:#}"))
}

fn refused(error: impl std::fmt::Display) -> Status {
    Status::failed_precondition(format!("{error:#}"))
}

/// Fails with `ABORTED` if the report is for another upgrade.
pub(super) async fn store_report(store: &Member, report: &UpgradeReport) -> Result<(), Status> {
    let request = transaction(vec![has_value(operation::ID, &report.id)], vec![operation::report(report)]);
    if store.txn(request).await?.succeeded { Ok(()) } else { Err(Error::Conflict.into()) }
}

/// A machine's words end on an administrator's terminal.
pub(super) fn printable_report(report: UpgradeReport) -> UpgradeReport {
    let printable = |text: &str, chars_max| -> String {
        text.chars().take(chars_max).map(|char| if char.is_control() { ' ' } else { char }).collect()
    };
    UpgradeReport {
        error: printable(&report.error, ERROR_CHARS_MAX),
        version: printable(&report.version, VERSION_CHARS_MAX),
        id: printable(&report.id, VERSION_CHARS_MAX),
        ..report
    }
}

#[tonic::async_trait]
impl Upgrades for UpgradesService {
    type WatchStream = BoxStream<'static, Result<UpgradeTask, Status>>;
    type DownloadStream = BoxStream<'static, Result<wire::DownloadBuildResponse, Status>>;

    async fn upload(
        &self,
        request: Request<Streaming<wire::UploadBuildRequest>>,
    ) -> Result<Response<wire::UploadBuildResponse>, Status> {
        administrator(&request)?;
        let (mut messages, local) = (request.into_inner(), &self.local);
        let first = messages.message().await?.unwrap_or_default();
        let (build, builds) = (first.build.unwrap_or_default(), self.builds());
        plan::validate_file(&build.file_sha256, build.file_bytes).map_err(invalid)?;
        if !self.allow_upgrades {
            return Err(Status::failed_precondition(format!(
                "{MASTER}{} has --allow-upgrades=false",
                local.node_name()
            )));
        }
        let _only = self.uploading.try_lock().map_err(|_| Status::already_exists("another upload is in progress"))?;
        operation::admit(&self.engine()?).await?;
        builds.keep_newest_files(plan::BUILDS_MAX - 1);
        builds.check_room(build.file_bytes).map_err(refused)?;
        let pieces = stream::iter([Ok(first.piece)]).chain(messages.map_ok(|message| message.piece)).boxed();
        transfer::receive(&builds, &build, pieces).await.map_err(refused)?;
        let own = tls::authority(&local.advertise_address().to_string(), local.api_port);
        Ok(Response::new(wire::UploadBuildResponse { source: format!("https://{own}") }))
    }

    async fn start(&self, request: Request<UpgradeSpec>) -> Result<Response<Upgrade>, Status> {
        let (user, spec) = (administrator(&request)?, request.into_inner());
        plan::validate(&spec).map_err(invalid)?;
        let (store, engine) = (self.store()?, self.engine()?);
        let upgrade = Upgrade {
            id: format!("{:08x}", rand::random::<u32>()),
            machines: self.machines(&spec.skip).await?,
            spec: Some(spec.clone()),
            user,
            started: Timestamp::now().as_second(),
            phase: Phase::Checking.into(),
            cluster_id: store.cluster_id(),
            ..Upgrade::default()
        };
        loop {
            let view = operation::admit(&engine).await?;
            if let Some(machine) = plan::uncommitted(&operation::last(&view)?, &upgrade.machines) {
                return Err(Status::failed_precondition(format!(
                    "{machine} has not confirmed the last upgrade: start it, remove it, or skip it with --skip-node or --skip-witness"
                )));
            }
            match operation::start(&engine, &view, &upgrade).await {
                Err(Error::Conflict) => {}
                started => break started?,
            }
        }
        let builds: Vec<_> = spec.builds.iter().map(|build| &build.file_sha256).collect();
        info!(id = upgrade.id, user = upgrade.user, ?builds, dry_run = spec.dry_run, "upgrade started");
        Ok(Response::new(upgrade))
    }

    async fn get(&self, request: Request<wire::GetUpgradeRequest>) -> Result<Response<Upgrade>, Status> {
        administrator(&request)?;
        let upgrade = operation::last(&self.engine()?.view().await?)?;
        if upgrade.id.is_empty() {
            Err(Status::not_found("this cluster has never been upgraded"))
        } else {
            Ok(Response::new(upgrade))
        }
    }

    async fn abort(&self, request: Request<wire::AbortUpgradeRequest>) -> Result<Response<Upgrade>, Status> {
        let (user, engine) = (administrator(&request)?, self.engine()?);
        let view = engine.view().await?;
        let mut upgrade = operation::last(&view)?;
        if !plan::is_in_progress(&upgrade) {
            return Err(Status::failed_precondition(
                "no upgrade is in progress: to roll back, upgrade to the previous build",
            ));
        }
        if upgrade.phase() != Phase::RollingBack {
            plan::fail(&mut upgrade, vec![format!("aborted by {user}")]);
            // The record may belong to a settings change that the upgrade is waiting for.
            engine.commit(&view, operation::publish(&upgrade).writes).await?;
        }
        Ok(Response::new(upgrade))
    }

    async fn watch(&self, request: Request<wire::WatchUpgradeRequest>) -> Result<Response<Self::WatchStream>, Status> {
        require_machine(&request, &request.get_ref().machine)?;
        let machine = request.into_inner().machine;
        let tasks =
            stream::unfold((self.view.subscribe(), machine.clone(), None), |(mut view, machine, sent)| async move {
                loop {
                    let task = view.borrow_and_update().as_ref().map(|upgrade| plan::task(upgrade, &machine));
                    if task.is_some() && task != sent {
                        return Some((Ok(task.clone()?), (view, machine, task)));
                    }
                    view.changed().await.ok()?;
                }
            });
        self.respond(machine, tasks.boxed()).await
    }

    async fn report(&self, request: Request<UpgradeReport>) -> Result<Response<wire::UpgradeReportResponse>, Status> {
        require_machine(&request, &request.get_ref().machine)?;
        let report = printable_report(request.into_inner());
        self.upgrade_of(&report.machine)?;
        store_report(self.store()?, &report).await?;
        Ok(Response::new(wire::UpgradeReportResponse {}))
    }

    async fn download(
        &self,
        request: Request<wire::DownloadBuildRequest>,
    ) -> Result<Response<Self::DownloadStream>, Status> {
        require_machine(&request, &request.get_ref().machine)?;
        let wire::DownloadBuildRequest { file_sha256, machine } = request.into_inner();
        let builds = self.upgrade_of(&machine)?.spec.unwrap_or_default().builds;
        if !builds.iter().any(|build| build.file_sha256 == file_sha256) {
            return Err(Status::not_found("the upgrade does not include this build"));
        }
        let pieces = transfer::send(&self.builds().file(&file_sha256)).await?;
        self.respond(machine, pieces.map_ok(|piece| wire::DownloadBuildResponse { piece }).boxed()).await
    }
}
