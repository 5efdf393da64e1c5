//! Relates a ready pod's failed requests to the log records of that moment, and to its dependencies.

use std::net::SocketAddr;

use objects::pod::{containers, port_number, status};
use proto::{
    Kind,
    k8s::core::v1::{Container, Pod, ProbeHandler, Service},
};

use super::{dependency, inference::infer, running, subject::Subject};
use crate::{
    configuration,
    log::{self, record::Record},
    report::ObjectRef,
    requests::{self, Assessment},
    route_fields, service,
    steps::{Cause, Steps},
    traffic::{Reason, Request},
};

/// A record this close to a request may be about it.
const MOMENT_SECONDS: i64 = 2;
/// Routes of one pod whose traffic is read.
const ROUTES_MAX: usize = 4;

/// A running container with its recent records.
pub type ContainerLog<'a> = (Subject<'a>, Vec<Record>);

pub fn assess(logs: &[ContainerLog<'_>]) -> Assessment {
    let logged = logs.iter().map(|(subject, records)| requests::of_log(records, |path| is_probed(subject.pod, path)));
    let routed = logs.first().map(|(subject, _)| of_routes(*subject)).unwrap_or_default();
    logged.chain(routed).max_by_key(|found| found.verdict.weight()).unwrap_or_default()
}

fn probes(container: &Container) -> impl Iterator<Item = &ProbeHandler> {
    let all = [&container.startup_probe, &container.readiness_probe, &container.liveness_probe];
    all.into_iter().filter_map(|probe| probe.as_ref()?.handler.as_ref())
}

fn is_probed(pod: &Pod, path: &str) -> bool {
    containers(pod).flat_map(probes).any(|probe| {
        probe.http_get.as_ref().is_some_and(|http| http.path.split('?').next() == Some(path))
            || (path != "/" && probe.exec.iter().flat_map(|exec| &exec.command).any(|word| word.contains(path)))
    })
}

/// Counts only the failures of this run of the pod.
fn of_routes(subject: Subject<'_>) -> Vec<Assessment> {
    let Subject { snapshot, pod, .. } = subject;
    let services = snapshot.list::<Service>(subject.namespace()).unwrap_or_default();
    let names =
        Vec::from_iter(services.iter().filter(|it| service::selects(it, pod)).map(|it| it.meta().name.as_str()));
    if names.is_empty() || snapshot.is_for_release() {
        return Vec::new();
    }
    let started = snapshot.now - subject.running_seconds().unwrap_or_default();
    let is_own =
        |it: &Request| it.endpoint.parse::<SocketAddr>().is_ok_and(|it| it.ip().to_string() == status(pod).pod_ip);
    let routes = route_fields::backends(snapshot, subject.namespace()).into_iter();
    let routes = routes.filter(|route| route.services.iter().any(|name| names.contains(name))).take(ROUTES_MAX);
    Vec::from_iter(routes.map(|route| {
        let is_only_backend = route.services.iter().all(|name| names.contains(name));
        let mut traffic = snapshot.traffic(&route.object, route.created).unwrap_or_default();
        traffic.errors.retain(|error| is_own(error) && error.time_ms / 1000 >= started);
        traffic.last_success_ms = traffic.last_success_ms.filter(|time| time / 1000 >= started);
        traffic.points.retain(|point| point.time_seconds > started - 60);
        let mut checks = snapshot.route_checks(&route.object, requests::is_suspect(&traffic, snapshot.now));
        checks.retain(|check| is_own(check) || (is_only_backend && check.is_success()));
        requests::of_gateway(&traffic, &checks, snapshot.now)
    }))
}

/// Why the requests failed.
pub fn explain(logs: &[ContainerLog<'_>], failed: &Assessment, steps: &mut Steps) -> Option<Cause> {
    let first = logs.first()?.0;
    let symptom = Cause::new(&failed.summary).run("Read its log", first.logs_command());
    if let Some(failure) = &failed.failure {
        let mismatch = expects_tls(first.pod, failure);
        if mismatch.is_some() || matches!(failure.reason, Reason::Tls | Reason::Unreachable) {
            return Some(symptom.because(mismatch));
        }
    }
    let subjects = || logs.iter().map(|(subject, _)| *subject);
    let own = concurrent_error(logs, &failed.ages);
    let reason = (subjects().find_map(|subject| running::oom_kills(subject, steps)))
        .or_else(|| own.and_then(|(subject, record)| infer(subject, std::slice::from_ref(&record.message), steps)))
        .or_else(|| configuration::of_running(first.snapshot, first.pod, steps))
        .or_else(|| {
            // A stack trace states its own cause.
            let mut clients = subjects().filter(|_| own.is_none_or(|(_, record)| !record.is_trace));
            clients.find_map(|subject| of_dependencies(subject, &failed.ages, steps))
        });
    let logged = match (own, last_error(logs)) {
        (Some(own), _) => quotation(own),
        (None, Some((subject, record))) => Cause::new(format!(
            "The last error in the log of container {subject} is: {}",
            log::quote(std::slice::from_ref(&record.message))
        )),
        (None, None) => {
            let unexplained = format!("No error was found in the log of {}.", ObjectRef::of(first.pod));
            let has_log = logs.iter().any(|(_, records)| !records.is_empty());
            return Some(if has_log { symptom.followed_by(unexplained) } else { symptom }.because(reason));
        }
    };
    Some(symptom.because(Some(logged)).because(reason))
}

pub fn quotation((subject, record): (Subject<'_>, &Record)) -> Cause {
    let quote = log::quote(std::slice::from_ref(&record.message));
    Cause::new(format!("Container {subject} is running, but its log says: {quote}"))
        .run("Read its log", subject.logs_command())
}

fn last_error<'a>(logs: &'a [ContainerLog<'a>]) -> Option<(Subject<'a>, &'a Record)> {
    logs.iter()
        .find_map(|(subject, records)| Some((*subject, records.iter().rfind(|it| it.is_error() && !it.is_minor)?)))
}

/// The most informative record among those that accompany the failures.
fn concurrent_error<'a>(logs: &'a [ContainerLog<'a>], ages: &[i64]) -> Option<(Subject<'a>, &'a Record)> {
    let all = logs.iter().flat_map(|(subject, records)| records.iter().map(move |record| (*subject, record)));
    let is_near = |record: &Record| ages.iter().any(|age| (age - record.age).abs() <= MOMENT_SECONDS);
    let near = all.filter(|(_, record)| is_near(record) && (record.request.is_none() || record.is_error()));
    let near = Vec::from_iter(near.map(|found| (log::pattern(&found.1.message), found)));
    let ranked = near.iter().filter_map(|(pattern, (subject, record))| {
        let (count, is_error) = (near.iter().filter(|(other, _)| other == pattern).count(), record.is_error());
        // A message that comes with each failure matters, whatever its words.
        let is_regular = count > 1 && count * 2 >= ages.len();
        let rank = (!is_error, record.is_minor, count == 1, record.rank(), record.age);
        (is_error || is_regular).then_some((rank, (*subject, *record)))
    });
    ranked.min_by_key(|(rank, _)| *rank).map(|(_, found)| found)
}

/// A configured Service that is unreachable, or that logged an error at the time of the failures.
fn of_dependencies(subject: Subject<'_>, ages: &[i64], steps: &mut Steps) -> Option<Cause> {
    if let Some(cause) = running::pending(subject, steps).or_else(|| Some(dependency::unavailable(subject, steps)?.1)) {
        return Some(cause);
    }
    dependency::servers(subject).into_iter().find_map(|pod| {
        let object = Some(ObjectRef::of(pod)).filter(|object| !steps.has(object))?;
        let logs = running::logs(subject.snapshot, pod);
        let (server, record) = concurrent_error(&logs, ages).filter(|(_, it)| it.is_error() && !it.is_minor)?;
        steps.problem(object, "logged an error when the requests failed");
        Some(quotation((server, record)).because(infer(server, std::slice::from_ref(&record.message), steps)))
    })
}

fn expects_tls(pod: &Pod, failure: &Request) -> Option<Cause> {
    let port = i32::from(failure.endpoint.parse::<SocketAddr>().ok()?.port());
    let mut probed = containers(pod).flat_map(probes).filter_map(|probe| probe.http_get.as_ref());
    let is_tls = [443, 8443].contains(&port)
        || containers(pod).flat_map(|it| &it.ports).any(|it| it.container_port == port && it.name == "https")
        || probed.any(|it| {
            it.scheme == "HTTPS" && it.port.as_ref().and_then(|it| port_number(pod, it, "TCP")) == Some(port)
        });
    (is_tls && matches!(failure.reason, Reason::Closed | Reason::Protocol)).then(|| {
        Cause::new(format!("Port {port} of {} seems to expect TLS, but receives plain HTTP.", ObjectRef::of(pod)))
            .advise("Route to a plain HTTP port, or add a BackendTLSPolicy for the Service")
            .advise("For an Ingress, set the annotation nginx.ingress.kubernetes.io/backend-protocol to HTTPS")
    })
}
