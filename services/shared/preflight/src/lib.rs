//! The preflight check: what a machine lacks to run Forestay, and how to fix it.
//!
//! Facts are gathered without changing the machine, and pure functions turn them into [`Finding`]s. `forestay check`
//! prints the findings. The kubelet logs them at startup and publishes them as node conditions, which `stay doctor`
//! reads. A feature whose presence cannot be determined is assumed to work.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod capacity;
pub mod cgroups;
pub mod facts;
pub mod node;
pub mod ports;
pub mod privileges;
pub mod programs;

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The machine cannot run Forestay as configured.
    Error,
    /// Forestay runs with a limitation.
    Warning,
}

/// A problem and its fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    /// Suffix of the node condition that reports this finding: "Vxlan" in "KernelLacksVxlan".
    pub feature: Option<&'static str>,
    pub problem: String,
    pub fix: String,
}

impl Finding {
    pub fn error(problem: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { severity: Severity::Error, feature: None, problem: problem.into(), fix: fix.into() }
    }

    pub fn warning(problem: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { severity: Severity::Warning, ..Self::error(problem, fix) }
    }

    fn reported_as(self, feature: &'static str) -> Self {
        Self { feature: Some(feature), ..self }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.problem, self.fix)
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Error { "error" } else { "warning" })
    }
}
