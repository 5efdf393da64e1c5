//! [`Error`]: a Kubernetes Status, by what the caller can do about it.

use std::{io, iter};

use process_runtime::{message_size::MessageTooLarge, tls::ConnectError};
use prost::Message;
use proto::{k8s::meta, rpc};
use tonic::Code;

use crate::denied_by::DeniedBy;

/// The type URL of a Kubernetes Status inside a `google.rpc.Status`.
pub const STATUS_TYPE_URL: &str = "type.googleapis.com/k8s.api.meta.v1.Status";

/// A refused or failed call, with its Kubernetes Status.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The object, its namespace or its resource does not exist (404).
    #[error("{}", .0.message)]
    NotFound(Box<meta::v1::Status>),
    /// The object has changed, or a precondition does not hold (409): read it again and decide again.
    #[error("{}", .0.message)]
    Conflict(Box<meta::v1::Status>),
    /// The name is taken (409).
    #[error("{}", .0.message)]
    AlreadyExists(Box<meta::v1::Status>),
    /// The request or the object breaks a rule (400, 405, 415, 422).
    #[error("{}", .0.message)]
    Invalid(Box<meta::v1::Status>),
    /// Refused by policy: authorization, quota, a terminating namespace (403).
    #[error("{}", .0.message)]
    Forbidden(Box<meta::v1::Status>),
    /// The client is not authenticated (401).
    #[error("{}", .0.message)]
    Unauthorized(Box<meta::v1::Status>),
    /// The object is over the server's limit, or a message is over that of either side (413).
    #[error("{}", .0.message)]
    TooLarge(Box<meta::v1::Status>),
    /// Rate limited (429): retry later.
    #[error("{}", .0.message)]
    TooManyRequests(Box<meta::v1::Status>),
    /// The requested revision was compacted (410): list again.
    #[error("{}", .0.message)]
    Expired(Box<meta::v1::Status>),
    /// The server did not finish in time (504).
    #[error("{}", .0.message)]
    Timeout(Box<meta::v1::Status>),
    /// No server answered (503): try again later.
    #[error("{}", .0.message)]
    Unavailable(Box<meta::v1::Status>),
    /// The server failed (500), or its answer cannot be read.
    #[error("{}", .0.message)]
    Internal(Box<meta::v1::Status>),
}

/// How the connection to the server failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionFailure<'a> {
    /// Nothing listens at this host and port.
    Refused {
        server: &'a str,
    },
    Other,
}

/// The reasons of the causes in which a Status keeps a [`ConnectionFailure`].
const CONNECTION_REFUSED: &str = "ConnectionRefused";
const CONNECTION_FAILED: &str = "ConnectionFailed";

impl Error {
    /// The Kubernetes Status: reason, message, code, details.
    pub fn status(&self) -> &meta::v1::Status {
        match self {
            Self::NotFound(status)
            | Self::Conflict(status)
            | Self::AlreadyExists(status)
            | Self::Invalid(status)
            | Self::Forbidden(status)
            | Self::Unauthorized(status)
            | Self::TooLarge(status)
            | Self::TooManyRequests(status)
            | Self::Expired(status)
            | Self::Timeout(status)
            | Self::Unavailable(status)
            | Self::Internal(status) => status,
        }
    }

    /// "NotFound", "Conflict", ...: Kubernetes' machine-readable reason.
    pub fn reason(&self) -> &str {
        &self.status().reason
    }

    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::NotFound(_))
    }

    pub fn is_conflict(&self) -> bool {
        matches!(self, Self::Conflict(_))
    }

    pub fn is_already_exists(&self) -> bool {
        matches!(self, Self::AlreadyExists(_))
    }

    pub fn is_forbidden(&self) -> bool {
        matches!(self, Self::Forbidden(_))
    }

    /// Whether a create was refused because its namespace is being deleted.
    pub fn is_namespace_terminating(&self) -> bool {
        let mut causes = self.status().details.iter().flat_map(|details| &details.causes);
        causes.any(|cause| cause.reason == "NamespaceTerminating")
    }

    pub fn is_invalid(&self) -> bool {
        matches!(self, Self::Invalid(_))
    }

    pub fn is_expired(&self) -> bool {
        matches!(self, Self::Expired(_))
    }

    /// Why the call reached no server, if that is what failed.
    pub fn connection_failure(&self) -> Option<ConnectionFailure<'_>> {
        let Self::Unavailable(status) = self else { return None };
        let cause = status.details.as_ref()?.causes.first()?;
        match cause.reason.as_str() {
            CONNECTION_REFUSED => Some(ConnectionFailure::Refused { server: &cause.message }),
            CONNECTION_FAILED => Some(ConnectionFailure::Other),
            _ => None,
        }
    }

    /// Whether a retry of the same call may succeed.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::Timeout(_) | Self::TooManyRequests(_) | Self::Internal(_))
    }

    /// Whether the API server or its store is unavailable or overloaded. Other transient errors, such as a failing webhook, may
    /// last until somebody repairs their cause, and should be reported.
    pub fn is_outage(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::Timeout(_) | Self::TooManyRequests(_))
            && DeniedBy::of(self.status()).is_none()
    }

    /// Whether a write that failed with this error may be stored all the same.
    pub fn may_be_stored(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::Timeout(_) | Self::Internal(_))
            && !matches!(self.connection_failure(), Some(ConnectionFailure::Refused { .. }))
            && DeniedBy::of(self.status()).is_none()
    }

    /// Sorts a Kubernetes Status by its HTTP code and reason.
    pub fn from_status(status: meta::v1::Status) -> Self {
        let status = Box::new(status);
        match (status.code, status.reason.as_str()) {
            (409, "AlreadyExists") => Self::AlreadyExists(status),
            (409, _) => Self::Conflict(status),
            (400 | 405 | 406 | 415 | 422, _) => Self::Invalid(status),
            (401, _) => Self::Unauthorized(status),
            (403, _) => Self::Forbidden(status),
            (404, _) => Self::NotFound(status),
            (410, _) => Self::Expired(status),
            (413, _) => Self::TooLarge(status),
            (429, _) => Self::TooManyRequests(status),
            (503, _) => Self::Unavailable(status),
            (504, _) => Self::Timeout(status),
            _ => Self::Internal(status),
        }
    }

    pub(crate) fn internal(message: impl Into<String>) -> Self {
        Self::from_status(failure(500, "InternalError", message))
    }
}

/// A Status of a failure, in Kubernetes' shape.
pub fn failure(code: i32, reason: &str, message: impl Into<String>) -> meta::v1::Status {
    meta::v1::Status {
        status: "Failure".into(),
        message: message.into(),
        reason: reason.into(),
        code,
        ..Default::default()
    }
}

impl From<tonic::Status> for Error {
    fn from(status: tonic::Status) -> Self {
        if let Some(detail) = kubernetes_status(status.details()) {
            return Self::from_status(detail);
        }
        if let Some(too_large) = MessageTooLarge::of(&status) {
            return Self::from_status(failure(413, "RequestEntityTooLarge", too_large.to_string()));
        }
        let (code, reason) = match status.code() {
            Code::InvalidArgument | Code::FailedPrecondition => (400, "BadRequest"),
            Code::Unauthenticated => (401, "Unauthorized"),
            Code::PermissionDenied => (403, "Forbidden"),
            Code::NotFound => (404, "NotFound"),
            Code::AlreadyExists => (409, "AlreadyExists"),
            Code::Aborted => (409, "Conflict"),
            Code::OutOfRange => (410, "Expired"),
            Code::ResourceExhausted => (429, "TooManyRequests"),
            Code::DeadlineExceeded => (504, "Timeout"),
            Code::Unavailable | Code::Cancelled | Code::Unknown => (503, "ServiceUnavailable"),
            Code::Unimplemented => (405, "MethodNotAllowed"),
            _ => (500, "InternalError"),
        };
        Self::from_status(meta::v1::Status {
            details: connection_details(&status),
            ..failure(code, reason, with_causes(&status))
        })
    }
}

impl From<proto::ObjectError> for Error {
    fn from(error: proto::ObjectError) -> Self {
        Self::internal(format!("cannot read the server's response: {error}"))
    }
}

/// The details of a Status for an error of the transport; `None` for others.
pub(crate) fn connection_details(error: &(dyn std::error::Error + 'static)) -> Option<meta::v1::StatusDetails> {
    let mut chain = iter::successors(Some(error), |error| error.source());
    chain.find(|error| error.is::<tonic::transport::Error>())?;
    let attempt = chain.find_map(|error| error.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref::<ConnectError>());
    let (reason, message) = match attempt.filter(|attempt| attempt.error.kind() == io::ErrorKind::ConnectionRefused) {
        Some(attempt) => (CONNECTION_REFUSED, attempt.server.clone()),
        None => (CONNECTION_FAILED, String::new()),
    };
    let cause = meta::v1::StatusCause { reason: reason.to_owned(), message, ..Default::default() };
    Some(meta::v1::StatusDetails { causes: vec![cause], ..Default::default() })
}

/// A transport error's cause is deep in its chain ("transport error: connection refused").
fn with_causes(status: &tonic::Status) -> String {
    let mut message = status.message().to_owned();
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        let text = error.to_string();
        if !message.contains(&text) {
            message.push_str(": ");
            message.push_str(&text);
        }
        cause = error.source();
    }
    message
}

fn kubernetes_status(details: &[u8]) -> Option<meta::v1::Status> {
    if details.is_empty() {
        return None;
    }
    let status = rpc::Status::decode(details).ok()?;
    let detail = status.details.iter().find(|detail| detail.type_url == STATUS_TYPE_URL)?;
    meta::v1::Status::decode(&detail.value[..]).ok()
}

/// The gRPC form of a Kubernetes Status: the code nearest in meaning, and the Status itself as detail.
pub fn to_grpc(status: &meta::v1::Status) -> tonic::Status {
    let code = match (status.code, status.reason.as_str()) {
        (400 | 405 | 406 | 415 | 422, _) => Code::InvalidArgument,
        (401, _) => Code::Unauthenticated,
        (403, _) => Code::PermissionDenied,
        (404, _) => Code::NotFound,
        (409, "AlreadyExists") => Code::AlreadyExists,
        (409, _) => Code::Aborted,
        (410, _) => Code::OutOfRange,
        (413 | 429, _) => Code::ResourceExhausted,
        (503, _) => Code::Unavailable,
        (504, _) => Code::DeadlineExceeded,
        _ => Code::Internal,
    };
    let mut envelope = rpc::Status { code: code as i32, message: status.message.clone(), ..Default::default() };
    envelope.details.push(Default::default());
    if let Some(detail) = envelope.details.last_mut() {
        detail.type_url = STATUS_TYPE_URL.to_owned();
        detail.value = status.encode_to_vec();
    }
    tonic::Status::with_details(code, status.message.clone(), envelope.encode_to_vec().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_survives_the_wire() {
        for (code, reason) in [(404, "NotFound"), (409, "Conflict"), (409, "AlreadyExists"), (410, "Expired")] {
            let status = failure(code, reason, "pods \"web\" said no");
            let error = Error::from(to_grpc(&status));
            assert_eq!(error.status(), &status);
        }
        assert!(Error::from(to_grpc(&failure(410, "Expired", ""))).is_expired());
        assert!(Error::from(to_grpc(&failure(409, "Conflict", ""))).is_conflict());
    }

    #[test]
    fn an_error_without_details_is_sorted_by_its_code() {
        assert!(Error::from(tonic::Status::not_found("gone")).is_not_found());
        assert!(Error::from(tonic::Status::unavailable("down")).is_transient());
        let not_running = Error::from(tonic::Status::failed_precondition("container \"web\" is not running"));
        assert_eq!(not_running.reason(), "BadRequest");
    }

    /// Taken for a compacted revision, it made a cache list again without end.
    #[test]
    fn a_message_over_the_size_limit_is_no_compacted_revision() {
        let words = "Error, decoded message length too large: found 300 bytes, the limit is: 200 bytes";
        let error = Error::from(tonic::Status::out_of_range(words));
        assert!(matches!(error, Error::TooLarge(_)) && !error.is_transient(), "{error:?}");
        assert_eq!(error.to_string(), "a gRPC message of 300 bytes is over the limit of 200 bytes");
        assert!(Error::from(tonic::Status::out_of_range("compacted")).is_expired());
    }
}
