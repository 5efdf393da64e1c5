//! Why a container has ended, by its exit code, its log and what the kubelet did to it.

use api_client::events::EventCause;
use model::table::span;
use objects::{pod::spec, reason, resources::Resources};
use proto::{
    Kind,
    k8s::core::v1::{Container, ContainerStateTerminated, Event, Pod},
};

use crate::{
    foreign::{ExecError, telling},
    probe,
    remedies::{self, argument},
    report::ObjectRef,
    snapshot::{Snapshot, last_seen},
    steps::{Cause, Steps, quoted, shortened},
};

/// Lines of the log that are shown.
const LOG_LINES: usize = 3;
/// Characters of a log line that are repeated in the cause.
const SENTENCE_CHARS_MAX: usize = 160;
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
        return Some(not_started(pod, container, &ended.message));
    }
    if let Some(killing) = killing(snapshot, pod, name, ended) {
        match EventCause::of(killing) {
            Some(EventCause::KilledByProbe(kind)) => {
                return Some(probe::not_alive(snapshot, pod, container, kind, steps));
            }
            _ => steps.evidence(&killing.message),
        }
    }
    let log = snapshot.log(pod, name, restarts > 0).or_else(|| snapshot.log(pod, name, false));
    let lines: Vec<&str> = log.iter().flat_map(|log| log.lines()).filter(|line| !line.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(LOG_LINES)..].iter().for_each(|line| steps.evidence(line));
    let says = match (log, telling(&lines)) {
        _ if !ended.message.trim().is_empty() => {
            format!(" It says: {}", shortened(ended.message.trim(), SENTENCE_CHARS_MAX))
        }
        (_, Some(line)) => format!(" Its log says: {}", shortened(&line, SENTENCE_CHARS_MAX)),
        (Some(_), None) => " Its log is empty.".to_owned(),
        (None, _) => String::new(),
    };
    Some(match lines.iter().any(|line| ExecError::of(line) == Some(ExecError::WrongArchitecture)) {
        true => wrong_architecture(pod, container),
        false => by_code(pod, container, ended, restarts, &says),
    })
}

/// The Event by which the kubelet has ended this run of the container.
fn killing<'a>(snapshot: &'a Snapshot, pod: &Pod, name: &str, ended: &ContainerStateTerminated) -> Option<&'a Event> {
    /// The clock of the kubelet is that of the container; both write whole seconds.
    const SLACK_SECONDS: i64 = 2;
    let started = ended.started_at.as_ref().map_or(0, |time| time.seconds);
    let finished = ended.finished_at.as_ref().map_or(snapshot.now, |time| time.seconds);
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
        let see = format!("stay top pods -A --field-selector=spec.nodeName={node} --sort-by=memory");
        return Cause::new(format!(
            "Container {name:?} of {object} was killed because {node} ran out of memory. It has no memory limit."
        ))
        .with([remedies::set(
            pod,
            "Set a memory request that matches the container's usage",
            "resources",
            &format!("-c {name} --requests=memory=AMOUNT"),
        )])
        .run("See what is using the node's memory", see);
    }
    let mut doubled = limit;
    doubled += limit;
    let arguments = format!("-c {name} --limits=memory={doubled}");
    Cause::new(format!(
        "Container {name:?} of {object} was killed because it used more memory than its limit, {limit}."
    ))
    .with([remedies::set(pod, "Raise the limit", "resources", &arguments)])
    .advise("Or reduce the application's memory use: many runtimes have a heap size setting")
}

/// The runtime could not start the container's program.
pub fn not_started(pod: &Pod, container: &Container, message: &str) -> Cause {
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
            cause(&format!("node {node} lacks the {controller} cgroup controller")).advise(format!(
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
        &format!("{name}=IMAGE"),
    )])
    .advise(format!(
        "Or select matching nodes: add kubernetes.io/arch: ARCH to {}",
        remedies::field(pod, "nodeSelector")
    ))
}

fn by_code(pod: &Pod, container: &Container, ended: &ContainerStateTerminated, restarts: i32, says: &str) -> Cause {
    let (name, code, object) = (&container.name, ended.exit_code, ObjectRef::of(pod));
    let previous = if restarts > 0 { " --previous" } else { "" };
    let logs = format!("stay logs {} -c {name}{previous}", argument(&object));
    let see = "Read the full log";
    if code == 0 {
        return Cause::new(format!(
            "Container {name:?} of {object} exits after {} without an error, and is restarted each time.",
            run_time(ended)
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
        139 => "crashed with an invalid memory access (signal 11)".to_owned(),
        143 => "was terminated (signal 15)".to_owned(),
        129..=192 => format!("was killed by signal {}", code - 128),
        _ => format!("exited with code {code} after {}", run_time(ended)),
    };
    Cause::new(format!("Container {name:?} of {object} {meaning}.{says}")).run(see, logs)
}

fn run_time(ended: &ContainerStateTerminated) -> String {
    let times = ended.started_at.as_ref().zip(ended.finished_at.as_ref());
    span(times.map_or(0, |(started, finished)| (finished.seconds - started.seconds).max(0)))
}
