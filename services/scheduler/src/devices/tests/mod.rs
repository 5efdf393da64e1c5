//! What claims get of the devices that drivers offer.

mod exhaustive;
mod semantics;

use std::sync::Arc;

use proto::{
    Kind,
    k8s::resource::v1::{DeviceClass, ResourceClaim, ResourceSlice},
};

use crate::{
    cache::{ClusterCache, DeviceBinding, claim_key},
    filter::devices::assume,
    schedule::{Decision, NodeSample, schedule},
    testing::{PodBuilder, cache, manifest, node},
};

/// The nodes n1 and n2 in zones a and b, and the class `gpu`, which has all devices.
fn cluster(slices: &str) -> ClusterCache {
    let mut cache = cache([node("n1").zone("a"), node("n2").zone("b")]);
    classes(&mut cache, "metadata: {name: gpu}");
    publish(&mut cache, slices);
    cache
}

fn classes(cache: &mut ClusterCache, text: &str) {
    for class in manifest::<DeviceClass>(text) {
        cache.devices.observe_class(&class.meta().name.clone(), Some(Arc::new(class)));
    }
}

/// Slices, named after their order unless they have names. They are of the driver d and of a pool with one slice unless
/// they say otherwise.
fn publish(cache: &mut ClusterCache, text: &str) {
    for (at, mut slice) in manifest::<ResourceSlice>(text).into_iter().enumerate() {
        if slice.meta().name.is_empty() {
            slice.meta_mut().name = format!("slice-{at}");
        }
        let spec = slice.spec.get_or_insert_default();
        if spec.driver.is_empty() {
            "d".clone_into(&mut spec.driver);
        }
        let pool = spec.pool.get_or_insert_default();
        if pool.name.is_empty() {
            pool.name = spec.node_name.clone().unwrap_or_else(|| format!("pool-{at}"));
        }
        pool.resource_slice_count = pool.resource_slice_count.max(1);
        cache.devices.observe_slice(&slice.meta().name.clone(), Some(&slice));
    }
}

/// Claims by their names, each with its part `devices`.
fn claim(cache: &mut ClusterCache, name: &str, devices: &str) {
    let text = format!("metadata: {{name: {name}, namespace: default, uid: {name}}}\nspec: {{devices: {devices}}}");
    let claim = manifest::<ResourceClaim>(&text).remove(0);
    cache.devices.observe_claim(&claim_key("default", name), Some(Arc::new(claim)));
}

fn shown(bindings: &[DeviceBinding]) -> String {
    let of_claim = |binding: &DeviceBinding| {
        let Some(allocation) = &binding.allocation else { return "-".to_owned() };
        let results = allocation.devices.iter().flat_map(|devices| &devices.results);
        results.map(|result| format!("{}={}", result.request, result.device)).collect::<Vec<_>>().join(" ")
    };
    bindings.iter().map(of_claim).collect::<Vec<_>>().join(", ")
}

/// The node of a pod with the devices of its claims, which it takes; or why it fits none.
fn place(cache: &mut ClusterCache, pod: PodBuilder) -> String {
    let pod = pod.requirements();
    match schedule(cache, &pod, NodeSample::default()) {
        Decision::Bind { node, .. } => format!("{node}: {}", shown(&assume(cache, &pod, &node).unwrap())),
        Decision::Unschedulable(error) => error.to_string(),
    }
}
