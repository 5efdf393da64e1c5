//! The status of a ResourceClaim: its devices, and who uses them. Follows `validateResourceClaimStatusUpdate`.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use proto::{
    Kind,
    k8s::resource::v1::{AllocatedDeviceStatus, AllocationResult, ResourceClaim, ResourceClaimStatus},
};

use super::{RequestNames, validate_binding_conditions, validate_configuration, validate_json_object};
use crate::{conditions, kind::pod::validate_node_selector};

/// Driver, pool, device and share.
type DeviceId<'a> = (&'a str, &'a str, &'a str, &'a str);

fn id_of(device: &AllocatedDeviceStatus) -> DeviceId<'_> {
    (&device.driver, &device.pool, &device.device, device.share_id())
}

fn allocated(allocation: Option<&AllocationResult>) -> BTreeSet<DeviceId<'_>> {
    let results =
        allocation.into_iter().flat_map(|allocation| &allocation.devices).flat_map(|devices| &devices.results);
    results.map(|one| (one.driver.as_str(), one.pool.as_str(), one.device.as_str(), one.share_id())).collect()
}

/// What drivers said about a device goes with its allocation.
pub(super) fn drop_deallocated(new: &mut ResourceClaim, old: &ResourceClaim) {
    let (Some(new), Some(old)) = (&mut new.status, &old.status) else { return };
    let (before, now) = (allocated(old.allocation.as_ref()), allocated(new.allocation.as_ref()));
    new.devices.retain(|device| !before.contains(&id_of(device)) || now.contains(&id_of(device)));
}

pub(super) fn validate(claim: &ResourceClaim, old: &ResourceClaim, causes: &mut Causes) {
    let none = ResourceClaimStatus::default();
    let (status, stored) = (claim.status.as_ref().unwrap_or(&none), old.status.as_ref().unwrap_or(&none));
    validate_devices(status, causes);
    if status.allocation.is_none() && !status.reserved_for.is_empty() {
        causes.forbidden("status.reservedFor", "may not be specified when `allocated` is not set");
    } else if claim.meta().deletion_timestamp.is_some() {
        let known: BTreeSet<&String> = stored.reserved_for.iter().map(|consumer| &consumer.uid).collect();
        if status.reserved_for.iter().any(|consumer| !known.contains(&consumer.uid)) {
            let detail = "new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set";
            causes.forbidden("status.reservedFor", detail);
        }
    }
    match (&status.allocation, &stored.allocation) {
        (None, _) => {}
        (Some(new), None) => validate_allocation(new, &RequestNames::of(claim.spec.as_ref()), causes),
        (Some(new), Some(old)) => {
            causes.retain(|cause| !cause.field.starts_with("status.allocation."));
            if new != old {
                causes.inconsistent("status.allocation", "field is immutable");
            }
        }
    }
}

fn validate_devices(status: &ResourceClaimStatus, causes: &mut Causes) {
    let (allocated, mut seen) = (allocated(status.allocation.as_ref()), BTreeSet::new());
    for (index, device) in status.devices.iter().enumerate() {
        let (field, id) = (format!("status.devices[{index}]"), id_of(device));
        let name = format!("{}/{}/{}", device.driver, device.pool, device.device);
        if !allocated.contains(&id) {
            causes.invalid(&field, &name, "must be an allocated device in the claim");
        }
        if !seen.insert(id) {
            causes.duplicate(&field, &name);
        }
        conditions::validate(&device.conditions, &format!("{field}.conditions"), causes);
        if let Some(data) = device.data.as_ref().filter(|data| !data.raw.is_empty()) {
            validate_json_object(&data.raw, &format!("{field}.data"), causes);
        }
    }
}

fn validate_allocation(allocation: &AllocationResult, requests: &RequestNames, causes: &mut Causes) {
    if let Some(selector) = &allocation.node_selector {
        validate_node_selector(selector, "status.allocation.nodeSelector", causes);
    }
    let Some(devices) = &allocation.devices else { return };
    for (index, result) in devices.results.iter().enumerate() {
        let field = format!("status.allocation.devices.results[{index}]");
        let unchecked = format!("{field}.tolerations");
        causes.retain(|cause| !cause.field.starts_with(&unchecked));
        requests.require(&result.request, &format!("{field}.request"), causes);
        validate_binding_conditions(&result.binding_conditions, &result.binding_failure_conditions, &field, causes);
    }
    for (index, config) in devices.config.iter().enumerate() {
        let field = format!("status.allocation.devices.config[{index}]");
        requests.require_all(&config.requests, &field, causes);
        validate_configuration(config.device_configuration.as_ref(), &field, causes);
    }
}
