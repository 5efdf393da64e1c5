//! Nodes that fall silent. They stay in the cluster with their taints, and so do their pods, whose end nobody confirms.

use std::collections::BTreeMap;

use objects::{
    job,
    node::effect,
    pod::spec,
    taint::{OUT_OF_SERVICE, UNREACHABLE},
    zone::{self, NodeCounts},
};
use proto::{
    Kind,
    k8s::{
        apps::v1::StatefulSet,
        batch::v1::Job,
        core::v1::{Node, Pod},
        meta::v1::Time,
    },
};

use super::{
    availability::{Availability, Outcome},
    forecast, images,
    quorum::Quorum,
    successor::{controller, is_controlled_by_kind},
    timing,
    trial::{Trial, is_of_node, taint},
    users,
};
use crate::{node, remedies::template_owner, report::ObjectRef, snapshot::Snapshot};

pub fn run(trial: &mut Trial<'_>, lost: &[String]) -> Availability {
    trial.change_nodes(lost, |node| {
        let taints = [effect::NO_SCHEDULE, effect::NO_EXECUTE].map(|effect| taint(UNREACHABLE, effect));
        node.spec.get_or_insert_default().taints.extend(taints);
    });
    let api = note_control_plane(trial, lost);
    users::of_local_volumes(trial, lost);
    let pods = trial.pods_on(lost);
    trial.down.extend(pods.iter().map(|pod| ObjectRef::of(*pod)));
    let evicted = evicted_nodes(trial, lost);
    let mut replaced = Vec::new();
    for pod in pods.into_iter().filter(|pod| !is_of_node(pod)) {
        let node = &spec(pod).node_name;
        if trial.follows_volume(pod) {
            replaced.extend(trial.end(pod).then_some(pod));
            continue;
        }
        if !evicted.contains(node) {
            continue;
        }
        if timing::eviction_seconds(trial.before, pod).is_none() {
            trial.add(
                template_owner(pod),
                true,
                format!("tolerates {UNREACHABLE} indefinitely, so it stays on {node}"),
            );
            continue;
        }
        let is_replaced = trial.end(pod);
        let mut terminating = Pod::clone(pod);
        terminating.meta_mut().deletion_timestamp = Some(Time { seconds: trial.before.now, nanos: 0 });
        trial.after.put(terminating);
        if is_replaced && awaits_the_end(trial.before, pod) {
            let finding = format!(
                "{} would not be replaced until {node} is deleted or has the taint {OUT_OF_SERVICE}",
                pod.meta().name
            );
            trial.add(template_owner(pod), true, finding);
        } else if is_replaced {
            replaced.push(pod);
        }
    }
    trial.replace(replaced);
    images::check_replacements(trial);
    forecast::of(trial, api)
}

/// Whether its controller creates no other pod while this one exists.
fn awaits_the_end(snapshot: &Snapshot, pod: &Pod) -> bool {
    let owner = controller::<Job>(snapshot, pod);
    is_controlled_by_kind::<StatefulSet>(pod) || owner.is_some_and(|owner| job::awaits_the_end(job::spec(owner)))
}

/// The lost nodes from which the node controller evicts pods: it stops where too many are silent.
fn evicted_nodes(trial: &mut Trial<'_>, lost: &[String]) -> Vec<String> {
    let nodes = trial.before.list::<Node>("").unwrap_or_default();
    let mut zones: BTreeMap<String, NodeCounts> = BTreeMap::new();
    for one in nodes.iter().filter(|one| !zone::is_excluded(one)) {
        *zones.entry(zone::key(one)).or_default().count_mut(node::is_ready(one) && !lost.contains(&one.meta().name)) +=
            1;
    }
    let is_any_ready = zones.is_empty() || zones.values().any(|counts| counts.ready > 0);
    let mut evicted = Vec::new();
    for one in nodes.into_iter().filter(|one| lost.contains(&one.meta().name)) {
        let counts = zones.get(&zone::key(one)).copied().unwrap_or_default();
        let why = match (is_any_ready, counts.eviction_interval()) {
            (true, Some(_)) => {
                evicted.push(one.meta().name.clone());
                continue;
            }
            (true, None) => {
                format!("{} of the {} nodes in its zone would not be ready", counts.not_ready, counts.total())
            }
            (false, _) => "no node would be ready".to_owned(),
        };
        trial.add(ObjectRef::of(&**one), true, format!("its pods would be neither evicted nor replaced: {why}"));
    }
    evicted
}

fn note_control_plane(trial: &mut Trial<'_>, lost: &[String]) -> Outcome {
    let quorum = Quorum::of(trial.before);
    let (left, all, survives) = (quorum.remaining(lost), quorum.voters.len(), quorum.survives(lost));
    let members = if quorum.is_inferred { "nodes" } else { "voters" };
    let then = match (survives, quorum.is_inferred) {
        (true, _) => "",
        (false, false) => ". The API would become unavailable and no pods would be replaced",
        (false, true) => {
            ". Unless masters that are not nodes form a majority, the API would become unavailable and no pods would be replaced"
        }
    };
    for name in lost.iter().filter(|name| quorum.voters.contains_key(*name)) {
        let finding = format!("is part of the control plane, which would be left with {left} of {all} {members}{then}");
        trial.add(ObjectRef::named::<Node>("", name), !survives, finding);
    }
    if survives { Outcome::Up } else { Outcome::Down }
}
