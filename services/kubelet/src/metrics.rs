//! Counters and histograms that the kubelet updates as it works, under Kubernetes' names. The server adds the values that it
//! measures at each scrape.

use std::sync::atomic::{AtomicU64, Ordering};

use prometheus::{Histogram, HistogramOpts, HistogramVec, IntCounterVec, Opts, core::Collector, proto::MetricFamily};

/// Bucket bounds in seconds. They must exceed the thresholds of alerts, 10 and 60 seconds.
const DURATIONS: [f64; 15] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0];

/// All certificates of a process are renewed together, outside the kubelet.
static RENEWAL_ERRORS: AtomicU64 = AtomicU64::new(0);

/// Counts a failed attempt to renew this machine's certificates.
pub fn count_renewal_error() {
    RENEWAL_ERRORS.fetch_add(1, Ordering::Relaxed);
}

pub fn renewal_errors() -> u64 {
    RENEWAL_ERRORS.load(Ordering::Relaxed)
}

/// The metrics of one node. Clones share their values.
#[derive(Clone)]
pub struct WorkMetrics {
    /// By operation type.
    pub pod_worker_duration: HistogramVec,
    pub relist_duration: Histogram,
    /// By eviction signal.
    pub evictions: IntCounterVec,
}

impl Default for WorkMetrics {
    fn default() -> Self {
        const VALID: &str = "names, labels and buckets are valid constants";
        let durations = |name: &str, help: &str| HistogramOpts::new(name, help).buckets(DURATIONS.to_vec());
        let worker = durations("kubelet_pod_worker_duration_seconds", "Duration of pod worker actions, in seconds.");
        let relist = durations(
            "kubelet_pleg_relist_duration_seconds",
            "Time taken to list the runtime's containers, in seconds.",
        );
        let evictions = Opts::new("kubelet_evictions", "Number of evicted pods by signal.");
        Self {
            pod_worker_duration: HistogramVec::new(worker, &["operation_type"]).expect(VALID),
            relist_duration: Histogram::with_opts(relist).expect(VALID),
            evictions: IntCounterVec::new(evictions, &["eviction_signal"]).expect(VALID),
        }
    }
}

impl WorkMetrics {
    /// Starts the counters of these signals at zero: `rate` does not see the first sample of a series as an increase.
    pub fn new<'a>(eviction_signals: impl Iterator<Item = &'a str>) -> Self {
        let metrics = Self::default();
        for signal in eviction_signals {
            metrics.evictions.with_label_values(&[signal]);
        }
        metrics
    }

    pub fn collect(&self) -> Vec<MetricFamily> {
        [self.pod_worker_duration.collect(), self.relist_duration.collect(), self.evictions.collect()].concat()
    }
}
