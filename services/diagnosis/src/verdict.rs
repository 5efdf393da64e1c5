//! The one definition of health (docs/design/0112).

use serde::{Deserialize, Serialize};

/// Ordered from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Verdict {
    /// All checks passed. For a server, these include a successful request that was not a probe.
    Working,
    /// No check failed, but there is no evidence of success.
    #[default]
    Unknown,
    /// Something is wrong that is not known to affect users.
    Warning,
    /// Something fails for users.
    Failing,
}

impl Verdict {
    /// Orders the verdicts of several sources: any evidence outweighs none, and the worst counts.
    pub(crate) fn weight(self) -> (bool, Self) {
        (self != Self::Unknown, self)
    }
}
