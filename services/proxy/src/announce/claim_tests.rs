use proptest::prelude::*;

use super::*;
use crate::announce::{
    fitness::{Fitness, with_bid},
    packet::{self, Message},
};

/// The shortest time between two packets.
const TICK: Duration = Duration::from_millis(10);

/// Nodes on one network segment, ranked by number, with one address between them.
struct Segment {
    now: Instant,
    nodes: Vec<Node>,
    /// The longest time without a holder, and with more than one.
    without: Duration,
    with_several: Duration,
}

struct Node {
    claim: Claim,
    is_on: bool,
    is_linked: bool,
    /// Whether it has a connection to the API.
    is_current: bool,
    /// As the API has it.
    is_ready: bool,
}

impl Node {
    fn is_reachable(&self) -> bool {
        self.is_on && self.is_linked
    }
}

fn mac(node: usize) -> Mac {
    Mac([2, 0, 0, 0, 0, node.try_into().unwrap()])
}

impl Segment {
    fn new(nodes: usize) -> Self {
        let now = Instant::now();
        let node = |_| Node { claim: Claim::new(now), is_on: true, is_linked: true, is_current: true, is_ready: true };
        let nodes = (0..nodes).map(node).collect();
        let mut segment = Self { now, nodes, without: Duration::ZERO, with_several: Duration::ZERO };
        segment.rank();
        segment
    }

    /// Nodes with a connection to the API learn which nodes are ready.
    fn rank(&mut self) {
        let ready: Vec<usize> = (0..self.nodes.len()).filter(|at| self.nodes[*at].is_ready).collect();
        for (at, node) in self.nodes.iter_mut().enumerate().filter(|(_, node)| node.is_on && node.is_current) {
            node.claim.set_rank(ready.iter().position(|ready| *ready == at), true, self.now);
        }
    }

    /// The API notices which nodes have no power.
    fn notice(&mut self) {
        self.nodes.iter_mut().for_each(|node| node.is_ready = node.is_on);
        self.rank();
    }

    fn switch(&mut self, at: usize, is_on: bool) {
        let now = self.now;
        let node = &mut self.nodes[at];
        if is_on && !node.is_on {
            node.claim = Claim::new(now);
        }
        node.is_on = is_on;
        self.rank();
    }

    fn holders(&self) -> Vec<usize> {
        let is_holder = |at: &usize| self.nodes[*at].is_reachable() && self.nodes[*at].claim.is_held();
        (0..self.nodes.len()).filter(is_holder).collect()
    }

    fn run(&mut self, duration: Duration) {
        let (end, mut without, mut with_several) = (self.now + duration, Duration::ZERO, Duration::ZERO);
        (self.without, self.with_several) = (Duration::ZERO, Duration::ZERO);
        while self.now < end {
            for at in 0..self.nodes.len() {
                let node = &mut self.nodes[at];
                let steps = if node.is_on { node.claim.next_steps(self.now) } else { Vec::new() };
                for step in steps.into_iter().filter(|_| self.nodes[at].is_linked).collect::<Vec<_>>() {
                    self.deliver(at, step);
                }
            }
            let holders = self.holders().len();
            // Nothing changes until a node has something to do.
            let due = self.nodes.iter().filter(|node| node.is_on).filter_map(|node| node.claim.due()).min();
            let next = due.map_or(end, |due| due.min(end)).max(self.now + TICK);
            let step = next - self.now;
            without = if holders == 0 { without + step } else { Duration::ZERO };
            with_several = if holders > 1 { with_several + step } else { Duration::ZERO };
            (self.without, self.with_several) = (self.without.max(without), self.with_several.max(with_several));
            self.now = next;
        }
    }

    fn deliver(&mut self, from: usize, step: Step) {
        let (now, bid) = (self.now, self.nodes[from].claim.bid());
        for at in (0..self.nodes.len()).filter(|at| *at != from) {
            let node = &mut self.nodes[at];
            if !node.is_reachable() {
                continue;
            }
            match step {
                Step::Announce => _ = node.claim.hear_claim(mac(from), bid, node.is_current, now),
                Step::Probe(target) if target.is_none_or(|target| target == mac(at)) && node.claim.is_held() => {
                    if target.is_none() {
                        node.claim.hear_probe(now);
                    }
                    let answer = node.claim.bid();
                    let asking = &mut self.nodes[from];
                    asking.claim.hear_claim(mac(at), answer, asking.is_current, now);
                }
                Step::Probe(_) => {}
            }
        }
    }
}

const FIT: Fitness =
    Fitness { is_running: true, serves_gateway: true, reachable_nodes: 3, is_schedulable: true, has_quorum: true };

impl Segment {
    /// Three masters with a virtual address, which the first one holds.
    fn of_masters() -> Self {
        let mut segment = Self::new(3);
        (0..3).for_each(|at| segment.start_master(at, FIT));
        assert_eq!(segment.holders_after(10.0), [0]);
        segment
    }

    fn start_master(&mut self, at: usize, fitness: Fitness) {
        self.nodes[at].claim = Claim::new(self.now);
        self.nodes[at].is_on = true;
        self.nodes[at].claim.set_place(Some(at), self.now);
        self.set_fitness(at, fitness);
    }

    fn set_fitness(&mut self, at: usize, fitness: Fitness) {
        let machine = std::net::IpAddr::from([10, 0, 0, mac(at).0[5]]);
        self.nodes[at].claim.set_bid(Some(Bid { fitness, machine }), self.now);
    }

    fn holders_after(&mut self, time: f64) -> Vec<usize> {
        self.run(seconds(time));
        self.holders()
    }
}

#[test]
fn claims_carry_their_bid() {
    for address in ["192.0.2.7", "2001:db8::7"].map(|address| address.parse::<std::net::IpAddr>().unwrap()) {
        let bid = Some(Bid { fitness: Fitness { is_schedulable: false, ..FIT }, machine: address });
        for frame in packet::announcement(address, mac(1)) {
            assert_eq!(packet::read(&with_bid(frame, bid)), [Message::Claim(address, mac(1), bid)]);
        }
    }
}

#[test]
fn virtual_address_fails_over_to_a_serving_gateway_and_stays_there() {
    let mut segment = Segment::of_masters();
    segment.set_fitness(1, Fitness { serves_gateway: false, ..FIT });
    segment.nodes[0].is_on = false;
    assert_eq!(segment.holders_after(2.1), [2]);
    assert_eq!(segment.nodes[2].claim.relay(segment.now), None);
    segment.start_master(0, FIT);
    assert_eq!(segment.holders_after(60.0), [2]);
}

#[test]
fn drained_or_stopping_holder_hands_over_and_keeps_its_connections() {
    for fitness in [Fitness { is_schedulable: false, ..FIT }, Fitness { is_running: false, ..FIT }] {
        let mut segment = Segment::of_masters();
        segment.set_fitness(0, fitness);
        assert_eq!((segment.holders_after(1.0), segment.without), (vec![1], Duration::ZERO));
        assert_eq!(segment.nodes[1].claim.relay(segment.now).map(|relay| relay.mac), Some(mac(0)));
        assert_eq!(segment.nodes[1].claim.relay(segment.now + RELAY_FOR), None);
    }
}

#[test]
fn fault_that_affects_all_masters_does_not_move_the_address() {
    let mut segment = Segment::of_masters();
    for at in 0..3 {
        segment.set_fitness(at, Fitness { reachable_nodes: 2, has_quorum: false, ..FIT });
        segment.run(seconds(0.6));
    }
    assert_eq!(segment.holders_after(60.0), [0]);
}

#[test]
fn pool_address_avoids_a_broken_link_until_it_is_repaired() {
    let mut segment = Segment::new(3);
    for (at, reachable_nodes) in [(0, 2), (1, 2), (2, 3)] {
        segment.set_fitness(at, Fitness { reachable_nodes, ..FIT });
    }
    assert_eq!(segment.holders_after(3.0), [2]);
    segment.rank();
    assert_eq!(segment.holders(), [2]);
    segment.set_fitness(0, FIT);
    segment.rank();
    assert_eq!(segment.holders_after(1.0), [0]);
}

#[test]
fn isolated_holder_yields_once_and_loses_its_connections() {
    let mut segment = Segment::of_masters();
    for (at, reachable_nodes) in [(0, 1), (1, 2), (2, 2)] {
        segment.set_fitness(at, Fitness { reachable_nodes, ..FIT });
    }
    assert_eq!(segment.holders_after(5.0), [1]);
    assert_eq!(segment.nodes[1].claim.relay(segment.now), None);
    for _ in 0..300 {
        assert_eq!(segment.holders_after(0.1), [1]);
    }
    (0..3).for_each(|at| segment.set_fitness(at, FIT));
    assert_eq!(segment.holders_after(30.0), [1]);
}

#[test]
fn returning_node_relays_the_connections_of_the_holder() {
    let mut segment = Segment::new(2);
    let restart = |segment: &mut Segment| {
        (segment.nodes[0].claim, segment.nodes[0].is_on) = (Claim::new(segment.now), true);
        segment.nodes[0].claim.expect_holder(segment.now);
        (0..2).for_each(|at| segment.set_fitness(at, FIT));
        segment.rank();
    };
    restart(&mut segment);
    assert_eq!(segment.holders_after(0.3), [0], "an address without a holder is taken promptly");
    segment.switch(0, false);
    segment.run(seconds(5.0));
    restart(&mut segment);
    assert_eq!(segment.holders_after(2.0), [1]);
    segment.rank();
    assert_eq!(segment.holders_after(0.1), [0]);
    assert_eq!(segment.nodes[0].claim.relay(segment.now).map(|relay| relay.mac), Some(mac(1)));
}

#[test]
fn paused_standby_probes_before_it_takes_over() {
    let mut segment = Segment::of_masters();
    let (claim, later) = (&mut segment.nodes[1].claim, segment.now + seconds(5.0));
    claim.discount_pause(later);
    assert_eq!(claim.next_steps(later), [Step::Probe(Some(mac(0)))]);
}

fn seconds(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

#[test]
fn the_next_node_takes_over_within_two_seconds_of_a_power_cut_and_gives_the_address_back() {
    let mut segment = Segment::new(4);
    segment.run(seconds(5.0));
    assert_eq!((segment.holders(), segment.with_several), (vec![0], Duration::ZERO));
    segment.switch(0, false);
    segment.run(seconds(2.0));
    assert_eq!(segment.holders(), [1]);
    segment.run(seconds(20.0));
    assert_eq!((segment.holders(), segment.without), (vec![1], Duration::ZERO));
    segment.switch(0, true);
    segment.run(seconds(5.0));
    assert_eq!((segment.holders(), segment.without, segment.with_several), (vec![0], Duration::ZERO, Duration::ZERO));
}

#[test]
fn standbys_wait_six_seconds_for_a_holder_that_restarts_and_only_once() {
    let mut segment = Segment::new(3);
    let restart = |segment: &mut Segment| {
        segment.run(seconds(5.0));
        segment.deliver(0, Step::Announce);
        segment.nodes[1..].iter_mut().for_each(|node| node.claim.hear_restart());
        segment.switch(0, false);
        segment.run(seconds(6.4));
        assert!(segment.holders().is_empty());
    };
    restart(&mut segment);
    segment.run(seconds(0.2));
    assert_eq!(segment.holders(), [1]);
    segment.switch(0, true);
    restart(&mut segment);
    segment.switch(0, true);
    segment.run(seconds(1.0));
    segment.switch(0, false);
    segment.run(seconds(2.0));
    assert_eq!(segment.holders(), [1]);
}

#[test]
fn two_nodes_may_lose_power_at_once() {
    let mut segment = Segment::new(4);
    segment.run(seconds(5.0));
    segment.switch(0, false);
    segment.switch(1, false);
    segment.run(seconds(2.6));
    assert_eq!(segment.holders(), [2]);
}

/// As where those before it have another build, or are on another segment.
#[test]
fn the_last_node_takes_the_address_if_no_other_one_answers() {
    let mut segment = Segment::new(6);
    (0..5).for_each(|at| segment.switch(at, false));
    segment.run(seconds(35.0));
    assert_eq!(segment.holders(), [5]);
}

#[test]
fn a_change_of_the_candidates_moves_the_address_at_once() {
    let mut segment = Segment::new(3);
    segment.run(seconds(5.0));
    segment.nodes[0].is_ready = false;
    segment.rank();
    segment.run(seconds(1.0));
    assert_eq!((segment.holders(), segment.without, segment.with_several), (vec![1], Duration::ZERO, Duration::ZERO));
}

/// It does not learn that another node is in its place.
#[test]
fn a_node_without_the_api_goes_on_until_another_one_claims_the_address() {
    let mut segment = Segment::new(3);
    segment.run(seconds(5.0));
    segment.nodes.iter_mut().for_each(|node| node.is_current = false);
    segment.run(seconds(60.0));
    assert_eq!((segment.holders(), segment.without), (vec![0], Duration::ZERO));
    segment.nodes[1].is_current = true;
    segment.nodes[0].is_ready = false;
    segment.rank();
    segment.run(seconds(1.0));
    assert_eq!((segment.holders(), segment.with_several), (vec![1], Duration::ZERO));
}

#[test]
fn a_machine_that_is_no_node_is_reported_and_not_given_way() {
    let start = Instant::now();
    let mut claim = Claim::new(start);
    claim.set_rank(Some(0), true, start);
    let reactions: Vec<Reaction> =
        (0..3).map(|at| claim.hear_claim(mac(9), None, true, start + seconds(15.0) * at)).collect();
    assert_eq!(reactions, [Reaction::None, Reaction::None, Reaction::Conflict]);
    assert!(claim.is_held());
    assert_eq!(claim.hear_claim(mac(9), None, true, start + seconds(3600.0)), Reaction::None, "that was long ago");
}

/// As when the holder is short of CPU time, and answers late.
#[test]
fn a_standby_that_takes_over_again_and_again_is_no_conflict() {
    let start = Instant::now();
    let mut claim = Claim::new(start);
    claim.set_rank(Some(0), true, start);
    claim.hear_standby(mac(1));
    for at in 0..4 {
        assert_eq!(claim.hear_claim(mac(1), None, true, start + seconds(15.0) * at), Reaction::None);
    }
    assert_eq!(claim.hear_claim(mac(9), None, true, start + seconds(60.0)), Reaction::None);
    assert_eq!(claim.hear_claim(mac(9), None, true, start + seconds(90.0)), Reaction::Conflict);
}

/// Three nodes, just after the first one's pod was replaced.
fn with_new_endpoints() -> Segment {
    let mut segment = Segment::new(3);
    for has_own in [false, true] {
        segment.nodes[0].is_ready = has_own;
        segment.nodes[0].claim.set_endpoints(has_own, true, segment.now);
        segment.rank();
        segment.run(seconds(5.0));
        assert_eq!((segment.holders(), segment.without), (vec![1], Duration::ZERO));
    }
    segment
}

#[test]
fn a_node_with_new_endpoints_takes_the_address_after_a_delay() {
    let mut segment = with_new_endpoints();
    segment.run(PREEMPT_DELAY);
    segment.rank();
    segment.run(seconds(1.0));
    assert_eq!((segment.holders(), segment.without), (vec![0], Duration::ZERO));
}

#[test]
fn a_node_with_new_endpoints_comes_after_the_others_and_does_not_wait_if_there_are_none() {
    let mut segment = with_new_endpoints();
    segment.nodes[1].is_ready = false;
    segment.rank();
    segment.run(seconds(3.0));
    assert_eq!(segment.holders(), [2]);
    segment.nodes[2].is_ready = false;
    segment.nodes[0].claim.set_endpoints(true, false, segment.now);
    segment.rank();
    assert_eq!(segment.holders(), [0]);
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Power(usize, bool),
    Link(usize, bool),
    Api(usize, bool),
    Notice,
}

fn any_event() -> impl Strategy<Value = Event> {
    prop_oneof![
        (0..4usize, any::<bool>()).prop_map(|(node, is_on)| Event::Power(node, is_on)),
        (0..4usize, any::<bool>()).prop_map(|(node, is_on)| Event::Link(node, is_on)),
        (0..4usize, any::<bool>()).prop_map(|(node, is_on)| Event::Api(node, is_on)),
        Just(Event::Notice),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn whatever_happens_one_node_has_the_address_soon(events in prop::collection::vec(any_event(), 1..12)) {
        let mut segment = Segment::new(4);
        segment.run(seconds(1.0));
        for event in events {
            match event {
                Event::Power(node, is_on) => segment.switch(node, is_on),
                Event::Link(node, is_linked) => segment.nodes[node].is_linked = is_linked,
                Event::Api(node, is_current) => {
                    segment.nodes[node].is_current = is_current;
                    segment.rank();
                }
                Event::Notice => segment.notice(),
            }
            segment.run(seconds(11.0));
            let is_standby = |node: &Node| node.is_reachable() && node.claim.rank.is_some_and(|rank| rank <= STANDBYS);
            let (holders, has_standby) = (segment.holders().len(), segment.nodes.iter().any(is_standby));
            prop_assert!(holders == 1 || holders == 0 && !has_standby, "{holders} after {event:?}");
            prop_assert!(segment.without <= seconds(2.6) || !has_standby, "{:?} without after {event:?}", segment.without);
            prop_assert!(segment.with_several <= ANNOUNCE_INTERVAL, "several for {:?}", segment.with_several);
        }
    }
}
