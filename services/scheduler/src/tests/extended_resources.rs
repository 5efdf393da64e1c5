//! Extended resources that device classes stand for.

use std::sync::Arc;

use proto::{
    Kind,
    k8s::resource::v1::{DeviceClass, ResourceSlice},
};

use crate::{
    cache::{ClusterCache, DeviceBinding},
    devices::extended::ExtendedClaim,
    filter::devices::assume,
    plugin::Plugin,
    profile::{Profile, ResourceScoring, ScoringStrategy},
    requirements::PodRequirements,
    resources::ResourceName,
    schedule::{Decision, NodeSample, schedule},
    testing::{PodBuilder, cache, decide, manifest, node, pod},
};

pub(super) const GPU: &str = "example.com/gpu";

pub(super) fn add_class(cache: &mut ClusterCache, name: &str, year: u32) {
    let text = format!(
        "{{metadata: {{name: {name}, creationTimestamp: '{year}-01-01T00:00:00Z'}}, spec: {{extendedResourceName: {GPU}}}}}"
    );
    cache.observe_device_class(name, manifest::<DeviceClass>(&text).pop().map(Arc::new));
}

pub(super) fn add_devices(cache: &mut ClusterCache, node: &str, count: usize) {
    let devices: Vec<String> = (0..count).map(|at| format!("{{name: gpu-{at}}}")).collect();
    let pool = format!("{{name: {node}, generation: 1, resourceSliceCount: 1}}");
    let text = format!("spec: {{driver: d, nodeName: {node}, pool: {pool}, devices: [{}]}}", devices.join(", "));
    cache.devices.observe_slice(node, manifest::<ResourceSlice>(&text).first());
}

fn wanting(name: &str, count: &str) -> PodBuilder {
    pod(name).requests(&[(GPU, count)])
}

/// Assumes a pod on its node. Returns this, with the claims; "-" if none fits.
fn place(cache: &mut ClusterCache, pod: PodRequirements) -> (String, Vec<DeviceBinding>) {
    let pod = cache.share_template(pod);
    let Decision::Bind { node, .. } = schedule(cache, &pod, NodeSample::default()) else {
        return ("-".to_owned(), Vec::new());
    };
    let bindings = assume(cache, &pod, &node).unwrap();
    cache.assume(&pod, &node);
    (node.to_string(), bindings)
}

/// "request=count" for each request of the pod's claim, then "container:request" for each mapping.
fn claimed(pod: PodBuilder) -> String {
    let pod = pod.spec(|spec| {
        let containers = spec.init_containers.iter_mut().chain(&mut spec.containers);
        containers.zip('a'..).for_each(|(container, name)| container.name = name.to_string());
    });
    let ExtendedClaim { claim, mappings } = ExtendedClaim::of(&pod.info(), "claim", |_| Some("gpu")).unwrap();
    let requests = claim.spec.unwrap().devices.unwrap().requests.into_iter();
    let requests = requests.map(|request| format!("{}={}", request.name, request.exactly.unwrap().count));
    let mappings = mappings.iter().map(|mapping| format!("{}:{}", mapping.container_name, mapping.request_name));
    requests.chain(mappings).collect::<Vec<_>>().join(" ").replace("container-", "").replace("-request-", ".")
}

#[test]
fn init_containers_borrow_the_devices_of_later_containers_and_share_the_rest() {
    let init = |pod: PodBuilder, restart, count| pod.init_container(restart, &[(GPU, count)]);
    let with_sidecar = init(init(init(wanting("p", "1"), None, "2"), Some("Always"), "1"), None, "1");
    assert_eq!(claimed(with_sidecar), "1.0=1 3.0=1 b:1.0 d:3.0 a:1.0 a:3.0 c:3.0");
    let larger = init(init(wanting("p", "1"), None, "2"), None, "4");
    assert_eq!(claimed(larger), "1.0=3 2.0=1 c:2.0 a:2.0 a:1.0 b:2.0 b:1.0");
    assert_eq!(claimed(pod("p").requests(&[("cpu", "1"), ("a.com/none", "0"), (GPU, "2")])), "0.2=2 a:0.2");
}

#[test]
fn a_device_plugin_serves_its_node_and_a_class_the_others() {
    let mut cache = cache([node("plugin").allocatable(&[("pods", "9"), (GPU, "1")]), node("driver")]);
    add_devices(&mut cache, "plugin", 1);
    add_devices(&mut cache, "driver", 1);
    let next = |cache: &mut ClusterCache, name: &str| {
        let (node, bindings) = place(cache, wanting(name, "1").requirements());
        format!("{node} {}", bindings.len())
    };
    assert_eq!([next(&mut cache, "a"), next(&mut cache, "b")], ["plugin 0", "- 0"]);
    add_class(&mut cache, "gpu", 2020);
    assert_eq!([next(&mut cache, "b"), next(&mut cache, "c")], ["driver 1", "- 0"]);
    assert_eq!(
        decide(&cache, wanting("c", "1")),
        "0/2 nodes are available: 1 Insufficient example.com/gpu, 1 cannot allocate all claims."
    );
    add_devices(&mut cache, "driver", 2);
    assert_eq!(next(&mut cache, "c"), "driver 1", "the last failure is not kept");
}

#[test]
fn the_newest_class_has_a_resource_and_each_has_one_by_its_name() {
    let mut cache = cache([node("n1")]);
    add_devices(&mut cache, "n1", 3);
    add_class(&mut cache, "new", 2021);
    add_class(&mut cache, "old", 2020);
    let class = |cache: &mut ClusterCache, pod: PodBuilder| {
        let made = place(cache, pod.requirements()).1.remove(0).extended.unwrap();
        made.claim.spec.clone().unwrap().devices.unwrap().requests.remove(0).exactly.unwrap().device_class_name
    };
    assert_eq!(class(&mut cache, wanting("a", "1")), "new");
    assert_eq!(class(&mut cache, pod("b").requests(&[("deviceclass.resource.kubernetes.io/old", "1")])), "old");
    cache.observe_device_class("new", None);
    assert_eq!(class(&mut cache, wanting("c", "1")), "old");
}

#[test]
fn devices_stay_taken_until_the_api_shows_the_new_claim_with_them() {
    let mut cache = cache([node("n1")]);
    add_devices(&mut cache, "n1", 1);
    add_class(&mut cache, "gpu", 2020);
    let is_free = |cache: &ClusterCache| decide(cache, wanting("b", "1")) == "bind n1";
    let mut binding = place(&mut cache, wanting("a", "1").requirements()).1.remove(0);
    (binding.uid, binding.written) = ("u".to_owned(), Some(2));
    cache.devices.settle(std::slice::from_ref(&binding));
    assert!(!is_free(&cache));
    let mut created = binding.extended.unwrap().claim.clone();
    (created.meta_mut().uid, created.meta_mut().resource_version) = ("u".to_owned(), "1".to_owned());
    cache.devices.observe_claim(&binding.claim, Some(Arc::new(created)));
    assert!(!is_free(&cache));
    cache.devices.observe_claim(&binding.claim, None);
    assert!(is_free(&cache) && cache.devices.extended_claims("uid-a").is_empty());
}

#[test]
fn a_kubelet_that_would_ignore_the_claim_gets_no_such_pod() {
    let mut cache = ClusterCache::default();
    let mut old = node("n1").build();
    old.status.as_mut().unwrap().node_info.get_or_insert_default().kubelet_version = "v1.36.0+forestay.0.1.0".into();
    cache.observe_node(&old);
    add_devices(&mut cache, "n1", 1);
    add_class(&mut cache, "gpu", 2020);
    assert_eq!(decide(&cache, wanting("a", "1")), "0/1 nodes are available: 1 Insufficient example.com/gpu.");
    assert!(cache.observe_node(&node("n1").build()));
    assert_eq!(decide(&cache, wanting("a", "1")), "bind n1");
}

#[test]
fn nodes_are_scored_by_the_devices_of_the_class() {
    let chosen = |strategy| {
        let mut cache = cache([node("large"), node("small")]);
        add_devices(&mut cache, "large", 4);
        add_devices(&mut cache, "small", 2);
        add_class(&mut cache, "gpu", 2020);
        let resource_scoring = ResourceScoring { strategy, resources: vec![(ResourceName::of(GPU), 1)] };
        let profile = Profile { resource_scoring, scores: vec![(Plugin::NodeResourcesFit, 1)], ..Profile::default() };
        place(&mut cache, PodRequirements { profile: Arc::new(profile), ..wanting("a", "1").requirements() }).0
    };
    assert_eq!([ScoringStrategy::LeastAllocated, ScoringStrategy::MostAllocated].map(chosen), ["large", "small"]);
}
