//! Reserves ResourceClaims for a pod before it is bound: writes the devices that were selected for them, and who uses them.

use std::{sync::Arc, time::Duration};

use api_client::{Cache, Client};
use objects::{
    meta::{is_deleting, revision},
    resource_claim::{FINALIZER, extended_claim_name, is_pod},
};
use process_runtime::clock::Clock;
use proto::{
    Kind,
    k8s::{
        core::v1::{Pod, PodExtendedResourceClaimStatus},
        meta::v1::Time,
        resource::v1::{ResourceClaim, ResourceClaimConsumerReference},
    },
};
use tokio::{sync::Notify, time::timeout};
use tracing::{info, warn};

use crate::{
    bind_extended::{Found, discard, name_claim},
    cache::{DeviceBinding, allocation_of},
    devices::readiness::Readiness,
    filter::devices::is_unused,
    requirements::PodInfo,
    waiting_pods::{PREEMPTED, WaitingPods},
};

/// Attempts to write a claim, which others may change at the same time.
const ATTEMPTS_MAX: usize = 5;
/// Pods that can use a claim at the same time.
const CONSUMERS_MAX: usize = 256;
/// How long drivers may take to make devices ready after their allocation.
const READY_SECONDS_MAX: i64 = 600;
/// How often to check that the pod still exists.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub struct DeviceReserver {
    pub client: Client,
    pub pods: Cache<Pod>,
    pub claims: Cache<ResourceClaim>,
    pub clock: Arc<dyn Clock>,
}

/// The next step for a claim.
#[derive(Clone, Debug, PartialEq)]
enum Write {
    /// It is as it should be.
    Nothing,
    Object(ResourceClaim),
    Status(ResourceClaim),
}

impl DeviceReserver {
    /// Reserves all claims. Returns whether their devices are ready.
    pub(crate) async fn reserve(&self, pod: &PodInfo, bindings: &mut [DeviceBinding]) -> Result<bool, String> {
        let mut is_ready = true;
        for binding in bindings.iter_mut() {
            if let Some(extended) = binding.extended.clone() {
                let created = self.client.fence_if_unknown(self.client.create(&extended.claim).await).await;
                let created =
                    created.map_err(|error| format!("cannot create the claim for extended resources: {error}"))?;
                binding.uid.clone_from(&created.meta().uid);
            }
            let claim = self.write(binding, |claim| reserved(claim, pod, binding, self.now())).await?;
            binding.written = Some(revision(claim.meta()));
            is_ready &= Readiness::of(&claim) == Readiness::Ready;
            if let Some(extended) = &binding.extended {
                let status = PodExtendedResourceClaimStatus {
                    request_mappings: extended.mappings.clone(),
                    resource_claim_name: claim.meta().name.clone(),
                };
                if name_claim(&self.client, pod, Some(status)).await.map_err(|error| error.to_string())?
                    != Found::Pending
                {
                    return Err("the pod has already been deleted or bound".to_owned());
                }
            }
        }
        Ok(is_ready)
    }

    /// Makes the steps for a claim until there is nothing left to do. Returns it as it is then.
    async fn write(
        &self,
        binding: &DeviceBinding,
        next: impl Fn(&ResourceClaim) -> Result<Write, String>,
    ) -> Result<ResourceClaim, String> {
        let (namespace, name) = binding.claim.split_once('/').unwrap_or_default();
        let (mut found, mut attempts) = (None, 0);
        loop {
            let claim: ResourceClaim = match found.take() {
                Some(claim) => claim,
                None => self.client.get(namespace, name).await.map_err(|error| error.to_string())?,
            };
            if claim.meta().uid != binding.uid {
                return Err(format!("claim {name:?} was replaced by another claim"));
            }
            let written = match next(&claim)? {
                Write::Nothing => return Ok(claim),
                Write::Object(claim) => self.client.update(&claim).await,
                Write::Status(claim) => self.client.update_status(&claim).await,
            };
            attempts += 1;
            match self.client.fence_if_unknown(written).await {
                Ok(claim) => found = Some(claim),
                Err(error) if error.is_conflict() && attempts < ATTEMPTS_MAX => {}
                Err(error) => return Err(error.to_string()),
            }
        }
    }

    pub(crate) async fn until_ready(
        &self,
        pod: &PodInfo,
        bindings: &[DeviceBinding],
        changed: &Notify,
        waiting: &WaitingPods,
    ) -> Result<(), String> {
        let began = self.now();
        loop {
            // Subscribed before the caches are read, so that no change is missed.
            let changed = changed.notified();
            if waiting.is_preempted(&pod.uid) {
                return Err(PREEMPTED.to_owned());
            }
            let mut since = began.seconds;
            let mut is_ready = true;
            let found = self.pods.get(&pod.key.namespace, &pod.key.name);
            for DeviceBinding { claim: key, extended, written, .. } in bindings {
                let (namespace, name) = key.split_once('/').unwrap_or_default();
                let Some(claim) = self.claims.get(namespace, name) else {
                    // The cache has a new claim before the pod's status that names it.
                    if extended.is_some() && found.as_deref().and_then(extended_claim_name) != Some(name) {
                        is_ready = false;
                        continue;
                    }
                    return Err(format!("claim {name:?} was deleted"));
                };
                let is_current = Some(revision(claim.meta())) >= *written;
                match Readiness::of(&claim) {
                    Readiness::Failed(why) if is_current => return Err(why),
                    Readiness::Ready if is_current => {}
                    _ => {
                        let allocated = allocation_of(&claim).and_then(|allocation| allocation.allocation_timestamp);
                        since = since.min(allocated.filter(|_| is_current).unwrap_or(began).seconds);
                        is_ready = false;
                    }
                }
            }
            if is_ready {
                return Ok(());
            }
            if found.is_none_or(|found| found.meta().uid != pod.uid || is_deleting(found.meta())) {
                return Err("the pod is being deleted".to_owned());
            }
            if self.now().seconds.saturating_sub(since) > READY_SECONDS_MAX {
                return Err("timed out waiting for the devices to become ready".to_owned());
            }
            let _ = timeout(CHECK_INTERVAL, changed).await;
        }
    }

    /// Takes back the reservations of a pod that was not bound. The claims keep their devices, unless these are not ready:
    /// then the next attempt gets others. The claim for its extended resources is deleted.
    pub async fn release(&self, pod: &PodInfo, bindings: &mut [DeviceBinding]) {
        for binding in bindings.iter_mut() {
            if let Some(name) = binding.extended.as_ref().map(|extended| extended.claim.meta().name.clone()) {
                if discard(&self.client, pod, [name].into()).await {
                    binding.written = None;
                }
                continue;
            }
            match self.write(binding, |claim| Ok(released(claim, &pod.uid))).await {
                Ok(claim) => binding.written = Some(revision(claim.meta())),
                Err(error) => info!(claim = binding.claim, error, "cannot release the claim"),
            }
        }
    }

    /// Takes the devices from a claim that no other pod uses.
    pub async fn deallocate(&self, pod: &PodInfo, binding: &DeviceBinding) {
        match self.write(binding, |claim| Ok(deallocated(claim, &pod.uid))).await {
            Ok(_) => info!(claim = binding.claim, "deallocated an unused ResourceClaim"),
            Err(error) => {
                warn!(claim = binding.claim, error, "cannot deallocate an unused ResourceClaim")
            }
        }
    }

    fn now(&self) -> Time {
        Time { seconds: self.clock.now().as_second(), nanos: 0 }
    }
}

/// The next step to reserve a claim for a pod: first the finalizer, then the devices and the reservation.
fn reserved(claim: &ResourceClaim, pod: &PodInfo, binding: &DeviceBinding, now: Time) -> Result<Write, String> {
    let name = &claim.meta().name;
    if is_deleting(claim.meta()) {
        return Err(format!("claim {name:?} is being deleted"));
    }
    let mut claim = claim.clone();
    let is_protected = claim.meta().finalizers.iter().any(|finalizer| finalizer == FINALIZER);
    let status = claim.status.get_or_insert_default();
    match (&status.allocation, &binding.allocation) {
        (None, None) => return Err(format!("claim {name:?} got deallocated elsewhere in the meantime")),
        (None, Some(_)) if !is_protected => {
            claim.meta_mut().finalizers.push(FINALIZER.to_owned());
            return Ok(Write::Object(claim));
        }
        (None, Some(selected)) => {
            let mut allocation = (**selected).clone();
            allocation.allocation_timestamp = Some(now);
            status.allocation = Some(allocation);
        }
        // What an earlier attempt has written, whose answer was lost.
        (Some(found), Some(selected)) if found.devices == selected.devices => {}
        (Some(_), Some(_)) => return Err(format!("claim {name:?} got allocated elsewhere in the meantime")),
        (Some(_), None) => {}
    }
    if status.reserved_for.iter().any(|consumer| is_pod(consumer) && consumer.uid == pod.uid) {
        return Ok(Write::Nothing);
    }
    if status.reserved_for.len() >= CONSUMERS_MAX {
        return Err(format!("claim {name:?} is already in use by {CONSUMERS_MAX} pods"));
    }
    status.reserved_for.push(ResourceClaimConsumerReference {
        api_group: String::new(),
        resource: "pods".to_owned(),
        name: pod.key.name.to_string(),
        uid: pod.uid.clone(),
    });
    Ok(Write::Status(claim))
}

fn released(claim: &ResourceClaim, pod: &str) -> Write {
    let mut claim = claim.clone();
    let is_unused = is_unused(&claim, pod);
    let is_ready = Readiness::of(&claim) == Readiness::Ready;
    let status = claim.status.get_or_insert_default();
    let before = status.reserved_for.len();
    status.reserved_for.retain(|consumer| consumer.uid != pod);
    if status.reserved_for.len() == before {
        return Write::Nothing;
    }
    if is_unused && !is_ready {
        status.allocation = None;
        status.devices.clear();
    }
    Write::Status(claim)
}

fn deallocated(claim: &ResourceClaim, pod: &str) -> Write {
    if allocation_of(claim).is_none() || !is_unused(claim, pod) {
        return Write::Nothing;
    }
    let mut claim = claim.clone();
    claim.status = None;
    Write::Status(claim)
}

#[cfg(test)]
mod tests {
    use proto::k8s::resource::v1::{AllocationResult, DeviceAllocationResult, DeviceRequestAllocationResult};

    use super::*;
    use crate::testing::pod;

    fn claim(uid: &str) -> ResourceClaim {
        let mut claim = ResourceClaim::default();
        (claim.meta_mut().name, claim.meta_mut().uid) = ("gpu".to_owned(), uid.to_owned());
        claim
    }

    fn binding(device: &str) -> DeviceBinding {
        let result = DeviceRequestAllocationResult { device: device.to_owned(), ..Default::default() };
        let devices = DeviceAllocationResult { results: vec![result], ..Default::default() };
        let allocation = AllocationResult { devices: Some(devices), ..Default::default() };
        let allocation = Some(Arc::new(allocation));
        DeviceBinding {
            claim: "default/gpu".to_owned(),
            uid: "c".to_owned(),
            extended: None,
            allocation,
            written: None,
        }
    }

    /// All steps until there is nothing left to do.
    fn steps(mut claim: ResourceClaim, pod: &PodInfo, binding: &DeviceBinding) -> Result<Vec<Write>, String> {
        let mut steps = Vec::new();
        loop {
            let step = reserved(&claim, pod, binding, Time::default())?;
            match &step {
                Write::Nothing => return Ok(steps),
                Write::Object(written) | Write::Status(written) => claim = written.clone(),
            }
            steps.push(step);
        }
    }

    #[test]
    fn a_claim_is_protected_before_it_gets_its_devices_and_its_pod() {
        let steps = steps(claim("c"), &pod("a").info(), &binding("gpu-0")).unwrap();
        let [Write::Object(protected), Write::Status(reserved)] = steps.as_slice() else { panic!("{steps:?}") };
        assert_eq!(
            (protected.meta().finalizers.as_slice(), &protected.status),
            (&[FINALIZER.to_owned()][..], &Some(Default::default()))
        );
        let status = reserved.status.clone().unwrap();
        assert!(status.allocation.unwrap().allocation_timestamp.is_some());
        assert_eq!((status.reserved_for[0].resource.as_str(), status.reserved_for[0].uid.as_str()), ("pods", "uid-a"));
    }

    #[test]
    fn a_second_pod_joins_and_a_second_allocation_is_refused() {
        let (first, second) = (pod("a").info(), pod("b").info());
        let written = steps(claim("c"), &first, &binding("gpu-0")).unwrap().pop().unwrap();
        let Write::Status(allocated) = written else { panic!("{written:?}") };
        let joining = DeviceBinding { allocation: None, ..binding("") };
        let joined = steps(allocated.clone(), &second, &joining).unwrap();
        let [Write::Status(joined)] = joined.as_slice() else { panic!("{joined:?}") };
        assert_eq!(joined.status.as_ref().unwrap().reserved_for.len(), 2);
        assert!(steps(allocated.clone(), &second, &binding("gpu-1")).unwrap_err().contains("allocated elsewhere"));
        // The answer to the first write was lost.
        assert_eq!(steps(allocated, &first, &binding("gpu-0")), Ok(Vec::new()));
        assert!(steps(claim("c"), &second, &joining).unwrap_err().contains("deallocated elsewhere"));
        // One of two leaves: the other keeps the devices.
        let Write::Status(left) = released(joined, "uid-a") else { panic!("it was reserved") };
        assert!(allocation_of(&left).is_some() && is_unused(&left, "uid-b"));
        assert_eq!(deallocated(joined, "uid-a"), Write::Nothing);
        assert!(matches!(deallocated(&left, "uid-b"), Write::Status(free) if free.status.is_none()));
    }
}
