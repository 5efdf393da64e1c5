//! API priority and fairness: limits how many requests run at once, so that one greedy client cannot starve the nodes.
//!
//! FlowSchemas assign each request to a priority level and to a flow of it; PriorityLevelConfigurations say how many seats a
//! level has, and how many requests may wait. Requests that last, such as exec, take no seat; a watch has one until it has
//! sent the objects that exist.

mod classification;
mod configuration;
pub(crate) mod defaults;
pub(crate) mod lease;
mod seats;
mod shares;

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use apiserver_admission::AdmissionCache;
use apiserver_request::{RequestContext, user::Tenant};
use apiserver_storage::Event;
use apiserver_verbs::caches::CacheObserver;
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use smallvec::SmallVec;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, oneshot},
    time::Instant,
};

use self::{
    configuration::Configuration,
    seats::{Arrival, Decision, LevelLimits, Queuing, Reason, Running, Seats},
    shares::Shares,
};
use crate::{
    metrics::{FlowMetrics, GaugeGuard, Metrics},
    request_info::RequestInfo,
};

pub(crate) const GROUP: &str = "flowcontrol.apiserver.k8s.io";
/// How long a request may wait: a quarter of the time that clients wait for an answer.
const WAIT_MAX: Duration = Duration::from_secs(15);
/// Objects for which a list has one seat.
const OBJECTS_PER_SEAT: u64 = 100;
/// Writes, bindings or watched sets for which a request has one seat.
const PARTS_PER_SEAT: u32 = 10;
const SEATS_MAX: u32 = 10;
/// Longest pause that rejected clients are asked for.
const RETRY_AFTER_MAX: u32 = 32;

/// Decides which requests run, wait or are rejected.
pub(crate) struct FlowControl {
    seats_total: u32,
    metrics: Arc<Metrics>,
    current: RwLock<Arc<Generation>>,
    next_id: AtomicU64,
    /// Wakes [`defaults::run`] when a schema or a level has changed.
    changed: Notify,
}

/// A configuration with its requests. Those of an earlier configuration end there.
struct Generation {
    configuration: Configuration,
    /// Of each schema.
    metrics: Vec<FlowMetrics>,
    /// Of each level.
    shares: Vec<Shares>,
    state: Mutex<State>,
}

struct State {
    seats: Seats,
    waiting: HashMap<u64, Waiting>,
    /// Of each level.
    retry_after: Vec<RetryAfter>,
}

/// The parts of a request that belong to one priority level. The first one selects the schema and the flow.
struct Demand {
    schema: usize,
    /// The index of its first part.
    first: usize,
    parts: u32,
    /// Of the largest part.
    seats: u32,
}

struct Waiting {
    schema: usize,
    starts: oneshot::Sender<Seat>,
}

/// What a running request holds of its priority level. Dropping it lets another one run.
pub(crate) struct Seat {
    generation: Arc<Generation>,
    schema: usize,
    running: Running,
    since: Instant,
    share: Option<OwnedSemaphorePermit>,
}

/// The uids of the schema and the level that a request belongs to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Classification {
    pub schema_uid: Bytes,
    pub level_uid: Bytes,
}

/// There is no room for a request.
#[derive(Debug)]
pub(crate) struct Rejected {
    pub retry_after_seconds: u32,
}

impl CacheObserver for FlowControl {
    fn configure(&self, cache: &AdmissionCache) {
        self.apply(Configuration::new(cache.list(""), cache.list(""), self.seats_total));
        self.changed.notify_one();
    }

    fn observe(&self, event: &Event, cache: &AdmissionCache) {
        if event.resource.resource.group == GROUP {
            self.configure(cache);
        }
    }
}

impl FlowControl {
    /// `seats_total`: requests that may run at once, without those that are exempt.
    pub fn new(seats_total: u32, metrics: Arc<Metrics>) -> Self {
        let configuration = Configuration::new(Vec::new(), Vec::new(), seats_total);
        let current = RwLock::new(Arc::new(Generation::new(configuration, seats_total, &metrics)));
        Self { seats_total, metrics, current, next_id: AtomicU64::new(0), changed: Notify::new() }
    }

    fn apply(&self, configuration: Configuration) {
        if self.current.read().configuration != configuration {
            let next = Generation::new(configuration, self.seats_total, &self.metrics);
            *self.current.write() = Arc::new(next);
        }
    }

    /// Waits for room for a request, in the level of each of its parts, so that no part runs at another's priority.
    /// `stored_objects` tells how many objects the resource of a part has.
    pub async fn admit(
        &self,
        user: &RequestContext,
        parts: &[RequestInfo],
        stored_objects: impl Fn(&RequestInfo) -> u64,
    ) -> (Classification, Result<Vec<Seat>, Rejected>) {
        let generation = self.current.read().clone();
        let configuration = &generation.configuration;
        // Levels are always entered in the same order, so two requests cannot wait for each other.
        let mut demands = SmallVec::<[(usize, Demand); 2]>::new();
        for (index, part) in parts.iter().enumerate() {
            let schema = configuration.schema_of(user, part);
            let level = configuration.schemas[schema].level;
            let at = demands.binary_search_by_key(&level, |(level, _)| *level).unwrap_or_else(|at| {
                demands.insert(at, (level, Demand { schema, first: index, parts: 0, seats: 0 }));
                at
            });
            let demand = &mut demands[at].1;
            demand.parts += 1;
            demand.seats = demand.seats.max(seats_for(part, stored_objects(part)));
        }
        let (mut classification, mut held) = (Classification::default(), Vec::new());
        for (level, Demand { schema, first, parts: count, seats }) in demands {
            let first = &parts[first];
            classification = configuration.classification(schema);
            let is_exempt = configuration.levels[level].queuing == Queuing::Exempt;
            let flow =
                if is_exempt { 0 } else { classification::flow(&configuration.schemas[schema].object, user, first) };
            let id = self.next_id.fetch_add(1, Ordering::Relaxed);
            let seats = seats.max(count.div_ceil(PARTS_PER_SEAT)).min(SEATS_MAX);
            let arrival = Arrival { id, level, flow, seats };
            let admitted = match shares::holder(user, first).filter(|_| !is_exempt) {
                Some(holder) => Box::pin(generation.admit_within_share(holder, arrival, schema)).await,
                None => generation.admit(arrival, schema, WAIT_MAX).await,
            };
            match admitted {
                Ok(seat) => held.push(seat),
                Err(rejected) => return (classification, Err(rejected)),
            }
        }
        (classification, Ok(held))
    }

    /// Fills in the metrics of the priority levels.
    pub fn measure(&self) {
        let generation = self.current.read().clone();
        let state = generation.state.lock();
        for (index, limits) in generation.configuration.levels.iter().enumerate() {
            let LevelLimits { name, nominal, least, most, .. } = limits;
            self.metrics.set_level(name, [*nominal, *least, *most, state.seats.current_limit(index)]);
        }
    }
}

/// Lists take more seats than other requests if they read many objects.
fn seats_for(request: &RequestInfo, stored_objects: u64) -> u32 {
    let is_list = request.verb == "list" && request.name.is_empty();
    let read = match request.limit {
        _ if !is_list => 1,
        0 => stored_objects,
        limit => limit.min(stored_objects),
    };
    u32::try_from(read.div_ceil(OBJECTS_PER_SEAT).clamp(1, SEATS_MAX.into())).unwrap_or(1)
}

impl Generation {
    fn new(configuration: Configuration, seats_total: u32, metrics: &Metrics) -> Self {
        let metrics_of = |schema: &configuration::Schema| {
            metrics.flow(&configuration.levels[schema.level].name, configuration::name(&schema.object))
        };
        let state = State {
            seats: Seats::new(configuration.levels.clone(), seats_total),
            waiting: HashMap::new(),
            retry_after: configuration.levels.iter().map(|_| RetryAfter::default()).collect(),
        };
        Self {
            metrics: configuration.schemas.iter().map(metrics_of).collect(),
            shares: configuration.levels.iter().map(|_| Shares::default()).collect(),
            configuration,
            state: Mutex::new(state),
        }
    }

    async fn admit_within_share(
        self: &Arc<Self>,
        holder: Tenant,
        arrival: Arrival,
        schema: usize,
    ) -> Result<Seat, Rejected> {
        let (limits, deadline) = (&self.configuration.levels[arrival.level], Instant::now() + WAIT_MAX);
        let waiting = GaugeGuard::new(self.metrics[schema].waiting.clone());
        let share = self.shares[arrival.level].acquire(holder, limits, arrival.seats, deadline).await;
        drop(waiting);
        let share = share.map_err(|reason| self.reject(&mut self.state.lock(), &arrival, schema, reason))?;
        let mut seat = self.admit(arrival, schema, deadline.saturating_duration_since(Instant::now())).await?;
        seat.share = Some(share);
        Ok(seat)
    }

    async fn admit(self: &Arc<Self>, arrival: Arrival, schema: usize, wait_max: Duration) -> Result<Seat, Rejected> {
        let metrics = &self.metrics[schema];
        let (starts, started) = {
            let mut state = self.state.lock();
            match state.seats.arrive(arrival) {
                Decision::Run(running) => {
                    drop(state);
                    return Ok(self.seat(running, schema));
                }
                Decision::Reject(reason) => return Err(self.reject(&mut state, &arrival, schema, reason)),
                Decision::Wait(started) => {
                    let (sender, receiver) = oneshot::channel();
                    state.waiting.insert(arrival.id, Waiting { schema, starts: sender });
                    (receiver, state.end_waits(started))
                }
            }
        };
        let since = Instant::now();
        metrics.waiting.inc();
        let queued = QueuedRequest { generation: self, arrival, schema };
        self.start(started);
        let waited = tokio::time::timeout(wait_max, starts).await;
        drop(queued);
        metrics.wait_seconds.observe(since.elapsed().as_secs_f64());
        match waited {
            Ok(Ok(seat)) => Ok(seat),
            _ => Err(self.reject(&mut self.state.lock(), &arrival, schema, Reason::TimeOut)),
        }
    }

    fn seat(self: &Arc<Self>, running: Running, schema: usize) -> Seat {
        let metrics = &self.metrics[schema];
        metrics.dispatched.inc();
        metrics.executing.inc();
        metrics.executing_seats.add(i64::from(running.seats()));
        Seat { generation: self.clone(), schema, running, since: Instant::now(), share: None }
    }

    fn reject(&self, state: &mut State, arrival: &Arrival, schema: usize, reason: Reason) -> Rejected {
        self.metrics[schema].reject(reason.as_str());
        Rejected { retry_after_seconds: state.retry_after[arrival.level].rejected(Instant::now()) }
    }

    /// Gives back a seat, and starts the requests that have room now.
    fn finish(self: &Arc<Self>, running: Running, duration: Duration) {
        let started = {
            let mut state = self.state.lock();
            let started = state.seats.finish(running, duration);
            state.end_waits(started)
        };
        self.start(started);
    }

    /// Gives requests that waited their seats. The caller must not hold the lock, which a dropped seat takes.
    fn start(self: &Arc<Self>, started: Vec<(Waiting, Running)>) {
        for (Waiting { schema, starts }, running) in started {
            // If the client has just gone, this drops the seat, which starts the next request.
            let _ = starts.send(self.seat(running, schema));
        }
    }
}

impl State {
    /// Takes out the requests that run now. Each one that waits is here and in `seats`.
    fn end_waits(&mut self, started: Vec<Running>) -> Vec<(Waiting, Running)> {
        started.into_iter().filter_map(|running| Some((self.waiting.remove(&running.id)?, running))).collect()
    }
}

/// A waiting request. Dropping it leaves the queue, if the request has not started, and starts those that it held up.
struct QueuedRequest<'a> {
    generation: &'a Arc<Generation>,
    arrival: Arrival,
    schema: usize,
}

impl Drop for QueuedRequest<'_> {
    fn drop(&mut self) {
        let Self { generation, arrival, schema } = self;
        generation.metrics[*schema].waiting.dec();
        let started = {
            let mut state = generation.state.lock();
            if state.waiting.remove(&arrival.id).is_none() {
                return;
            }
            let started = state.seats.leave(arrival.level, arrival.id);
            state.end_waits(started)
        };
        generation.start(started);
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let metrics = &self.generation.metrics[self.schema];
        metrics.executing.dec();
        metrics.executing_seats.sub(i64::from(self.running.seats()));
        let duration = self.since.elapsed();
        metrics.execution_seconds.observe(duration.as_secs_f64());
        self.generation.finish(self.running, duration);
    }
}

/// How long rejected clients should wait: twice as long while many come, then shorter again.
struct RetryAfter {
    seconds: u32,
    rejected: u32,
    since: Option<Instant>,
}

impl Default for RetryAfter {
    fn default() -> Self {
        Self { seconds: 1, rejected: 0, since: None }
    }
}

impl RetryAfter {
    fn rejected(&mut self, now: Instant) -> u32 {
        let since = *self.since.get_or_insert(now);
        if now - since >= Duration::from_secs(u64::from(self.seconds)) {
            if self.rejected >= 3 * self.seconds {
                self.seconds = (2 * self.seconds).min(RETRY_AFTER_MAX);
            } else if self.rejected < self.seconds {
                self.seconds = (self.seconds - 1).max(1);
            }
            (self.rejected, self.since) = (0, Some(now));
        }
        self.rejected += 1;
        self.seconds
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use apiserver_kinds::flow_defaults;

    use super::*;

    fn control(seats_total: u32) -> FlowControl {
        FlowControl::new(seats_total, Arc::new(Metrics::new(&Default::default())))
    }

    fn user(name: &str, group: &str) -> RequestContext {
        RequestContext { user: name.to_owned(), groups: vec![group.to_owned()], ..Default::default() }
    }

    fn get() -> RequestInfo {
        RequestInfo { verb: "get".to_owned(), path: "/version".to_owned(), ..Default::default() }
    }

    async fn seat(control: &FlowControl, user: &RequestContext) -> Result<Vec<Seat>, Rejected> {
        control.admit(user, &[get()], |_| 0).await.1
    }

    #[tokio::test]
    async fn requests_beyond_the_limit_are_rejected_and_exempt_ones_are_not() {
        // Users whom no schema covers share the level catch-all, which has no queues.
        let control = control(1);
        let jane = user("jane", "");
        let running = seat(&control, &jane).await.unwrap();
        assert_eq!(seat(&control, &jane).await.err().unwrap().retry_after_seconds, 1);
        let _exempt = seat(&control, &user("admin", "system:masters")).await.unwrap();
        drop(running);
        seat(&control, &jane).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_requests_start_or_give_up() {
        let control = control(1);
        let jane = user("jane", "system:authenticated");
        let running = seat(&control, &jane).await.unwrap();
        let (gone, next) = (seat(&control, &jane), seat(&control, &jane));
        let gone = tokio::time::timeout(Duration::from_secs(1), gone).await;
        assert!(gone.is_err(), "it waits");
        let (next, ()) = tokio::join!(next, async { drop(running) });
        let next = next.unwrap();
        let began = Instant::now();
        assert!(seat(&control, &jane).await.is_err());
        assert_eq!(began.elapsed(), WAIT_MAX);
        drop(next);
        seat(&control, &jane).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn requests_start_when_the_one_that_held_them_up_gives_up() {
        let mut levels = flow_defaults::priority_levels();
        let limited = levels.last_mut().unwrap().spec.as_mut().unwrap().limited.as_mut().unwrap();
        (limited.lendable_percent, limited.borrowing_limit_percent) = (Some(0), Some(0));
        let queuing = limited.limit_response.as_mut().unwrap().queuing.as_mut().unwrap();
        (queuing.queues, queuing.hand_size) = (1, 1);
        // The level global-default has 14 of these seats, and a list three at most.
        let control = control(165);
        control.apply(Configuration::new(Vec::new(), levels.into_iter().map(Arc::new).collect(), 165));
        let jane = user("jane", "system:authenticated");
        let mut running = Vec::new();
        for number in 0..12 {
            running.push(seat(&control, &user(&number.to_string(), "system:authenticated")).await.unwrap());
        }
        let (began, second) = (Instant::now(), Duration::from_secs(1));
        let list = RequestInfo { verb: "list".to_owned(), is_resource: true, ..Default::default() };
        let list = tokio::time::timeout(second, control.admit(&jane, std::slice::from_ref(&list), |_| 10_000));
        let (list, one, other) = tokio::join!(list, seat(&control, &jane), seat(&control, &jane));
        assert!(list.is_err(), "it waits for a third seat");
        assert!(one.is_ok() && other.is_ok());
        assert_eq!(began.elapsed(), second);
    }

    #[tokio::test(start_paused = true)]
    async fn service_accounts_of_a_namespace_hold_half_of_a_level() {
        let control = control(600);
        let account = |name: String| user(&format!("system:serviceaccount:{name}"), "system:serviceaccounts");
        let mut held = Vec::new();
        while let Ok(seat) = seat(&control, &account(format!("greedy:{}", held.len()))).await {
            held.push(seat);
        }
        assert_eq!(held.len(), 245 / 2);
        seat(&control, &account("other:default".into())).await.unwrap();
    }

    #[tokio::test]
    async fn batch_takes_seats_by_size_in_the_level_of_each_part() {
        let (control, node) = (control(600), user("system:node:n1", "system:nodes"));
        let patch = |path: &str| RequestInfo::of_rest(&http::Method::PATCH, &path.parse().unwrap());
        let parts = [vec![patch("/api/v1/nodes/n1")], vec![patch("/api/v1/namespaces/a/pods/web"); 45]].concat();
        let held = control.admit(&node, &parts, |_| 0).await.1.unwrap();
        let seats = held.iter().map(|seat| {
            (configuration::name(&seat.generation.configuration.schemas[seat.schema].object), seat.running.seats())
        });
        assert_eq!(BTreeMap::from_iter(seats), BTreeMap::from([("system-node-high", 1), ("system-nodes", 5)]));
    }

    #[test]
    fn clients_are_asked_to_wait_longer_while_many_are_rejected() {
        let (mut retry_after, start) = (RetryAfter::default(), Instant::now());
        let mut asked = Vec::new();
        for second in 0..8 {
            for _ in 0..10 {
                asked.push(retry_after.rejected(start + Duration::from_secs(second)));
            }
        }
        asked.dedup();
        assert_eq!(asked, [1, 2, 4, 8]);
        let later = (10..200).step_by(10).map(|second| retry_after.rejected(start + Duration::from_secs(second)));
        assert_eq!(later.last(), Some(1));
    }

    #[test]
    fn lists_of_many_objects_take_several_seats() {
        let list = |limit| RequestInfo { verb: "list".to_owned(), is_resource: true, limit, ..Default::default() };
        let seats = [(list(0), 50), (list(0), 550), (list(0), 90_000), (list(250), 90_000), (get(), 90_000)];
        assert_eq!(seats.map(|(request, stored)| seats_for(&request, stored)), [1, 6, 10, 3, 1]);
    }
}
