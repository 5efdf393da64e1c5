//! The node graph's record of a pod. It is compact, because there is one for every bound pod in the cluster.

use std::{
    borrow::Borrow,
    hash::{Hash, Hasher},
    sync::Arc,
};

use apiserver_request::named::Named;

use super::references::UsedObject;

/// Compared and hashed by namespace and name. Clones share the record.
#[derive(Clone)]
pub(super) struct BoundPod(Arc<Record>);

struct Record {
    /// Namespace, name and uid, concatenated.
    text: Box<str>,
    name_start: usize,
    uid_start: usize,
    node: Arc<str>,
    uses: Box<[Arc<UsedObject>]>,
}

impl BoundPod {
    pub(super) fn new(namespace: &str, name: &str, uid: &str, node: Arc<str>, uses: Vec<Arc<UsedObject>>) -> Self {
        let text = [namespace, name, uid].concat().into_boxed_str();
        let (name_start, uid_start) = (namespace.len(), namespace.len() + name.len());
        Self(Arc::new(Record { text, name_start, uid_start, node, uses: uses.into_boxed_slice() }))
    }

    pub(super) fn uid(&self) -> &str {
        &self.0.text[self.0.uid_start..]
    }

    pub(super) fn node(&self) -> &str {
        &self.0.node
    }

    pub(super) fn uses(&self) -> &[Arc<UsedObject>] {
        &self.0.uses
    }
}

impl Named for BoundPod {
    fn parts(&self) -> (&str, &str) {
        self.0.text[..self.0.uid_start].split_at(self.0.name_start)
    }
}

impl<'a> Borrow<dyn Named + 'a> for BoundPod {
    fn borrow(&self) -> &(dyn Named + 'a) {
        self
    }
}

impl Hash for BoundPod {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.parts().hash(state);
    }
}

impl PartialEq for BoundPod {
    fn eq(&self, other: &Self) -> bool {
        self.parts() == other.parts()
    }
}

impl Eq for BoundPod {}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn pod_takes_one_word_in_a_set_and_is_found_by_namespace_and_name() {
        assert_eq!(size_of::<BoundPod>(), size_of::<usize>());
        let pods = HashSet::from([BoundPod::new("ab", "c", "uid", "node".into(), Vec::new())]);
        let found = pods.get(&("ab", "c") as &dyn Named).unwrap();
        assert_eq!((found.uid(), found.node()), ("uid", "node"));
        assert!(!pods.contains(&("a", "bc") as &dyn Named));
    }
}
