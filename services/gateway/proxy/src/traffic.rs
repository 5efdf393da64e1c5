//! What happened to a route's requests since the node last asked.
//!
//! The messages have the field numbers of `forestay.node.v1.RouteTraffic`, as which the node decodes them.

use std::{
    collections::VecDeque,
    fmt::Write as _,
    net::SocketAddr,
    sync::atomic::{AtomicI64, AtomicU32, Ordering::Relaxed},
    time::Duration,
};

use http::{HeaderValue, Method, Uri};
use parking_lot::Mutex;
use prost::Message;

use crate::failure::Failure;

const ERRORS_MAX: usize = 4;
const TEXT_BYTES_MAX: usize = 128;
const DURATION_BUCKETS: usize = 16;
/// A client that leaves earlier says nothing about the backend.
const UNANSWERED_MIN: Duration = Duration::from_secs(3);
pub const UNANSWERED: &str = "Unanswered";
pub const RESPONSE: &str = "Response";
/// Parts of the errors of the kernel, rustls and hyper, with their reasons. The first match applies.
const CONNECTION_ERRORS: [(&[&str], &str); 4] = [
    (&["Connection refused"], "Refused"),
    (&["timed out", "unreachable", "No route to host", "not permitted"], "Unreachable"),
    (&["certificate", "tls handshake", "corrupt message", "fatal alert", "peer is incompatible"], "Tls"),
    (&["closed", "reset", "Broken pipe", "canceled", "end of file"], "Closed"),
];

#[derive(Message)]
pub struct Report {
    #[prost(string, tag = "1")]
    kind: String,
    #[prost(string, tag = "2")]
    namespace: String,
    #[prost(string, tag = "3")]
    name: String,
    #[prost(int64, tag = "4")]
    created_seconds: i64,
    #[prost(message, optional, tag = "5")]
    pub counts: Option<Counts>,
    #[prost(int64, tag = "6")]
    pub last_success_ms: i64,
    #[prost(message, repeated, tag = "7")]
    pub errors: Vec<Outcome>,
    #[prost(message, repeated, tag = "8")]
    pub checks: Vec<Outcome>,
}

#[derive(Message)]
pub struct Counts {
    #[prost(uint32, repeated, tag = "2")]
    pub requests: Vec<u32>,
    #[prost(uint32, repeated, tag = "3")]
    durations: Vec<u32>,
}

#[derive(Message)]
pub struct Outcome {
    #[prost(int64, tag = "1")]
    pub time_ms: i64,
    #[prost(uint32, tag = "2")]
    pub status: u32,
    #[prost(string, tag = "3")]
    pub reason: String,
    #[prost(string, tag = "4")]
    pub endpoint: String,
    #[prost(string, tag = "5")]
    pub method: String,
    #[prost(string, tag = "6")]
    pub host: String,
    #[prost(string, tag = "7")]
    pub path: String,
    #[prost(string, tag = "8")]
    pub detail: String,
}

/// The parts of an exchange that are recorded.
pub struct Summary<'a> {
    pub request: Option<&'a (Method, Uri)>,
    pub host: &'a HeaderValue,
    pub endpoint: Option<SocketAddr>,
    pub status: Option<u16>,
    pub failure: Option<&'a Failure>,
}

#[derive(Default)]
pub struct Recorder {
    created_seconds: AtomicI64,
    requests: [AtomicU32; 6],
    durations: [AtomicU32; DURATION_BUCKETS],
    last_success_ms: AtomicI64,
    /// Newest first. A new error reuses the buffers of the oldest.
    errors: Mutex<VecDeque<Outcome>>,
}

impl Recorder {
    /// Forgets the requests of an earlier route with the same name.
    pub fn set_created(&self, seconds: i64) {
        if self.created_seconds.swap(seconds, Relaxed) != seconds {
            self.move_to(&mut Report::default());
        }
    }

    pub fn record(&self, exchange: &Summary<'_>, status: u16, duration: Duration) {
        if exchange.endpoint.is_some() && status >= 200 {
            let bucket = duration.as_millis().checked_ilog2().map_or(0, |log| log as usize + 1);
            self.durations[bucket.min(DURATION_BUCKETS - 1)].fetch_add(1, Relaxed);
        }
        let is_unanswered = exchange.status.is_none() && duration >= UNANSWERED_MIN;
        if is_unanswered || status_of(exchange) >= 500 {
            let mut errors = self.errors.lock();
            let oldest = if errors.len() < ERRORS_MAX { None } else { errors.pop_back() };
            errors.push_front(oldest.unwrap_or_default().describing(exchange));
        } else if status < 400 && reason(exchange) == RESPONSE {
            self.last_success_ms.store(jiff::Timestamp::now().as_millisecond(), Relaxed);
        }
        self.requests[usize::from(status / 100).min(5)].fetch_add(1, Relaxed);
    }

    /// Returns `None` for the Gateway's own routes, whose keys name no object.
    pub fn empty_report(&self, key: &str) -> Option<Report> {
        let mut parts = key.split('/').map(str::to_owned);
        let (kind, namespace, name) = (parts.next()?, parts.next()?, parts.next()?);
        Some(Report { kind, namespace, name, created_seconds: self.created_seconds.load(Relaxed), ..Report::default() })
    }

    /// Returns `None` if there were no requests.
    pub fn take(&self, key: &str) -> Option<Report> {
        if self.requests.iter().all(|count| count.load(Relaxed) == 0) {
            return None;
        }
        let mut report = self.empty_report(key)?;
        self.move_to(&mut report);
        Some(report)
    }

    fn move_to(&self, report: &mut Report) {
        let take = |counts: &[AtomicU32]| Vec::from_iter(counts.iter().map(|count| count.swap(0, Relaxed)));
        report.counts = Some(Counts { requests: take(&self.requests), durations: take(&self.durations) });
        report.last_success_ms = self.last_success_ms.swap(0, Relaxed);
        report.errors = std::mem::take(&mut *self.errors.lock()).into();
    }
}

impl Outcome {
    pub fn describing(mut self, exchange: &Summary<'_>) -> Self {
        self.clear();
        (self.time_ms, self.status) = (jiff::Timestamp::now().as_millisecond(), status_of(exchange).into());
        self.reason.push_str(reason(exchange));
        self.host.push_str(shortened(exchange.host.to_str().unwrap_or_default()));
        if let Some(endpoint) = exchange.endpoint {
            let _ = write!(self.endpoint, "{endpoint}");
        }
        if let Some((method, uri)) = exchange.request {
            self.method.push_str(shortened(method.as_str()));
            self.path.push_str(shortened(uri.path()));
        }
        match exchange.failure {
            Some(Failure::Backend(cause)) => self.detail.push_str(shortened(cause)),
            Some(Failure::Authentication(cause)) => {
                self.detail.push_str(shortened(&format!("authentication server: {cause}")))
            }
            _ => {}
        }
        self
    }
}

pub fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

/// A failed TCP or TLS connection gets the status that a request would have got.
fn status_of(exchange: &Summary<'_>) -> u16 {
    match (exchange.request, exchange.failure) {
        (None, Some(failure)) => failure.status().as_u16(),
        _ => exchange.status.unwrap_or(0),
    }
}

fn reason(exchange: &Summary<'_>) -> &'static str {
    match exchange.failure {
        None if exchange.status.is_none() => UNANSWERED,
        None if exchange.endpoint.is_some() => RESPONSE,
        Some(Failure::Backend(cause)) => {
            let known = CONNECTION_ERRORS.into_iter().find(|(parts, _)| parts.iter().any(|part| cause.contains(*part)));
            known.map_or("Protocol", |(_, reason)| reason)
        }
        Some(Failure::Timeout) => "Timeout",
        Some(Failure::NoEndpoints) => "NoEndpoints",
        Some(Failure::NoBackend) => "NoBackend",
        Some(Failure::Fixed(status)) if status.is_server_error() => "NoBackend",
        Some(Failure::Overloaded) => "Overloaded",
        _ => "Gateway",
    }
}
