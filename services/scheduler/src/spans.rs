//! The tracing spans that say which pod a log line is about.
//!
//! Their level is `error`, so that a line of any level names them. A span formats its fields when it is made: the
//! steps that every pod takes make one only if they have something to log.

use tracing::{Span, error_span};

use crate::requirements::PodKey;

/// An attempt to find a node, and the writes that follow if there is none.
pub fn schedule(pod: &PodKey) -> Span {
    error_span!("schedule", %pod)
}

/// The binding of a pod and its claims.
pub fn bind(pod: &PodKey, node: &str) -> Span {
    error_span!("bind", %pod, %node)
}
