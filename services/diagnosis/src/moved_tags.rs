//! Finds the images that an undo does not restore, because their tags name other images now. Pure.

use objects::{annotation::RESTARTED_AT, pod};
use proto::{
    Kind,
    forestay::api::v1::{Change, UndoPlan, change::Operation},
    k8s::core::v1::{Container, Pod},
};
use serde_json::Value;
use shell_command::command;

use crate::{
    remedies::{argument, template_owner},
    report::ObjectRef,
    snapshot::Snapshot,
    steps::printable,
};

/// What the user has to know about a workload's image.
pub struct Finding {
    pub text: String,
    /// Whether it makes the undo partial.
    pub is_omission: bool,
}

/// `time` is that of the reverted change, in milliseconds since 1970.
pub fn findings(snapshot: &Snapshot, plan: &UndoPlan, time: i64) -> Vec<Finding> {
    let changes = plan.steps.iter().filter_map(|step| step.change.as_ref());
    let updates = changes.filter(|change| change.api_version == "apps/v1" && change.operation() == Operation::Update);
    updates.flat_map(|change| of_workload(snapshot, change, time, plan.steps.len() == 1)).collect()
}

fn of_workload(snapshot: &Snapshot, step: &Change, time: i64, is_only_step: bool) -> Vec<Finding> {
    let parts = [&step.before, &step.after].map(|json| serde_json::from_str::<Value>(json).unwrap_or_default());
    let [present, restored] = parts.each_ref().map(|part| &part["spec"]["template"]);
    let Some(target) = step.target.as_ref().filter(|_| !restored.is_null()) else { return Vec::new() };
    let workload = ObjectRef::new(&step.api_version, &step.kind, &target.namespace, &target.name);
    let live = snapshot.list::<Pod>(&workload.namespace).unwrap_or_default();
    let mut pods: Vec<&Pod> = live.into_iter().map(|pod| &**pod).collect();
    pods.retain(|pod| template_owner(pod) == workload);
    let deleted = snapshot.deleted_pods(&workload).iter().filter(|record| record.deleted_ms >= time);
    pods.extend(deleted.filter_map(|record| record.pod.as_ref()));

    // Creation times have whole seconds, so annotations also have to tell the pods apart.
    let [present_annotations, annotations] = [present, restored].map(|template| &template["metadata"]["annotations"]);
    let is_earlier = |pod: &&Pod| {
        let mut changed = [present_annotations, annotations].into_iter().filter_map(Value::as_object).flatten();
        created(pod) <= time / 1000
            && changed.all(|(key, _)| pod.meta().annotations.get(key).map(String::as_str) == annotations[key].as_str())
    };
    let earlier = pods.iter().copied().filter(is_earlier).max_by_key(|pod| (created(pod) < time / 1000, created(pod)));
    let is_restart = is_only_step && restored["spec"].is_null() && !present_annotations[RESTARTED_AT].is_null();
    let Some(earlier) = earlier else {
        let has_tags = pods.iter().any(|pod| pod::containers(pod).any(|container| !container.image.contains('@')));
        return Vec::from_iter((is_restart && has_tags).then(|| {
let text =             format!(
                "{workload} is only restarted: no record of its earlier pods is available, so its previous images are unknown. If a tag has moved, set the previous image with `stay set image`"
            );
Finding { text, is_omission: true }
        }));
    };
    pods.retain(|pod| created(pod) >= time / 1000 && pod.meta().uid != earlier.meta().uid);
    pods.sort_by_key(|pod| created(pod));
    let tagged = pod::containers(earlier).filter(|container| !container.image.contains("sha256:"));
    let found = tagged.filter_map(|container| compare(&workload, container, earlier, &pods));
    found.filter(|finding| finding.is_omission || is_restart).collect()
}

/// Compares a container's image with that of the `later` pods, which are ordered oldest first.
fn compare(workload: &ObjectRef, container: &Container, earlier: &Pod, later: &[&Pod]) -> Option<Finding> {
    let (previous, node) = (image_id(earlier, container)?, &pod::spec(earlier).node_name);
    let candidates = later.iter().filter_map(|pod| {
        let id = image_id(pod, container)?;
        // A registry's digest is the same everywhere, but copies of an imported image have their own IDs.
        Some((id, pod::spec(pod).node_name == *node || (id.contains('@') && previous.contains('@'))))
    });
    let (current, is_comparable) = candidates.max_by_key(|(_, is_comparable)| *is_comparable)?;
    if previous.rsplit(':').next() == current.rsplit(':').next() {
        return None;
    }
    let text = if is_comparable {
        describe(workload, container, previous)
    } else {
        let tag = printable(&container.image);
        format!("{workload} changed nodes, so its image was not checked: an undo does not revert an import of {tag}")
    };
    Some(Finding { text, is_omission: is_comparable })
}

fn created(pod: &Pod) -> i64 {
    pod.meta().creation_timestamp.as_ref().map_or(0, |time| time.seconds)
}

/// The digest or ID that the container's tag had in a pod.
fn image_id<'a>(pod: &'a Pod, container: &Container) -> Option<&'a str> {
    let has_tag = pod::container(pod, &container.name)?.image == container.image;
    pod::container_status(pod, &container.name)?.image_id.rsplit("://").next().filter(|id| has_tag && !id.is_empty())
}

fn describe(workload: &ObjectRef, container: &Container, previous: &str) -> String {
    let command = command!("stay set image {} {}", argument(workload), format!("{}={previous}", container.name));
    let holder = if previous.contains('@') { "registry" } else { "node" };
    let tag = printable(&container.image);
    format!(
        "{workload} does not get its previous image back, because the tag {tag} has moved. If the {holder} still has that image, run: {command}"
    )
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{ContainerStatus, PodSpec, PodStatus};

    use super::*;

    #[test]
    fn imported_images_are_compared_only_on_the_same_node() {
        let container = Container { image: "web:1".into(), ..Container::default() };
        let running = |node: &str, id: &str| {
            let spec = PodSpec { node_name: node.into(), containers: vec![container.clone()], ..PodSpec::default() };
            let container_statuses = vec![ContainerStatus { image_id: id.into(), ..ContainerStatus::default() }];
            let status = PodStatus { container_statuses, ..PodStatus::default() };
            Pod { spec: Some(spec), status: Some(status), ..Pod::default() }
        };
        for (previous, node, current, is_omission) in [
            ("sha256:1", "a", "sha256:2", Some(true)),
            ("sha256:1", "b", "sha256:2", Some(false)),
            ("sha256:1", "b", "sha256:1", None),
            ("web@sha256:1", "b", "web@sha256:2", Some(true)),
        ] {
            let found = compare(&ObjectRef::default(), &container, &running("a", previous), &[&running(node, current)]);
            assert_eq!(found.map(|finding| finding.is_omission), is_omission, "{previous}, then {current} on {node}");
        }
    }
}
