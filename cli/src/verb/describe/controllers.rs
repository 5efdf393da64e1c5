//! Deployments, ReplicaSets, StatefulSets and DaemonSets, with their pods and ReplicaSets.

use objects::{label::POD_TEMPLATE_HASH, pod::phase, volume::claim_class};
use proto::k8s::{
    apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
    core::v1::{PersistentVolumeClaim, Pod, PodTemplateSpec},
};

use super::{amount, conditions, controlled_by, head, joined, labels, or, pairs, pod, selector, timestamp};
use crate::output::description::Description;

pub fn deployment(description: &mut Description, deployment: &Deployment, sets: &[ReplicaSet]) {
    let meta = deployment.metadata.clone().unwrap_or_default();
    let spec = deployment.spec.clone().unwrap_or_default();
    let status = deployment.status.clone().unwrap_or_default();
    head(description, &meta);
    description.field(0, "CreationTimestamp", timestamp(meta.creation_timestamp.as_ref()));
    labels(description, &meta);
    description.field(0, "Selector", selector(spec.selector.as_ref()));
    let counts = format!(
        "{} desired | {} updated | {} total | {} available | {} unavailable",
        spec.replicas.unwrap_or(1),
        status.updated_replicas,
        status.replicas,
        status.available_replicas,
        status.unavailable_replicas
    );
    description.field(0, "Replicas", counts);
    let strategy = spec.strategy.clone().unwrap_or_default();
    description.field(0, "StrategyType", or(&strategy.r#type, "RollingUpdate"));
    description.field(0, "MinReadySeconds", spec.min_ready_seconds.to_string());
    if let Some(rolling) = &strategy.rolling_update {
        let (unavailable, surge) = (amount(rolling.max_unavailable.as_ref()), amount(rolling.max_surge.as_ref()));
        description.field(0, "RollingUpdateStrategy", format!("{unavailable} max unavailable, {surge} max surge"));
    }
    let template = spec.template.unwrap_or_default();
    pod::template(description, &template);
    conditions(description, status.conditions.iter().map(|found| (&found.r#type, &found.status, &found.reason)));
    if sets.is_empty() {
        return;
    }
    let (new, old): (Vec<&ReplicaSet>, Vec<&ReplicaSet>) = sets.iter().partition(|set| {
        let of_set = set.spec.as_ref().and_then(|spec| spec.template.clone()).unwrap_or_default();
        without_hash(of_set) == without_hash(template.clone())
    });
    let shown = |sets: &[&ReplicaSet]| {
        let one = |set: &&ReplicaSet| {
            let (spec, status) = (set.spec.clone().unwrap_or_default(), set.status.clone().unwrap_or_default());
            let name = set.metadata.clone().unwrap_or_default().name;
            format!("{name} ({}/{} replicas created)", status.replicas, spec.replicas.unwrap_or(1))
        };
        or(&sets.iter().map(one).collect::<Vec<_>>().join(", "), "<none>").to_owned()
    };
    description.field(0, "OldReplicaSets", shown(&old));
    description.field(0, "NewReplicaSet", shown(&new));
}

fn without_hash(mut template: PodTemplateSpec) -> PodTemplateSpec {
    if let Some(meta) = &mut template.metadata {
        meta.labels.remove(POD_TEMPLATE_HASH);
    }
    template
}

pub fn replica_set(description: &mut Description, set: &ReplicaSet, pods: &[Pod]) {
    let meta = set.metadata.clone().unwrap_or_default();
    let spec = set.spec.clone().unwrap_or_default();
    let status = set.status.clone().unwrap_or_default();
    head(description, &meta);
    description.field(0, "Selector", selector(spec.selector.as_ref()));
    labels(description, &meta);
    controlled_by(description, &meta);
    let replicas = format!("{} current / {} desired", status.replicas, spec.replicas.unwrap_or(1));
    description.field(0, "Replicas", replicas);
    pods_status(description, pods);
    pod::template(description, &spec.template.unwrap_or_default());
    conditions(description, status.conditions.iter().map(|found| (&found.r#type, &found.status, &found.reason)));
}

pub fn stateful_set(description: &mut Description, set: &StatefulSet, pods: &[Pod]) {
    let meta = set.metadata.clone().unwrap_or_default();
    let spec = set.spec.clone().unwrap_or_default();
    head(description, &meta);
    description.field(0, "CreationTimestamp", timestamp(meta.creation_timestamp.as_ref()));
    description.field(0, "Selector", selector(spec.selector.as_ref()));
    labels(description, &meta);
    let total = set.status.as_ref().map_or(0, |status| status.replicas);
    description.field(0, "Replicas", format!("{} desired | {total} total", spec.replicas.unwrap_or(1)));
    let strategy = spec.update_strategy.clone().unwrap_or_default();
    description.field(0, "Update Strategy", or(&strategy.r#type, "RollingUpdate"));
    if let Some(rolling) = &strategy.rolling_update {
        description.field(1, "Partition", rolling.partition.unwrap_or(0).to_string());
        if rolling.max_unavailable.is_some() {
            description.field(1, "MaxUnavailable", amount(rolling.max_unavailable.as_ref()));
        }
    }
    pods_status(description, pods);
    pod::template(description, &spec.template.unwrap_or_default());
    if spec.volume_claim_templates.is_empty() {
        description.field(0, "Volume Claims", "<none>");
        return;
    }
    description.heading(0, "Volume Claims");
    spec.volume_claim_templates.iter().for_each(|claim| claim_template(description, claim));
}

fn claim_template(description: &mut Description, claim: &PersistentVolumeClaim) {
    let (meta, spec) = (claim.metadata.clone().unwrap_or_default(), claim.spec.clone().unwrap_or_default());
    description.field(1, "Name", &meta.name);
    description.field(1, "StorageClass", claim_class(claim));
    description.values(1, "Labels", pairs(&meta.labels, "="));
    description.values(1, "Annotations", pairs(&meta.annotations, "="));
    let capacity = spec.resources.unwrap_or_default().requests.remove("storage").map(|amount| amount.string);
    description.field(1, "Capacity", capacity.unwrap_or_else(|| "<default>".to_owned()));
    description.field(1, "Access Modes", format!("[{}]", spec.access_modes.join(" ")));
}

pub fn daemon_set(description: &mut Description, set: &DaemonSet, pods: &[Pod]) {
    let meta = set.metadata.clone().unwrap_or_default();
    let spec = set.spec.clone().unwrap_or_default();
    let status = set.status.clone().unwrap_or_default();
    let template = spec.template.unwrap_or_default();
    head(description, &meta);
    description.field(0, "Selector", selector(spec.selector.as_ref()));
    description.field(0, "Node-Selector", joined(&template.spec.clone().unwrap_or_default().node_selector));
    labels(description, &meta);
    for (name, count) in [
        ("Desired Number of Nodes Scheduled", status.desired_number_scheduled),
        ("Current Number of Nodes Scheduled", status.current_number_scheduled),
        ("Number of Nodes Scheduled with Up-to-date Pods", status.updated_number_scheduled),
        ("Number of Nodes Scheduled with Available Pods", status.number_available),
        ("Number of Nodes Misscheduled", status.number_misscheduled),
    ] {
        description.line(0, [format!("{name}: {count}")]);
    }
    pods_status(description, pods);
    pod::template(description, &template);
}

pub fn pods_status(description: &mut Description, pods: &[Pod]) {
    let count = |phase: &str| pods.iter().filter(|pod| objects::pod::phase(pod) == phase).count();
    let [running, waiting, succeeded, failed] =
        [phase::RUNNING, phase::PENDING, phase::SUCCEEDED, phase::FAILED].map(count);
    let counts = format!("{running} Running / {waiting} Waiting / {succeeded} Succeeded / {failed} Failed");
    description.field(0, "Pods Status", counts);
}
