//! The gRPC services of `forestay.api.v1` and `forestay.node.v1`.
//!
//! Methods decode the request, call [`Api`], and encode the result. All rules are behind [`Api`], where REST uses them too.

mod framing;
mod history;
mod images;
mod network;
mod node;
mod node_history;
pub(crate) mod object_calls;
mod objects;
mod payload;
pub(crate) mod request;
mod response;
mod target;
mod transactions;
mod volumes;

use std::sync::Arc;

use apiserver_request::BODY_BYTES_MAX;
use apiserver_verbs::Api;
use proto::forestay::{
    api::v1::{history_server::HistoryServer, objects_server::ObjectsServer, transactions_server::TransactionsServer},
    node::v1::{
        images_server::ImagesServer, network_server::NetworkServer, node_history_server::NodeHistoryServer,
        node_server::NodeServer, traffic_server::TrafficServer, volume_directories_server::VolumeDirectoriesServer,
        volume_moves_server::VolumeMovesServer, volumes_server::VolumesServer,
    },
};
use tonic::service::Routes;

pub(crate) use self::{
    framing::PREFIX_BYTES,
    objects::ObjectsService,
    payload::{Payload, payloads},
    request::read,
    response::status_of,
};

/// Largest request of the services that need no authorization.
const OPEN_REQUEST_BYTES_MAX: usize = 64 << 10;
/// Largest message of a response.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// Adds these services, health and reflection to `routes`. Each request has its user as an `Arc<RequestContext>` extension.
/// `Objects` is served by [`object_calls`] instead.
pub async fn routes(api: Arc<Api>, routes: Routes, is_audited: bool) -> Routes {
    let (health, health_service) = tonic_health::server::health_reporter();
    let health_service = health_service.max_decoding_message_size(OPEN_REQUEST_BYTES_MAX);
    let images =
        ImagesServer::new(images::ImagesService { api: api.clone() }).max_decoding_message_size(BODY_BYTES_MAX);
    let volumes = VolumesServer::new(volumes::VolumesService(api.clone())).max_decoding_message_size(BODY_BYTES_MAX);
    let volume_moves =
        VolumeMovesServer::new(volumes::VolumesService(api.clone())).max_decoding_message_size(BODY_BYTES_MAX);
    let volume_directories = VolumeDirectoriesServer::new(volumes::VolumesService(api.clone()))
        .max_decoding_message_size(OPEN_REQUEST_BYTES_MAX);
    let network = NetworkServer::new(network::NetworkService { api: api.clone() })
        .max_decoding_message_size(OPEN_REQUEST_BYTES_MAX);
    let history = HistoryServer::new(history::HistoryService(api.clone()))
        .max_decoding_message_size(OPEN_REQUEST_BYTES_MAX)
        .max_encoding_message_size(RESPONSE_BYTES_MAX);
    let transactions = TransactionsServer::new(transactions::TransactionsService { api: api.clone(), is_audited })
        .max_decoding_message_size(BODY_BYTES_MAX)
        .max_encoding_message_size(RESPONSE_BYTES_MAX);
    let routes = routes.add_service(history).add_service(transactions);
    let node_history = NodeHistoryServer::new(node_history::NodeHistoryService(api.clone()))
        .max_decoding_message_size(OPEN_REQUEST_BYTES_MAX)
        .max_encoding_message_size(RESPONSE_BYTES_MAX);
    let traffic = TrafficServer::new(node_history::NodeHistoryService(api.clone()))
        .max_decoding_message_size(OPEN_REQUEST_BYTES_MAX)
        .max_encoding_message_size(RESPONSE_BYTES_MAX);
    let node = NodeServer::new(node::NodeService { api }).max_decoding_message_size(BODY_BYTES_MAX);
    health.set_serving::<ObjectsServer<ObjectsService>>().await;
    health.set_serving::<NodeServer<node::NodeService>>().await;
    health.set_serving::<ImagesServer<images::ImagesService>>().await;
    health.set_serving::<NetworkServer<network::NetworkService>>().await;
    let routes = routes
        .add_service(node)
        .add_service(node_history)
        .add_service(traffic)
        .add_service(images)
        .add_service(volumes)
        .add_service(volume_directories)
        .add_service(volume_moves)
        .add_service(network);
    routes.add_service(health_service).add_service(process_runtime::reflection::Reflection::new(proto::DESCRIPTORS))
}

/// The answer to a request whose user is unknown, or may not act as another one.
pub(crate) fn refused(error: apiserver_request::status_error::StatusError) -> http::Response<axum::body::Body> {
    response::status(error).into_http()
}
