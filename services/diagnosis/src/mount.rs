//! Why a pod that has a node does not start: its volumes, its network, or a kubelet that is silent.

use model::table::span;
use objects::{
    pod::{is_scheduled, is_terminal, spec},
    reason::{self, FAILED_CREATE_POD_SANDBOX},
    volume::{claims_of, has_access_mode},
};
use proto::{
    Kind,
    k8s::{
        core::v1::{Event, PersistentVolume, PersistentVolumeClaim, Pod},
        storage::v1::CsiNode,
    },
};
use shell_command::command;

use crate::{
    claim, configuration,
    remedies::{self, argument},
    replication,
    report::ObjectRef,
    snapshot::{Found, Snapshot, last_seen},
    steps::{Cause, Steps, quoted},
};

/// Until then, a pod without a warning is just starting.
const START_SECONDS: i64 = 60;

/// `message` is that of the container's waiting state: why its volumes cannot be mounted.
pub fn explain(snapshot: &Snapshot, pod: &Pod, message: &str, steps: &mut Steps) -> Cause {
    let (object, node) = (ObjectRef::of(pod), &spec(pod).node_name);
    let warning = snapshot.warning(
        pod,
        &[reason::FAILED_MOUNT, "FailedMapVolume", reason::FAILED_ATTACH_VOLUME, FAILED_CREATE_POD_SANDBOX],
    );
    let said = if message.is_empty() { warning.map_or("", |event| &event.message) } else { message };
    if said.is_empty() {
        return starting(snapshot, pod, steps);
    }
    let is_sandbox = message.is_empty() && warning.is_some_and(|event| event.reason == FAILED_CREATE_POD_SANDBOX);
    let what = if is_sandbox { "its sandbox cannot be created" } else { "its volumes cannot be mounted" };
    steps.problem(object.clone(), format!("is on {node}; {what}"));
    steps.evidence(said);
    if let Some(cause) = configuration::explain(snapshot, pod, steps).or_else(|| unbound(snapshot, pod, steps)) {
        return cause;
    }
    let why = quoted(said);
    if is_sandbox {
        return Cause::new(format!("{node} cannot create the sandbox for {object}: {why}."))
            .run("Check the node", command!("stay why node/{}", node));
    }
    if let Some(cause) = replication::of_pod(snapshot, pod, volume_record::condition::PEER_NOT_READY, steps) {
        return cause;
    }
    let others = users_elsewhere(snapshot, pod);
    if let Some(other) = others.first() {
        let others = others.join(", ");
        let other = argument(&ObjectRef::named::<Pod>(&object.namespace, other));
        return Cause::new(format!("A volume of {object} is attached to another node, where {others} is using it."))
            .run("See why that pod still exists", command!("stay why {}", other))
            .advise("Or use a volume with the access mode ReadWriteMany");
    }
    let cause = Cause::new(format!("{node} cannot mount a volume for {object}: {why}."));
    match lacks_driver(snapshot, pod) {
        true => cause.run(
            "Check that the volume driver is running on this node",
            command!("stay get pods -A -o wide --field-selector=spec.nodeName={}", node),
        ),
        false => cause.advise(format!(
            "Fix the reported problem; the volumes are defined in {}",
            remedies::field(pod, "volumes")
        )),
    }
}

fn claims<'a>(snapshot: &'a Snapshot, pod: &Pod) -> Vec<&'a PersistentVolumeClaim> {
    claims_of(pod).iter().filter_map(|used| snapshot.get(&pod.meta().namespace, &used.claim).present()).collect()
}

/// The pods on other nodes that use a volume which cannot be attached here as well.
fn users_elsewhere<'a>(snapshot: &'a Snapshot, pod: &Pod) -> Vec<&'a str> {
    if snapshot.warning(pod, &[reason::FAILED_ATTACH_VOLUME]).is_none() {
        return Vec::new();
    }
    let mut exclusive = claims(snapshot, pod);
    exclusive.retain(|claim| !has_access_mode(claim, "ReadWriteMany") && !has_access_mode(claim, "ReadOnlyMany"));
    let mut pods = snapshot.list::<Pod>(&pod.meta().namespace).unwrap_or_default();
    pods.retain(|other| is_scheduled(other) && !is_terminal(other) && spec(other).node_name != spec(pod).node_name);
    pods.retain(|other| claims_of(other).iter().any(|used| exclusive.iter().any(|one| one.meta().name == used.claim)));
    pods.into_iter().map(|other| other.meta().name.as_str()).collect()
}

/// Whether a volume of the pod needs a CSI driver that is not known to be registered on its node.
fn lacks_driver(snapshot: &Snapshot, pod: &Pod) -> bool {
    let inline =
        spec(pod).volumes.iter().filter_map(|volume| Some(&volume.volume_source.as_ref()?.csi.as_ref()?.driver));
    let persistent = claims(snapshot, pod).into_iter().filter_map(|claim| {
        let volume = snapshot.get::<PersistentVolume>("", &claim.spec.as_ref()?.volume_name).present()?;
        Some(&volume.spec.as_ref()?.persistent_volume_source.as_ref()?.csi.as_ref()?.driver)
    });
    inline.chain(persistent).any(|driver| {
        let node = snapshot.get::<CsiNode>("", &spec(pod).node_name).present().and_then(|node| node.spec.as_ref());
        node.is_none_or(|node| node.drivers.iter().all(|registered| registered.name != *driver))
    })
}

/// Nothing has failed yet.
fn starting(snapshot: &Snapshot, pod: &Pod, steps: &mut Steps) -> Cause {
    let (object, meta) = (ObjectRef::of(pod), pod.meta());
    let node = &spec(pod).node_name;
    let events = snapshot.events(Pod::KIND, &meta.namespace, &meta.name, &meta.uid);
    // Later events say that it is done, or has failed.
    let pulls: Vec<&&Event> = events.iter().take_while(|event| event.reason == reason::PULLING).collect();
    if let (Some(pulling), Some(begin)) = (pulls.first(), pulls.last()) {
        let time = span((snapshot.now - last_seen(begin)).max(0));
        steps.problem(object.clone(), format!("is on {node}, which has been pulling an image for {time}"));
        steps.evidence(&pulling.message);
        return Cause::normal(format!(
            "{object} will start once {node} has pulled the image; the pull began {time} ago."
        ));
    }
    let seconds = meta.creation_timestamp.as_ref().map_or(0, |time| snapshot.now - time.seconds).max(0);
    let time = span(seconds);
    steps.problem(object.clone(), format!("was created {time} ago and is starting on {node}"));
    let hooked = spec(pod).containers.iter().find(|it| it.lifecycle.as_ref().is_some_and(|it| it.post_start.is_some()));
    if let Some(container) = hooked.filter(|_| events.iter().any(|event| event.reason == "Started")) {
        let text =
            format!("The postStart hook of container {:?} of {object} has not finished after {time}.", container.name);
        return Cause { is_normal: seconds < START_SECONDS, ..Cause::new(text) }
            .advise("The hook must exit before the container is considered started");
    }
    if seconds < START_SECONDS {
        return Cause::normal(format!("{object} is starting on {node}."));
    }
    Cause::new(format!("{object} has been starting on {node} for {time}, and the kubelet has not reported why."))
        .run("On the node, read the kubelet's log", "journalctl -u forestay-* -n 50")
        .run("Check the node", command!("stay why node/{}", node))
}

/// A claim that has no volume yet.
fn unbound(snapshot: &Snapshot, pod: &Pod, steps: &mut Steps) -> Option<Cause> {
    let namespace = &pod.meta().namespace;
    claims_of(pod).into_iter().find_map(|used| match snapshot.get::<PersistentVolumeClaim>(namespace, &used.claim) {
        Found::Present(found) if !objects::volume::is_bound(found) => claim::explain(snapshot, found, steps),
        Found::Absent => Some(claim::missing(pod, &used.claim, steps)),
        _ => None,
    })
}
