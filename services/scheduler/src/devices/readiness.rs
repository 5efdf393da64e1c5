//! Whether the devices of a claim are ready for a pod: some drivers attach them to the node first, and say so by conditions.

use objects::condition;
use proto::k8s::resource::v1::{AllocatedDeviceStatus, DeviceRequestAllocationResult, ResourceClaim};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    Ready,
    Waiting,
    /// Why a device will not become ready.
    Failed(String),
}

impl Readiness {
    pub fn of(claim: &ResourceClaim) -> Self {
        let status = claim.status.clone().unwrap_or_default();
        let results = status.allocation.and_then(|allocation| allocation.devices).unwrap_or_default().results;
        let mut readiness = Self::Ready;
        for result in results.iter().filter(|result| !result.binding_conditions.is_empty()) {
            let found = status.devices.iter().find(|device| is_about(device, result));
            let is_true = |name: &String| {
                let conditions = found.iter().flat_map(|device| &device.conditions);
                conditions.into_iter().any(|condition| condition.r#type == *name && condition.status == condition::TRUE)
            };
            if let Some(failure) = result.binding_failure_conditions.iter().find(|name| is_true(name)) {
                return Self::Failed(format!(
                    "device {} managed by driver {} has the condition {failure}",
                    result.device, result.driver
                ));
            }
            if !result.binding_conditions.iter().all(is_true) {
                readiness = Self::Waiting;
            }
        }
        readiness
    }
}

fn is_about(device: &AllocatedDeviceStatus, result: &DeviceRequestAllocationResult) -> bool {
    (&device.driver, &device.pool, &device.device) == (&result.driver, &result.pool, &result.device)
}
