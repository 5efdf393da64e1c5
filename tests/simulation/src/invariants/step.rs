//! What all checks use: typed views of a transaction, and the way to fail.

use objects::meta::{controller_of, is_controlled_by};
use proto::{Kind, Resource};

use crate::history::{State, Transaction, Violation, key};

pub(super) type Verdict = Result<(), Violation>;

/// A transaction, and the state after it.
#[derive(Clone, Copy)]
pub(super) struct Step<'a> {
    pub transaction: &'a Transaction,
    pub state: &'a State,
}

impl<'a> Step<'a> {
    /// Objects before and after.
    pub fn changes<K: Kind>(self) -> impl Iterator<Item = (Option<&'a K>, Option<&'a K>)> {
        self.transaction.changes.iter().filter_map(|change| {
            let before = change.before.as_ref().and_then(|stored| stored.get::<K>());
            let after = change.after.as_ref().and_then(|stored| stored.get::<K>());
            before.or(after).map(|_| (before, after))
        })
    }

    pub fn written<K: Kind>(self) -> impl Iterator<Item = &'a K> {
        self.changes().filter_map(|(_, after)| after)
    }

    pub fn created<K: Kind>(self) -> impl Iterator<Item = &'a K> {
        self.changes::<K>().filter_map(|(before, after)| after.filter(|_| before.is_none()))
    }
}

pub(super) fn in_namespace<'a, K: Resource>(state: &'a State, namespace: &'a str) -> impl Iterator<Item = &'a K> {
    state.all::<K>().filter(move |object| object.meta().namespace == namespace)
}

pub(super) fn dependents<'a, K: Resource>(state: &'a State, owner: &'a impl Kind) -> Vec<&'a K> {
    state.all::<K>().filter(|object| is_controlled_by(object.meta(), &owner.meta().uid)).collect()
}

/// The controller of an object, if it exists and is a `K`.
pub(super) fn owner<'a, K: Resource>(state: &'a State, dependent: &impl Kind) -> Option<&'a K> {
    let reference = controller_of(dependent.meta())?;
    state.get::<K>(&dependent.meta().namespace, &reference.name).filter(|owner| owner.meta().uid == reference.uid)
}

/// As the API counts.
pub(super) fn count(objects: impl Iterator) -> i32 {
    i32::try_from(objects.count()).unwrap_or(i32::MAX)
}

/// Its report shows the object's namespace, or else its kind.
pub(super) fn violation<K: Resource>(invariant: &'static str, object: &K, problem: &str) -> Violation {
    let meta = object.meta();
    let related = if K::NAMESPACED { format!("/{}/", meta.namespace) } else { key::<K>("", "") };
    Violation { invariant, message: format!("{} {} {problem}", K::KIND, objects::meta::key(meta)), keys: vec![related] }
}

/// `require!(condition, invariant, object, problem)` returns a violation unless the condition holds.
macro_rules! require {
    ($condition:expr, $invariant:expr, $object:expr, $($problem:tt)+) => {{
        let holds: bool = $condition;
        if !holds {
            return Err($crate::invariants::step::violation($invariant, $object, &format!($($problem)+)));
        }
    }};
}
pub(super) use require;
