//! [`Verdicts`]: what each filter said about each node when a pod fitted none.
//!
//! The cache keeps them for each pod that waits. Alike pods share them. If their filters look at one node alone, only nodes
//! that have changed are asked again.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use crate::{
    cache::{ClusterCache, NodeInfo},
    cycle_state::CycleState,
    filter::{self, Reason},
    prepared::ClusterState,
    requirements::PodRequirements,
};

/// Why a filter refuses a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FilterVerdict {
    /// The filter's plugin in kube-scheduler.
    pub plugin: &'static str,
    pub reason: String,
}

/// The verdicts of all filters on all nodes. Filters that are not listed for a node accept it.
#[derive(Clone, Debug)]
pub struct Verdicts {
    nodes: Arc<[Arc<str>]>,
    /// What each of `nodes` says, as an index of `distinct`. Empty if all say the first.
    by_node: Vec<u32>,
    distinct: Vec<Arc<[FilterVerdict]>>,
    /// Nodes that the pod names, by position; all others say the first of `distinct`.
    named: Vec<(usize, u32)>,
}

impl Verdicts {
    /// Each node with the filters that refuse it.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &[FilterVerdict])> {
        self.nodes.iter().enumerate().map(|(at, node)| {
            let named = self.named.iter().find(|(named, _)| *named == at).map(|(_, index)| index);
            let index = self.by_node.get(at).or(named).copied().unwrap_or(0);
            (&**node, &*self.distinct[index as usize])
        })
    }
}

/// The verdicts for the pods of one template, and what is needed to bring them up to date.
#[derive(Clone, Debug, Default)]
pub struct PreparedVerdicts {
    last: Option<Arc<Verdicts>>,
    /// When `last` was made, unless it was for a pod with claims: these are its own.
    state: Option<ClusterState>,
    /// Whether each filter looked at one node alone then.
    was_local: bool,
    /// Positions of the nodes whose verdicts may have changed.
    stale: BTreeSet<usize>,
    indices: HashMap<Arc<[FilterVerdict]>, u32>,
}

impl PreparedVerdicts {
    /// The node, its pods or those that are nominated to it have changed.
    pub fn forget(&mut self, node: usize) {
        if self.last.is_some() {
            self.stale.insert(node);
        }
    }

    /// The index of these reasons in `distinct`.
    fn index(&mut self, verdicts: &mut Arc<Verdicts>, reasons: &[Reason]) -> u32 {
        let verdict = |reason: &Reason| FilterVerdict { plugin: reason.plugin(), reason: reason.to_string() };
        let said: Arc<[FilterVerdict]> = reasons.iter().map(verdict).collect();
        *self.indices.entry(said).or_insert_with_key(|said| {
            let distinct = &mut Arc::make_mut(verdicts).distinct;
            distinct.push(said.clone());
            u32::try_from(distinct.len() - 1).expect("there are fewer verdicts than bytes of memory")
        })
    }

    /// Asks nodes again. Verdicts that other pods have are copied only if one of them differs.
    fn ask(&mut self, verdicts: &mut Arc<Verdicts>, cache: &ClusterCache, state: &CycleState, nodes: &[usize]) {
        let mut before: Option<(Vec<Reason>, u32)> = None;
        for &at in nodes {
            let reasons = reasons(cache, state, &cache.nodes()[at]);
            let index = match &before {
                // Neighbours often say the same.
                Some((same, index)) if *same == reasons => *index,
                _ => self.index(verdicts, &reasons),
            };
            if verdicts.by_node[at] != index {
                Arc::make_mut(verdicts).by_node[at] = index;
            }
            before = Some((reasons, index));
        }
    }

    /// Begins without any verdicts.
    fn start(&mut self, cache: &ClusterCache, by_node: Vec<u32>) -> Arc<Verdicts> {
        self.indices.clear();
        Arc::new(Verdicts { nodes: cache.node_names(), by_node, distinct: Vec::new(), named: Vec::new() })
    }

    /// For a pod that names its nodes, as those of DaemonSets do. All others refuse it for the same reason, at no cost.
    fn of_named(
        &mut self,
        cache: &ClusterCache,
        state: &CycleState,
        named: &[&NodeInfo],
        others: Reason,
    ) -> Arc<Verdicts> {
        let mut verdicts = self.start(cache, Vec::new());
        self.index(&mut verdicts, &[others]);
        for node in named {
            let index = self.index(&mut verdicts, &reasons(cache, state, node));
            Arc::make_mut(&mut verdicts).named.push((node.at, index));
        }
        verdicts
    }

    fn of_all(&mut self, cache: &ClusterCache, state: &CycleState, now: ClusterState) -> Arc<Verdicts> {
        let count = cache.nodes().len();
        // Reasons that no node has any longer are dropped from time to time.
        let last = self.last.take().filter(|last| last.distinct.len() <= 2 * count);
        let is_local = state.rules.look_at_one_node();
        let is_known = |then| then == now || (is_local && self.was_local);
        let is_known = last.is_some() && !state.has_claims() && self.state.is_some_and(is_known);
        // The place that a pod is nominated to is taken for all but itself.
        let nominated = cache.nominations.node_of(&state.pod.key).and_then(|name| cache.node(name)).map(|node| node.at);
        let stale = std::mem::replace(&mut self.stale, nominated.into_iter().collect());
        let nodes: Vec<usize> =
            if is_known { stale.into_iter().chain(nominated).collect() } else { (0..count).collect() };
        let mut verdicts = last.unwrap_or_else(|| self.start(cache, vec![0; count]));
        self.ask(&mut verdicts, cache, state, &nodes);
        (self.state, self.was_local) = ((!state.has_claims()).then_some(now), is_local);
        self.last.insert(verdicts).clone()
    }
}

/// The verdicts on a pod now.
pub fn of(cache: &ClusterCache, pod: &PodRequirements) -> Arc<Verdicts> {
    let mut prepared = cache.prepare(pod);
    let state = CycleState::with(cache, pod, prepared.counts.clone());
    let of_claim = state.volumes.refusal().map(|why| Reason::Claim(why.to_owned()));
    let of_claim = of_claim.or_else(|| state.devices.refusal().map(|why| Reason::ResourceClaim(why.to_owned())));
    let verdicts = match (of_claim, cache.named_nodes(pod)) {
        // No node is asked about a pod whose claim cannot be used.
        (Some(reason), _) => PreparedVerdicts::default().of_named(cache, &state, &[], reason),
        (None, Some(named)) => PreparedVerdicts::default().of_named(cache, &state, &named, Reason::NotNamed),
        (None, None) => prepared.verdicts.of_all(cache, &state, prepared.state),
    };
    cache.keep(pod, prepared);
    verdicts
}

fn reasons<'a>(cache: &ClusterCache, state: &CycleState<'a>, node: &'a NodeInfo) -> Vec<Reason<'a>> {
    let mut reasons = filter::all_reasons(state, node);
    if reasons.is_empty() {
        filter::fits_with_nominated(cache, state, node, &mut reasons);
    }
    reasons
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node, pod};

    fn plugins(verdicts: &Verdicts) -> Vec<(&str, Vec<&str>)> {
        verdicts.iter().map(|(node, said)| (node, said.iter().map(|said| said.plugin).collect())).collect()
    }

    #[test]
    fn all_filters_are_heard_and_a_pod_keeps_what_they_said_then() {
        let mut cache = ClusterCache::default();
        let sized = |name: &str, cpu: &str| node(name).allocatable(&[("cpu", cpu), ("pods", "9")]);
        cache.observe_node(&sized("a", "1").taint("k", "", "NoSchedule").build());
        cache.observe_node(&sized("b", "1").build());
        let [first, second] =
            ["first", "second"].map(|name| cache.share_template(pod(name).requests(&[("cpu", "2")]).requirements()));
        let then = of(&cache, &first);
        assert!(Arc::ptr_eq(&then, &of(&cache, &second)), "alike pods share them");

        cache.observe_node(&sized("a", "4").taint("k", "", "NoSchedule").build());
        let short = ("b", vec!["NodeResourcesFit"]);
        assert_eq!(plugins(&of(&cache, &second)), [("a", vec!["TaintToleration"]), short.clone()]);
        assert_eq!(plugins(&then), [("a", vec!["TaintToleration", "NodeResourcesFit"]), short]);
    }
}
