//! Who may write which part of a ResourceClaim's status. A right to `resourceclaims/status` alone changes nothing of it: allocation
//! and reservations need `resourceclaims/binding`, and the state of a device `resourceclaims/driver` for its driver.

use std::collections::{BTreeMap, BTreeSet};

use apiserver_auth::attributes::Attributes;
use apiserver_kinds::{AnyObject, replacement};
use apiserver_request::{
    Causes, RequestContext,
    status_error::{Result, StatusError},
};
use objects::node::NAME_FIELD;
use proto::k8s::resource::v1::{
    AllocatedDeviceStatus, DeviceRequestAllocationResult, ResourceClaim, ResourceClaimStatus,
};

use super::device_access;
use crate::rule::Attempt;

/// In the user's extra: the node of the pod to which its token is bound.
const NODE_NAME: &str = "authentication.kubernetes.io/node-name";

/// Driver, pool, device and share.
type DeviceId<'a> = (&'a str, &'a str, &'a str, &'a str);

/// The user answers for what it has sent, not for what a webhook makes of it.
pub(super) fn applies(attempt: &Attempt<'_>, object: &dyn AnyObject) -> bool {
    !attempt.is_reinvoked && object.as_kind::<ResourceClaim>().is_some()
}

/// Checks an update or a patch of `resourceclaims/status`; any other passes.
///
/// # Errors
/// 422 for each part that the user may not change, and for administrative access in a namespace that is not for that.
pub(super) async fn validate(attempt: &Attempt<'_>, new: &dyn AnyObject) -> Result<()> {
    let Attempt { cluster, state: context, verb, ref target, old: Some(old), .. } = *attempt else { return Ok(()) };
    let (Some(claim), Some(stored)) = (new.as_kind::<ResourceClaim>(), old.as_kind::<ResourceClaim>()) else {
        return Ok(());
    };
    // An outdated update is answered with a conflict.
    if target.subresource != "status" || replacement::is_outdated(new.meta(), old.meta()) {
        return Ok(());
    }
    let none = ResourceClaimStatus::default();
    let (status, stored) = (claim.status.as_ref().unwrap_or(&none), stored.status.as_ref().unwrap_or(&none));
    let request = Attributes::of(verb, target);
    let mut causes = Causes::default();

    if let Some(index) = new_admin_access(status, stored) {
        let namespace = cluster.cache.namespace(target.namespace).unwrap_or_default();
        if let Err(why) = device_access::check(&proto::Kind::meta(&*namespace).labels) {
            causes.forbidden(format!("status.allocation.devices.results[{index}].adminAccess"), why);
        }
    }
    if status.allocation != stored.allocation || status.reserved_for != stored.reserved_for {
        let binding = Attributes { subresource: "binding", namespace: "", name: "", ..request };
        if let Err(refusal) = cluster.authorizer.authorize_now(context, &binding) {
            let needed = format!("resource=\"resourceclaims/binding\", verb=\"{}\"", request.verb);
            let why = format!("changing status.allocation or status.reservedFor requires {needed} permission");
            causes.forbidden("status.allocation", format!("{why}: {}", refusal.message()));
        }
    }
    let places: &[&str] =
        if is_on_node_of(context, status) { &["associated-node", "arbitrary-node"] } else { &["arbitrary-node"] };
    let verbs: Vec<String> = places.iter().map(|place| format!("{place}:{}", request.verb)).collect();
    for driver in changed_drivers(status, stored) {
        let refusal = |verb: &String| {
            let driver = Attributes { verb, subresource: "driver", name: driver, ..request };
            cluster.authorizer.authorize_now(context, &driver).err()
        };
        let refusals: Option<Vec<StatusError>> = verbs.iter().map(refusal).collect();
        if let Some(refusal) = refusals.iter().flatten().next() {
            let needed = format!("resource=\"resourceclaims/driver\", verb=\"[{}]\"", verbs.join(" "));
            let why = format!("changing status.devices requires {needed} permission: {}", refusal.message());
            causes.forbidden("status.devices", why);
            // One is enough, and each may ask a webhook.
            break;
        }
    }
    if causes.is_empty() {
        return Ok(());
    }
    Err(StatusError::invalid(target.resource, &old.meta().name, causes.into_causes()))
}

fn results(status: &ResourceClaimStatus) -> &[DeviceRequestAllocationResult] {
    let devices = status.allocation.as_ref().and_then(|allocation| allocation.devices.as_ref());
    devices.map(|devices| devices.results.as_slice()).unwrap_or_default()
}

/// The first device with administrative access, if the allocated devices change.
fn new_admin_access(new: &ResourceClaimStatus, old: &ResourceClaimStatus) -> Option<usize> {
    results(new).iter().position(|result| result.admin_access == Some(true)).filter(|_| results(new) != results(old))
}

/// The drivers whose entries are added, changed or removed. Entries of devices that are not allocated may be removed by anybody.
fn changed_drivers<'a>(new: &'a ResourceClaimStatus, old: &'a ResourceClaimStatus) -> BTreeSet<&'a str> {
    let by_device = |status: &'a ResourceClaimStatus| {
        let mut entries = BTreeMap::<DeviceId<'a>, Vec<&'a AllocatedDeviceStatus>>::new();
        for entry in &status.devices {
            let id = (&*entry.driver, &*entry.pool, &*entry.device, entry.share_id());
            entries.entry(id).or_default().push(entry);
        }
        entries
    };
    let (after, before) = (by_device(new), by_device(old));
    let allocated: BTreeSet<DeviceId<'a>> = results(new)
        .iter()
        .map(|result| (&*result.driver, &*result.pool, &*result.device, result.share_id()))
        .collect();
    let changed = after.iter().filter(|(id, entries)| before.get(*id) != Some(*entries)).map(|(id, _)| id);
    let removed = before.keys().filter(|id| !after.contains_key(*id) && allocated.contains(*id));
    changed.chain(removed).map(|(driver, ..)| *driver).collect()
}

/// Whether the user is the service account of a pod on the one node for which the claim is allocated.
fn is_on_node_of(context: &RequestContext, status: &ResourceClaimStatus) -> bool {
    let Some(own) = context.extra.get(NODE_NAME).filter(|nodes| nodes.len() == 1) else { return false };
    let selector = status.allocation.as_ref().and_then(|allocation| allocation.node_selector.as_ref());
    let Some([term]) = selector.map(|selector| selector.node_selector_terms.as_slice()) else { return false };
    let ([], [field]) = (term.match_expressions.as_slice(), term.match_fields.as_slice()) else { return false };
    context.user.starts_with("system:serviceaccount:")
        && (field.key.as_str(), field.operator.as_str()) == (NAME_FIELD, "In")
        && field.values == *own
}
