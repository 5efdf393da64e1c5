//! Containers that run, and whose probes fail.

use api_client::events::{EventCause, ProbeFailure, ProbeType};
use model::table::span;
use objects::{pod::port_number, reason};
use proto::{
    Kind,
    k8s::{
        core::v1::{ContainerStatus, Event, Pod, Probe},
        intstr::IntOrString,
    },
};
use shell_command::command;

use crate::{
    configuration,
    container::{inference::infer, running, subject::Subject},
    foreign::{ConnectError, os_error},
    log::{self, Fault},
    report::ObjectRef,
    snapshot::Snapshot,
    sockets::Listeners,
    steps::{Cause, Steps, quoted},
};

/// Until then, a probe that has not succeeded is no problem.
const START_SECONDS: i64 = 30;
/// A longer initial delay is probably a mistake.
const DELAY_SECONDS_MAX: i32 = 300;
/// The last lines of a log, in which an error may explain a failed probe.
const LOG_LINES: usize = 20;

/// Whether an event is about this container.
pub fn is_of(event: &Event, container: &str) -> bool {
    let path = event.involved_object.as_ref().map_or("", |object| &object.field_path);
    path.is_empty() || path.ends_with(&format!("{{{container}}}"))
}

/// The last failure of a container's probe. An Event without a cause may be of any of its probes.
fn last_failure<'a>(snapshot: &'a Snapshot, pod: &Pod, container: &str, kind: ProbeType) -> Option<&'a Event> {
    let meta = pod.meta();
    let events = snapshot.events(Pod::KIND, &meta.namespace, &meta.name, &meta.uid);
    let mut failures = events.into_iter().filter(|event| event.reason == reason::UNHEALTHY && is_of(event, container));
    failures
        .find(|event| !matches!(EventCause::of(event), Some(EventCause::ProbeFailed { probe, .. }) if probe != kind))
}

/// Why a running container is not ready.
pub fn explain(subject: Subject<'_>, status: &ContainerStatus, steps: &mut Steps) -> Cause {
    let Subject { snapshot, pod, container } = subject;
    let (name, object) = (&container.name, ObjectRef::of(pod));
    let (kind, probe) = match container.startup_probe.is_some() && status.started != Some(true) {
        true => (ProbeType::Startup, &container.startup_probe),
        false => (ProbeType::Readiness, &container.readiness_probe),
    };
    let seconds = subject.running_seconds().unwrap_or_default();
    let Some(probe) = probe else {
        steps.problem(object.clone(), format!("container {name:?} is running, but has not been reported as ready yet"));
        return Cause::normal(format!("{object} is about to become ready."));
    };
    steps.problem(
        object.clone(),
        format!("container {name:?} has been running for {}, but is not ready", span(seconds)),
    );
    let (failure, kind) = (last_failure(snapshot, pod, name, kind), kind.as_str().to_lowercase());
    let field = subject.field(&format!("{kind}Probe"));
    let delay = probe.initial_delay_seconds;
    if delay >= DELAY_SECONDS_MAX && seconds < i64::from(delay) {
        let text =
            format!("The {kind} probe for container {subject} has not run yet: its initialDelaySeconds is {delay}.");
        return Cause::new(text).advise(format!("Lower the delay in {field}"));
    }
    let Some(failure) = failure else {
        let text = format!("The {kind} probe for container {name:?} of {object} has not succeeded yet.");
        let first = i64::from(probe.initial_delay_seconds) + i64::from(probe.period_seconds.max(1)) * 2;
        return match seconds < first.max(START_SECONDS) {
            true => Cause::normal(text),
            false => Cause::new(text).run("Read its log", subject.logs_command()),
        };
    };
    steps.evidence(&failure.message);
    let why = reason(subject, probe, failure);
    let cause = Cause::new(format!("Container {subject} is running, but its {kind} probe is failing: {why}."))
        .run("Read its log", subject.logs_command())
        .advise(format!("If the application is healthy, correct {field}"));
    let records = snapshot
        .recent_log(pod, name)
        .into_iter()
        .filter(|record| record.request.as_ref().is_none_or(|it| it.has_failed()));
    let lines = Vec::from_iter(records.map(|record| record.message));
    with_reason(subject, cause, Some((probe, failure)), &lines, steps)
}

/// What a probe's command printed.
fn output(event: &Event) -> Vec<String> {
    log::final_passage(event.message.split_once(':').map_or("", |(_, output)| output.trim()))
}

/// Adds why the application fails its probe, from its log, the probe's output and its counters.
fn with_reason(
    subject: Subject<'_>,
    cause: Cause,
    failed: Option<(&Probe, &Event)>,
    log: &[String],
    steps: &mut Steps,
) -> Cause {
    let errors = log.iter().rev().take(LOG_LINES).filter(|line| log::is_error(line) && !log::is_minor(line));
    let error = errors.min_by_key(|line| Fault::of(line).is_none_or(|fault| fault == Fault::ServerError));
    let command = failed.filter(|(probe, _)| probe.handler.as_ref().is_some_and(|handler| handler.exec.is_some()));
    let mut messages = command.map(|(_, event)| output(event)).unwrap_or_default();
    messages.extend(error.cloned());
    let reason = running::oom_kills(subject, steps)
        .or_else(|| infer(subject, &messages, steps))
        .or_else(|| running::pending(subject, steps))
        .or_else(|| configuration::of_running(subject.snapshot, subject.pod, steps));
    let is_throttled = subject.counters().is_some_and(|it| it.cpu_throttled_periods > it.cpu_periods / 2);
    let cause = match subject.limit("cpu").filter(|_| is_throttled) {
        Some(limit) => {
            cause.followed_by(format!("The container is being throttled most of the time by its CPU limit of {limit}."))
        }
        None => cause,
    };
    match error {
        Some(line) => cause.followed_by(format!("Its log says: {}", log::quote(std::slice::from_ref(line)))),
        None => cause,
    }
    .because(reason)
}

/// The kubelet restarts a container because its liveness or startup probe fails.
pub fn not_alive(subject: Subject<'_>, kind: ProbeType, log: Option<&str>, steps: &mut Steps) -> Cause {
    let Subject { snapshot, pod, container } = subject;
    let name = &container.name;
    let is_startup = kind == ProbeType::Startup;
    let probe = if is_startup { &container.startup_probe } else { &container.liveness_probe };
    let (failure, kind) = (last_failure(snapshot, pod, name, kind), kind.as_str().to_lowercase());
    failure.iter().for_each(|failure| steps.evidence(&failure.message));
    let why = probe.as_ref().zip(failure).map(|(probe, failure)| reason(subject, probe, failure));
    let why = why.map_or_else(String::new, |why| format!(": {why}"));
    let field = subject.field(&format!("{kind}Probe"));
    let advice = match is_startup {
        true => format!("If the application needs more time to start, raise failureThreshold in {field}"),
        false => {
            format!(
                "If the application starts slowly, add a startupProbe; if it responds slowly, raise timeoutSeconds in {field}"
            )
        }
    };
    let mut cause =
        Cause::new(format!("Container {subject} keeps restarting because its {kind} probe is failing{why}."))
            .advise(advice)
            .run("Read the log from the container's previous run", command!("{} --previous", subject.logs_command()));
    let is_refused = failure.is_some_and(|event| ConnectError::of(&event.message) == Some(ConnectError::Refused));
    if let Some(probe) = probe.as_ref().filter(|_| is_startup || (is_refused && container.startup_probe.is_none())) {
        let seconds = allowed_seconds(probe);
        cause = cause.followed_by(format!(
            "The probe's initialDelaySeconds and failureThreshold allow {seconds} s for startup."
        ));
    }
    let lines = log::final_passage(log.unwrap_or_default());
    with_reason(subject, cause, probe.as_ref().zip(failure), &lines, steps)
}

/// How long a probe can fail from the start before the container is stopped.
pub fn allowed_seconds(probe: &Probe) -> i64 {
    i64::from(probe.initial_delay_seconds) + i64::from(probe.period_seconds) * i64::from(probe.failure_threshold)
}

/// What the answer means, with the port that was asked.
fn reason(subject: Subject<'_>, probe: &Probe, event: &Event) -> String {
    let Subject { snapshot, pod, container } = subject;
    let message = &event.message;
    let probes = [&container.startup_probe, &container.liveness_probe, &container.readiness_probe];
    let failure = match EventCause::of(event) {
        Some(EventCause::ProbeFailed { failure, .. }) => failure,
        _ if probes.into_iter().flatten().count() == 1 => ProbeFailure::Other,
        _ => return quoted(message),
    };
    let (handler, timeout) = (probe.handler.clone().unwrap_or_default(), probe.timeout_seconds.max(1));
    let port = |port: Option<&IntOrString>| port.and_then(|port| port_number(pod, port, "TCP"));
    let (asked, port) = match (&handler.http_get, &handler.tcp_socket, &handler.grpc, &handler.exec) {
        (Some(http), ..) => {
            let path = if http.path.is_empty() { "/" } else { &http.path };
            let scheme = if http.scheme == "HTTPS" { " with scheme HTTPS" } else { "" };
            let host = if http.host.is_empty() {
                String::new()
            } else {
                format!(" at host {} (as seen from the node)", http.host)
            };
            (format!("{path}{scheme}{host} on port"), port(http.port.as_ref()))
        }
        (_, Some(tcp), ..) => ("port".to_owned(), port(tcp.port.as_ref())),
        (_, _, Some(grpc), _) => ("gRPC on port".to_owned(), Some(grpc.port)),
        (.., Some(exec)) => {
            let command = quoted(&exec.command.join(" "));
            return match log::quote(&output(event)).as_str() {
                _ if failure == ProbeFailure::Timeout => {
                    format!("the command {command:?} timed out after {timeout} s (timeoutSeconds)")
                }
                "" => format!("the command {command:?} fails"),
                output => format!("the command {command:?} fails with: {}", quoted(output)),
            };
        }
        _ => return quoted(message),
    };
    let Some(port) = port else {
        let named = handler.http_get.and_then(|http| http.port).or(handler.tcp_socket.and_then(|tcp| tcp.port));
        return format!("the container does not declare a port named {:?}", named.unwrap_or_default().str_val);
    };
    let asked = format!("{asked} {port}");
    match (failure, ConnectError::of(message)) {
        (ProbeFailure::HttpStatus(code), _) => format!("{asked} responds with status {code}"),
        (ProbeFailure::Timeout, _) | (_, Some(ConnectError::TimedOut)) => {
            format!("{asked} timed out after {timeout} s (timeoutSeconds)")
        }
        (_, Some(ConnectError::Refused)) if handler.http_get.as_ref().is_some_and(|http| !http.host.is_empty()) => {
            format!("{asked} refuses connections")
        }
        (_, Some(ConnectError::Refused)) => {
            match Listeners::of(snapshot, pod, "TCP").filter(|found| !found.is_empty() && !found.accepts(port)) {
                Some(found) if found.has(port) => {
                    return format!(
                        "the application listens on port {port} only at 127.0.0.1, and probes use the pod's address"
                    );
                }
                Some(found) => return format!("nothing is listening on port {port}; the pod {}", found.summary()),
                None => {}
            }
            let others = container.ports.iter().map(|port| port.container_port).filter(|other| *other != port);
            let others: Vec<String> = others.map(|port| port.to_string()).collect();
            let declared = if others.is_empty() {
                String::new()
            } else {
                format!("; the container declares {}", others.join(", "))
            };
            format!("nothing is listening on port {port}{declared}")
        }
        (_, None) => format!("{asked}: {}", quoted(os_error(message).unwrap_or(message))),
    }
}
