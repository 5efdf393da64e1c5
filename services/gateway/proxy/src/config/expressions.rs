//! Shares compiled expressions between routes, and bounds their memory in total and for each namespace.

use std::{collections::HashMap, sync::Arc};

use gateway_table::{Expression, compile_regex};

use super::Invalid;

#[derive(Default)]
pub(super) struct Expressions {
    /// By pattern, with the namespace that used it first.
    compiled: HashMap<String, (Arc<Expression>, String)>,
    bytes_by_namespace: HashMap<String, usize>,
    bytes_max: usize,
    /// Counts the expressions for which there was no room.
    pub refusals: usize,
}

impl Expressions {
    pub fn prune(&mut self, bytes_max: usize) {
        for (_, (unused, namespace)) in
            self.compiled.extract_if(|_, (expression, _)| Arc::strong_count(expression) == 1)
        {
            self.bytes_by_namespace.entry(namespace).and_modify(|bytes| *bytes -= unused.memory_bytes());
        }
        self.bytes_by_namespace.retain(|_, bytes| *bytes > 0);
        self.bytes_max = bytes_max;
    }

    /// A namespace may hold four times what is still free, so it always leaves room for smaller ones.
    pub fn has_room(&self, namespace: &str) -> bool {
        let free = self.bytes_max.saturating_sub(self.bytes_by_namespace.values().sum());
        self.bytes_by_namespace.get(namespace).map_or(0, |bytes| bytes / 4) < free
    }

    pub fn get(&mut self, namespace: &str, pattern: &str) -> Result<Arc<Expression>, Invalid> {
        if let Some((expression, _)) = self.compiled.get(pattern) {
            return Ok(expression.clone());
        }
        if !self.has_room(namespace) {
            self.refusals += 1;
            return Err(
                "its namespace has no memory left for regular expressions; remove some, or raise gateway-memory-limit"
                    .into(),
            );
        }
        let expression = Arc::new(compile_regex(pattern)?);
        *self.bytes_by_namespace.entry(namespace.to_owned()).or_default() += expression.memory_bytes();
        self.compiled.insert(pattern.to_owned(), (expression.clone(), namespace.to_owned()));
        Ok(expression)
    }
}
