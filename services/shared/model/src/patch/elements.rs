//! Matches the elements of two lists by their keys.
//!
//! The merge key alone may be ambiguous: a port may serve UDP and TCP, an env variable may be declared twice. Then the keys
//! of server-side apply (`x-kubernetes-list-map-keys`) decide, and after them the position.

use std::collections::{HashMap, HashSet, VecDeque};

use serde_json::Value;

/// The fields that identify the elements of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElementKeys {
    /// The key of strategic merge patches.
    pub merge_key: &'static str,
    /// The keys of server-side apply; empty if it replaces the list.
    pub map_keys: &'static [String],
}

/// For each element the index of the matching element in another list.
pub type Counterparts = Vec<Option<usize>>;

impl ElementKeys {
    /// Finds the stored element that each element of a patch changes.
    ///
    /// An element of a patch may lack all fields but the merge key, or change them. So elements that match in all keys are
    /// paired first, then those with the same merge key, in order.
    pub fn changed_by(self, patch: &[&Value], stored: &[Value]) -> Counterparts {
        let mut exact = Positions::new(stored, |element| self.identity(element));
        let mut found: Counterparts = patch
            .iter()
            .map(|element| if self.is_identified(element) { exact.take(&self.identity(element)) } else { None })
            .collect();
        if found.iter().all(Option::is_some) {
            return found;
        }
        let mut is_taken = vec![false; stored.len()];
        found.iter().flatten().for_each(|at| is_taken[*at] = true);
        let mut alike = Positions::new(stored, |element| text_of(element, self.merge_key));
        for (element, counterpart) in patch.iter().zip(&mut found).filter(|(_, counterpart)| counterpart.is_none()) {
            let key = text_of(element, self.merge_key);
            *counterpart = std::iter::from_fn(|| alike.take(&key)).find(|at| !is_taken[*at]);
        }
        found
    }

    /// Matches complete elements by all keys.
    pub fn counterparts(self, declared: &[Value], others: &[Value]) -> Counterparts {
        let mut positions = Positions::new(others, |element| self.identity(element));
        declared.iter().map(|element| positions.take(&self.identity(element))).collect()
    }

    /// Whether several elements have the same merge key.
    pub fn are_ambiguous(self, list: &[Value]) -> bool {
        let mut seen = HashSet::new();
        !list.iter().all(|element| seen.insert(text_of(element, self.merge_key)))
    }

    /// Removes the elements that `$patch: delete` names: the one that matches in all keys, otherwise all with the same merge
    /// key.
    pub fn without(self, deletions: &[&Value], mut stored: Vec<Value>) -> Vec<Value> {
        if deletions.is_empty() {
            return stored;
        }
        let identities: HashSet<String> = stored.iter().map(|element| self.identity(element)).collect();
        let is_exact = |deletion: &Value| self.is_identified(deletion) && identities.contains(&self.identity(deletion));
        let (exact, alike): (Vec<&Value>, Vec<&Value>) = deletions.iter().partition(|deletion| is_exact(deletion));
        let exact: HashSet<String> = exact.into_iter().map(|deletion| self.identity(deletion)).collect();
        let alike: HashSet<String> = alike.into_iter().map(|deletion| text_of(deletion, self.merge_key)).collect();
        let is_gone = |element: &Value| {
            exact.contains(&self.identity(element)) || alike.contains(&text_of(element, self.merge_key))
        };
        stored.retain(|element| !is_gone(element));
        stored
    }

    fn other_keys(self) -> impl Iterator<Item = &'static str> {
        self.map_keys.iter().map(String::as_str).filter(move |key| *key != self.merge_key)
    }

    fn is_identified(self, element: &Value) -> bool {
        self.other_keys().all(|key| element.get(key).is_some_and(|value| !value.is_null()))
    }

    fn identity(self, element: &Value) -> String {
        let mut identity = text_of(element, self.merge_key);
        for key in self.other_keys() {
            identity.push(' ');
            identity.push_str(&text_of(element, key));
        }
        identity
    }
}

/// A key's value as JSON text. A missing protocol is TCP.
pub fn text_of(element: &Value, key: &str) -> String {
    match element.as_object().and_then(|fields| objects::json::field(fields, key)).filter(|value| !value.is_null()) {
        Some(value) => serde_json::to_string(value).unwrap_or_default(),
        None if key == "protocol" => "\"TCP\"".to_owned(),
        None => String::new(),
    }
}

/// Indices of elements by key. Each index is returned once, in order.
struct Positions(HashMap<String, VecDeque<usize>>);

impl Positions {
    fn new(list: &[Value], text: impl Fn(&Value) -> String) -> Self {
        let mut positions: HashMap<String, VecDeque<usize>> = HashMap::new();
        for (at, element) in list.iter().enumerate() {
            positions.entry(text(element)).or_default().push_back(at);
        }
        Self(positions)
    }

    fn take(&mut self, text: &str) -> Option<usize> {
        self.0.get_mut(text)?.pop_front()
    }
}
