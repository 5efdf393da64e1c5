//! Metrics of webhooks, with Kubernetes' names and labels.

use std::time::Duration;

use apiserver_storage::metrics::{counters, histograms};
use prometheus::{HistogramVec, IntCounterVec, Registry};

const ADMISSION_DURATIONS: [f64; 8] = [0.005, 0.025, 0.1, 0.5, 1.0, 2.5, 10.0, 25.0];
const CONVERSION_DURATIONS: [f64; 15] =
    [0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 20.0, 30.0, 45.0, 60.0];
/// Higher codes are counted as this one: a webhook cannot make new labels without end.
const CODE_MAX: u16 = 600;

#[derive(Clone)]
pub struct WebhookMetrics {
    durations: HistogramVec,
    requests: IntCounterVec,
    rejections: IntCounterVec,
    failed_open: IntCounterVec,
    conversions: IntCounterVec,
    conversion_durations: HistogramVec,
    authorizations: IntCounterVec,
    authorization_durations: HistogramVec,
}

impl WebhookMetrics {
    pub fn new(registry: &Registry) -> Self {
        let name = |name: &str| format!("apiserver_admission_webhook_{name}");
        let converted = ["result", "failure_type"];
        Self {
            durations: histograms(
                registry,
                &name("admission_duration_seconds"),
                "Latency of admission webhooks.",
                &["name", "type", "operation", "rejected"],
                &ADMISSION_DURATIONS,
            ),
            requests: counters(
                registry,
                &name("request_total"),
                "Number of calls to admission webhooks.",
                &["name", "type", "operation", "code", "rejected"],
            ),
            rejections: counters(
                registry,
                &name("rejection_count"),
                "Number of requests rejected because an admission webhook denied them or failed.",
                &["name", "type", "operation", "error_type", "rejection_code"],
            ),
            failed_open: counters(
                registry,
                &name("fail_open_count"),
                "Number of requests allowed despite an admission webhook failure.",
                &["name", "type"],
            ),
            conversions: counters(
                registry,
                "apiserver_conversion_webhook_request_total",
                "Number of calls to conversion webhooks.",
                &converted,
            ),
            conversion_durations: histograms(
                registry,
                "apiserver_conversion_webhook_duration_seconds",
                "Latency of conversion webhooks.",
                &converted,
                &CONVERSION_DURATIONS,
            ),
            authorizations: counters(
                registry,
                "apiserver_authorization_webhook_evaluations_total",
                "Number of calls to the authorization webhook.",
                &["name", "result"],
            ),
            authorization_durations: histograms(
                registry,
                "apiserver_authorization_webhook_duration_seconds",
                "Latency of the authorization webhook.",
                &["name", "result"],
                prometheus::DEFAULT_BUCKETS,
            ),
        }
    }

    /// Counts a question to the webhook for authorization: "success", "timeout" or "error".
    pub fn authorized(&self, result: &str, duration: Duration) {
        self.authorizations.with_label_values(&["default", result]).inc();
        self.authorization_durations.with_label_values(&["default", result]).observe(duration.as_secs_f64());
    }

    /// Counts a call by the webhook's name, type and the operation. `rejection`: why the request was refused.
    pub fn called(&self, [name, phase, operation]: [&str; 3], duration: Duration, code: u16, rejection: Option<&str>) {
        let code = code.min(CODE_MAX).to_string();
        let rejected = if rejection.is_some() { "true" } else { "false" };
        self.requests.with_label_values(&[name, phase, operation, &code, rejected]).inc();
        self.durations.with_label_values(&[name, phase, operation, rejected]).observe(duration.as_secs_f64());
        if let Some(error_type) = rejection {
            self.rejections.with_label_values(&[name, phase, operation, error_type, &code]).inc();
        }
    }

    pub fn failed_open(&self, name: &str, phase: &str) {
        self.failed_open.with_label_values(&[name, phase]).inc();
    }

    /// Counts a conversion; `failure` is its type.
    pub fn converted(&self, failure: Option<&str>, duration: Duration) {
        let labels = [if failure.is_some() { "failure" } else { "success" }, failure.unwrap_or_default()];
        self.conversions.with_label_values(&labels).inc();
        self.conversion_durations.with_label_values(&labels).observe(duration.as_secs_f64());
    }
}
