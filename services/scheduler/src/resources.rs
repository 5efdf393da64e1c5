//! Resource amounts of nodes and pods, and how Kubernetes sums up a pod's requests.

use std::collections::BTreeMap;

use objects::pod::is_sidecar;
use proto::k8s::{
    core::v1::{Container, Pod, PodCondition, ResourceRequirements},
    resource::Quantity,
};

pub const CPU: &str = "cpu";
pub const MEMORY: &str = "memory";
pub const EPHEMERAL_STORAGE: &str = "ephemeral-storage";
pub const PODS: &str = "pods";

/// Requests that scoring assumes for containers without any, as in Kubernetes.
const DEFAULT_CPU_REQUEST_MILLI: i64 = 100;
const DEFAULT_MEMORY_REQUEST_BYTES: i64 = 200 * 1024 * 1024;

/// No request of a pod counts for more, so that the sums of a node's pods do not saturate: such a sum would be wrong once
/// a pod has left.
const REQUEST_MAX: i64 = i64::MAX >> 12;

/// A resource that nodes are scored by.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResourceName {
    Cpu,
    Memory,
    EphemeralStorage,
    /// An extended resource, or huge pages.
    Other(String),
}

impl ResourceName {
    pub fn of(name: &str) -> Self {
        match name {
            CPU => Self::Cpu,
            MEMORY => Self::Memory,
            EPHEMERAL_STORAGE => Self::EphemeralStorage,
            _ => Self::Other(name.to_owned()),
        }
    }
}

/// An amount of each resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Resources {
    pub cpu_milli: i64,
    pub memory_bytes: i64,
    pub storage_bytes: i64,
    /// Extended resources by name ("example.com/gpu", "hugepages-2Mi"), in whole units.
    pub extended: BTreeMap<String, i64>,
}

impl Resources {
    /// Converts a resource list. "pods" is ignored, since pods do not request it.
    pub fn of(list: &BTreeMap<String, Quantity>) -> Self {
        let mut sum = Self::default();
        for (name, quantity) in list {
            match name.as_str() {
                CPU => sum.cpu_milli = quantity.milli(),
                MEMORY => sum.memory_bytes = quantity.value(),
                EPHEMERAL_STORAGE => sum.storage_bytes = quantity.value(),
                PODS => {}
                _ => {
                    sum.extended.insert(name.clone(), quantity.value());
                }
            }
        }
        sum
    }

    /// The amount of one resource, CPU in thousandths.
    pub fn get(&self, name: &str) -> i64 {
        self.amount(&ResourceName::of(name))
    }

    pub fn amount(&self, resource: &ResourceName) -> i64 {
        match resource {
            ResourceName::Cpu => self.cpu_milli,
            ResourceName::Memory => self.memory_bytes,
            ResourceName::EphemeralStorage => self.storage_bytes,
            ResourceName::Other(name) => self.extended.get(name).copied().unwrap_or_default(),
        }
    }

    pub fn add(&mut self, other: &Self) {
        self.combine(other, i64::saturating_add);
    }

    pub fn subtract(&mut self, other: &Self) {
        self.combine(other, i64::saturating_sub);
        self.extended.retain(|_, amount| *amount != 0);
    }

    /// Raises each amount to at least that of `other`.
    pub fn max_with(&mut self, other: &Self) {
        self.combine(other, i64::max);
    }

    /// Takes the amounts that a pod requests as a whole: CPU, memory and huge pages.
    fn replace_with(&mut self, whole: &Requests) {
        if whole.has_cpu {
            self.cpu_milli = whole.amounts.cpu_milli;
        }
        if whole.has_memory {
            self.memory_bytes = whole.amounts.memory_bytes;
        }
        self.extended.extend(whole.amounts.extended.clone());
    }

    /// Lowers each amount to at most this one.
    fn cap(&mut self, amount_max: i64) {
        let own = [&mut self.cpu_milli, &mut self.memory_bytes, &mut self.storage_bytes];
        own.into_iter().chain(self.extended.values_mut()).for_each(|amount| *amount = (*amount).min(amount_max));
    }

    /// The resources of which less than `requested` is left after `used`.
    pub fn insufficient<'a>(
        &self,
        used: &Self,
        requested: &'a Resources,
    ) -> impl Iterator<Item = Insufficient<'a>> + use<'a> {
        let check = |resource: &'a str, requested: i64, used: i64, total: i64| {
            let exceeds = requested > 0 && used.saturating_add(requested) > total;
            exceeds.then_some(Insufficient { resource, exceeds_node: requested > total })
        };
        let cpu = check(CPU, requested.cpu_milli, used.cpu_milli, self.cpu_milli);
        let memory = check(MEMORY, requested.memory_bytes, used.memory_bytes, self.memory_bytes);
        let storage = check(EPHEMERAL_STORAGE, requested.storage_bytes, used.storage_bytes, self.storage_bytes);
        let mut extended = Vec::new();
        for (name, amount) in &requested.extended {
            let of = |list: &BTreeMap<String, i64>| list.get(name).copied().unwrap_or_default();
            extended.extend(check(name, *amount, of(&used.extended), of(&self.extended)));
        }
        cpu.into_iter().chain(memory).chain(storage).chain(extended)
    }

    fn combine(&mut self, other: &Self, operation: impl Fn(i64, i64) -> i64) {
        self.cpu_milli = operation(self.cpu_milli, other.cpu_milli);
        self.memory_bytes = operation(self.memory_bytes, other.memory_bytes);
        self.storage_bytes = operation(self.storage_bytes, other.storage_bytes);
        for (name, amount) in &other.extended {
            let own = self.extended.entry(name.clone()).or_default();
            *own = operation(*own, *amount);
        }
    }
}

/// A resource of which a node has not enough left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Insufficient<'a> {
    pub resource: &'a str,
    /// Whether the request is more than the whole node has.
    pub exceeds_node: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CpuMemory {
    pub cpu_milli: i64,
    pub memory_bytes: i64,
}

impl CpuMemory {
    pub fn add(&mut self, other: Self) {
        self.cpu_milli = self.cpu_milli.saturating_add(other.cpu_milli);
        self.memory_bytes = self.memory_bytes.saturating_add(other.memory_bytes);
    }

    pub fn subtract(&mut self, other: Self) {
        self.cpu_milli = self.cpu_milli.saturating_sub(other.cpu_milli);
        self.memory_bytes = self.memory_bytes.saturating_sub(other.memory_bytes);
    }
}

/// What a pod requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodRequests {
    pub amounts: Resources,
    /// For scoring: containers without a request count with a default one.
    pub non_zero: CpuMemory,
}

/// The effective requests of a pod.
///
/// Init containers run one after another before the containers, so only the largest counts. Restartable init containers
/// (sidecars) keep running, and are added to all that starts after them. Pod-level requests replace the sum of the
/// containers. Overhead is added last.
pub fn pod_requests(pod: &Pod) -> PodRequests {
    let spec = objects::pod::spec(pod);
    let of = |container: &Container, keeps_running: bool| {
        let status = objects::pod::container_status(pod, &container.name).filter(|_| keeps_running);
        let actual = status.and_then(|status| Some((status.resources.as_ref()?, &status.allocated_resources)));
        Requests::of(pod, container.resources.as_ref(), actual)
    };
    let init = |container| (is_sidecar(container), of(container, is_sidecar(container)));
    let init: Vec<(bool, Requests)> = spec.init_containers.iter().map(init).collect();
    let main: Vec<Requests> = spec.containers.iter().map(|container| of(container, true)).collect();
    let status = objects::pod::status(pod);
    let whole = spec.resources.as_ref().map(|whole| {
        // The status has the overhead, and the sums of the containers, too.
        let own = |list: &BTreeMap<String, Quantity>| {
            let mut amounts = objects::resources::Resources::of(list);
            amounts.subtract(&objects::resources::Resources::of(&spec.overhead));
            amounts.quantities().into_iter().filter(|(name, _)| whole.requests.contains_key(name)).collect()
        };
        let in_use = |actual: &ResourceRequirements| ResourceRequirements {
            requests: own(&actual.requests),
            ..Default::default()
        };
        let (in_use, allocated) = (status.resources.as_ref().map(in_use), own(&status.allocated_resources));
        Requests::of(pod, Some(whole), in_use.as_ref().map(|in_use| (in_use, &allocated)))
    });

    let total = |of: fn(&Requests) -> Resources| {
        let mut total = sum(&init, &main, of);
        if let Some(whole) = &whole {
            total.replace_with(whole);
        }
        total.add(&Resources::of(&spec.overhead));
        total.cap(REQUEST_MAX);
        total
    };
    let amounts = total(|requests| requests.amounts.clone());
    let with_defaults = total(Requests::or_default);
    PodRequests {
        non_zero: CpuMemory { cpu_milli: with_defaults.cpu_milli, memory_bytes: with_defaults.memory_bytes },
        amounts,
    }
}

/// What the containers of a pod request together.
fn sum(init: &[(bool, Requests)], main: &[Requests], of: fn(&Requests) -> Resources) -> Resources {
    let (mut running, mut peak) = (Resources::default(), Resources::default());
    for (is_sidecar, requests) in init {
        let mut during = running.clone();
        during.add(&of(requests));
        peak.max_with(&during);
        if *is_sidecar {
            running = during;
        }
    }
    main.iter().for_each(|requests| running.add(&of(requests)));
    running.max_with(&peak);
    running
}

/// What a container requests, or the pod as a whole.
struct Requests {
    amounts: Resources,
    has_cpu: bool,
    has_memory: bool,
}

impl Requests {
    /// While the resources of a running pod change, the larger ones count: the desired ones, those that its node has
    /// allocated, and those in use. Desired ones that its node can never grant do not.
    fn of(
        pod: &Pod,
        desired: Option<&ResourceRequirements>,
        actual: Option<(&ResourceRequirements, &BTreeMap<String, Quantity>)>,
    ) -> Self {
        let is_infeasible =
            |condition: &PodCondition| condition.r#type == "PodResizePending" && condition.reason == "Infeasible";
        let desired = desired.map(|desired| &desired.requests);
        let lists = match actual {
            None => [desired, None, None],
            Some((in_use, allocated)) => {
                let desired = desired.filter(|_| !objects::pod::status(pod).conditions.iter().any(is_infeasible));
                [desired, Some(&in_use.requests), Some(allocated)]
            }
        };
        let mut amounts = Resources::default();
        lists.iter().flatten().for_each(|list| amounts.max_with(&Resources::of(list)));
        let has = |name: &str| lists.iter().flatten().any(|list| list.contains_key(name));
        Self { amounts, has_cpu: has(CPU), has_memory: has(MEMORY) }
    }

    fn or_default(&self) -> Resources {
        let mut amounts = self.amounts.clone();
        if !self.has_cpu {
            amounts.cpu_milli = DEFAULT_CPU_REQUEST_MILLI;
        }
        if !self.has_memory {
            amounts.memory_bytes = DEFAULT_MEMORY_REQUEST_BYTES;
        }
        amounts
    }
}
