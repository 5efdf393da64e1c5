//! Judges requests by access logs and by the gateway's records. Probes are no evidence of success.

use std::collections::BTreeMap;

use crate::{
    log::{record::Record, request::Request as LoggedRequest},
    steps::{quoted, shortened},
    traffic::{Reason, Request, Traffic},
    verdict::Verdict,
};

/// The latest requests of an access log that are judged.
const JUDGED_MAX: usize = 30;
/// Failures are an error from one in this many requests. Fewer are a warning.
const FAILURE_RATIO: usize = 5;
const RECENT_SECONDS: i64 = 300;
const ONGOING_SECONDS: i64 = 90;
/// This many similar responses are no accident.
const REPEATED: usize = 3;
/// Clients follow at least this many redirects before they give up.
const LOOP_REDIRECTS: usize = 10;
const PATH_CHARS_MAX: usize = 60;

/// What one source knows about requests.
#[derive(Default)]
pub struct Assessment {
    pub verdict: Verdict,
    /// The seconds since each request on which the verdict rests.
    pub ages: Vec<i64>,
    /// A sentence about the failures.
    pub summary: String,
    /// The latest failure that the gateway recorded.
    pub failure: Option<Request>,
}

impl Assessment {
    fn of_success(age: Option<i64>) -> Self {
        age.map_or_else(Self::default, |age| Self { verdict: Verdict::Working, ages: vec![age], ..Self::default() })
    }

    pub fn is_succeeding(&self) -> bool {
        self.verdict == Verdict::Working && self.ages.iter().any(|age| *age <= RECENT_SECONDS)
    }
}

/// `is_probed` says whether a probe requests a path.
pub fn of_log(records: &[Record], is_probed: impl Fn(&str) -> bool) -> Assessment {
    let mut all = Vec::from_iter(records.iter().filter_map(|record| Some((record.age, record.request.as_ref()?))));
    all.retain(|(_, request)| request.is_probe != Some(true));
    let open = failing_paths(&all);
    let is_open = |request: &LoggedRequest| request.has_failed() && open.contains(&request.path.as_str());
    // A probe's command sends a user agent of its own.
    all.retain(|(_, it)| is_open(it) || !is_probed(&it.path) || (it.is_probe.is_some() && it.path == "/"));
    all.reverse();
    all.truncate(JUDGED_MAX);
    let failed = Vec::from_iter(all.iter().copied().filter(|(_, request)| is_open(request)));
    let successes = Vec::from_iter(all.iter().filter(|(_, request)| request.has_succeeded()).map(|(age, _)| *age));
    let rejected = Vec::from_iter(all.iter().copied().take_while(|(_, request)| request.is_rejected()));
    let has_worked = |path: &str| all.iter().any(|(_, it)| it.path == path && it.has_succeeded());
    let is_lost = rejected.iter().filter(|(_, it)| has_worked(&it.path)).count() >= REPEATED;
    // Without a user agent, these could be the gateway's checks.
    let lacks_start_page =
        rejected.iter().filter(|(_, it)| it.path == "/" && it.is_probe.is_some()).count() >= REPEATED;
    // On a working site, a stranger can provoke 400 and 403.
    let is_missing = rejected.iter().all(|(_, it)| it.status == 404) && has_worked("/");
    let (verdict, shown) = match failed.first() {
        Some((age, _)) if *age <= RECENT_SECONDS || successes.iter().all(|success| success >= age) => {
            let is_frequent = failed.len() > 1 && failed.len() * FAILURE_RATIO >= failed.len() + successes.len();
            (if is_frequent { Verdict::Failing } else { Verdict::Warning }, &failed)
        }
        _ if lacks_start_page && (successes.is_empty() || is_missing) => (Verdict::Failing, &rejected),
        _ if is_lost => (Verdict::Warning, &rejected),
        _ if is_loop(&all) => {
            let path = shortened(&all[0].1.path, PATH_CHARS_MAX);
            let summary = format!("The last requests were all redirected, so {path} may be in a redirect loop.");
            return Assessment { verdict: Verdict::Warning, summary, ..Assessment::default() };
        }
        _ if successes.is_empty() && all.len() >= REPEATED => (Verdict::Warning, &all),
        _ => return Assessment::of_success(successes.first().copied()),
    };
    let (path, status) = (shortened(&shown[0].1.path, PATH_CHARS_MAX), shown[0].1.status);
    let summary = format!("Requests failed ({} of the last {}): {path} returned {status}.", shown.len(), all.len());
    Assessment { verdict, ages: shown.iter().map(|(age, _)| *age).collect(), summary, failure: None }
}

/// Whether the newest requests are a burst of redirects that returns to the same path.
fn is_loop(requests: &[(i64, &LoggedRequest)]) -> bool {
    let Some(burst) = requests.get(..LOOP_REDIRECTS) else { return false };
    burst.iter().all(|(age, request)| request.is_redirect() && age - burst[0].0 <= 2)
        && burst.iter().filter(|(_, request)| request.path == burst[0].1.path).count() >= REPEATED
}

/// A path has recovered once it succeeds for much longer than it did between its failures.
fn failing_paths<'a>(requests: &[(i64, &'a LoggedRequest)]) -> Vec<&'a str> {
    let mut streaks = BTreeMap::<&str, (usize, usize)>::new();
    for &(_, request) in requests {
        if request.has_failed() {
            let (current, longest) = streaks.entry(&request.path).or_default();
            *longest = std::mem::take(current).max(*longest);
        } else if let Some((current, _)) = streaks.get_mut(request.path.as_str()) {
            *current += usize::from(request.has_succeeded());
        }
    }
    streaks.into_iter().filter(|(_, (current, longest))| *current <= 2 * longest).map(|(path, _)| path).collect()
}

/// Whether a survey should check the route actively. Surveys repeat, so a stray error is not enough.
pub fn is_suspect(traffic: &Traffic, now: i64) -> bool {
    of_gateway(traffic, &[], now).verdict == Verdict::Failing
}

pub fn has_recent_error(traffic: &Traffic, now: i64) -> bool {
    traffic.errors.first().is_some_and(|error| now - error.time_ms / 1000 <= RECENT_SECONDS)
}

pub fn of_gateway(traffic: &Traffic, checks: &[Request], now: i64) -> Assessment {
    let age = |time_ms: i64| (now - time_ms / 1000).max(0);
    let is_bad = |request: &&Request| request.is_failure() || request.reason == Reason::Unanswered;
    let is_disproved = |error: &Request| {
        let is_of_connection = matches!(error.reason, Reason::Refused | Reason::Unreachable | Reason::Tls);
        checks.iter().any(|check| check.is_success() && (is_of_connection || check.path == error.path))
    };
    let errors = Vec::from_iter(traffic.errors.iter().filter(is_bad));
    let open = Vec::from_iter(errors.iter().copied().filter(|error| !is_disproved(error)));
    let is_ongoing = |all: &[&Request]| all.iter().filter(|it| age(it.time_ms) <= ONGOING_SECONDS).count() >= REPEATED;
    let (recent, success) = (traffic.since(now - RECENT_SECONDS), traffic.last_success_ms.map(age));
    let has_success = success.is_some_and(|age| age <= RECENT_SECONDS);
    let is_frequent = !has_success || recent.server_errors >= recent.requests.div_ceil(FAILURE_RATIO as u64);
    let since_success = open.iter().filter(|error| Some(error.time_ms) > traffic.last_success_ms).count();
    let check = checks.iter().filter(is_bad).max_by_key(|check| check.is_failure());
    // Visitors may not use the path that is checked.
    let fails_check =
        check.is_some_and(|it| it.is_failure() && (it.reason != Reason::Response || it.is_loop() || is_frequent));
    let is_failing = fails_check || (is_frequent && (since_success > 1 || is_ongoing(&open)));
    let latest = open.first().filter(|error| is_failing || age(error.time_ms) <= RECENT_SECONDS);
    if let Some(failure) = check.or(latest.or(errors.first().filter(|_| is_ongoing(&errors))).copied()) {
        return Assessment {
            verdict: if is_failing { Verdict::Failing } else { Verdict::Warning },
            ages: errors.iter().copied().chain(check).map(|request| age(request.time_ms)).collect(),
            summary: summary(failure),
            failure: Some(failure.clone()),
        };
    }
    without_server_errors(traffic, checks, success, now)
}

/// Many APIs reject the checked path, and any stranger can cause a 404. Only both, without any success, are an error.
fn without_server_errors(traffic: &Traffic, checks: &[Request], success: Option<i64>, now: i64) -> Assessment {
    let rejections = traffic.since(success.map_or(0, |age| now - age + 60)).client_errors;
    let rejects_all = rejections >= REPEATED as u64 && success.is_none_or(|age| age > RECENT_SECONDS);
    let count = |class: usize| {
        traffic.points.iter().filter_map(|it| it.requests.get(class)).fold(0_u64, |sum, it| sum.saturating_add(*it))
    };
    let passes_check = checks.iter().any(|check| check.is_success() && check.status < 400);
    // A check says nothing about the visitors' paths and methods.
    if passes_check && !rejects_all {
        return Assessment::of_success(Some(0));
    }
    let (verdict, summary) = match checks.iter().find(|check| check.is_rejected() && !passes_check) {
        Some(check) if rejects_all && success.is_none() => (Verdict::Failing, summary(check)),
        Some(check) if rejects_all || success.is_none() => (Verdict::Warning, summary(check)),
        None if rejects_all => (Verdict::Warning, format!("The last {rejections} requests got a 4xx status.")),
        // Only a check can tell redirects from a loop.
        _ if count(2) == 0 && count(3) >= LOOP_REDIRECTS as u64 && traffic.errors.is_empty() => {
            return Assessment::default();
        }
        _ => return Assessment::of_success(success),
    };
    Assessment { verdict, ages: vec![0], summary, failure: None }
}

fn summary(request: &Request) -> String {
    let (url, status) = (format!("{}{}", request.host, shortened(&request.path, PATH_CHARS_MAX)), request.status);
    let why = match request.reason {
        Reason::Response if request.is_loop() => {
            let is_secure = request.detail.starts_with("https:");
            let hint = if is_secure { " It may not trust the X-Forwarded-Proto header." } else { "" };
            return format!(
                "The application sends {url} into a redirect loop (status {status} to {}).{hint}",
                request.detail
            );
        }
        Reason::Response => {
            let target = if request.detail.is_empty() { "" } else { " after a redirect to " };
            let hint = match status {
                400 | 421 => " It may not accept this host name, or may expect HTTPS.",
                403 => " It denies access to this path or host name.",
                404 => " It has no page at the path that the route forwards.",
                _ => "",
            };
            return format!("The application responded to {url} with status {status}{target}{}.{hint}", request.detail);
        }
        Reason::Unanswered => return format!("A request for {url} timed out waiting for the application."),
        Reason::Refused => "the backend refused the connection",
        Reason::Unreachable => "a NetworkPolicy or the network blocks connections to the backend",
        Reason::Closed => "the backend closed the connection without a response",
        Reason::Protocol => "the backend's response is not valid HTTP",
        Reason::Tls => "the TLS handshake with the backend failed",
        Reason::Timeout => "the backend did not respond within the route's timeout",
        Reason::NoEndpoints => "the Service has no ready pods",
        Reason::NoBackend => "the rule has no valid backend",
        Reason::Overloaded | Reason::Gateway => "it did not forward the request",
    };
    let detail = if request.detail.is_empty() { String::new() } else { format!(" ({})", quoted(&request.detail)) };
    format!("The gateway responded to {url} with status {status} because {why}{detail}.")
}

#[cfg(test)]
mod tests {
    use proto::forestay::node::v1::TrafficPoint;

    use super::*;

    #[test]
    fn gateway_failures_end_with_a_success_and_not_with_time() {
        let request = |path: &str, status| Request { time_ms: 1000, status, path: path.into(), ..Request::default() };
        let verdict = |errors: usize, last_success_ms, checks: &[Request]| {
            let traffic = Traffic { errors: vec![request("/a", 500); errors], last_success_ms, ..Traffic::default() };
            of_gateway(&traffic, checks, 86_400).verdict
        };
        assert_eq!(verdict(2, None, &[]), Verdict::Failing);
        assert_eq!(verdict(2, None, &[request("/", 200)]), Verdict::Failing);
        assert_eq!(verdict(2, None, &[request("/a", 200)]), Verdict::Working);
        assert_eq!(verdict(2, Some(2000), &[]), Verdict::Working);
        assert_eq!(verdict(0, None, &[request("/", 500)]), Verdict::Failing);
        assert_eq!(verdict(0, None, &[request("/", 404)]), Verdict::Warning);
    }

    #[test]
    fn rejections_and_redirect_loops_are_no_success() {
        let verdict = |requests: &[u64], last_success_ms, status, detail: &str| {
            let points = vec![TrafficPoint { time_seconds: 600, requests: requests.to_vec(), durations: Vec::new() }];
            let traffic = Traffic { points, last_success_ms, errors: Vec::new() };
            assert!(!is_suspect(&traffic, 630));
            of_gateway(&traffic, &[Request { status, detail: detail.into(), ..Request::default() }], 630).verdict
        };
        for status in [400, 403, 404] {
            assert_eq!(verdict(&[0, 0, 0, 1, 3], None, status, ""), Verdict::Failing);
            assert_eq!(verdict(&[0, 0, 1, 0, 9], Some(610_000), status, ""), Verdict::Working);
        }
        assert_eq!(verdict(&[0, 0, 0, 0, 3], None, 200, ""), Verdict::Warning);
        assert_eq!(verdict(&[0, 0, 0, 0, 3], None, 401, ""), Verdict::Warning);
        assert_eq!(verdict(&[0, 0, 0, 20], Some(610_000), 301, "/"), Verdict::Failing);
        assert_eq!(verdict(&[0, 0, 0, 20], Some(610_000), 301, ""), Verdict::Working);
    }

    #[test]
    fn stray_error_causes_no_periodic_checks() {
        let traffic = |count| Traffic {
            errors: vec![Request { status: 500, ..Request::default() }; count],
            ..Traffic::default()
        };
        assert!(!is_suspect(&traffic(1), 10) && is_suspect(&traffic(2), 10));
    }
}
