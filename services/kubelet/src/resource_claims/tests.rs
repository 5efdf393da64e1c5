//! A driver over a real socket.

use std::{path::Path, time::Duration};

use async_trait::async_trait;
use client_testing::FakeApi;
use proto::k8s::{
    core::v1::{PodResourceClaim, PodSpec, ResourceRequirements},
    resource::v1::{
        AllocationResult, DeviceAllocationResult, DeviceRequestAllocationResult, ResourceClaimConsumerReference,
        ResourceClaimStatus, ResourceSlice,
    },
};
use tokio::{net::UnixListener, sync::mpsc};
use tokio_stream::wrappers::{UnboundedReceiverStream, UnixListenerStream};
use tonic::{Request, Response, Status, transport::Server};

use super::{
    drivers::{LOST_AFTER, SERVICES},
    health::tests::reported,
    health_stream::{HealthStream, REOPEN_AFTER},
    *,
};
use crate::plugin_api::k8s::io::kubelet::pkg::apis::dra::v1::{
    Device, NodePrepareResourceResponse, NodeUnprepareResourceResponse,
    dra_plugin_server::{DraPlugin, DraPluginServer},
};
use crate::plugin_api::v1alpha1::{
    HealthStatus, NodeWatchResourcesRequest, NodeWatchResourcesResponse,
    dra_resource_health_server::{DraResourceHealth, DraResourceHealthServer},
};
use crate::plugin_registration::{Plugin, PluginHandler, connect};

const DRIVER: &str = "gpu.example.com";

/// Prepares one device for each claim, and notes what it does.
struct Driver(mpsc::UnboundedSender<String>);

#[async_trait]
impl DraPlugin for Driver {
    async fn node_prepare_resources(
        &self,
        request: Request<NodePrepareResourcesRequest>,
    ) -> Result<Response<NodePrepareResourcesResponse>, Status> {
        let prepare = |claim: Claim| {
            self.0.send(format!("+{}", claim.name)).unwrap();
            let cdi_device_ids = vec![format!("example.com/gpu={}", claim.name)];
            let device = Device {
                pool_name: "pool".into(),
                device_name: claim.name,
                request_names: vec!["one".into()],
                cdi_device_ids,
                ..Default::default()
            };
            (claim.uid, NodePrepareResourceResponse { devices: vec![device], error: String::new() })
        };
        let claims = request.into_inner().claims.into_iter().map(prepare).collect();
        Ok(Response::new(NodePrepareResourcesResponse { claims }))
    }

    async fn node_unprepare_resources(
        &self,
        request: Request<NodeUnprepareResourcesRequest>,
    ) -> Result<Response<NodeUnprepareResourcesResponse>, Status> {
        let unprepare = |claim: Claim| {
            self.0.send(format!("-{}", claim.name)).unwrap();
            (claim.uid, NodeUnprepareResourceResponse::default())
        };
        let claims = request.into_inner().claims.into_iter().map(unprepare).collect();
        Ok(Response::new(NodeUnprepareResourcesResponse { claims }))
    }
}

fn serve(socket: &Path) -> mpsc::UnboundedReceiver<String> {
    let (sender, calls) = mpsc::unbounded_channel();
    let listener = UnixListener::bind(socket).unwrap();
    let server = Server::builder().add_service(DraPluginServer::new(Driver(sender)));
    tokio::spawn(server.serve_with_incoming(UnixListenerStream::new(listener)));
    calls
}

/// A pod with a container that uses a claim.
fn pod(uid: &str) -> Pod {
    let used = ClaimUse { name: "gpu".into(), request: "one".into() };
    let resources = Some(ResourceRequirements { claims: vec![used], ..Default::default() });
    let container = Container { name: "c".into(), resources, ..Default::default() };
    let claim =
        PodResourceClaim { name: "gpu".into(), resource_claim_name: Some("shared".into()), ..Default::default() };
    let spec = PodSpec { containers: vec![container], resource_claims: vec![claim], ..Default::default() };
    let mut pod = Pod { spec: Some(spec), ..Default::default() };
    let meta = pod.meta_mut();
    (meta.namespace, meta.name, meta.uid) = ("default".into(), uid.into(), uid.into());
    pod
}

#[tokio::test]
async fn a_driver_prepares_a_claim_once_and_hears_of_its_last_pod() {
    let (client, api) = FakeApi::start().await;
    let folder = tempfile::tempdir().unwrap();
    let (socket, checkpoint) = (folder.path().join("dra.sock"), folder.path().join("claims.json"));
    let open = || {
        let (checkpoint, changes) = (Some(checkpoint.clone()), mpsc::channel(1).0);
        Arc::new(ClaimManager::open(client.clone(), "n1".into(), checkpoint, changes, Shutdown::new()))
    };
    let plugin = Plugin {
        kind: "DRAPlugin".into(),
        name: DRIVER.into(),
        endpoint: socket.clone(),
        versions: vec!["v1.DRAPlugin".into()],
    };
    let (manager, first, second) = (open(), pod("p"), pod("q"));
    let refused = manager.prepare(&first).await.unwrap_err();
    assert!(refused.starts_with("fetch ResourceClaim shared: "), "{refused}");

    let mut claim = ResourceClaim::default();
    (claim.meta_mut().namespace, claim.meta_mut().name) = ("default".into(), "shared".into());
    api.put(&claim);
    let refused = manager.prepare(&first).await.unwrap_err();
    assert!(refused.starts_with("ResourceClaim shared: claim not allocated"), "{refused}");
    let result = DeviceRequestAllocationResult { driver: DRIVER.into(), request: "one".into(), ..Default::default() };
    let devices = Some(DeviceAllocationResult { results: vec![result], ..Default::default() });
    let consumer = |pod: &Pod| ResourceClaimConsumerReference {
        resource: "pods".into(),
        name: pod.meta().name.clone(),
        uid: pod.meta().uid.clone(),
        ..Default::default()
    };
    claim.status = Some(ResourceClaimStatus {
        allocation: Some(AllocationResult { devices, ..Default::default() }),
        reserved_for: vec![consumer(&first)],
        ..Default::default()
    });
    api.put(&claim);
    assert_eq!(manager.prepare(&first).await.unwrap_err(), "DRA driver gpu.example.com is not registered");
    assert!(manager.unprepare("p").await.is_ok(), "the pod can be deleted");

    let mut calls = serve(&socket);
    DraPluginHandler(manager.clone()).register(&plugin).await.unwrap();
    // Another instance comes and goes.
    let other = Plugin { endpoint: socket.with_extension("other"), ..plugin.clone() };
    DraPluginHandler(manager.clone()).register(&other).await.unwrap();
    DraPluginHandler(manager.clone()).deregister(&other).await;
    manager.prepare(&first).await.unwrap();
    assert_eq!(calls.recv().await.unwrap(), "+shared");
    let container = &spec(&first).containers[0];
    assert_eq!(manager.devices(&first, container), ["example.com/gpu=shared"]);
    assert_eq!(shown(&manager, &first), "Unknown", "the driver has no health service");
    let refused = manager.prepare(&second).await.unwrap_err();
    assert!(refused.starts_with("pod q (q) is not allowed to use ResourceClaim shared"), "{refused}");

    // A restarted kubelet knows who uses the claim, and has it prepared again.
    claim.status.as_mut().unwrap().reserved_for.push(consumer(&second));
    api.put(&claim);
    let manager = open();
    DraPluginHandler(manager.clone()).register(&plugin).await.unwrap();
    manager.prepare(&second).await.unwrap();
    assert_eq!(calls.recv().await.unwrap(), "+shared");
    assert_eq!(manager.devices(&second, container), ["example.com/gpu=shared"]);
    manager.unprepare("p").await.unwrap();
    manager.unprepare("q").await.unwrap();
    assert_eq!(calls.recv().await.unwrap(), "-shared");
    assert!(open().devices(&first, container).is_empty() && calls.try_recv().is_err());
}

/// The driver's end of a stream of reports.
type Reports = mpsc::UnboundedSender<Result<NodeWatchResourcesResponse, Status>>;

/// Hands each stream that the kubelet opens to the test.
struct HealthService(mpsc::UnboundedSender<Reports>);

#[async_trait]
impl DraResourceHealth for HealthService {
    type NodeWatchResourcesStream = UnboundedReceiverStream<Result<NodeWatchResourcesResponse, Status>>;

    async fn node_watch_resources(
        &self,
        _: Request<NodeWatchResourcesRequest>,
    ) -> Result<Response<Self::NodeWatchResourcesStream>, Status> {
        let (reports, stream) = mpsc::unbounded_channel();
        self.0.send(reports).unwrap();
        Ok(Response::new(UnboundedReceiverStream::new(stream)))
    }
}

/// Health and message of the one device of a [`pod`].
fn shown(manager: &ClaimManager, pod: &Pod) -> String {
    let health = manager.health(pod);
    let status = &health["c"][0];
    let device = &status.resources[0];
    assert_eq!((status.name.as_str(), device.resource_id.as_str()), ("claim:gpu/one", "example.com/gpu=shared"));
    device.message.as_ref().map_or_else(|| device.health.clone(), |message| format!("{}: {message}", device.health))
}

/// Moves the clock. It does not stay paused: it would then jump while a socket is waited for.
async fn pass(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

#[tokio::test]
async fn a_pod_is_woken_when_the_health_of_its_device_changes_times_out_or_is_lost() {
    let (client, api) = FakeApi::start().await;
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("dra.sock");
    let ((calls, _calls), (opened, mut streams)) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
    let server = Server::builder()
        .add_service(DraPluginServer::new(Driver(calls)))
        .add_service(DraResourceHealthServer::new(HealthService(opened)));
    tokio::spawn(server.serve_with_incoming(UnixListenerStream::new(UnixListener::bind(&socket).unwrap())));

    let result = DeviceRequestAllocationResult { driver: DRIVER.into(), request: "one".into(), ..Default::default() };
    let devices = Some(DeviceAllocationResult { results: vec![result], ..Default::default() });
    let consumer = ResourceClaimConsumerReference {
        resource: "pods".into(),
        name: "p".into(),
        uid: "p".into(),
        ..Default::default()
    };
    let status = Some(ResourceClaimStatus {
        allocation: Some(AllocationResult { devices, ..Default::default() }),
        reserved_for: vec![consumer],
        ..Default::default()
    });
    let mut claim = ResourceClaim { status, ..Default::default() };
    (claim.meta_mut().namespace, claim.meta_mut().name) = ("default".into(), "shared".into());
    api.put(&claim);

    let (changes, mut woken) = mpsc::channel(16);
    let manager = Arc::new(ClaimManager::open(client.clone(), "n1".into(), None, changes, Shutdown::new()));
    let plugin =
        Plugin { kind: "DRAPlugin".into(), name: DRIVER.into(), endpoint: socket, versions: vec![SERVICES[0].into()] };
    let (handler, pod) = (DraPluginHandler(manager.clone()), pod("p"));
    handler.register(&plugin).await.unwrap();
    manager.prepare(&pod).await.unwrap();
    assert_eq!(shown(&manager, &pod), "Unknown");

    let send = |reports: &Reports, device: &str, status: HealthStatus, message: &str| {
        reports.send(Ok(NodeWatchResourcesResponse { devices: vec![reported(device, status, message, 600)] })).unwrap();
    };
    let mut after_waking = async || {
        assert_eq!(woken.recv().await.unwrap(), "p");
        assert!(woken.try_recv().is_err(), "woken once");
        shown(&manager, &pod)
    };
    let reports = streams.recv().await.unwrap();
    send(&reports, "shared", HealthStatus::Healthy, "");
    assert_eq!(after_waking().await, "Healthy");
    // Neither the same again nor another device concerns the pod.
    send(&reports, "shared", HealthStatus::Healthy, "");
    send(&reports, "other", HealthStatus::Unhealthy, "");
    send(&reports, "shared", HealthStatus::Unhealthy, "too hot");
    assert_eq!(after_waking().await, "Unhealthy: too hot");

    pass(Duration::from_secs(600)).await;
    assert_eq!(after_waking().await, "Unknown");
    send(&reports, "shared", HealthStatus::Healthy, "");
    assert_eq!(after_waking().await, "Healthy");

    reports.send(Err(Status::internal("broken"))).unwrap();
    assert_eq!(after_waking().await, "Unknown");
    pass(REOPEN_AFTER).await;
    let reports = streams.recv().await.unwrap();
    send(&reports, "shared", HealthStatus::Healthy, "");
    assert_eq!(after_waking().await, "Healthy");

    handler.deregister(&plugin).await;
    assert_eq!(after_waking().await, "Unknown");
}

#[tokio::test]
async fn a_driver_without_a_health_service_is_asked_once() {
    let (client, _api) = FakeApi::start().await;
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("dra.sock");
    let _calls = serve(&socket);
    let manager = Arc::new(ClaimManager::open(client.clone(), "n1".into(), None, mpsc::channel(1).0, Shutdown::new()));
    let stream = HealthStream {
        manager,
        driver: DRIVER.into(),
        channel: connect(&socket),
        table: Arc::default(),
        ended: Shutdown::new(),
    };
    assert!(tokio::time::timeout(Duration::from_secs(60), stream.run()).await.is_ok(), "its task ends");
}

/// A manager with a driver that serves at `dra.sock` in the folder, and the driver's calls.
async fn with_driver(client: &Client, folder: &Path) -> (Arc<ClaimManager>, mpsc::UnboundedReceiver<String>) {
    let endpoint = folder.join("dra.sock");
    let calls = serve(&endpoint);
    let manager = Arc::new(ClaimManager::open(client.clone(), "n1".into(), None, mpsc::channel(1).0, Shutdown::new()));
    let plugin = Plugin { name: DRIVER.into(), endpoint, versions: vec![SERVICES[0].into()], ..Default::default() };
    DraPluginHandler(manager.clone()).register(&plugin).await.unwrap();
    (manager, calls)
}

/// A claim with a device, which was made and is reserved for a pod.
fn claim_of(pod: &Pod, name: &str) -> ResourceClaim {
    let mut claim = ResourceClaim::default();
    let meta = claim.meta_mut();
    (meta.namespace, meta.name) = ("default".into(), name.into());
    meta.owner_references.push(objects::meta::controlled_by(pod));
    let status = claim.status.get_or_insert_default();
    let results = &mut status.allocation.get_or_insert_default().devices.get_or_insert_default().results;
    results.push(DeviceRequestAllocationResult { driver: DRIVER.into(), ..Default::default() });
    let uid = pod.meta().uid.clone();
    status.reserved_for.push(ResourceClaimConsumerReference { resource: "pods".into(), uid, ..Default::default() });
    claim
}

#[tokio::test]
async fn the_devices_for_extended_resources_go_to_the_containers_that_the_status_names() {
    let ((client, api), folder) = (FakeApi::start().await, tempfile::tempdir().unwrap());
    let (manager, _calls) = with_driver(&client, folder.path()).await;
    let mut pod = pod("p");
    let containers = ["a", "b", "c"].map(|name| Container { name: name.into(), ..Default::default() });
    pod.spec = Some(PodSpec { containers: containers.to_vec(), ..Default::default() });
    let named = pod.status.get_or_insert_default().extended_resource_claim_status.get_or_insert_default();
    named.resource_claim_name = "made".into();
    for (container, request) in [("a", "one"), ("b", "other")] {
        named.request_mappings.push(proto::k8s::core::v1::ContainerExtendedResourceRequest {
            container_name: container.into(),
            resource_name: "example.com/gpu".into(),
            request_name: request.into(),
        });
    }
    api.put(&claim_of(&pod, "made"));
    manager.prepare(&pod).await.unwrap();
    assert_eq!(containers.map(|it| manager.devices(&pod, &it).join(" ")), ["example.com/gpu=made", "", ""]);
}

#[tokio::test]
async fn a_claim_waits_until_its_namesake_is_unprepared_whose_pod_nobody_knows() {
    let ((client, api), folder) = (FakeApi::start().await, tempfile::tempdir().unwrap());
    let (manager, mut calls) = with_driver(&client, folder.path()).await;
    let (first, mut second) = (pod("p"), pod("q"));
    api.put(&claim_of(&first, "shared"));
    manager.prepare(&first).await.unwrap();
    client.delete::<ResourceClaim>("default", "shared", Default::default()).await.unwrap();
    api.put(&claim_of(&second, "shared"));
    // It names the claim twice.
    let entries = &mut second.spec.as_mut().unwrap().resource_claims;
    entries.push(PodResourceClaim { name: "again".into(), ..entries[0].clone() });
    let refused = manager.prepare(&second).await.unwrap_err();
    assert!(refused.starts_with("old ResourceClaim with same name shared and different UID"), "{refused}");
    manager.unprepare_unknown(|uid| uid == "q");
    assert_eq!([calls.recv().await.unwrap(), calls.recv().await.unwrap()], ["+shared", "-shared"]);
    manager.prepare(&second).await.unwrap();
}

#[tokio::test]
async fn a_driver_of_v1beta1_is_called_by_that_name() {
    let ((client, _api), folder) = (FakeApi::start().await, tempfile::tempdir().unwrap());
    let endpoint = folder.path().join("dra.sock");
    let (sender, mut paths) = mpsc::unbounded_channel();
    let note = tower::util::MapRequestLayer::new(move |request: http::Request<tonic::body::Body>| {
        let _ = sender.send(request.uri().path().to_owned());
        request
    });
    let server = Server::builder().layer(note).add_service(DraPluginServer::new(Driver(mpsc::unbounded_channel().0)));
    tokio::spawn(server.serve_with_incoming(UnixListenerStream::new(UnixListener::bind(&endpoint).unwrap())));
    let manager = Arc::new(ClaimManager::open(client.clone(), "n1".into(), None, mpsc::channel(1).0, Shutdown::new()));
    let plugin = Plugin { name: DRIVER.into(), endpoint, versions: vec![SERVICES[1].into()], ..Default::default() };
    DraPluginHandler(manager.clone()).register(&plugin).await.unwrap();
    assert!(manager.prepare_with(DRIVER, Vec::new()).await.is_err(), "this server has v1 alone");
    let mut paths = std::iter::from_fn(|| paths.try_recv().ok());
    assert!(paths.any(|path| path == "/k8s.io.kubelet.pkg.apis.dra.v1beta1.DRAPlugin/NodePrepareResources"));
}

#[tokio::test]
async fn the_slices_of_a_driver_that_does_not_register_after_the_start_are_deleted() {
    let ((client, api), folder) = (FakeApi::start().await, tempfile::tempdir().unwrap());
    for driver in [DRIVER, "gone"] {
        let mut slice = ResourceSlice::default();
        slice.meta_mut().name = driver.into();
        let spec = slice.spec.get_or_insert_default();
        (spec.driver, spec.node_name) = (driver.into(), Some("n1".into()));
        api.put(&slice);
    }
    let (manager, _calls) = with_driver(&client, folder.path()).await;
    manager.clone().withdraw_at_start().await;
    pass(LOST_AFTER).await;
    api.until("it is deleted", |api| api.get::<ResourceSlice>("", "gone").is_none()).await;
    assert!(api.get::<ResourceSlice>("", DRIVER).is_some());
}

#[tokio::test]
async fn a_pod_waits_only_for_the_work_on_its_own_claims() {
    let (client, _api) = FakeApi::start().await;
    let manager = Arc::new(ClaimManager::open(client, "n1".into(), None, mpsc::channel(1).0, Shutdown::new()));
    let claim = |name: &str| BTreeSet::from([("default".to_owned(), name.to_owned())]);
    let _busy = manager.take_turns(claim("of-a-slow-driver")).await;
    let pod = pod("p");
    let refused = tokio::time::timeout(Duration::from_secs(20), manager.prepare(&pod)).await.unwrap().unwrap_err();
    assert!(refused.starts_with("fetch ResourceClaim shared: "), "{refused}");
    assert!(futures::FutureExt::now_or_never(manager.take_turns(claim("of-a-slow-driver"))).is_none());
}
