//! `forestay.node.v1.Images` for the whole cluster: forwards each call to the kubelet of the node that it names.

use std::{collections::BTreeSet, sync::Arc};

use apiserver_request::{state::RequestState, status_error::Result, verbs::Verb};
use apiserver_verbs::Api;
use futures::StreamExt;
use parking_lot::Mutex;
use proto::forestay::node::{v1 as wire, v1::images_client::ImagesClient};
use proto::k8s::core::v1::Node;
use tonic::{Request, Response, Status, Streaming, transport::Channel};

use super::{
    node::{authorize_all_nodes, authorize_node, until_end},
    response::status,
};
use crate::imported_images::{architecture, catalog, inspection::Inspection, is_on_a_master};

/// Names of one image that a removal records.
const NAMES_MAX: usize = 16;

pub struct ImagesService {
    pub api: Arc<Api>,
}

type RpcResult<T> = std::result::Result<Response<T>, Status>;

impl ImagesService {
    /// Connects to the kubelet of a node. As for other requests to kubelets, this needs the right to `nodes/proxy`.
    async fn kubelet(&self, state: &RequestState, node: &str, verb: Verb) -> Result<ImagesClient<Channel>> {
        authorize_node(&self.api, state, verb, node, "proxy").await?;
        self.api.kubelet_channel(node).await.map(ImagesClient::new)
    }
}

async fn image_names(kubelet: &mut ImagesClient<Channel>) -> std::result::Result<BTreeSet<String>, Status> {
    let images = kubelet.list(wire::ListImagesRequest::default()).await?.into_inner().images;
    Ok(images.into_iter().flat_map(|image| image.names).collect())
}

#[tonic::async_trait]
impl wire::images_server::Images for ImagesService {
    async fn list(&self, request: Request<wire::ListImagesRequest>) -> RpcResult<wire::ListImagesResponse> {
        let state = RequestState::of_extensions(request.extensions());
        let request = request.into_inner();
        let mut kubelet = self.kubelet(&state, &request.node, Verb::Get).await.map_err(status)?;
        kubelet.list(request).await
    }

    async fn load(&self, request: Request<Streaming<wire::LoadImagesRequest>>) -> RpcResult<wire::LoadImagesResponse> {
        let state = RequestState::of_extensions(request.extensions());
        let mut requests = request.into_inner();
        let mut first = requests.message().await?.unwrap_or_default();
        let mut kubelet = self.kubelet(&state, &first.node, Verb::Create).await.map_err(status)?;
        let is_denied = first.all_nodes && authorize_all_nodes(&self.api, &state, Verb::Create).await.is_err();
        first.all_nodes &= !is_denied;
        let (name, is_shared) = (first.node.clone(), first.all_nodes);
        let node: Node = self.api.connections.backends.read("", &name).await.map_err(status)?;
        // The node is not trusted to report what it received.
        let forwarded = Arc::new(Mutex::new(Inspection::default()));
        let measured = forwarded.clone();
        let measure = move |request: wire::LoadImagesRequest| {
            if is_shared {
                measured.lock().push(&request.chunk);
            }
            request
        };
        let requests = futures::stream::iter([first]).chain(until_end(requests, self.api.shutdown.clone()));
        let mut response = kubelet.load(requests.map(measure)).await?.into_inner();
        if is_denied {
            response.warning = "copying images to future nodes requires permission for nodes/proxy of all nodes".into();
        } else if is_shared && let Some(reported) = &response.archive {
            let mut archive = forwarded.lock().archive(&reported.names);
            archive.architecture = architecture(&node).to_owned();
            if catalog::is_complete(&archive) || is_on_a_master(&self.api, &name, &node).await.map_err(status)? {
                catalog::update(&self.api, &|stored| catalog::add(stored, &archive)).await?;
            } else {
                response.warning = "copying images to future nodes requires an archive with all layers".into();
            }
        }
        Ok(Response::new(response))
    }

    async fn remove(&self, request: Request<wire::RemoveImageRequest>) -> RpcResult<wire::RemoveImageResponse> {
        let state = RequestState::of_extensions(request.extensions());
        let request = request.into_inner();
        let mut kubelet = self.kubelet(&state, &request.node, Verb::Delete).await.map_err(status)?;
        if !request.all_nodes || authorize_all_nodes(&self.api, &state, Verb::Delete).await.is_err() {
            return kubelet.remove(request).await;
        }
        let (name, mut aliases) = (request.image.clone(), Vec::new());
        let node: Node = self.api.connections.backends.read("", &request.node).await.map_err(status)?;
        let is_trusted = is_on_a_master(&self.api, &request.node, &node).await.map_err(status)?;
        let before = image_names(&mut kubelet).await?;
        let response = kubelet.remove(request).await;
        match &response {
            Ok(_) if !is_trusted => {}
            Ok(_) => {
                // The request may have an ID, and some runtimes remove all names of an image.
                let after = image_names(&mut kubelet).await?;
                aliases.extend(before.difference(&after).take(NAMES_MAX).cloned());
            }
            Err(error) if error.code() == tonic::Code::NotFound => {}
            Err(_) => return response,
        }
        catalog::update(&self.api, &|stored| {
            catalog::withdraw(stored, &aliases);
            catalog::remove(stored, &name);
        })
        .await?;
        response
    }
}
