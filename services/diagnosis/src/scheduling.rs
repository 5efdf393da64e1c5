//! Why a pod has no node: the scheduler's verdict on each node, summarized.

mod reasons;

use api_client::events::EventCause;
use model::table::span;
use objects::{
    condition,
    node::NAME_FIELD,
    pod::{spec, status},
    reason, taint,
    volume::claims_of,
};
use proto::{
    Kind,
    k8s::core::v1::{Node, PersistentVolumeClaim, Pod},
};
use scheduler::{
    explain::{NodeVerdict, Refusal, Shortage, Snapshot as SchedulerSnapshot},
    filter::Reason,
};

use crate::{
    claim, node,
    report::ObjectRef,
    snapshot::{Found, Snapshot},
    steps::{Cause, Steps, quoted},
};

/// The scheduler of pods that name none.
const SCHEDULER: &str = "default-scheduler";
/// A pod that fits a node is bound within this time, if a scheduler runs.
const BIND_SECONDS_MAX: i64 = 30;

/// Nodes that refuse a pod for the same reason.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unfit {
    /// In the scheduler's words: "Insufficient cpu".
    pub reason: String,
    /// See [`Reason::code`].
    pub code: String,
    pub count: usize,
    /// Empty if only their number is known.
    pub nodes: Vec<String>,
    /// What each of these nodes lacks.
    pub shortages: Vec<Shortage>,
}

pub fn explain(snapshot: &Snapshot, pod: &Pod, steps: &mut Steps) -> Option<Cause> {
    let object = ObjectRef::of(pod);
    let condition = objects::condition::find(&status(pod).conditions, condition::POD_SCHEDULED);
    let message = condition.map_or("", |condition| &condition.message);
    let gates: Vec<&str> = spec(pod).scheduling_gates.iter().map(|gate| gate.name.as_str()).collect();
    if !gates.is_empty() {
        let gates = gates.join(", ");
        steps.problem(object.clone(), format!("has scheduling gates: {gates}"));
        return Some(
            Cause::new(format!("{object} will not be scheduled until its scheduling gates are removed: {gates}."))
                .advise("Check the controller that removes them; gates are usually named after their controller"),
        );
    }
    let scheduler = &spec(pod).scheduler_name;
    if !matches!(scheduler.as_str(), "" | SCHEDULER) && message.is_empty() {
        steps.problem(object.clone(), format!("is waiting for the scheduler {scheduler:?}"));
        return Some(
            Cause::new(format!("{object} is waiting for a scheduler named {scheduler:?}, which has not processed it."))
                .advise(format!("Start that scheduler, or remove {}", crate::remedies::field(pod, "schedulerName"))),
        );
    }
    if let Some(cause) = of_claims(snapshot, pod, steps) {
        return Some(cause);
    }
    // A pod is also nominated while its volumes and devices are being bound.
    if let Some(nominated) = Some(&status(pod).nominated_node_name).filter(|node| !node.is_empty())
        && condition.is_some_and(|condition| condition.reason == reason::UNSCHEDULABLE)
    {
        steps.problem(object.clone(), format!("is waiting for lower-priority pods to leave {nominated}"));
        return Some(Cause::normal(format!(
            "{object} will run on {nominated} once the preempted pods have terminated."
        )));
    }
    match snapshot.cluster() {
        Some(cluster) => Some(on_nodes(snapshot, cluster, pod, steps)),
        None => Some(by_event(snapshot, pod, message, steps)),
    }
}

/// What the nodes of a cluster say about a pod.
pub fn on_nodes(snapshot: &Snapshot, cluster: &SchedulerSnapshot, pod: &Pod, steps: &mut Steps) -> Cause {
    let object = ObjectRef::of(pod);
    let mut verdicts = cluster.verdicts(pod);
    if verdicts.is_empty() {
        steps.problem(object.clone(), "the cluster has no nodes");
        return Cause::new(format!("{object} cannot be scheduled because the cluster has no nodes."))
            .run("On a master, print the join command for a new node", "forestay token create --print-join-command");
    }
    let pinned = pinned_to(pod);
    if let Some(pinned) = pinned {
        // All others refuse it, and were never meant.
        verdicts.retain(|verdict| verdict.node == pinned);
    }
    if let Some(fit) = verdicts.iter().find(|verdict| verdict.refusals.is_empty()) {
        return fits(snapshot, pod, &fit.node, steps);
    }
    let unfit = grouped(&verdicts);
    match pinned {
        Some(pinned) => steps.problem(object, format!("does not fit on its target node, {pinned}")),
        None => steps.problem(object, fits_none(verdicts.len())),
    }
    add_evidence(&unfit, steps);
    silent_nodes(snapshot, &unfit, verdicts.len(), steps).unwrap_or_else(|| reasons::cause(snapshot, pod, &unfit))
}

/// Who may not read nodes and pods still has the Event of the scheduler.
fn by_event(snapshot: &Snapshot, pod: &Pod, message: &str, steps: &mut Steps) -> Cause {
    let object = ObjectRef::of(pod);
    // Events are rate limited, so the last one may be about an earlier attempt.
    let event = snapshot.warning(pod, &[reason::FAILED_SCHEDULING]).filter(|event| event.message == message);
    let (unfit, nodes) = event.and_then(EventCause::of).and_then(recorded).unwrap_or_default();
    if unfit.is_empty() {
        steps.problem(object.clone(), "has not been scheduled yet");
        steps.evidence(message);
        let why = if message.is_empty() { "the scheduler has not processed it yet".into() } else { quoted(message) };
        return Cause::new(format!("{object} is not scheduled: {why}."));
    }
    steps.problem(object, fits_none(nodes));
    add_evidence(&unfit, steps);
    reasons::cause(snapshot, pod, &unfit)
}

fn fits_none(nodes: usize) -> String {
    if nodes == 1 {
        "does not fit on the only node".to_owned()
    } else {
        format!("does not fit on any of the {nodes} nodes")
    }
}

fn add_evidence(unfit: &[Unfit], steps: &mut Steps) {
    for Unfit { reason, count, nodes, .. } in unfit {
        let nodes = if nodes.is_empty() { format!("{count} nodes") } else { reasons::names(nodes) };
        steps.evidence(&format!("{nodes}: {reason}"));
    }
}

/// The only node that a pod is for: DaemonSets name it so.
pub fn pinned_to(pod: &Pod) -> Option<&str> {
    let affinity = spec(pod).affinity.as_ref()?.node_affinity.as_ref()?;
    let [term] = affinity.required_during_scheduling_ignored_during_execution.as_ref()?.node_selector_terms.as_slice()
    else {
        return None;
    };
    let by_name = term.match_fields.iter().find(|field| field.key == NAME_FIELD && field.operator == "In")?;
    let [node] = by_name.values.as_slice() else { return None };
    Some(node)
}

/// A node fits, and yet the pod has none.
fn fits(snapshot: &Snapshot, pod: &Pod, node: &str, steps: &mut Steps) -> Cause {
    let object = ObjectRef::of(pod);
    let created = pod.meta().creation_timestamp.as_ref().map_or(snapshot.now, |time| time.seconds);
    let waited = snapshot.now - created;
    steps.problem(object.clone(), format!("has not been scheduled yet, but fits on {node}"));
    if waited < BIND_SECONDS_MAX {
        return Cause::normal(format!("{object} is about to be scheduled."));
    }
    let waited = span(waited);
    Cause::new(format!(
        "{object} has been unscheduled for {waited}, although it fits on {node}. Either the scheduler is not running, or \
         {node} has only just gained capacity."
    ))
    .run("Check the masters", "stay doctor")
}

/// A claim without a volume keeps the pod from every node.
pub fn of_claims(snapshot: &Snapshot, pod: &Pod, steps: &mut Steps) -> Option<Cause> {
    let namespace = &pod.meta().namespace;
    for used in claims_of(pod) {
        let reference = ObjectRef::named::<PersistentVolumeClaim>(namespace, &used.claim);
        match snapshot.get::<PersistentVolumeClaim>(namespace, &used.claim) {
            Found::Absent if !used.is_ephemeral => return Some(claim::missing(pod, &used.claim, steps)),
            Found::Present(found) if !objects::volume::is_bound(found) && !steps.has(&reference) => {
                if claim::waits_for_consumer(snapshot, found) {
                    continue;
                }
                steps.problem(ObjectRef::of(pod), format!("is waiting for a volume for its claim {:?}", used.claim));
                return claim::explain(snapshot, found, steps);
            }
            _ => {}
        }
    }
    None
}

/// Where all nodes are down, the question is why they are.
fn silent_nodes(snapshot: &Snapshot, unfit: &[Unfit], count: usize, steps: &mut Steps) -> Option<Cause> {
    let keys = [taint::NOT_READY, taint::UNREACHABLE];
    let is_down = |unfit: &&Unfit| matches!(Reason::from_code(&unfit.code), Some(Reason::Taint { key, .. }) if keys.contains(&key));
    let down: Vec<&Unfit> = unfit.iter().filter(is_down).collect();
    if down.iter().map(|unfit| unfit.count).sum::<usize>() < count {
        return None;
    }
    let first = down.iter().flat_map(|unfit| &unfit.nodes).next()?;
    node::explain(snapshot, snapshot.get::<Node>("", first).present()?, steps)
}

/// How much a reason says: one that excludes a node for good makes the others on that node meaningless, and says little
/// where other nodes come closer.
fn weight(refusal: &Refusal) -> usize {
    match refusal.plugin {
        "NodeAffinity" => 3,
        "TaintToleration" => 2,
        "NodeUnschedulable" => 1,
        _ => 0,
    }
}

/// Groups the nodes by reason: those that come closest to fitting first.
fn grouped(verdicts: &[NodeVerdict]) -> Vec<Unfit> {
    let mut found: Vec<(usize, Unfit)> = Vec::new();
    for verdict in verdicts {
        let most = verdict.refusals.iter().map(weight).max().unwrap_or_default();
        for refusal in verdict.refusals.iter().filter(|refusal| weight(refusal) == most) {
            let known = found.iter().position(|(_, unfit)| unfit.reason == refusal.message);
            let at = known.unwrap_or_else(|| {
                let (reason, code) = (refusal.message.clone(), refusal.code.clone());
                found.push((most, Unfit { reason, code, ..Unfit::default() }));
                found.len() - 1
            });
            let unfit = &mut found[at].1;
            unfit.count += 1;
            unfit.nodes.push(verdict.node.clone());
            unfit.shortages.extend(refusal.shortage.clone());
        }
    }
    found.sort_by_key(|(weight, unfit)| (*weight, std::cmp::Reverse(unfit.count)));
    found.into_iter().map(|(_, unfit)| unfit).collect()
}

/// The reasons in the scheduler's Event, and the number of nodes; `None` if only the message can tell one of them.
fn recorded(cause: EventCause) -> Option<(Vec<Unfit>, usize)> {
    let EventCause::Unschedulable { nodes, reasons } = cause else { return None };
    let unfit = |(code, count): (String, usize)| {
        let reason = Reason::from_code(&code)?.to_string();
        Some(Unfit { reason, code, count, ..Unfit::default() })
    };
    Some((reasons.into_iter().map(unfit).collect::<Option<_>>()?, nodes))
}

#[cfg(test)]
mod tests {
    use scheduler::schedule::FitError;

    use super::*;

    fn through_event(reason: Reason<'_>) -> Option<(Vec<Unfit>, usize)> {
        recorded(FitError { nodes: 3, reasons: [(reason.into(), 2)].into(), ..FitError::default() }.event_cause())
    }

    #[test]
    fn the_reasons_of_the_scheduler_are_read_as_it_writes_them() {
        let insufficient = Reason::Insufficient { resource: "example.com/gpu", exceeds_node: false };
        for reason in [insufficient, Reason::Taint { key: "a.b/c", value: "" }, Reason::MissingTopologyLabel] {
            let (unfit, nodes) = through_event(reason.clone()).unwrap();
            assert_eq!((Reason::from_code(&unfit[0].code), unfit[0].count, nodes), (Some(reason), 2, 3));
        }
    }

    #[test]
    fn free_text_is_not_interpreted() {
        assert_eq!(through_event(Reason::Claim("Insufficient cpu".into())), None);
    }
}
