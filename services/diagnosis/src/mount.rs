//! Why a pod that has a node does not start: its volumes, its network, or a kubelet that is silent.

use model::{table::span, volume::claims_of};
use proto::{
    Kind,
    k8s::core::v1::{Event, PersistentVolumeClaim, Pod},
};

use crate::{
    claim, configuration,
    remedies::{self, argument},
    report::ObjectRef,
    snapshot::{Found, Snapshot, last_seen},
    steps::{Cause, Steps, quoted},
};

/// Until then, a pod without a warning is just starting.
const START_SECONDS: i64 = 60;
const SANDBOX: &str = "FailedCreatePodSandBox";

/// `message` is that of the container's waiting state: why its volumes cannot be mounted.
pub fn explain(snapshot: &Snapshot, pod: &Pod, message: &str, steps: &mut Steps) -> Cause {
    let (object, node) = (ObjectRef::of(pod), &model::pod::spec(pod).node_name);
    let warning = snapshot.warning(pod, &["FailedMount", "FailedAttachVolume", SANDBOX]);
    let said = if message.is_empty() { warning.map_or("", |event| &event.message) } else { message };
    if said.is_empty() {
        return starting(snapshot, pod, steps);
    }
    let is_sandbox = message.is_empty() && warning.is_some_and(|event| event.reason == SANDBOX);
    let what = if is_sandbox { "its sandbox cannot be created" } else { "its volumes cannot be mounted" };
    steps.problem(object.clone(), format!("is on {node}; {what}"));
    steps.evidence(said);
    if let Some(cause) = configuration::explain(snapshot, pod, steps).or_else(|| unbound(snapshot, pod, steps)) {
        return cause;
    }
    // `MountVolume.SetUp failed for volume "data" : ...`, `Failed to create pod sandbox: ...`
    let why = said.split_once(" : ").map_or(said, |(_, why)| why);
    let why = quoted(why.trim_start_matches("Failed to create pod sandbox: "));
    if is_sandbox {
        return Cause::new(format!("{node} cannot create the sandbox of {object}: {why}."))
            .run("See whether the node works", format!("stay why node/{node}"));
    }
    if let Some((_, others)) = said.split_once("already used by pod(s) ") {
        let other = others.split(", ").next().unwrap_or_default();
        let other = argument(&ObjectRef::named::<Pod>(&object.namespace, other));
        return Cause::new(format!("A volume of {object} is attached to another node, where {others} uses it."))
            .run("See why that pod is still there", format!("stay why {other}"))
            .advise("Or use a volume with the access mode ReadWriteMany");
    }
    let cause = Cause::new(format!("{node} cannot mount a volume of {object}: {why}."));
    match why.contains("registered CSI drivers") {
        true => cause.run(
            "See whether the driver runs on this node",
            format!("stay get pods -A -o wide --field-selector=spec.nodeName={node}"),
        ),
        false => cause.advise(format!("Correct what it names; the volumes are in {}", remedies::field(pod, "volumes"))),
    }
}

/// Nothing has failed yet.
fn starting(snapshot: &Snapshot, pod: &Pod, steps: &mut Steps) -> Cause {
    let (object, meta) = (ObjectRef::of(pod), pod.meta());
    let node = &model::pod::spec(pod).node_name;
    let events = snapshot.events(Pod::KIND, &meta.namespace, &meta.name, &meta.uid);
    // Later events say that it is done, or has failed.
    let pulls: Vec<&&Event> = events.iter().take_while(|event| event.reason == "Pulling").collect();
    if let (Some(pulling), Some(begin)) = (pulls.first(), pulls.last()) {
        let time = span((snapshot.now - last_seen(begin)).max(0));
        steps.problem(object.clone(), format!("is on {node}, which has pulled an image for {time}"));
        steps.evidence(&pulling.message);
        return Cause::normal(format!("{object} starts once {node} has pulled its image, which it began {time} ago."));
    }
    let seconds = meta.creation_timestamp.as_ref().map_or(0, |time| snapshot.now - time.seconds).max(0);
    let time = span(seconds);
    steps.problem(object.clone(), format!("was created {time} ago, and is starting on {node}"));
    if seconds < START_SECONDS {
        return Cause::normal(format!("{object} is starting on {node}."));
    }
    Cause::new(format!(
        "{object} has been starting on {node} for {time}, and the kubelet does not say what it waits for."
    ))
    .run("On the node, read the log of the kubelet", "journalctl -u 'forestay-*' -n 50")
    .run("See whether the node works", format!("stay why node/{node}"))
}

/// A claim that has no volume yet.
fn unbound(snapshot: &Snapshot, pod: &Pod, steps: &mut Steps) -> Option<Cause> {
    let namespace = &pod.meta().namespace;
    claims_of(pod).into_iter().find_map(|used| match snapshot.get::<PersistentVolumeClaim>(namespace, &used.claim) {
        Found::Present(found) if !model::volume::is_bound(found) => claim::explain(snapshot, found, steps),
        Found::Absent => Some(claim::missing(pod, &used.claim, steps)),
        _ => None,
    })
}
