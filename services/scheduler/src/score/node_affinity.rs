//! Preferred node affinity: the sum of the weights of the terms that the node matches, the profile's included.

use proto::k8s::core::v1::PreferredSchedulingTerm;

use super::ScoreState;
use crate::cache::NodeInfo;

fn terms<'a>(state: &ScoreState<'a>) -> impl Iterator<Item = &'a PreferredSchedulingTerm> {
    let added = state.pod.profile.added_affinity.iter();
    let added = added.flat_map(|added| &added.preferred_during_scheduling_ignored_during_execution);
    state.pod.preferred_affinity.iter().chain(added)
}

pub fn applies(state: &ScoreState) -> bool {
    terms(state).next().is_some()
}

pub fn weight(state: &ScoreState, node: &NodeInfo) -> i64 {
    let matched = terms(state).filter(|term| {
        term.preference.as_ref().is_some_and(|it| objects::node::matches_term(it, &node.name, &node.labels))
    });
    matched.map(|term| i64::from(term.weight)).sum()
}
