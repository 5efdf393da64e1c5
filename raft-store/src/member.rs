//! A member of the store: starting, stopping and status. Requests are in `read`, `write` and `watch`.

mod auto_compaction;
mod callers;
mod corruption_check;
mod election;
mod export;
mod export_to_etcd;
mod first_start;
mod identity;
mod initial_cluster;
mod leader_maintenance;
mod limits;
mod list_pagination;
mod log_repair;
mod membership;
pub mod membership_requests;
mod metrics_source;
mod options;
mod peer_listener;
mod read;
mod relay;
mod relocation;
mod restore;
mod snapshot;
mod startup_recovery;
mod upgrade;
mod users;
mod watch;
mod write;

use std::{io, path::Path, sync::Arc, time::Duration};

use anyhow::{Context, ensure};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    etcdserverpb::{ResponseHeader, StatusResponse},
    forestay::raft::v1::{Caller, Identity},
};
use tokio::sync::{Notify, Semaphore};
use tonic::Status;

pub use auto_compaction::AutoCompaction;
pub(crate) use callers::Credentials;
pub use export::{Export, StoppedMember, StoredMember};
pub use export_to_etcd::export_to_etcd;
pub use identity::member_in;
pub use initial_cluster::Cluster;
pub use limits::MemoryShare;
pub use log_repair::Repair;
pub use options::{Bootstrap, Engine, Options, QUOTA_BYTES, REQUEST_BYTES_MAX};
pub(crate) use peer_listener::Listener;
pub use peer_listener::{PeerTls, Peering};
pub use relay::Question;
pub(crate) use relay::Relay;
pub(crate) use relocation::Relocation;
pub use restore::{Restore, Restored};
pub(crate) use watch::WatchPermission;

use crate::{
    consensus::{self, Peers, RaftNode, RaftStatus},
    engine::{DataDir, MemoryDataDir, RocksDataDir, Tuning},
    lease::{self, Lessor},
    metrics::Metrics,
    server::PeerService,
    state_machine::{self, EtcdError},
    watch::WatchHub,
};

/// The etcd version whose API this store implements. Clients enable features by it.
pub const ETCD_VERSION: &str = "3.6.0";

/// Timeout for the first election of a single member, which only has to sync its own vote.
const FIRST_ELECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout of a leadership transfer.
const LEADER_TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

/// Timeout of the transfer when a member stops: a follower that does not take over at once is probably stopping, too.
const LEADER_TRANSFER_TIMEOUT_ON_STOP: Duration = Duration::from_secs(1);

/// Maximum number of concurrent snapshot downloads by clients.
const SNAPSHOTS_MAX: usize = 4;

/// A running member. Clones share it.
#[derive(Clone)]
pub struct Member {
    inner: Arc<Inner>,
    /// The client whose permissions apply; `None` for the program that has started the member.
    caller: Option<Caller>,
}

struct Inner {
    options: Options,
    raft_node: RaftNode,
    hub: Arc<WatchHub>,
    lessor: Arc<Lessor>,
    identity: Identity,
    /// None without a peer listener.
    relocation: Option<Relocation>,
    relay: Option<Relay>,
    page_cache: Mutex<list_pagination::PageCache>,
    /// Wakes the maintenance task, which drops expired pages.
    page_cached: Notify,
    limits: limits::RequestLimits,
    /// Bounds concurrent reads of key ranges.
    wide_reads: Arc<Semaphore>,
    /// Memory shared by the responses to reads.
    response_memory: Arc<limits::ResponseMemory>,
    /// Bounds concurrent snapshot downloads, since each keeps files on disk.
    snapshots: Arc<Semaphore>,
    tasks: Tasks,
    shutdown: Shutdown,
    compacted: tokio::sync::watch::Receiver<i64>,
    /// Whether this member refuses requests because of corruption.
    corrupt: tokio::sync::watch::Sender<bool>,
    metrics: Arc<Metrics>,
    upgrade: upgrade::UpgradeTracker,
    /// Number of keys when the watch hub was last reset, and the number of that reset.
    key_count_base: Mutex<Option<(u64, i64)>>,
    /// It has applied all that happened before its first start.
    has_joined: std::sync::atomic::AtomicBool,
    token_uses: callers::TokenUses,
    password_work: users::PasswordWork,
}

impl Member {
    /// Starts a member. Opens its data directory or creates a new one. Returns once the member can serve requests.
    ///
    /// # Errors
    /// The data directory is in use, corrupt, or has an unsupported format.
    pub async fn start(options: Options) -> anyhow::Result<Member> {
        let data_dir: Arc<dyn DataDir> = match options.engine {
            Engine::Memory => Arc::new(MemoryDataDir::new()),
            Engine::RocksDb => {
                let (dir, state) = (options.data_dir.clone(), options.state_tuning.clone());
                let (has_other_members, version_max) =
                    (startup_recovery::has_other_members(&options), options.machine_version_max);
                let checked = dir.clone();
                tokio::task::spawn_blocking(move || identity::check_formats(&checked, version_max)).await??;
                let opened = tokio::task::spawn_blocking(move || open(&dir, &state, has_other_members)).await?;
                match opened {
                    Err(error) if startup_recovery::is_state_corruption(&error) => {
                        Arc::new(startup_recovery::rebuilt_from_leader(&options, error).await?)
                    }
                    opened => {
                        let place = || format!("cannot open the data directory {}", options.data_dir.display());
                        Arc::new(opened.with_context(place)?)
                    }
                }
            }
        };
        Member::start_in(data_dir, options).await
    }

    /// Starts a member on an open data directory: for restarts in memory and for tests.
    ///
    /// # Errors
    /// The data is corrupt or has an unsupported format.
    pub fn start_in(data_dir: Arc<dyn DataDir>, options: Options) -> BoxFuture<'static, anyhow::Result<Member>> {
        Box::pin(async move {
            ensure!(
                options.peering.is_some() || options.bootstrap == Bootstrap::SingleMember,
                "the cluster has multiple members, but this one has no peer listener: set --listen-peer-urls"
            );
            let listeners = options.peering.as_ref().map(Peering::listen).transpose()?.unwrap_or_default();
            let identity = identity::identify(&*data_dir, &options, &listeners).await?;
            let upgrade = upgrade::UpgradeTracker::read(data_dir.upgrade_file());
            let metrics = Arc::new(Metrics::new());
            let data_dir = metrics.time_writes(data_dir);
            let hub = Arc::new(WatchHub::new(options.watch_buffer));
            let lessor = Arc::new(Lessor::default());
            let (apply_hook, compactions) =
                consensus::MemberHook::new(hub.clone(), lessor.clone(), options.machine_version_max);
            let shutdown = Shutdown::new();
            let apply_hook = Arc::new(apply_hook);
            let peers = options.peering.as_ref().map(|peering| {
                Peers::with_traffic(
                    identity.cluster_id,
                    identity.member_id,
                    peering.client_tls(),
                    metrics.peers.clone(),
                    &options.timing,
                )
            });
            let relocation = peers.clone().map(|peers| Relocation::new(peers, options.advertise_peer_urls.clone()));
            let relay = peers.clone().map(Relay::new);
            let raft_node = match relocation.clone().zip(relay.clone()).zip(peers.clone()) {
                None => {
                    let peer = membership::own_attributes(&options);
                    RaftNode::start_single_member(identity.member_id, data_dir, peer, &options.timing, apply_hook)
                        .await?
                }
                Some(((relocation, relay), peers)) => {
                    let bootstrap = membership::bootstrap(&options);
                    let raft_node =
                        RaftNode::start_with_peers(peers, data_dir, bootstrap, &options.timing, apply_hook).await?;
                    let service = PeerService::new(
                        raft_node.clone(),
                        lessor.clone(),
                        identity.cluster_id,
                        metrics.peers.clone(),
                        relocation,
                        relay,
                    );
                    for (listener, tls) in listeners {
                        service.clone().open(listener, tls, shutdown.clone());
                    }
                    raft_node
                }
            };
            // Detects corruption early. It is logged, and the state is rebuilt in the background.
            let _ = raft_node.applied_state().read(|view, _| state_machine::leases(view).map(drop));
            let is_single_member = raft_node.is_single_member().await?;
            if is_single_member {
                raft_node
                    .wait_until_leader(FIRST_ELECTION_TIMEOUT)
                    .await
                    .context("cannot elect this member as the leader")?;
                if raft_node.applied_state().position().cluster_id == 0 {
                    first_start::initialize(&raft_node, &options, identity.cluster_id)
                        .await
                        .context("cannot store the cluster ID")?;
                }
                raft_node.read_barrier().await.context("cannot apply committed log entries")?;
            }
            let tasks = Tasks::of(&shutdown);
            let expiry = lease::expire(lessor.clone(), raft_node.clone(), shutdown.clone());
            tasks.spawn("lease expiry", raft_node.clone().run(expiry));
            let (compaction, compacted) =
                consensus::CompactionWorker::new(raft_node.applied_state().clone(), compactions);
            tasks.spawn("compaction", compaction.run(shutdown.clone()));
            let wide_reads = Arc::new(Semaphore::new(options.wide_reads_max));
            let response_memory = limits::ResponseMemory::new(options.range_bytes_max);
            let page_cache = Mutex::default();
            tracing::info!(
                name = options.name,
                member = format!("{:x}", identity.member_id),
                revision = raft_node.applied_state().revision(),
                "store serving"
            );
            let member = Member {
                inner: Arc::new(Inner {
                    options,
                    raft_node,
                    hub,
                    lessor,
                    identity,
                    relocation,
                    relay,
                    page_cache,
                    page_cached: Notify::new(),
                    limits: limits::RequestLimits::new(),
                    wide_reads,
                    response_memory,
                    snapshots: Arc::new(Semaphore::new(SNAPSHOTS_MAX)),
                    tasks,
                    shutdown,
                    compacted,
                    corrupt: tokio::sync::watch::Sender::new(false),
                    metrics,
                    upgrade,
                    key_count_base: Mutex::default(),
                    has_joined: false.into(),
                    token_uses: callers::TokenUses::default(),
                    password_work: users::PasswordWork::new(),
                }),
                caller: None,
            };
            if let Some(peers) = peers {
                member.inner.tasks.spawn("corruption check", corruption_check::run_periodically(member.clone()));
                // It may open the connections for heartbeats, which then run on its threads.
                let round_trips =
                    member.raft_node().clone().run(metrics_source::measure_round_trips(member.clone(), peers));
                member.inner.tasks.spawn("round-trip time measurement", round_trips);
            }
            member.inner.tasks.spawn("leader change counter", metrics_source::count_leader_changes(member.clone()));
            member.inner.tasks.spawn("state rebuild", corruption_check::rebuild_when_corrupt(member.clone()));
            member.inner.tasks.spawn("leader maintenance", leader_maintenance::run(member.clone()));
            if let Some(rule) = member.inner.options.auto_compaction {
                member.inner.tasks.spawn("automatic compaction", auto_compaction::run(member.clone(), rule));
            }
            if is_single_member {
                member.update_own_peer_urls().await.context("cannot update this member's peer URLs")?;
                member.maintain_state_machine().await.context("cannot update the state machine version and quota")?;
            }
            if member.options().peering.is_some() {
                // Also for a single member: members that join later have to know it.
                member.inner.tasks.spawn("member attributes", membership::publish_self(member.clone()));
            }
            Ok(member)
        })
    }

    /// Transfers leadership, stops accepting requests, and flushes all data, so that the next start has nothing to
    /// replay.
    ///
    /// # Errors
    /// A disk error at the end; no acknowledged write is lost.
    pub async fn shutdown(&self) -> anyhow::Result<()> {
        let raft_node = &self.inner.raft_node;
        if raft_node.is_leader() && !raft_node.is_single_member().await? {
            // While this member still serves, so that its clients are answered through the new leader.
            match raft_node.transfer_leadership(None, LEADER_TRANSFER_TIMEOUT_ON_STOP).await {
                Ok(()) => tracing::info!("leadership transferred to another member"),
                Err(error) => {
                    tracing::warn!(%error, "leadership transfer failed; the other members will elect a new leader")
                }
            }
        }
        self.inner.shutdown.trigger();
        self.inner.tasks.join(Duration::from_secs(5)).await;
        self.inner.raft_node.shutdown().await
    }

    /// Transfers leadership to member `to`.
    ///
    /// # Errors
    /// etcd's: not leader, bad leader transferee, leader transfer took too long.
    pub async fn move_leader(&self, to: u64) -> Result<(), Status> {
        Ok(self.inner.raft_node.transfer_leadership(Some(to), LEADER_TRANSFER_TIMEOUT).await?)
    }

    /// Waits until the member has stopped. Returns the reason after a failure; then nothing more is written to disk.
    pub async fn stopped(&self) -> Option<String> {
        tokio::select! {
            failure = self.inner.raft_node.stopped() => {
                if failure.is_some() {
                    self.inner.raft_node.data_dir().abandon();
                }
                failure
            }
            () = self.inner.shutdown.triggered() => self.inner.tasks.check().err().map(|panicked| panicked.to_string()),
        }
    }

    /// Waits until there is a leader, so that clients can be served.
    pub async fn until_leader_elected(&self) {
        self.raft_node().wait_leader_change(None, Duration::MAX).await;
    }

    pub fn options(&self) -> &Options {
        &self.inner.options
    }

    pub fn member_id(&self) -> u64 {
        self.inner.identity.member_id
    }

    pub fn cluster_id(&self) -> u64 {
        self.inner.identity.cluster_id
    }

    /// A hash over all applied changes, equal on members that applied the same commands.
    pub fn digest(&self) -> u64 {
        self.inner.raft_node.applied_state().position().digest
    }

    pub(crate) fn raft_node(&self) -> &RaftNode {
        &self.inner.raft_node
    }

    pub(crate) fn until_shutdown(&self) -> Shutdown {
        self.inner.shutdown.clone()
    }

    /// The response header for `revision`.
    pub(crate) fn header(&self, revision: i64) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.inner.identity.cluster_id,
            member_id: self.inner.identity.member_id,
            revision,
            raft_term: self.inner.raft_node.term(),
        }
    }

    pub(crate) fn header_now(&self) -> ResponseHeader {
        self.header(self.inner.raft_node.applied_state().revision())
    }

    /// The header of responses about members, without a revision, as in etcd.
    pub(crate) fn header_of_members(&self) -> ResponseHeader {
        self.header(0)
    }

    /// # Errors
    /// None at present.
    pub async fn status(&self) -> Result<StatusResponse, Status> {
        let RaftStatus { term, leader, last_index, applied_index, is_learner } = self.inner.raft_node.status();
        let (db_size, db_size_in_use) = self.inner.raft_node.applied_state().engine().size();
        let alarms = self.inner.raft_node.applied_state().position().alarms;
        let mut errors: Vec<String> = alarms
            .iter()
            .map(|alarm| format!("memberID:{} alarm:{} ", alarm.member_id, alarm.alarm().as_str_name()))
            .collect();
        if leader.is_none() {
            errors.push(EtcdError::NoLeader.to_string());
        }
        Ok(StatusResponse {
            header: Some(self.header_now()),
            version: ETCD_VERSION.to_owned(),
            storage_version: "3.6.0".to_owned(),
            db_size: db_size as i64,
            db_size_in_use: db_size_in_use as i64,
            leader: leader.unwrap_or_default(),
            raft_index: last_index,
            raft_term: term,
            raft_applied_index: applied_index,
            is_learner,
            errors,
            db_size_quota: self.inner.options.quota_bytes.unwrap_or_default() as i64,
            ..StatusResponse::default()
        })
    }

    /// Waits until there has been no leader for longer than an election takes.
    pub async fn until_leaderless(&self) {
        let patience = 3 * self.options().timing.election_max;
        loop {
            let leader = self.raft_node().leader();
            let within = if leader.is_some() { Duration::MAX } else { patience };
            self.raft_node().wait_leader_change(leader, within).await;
            if leader.is_none() && self.raft_node().leader().is_none() {
                return;
            }
        }
    }
}

/// Opens a data directory and checks that state and log belong together. A state that was found to be corrupt is
/// refused if it can be rebuilt from other members.
fn open(dir: &Path, state: &Tuning, has_other_members: bool) -> io::Result<RocksDataDir> {
    let damaged = |reason: String| io::Error::new(io::ErrorKind::InvalidData, reason);
    RocksDataDir::open_if(dir, state, |data_dir| {
        if data_dir.is_marked_corrupt() {
            if has_other_members {
                return Err(damaged("the state was previously marked as corrupt".to_owned()));
            }
            tracing::warn!(
                "the state was previously found to be corrupt; to rebuild it, list another running member in --initial-cluster"
            );
        }
        let position = state_machine::layout::read_position(&*data_dir.state())?;
        let applied = position.and_then(|position| position.applied).map_or(0, |applied| applied.index);
        let dropped = consensus::last_purged(&*data_dir.log())?;
        if applied < dropped {
            return Err(damaged(format!(
                "the state ends at log entry {applied}, but the raft log begins after entry {dropped}: either they come from different copies of the data directory, or the state was lost"
            )));
        }
        Ok(())
    })
}

/// Converts an I/O error of the storage into a gRPC status.
pub(crate) fn failed(error: io::Error) -> Status {
    if error.kind() == io::ErrorKind::InvalidData {
        tracing::error!(%error, "the stored data is corrupt");
        return EtcdError::Corrupt.into();
    }
    tracing::error!(%error, "cannot read the stored data");
    Status::internal(format!("etcdserver: {error}"))
}
