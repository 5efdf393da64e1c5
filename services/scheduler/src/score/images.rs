//! Image locality: prefers nodes that have the pod's images already.

use std::collections::BTreeMap;

use super::{SCORE_MAX, ScoreState};
use crate::{
    cache::{ClusterCache, NodeInfo},
    requirements::PodRequirements,
};

/// Smaller sums of images do not matter; a container's share above the maximum counts as the maximum.
const BYTES_MIN: i64 = 23 << 20;
const BYTES_MAX: i64 = 1000 << 20;

/// The nodes that have each image, with its size. An image that few nodes have counts less: otherwise its pods would all
/// go to the same ones.
#[derive(Clone, Debug)]
pub struct Image<'a> {
    nodes: &'a BTreeMap<usize, i64>,
    node_count: i64,
}

pub fn prepare<'a>(cache: &'a ClusterCache, pod: &PodRequirements) -> Vec<Image<'a>> {
    let image = |nodes| Image { nodes, node_count: cache.nodes().len().max(1) as i64 };
    pod.images.iter().chain(&pod.volume_images).filter_map(|name| cache.image(name)).map(image).collect()
}

pub fn score(state: &ScoreState, node: &NodeInfo) -> i64 {
    let bytes = |image: &Image| {
        let size = image.nodes.get(&node.at).copied().unwrap_or_default();
        (i128::from(size) * image.nodes.len() as i128 / i128::from(image.node_count)) as i64
    };
    let bytes_max = BYTES_MAX * state.pod.images.len().max(1) as i64;
    let bytes = state.images.iter().map(bytes).sum::<i64>().clamp(BYTES_MIN, bytes_max);
    SCORE_MAX * (bytes - BYTES_MIN) / (bytes_max - BYTES_MIN)
}
