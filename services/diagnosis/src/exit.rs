//! Why a container has ended, by its exit code, its log and what the kubelet did to it.

use api_client::events::EventCause;
use model::table::span;
use objects::{
    condition,
    pod::{container_status, spec, status},
    reason,
    resources::Resources,
};
use proto::{
    Kind,
    k8s::core::v1::{Container, ContainerStateTerminated, Event, Pod, Probe},
};
use shell_command::{Command, command};

use crate::{
    container::{inference::infer, subject::Subject},
    foreign::{ExecError, runtime_error},
    log, probe, remedies,
    report::ObjectRef,
    snapshot::{Snapshot, last_seen},
    steps::{Cause, Steps, quoted},
};

/// Lines of the log that are shown.
const LOG_LINES: usize = 3;
/// A container that failed this recently is reported, although it runs again.
pub const RECENT_SECONDS: i64 = 600;
/// The time that the kubelet may need to stop a container, beyond the grace period.
const STOP_SECONDS: i64 = 10;
/// The reason of the kubelet's Event.
const FAILED_POST_START: &str = "FailedPostStartHook";

/// `None` for a container that has done its work.
pub fn explain(
    snapshot: &Snapshot,
    pod: &Pod,
    container: &Container,
    ended: &ContainerStateTerminated,
    restarts: i32,
    steps: &mut Steps,
) -> Option<Cause> {
    let (name, code) = (&container.name, ended.exit_code);
    let is_always = matches!(spec(pod).restart_policy.as_str(), "" | "Always");
    let subject = Subject { snapshot, pod, container };
    if code == 0 && !is_always {
        return None;
    }
    let often = match restarts {
        0 => String::new(),
        1 => ", 1 restart".to_owned(),
        restarts => format!(", {restarts} restarts"),
    };
    let reason = if ended.reason.is_empty() { reason::ERROR } else { &ended.reason };
    steps.problem(ObjectRef::of(pod), format!("container {name:?} terminated: {reason}, exit code {code}{often}"));
    steps.evidence(&ended.message);
    if ended.reason == reason::OOM_KILLED {
        return Some(out_of_memory(pod, container));
    }
    if [reason::CONTAINER_CANNOT_RUN, reason::START_ERROR].contains(&ended.reason.as_str()) {
        return Some(not_started(subject, &ended.message, steps));
    }
    let state = container_status(pod, name).and_then(|status| status.state.as_ref());
    let is_previous = state.is_none_or(|state| state.terminated.is_none());
    let log = snapshot.log(pod, name, is_previous).or_else(|| snapshot.log(pod, name, !is_previous));
    let passage =
        log::final_passage(Some(ended.message.trim()).filter(|it| !it.is_empty()).or(log).unwrap_or_default());
    let has_error = passage.iter().any(|line| log::is_error(line));
    if let Some(killing) = killing(snapshot, pod, name, ended) {
        match EventCause::of(killing) {
            Some(EventCause::KilledByProbe(kind)) => return Some(probe::not_alive(subject, kind, log, steps)),
            _ => steps.evidence(&killing.message),
        }
    }
    // A hook also fails if the main process exits first.
    if let Some(cause) = failed_hook(subject, ended).filter(|_| !has_error || matches!(code, 0 | 137 | 143)) {
        return Some(cause);
    }
    let lines: Vec<&str> = log.iter().flat_map(|log| log.lines()).filter(|line| !line.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(LOG_LINES)..].iter().for_each(|line| steps.evidence(line));
    let says = match log {
        _ if !ended.message.trim().is_empty() => format!(" It says: {}", log::quote(&passage)),
        Some(_) if passage.is_empty() && code != 0 => " Its log is empty.".to_owned(),
        Some(_) if code != 0 || has_error => format!(" Its log says: {}", log::quote(&passage)),
        _ => String::new(),
    };
    let reason = infer(subject, &passage, steps).or_else(|| possible_stop(subject, ended));
    let is_foreign = lines.iter().any(|line| ExecError::of(line) == Some(ExecError::WrongArchitecture));
    Some(match is_foreign && reason.is_none() {
        true => wrong_architecture(pod, container),
        false => by_code(subject, ended, is_previous, &says).because(reason),
    })
}

/// Whether the end of a container's previous run is a failure that still matters.
pub fn is_recent_failure(subject: Subject<'_>, ended: &ContainerStateTerminated) -> bool {
    let Subject { snapshot, pod, container } = subject;
    let end = ended.finished_at.as_ref().map_or(0, |time| time.seconds);
    // After a power cut or a restart of the runtime, the pod gets a new sandbox. Its programs were ended, and did not fail.
    let sandbox = condition::find(&status(pod).conditions, condition::POD_READY_TO_START_CONTAINERS);
    let is_sandbox_newer = sandbox.and_then(|it| it.last_transition_time.as_ref()).is_some_and(|it| it.seconds >= end);
    match ended.exit_code {
        _ if snapshot.now - end >= RECENT_SECONDS => false,
        _ if ended.reason == reason::OOM_KILLED => true,
        // SIGKILL, SIGTERM, and Docker's code for a container that it finds dead.
        0 | 137 | 143 | 255 if is_sandbox_newer => false,
        0 => match killing(snapshot, pod, &container.name, ended) {
            Some(event) => EventCause::of(event).is_some() || failed_hook(subject, ended).is_some(),
            None => run_seconds(ended) < RECENT_SECONDS,
        },
        _ => true,
    }
}

/// Events can be late or dropped. Without one, the exit code and the length of the run suggest who stopped the container.
fn possible_stop(subject: Subject<'_>, ended: &ContainerStateTerminated) -> Option<Cause> {
    let (container, seconds) = (subject.container, run_seconds(ended));
    let slack =
        spec(subject.pod).termination_grace_period_seconds.unwrap_or_default().min(RECENT_SECONDS) + STOP_SECONDS;
    let fits = |probe: &Probe| {
        let limit = probe::allowed_seconds(probe);
        (limit - i64::from(probe.period_seconds)..=limit + slack).contains(&seconds)
    };
    let has_hook = container.lifecycle.as_ref().is_some_and(|hooks| hooks.post_start.is_some());
    let suspects = [
        ("startupProbe", container.startup_probe.as_ref().is_some_and(fits)),
        ("livenessProbe", container.liveness_probe.as_ref().is_some_and(fits)),
        ("lifecycle.postStart", has_hook && seconds <= slack),
    ];
    let (field, _) = suspects.into_iter().find(|(_, fits)| *fits && matches!(ended.exit_code, 0 | 137 | 143))?;
    let cause = Cause::new(format!(
        "The container was probably stopped because its {field} failed, but no Event confirms this."
    ));
    Some(cause.advise(format!("Check {}", subject.field(field))))
}

fn failed_hook(subject: Subject<'_>, ended: &ContainerStateTerminated) -> Option<Cause> {
    let hook = subject.container.lifecycle.as_ref()?.post_start.as_ref()?;
    // A hook fails soon after the start, and repeated Events are recorded with a delay.
    subject.snapshot.warning(subject.pod, &[FAILED_POST_START]).filter(|_| run_seconds(ended) < RECENT_SECONDS)?;
    let command = hook.exec.as_ref().map_or_else(String::new, |exec| format!(": {}", quoted(&exec.command.join(" "))));
    Some(
        Cause::new(format!(
            "Container {subject} is stopped after each start because its postStart hook fails{command}."
        ))
        .advise(format!(
            "Correct {}; the hook runs without waiting for the application to start",
            subject.field("lifecycle.postStart")
        )),
    )
}

/// The Event by which the kubelet has ended this run of the container.
fn killing<'a>(snapshot: &'a Snapshot, pod: &Pod, name: &str, ended: &ContainerStateTerminated) -> Option<&'a Event> {
    /// The clock of the kubelet is that of the container; both write whole seconds.
    const SLACK_SECONDS: i64 = 2;
    let started = ended.started_at.as_ref().map_or(0, |time| time.seconds);
    // A repeated Event has the time of its last occurrence, which may belong to the next run.
    let is_signal = matches!(ended.exit_code, 0 | 137 | 143);
    let finished = ended.finished_at.as_ref().filter(|_| !is_signal).map_or(snapshot.now, |time| time.seconds);
    let meta = pod.meta();
    let is_its_end = |event: &&Event| {
        event.reason == reason::KILLING
            && probe::is_of(event, name)
            && (started - SLACK_SECONDS..=finished + SLACK_SECONDS).contains(&last_seen(event))
    };
    let events = snapshot.events(Pod::KIND, &meta.namespace, &meta.name, &meta.uid);
    events.into_iter().find(is_its_end)
}

fn out_of_memory(pod: &Pod, container: &Container) -> Cause {
    let (name, object) = (&container.name, ObjectRef::of(pod));
    let limits = container.resources.as_ref().map(|resources| Resources::of(&resources.limits)).unwrap_or_default();
    let limit = limits.get("memory");
    if limit.is_zero() {
        let node = &spec(pod).node_name;
        let see = command!("stay top pods -A --field-selector=spec.nodeName={} --sort-by=memory", node);
        return Cause::new(format!(
            "Container {name:?} of {object} was killed because {node} ran out of memory. The container has no memory limit."
        ))
        .with([remedies::set(
            pod,
            "Set a memory request that matches the container's usage",
            "resources",
            command!("-c {} --requests=memory=AMOUNT", name),
        )])
        .run("See what is using the node's memory", see);
    }
    let mut doubled = limit;
    doubled += limit;
    let arguments = command!("-c {} --limits=memory={}", name, doubled.to_string());
    Cause::new(format!("Container {name:?} of {object} was killed because it exceeded its memory limit of {limit}."))
        .with([remedies::set(pod, "Raise the limit", "resources", arguments)])
        .advise("Or reduce the application's memory use: many runtimes have a heap size setting")
}

/// The runtime could not start the container's program.
pub fn not_started(subject: Subject<'_>, message: &str, steps: &mut Steps) -> Cause {
    let message = runtime_error(message);
    let message = message.as_str();
    // Not every runtime names the program.
    let program =
        subject.arguments().next().filter(|program| ExecError::of(message).is_some() && !message.contains(program));
    let error = program.map_or_else(|| message.to_owned(), |program| format!("{message}: {program}"));
    match infer(subject, &[error], steps) {
        Some(reason) => reason.followed_by(format!("Container {subject} cannot start: {}.", quoted(message))),
        None => by_start_error(subject.pod, subject.container, message),
    }
}

fn by_start_error(pod: &Pod, container: &Container, message: &str) -> Cause {
    let (name, image) = (&container.name, &container.image);
    let program = container.command.first().or(container.args.first());
    let program = program.map_or_else(|| "the image's command".to_owned(), |program| format!("{program:?}"));
    let cause = |why: &str| Cause::new(format!("Container {name:?} of {} cannot start: {why}.", ObjectRef::of(pod)));
    match ExecError::of(message) {
        Some(ExecError::WrongArchitecture) => wrong_architecture(pod, container),
        Some(ExecError::NotExecutable) => cause(&format!("{program} is not executable"))
            .advise("Make the file executable in the image: RUN chmod +x FILE"),
        Some(ExecError::NotFound) => {
            let field = remedies::field(pod, &format!("containers[{name}].command"));
            cause(&format!("the image {image:?} does not contain {program}"))
                .advise(format!("Correct {field}, or use an image that contains the program"))
        }
        Some(ExecError::MissingController(controller)) => {
            let node = &spec(pod).node_name;
            cause(&format!("node {node} does not have the {controller} cgroup controller enabled")).advise(format!(
                "Boot {node} with cgroup_enable={controller}; run `forestay check node` on it for details"
            ))
        }
        None => {
            cause(&quoted(message)).advise(format!("Correct {}", remedies::field(pod, &format!("containers[{name}]"))))
        }
    }
}

fn wrong_architecture(pod: &Pod, container: &Container) -> Cause {
    let (name, image, node) = (&container.name, &container.image, &spec(pod).node_name);
    Cause::new(format!(
        "Container {name:?} of {} cannot run: the image {image:?} does not match the architecture of {node}.",
        ObjectRef::of(pod)
    ))
    .with([remedies::set(
        pod,
        "Use an image for this architecture, or a multi-architecture image",
        "image",
        command!("{}=IMAGE", name),
    )])
    .advise(format!(
        "Or select matching nodes: add kubernetes.io/arch: ARCH to {}",
        remedies::field(pod, "nodeSelector")
    ))
}

fn by_code(subject: Subject<'_>, ended: &ContainerStateTerminated, is_previous: bool, says: &str) -> Cause {
    let (name, code, object) = (&subject.container.name, ended.exit_code, ObjectRef::of(subject.pod));
    let logs = command!("{} {}", subject.logs_command(), Command::from(if is_previous { "--previous" } else { "" }));
    let see = "Read the full log";
    if code == 0 {
        return Cause::new(format!(
            "Container {name:?} of {object} exits after {} without an error (code 0), and is restarted each time: no process stays in the foreground.{says}",
            span(run_seconds(ended))
        ))
        .advise("Keep the process running in the foreground")
        .advise("If it is meant to exit, run it as a Job: stay create job NAME --image=IMAGE")
        .run(see, logs);
    }
    let meaning = match code {
        126 => "exited because a command that it calls is not executable (126)".to_owned(),
        127 => "exited because a command that it calls does not exist (127)".to_owned(),
        134 => "aborted (signal 6)".to_owned(),
        137 => "was killed (signal 9)".to_owned(),
        139 => "crashed with an invalid memory access (SIGSEGV, signal 11)".to_owned(),
        143 => "was terminated (signal 15)".to_owned(),
        129..=192 => format!("was killed by signal {}", code - 128),
        _ => format!("exited with code {code} after {}", span(run_seconds(ended))),
    };
    Cause::new(format!("Container {name:?} of {object} {meaning}.{says}")).run(see, logs)
}

pub fn run_seconds(ended: &ContainerStateTerminated) -> i64 {
    let times = ended.started_at.as_ref().zip(ended.finished_at.as_ref());
    times.map_or(0, |(started, finished)| (finished.seconds - started.seconds).max(0))
}
