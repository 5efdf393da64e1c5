//! Edge cases of individual scores.

use std::sync::Arc;

use proto::k8s::core::v1::Volume;

use crate::{
    cache::ClusterCache,
    plugin::Plugin,
    profile::{Profile, ResourceScoring, ScoringStrategy},
    resources::ResourceName,
    score::totals,
    testing::{cache, decide, node, pod},
};

/// The first node's score for a pod that requests 2 CPUs and 4 GiB.
fn score(cache: &ClusterCache, plugin: Plugin, profile: Profile) -> i64 {
    let mut pod = pod("p").requests(&[("cpu", "2"), ("memory", "4Gi")]).requirements();
    pod.profile = Arc::new(Profile { scores: vec![(plugin, 1)], ..profile });
    totals(cache, &pod, &[&cache.nodes()[0]])[0]
}

#[test]
fn node_with_the_image_of_a_volume_is_preferred() {
    let cache = cache([node("n1"), node("n2").image("model:latest", 900 << 20)]);
    let mut volume = Volume::default();
    volume.volume_source.get_or_insert_default().image.get_or_insert_default().reference = "model".to_owned();
    assert_eq!(decide(&cache, pod("p").spec(|spec| spec.volumes.push(volume))), "bind n2");
}

#[test]
fn balance_ignores_extended_resources_that_are_not_requested() {
    let cache = cache([node("n1").allocatable(&[("cpu", "4"), ("memory", "8Gi"), ("example.com/gpu", "2")])]);
    let balanced_resources = ["cpu", "memory", "example.com/gpu"].map(ResourceName::of).into();
    let profile = Profile { balanced_resources, ..Profile::default() };
    assert_eq!(score(&cache, Plugin::NodeResourcesBalancedAllocation, profile), 75);
}

#[test]
fn only_the_capacity_ratio_is_rounded() {
    let cache = cache([node("n1").allocatable(&[("cpu", "4"), ("memory", "16Gi")])]);
    let ratio = ScoringStrategy::RequestedToCapacityRatio(vec![(0, 0), (100, 100)]);
    for (strategy, expected) in [(ScoringStrategy::MostAllocated, 37), (ratio, 38)] {
        let resources = vec![(ResourceName::Cpu, 1), (ResourceName::Memory, 1)];
        let profile = Profile { resource_scoring: ResourceScoring { strategy, resources }, ..Profile::default() };
        assert_eq!(score(&cache, Plugin::NodeResourcesFit, profile), expected);
    }
}

#[test]
fn image_score_is_bounded_and_scaled_by_the_share_of_nodes() {
    for (mebibytes, expected) in [(46, 0), (1000, 48), (2000, 100), (9000, 100)] {
        let cache = cache([node("n1").image("app:latest", mebibytes << 20), node("n2")]);
        let pod = pod("p").requests(&[]).spec(|spec| spec.containers[0].image = "app".to_owned());
        let mut pod = pod.requirements();
        pod.profile = Arc::new(Profile { scores: vec![(Plugin::ImageLocality, 1)], ..Profile::default() });
        assert_eq!(totals(&cache, &pod, &[&cache.nodes()[0]])[0], expected, "{mebibytes} MiB");
    }
}
