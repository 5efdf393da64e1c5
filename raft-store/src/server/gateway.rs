//! etcd's gRPC gateway: the API as JSON over HTTP, for clients without gRPC.
//!
//! Requests are passed to the gRPC services, with the same limits and metrics. Response bodies and status codes are
//! those of etcd 3.5.

mod json;

use std::{convert::Infallible, sync::Arc};

use axum::{
    Router,
    body::{Body, BodyDataStream},
    extract::{Path, Request, State},
    http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header, uri::PathAndQuery},
    response::{IntoResponse, Response},
    routing::any,
};
use bytes::Bytes;
use futures::{Stream, StreamExt, future::ready, stream};
use prost_reflect::{DynamicMessage, MessageDescriptor, MethodDescriptor};
use serde_json::json;
use tonic::{
    Code, Status, Streaming,
    client::Grpc,
    metadata::{MetadataKey, MetadataMap},
    service::Routes,
};

use self::json::{DynamicCodec, Parsed};
use super::credentials::{WithoutCertificate, lacks_certificate};
use crate::member::MemoryShare;

/// The current path prefix, and those of etcd 3.3 and 3.2, which clients still use.
const PREFIXES: [&str; 3] = ["/v3", "/v3beta", "/v3alpha"];

/// Headers with this prefix are passed on as gRPC metadata.
const METADATA_PREFIX: &str = "grpc-metadata-";

/// The paths of the methods, without the prefix.
const METHODS: &[(&str, &str)] = &[
    ("kv/range", "etcdserverpb.KV/Range"),
    ("kv/put", "etcdserverpb.KV/Put"),
    ("kv/deleterange", "etcdserverpb.KV/DeleteRange"),
    ("kv/txn", "etcdserverpb.KV/Txn"),
    ("kv/compaction", "etcdserverpb.KV/Compact"),
    ("watch", "etcdserverpb.Watch/Watch"),
    ("lease/grant", "etcdserverpb.Lease/LeaseGrant"),
    ("lease/revoke", "etcdserverpb.Lease/LeaseRevoke"),
    ("kv/lease/revoke", "etcdserverpb.Lease/LeaseRevoke"),
    ("lease/keepalive", "etcdserverpb.Lease/LeaseKeepAlive"),
    ("lease/timetolive", "etcdserverpb.Lease/LeaseTimeToLive"),
    ("kv/lease/timetolive", "etcdserverpb.Lease/LeaseTimeToLive"),
    ("lease/leases", "etcdserverpb.Lease/LeaseLeases"),
    ("kv/lease/leases", "etcdserverpb.Lease/LeaseLeases"),
    ("cluster/member/add", "etcdserverpb.Cluster/MemberAdd"),
    ("cluster/member/remove", "etcdserverpb.Cluster/MemberRemove"),
    ("cluster/member/update", "etcdserverpb.Cluster/MemberUpdate"),
    ("cluster/member/list", "etcdserverpb.Cluster/MemberList"),
    ("cluster/member/promote", "etcdserverpb.Cluster/MemberPromote"),
    ("maintenance/alarm", "etcdserverpb.Maintenance/Alarm"),
    ("maintenance/status", "etcdserverpb.Maintenance/Status"),
    ("maintenance/defragment", "etcdserverpb.Maintenance/Defragment"),
    ("maintenance/hash", "etcdserverpb.Maintenance/Hash"),
    ("maintenance/hashkv", "etcdserverpb.Maintenance/HashKV"),
    ("maintenance/snapshot", "etcdserverpb.Maintenance/Snapshot"),
    ("maintenance/transfer-leadership", "etcdserverpb.Maintenance/MoveLeader"),
    ("maintenance/downgrade", "etcdserverpb.Maintenance/Downgrade"),
    ("auth/enable", "etcdserverpb.Auth/AuthEnable"),
    ("auth/disable", "etcdserverpb.Auth/AuthDisable"),
    ("auth/status", "etcdserverpb.Auth/AuthStatus"),
    ("auth/authenticate", "etcdserverpb.Auth/Authenticate"),
    ("auth/user/add", "etcdserverpb.Auth/UserAdd"),
    ("auth/user/get", "etcdserverpb.Auth/UserGet"),
    ("auth/user/list", "etcdserverpb.Auth/UserList"),
    ("auth/user/delete", "etcdserverpb.Auth/UserDelete"),
    ("auth/user/changepw", "etcdserverpb.Auth/UserChangePassword"),
    ("auth/user/grant", "etcdserverpb.Auth/UserGrantRole"),
    ("auth/user/revoke", "etcdserverpb.Auth/UserRevokeRole"),
    ("auth/role/add", "etcdserverpb.Auth/RoleAdd"),
    ("auth/role/get", "etcdserverpb.Auth/RoleGet"),
    ("auth/role/list", "etcdserverpb.Auth/RoleList"),
    ("auth/role/delete", "etcdserverpb.Auth/RoleDelete"),
    ("auth/role/grant", "etcdserverpb.Auth/RoleGrantPermission"),
    ("auth/role/revoke", "etcdserverpb.Auth/RoleRevokePermission"),
    ("lock/lock", "v3lockpb.Lock/Lock"),
    ("lock/unlock", "v3lockpb.Lock/Unlock"),
    ("election/campaign", "v3electionpb.Election/Campaign"),
    ("election/proclaim", "v3electionpb.Election/Proclaim"),
    ("election/leader", "v3electionpb.Election/Leader"),
    ("election/observe", "v3electionpb.Election/Observe"),
    ("election/resign", "v3electionpb.Election/Resign"),
];

#[derive(Clone)]
struct Gateway {
    grpc: Routes,
    /// Limit for the JSON of a request.
    request_bytes_max: usize,
}

/// The routes of the gateway to the services in `grpc`, which accept messages of up to `message_bytes_max`.
pub fn routes(grpc: Routes, message_bytes_max: usize) -> Router {
    // JSON is larger than protobuf: base64 adds a third, field names and numbers more.
    let gateway = Gateway { grpc, request_bytes_max: 2 * message_bytes_max };
    let route = |router: Router<Gateway>, prefix| router.route(&format!("{prefix}/{{*method}}"), any(answer));
    PREFIXES.iter().fold(Router::new(), route).with_state(gateway)
}

async fn answer(State(gateway): State<Gateway>, Path(path): Path<String>, request: Request) -> Response {
    let known = METHODS.iter().find(|(known, _)| *known == path).and_then(|(_, name)| json::method(name));
    let Some(method) = known else { return text(StatusCode::NOT_FOUND, "Not Found\n") };
    if request.method() != Method::POST {
        return text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
    }
    // Only browsers send this header. Requests of web pages are refused: on loopback, or with a certificate in the
    // browser, any page on the internet could write to the store.
    if request.headers().contains_key(header::ORIGIN) {
        return refused(&Status::permission_denied("etcdserver: requests from web pages are not served by this store"));
    }
    let answered = if method.is_server_streaming() {
        gateway.stream(method, request).await
    } else {
        gateway.unary(method, request).await
    };
    answered.unwrap_or_else(|status| refused(&status))
}

impl Gateway {
    async fn unary(&self, method: MethodDescriptor, request: Request) -> Result<Response, Status> {
        let (metadata, extensions) = (metadata(request.headers()), extensions(&request));
        let message = Messages::of(request, method.input(), self.request_bytes_max).only().await?;
        let (mut client, path, codec) = self.call(&method).await?;
        let request = tonic::Request::from_parts(metadata, extensions, message);
        let answered = client.unary(request, path, codec).await?;
        // Kept until the last byte is sent, as for gRPC responses.
        let share = answered.extensions().get::<Arc<MemoryShare>>().cloned();
        let mut body = Vec::new();
        json::write(answered.get_ref(), &mut body);
        Ok(typed(StatusCode::OK, Body::from(Bytes::from_owner(Held { body, _share: share })), true))
    }

    async fn stream(&self, method: MethodDescriptor, request: Request) -> Result<Response, Status> {
        let (metadata, extensions) = (metadata(request.headers()), extensions(&request));
        let mut messages = Messages::of(request, method.input(), self.request_bytes_max);
        let requests = if method.is_client_streaming() {
            // etcd's status code.
            let first = messages.next().await.map_err(|status| Status::unknown(status.message()))?;
            // An unreadable message ends the client's stream; as in etcd, the responses continue.
            let rest = stream::unfold(messages, |mut messages| async move {
                let message = messages.next().await.ok()??;
                Some((message, messages))
            });
            stream::iter(first).chain(rest).boxed()
        } else {
            stream::iter([messages.only().await?]).boxed()
        };
        let (mut client, path, codec) = self.call(&method).await?;
        let request = tonic::Request::from_parts(metadata, extensions, requests);
        let mut answers = client.streaming(request, path, codec).await?.into_inner();
        let first = answers.message().await;
        let code = first.as_ref().err().map_or(StatusCode::OK, |status| http_status(status.code()));
        Ok(typed(code, Body::from_stream(lines(first, answers).map(Ok::<_, Infallible>)), true))
    }

    async fn call(&self, method: &MethodDescriptor) -> Result<(Grpc<Routes>, PathAndQuery, DynamicCodec), Status> {
        let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
        let path = PathAndQuery::try_from(path).map_err(|error| Status::internal(error.to_string()))?;
        let mut client = Grpc::new(self.grpc.clone()).max_decoding_message_size(usize::MAX);
        let Ok(()) = client.ready().await;
        Ok((client, path, DynamicCodec { output: method.output() }))
    }
}

/// A response body with its memory share.
struct Held {
    body: Vec<u8>,
    _share: Option<Arc<MemoryShare>>,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

/// Decodes the messages of a request body.
struct Messages {
    body: BodyDataStream,
    descriptor: MessageDescriptor,
    /// Data that is not decoded yet.
    read: Vec<u8>,
    bytes_max: usize,
}

/// What was read from the body.
enum Piece {
    /// The data may complete a message.
    HasEnd,
    Middle,
    Last,
}

impl Messages {
    fn of(request: Request, descriptor: MessageDescriptor, bytes_max: usize) -> Messages {
        Messages { body: request.into_body().into_data_stream(), descriptor, read: Vec::new(), bytes_max }
    }

    /// The only message of a body; the default message if it is empty.
    ///
    /// # Errors
    /// It is too large or has another type.
    async fn only(mut self) -> Result<DynamicMessage, Status> {
        while !matches!(self.read().await?, Piece::Last) {}
        Ok(self.parse(true)?.unwrap_or_else(|| DynamicMessage::new(self.descriptor)))
    }

    /// The next message, as soon as it is complete.
    ///
    /// # Errors
    /// It is too large, has another type, or is incomplete at the end of the body.
    async fn next(&mut self) -> Result<Option<DynamicMessage>, Status> {
        if let Some(message) = self.parse(false)? {
            return Ok(Some(message));
        }
        loop {
            match self.read().await? {
                Piece::Last => return self.parse(true),
                Piece::Middle => {}
                Piece::HasEnd => {
                    if let Some(message) = self.parse(false)? {
                        return Ok(Some(message));
                    }
                }
            }
        }
    }

    async fn read(&mut self) -> Result<Piece, Status> {
        let Some(piece) = self.body.next().await else { return Ok(Piece::Last) };
        let piece = piece.map_err(|error| Status::invalid_argument(format!("cannot read the request: {error}")))?;
        if self.read.len() + piece.len() > self.bytes_max {
            let limit = self.bytes_max;
            return Err(Status::resource_exhausted(format!("the JSON request exceeds {limit} bytes")));
        }
        self.read.extend_from_slice(&piece);
        Ok(if piece.contains(&b'}') { Piece::HasEnd } else { Piece::Middle })
    }

    fn parse(&mut self, is_over: bool) -> Result<Option<DynamicMessage>, Status> {
        let parsed = json::parse(self.descriptor.clone(), &self.read);
        match parsed.map_err(|error| Status::invalid_argument(error.to_string()))? {
            Parsed::Message(message, len) => {
                self.read.drain(..len);
                Ok(Some(message))
            }
            Parsed::Incomplete if is_over => Err(Status::invalid_argument("unexpected EOF")),
            Parsed::Empty | Parsed::Incomplete => Ok(None),
        }
    }
}

/// One line per response, and one for the error that ends the stream.
fn lines(
    first: Result<Option<DynamicMessage>, Status>,
    answers: Streaming<DynamicMessage>,
) -> impl Stream<Item = Bytes> + Send {
    let rest = stream::unfold(answers, |mut answers| async move { Some((answers.message().await, answers)) });
    let answers = stream::once(ready(first)).chain(rest);
    answers.scan(false, |has_failed, answer| {
        let line = match answer {
            _ if *has_failed => None,
            Ok(None) => None,
            Ok(Some(message)) => {
                let mut line = b"{\"result\":".to_vec();
                json::write(&message, &mut line);
                line.extend_from_slice(b"}\n");
                Some(line.into())
            }
            Err(status) => {
                *has_failed = true;
                Some(stream_error(&status).into())
            }
        };
        ready(line)
    })
}

fn stream_error(status: &Status) -> Vec<u8> {
    let code = http_status(status.code());
    let error = json!({ "error": {
        "grpc_code": status.code() as i32,
        "http_code": code.as_u16(),
        "message": status.message(),
        "http_status": code.canonical_reason().unwrap_or_default(),
    } });
    json::escape_as_go(error.to_string().as_bytes())
}

fn refused(status: &Status) -> Response {
    let (code, message) = (status.code() as i32, status.message());
    let error = json!({ "error": message, "code": code, "message": message });
    typed(http_status(status.code()), Body::from(json::escape_as_go(error.to_string().as_bytes())), false)
}

/// grpc-gateway's mapping of status codes.
fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::Cancelled => StatusCode::REQUEST_TIMEOUT,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

fn extensions(request: &Request) -> tonic::Extensions {
    let mut extensions = tonic::Extensions::default();
    if lacks_certificate(request.extensions()) {
        extensions.insert(WithoutCertificate);
    }
    extensions
}

fn metadata(headers: &HeaderMap) -> MetadataMap {
    let mut metadata = MetadataMap::new();
    for (name, value) in headers {
        let name = if name == header::AUTHORIZATION {
            Some(name.as_str())
        } else {
            name.as_str().strip_prefix(METADATA_PREFIX)
        };
        let name = name.and_then(|name| name.parse::<MetadataKey<_>>().ok());
        if let (Some(name), Ok(value)) = (name, value.as_bytes().try_into()) {
            metadata.insert(name, value);
        }
    }
    metadata
}

fn typed(code: StatusCode, body: Body, is_answered: bool) -> Response {
    let mut response =
        (code, [(header::CONTENT_TYPE, HeaderValue::from_static("application/json"))], body).into_response();
    if is_answered {
        let name = HeaderName::from_static("grpc-metadata-content-type");
        response.headers_mut().insert(name, HeaderValue::from_static("application/grpc"));
    }
    response
}

fn text(code: StatusCode, body: &'static str) -> Response {
    let sniffed = (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    (code, [sniffed], body).into_response()
}
