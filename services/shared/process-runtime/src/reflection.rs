//! gRPC server reflection, for tools like grpcurl.

use std::{
    convert::Infallible,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
};

use futures::future::{self, BoxFuture};
use http::{Request, Response};
use tonic::{Status, body::Body, server::NamedService, service::Routes};
use tonic_reflection::{pb::v1::server_reflection_server::SERVICE_NAME, server::Builder};
use tower::Service;

/// A request names one symbol or file.
const REQUEST_BYTES_MAX: usize = 64 << 10;

/// The reflection service. It decodes its descriptors at the first request: they take megabytes, and few servers are ever asked.
#[derive(Clone)]
pub struct Reflection {
    descriptors: &'static [u8],
    decoded: Arc<OnceLock<Result<Routes, Status>>>,
}

impl Reflection {
    /// Describes the health service, and those of an encoded `FileDescriptorSet`.
    pub fn new(descriptors: &'static [u8]) -> Self {
        Self { descriptors, decoded: Arc::default() }
    }
}

fn decode(descriptors: &[u8]) -> Result<Routes, Status> {
    let service = Builder::configure()
        .register_encoded_file_descriptor_set(descriptors)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .build_v1()
        .map_err(|error| Status::internal(format!("cannot load the gRPC service descriptors: {error}")))?;
    Ok(Routes::new(service.max_decoding_message_size(REQUEST_BYTES_MAX)))
}

impl NamedService for Reflection {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<Request<Body>> for Reflection {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match self.decoded.get_or_init(|| decode(self.descriptors)).clone() {
            Ok(mut routes) => Box::pin(routes.call(request)),
            Err(status) => Box::pin(future::ok(status.into_http())),
        }
    }
}

#[cfg(test)]
mod tests {
    use tonic_reflection::pb::v1::{
        ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
        server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
    };

    use super::*;

    async fn services(reflection: &Reflection) -> Result<Vec<String>, Status> {
        let message_request = Some(MessageRequest::ListServices(String::new()));
        let requests = tokio_stream::once(ServerReflectionRequest { host: String::new(), message_request });
        let mut client = ServerReflectionClient::new(Routes::new(reflection.clone()));
        let answer = client.server_reflection_info(requests).await?.into_inner().message().await?;
        match answer.unwrap().message_response {
            Some(MessageResponse::ListServicesResponse(list)) => Ok(list.service.into_iter().map(|s| s.name).collect()),
            other => panic!("no list of services: {other:?}"),
        }
    }

    #[tokio::test]
    async fn descriptors_are_decoded_at_the_first_request() {
        let reflection = Reflection::new(tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET);
        assert!(reflection.decoded.get().is_none());
        assert_eq!(
            services(&reflection).await.unwrap(),
            ["grpc.reflection.v1alpha.ServerReflection", "grpc.health.v1.Health", SERVICE_NAME]
        );
    }

    #[tokio::test]
    async fn broken_descriptors_are_an_error_of_the_request() {
        let error = services(&Reflection::new(&[0xff])).await.unwrap_err();
        assert!(error.message().starts_with("cannot load the gRPC service descriptors"), "{error}");
    }
}
