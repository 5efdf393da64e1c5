//! Middleware of all gRPC services: refuses requests this member cannot serve, counts calls, and holds the memory share
//! of a response until its last byte is sent.

use std::{
    convert::Infallible,
    future::ready,
    pin::Pin,
    sync::Arc,
    task::{self, Context, Poll},
};

use tonic::{
    Code, Status,
    body::Body,
    codegen::{Body as HttpBody, Bytes, Service, http},
    server::NamedService,
};

use super::MemberGuard;
use crate::{
    member::{Member, MemoryShare},
    metrics::{Call, CallMetrics},
    state_machine::EtcdError,
};

/// Methods that a learner serves, as in etcd; of ranges only serializable ones.
const FOR_LEARNERS: [&str; 3] =
    ["/etcdserverpb.KV/Range", "/etcdserverpb.Maintenance/Status", "/etcdserverpb.Maintenance/Snapshot"];

/// Smaller pieces are sent at once or need little memory.
const SMALL_PIECE_BYTES_MAX: usize = 16 << 10;

/// Wraps a gRPC service. Its responses may have a [`MemoryShare`] in their extensions.
#[derive(Clone)]
pub struct ServiceMiddleware<S> {
    inner: S,
    calls: Arc<CallMetrics>,
    member: Member,
    guard: Option<MemberGuard>,
}

impl<S: NamedService> ServiceMiddleware<S> {
    /// Wraps a service that answers even if the state is corrupt or there is no leader.
    pub fn unguarded(member: &Member, inner: S) -> ServiceMiddleware<S> {
        ServiceMiddleware { inner, calls: member.metrics().calls(S::NAME), member: member.clone(), guard: None }
    }

    /// Wraps a service that refuses requests then.
    pub fn guarded(member: &Member, inner: S) -> ServiceMiddleware<S> {
        ServiceMiddleware {
            guard: Some(MemberGuard { member: member.clone() }),
            ..ServiceMiddleware::unguarded(member, inner)
        }
    }
}

impl<S> ServiceMiddleware<S> {
    fn admit<B>(&self, request: &http::Request<B>) -> Result<(), EtcdError> {
        if self.member.raft_node().is_learner() && !FOR_LEARNERS.contains(&request.uri().path()) {
            return Err(EtcdError::NotForLearner);
        }
        // Root must be able to log in to disarm the alarm CORRUPT.
        let guard = self.guard.as_ref().filter(|_| request.uri().path() != "/etcdserverpb.Auth/Authenticate");
        guard.map_or(Ok(()), |guard| guard.admit(request.headers()))
    }
}

impl<S: NamedService> NamedService for ServiceMiddleware<S> {
    const NAME: &'static str = S::NAME;
}

/// The gRPC status in headers or trailers.
fn outcome(headers: &http::HeaderMap) -> Option<Code> {
    headers.get("grpc-status").map(|code| Code::from_bytes(code.as_bytes()))
}

impl<S> Service<http::Request<Body>> for ServiceMiddleware<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let mut call = self.calls.begin(request.uri().path());
        if let Err(error) = self.admit(&request) {
            if let Some(call) = &mut call {
                call.end(error.code());
            }
            return Box::pin(ready(Ok(Status::from(error).into_http())));
        }
        let answered = self.inner.call(request);
        Box::pin(async move {
            let response = answered.await?;
            // Left in the extensions for the JSON gateway.
            let share = response.extensions().get::<Arc<MemoryShare>>().cloned();
            // A unary response without a status in its headers succeeded.
            let code = outcome(response.headers());
            let is_over = |call: &Call| code.is_some() || call.is_unary();
            if let Some(mut over) = call.take_if(|call| is_over(call)) {
                over.end(code.unwrap_or(Code::Ok));
            }
            Ok(match (share, call) {
                (None, None) => response,
                (share, call) => response.map(|body| Body::new(ResponseBody { body, call, share })),
            })
        })
    }
}

struct ResponseBody {
    body: Body,
    call: Option<Call>,
    share: Option<Arc<MemoryShare>>,
}

/// Part of a response with its memory share: the connection of a slow client holds it long after the call has ended.
struct HeldBytes {
    piece: Bytes,
    _share: Arc<MemoryShare>,
}

impl AsRef<[u8]> for HeldBytes {
    fn as_ref(&self) -> &[u8] {
        &self.piece
    }
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, Status>>> {
        let frame = task::ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(Ok(frame)) = &frame
            && let Some(trailers) = frame.trailers_ref()
            && let Some(call) = &mut self.call
        {
            call.end(outcome(trailers).unwrap_or(Code::Unknown));
        }
        let hold = |piece: Bytes| match &self.share {
            Some(share) if piece.len() > SMALL_PIECE_BYTES_MAX => {
                Bytes::from_owner(HeldBytes { piece, _share: share.clone() })
            }
            _ => piece,
        };
        Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(hold))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> http_body::SizeHint {
        self.body.size_hint()
    }
}
