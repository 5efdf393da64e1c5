//! Pure checks of the store's history. README.md lists them, with their exceptions.
//!
//! They rely on the workload in two ways: a namespace has one application, and limits are numbers, not percentages.

mod budgets;
mod convergence;
mod durability;
mod jobs;
mod rollouts;
mod step;
#[cfg(test)]
mod tests;
mod uniqueness;

use self::step::Step;
use crate::{
    history::{State, Transaction, Violation},
    workload::Acknowledged,
};

#[derive(Default)]
pub struct Checker {
    versions: durability::Versions,
    ordinals: uniqueness::Ordinals,
    jobs: jobs::Jobs,
    disruptions: budgets::Disruptions,
    sizes: rollouts::Sizes,
    availability: rollouts::Availability,
}

impl Checker {
    /// Gets each transaction in order, with the state after it.
    pub fn transaction(&mut self, transaction: &Transaction, state: &State) -> Result<(), Violation> {
        let step = Step { transaction, state };
        self.versions.record(transaction);
        self.ordinals.check(step)?;
        uniqueness::check(step)?;
        self.jobs.check(step)?;
        self.disruptions.check(step)?;
        budgets::quotas(step)?;
        budgets::node_capacity(step)?;
        self.sizes.check(step)?;
        self.availability.check(step)
    }

    /// Whether the history agrees with what the users were told.
    pub fn durable(&self, acknowledged: &Acknowledged) -> Result<(), Violation> {
        self.versions.check(&acknowledged.writes)
    }

    /// Whether all is as the users asked. Called repeatedly after the workload; an error counts once the time is up.
    pub fn converged(&self, state: &State, acknowledged: &Acknowledged) -> Result<(), Violation> {
        self.durable(acknowledged)?;
        convergence::check(state)
    }
}
