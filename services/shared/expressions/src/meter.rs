//! Limits of an evaluation, so that no expression holds the API server up.
//!
//! The cost is what Kubernetes counts: it is part of the API, since rules must stay within their budgets on both. It leaves out
//! what some functions do to large values, so the work on them is counted too.

use std::{borrow::Cow, cell::Cell};

/// The cost that one evaluation of an expression may have: roughly a tenth of a second.
pub const CALL_COST_MAX: u64 = 1_000_000;
/// The cost of all rules of an object, or of all expressions of a policy for a request.
pub const REQUEST_COST_MAX: u64 = 10_000_000;
/// The cost of all match conditions of a webhook or policy for a request.
pub const CONDITIONS_COST_MAX: u64 = 2_500_000;

/// Elements visited and bytes written that count as one unit of cost.
const WORK_PER_COST: u64 = 16;
/// So one evaluation makes lists of two million elements at most.
const WORK_PER_ELEMENT: u64 = 8;

/// Why an expression has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// `&&` and `||` go on after it, if the other side decides.
    #[error("{0}")]
    Failed(Cow<'static, str>),
    /// No function takes values of these types.
    #[error("no such overload")]
    NoOverload,
    #[error("operation cancelled: actual cost limit exceeded")]
    CostExceeded,
}

impl Fault {
    pub const fn new(text: &'static str) -> Self {
        Self::Failed(Cow::Borrowed(text))
    }
}

impl From<String> for Fault {
    fn from(text: String) -> Self {
        Self::Failed(Cow::Owned(text))
    }
}

/// Counts what one evaluation costs.
#[derive(Debug, Default)]
pub struct Meter {
    cost: Cell<u64>,
    work: Cell<u64>,
}

impl Meter {
    /// Adds to the cost.
    ///
    /// # Errors
    /// If the evaluation has cost too much.
    pub fn charge(&self, cost: u64) -> Result<(), Fault> {
        self.cost.set(self.cost.get().saturating_add(cost));
        if self.cost.get() > CALL_COST_MAX { Err(Fault::CostExceeded) } else { Ok(()) }
    }

    /// Takes back the cost of something that was not done.
    pub(crate) fn refund(&self, cost: u64) {
        self.cost.set(self.cost.get().saturating_sub(cost));
    }

    /// Counts elements that are visited, or bytes that are written. Called before that is done.
    ///
    /// # Errors
    /// If the evaluation has done too much.
    pub fn work(&self, steps: u64) -> Result<(), Fault> {
        self.work.set(self.work.get().saturating_add(steps));
        if self.work.get() / WORK_PER_COST > CALL_COST_MAX { Err(Fault::CostExceeded) } else { Ok(()) }
    }

    /// Counts the elements of a new list, which take more memory than bytes do. Called before it is made.
    pub(crate) fn allocate(&self, elements: u64) -> Result<(), Fault> {
        self.work(elements.saturating_mul(WORK_PER_ELEMENT))
    }

    /// The cost until now.
    pub fn cost(&self) -> u64 {
        self.cost.get().max(self.work.get() / WORK_PER_COST)
    }
}
