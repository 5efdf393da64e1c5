//! DefaultTolerationSeconds admission: a pod stays for a while on a node that is not ready or unreachable, and is then evicted.

use apiserver_kinds::{AnyObject, default_tolerations};
use apiserver_request::status_error::Result;
use proto::k8s::core::v1::Pod;

use crate::rule::Attempt;

pub(super) fn applies(attempt: &Attempt<'_>, object: &dyn AnyObject) -> bool {
    !attempt.is_reinvoked && object.as_kind::<Pod>().is_some()
}

pub(super) async fn admit(attempt: &Attempt<'_>, object: &mut dyn AnyObject) -> Result<()> {
    let Some(pod) = object.as_kind_mut::<Pod>() else { return Ok(()) };
    default_tolerations::add(pod.spec.get_or_insert_default(), attempt.cluster.lost_node_seconds);
    Ok(())
}
