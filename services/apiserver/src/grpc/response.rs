//! Encodes errors as gRPC statuses, and objects as `forestay.api.v1.Object`.

use apiserver_kinds::warnings::printable;
use apiserver_request::{
    StoredObject, WriteResult,
    status_error::{Result, StatusError},
};
use bytes::Bytes;
use prost::Message;
use prost_types::Any;
use proto::{Object, forestay::api::v1::View, rpc};
use tonic::{Code, Response, Status, metadata::MetadataValue};

/// Response metadata with warnings, as the `Warning` headers in REST.
const WARNING: &str = "warning";
const STATUS_TYPE: &str = "type.googleapis.com/k8s.api.meta.v1.Status";

/// A gRPC status with Kubernetes' Status in its details.
pub fn status(error: StatusError) -> Status {
    let code = code(&error);
    let message = error.message().to_owned();
    let detail = Any { type_url: STATUS_TYPE.to_owned(), value: error.into_grpc_status().encode_to_vec() };
    let details = rpc::Status { code: code as i32, message: message.clone(), details: vec![detail] };
    Status::with_details(code, message, Bytes::from(details.encode_to_vec()))
}

/// The Status of a failed request, from the headers of its answer; `None` if they report no failure.
pub(crate) fn status_of(headers: &http::HeaderMap) -> Option<proto::k8s::meta::v1::Status> {
    let failed = Status::from_header_map(headers).filter(|status| status.code() != Code::Ok)?;
    let details = rpc::Status::decode(failed.details()).ok().and_then(|status| status.details.into_iter().next());
    let sent = details.and_then(|detail| proto::k8s::meta::v1::Status::decode(detail.value.as_slice()).ok());
    // Errors of gRPC itself and of other services have no Status: a method is unknown, for example.
    let (code, reason) = match failed.code() {
        Code::InvalidArgument => (400, "BadRequest"),
        Code::Unauthenticated => (401, "Unauthorized"),
        Code::PermissionDenied => (403, "Forbidden"),
        Code::NotFound => (404, "NotFound"),
        Code::Unimplemented => (405, "MethodNotAllowed"),
        Code::AlreadyExists => (409, "AlreadyExists"),
        Code::Unavailable => (503, "ServiceUnavailable"),
        _ => (500, "InternalError"),
    };
    let own = || StatusError::new(code, reason, failed.message()).into_status();
    Some(sent.filter(|status| status.code > 0).unwrap_or_else(own))
}

fn code(error: &StatusError) -> Code {
    match (error.code(), error.reason()) {
        (401, _) => Code::Unauthenticated,
        (403, _) => Code::PermissionDenied,
        (404, _) => Code::NotFound,
        (405 | 415, _) => Code::Unimplemented,
        (409, "AlreadyExists") => Code::AlreadyExists,
        (409, _) => Code::Aborted,
        (410, _) => Code::OutOfRange,
        (413 | 429, _) => Code::ResourceExhausted,
        (503, _) => Code::Unavailable,
        (504, _) => Code::DeadlineExceeded,
        (400..500, _) => Code::InvalidArgument,
        _ => Code::Internal,
    }
}

/// The object, or only its metadata.
pub fn object(stored: &StoredObject, view: View) -> Result<Object> {
    let gvk = stored.gvk;
    if view == View::Metadata {
        return Ok(Object {
            api_version: gvk.api_version.to_owned(),
            kind: gvk.kind.to_owned(),
            metadata: Some(stored.metadata()?),
            ..Object::default()
        });
    }
    Ok(Object::from_raw(gvk.api_version, gvk.kind, gvk.arm, stored.raw.clone()))
}

/// The response of a write, with its warnings as metadata.
pub fn written(written: &WriteResult) -> std::result::Result<Response<Object>, Status> {
    let mut response = Response::new(object(&written.object, View::Full).map_err(status)?);
    for warning in &written.warnings {
        if let Ok(text) = MetadataValue::try_from(printable(warning)) {
            response.metadata_mut().append(WARNING, text);
        }
    }
    Ok(response)
}
