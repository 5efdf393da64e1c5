//! Containers that run, and whose probes fail.

use api_client::events::{EventCause, ProbeFailure, ProbeType};
use model::table::span;
use objects::{pod::port_number, reason};
use proto::{
    Kind,
    k8s::{
        core::v1::{Container, ContainerStatus, Event, Pod, Probe},
        intstr::IntOrString,
    },
};

use crate::{
    foreign::{ConnectError, os_error},
    remedies::{self, argument},
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Cause, Steps, quoted},
};

/// Until then, a probe that has not succeeded is no problem.
const START_SECONDS: i64 = 30;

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
pub fn explain(
    snapshot: &Snapshot,
    pod: &Pod,
    container: &Container,
    status: &ContainerStatus,
    steps: &mut Steps,
) -> Cause {
    let (name, object) = (&container.name, ObjectRef::of(pod));
    let (kind, probe) = match container.startup_probe.is_some() && status.started != Some(true) {
        true => (ProbeType::Startup, &container.startup_probe),
        false => (ProbeType::Readiness, &container.readiness_probe),
    };
    let running = status.state.as_ref().and_then(|state| state.running.as_ref());
    let started_at = running.and_then(|running| running.started_at.as_ref());
    let seconds = started_at.map_or(0, |time| snapshot.now - time.seconds).max(0);
    let Some(probe) = probe else {
        steps.problem(object.clone(), format!("container {name:?} is running, but has not been reported as ready yet"));
        return Cause::normal(format!("{object} is about to become ready."));
    };
    steps.problem(
        object.clone(),
        format!("container {name:?} has been running for {}, but is not ready", span(seconds)),
    );
    let (failure, kind) = (last_failure(snapshot, pod, name, kind), kind.as_str().to_lowercase());
    let Some(failure) = failure else {
        let text = format!("The {kind} probe for container {name:?} of {object} has not succeeded yet.");
        let first = i64::from(probe.initial_delay_seconds) + i64::from(probe.period_seconds.max(1)) * 2;
        return match seconds < first.max(START_SECONDS) {
            true => Cause::normal(text),
            false => Cause::new(text).run("Read its log", log(pod, name)),
        };
    };
    steps.evidence(&failure.message);
    let why = reason(pod, container, probe, failure);
    Cause::new(format!("Container {name:?} of {object} is running, but its {kind} probe fails: {why}."))
        .run("Read its log", log(pod, name))
        .advise(format!(
            "If the application is healthy, correct {}",
            remedies::field(pod, &format!("containers[{name}].{kind}Probe"))
        ))
}

/// The kubelet restarts a container because its liveness or startup probe fails.
pub fn not_alive(snapshot: &Snapshot, pod: &Pod, container: &Container, kind: ProbeType, steps: &mut Steps) -> Cause {
    let name = &container.name;
    let is_startup = kind == ProbeType::Startup;
    let probe = if is_startup { &container.startup_probe } else { &container.liveness_probe };
    let (failure, kind) = (last_failure(snapshot, pod, name, kind), kind.as_str().to_lowercase());
    failure.iter().for_each(|failure| steps.evidence(&failure.message));
    let why = probe.as_ref().zip(failure).map(|(probe, failure)| reason(pod, container, probe, failure));
    let why = why.map_or_else(String::new, |why| format!(": {why}"));
    let field = remedies::field(pod, &format!("containers[{name}].{kind}Probe"));
    let advice = match is_startup {
        true => format!("If the application needs more time to start, raise failureThreshold in {field}"),
        false => {
            format!(
                "If the application starts slowly, add a startupProbe; if it responds slowly, raise timeoutSeconds in {field}"
            )
        }
    };
    Cause::new(format!(
        "Container {name:?} of {} keeps restarting because its {kind} probe is failing{why}.",
        ObjectRef::of(pod)
    ))
    .advise(advice)
    .run("Read the log from its previous run", format!("{} --previous", log(pod, name)))
}

fn log(pod: &Pod, container: &str) -> String {
    format!("stay logs {} -c {container}", argument(&ObjectRef::of(pod)))
}

/// What the answer means, with the port that was asked.
fn reason(pod: &Pod, container: &Container, probe: &Probe, event: &Event) -> String {
    let message = &event.message;
    let probes = [&container.startup_probe, &container.liveness_probe, &container.readiness_probe];
    let failure = match EventCause::of(event) {
        Some(EventCause::ProbeFailed { failure, .. }) => failure,
        _ if probes.into_iter().flatten().count() == 1 => ProbeFailure::Other,
        _ => return quoted(message),
    };
    let handler = probe.handler.clone().unwrap_or_default();
    let port = |port: Option<&IntOrString>| port.and_then(|port| port_number(pod, port, "TCP"));
    let (asked, port) = match (&handler.http_get, &handler.tcp_socket, &handler.grpc, &handler.exec) {
        (Some(http), ..) => {
            let path = if http.path.is_empty() { "/" } else { &http.path };
            (format!("{path} on port"), port(http.port.as_ref()))
        }
        (_, Some(tcp), ..) => ("port".to_owned(), port(tcp.port.as_ref())),
        (_, _, Some(grpc), _) => ("gRPC on port".to_owned(), Some(grpc.port)),
        (.., Some(exec)) => return format!("the command {:?} fails", exec.command.join(" ")),
        _ => return quoted(message),
    };
    let Some(port) = port else { return "the container does not declare the port name that the probe uses".to_owned() };
    let asked = format!("{asked} {port}");
    match (failure, ConnectError::of(message)) {
        (ProbeFailure::HttpStatus(code), _) => format!("{asked} responds with status {code}"),
        (ProbeFailure::Timeout, _) | (_, Some(ConnectError::TimedOut)) => {
            format!("{asked} does not respond within {} s", probe.timeout_seconds.max(1))
        }
        (_, Some(ConnectError::Refused)) => {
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
