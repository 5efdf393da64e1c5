//! The scheduler's reasons in plain sentences, with the amounts and labels that matter, and what helps.

use objects::{
    node::{is_tolerated, matches_term},
    pod::{host_ports, is_terminal, spec},
    resources::pod_requests,
    taint,
    volume::{claims_of, is_reachable, local},
};
use proto::{
    Kind,
    k8s::core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod, Taint},
};
use scheduler::filter::Reason;
use shell_command::command;

use super::Unfit;
use crate::{
    node, remedies,
    report::{ObjectRef, Remedy},
    snapshot::Snapshot,
    steps::{Cause, quoted},
};

/// A clause that says what is wrong with some nodes, and what helps.
type Judgement = (String, Vec<Remedy>);

/// Names in a sentence; of many, the first ones.
pub fn names(nodes: &[String]) -> String {
    const SHOWN_MAX: usize = 3;
    match nodes {
        [] => String::new(),
        [only] => only.clone(),
        [first @ .., last] if nodes.len() <= SHOWN_MAX => format!("{} and {last}", first.join(", ")),
        nodes => format!("{} and {} others", nodes[..SHOWN_MAX - 1].join(", "), nodes.len() - SHOWN_MAX + 1),
    }
}

pub fn cause(snapshot: &Snapshot, pod: &Pod, unfit: &[Unfit]) -> Cause {
    const CLAUSES_MAX: usize = 4;
    let judged = unfit.iter().take(CLAUSES_MAX).map(|unfit| judge(snapshot, pod, unfit));
    let (mut clauses, mut remedies): (Vec<String>, Vec<Remedy>) = Default::default();
    for (clause, helpful) in judged {
        clauses.push(clause);
        for remedy in helpful {
            if !remedies.contains(&remedy) {
                remedies.push(remedy);
            }
        }
    }
    Cause::new(format!("No node fits {}: {}.", ObjectRef::of(pod), clauses.join("; "))).with(remedies)
}

fn judge(snapshot: &Snapshot, pod: &Pod, unfit: &Unfit) -> Judgement {
    let is_one = unfit.count == 1;
    let nodes = match (unfit.nodes.as_slice(), is_one) {
        ([], true) => "1 node".to_owned(),
        ([], false) => format!("{} nodes", unfit.count),
        (named, _) => names(named),
    };
    let (have, are) = if is_one { ("has", "is") } else { ("have", "are") };
    let as_said = || (format!("{nodes}: {}", quoted(&unfit.reason)), Vec::new());
    let Some(reason) = Reason::from_code(&unfit.code) else { return as_said() };
    let node = unfit.nodes.first().map_or("NODE", String::as_str);
    match reason {
        Reason::Insufficient { resource, .. } => resources(pod, unfit, &nodes, resource),
        Reason::Taint { key, value } => taints(snapshot, pod, unfit, &nodes, key, value),
        Reason::TooManyPods => (
            format!("{nodes} {have} reached the pod limit"),
            vec![Remedy::advice("Add a node, or raise the kubelet's --max-pods")],
        ),
        Reason::Unschedulable => (
            format!("{nodes} {are} cordoned"),
            vec![Remedy::new("Make the node schedulable again", command!("stay uncordon {}", node))],
        ),
        Reason::NodeAffinity => affinity(snapshot, pod, &nodes, is_one),
        Reason::HostPorts => ports(snapshot, pod, unfit, &nodes),
        Reason::PodAffinity => {
            let field = remedies::field(pod, "affinity.podAffinity");
            let remedy = Remedy::advice(format!("Start those pods first, or correct {field}"));
            (format!("{nodes} {have} none of the pods that its podAffinity requires"), vec![remedy])
        }
        Reason::PodAntiAffinity => (
            format!("{nodes} {have} a pod that its podAntiAffinity excludes"),
            vec![
                Remedy::advice("Add a node, or run fewer replicas"),
                Remedy::advice(format!(
                    "Or make the rule a preference: preferredDuringSchedulingIgnoredDuringExecution in {}",
                    remedies::field(pod, "affinity.podAntiAffinity")
                )),
            ],
        ),
        Reason::ExistingPodAntiAffinity => (
            format!("{nodes} {have} a pod whose podAntiAffinity excludes it"),
            vec![Remedy::advice("Add a node, or relax the podAntiAffinity of those pods")],
        ),
        Reason::VolumeNodeAffinity => volumes(snapshot, pod, &nodes),
        Reason::NoVolume => {
            let (claims, namespace) = (claims_of(pod), &pod.meta().namespace);
            let claim = claims.first().map_or("CLAIM", |used| &used.claim);
            let see =
                Remedy::new("Find out why the claim is not ready", command!("stay why pvc/{} -n {}", claim, namespace));
            (format!("{nodes} {have} no volume for its claims"), vec![see])
        }
        Reason::TooManyVolumes => (
            format!("{nodes} {have} reached the volume limit of its CSI driver"),
            vec![Remedy::advice("Add a node, or remove pods with volumes that use this driver")],
        ),
        Reason::NotEnoughStorage => (
            format!("{nodes} {have} insufficient storage for its claims"),
            vec![Remedy::advice("Request less storage, or add capacity to the driver's pool")],
        ),
        Reason::VolumeZone => (
            format!("{nodes} {are} in a different zone from its volume"),
            vec![Remedy::advice("Add a node in the volume's zone")],
        ),
        Reason::NotEnoughDevices => (
            format!("{nodes} {have} too few free devices for its ResourceClaims"),
            vec![Remedy::new(
                "List the devices and their taint rules",
                command!("stay get resourceslices,devicetaintrules"),
            )],
        ),
        Reason::DevicesElsewhere => (
            format!("{nodes} cannot use the devices allocated to its ResourceClaim"),
            vec![Remedy::advice(
                "Make room for the pod on a node that can use the devices, or delete the other pods that use the claim",
            )],
        ),
        Reason::DiskConflict => (
            format!("another pod on {nodes} is using its disk"),
            vec![Remedy::advice("Delete the other pod, or use another disk")],
        ),
        Reason::TopologySpread | Reason::MissingTopologyLabel => spread(pod, &nodes, &reason),
        Reason::ClaimInUse => (
            "another pod is using its claim, and the access mode ReadWriteOncePod allows only one pod".to_owned(),
            vec![Remedy::advice("Delete the other pod, or use the access mode ReadWriteOnce")],
        ),
        _ => as_said(),
    }
}

/// An amount as people say it: "1.5", "3.8Gi". CPU comes in thousandths, all else in whole units.
fn shown(resource: &str, amount: i64) -> String {
    let decimal = |whole: f64, unit: &str| {
        let text = format!("{whole:.2}");
        format!("{}{unit}", text.trim_end_matches('0').trim_end_matches('.'))
    };
    let is_bytes = matches!(resource, "memory" | "ephemeral-storage") || resource.starts_with("hugepages-");
    match amount {
        _ if resource == "cpu" => decimal(amount as f64 / 1000.0, ""),
        _ if !is_bytes => amount.to_string(),
        1_073_741_824.. => decimal(amount as f64 / 1_073_741_824.0, "Gi"),
        1_048_576.. => decimal(amount as f64 / 1_048_576.0, "Mi"),
        _ => amount.to_string(),
    }
}

fn resources(pod: &Pod, unfit: &Unfit, nodes: &str, resource: &str) -> Judgement {
    let lower = remedies::set(pod, "Lower the request", "resources", command!("--requests={}=AMOUNT", resource));
    let have = if unfit.count == 1 { "has" } else { "have" };
    let by_node = || unfit.nodes.iter().zip(&unfit.shortages);
    let Some((largest, whole)) = by_node().max_by_key(|(_, shortage)| shortage.allocatable) else {
        let wanted = pod_requests(pod).get(resource);
        let text = format!("{nodes} {have} insufficient {resource}: the pod requests {wanted}");
        return (text, vec![lower, Remedy::advice("Or add a node, or remove pods that are not needed")]);
    };
    let wanted = shown(resource, whole.requested);
    if whole.allocatable <= 0 {
        let text = format!("it requests {resource} {wanted}, but {nodes} {have} none");
        return (text, vec![Remedy::advice(format!("Add a node that has {resource}")), lower]);
    }
    if whole.allocatable < whole.requested {
        let most = shown(resource, whole.allocatable);
        let text = match unfit.count {
            1 => format!("it requests {resource} {wanted}, but {largest} has only {most} in total"),
            _ => format!("it requests {resource} {wanted}, but the largest node, {largest}, has only {most} in total"),
        };
        return (text, vec![lower, Remedy::advice("Or add a larger node")]);
    }
    let left = |shortage: &scheduler::explain::Shortage| (shortage.allocatable - shortage.used).max(0);
    let most = by_node().max_by_key(|(_, shortage)| left(shortage));
    let most = most.map(|(node, shortage)| (node, shown(resource, left(shortage)))).unwrap_or((largest, "0".into()));
    let text = match unfit.count {
        _ if most.1 == "0" => format!("{nodes} {have} no {resource} left: the pod requests {wanted}"),
        1 => format!("{nodes} has insufficient {resource}: the pod requests {wanted}, but only {} is free", most.1),
        _ => format!(
            "{nodes} have insufficient {resource}: the pod requests {wanted}, but the node with the most available, {}, has only {}",
            most.0, most.1
        ),
    };
    (text, vec![lower, Remedy::advice("Or add a node, or remove pods that are not needed")])
}

fn taints(snapshot: &Snapshot, pod: &Pod, unfit: &Unfit, nodes: &str, key: &str, value: &str) -> Judgement {
    let (is, have) = if unfit.count == 1 { ("is", "has") } else { ("are", "have") };
    let node = unfit.nodes.first().map_or("NODE", String::as_str);
    let see = || vec![Remedy::new("Find out why the node is not ready", command!("stay why node/{}", node))];
    match key {
        taint::NOT_READY | taint::UNREACHABLE => {
            return (format!("{nodes} {is} not ready"), see());
        }
        taint::MEMORY_PRESSURE => return (format!("{nodes} {is} low on memory"), see()),
        taint::DISK_PRESSURE => return (format!("{nodes} {is} low on disk space"), see()),
        taint::PID_PRESSURE => return (format!("{nodes} {is} low on process IDs"), see()),
        taint::UNSCHEDULABLE => {
            let uncordon = Remedy::new("Make the node schedulable again", command!("stay uncordon {}", node));
            return (format!("{nodes} {is} cordoned"), vec![uncordon]);
        }
        _ => {}
    }
    let is_it =
        |taint: &&Taint| taint.key == key && taint.value == value && !is_tolerated(taint, &spec(pod).tolerations);
    let found = unfit.nodes.first().and_then(|node| snapshot.get::<Node>("", node).present());
    let found = found.and_then(|node| node.spec.as_ref()?.taints.iter().find(is_it));
    let effect = found.map_or(taint::NO_SCHEDULE, |taint| &taint.effect);
    let (shown, toleration) = match value {
        "" => (format!("{key}:{effect}"), format!("{{key: {key}, operator: Exists, effect: {effect}}}")),
        value => (format!("{key}={value}:{effect}"), format!("{{key: {key}, value: {value:?}, effect: {effect}}}")),
    };
    (
        format!("{nodes} {have} the taint {shown}, which the pod does not tolerate"),
        vec![
            Remedy::advice(format!("Tolerate the taint: add {toleration} to {}", remedies::field(pod, "tolerations"))),
            Remedy::new("Or remove the taint", command!("stay taint nodes {} {}:{}-", node, key, effect)),
        ],
    )
}

/// Names the labels that no node has, or else those that these nodes lack.
fn affinity(snapshot: &Snapshot, pod: &Pod, nodes: &str, is_one: bool) -> Judgement {
    let all = snapshot.list::<Node>("").unwrap_or_default();
    let selector = &spec(pod).node_selector;
    let has = |node: &Node, key: &str, value: &str| node.meta().labels.get(key).is_some_and(|found| found == value);
    let missing = selector.iter().find(|(key, value)| !all.iter().any(|node| has(node, key, value)));
    if let Some((key, value)) = missing.or_else(|| selector.iter().next()) {
        let text = match missing {
            Some(_) if !all.is_empty() => format!("no node has the label {key}={value} required by its nodeSelector"),
            _ => {
                let wanted: Vec<String> = selector.iter().map(|(key, value)| format!("{key}={value}")).collect();
                let lack = if is_one { "lacks" } else { "lack" };
                format!("{nodes} {lack} the labels required by its nodeSelector ({})", wanted.join(","))
            }
        };
        let label = Remedy::new("Label the intended node", command!("stay label node NODE {}={}", key, value));
        return (text, vec![label, Remedy::advice(format!("Or correct {}", remedies::field(pod, "nodeSelector")))]);
    }
    let affinity = spec(pod).affinity.as_ref().and_then(|affinity| affinity.node_affinity.as_ref());
    let required = affinity.and_then(|affinity| affinity.required_during_scheduling_ignored_during_execution.as_ref());
    let terms = required.map(|required| required.node_selector_terms.as_slice()).unwrap_or_default();
    let unmet =
        terms.iter().filter(|term| !all.iter().any(|node| matches_term(term, &node.meta().name, &node.meta().labels)));
    let unmet: Vec<String> = unmet
        .flat_map(|term| term.match_expressions.iter().chain(&term.match_fields))
        .map(|one| match one.values.as_slice() {
            [] => format!("{} {}", one.key, one.operator),
            values => format!("{} {} ({})", one.key, one.operator, values.join(", ")),
        })
        .collect();
    let unmet = if unmet.is_empty() { String::new() } else { format!(": {}", unmet.join(", ")) };
    let field = remedies::field(pod, "affinity.nodeAffinity");
    (
        format!("{nodes} {} not match its nodeAffinity{unmet}", if is_one { "does" } else { "do" }),
        vec![Remedy::advice(format!("Label the intended nodes, or correct {field}"))],
    )
}

fn ports(snapshot: &Snapshot, pod: &Pod, unfit: &Unfit, nodes: &str) -> Judgement {
    let wanted: Vec<(&str, &str, i32)> = host_ports(pod).collect();
    let all = snapshot.list::<Pod>("").unwrap_or_default();
    let others = all.iter().filter(|other| unfit.nodes.contains(&spec(other).node_name) && !is_terminal(other));
    let mut ports = others.flat_map(|other| host_ports(other).map(move |(_, protocol, port)| (other, protocol, port)));
    let taken = ports.find(|(_, protocol, port)| {
        wanted.iter().any(|(_, wanted_protocol, wanted)| wanted_protocol == protocol && wanted == port)
    });
    let field = remedies::field(pod, "containers[].ports[].hostPort");
    let remedy = Remedy::advice(format!("Remove {field} and use a Service, or run at most one of these pods per node"));
    let text = match taken {
        Some((other, protocol, port)) => {
            let node = &spec(other).node_name;
            format!("its host port {port}/{protocol} is in use by {} on {node}", ObjectRef::of(&***other))
        }
        None => format!("its host ports are already in use on {nodes}"),
    };
    (text, vec![remedy])
}

fn spread(pod: &Pod, nodes: &str, reason: &Reason<'_>) -> Judgement {
    let constraints = spec(pod).topology_spread_constraints.iter();
    let required: Vec<_> = constraints.filter(|one| one.when_unsatisfiable != "ScheduleAnyway").collect();
    let keys: Vec<&str> = required.iter().map(|one| one.topology_key.as_str()).collect();
    let keys = keys.join(", ");
    let field = remedies::field(pod, "topologySpreadConstraints");
    let prefer = Remedy::advice(format!("Or make the rule a preference: whenUnsatisfiable: ScheduleAnyway in {field}"));
    if *reason == Reason::MissingTopologyLabel {
        let label = Remedy::advice(format!("Label the nodes with {keys}"));
        return (
            format!("{nodes} lack the label {keys} required by its topologySpreadConstraints"),
            vec![label, prefer],
        );
    }
    let skew = required.iter().map(|one| one.max_skew).min().unwrap_or(1);
    (
        format!("placing it on {nodes} would spread the pods too unevenly across {keys} (maxSkew is {skew})"),
        vec![
            Remedy::advice(format!(
                "Add nodes to the topology domain with the fewest pods, or raise maxSkew in {field}"
            )),
            prefer,
        ],
    )
}

/// Names the node that has the pod's volume.
fn volumes(snapshot: &Snapshot, pod: &Pod, nodes: &str) -> Judgement {
    let namespace = &pod.meta().namespace;
    let found = claims_of(pod).into_iter().find_map(|used| {
        let claim = snapshot.get::<PersistentVolumeClaim>(namespace, &used.claim).present()?;
        let volume = snapshot.get::<PersistentVolume>("", &claim.spec.as_ref()?.volume_name).present()?;
        volume.spec.as_ref()?.node_affinity.as_ref().map(|_| (used.claim, volume))
    });
    if let Some((claim, _)) = found.as_ref().filter(|(_, volume)| objects::volume::moves::fence_of(volume).is_some()) {
        return (
            format!("the volume for its claim {claim:?} is moving to another node"),
            vec![Remedy::advice("Wait for the move to finish; `stay doctor` reports a blocked move")],
        );
    }
    let Some((claim, volume)) = found else {
        return (
            format!("{nodes} cannot reach its volumes"),
            vec![Remedy::advice("Add a node that can reach the volumes")],
        );
    };
    let all = snapshot.list::<Node>("").unwrap_or_default();
    let restore = local::is_local(volume).then(|| node::restore_elsewhere(snapshot, &format!("{namespace}/{claim}")));
    if let Some(home) = all.iter().find(|node| is_reachable(volume, &node.meta().labels)) {
        return (
            format!("the volume for its claim {claim:?} is on {}, not on {nodes}", home.meta().name),
            Vec::from_iter(restore.filter(|_| !node::is_ready(home))),
        );
    }
    let node = local::node(volume).map_or_else(
        || "a node that has left the cluster".to_owned(),
        |node| format!("{node}, which has left the cluster"),
    );
    let mut remedies = vec![Remedy::advice("Bring that node back into the cluster")];
    remedies.extend(restore);
    remedies.push(Remedy::new(
        "Or discard the data: delete the claim, and recreate it unless a StatefulSet does so",
        command!("stay delete pvc/{} -n {} --wait=false", claim, namespace),
    ));
    (format!("the volume for its claim {claim:?} is on {node}"), remedies)
}

#[cfg(test)]
mod tests {
    use super::shown;

    #[test]
    fn amounts_are_short() {
        let texts = [("cpu", 500), ("cpu", 2000), ("memory", 4_080_218_931), ("memory", 134_217_728), ("a.b/gpu", 2)]
            .map(|(resource, amount)| shown(resource, amount));
        assert_eq!(texts, ["0.5", "2", "3.8Gi", "128Mi", "2"]);
    }
}
