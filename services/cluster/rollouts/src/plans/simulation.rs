//! Three masters, a witness and a node around the real engine and plans. The store and the clock are in memory.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
    time::Duration,
};

use apiserver_storage::{Store, testing::MemoryStore};
use forestay_operations::{
    Cluster, Driver, Error, Members, Operation, View, Write,
    store_records::{ROOT, transaction},
};
use forestay_pki::keyring::{Authority, Keyring, SecretsKey, Stage};
use jiff::Timestamp;
use parking_lot::Mutex;
use proto::{
    Kind,
    etcdserverpb::{RangeRequest, RangeResponse, TxnRequest, TxnResponse},
    forestay::cluster::v1::{
        Upgrade, UpgradeReport, UpgradeSpec, upgrade::Phase, upgrade_report::State, upgrade_task::Action,
    },
};
use serde_json::json;
use tonic::Status;

use super::{
    Engine, Machines, OPERATIONS,
    progress::Progress,
    rotation::{self, Followers, Keyrings, Proposal},
    settings::{self, MASTER_REPORTS},
    skipping::Pending,
    upgrade, upgrade_operation,
};

pub const MACHINES: [&str; 5] = ["master/m0", "master/m1", "master/m2", "witness/w", "node/n"];
pub const MASTERS: usize = 3;
pub const WITNESS: usize = 3;
const VOTERS: usize = 4;
const ROUND: Duration = Duration::from_secs(10);
const RESTART_ROUNDS: u32 = 2;
const ROUNDS_MAX: usize = 200;

static KEYRING: LazyLock<Keyring> = LazyLock::new(|| Keyring::create(authority("a"), authority("b"), None).unwrap());

pub type Registered = &'static dyn Operation<dyn Machines>;

/// Happens at a transaction or an effect of the engine.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    CrashBefore,
    CrashAfter,
    Repeat,
}

pub struct Machine {
    pub is_offline: bool,
    pub is_removed: bool,
    /// Version 0.3 runs no engine, and restarts for an upgrade without the lock.
    pub is_0_3: bool,
    /// For a reason other than an operation.
    pub wants_restart: bool,
    pub build: u32,
    pub settings: u64,
    pub keyrings: Keyrings,
    is_on_trial: bool,
    restart_rounds: u32,
    restarts: u32,
}

pub struct ClusterState {
    pub machines: Vec<Machine>,
    pub cluster_id: u64,
    pub leader: usize,
    /// With the number of the write at which it happens.
    pub fault: Option<(usize, Fault)>,
    pub writes: usize,
    pub resyncing_volumes: Vec<String>,
    progress: Progress,
    has_crashed: bool,
    elapsed: Duration,
}

pub struct Simulation {
    pub world: Arc<Mutex<ClusterState>>,
    pub store: MemoryStore,
    pub engines: Vec<Engine>,
    drivers: [Driver; MASTERS],
}

struct Master {
    index: usize,
    world: Arc<Mutex<ClusterState>>,
    store: MemoryStore,
}

impl Simulation {
    pub fn new() -> Self {
        let machines = MACHINES.map(|_| Machine {
            is_offline: false,
            is_removed: false,
            is_0_3: false,
            wants_restart: false,
            build: 0,
            settings: 0,
            keyrings: Keyrings { proposed: None, present: KEYRING.clone() },
            is_on_trial: false,
            restart_rounds: 0,
            restarts: 0,
        });
        let (machines, progress, elapsed) = (machines.into(), Progress::empty(), Duration::ZERO);
        let world = ClusterState {
            machines,
            cluster_id: 1,
            leader: 0,
            fault: None,
            writes: 0,
            resyncing_volumes: Vec::new(),
            progress,
            has_crashed: false,
            elapsed,
        };
        let (world, store) = (Arc::new(Mutex::new(world)), MemoryStore::new());
        let engine = |index| Engine {
            cluster: Arc::new(Master { index, world: world.clone(), store: store.clone() }),
            operations: OPERATIONS,
        };
        Self { engines: (0..MASTERS).map(engine).collect(), world, store, drivers: Default::default() }
    }

    /// Sends a sample request to a master, as the operation's command does.
    pub async fn start(&self, operation: Registered, master: usize) -> Result<(), Error> {
        let view = self.engines[master].admit(operation).await?;
        let (present, now) = (self.world.lock().machines[master].keyrings.present.clone(), Timestamp::UNIX_EPOCH);
        let rotate = |first: &dyn Fn() -> Keyring| {
            let first = (present.stage == Stage::Idle).then(first);
            let last_generation = rotation::last_generation(first.as_ref().unwrap_or(&present), Stage::Idle);
            if first.is_some() {
                self.world.lock().machines[master].keyrings.proposed = first;
            }
            let state = rotation::State { last_generation, timeout: 12 * ROUND, ..Default::default() };
            (Some(master.to_string()), state.step())
        };
        let ca = |name: &str| authority(&format!("{name}-{}", present.generation));
        let (driver, step) = match operation.name() {
            "upgrade" => (None, upgrade_operation::first_step(&sample_upgrade(&view))),
            "settings change" => {
                let generation = settings::changed(&view)?.generation + 1;
                (None, settings::first_step(&settings::Changed { generation, values: BTreeMap::new() }))
            }
            "encryption key rotation" => rotate(&|| present.with_key(SecretsKey::generate(now), now)),
            "CA rotation" => rotate(&|| present.with_authorities(ca("cluster"), ca("store"), now).unwrap()),
            name => panic!("the operation {name:?} needs a sample request here"),
        };
        self.engines[master].start(&view, operation, driver, step).await
    }

    pub async fn view(&self) -> View {
        self.engines[0].view().await.unwrap()
    }

    pub async fn is_running(&self) -> bool {
        self.engines[0].running(&self.view().await).is_some()
    }

    pub async fn write(&self, write: Write) {
        self.store.txn(transaction(Vec::new(), vec![write])).await.unwrap();
    }

    /// Lets every driver and machine act once, and checks the invariants.
    pub async fn round(&mut self) {
        if self.world.lock().begin_round() {
            self.drivers = Default::default();
        }
        let now = self.world.lock().elapsed;
        for index in 0..MASTERS {
            let drives = Some(&self.world.lock().machines[index]).is_some_and(|it| it.is_up() && !it.is_0_3);
            if drives {
                let _ = self.drivers[index].tick(&self.engines[index], now).await;
            } else {
                self.drivers[index] = Driver::default();
            }
        }
        let view = self.view().await;
        for index in 0..MACHINES.len() {
            if self.world.lock().machines[index].is_up() {
                // An injected crash ends the machine's turn.
                let _ = self.act(index, &view).await;
            }
        }
        let running = OPERATIONS.iter().filter(|operation| operation.current_step(&view).is_some()).count();
        assert!(running <= 1, "{running} operations run at once");
        self.world.lock().check();
    }

    /// Runs until nothing changes, checks that the record and the lock are released, and describes the machines.
    pub async fn finish(&mut self) -> Vec<String> {
        let mut quiet_rounds = 0;
        for _ in 0..ROUNDS_MAX {
            let before = (self.store.revision(), self.world.lock().writes);
            self.round().await;
            let is_quiet = before == (self.store.revision(), self.world.lock().writes);
            quiet_rounds = if is_quiet && !self.is_running().await { quiet_rounds + 1 } else { 0 };
            if quiet_rounds > RESTART_ROUNDS {
                let view = self.view().await;
                assert!(!view.record.is_running && view.lock_holder().is_none(), "{:?}", view.record);
                assert_eq!(
                    self.drivers[0].tick(&self.engines[0], Duration::ZERO).await.unwrap(),
                    None,
                    "an idle driver polls"
                );
                return self.world.lock().machines.iter().map(Machine::describe).collect();
            }
        }
        panic!("the operation does not end: {:?}", self.view().await.record);
    }

    async fn act(&self, index: usize, view: &View) -> Result<(), Error> {
        if index < MASTERS {
            self.world.lock().adopt_keyring(index);
            if self.follow_settings(index, view).await? {
                return Ok(());
            }
        }
        let wants_restart = self.world.lock().machines[index].wants_restart;
        if wants_restart && self.restart(index, None, |machine| machine.wants_restart = false).await? {
            return Ok(());
        }
        let (upgrade, name) = (upgrade_operation::last(view)?, MACHINES[index]);
        let is_on_trial = self.world.lock().machines[index].is_on_trial;
        let state = match (upgrade::task(&upgrade, name).action(), is_on_trial) {
            (Action::Wait, _) => return Ok(()),
            (Action::Revert, _) if index == WITNESS && !upgrade_operation::may_witness_revert(view, &upgrade, name) => {
                return Ok(());
            }
            (Action::Switch, false) | (Action::Revert, true) => {
                return self.restart(index, Some(name), |machine| machine.is_on_trial = !is_on_trial).await.map(drop);
            }
            (Action::Check, _) => State::Checked,
            (Action::Stage, _) => State::Staged,
            (Action::Switch, true) => State::Healthy,
            (Action::Keep, _) => State::Kept,
            (Action::Revert, false) => State::Reverted,
            (Action::Commit, _) => {
                let machine = &mut self.world.lock().machines[index];
                machine.build += u32::from(std::mem::take(&mut machine.is_on_trial));
                State::Committed
            }
        };
        let report = UpgradeReport { id: upgrade.id, machine: name.into(), state: state.into(), ..Default::default() };
        if !upgrade.reports.contains(&report) {
            self.write(upgrade_operation::report(&report)).await;
        }
        Ok(())
    }

    /// Returns whether the master restarts.
    async fn follow_settings(&self, index: usize, view: &View) -> Result<bool, Error> {
        let (generation, key) = (settings::changed(view)?.generation, format!("{ROOT}{MASTER_REPORTS}{index}"));
        let is_behind = self.world.lock().machines[index].settings != generation;
        if is_behind && self.restart(index, None, |machine| machine.settings = generation).await? {
            return Ok(true);
        }
        if !is_behind && view.json::<settings::Report>(&key).unwrap_or_default().generation != generation {
            self.write(Write::json(&key, &json!({"generation": generation}))).await;
        }
        if view.lock_holder().is_some() {
            self.engines[index].unlock_restart().await?;
        }
        Ok(false)
    }

    async fn restart(
        &self,
        index: usize,
        turn: Option<&str>,
        change: impl FnOnce(&mut Machine),
    ) -> Result<bool, Error> {
        let takes_lock = index < MASTERS && !(self.world.lock().machines[index].is_0_3 && turn.is_some());
        if takes_lock && self.engines[index].lock_restart(turn).await?.is_some() {
            return Ok(false);
        }
        let machine = &mut self.world.lock().machines[index];
        change(machine);
        (machine.restart_rounds, machine.restarts) = (RESTART_ROUNDS, machine.restarts + 1);
        Ok(true)
    }
}

pub fn sample_upgrade(view: &View) -> Upgrade {
    Upgrade {
        id: view.now.to_string(),
        spec: Some(UpgradeSpec { timeout_seconds: 60, ..UpgradeSpec::default() }),
        started: view.now,
        phase: Phase::Checking.into(),
        machines: MACHINES.map(str::to_owned).into(),
        cluster_id: view.members.cluster_id,
        ..Upgrade::default()
    }
}

fn authority(name: &str) -> Authority {
    Authority::generate(name).unwrap()
}

impl Machine {
    fn is_up(&self) -> bool {
        !self.is_offline && self.restart_rounds == 0
    }

    fn describe(&self) -> String {
        let Self { build, is_on_trial, settings, restarts, keyrings: Keyrings { present, .. }, .. } = self;
        let keys = (present.generation, present.stage, present.secrets_keys.len(), present.cluster.dropped.len());
        format!("build={build} trial={is_on_trial} settings={settings} restarts={restarts} keys={keys:?}")
    }
}

impl ClusterState {
    /// Returns whether there was a crash, after which another master leads.
    fn begin_round(&mut self) -> bool {
        self.elapsed += ROUND;
        for machine in &mut self.machines {
            machine.restart_rounds = machine.restart_rounds.saturating_sub(1);
        }
        let has_crashed = std::mem::take(&mut self.has_crashed);
        let mut candidates = (0..MASTERS).map(|offset| (self.leader + usize::from(has_crashed) + offset) % MASTERS);
        let can_lead = |index: &usize| self.machines[*index].is_up() && !self.machines[*index].is_0_3;
        self.leader = candidates.find(can_lead).unwrap_or(self.leader);
        has_crashed
    }

    fn masters(&self) -> impl Iterator<Item = (usize, &Machine)> + Clone {
        self.machines[..MASTERS].iter().enumerate().filter(|(_, machine)| !machine.is_removed)
    }

    fn adopt_keyring(&mut self, index: usize) {
        let Keyrings { proposed, present } = &self.machines[index].keyrings;
        let proposal = self.progress.proposal_after(present);
        let own = proposed.as_ref().filter(|own| proposal.is_some_and(|proposal| proposal.is_of(own)));
        // One master fetches in each round, so that a plan which does not wait leaves the others behind.
        let may_fetch = (self.elapsed.as_secs() / ROUND.as_secs()) as usize % MASTERS == index;
        let others = self.masters().filter(|(_, it)| may_fetch && it.is_up()).map(|(_, it)| &it.keyrings.present);
        let newer = own.into_iter().chain(others).find(|other| other.generation > present.generation).cloned();
        if let Some(present) = newer {
            self.machines[index].keyrings = Keyrings { proposed: None, present };
        }
    }

    fn check(&self) {
        let restarting = self.machines[..VOTERS].iter().filter(|machine| machine.restart_rounds > 0).count();
        assert!(restarting <= 1, "{restarting} voters restart at once");
        let keyrings = self.masters().map(|(_, machine)| &machine.keyrings.present);
        for (one, other) in keyrings.clone().zip(keyrings.cycle().skip(1)) {
            assert!(one == other || one.generation.abs_diff(other.generation) == 1, "two keyrings are incompatible");
        }
    }
}

impl Master {
    async fn with_fault<T, F: Future<Output = Result<T, Status>>>(&self, write: impl Fn() -> F) -> Result<T, Status> {
        // Concurrent requests all read before the first of them writes.
        tokio::task::yield_now().await;
        let fault = {
            let world = &mut *self.world.lock();
            let fault = world.fault.take_if(|(number, _)| *number == world.writes).map(|(_, fault)| fault);
            world.writes += 1;
            world.has_crashed |= fault.is_some_and(|fault| fault != Fault::Repeat);
            fault
        };
        if matches!(fault, Some(Fault::CrashAfter | Fault::Repeat)) {
            let _ = write().await;
        }
        if matches!(fault, None | Some(Fault::Repeat)) { write().await } else { Err(Status::unavailable("crashed")) }
    }

    /// Probes miss a machine that is about to restart, so they do not report restarts at all: only the lock may prevent overlaps.
    fn offline(&self, count: usize) -> Vec<String> {
        let world = self.world.lock();
        let offline = world.machines[..count].iter().zip(MACHINES).filter(|(it, _)| it.is_offline && !it.is_removed);
        offline.map(|(_, name)| name.to_owned()).collect()
    }
}

#[tonic::async_trait]
impl Cluster for Master {
    type Effect = Box<Proposal>;

    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        self.store.range(request).await
    }

    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        self.with_fault(|| self.store.txn(request.clone())).await
    }

    async fn members(&self) -> Result<Members, Status> {
        let world = self.world.lock();
        Ok(Members {
            cluster_id: world.cluster_id,
            own_id: self.index.to_string(),
            own_name: format!("m{}", self.index),
            is_leader: world.leader == self.index,
            masters: world.masters().map(|(index, _)| (index.to_string(), format!("m{index}"))).collect(),
            witness: Some("w".to_owned()),
        })
    }

    async fn probe_voters(&self) -> Result<(usize, Vec<String>), Status> {
        Ok((VOTERS, self.offline(VOTERS)))
    }

    async fn resyncing_volumes(&self) -> Vec<String> {
        self.world.lock().resyncing_volumes.clone()
    }

    async fn perform(&self, proposal: Box<Proposal>) -> Result<(), Status> {
        let propose = || async {
            let mut world = self.world.lock();
            world.machines[self.index].keyrings.proposed = Some(proposal.keyring.clone());
            if world.progress.0.meta().resource_version != proposal.progress.0.meta().resource_version {
                return Err(Status::aborted("the ConfigMap has changed"));
            }
            world.progress = proposal.progress.clone();
            world.progress.0.meta_mut().resource_version.push('1');
            Ok(())
        };
        self.with_fault(propose).await
    }

    fn now(&self) -> i64 {
        self.world.lock().elapsed.as_secs().try_into().unwrap()
    }
}

#[tonic::async_trait]
impl Machines for Master {
    async fn problems(&self, _: &[String]) -> Vec<String> {
        self.offline(MACHINES.len())
    }

    fn keyrings(&self) -> anyhow::Result<Keyrings> {
        Ok(self.world.lock().machines[self.index].keyrings.clone())
    }

    async fn followers(&self, keyring: &Keyring, _: bool) -> anyhow::Result<Followers> {
        let world = self.world.lock();
        let behind = world.masters().filter(|(_, machine)| machine.keyrings.present != *keyring);
        let masters = behind.map(|(index, _)| Pending::required(MACHINES[index], "is behind"));
        let needs_node = keyring.stage == Stage::NewSigns && world.machines[VOTERS].is_offline;
        let pending = masters.chain(needs_node.then(|| Pending::optional("node n", "is offline"))).collect();
        Ok(Followers { progress: world.progress.clone(), pending })
    }
}
