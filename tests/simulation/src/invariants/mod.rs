//! Pure checks of the store's history.

use crate::{
    history::{State, Transaction, Violation},
    workload::Acknowledged,
};

#[derive(Default)]
pub struct Checker {}

impl Checker {
    /// Gets each transaction in order, with the state after it.
    pub fn transaction(&mut self, _transaction: &Transaction, _state: &State) -> Result<(), Violation> {
        Ok(())
    }

    /// Whether all is as the users asked. Called repeatedly after the workload; an error counts once the time is up.
    pub fn converged(&self, _state: &State, _acknowledged: &Acknowledged) -> Result<(), Violation> {
        Ok(())
    }
}
