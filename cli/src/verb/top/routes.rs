//! `stay top routes`: the requests that the gateway has served.

use anyhow::bail;
use api_client::Error;
use diagnosis::{
    history::local_time,
    traffic::{Request, Totals},
};
use proto::{
    forestay::node::v1::{ListTrafficRequest, RouteTraffic, TrafficPoint},
    traffic::KINDS,
};
use tonic::Code;

use super::history::period;
use crate::{
    output::{Streams, columns},
    session::Session,
};

const TIMELINE_ROWS: u32 = 24;

/// Show the requests, errors and latencies of routes and Ingresses
#[derive(Debug, clap::Args)]
pub struct TopRoutes {
    /// NAME or KIND/NAME, to show a timeline and the last errors; defaults to all routes in the namespace
    #[arg(conflicts_with = "all_namespaces")]
    pub name: Option<String>,
    /// Include all namespaces
    #[arg(short = 'A', long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub all_namespaces: bool,
    /// Omit column headers
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub no_headers: bool,
    /// Show requests over this period, such as 12h or 7d
    #[arg(long, value_name = "SPAN", value_parser = period, default_value = "1h")]
    pub since: u32,
}

impl TopRoutes {
    pub(super) async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let routes = self.read(session).await?;
        if routes.is_empty() {
            return Ok(writeln!(streams.err, "No requests were recorded in this period.")?);
        }
        columns::print(streams.out, &self.table(&routes))?;
        for route in routes.iter().filter(|route| self.name.is_some() && !route.errors.is_empty()) {
            writeln!(streams.out, "\nLast errors of {}:", name_of(route))?;
            for error in route.errors.iter().map(Request::from) {
                writeln!(streams.out, "{}  {error}", local_time(error.time_ms))?;
            }
        }
        Ok(())
    }

    /// Leaves out the kinds that are not installed, or that the user may not read.
    async fn read(&self, session: &Session) -> anyhow::Result<Vec<RouteTraffic>> {
        let namespace = if self.all_namespaces { String::new() } else { session.namespace() };
        let name = self.name.as_deref().unwrap_or_default();
        let (wanted, name) = name.split_once('/').unwrap_or(("", name));
        let mut kinds = KINDS.to_vec();
        kinds.retain(|[kind, _, plural]| wanted.is_empty() || wanted.eq_ignore_ascii_case(kind) || wanted == *plural);
        if kinds.is_empty() {
            bail!("{wanted:?} is not a kind of route: use one of {}", KINDS.map(|[kind, ..]| kind).join(", "));
        }
        let (mut routes, mut skipped, mut refusal) = (Vec::new(), None, None);
        for [kind, _, plural] in kinds {
            let request = ListTrafficRequest {
                kind: kind.to_owned(),
                namespace: namespace.clone(),
                name: name.to_owned(),
                since_seconds: self.since,
                points: if name.is_empty() { 1 } else { TIMELINE_ROWS },
                check: false,
            };
            match session.client()?.traffic().list_traffic(request).await {
                Ok(found) => {
                    let found = found.into_inner();
                    if found.is_truncated {
                        session.warn(format!("not all {plural} are shown: specify a namespace or name to see others"));
                    }
                    routes.extend(found.routes.into_iter().filter(|route| !route.points.is_empty()));
                    skipped = Some(found.skipped_nodes);
                }
                Err(status) => match status.code() {
                    Code::Unimplemented => bail!("route traffic requires Forestay 0.5 or later on the masters"),
                    Code::NotFound => {}
                    Code::PermissionDenied => refusal = refusal.or(Some(status)),
                    _ => return Err(Error::from(status).into()),
                },
            }
        }
        if let (None, Some(status)) = (&skipped, refusal) {
            return Err(Error::from(status).into());
        }
        session.warn_if_partial(&skipped.unwrap_or_default(), false);
        Ok(routes)
    }

    fn table(&self, routes: &[RouteTraffic]) -> Vec<Vec<String>> {
        let last = if self.name.is_some() { "TIME" } else { "LAST SUCCESS" };
        let mut rows = vec![["NAMESPACE", "NAME", "REQUESTS", "4XX", "5XX", "P50", "P99", last].map(str::to_owned)];
        for route in routes {
            if self.name.is_some() {
                let points = route.points.chunks(1);
                rows.extend(points.map(|point| row(route, point, point[0].time_seconds.saturating_mul(1000))));
            } else {
                rows.push(row(route, &route.points, route.last_success_ms));
            }
        }
        rows.iter()
            .skip(usize::from(self.no_headers))
            .map(|row| row[usize::from(!self.all_namespaces)..].to_vec())
            .collect()
    }
}

fn name_of(route: &RouteTraffic) -> String {
    format!("{}/{}", route.kind.to_lowercase(), route.name.escape_debug())
}

fn row(route: &RouteTraffic, points: &[TrafficPoint], time_ms: i64) -> [String; 8] {
    let Totals { requests, client_errors, server_errors, p50_ms, p99_ms } = Totals::of(points);
    let [requests, client_errors, server_errors] =
        [requests, client_errors, server_errors].map(|count| count.to_string());
    let [p50, p99] = [p50_ms, p99_ms].map(|bound| match bound {
        None => "-".to_owned(),
        // The last bucket has no upper bound.
        Some(32_768..) => ">16s".to_owned(),
        Some(ms) => format!("<{ms}ms"),
    });
    let time = if time_ms > 0 { local_time(time_ms) } else { "-".to_owned() };
    [route.namespace.clone(), name_of(route), requests, client_errors, server_errors, p50, p99, time]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_has_one_row_with_its_totals() {
        let points = vec![TrafficPoint { time_seconds: 0, requests: vec![0, 0, 0, 0, 1, 2], durations: vec![0, 2, 1] }];
        let route = RouteTraffic { kind: "Ingress".into(), name: "web".into(), points, ..RouteTraffic::default() };
        let top = TopRoutes { name: None, all_namespaces: false, no_headers: true, since: 60 };
        assert_eq!(top.table(&[route]), [["ingress/web", "3", "1", "2", "<2ms", "<4ms", "-"]]);
    }
}
