//! Scheduling decisions: which node a pod is bound to, or why it is unschedulable. Pure.

use std::{collections::BTreeMap, fmt, sync::Arc};

use api_client::events::EventCause;

use crate::{
    cache::{ClusterCache, NodeInfo},
    cycle_state::CycleState,
    filter::{self, CodedReason, Outcome, Reason},
    prepared::Prepared,
    requirements::PodRequirements,
    score::{self, NodeScore},
};

/// Scoring more feasible nodes than this costs more time than a better placement is worth.
pub const FEASIBLE_MAX_DEFAULT: usize = 128;

/// Which nodes to examine: not all, in a large cluster.
#[derive(Clone, Copy, Debug)]
pub struct NodeSample {
    /// Index of the first node. Advancing it for each pod spreads pods over equally good nodes.
    pub start: usize,
    /// Stop after this many feasible nodes.
    pub feasible_max: usize,
}

impl Default for NodeSample {
    fn default() -> Self {
        Self { start: 0, feasible_max: FEASIBLE_MAX_DEFAULT }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Decision {
    Bind {
        node: Arc<str>,
        /// Nodes examined, for the next sample's start.
        examined: usize,
    },
    Unschedulable(FitError),
}

/// Why a pod fits no node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FitError {
    pub nodes: usize,
    /// Number of nodes by reason; 0 for a reason that concerns the pod alone.
    pub reasons: BTreeMap<CodedReason, usize>,
    /// Positions in the cache of the nodes that may fit once pods have left them.
    pub resolvable: Vec<usize>,
    /// Whether the search was aborted by an error, such as a failing device selector. More nodes would not help.
    pub is_fault: bool,
}

impl FitError {
    /// What the message says, for programs.
    pub fn event_cause(&self) -> EventCause {
        let reasons = self.reasons.iter().map(|(reason, count)| (reason.code.clone(), *count)).collect();
        EventCause::Unschedulable { nodes: self.nodes, reasons }
    }
}

impl fmt::Display for FitError {
    /// Kubernetes' message: `0/3 nodes are available: 1 Insufficient cpu, 2 Too many pods.`
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.nodes == 0 {
            return out.write_str("no nodes available to schedule pods");
        }
        // A node that is full only with its nominated pods has the text of a full one, and another code.
        let mut by_text: BTreeMap<&String, usize> = BTreeMap::new();
        for (reason, count) in &self.reasons {
            *by_text.entry(&reason.text).or_default() += count;
        }
        let text = |(reason, count): (&String, usize)| match count {
            0 => reason.clone(),
            count => format!("{count} {reason}"),
        };
        let mut counted: Vec<_> = by_text.into_iter().map(text).collect();
        counted.sort();
        write!(out, "0/{} nodes are available: {}.", self.nodes, counted.join(", "))
    }
}

/// Selects the feasible node with the highest score; the first one examined if several have it.
///
/// A node to which the pod is nominated comes before all others.
pub fn schedule(cache: &ClusterCache, pod: &PodRequirements, sample: NodeSample) -> Decision {
    let mut prepared = cache.prepare(pod);
    let decision = decide(cache, pod, sample, &mut prepared);
    if let Decision::Unschedulable(error) = &decision
        && prepared.failure(cache, pod).is_none()
    {
        prepared.set_failure(cache, pod, error);
    }
    cache.keep(pod, prepared);
    decision
}

fn decide(cache: &ClusterCache, pod: &PodRequirements, sample: NodeSample, prepared: &mut Prepared) -> Decision {
    let nominated = cache.nominations.node_of(&pod.key).and_then(|name| cache.node(name));
    if let Some(error) = prepared.failure(cache, pod) {
        return Decision::Unschedulable(error.clone());
    }
    let (state, nodes) = (CycleState::with(cache, pod, prepared.counts.clone()), cache.nodes());
    if let Some(refusal) = state.volumes.refusal().or(state.devices.refusal()) {
        let reasons = BTreeMap::from([(refusal.to_owned().into(), 0)]);
        return Decision::Unschedulable(FitError { nodes: nodes.len(), reasons, ..FitError::default() });
    }
    if let Some(nominated) = nominated
        && filter::fits_beside_nominated(cache, &state, nominated, &mut Vec::new())
    {
        return Decision::Bind { node: nominated.name.clone(), examined: 0 };
    }
    let mut search =
        Search { cache, state: &state, feasible: Vec::new(), reasons: Vec::new(), resolvable: Vec::new(), fault: None };
    let feasible_max = sample.feasible_max.max(1);
    let mut examined = 0;
    let named = cache.named_nodes(pod);
    if let Some(named) = &named {
        examined = named.len();
        named.iter().for_each(|node| search.examine(node, None));
        search.reasons.extend(std::iter::repeat_n(Reason::NotNamed, nodes.len() - named.len()));
    } else {
        prepared.eligible.resize(nodes.len(), false);
        for at in (sample.start..nodes.len()).chain(0..sample.start.min(nodes.len())) {
            examined += 1;
            if prepared.refusals.is_refused(at) {
                continue;
            }
            search.examine(&nodes[at], Some(&mut *prepared));
            if search.feasible.len() >= feasible_max || search.fault.is_some() {
                break;
            }
        }
    }
    let Search { feasible, reasons, mut resolvable, fault, .. } = search;
    if let Some(fault) = fault {
        let reasons = BTreeMap::from([(fault.into(), 0)]);
        return Decision::Unschedulable(FitError {
            nodes: nodes.len(),
            reasons,
            is_fault: true,
            ..FitError::default()
        });
    }
    let best = match feasible.as_slice() {
        [] => {
            let mut reasons = filter::count(&reasons);
            if named.is_none() {
                prepared.refusals.add_to(&mut reasons, &mut resolvable);
            }
            resolvable.sort_unstable();
            return Decision::Unschedulable(FitError { nodes: nodes.len(), reasons, resolvable, is_fault: false });
        }
        [only] => only,
        several => several[first_highest(&score::totals_with(cache, pod, several, &prepared.score_counts))],
    };
    Decision::Bind { node: best.name.clone(), examined }
}

/// The nodes that were examined for a pod.
struct Search<'a> {
    cache: &'a ClusterCache,
    state: &'a CycleState<'a>,
    feasible: Vec<&'a NodeInfo>,
    /// Why others do not fit.
    reasons: Vec<Reason<'a>>,
    /// Positions of those that may fit once pods have left them.
    resolvable: Vec<usize>,
    /// What has to be corrected before the pod gets any node.
    fault: Option<String>,
}

impl<'a> Search<'a> {
    /// Holds the pod against a node. Results that apply to all pods like it go to `prepared`.
    fn examine(&mut self, node: &'a NodeInfo, prepared: Option<&mut Prepared>) {
        let before = self.reasons.len();
        let is_eligible = prepared.as_ref().is_some_and(|prepared| prepared.eligible[node.at]);
        let outcome = filter::check(self.state, node, is_eligible, &mut self.reasons);
        if outcome == Outcome::Fits && filter::fits_with_nominated(self.cache, self.state, node, &mut self.reasons) {
            if let Some(prepared) = prepared {
                prepared.eligible[node.at] = true;
            }
            self.feasible.push(node);
            // Reasons are only needed if no node fits.
            self.reasons.clear();
            return;
        }
        let found = &self.reasons[before..];
        if let Some(Reason::DeviceFault(fault)) = found.last() {
            self.fault = Some(fault.clone());
        }
        let (is_resolvable, nodes) = (found.iter().all(Reason::is_resolvable), self.cache.nodes().len());
        let is_for_all = outcome == Outcome::RefusesTemplate;
        if is_for_all && prepared.is_some_and(|it| it.refusals.note(node.at, nodes, found, is_resolvable)) {
            self.reasons.truncate(before);
        } else if is_resolvable {
            self.resolvable.push(node.at);
        }
    }
}

/// Whether one node fits a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub node: Arc<str>,
    /// Why it does not fit; empty if it does.
    pub reasons: Vec<String>,
    /// `Some` if it fits.
    pub score: Option<NodeScore>,
}

/// The verdicts of all nodes: feasible nodes first, by descending score.
pub fn explain(cache: &ClusterCache, pod: &PodRequirements) -> Vec<Verdict> {
    let state = CycleState::of(cache, pod);
    let (mut feasible, mut unfit) = (Vec::new(), Vec::new());
    for node in cache.nodes() {
        let mut reasons = Vec::new();
        if filter::fits_beside_nominated(cache, &state, node, &mut reasons) {
            feasible.push(node);
        } else {
            let reasons = reasons.iter().map(Reason::to_string).collect();
            unfit.push(Verdict { node: node.name.clone(), reasons, score: None });
        }
    }
    let mut verdicts: Vec<_> = score::explain(cache, pod, &feasible)
        .into_iter()
        .zip(&feasible)
        .map(|(score, node)| Verdict { node: node.name.clone(), reasons: Vec::new(), score: Some(score) })
        .collect();
    verdicts.sort_by_key(|verdict| std::cmp::Reverse(verdict.score.as_ref().map(|score| score.total)));
    verdicts.append(&mut unfit);
    verdicts
}

/// Where copies of a pod would be bound.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Simulation {
    /// Number of copies by node.
    pub placements: BTreeMap<Arc<str>, u32>,
    /// Why the next copy would be unschedulable; `None` if all copies fit.
    pub fit_error: Option<FitError>,
}

/// Schedules copies of a pod one after another, until one is unschedulable.
pub fn simulate(cache: &mut ClusterCache, pod: &PodRequirements, copies: u32) -> Simulation {
    let (mut simulation, mut start) = (Simulation::default(), 0);
    let pod = cache.share_template(pod.clone());
    for copy in 0..copies {
        let mut pod = pod.clone();
        // No object can have such a name, so no pod in the cache is replaced.
        let name = format!("{} {copy}", pod.key.name).into();
        Arc::make_mut(&mut pod.info).key.name = name;
        match schedule(cache, &pod, NodeSample { start, ..NodeSample::default() }) {
            Decision::Bind { node, examined } => {
                start = (start + examined + 1) % cache.nodes().len().max(1);
                cache.assume(&pod, &node);
                *simulation.placements.entry(node).or_default() += 1;
            }
            Decision::Unschedulable(error) => {
                simulation.fit_error = Some(error);
                break;
            }
        }
    }
    simulation
}

fn first_highest(totals: &[i64]) -> usize {
    let mut best = 0;
    for (at, total) in totals.iter().enumerate() {
        if *total > totals[best] {
            best = at;
        }
    }
    best
}

#[cfg(test)]
#[path = "schedule_tests.rs"]
mod tests;
