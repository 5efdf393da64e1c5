//! Connections to the backends of proxied requests. Each carries one request.

use apiserver_outbound::backends::{CONNECT_TIMEOUT, Stream};
use apiserver_verbs::handlers::proxy::{Backend, Route};
use axum::{body::Body, response::Response};
use http::{Request, header};
use hyper_util::rt::TokioIo;
use process_runtime::tls::connect_unverified;
use tonic::transport::Channel;
use tower::ServiceExt;
use tracing::debug;

/// Sends a request to its backend.
///
/// # Errors
/// The backend cannot be reached, or does not answer with HTTP.
pub async fn send(backend: Backend, request: Request<Body>) -> anyhow::Result<Response> {
    let Backend { is_https, address, route } = backend;
    let mut stream: Box<dyn Stream> = match route {
        Route::Kubelet(channel) => return send_to_kubelet(channel, request).await,
        Route::Endpoint(endpoint) => endpoint.connect().await?,
    };
    if is_https {
        let host = address.ip().to_string();
        let handshake = connect_unverified(&host, stream, &[]);
        stream = Box::new(tokio::time::timeout(CONNECT_TIMEOUT, handshake).await??);
    }
    let mut http = hyper::client::conn::http1::Builder::new();
    let (mut sender, connection) = http.title_case_headers(true).handshake(TokioIo::new(stream)).await?;
    tokio::spawn(async move {
        if let Err(error) = connection.with_upgrades().await {
            debug!(%address, %error, "a proxied connection failed");
        }
    });
    Ok(sender.send_request(request).await?.map(Body::new))
}

/// Kubelets serve HTTP/2 only, on the connection that this server has already.
async fn send_to_kubelet(kubelet: Channel, mut request: Request<Body>) -> anyhow::Result<Response> {
    request.headers_mut().remove(header::HOST);
    Ok(kubelet.oneshot(request.map(tonic::body::Body::new)).await?.map(Body::new))
}

#[cfg(test)]
mod tests {
    use apiserver_outbound::backends::Endpoint;
    use tokio::{net::TcpListener, time::error::Elapsed};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_server_that_never_answers_the_handshake_is_given_up() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = silent.local_addr().unwrap();
        let route = Route::Endpoint(Endpoint { address, pod: None });
        let backend = Backend { is_https: true, address, route };
        let answer = tokio::time::timeout(10 * CONNECT_TIMEOUT, send(backend, Request::new(Body::empty()))).await;
        let error = answer.expect("the handshake ends").unwrap_err();
        assert!(error.is::<Elapsed>(), "{error:#}");
    }
}
