//! The pod-resources API: tells monitoring agents and network plugins on the node which container has which devices.
//!
//! No container has CPUs or memory of its own, as under Kubernetes' policies `none`: those fields stay empty.

use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use kubelet_host::grpc::server::serve_unix;
use objects::{
    pod::{is_sidecar, is_terminal, spec},
    resource_claim::{PodClaim, extended_claim_name, extended_requests},
};
use parking_lot::Mutex;
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind,
    k8s::core::v1::{Container, Pod},
};
use tokio::net::UnixListener;
use tonic::{Request, Response, Status, service::Routes};
use tracing::{info, warn};

use crate::{
    cpu_manager::CpuManager,
    devices::{
        DeviceManager,
        ledger::{Ledger, NumaNodes},
    },
    plugin_api::v1::{
        AllocatableResourcesRequest, AllocatableResourcesResponse, CdiDevice, ClaimResource, ContainerDevices,
        ContainerResources, DynamicResource, GetPodResourcesRequest, GetPodResourcesResponse, ListPodResourcesRequest,
        ListPodResourcesResponse, NumaNode, PodResources, TopologyInfo,
        pod_resources_lister_server::{PodResourcesLister, PodResourcesListerServer},
    },
    resource_claims::{
        ClaimManager,
        prepared::{PreparedClaim, PreparedClaims},
    },
    static_pods::NodePods,
};

const SOCKET: &str = "kubelet.sock";
/// All clients together have 100 calls a second, and 10 at once: `DefaultQPS` and `DefaultBurstTokens`.
const CALL_INTERVAL: Duration = Duration::from_millis(10);
const BURST: u32 = 10;

/// Implements `v1.PodResourcesLister`.
pub struct PodResourcesService {
    pods: NodePods,
    devices: Arc<DeviceManager>,
    claims: Arc<ClaimManager>,
    cpus: Option<Arc<CpuManager>>,
    limit: Mutex<RateLimit>,
}

impl PodResourcesService {
    pub fn new(
        pods: NodePods,
        devices: Arc<DeviceManager>,
        claims: Arc<ClaimManager>,
        cpus: Option<Arc<CpuManager>>,
    ) -> Self {
        Self { pods, devices, claims, cpus, limit: Mutex::new(RateLimit { full_at: Instant::now() }) }
    }

    /// Serves in `folder` until `shutdown`. It replaces any socket there, so only the kubelet that has the machine's
    /// device plugins may run this. Follows `ListenAndServePodResources`.
    pub async fn serve(self, folder: PathBuf, shutdown: Shutdown) {
        let listener = match listen(&folder) {
            Ok(listener) => listener,
            Err(error) => return warn!(folder = %folder.display(), %error, "cannot serve the pod-resources API"),
        };
        info!(socket = %folder.join(SOCKET).display(), "serving the pod-resources API");
        if let Err(error) = serve_unix(Routes::new(PodResourcesListerServer::new(self)), listener, shutdown).await {
            warn!(%error, "the pod-resources API failed");
        }
        let _ = fs::remove_file(folder.join(SOCKET));
    }

    fn admit(&self) -> Result<(), Status> {
        let is_allowed = self.limit.lock().allow(Instant::now());
        if is_allowed { Ok(()) } else { Err(Status::resource_exhausted("rejected by rate limit")) }
    }

    fn resources(&self, pods: &[Arc<Pod>]) -> Vec<PodResources> {
        let claims = self.claims.prepared();
        let with_cpus = |pod: &Pod, mut found: PodResources| {
            for container in &mut found.containers {
                let cpus = self.cpus.as_ref().and_then(|cpus| cpus.exclusive(&pod.meta().uid, &container.name));
                container.cpu_ids = cpus.into_iter().flatten().map(i64::from).collect();
            }
            found
        };
        self.devices.with_ledger(|ledger| {
            pods.iter().filter_map(|pod| Some(with_cpus(pod, of_pod(pod, ledger, &claims)?))).collect()
        })
    }
}

#[async_trait]
impl PodResourcesLister for PodResourcesService {
    async fn list(&self, _: Request<ListPodResourcesRequest>) -> Result<Response<ListPodResourcesResponse>, Status> {
        self.admit()?;
        Ok(Response::new(ListPodResourcesResponse { pod_resources: self.resources(&self.pods.list()) }))
    }

    async fn get_allocatable_resources(
        &self,
        _: Request<AllocatableResourcesRequest>,
    ) -> Result<Response<AllocatableResourcesResponse>, Status> {
        self.admit()?;
        let devices = self.devices.with_ledger(allocatable);
        let cpu_ids = self.cpus.iter().flat_map(|cpus| cpus.allocatable()).map(i64::from).collect();
        Ok(Response::new(AllocatableResourcesResponse { devices, cpu_ids, ..Default::default() }))
    }

    async fn get(&self, request: Request<GetPodResourcesRequest>) -> Result<Response<GetPodResourcesResponse>, Status> {
        self.admit()?;
        let GetPodResourcesRequest { pod_name, pod_namespace } = request.into_inner();
        let pod = self.pods.get(&pod_namespace, &pod_name);
        match self.resources(pod.as_slice()).pop() {
            Some(found) => Ok(Response::new(GetPodResourcesResponse { pod_resources: Some(found) })),
            // Kubernetes gives this error no code.
            None => Err(Status::unknown(format!("pod {pod_name} in namespace {pod_namespace} not found"))),
        }
    }
}

/// Makes the socket, in place of one that a crash has left. The modes are those of `CreateListener` under the umask 022:
/// connecting takes the right to write, which only the kubelet's user has.
fn listen(folder: &Path) -> io::Result<UnixListener> {
    if !folder.exists() {
        fs::create_dir_all(folder)?;
        fs::set_permissions(folder, Permissions::from_mode(0o750))?;
    }
    let socket = folder.join(SOCKET);
    // If it stays, binding fails.
    let _ = fs::remove_file(&socket);
    let listener = UnixListener::bind(&socket)?;
    fs::set_permissions(socket, Permissions::from_mode(0o755))?;
    Ok(listener)
}

/// A token bucket. Follows `WithRateLimiter`.
struct RateLimit {
    /// When it has all its tokens again.
    full_at: Instant,
}

impl RateLimit {
    fn allow(&mut self, now: Instant) -> bool {
        let full_at = self.full_at.max(now) + CALL_INTERVAL;
        let is_allowed = full_at <= now + CALL_INTERVAL * BURST;
        if is_allowed {
            self.full_at = full_at;
        }
        is_allowed
    }
}

/// What the sidecars and main containers of a pod have; None if it has ended. Follows `List` and `GetActivePods`.
fn of_pod(pod: &Pod, ledger: &Ledger, claims: &PreparedClaims) -> Option<PodResources> {
    let of_container = |container: &Container| ContainerResources {
        name: container.name.clone(),
        devices: allocated(ledger, &pod.meta().uid, &container.name),
        dynamic_resources: claimed(claims, pod, container).unwrap_or_default(),
        ..Default::default()
    };
    let sidecars = spec(pod).init_containers.iter().filter(|container| is_sidecar(container));
    (!is_terminal(pod)).then(|| PodResources {
        name: pod.meta().name.clone(),
        namespace: pod.meta().namespace.clone(),
        containers: sidecars.chain(&spec(pod).containers).map(of_container).collect(),
    })
}

/// Follows `GetAllocatableDevices`.
fn allocatable(ledger: &Ledger) -> Vec<ContainerDevices> {
    let mut found = Vec::new();
    for (resource, devices) in &ledger.resources {
        found.extend(devices.healthy.iter().flat_map(|id| entries(resource, id, &devices.numa_nodes)));
    }
    found
}

/// A container's devices, healthy or not, once their plugin has answered. Follows `GetDevices`.
fn allocated(ledger: &Ledger, uid: &str, container: &str) -> Vec<ContainerDevices> {
    let resources = ledger.pods.get(uid).and_then(|containers| containers.get(container));
    let mut found = Vec::new();
    for (resource, own) in resources.into_iter().flatten().filter(|(_, own)| own.answer.is_some()) {
        found.extend(own.devices.iter().flat_map(|id| entries(resource, id, &own.numa_nodes)));
    }
    found
}

/// A device is listed once for each of its NUMA nodes. Follows `containerDevicesFromResourceDeviceInstances`.
fn entries(resource: &str, id: &str, numa_nodes: &NumaNodes) -> Vec<ContainerDevices> {
    let entry = |topology: Option<TopologyInfo>| ContainerDevices {
        resource_name: resource.to_owned(),
        device_ids: vec![id.to_owned()],
        topology,
    };
    match numa_nodes.get(id) {
        Some(nodes) => nodes.iter().map(|&id| entry(Some(TopologyInfo { nodes: vec![NumaNode { id }] }))).collect(),
        None => vec![entry(None)],
    }
}

/// The claims that a container uses, whichever of their requests it names; None while the node lacks one of them.
/// Follows `GetContainerClaimInfos`.
fn claimed(claims: &PreparedClaims, pod: &Pod, container: &Container) -> Option<Vec<DynamicResource>> {
    let is_used = |name: &str| container.resources.iter().flat_map(|of| &of.claims).any(|used| used.name == name);
    let mut names = Vec::new();
    for entry in spec(pod).resource_claims.iter().filter(|entry| is_used(&entry.name)) {
        match PodClaim::of(pod, entry) {
            PodClaim::Shared(name) | PodClaim::Own(name) => names.push(name),
            PodClaim::NotNeeded => {}
            PodClaim::Missing => return None,
        }
    }
    if extended_requests(pod, &container.name).next().is_some() {
        names.extend(extended_claim_name(pod));
    }
    names.into_iter().map(|name| claims.named(&pod.meta().namespace, name).map(of_claim)).collect()
}

/// Follows `GetDynamicResources`, where a device also has the CDI names of its driver's earlier devices in the claim.
fn of_claim(claim: &PreparedClaim) -> DynamicResource {
    let mut claim_resources = Vec::new();
    for (driver, devices) in &claim.devices {
        let mut cdi_devices = Vec::new();
        for device in devices {
            cdi_devices.extend(device.cdi_devices.iter().map(|name| CdiDevice { name: name.clone() }));
            claim_resources.push(ClaimResource {
                cdi_devices: cdi_devices.clone(),
                driver_name: driver.clone(),
                pool_name: device.pool.clone(),
                device_name: device.name.clone(),
                share_id: device.share_id.clone(),
            });
        }
    }
    DynamicResource { claim_name: claim.name.clone(), claim_namespace: claim.namespace.clone(), claim_resources }
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{
        ContainerExtendedResourceRequest, PodExtendedResourceClaimStatus, PodResourceClaim, PodSpec,
        ResourceClaim as ClaimUse,
    };

    use super::*;
    use crate::{
        devices::ledger::{Allocation, Request as DeviceRequest},
        plugin_api::v1beta1,
        resource_claims::prepared::PreparedDevice,
    };

    const GPU: &str = "example.com/gpu";

    fn container(name: &str) -> Container {
        Container { name: name.into(), ..Default::default() }
    }

    /// "a@0" for the device "a" on the NUMA node 0.
    fn shown(devices: &[ContainerDevices]) -> String {
        let word = |device: &ContainerDevices| match &device.topology {
            Some(topology) => format!("{}@{}", device.device_ids[0], topology.nodes[0].id),
            None => device.device_ids[0].clone(),
        };
        devices.iter().map(word).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn sidecars_and_main_containers_are_listed_until_the_pod_ends() {
        let sidecar = Container { restart_policy: Some("Always".into()), ..container("sidecar") };
        let (init_containers, containers) = (vec![container("init"), sidecar], vec![container("main")]);
        let spec = Some(PodSpec { init_containers, containers, ..Default::default() });
        let mut pod = Pod { spec, ..Default::default() };
        let (ledger, claims) = (Ledger::default(), PreparedClaims::default());
        let listed = of_pod(&pod, &ledger, &claims).unwrap().containers;
        assert_eq!(listed.into_iter().map(|container| container.name).collect::<Vec<_>>(), ["sidecar", "main"]);
        pod.status.get_or_insert_default().phase = "Succeeded".into();
        assert_eq!(of_pod(&pod, &ledger, &claims), None);
    }

    #[test]
    fn a_device_is_listed_for_each_numa_node_and_stays_with_its_container() {
        let device = |id: &str, health: &str, nodes: &[i64]| {
            let nodes: Vec<_> = nodes.iter().map(|&id| v1beta1::NumaNode { id }).collect();
            let topology = (!nodes.is_empty()).then_some(v1beta1::TopologyInfo { nodes });
            v1beta1::Device { id: id.into(), health: health.into(), topology }
        };
        let mut ledger = Ledger::default();
        ledger.report(GPU, &[device("a", "Healthy", &[0, 1]), device("b", "Healthy", &[]), device("c", "Ill", &[1])]);
        assert_eq!(shown(&allocatable(&ledger)), "a@0 a@1 b");

        let request = DeviceRequest { pod: "p", container: "main", resource: GPU, count: 2 };
        let devices = ["a".to_owned(), "b".to_owned()].into();
        let reserved = Allocation { numa_nodes: ledger.numa_nodes(GPU, &devices), devices, answer: None };
        ledger.store(&request, reserved.clone());
        assert_eq!(shown(&allocated(&ledger, "p", "main")), "", "the plugin has not answered");
        ledger.store(&request, Allocation { answer: Some(Default::default()), ..reserved });
        assert_eq!(shown(&allocatable(&ledger)), "a@0 a@1 b");
        ledger.lose(GPU);
        assert_eq!(shown(&allocatable(&ledger)), "");
        assert_eq!(shown(&allocated(&ledger, "p", "main")), "a@0 a@1 b");
        assert_eq!(shown(&allocated(&ledger, "p", "other")), "");
    }

    #[test]
    fn a_container_has_its_claims_when_the_node_knows_them_all() {
        let mut main = container("main");
        main.resources.get_or_insert_default().claims = vec![ClaimUse { name: "mine".into(), request: "one".into() }];
        let entry =
            PodResourceClaim { name: "mine".into(), resource_claim_name: Some("gpus".into()), ..Default::default() };
        let mut pod = Pod::default();
        pod.spec.get_or_insert_default().resource_claims = vec![entry];
        let mapping = ContainerExtendedResourceRequest { container_name: "main".into(), ..Default::default() };
        let extended =
            PodExtendedResourceClaimStatus { request_mappings: vec![mapping], resource_claim_name: "extended".into() };
        pod.status.get_or_insert_default().extended_resource_claim_status = Some(extended);

        let device = |name: &str| PreparedDevice {
            pool: "pool".into(),
            name: name.into(),
            requests: vec![name.into()],
            cdi_devices: vec![format!("gpu={name}")],
            share_id: Some("share".into()),
        };
        let devices = [("driver".to_owned(), vec![device("one"), device("two")])].into();
        let mut claims = PreparedClaims::default();
        claims.0.insert("u".into(), PreparedClaim { name: "gpus".into(), devices, ..Default::default() });
        assert_eq!(claimed(&claims, &pod, &main), None);
        claims.0.insert("v".into(), PreparedClaim { name: "extended".into(), ..Default::default() });
        let found = claimed(&claims, &pod, &main).unwrap();
        assert_eq!(found.iter().map(|claim| claim.claim_name.as_str()).collect::<Vec<_>>(), ["gpus", "extended"]);
        let second = ClaimResource {
            cdi_devices: vec![CdiDevice { name: "gpu=one".into() }, CdiDevice { name: "gpu=two".into() }],
            driver_name: "driver".into(),
            pool_name: "pool".into(),
            device_name: "two".into(),
            share_id: Some("share".into()),
        };
        assert_eq!(found[0].claim_resources[1], second);
        assert_eq!(claimed(&claims, &pod, &container("other")), Some(Vec::new()));
    }

    #[test]
    fn ten_calls_pass_at_once_and_a_hundred_a_second() {
        let start = Instant::now();
        let mut limit = RateLimit { full_at: start };
        let mut passed = |millis: u64| (0..50).filter(|_| limit.allow(start + Duration::from_millis(millis))).count();
        assert_eq!([passed(0), passed(9), passed(10), passed(40), passed(5000)], [10, 0, 1, 3, 10]);
    }

    #[tokio::test]
    async fn the_socket_replaces_one_that_was_left_and_only_its_owner_may_write() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("pod-resources");
        drop(listen(&folder).unwrap());
        let _listener = listen(&folder).unwrap();
        tokio::net::UnixStream::connect(folder.join(SOCKET)).await.unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&folder), mode(&folder.join(SOCKET))), (0o750, 0o755));
    }
}
