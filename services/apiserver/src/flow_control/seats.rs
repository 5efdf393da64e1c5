//! How many requests of each priority level run, wait or are rejected. Pure: requests and times come in, decisions go out.
//!
//! A running request takes one or more seats. A level always has its least number of seats; it borrows more while others do
//! not need theirs. Waiting requests are in queues: each flow has a few of them (shuffle sharding), and the queue that had
//! the least work done goes first, so that a flow with many requests cannot delay the others.

use std::{collections::VecDeque, time::Duration};

/// Work that a request is expected to cause, until its duration is known.
const EXPECTED_DURATION: Duration = Duration::from_millis(3);

/// The limits of a priority level.
#[derive(Clone, Debug, PartialEq)]
pub struct LevelLimits {
    /// "workload-low"
    pub name: String,
    pub queuing: Queuing,
    /// The seats that its shares stand for.
    pub nominal: u32,
    /// It never lends these.
    pub least: u32,
    /// It never borrows more than these.
    pub most: u32,
    /// Seats of its largest request; at least one.
    pub request_seats_max: u32,
}

/// What happens to requests without a free seat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Queuing {
    /// All requests run at once.
    Exempt,
    Reject,
    Queue {
        queues: usize,
        /// Queues of one flow.
        hand_size: usize,
        length_max: usize,
    },
}

/// A request as the seats see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    pub id: u64,
    /// Index of its level.
    pub level: usize,
    /// The hash of its flow.
    pub flow: u64,
    pub seats: u32,
}

/// What to do with a new request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Run(Running),
    /// It is in a queue. These waiting requests run now; it can be one of them.
    Wait(Vec<Running>),
    Reject(Reason),
}

/// Why a request is rejected, as in the metrics of Kubernetes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    QueueFull,
    ConcurrencyLimit,
    TimeOut,
}

impl Reason {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::QueueFull => "queue-full",
            Self::ConcurrencyLimit => "concurrency-limit",
            Self::TimeOut => "time-out",
        }
    }
}

/// The seats of a running request; given back with [`Seats::finish`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Running {
    pub id: u64,
    level: usize,
    queue: Option<usize>,
    seats: u32,
}

impl Running {
    pub fn seats(&self) -> u32 {
        self.seats
    }
}

struct Level {
    limits: LevelLimits,
    in_use: u32,
    queues: Vec<Queue>,
    waiting: usize,
    /// The work of the queue that ran a request last. A queue that was empty begins there: it gets no credit for that time.
    virtual_time: f64,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Arrival>,
    /// Seat-seconds that its requests have had.
    work: f64,
}

/// All levels of the server.
pub struct Seats {
    levels: Vec<Level>,
    total: u32,
}

impl Seats {
    /// `total`: seats of all limited levels together.
    pub fn new(levels: Vec<LevelLimits>, total: u32) -> Self {
        let level = |limits: LevelLimits| {
            let queues = match limits.queuing {
                Queuing::Queue { queues, .. } => queues,
                Queuing::Exempt | Queuing::Reject => 0,
            };
            let queues = std::iter::repeat_with(Queue::default).take(queues).collect();
            Level { limits, in_use: 0, queues, waiting: 0, virtual_time: 0.0 }
        };
        Self { levels: levels.into_iter().map(level).collect(), total }
    }

    /// Decides about a new request. For one that waits, a later call returns when it runs.
    pub fn arrive(&mut self, arrival: Arrival) -> Decision {
        let Arrival { id, level: index, seats, .. } = arrival;
        let LevelLimits { queuing, request_seats_max, .. } = self.levels[index].limits;
        if queuing == Queuing::Exempt {
            self.levels[index].in_use += seats;
            return Decision::Run(Running { id, level: index, queue: None, seats });
        }
        let seats = seats.min(request_seats_max);
        let arrival = Arrival { seats, ..arrival };
        let has_seats = self.levels[index].waiting == 0 && self.has_seats(index, seats);
        let Queuing::Queue { hand_size, length_max, .. } = queuing else {
            if !has_seats {
                return Decision::Reject(Reason::ConcurrencyLimit);
            }
            return Decision::Run(self.run(arrival, None));
        };
        let queue = self.shortest_queue(index, arrival.flow, hand_size);
        if has_seats {
            return Decision::Run(self.run(arrival, Some(queue)));
        }
        let level = &mut self.levels[index];
        if level.queues[queue].waiting.len() >= length_max {
            return Decision::Reject(Reason::QueueFull);
        }
        level.join(queue);
        level.queues[queue].waiting.push_back(arrival);
        level.waiting += 1;
        // It may be the next one, before others that need more seats than are free.
        Decision::Wait(self.dispatch())
    }

    /// Gives back the seats of a request that took `duration`. Returns the waiting requests that run now.
    pub fn finish(&mut self, ended: Running, duration: Duration) -> Vec<Running> {
        let level = &mut self.levels[ended.level];
        level.in_use -= ended.seats;
        if let Some(queue) = ended.queue {
            let correction = duration.as_secs_f64() - EXPECTED_DURATION.as_secs_f64();
            level.queues[queue].work += correction * f64::from(ended.seats);
        }
        self.dispatch()
    }

    /// Removes a request that waits no longer. Returns those behind it that run now.
    pub fn leave(&mut self, level: usize, id: u64) -> Vec<Running> {
        let level = &mut self.levels[level];
        for queue in &mut level.queues {
            if let Some(at) = queue.waiting.iter().position(|arrival| arrival.id == id) {
                queue.waiting.remove(at);
                level.waiting -= 1;
                break;
            }
        }
        self.dispatch()
    }

    /// The seats that a level could have now.
    pub fn current_limit(&self, level: usize) -> u32 {
        let Level { limits, in_use, .. } = &self.levels[level];
        let free = self.total.saturating_sub(self.in_use_or_reserved(level) + in_use);
        (in_use + free).clamp(limits.least, limits.most)
    }

    /// Runs waiting requests while there are seats: first those of levels that have less than their share.
    fn dispatch(&mut self) -> Vec<Running> {
        let mut started = Vec::new();
        while let Some(index) = self.next_level() {
            let level = &mut self.levels[index];
            let queue = level.next_queue().expect("a level with waiting requests has a queue with one");
            let arrival = level.queues[queue].waiting.pop_front().expect("the next queue has a request");
            level.waiting -= 1;
            started.push(self.run(arrival, Some(queue)));
        }
        started
    }

    /// The level whose next request has seats, and that has the smallest part of its nominal seats in use.
    fn next_level(&self) -> Option<usize> {
        let can_run = |index: &usize| {
            let level = &self.levels[*index];
            let next = level.next_queue().and_then(|queue| level.queues[queue].waiting.front());
            next.is_some_and(|arrival| self.has_seats(*index, arrival.seats))
        };
        let in_use = |index: &usize| {
            let Level { limits, in_use, .. } = &self.levels[*index];
            f64::from(*in_use) / f64::from(limits.nominal.max(1))
        };
        let ready = (0..self.levels.len()).filter(|index| self.levels[*index].waiting > 0).filter(can_run);
        ready.min_by(|one, other| in_use(one).total_cmp(&in_use(other)))
    }

    fn has_seats(&self, index: usize, seats: u32) -> bool {
        let Level { limits, in_use, .. } = &self.levels[index];
        let wanted = in_use + seats;
        wanted <= limits.least || (wanted <= limits.most && self.in_use_or_reserved(index) + wanted <= self.total)
    }

    /// Seats that all other levels use or never lend.
    fn in_use_or_reserved(&self, but: usize) -> u32 {
        let limited = |level: &&Level| level.limits.queuing != Queuing::Exempt;
        let others = self.levels.iter().enumerate().filter(|(index, _)| *index != but).map(|(_, level)| level);
        others.filter(limited).map(|level| level.in_use.max(level.limits.least)).sum()
    }

    fn run(&mut self, arrival: Arrival, queue: Option<usize>) -> Running {
        let Arrival { id, level: index, seats, .. } = arrival;
        let level = &mut self.levels[index];
        level.in_use += seats;
        if let Some(queue) = queue {
            level.join(queue);
            level.virtual_time = level.virtual_time.max(level.queues[queue].work);
            level.queues[queue].work += f64::from(seats) * EXPECTED_DURATION.as_secs_f64();
        }
        Running { id, level: index, queue, seats }
    }

    /// Of the queues that a flow may use, the one with the fewest requests.
    fn shortest_queue(&self, level: usize, flow: u64, hand_size: usize) -> usize {
        let queues = &self.levels[level].queues;
        let hand = deal(flow, queues.len(), hand_size);
        let shortest = hand.into_iter().min_by_key(|queue| queues[*queue].waiting.len());
        shortest.expect("validation requires at least one queue and a hand of one")
    }
}

impl Level {
    /// The queue whose requests had the least work done.
    fn next_queue(&self) -> Option<usize> {
        let waiting = self.queues.iter().enumerate().filter(|(_, queue)| !queue.waiting.is_empty());
        waiting.min_by(|(_, one), (_, other)| one.work.total_cmp(&other.work)).map(|(index, _)| index)
    }

    /// Call this before a queue gets a request.
    fn join(&mut self, queue: usize) {
        let queue = &mut self.queues[queue];
        if queue.waiting.is_empty() {
            queue.work = queue.work.max(self.virtual_time);
        }
    }
}

/// Shuffle sharding: `hand_size` different cards of a deck, by a hash. Two flows seldom share all.
fn deal(hash: u64, deck: usize, hand_size: usize) -> Vec<usize> {
    let (mut hash, mut hand) = (hash, Vec::<usize>::with_capacity(hand_size));
    for left in ((deck - hand_size.min(deck) + 1)..=deck).rev() {
        let left = left as u64;
        // One of the cards that are left, numbered without those in the hand.
        let mut card = (hash % left) as usize;
        hash /= left;
        let mut dealt = smallvec::SmallVec::<[usize; 16]>::from_slice(&hand);
        dealt.sort_unstable();
        for other in dealt {
            card += usize::from(card >= other);
        }
        hand.push(card);
    }
    hand
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn level(name: &str, queuing: Queuing, nominal: u32, least: u32) -> LevelLimits {
        LevelLimits { name: name.to_owned(), queuing, nominal, least, most: 100, request_seats_max: least.max(1) }
    }

    const WAIT: Decision = Decision::Wait(Vec::new());

    const QUEUES: Queuing = Queuing::Queue { queues: 8, hand_size: 2, length_max: 3 };

    /// Two levels with five of ten seats each; the second lends four of them.
    fn seats() -> Seats {
        let levels = vec![
            level("high", QUEUES, 5, 5),
            level("low", QUEUES, 5, 1),
            level("exempt", Queuing::Exempt, 0, 0),
            level("catch-all", Queuing::Reject, 0, 0),
        ];
        Seats::new(levels, 10)
    }

    fn arrival(id: u64, level: usize, flow: u64) -> Arrival {
        Arrival { id, level, flow, seats: 1 }
    }

    #[test]
    fn a_greedy_level_leaves_the_others_their_seats() {
        let mut seats = seats();
        let decisions: Vec<Decision> = (0..40).map(|id| seats.arrive(arrival(id, 1, 7))).collect();
        let count = |wanted: fn(&Decision) -> bool| decisions.iter().filter(|decision| wanted(decision)).count();
        let ran = count(|decision| matches!(decision, Decision::Run(_)));
        let waits = count(|decision| *decision == WAIT);
        // Five are reserved for the other level. Both queues of the flow have three places.
        assert_eq!((ran, waits, 40 - ran - waits), (5, 6, 29));
        for id in 100..105 {
            assert!(matches!(seats.arrive(arrival(id, 0, id)), Decision::Run(_)), "{id}");
        }
        assert_eq!(seats.arrive(arrival(105, 0, 1)), WAIT);
        assert!(matches!(seats.arrive(arrival(106, 2, 1)), Decision::Run(_)), "exempt requests always run");
        assert_eq!(seats.arrive(arrival(107, 3, 1)), Decision::Reject(Reason::ConcurrencyLimit));
    }

    #[test]
    fn flows_take_turns() {
        let mut seats = Seats::new(vec![level("a", QUEUES, 1, 1)], 1);
        let Decision::Run(mut running) = seats.arrive(arrival(0, 0, 0)) else { panic!("there is a seat") };
        // Queues 1 and 2, and 3 and 4: flows with hands of their own.
        let flow_of = |cards: [usize; 2]| (0..56).find(|hash| deal(*hash, 8, 2) == cards).unwrap();
        let (greedy, modest) = (flow_of([1, 2]), flow_of([3, 4]));
        for id in 1..=5 {
            assert_eq!(seats.arrive(arrival(id, 0, greedy)), WAIT);
        }
        assert_eq!(seats.arrive(arrival(9, 0, modest)), WAIT);
        let mut order = Vec::new();
        for _ in 0..6 {
            let started = seats.finish(running, Duration::from_millis(50));
            assert_eq!(started.len(), 1);
            running = started[0];
            order.push(running.id);
        }
        expect!["[1, 2, 9, 3, 4, 5]"].assert_eq(&format!("{order:?}"));
    }

    #[test]
    fn a_request_that_gave_up_takes_no_seat() {
        let mut seats = Seats::new(vec![level("a", QUEUES, 1, 1)], 1);
        let Decision::Run(running) = seats.arrive(arrival(0, 0, 0)) else { panic!("there is a seat") };
        seats.arrive(arrival(1, 0, 0));
        assert_eq!(seats.leave(0, 1), []);
        assert_eq!(seats.finish(running, Duration::ZERO), []);
    }

    #[test]
    fn a_large_list_runs_in_the_seats_that_its_level_never_lends() {
        let mut seats = seats();
        for id in 0..9 {
            assert!(matches!(seats.arrive(arrival(id, 0, id)), Decision::Run(_)), "{id}");
        }
        let list = Arrival { seats: 10, ..arrival(9, 1, 0) };
        assert!(matches!(seats.arrive(list), Decision::Run(running) if running.seats() == 1));
    }

    proptest! {
        #[test]
        fn a_hand_has_different_cards(hash: u64, deck in 1_usize..100, hand_size in 1_usize..10) {
            let mut hand = deal(hash, deck, hand_size);
            hand.sort_unstable();
            hand.dedup();
            prop_assert_eq!(hand.len(), hand_size.min(deck));
            prop_assert!(hand.iter().all(|card| *card < deck));
        }

        /// No order of requests takes more seats than there are, loses one, or leaves one free beside those that wait.
        #[test]
        fn seats_are_neither_exceeded_nor_wasted(
            steps in vec((0_usize..2, 0_u64..6, 1_u32..4, any::<bool>(), any::<bool>()), 1..200),
        ) {
            let (mut seats, mut running) = (seats(), VecDeque::new());
            for (id, (level, flow, wanted, leaves, ends)) in steps.into_iter().enumerate() {
                match seats.arrive(Arrival { id: id as u64, level, flow, seats: wanted }) {
                    Decision::Run(started) => running.push_back(started),
                    Decision::Wait(started) => running.extend(started),
                    Decision::Reject(_) => {}
                }
                let waiting = seats.levels[level].queues.iter().flat_map(|queue| &queue.waiting);
                let oldest = waiting.map(|arrival| arrival.id).min();
                if leaves && let Some(oldest) = oldest {
                    running.extend(seats.leave(level, oldest));
                }
                if ends && let Some(ended) = running.pop_front() {
                    running.extend(seats.finish(ended, Duration::from_millis(5)));
                }
                let in_use = seats.levels[0].in_use + seats.levels[1].in_use;
                prop_assert!(in_use <= 10);
                prop_assert_eq!(in_use, running.iter().map(Running::seats).sum::<u32>());
                prop_assert_eq!(seats.next_level(), None);
            }
            for _ in 0..1000 {
                let Some(ended) = running.pop_front() else { break };
                running.extend(seats.finish(ended, Duration::from_millis(5)));
            }
            let left = |level: &Level| level.in_use as usize + level.waiting;
            prop_assert_eq!(seats.levels.iter().map(left).sum::<usize>(), 0);
        }
    }
}
