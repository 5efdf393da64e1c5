//! A device plugin over a real socket, for tests: it offers devices that lead to /dev/null.

use std::path::Path;

use eventually::eventually;
use tokio::{
    net::UnixListener,
    runtime::{Builder, Runtime},
    sync::{mpsc, watch},
};
use tokio_stream::{
    StreamExt as _,
    wrappers::{ReceiverStream, UnixListenerStream, WatchStream},
};
use tonic::{Request, Response, Status, transport::Server};

use super::plugin_api::v1beta1::{
    AllocateRequest, AllocateResponse, ContainerAllocateResponse, ContainerPreferredAllocationResponse, Device,
    DevicePluginOptions, DeviceSpec, Empty, ListAndWatchResponse, Mount, PreStartContainerRequest,
    PreStartContainerResponse, PreferredAllocationRequest, PreferredAllocationResponse, RegisterRequest,
    device_plugin_server::{DevicePlugin, DevicePluginServer},
    registration_client::RegistrationClient,
};

/// What the plugin offers.
pub const RESOURCE: &str = "example.com/gpu";

/// It prefers the last devices, and notes those that it prepares for a start.
pub struct NullPlugin {
    pub devices: watch::Receiver<Vec<Device>>,
    pub started: mpsc::UnboundedSender<Vec<String>>,
}

/// Healthy devices with these ids.
pub fn devices(ids: &[&str]) -> Vec<Device> {
    ids.iter().map(|id| Device { id: (*id).into(), health: "Healthy".into(), topology: None }).collect()
}

/// A plugin that runs. Dropped, it is gone with all its connections, as a process that ends.
pub struct RunningPlugin(Option<Runtime>);

impl Drop for RunningPlugin {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

impl NullPlugin {
    /// Serves the plugin next to a kubelet's socket, and registers it.
    pub async fn start(self, folder: &Path) -> RunningPlugin {
        let kubelet = folder.join("kubelet.sock");
        eventually("the kubelet listens", async || kubelet.exists()).await;
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let socket = folder.join("gpu.sock");
        let server = Server::builder().add_service(DevicePluginServer::new(self));
        let (listening, listens) = tokio::sync::oneshot::channel();
        runtime.spawn(async move {
            let listener = UnixListener::bind(socket).unwrap();
            listening.send(()).unwrap();
            server.serve_with_incoming(UnixListenerStream::new(listener)).await.unwrap();
        });
        let running = RunningPlugin(Some(runtime));
        listens.await.unwrap();
        let mut client = RegistrationClient::new(super::connect(&kubelet));
        let request = |resource: &str| RegisterRequest {
            version: "v1beta1".into(),
            endpoint: "gpu.sock".into(),
            resource_name: resource.into(),
            options: None,
        };
        let refused = client.register(request("gpu")).await.unwrap_err();
        assert!(refused.message().contains("the ResourceName \"gpu\" is invalid"), "{refused}");
        client.register(request(RESOURCE)).await.unwrap();
        running
    }
}

#[tonic::async_trait]
impl DevicePlugin for NullPlugin {
    type ListAndWatchStream = ReceiverStream<Result<ListAndWatchResponse, Status>>;

    async fn get_device_plugin_options(&self, _: Request<Empty>) -> Result<Response<DevicePluginOptions>, Status> {
        let options = DevicePluginOptions { pre_start_required: true, get_preferred_allocation_available: true };
        Ok(Response::new(options))
    }

    async fn list_and_watch(&self, _: Request<Empty>) -> Result<Response<Self::ListAndWatchStream>, Status> {
        let (sender, receiver) = mpsc::channel(1);
        let mut lists = WatchStream::new(self.devices.clone());
        tokio::spawn(async move {
            while let Some(devices) = lists.next().await {
                if sender.send(Ok(ListAndWatchResponse { devices })).await.is_err() {
                    return;
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn get_preferred_allocation(
        &self,
        request: Request<PreferredAllocationRequest>,
    ) -> Result<Response<PreferredAllocationResponse>, Status> {
        let request = request.into_inner().container_requests.remove(0);
        let count = usize::try_from(request.allocation_size).unwrap();
        let last = request.available_device_i_ds.into_iter().rev().take(count).collect();
        let container_responses = vec![ContainerPreferredAllocationResponse { device_i_ds: last }];
        Ok(Response::new(PreferredAllocationResponse { container_responses }))
    }

    async fn allocate(&self, request: Request<AllocateRequest>) -> Result<Response<AllocateResponse>, Status> {
        let ids = request.into_inner().container_requests.remove(0).devices_ids;
        if ids.iter().any(|id| id == "broken") {
            return Err(Status::internal("this one is broken"));
        }
        let device = |id: &String| DeviceSpec {
            container_path: format!("/dev/gpu-{id}"),
            host_path: "/dev/null".into(),
            permissions: "rw".into(),
        };
        let answer = ContainerAllocateResponse {
            envs: [("GPUS".to_owned(), ids.join(","))].into(),
            mounts: vec![Mount { container_path: "/gpu".into(), host_path: "/proc".into(), read_only: true }],
            devices: ids.iter().map(device).collect(),
            ..Default::default()
        };
        Ok(Response::new(AllocateResponse { container_responses: vec![answer] }))
    }

    async fn pre_start_container(
        &self,
        request: Request<PreStartContainerRequest>,
    ) -> Result<Response<PreStartContainerResponse>, Status> {
        // Some tests do not read them.
        let _ = self.started.send(request.into_inner().devices_ids);
        Ok(Response::new(PreStartContainerResponse {}))
    }
}
