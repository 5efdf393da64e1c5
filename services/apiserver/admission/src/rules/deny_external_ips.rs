//! DenyServiceExternalIPs: whoever may write a Service can draw the cluster's traffic for any outside address to it
//! (CVE-2020-8554). Where this rule is on, Services keep the external IPs that they have, and get no others.

use std::collections::BTreeSet;

use apiserver_kinds::{AnyObject, replacement};
use apiserver_request::status_error::{Result, StatusError};
use proto::k8s::core::v1::Service;

use crate::rule::{Attempt, shown_name};

pub(super) fn applies(attempt: &Attempt<'_>, _: &dyn AnyObject) -> bool {
    attempt.cluster.denies_external_ips
}

/// # Errors
/// 403 for an external IP that the Service did not have.
pub(super) async fn validate(attempt: &Attempt<'_>, new: &dyn AnyObject) -> Result<()> {
    let Attempt { target, old, .. } = *attempt;
    // An outdated update is answered with a conflict.
    let is_stored = old.is_none_or(|old| !replacement::is_outdated(new.meta(), old.meta()));
    if !is_stored || !target.subresource.is_empty() || addresses(Some(new)).is_subset(&addresses(old)) {
        return Ok(());
    }
    let why = "Use of external IPs is denied by admission control";
    Err(StatusError::forbidden(target.resource, shown_name(new.meta()), why))
}

fn addresses(object: Option<&dyn AnyObject>) -> BTreeSet<&String> {
    let spec = object.and_then(|object| object.as_kind::<Service>()).and_then(|service| service.spec.as_ref());
    spec.into_iter().flat_map(|spec| &spec.external_ips).collect()
}
