//! Serves each request that processes tenants' objects in its own child process, which calls the API as the request's user.

use std::{fmt::Display, sync::Arc, time::Duration};

use api_client::{Error, error::failure};
use axum::{
    Router,
    body::{Body, Bytes, to_bytes},
    extract::{Request, State},
    response::Response,
};
use http::{Extensions, StatusCode, header};
use subprocess::{Budget, Job, Slots};
use tonic::transport::Channel;
use tower::ServiceExt as _;

use crate::why::{json, refusal};

pub const COMMAND: &str = "internal-console-request";
const BODY_BYTES_MAX: usize = 2 << 20;
/// How long a client may take to send the body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
const WORK_TIMEOUT: Duration = Duration::from_secs(30);

/// The user of a request.
pub struct Caller {
    pub name: String,
    /// Calls the API with this user's permissions.
    pub channel: Channel,
}

/// Fails for users who have not logged in.
pub type Callers = Arc<dyn Fn(&Extensions) -> Result<Caller, Error> + Send + Sync>;

pub struct Children {
    callers: Callers,
    slots: Slots,
    memory_bytes: usize,
}

impl Children {
    pub fn new(callers: Callers) -> Self {
        let budget = Budget::current();
        Self { callers, slots: Slots::new(budget.requests), memory_bytes: budget.request_bytes }
    }

    async fn run(&self, request: Request) -> Result<Response, Error> {
        let (head, body) = request.into_parts();
        let Caller { name, channel } = (self.callers)(&head.extensions)?;
        let busy = || error(429, "TooManyRequests", "this server is busy with other console requests: try again later");
        // Waiting requests hold no body.
        let slot = self.slots.acquire(&name).await.ok_or_else(busy)?;
        let body = read(body).await?;
        let request = [head.method.as_str().as_bytes(), head.uri.to_string().as_bytes(), &body].join(&b' ');
        drop(body);
        let job = Job {
            command: COMMAND,
            request,
            memory_bytes: self.memory_bytes,
            timeout: WORK_TIMEOUT,
            channel: Some(channel),
            slot: Some(slot),
        };
        let reply = subprocess::start(job).await.map_err(|cause| failed(&cause))?;
        let mut response =
            json(StatusCode::from_u16(reply.code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), Vec::new());
        response.headers_mut().insert(header::CONTENT_LENGTH, reply.length.into());
        *response.body_mut() = Body::from_stream(reply.into_stream());
        Ok(response)
    }
}

/// The parent's side.
pub async fn delegate(State(children): State<Arc<Children>>, request: Request) -> Response {
    children.run(request).await.unwrap_or_else(|error| refusal(&error))
}

/// The child's side. The request consists of the method, the URI and the body, separated by spaces.
pub async fn serve(routes: Router, request: &[u8]) -> (u16, Vec<u8>) {
    let mut parts = request.splitn(3, |byte| *byte == b' ');
    let [method, uri, body] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let Ok(response) = match Request::builder().method(method).uri(uri).body(Body::from(body.to_vec())) {
        Ok(request) => routes.oneshot(request).await,
        Err(invalid) => Ok(refusal(&error(400, "BadRequest", invalid))),
    };
    (response.status().as_u16(), to_bytes(response.into_body(), usize::MAX).await.unwrap_or_default().into())
}

async fn read(body: Body) -> Result<Bytes, Error> {
    match tokio::time::timeout(BODY_TIMEOUT, to_bytes(body, BODY_BYTES_MAX)).await {
        Ok(Ok(body)) => Ok(body),
        // A client that has aborted reads no response.
        Ok(Err(_)) => {
            let message = format!("the request exceeds {BODY_BYTES_MAX} bytes: send fewer objects, or use `stay`");
            Err(error(413, "RequestEntityTooLarge", message))
        }
        Err(_) => {
            Err(error(504, "Timeout", format!("the request body was not received within {} s", BODY_TIMEOUT.as_secs())))
        }
    }
}

fn failed(cause: &subprocess::Error) -> Error {
    let (code, reason) = match cause {
        subprocess::Error::Memory(_) => (413, "RequestEntityTooLarge"),
        subprocess::Error::Timeout(_) => (504, "Timeout"),
        _ => (500, "InternalError"),
    };
    let remedy = "Use `stay why`, `plan`, `history` or `undo`, which run on your own machine";
    error(code, reason, format!("the server cannot complete this request: {cause}. {remedy}"))
}

fn error(code: i32, reason: &str, message: impl Display) -> Error {
    Error::from_status(failure(code, reason, message.to_string()))
}
