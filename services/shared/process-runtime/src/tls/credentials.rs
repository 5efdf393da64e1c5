//! Credentials that a client sends with each request, such as a bearer token.
//!
//! A gRPC channel has no place for them. A relay in the same process adds them: an HTTP/2 server behind the client's channel,
//! which forwards requests to the real one.

use std::{convert::Infallible, fmt, io, sync::Arc};

use futures::future::BoxFuture;
use http::{HeaderMap, Request, Response};
use hyper::{body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::DuplexStream;
use tonic::{
    Status,
    body::Body,
    transport::{Channel, Endpoint, Uri},
};
use tower::{Service, ServiceExt};
use tracing::debug;

/// Buffer between a client and its relay, per direction.
const DUPLEX_BYTES: usize = 256 << 10;
/// Concurrent requests of a client: a controller may have many watches.
const STREAMS_MAX: u32 = 1000;

/// Supplies the headers of each request.
pub trait CredentialSource: Send + Sync + 'static {
    /// The headers for a request that is sent now.
    fn headers(&self) -> BoxFuture<'_, io::Result<HeaderMap>>;
}

/// Credentials of a client.
#[derive(Clone)]
pub struct RequestCredentials(Arc<dyn CredentialSource>);

impl RequestCredentials {
    pub fn new(source: impl CredentialSource) -> Self {
        Self(Arc::new(source))
    }

    pub(super) async fn headers(&self) -> io::Result<HeaderMap> {
        self.0.headers().await
    }

    /// A channel that adds the credentials to each request.
    pub(super) fn add_to(self, channel: Channel) -> Channel {
        let connector = tower::service_fn(move |_: Uri| {
            let (near, far) = tokio::io::duplex(DUPLEX_BYTES);
            tokio::spawn(relay(far, channel.clone(), self.clone()));
            async move { Ok::<_, Infallible>(TokioIo::new(near)) }
        });
        Endpoint::from_static("http://credentials.in-process")
            .initial_stream_window_size(1 << 20)
            .initial_connection_window_size(4 << 20)
            .connect_with_connector_lazy(connector)
    }
}

/// Shows nothing of them.
impl fmt::Debug for RequestCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RequestCredentials(secret)")
    }
}

impl PartialEq for RequestCredentials {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for RequestCredentials {}

/// Serves one connection of the client.
async fn relay(connection: DuplexStream, channel: Channel, credentials: RequestCredentials) {
    let service = service_fn(move |request: Request<Incoming>| {
        let (channel, credentials) = (channel.clone(), credentials.clone());
        async move {
            let answer = forward(request, channel, &credentials).await;
            Ok::<_, Infallible>(answer.unwrap_or_else(Status::into_http))
        }
    });
    let served = http2::Builder::new(TokioExecutor::new())
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(4 << 20)
        .serve_connection(TokioIo::new(connection), service);
    if let Err(error) = served.await {
        debug!(%error, "an authenticated connection failed");
    }
}

async fn forward(
    request: Request<Incoming>,
    mut channel: Channel,
    credentials: &RequestCredentials,
) -> Result<Response<Body>, Status> {
    let headers = credentials.headers().await;
    let headers = headers.map_err(|error| Status::unauthenticated(format!("cannot get credentials: {error}")))?;
    let mut request = request.map(Body::new);
    request.headers_mut().extend(headers);
    let failed = |error: tonic::transport::Error| Status::from_error(error.into());
    channel.ready().await.map_err(failed)?.call(request).await.map_err(failed)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http::{HeaderValue, header};
    use tokio::net::TcpListener;
    use tonic::{Code, service::RoutesBuilder};
    use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

    use crate::{
        grpc,
        shutdown::Shutdown,
        tls::{Ca, ClientAuth, ClientTls, Identity, Subject, channel, server_config},
    };

    use super::*;

    struct Token(Option<&'static str>);

    impl CredentialSource for Token {
        fn headers(&self) -> BoxFuture<'_, io::Result<HeaderMap>> {
            let headers = self.0.map(|token| [(header::AUTHORIZATION, HeaderValue::from_static(token))]);
            Box::pin(async move {
                headers.map(|headers| headers.into_iter().collect()).ok_or_else(|| io::Error::other("no token"))
            })
        }
    }

    #[tokio::test]
    async fn each_request_carries_the_token_and_errors_come_back() {
        let ca = Ca::create("test").unwrap();
        let server = ca.issue(&Subject::server("server", ["127.0.0.1"]), Duration::from_secs(3600)).unwrap();
        let config = server_config(&server, ca.cert_pem(), ClientAuth::Optional, &["h2"]).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("https://{}", listener.local_addr().unwrap());
        let mut routes = RoutesBuilder::default();
        let (_reporter, health) = tonic_health::server::health_reporter();
        routes.add_service(tonic::service::interceptor::InterceptedService::new(
            health,
            |request: tonic::Request<()>| match request
                .metadata()
                .get("authorization")
                .and_then(|token| token.to_str().ok())
            {
                Some("Bearer abc") => Ok(request),
                other => Err(Status::unauthenticated(format!("{other:?}"))),
            },
        ));
        let shutdown = Shutdown::new();
        tokio::spawn(grpc::serve(listener, config, routes, shutdown.clone()));

        let check = async |token, address: &str| {
            let identity = Identity::from_credentials(RequestCredentials::new(Token(token)));
            let tls = ClientTls { ca_pem: ca.cert_pem().to_owned(), identity: Some(identity) };
            let mut client = HealthClient::new(channel(&[address.to_owned()], &tls).unwrap());
            client.check(HealthCheckRequest::default()).await.map(drop).map_err(|status| status.code())
        };
        assert_eq!(check(Some("Bearer abc"), &address).await, Ok(()));
        assert_eq!(check(Some("Bearer x"), &address).await, Err(Code::Unauthenticated));
        assert_eq!(check(None, &address).await, Err(Code::Unauthenticated));
        // Nobody listens there.
        assert_eq!(check(Some("Bearer abc"), "https://127.0.0.1:1").await, Err(Code::Unavailable));
        shutdown.trigger();
    }
}
