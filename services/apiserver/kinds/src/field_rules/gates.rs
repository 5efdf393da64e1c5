//! Fields that Kubernetes drops because their feature gate is off. Follows the `dropDisabledFields` of its kinds.
//!
//! A field that Forestay does not implement is dropped in the same way, as if it had its own gate.

use std::sync::LazyLock;

use proto::{
    codec::{Cardinality, Field},
    wire::Value,
};

use super::tree::{Branch, Path, Tree, fields, put_bytes};
use crate::{AnyObject, Draft, warnings};

static TREE: LazyLock<Tree> = LazyLock::new(|| Tree::new(|rules| rules.unsupported || !rules.feature_gate.is_empty()));

#[derive(Clone, Copy, PartialEq)]
enum FeatureGate {
    Named(&'static str),
    /// Identified by its address in the schema, because names such as `mode` are not unique.
    Unsupported(*const Field),
}

impl FeatureGate {
    fn of(branch: &'static Branch) -> Option<Self> {
        let rules = branch.rules.as_ref()?;
        Some(if rules.unsupported { Self::Unsupported(branch.field) } else { Self::Named(&rules.feature_gate) })
    }
}

/// An encoded object without some fields.
pub(crate) struct Pruned {
    pub raw: Vec<u8>,
    /// One for each gate, which names its first field.
    pub warnings: Vec<String>,
}

/// Whether an encoded object has a field whose gate is off.
pub(crate) fn has_gated_fields(message: &str, raw: &[u8]) -> bool {
    TREE.root(message).is_some_and(|root| has_any(root, raw))
}

fn has_any(branches: &[Branch], message: &[u8]) -> bool {
    fields(message).any(|field| {
        let Some(branch) = branches.iter().find(|branch| branch.field.number == field.number) else { return false };
        branch.rules.is_some()
            || matches!((TREE.below(branch), field.value), (Some(inner), Value::Bytes(value)) if has_any(inner, value))
    })
}

/// The object without the fields of gates that the stored object does not use; `None` if it has no such field.
pub(crate) fn without_gated_fields(message: &str, new: &Draft, old: Option<&dyn AnyObject>) -> Option<Pruned> {
    let root = TREE.root(message)?;
    if !has_any(root, new.sent().map_or_else(|| new.encoded(), |sent| &sent[..])) {
        return None;
    }
    let raw = new.encoded();
    let mut walk = Walk::default();
    let mut pruned = walk.pruned(root, raw, &Path::Root)?;
    if let Some(old) = old {
        let mut stored = Walk::default();
        stored.pruned(root, &old.encode(), &Path::Root);
        walk = Walk { kept: stored.dropped.into_iter().map(|(gate, _)| gate).collect(), dropped: Vec::new() };
        pruned = walk.pruned(root, raw, &Path::Root)?;
    }
    let warning = |(gate, field): (FeatureGate, String)| match gate {
        FeatureGate::Named(gate) => {
            format!("{field}: is ignored because it requires the feature gate {gate}, which is disabled")
        }
        FeatureGate::Unsupported(_) => warnings::unsupported_field(&field),
    };
    Some(Pruned { raw: pruned, warnings: walk.dropped.into_iter().map(warning).collect() })
}

#[derive(Default)]
struct Walk {
    /// Gates whose fields stay.
    kept: Vec<FeatureGate>,
    /// Gates whose fields were dropped, each with the first of them.
    dropped: Vec<(FeatureGate, String)>,
}

impl Walk {
    /// `None` if nothing is dropped.
    fn pruned(&mut self, branches: &'static [Branch], message: &[u8], parent: &Path<'_>) -> Option<Vec<u8>> {
        let (mut out, mut previous, mut index) = (Vec::with_capacity(message.len()), 0, 0);
        for field in fields(message) {
            index = if field.number == previous { index + 1 } else { 0 };
            previous = field.number;
            let Some(branch) = branches.iter().find(|branch| branch.field.number == field.number) else {
                out.extend_from_slice(field.bytes);
                continue;
            };
            let path = Path::Field(parent, branch.field);
            if let Some(gate) = FeatureGate::of(branch).filter(|gate| !self.kept.contains(gate)) {
                if !self.dropped.iter().any(|(known, _)| *known == gate) {
                    self.dropped.push((gate, path.to_string()));
                }
                continue;
            }
            let changed = match (TREE.below(branch), field.value, branch.field.cardinality) {
                (Some(inner), Value::Bytes(value), Cardinality::List) => {
                    self.pruned(inner, value, &Path::Index(&path, index))
                }
                (Some(inner), Value::Bytes(value), Cardinality::Single | Cardinality::Optional) => {
                    self.pruned(inner, value, &path)
                }
                _ => None,
            };
            match changed {
                Some(value) => put_bytes(field.number, &value, &mut out),
                None => out.extend_from_slice(field.bytes),
            }
        }
        (out.len() < message.len()).then_some(out)
    }
}
