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

/// `time` is that of the reverted change, in milliseconds since 1970.
pub fn omissions(snapshot: &Snapshot, plan: &UndoPlan, time: i64) -> Vec<String> {
    let changes = plan.steps.iter().filter_map(|step| step.change.as_ref());
    let updates = changes.filter(|change| change.api_version == "apps/v1" && change.operation() == Operation::Update);
    updates.flat_map(|change| of_workload(snapshot, change, time, plan.steps.len() == 1)).collect()
}

fn of_workload(snapshot: &Snapshot, step: &Change, time: i64, is_only_step: bool) -> Vec<String> {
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
    let Some(earlier) = earlier else {
        let is_restart = is_only_step && restored["spec"].is_null() && !present_annotations[RESTARTED_AT].is_null();
        let has_tags = pods.iter().any(|pod| pod::containers(pod).any(|container| !container.image.contains('@')));
        return Vec::from_iter((is_restart && has_tags).then(|| {
            format!(
                "{workload} is only restarted: no record of its earlier pods is available, so its previous images are unknown. If a tag has moved, set the previous image with `stay set image`"
            )
        }));
    };
    pods.retain(|pod| created(pod) >= time / 1000 && pod.meta().uid != earlier.meta().uid);
    // Copies of an imported image can have different IDs on different nodes.
    pods.sort_by_key(|pod| (pod::spec(pod).node_name == pod::spec(earlier).node_name, created(pod)));
    let moved =
        pod::containers(earlier).filter(|container| !container.image.contains("sha256:")).filter_map(|container| {
            let previous = image_id(earlier, container)?;
            let current = pods.iter().rev().find_map(|pod| image_id(pod, container))?;
            (previous.rsplit(':').next() != current.rsplit(':').next())
                .then(|| describe(&workload, container, previous))
        });
    moved.collect()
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
