//! Requests as they are on the wire, and the audit log that they leave.

use std::{
    collections::HashMap,
    fs::File,
    io::{BufRead, BufReader},
};

use eventually::eventually;
use http::{Request, header, request::Builder};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::Value;
use tempfile::TempDir;

use super::*;
use crate::audit::{AuditLog, LogOptions, SinkOptions};

/// A cluster that audits the metadata of all requests.
pub struct Audited {
    pub cluster: Cluster,
    log: BufReader<File>,
    /// The first event of each id that has been read.
    events: HashMap<String, Value>,
    _folder: TempDir,
}

impl Audited {
    pub async fn start() -> Self {
        Self::with("", 0).await
    }

    /// `rules` is the body of a policy, or empty for the default.
    pub async fn with(rules: &str, tenant_mib_per_hour: u32) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("audit.log");
        let policy = folder.path().join("policy.yaml");
        std::fs::write(&policy, format!("apiVersion: audit.k8s.io/v1\nkind: Policy\n{rules}\n")).unwrap();
        let log = Some(LogOptions { path: path.clone(), ..LogOptions::default() });
        let sinks = SinkOptions { log, webhook: None, tenant_mib_per_hour };
        let audit = AuditLog::open((!rules.is_empty()).then_some(policy.as_path()), sinks).unwrap();
        let cluster = cluster_with(Options { audit: Some(audit), ..Options::default() }).await;
        Self { cluster, log: BufReader::new(File::open(path).unwrap()), events: HashMap::new(), _folder: folder }
    }

    pub async fn send(&self, user: &RequestContext, request: Builder, body: impl Into<axum::body::Body>) -> Answer {
        Answer::of(self.cluster.server.answer_as(user.clone(), request.body(body.into()).unwrap()).await).await
    }

    /// All events that have not been read yet.
    pub async fn new_events(&mut self) -> Vec<Value> {
        self.send(&RequestContext::apiserver(), rest("marker", "GET", "/version"), "").await;
        let mut events = Vec::new();
        loop {
            let event = self.next_event("marker").await;
            if event["auditID"] != "marker" {
                events.push(event);
            } else if event["stage"] == "ResponseComplete" {
                return events;
            }
        }
    }

    async fn next_event(&mut self, awaited_id: &str) -> Value {
        let mut line = String::new();
        eventually(&format!("the audit log has the event {awaited_id}"), async || {
            self.log.read_line(&mut line).unwrap();
            line.ends_with('\n')
        })
        .await;
        serde_json::from_str(&line).unwrap()
    }

    /// Waits for the event with this id, and shows it: user, verb, group, resource, subresource, namespace, name, code.
    pub async fn event(&mut self, id: &str) -> String {
        while !self.events.contains_key(id) {
            let event = self.next_event(id).await;
            self.events.entry(event["auditID"].as_str().unwrap().to_owned()).or_insert(event);
        }
        let event = &self.events[id];
        let text = |value: &Value| value.as_str().unwrap_or("-").to_owned();
        let object = ["apiGroup", "resource", "subresource", "namespace", "name"];
        let what = match event.get("objectRef") {
            Some(reference) => object.map(|name| text(&reference[name])).join(" "),
            None => text(&event["requestURI"]),
        };
        let (user, verb) = (text(&event["user"]["username"]), text(&event["verb"]));
        format!("{user} {verb} {what} {}", event["responseStatus"]["code"])
    }
}

pub fn user(name: &str, groups: &[&str]) -> RequestContext {
    let groups = groups.iter().chain(&["system:authenticated"]).map(|group| (*group).to_owned()).collect();
    RequestContext { user: name.into(), groups, ..Default::default() }
}

/// The HTTP code of an answer, also in gRPC, and its text if it is a failure.
pub struct Answer {
    pub code: u16,
    pub failure: String,
}

pub struct Connection(SendRequest<Full<Bytes>>);

impl Connection {
    pub async fn of(server: &Server, user: RequestContext) -> Self {
        let stream = TokioIo::new(server.connect_as(user).await);
        let (sender, connection) = handshake(TokioExecutor::new(), stream).await.unwrap();
        tokio::spawn(connection);
        Self(sender)
    }

    pub async fn send(&mut self, request: Builder, body: impl Into<Bytes>) -> Answer {
        let response = self.0.send_request(request.body(Full::new(body.into())).unwrap()).await.unwrap();
        Answer::of(response.map(axum::body::Body::new)).await
    }
}

impl Answer {
    pub async fn of(response: http::Response<axum::body::Body>) -> Self {
        if let Some(status) = crate::grpc::status_of(response.headers()) {
            return Answer { code: u16::try_from(status.code).unwrap(), failure: status.message };
        }
        let code = response.status().as_u16();
        let failure = if code < 400 { Bytes::new() } else { response.collect().await.unwrap().to_bytes() };
        Answer { code, failure: String::from_utf8_lossy(&failure).into_owned() }
    }
}

/// `id` is that of its audit event.
pub fn rest(id: &str, method: &str, path: &str) -> Builder {
    let media_type = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
    let request = Request::builder().method(method).uri(format!("http://apiserver{path}"));
    request.header("audit-id", id).header(header::CONTENT_TYPE, media_type)
}

pub fn grpc(id: &str, method: &str) -> Builder {
    let request = Request::post(format!("http://apiserver/{method}"));
    request.header("audit-id", id).header(header::CONTENT_TYPE, "application/grpc")
}

pub fn framed(message: &impl Message) -> Vec<u8> {
    let length = u32::try_from(message.encoded_len()).unwrap();
    [&[0][..], &length.to_be_bytes(), &message.encode_to_vec()].concat()
}
