//! What carries the calls of a client: its connection, or a simulated network.

use std::{
    sync::Arc,
    task::{Context, Poll},
};

use futures::{TryFutureExt, future::BoxFuture};
use http::{Request, Response};
use tonic::{Status, body::Body, transport::Channel};
use tower::Service;

type Answer = BoxFuture<'static, Result<Response<Body>, Status>>;
/// Answers gRPC requests. A status with a source counts as a failure of the connection.
pub(crate) type Handler = Arc<dyn Fn(Request<Body>) -> Answer + Send + Sync>;

#[derive(Clone)]
pub(crate) enum Transport {
    Channel(Channel),
    Handler(Handler),
}

impl Service<Request<Body>> for Transport {
    type Response = Response<Body>;
    type Error = Status;
    type Future = Answer;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        match self {
            Self::Channel(channel) => channel.poll_ready(context).map_err(status_of),
            Self::Handler(_) => Poll::Ready(Ok(())),
        }
    }

    fn call(&mut self, request: Request<Body>) -> Answer {
        match self {
            Self::Channel(channel) => Box::pin(channel.call(request).map_err(status_of)),
            Self::Handler(handler) => handler(request),
        }
    }
}

fn status_of(error: tonic::transport::Error) -> Status {
    Status::from_error(Box::new(error))
}
