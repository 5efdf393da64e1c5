//! [`StatusError`]: API errors, with the messages and reasons that Kubernetes clients know. The same for REST and gRPC.

use proto::{
    codec::ResourceInfo,
    k8s::meta::v1::{ListMeta, Status, StatusCause, StatusDetails},
};

/// An API error: Kubernetes' `Status`, with its HTTP code.
#[derive(Clone, Debug, PartialEq)]
pub struct StatusError {
    status: Box<Status>,
    grpc_cause: Option<Box<StatusCause>>,
}

/// Which part of admission has refused a write, with its name. Clients read it with `api_client::denied_by`.
#[derive(Clone, Copy, Debug)]
pub enum DeniedBy<'a> {
    PodSecurity,
    Quota(&'a str),
    Webhook(&'a str),
    Policy(&'a str),
}

/// The result of an API call.
pub type Result<T, E = StatusError> = std::result::Result<T, E>;

/// The resource's name in messages: "pods", "deployments.apps".
pub fn qualified(resource: &ResourceInfo) -> String {
    let named = &resource.resource;
    if named.group.is_empty() { named.plural.clone() } else { format!("{}.{}", named.plural, named.group) }
}

impl StatusError {
    pub fn new(code: i32, reason: &str, message: impl Into<String>) -> Self {
        Self::from_status(Status {
            metadata: Some(ListMeta::default()),
            status: "Failure".to_owned(),
            message: message.into(),
            reason: reason.to_owned(),
            details: None,
            code,
        })
    }

    fn with_details(mut self, resource: &ResourceInfo, name: &str) -> Self {
        self.status.details = Some(StatusDetails {
            name: name.to_owned(),
            group: resource.resource.group.clone(),
            kind: resource.resource.plural.clone(),
            ..StatusDetails::default()
        });
        self
    }

    pub fn not_found(resource: &ResourceInfo, name: &str) -> Self {
        let message = format!("{} {name:?} not found", qualified(resource));
        Self::new(404, "NotFound", message).with_details(resource, name)
    }

    /// The API has no such resource.
    pub fn unknown_resource() -> Self {
        Self::new(404, "NotFound", "the server could not find the requested resource")
    }

    pub fn already_exists(resource: &ResourceInfo, name: &str) -> Self {
        let message = format!("{} {name:?} already exists", qualified(resource));
        Self::new(409, "AlreadyExists", message).with_details(resource, name)
    }

    pub fn conflict(resource: &ResourceInfo, name: &str, why: &str) -> Self {
        Self::conflict_on(&resource.resource.group, &resource.resource.plural, name, why)
    }

    /// As [`StatusError::conflict`], where Kubernetes names a kind or a subresource.
    pub fn conflict_on(group: &str, kind: &str, name: &str, why: &str) -> Self {
        let dot = if group.is_empty() { "" } else { "." };
        let message = format!("Operation cannot be fulfilled on {kind}{dot}{group} {name:?}: {why}");
        let mut error = Self::new(409, "Conflict", message);
        let (name, group, kind) = (name.to_owned(), group.to_owned(), kind.to_owned());
        error.status.details = Some(StatusDetails { name, group, kind, ..StatusDetails::default() });
        error
    }

    /// Conflict: the object has changed since the client read it.
    pub fn modified(resource: &ResourceInfo, name: &str) -> Self {
        let why = "the object has been modified; please apply your changes to the latest version and try again";
        Self::conflict(resource, name, why)
    }

    /// The object failed validation; each cause names a field.
    pub fn invalid(resource: &ResourceInfo, name: &str, causes: Vec<StatusCause>) -> Self {
        Self::invalid_kind(&resource.resource.group, &resource.resource.kind, name, causes)
    }

    /// As [`StatusError::invalid`], for kinds that are no resources, such as request options.
    pub fn invalid_kind(group: &str, kind: &str, name: &str, causes: Vec<StatusCause>) -> Self {
        let texts: Vec<String> = causes.iter().map(|cause| format!("{}: {}", cause.field, cause.message)).collect();
        let text = if let [only] = texts.as_slice() { only.clone() } else { format!("[{}]", texts.join(", ")) };
        let qualified = if group.is_empty() { kind.to_owned() } else { format!("{kind}.{group}") };
        let mut error = Self::new(422, "Invalid", format!("{qualified} {name:?} is invalid: {text}"));
        error.status.details = Some(StatusDetails {
            name: name.to_owned(),
            group: group.to_owned(),
            kind: kind.to_owned(),
            causes,
            ..StatusDetails::default()
        });
        error
    }

    /// Authorization or admission failed; `why` completes `pods "x" is forbidden: `.
    pub fn forbidden(resource: &ResourceInfo, name: &str, why: &str) -> Self {
        let named = if name.is_empty() { String::new() } else { format!(" {name:?}") };
        let message = format!("{}{named} is forbidden: {why}", qualified(resource));
        Self::new(403, "Forbidden", message).with_details(resource, name)
    }

    /// The user may not access a non-resource path.
    pub fn forbidden_path(user: &str, verb: &str, path: &str) -> Self {
        Self::new(403, "Forbidden", format!("forbidden: User {user:?} cannot {verb} path {path:?}"))
    }

    pub fn unauthorized() -> Self {
        Self::new(401, "Unauthorized", "Unauthorized")
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(400, "BadRequest", message)
    }

    pub fn method_not_supported(resource: &ResourceInfo, verb: &str) -> Self {
        let message = format!("{verb} is not supported on resources of kind {:?}", qualified(resource));
        Self::new(405, "MethodNotAllowed", message).with_details(resource, "")
    }

    pub fn unsupported_media_type(message: impl Into<String>) -> Self {
        Self::new(415, "UnsupportedMediaType", message)
    }

    pub fn not_acceptable(message: impl Into<String>) -> Self {
        Self::new(406, "NotAcceptable", message)
    }

    /// The requested revision is compacted; the client has to list again.
    pub fn expired(message: impl Into<String>) -> Self {
        Self::new(410, "Expired", message)
    }

    pub fn too_large(size_bytes: usize, limit_bytes: usize) -> Self {
        let message = format!(
            "Request entity too large: the object is {size_bytes} bytes, but the limit is {limit_bytes} bytes; \
             split it into several objects"
        );
        Self::new(413, "RequestEntityTooLarge", message)
    }

    pub fn too_many_requests(message: impl Into<String>, retry_after_seconds: i32) -> Self {
        let mut error = Self::new(429, "TooManyRequests", message);
        error.status.details = Some(StatusDetails { retry_after_seconds, ..StatusDetails::default() });
        error
    }

    pub fn internal(message: impl std::fmt::Display) -> Self {
        Self::new(500, "InternalError", format!("Internal error occurred: {message}"))
    }

    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(503, "ServiceUnavailable", message)
    }

    pub fn timeout(message: impl Into<String>) -> Self {
        Self::new(504, "Timeout", message)
    }

    /// The store has not reached the requested revision. client-go recognizes the cause, and lists the newest revision.
    pub fn resource_version_too_large(what: impl std::fmt::Display) -> Self {
        let cause = StatusCause {
            reason: "ResourceVersionTooLarge".to_owned(),
            message: "Too large resource version".to_owned(),
            field: String::new(),
        };
        Self::timeout(format!("Too large resource version: {what}")).with_causes(vec![cause])
    }

    /// Wraps a complete Status.
    pub fn from_status(status: Status) -> Self {
        Self { status: Box::new(status), grpc_cause: None }
    }

    pub fn with_prefix(mut self, prefix: &str) -> Self {
        self.status.message.insert_str(0, prefix);
        self
    }

    pub fn with_causes(mut self, causes: Vec<StatusCause>) -> Self {
        self.status.details.get_or_insert_default().causes = causes;
        self
    }

    pub fn denied_by(self, by: DeniedBy<'_>) -> Self {
        let message = match by {
            DeniedBy::PodSecurity => "PodSecurity".to_owned(),
            DeniedBy::Quota(name) => format!("Quota/{name}"),
            DeniedBy::Webhook(name) => format!("Webhook/{name}"),
            DeniedBy::Policy(name) => format!("Policy/{name}"),
        };
        let cause = StatusCause { reason: "DeniedBy".to_owned(), message, ..StatusCause::default() };
        self.with_grpc_cause(cause)
    }

    /// Adds a cause that REST leaves out because Kubernetes does not have it.
    pub fn with_grpc_cause(self, cause: StatusCause) -> Self {
        Self { grpc_cause: Some(Box::new(cause)), ..self }
    }

    /// The Status with the cause of [`Self::with_grpc_cause`].
    pub fn into_grpc_status(mut self) -> Status {
        if let Some(cause) = self.grpc_cause {
            self.status.details.get_or_insert_default().causes.push(*cause);
        }
        *self.status
    }

    /// The HTTP code.
    pub fn code(&self) -> u16 {
        u16::try_from(self.status.code).unwrap_or(500)
    }

    pub fn reason(&self) -> &str {
        &self.status.reason
    }

    pub fn message(&self) -> &str {
        &self.status.message
    }

    pub fn status(&self) -> &Status {
        &self.status
    }

    pub fn into_status(self) -> Status {
        *self.status
    }
}

impl std::fmt::Display for StatusError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.status.message)
    }
}

impl std::error::Error for StatusError {}

/// 401. `why` is for the client: it names the remedy, and nothing of the token.
pub fn unauthorized(why: &str) -> StatusError {
    StatusError::new(401, "Unauthorized", format!("Unauthorized: {why}"))
}
