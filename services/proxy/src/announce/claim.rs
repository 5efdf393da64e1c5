//! What a node does about one load balancer address: holds it, or stands by in case the holder falls silent. Pure.
//!
//! All nodes rank the candidates for an address in the same order. The first one holds it. The others ask whether
//! somebody has it, in the same way as any neighbor would, and take over when no answer comes. So the API takes no part
//! in a takeover. A standby also takes over from a holder that stays less fit than itself.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use super::{fitness::Bid, packet::Mac, relay::Relay};

/// These standbys ask the holder often, and take over at once.
const STANDBYS: usize = 2;
/// How often they ask.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// How often a node asks that holds the address without being the first. Others ask the less often the lower their rank,
/// so that a large cluster does not flood the holder: they count where those before them are on another segment.
const SLOW_PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// Nodes after this one ask as often as it does.
const RANK_MAX: usize = 100;
/// So many answers must be missing.
const MISSING_ANSWERS: u32 = 3;
/// How much longer standbys wait for a holder that restarts. Linux uses a hardware address for 8 s after it has begun to doubt it.
const RESTART_GRACE: Duration = Duration::from_secs(5);
/// How long after a takeover to announce it again: some neighbors may have missed it.
const ANNOUNCE_AGAIN_AFTER: [Duration; 3] =
    [Duration::from_millis(300), Duration::from_secs(1), Duration::from_secs(3)];
/// From then on. Of two nodes that both hold the address, one learns of the other within this time.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(10);
/// Between two announcements against another machine's claim.
const DEFEND_INTERVAL: Duration = Duration::from_millis(200);
/// How long a node with new endpoints leaves the address to others. A pod without a readiness probe is ready before it
/// listens, and would get all connections.
const PREEMPT_DELAY: Duration = Duration::from_secs(30);
/// How many other nodes to remember for an address.
const PEERS_MAX: usize = 128;
/// Nodes agree within this time. Another machine that still claims the address is none of them.
const CONFLICT_AFTER: Duration = Duration::from_secs(20);
/// Claims with more time between them are not one conflict.
const CONFLICT_PAUSE_MAX: Duration = Duration::from_secs(600);
/// Separates the takeovers of standbys that would otherwise act at the same time.
const STAGGER: Duration = Duration::from_millis(250);
/// How long the previous holder keeps its connections.
const RELAY_FOR: Duration = Duration::from_secs(30);
/// The same for a holder that has lost nodes. Its clients must reconnect to reach them.
const RELAY_TO_ISOLATED_FOR: Duration = Duration::from_secs(2);
/// How long a new first candidate waits for a holder to answer.
const DISCOVERY_TIMEOUT: Duration = Duration::from_millis(200);
/// How long it leaves the address to that holder at least, while it installs the relay.
const RELAY_SETUP: Duration = Duration::from_secs(1);

/// A packet to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Announce,
    /// Ask this machine, or all, whether it has the address.
    Probe(Option<Mac>),
}

/// What another machine's claim leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaction {
    None,
    /// This node has given up the address.
    Yielded,
    /// A machine that is no node has the same address.
    Conflict,
}

/// The state of one address on this node.
#[derive(Clone, Debug)]
pub struct Claim {
    /// This node's place among the candidates; `None` if it is none.
    rank: Option<usize>,
    is_held: bool,
    /// When another machine last claimed the address, or when this node began to wait for that.
    heard_at: Instant,
    /// That machine.
    holder: Option<Mac>,
    /// It has said since that it restarts.
    holder_restarts: bool,
    probed_at: Option<Instant>,
    announced_at: Option<Instant>,
    announce_at: Instant,
    /// Announcements since the takeover.
    announcements: usize,
    /// The first claim against this node's own.
    contested_at: Option<Instant>,
    /// Machines that have shown themselves to be nodes.
    peers: BTreeSet<Mac>,
    /// Until then this node takes the address only if nobody answers for it.
    preempt_at: Instant,
    /// Set for an address without a preferred holder: this machine's position among the standbys.
    place: Option<usize>,
    /// Absent while this node's fitness is unknown.
    bid: Option<Bid>,
    /// The bid in the last claim of `holder`.
    holder_bid: Option<Bid>,
    /// Since when every claim of the holder has shown it to be less fit.
    fitter_since: Option<Instant>,
    /// When to take the address from that holder.
    challenge_at: Option<Instant>,
    /// Silence does not lead to a takeover before this time.
    patient_until: Instant,
    relay_until: Instant,
    /// When this node became one of several candidates.
    joined_at: Option<Instant>,
}

impl Claim {
    pub fn new(now: Instant) -> Self {
        Self {
            rank: None,
            is_held: false,
            heard_at: now,
            holder: None,
            holder_restarts: false,
            probed_at: None,
            announced_at: None,
            announce_at: now,
            announcements: 0,
            contested_at: None,
            peers: BTreeSet::new(),
            preempt_at: now,
            place: None,
            bid: None,
            holder_bid: None,
            fitter_since: None,
            challenge_at: None,
            patient_until: now,
            relay_until: now,
            joined_at: None,
        }
    }

    /// Whether this node answers for the address.
    pub fn is_held(&self) -> bool {
        self.is_held
    }

    /// Whether this node is the holder or one of the standbys that take over at once.
    pub fn is_contender(&self) -> bool {
        self.is_held || self.rank.is_some_and(|rank| rank <= STANDBYS)
    }

    pub fn bid(&self) -> Option<Bid> {
        self.bid
    }

    /// Sets this node's fitness. A holder announces a decrease at once.
    pub fn set_bid(&mut self, bid: Option<Bid>, now: Instant) {
        if std::mem::replace(&mut self.bid, bid) > bid {
            (self.fitter_since, self.challenge_at) = (None, None);
            self.announce_at = now;
        }
    }

    /// The machine that may have connections to the address: the holder, or for a while the previous one.
    pub fn relay(&self, now: Instant) -> Option<Relay> {
        let is_needed = if self.is_held { now < self.relay_until } else { self.is_contender() };
        is_needed.then_some(Relay { machine: self.holder_bid?.machine, mac: self.holder? })
    }

    /// Replaces [`Claim::set_rank`] for an address that stays with its holder when an equally fit machine returns.
    pub fn set_place(&mut self, place: Option<usize>, now: Instant) {
        self.place = place;
        self.set_rank(place.map(|_| 1), true, now);
    }

    /// Gives the holder time to answer if this process was too late to ask.
    pub fn discount_pause(&mut self, now: Instant) {
        if self.probed_at.is_some_and(|at| at <= self.heard_at && at + PROBE_INTERVAL * 2 < now) {
            self.patient_until = now + PROBE_INTERVAL * 2;
        }
    }

    /// Notes whether this node has endpoints, and whether other candidates have, where only those can serve the address.
    pub fn set_endpoints(&mut self, has_own: bool, has_others: bool, now: Instant) {
        if !has_others {
            self.preempt_at = now;
        } else if !has_own {
            self.preempt_at = now + PREEMPT_DELAY;
        }
    }

    /// Makes a node that is about to become a candidate look for a holder first, whose connections it would otherwise reset.
    pub fn expect_holder(&mut self, now: Instant) {
        if self.rank.is_none() {
            (self.joined_at, self.probed_at) = (Some(now), None);
            (self.holder, self.holder_bid) = (None, None);
        }
    }

    /// Sets this node's place among the candidates. `is_current` tells whether it knows the cluster's present state.
    ///
    /// A holder that is no longer the first goes on until the first one claims the address. A first one whose endpoints
    /// are new acts as the last standby.
    pub fn set_rank(&mut self, rank: Option<usize>, is_current: bool, now: Instant) {
        if self.rank.is_none() {
            self.heard_at = now;
        }
        let is_delayed = rank == Some(0) && !self.is_held && now < self.preempt_at;
        self.rank = if is_delayed { Some(STANDBYS) } else { rank };
        let is_fit = self.bid.map(|bid| bid.fitness) >= self.holder_bid.map(|bid| bid.fitness);
        let is_prepared = self.joined_at.is_none_or(|at| self.holder.is_some() && at + RELAY_SETUP <= now);
        match self.rank {
            None => (self.is_held, self.fitter_since, self.challenge_at) = (false, None, None),
            Some(0) if is_current && is_fit && is_prepared && !self.is_held => self.take(now),
            Some(_) => {}
        }
    }

    /// Another machine says that it has the address.
    pub fn hear_claim(&mut self, machine: Mac, bid: Option<Bid>, is_current: bool, now: Instant) -> Reaction {
        let quiet_for = now.duration_since(std::mem::replace(&mut self.heard_at, now));
        if self.holder != Some(machine) {
            (self.fitter_since, self.challenge_at) = (None, None);
        }
        (self.holder, self.holder_bid, self.holder_restarts) = (Some(machine), bid, false);
        if !self.is_held {
            self.compare_with_holder(now);
            return Reaction::None;
        }
        let wins = match self.bid.zip(bid) {
            Some((own, other)) if own.fitness != other.fitness || self.place.is_some() => own > other,
            _ => self.rank == Some(0) && is_current,
        };
        if !wins {
            self.is_held = false;
            return Reaction::Yielded;
        }
        self.defend(now);
        if quiet_for > CONFLICT_PAUSE_MAX {
            self.contested_at = None;
        }
        if bid.is_some() || self.peers.contains(&machine) {
            return Reaction::None;
        }
        let contested_at = *self.contested_at.get_or_insert(now);
        if now.duration_since(contested_at) < CONFLICT_AFTER {
            return Reaction::None;
        }
        self.contested_at = Some(now);
        Reaction::Conflict
    }

    /// The holder restarts its process. Its kernel goes on forwarding, and a takeover would end its connections.
    pub fn hear_restart(&mut self) {
        self.holder_restarts = true;
    }

    /// Another node asks all machines for the address: it may have missed who holds it, as others may have.
    pub fn hear_probe(&mut self, now: Instant) {
        if self.is_held {
            self.defend(now);
        }
    }

    /// A machine probes this node alone, as only standbys do: one that wants the address for itself asks all (RFC 5227).
    pub fn hear_standby(&mut self, machine: Mac) {
        // Those that still exist ask again.
        if self.peers.len() >= PEERS_MAX {
            self.peers.clear();
        }
        self.peers.insert(machine);
    }

    /// Announces the address again, as after a change of the interface.
    pub fn announce_again(&mut self, now: Instant) {
        (self.announcements, self.announce_at) = (0, now);
    }

    /// When [`Claim::next_steps`] has something to do.
    pub fn due(&self) -> Option<Instant> {
        let rank = self.rank?;
        Some(match (self.is_held, rank) {
            (true, 0) => self.announce_at,
            (true, _) => self.announce_at.min(self.probe_at(rank)),
            (false, _) => self.take_over_at(rank).min(self.probe_at(rank)),
        })
    }

    /// The packets that are due.
    pub fn next_steps(&mut self, now: Instant) -> Vec<Step> {
        let mut steps = Vec::new();
        if self.due().is_none_or(|due| due > now) {
            return steps;
        }
        let rank = self.rank.unwrap_or_default();
        if !self.is_held && self.take_over_at(rank) <= now {
            self.take(now);
        }
        if self.is_held && self.announce_at <= now {
            let wait = ANNOUNCE_AGAIN_AFTER.get(self.announcements).copied().unwrap_or(ANNOUNCE_INTERVAL);
            self.announcements += 1;
            (self.announced_at, self.announce_at) = (Some(now), now + wait);
            steps.push(Step::Announce);
        }
        // A holder that is not the first asks, too: the first one may be back without having noticed anything.
        if self.probe_at(rank) <= now && !(self.is_held && rank == 0) {
            // Ask all if the last question was not answered: another machine may have the address now.
            let was_answered = self.probed_at.is_some_and(|at| at <= self.heard_at);
            steps.push(Step::Probe(self.holder.filter(|_| was_answered && !self.is_held)));
            self.probed_at = Some(now);
        }
        steps
    }

    fn probe_at(&self, rank: usize) -> Instant {
        let interval = if self.is_held { SLOW_PROBE_INTERVAL } else { probe_interval(rank) };
        self.probed_at.map_or(self.heard_at, |at| at + interval)
    }

    /// Each standby gives the one before it time to take over.
    fn take_over_at(&self, rank: usize) -> Instant {
        if rank == 0 && self.joined_at.is_some() && self.holder.is_none() {
            // Counted from the probe, which a busy process may send late.
            return self.probed_at.unwrap_or(self.heard_at + PROBE_INTERVAL * MISSING_ANSWERS) + DISCOVERY_TIMEOUT;
        }
        let head_start = if rank == STANDBYS { PROBE_INTERVAL } else { Duration::ZERO };
        let grace = if self.holder_restarts { RESTART_GRACE } else { Duration::ZERO };
        let silence = probe_interval(rank) * MISSING_ANSWERS;
        // Standbys whose gateway is serving go first.
        let [serves, served] = [self.bid, self.holder_bid].map(|bid| bid.is_some_and(|it| it.fitness.serves_gateway));
        let deference = if served && !serves { silence } else { Duration::ZERO };
        let delay = grace + silence + head_start + deference + stagger(self.place);
        let after_silence = self.patient_until.max(self.heard_at + delay);
        self.challenge_at.map_or(after_silence, |at| at.min(after_silence))
    }

    /// Only a fresh claim starts a takeover, so an outdated bid cannot cause one.
    fn compare_with_holder(&mut self, now: Instant) {
        match self.bid.zip(self.holder_bid) {
            Some((own, holder)) if own.fitness > holder.fitness && self.is_contender() => {
                let since = *self.fitter_since.get_or_insert(now);
                if self.challenge_at.is_none() && since + own.fitness.hold_down(holder.fitness) <= now {
                    let defers =
                        !holder.fitness.is_running && holder.fitness.serves_gateway && !own.fitness.serves_gateway;
                    let deference = if defers { PROBE_INTERVAL * MISSING_ANSWERS } else { Duration::ZERO };
                    self.challenge_at = Some(now + deference + stagger(self.place.or(self.rank)));
                }
            }
            _ => (self.fitter_since, self.challenge_at) = (None, None),
        }
    }

    fn take(&mut self, now: Instant) {
        (self.is_held, self.holder_restarts, self.contested_at) = (true, false, None);
        (self.fitter_since, self.challenge_at) = (None, None);
        // The clients of a failed holder recover sooner if their connections are reset.
        let is_alive = now < self.heard_at + PROBE_INTERVAL * MISSING_ANSWERS;
        let is_isolated = self.bid.zip(self.holder_bid).is_some_and(|(own, holder)| {
            holder.fitness.is_running && holder.fitness.reachable_nodes < own.fitness.reachable_nodes
        });
        let relay_for = if is_isolated { RELAY_TO_ISOLATED_FOR } else { RELAY_FOR };
        self.relay_until = if is_alive { now + relay_for } else { now };
        self.announce_again(now);
    }

    fn defend(&mut self, now: Instant) {
        let earliest = self.announced_at.map_or(now, |at| now.max(at + DEFEND_INTERVAL));
        self.announce_at = self.announce_at.min(earliest);
    }
}

fn stagger(position: Option<usize>) -> Duration {
    STAGGER * u32::try_from(position.unwrap_or_default().min(RANK_MAX)).unwrap_or_default()
}

fn probe_interval(rank: usize) -> Duration {
    match u32::try_from(rank.min(RANK_MAX)) {
        Ok(low) if rank > STANDBYS => SLOW_PROBE_INTERVAL * low,
        _ => PROBE_INTERVAL,
    }
}

#[cfg(test)]
#[path = "claim_tests.rs"]
mod tests;
