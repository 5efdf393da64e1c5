//! The kept files of a deleted volume are part of a namespace's past, which an earlier holder of its name may have left. A claim
//! that asks for them needs the right to the history.

use apiserver_auth::{attributes::Attributes, revocation::GROUP};
use apiserver_kinds::AnyObject;
use apiserver_request::{
    Causes,
    status_error::{Result, StatusError},
};
use objects::annotation::RESTORE_VOLUME;
use proto::k8s::core::v1::PersistentVolumeClaim;

use crate::rule::Attempt;

fn restored(object: &dyn AnyObject) -> Option<&String> {
    object.as_kind::<PersistentVolumeClaim>().and_then(|_| object.meta().annotations.get(RESTORE_VOLUME))
}

pub(super) fn applies(attempt: &Attempt<'_>, object: &dyn AnyObject) -> bool {
    restored(object).is_some_and(|volume| attempt.old.and_then(restored) != Some(volume))
}

/// # Errors
/// 422 if the user may not read the history of the claim's namespace.
pub(super) async fn validate(attempt: &Attempt<'_>, claim: &dyn AnyObject) -> Result<()> {
    let (namespace, user) = (&attempt.target.namespace, &attempt.state.user);
    let attributes = Attributes { verb: "list", group: GROUP, resource: "changes", namespace, ..Attributes::default() };
    if attempt.cluster.authorizer.authorize_now(attempt.state, &attributes).is_ok() {
        return Ok(());
    }
    let mut causes = Causes::default();
    causes.forbidden(
        format!("metadata.annotations[{RESTORE_VOLUME}]"),
        format!(
            "user {user} may not list changes.{GROUP} in {namespace}: request that permission, or remove the annotation"
        ),
    );
    Err(StatusError::invalid(attempt.info, &claim.meta().name, causes.into_causes()))
}
