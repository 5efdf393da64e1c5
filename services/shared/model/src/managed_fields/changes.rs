//! [`Changes`]: what differs between two states of an object, as paths.

use smallvec::SmallVec;

use super::{element::PathElement, set::FieldSet};

/// The paths that an update adds, modifies and removes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes<'a> {
    pub added: FieldSet<'a>,
    pub modified: FieldSet<'a>,
    pub removed: FieldSet<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Added,
    Modified,
    Removed,
}

impl Change {
    /// The change of a value that only one state has.
    pub fn of_presence(before: bool, after: bool) -> Option<Self> {
        match (before, after) {
            (false, true) => Some(Self::Added),
            (true, false) => Some(Self::Removed),
            _ => None,
        }
    }
}

/// Fields of the metadata that belong to the system, so that nobody owns them.
const SYSTEM_METADATA: &[&str] = &[
    "name",
    "namespace",
    "creationTimestamp",
    "selfLink",
    "uid",
    "clusterName",
    "generation",
    "managedFields",
    "resourceVersion",
];

/// Removes what nobody owns: apiVersion, kind and system metadata, and the fields that this request does not write.
pub(super) fn without_system_fields<'a>(mut set: FieldSet<'a>, unwritten: &[&str]) -> FieldSet<'a> {
    for name in ["apiVersion", "kind"].iter().chain(unwritten) {
        match name.split_once('.') {
            Some((outer, inner)) => set.change(&PathElement::field(outer), |outer| {
                outer.children.remove(&PathElement::field(inner));
            }),
            None => set.remove(&PathElement::field(name)),
        }
    }
    set.change(&PathElement::field("metadata"), |metadata| {
        metadata.is_member = false;
        for name in SYSTEM_METADATA {
            metadata.children.remove(&PathElement::field(name));
        }
    });
    set
}

impl<'a> Changes<'a> {
    pub fn is_empty(&self) -> bool {
        self.added.is_empty() && self.modified.is_empty() && self.removed.is_empty()
    }

    /// The paths that have a new value.
    pub fn written(&self) -> FieldSet<'a> {
        self.added.union(&self.modified)
    }

    /// Removes what nobody owns: apiVersion, kind and system metadata. `unwritten`: fields that this request does not write,
    /// such as the status in an update of the object itself.
    pub fn without_system_fields(self, unwritten: &[&str]) -> Self {
        Self {
            added: without_system_fields(self.added, unwritten),
            modified: without_system_fields(self.modified, unwritten),
            removed: without_system_fields(self.removed, unwritten),
        }
    }

    /// Records the change of a value, and the changes within it.
    pub(super) fn add(&mut self, element: PathElement<'a>, own: Option<Change>, within: Self) {
        let parts = [
            (&mut self.added, own == Some(Change::Added), within.added),
            (&mut self.modified, own == Some(Change::Modified), within.modified),
            (&mut self.removed, own == Some(Change::Removed), within.removed),
        ];
        let mut parts = parts.into_iter().filter(|(_, is_member, below)| *is_member || !below.is_empty());
        let Some((set, is_member, below)) = parts.next() else { return };
        parts.for_each(|(set, is_member, below)| set.add(element.clone(), is_member, below));
        set.add(element, is_member, below);
    }

    pub fn into_owned(self) -> Changes<'static> {
        Changes {
            added: self.added.into_owned(),
            modified: self.modified.into_owned(),
            removed: self.removed.into_owned(),
        }
    }
}

/// The changes within a value, and that of the value itself.
pub(super) type Compared<'a> = (Changes<'a>, Option<Change>);

/// The two states of a list's elements, by path element.
pub(super) struct Elements<'a, T>(SmallVec<[(PathElement<'a>, State, T); 8]>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    Before,
    After,
}

impl<'a, T: Copy + PartialEq> Elements<'a, T> {
    pub fn new() -> Self {
        Self(SmallVec::new())
    }

    pub fn push(&mut self, element: PathElement<'a>, state: State, value: T) {
        self.0.push((element, state, value));
    }

    /// Compares elements with equal keys by `compare`. Duplicates have one owner together.
    pub fn changes<E>(
        mut self,
        mut compare: impl FnMut(Option<T>, Option<T>) -> Result<Compared<'a>, E>,
    ) -> Result<Changes<'a>, E> {
        self.0.sort_by(|a, b| (&a.0, a.1).cmp(&(&b.0, b.1)));
        let mut changes = Changes::default();
        for same in self.0.chunk_by_mut(|a, b| a.0 == b.0) {
            let element = std::mem::replace(&mut same[0].0, PathElement::Index(0));
            let (before, after) = same.split_at(same.partition_point(|(_, state, _)| *state == State::Before));
            let first = |states: &[(PathElement<'a>, State, T)]| states.first().map(|(.., value)| *value);
            let (old, new, duplicates) = match (before.len(), after.len()) {
                (0 | 1, 0 | 1) => (first(before), first(after), None),
                (0 | 1, _) => (first(before), None, Some(Change::Added)),
                (_, 0 | 1) => (None, first(after), Some(Change::Removed)),
                _ => {
                    let values = |states: &[(PathElement<'a>, State, T)]| -> Vec<T> {
                        states.iter().map(|(.., value)| *value).collect()
                    };
                    (None, None, (values(before) != values(after)).then_some(Change::Modified))
                }
            };
            if duplicates.is_some() {
                changes.add(element.clone(), duplicates, Changes::default());
            }
            if old.is_some() || new.is_some() {
                let (within, own) = compare(old, new)?;
                changes.add(element, own, within);
            }
        }
        Ok(changes)
    }
}
