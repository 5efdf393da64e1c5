//! The gRPC service `forestay.cluster.v1.Tunnels` of a master.

use std::sync::Arc;

use apiserver_auth::revocation::NODE_USER;
use apiserver_outbound::tunnels::MESSAGE_BYTES_MAX;
use apiserver_verbs::Api;
use forestay_pki::certificates::NODES;
use futures::{StreamExt, stream::BoxStream};
use process_runtime::grpc::ConnectInfo;
use proto::forestay::cluster::v1::{
    TunnelMessage,
    tunnels_server::{Tunnels, TunnelsServer},
};
use tonic::{Request, Response, Status, Streaming};

pub struct TunnelsService(Arc<Api>);

pub fn server(api: Arc<Api>) -> TunnelsServer<TunnelsService> {
    TunnelsServer::new(TunnelsService(api)).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

#[tonic::async_trait]
impl Tunnels for TunnelsService {
    type OpenStream = BoxStream<'static, Result<TunnelMessage, Status>>;

    async fn open(&self, request: Request<Streaming<TunnelMessage>>) -> Result<Response<Self::OpenStream>, Status> {
        // By the certificate alone, so that its revocation cuts the connection: no token, role or impersonation counts.
        let peer = request.extensions().get::<ConnectInfo>().and_then(|info| info.peer.clone()).unwrap_or_default();
        let mut incoming = request.into_inner();
        // The API server has waited for this message, to audit it.
        let node = incoming.message().await?.unwrap_or_default().node;
        if peer.common_name != format!("{NODE_USER}{node}") || !peer.organizations.iter().any(|group| group == NODES) {
            return Err(Status::permission_denied(
                "opening a tunnel for a node requires the certificate of that node's kubelet",
            ));
        }
        let outgoing = self.0.connections.backends.kubelets.tunnels().accept(&node, incoming);
        Ok(Response::new(outgoing.map(Ok).boxed()))
    }
}
