//! A dataplane without a kernel: it stores the rules, for tests and hollow nodes.

use std::sync::Arc;

use async_trait::async_trait;
use tokio::sync::watch;

use crate::{dataplane::Dataplane, diff::Changes, rules::RuleSet};

/// The current rules of a recording proxy. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Recording(Arc<watch::Sender<RuleSet>>);

impl Recording {
    pub fn rules(&self) -> RuleSet {
        self.0.borrow().clone()
    }

    /// Waits until the rules meet a condition.
    pub async fn until(&self, is_met: impl FnMut(&RuleSet) -> bool) -> RuleSet {
        let mut rules = self.0.subscribe();
        rules.wait_for(is_met).await.map(|rules| rules.clone()).expect("the sender lives in this handle")
    }
}

#[async_trait]
impl Dataplane for Recording {
    fn name(&self) -> &'static str {
        "recording"
    }

    async fn rebuild(&mut self, rules: &RuleSet) -> anyhow::Result<()> {
        self.0.send_replace(rules.clone());
        Ok(())
    }

    async fn apply(&mut self, changes: &Changes) -> anyhow::Result<()> {
        self.0.send_modify(|rules| changes.apply_to(rules));
        Ok(())
    }

    async fn remove(&mut self) -> anyhow::Result<()> {
        self.0.send_replace(RuleSet::new());
        Ok(())
    }
}
