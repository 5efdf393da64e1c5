//! Metrics of work queues, requests and leaders, with the names and labels of Kubernetes' components. All parts of a process share
//! them.

use std::{
    sync::{LazyLock, Weak},
    time::Duration,
};

use api_client::{Client, panics, unreadable};
use parking_lot::Mutex;
use prometheus::{
    Encoder, GaugeVec, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts,
    Registry, TextEncoder, core::Collector, exponential_buckets,
};

/// Upper bounds of the durations of requests in seconds.
const REQUEST_DURATIONS: [f64; 12] = [0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 15.0, 30.0, 60.0];

static METRICS: LazyLock<Metrics> = LazyLock::new(Metrics::new);

struct Metrics {
    registry: Registry,
    depth: IntGaugeVec,
    adds: IntCounterVec,
    retries: IntCounterVec,
    waited: HistogramVec,
    worked: HistogramVec,
    unfinished: GaugeVec,
    longest: GaugeVec,
    /// Queues that may have work.
    queues: Mutex<Vec<Weak<dyn Unfinished>>>,
    requests: IntCounterVec,
    request_durations: HistogramVec,
    leaders: IntGaugeVec,
    /// Locked from its update until it is gathered.
    unreadable: Mutex<IntGaugeVec>,
    /// Locked while it catches up with [`panics::counts`].
    panics: Mutex<IntCounterVec>,
}

/// What a queue's workers have begun.
pub(crate) trait Unfinished: Send + Sync {
    /// The queue's name, and since when each key is worked on.
    fn unfinished(&self) -> (&'static str, Vec<Duration>);
}

impl Metrics {
    fn new() -> Self {
        let registry = Registry::new();
        let of_queue = |name: &str, help: &str| Opts::new(format!("workqueue_{name}"), help);
        // From 10 ns to 1,000 s.
        let buckets = exponential_buckets(1e-8, 10.0, 12).expect("there are twelve");
        let durations = |name: &str, help: &str| {
            let options = HistogramOpts::from(of_queue(name, help)).buckets(buckets.clone());
            registered(&registry, HistogramVec::new(options, &["name"]))
        };
        let request_durations =
            HistogramOpts::new("rest_client_request_duration_seconds", "Latency of requests to the API server.");
        Self {
            depth: registered(
                &registry,
                IntGaugeVec::new(of_queue("depth", "The number of keys waiting for a worker."), &["name"]),
            ),
            adds: registered(
                &registry,
                IntCounterVec::new(of_queue("adds_total", "The number of keys added to the queue."), &["name"]),
            ),
            retries: registered(
                &registry,
                IntCounterVec::new(
                    of_queue("retries_total", "The number of keys requeued after a failure."),
                    &["name"],
                ),
            ),
            waited: durations("queue_duration_seconds", "Time that keys spent waiting for a worker."),
            worked: durations("work_duration_seconds", "Time spent processing a key."),
            unfinished: registered(
                &registry,
                GaugeVec::new(
                    of_queue("unfinished_work_seconds", "Total time spent on keys that are still being processed."),
                    &["name"],
                ),
            ),
            longest: registered(
                &registry,
                GaugeVec::new(
                    of_queue("longest_running_processor_seconds", "Time spent processing the longest-running key."),
                    &["name"],
                ),
            ),
            queues: Mutex::default(),
            requests: registered(
                &registry,
                IntCounterVec::new(
                    Opts::new("rest_client_requests_total", "The number of requests sent to the API server."),
                    &["code", "method"],
                ),
            ),
            request_durations: registered(
                &registry,
                HistogramVec::new(request_durations.buckets(REQUEST_DURATIONS.to_vec()), &["verb"]),
            ),
            leaders: registered(
                &registry,
                IntGaugeVec::new(
                    Opts::new("leader_election_master_status", "Whether this process is the leader."),
                    &["name"],
                ),
            ),
            unreadable: Mutex::new(registered(
                &registry,
                IntGaugeVec::new(
                    Opts::new(unreadable::METRIC, "Whether a cache of this process cannot read the resource."),
                    &["resource"],
                ),
            )),
            panics: Mutex::new(registered(
                &registry,
                IntCounterVec::new(
                    Opts::new(
                        "controller_runtime_reconcile_panics_total",
                        "The number of panics that occurred while reconciling an object.",
                    ),
                    &["controller"],
                ),
            )),
            registry,
        }
    }

    fn count_panics(&self) {
        let counters = self.panics.lock();
        for (controller, count) in panics::counts() {
            let counter = counters.with_label_values(&[controller]);
            counter.inc_by(count.saturating_sub(counter.get()));
        }
    }

    /// Fills in what is measured when somebody looks.
    fn measure_unfinished(&self) {
        let mut queues = self.queues.lock();
        queues.retain(|queue| queue.strong_count() > 0);
        self.unfinished.reset();
        self.longest.reset();
        for (name, running) in queues.iter().filter_map(Weak::upgrade).map(|queue| queue.unfinished()) {
            let longest = running.iter().max().copied().unwrap_or_default();
            self.unfinished.with_label_values(&[name]).add(running.iter().sum::<Duration>().as_secs_f64());
            let gauge = self.longest.with_label_values(&[name]);
            gauge.set(gauge.get().max(longest.as_secs_f64()));
        }
    }
}

/// Names, labels and buckets are constants, and every test of a controller creates all of them.
fn registered<C: Collector + Clone + 'static>(registry: &Registry, made: prometheus::Result<C>) -> C {
    let made = made.expect("the names of metrics are valid");
    registry.register(Box::new(made.clone())).expect("each metric is registered once");
    made
}

/// All metrics in Prometheus' text format.
pub fn text() -> String {
    METRICS.measure_unfinished();
    METRICS.count_panics();
    let gauges = METRICS.unreadable.lock();
    gauges.reset();
    unreadable::resources().iter().for_each(|resource| gauges.with_label_values(&[&**resource]).set(1));
    let mut text = Vec::new();
    // Encoding fails only for metric families without metrics.
    let _ = TextEncoder::new().encode(&METRICS.registry.gather(), &mut text);
    String::from_utf8_lossy(&text).into_owned()
}

/// The same client, whose requests are counted.
#[must_use]
pub fn measured(client: Client) -> Client {
    client.with_observer(|method, code, duration| {
        METRICS.requests.with_label_values(&[&code.to_string(), method]).inc();
        METRICS.request_durations.with_label_values(&[method]).observe(duration.as_secs_f64());
    })
}

/// Whether this process leads what the lease `name` stands for.
pub(crate) fn set_leader(name: &str, leads: bool) {
    METRICS.leaders.with_label_values(&[name]).set(i64::from(leads));
}

/// The metrics of one work queue.
pub(crate) struct QueueMetrics {
    pub name: &'static str,
    pub depth: IntGauge,
    pub adds: IntCounter,
    pub retries: IntCounter,
    pub waited: Histogram,
    pub worked: Histogram,
}

impl QueueMetrics {
    pub fn of(name: &'static str) -> Self {
        // At zero from the start, so that the first panic shows as an increase.
        METRICS.panics.lock().with_label_values(&[name]);
        Self {
            name,
            depth: METRICS.depth.with_label_values(&[name]),
            adds: METRICS.adds.with_label_values(&[name]),
            retries: METRICS.retries.with_label_values(&[name]),
            waited: METRICS.waited.with_label_values(&[name]),
            worked: METRICS.worked.with_label_values(&[name]),
        }
    }

    pub fn follow(queue: Weak<dyn Unfinished>) {
        METRICS.queues.lock().push(queue);
    }
}
