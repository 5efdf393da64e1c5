//! What the gateway has seen of a route's requests.

use std::fmt;

use proto::forestay::node::v1::{RequestOutcome, RouteTraffic, TrafficPoint};
use serde::{Deserialize, Serialize};

/// The requests of real clients. Probes and checks are not among them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Traffic {
    /// One for each minute with requests, oldest first.
    pub points: Vec<TrafficPoint>,
    /// When a backend last responded with a status below 400, in milliseconds since 1970.
    pub last_success_ms: Option<i64>,
    /// The last failed requests, newest first, of any age.
    pub errors: Vec<Request>,
}

/// The totals of a period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Totals {
    pub requests: u64,
    /// With a 4xx status.
    pub client_errors: u64,
    /// With a 5xx status.
    pub server_errors: u64,
    /// Percentiles of the duration, rounded up to a power of two.
    pub p50_ms: Option<u64>,
    pub p99_ms: Option<u64>,
}

/// How one request ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// In milliseconds since 1970.
    pub time_ms: i64,
    /// 0 without a response.
    pub status: u32,
    pub reason: Reason,
    /// `ADDRESS:PORT`, or empty.
    pub endpoint: String,
    pub method: String,
    pub host: String,
    pub path: String,
    /// The error of the connection to the backend, or the redirect target at which a check failed.
    pub detail: String,
}

/// Where a request's status came from. Except for `Response`, that is the gateway.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum Reason {
    /// The backend responded.
    #[default]
    Response,
    /// Nothing listens at the endpoint.
    Refused,
    /// The connection attempt timed out, or had no route.
    Unreachable,
    /// The backend closed or reset the connection.
    Closed,
    /// The backend's response was not valid HTTP.
    Protocol,
    /// The TLS handshake with the backend failed.
    Tls,
    /// The route's timeout expired.
    Timeout,
    NoEndpoints,
    /// The rule or its backend reference is invalid.
    NoBackend,
    Overloaded,
    /// The client or the check stopped waiting after several seconds.
    Unanswered,
    /// A redirect, login or restriction, which says nothing about the backend.
    Gateway,
}

impl Traffic {
    /// The totals of the minutes that end after `seconds` since 1970.
    pub fn since(&self, seconds: i64) -> Totals {
        Totals::of(self.points.iter().filter(|point| point.time_seconds.saturating_add(60) > seconds))
    }
}

impl From<&RouteTraffic> for Traffic {
    fn from(route: &RouteTraffic) -> Self {
        Self {
            points: route.points.clone(),
            last_success_ms: Some(route.last_success_ms).filter(|time| *time > 0),
            errors: route.errors.iter().map(Request::from).collect(),
        }
    }
}

impl Totals {
    pub fn of<'a>(points: impl IntoIterator<Item = &'a TrafficPoint>) -> Self {
        let mut all = TrafficPoint::default();
        points.into_iter().for_each(|point| all.include(point));
        let sum = |counts: &[u64]| counts.iter().copied().fold(0, u64::saturating_add);
        let percentile = |percent: u64| {
            let rank = sum(&all.durations).saturating_mul(percent).div_ceil(100).max(1);
            (0..all.durations.len()).find(|index| sum(&all.durations[..=*index]) >= rank).map(|index| 1_u64 << index)
        };
        let class = |digit: usize| all.requests.get(digit).copied().unwrap_or(0);
        Self {
            requests: sum(&all.requests),
            client_errors: class(4),
            server_errors: class(5),
            p50_ms: percentile(50),
            p99_ms: percentile(99),
        }
    }
}

impl Request {
    /// Whether the backend responded without a server error.
    pub fn is_success(&self) -> bool {
        self.reason == Reason::Response && self.status < 500 && !self.is_loop()
    }

    /// Whether the backend rejected the request, without asking for a login or another method.
    pub fn is_rejected(&self) -> bool {
        self.reason == Reason::Response && matches!(self.status, 400 | 403 | 404 | 421)
    }

    /// Whether a check found a redirect loop.
    pub fn is_loop(&self) -> bool {
        self.reason == Reason::Response && self.status / 100 == 3 && !self.detail.is_empty()
    }

    /// Whether the route or its backend failed. A request may be neither a success nor a failure.
    pub fn is_failure(&self) -> bool {
        // 501 only says that the application does not support the method.
        self.is_loop() || (self.status >= 500 && self.status != 501 && self.reason != Reason::Overloaded)
    }
}

impl fmt::Display for Request {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { status, reason, endpoint, method, host, path, detail, .. } = self;
        write!(out, "{} {host}{path} ", if method.is_empty() { "A connection to" } else { method })?;
        match reason {
            _ if self.is_loop() => write!(out, "ended in a redirect loop at {detail}"),
            Reason::Response => write!(out, "got status {status} from the application at {endpoint}"),
            Reason::Unanswered => out.write_str("got no response in time"),
            _ if detail.is_empty() => write!(out, "got status {status} from the gateway ({reason:?})"),
            _ => write!(out, "got status {status} from the gateway ({endpoint}: {detail})"),
        }
    }
}

impl From<&RequestOutcome> for Request {
    fn from(outcome: &RequestOutcome) -> Self {
        let [endpoint, method, host, path, detail] =
            [&outcome.endpoint, &outcome.method, &outcome.host, &outcome.path, &outcome.detail]
                .map(|text| text.replace(char::is_control, "?"));
        let reason = serde_json::from_value(outcome.reason.as_str().into()).unwrap_or(Reason::Gateway);
        Self { time_ms: outcome.time_ms, status: outcome.status, reason, endpoint, method, host, path, detail }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_add_points_and_round_percentiles_up() {
        let point = TrafficPoint { time_seconds: 0, requests: vec![0, 0, 7, 0, 1, 2], durations: vec![0, 9, 0, 1] };
        let expected = Totals { requests: 20, client_errors: 2, server_errors: 4, p50_ms: Some(2), p99_ms: Some(8) };
        assert_eq!(Totals::of([&point, &point]), expected);
        assert_eq!(Traffic::default().since(0), Totals::default());
    }
}
