//! A client of Kubernetes' REST API that costs little: one HTTP/2 connection, and protobuf or prepared JSON.

use std::{io, sync::Arc};

use bytes::{Buf, Bytes, BytesMut};
use forestay_config::settings::Settings;
use forestay_pki::certificates::{Certificates, Holder};
use http::{HeaderValue, Method, Request, Response, header};
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use proto::{Kind, Resource, envelope};
use rustls::{ClientConfig, pki_types::ServerName};

pub const JSON: &str = "application/json";
pub const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
pub const MERGE_PATCH: &str = "application/merge-patch+json";
pub const STRATEGIC_MERGE_PATCH: &str = "application/strategic-merge-patch+json";
const APPLY_PATCH: &str = "application/apply-patch+yaml";

/// An API server on loopback, and an administrator's certificate.
#[derive(Clone)]
pub struct Endpoint {
    pub port: u16,
    pub tls: Arc<ClientConfig>,
}

impl Endpoint {
    pub fn of(settings: &Settings) -> Self {
        let certificates = Certificates::of(&settings.directories());
        let identity = certificates.identity(&Holder::Admin).unwrap();
        let tls = process_runtime::tls::client_config(&certificates.cluster_ca().unwrap(), Some(&identity)).unwrap();
        Self { port: settings.ports.api_port, tls }
    }

    pub async fn connect(&self) -> io::Result<Rest> {
        let stream = tokio::net::TcpStream::connect(("127.0.0.1", self.port)).await?;
        stream.set_nodelay(true)?;
        let name = ServerName::try_from("127.0.0.1").unwrap();
        let stream = tokio_rustls::TlsConnector::from(self.tls.clone()).connect(name, stream).await?;
        let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
        let (sender, connection) = handshake.await.map_err(io::Error::other)?;
        tokio::spawn(connection);
        Ok(Rest { sender, port: self.port, node: None })
    }
}

/// Clones share the connection.
#[derive(Clone)]
pub struct Rest {
    sender: http2::SendRequest<Full<Bytes>>,
    port: u16,
    /// The user of a node, which is impersonated.
    node: Option<HeaderValue>,
}

impl Rest {
    /// Sends requests as a node's kubelet, on the same connection.
    pub fn as_node(&self, name: &str) -> Rest {
        Rest { node: Some(format!("system:node:{name}").try_into().unwrap()), ..self.clone() }
    }

    pub async fn send(&self, method: Method, path: &str, format: &str, body: Vec<u8>) -> Response<Incoming> {
        self.exchange(method, path, format, format, body).await
    }

    /// Discards the response, and panics unless it is a success.
    pub async fn request(&self, method: Method, path: &str, content_type: &str, accept: &str, body: String) {
        let response = self.exchange(method.clone(), path, content_type, accept, body.into_bytes()).await;
        let status = response.status();
        let answer = response.into_body().collect().await.unwrap();
        assert!(status.is_success(), "{method} {path}: {status} {}", String::from_utf8_lossy(&answer.to_bytes()));
    }

    pub async fn post(&self, path: &str, json: String) {
        self.request(Method::POST, path, JSON, JSON, json).await;
    }

    pub async fn apply(&self, path: &str, json: String) {
        self.request(Method::PATCH, &format!("{path}?fieldManager=bench&force=true"), APPLY_PATCH, JSON, json).await;
    }

    async fn exchange(
        &self,
        method: Method,
        path: &str,
        content_type: &str,
        accept: &str,
        body: Vec<u8>,
    ) -> Response<Incoming> {
        let request = Request::builder()
            .method(method)
            .uri(format!("https://127.0.0.1:{}{path}", self.port))
            .header(header::ACCEPT, accept)
            .header(header::CONTENT_TYPE, content_type)
            .header(header::USER_AGENT, "bench");
        let request = match &self.node {
            Some(user) => request.header("impersonate-user", user).header("impersonate-group", "system:nodes"),
            None => request,
        };
        self.sender.clone().send_request(request.body(Full::new(body.into())).unwrap()).await.unwrap()
    }

    /// Passes the answer to `read` piece by piece, as it arrives.
    pub async fn read(&self, path: &str, format: &str, mut read: impl FnMut(&[u8])) {
        let mut body = self.open(path, format).await;
        while let Some(frame) = body.frame().await {
            frame.unwrap().data_ref().inspect(|chunk| read(chunk));
        }
    }

    /// The answer in its envelope; or else the status code, with the answer as text.
    async fn call(&self, method: Method, path: &str, body: Vec<u8>) -> Result<Bytes, (u16, String)> {
        let response = self.send(method, path, PROTOBUF, body).await;
        let status = response.status();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        if status.is_success() { Ok(body) } else { Err((status.as_u16(), String::from_utf8_lossy(&body).into_owned())) }
    }

    pub async fn get<K: Resource>(&self, namespace: &str, name: &str) -> Option<K> {
        let path = format!("{}/{name}", collection::<K>(namespace));
        self.call(Method::GET, &path, Vec::new()).await.ok().map(|answer| decode(&answer))
    }

    /// The answer is not decoded.
    pub async fn create<K: Resource>(&self, object: &K) {
        self.call(Method::POST, &collection::<K>(&object.meta().namespace), encode(object)).await.unwrap();
    }

    #[cfg(test)]
    pub async fn bind(&self, binding: &proto::k8s::core::v1::Binding) {
        let path = format!("/api/v1/namespaces/{}/pods/{}/binding", binding.meta().namespace, binding.meta().name);
        self.call(Method::POST, &path, encode(binding)).await.unwrap();
    }

    /// `subresource` is empty or `/status`. `None` after a conflict, if the object is gone, or if the server is overloaded.
    pub async fn update<K: Resource>(&self, object: &K, subresource: &str) -> Option<K> {
        let meta = object.meta();
        let path = format!("{}/{}{subresource}", collection::<K>(&meta.namespace), meta.name);
        match self.call(Method::PUT, &path, encode(object)).await {
            Ok(answer) => Some(decode(&answer)),
            Err((404 | 409 | 429, _)) => None,
            Err((code, answer)) => panic!("PUT {path}: {code} {answer}"),
        }
    }

    /// Begins with the objects that exist.
    pub async fn watch<K: Resource>(&self, namespace: &str) -> Watch {
        let path = format!("{}?watch=true&timeoutSeconds=3600", collection::<K>(namespace));
        let body = self.open(&path, PROTOBUF).await;
        Watch { rest: self.clone(), path, version: String::new(), body, received: BytesMut::new() }
    }

    async fn open(&self, path: &str, format: &str) -> Incoming {
        let response = self.send(Method::GET, path, format, Vec::new()).await;
        assert!(response.status().is_success(), "GET {path}: {}", response.status());
        response.into_body()
    }
}

pub struct Watch {
    rest: Rest,
    path: String,
    /// Of the last object that was decoded.
    version: String,
    body: Incoming,
    received: BytesMut,
}

#[derive(prost::Message)]
struct WatchEvent {
    #[prost(string, tag = "1")]
    change: String,
    #[prost(message, optional, tag = "2")]
    object: Option<RawExtension>,
}

#[derive(prost::Message)]
struct RawExtension {
    #[prost(bytes = "bytes", tag = "1")]
    raw: Bytes,
}

#[derive(prost::Message)]
struct PartialObject {
    #[prost(message, required, tag = "1")]
    metadata: PartialMeta,
}

/// The fields of `ObjectMeta` that are cheap to decode.
#[derive(prost::Message)]
pub struct PartialMeta {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "5")]
    pub uid: String,
    #[prost(string, tag = "6")]
    pub resource_version: String,
    #[prost(bytes = "bytes", optional, tag = "9")]
    pub deletion_timestamp: Option<Bytes>,
}

impl Watch {
    /// The next event's type, and the fields of its object that `M` has. Panics if events were lost.
    pub async fn change<M: prost::Message + Default>(&mut self) -> (String, M) {
        let event: WatchEvent = prost::Message::decode(self.frame().await).unwrap();
        let raw = envelope::unwrap(&event.object.unwrap().raw).unwrap().1;
        assert_ne!(event.change, "ERROR", "GET {}: {}", self.path, String::from_utf8_lossy(&raw));
        let object: PartialObject = prost::Message::decode(raw.clone()).unwrap();
        self.version = object.metadata.resource_version;
        (event.change, M::decode(raw).unwrap())
    }

    /// The next event, not decoded. Each has its length before it, in four bytes.
    pub async fn frame(&mut self) -> Bytes {
        loop {
            if let Some((length, rest)) = self.received.split_first_chunk()
                && rest.len() >= u32::from_be_bytes(*length) as usize
            {
                let length = self.received.get_u32() as usize;
                return self.received.split_to(length).freeze();
            }
            let Some(Ok(frame)) = self.body.frame().await else {
                // kube-apiserver ends watches that fall behind.
                self.body = self.rest.open(&format!("{}&resourceVersion={}", self.path, self.version), PROTOBUF).await;
                self.received.clear();
                continue;
            };
            frame.data_ref().inspect(|chunk| self.received.extend_from_slice(chunk));
        }
    }

    /// The next object that is added or modified.
    pub async fn next<K: Kind>(&mut self) -> K {
        loop {
            let event: WatchEvent = prost::Message::decode(self.frame().await).unwrap();
            match event.change.as_str() {
                // The version is too old: the watch ends, and begins anew.
                "ERROR" => self.version.clear(),
                "DELETED" => {}
                _ => {
                    let object: K = decode(&event.object.unwrap().raw);
                    self.version.clone_from(&object.meta().resource_version);
                    return object;
                }
            }
        }
    }
}

/// The path of a kind's objects in a namespace; of all, if that is empty.
pub fn collection<K: Resource>(namespace: &str) -> String {
    let root = if K::GROUP.is_empty() { "api" } else { "apis" };
    let scope = if namespace.is_empty() { String::new() } else { format!("namespaces/{namespace}/") };
    format!("/{root}/{}/{scope}{}", K::API_VERSION, K::PLURAL)
}

/// This and [`decode`] call prost directly, so that `proto::conversions` counts only the server's work.
fn encode<K: Kind>(object: &K) -> Vec<u8> {
    envelope::wrap(K::API_VERSION, K::KIND, &object.encode_to_vec())
}

fn decode<K: Kind>(answer: &Bytes) -> K {
    K::decode(envelope::unwrap(answer).unwrap().1).unwrap()
}
