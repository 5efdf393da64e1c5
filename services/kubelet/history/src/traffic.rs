//! The requests of each route: by minute for two hours, and by hour for a week. Pure.

use std::collections::BTreeMap;

use prost::Message;
use proto::{
    forestay::node::v1::{ListTrafficRequest, ListTrafficResponse, RouteTraffic},
    traffic::ROUTES_MAX,
};

use crate::fair_share::{Share, surplus};

const MINUTE: i64 = 60;
const HOUR: i64 = 3600;
const DETAILED_SECONDS: i64 = 2 * HOUR;
const RETAINED_SECONDS: i64 = 7 * 24 * HOUR;
const BYTES_MAX: u64 = 16 << 20;
/// Estimates of memory. A route's includes its errors.
const ROUTE_BYTES: u64 = 8 << 10;
const POINT_BYTES: u64 = 320;
const REPORT_BYTES_MAX: usize = 8 << 10;
const REPORTS_MAX: usize = 2000;

#[derive(Message)]
pub struct TrafficHistory {
    /// By [`key`].
    #[prost(btree_map = "string, message", tag = "1")]
    routes: BTreeMap<String, RouteTraffic>,
}

/// A route's name in the gateway's tables.
pub fn key(kind: &str, namespace: &str, name: &str) -> String {
    [kind, namespace, name].join("/")
}

/// Decodes a proxy's reply, which is not trusted, up to the first invalid report.
pub fn reports(mut reply: &[u8]) -> impl Iterator<Item = RouteTraffic> {
    let next = move || {
        let length = prost::decode_length_delimiter(&mut reply).ok().filter(|length| *length <= REPORT_BYTES_MAX)?;
        let (report, rest) = reply.split_at_checked(length)?;
        reply = rest;
        RouteTraffic::decode(report).ok()
    };
    std::iter::from_fn(next).take(REPORTS_MAX)
}

impl TrafficHistory {
    /// Counts the reported requests as those of the current minute. Returns whether there were any.
    pub fn record(&mut self, reports: impl IntoIterator<Item = RouteTraffic>, now: i64) -> bool {
        let (mut has_changed, latest_ms) = (false, (now + 1) * 1000);
        for mut report in reports {
            report.points.iter_mut().for_each(|point| point.time_seconds = now - now % MINUTE);
            report.errors.retain(|error| error.time_ms <= latest_ms && error.encoded_len() <= 1024);
            report.last_success_ms = report.last_success_ms.min(latest_ms);
            report.checks.clear();
            let route = self.routes.entry(key(&report.kind, &report.namespace, &report.name)).or_default();
            route.include(report);
            compact(route, now);
            has_changed = true;
        }
        self.routes.retain(|_, route| last_time(route) > now - RETAINED_SECONDS);
        if has_changed {
            self.evict();
        }
        has_changed
    }

    /// Records a success if checks disprove all errors since the last one, so that an idle route is not checked forever.
    /// Returns whether it did.
    pub fn confirm(&mut self, checked: &RouteTraffic, now_ms: i64) -> bool {
        let Some(route) = self.routes.get_mut(&key(&checked.kind, &checked.namespace, &checked.name)) else {
            return false;
        };
        let open = Vec::from_iter(route.errors.iter().filter(|error| error.time_ms > route.last_success_ms));
        let has_recovered = !open.is_empty()
            && open.iter().all(|error| {
                let is_of_connection =
                    ["Refused", "Unreachable", "Tls", "NoEndpoints", "NoBackend"].contains(&error.reason.as_str());
                checked.checks.iter().any(|check| is_of_connection || check.path == error.path)
            })
            && checked.checks.iter().all(|it| it.reason == "Response" && it.status < 500 && it.detail.is_empty());
        if has_recovered {
            route.last_success_ms = now_ms;
        }
        has_recovered
    }

    fn evict(&mut self) {
        let shares = self.routes.iter().map(|(key, route)| Share {
            key,
            namespace: &route.namespace,
            workload: "",
            time: last_time(route),
            bytes: ROUTE_BYTES + POINT_BYTES * route.points.len() as u64,
        });
        for key in surplus(shares.collect(), BYTES_MAX) {
            self.routes.remove(&key);
        }
    }

    pub fn list(&self, request: &ListTrafficRequest, now: i64) -> ListTrafficResponse {
        let period = i64::from(request.since_seconds).clamp(1, RETAINED_SECONDS);
        let unit = if period > DETAILED_SECONDS { HOUR } else { MINUTE };
        let step = unit * (1 + (period - 1) / (unit * i64::from(request.points.max(1))));
        let selects = |wanted: &str, found: &str| wanted.is_empty() || wanted == found;
        let mut matching = self.routes.values().filter(|route| {
            route.kind == request.kind
                && last_time(route) > now - RETAINED_SECONDS
                && selects(&request.namespace, &route.namespace)
                && selects(&request.name, &route.name)
        });
        let resample = |route: &RouteTraffic| {
            let mut route = route.clone();
            for point in std::mem::take(&mut route.points) {
                if point.time_seconds > now - period - unit {
                    route.include_point(point.time_seconds - point.time_seconds % step, &point);
                }
            }
            route
        };
        ListTrafficResponse {
            routes: matching.by_ref().take(ROUTES_MAX).map(resample).collect(),
            is_truncated: matching.next().is_some(),
            step_seconds: u32::try_from(step).unwrap_or(u32::MAX),
            skipped_nodes: Vec::new(),
        }
    }
}

fn last_time(route: &RouteTraffic) -> i64 {
    route.points.last().map_or(0, |point| point.time_seconds)
}

fn compact(route: &mut RouteTraffic, now: i64) {
    route.errors.retain(|error| error.time_ms / 1000 > now - RETAINED_SECONDS);
    route.points.retain(|point| point.time_seconds > now - RETAINED_SECONDS);
    let limit = now - DETAILED_SECONDS - MINUTE;
    let old = route.points.extract_if(.., |point| point.time_seconds < limit && point.time_seconds % HOUR != 0);
    for point in Vec::from_iter(old) {
        route.include_point(point.time_seconds - point.time_seconds % HOUR, &point);
    }
}

#[cfg(test)]
mod tests {
    use proto::forestay::node::v1::{RequestOutcome, TrafficPoint};

    use super::*;

    const NOW: i64 = 1000 * HOUR;

    fn report(namespace: &str, name: &str) -> RouteTraffic {
        let points = vec![TrafficPoint { requests: vec![1], ..TrafficPoint::default() }];
        RouteTraffic { namespace: namespace.into(), name: name.into(), points, ..RouteTraffic::default() }
    }

    fn requests(history: &TrafficHistory, now: i64) -> u64 {
        let request = ListTrafficRequest { namespace: "shop".into(), since_seconds: 86400, ..Default::default() };
        history.list(&request, now).routes.iter().flat_map(|route| &route.points).map(|point| point.requests[0]).sum()
    }

    #[test]
    fn counts_survive_compaction_and_saving_but_not_recreation() {
        let (mut history, end) = (TrafficHistory::default(), NOW + 10 * HOUR);
        for minute in 0..600 {
            history.record(reports(&report("shop", "web").encode_length_delimited_to_vec()), NOW + minute * MINUTE);
        }
        let mut history = TrafficHistory::decode(history.encode_to_vec().as_slice()).unwrap();
        assert!(history.routes["/shop/web"].points.len() < 135);
        assert_eq!(requests(&history, end), 600);
        assert!(!history.record(reports(&[9, 1]), end));
        history.record([RouteTraffic { created_seconds: end, ..report("shop", "web") }], end);
        assert_eq!(requests(&history, end), 1);
    }

    #[test]
    fn a_namespace_with_many_routes_evicts_only_its_own() {
        let mut history = TrafficHistory::default();
        history.record([report("shop", "web")], NOW);
        history.record((0..2000).map(|index| report("greedy", &index.to_string())), NOW + HOUR);
        assert!(history.routes.len() < 2000);
        assert_eq!(requests(&history, NOW + HOUR), 1);
    }

    #[test]
    fn check_counts_as_a_success_only_if_it_disproves_the_errors() {
        let outcome = |path: &str, status| {
            vec![RequestOutcome {
                time_ms: NOW * 1000,
                status,
                reason: "Response".into(),
                path: path.into(),
                ..Default::default()
            }]
        };
        let mut history = TrafficHistory::default();
        history.record([RouteTraffic { errors: outcome("/a", 500), ..report("shop", "web") }], NOW);
        for (path, status, expected) in [("/", 200, false), ("/a", 500, false), ("/a", 200, true), ("/a", 200, false)] {
            let checked = RouteTraffic { checks: outcome(path, status), ..report("shop", "web") };
            assert_eq!(history.confirm(&checked, NOW * 1000 + 1), expected);
        }
    }
}
