//! Frees the spare capacity of decoded objects that a cluster has many of.
//!
//! A decoded list has room for four items at least, and one `Volume` takes kilobytes: two thirds of a small pod are unused.

use std::any::Any;

use proto::{
    Kind,
    k8s::core::v1::{Node, Pod, PodSpec, PodStatus},
};

/// Drops `managedFields`, and shrinks the largest lists to their length.
pub(super) fn shrink<K: Kind>(object: &mut K) {
    if let Some(metadata) = object.metadata_mut() {
        metadata.managed_fields = Vec::new();
        exact(&mut metadata.owner_references);
    }
    if let Some(pod) = (object as &mut dyn Any).downcast_mut::<Pod>() {
        pod.spec.iter_mut().for_each(shrink_spec);
        pod.status.iter_mut().for_each(shrink_status);
    }
    if let Some(status) = (object as &mut dyn Any).downcast_mut::<Node>().and_then(|node| node.status.as_mut()) {
        exact(&mut status.conditions);
        exact(&mut status.addresses);
        exact(&mut status.images);
        status.images.iter_mut().for_each(|image| exact(&mut image.names));
    }
}

fn shrink_spec(spec: &mut PodSpec) {
    for containers in [&mut spec.containers, &mut spec.init_containers] {
        exact(containers);
        containers.iter_mut().for_each(|container| {
            exact(&mut container.volume_mounts);
            exact(&mut container.env);
            exact(&mut container.ports);
        });
    }
    exact(&mut spec.tolerations);
    exact(&mut spec.volumes);
    let sources = spec.volumes.iter_mut().flat_map(|volume| &mut volume.volume_source);
    for projected in sources.flat_map(|source| &mut source.projected) {
        exact(&mut projected.sources);
        let downward = projected.sources.iter_mut().flat_map(|source| &mut source.downward_api);
        downward.for_each(|downward| exact(&mut downward.items));
    }
}

fn shrink_status(status: &mut PodStatus) {
    exact(&mut status.conditions);
    for statuses in [&mut status.container_statuses, &mut status.init_container_statuses] {
        exact(statuses);
        statuses.iter_mut().for_each(|status| exact(&mut status.volume_mounts));
    }
}

/// Moves the items to an allocation of their size. `shrink_to_fit` lets the allocator keep one of up to twice that.
fn exact<T>(items: &mut Vec<T>) {
    if items.capacity() > items.len() {
        let mut moved = Vec::with_capacity(items.len());
        moved.append(items);
        *items = moved;
    }
}

#[cfg(test)]
mod tests {
    use proto::{
        Object,
        k8s::core::v1::{Container, Volume},
    };

    use super::*;

    #[test]
    fn node_conditions_have_no_spare_capacity() {
        let mut node = Node::default();
        node.status.get_or_insert_default().conditions.push(Default::default());
        shrink(&mut node);
        assert_eq!(node.status.unwrap().conditions.capacity(), 1);
    }

    #[test]
    fn a_pod_keeps_its_content_and_no_room_for_more() {
        let (containers, volumes) = (vec![Container::default()], vec![Volume::default()]);
        let pod = Pod { spec: Some(PodSpec { containers, volumes, ..PodSpec::default() }), ..Pod::default() };
        let mut decoded: Pod = Object::of(&pod).decode_as().unwrap();
        shrink(&mut decoded);
        assert_eq!(decoded, pod);
        let spec = decoded.spec.unwrap();
        assert_eq!((spec.containers.capacity(), spec.volumes.capacity()), (1, 1));
    }
}
