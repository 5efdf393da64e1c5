//! Problems that the status of a running container does not show.

use std::sync::Arc;

use model::table::span;
use objects::{
    pod::{containers, is_live, is_ready},
    volume::claims_of,
};
use proto::{Kind, k8s::core::v1::Pod};
use shell_command::command;

use super::{
    dependency::{self, Verdict as Destination},
    inference::infer,
    serving::{self, ContainerLog},
    subject::Subject,
};
use crate::{
    claim, configuration,
    log::{self, Fault, record::Record},
    remedies,
    report::ObjectRef,
    snapshot::Snapshot,
    sockets::Listeners,
    steps::{Cause, Steps, counted},
    verdict::Verdict,
};

/// Ready pods of one workload or Service that are examined.
const EXAMINED_MAX: usize = 3;
/// An init container that runs for longer is a problem, unless its log shows progress.
const INIT_SECONDS: i64 = 180;
/// The same, if it keeps repeating a message.
const RETRY_SECONDS: i64 = 60;
/// A command that ends by sleeping this long is not meant to exit.
const ENDLESS_SECONDS: i64 = 3600;
/// Older messages say nothing about the present.
const RECENT_SECONDS: i64 = 300;
/// An error is current until this many other records follow it. Access log entries do not count.
const CURRENT_LINES: usize = 6;
/// Lines in which repetitions are counted. A busy log with an occasional error is not a problem.
const COUNTED_LINES: usize = 24;
/// Distinct connection errors that are checked.
const DESTINATIONS_MAX: usize = 3;
/// The time that clients need to notice that a destination works again.
const RECOVERY_SECONDS: i64 = 10;
/// The kernel counts OOM kills without their times. They are a problem while they average one in this time.
const OOM_INTERVAL_SECONDS: u64 = 3600;

/// Examines the oldest ready pods, which are the most likely to have outdated configuration, and the newest one.
pub fn of_pods(snapshot: &Snapshot, pods: &[&Arc<Pod>], steps: &mut Steps) -> Option<Cause> {
    // Visitors can exhaust a container's memory or fill its volume.
    if snapshot.is_for_release() {
        return None;
    }
    let mut ready: Vec<&Arc<Pod>> = pods.iter().copied().filter(|pod| is_live(pod) && is_ready(pod)).collect();
    ready.sort_by_key(|pod| pod.meta().creation_timestamp.as_ref().map(|time| time.seconds));
    let newest = ready.pop();
    ready.into_iter().take(EXAMINED_MAX - 1).chain(newest).find_map(|pod| explain(snapshot, pod, steps))
}

/// Explains a deleted Service that a pod of its namespace is still configured to use.
pub fn of_clients(snapshot: &Snapshot, service: &ObjectRef) -> Option<Cause> {
    let mut pods = snapshot.list::<Pod>(&service.namespace)?;
    pods.retain(|pod| is_live(pod) && is_ready(pod));
    pods.dedup_by_key(|pod| remedies::template_owner(pod));
    pods.into_iter().find_map(|pod| {
        containers(pod).find_map(|container| {
            let mut steps = Steps::default();
            let (address, cause) = dependency::unavailable(Subject { snapshot, pod, container }, &mut steps)?;
            let sentence = format!("{} is configured to use {address}.", ObjectRef::of(&**pod));
            steps.has(service).then(|| cause.followed_by(sentence))
        })
    })
}

pub(super) fn logs<'a>(snapshot: &'a Snapshot, pod: &'a Pod) -> Vec<ContainerLog<'a>> {
    let all = containers(pod).map(|container| Subject { snapshot, pod, container });
    let running = all.filter(|subject| subject.running_seconds().is_some());
    running.map(|subject| (subject, snapshot.recent_log(pod, &subject.container.name))).collect()
}

/// Why a ready pod does not work.
pub fn explain(snapshot: &Snapshot, pod: &Pod, steps: &mut Steps) -> Option<Cause> {
    let logs = logs(snapshot, pod);
    let (object, first, requests) = (ObjectRef::of(pod), logs.first()?.0, serving::assess(&logs));
    let is_server = Listeners::of(snapshot, pod, "TCP").is_some_and(|found| !found.is_empty());
    if is_server || requests.verdict != Verdict::Unknown {
        steps.requests(requests.verdict);
    }
    let is_tolerated = requests.is_succeeding() || (is_server && only_warns(&logs));
    let cause = steps.attempt(|steps| {
        steps.problem(object.clone(), "is ready");
        if requests.verdict == Verdict::Failing {
            return serving::explain(&logs, &requests, steps);
        }
        (logs.iter().find_map(|(subject, _)| oom_kills(*subject, steps)))
            .or_else(|| {
                error_or_warning(is_tolerated, steps, |steps| {
                    let logged = logs.iter().find_map(|(subject, records)| logged_error(*subject, records, steps));
                    logged.or_else(|| pending(first, steps))
                })
            })
            .or_else(|| {
                claims_of(pod)
                    .iter()
                    .find_map(|used| claim::in_use(snapshot, &pod.meta().namespace, &used.claim, steps))
            })
            .or_else(|| configuration::of_running(snapshot, pod, steps))
            .or_else(|| {
                error_or_warning(is_tolerated, steps, |steps| {
                    let (address, cause) =
                        logs.iter().find_map(|(subject, _)| dependency::unavailable(*subject, steps))?;
                    Some(cause.followed_by(format!("{object} is ready, but is configured to use {address}.")))
                })
            })
    });
    if cause.is_none() && requests.verdict == Verdict::Warning {
        return error_or_warning(true, steps, |steps| serving::explain(&logs, &requests, steps));
    }
    cause
}

/// A fault that the application tolerates becomes a warning.
fn error_or_warning(
    is_tolerated: bool,
    steps: &mut Steps,
    explain: impl FnOnce(&mut Steps) -> Option<Cause>,
) -> Option<Cause> {
    steps.attempt(|steps| {
        let cause = explain(steps)?;
        if is_tolerated {
            steps.warn(&cause.text);
        }
        Some(cause).filter(|_| !is_tolerated)
    })
}

/// Whether there are recent faults, and the application logs all of them below the level "error".
fn only_warns(logs: &[ContainerLog<'_>]) -> bool {
    let all = logs.iter().flat_map(|(_, records)| records);
    let mut errors = all.filter(|record| record.age <= RECENT_SECONDS && record.is_error()).peekable();
    errors.peek().is_some() && errors.all(|record| record.is_minor)
}

pub fn pending(subject: Subject<'_>, steps: &mut Steps) -> Option<Cause> {
    let (address, cause) = dependency::pending(subject, steps)?;
    Some(cause.followed_by(format!("{} is waiting for a connection to {address}.", ObjectRef::of(subject.pod))))
}

/// An init container that has not finished.
pub fn unfinished(subject: Subject<'_>, steps: &mut Steps) -> Cause {
    let (seconds, name) = (subject.running_seconds().unwrap_or_default(), &subject.container.name);
    let time = span(seconds);
    steps.problem(ObjectRef::of(subject.pod), format!("init container {name:?} has been running for {time}"));
    let lines =
        Vec::from_iter(subject.snapshot.recent_log(subject.pod, name).into_iter().map(|it| (it.age, it.message)));
    let last = lines.last().map(|(_, line)| line.clone());
    let error = lines.iter().rev().take(CURRENT_LINES).map(|(_, line)| line).find(|line| log::is_error(line));
    let mut messages: Vec<String> = error.cloned().into_iter().chain(last.clone()).collect();
    messages.dedup();
    messages.iter().for_each(|line| steps.evidence(line));
    let repeats = |wanted: Option<&String>| lines.iter().filter(|(_, line)| Some(line) == wanted).count() >= 3;
    let says = if messages.is_empty() { String::new() } else { format!(" Its log says: {}", log::quote(&messages)) };
    let makes_progress = lines.last().is_some_and(|(age, line)| *age < RETRY_SECONDS && !log::is_retry(line))
        && error.is_none()
        && !repeats(last.as_ref());
    let reason = oom_kills(subject, steps)
        .or_else(|| error.and_then(|_| infer(subject, &messages, steps)))
        .or_else(|| dependency::awaited(subject, steps))
        .or_else(|| pending(subject, steps))
        .or_else(|| {
            never_exits(subject).then(|| {
                Cause::new(
                    "An init container seems to be running a server or a command that never finishes, but it must exit before the pod can start.",
                )
                .advise(format!("To run it as a sidecar, set {} to Always", subject.field("restartPolicy")))
            })
        });
    // Connections fail for a while whenever applications start together.
    let keeps_failing = repeats(error) && !error.and_then(|line| Fault::of(line)).is_some_and(Fault::is_network);
    let is_late = !makes_progress && seconds >= if repeats(last.as_ref()) { RETRY_SECONDS } else { INIT_SECONDS };
    let cause = Cause::new(format!("Init container {subject} has not finished after {time}.{says}"));
    Cause { is_normal: !is_late && !keeps_failing, ..cause }.run("Read its log", subject.logs_command()).because(reason)
}

/// Whether the container is evidently a server or an endless loop.
pub fn never_exits(subject: Subject<'_>) -> bool {
    let command = Vec::from_iter(subject.arguments()).join(" ").to_lowercase();
    let has = |parts: &[&str]| parts.iter().any(|part| command.contains(part));
    let is_alone =
        containers(subject.pod).filter_map(|container| Subject { container, ..subject }.running_seconds()).count() == 1;
    let final_sleep = command.rsplit_once("sleep ").and_then(|(_, seconds)| seconds.trim().parse::<i64>().ok());
    final_sleep.is_some_and(|seconds| seconds >= ENDLESS_SECONDS)
        || (has(&["while true", "while :", "tail -f", "sleep inf"]) && !has(&["break", "exit"]))
        || (is_alone && Listeners::of(subject.snapshot, subject.pod, "TCP").is_some_and(|found| !found.is_empty()))
}

pub fn oom_kills(subject: Subject<'_>, steps: &mut Steps) -> Option<Cause> {
    let (kills, seconds) =
        (subject.counters().map(|it| it.oom_kills).filter(|kills| *kills > 0)?, subject.running_seconds()?);
    let limit = subject
        .limit("memory")
        .map_or_else(|| "it has no memory limit".to_owned(), |it| format!("its memory limit is {it}"));
    let text = format!(
        "Processes in container {subject} ran out of memory ({} in {}): {limit}.",
        counted(kills, "OOM kill"),
        span(seconds)
    );
    if kills.saturating_mul(OOM_INTERVAL_SECONDS) < seconds.unsigned_abs() {
        steps.warn(text);
        return None;
    }
    let arguments = command!("-c {} --limits=memory=AMOUNT", subject.container.name);
    Some(Cause::new(text).with([remedies::set(subject.pod, "Give the container more memory", "resources", arguments)]))
}

/// An error in the log that the cluster's state confirms, or that persists and is not the fault of a client.
fn logged_error(subject: Subject<'_>, records: &[Record], steps: &mut Steps) -> Option<Cause> {
    let recent = records.iter().rev().filter(|record| record.age <= RECENT_SECONDS && record.request.is_none());
    let mut lines = Vec::from_iter(recent.take(2 * COUNTED_LINES));
    let report = |record: &Record| serving::quotation((subject, record));
    let mut checked: Vec<String> = Vec::new();
    // Errors at least this old ended when their destination recovered.
    let mut recovered_age = i64::MAX;
    for (at, &record) in
        lines.iter().enumerate().filter(|(_, it)| Fault::of(&it.message).is_some_and(Fault::is_network))
    {
        let Record { age, message: line, .. } = record;
        if checked.len() == DESTINATIONS_MAX
            || checked.contains(&log::pattern(line))
            || dependency::is_stray(subject, line)
        {
            continue;
        }
        checked.push(log::pattern(line));
        let mut found = steps.clone();
        found.evidence(line);
        match dependency::of_error(subject, line, &mut found) {
            Destination::Broken(cause) => {
                *steps = found;
                return Some(report(record).because(Some(cause)));
            }
            Destination::WorksSince(time)
                if at > 1 || *age > RECOVERY_SECONDS || subject.snapshot.now - age < time + RECOVERY_SECONDS =>
            {
                recovered_age = recovered_age.min(*age);
            }
            Destination::WorksSince(_) | Destination::Unknown => {}
        }
    }
    lines.retain(|record| record.age < recovered_age);
    lines.truncate(COUNTED_LINES);
    let current = lines.iter().copied().enumerate().take(CURRENT_LINES);
    let mut errors = Vec::from_iter(current.filter(|(_, record)| record.is_error() && !record.is_minor));
    // The first of several errors says most.
    errors.sort_by_key(|(at, record)| (record.rank(), usize::MAX - at));
    // A server that has responded since has survived an error that it logged once.
    let has_responded = records.last().and_then(|it| it.request.as_ref()).is_some_and(|it| it.has_succeeded());
    let mut suspicious = None;
    for (at, record) in errors {
        let line = &record.message;
        let count = lines.iter().filter(|other| log::pattern(&other.message) == log::pattern(line)).count();
        if (record.is_trace && count > 2) || is_failure(subject, line, count, at < 2 && !has_responded) {
            steps.evidence(line);
            let reason = infer(subject, std::slice::from_ref(line), steps)
                .or_else(|| configuration::of_running(subject.snapshot, subject.pod, steps));
            return Some(report(record).because(reason));
        }
        suspicious = suspicious.or((count > 1 || record.is_trace).then_some(record));
    }
    if let Some(&record) = lines.first().filter(|record| log::is_retry(&record.message))
        && let Some(cause) = dependency::mentioned(subject, &record.message, steps)
    {
        return Some(report(record).because(Some(cause)));
    }
    if let Some(record) = suspicious.filter(|_| is_ready(subject.pod)) {
        steps.warn(report(record).text);
    }
    None
}

/// A server also logs the mistakes of its clients, such as missing pages and invalid queries.
fn is_failure(subject: Subject<'_>, line: &str, count: usize, ends_log: bool) -> bool {
    let has_clients = Listeners::of(subject.snapshot, subject.pod, "TCP").is_none_or(|found| !found.is_empty());
    let fault = Fault::of(line);
    let is_of_machine =
        matches!(fault, Some(Fault::ReadOnly | Fault::NoSpace | Fault::NoMemory | Fault::Denied | Fault::AddressInUse));
    let is_start_page = line.contains("GET / HTTP");
    // Databases call it fatal when they reject one client's login.
    let is_login = has_clients && (fault == Some(Fault::Credentials) || line.ends_with("does not exist"));
    let is_fatal = log::is_fatal(line) && !is_login;
    match fault {
        _ if is_of_machine || is_start_page || (is_fatal && !has_clients) => count > 1 || ends_log,
        Some(Fault::UnknownHost | Fault::Connection | Fault::Exhausted | Fault::ServerError) => {
            count > 1 || (ends_log && !has_clients)
        }
        Some(_) if !has_clients => count > 1 || ends_log,
        _ => count > 1 && (is_fatal || !has_clients || line.contains("system:serviceaccount:")),
    }
}
