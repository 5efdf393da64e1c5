//! The warnings about one pod, limited in number.

use std::fmt;

/// Elements of a list that are compared each with each.
pub(super) const COMPARED_MAX: usize = 256;
/// More than the headers of an answer hold.
const WARNINGS_MAX: usize = 256;

/// The warnings about one object. Those beyond a limit cost nothing.
#[derive(Default)]
pub(super) struct Warnings(pub Vec<String>);

impl Warnings {
    pub fn add(&mut self, warning: fmt::Arguments<'_>) {
        if self.0.len() < WARNINGS_MAX {
            self.0.push(warning.to_string());
        }
    }

    pub fn extend(&mut self, warnings: Vec<String>) {
        self.0.extend(warnings.into_iter().take(WARNINGS_MAX - self.0.len()));
    }
}
