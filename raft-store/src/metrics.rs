//! Prometheus metrics with etcd's names, so that existing dashboards and alerts work.
//!
//! Frequent events update atomic counters; other values are read when the metrics are scraped.

mod calls;
mod disk;
mod recent_syncs;

use std::{sync::Arc, time::Duration};

use prometheus::{
    Encoder, Gauge, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, Opts, Registry, TextEncoder,
    core::{Collector, Metric},
    exponential_buckets,
    process_collector::ProcessCollector,
    proto::MetricFamily,
};
use tonic::Code;

pub use calls::{Call, CallMetrics};
pub use consensus::Traffic;

use crate::{engine::DataDir, state_machine::EtcdError};

/// The content type of [`Metrics::text`].
pub const TEXT: &str = prometheus::TEXT_FORMAT;

/// The counters and histograms of one member.
pub struct Metrics {
    registry: Registry,
    log_syncs: Histogram,
    pub(crate) recent_syncs: Arc<recent_syncs::RecentSyncs>,
    state_writes: Histogram,
    round_trips: HistogramVec,
    started: IntCounterVec,
    handled: IntCounterVec,
    pub leader_changes: IntCounter,
    proposals_failed: IntCounter,
    pub clients: Traffic,
    pub peers: Traffic,
}

/// A current value, with labels for text values.
pub struct MetricValue {
    pub name: &'static str,
    pub help: &'static str,
    pub value: f64,
    pub labels: Vec<(&'static str, String)>,
}

impl MetricValue {
    pub fn new(name: &'static str, help: &'static str, value: f64) -> MetricValue {
        MetricValue { name, help, value, labels: Vec::new() }
    }

    fn family(self) -> Vec<MetricFamily> {
        let options = self
            .labels
            .into_iter()
            .fold(Opts::new(self.name, self.help), |options, (label, value)| options.const_label(label, value));
        let gauge = valid(Gauge::with_opts(options));
        gauge.set(self.value);
        gauge.collect()
    }
}

impl Metrics {
    pub fn new() -> Metrics {
        let registry = Registry::new();
        let counter = |name: &str, help: &str| registered(&registry, IntCounter::new(name, help));
        // etcd's buckets, so that both can be aggregated.
        let disk = |name: &str, help: &str| {
            let buckets = valid(exponential_buckets(0.001, 2.0, 14));
            registered(&registry, Histogram::with_opts(HistogramOpts::new(name, help).buckets(buckets)))
        };
        let calls = |name: &str, help: &str, labels: &[&str]| {
            registered(&registry, IntCounterVec::new(Opts::new(name, help), labels))
        };
        let round_trips =
            HistogramOpts::new("etcd_network_peer_round_trip_time_seconds", "Round-trip time to another member")
                .buckets(valid(exponential_buckets(0.0001, 2.0, 16)));
        let metrics = Metrics {
            log_syncs: disk("etcd_disk_wal_fsync_duration_seconds", "Latency of raft log fsync calls"),
            recent_syncs: Arc::default(),
            state_writes: disk(
                "etcd_disk_backend_commit_duration_seconds",
                "Latency of writing a batch of changes to the state, excluding the raft log write",
            ),
            round_trips: registered(&registry, HistogramVec::new(round_trips, &["To"])),
            started: calls("grpc_server_started_total", "Started gRPC calls", &calls::STARTED),
            handled: calls(
                "grpc_server_handled_total",
                "Number of completed gRPC calls, by status code",
                &calls::HANDLED,
            ),
            leader_changes: counter("etcd_server_leader_changes_seen_total", "Number of leader changes"),
            proposals_failed: counter("etcd_server_proposals_failed_total", "Number of failed proposals"),
            clients: Traffic {
                received: counter(
                    "etcd_network_client_grpc_received_bytes_total",
                    "Number of bytes received from clients",
                ),
                sent: counter("etcd_network_client_grpc_sent_bytes_total", "Number of bytes sent to clients"),
            },
            peers: Traffic {
                received: counter(
                    "etcd_network_peer_received_bytes_total",
                    "Number of bytes received from other members",
                ),
                sent: counter("etcd_network_peer_sent_bytes_total", "Number of bytes sent to other members"),
            },
            registry,
        };
        // Not available on systems without /proc.
        let _ = metrics.registry.register(Box::new(ProcessCollector::for_self()));
        metrics
    }

    /// Wraps a data directory to measure its writes.
    pub fn time_writes(&self, data_dir: Arc<dyn DataDir>) -> Arc<dyn DataDir> {
        Arc::new(disk::TimedDataDir::new(
            data_dir,
            self.log_syncs.clone(),
            self.recent_syncs.clone(),
            self.state_writes.clone(),
        ))
    }

    /// The counters of a gRPC service, by its full name.
    pub fn calls(&self, service: &str) -> Arc<CallMetrics> {
        Arc::new(CallMetrics::new(service, &self.started, &self.handled))
    }

    /// Counts a proposal that failed. Commands that the state machine refuses were committed and do not count.
    pub fn count_failed_proposal(&self, error: EtcdError) {
        if error.code() == Code::Unavailable {
            self.proposals_failed.inc();
        }
    }

    /// A quantile of the log's fsync duration since the start, in seconds; 0 before the first.
    pub fn log_sync_quantile(&self, share: f64) -> f64 {
        let metric = self.log_syncs.metric();
        let histogram = metric.get_histogram();
        let buckets: Vec<(f64, u64)> =
            histogram.get_bucket().iter().map(|bucket| (bucket.upper_bound(), bucket.cumulative_count())).collect();
        quantile(&buckets, histogram.get_sample_count(), share)
    }

    pub fn observe_round_trip(&self, member: u64, after: Duration) {
        self.round_trips.with_label_values(&[&format!("{member:x}")]).observe(after.as_secs_f64());
    }

    /// The metrics with wanted names in Prometheus' text format, including the current values.
    pub fn text(&self, now: Vec<MetricValue>, is_wanted: impl Fn(&str) -> bool) -> String {
        let mut families = self.registry.gather();
        families.extend(now.into_iter().flat_map(MetricValue::family));
        families.retain(|family| is_wanted(family.name()));
        families.sort_by(|one, other| one.name().cmp(other.name()));
        let mut text = Vec::new();
        // Encoding fails only for metric families without metrics.
        let _ = TextEncoder::new().encode(&families, &mut text);
        String::from_utf8_lossy(&text).into_owned()
    }
}

/// A quantile from histogram buckets (upper bound and cumulative count), interpolated linearly. Values above the last
/// bucket count as its bound.
fn quantile(buckets: &[(f64, u64)], count: u64, share: f64) -> f64 {
    let rank = share * count as f64;
    let (mut lower, mut before) = (0.0, 0);
    for &(upper, up_to) in buckets {
        if up_to > before && up_to as f64 >= rank {
            return lower + (upper - lower) * (rank - before as f64) / (up_to - before) as f64;
        }
        (lower, before) = (upper, up_to);
    }
    if count == 0 { 0.0 } else { lower }
}

fn registered<C: Collector + Clone + 'static>(registry: &Registry, made: prometheus::Result<C>) -> C {
    let made = valid(made);
    valid(registry.register(Box::new(made.clone())));
    made
}

/// Names, labels and buckets are constants, and a test creates all of them.
fn valid<T>(made: prometheus::Result<T>) -> T {
    made.expect("the names of metrics are valid, and each is registered once")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_lies_within_its_bucket() {
        let buckets = [(1.0, 50), (2.0, 90), (4.0, 99)];
        assert_eq!(quantile(&buckets, 100, 0.5), 1.0);
        assert_eq!(quantile(&buckets, 100, 0.7), 1.5);
        assert_eq!(quantile(&buckets, 100, 0.999), 4.0, "nobody knows how far above the last bound");
        assert_eq!(quantile(&[(1.0, 0)], 0, 0.99), 0.0);
    }
}
