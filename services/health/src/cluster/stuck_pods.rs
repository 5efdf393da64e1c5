//! Pods that cannot start because their volume is on a cordoned node, or their node lacks their image.

use std::collections::BTreeMap;

use objects::{
    meta::key,
    pod::{is_live, is_scheduled, spec, status},
    reason::{ERR_IMAGE_NEVER_PULL, ERR_IMAGE_PULL, IMAGE_PULL_BACK_OFF},
    volume::{Layout, claims_of, local},
};
use proto::{Kind as _, k8s::core::v1::Pod};
use shell_command::command;

use super::{Cluster, Problem, warning};

/// For each cause.
const PODS_MAX: usize = 5;

impl Cluster {
    /// These are not among [`Cluster::problems`], because notifications already report them with their workloads.
    pub fn stuck_pods(&self) -> Vec<Problem> {
        let pods = || self.examined.pods.iter().filter(|pod| is_live(pod));
        let cordoned = self.nodes.iter().filter(|node| node.spec.as_ref().is_some_and(|spec| spec.unschedulable));
        let cordoned: Vec<&str> = cordoned.map(|node| node.meta().name.as_str()).collect();
        let inventory = &self.examined.volumes;
        let located = inventory.volumes.iter().filter_map(|volume| {
            let node = local::node(volume).filter(|node| cordoned.contains(node))?;
            Some((key(inventory.claim_of(volume)?.meta()), (node, Layout::of(volume))))
        });
        let claims: BTreeMap<String, (&str, Layout)> = located.collect();
        let pending = pods().filter(|pod| !is_scheduled(pod)).filter_map(|pod| of_volume(pod, &claims));
        pending.take(PODS_MAX).chain(pods().filter_map(of_image).take(PODS_MAX)).collect()
    }
}

/// `claims` has the cordoned node of each claim that is on one.
fn of_volume(pod: &Pod, claims: &BTreeMap<String, (&str, Layout)>) -> Option<Problem> {
    let namespace = &pod.meta().namespace;
    claims_of(pod).into_iter().find_map(|used| {
        let (node, layout) = *claims.get(&format!("{namespace}/{}", used.claim))?;
        let uncordon = command!("stay uncordon {}", node);
        let relocate = command!("stay volume move {} -n {} --to-node NODE", used.claim, namespace);
        Some(warning(
            format!("pod {} is pending: its volume is on node {node}, which is cordoned", key(pod.meta())),
            if layout == Layout::Replicated {
format!("run `{uncordon}`, or check with `stay volume list` that its other copy is up to date on a node that can run the pod")
} else { format!("run `{uncordon}`, or move the volume with `{relocate}`") },
        ))
    })
}

fn of_image(pod: &Pod) -> Option<Problem> {
    let mut containers = status(pod).init_container_statuses.iter().chain(&status(pod).container_statuses);
    let container = containers.find(|container| {
        let waiting = container.state.as_ref().and_then(|state| state.waiting.as_ref());
        waiting
            .is_some_and(|it| [ERR_IMAGE_PULL, IMAGE_PULL_BACK_OFF, ERR_IMAGE_NEVER_PULL].contains(&it.reason.as_str()))
    })?;
    let (meta, node) = (pod.meta(), &spec(pod).node_name);
    let why = command!("stay why pod/{} -n {}", meta.name, meta.namespace);
    Some(warning(
        format!("pod {} cannot start: node {node} cannot get the image {:?}", key(meta), container.image),
        format!("run `{why}`; if the image was imported, run `stay image import ARCHIVE` again"),
    ))
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{ContainerStatus, Volume};

    use super::*;
    use crate::fixtures::sound;

    #[test]
    fn missing_image_is_reported() {
        let (mut cluster, mut pod, mut container) = (sound(), Pod::default(), ContainerStatus::default());
        container.state.get_or_insert_default().waiting.get_or_insert_default().reason = IMAGE_PULL_BACK_OFF.into();
        pod.status.get_or_insert_default().container_statuses.push(container);
        cluster.examined.pods = vec![pod, Pod::default()];
        assert_eq!(cluster.stuck_pods().len(), 1);
    }

    #[test]
    fn volume_on_a_cordoned_node_is_reported() {
        let (mut pod, mut volume) = (Pod::default(), Volume::default());
        volume.volume_source.get_or_insert_default().persistent_volume_claim.get_or_insert_default().claim_name =
            "data".into();
        pod.spec.get_or_insert_default().volumes.push(volume);
        pod.meta_mut().namespace = "shop".into();
        assert_eq!(of_volume(&pod, &[("other/data".to_owned(), ("w1", Layout::Directory))].into()), None);
        let problem = of_volume(&pod, &[("shop/data".to_owned(), ("w1", Layout::Directory))].into()).unwrap();
        assert!(problem.remedy.starts_with("run `stay uncordon w1`"));
    }
}
