//! Counters, in Prometheus' text format.

use std::{
    fmt::{Display, Write},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use crate::traffic::Recorder;

const PREFIX: &str = "forestay_gateway_";
const FAMILIES: &[(&str, &str, &str)] = &[
    ("requests_total", "counter", "Requests by route and status class."),
    ("response_bytes_total", "counter", "Response body bytes by route."),
    ("request_duration_seconds", "histogram", "Time from receiving the request headers to the end of the response."),
    ("connections", "gauge", "Open client connections."),
    ("buffer_reserved_bytes", "gauge", "Memory reserved by connections and requests."),
    ("buffer_limit_bytes", "gauge", "Memory that connections and requests may reserve."),
    ("namespace_reserved_bytes", "gauge", "Memory reserved by the connections and requests of a namespace."),
    ("socket_queue_bytes", "gauge", "Memory of the kernel's socket queues."),
    ("evictions_total", "counter", "Connections closed because of memory pressure."),
    ("retries_total", "counter", "Backend request retries."),
    ("tls_handshake_failures_total", "counter", "Failed TLS handshakes with clients."),
    ("certificate_expiry_timestamp_seconds", "gauge", "Unix time at which a certificate expires."),
    ("access_log_dropped_total", "counter", "Access log entries that could not be written."),
];
const BUCKETS_SECONDS: [f64; 11] = [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 2.5, 10.0, f64::INFINITY];

#[derive(Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

#[derive(Default)]
pub struct RouteMetrics {
    pub name: String,
    pub traffic: Recorder,
    /// By the first digit of the status. TCP and TLS connections have status 0.
    requests: [Counter; 6],
    bytes: Counter,
}

impl RouteMetrics {
    pub fn new(name: String) -> Self {
        Self { name, ..Self::default() }
    }

    pub fn record(&self, status: u16, bytes: u64) {
        self.requests[usize::from(status / 100).min(5)].add(1);
        self.bytes.add(bytes);
    }

    /// Unused routes have no series.
    pub fn write(&self, samples: &mut Samples) {
        let route = format!(",route=\"{}\"", escape(&self.name));
        for (class, count) in ["tcp", "1xx", "2xx", "3xx", "4xx", "5xx"].iter().zip(&self.requests) {
            if count.get() > 0 {
                samples.add("requests_total", &format!("{route},code=\"{class}\""), count.get());
            }
        }
        if self.bytes.get() > 0 {
            samples.add("response_bytes_total", &route, self.bytes.get());
        }
    }
}

#[derive(Default)]
pub struct Metrics {
    pub unrouted: RouteMetrics,
    pub evictions: Counter,
    pub retries: Counter,
    pub handshake_failures: Counter,
    durations: [Counter; BUCKETS_SECONDS.len()],
    duration_micros: Counter,
}

impl Metrics {
    pub fn record_duration(&self, duration: Duration) {
        self.durations[BUCKETS_SECONDS.partition_point(|&bound| bound < duration.as_secs_f64())].add(1);
        self.duration_micros.add(u64::try_from(duration.as_micros()).unwrap_or(0));
    }

    pub fn write(&self, samples: &mut Samples) {
        self.unrouted.write(samples);
        samples.add("evictions_total", "", self.evictions.get());
        samples.add("retries_total", "", self.retries.get());
        samples.add("tls_handshake_failures_total", "", self.handshake_failures.get());
        let mut total = 0;
        for (bound, count) in BUCKETS_SECONDS.iter().zip(&self.durations) {
            total += count.get();
            samples.add("request_duration_seconds_bucket", &format!(",le=\"{bound}\"").replace("inf", "+Inf"), total);
        }
        samples.add(
            "request_duration_seconds_sum",
            "",
            Duration::from_micros(self.duration_micros.get()).as_secs_f64(),
        );
        samples.add("request_duration_seconds_count", "", total);
    }
}

/// The samples of one Gateway.
pub struct Samples {
    gateway: String,
    pub text: String,
}

impl Samples {
    pub fn new(gateway: &str) -> Self {
        Self { gateway: escape(gateway), text: String::new() }
    }

    pub fn add(&mut self, name: &str, labels: &str, value: impl Display) {
        let _ = writeln!(self.text, "{PREFIX}{name}{{gateway=\"{}\"{labels}}} {value}", self.gateway);
    }
}

pub fn escape(label: &str) -> String {
    label.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

/// Groups the samples of several proxies by metric, and adds descriptions. Unknown metrics are dropped.
#[must_use]
pub fn merge_metrics(samples: &[String]) -> String {
    let mut merged = String::new();
    for (name, kind, help) in FAMILIES {
        let name = format!("{PREFIX}{name}");
        let lines: Vec<_> =
            samples.iter().flat_map(|text| text.lines()).filter(|line| line.starts_with(&name)).collect();
        if !lines.is_empty() {
            let _ = writeln!(merged, "# HELP {name} {help}\n# TYPE {name} {kind}\n{}", lines.join("\n"));
        }
    }
    merged
}
