//! [`FieldSet`]: paths of fields as a tree, and the set operations on it.

use std::cmp::Ordering;

use proto::codec::abridged;

use super::element::PathElement;

/// A set of paths. A path may be in the set while paths below it are not, and the other way round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldSet<'a> {
    /// Ordered by element. Each is a member, or has members below it.
    nodes: Vec<Node<'a>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Node<'a> {
    pub element: PathElement<'a>,
    /// The path that ends here is in the set.
    pub is_member: bool,
    pub children: FieldSet<'a>,
}

impl Node<'_> {
    fn is_empty(&self) -> bool {
        !self.is_member && self.children.is_empty()
    }
}

impl<'a> FieldSet<'a> {
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    pub(super) fn nodes(&self) -> &[Node<'a>] {
        &self.nodes
    }

    /// The caller must not change the elements, or empty a node.
    pub(super) fn nodes_mut(&mut self) -> &mut [Node<'a>] {
        &mut self.nodes
    }

    fn position(&self, element: &PathElement<'_>) -> Result<usize, usize> {
        self.nodes.binary_search_by(|node| node.element.cmp(element))
    }

    pub(super) fn node(&self, element: &PathElement<'_>) -> Option<&Node<'a>> {
        self.position(element).ok().map(|at| &self.nodes[at])
    }

    pub fn contains(&self, path: &[PathElement<'_>]) -> bool {
        match path {
            [] => false,
            [last] => self.node(last).is_some_and(|node| node.is_member),
            [first, rest @ ..] => self.node(first).is_some_and(|node| node.children.contains(rest)),
        }
    }

    /// The set of one path.
    pub(super) fn of_path(path: &[PathElement<'a>]) -> Self {
        let mut set = Self::default();
        if let [first, rest @ ..] = path {
            set.add(first.clone(), rest.is_empty(), Self::of_path(rest));
        }
        set
    }

    /// The set of nodes in any order. Those of one element are united.
    pub(super) fn of_nodes(mut nodes: Vec<Node<'a>>) -> Self {
        nodes.retain(|node| !node.is_empty());
        if nodes.is_sorted_by(|a, b| a.element < b.element) {
            return Self { nodes };
        }
        nodes.sort_by(|a, b| a.element.cmp(&b.element));
        let (mut united, mut nodes) = (Vec::new(), nodes.into_iter().peekable());
        while let Some(mut node) = nodes.next() {
            let mut children = node.children.nodes;
            while let Some(same) = nodes.next_if(|next| next.element == node.element) {
                node.is_member |= same.is_member;
                children.extend(same.children.nodes);
            }
            node.children = Self::of_nodes(children);
            united.push(node);
        }
        Self { nodes: united }
    }

    /// The union of many sets, at the cost of their sizes together.
    pub(super) fn union_of<'s>(sets: impl IntoIterator<Item = &'s Self>) -> Self
    where
        'a: 's,
    {
        Self::of_nodes(sets.into_iter().flat_map(|set| &set.nodes).cloned().collect())
    }

    /// Adds an element with what is below it. For elements in their order: any other one shifts those behind it.
    pub(super) fn add(&mut self, element: PathElement<'a>, is_member: bool, children: FieldSet<'a>) {
        let node = Node { element, is_member, children };
        if node.is_empty() {
            return;
        }
        if self.nodes.last().is_none_or(|last| last.element < node.element) {
            self.nodes.push(node);
            return;
        }
        match self.position(&node.element) {
            Ok(at) => {
                let present = &mut self.nodes[at];
                present.is_member |= node.is_member;
                present.children = present.children.union(&node.children);
            }
            Err(at) => self.nodes.insert(at, node),
        }
    }

    /// Like [`Self::union`], but reuses the memory of both sets.
    pub(super) fn into_union(mut self, other: Self) -> Self {
        if self.is_empty() {
            return other;
        }
        let known = self.nodes.len();
        for node in other.nodes {
            match self.nodes[..known].binary_search_by(|present| present.element.cmp(&node.element)) {
                Ok(at) => {
                    let present = &mut self.nodes[at];
                    present.is_member |= node.is_member;
                    present.children = std::mem::take(&mut present.children).into_union(node.children);
                }
                Err(_) => self.nodes.push(node),
            }
        }
        self.nodes.sort_unstable_by(|a, b| a.element.cmp(&b.element));
        self
    }

    pub fn union(&self, other: &Self) -> Self {
        if other.is_empty() {
            return self.clone();
        }
        let mut nodes = Vec::with_capacity(self.nodes.len().max(other.nodes.len()));
        let (mut left, mut right) = (self.nodes.iter().peekable(), other.nodes.iter().peekable());
        while let (Some(a), Some(b)) = (left.peek(), right.peek()) {
            match a.element.cmp(&b.element) {
                Ordering::Less => nodes.extend(left.next().cloned()),
                Ordering::Greater => nodes.extend(right.next().cloned()),
                Ordering::Equal => {
                    nodes.push(Node {
                        element: a.element.clone(),
                        is_member: a.is_member || b.is_member,
                        children: a.children.union(&b.children),
                    });
                    left.next();
                    right.next();
                }
            }
        }
        nodes.extend(left.cloned());
        nodes.extend(right.cloned());
        Self { nodes }
    }

    /// The paths that are in both sets.
    pub fn intersection(&self, other: &FieldSet<'_>) -> Self {
        self.combined(other, |node, other| {
            let other = other?;
            Some((node.is_member && other.is_member, node.children.intersection(&other.children)))
        })
    }

    /// The paths that are not in the other set. A path stays if only paths above or below it are in the other.
    pub fn difference(&self, other: &FieldSet<'_>) -> Self {
        self.combined(other, |node, other| {
            Some(match other {
                Some(other) => (node.is_member && !other.is_member, node.children.difference(&other.children)),
                None => (node.is_member, node.children.clone()),
            })
        })
    }

    fn combined(
        &self,
        other: &FieldSet<'_>,
        choose: impl Fn(&Node<'a>, Option<&Node<'_>>) -> Option<(bool, Self)>,
    ) -> Self {
        let nodes = self.nodes.iter().filter_map(|node| {
            let (is_member, children) = choose(node, other.node(&node.element))?;
            Some(Node { element: node.element.clone(), is_member, children }).filter(|node| !node.is_empty())
        });
        Self { nodes: nodes.collect() }
    }

    /// Whether some path is in both sets.
    pub fn intersects(&self, other: &FieldSet<'_>) -> bool {
        let (few, many) = if self.nodes.len() < other.nodes.len() { (self, other) } else { (other, self) };
        few.nodes.iter().any(|node| {
            many.node(&node.element)
                .is_some_and(|found| (node.is_member && found.is_member) || node.children.intersects(&found.children))
        })
    }

    /// Whether all paths of the other set are in this one.
    pub fn includes(&self, other: &FieldSet<'_>) -> bool {
        other.nodes.iter().all(|node| {
            self.node(&node.element)
                .is_some_and(|found| (found.is_member || !node.is_member) && found.children.includes(&node.children))
        })
    }

    /// Removes the paths at and below an element.
    pub(super) fn remove(&mut self, element: &PathElement<'_>) {
        if let Ok(at) = self.position(element) {
            self.nodes.remove(at);
        }
    }

    /// Changes the node of an element, and removes it if nothing is left of it.
    pub(super) fn change(&mut self, element: &PathElement<'_>, change: impl FnOnce(&mut Node<'a>)) {
        if let Ok(at) = self.position(element) {
            change(&mut self.nodes[at]);
            if self.nodes[at].is_empty() {
                self.nodes.remove(at);
            }
        }
    }

    /// All paths: those of one level first, then those below each.
    pub fn paths(&self) -> Vec<Vec<PathElement<'a>>> {
        let (mut paths, mut prefix) = (Vec::new(), Vec::new());
        self.collect_paths(&mut prefix, &mut paths);
        paths
    }

    fn collect_paths(&self, prefix: &mut Vec<PathElement<'a>>, paths: &mut Vec<Vec<PathElement<'a>>>) {
        for node in self.nodes.iter().filter(|node| node.is_member) {
            paths.push(prefix.iter().chain([&node.element]).cloned().collect());
        }
        for node in &self.nodes {
            prefix.push(node.element.clone());
            node.children.collect_paths(prefix, paths);
            prefix.pop();
        }
    }

    /// The first paths as messages have them, in the order of [`FieldSet::paths`].
    pub(super) fn shown_paths(&self, count_max: usize) -> Vec<String> {
        let mut shown = Vec::new();
        self.show_paths("", count_max, &mut shown);
        shown
    }

    fn show_paths(&self, prefix: &str, count_max: usize, shown: &mut Vec<String>) {
        let path = |node: &Node<'a>| format!("{prefix}{}", abridged(&node.element.to_string()));
        let room = count_max.saturating_sub(shown.len());
        shown.extend(self.nodes.iter().filter(|node| node.is_member).take(room).map(path));
        for node in &self.nodes {
            if !node.children.is_empty() && shown.len() < count_max {
                node.children.show_paths(&path(node), count_max, shown);
            }
        }
    }

    pub fn into_owned(self) -> FieldSet<'static> {
        let owned = |node: Node<'a>| Node {
            element: node.element.into_owned(),
            is_member: node.is_member,
            children: node.children.into_owned(),
        };
        FieldSet { nodes: self.nodes.into_iter().map(owned).collect() }
    }
}
