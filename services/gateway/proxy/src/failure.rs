//! Why the proxy responded to a request itself.

use std::error::Error;

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};

/// The messages are sent to clients, so they name nothing inside the cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    #[error("{0}")]
    BadRequest(&'static str),
    #[error("this client address is not allowed")]
    Forbidden,
    #[error("no route matches this host and path")]
    NoRoute,
    #[error("the CONNECT method is not supported")]
    Connect,
    #[error("the request body is too large")]
    BodyTooLarge,
    #[error("this host needs a separate connection")]
    Misdirected,
    #[error("the request has too many headers")]
    TooManyHeaders,
    #[error("too many requests; try again later")]
    TooManyRequests,
    /// With the cause, for the access log.
    #[error("the request to the authentication server failed")]
    Authentication(String),
    #[error("the route has no valid backend")]
    NoBackend,
    #[error("the route is not being served; check its status")]
    Fixed(StatusCode),
    /// With the cause, for the access log.
    #[error("the connection to the backend failed")]
    Backend(String),
    #[error("the backend has no ready endpoints")]
    NoEndpoints,
    #[error("the gateway is overloaded")]
    Overloaded,
    #[error("the backend did not respond in time")]
    Timeout,
}

impl Failure {
    pub fn backend(error: &(dyn Error + 'static)) -> Self {
        let causes = std::iter::successors(Some(error), |&error| error.source());
        Self::Backend(causes.map(ToString::to_string).collect::<Vec<_>>().join(": "))
    }

    pub fn status(&self) -> StatusCode {
        match self {
            Self::BadRequest(_) => StatusCode::BAD_REQUEST,
            Self::Forbidden => StatusCode::FORBIDDEN,
            Self::NoRoute => StatusCode::NOT_FOUND,
            Self::Connect => StatusCode::METHOD_NOT_ALLOWED,
            Self::BodyTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Misdirected => StatusCode::MISDIRECTED_REQUEST,
            Self::TooManyHeaders => StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
            Self::TooManyRequests => StatusCode::TOO_MANY_REQUESTS,
            Self::NoBackend | Self::Authentication(_) => StatusCode::INTERNAL_SERVER_ERROR,
            Self::Fixed(status) => *status,
            Self::Backend(_) => StatusCode::BAD_GATEWAY,
            Self::NoEndpoints | Self::Overloaded => StatusCode::SERVICE_UNAVAILABLE,
            Self::Timeout => StatusCode::GATEWAY_TIMEOUT,
        }
    }

    pub fn log_message(&self) -> String {
        match self {
            Self::Backend(cause) | Self::Authentication(cause) => format!("{self}: {cause}"),
            _ => self.to_string(),
        }
    }

    pub fn response(&self) -> Response<Bytes> {
        let mut response = Response::new(format!("{}: {self}\n", self.status()).into());
        *response.status_mut() = self.status();
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        response
    }

    pub fn grpc_response(&self) -> Response<Bytes> {
        let code = match self {
            Self::Timeout => 4,                             // DEADLINE_EXCEEDED
            Self::Forbidden => 7,                           // PERMISSION_DENIED
            Self::BodyTooLarge | Self::TooManyHeaders => 8, // RESOURCE_EXHAUSTED
            Self::NoRoute => 12,                            // UNIMPLEMENTED
            Self::BadRequest(_) => 13,                      // INTERNAL
            _ => 14,                                        // UNAVAILABLE
        };
        let mut response = Response::new(Bytes::new());
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        headers.insert("grpc-status", HeaderValue::from(code));
        if let Ok(message) = HeaderValue::try_from(self.to_string()) {
            headers.insert("grpc-message", message);
        }
        response
    }
}
