//! Why a node is not ready, short of something, or cannot be drained.

use std::sync::Arc;

use model::table::span;
use objects::{
    condition::{self, CERTIFICATE_OVERDUE, KERNEL_LACKS, find, is_true},
    disruption::covers,
    meta::controller_of,
    node::has_stock_kubelet,
    phase,
    pod::{is_terminal, spec},
    volume::local,
};
use proto::{
    Kind,
    k8s::{
        apps::v1::DaemonSet,
        core::v1::{Node, NodeCondition, PersistentVolume, Pod},
        policy::v1::PodDisruptionBudget,
    },
};
use shell_command::command;

use crate::{
    budget,
    report::{ObjectRef, Remedy},
    snapshot::Snapshot,
    steps::{Cause, Steps, counted, quoted},
};

const LOG: (&str, &str) = ("On the node, read the kubelet's log", "journalctl -u forestay-* -n 50");

fn conditions(node: &Node) -> &[NodeCondition] {
    node.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default()
}

pub fn is_ready(node: &Node) -> bool {
    is_true(conditions(node), condition::READY)
}

pub fn explain(snapshot: &Snapshot, node: &Node, steps: &mut Steps) -> Option<Cause> {
    let (object, name) = (ObjectRef::of(node), &node.meta().name);
    let conditions = conditions(node);
    let ready = find(conditions, condition::READY);
    match ready.map(|ready| ready.status.as_str()) {
        Some(condition::TRUE) => {}
        Some(condition::FALSE) => {
            let message = ready.map_or("", |ready| &ready.message);
            steps.problem(object, "is not ready");
            steps.evidence(message);
            return Some(not_ready(node, ready.map_or("", |ready| &ready.reason), message));
        }
        _ => return Some(silent(snapshot, object, ready, steps)),
    }
    if let Some(cause) = pressure(name, conditions, &object, steps) {
        return Some(cause);
    }
    let lacking = conditions.iter().find(|condition| {
        condition.status == condition::TRUE
            && (condition.r#type.starts_with(KERNEL_LACKS) || condition.r#type == CERTIFICATE_OVERDUE)
    });
    if let Some(lacking) = lacking {
        steps.problem(object, format!("is ready, but has the condition {}", lacking.r#type));
        steps.evidence(&lacking.message);
        let message = quoted(&lacking.message);
        return Some(match lacking.r#type.strip_prefix(KERNEL_LACKS) {
            Some(feature) => Cause::new(format!("Node {name} lacks {feature}: {message}.")),
            None => Cause::new(format!("On {name}, {message}.")).run(LOG.0, LOG.1),
        });
    }
    if node.spec.as_ref().is_some_and(|spec| spec.unschedulable) {
        return cordoned(snapshot, node, steps);
    }
    steps.ok(object, "is ready");
    None
}

/// A kubelet reports that it is not ready while its container runtime does not answer, or CNI plugins cannot connect pods.
fn not_ready(node: &Node, reason: &str, message: &str) -> Cause {
    let name = &node.meta().name;
    if reason != "KubeletNotReady" || message == condition::NODE_IS_SHUTTING_DOWN {
        return Cause::new(format!("{name} is not ready: {}.", quoted(message))).run(LOG.0, LOG.1);
    }
    if message.contains(condition::NETWORK_NOT_READY) {
        return Cause::new(format!("{name} is not ready: its CNI plugins cannot connect pods to the network."))
            .run("Install a network add-on, or check its pod on this node", "stay get pods -A -o wide");
    }
    let info = node.status.as_ref().and_then(|status| status.node_info.as_ref());
    let is_containerd = info.is_some_and(|info| info.container_runtime_version.starts_with("containerd:"));
    let runtime = if is_containerd { "containerd" } else { "Docker" };
    Cause::new(format!("{name} is not ready: {runtime} is not responding."))
        .run(format!("On the node, start {runtime}"), command!("systemctl restart {}", runtime.to_lowercase()))
}

/// The kubelet does not report.
fn silent(snapshot: &Snapshot, object: ObjectRef, ready: Option<&NodeCondition>, steps: &mut Steps) -> Cause {
    let name = object.name.clone();
    let since = ready.and_then(|ready| ready.last_transition_time.as_ref());
    let Some(since) = since else {
        steps.problem(object, "its kubelet has never reported its status");
        return Cause::new(format!("The kubelet on {name} has never reported to the API server.")).run(LOG.0, LOG.1);
    };
    let silence = span((snapshot.now - since.seconds).max(0));
    steps.problem(object, format!("its kubelet has not reported its status for {silence}"));
    steps.evidence(ready.map_or("", |ready| &ready.message));
    let cause = Cause::new(format!(
        "{name} has not responded for {silence}: the machine is off, its network is down, or its kubelet is not running."
    ))
    .run("On the node, check that the kubelet is running", "systemctl status forestay-*");
    let delete = command!("stay delete node {}", name);
    let Some(claims) = claims_on(snapshot, &name) else {
        return cause
            .run("If the machine is permanently lost, remove the node; pods with volumes on it cannot move", delete);
    };
    if claims.is_empty() {
        return cause
            .run("If the machine is permanently lost, remove the node so that its pods are rescheduled", delete);
    }
    cause
        .followed_by(format!(
            "The node stores the files for {}, whose pods cannot run elsewhere: {}.",
            counted(claims.len(), "claim"),
            claims.join(", ")
        ))
        .with(vec![restore_elsewhere(snapshot, &claims.join(","))])
        .run("Then remove the node", delete)
}

/// The claims whose built-in volumes are only on this node, as `NAMESPACE/NAME`. None if volumes cannot be read.
fn claims_on(snapshot: &Snapshot, node: &str) -> Option<Vec<String>> {
    let mut volumes = snapshot.list::<PersistentVolume>("")?;
    volumes.retain(|volume| local::node(volume) == Some(node) && local::peer(volume).is_none());
    volumes.retain(|volume| volume.status.as_ref().is_some_and(|status| status.phase == phase::volume::BOUND));
    let claims = volumes.into_iter().filter_map(|volume| volume.spec.as_ref()?.claim_ref.as_ref());
    Some(claims.map(|claim| format!("{}/{}", claim.namespace, claim.name)).collect())
}

/// How to restore the claims of a lost node on another one.
pub fn restore_elsewhere(snapshot: &Snapshot, claims: &str) -> Remedy {
    let mut nodes = snapshot.list::<Node>("").unwrap_or_default();
    nodes.retain(|node| is_ready(node) && !has_stock_kubelet(node));
    nodes.sort_by_key(|node| node.spec.as_ref().is_some_and(|spec| spec.unschedulable || !spec.taints.is_empty()));
    let spare = nodes.first().map_or("NODE", |node| &node.meta().name);
    Remedy::new(
        "If the machine is permanently lost, run this on a master to restore the latest backup on another node",
        command!("forestay restore --to-time now --claims {} --to-node {}", claims, spare),
    )
}

/// The node lacks something that pods use.
fn pressure(name: &str, conditions: &[NodeCondition], object: &ObjectRef, steps: &mut Steps) -> Option<Cause> {
    let pressures = [
        (condition::MEMORY_PRESSURE, "memory", command!("stay top pods -A --sort-by=memory")),
        (condition::DISK_PRESSURE, "disk space", command!("stay image list --node={}", name)),
        (
            condition::PID_PRESSURE,
            "process IDs",
            command!("stay get pods -A -o wide --field-selector=spec.nodeName={}", name),
        ),
    ];
    let (kind, what, see) = pressures.into_iter().find(|(kind, ..)| is_true(conditions, kind))?;
    steps.problem(object.clone(), format!("is ready, but low on {what}"));
    steps.evidence(find(conditions, kind).map_or("", |condition| &condition.message));
    Some(
        Cause::new(format!("{name} is low on {what}: it is rejecting new pods and evicting existing ones."))
            .run("See what is using this resource", see)
            .advise("Set accurate resource requests, or add capacity to the node"),
    )
}

/// A node that is being drained keeps the pods whose budget allows no eviction.
fn cordoned(snapshot: &Snapshot, node: &Node, steps: &mut Steps) -> Option<Cause> {
    let (object, name) = (ObjectRef::of(node), &node.meta().name);
    let pods = snapshot.list::<Pod>("").unwrap_or_default();
    let budgets = snapshot.list::<PodDisruptionBudget>("").unwrap_or_default();
    let is_evictable = |pod: &&Arc<Pod>| {
        let is_daemon = controller_of(pod.meta()).is_some_and(|owner| owner.kind == DaemonSet::KIND);
        spec(pod).node_name == *name && !is_terminal(pod) && !is_daemon
    };
    let left: Vec<&Arc<Pod>> = pods.into_iter().filter(is_evictable).collect();
    let blocked = left.iter().find_map(|pod| {
        let is_blocking = |budget: &&&Arc<PodDisruptionBudget>| {
            covers(budget, pod) && budget.status.as_ref().is_some_and(|status| status.disruptions_allowed <= 0)
        };
        Some((*pod, *budgets.iter().find(is_blocking)?))
    });
    steps.problem(object, format!("is cordoned and has {} (excluding DaemonSet pods)", counted(left.len(), "pod")));
    let Some((pod, budget)) = blocked else {
        return Some(
            Cause::new(format!("{name} is cordoned: its pods keep running, but no new pods are scheduled on it."))
                .run("Make the node schedulable again", command!("stay uncordon {}", name))
                .run("Or move its pods to other nodes", command!("stay drain {} --ignore-daemonsets", name)),
        );
    };
    let pod = ObjectRef::of(&**pod);
    steps.problem(pod.clone(), "cannot be evicted right now");
    let cause = budget::explain(snapshot, budget, steps)?;
    Some(cause.after(format!("{name} cannot be drained because {pod} cannot be evicted.")))
}
