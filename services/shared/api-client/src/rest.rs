//! Documents of the REST API, for what gRPC does not have: answers of aggregated API servers.

use std::time::Duration;

use http::{HeaderMap, Request, header};
use http_body_util::{BodyExt, Limited};
use serde_json::Value;
use tower::ServiceExt;

use crate::{
    Client, Error, acting,
    error::{connection_details, failure},
};

const TIMEOUT: Duration = Duration::from_secs(30);
const DOCUMENT_BYTES_MAX: usize = 64 << 20;

impl Client {
    /// Gets a JSON document, such as `/apis/custom.metrics.k8s.io`.
    ///
    /// # Errors
    /// [`Error::NotFound`], or another error of the server or the connection.
    pub async fn get_json(&self, path: &str) -> Result<Value, Error> {
        acting::send(self.acting_as.as_deref(), |headers| self.get_json_with(path, headers)).await
    }

    async fn get_json_with(&self, path: &str, headers: HeaderMap) -> Result<Value, Error> {
        let request = Request::get(path).header(header::ACCEPT, "application/json").body(tonic::body::Body::empty());
        let mut request = request.map_err(|error| Error::internal(format!("invalid path {path:?}: {error}")))?;
        request.headers_mut().extend(headers);
        let answer = async {
            let answer = self.channel().oneshot(request).await.map_err(unreachable)?;
            let code = answer.status().as_u16();
            let body = Limited::new(answer.into_body(), DOCUMENT_BYTES_MAX).collect().await.map_err(unreachable)?;
            Ok::<_, Error>((code, body.to_bytes()))
        };
        let (code, body) = tokio::time::timeout(TIMEOUT, answer).await.map_err(|_| {
            let message = format!("the server did not respond within {} s", TIMEOUT.as_secs());
            Error::from_status(failure(504, "Timeout", message))
        })??;
        let document = serde_json::from_slice::<Value>(&body);
        if (200..300).contains(&code) {
            return document.map_err(|error| Error::internal(format!("cannot read {path}: {error}")));
        }
        let status = document.unwrap_or_default();
        let text = |field: &str| status[field].as_str().filter(|text| !text.is_empty()).map(str::to_owned);
        let message = text("message").unwrap_or_else(|| format!("the server responded with status {code}"));
        Err(Error::from_status(failure(i32::from(code), &text("reason").unwrap_or_default(), message)))
    }
}

fn unreachable(error: impl Into<tower::BoxError>) -> Error {
    let error = error.into();
    let mut status = failure(503, "ServiceUnavailable", format!("the API server is not responding: {error}"));
    status.details = connection_details(&*error);
    Error::from_status(status)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use http::Response;
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_document_or_the_servers_error_is_returned() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            let answer = hyper::service::service_fn(async |request: Request<hyper::body::Incoming>| {
                let (code, body) = match request.uri().path() {
                    "/apis/a" => (200, r#"{"name":"a"}"#),
                    _ => (404, r#"{"kind":"Status","reason":"NotFound","message":"there is none"}"#),
                };
                Ok::<_, Infallible>(Response::builder().status(code).body(body.to_owned()).unwrap())
            });
            hyper::server::conn::http2::Builder::new(TokioExecutor::new())
                .serve_connection(TokioIo::new(stream), answer)
                .await
        });
        let client = Client::from_channel(tonic::transport::Endpoint::from_shared(address).unwrap().connect_lazy());
        assert_eq!(client.get_json("/apis/a").await.unwrap()["name"], "a");
        let error = client.get_json("/apis/b").await.unwrap_err();
        assert!(error.is_not_found() && error.to_string() == "there is none", "{error:?}");
    }
}
