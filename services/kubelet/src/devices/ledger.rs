//! Which devices the node has, and which container has which. Pure.

use std::collections::{BTreeMap, BTreeSet};

use proto::k8s::core::v1::{ResourceHealth, ResourceStatus};

use crate::plugin_api::v1beta1::{ContainerAllocateResponse, Device};

/// As plugins report it.
pub const HEALTHY: &str = "Healthy";

/// The NUMA nodes of devices, by their ids. Devices without a topology are missing.
pub type NumaNodes = BTreeMap<String, Vec<i64>>;

/// The devices of one resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Devices {
    pub healthy: BTreeSet<String>,
    pub unhealthy: BTreeSet<String>,
    pub numa_nodes: NumaNodes,
}

/// What the node reports of one resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeviceCount {
    pub capacity: usize,
    /// Without devices that are not healthy.
    pub allocatable: usize,
}

/// By the name of the resource.
pub type DeviceCounts = BTreeMap<String, DeviceCount>;

/// The devices that a container has of one resource.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Allocation {
    pub devices: BTreeSet<String>,
    /// As they were when the plugin answered: it may be gone by now.
    pub numa_nodes: NumaNodes,
    /// What the container needs to use them. None: the plugin has not answered yet.
    pub answer: Option<ContainerAllocateResponse>,
}

/// By container and resource.
pub type PodDevices = BTreeMap<String, BTreeMap<String, Allocation>>;

/// A container's request for devices.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub pod: &'a str,
    pub container: &'a str,
    pub resource: &'a str,
    pub count: usize,
}

/// From which devices those for a container are chosen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Candidates {
    /// The container gets them in any case: init containers of the pod have had them.
    pub reused: BTreeSet<String>,
    pub free: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Ledger {
    /// Also resources whose plugin is gone.
    pub resources: BTreeMap<String, Devices>,
    /// By pod uid.
    pub pods: BTreeMap<String, PodDevices>,
    /// By resource, the devices that were last reported as unhealthy. A plugin's absence does not change what pods show.
    pub failed: BTreeMap<String, BTreeSet<String>>,
}

impl Ledger {
    /// Whether a plugin has this resource, or had it when a pod got it. Others are none of the node's business.
    pub fn has(&self, resource: &str) -> bool {
        let allocated = || self.pods.values().flat_map(BTreeMap::values).any(|of| of.contains_key(resource));
        self.resources.contains_key(resource) || allocated()
    }

    /// Replaces the devices of a resource. Returns the uids of pods with a device whose health has changed.
    pub fn report(&mut self, resource: &str, reported: &[Device]) -> BTreeSet<String> {
        let (healthy, unhealthy): (Vec<&Device>, Vec<&Device>) =
            reported.iter().partition(|device| device.health == HEALTHY);
        let ids = |devices: Vec<&Device>| devices.into_iter().map(|device| device.id.clone()).collect();
        let mut numa_nodes = NumaNodes::new();
        for device in reported {
            if let Some(topology) = &device.topology {
                numa_nodes.insert(device.id.clone(), topology.nodes.iter().map(|node| node.id).collect());
            }
        }
        self.set(resource, Devices { healthy: ids(healthy), unhealthy: ids(unhealthy), numa_nodes })
    }

    /// The plugin of a resource is gone: nobody knows how its devices are.
    pub fn lose(&mut self, resource: &str) {
        let Devices { healthy, unhealthy, numa_nodes } = self.resources.get(resource).cloned().unwrap_or_default();
        let unhealthy = healthy.into_iter().chain(unhealthy).collect();
        self.resources.insert(resource.to_owned(), Devices { healthy: BTreeSet::new(), unhealthy, numa_nodes });
    }

    fn set(&mut self, resource: &str, now: Devices) -> BTreeSet<String> {
        let before = self.failed.insert(resource.to_owned(), now.unhealthy.clone()).unwrap_or_default();
        self.resources.insert(resource.to_owned(), now);
        let now = &self.resources[resource];
        let changed: BTreeSet<&String> = before.symmetric_difference(&now.unhealthy).collect();
        let is_concerned = |devices: &PodDevices| {
            let mut own = devices.values().filter_map(|of| of.get(resource));
            own.any(|allocation| allocation.devices.iter().any(|id| changed.contains(id)))
        };
        self.pods.iter().filter(|(_, devices)| is_concerned(devices)).map(|(uid, _)| uid.clone()).collect()
    }

    pub fn counts(&self) -> DeviceCounts {
        let count = |devices: &Devices| DeviceCount {
            capacity: devices.healthy.len() + devices.unhealthy.len(),
            allocatable: devices.healthy.len(),
        };
        self.resources.iter().map(|(name, devices)| (name.clone(), count(devices))).collect()
    }

    /// The NUMA nodes of those of these devices that have some.
    pub fn numa_nodes(&self, resource: &str, devices: &BTreeSet<String>) -> NumaNodes {
        let known = self.resources.get(resource).into_iter().flat_map(|all| &all.numa_nodes);
        let own = known.filter(|(id, nodes)| devices.contains(*id) && !nodes.is_empty());
        own.map(|(id, nodes)| (id.clone(), nodes.clone())).collect()
    }

    pub fn allocation(&self, request: &Request) -> Option<&Allocation> {
        self.pods.get(request.pod)?.get(request.container)?.get(request.resource)
    }

    /// The devices that a container can get; None if it has them already. `reusable` are those that its pod has for init
    /// containers.
    ///
    /// # Errors
    /// There are not enough, in the words of Kubernetes.
    pub fn candidates(&self, request: &Request, reusable: &BTreeSet<String>) -> Result<Option<Candidates>, String> {
        let Request { resource, count, .. } = *request;
        let own = self.allocation(request).filter(|allocation| allocation.answer.is_some());
        if let Some(own) = own
            && own.devices.len() != count
        {
            return Err(format!(
                "pod {:?} container {:?} changed request for resource {resource:?} from {} to {count}",
                request.pod,
                request.container,
                own.devices.len()
            ));
        }
        let Some(Devices { healthy, .. }) = self.resources.get(resource) else {
            return Err(format!("cannot allocate unregistered device {resource}"));
        };
        if healthy.is_empty() {
            return Err(format!("no healthy devices present; cannot allocate unhealthy devices {resource}"));
        }
        if let Some(own) = own {
            if own.devices.is_subset(healthy) {
                return Ok(None);
            }
            return Err(format!(
                "previously allocated devices are no longer healthy; cannot allocate unhealthy devices {resource}"
            ));
        }
        let reused: BTreeSet<String> = reusable.intersection(healthy).take(count).cloned().collect();
        let used = self.used_by_others(request);
        let free: BTreeSet<String> = healthy.difference(&used).cloned().collect();
        let missing = count - reused.len();
        if free.len() < missing {
            return Err(format!(
                "requested number of devices unavailable for {resource}. Requested: {missing}, Available: {}",
                free.len()
            ));
        }
        Ok(Some(Candidates { reused, free }))
    }

    /// A request may have reserved devices that its plugin then could not prepare.
    fn used_by_others(&self, request: &Request) -> BTreeSet<String> {
        let own = self.allocation(request);
        let all = self.pods.values().flat_map(BTreeMap::values).filter_map(|of| of.get(request.resource));
        let others = all.filter(|allocation| own.is_none_or(|own| !std::ptr::eq(own, *allocation)));
        others.flat_map(|allocation| &allocation.devices).cloned().collect()
    }

    /// Chooses devices and reserves them: first those that the plugin prefers.
    pub fn reserve(&mut self, request: &Request, from: &Candidates, preferred: &BTreeSet<String>) -> BTreeSet<String> {
        let (first, others): (Vec<&String>, Vec<&String>) = from.free.iter().partition(|id| preferred.contains(*id));
        let missing = request.count.saturating_sub(from.reused.len());
        let chosen = from.reused.iter().chain(first.into_iter().chain(others).take(missing));
        let devices: BTreeSet<String> = chosen.cloned().collect();
        self.store(request, Allocation { devices: devices.clone(), ..Default::default() });
        devices
    }

    pub fn store(&mut self, request: &Request, allocation: Allocation) {
        let containers = self.pods.entry(request.pod.to_owned()).or_default();
        containers.entry(request.container.to_owned()).or_default().insert(request.resource.to_owned(), allocation);
    }

    /// Frees the devices of a pod. False if it had none.
    pub fn release(&mut self, pod: &str) -> bool {
        self.pods.remove(pod).is_some()
    }

    /// The health of a pod's devices, by container.
    pub fn health(&self, pod: &str) -> BTreeMap<String, Vec<ResourceStatus>> {
        let of_device = |resource: &str, id: &String| {
            let is_healthy = self.failed.get(resource).is_none_or(|failed| !failed.contains(id));
            let health = if is_healthy { HEALTHY } else { "Unhealthy" };
            ResourceHealth { resource_id: id.clone(), health: health.to_owned(), message: None }
        };
        let of_container = |allocations: &BTreeMap<String, Allocation>| {
            let status = |(name, allocation): (&String, &Allocation)| ResourceStatus {
                name: name.clone(),
                resources: allocation.devices.iter().map(|id| of_device(name, id)).collect(),
            };
            allocations.iter().map(status).collect()
        };
        let containers = self.pods.get(pod).into_iter().flatten();
        containers.map(|(name, allocations)| (name.clone(), of_container(allocations))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GPU: &str = "example.com/gpu";

    fn ledger(devices: &[(&str, &str)]) -> Ledger {
        let mut ledger = Ledger::default();
        ledger.report(GPU, &reported(devices));
        ledger
    }

    fn reported(devices: &[(&str, &str)]) -> Vec<Device> {
        let device =
            |(id, health): &(&str, &str)| Device { id: (*id).into(), health: (*health).into(), topology: None };
        devices.iter().map(device).collect()
    }

    fn request(pod: &'static str, container: &'static str, count: usize) -> Request<'static> {
        Request { pod, container, resource: GPU, count }
    }

    fn names(ids: &[&str]) -> BTreeSet<String> {
        ids.iter().map(|id| (*id).to_owned()).collect()
    }

    /// Gives a container its devices, or says why not.
    fn allocate(ledger: &mut Ledger, request: Request<'static>, reusable: &[&str], preferred: &[&str]) -> String {
        match ledger.candidates(&request, &names(reusable)) {
            Ok(Some(from)) => {
                let devices = ledger.reserve(&request, &from, &names(preferred));
                let answer = Some(Default::default());
                ledger.store(&request, Allocation { devices: devices.clone(), answer, ..Default::default() });
                devices.into_iter().collect::<Vec<_>>().join(" ")
            }
            Ok(None) => "it has them".to_owned(),
            Err(error) => error,
        }
    }

    #[test]
    fn a_healthy_device_belongs_to_one_container() {
        let mut ledger = ledger(&[("a", HEALTHY), ("b", HEALTHY), ("c", HEALTHY), ("d", "Unhealthy")]);
        assert_eq!(ledger.counts()[GPU], DeviceCount { capacity: 4, allocatable: 3 });
        assert_eq!(allocate(&mut ledger, request("p", "x", 2), &[], &["c"]), "a c");
        assert_eq!(allocate(&mut ledger, request("p", "x", 2), &[], &[]), "it has them");
        let lacking = "requested number of devices unavailable for example.com/gpu. Requested: 2, Available: 1";
        assert_eq!(allocate(&mut ledger, request("q", "x", 2), &[], &[]), lacking);
        let reserved = ledger.candidates(&request("q", "x", 1), &names(&[])).unwrap().unwrap();
        ledger.reserve(&request("q", "x", 1), &reserved, &names(&[]));
        assert_eq!(allocate(&mut ledger, request("q", "x", 1), &[], &[]), "b", "its plugin had not answered");
        assert!(ledger.release("p") && !ledger.release("p") && ledger.release("q"));
        assert_eq!(allocate(&mut ledger, request("q", "x", 2), &[], &[]), "a b");
    }

    #[test]
    fn containers_reuse_the_devices_of_init_containers() {
        let mut ledger = ledger(&[("a", HEALTHY), ("b", HEALTHY)]);
        assert_eq!(allocate(&mut ledger, request("p", "init", 1), &[], &[]), "a");
        assert_eq!(allocate(&mut ledger, request("p", "main", 2), &["a"], &[]), "a b");
    }

    #[test]
    fn pods_learn_when_the_health_of_their_devices_changes() {
        let mut ledger = ledger(&[("a", HEALTHY), ("b", HEALTHY)]);
        allocate(&mut ledger, request("p", "x", 1), &[], &[]);
        assert!(ledger.report(GPU, &reported(&[("a", HEALTHY), ("b", "Unhealthy")])).is_empty());
        assert_eq!(ledger.report(GPU, &reported(&[("a", "Unhealthy"), ("b", HEALTHY)])), names(&["p"]));
        assert_eq!(ledger.health("p")["x"][0].resources[0].health, "Unhealthy");
        let lost =
            "previously allocated devices are no longer healthy; cannot allocate unhealthy devices example.com/gpu";
        assert_eq!(allocate(&mut ledger, request("p", "x", 1), &[], &[]), lost);
        ledger.lose(GPU);
        assert_eq!(ledger.counts()[GPU], DeviceCount { capacity: 2, allocatable: 0 });
        let gone = "no healthy devices present; cannot allocate unhealthy devices example.com/gpu";
        assert_eq!(allocate(&mut ledger, request("q", "x", 1), &[], &[]), gone);
        assert!(ledger.has(GPU) && !ledger.has("example.com/other"));
    }

    #[test]
    fn absent_plugin_does_not_change_the_health_that_pods_show() {
        let mut ledger = ledger(&[("a", HEALTHY)]);
        allocate(&mut ledger, request("p", "x", 1), &[], &[]);
        for health in [HEALTHY, "Unhealthy"] {
            assert_eq!(ledger.report(GPU, &reported(&[("a", health)])).is_empty(), health == HEALTHY);
            ledger.lose(GPU);
            assert_eq!(ledger.health("p")["x"][0].resources[0].health, health);
        }
    }
}
