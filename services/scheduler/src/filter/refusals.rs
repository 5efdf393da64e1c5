//! [`Refusals`]: which nodes refuse the pods of a template, and why, by rules that look at one node alone.

use std::{
    collections::BTreeMap,
    fmt::{Display, Write},
};

use super::CodedReason;

#[derive(Clone, Debug, Default)]
pub struct Refusals {
    /// By the node's position: one more than the index of the refusal; 0 if nothing is known.
    nodes: Vec<u16>,
    known: Vec<FilterFailure>,
    /// To write reasons to, before they are compared.
    scratch: String,
}

#[derive(Clone, Debug)]
struct FilterFailure {
    /// One reason a line.
    text: String,
    reasons: Vec<CodedReason>,
    is_resolvable: bool,
}

impl Refusals {
    pub fn is_refused(&self, node: usize) -> bool {
        self.nodes.get(node).is_some_and(|refusal| *refusal > 0)
    }

    /// The node or its pods have changed.
    pub fn forget(&mut self, node: usize) {
        if let Some(refusal) = self.nodes.get_mut(node) {
            *refusal = 0;
        }
    }

    /// Notes why a node refuses. Returns false if there are too many different reasons to keep.
    pub fn note(
        &mut self,
        node: usize,
        nodes: usize,
        reasons: &[impl Display + Clone + Into<CodedReason>],
        is_resolvable: bool,
    ) -> bool {
        self.scratch.clear();
        reasons.iter().for_each(|reason| _ = writeln!(self.scratch, "{reason}"));
        let is_same = |known: &FilterFailure| known.text == self.scratch && known.is_resolvable == is_resolvable;
        let at = self.known.iter().position(is_same).unwrap_or_else(|| {
            let reasons = reasons.iter().cloned().map(Into::into).collect();
            self.known.push(FilterFailure { text: self.scratch.clone(), reasons, is_resolvable });
            self.known.len() - 1
        });
        let Ok(refusal) = u16::try_from(at + 1) else {
            self.known.pop();
            return false;
        };
        if self.nodes.len() < nodes {
            self.nodes.resize(nodes, 0);
        }
        self.nodes[node] = refusal;
        true
    }

    /// Adds the number of nodes by reason, and the nodes that may fit once pods have left them.
    pub fn add_to(&self, reasons: &mut BTreeMap<CodedReason, usize>, resolvable: &mut Vec<usize>) {
        let mut counts = vec![0; self.known.len()];
        for (node, refusal) in self.nodes.iter().enumerate().filter(|(_, refusal)| **refusal > 0) {
            let at = usize::from(*refusal) - 1;
            counts[at] += 1;
            if self.known[at].is_resolvable {
                resolvable.push(node);
            }
        }
        for (refusal, count) in self.known.iter().zip(counts).filter(|(_, count)| *count > 0) {
            refusal.reasons.iter().for_each(|reason| *reasons.entry(reason.clone()).or_default() += count);
        }
    }
}
