//! Scores: which of the feasible nodes is best for a pod. One file per rule, each a pure function of node and pod.
//!
//! What a rule needs from the rest of the cluster is worked out once per pod, in [`ScoreState`].
//!
//! To add a rule, add a file here and a line to [`SCORES`].

mod balanced;
mod devices;
mod images;
mod least_used;
mod node_affinity;
mod pod_affinity;
mod resources;
mod taints;
mod topology_spread;

use std::sync::Arc;

use crate::{
    cache::{ClusterCache, DeviceCache, NodeInfo},
    devices::CostBudget,
    filter::devices::DeviceState,
    plugin::Plugin,
    requirements::{PodInfo, PodRequirements},
};

/// The highest score of a rule, before its weight.
pub const SCORE_MAX: i64 = 100;

/// How the raw values of a rule become scores from 0 to [`SCORE_MAX`].
enum Normalize {
    /// They are scores already.
    No,
    /// The highest value gets the highest score, the others are in proportion.
    HigherIsBetter,
    /// The highest value gets 0, zero gets the highest score.
    LowerIsBetter,
    /// The lowest value gets 0, the highest one the highest score.
    Range,
    /// The lowest value gets the highest score, the others less by their share of the highest value; negative values get 0.
    FewerIsBetter,
}

struct Rule {
    name: &'static str,
    plugin: Plugin,
    normalize: Normalize,
    raw: fn(&ScoreState, &NodeInfo) -> i64,
    applies: fn(&ScoreState) -> bool,
}

/// What the scores have to know about pods on all nodes. The same for all pods of a template.
#[derive(Clone, Debug, Default)]
pub struct ScoreCounts {
    attraction: pod_affinity::Attraction,
    spread: topology_spread::PreferredSpread,
}

impl ScoreCounts {
    pub fn of(cache: &ClusterCache, pod: &PodRequirements) -> Self {
        Self {
            attraction: pod_affinity::Attraction::of(cache, pod),
            spread: topology_spread::PreferredSpread::of(cache, pod),
        }
    }

    /// Whether another pod may count here; cheap to tell.
    pub fn depend_on(&self, other: &PodInfo) -> bool {
        !other.affinity.attractions.is_empty() || self.attraction.has_preferences() || !self.spread.is_empty()
    }

    /// Adds another pod to a node; removes it if `by` is -1.
    pub fn update(&mut self, cache: &ClusterCache, pod: &PodRequirements, other: &PodInfo, at: usize, by: i64) {
        self.attraction.update(cache, pod, other, at, by);
        self.spread.update(pod, other, at, by);
    }
}

/// A pod that is ready to be scored on its feasible nodes (Kubernetes' PreScore).
#[derive(Clone, Debug)]
pub struct ScoreState<'a> {
    pub pod: &'a PodRequirements,
    counts: &'a ScoreCounts,
    /// One weight per constraint.
    spread_weights: Vec<f64>,
    images: Vec<images::Image<'a>>,
    devices: DeviceState<'a>,
    /// If classes stand for some of the pod's extended resources: their devices, and a bound on counting them.
    classes: Option<(&'a DeviceCache, Arc<CostBudget>)>,
}

fn always(_: &ScoreState) -> bool {
    true
}

const SCORES: [Rule; 9] = [
    Rule {
        name: "least-allocated",
        plugin: Plugin::NodeResourcesFit,
        normalize: Normalize::No,
        raw: resources::score,
        applies: always,
    },
    Rule {
        name: "balanced",
        plugin: Plugin::NodeResourcesBalancedAllocation,
        normalize: Normalize::No,
        raw: balanced::score,
        applies: balanced::applies,
    },
    Rule {
        name: "least-used",
        plugin: Plugin::NodeResourcesLeastUsed,
        normalize: Normalize::No,
        raw: least_used::score,
        applies: always,
    },
    Rule {
        name: "node-affinity",
        plugin: Plugin::NodeAffinity,
        normalize: Normalize::HigherIsBetter,
        raw: node_affinity::weight,
        applies: node_affinity::applies,
    },
    Rule {
        name: "taints",
        plugin: Plugin::TaintToleration,
        normalize: Normalize::LowerIsBetter,
        raw: taints::count,
        applies: always,
    },
    Rule {
        name: "pod-affinity",
        plugin: Plugin::InterPodAffinity,
        normalize: Normalize::Range,
        raw: pod_affinity::weight,
        applies: |state| !state.counts.attraction.is_empty(),
    },
    Rule {
        name: "topology-spread",
        plugin: Plugin::PodTopologySpread,
        normalize: Normalize::FewerIsBetter,
        raw: topology_spread::crowding,
        applies: |state| !state.counts.spread.is_empty(),
    },
    Rule {
        name: "images",
        plugin: Plugin::ImageLocality,
        normalize: Normalize::No,
        raw: images::score,
        applies: |state| !state.images.is_empty(),
    },
    Rule {
        name: "devices",
        plugin: Plugin::DynamicResources,
        normalize: Normalize::HigherIsBetter,
        raw: devices::preference,
        applies: devices::applies,
    },
];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeScore {
    /// Rule names and their scores, before weights.
    pub by_rule: Vec<(&'static str, i64)>,
    /// The weighted sum.
    pub total: i64,
}

/// The total score of each node, in the order given.
pub fn totals(cache: &ClusterCache, pod: &PodRequirements, nodes: &[&NodeInfo]) -> Vec<i64> {
    totals_with(cache, pod, nodes, &ScoreCounts::of(cache, pod))
}

/// As [`totals`], with what is known about other pods.
pub fn totals_with(cache: &ClusterCache, pod: &PodRequirements, nodes: &[&NodeInfo], counts: &ScoreCounts) -> Vec<i64> {
    let mut totals = vec![0; nodes.len()];
    score_each(cache, pod, nodes, counts, |_, weight, at, score| totals[at] += score * weight);
    totals
}

/// The scores of each node by rule, in the order given.
pub fn explain(cache: &ClusterCache, pod: &PodRequirements, nodes: &[&NodeInfo]) -> Vec<NodeScore> {
    let mut scores = vec![NodeScore::default(); nodes.len()];
    score_each(cache, pod, nodes, &ScoreCounts::of(cache, pod), |rule, weight, at, score| {
        scores[at].by_rule.push((rule, score));
        scores[at].total += score * weight;
    });
    scores
}

/// Calls `add` with the name of each rule that applies, its weight, the index of each node, and the node's score.
fn score_each(
    cache: &ClusterCache,
    pod: &PodRequirements,
    nodes: &[&NodeInfo],
    counts: &ScoreCounts,
    mut add: impl FnMut(&'static str, i64, usize, i64),
) {
    let (spread_weights, images) = (counts.spread.weights(nodes), images::prepare(cache, pod));
    let classes = cache.devices.has_class_for(pod).then(|| (&cache.devices, Arc::default()));
    let state = ScoreState { pod, counts, spread_weights, images, devices: DeviceState::of(cache, pod), classes };
    let mut raws = vec![0; nodes.len()];
    for rule in &SCORES {
        let weight = pod.profile.weight(rule.plugin);
        if weight == 0 || !(rule.applies)(&state) {
            continue;
        }
        for (raw, node) in raws.iter_mut().zip(nodes) {
            *raw = (rule.raw)(&state, node);
        }
        let highest = raws.iter().copied().max().unwrap_or_default();
        let lowest = match rule.normalize {
            Normalize::Range => raws.iter().copied().min().unwrap_or_default(),
            Normalize::FewerIsBetter => raws.iter().copied().filter(|raw| *raw >= 0).min().unwrap_or_default(),
            _ => 0,
        };
        for (at, &raw) in raws.iter().enumerate() {
            add(rule.name, weight, at, rule.normalize.score(raw, lowest, highest));
        }
    }
}

impl Normalize {
    fn score(&self, raw: i64, lowest: i64, highest: i64) -> i64 {
        match self {
            Self::No => raw,
            Self::HigherIsBetter if highest <= 0 => 0,
            Self::HigherIsBetter => raw.max(0) * SCORE_MAX / highest,
            Self::LowerIsBetter if highest <= 0 => SCORE_MAX,
            Self::LowerIsBetter => SCORE_MAX - raw * SCORE_MAX / highest,
            Self::Range if highest == lowest => 0,
            Self::Range => SCORE_MAX * (raw - lowest) / (highest - lowest),
            Self::FewerIsBetter if raw < 0 => 0,
            Self::FewerIsBetter if highest == 0 => SCORE_MAX,
            Self::FewerIsBetter => SCORE_MAX * (highest + lowest - raw) / highest,
        }
    }
}

/// `amount` in percent of `total`, between 0 and 100.
fn percent(amount: i64, total: i64) -> i64 {
    if total <= 0 { 0 } else { (amount.clamp(0, total) as i128 * SCORE_MAX as i128 / total as i128) as i64 }
}
