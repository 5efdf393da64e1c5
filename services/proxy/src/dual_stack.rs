//! A dataplane for both IP families: one of the same kind for each, as the kernel has separate tables for them.

use async_trait::async_trait;
use futures::future::select_all;
use objects::ip_family::Family;

use crate::{
    dataplane::{Dataplane, Maintenance},
    diff::{Changes, of_family},
    rules::RuleSet,
};

pub struct DualStack {
    pub first: (Family, Box<dyn Dataplane>),
    pub second: (Family, Box<dyn Dataplane>),
}

impl DualStack {
    fn parts(&mut self) -> [(Family, &mut dyn Dataplane); 2] {
        [(self.first.0, &mut *self.first.1), (self.second.0, &mut *self.second.1)]
    }
}

#[async_trait]
impl Dataplane for DualStack {
    fn name(&self) -> &'static str {
        self.first.1.name()
    }

    async fn rebuild(&mut self, rules: &RuleSet) -> anyhow::Result<()> {
        for (family, part) in self.parts() {
            part.rebuild(&of_family(rules, family)).await?;
        }
        Ok(())
    }

    async fn apply(&mut self, changes: &Changes) -> anyhow::Result<()> {
        for (family, part) in self.parts() {
            let changes = changes.of_family(family);
            if !changes.is_empty() {
                part.apply(&changes).await?;
            }
        }
        Ok(())
    }

    async fn maintenance_due(&mut self) {
        select_all(self.parts().map(|(_, part)| part.maintenance_due())).await;
    }

    async fn maintain(&mut self) -> anyhow::Result<Maintenance> {
        let mut needed = Maintenance::Done;
        for (_, part) in self.parts() {
            if let reason @ Maintenance::RebuildNeeded(_) = part.maintain().await? {
                needed = reason;
            }
        }
        Ok(needed)
    }

    async fn remove(&mut self) -> anyhow::Result<()> {
        for (_, part) in self.parts() {
            part.remove().await?;
        }
        Ok(())
    }
}
