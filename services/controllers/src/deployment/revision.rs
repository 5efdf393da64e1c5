//! Which ReplicaSet belongs to the present template, and the revisions that `kubectl rollout history` and `undo` go by.

use std::collections::BTreeMap;

use objects::{
    annotation, label,
    meta::{NAME_BYTES_MAX, controlled_by, derived_name, is_controlled_by},
    pod::defaults::legacy::make_same_pods,
};
use prost::Message;
use proto::{
    Kind,
    k8s::{
        apps::v1::{Deployment, ReplicaSet, ReplicaSetSpec},
        core::v1::PodTemplateSpec,
    },
};

use super::size::{RollingUpdateLimits, wanted};
use crate::content_hash::content_hash;

pub const ROLLBACK_TO: &str = "deprecated.deployment.rollback.to";
/// What the history of revisions may take in an annotation.
const HISTORY_BYTES_MAX: usize = 2000;

/// Annotations of a Deployment that its ReplicaSets do not take over.
pub const OWN: [&str; 6] = [
    annotation::LAST_APPLIED,
    annotation::REVISION,
    annotation::REVISION_HISTORY,
    annotation::DESIRED_REPLICAS,
    annotation::MAX_REPLICAS,
    ROLLBACK_TO,
];

pub fn number(set: &ReplicaSet, annotation: &str) -> Option<i32> {
    set.meta().annotations.get(annotation)?.parse::<i32>().ok().filter(|number| *number >= 0)
}

/// The revision of a ReplicaSet; 0 where it has none yet.
pub fn revision(set: &ReplicaSet) -> i64 {
    set.meta().annotations.get(annotation::REVISION).and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// Whether a ReplicaSet was made from this template.
pub fn has_template(set: &ReplicaSet, template: &PodTemplateSpec) -> bool {
    let empty = PodTemplateSpec::default();
    let made_from = set.spec.as_ref().and_then(|spec| spec.template.as_ref()).unwrap_or(&empty);
    let metadata = |of: &PodTemplateSpec| without_hash(PodTemplateSpec { metadata: of.metadata.clone(), spec: None });
    made_from.spec == template.spec && metadata(made_from) == metadata(template)
}

/// Whether a ReplicaSet's template differs from this one only in notation, or in the defaults of another version.
pub fn has_same_pods(set: &ReplicaSet, template: &PodTemplateSpec) -> bool {
    let made_from = set.spec.as_ref().and_then(|spec| spec.template.clone()).unwrap_or_default();
    let [one, other] = [made_from, template.clone()].map(without_hash).map(with_decimal_resources);
    one == other || make_same_pods(&one, &other)
}

/// Writes the resources of containers in one notation, so that `1Gi` equals `1073741824`.
fn with_decimal_resources(mut template: PodTemplateSpec) -> PodTemplateSpec {
    let containers =
        template.spec.iter_mut().flat_map(|spec| spec.init_containers.iter_mut().chain(&mut spec.containers));
    for resources in containers.filter_map(|container| container.resources.as_mut()) {
        for quantity in resources.requests.values_mut().chain(resources.limits.values_mut()) {
            if let Ok(amount) = proto::quantity::parse(&quantity.string) {
                quantity.string = amount.in_decimal().to_string();
            }
        }
    }
    template
}

pub fn without_hash(mut template: PodTemplateSpec) -> PodTemplateSpec {
    let mut meta = template.metadata.take().unwrap_or_default();
    meta.labels.remove(label::POD_TEMPLATE_HASH);
    meta.creation_timestamp = None;
    template.metadata = Some(meta);
    template
}

/// A short text that stands for a template, and for how often such a text belonged to another one already.
pub fn hash(template: &PodTemplateSpec, collisions: Option<i32>) -> String {
    let collisions = collisions.map(i32::to_le_bytes).unwrap_or_default();
    content_hash(template.encode_to_vec().into_iter().chain(collisions))
}

/// The name of the ReplicaSet that a Deployment makes of its present template.
pub fn name_of_new_set(deployment: &Deployment) -> String {
    let template = deployment.spec.as_ref().and_then(|spec| spec.template.clone()).unwrap_or_default();
    let collisions = deployment.status.as_ref().and_then(|status| status.collision_count);
    derived_name(&deployment.meta().name, &format!("-{}", hash(&template, collisions)), NAME_BYTES_MAX)
}

/// The ReplicaSet of the present template, with so many pods.
pub fn new_set(deployment: &Deployment, replicas: i32, revision: i64) -> ReplicaSet {
    let spec = deployment.spec.clone().unwrap_or_default();
    let name = name_of_new_set(deployment);
    let hash = name.rsplit('-').next().unwrap_or_default().to_owned();
    let mut template = spec.template.unwrap_or_default();
    let labels = &mut template.metadata.get_or_insert_default().labels;
    labels.insert(label::POD_TEMPLATE_HASH.to_owned(), hash.clone());
    let labels = labels.clone();
    let mut selector = spec.selector.unwrap_or_default();
    selector.match_labels.insert(label::POD_TEMPLATE_HASH.to_owned(), hash);
    let mut set = ReplicaSet {
        spec: Some(ReplicaSetSpec {
            replicas: Some(replicas),
            min_ready_seconds: spec.min_ready_seconds,
            selector: Some(selector),
            template: Some(template),
        }),
        ..Default::default()
    };
    let meta = set.meta_mut();
    meta.name = name;
    meta.namespace.clone_from(&deployment.meta().namespace);
    meta.labels = labels;
    meta.owner_references = vec![controlled_by(deployment)];
    meta.annotations = taken_over(deployment);
    meta.annotations.insert(annotation::REVISION.to_owned(), revision.to_string());
    note_size(&mut set, deployment);
    set
}

fn taken_over(deployment: &Deployment) -> BTreeMap<String, String> {
    let annotations = deployment.meta().annotations.iter();
    annotations
        .filter(|(key, _)| !OWN.contains(&key.as_str()))
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect()
}

/// Notes for which number of pods the Deployment gave the set its size: a later number is a scaling.
pub fn note_size(set: &mut ReplicaSet, deployment: &Deployment) {
    let wanted = wanted(deployment);
    let max = wanted.saturating_add(RollingUpdateLimits::of(deployment).surge);
    let annotations = &mut set.meta_mut().annotations;
    annotations.insert(annotation::DESIRED_REPLICAS.to_owned(), wanted.to_string());
    annotations.insert(annotation::MAX_REPLICAS.to_owned(), max.to_string());
}

/// The set of the present template as it should be noted: with the newest revision and the Deployment's annotations.
pub fn up_to_date(set: &ReplicaSet, deployment: &Deployment, newest: i64) -> ReplicaSet {
    let mut updated = set.clone();
    let own = revision(set);
    let annotations = &mut updated.meta_mut().annotations;
    annotations.extend(taken_over(deployment));
    if own < newest {
        if own > 0 {
            let mut history: Vec<String> = annotations
                .get(annotation::REVISION_HISTORY)
                .map(|text| text.split_terminator(',').map(str::to_owned).collect())
                .unwrap_or_default();
            history.push(own.to_string());
            while history.len() > 1
                && history.iter().map(|revision| revision.len() + 1).sum::<usize>() > HISTORY_BYTES_MAX
            {
                history.remove(0);
            }
            annotations.insert(annotation::REVISION_HISTORY.to_owned(), history.join(","));
        }
        annotations.insert(annotation::REVISION.to_owned(), newest.to_string());
    }
    let min_ready_seconds = deployment.spec.as_ref().map_or(0, |spec| spec.min_ready_seconds);
    updated.spec.get_or_insert_default().min_ready_seconds = min_ready_seconds;
    updated
}

/// Whether the set is this Deployment's own under the name it would give to a new one.
pub fn is_own(set: &ReplicaSet, deployment: &Deployment) -> bool {
    is_controlled_by(set.meta(), &deployment.meta().uid)
}
