//! Requests of the REST API, on the connection of gRPC: for `--raw`, other API servers, and tables that the server prints.

use std::time::Instant;

use anyhow::Context as _;
use api_client::{Error, error::failure};
use bytes::Bytes;
use http::{Method, Request, header};
use http_body_util::{BodyExt as _, Full, Limited};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use proto::k8s::meta::v1::Status;
use serde_json::Value;
use tonic::{body::Body, transport::Channel};
use tower::ServiceExt as _;

use crate::{resource::decode_part, session::Session};

pub const JSON: &str = "application/json";
/// The most that is read of one document.
pub const DOCUMENT_BYTES_MAX: usize = 256 << 20;

/// One request.
pub struct Call {
    pub method: Method,
    /// With the query.
    pub path: String,
    pub accept: &'static str,
    pub content_type: &'static str,
    pub body: Vec<u8>,
}

impl Call {
    pub fn get(path: impl Into<String>) -> Self {
        Self::new(Method::GET, path, Vec::new())
    }

    pub fn new(method: Method, path: impl Into<String>, body: Vec<u8>) -> Self {
        Self { method, path: path.into(), accept: JSON, content_type: JSON, body }
    }

    /// Sends the request, and returns the body of the answer as it arrives.
    ///
    /// # Errors
    /// [`Error`], if the server refuses it or does not answer.
    pub async fn send(self, session: &Session) -> anyhow::Result<Body> {
        self.send_on(session, session.rest_channel()?.clone()).await
    }

    /// As [`Self::send`], on a connection to one server.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn send_on(self, session: &Session, channel: Channel) -> anyhow::Result<Body> {
        let Self { method, path, accept, content_type, body } = self;
        let mut request = Request::builder().method(&method).uri(&path).header(header::ACCEPT, accept);
        if !body.is_empty() {
            request = request.header(header::CONTENT_TYPE, content_type);
        }
        let request = request.body(Body::new(Full::new(Bytes::from(body))));
        let request = request.with_context(|| format!("{path:?} is not a valid URL path"))?;
        let began = Instant::now();
        let answer = channel.oneshot(request).await;
        let answer = answer.map_err(|error| Error::from(tonic::Status::from_error(error.into())))?;
        session.log(method.as_str(), &path, answer.status().as_u16().into(), began);
        for warning in answer.headers().get_all(header::WARNING) {
            // 299 - "text"
            let text = warning.to_str().ok().and_then(|warning| warning.splitn(3, ' ').nth(2));
            text.and_then(|text| serde_json::from_str(text).ok()).into_iter().for_each(|text| session.warn(text));
        }
        if answer.status().is_success() {
            return Ok(answer.into_body());
        }
        let (code, body) = (answer.status(), whole(answer.into_body()).await?);
        let status = serde_json::from_slice(&body).ok().and_then(|value| status_of(&value));
        let of_text = || {
            let reason = code.canonical_reason().unwrap_or_default().replace(' ', "");
            failure(code.as_u16().into(), &reason, String::from_utf8_lossy(&body).trim())
        };
        Err(Error::from_status(status.unwrap_or_else(of_text)).into())
    }

    /// As [`Self::send`], for the whole answer.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn bytes(self, session: &Session) -> anyhow::Result<Bytes> {
        whole(self.send(session).await?).await
    }

    /// As [`Self::send`], for an answer in JSON.
    ///
    /// # Errors
    /// As [`Self::send`], and if the answer is no JSON.
    pub async fn json(self, session: &Session) -> anyhow::Result<Value> {
        let path = self.path.clone();
        let body = self.bytes(session).await?;
        serde_json::from_slice(&body).with_context(|| format!("cannot read the response from {path}"))
    }
}

async fn whole(body: Body) -> anyhow::Result<Bytes> {
    let collected = Limited::new(body, DOCUMENT_BYTES_MAX).collect().await;
    Ok(collected.map_err(|error| anyhow::anyhow!("cannot read the server's response: {error}"))?.to_bytes())
}

/// The next bytes of a body; none at its end.
///
/// # Errors
/// If the connection breaks.
pub async fn next_chunk(body: &mut Body) -> Result<Option<Bytes>, Error> {
    Ok(body.frame().await.transpose()?.map(|frame| frame.into_data().unwrap_or_default()))
}

/// Reads a Kubernetes Status.
pub fn status_of(value: &Value) -> Option<Status> {
    decode_part("k8s.api.meta.v1.Status", value).ok().filter(|_| value["kind"] == "Status")
}

/// The path of a resource or an object, with those parameters that have a value.
pub fn path(target: &api_client::Target, parameters: &[(&str, &str)]) -> String {
    let root = if target.group.is_empty() { "api" } else { "apis" };
    let namespaces = if target.namespace.is_empty() { "" } else { "namespaces" };
    let segments: [&str; 8] = [
        root,
        &target.group,
        &target.version,
        namespaces,
        &target.namespace,
        &target.resource,
        &target.name,
        &target.subresource,
    ];
    let mut path = String::new();
    for segment in segments.into_iter().filter(|segment| !segment.is_empty()) {
        path = format!("{path}/{}", encoded(segment));
    }
    for (at, (name, value)) in parameters.iter().filter(|(_, value)| !value.is_empty()).enumerate() {
        path = format!("{path}{}{name}={}", if at == 0 { '?' } else { '&' }, encoded(value));
    }
    path
}

fn encoded(text: &str) -> PercentEncode<'_> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b':');
    utf8_percent_encode(text, RESERVED)
}
