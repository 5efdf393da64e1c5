//! Who a pod of a StatefulSet is: its name, labels, host name and volumes follow from its ordinal.

use std::ops::Range;

use objects::label;
use proto::{
    Kind,
    k8s::{
        apps::v1::{StatefulSet, StatefulSetSpec},
        core::v1::{PersistentVolumeClaimVolumeSource, Pod, PodTemplateSpec, Volume, VolumeSource},
    },
};

use super::claims;
use crate::ownership::{controller_name, pod_from_template};

pub fn spec(set: &StatefulSet) -> &StatefulSetSpec {
    static EMPTY: std::sync::LazyLock<StatefulSetSpec> = std::sync::LazyLock::new(StatefulSetSpec::default);
    set.spec.as_ref().unwrap_or(&EMPTY)
}

/// `web-3` is number 3 of `web`; `None` for names of another form.
pub fn parse(name: &str) -> Option<(&str, i32)> {
    let (set, digits) = name.rsplit_once('-')?;
    let ordinal: i32 = digits.parse().ok()?;
    let is_canonical = digits == "0" || !digits.starts_with(['0', '+']);
    is_canonical.then_some((set, ordinal))
}

/// The StatefulSet that controls a pod whose name is not one of its own.
pub fn owner_if_misnamed(pod: &Pod) -> Option<&str> {
    controller_name::<StatefulSet>(pod).filter(|owner| parse(&pod.meta().name).is_none_or(|(set, _)| set != *owner))
}

pub fn pod_name(set: &StatefulSet, ordinal: i32) -> String {
    format!("{}-{ordinal}", set.meta().name)
}

/// The ordinals of the pods that the set wants.
pub fn ordinals(set: &StatefulSet) -> Range<i32> {
    let start = spec(set).ordinals.as_ref().map_or(0, |ordinals| ordinals.start).max(0);
    start..start.saturating_add(spec(set).replicas.unwrap_or(1).max(0))
}

/// The name of the revision that a pod was made of.
pub fn revision(pod: &Pod) -> &str {
    pod.meta().labels.get(label::CONTROLLER_REVISION_HASH).map_or("", String::as_str)
}

/// The pod with this ordinal, from the template of this revision.
pub fn new_pod(set: &StatefulSet, template: &PodTemplateSpec, revision: &str, ordinal: i32) -> Pod {
    let mut pod = pod_from_template(set, Some(template));
    let name = pod_name(set, ordinal);
    let meta = pod.meta_mut();
    meta.name.clone_from(&name);
    meta.labels.insert(label::CONTROLLER_REVISION_HASH.to_owned(), revision.to_owned());
    label(&mut pod, &name, ordinal);
    let pod_spec = pod.spec.get_or_insert_default();
    pod_spec.hostname = name;
    pod_spec.subdomain.clone_from(&spec(set).service_name);
    let mut volumes: Vec<Volume> =
        claims::wanted(set, ordinal).map(|(volume, claim)| of_claim(volume, claim.meta())).collect();
    let is_other = |volume: &Volume| volumes.iter().all(|claimed| claimed.name != volume.name);
    let others: Vec<Volume> = pod_spec.volumes.drain(..).filter(is_other).collect();
    volumes.extend(others);
    pod_spec.volumes = volumes;
    pod
}

fn of_claim(volume: &str, claim: &proto::k8s::meta::v1::ObjectMeta) -> Volume {
    let source = PersistentVolumeClaimVolumeSource { claim_name: claim.name.clone(), read_only: false };
    let source = VolumeSource { persistent_volume_claim: Some(source), ..Default::default() };
    Volume { name: volume.to_owned(), volume_source: Some(source) }
}

/// The pod with the labels of its identity; `None` where it has them.
pub fn relabelled(pod: &Pod, ordinal: i32) -> Option<Pod> {
    let name = &pod.meta().name;
    if pod.meta().labels.get(label::STATEFUL_SET_POD_NAME) == Some(name) {
        return None;
    }
    let mut labelled = pod.clone();
    label(&mut labelled, name, ordinal);
    Some(labelled)
}

fn label(pod: &mut Pod, name: &str, ordinal: i32) {
    let labels = &mut pod.meta_mut().labels;
    labels.insert(label::STATEFUL_SET_POD_NAME.to_owned(), name.to_owned());
    labels.insert(label::POD_INDEX.to_owned(), ordinal.to_string());
}
