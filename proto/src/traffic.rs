//! Merges the traffic of routes, over time and over nodes.

use std::cmp::Reverse;

use crate::forestay::node::v1::{RouteTraffic, TrafficPoint};

const GATEWAY_GROUP: &str = "gateway.networking.k8s.io";
/// The kinds that have traffic, each with its group and resource. The first is the default.
pub const KINDS: [[&str; 3]; 5] = [
    ["Ingress", "networking.k8s.io", "ingresses"],
    ["HTTPRoute", GATEWAY_GROUP, "httproutes"],
    ["GRPCRoute", GATEWAY_GROUP, "grpcroutes"],
    ["TLSRoute", GATEWAY_GROUP, "tlsroutes"],
    ["TCPRoute", GATEWAY_GROUP, "tcproutes"],
];
/// The most routes in a response.
pub const ROUTES_MAX: usize = 500;
const ERRORS_MAX: usize = 8;
const CHECKS_MAX: usize = 64;
const COUNTERS_MAX: usize = 16;

impl TrafficPoint {
    /// Adds the counts of another point.
    pub fn include(&mut self, other: &Self) {
        for (sums, counts) in [(&mut self.requests, &other.requests), (&mut self.durations, &other.durations)] {
            sums.resize(sums.len().max(counts.len()).min(COUNTERS_MAX), 0);
            sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum = sum.saturating_add(*count));
        }
    }
}

impl RouteTraffic {
    /// Adds records of the same name. If the route was recreated, only those of the newer one remain.
    pub fn include(&mut self, other: Self) {
        if other.created_seconds < self.created_seconds {
            return;
        }
        if other.created_seconds > self.created_seconds {
            *self = Self { created_seconds: other.created_seconds, ..Self::default() };
        }
        (self.kind, self.namespace, self.name) = (other.kind, other.namespace, other.name);
        self.last_success_ms = self.last_success_ms.max(other.last_success_ms);
        for point in &other.points {
            self.include_point(point.time_seconds, point);
        }
        self.errors.extend(other.errors);
        self.errors.sort_by_key(|error| Reverse(error.time_ms));
        self.errors.truncate(ERRORS_MAX);
        self.errors.shrink_to_fit();
        self.checks.extend(other.checks.into_iter().take(CHECKS_MAX.saturating_sub(self.checks.len())));
    }

    /// Adds counts to the point at `time_seconds`.
    pub fn include_point(&mut self, time_seconds: i64, counts: &TrafficPoint) {
        let index = self.points.partition_point(|point| point.time_seconds < time_seconds);
        if self.points.get(index).is_none_or(|point| point.time_seconds != time_seconds) {
            self.points.insert(index, TrafficPoint { time_seconds, ..TrafficPoint::default() });
        }
        self.points[index].include(counts);
    }
}
