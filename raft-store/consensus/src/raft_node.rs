//! The Raft node of a member: starting, stopping and access to its state. Proposals, reads, leadership and membership
//! changes are in modules of their own.

use std::{
    collections::BTreeMap,
    future::Future,
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::Context;
use openraft::{
    Raft, RaftNetworkFactory, RaftNetworkV2,
    async_runtime::watch::WatchReceiver,
    errors::{InitializeError, RaftError},
    network::NetSnapshot,
};
use proto::forestay::raft::v1::Peer;
use tokio::sync::watch;

use super::{
    TypeConfig,
    apply::{AppliedState, ApplyHook, StateMachine},
    disk_space::DiskSpace,
    forwarding::Forwarder,
    leader_tracking::{self, LeaderContact, LeaderStatus, StopReason},
    log::Log,
    log_compaction::LogRetention,
    peers::PeerClient,
    peers::Peers,
    proposal_queue::ProposalQueue,
    single_member::NoNetwork,
    slow_election,
    threads::{self, Threads},
    timing::{Timing, config},
    witness::WithWitness,
};
use engine::{Checkpoint, DataDir};

/// How a member with an empty log starts.
#[derive(Clone, Debug)]
pub enum Bootstrap {
    /// As the only member of a new group.
    SingleMember(Peer),
    /// As one of the initial members of a new group. Each starts with the same list.
    NewCluster(BTreeMap<u64, Peer>),
    /// Waits until the leader of an existing group contacts it.
    JoinExisting,
}

/// This member's Raft node. Clones share it.
#[derive(Clone)]
pub struct RaftNode {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    id: u64,
    raft: Raft<TypeConfig, StateMachine>,
    state: StateMachine,
    log: Log,
    data_dir: Arc<dyn DataDir>,
    /// The current leader, if there is one.
    pub(super) leader: watch::Receiver<Option<u64>>,
    /// See [`LeaderStatus::alone`].
    alone: watch::Receiver<Option<(u64, u64)>>,
    is_learner: Arc<AtomicBool>,
    ended: watch::Receiver<Option<StopReason>>,
    leader_contact: LeaderContact,
    /// A healthy member answers a heartbeat within this time.
    pub(super) silence_max: Duration,
    /// Held by the leader from the decision on a membership change to its last entry.
    pub(super) membership_change: tokio::sync::Mutex<()>,
    pub(super) proposals: ProposalQueue,
    /// Sends requests to the leader; none for a single member.
    forwarder: Option<Forwarder>,
    /// The newest term seen, for response headers. Cached, since openraft's metrics take a lock.
    pub(super) term: Arc<AtomicU64>,
    threads: Threads,
}

impl RaftNode {
    /// Starts the only member of a group.
    pub async fn start_single_member(
        id: u64,
        data_dir: Arc<dyn DataDir>,
        bootstrap: Peer,
        timing: &Timing,
        apply_hook: Arc<dyn ApplyHook>,
    ) -> anyhow::Result<RaftNode> {
        RaftNode::start(id, data_dir, Bootstrap::SingleMember(bootstrap), timing, apply_hook, NoNetwork).await
    }

    /// Starts one of several members.
    pub async fn start_with_peers(
        peers: Peers,
        data_dir: Arc<dyn DataDir>,
        bootstrap: Bootstrap,
        timing: &Timing,
        apply_hook: Arc<dyn ApplyHook>,
    ) -> anyhow::Result<RaftNode> {
        let peer_client: Arc<dyn PeerClient> = Arc::new(peers.clone());
        let networks = (peers.clone(), peer_client);
        let raft_node =
            RaftNode::start_with_network(peers.id(), data_dir, bootstrap, timing, apply_hook, networks).await?;
        raft_node.spawn(slow_election::pause_campaigns(
            raft_node.raft().clone(),
            peers.id(),
            raft_node.log().is_saving_vote(),
        ));
        let metrics = raft_node.raft().metrics();
        peers.set_lookup(move |id| metrics.borrow_watched().membership_config.membership().get_node(&id).cloned());
        raft_node.state().set_log_retention(LogRetention {
            metrics: raft_node.raft().metrics(),
            log: raft_node.log().clone(),
            log_bytes_max: timing.log_bytes_max,
            log_kept: timing.log_kept,
            silence_max: 2 * timing.election_max,
            snapshot_transfers: peers.snapshot_transfers().clone(),
        });
        Ok(raft_node)
    }

    /// Starts one of several members with the given network: `network` carries raft messages, `peer_client` carries
    /// forwarded requests.
    pub(super) async fn start_with_network<N>(
        id: u64,
        data_dir: Arc<dyn DataDir>,
        bootstrap: Bootstrap,
        timing: &Timing,
        apply_hook: Arc<dyn ApplyHook>,
        (network, peer_client): (N, Arc<dyn PeerClient>),
    ) -> anyhow::Result<RaftNode>
    where
        N: RaftNetworkFactory<TypeConfig>,
        N::Network: RaftNetworkV2<TypeConfig, SnapshotData = Checkpoint>,
    {
        let metrics = Arc::new(OnceLock::new());
        let network =
            WithWitness { network, client: peer_client.clone(), metrics: metrics.clone(), timing: timing.clone() };
        let mut inner = RaftNode::build(id, data_dir, timing, apply_hook, network).await?;
        metrics.get_or_init(|| inner.raft.metrics());
        let applied_state = inner.state.applied_state.clone();
        applied_state.set_has_peers();
        inner.forwarder = Some(Forwarder::start(
            id,
            inner.raft.clone(),
            applied_state,
            peer_client,
            inner.leader.clone(),
            timing,
            inner.threads.handle(),
        ));
        RaftNode::begin(inner, bootstrap).await
    }

    /// Starts this member on its own threads.
    pub async fn start<N>(
        id: u64,
        data_dir: Arc<dyn DataDir>,
        bootstrap: Bootstrap,
        timing: &Timing,
        apply_hook: Arc<dyn ApplyHook>,
        network: N,
    ) -> anyhow::Result<RaftNode>
    where
        N: RaftNetworkFactory<TypeConfig>,
        N::Network: NetSnapshot<TypeConfig, SnapshotData = Checkpoint>,
    {
        RaftNode::begin(RaftNode::build(id, data_dir, timing, apply_hook, network).await?, bootstrap).await
    }

    async fn build<N>(
        id: u64,
        data_dir: Arc<dyn DataDir>,
        timing: &Timing,
        apply_hook: Arc<dyn ApplyHook>,
        network: N,
    ) -> anyhow::Result<Inner>
    where
        N: RaftNetworkFactory<TypeConfig>,
        N::Network: NetSnapshot<TypeConfig, SnapshotData = Checkpoint>,
    {
        let name = format!("{id:x}");
        let log = Log::open(&name, data_dir.clone()).context("cannot open the raft log")?;
        let state = StateMachine::open(data_dir.clone(), apply_hook).context("cannot open the state")?;
        let config = Arc::new(config(timing).validate().context("invalid raft timing options")?);
        let threads = Threads::start(&name).context("cannot start the consensus threads")?;
        let (of_raft, applied) = (log.clone(), state.clone());
        let raft = threads.spawn(async move { Raft::new(id, config, network, of_raft, applied).await }).await??;
        let (leader_contact, (found, leader), (ending, ended)) =
            (LeaderContact::new(), watch::channel(None), watch::channel(None));
        let (is_learner, term) = (Arc::<AtomicBool>::default(), Arc::<AtomicU64>::default());
        let (publish_alone, alone) = watch::channel(None);
        let leader_tracking = LeaderStatus {
            leader: found,
            is_learner: is_learner.clone(),
            term: term.clone(),
            alone: publish_alone,
            ended: ending,
        };
        threads.spawn(leader_tracking::track(
            raft.clone(),
            leader_contact.clone(),
            2 * timing.election_max,
            leader_tracking,
        ));
        // No other member can replace the only voter. A shutdown ends its leadership, and dropping the node closes
        // `running`, so both end the wait. Consensus is blocked while it saves a vote, and would never see a shutdown.
        let (metrics, running, is_saving_vote) = (raft.metrics(), ended.clone(), log.is_saving_vote());
        log.disk().allow_waiting_while(move || {
            let metrics = metrics.borrow_watched();
            let is_only_voter = metrics.membership_config.membership().voter_ids().eq([id]);
            is_only_voter && metrics.state.is_leader() && running.has_changed().is_ok() && !*is_saving_vote.borrow()
        });
        Ok(Inner {
            id,
            proposals: ProposalQueue::start(raft.clone(), threads.handle()),
            raft,
            state,
            log,
            data_dir,
            leader,
            alone,
            is_learner,
            ended,
            leader_contact,
            silence_max: timing.election_max,
            membership_change: tokio::sync::Mutex::new(()),
            forwarder: None,
            term,
            threads,
        })
    }

    async fn begin(inner: Inner, bootstrap: Bootstrap) -> anyhow::Result<RaftNode> {
        let (id, raft_node) = (inner.id, RaftNode { inner: Arc::new(inner) });
        match bootstrap {
            Bootstrap::SingleMember(peer) => raft_node.initialize(BTreeMap::from([(id, peer)])).await?,
            Bootstrap::NewCluster(members) => raft_node.initialize(members).await?,
            Bootstrap::JoinExisting => {}
        }
        Ok(raft_node)
    }

    async fn initialize(&self, members: BTreeMap<u64, Peer>) -> anyhow::Result<()> {
        let raft = &self.inner.raft;
        if !raft.is_initialized().await? {
            match raft.initialize(members).await {
                // Another member initialized the group first and has already asked this one for its vote.
                Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
                Err(error) => return Err(error).context("cannot initialize the raft group"),
            }
        }
        if self.is_single_member().await? && !raft.is_leader() {
            // There is no other candidate: campaign at once.
            raft.trigger().elect(false).await?;
        }
        Ok(())
    }

    /// Whether this member is the only voter.
    ///
    /// # Errors
    /// Consensus has stopped.
    pub async fn is_single_member(&self) -> anyhow::Result<bool> {
        let id = self.inner.id;
        // Read from raft's own state, since its published metrics lag behind.
        let alone =
            self.inner.raft.with_raft_state(move |state| state.membership_state.effective().voter_ids().eq([id]));
        alone.await.context("cannot read the cluster membership")
    }

    /// If this member leads a cluster without other members, the future waits until the membership or the leadership
    /// differs from that at the time of this call. Otherwise it is ready. Periodic tasks pause with it.
    pub fn while_alone(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut alone = self.inner.alone.clone();
        let is_alone = alone.borrow_and_update().is_some();
        async move {
            if is_alone {
                // An error means that consensus has stopped.
                let _ = alone.changed().await;
            }
        }
    }

    /// Spawns `task` on the consensus threads, where client requests cannot delay it.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.inner.threads.spawn(task);
    }

    /// Like [`RaftNode::spawn`], and waits for the task. Panics if it panicked.
    pub async fn run(self, task: impl Future<Output = ()> + Send + 'static) {
        // A task that was cancelled at shutdown is no error.
        if let Err(error) = self.inner.threads.spawn(task).await
            && error.is_panic()
        {
            std::panic::resume_unwind(error.into_panic());
        }
    }

    pub fn id(&self) -> u64 {
        self.inner.id
    }

    /// Whether this member is a learner that stays one until it is promoted.
    pub fn is_learner(&self) -> bool {
        self.inner.is_learner.load(Ordering::Relaxed)
    }

    pub fn applied_state(&self) -> &Arc<AppliedState> {
        &self.inner.state.applied_state
    }

    /// Free space of this member's disk.
    pub fn disk_space(&self) -> DiskSpace {
        self.inner.log.disk_space()
    }

    /// Waits until consensus has stopped. Returns the reason after a failure, `None` after a shutdown.
    pub async fn stopped(&self) -> Option<String> {
        let mut ended = self.inner.ended.clone();
        // The sending task runs until the consensus threads end.
        ended.wait_for(Option::is_some).await.ok().and_then(|ended| ended.clone().flatten())
    }

    /// Stops consensus and flushes log and state, so that the next start has nothing to replay.
    pub async fn shutdown(&self) -> anyhow::Result<()> {
        self.inner.raft.shutdown().await.context("cannot stop consensus")?;
        self.inner.state.applied_state.stop();
        let data_dir = self.inner.data_dir.clone();
        if let Err(error) = self.inner.log.stop().await {
            data_dir.abandon();
            return Err(error).context("cannot flush the raft log");
        }
        let close = move || -> io::Result<()> {
            let flushed = data_dir.state().flush();
            data_dir.close();
            flushed
        };
        let closed = threads::run_blocking(close).await.context("cannot flush the state to disk");
        self.inner.threads.stop().await;
        closed
    }

    pub(crate) fn leader_contact(&self) -> &LeaderContact {
        &self.inner.leader_contact
    }

    pub(crate) fn state(&self) -> &StateMachine {
        &self.inner.state
    }

    pub(crate) fn log(&self) -> &Log {
        &self.inner.log
    }

    pub(crate) fn forwarder(&self) -> Option<&Forwarder> {
        self.inner.forwarder.as_ref()
    }

    pub fn data_dir(&self) -> &Arc<dyn DataDir> {
        &self.inner.data_dir
    }

    pub(crate) fn raft(&self) -> &Raft<TypeConfig, StateMachine> {
        &self.inner.raft
    }
}
