//! Tracing spans around the work for one pod: `pod{name=shop/web uid=…}` stands before each of its log lines.
//!
//! They have the level of errors, so that a line names its pod at every level.

use kubelet_runtime::PodKey;
use tracing::{Span, error_span};

pub fn pod_span(pod: &PodKey) -> Span {
    error_span!("pod", name = %pod, uid = %pod.uid)
}

/// For a pod whose name is not known: files and checkpoints have only its uid.
pub fn uid_span(uid: &str) -> Span {
    error_span!("pod", %uid)
}
