//! The simulation itself: time, faults, recovery, and the final check of the history.

use std::{collections::BTreeMap, sync::atomic::Ordering, time::Duration};

use linearizability::{History, Range, Recorder, Request, WatchOptions};
use proto::forestay::raft::v1::{Joiner, Peer, change_members_request::Change};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{
    super::{super::Timing, seeded_runtime},
    clients::{Client, Known, Listener},
    faults::{self, Fault},
    hosts::{Host, deliver, start_founders},
    invariants::{self, Invariant},
    lease_client::LeaseClient,
    lease_clock::LeaseClock,
    network::SimulatedNetwork,
};

pub const TICK: Duration = Duration::from_millis(2);

/// Ticks with faults, and ticks the store may take to recover.
const BREAK: u64 = 1_500;
const COME_BACK: u64 = 10_000;

/// How long a membership change may continue after the faults have ended.
const CHANGES: u64 = 1_000;

/// Average ticks between two faults.
const CALM: u32 = 60;

const CLIENTS: usize = 4;

/// From this seed on, one of the three members is a witness.
pub const FIRST_WITH_WITNESS: u64 = 1_000_000;

/// Statistics of a run. They are equal for equal seeds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    pub seeds: u64,
    pub requests: u64,
    pub written: u64,
    pub lost: u64,
    pub revisions: u64,
    pub compacted: u64,
    pub watches: u64,
    pub events: u64,
    pub crashes: u64,
    pub snapshots: u64,
    pub messages: u64,
    pub terms: u64,
    pub replaced: u64,
    /// Leases that expired.
    pub leases: u64,
    /// A hash of all members' states, sampled every 100 ticks.
    pub trace: u64,
}

impl Outcome {
    fn counts(&mut self) -> [&mut u64; 13] {
        [
            &mut self.requests,
            &mut self.written,
            &mut self.lost,
            &mut self.revisions,
            &mut self.compacted,
            &mut self.watches,
            &mut self.events,
            &mut self.crashes,
            &mut self.snapshots,
            &mut self.messages,
            &mut self.terms,
            &mut self.replaced,
            &mut self.leases,
        ]
    }

    pub fn add(&mut self, other: &Outcome) {
        self.seeds += 1;
        let mut other = other.clone();
        for (sum, count) in self.counts().into_iter().zip(other.counts()) {
            *sum += *count;
        }
    }

    /// For [`Outcome::read`] in another process.
    pub fn written_out(&self) -> String {
        let mut all = self.clone();
        let counts: Vec<String> = all.counts().into_iter().map(|count| count.to_string()).collect();
        format!("{} {}", counts.join(" "), self.trace)
    }

    pub fn read(line: &str) -> Option<Outcome> {
        let mut words = line.split(' ').map(|word| word.parse().ok());
        let mut outcome = Outcome::default();
        for count in outcome.counts() {
            *count = words.next()??;
        }
        outcome.trace = words.next()??;
        Some(outcome)
    }

    /// Makes sure that the runs did enough: a simulation without load passes every check.
    pub fn assert_worth(&self) {
        let each = |count: u64| count / self.seeds.max(1);
        assert!(each(self.written) >= 30, "hardly anything was written: {self:?}");
        assert!(each(self.crashes) >= 3, "hardly anything crashed: {self:?}");
        assert!(each(self.events) >= 100, "hardly anything was watched: {self:?}");
        assert!(self.snapshots > self.seeds / 4, "hardly anybody was filled by a snapshot: {self:?}");
        assert!(self.compacted > self.seeds, "hardly anything was compacted: {self:?}");
        assert!(self.replaced > self.seeds / 10, "hardly anybody was replaced: {self:?}");
        assert!(self.leases > self.seeds / 4, "hardly any lease ended: {self:?}");
    }
}

pub struct Simulation {
    seed: u64,
    now: u64,
    rng: StdRng,
    net: SimulatedNetwork,
    hosts: Vec<Host>,
    /// When a stopped host restarts.
    restarts: BTreeMap<u64, u64>,
    /// Hosts whose power fails with the next sync: ticks until the restart, and the part of the batch that survives.
    torn: BTreeMap<u64, (u64, u32)>,
    /// How often each host was started.
    lives: BTreeMap<u64, u64>,
    clients: Vec<Client>,
    listeners: Vec<Listener>,
    /// In every other run.
    lease_client: Option<LeaseClient>,
    lease_clock: LeaseClock,
    recorder: Recorder,
    known: Known,
    invariants: Vec<Box<dyn Invariant>>,
    outcome: Outcome,
}

/// A short log, so that slow members need a snapshot.
pub fn timing() -> Timing {
    Timing {
        heartbeat: Duration::from_millis(40),
        election_min: Duration::from_millis(150),
        election_max: Duration::from_millis(300),
        snapshot_entries: 20,
        log_kept: 5,
        ..Timing::default()
    }
}

impl Simulation {
    pub fn new(seed: u64) -> Simulation {
        seeded_runtime::set_seed(seed);
        let mut rng = StdRng::seed_from_u64(seed);
        let net = SimulatedNetwork::new(rng.random());
        let lease_clock = LeaseClock::default();
        let hosts = start_founders(&net, &lease_clock, &timing(), seed >= FIRST_WITH_WITNESS);
        Simulation {
            seed,
            now: 0,
            net,
            lives: hosts.iter().map(|host| (host.id, 1)).collect(),
            hosts,
            restarts: BTreeMap::new(),
            torn: BTreeMap::new(),
            clients: (0..CLIENTS).map(Client::new).collect(),
            // Two that watch everything from the start. Others, which watch past revisions, come and go.
            listeners: (20..22).map(|id| Listener::new(id, WatchOptions::all(2), u64::MAX)).collect(),
            lease_client: seed.is_multiple_of(2).then(|| LeaseClient::new(lease_clock.clone())),
            recorder: Recorder::at_revision(1),
            known: Known { newest: 1, ..Known::default() },
            invariants: invariants::all(lease_clock.clone()),
            lease_clock,
            outcome: Outcome::default(),
            rng,
        }
    }

    pub fn run(mut self) -> Outcome {
        for _ in 0..BREAK {
            if self.rng.random_range(0..CALM) == 0 {
                let ids: Vec<u64> = self.hosts.iter().map(|host| host.id).collect();
                let fault = faults::next(&mut self.rng, &ids);
                self.tell(&format!("{fault:?}"));
                self.fault(fault);
            }
            self.restart();
            self.tick(true);
        }
        self.heal();
        self.come_back();
        if self.seed >= FIRST_WITH_WITNESS {
            self.lose_any_one();
        }
        self.judge()
    }

    fn tell(&self, what: &str) {
        println!("{:>6} {what}", self.now);
    }

    fn host(&mut self, id: u64) -> Option<&mut Host> {
        self.hosts.iter_mut().find(|host| host.id == id)
    }

    fn tick(&mut self, has_load: bool) {
        self.now += 1;
        self.lease_clock.pass(self.hosts.iter().map(|host| host.rate).fold(1_000, u64::max));
        for due in self.net.due(self.now) {
            deliver(due, &self.hosts, &self.net);
        }
        for host in &mut self.hosts {
            host.run(TICK);
        }
        self.lose_power();
        for invariant in &mut self.invariants {
            invariant.look(&self.hosts);
        }
        self.let_clients(has_load);
        self.let_listeners();
        if self.now.is_multiple_of(100) {
            self.trace();
        }
    }

    fn trace(&mut self) {
        let mut mix = |word: u64| {
            self.outcome.trace = (self.outcome.trace.rotate_left(7) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        };
        mix(self.net.sent());
        for host in &self.hosts {
            let position = host.position().unwrap_or_default();
            let term = host.raft_node().map_or(0, |raft_node| raft_node.status().term);
            mix(term);
            mix(position.applied.map_or(0, |id| id.index));
            mix(position.digest);
            self.outcome.terms = self.outcome.terms.max(term);
        }
    }

    fn let_clients(&mut self, has_load: bool) {
        for client in &mut self.clients {
            let hosts = &self.hosts;
            let is_up = |id: u64| hosts.iter().any(|host| host.id == id && host.life.is_some());
            client.hear(self.now, is_up, &self.recorder, &mut self.known);
            if !has_load || !client.is_idle() || self.rng.random_range(0..6) > 0 {
                continue;
            }
            let chosen = self.rng.random_range(0..hosts.len());
            let request = client.idea(&mut self.rng, &mut self.known);
            client.ask(self.now, &hosts[chosen], request, &self.recorder);
        }
        if let Some(lease_client) = &mut self.lease_client {
            let hosts = &self.hosts;
            let is_up = |id: u64| hosts.iter().any(|host| host.id == id && host.life.is_some());
            lease_client.hear(self.now, is_up, &mut self.rng, &self.recorder);
            let chosen = self.rng.random_range(0..hosts.len());
            lease_client.ask(self.now, &hosts[chosen], has_load, &self.recorder);
        }
    }

    fn let_listeners(&mut self) {
        if self.rng.random_range(0..150) == 0 && self.listeners.len() < 5 {
            let start = self.rng.random_range((self.known.compacted - 5).max(1)..=self.known.newest + 3);
            let range = match self.rng.random_range(0..3) {
                0 => Range::one("k1"),
                1 => Range { key: "k2".to_owned(), end: Some("k5".to_owned()) },
                _ => Range::all(),
            };
            let interest = WatchOptions {
                range,
                previous: self.rng.random_range(0..2) == 0,
                puts: self.rng.random_range(0..4) > 0,
                deletes: self.rng.random_range(0..4) > 0,
                ..WatchOptions::all(start)
            };
            self.listeners.push(Listener::new(30, interest, self.now + 400));
        }
        let now = self.now;
        self.listeners.retain_mut(|listener| {
            let stays = listener.until > now;
            if !stays {
                listener.end();
            }
            stays
        });
        for listener in &mut self.listeners {
            let hosts = &self.hosts;
            let lives = &self.lives;
            let life = |id: u64| hosts.iter().any(|host| host.id == id && host.life.is_some()).then(|| lives[&id]);
            if listener.listens(life) {
                continue;
            }
            let chosen = &hosts[self.rng.random_range(0..hosts.len())];
            if let Some(life) = &chosen.life {
                listener.listen(chosen.id, lives[&chosen.id], life, &self.recorder);
            }
        }
    }

    fn fault(&mut self, fault: Fault) {
        let others: Vec<u64> = self.hosts.iter().map(|host| host.id).collect();
        match fault {
            Fault::NetworkFaults(faults) => self.net.faults(faults),
            Fault::Part(id) => others.iter().for_each(|other| {
                self.net.cut(id, *other);
                self.net.cut(*other, id);
            }),
            Fault::Deafen(id) => others.iter().for_each(|other| self.net.cut(*other, id)),
            Fault::Mute(id) => others.iter().for_each(|other| self.net.cut(id, *other)),
            Fault::Split(one, other) => {
                self.net.cut(one, other);
                self.net.cut(other, one);
            }
            Fault::Heal => self.net.heal(),
            Fault::Kill(id, ticks) => self.crash(id, ticks, None),
            Fault::CutPower(id, ticks, part) => self.crash(id, ticks, Some(part)),
            Fault::CutAllPower(part) => {
                for id in others {
                    let ticks = self.rng.random_range(1..50);
                    self.crash(id, ticks, Some(part));
                }
            }
            Fault::Tear(id, ticks, part) => {
                if let Some(host) = self.host(id).filter(|host| host.life.is_some()) {
                    host.fail_next_sync(true);
                    self.torn.insert(id, (ticks, part));
                }
            }
            Fault::Pause(id, ticks) => {
                if let Some(host) = self.host(id) {
                    host.paused = ticks;
                }
            }
            Fault::Jump(id, by) => {
                self.lease_clock.pass((by.as_micros() * 1_000 / TICK.as_micros()) as u64);
                if let Some(host) = self.host(id) {
                    host.jump(by);
                }
            }
            Fault::Rate(id, rate) => {
                if let Some(host) = self.host(id) {
                    host.rate = rate;
                }
            }
            Fault::Slow(id, sync_latency) => {
                if let Some(host) = self.host(id) {
                    host.data_dir.log.set_fault(Some(engine::Fault::Slow(sync_latency)));
                }
            }
            Fault::Fill(id, ticks) => {
                let until = self.now + ticks;
                if let Some(host) = self.host(id).filter(|host| host.is_up()) {
                    host.data_dir.log.set_fault(Some(engine::Fault::Full));
                    self.restarts.insert(id, until);
                }
            }
            Fault::TransferLeadership => self.transfer_leadership(),
            Fault::Replace => self.replace(),
        }
    }

    fn crash(&mut self, id: u64, ticks: u64, part: Option<u32>) {
        let until = self.now + ticks;
        let Some(host) = self.host(id).filter(|host| host.is_up()) else { return };
        host.crash(part);
        self.restarts.insert(id, until);
        self.outcome.crashes += 1;
    }

    /// Stops hosts whose power failed during a sync, before they can send anything.
    fn lose_power(&mut self) {
        let gone: Vec<u64> = self.hosts.iter().filter(|host| host.lost_power()).map(|host| host.id).collect();
        for id in gone {
            if let Some((ticks, part)) = self.torn.remove(&id) {
                self.tell(&format!("{id} loses power in a sync"));
                self.crash(id, ticks, Some(part));
            }
        }
    }

    fn restart(&mut self) {
        let now = self.now;
        let due: Vec<u64> = self.restarts.iter().filter(|(_, at)| **at <= now).map(|(id, _)| *id).collect();
        for id in due {
            self.restarts.remove(&id);
            self.tell(&format!("{id} starts"));
            let (net, lease_clock) = (self.net.clone(), self.lease_clock.clone());
            if let Some(host) = self.host(id) {
                // A host with a full disk may still run.
                host.crash(None);
                host.start(&net, &lease_clock, None);
            }
            *self.lives.entry(id).or_default() += 1;
        }
    }

    fn transfer_leadership(&mut self) {
        let leader = self.hosts.iter().find(|host| host.raft_node().is_some_and(|raft_node| raft_node.is_leader()));
        if let Some(life) = leader.and_then(|host| host.life.as_ref()) {
            let raft_node = life.member.raft_node.clone();
            life.spawn(async move {
                // There may be no follower that takes over.
                let _ = raft_node.transfer_leadership(None, Duration::from_secs(1)).await;
            });
        }
    }

    /// Adds a new host, promotes it and removes the oldest one, whatever faults happen meanwhile.
    fn replace(&mut self) {
        if self.hosts.len() > 3 {
            return;
        }
        let asked = &self.hosts[self.rng.random_range(0..self.hosts.len())];
        let (Some(life), oldest) = (&asked.life, self.hosts[0].id) else { return };
        let id = self.lives.len() as u64 + 1;
        let peer = Peer { peer_urls: vec![format!("http://m{id}")], name: format!("m{id}"), ..Peer::default() };
        let raft_node = life.member.raft_node.clone();
        life.spawn(async move {
            let add = Change::Add(Joiner { member_id: id, peer: Some(peer) });
            if raft_node.change_members(add).await.is_err() {
                return;
            }
            for _ in 0..50 {
                tokio::time::sleep(Duration::from_millis(20)).await;
                if raft_node.change_members(Change::Promote(id)).await.is_ok() {
                    break;
                }
            }
            let _ = raft_node.change_members(Change::Remove(oldest)).await;
        });
        let mut host = Host::new(id, timing());
        host.start(&self.net, &self.lease_clock, None);
        self.hosts.push(host);
        self.lives.insert(id, 1);
        self.outcome.replaced += 1;
    }

    fn heal(&mut self) {
        self.tell("everything heals");
        self.net.heal();
        let ids: Vec<u64> = self.hosts.iter().map(|host| host.id).collect();
        for host in &mut self.hosts {
            (host.paused, host.rate) = (0, 1_000);
            host.data_dir.log.set_fault(None);
            host.fail_next_sync(false);
        }
        for id in ids {
            if let Some(at) = self.restarts.get_mut(&id) {
                *at = 0;
            }
        }
        self.restart();
    }

    /// Cuts the power of one host under load. Writes must go on without it.
    fn lose_any_one(&mut self) {
        // Clients that ask a host which never joined wait until their timeout, and would write too little.
        self.retire();
        for _ in 0..100 {
            self.tick(true);
        }
        // Faults may have left a replacement half done.
        if self.voters().len() >= 2 {
            let lost = self.hosts[self.rng.random_range(0..self.hosts.len())].id;
            self.tell(&format!("{lost} is lost"));
            self.crash(lost, 0, Some(0));
            // So many that it needs a snapshot afterwards.
            self.write(2 * (timing().snapshot_entries + timing().log_kept), self.now + COME_BACK);
            self.restart();
        }
        self.come_back();
    }

    fn write(&mut self, count: u64, until: u64) {
        let before = self.known.written;
        while self.known.written < before + count {
            assert!(self.now < until, "the store does not come back: no writes within {COME_BACK} ticks");
            self.tick(true);
        }
    }

    /// Waits until writes succeed and all members have the same state.
    fn come_back(&mut self) {
        let (healed, until) = (self.now, self.now + COME_BACK);
        self.write(10, until);
        while !self.is_settled() {
            assert!(self.now < until, "members do not agree within {COME_BACK} ticks: {:?}", self.leaders());
            self.tick(false);
            if self.now > healed + CHANGES {
                self.retire();
            }
        }
        // A final read from each member.
        let voters = self.voters();
        let ids: Vec<u64> = self.hosts.iter().map(|host| host.id).filter(|id| voters.contains(id)).collect();
        for id in ids {
            let request = Request::Get { range: Range::all(), revision: 0, serializable: false };
            let Some(host) = self.hosts.iter().find(|host| host.id == id) else { continue };
            self.clients[0].ask(self.now, host, request, &self.recorder);
            while !self.clients[0].is_idle() {
                self.tick(false);
            }
        }
    }

    /// Whether all requests have finished and all members have the same state.
    fn is_settled(&self) -> bool {
        let mut leaders = self.hosts.iter().filter_map(Host::raft_node).filter(|raft_node| raft_node.is_leader());
        let is_changed = leaders.all(|raft_node| raft_node.joint_membership().is_none());
        self.clients.iter().all(Client::is_idle)
            && self.lease_client.as_ref().is_none_or(|lease_client| !lease_client.is_bound())
            && is_changed
            && self.agree()
            && self.all_heard()
    }

    /// Stops hosts that are not members any more, or never became one.
    fn retire(&mut self) {
        let leaders = self.hosts.iter().filter_map(Host::raft_node).filter(|raft_node| raft_node.is_leader());
        let Some(leader) = leaders.max_by_key(|raft_node| raft_node.leading_term()).cloned() else { return };
        for host in self.hosts.iter_mut().filter(|host| !leader.is_member(host.id)) {
            host.life = None;
        }
    }

    /// The voters with data, as the leader knows them.
    fn voters(&self) -> Vec<u64> {
        let raft_nodes = self.hosts.iter().filter_map(Host::raft_node);
        let leaders = raft_nodes.filter(|raft_node| raft_node.is_leader());
        let leader = leaders.max_by_key(|raft_node| raft_node.leading_term());
        leader.map_or_else(Vec::new, |raft_node| {
            let members = raft_node.members();
            members.into_iter().filter(|(.., is_learner)| !is_learner).map(|(id, ..)| id).collect()
        })
    }

    fn leaders(&self) -> Vec<(u64, Option<u64>, u64, i64)> {
        let voters = self.voters();
        let members = self.hosts.iter().filter(|host| voters.contains(&host.id));
        members
            .map(|host| {
                let position = host.position().unwrap_or_default();
                let leader = host.raft_node().and_then(|raft_node| raft_node.leader());
                (host.id, leader, position.applied.map_or(0, |id| id.index), position.revision)
            })
            .collect()
    }

    fn agree(&self) -> bool {
        let leaders = self.leaders();
        !leaders.is_empty() && leaders.windows(2).all(|pair| pair[0].2 == pair[1].2)
    }

    fn all_heard(&self) -> bool {
        let newest = self.known.newest;
        self.listeners
            .iter()
            .filter(|listener| listener.until == u64::MAX)
            .all(|listener| listener.heard.load(Ordering::SeqCst) >= newest)
    }

    fn judge(mut self) -> Outcome {
        let history: History = self.recorder.history();
        let story =
            linearizability::check(&history).unwrap_or_else(|violation| panic!("seed {}: {violation}", self.seed));
        let outcome = &mut self.outcome;
        outcome.requests = history.operations.len() as u64;
        outcome.lost = history.operations.iter().filter(|operation| operation.returned.is_none()).count() as u64;
        outcome.written = self.known.written;
        outcome.revisions = story.revision() as u64;
        outcome.compacted = story.compacted() as u64;
        outcome.watches = history.watches.len() as u64;
        outcome.events = history.watches.iter().map(|watch| watch.events().count() as u64).sum();
        outcome.snapshots = self.net.snapshots();
        outcome.messages = self.net.sent();
        outcome.leases = self.lease_clock.terms().iter().filter(|(_, term)| term.ended.is_some()).count() as u64;
        self.outcome
    }
}
