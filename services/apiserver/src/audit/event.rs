//! Events of the audit log: `audit.k8s.io/v1 Event` as JSON. Pure.

use std::io::Read;

use apiserver_request::{CUSTOM_ARM, RequestContext};
use bytes::Bytes;
use http::{HeaderMap, header};
use jiff::Timestamp;
use prost::Message;
use proto::{
    Object,
    codec::{proto_to_value, schema},
    envelope,
    k8s::meta::v1::Status,
};
use serde_json::{Map, Value, json};

use super::policy::Level;
use crate::{
    grpc::{PREFIX_BYTES, Payload},
    request_info::RequestInfo,
};

/// Largest body that is recorded: objects are smaller.
pub(super) const BODY_BYTES_MAX: usize = 4 << 20;
/// Longest header that is recorded.
const HEADER_BYTES_MAX: usize = 1024;

/// What is known when a request arrives.
pub(super) struct Received<'a> {
    pub id: &'a str,
    pub level: &'a str,
    pub uri: &'a str,
    pub info: &'a RequestInfo,
    /// Who has logged in.
    pub user: &'a RequestContext,
    /// As whom this user acts.
    pub impersonated: Option<&'a RequestContext>,
    pub source: Option<String>,
    pub headers: &'a HeaderMap,
    pub at: Timestamp,
}

/// The fields of an event that all stages have.
pub(super) fn received(request: &Received<'_>) -> Map<String, Value> {
    let Received { id, level, uri, info, user, impersonated, headers, at, .. } = request;
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok()).map(shortened);
    let forwarded = text("x-forwarded-for").unwrap_or_default().split(',').map(str::trim);
    let sources = forwarded.chain(text("x-real-ip")).filter(|source| !source.is_empty()).map(str::to_owned);
    let mut event = Map::new();
    let mut set = |name: &str, value: Value| {
        if !value.is_null() {
            event.insert(name.to_owned(), value);
        }
    };
    set("kind", json!("Event"));
    set("apiVersion", json!("audit.k8s.io/v1"));
    set("level", json!(level));
    set("auditID", json!(id));
    set("stage", json!(""));
    set("requestURI", json!(uri));
    set("verb", json!(info.verb));
    set("user", user_info(user));
    set("impersonatedUser", impersonated.map_or(Value::Null, user_info));
    set("sourceIPs", json!(sources.chain(request.source.clone()).collect::<Vec<_>>()));
    set("userAgent", json!(text(header::USER_AGENT.as_str())));
    set("objectRef", if info.is_resource { object_reference(info) } else { Value::Null });
    set("requestReceivedTimestamp", json!(format!("{at:.6}")));
    event
}

/// Makes an event one about another part of the same request.
pub(super) fn about(event: &mut Map<String, Value>, id: &str, level: Level, uri: &str, info: &RequestInfo) {
    let fields = [("auditID", id), ("level", level.as_str()), ("requestURI", uri), ("verb", &info.verb)];
    event.extend(fields.map(|(name, value)| (name.to_owned(), json!(value))));
    event.insert("objectRef".to_owned(), object_reference(info));
}

/// Each event of a request repeats its headers.
pub(super) fn shortened(header: &str) -> &str {
    header.get(..HEADER_BYTES_MAX).unwrap_or(header)
}

fn user_info(user: &RequestContext) -> Value {
    // A failed login has no user.
    if user.user.is_empty() {
        return json!({});
    }
    let mut info = json!({ "username": user.user });
    if !user.uid.is_empty() {
        info["uid"] = json!(user.uid);
    }
    info["groups"] = json!(user.groups);
    if !user.extra.is_empty() {
        info["extra"] = json!(user.extra);
    }
    info
}

fn object_reference(info: &RequestInfo) -> Value {
    let fields = [
        ("resource", &info.resource),
        ("namespace", &info.namespace),
        ("name", &info.name),
        ("apiGroup", &info.group),
        ("apiVersion", &info.version),
        ("subresource", &info.subresource),
    ];
    let set = fields.into_iter().filter(|(_, value)| !value.is_empty());
    set.map(|(name, value)| (name.to_owned(), json!(value))).collect::<Map<_, _>>().into()
}

/// The code of a request whose client disconnected before it was answered.
pub(super) const ABORTED: u16 = 499;

pub(super) fn aborted() -> Value {
    json!({ "kind": "Status", "status": "Failure", "message": "the client disconnected before the response was sent" })
}

/// `responseStatus`. Of an error's Status it has reason and message.
pub(super) fn response_status(code: u16, body: Option<&Value>) -> Value {
    let mut status = json!({ "metadata": {}, "code": code });
    if let Some(error) = body.filter(|body| body["kind"] == "Status" && body["status"] == "Failure") {
        for name in ["status", "message", "reason", "details"] {
            if let Some(value) = error.get(name) {
                status[name] = value.clone();
            }
        }
    }
    status
}

/// A REST body as JSON; `None` if it is empty, or no object.
pub(super) fn object_of_rest(headers: &HeaderMap, body: &Bytes) -> Option<Value> {
    let is_compressed = headers.get(header::CONTENT_ENCODING).is_some_and(|encoding| encoding == "gzip");
    let body = if is_compressed { decompressed(body)? } else { body.clone() };
    if body.starts_with(envelope::MAGIC) {
        let (meta, raw) = envelope::unwrap(&body).ok()?;
        let message = schema().kind(&meta.api_version, &meta.kind)?;
        return proto_to_value(message, &raw, Some((meta.api_version.as_str(), meta.kind.as_str()))).ok();
    }
    if let Ok(value) = serde_json::from_slice(&body) {
        return Some(value);
    }
    let is_yaml = headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().ends_with(b"yaml"));
    if is_yaml { of_yaml(&body) } else { None }
}

fn of_yaml(body: &[u8]) -> Option<Value> {
    Some(objects::yaml::parse(std::str::from_utf8(body).ok()?, "body").ok()?.pop()?.value)
}

fn decompressed(body: &Bytes) -> Option<Bytes> {
    let mut text = Vec::new();
    flate2::read::GzDecoder::new(body.as_ref()).take(BODY_BYTES_MAX as u64 + 1).read_to_end(&mut text).ok()?;
    (text.len() <= BODY_BYTES_MAX).then(|| text.into())
}

/// The object in a gRPC response.
pub(super) fn object_of_grpc(frame: &[u8]) -> Option<Value> {
    of_object(&Object::decode(frame.get(PREFIX_BYTES..)?).ok()?)
}

pub(super) fn of_payload(payload: &Payload) -> Option<Value> {
    match payload {
        Payload::Object(object) => of_object(object),
        Payload::Patch(patch) => serde_json::from_slice(patch).ok().or_else(|| of_yaml(patch)),
        Payload::Deletion(options) => {
            let message = schema().message("k8s.api.meta.v1.DeleteOptions")?;
            proto_to_value(message, &options.encode_to_vec(), Some(("v1", "DeleteOptions"))).ok()
        }
        Payload::Binding(binding) => Some(json!({
            "kind": "Binding",
            "apiVersion": "v1",
            "metadata": { "name": binding.name, "namespace": binding.namespace, "uid": binding.uid },
            "target": { "kind": "Node", "name": binding.node },
        })),
    }
}

pub(super) fn of_object(object: &Object) -> Option<Value> {
    if object.arm == CUSTOM_ARM {
        let type_meta = Some((object.api_version.as_str(), object.kind.as_str()));
        return proto_to_value(schema().custom_object(), &object.raw, type_meta).ok();
    }
    let arm = proto::ARMS.iter().find(|arm| arm.0 == object.arm)?;
    proto_to_value(schema().message(arm.1)?, &object.raw, Some((arm.2, arm.3))).ok()
}

/// The HTTP code of a Status that gRPC has sent, and its JSON if it is a failure.
pub(super) fn of_status(status: &Status) -> (u16, Option<Value>) {
    let Status { message, reason, code, .. } = status;
    let body = || json!({ "kind": "Status", "status": "Failure", "message": message, "reason": reason });
    (u16::try_from(*code).unwrap_or(500), (status.status != "Success").then(body))
}

/// Removes managedFields from an object, or from those of a list.
pub(super) fn without_managed_fields(object: &mut Value) {
    if let Some(meta) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        meta.remove("managedFields");
    }
    if let Some(items) = object.get_mut("items").and_then(Value::as_array_mut) {
        items.iter_mut().for_each(without_managed_fields);
    }
}

/// The URI of a request; for gRPC that of the same request in REST.
pub(super) fn uri(request: &http::Uri, info: &RequestInfo, is_grpc: bool) -> String {
    if is_grpc { rest_uri(info) } else { request.path_and_query().map_or("/", |path| path.as_str()).to_owned() }
}

/// The URI of the direct request in REST.
pub(super) fn rest_uri(info: &RequestInfo) -> String {
    if info.query.is_empty() { info.path.clone() } else { format!("{}?{}", info.path, info.query) }
}
