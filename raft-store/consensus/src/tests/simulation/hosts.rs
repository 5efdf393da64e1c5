//! A host: a disk that persists, and the member process that runs on it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use process_runtime::shutdown::Shutdown;
use proto::forestay::raft::v1::{Peer, Position};
use tokio::{runtime::Runtime, time::Instant};

use super::{
    super::super::{Bootstrap, RaftNode, Timing},
    disks::Disk,
    invariants::CheckedHook,
    lease_clock::LeaseClock,
    network::{Call, Due, Member, SimulatedNetwork},
    witness::{WITNESS, WitnessHost},
};
use crate::{
    apply_hook::MemberHook,
    compaction::CompactionWorker,
    lease::{self, Lessor},
    watch::{BufferLimits, WatchHub},
    witness::URL_PREFIX,
};
use engine::{Memory, MemoryDataDir};

/// Small, so that watchers fall behind the buffer and read the history.
const RING: BufferLimits = BufferLimits { events_max: 12, bytes_max: 1 << 20 };

pub struct Host {
    pub id: u64,
    /// The state, and the expected contents of the log.
    pub data_dir: MemoryDataDir,
    disk: Disk,
    pub life: Option<Life>,
    /// Set if the host runs a witness in place of a member.
    pub witness: Option<WitnessHost>,
    /// Ticks the host stays suspended.
    pub paused: u64,
    /// Clock speed in thousandths.
    pub rate: u64,
    pub timing: Timing,
}

/// How often a member looks for an unfinished membership change.
const LOOK: Duration = Duration::from_millis(200);

/// A running member. Dropping it simulates a crash.
pub struct Life {
    pub member: Member,
    pub hub: Arc<WatchHub>,
    begun: Instant,
    /// Simulated time since the start.
    gone: Duration,
    /// Must be dropped last: its tasks use the other fields.
    runtime: Runtime,
}

impl Life {
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> tokio::task::JoinHandle<()> {
        self.runtime.spawn(task)
    }
}

impl Host {
    pub fn new(id: u64, timing: Timing) -> Host {
        Host {
            id,
            data_dir: MemoryDataDir::new(),
            disk: Disk::new(),
            life: None,
            witness: None,
            paused: 0,
            rate: 1_000,
            timing,
        }
    }

    pub fn start(&mut self, net: &SimulatedNetwork, lease_clock: &LeaseClock, founders: Option<BTreeMap<u64, Peer>>) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        if let Some(witness) = &mut self.witness {
            return witness.start(runtime, &self.timing);
        }
        let hub = Arc::new(WatchHub::new(RING));
        let lessor = Arc::new(Lessor::default());
        let (inner, compactions) = MemberHook::new(hub.clone(), lessor.clone(), state_machine::MACHINE_VERSION);
        let apply_hook = Arc::new(CheckedHook {
            inner,
            hub: hub.clone(),
            data_dir: self.data_dir.clone(),
            lease_clock: lease_clock.clone(),
        });
        let bootstrap = founders.map_or(Bootstrap::JoinExisting, Bootstrap::NewCluster);
        let (data_dir, timing, networks) =
            (Arc::new(self.disk.open(&self.data_dir)), self.timing.clone(), net.networks(self.id));
        let id = self.id;
        let member = runtime.block_on(async move {
            let raft_node =
                RaftNode::start_with_network(id, data_dir, bootstrap, &timing, apply_hook, networks).await.unwrap();
            let (compaction_worker, _) = CompactionWorker::new(raft_node.applied_state().clone(), compactions);
            tokio::spawn(compaction_worker.run(Shutdown::new()));
            tokio::spawn(lease::expire(lessor.clone(), raft_node.clone(), Shutdown::new()));
            tokio::spawn(complete_changes(raft_node.clone()));
            Member { raft_node, lessor }
        });
        let begun = runtime.block_on(async { Instant::now() });
        self.life = Some(Life { member, hub, begun, gone: Duration::ZERO, runtime });
    }

    /// Runs the member for one tick.
    pub fn run(&mut self, tick: Duration) {
        if self.paused > 0 {
            self.paused -= 1;
            return;
        }
        let tick = tick * u32::try_from(self.rate).unwrap_or(1_000) / 1_000;
        if let Some(witness) = &self.witness {
            witness.run(tick);
        }
        if let Some(life) = &mut self.life {
            life.gone += tick;
            let until = life.begun + life.gone;
            life.runtime.block_on(async { tokio::time::sleep_until(until).await });
        }
    }

    /// The clock jumps ahead; timers that became due fire at once.
    pub fn jump(&mut self, by: Duration) {
        if let Some(witness) = &self.witness {
            witness.run(by);
        }
        if let Some(life) = &mut self.life {
            life.gone += by;
            life.runtime.block_on(async { tokio::time::advance(by).await });
        }
    }

    /// Sets whether power fails during the next sync of the log.
    pub fn fail_next_sync(&self, fails: bool) {
        self.disk.fail_next_sync(fails);
    }

    pub fn lost_power(&self) -> bool {
        self.disk.lost_power()
    }

    /// Ends the process. With `power`, also drops what was not synced, except for this part in thousandths.
    pub fn crash(&mut self, power: Option<u32>) {
        self.life = None;
        self.paused = 0;
        if let Some(witness) = &mut self.witness {
            witness.life = None;
        } else if let Some(part) = power {
            self.disk.tear_last_batch(&self.data_dir.log, part);
            let state = self.state();
            state.cut_power_after(state.unsynced() * part as usize / 1_000);
        }
        self.data_dir.log.set_fault(None);
    }

    pub fn is_up(&self) -> bool {
        self.life.is_some() || self.witness.as_ref().is_some_and(|witness| witness.life.is_some())
    }

    pub fn raft_node(&self) -> Option<&RaftNode> {
        Some(&self.life.as_ref()?.member.raft_node)
    }

    /// The applied position.
    pub fn position(&self) -> Option<Position> {
        Some(self.raft_node()?.applied_state().position())
    }

    pub fn state(&self) -> Memory {
        self.data_dir.state_rows()
    }
}

/// Delivers a message that is due.
pub fn deliver(due: Due, hosts: &[Host], net: &SimulatedNetwork) {
    match due {
        Due::Request { to, call, way } => {
            let host = hosts.iter().find(|host| host.id == to);
            if let Some(witness) = host.and_then(|host| host.witness.as_ref()) {
                let Call::Witness(request) = call else { panic!("the witness got a request that can carry data") };
                return witness.deliver(request, way, net);
            }
            let Some(life) = host.and_then(|host| host.life.as_ref()) else { return };
            let (member, net) = (life.member.clone(), net.clone());
            life.spawn(async move {
                let answer = call.answer(way.from, &member).await;
                net.answer(way, answer);
            });
        }
        // The sender of the request may be gone.
        Due::Answer { reply, answer } => drop(reply.send(answer)),
    }
}

/// Starts the three initial members.
pub fn start_founders(
    net: &SimulatedNetwork,
    lease_clock: &LeaseClock,
    timing: &Timing,
    has_witness: bool,
) -> Vec<Host> {
    let is_witness = |id: u64| has_witness && id == WITNESS;
    let url = |id: u64| format!("{}http://m{id}", if is_witness(id) { URL_PREFIX } else { "" });
    let peer = |id: u64| Peer { name: format!("m{id}"), peer_urls: vec![url(id)], ..Peer::default() };
    let start = |id: u64| {
        let mut host = Host::new(id, timing.clone());
        host.witness = is_witness(id).then(|| WitnessHost::new(host.data_dir.clone()));
        host.start(net, lease_clock, Some((1..=3).map(|id| (id, peer(id))).collect()));
        host
    };
    (1..=3).map(start).collect()
}

async fn complete_changes(raft_node: RaftNode) {
    let mut joint_membership = None;
    loop {
        tokio::time::sleep(LOOK).await;
        joint_membership = raft_node.finish_membership_change(joint_membership).await;
    }
}
