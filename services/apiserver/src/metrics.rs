//! Metrics of requests, audit and fairness in Prometheus' format, with the names and labels of kube-apiserver, which dashboards know.

use std::time::Duration;

use apiserver_kinds::Catalog;
use apiserver_storage::metrics::{counters, gauges, histograms, registered};
use http::StatusCode;
use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Registry,
    process_collector::ProcessCollector,
};

use crate::request_info::RequestInfo;

/// Upper bounds of request durations in seconds.
const DURATIONS: [f64; 23] = [
    0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1.0, 1.25, 1.5, 2.0, 3.0, 4.0, 5.0, 6.0, 8.0, 10.0, 15.0, 20.0, 30.0,
    45.0, 60.0,
];
/// Upper bounds of the times that requests wait for a seat and have it, in seconds.
const SEAT_DURATIONS: [f64; 13] = [0.0, 0.005, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 15.0, 30.0];
/// Upper bounds of the remaining validity of client certificates, in hours.
const CERTIFICATE_HOURS: [f64; 14] =
    [0.0, 0.5, 1.0, 2.0, 6.0, 12.0, 24.0, 48.0, 96.0, 168.0, 720.0, 2160.0, 4320.0, 8640.0];
const REQUEST: [&str; 6] = ["verb", "group", "version", "resource", "subresource", "scope"];

pub(crate) struct Metrics {
    requests: IntCounterVec,
    terminations: IntCounterVec,
    durations: HistogramVec,
    own_durations: HistogramVec,
    in_flight: IntGaugeVec,
    long_running: IntGaugeVec,
    flow: FlowFamilies,
    pub client_certificate_expiration: Histogram,
    pub memory_reserved: IntGaugeVec,
    pub memory_budget: IntGaugeVec,
    pub request_panics: IntCounter,
    pub audit_events: IntCounter,
    /// Lost events, by what has lost them.
    pub audit_errors: IntCounterVec,
}

/// Metrics of API priority and fairness.
struct FlowFamilies {
    dispatched: IntCounterVec,
    rejected: IntCounterVec,
    waiting: IntGaugeVec,
    executing: IntGaugeVec,
    executing_seats: IntGaugeVec,
    wait_seconds: HistogramVec,
    execution_seconds: HistogramVec,
    /// Nominal, lower, upper and current limit.
    limits: [IntGaugeVec; 4],
}

/// The metrics of one flow schema.
pub(crate) struct FlowMetrics {
    pub dispatched: IntCounter,
    pub waiting: IntGauge,
    pub executing: IntGauge,
    pub executing_seats: IntGauge,
    pub wait_seconds: Histogram,
    pub execution_seconds: Histogram,
    rejected: IntCounterVec,
    names: [String; 2],
}

impl FlowMetrics {
    pub fn reject(&self, reason: &str) {
        let [level, schema] = &self.names;
        self.rejected.with_label_values(&[level.as_str(), schema, reason]).inc();
    }
}

/// The labels of a request. Unknown paths and resources share one set, so that clients cannot create new ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestLabels([&'static str; 6]);

impl RequestLabels {
    pub fn of(info: &RequestInfo, catalog: &Catalog) -> Self {
        let resource = catalog.resource(&info.group, &info.version, &info.resource).map(|found| &found.resource);
        let subresources = resource.iter().flat_map(|resource| &resource.subresources);
        let subresource = subresources.map(|part| part.name.as_str()).find(|name| *name == info.subresource);
        let subresource = subresource.unwrap_or_default();
        let verb = match (info.verb.as_str(), subresource) {
            (_, "attach" | "exec" | "portforward" | "proxy") => "CONNECT",
            ("get" | "head", _) => "GET",
            ("list", _) => "LIST",
            ("watch", _) => "WATCH",
            ("create" | "post", _) => "POST",
            ("update" | "put", _) => "PUT",
            ("patch", _) => "PATCH",
            ("delete", _) => "DELETE",
            ("deletecollection", _) => "DELETECOLLECTION",
            _ => "OTHER",
        };
        let scope = match resource {
            None => "",
            Some(_) if !info.name.is_empty() || info.verb == "create" => "resource",
            Some(_) if !info.namespace.is_empty() => "namespace",
            Some(_) => "cluster",
        };
        let (group, version, plural) = resource.map_or(("", "", ""), |resource| {
            (resource.group.as_str(), resource.version.as_str(), resource.plural.as_str())
        });
        Self([verb, group, version, plural, subresource, scope])
    }
}

/// Counts something while it lasts.
pub(crate) struct GaugeGuard(IntGauge);

impl GaugeGuard {
    pub fn new(gauge: IntGauge) -> Self {
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Metrics {
    pub fn new(registry: &Registry) -> Self {
        let of_requests = |more: &[&'static str]| [&REQUEST[..], more].concat();
        let metrics = Self {
            requests: counters(
                registry,
                "apiserver_request_total",
                "Number of completed requests.",
                &of_requests(&["component", "dry_run", "code"]),
            ),
            durations: histograms(
                registry,
                "apiserver_request_duration_seconds",
                "Request latency.",
                &of_requests(&["component", "dry_run"]),
                &DURATIONS,
            ),
            own_durations: histograms(
                registry,
                "apiserver_request_sli_duration_seconds",
                "Request latency, excluding time spent in a queue.",
                &of_requests(&["component"]),
                &DURATIONS,
            ),
            in_flight: gauges(
                registry,
                "apiserver_current_inflight_requests",
                "Number of requests in flight, excluding long-running ones.",
                &["request_kind"],
            ),
            long_running: gauges(
                registry,
                "apiserver_longrunning_requests",
                "Number of active long-running requests, such as watches and logs.",
                &of_requests(&["component"]),
            ),
            memory_reserved: gauges(
                registry,
                "forestay_request_memory_reserved_bytes",
                "Memory reserved by tenants and unauthenticated clients.",
                &["pool"],
            ),
            memory_budget: gauges(
                registry,
                "forestay_request_memory_budget_bytes",
                "Memory that tenants and unauthenticated clients may reserve.",
                &["pool"],
            ),
            flow: FlowFamilies::new(registry),
            terminations: counters(
                registry,
                "apiserver_request_terminations_total",
                "Number of requests that were rejected under load or timed out.",
                &of_requests(&["component", "code"]),
            ),
            client_certificate_expiration: registered(
                registry,
                Histogram::with_opts(
                    HistogramOpts::new(
                        "apiserver_client_certificate_expiration_seconds",
                        "Remaining lifetime of each request's client certificate.",
                    )
                    .buckets(CERTIFICATE_HOURS.map(|hours| hours * 3600.0).to_vec()),
                ),
            ),
            request_panics: registered(
                registry,
                IntCounter::new("forestay_request_panics_total", "Number of requests that failed because of a panic."),
            ),
            audit_events: registered(
                registry,
                IntCounter::new(
                    "apiserver_audit_event_total",
                    "Number of events generated for the audit log and its webhook.",
                ),
            ),
            audit_errors: counters(
                registry,
                "apiserver_audit_error_total",
                "Number of events lost by the audit log or its webhook.",
                &["plugin"],
            ),
        };
        // Not available on systems without /proc.
        let _ = registry.register(Box::new(ProcessCollector::for_self()));
        let build = gauges(
            registry,
            "kubernetes_build_info",
            "The version of the API server.",
            &["major", "minor", "git_version"],
        );
        build.with_label_values(&[crate::VERSION_MAJOR, crate::VERSION_MINOR, &crate::git_version()]).set(1);
        metrics
    }
}

impl FlowFamilies {
    fn new(registry: &Registry) -> Self {
        let name = |name: &str| format!("apiserver_flowcontrol_{name}");
        let flow = ["priority_level", "flow_schema"];
        let gauge = |of: &str, help: &str| gauges(registry, &name(of), help, &flow);
        let limit = |of: &str, help: &str| gauges(registry, &name(of), help, &["priority_level"]);
        let seconds = |of: &str, help: &str| histograms(registry, &name(of), help, &flow, &SEAT_DURATIONS);
        let rejected = [flow[0], flow[1], "reason"];
        Self {
            dispatched: counters(
                registry,
                &name("dispatched_requests_total"),
                "Number of requests dispatched by flow control.",
                &flow,
            ),
            rejected: counters(
                registry,
                &name("rejected_requests_total"),
                "Number of requests rejected by flow control.",
                &rejected,
            ),
            waiting: gauge("current_inqueue_requests", "Number of requests waiting for a seat."),
            executing: gauge("current_executing_requests", "Number of requests currently holding a seat."),
            executing_seats: gauge("current_executing_seats", "Number of seats in use."),
            wait_seconds: seconds("request_wait_duration_seconds", "Time requests spent waiting in a queue."),
            execution_seconds: seconds("request_execution_seconds", "Time requests spent holding a seat."),
            limits: [
                limit("nominal_limit_seats", "Nominal number of seats for a priority level, based on its shares."),
                limit("lower_limit_seats", "Number of seats that a priority level never lends."),
                limit("upper_limit_seats", "Maximum number of seats for a priority level."),
                limit("current_limit_seats", "Current seat limit for a priority level."),
            ],
        }
    }
}

impl Metrics {
    /// Counts a running request: a short one by what it does, a long one by its labels.
    pub fn running(&self, info: &RequestInfo, labels: RequestLabels) -> GaugeGuard {
        let RequestLabels([verb, group, version, resource, subresource, scope]) = labels;
        GaugeGuard::new(if info.is_long_running() {
            let labels = [verb, group, version, resource, subresource, scope, "apiserver"];
            self.long_running.with_label_values(&labels)
        } else {
            self.in_flight.with_label_values(&[if info.is_mutating() { "mutating" } else { "readOnly" }])
        })
    }

    /// Counts an answered request; `waited` is its time in a queue.
    pub fn answered(
        &self,
        info: &RequestInfo,
        labels: RequestLabels,
        is_dry_run: bool,
        code: StatusCode,
        [duration, waited]: [Duration; 2],
    ) {
        let RequestLabels([verb, group, version, resource, subresource, scope]) = labels;
        let dry_run = if is_dry_run { "All" } else { "" };
        let labels = [verb, group, version, resource, subresource, scope, "apiserver", dry_run, code.as_str()];
        self.requests.with_label_values(&labels).inc();
        if !info.is_long_running() {
            self.durations.with_label_values(&labels[..8]).observe(duration.as_secs_f64());
            self.own_durations.with_label_values(&labels[..7]).observe(duration.saturating_sub(waited).as_secs_f64());
        }
    }

    /// Counts a request that was rejected under load or timed out.
    pub fn terminated(&self, RequestLabels(labels): RequestLabels, code: StatusCode) {
        self.terminations.with_label_values(&[&labels[..], &["apiserver", code.as_str()]].concat()).inc();
    }

    /// The metrics of a flow schema.
    pub fn flow(&self, level: &str, schema: &str) -> FlowMetrics {
        let (flow, names) = (&self.flow, [level, schema]);
        FlowMetrics {
            dispatched: flow.dispatched.with_label_values(&names),
            waiting: flow.waiting.with_label_values(&names),
            executing: flow.executing.with_label_values(&names),
            executing_seats: flow.executing_seats.with_label_values(&names),
            wait_seconds: flow.wait_seconds.with_label_values(&names),
            execution_seconds: flow.execution_seconds.with_label_values(&names),
            rejected: flow.rejected.clone(),
            names: names.map(str::to_owned),
        }
    }

    /// Sets the nominal, lower, upper and current limit of a priority level.
    pub fn set_level(&self, level: &str, limits: [u32; 4]) {
        for (gauge, limit) in self.flow.limits.iter().zip(limits) {
            gauge.with_label_values(&[level]).set(i64::from(limit));
        }
    }
}

#[cfg(test)]
mod tests {
    use apiserver_verbs::{ApiOptions, metrics::ApiMetrics};
    use expect_test::expect;

    use super::*;

    #[test]
    fn requests_are_counted_by_their_labels() {
        let all = ApiMetrics::default();
        let metrics = Metrics::new(&all.registry);
        let catalog = Catalog::new((&ApiOptions::default()).into());
        for (method, uri, code) in [
            ("GET", "/api/v1/namespaces/a/pods?limit=5", 200_u16),
            ("GET", "/api/v1/namespaces/b/pods", 200),
            ("GET", "/api/v1/pods?watch=true", 200),
            ("GET", "/api/v1/namespaces/a/pods/x/log", 404),
            ("POST", "/api/v1/namespaces/a/pods/x/exec", 101),
            ("POST", "/apis/apps/v1/namespaces/a/deployments", 201),
            ("GET", "/some/thing", 404),
            ("GET", "/apis/made.up/v1/things", 404),
        ] {
            let info = RequestInfo::of_rest(&method.parse().unwrap(), &uri.parse().unwrap());
            let code = StatusCode::from_u16(code).unwrap();
            let times = [Duration::from_millis(30), Duration::from_millis(20)];
            metrics.answered(&info, RequestLabels::of(&info, &catalog), false, code, times);
        }
        let text = all.text();
        let shown = |name: &str| -> String {
            let lines = text.lines().filter(|line| line.starts_with(name));
            lines.map(|line| format!("{}\n", line.replace("component=\"apiserver\",", ""))).collect()
        };
        expect![[r#"
            apiserver_request_total{code="101",dry_run="",group="",resource="pods",scope="resource",subresource="exec",verb="CONNECT",version="v1"} 1
            apiserver_request_total{code="200",dry_run="",group="",resource="pods",scope="cluster",subresource="",verb="WATCH",version="v1"} 1
            apiserver_request_total{code="200",dry_run="",group="",resource="pods",scope="namespace",subresource="",verb="LIST",version="v1"} 2
            apiserver_request_total{code="201",dry_run="",group="apps",resource="deployments",scope="resource",subresource="",verb="POST",version="v1"} 1
            apiserver_request_total{code="404",dry_run="",group="",resource="",scope="",subresource="",verb="GET",version=""} 1
            apiserver_request_total{code="404",dry_run="",group="",resource="",scope="",subresource="",verb="LIST",version=""} 1
            apiserver_request_total{code="404",dry_run="",group="",resource="pods",scope="resource",subresource="log",verb="GET",version="v1"} 1
        "#]]
        .assert_eq(&shown("apiserver_request_total"));
        // Watches, logs and exec have no duration.
        expect![[r#"
            apiserver_request_duration_seconds_count{dry_run="",group="",resource="",scope="",subresource="",verb="GET",version=""} 1
            apiserver_request_duration_seconds_count{dry_run="",group="",resource="",scope="",subresource="",verb="LIST",version=""} 1
            apiserver_request_duration_seconds_count{dry_run="",group="",resource="pods",scope="namespace",subresource="",verb="LIST",version="v1"} 2
            apiserver_request_duration_seconds_count{dry_run="",group="apps",resource="deployments",scope="resource",subresource="",verb="POST",version="v1"} 1
        "#]]
        .assert_eq(&shown("apiserver_request_duration_seconds_count"));
        assert!(text.contains("process_resident_memory_bytes"), "{text}");
    }
}
