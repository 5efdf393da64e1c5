//! After the faults, every object becomes what its spec asks for, and every status is true.

use std::collections::BTreeSet;

use objects::{
    condition, job,
    meta::{controller_of, is_deleting},
    pod,
    resources::Resources,
    volume,
};
use proto::{
    Kind,
    k8s::{
        apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
        batch::v1::{CronJob, Job},
        core::v1::{Namespace, Node, PersistentVolumeClaim, Pod, PodTemplateSpec, ResourceQuota, Service},
        discovery::v1::EndpointSlice,
        networking::v1::IpAddress,
        policy::v1::PodDisruptionBudget,
        storage::v1::VolumeAttachment,
    },
};

use super::{
    budgets::{healthy_pods, is_healthy, usage},
    rollouts::Rollout,
    step::{Verdict, count, dependents, in_namespace, require},
};
use crate::{
    history::{NEVER_READY, RUN_SECONDS, State, Stored, Violation, key},
    workload::WRITE_ID,
};

const NAME: &str = "convergence";

pub(super) fn check(state: &State) -> Verdict {
    [nodes, pods, jobs, services, volumes, budgets, objects].iter().try_for_each(|check| check(state))
}

fn objects(state: &State) -> Verdict {
    let uids: BTreeSet<&String> = state.objects.values().map(|stored| &stored.meta.uid).collect();
    // Events expire by themselves.
    for (key, stored) in state.objects.iter().filter(|(_, stored)| stored.kind != "Event") {
        let meta = &stored.meta;
        let problem = if is_deleting(meta) {
            "is still terminating"
        } else if !meta.namespace.is_empty() && state.get::<Namespace>("", &meta.namespace).is_none() {
            "has outlived its namespace"
        } else if controller_of(meta).is_some_and(|owner| !uids.contains(&owner.uid)) {
            "has outlived its owner"
        } else if Rollout::of(stored).is_some_and(|rollout| !is_rolled_out(state, stored, &rollout)) {
            "is not rolled out"
        } else {
            continue;
        };
        let related = if meta.namespace.is_empty() { &meta.name } else { &meta.namespace };
        return Err(Violation {
            invariant: NAME,
            message: format!("{key} {problem}"),
            keys: vec![format!("/{related}")],
        });
    }
    Ok(())
}

/// By its status, and by the pods that there are.
fn is_rolled_out(state: &State, owner: &Stored, rollout: &Rollout) -> bool {
    let mut pods: Vec<&Pod> = in_namespace(state, &owner.meta.namespace).collect();
    let is_own =
        |pod: &Pod| owner.kind == Deployment::KIND || objects::meta::is_controlled_by(pod.meta(), &owner.meta.uid);
    pods.retain(|pod| pod::is_live(pod) && is_own(pod));
    let wanted_meta = template(owner).and_then(|template| template.metadata.clone()).unwrap_or_default();
    let labels = &wanted_meta.labels;
    let is_updated = |pod: &&Pod| {
        labels.iter().all(|(name, value)| pod.meta().labels.get(name) == Some(value))
            || is_adopted_with_the_same_generation(state, pod, owner)
    };
    let ready_nodes = || count(state.all::<Node>().filter(|node| is_ready(node)));
    let wanted = if owner.kind == DaemonSet::KIND { ready_nodes() } else { rollout.replicas };
    // The user repairs the template of a Deployment, but not that of a ReplicaSet that it has orphaned.
    let is_orphan = owner.kind == ReplicaSet::KIND && controller_of(&owner.meta).is_none();
    let available = if is_orphan && wanted_meta.annotations.contains_key(NEVER_READY) { 0 } else { rollout.replicas };
    rollout.is_complete_with(owner.meta.generation, available)
        && count(pods.iter()) == wanted
        && pods.iter().all(is_updated)
}

/// A DaemonSet takes an orphan for updated if it has the generation of its own template, though the number is an earlier
/// DaemonSet's: Kubernetes' `IsPodUpdated`.
fn is_adopted_with_the_same_generation(state: &State, pod: &Pod, owner: &Stored) -> bool {
    let stored = &state.objects[&key::<Pod>(&pod.meta().namespace, &pod.meta().name)];
    let generation = owner.meta.annotations.get("deprecated.daemonset.template.generation");
    let of_pod = pod.meta().labels.get(objects::label::POD_TEMPLATE_GENERATION);
    stored.create_revision < owner.create_revision && generation.is_some() && of_pod == generation
}

fn template(owner: &Stored) -> Option<&PodTemplateSpec> {
    match owner.kind.as_str() {
        Deployment::KIND => owner.get::<Deployment>()?.spec.as_ref()?.template.as_ref(),
        StatefulSet::KIND => owner.get::<StatefulSet>()?.spec.as_ref()?.template.as_ref(),
        DaemonSet::KIND => owner.get::<DaemonSet>()?.spec.as_ref()?.template.as_ref(),
        _ => owner.get::<ReplicaSet>()?.spec.as_ref()?.template.as_ref(),
    }
}

fn is_ready(node: &Node) -> bool {
    node.status.as_ref().is_some_and(|status| condition::is_true(&status.conditions, condition::READY))
}

fn nodes(state: &State) -> Verdict {
    for node in state.all::<Node>() {
        let spec = node.spec.clone().unwrap_or_default();
        require!(!spec.pod_cidrs.is_empty(), NAME, node, "has no pod CIDR");
        // The nodes of users have no kubelet.
        if node.meta().labels.contains_key(WRITE_ID) {
            let is_lost = spec.taints.iter().any(|taint| taint.effect == objects::taint::NO_EXECUTE);
            require!(is_lost, NAME, node, "is not tainted as lost");
        } else {
            require!(is_ready(node) && spec.taints.is_empty(), NAME, node, "is not ready, or is tainted");
        }
    }
    Ok(())
}

fn pods(state: &State) -> Verdict {
    for pod in state.all::<Pod>() {
        let annotations = &pod.meta().annotations;
        let runs = is_healthy(pod) || annotations.contains_key(NEVER_READY) && pod::phase(pod) == pod::phase::RUNNING;
        let is_settled = pod::is_terminal(pod) || runs && !annotations.contains_key(RUN_SECONDS);
        require!(is_settled, NAME, pod, "is neither ready for good nor has it ended");
        require!(pod.meta().finalizers.is_empty(), NAME, pod, "still has a finalizer");
        let is_marked = condition::is_true(&pod::status(pod).conditions, condition::DISRUPTION_TARGET);
        require!(pod::is_terminal(pod) || !is_marked, NAME, pod, "is still marked for deletion");
    }
    Ok(())
}

fn jobs(state: &State) -> Verdict {
    for job in state.all::<Job>() {
        let (spec, status) = (job::spec(job), job::status(job));
        let is_complete = job::is_true(job, condition::COMPLETE) && status.succeeded >= spec.completions.unwrap_or(1);
        let has_failed = job::is_true(job, condition::FAILED) && status.failed > spec.backoff_limit();
        require!(is_complete || has_failed, NAME, job, "has not ended as its counts say");
    }
    for cron in state.all::<CronJob>() {
        require!(cron.status.iter().all(|status| status.active.is_empty()), NAME, cron, "lists active Jobs");
    }
    Ok(())
}

fn services(state: &State) -> Verdict {
    let mut addresses = BTreeSet::new();
    for service in state.all::<Service>() {
        let Some(spec) = &service.spec else { continue };
        for address in &spec.cluster_ips {
            require!(state.get::<IpAddress>("", address).is_some(), NAME, service, "has no IPAddress {address}");
            addresses.insert(address);
        }
        if spec.r#type == "LoadBalancer" {
            let is_answered = service.status.as_ref().is_some_and(|status| !status.conditions.is_empty());
            require!(is_answered, NAME, service, "has no answer from the load balancer");
        }
        if !spec.selector.is_empty() {
            let pods = in_namespace::<Pod>(state, &service.meta().namespace).filter(|pod| is_healthy(pod));
            let mut wanted: Vec<&String> = pods.map(|pod| &pod::status(pod).pod_ip).collect();
            let endpoints = dependents::<EndpointSlice>(state, service).into_iter().flat_map(|slice| &slice.endpoints);
            let mut found: Vec<&String> = endpoints.flat_map(|endpoint| &endpoint.addresses).collect();
            wanted.sort();
            found.sort();
            require!(found == wanted, NAME, service, "has the endpoints {found:?}, not {wanted:?}");
        }
    }
    for address in state.all::<IpAddress>() {
        require!(addresses.contains(&address.meta().name), NAME, address, "belongs to no Service");
    }
    Ok(())
}

fn volumes(state: &State) -> Verdict {
    let mut used = BTreeSet::new();
    for pod in state.all::<Pod>().filter(|pod| pod::is_live(pod)) {
        for name in volume::claims_of(pod).into_iter().map(|used| used.claim) {
            let claim = state.get::<PersistentVolumeClaim>(&pod.meta().namespace, &name);
            require!(claim.is_some_and(volume::is_bound), NAME, pod, "has no bound claim {name}");
            let volume = claim.and_then(|claim| claim.spec.as_ref()).map(|spec| spec.volume_name.clone());
            used.insert((volume, pod::spec(pod).node_name.clone()));
        }
    }
    for attachment in state.all::<VolumeAttachment>() {
        let spec = attachment.spec.clone().unwrap_or_default();
        let volume = spec.source.and_then(|source| source.persistent_volume_name);
        require!(used.contains(&(volume, spec.node_name)), NAME, attachment, "is used by no pod");
    }
    Ok(())
}

fn budgets(state: &State) -> Verdict {
    for quota in state.all::<ResourceQuota>() {
        let counted = quota.status.as_ref().map(|status| Resources::of(&status.used)).unwrap_or_default();
        for (resource, used) in usage(state, quota) {
            require!(counted.get(resource).value() == i64::from(used), NAME, quota, "does not count {used} {resource}");
        }
    }
    for budget in state.all::<PodDisruptionBudget>() {
        let (status, healthy) = (budget.status.clone().unwrap_or_default(), healthy_pods(state, budget));
        let is_true = status.current_healthy == healthy && status.disrupted_pods.is_empty();
        require!(is_true, NAME, budget, "does not count {healthy} healthy pods");
    }
    Ok(())
}
