//! Images that cannot be pulled, and exist only on lost nodes.

use objects::pod::{containers, spec};
use proto::{
    Kind,
    k8s::core::v1::{ContainerImage, Node, Pod},
};

use super::trial::Trial;
use crate::{node, snapshot::Snapshot};

/// A node that lists this many images may have more.
const REPORTED_MAX: usize = 50;

/// Marks the replacements that would be scheduled, but could not start.
pub fn check_replacements(trial: &mut Trial<'_>) {
    let (before, lost) = (trial.before, &trial.nodes);
    for one in trial.impact.replacements.iter_mut().filter(|one| one.pod.problem.is_empty()) {
        let pod = before.get::<Pod>(&one.workload.namespace, &one.pod.name).present();
        if let Some(image) = pod.and_then(|pod| lost_image(before, pod, lost)) {
            one.pod.problem = format!("No other node has the imported image {image:?}.");
        }
    }
}

pub fn lost_image<'a>(snapshot: &Snapshot, pod: &'a Pod, lost: &[String]) -> Option<&'a str> {
    let mut others = snapshot.list::<Node>("")?;
    others.retain(|one| node::is_ready(one) && !lost.contains(&one.meta().name));
    let home = snapshot.get::<Node>("", &spec(pod).node_name).present()?;
    let found = containers(pod).find(|container| {
        let Some(image) = find(home, &container.image) else { return false };
        // An image from a registry has a digest.
        let is_local = container.image_pull_policy == "Never" || !image.names.iter().any(|name| name.contains('@'));
        is_local && others.iter().all(|one| reported(one).len() < REPORTED_MAX && find(one, &container.image).is_none())
    });
    found.map(|container| container.image.as_str())
}

fn reported(node: &Node) -> &[ContainerImage] {
    node.status.as_ref().map(|status| status.images.as_slice()).unwrap_or_default()
}

fn find<'a>(node: &'a Node, wanted: &str) -> Option<&'a ContainerImage> {
    reported(node).iter().find(|image| image.names.iter().any(|name| short(name) == short(wanted)))
}

fn short(name: &str) -> &str {
    name.trim_start_matches("docker.io/").trim_start_matches("library/").trim_end_matches(":latest")
}
