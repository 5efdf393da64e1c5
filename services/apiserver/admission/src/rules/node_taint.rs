//! TaintNodesByCondition admission: a new node gets no pods before it is ready. The node controller removes the taint.

use apiserver_kinds::AnyObject;
use apiserver_request::status_error::Result;
use objects::taint::{NO_SCHEDULE, NOT_READY};
use proto::k8s::core::v1::{Node, Taint};

use crate::rule::Attempt;

pub(super) async fn admit(_: &Attempt<'_>, object: &mut dyn AnyObject) -> Result<()> {
    let Some(node) = object.as_kind_mut::<Node>() else { return Ok(()) };
    let taints = &mut node.spec.get_or_insert_default().taints;
    if !taints.iter().any(|taint| taint.key == NOT_READY && taint.effect == NO_SCHEDULE) {
        taints.push(Taint { key: NOT_READY.to_owned(), effect: NO_SCHEDULE.to_owned(), ..Taint::default() });
    }
    Ok(())
}
