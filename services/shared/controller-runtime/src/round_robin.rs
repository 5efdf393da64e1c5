//! [`RoundRobin`]: a queue whose flows take turns. Each flow is first in, first out. Pure.

use std::collections::{HashMap, VecDeque};

pub(crate) struct RoundRobin<K> {
    flow_of: fn(&K) -> &str,
    /// No flow is empty.
    flows: HashMap<String, VecDeque<K>>,
    turns: VecDeque<String>,
}

impl<K> RoundRobin<K> {
    pub(crate) fn new(flow_of: fn(&K) -> &str) -> Self {
        Self { flow_of, flows: HashMap::new(), turns: VecDeque::new() }
    }

    pub(crate) fn push_back(&mut self, key: K) {
        let flow = (self.flow_of)(&key);
        if let Some(keys) = self.flows.get_mut(flow) {
            return keys.push_back(key);
        }
        let flow = flow.to_owned();
        self.turns.push_back(flow.clone());
        self.flows.insert(flow, VecDeque::from([key]));
    }

    pub(crate) fn pop_front(&mut self) -> Option<K> {
        let flow = self.turns.pop_front()?;
        let keys = self.flows.get_mut(&flow)?;
        let key = keys.pop_front();
        if keys.is_empty() {
            self.flows.remove(&flow);
        } else {
            self.turns.push_back(flow);
        }
        key
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.turns.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_flow_delays_another_by_one_key() {
        let mut queue = RoundRobin::<&'static str>::new(|key| &key[..1]);
        for key in ["a1", "a2", "a3", "a4", "b1", "b2"] {
            queue.push_back(key);
        }
        assert_eq!(std::iter::from_fn(|| queue.pop_front()).collect::<Vec<_>>(), ["a1", "b1", "a2", "b2", "a3", "a4"]);
        assert!(queue.is_empty());
    }
}
