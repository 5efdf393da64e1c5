//! Typed calls of scheduler and controllers to the API server in their process (design 0075).
//!
//! A call runs in its caller's task, and ends when the caller drops it. Only its headers pass the middleware as HTTP, which
//! impersonates, audits, fences and limits it like any other request.

use std::{
    convert::Infallible,
    panic::AssertUnwindSafe,
    sync::{Arc, Weak},
};

use apiserver_request::{RequestContext, state::InProcess, status_error::StatusError};
use axum::{Router, body::Body};
use bytes::Bytes;
use futures::{
    StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use http::Uri;
use http_body_util::BodyExt;
use process_runtime::{
    grpc::ConnectInfo,
    long_running::{stopping, until_shutdown},
};
use prost::Message;
use proto::{
    Object,
    forestay::api::v1::{self as wire, objects_server::Objects},
};
use tokio::sync::OnceCell;
use tonic::{Request, Response, Status, metadata::MetadataMap};
use tracing::error;

use crate::{
    grpc::{self, ObjectsService, request as describe},
    middleware::{self, Arrival, Middleware, Route, TypedCall},
    request_info::RequestInfo,
};

type RpcResult<T> = Result<Response<T>, Status>;
type RpcStream<T> = BoxStream<'static, Result<T, Status>>;
type Method<M, R> = for<'a> fn(&'a ObjectsService, Request<M>) -> BoxFuture<'a, RpcResult<R>>;

/// `forestay.api.v1.Objects` for one user in this process; see [`crate::Server::local_objects`].
pub struct LocalObjects {
    pub(crate) service: ObjectsService,
    pub(crate) middleware: Arc<Middleware>,
    pub(crate) user: Arc<RequestContext>,
    pub(crate) info: ConnectInfo,
    /// Set once the server has started.
    pub(crate) routers: Weak<OnceCell<(Router, Router)>>,
}

#[tonic::async_trait]
impl Objects for LocalObjects {
    type ListStream = RpcStream<wire::ListResponse>;
    type WatchStream = RpcStream<wire::WatchResponse>;

    async fn get(&self, request: Request<wire::GetRequest>) -> RpcResult<Object> {
        let infos = describe::get(&self.service.api, request.get_ref());
        self.unary("/forestay.api.v1.Objects/Get", infos, request, |to, request| to.get(request)).await
    }

    async fn list(&self, request: Request<wire::ListRequest>) -> RpcResult<Self::ListStream> {
        let infos = describe::list(&self.service.api, request.get_ref());
        let path = "/forestay.api.v1.Objects/List";
        let (messages, body) =
            self.call(path, infos, request, |to, request| to.list(request), |_, _| Body::empty()).await?;
        Ok(self.streamed(messages, body))
    }

    async fn watch(&self, request: Request<wire::WatchRequest>) -> RpcResult<Self::WatchStream> {
        let infos = describe::watch(&self.service.api, request.get_ref());
        let path = "/forestay.api.v1.Objects/Watch";
        let (messages, body) =
            self.call(path, infos, request, |to, request| to.watch(request), |_, _| endless()).await?;
        Ok(self.streamed(messages, body))
    }

    async fn create(&self, request: Request<wire::CreateRequest>) -> RpcResult<Object> {
        let infos = describe::create(&self.service.api, request.get_ref());
        self.unary("/forestay.api.v1.Objects/Create", infos, request, |to, request| to.create(request)).await
    }

    async fn update(&self, request: Request<wire::UpdateRequest>) -> RpcResult<Object> {
        let infos = describe::update(&self.service.api, request.get_ref(), None);
        self.unary("/forestay.api.v1.Objects/Update", infos, request, |to, request| to.update(request)).await
    }

    async fn update_status(&self, request: Request<wire::UpdateRequest>) -> RpcResult<Object> {
        let infos = describe::update(&self.service.api, request.get_ref(), Some("status"));
        self.unary("/forestay.api.v1.Objects/UpdateStatus", infos, request, |to, request| to.update_status(request))
            .await
    }

    async fn patch(&self, request: Request<wire::PatchRequest>) -> RpcResult<Object> {
        let infos = describe::patch(&self.service.api, request.get_ref());
        self.unary("/forestay.api.v1.Objects/Patch", infos, request, |to, request| to.patch(request)).await
    }

    async fn delete(&self, request: Request<wire::DeleteRequest>) -> RpcResult<wire::DeleteResponse> {
        let infos = describe::delete(&self.service.api, request.get_ref());
        self.unary("/forestay.api.v1.Objects/Delete", infos, request, |to, request| to.delete(request)).await
    }

    async fn delete_collection(
        &self,
        request: Request<wire::DeleteCollectionRequest>,
    ) -> RpcResult<wire::DeleteCollectionResponse> {
        let infos = describe::delete_collection(&self.service.api, request.get_ref());
        let path = "/forestay.api.v1.Objects/DeleteCollection";
        self.unary(path, infos, request, |to, request| to.delete_collection(request)).await
    }

    async fn bind(&self, request: Request<wire::BindRequest>) -> RpcResult<wire::BindResponse> {
        let infos = describe::bind(request.get_ref());
        self.unary("/forestay.api.v1.Objects/Bind", infos, request, |to, request| to.bind(request)).await
    }

    async fn resources(&self, request: Request<wire::ResourcesRequest>) -> RpcResult<wire::ResourcesResponse> {
        let infos = vec![RequestInfo::of_path("get", "/apis")];
        self.unary("/forestay.api.v1.Objects/Resources", infos, request, |to, request| to.resources(request)).await
    }

    async fn version(&self, request: Request<wire::VersionRequest>) -> RpcResult<wire::VersionResponse> {
        let infos = vec![RequestInfo::of_path("get", "/version")];
        self.unary("/forestay.api.v1.Objects/Version", infos, request, |to, request| to.version(request)).await
    }
}

impl LocalObjects {
    async fn unary<M: Message + Send, R: Message + Send>(
        &self,
        path: &'static str,
        infos: Vec<RequestInfo>,
        request: Request<M>,
        method: Method<M, R>,
    ) -> RpcResult<R> {
        Ok(Response::new(self.call(path, infos, request, method, Self::audited::<R>).await?.0))
    }

    /// Returns the method's message, and `body_of` it as the middleware has wrapped that.
    async fn call<M: Message + Send, R: Send>(
        &self,
        path: &'static str,
        infos: Vec<RequestInfo>,
        request: Request<M>,
        method: Method<M, R>,
        body_of: fn(&Self, &R) -> Body,
    ) -> Result<(R, Body), Status> {
        let (metadata, _, message) = request.into_parts();
        let infos = describe::typed(infos, message.encoded_len());
        let request = self.http_request(path, metadata, self.audited(&message));
        let mut result = None;
        let returned = &mut result;
        let call: TypedCall<'_> = Box::new(move |request: http::Request<Body>| {
            Box::pin(async move {
                let (head, mut body) = request.into_parts();
                // The audit log copies what is read.
                while body.frame().await.is_some() {}
                let request = Request::from_parts(MetadataMap::from_headers(head.headers), head.extensions, message);
                match method(&self.service, request).await.map(Response::into_parts) {
                    Ok((_, message, audit_hints)) => {
                        let mut response = http::Response::new(body_of(self, &message));
                        (*response.extensions_mut(), *returned) = (audit_hints, Some(message));
                        response
                    }
                    Err(status) => status.into_http(),
                }
            })
        });
        let response = self.serve(request, Route::Typed { infos, call }).await;
        match result {
            Some(message) => Ok((message, response.into_body())),
            None => Err(Status::from_header_map(response.headers())
                .unwrap_or_else(|| Status::internal("the call returned no status"))),
        }
    }

    fn http_request(&self, path: &'static str, metadata: MetadataMap, body: Body) -> http::Request<Body> {
        let mut request = http::Request::new(body);
        (*request.uri_mut(), *request.headers_mut()) = (Uri::from_static(path), metadata.into_headers());
        request.extensions_mut().insert(self.info.clone());
        request.extensions_mut().insert(InProcess);
        request
    }

    fn serve<'a>(&'a self, request: http::Request<Body>, route: Route<'a>) -> BoxFuture<'a, http::Response<Body>> {
        let (api, arrival) = (&self.service.api, Arrival { is_grpc: true, ..Arrival::default() });
        if api.shutdown.is_triggered() || !self.routers.upgrade().is_some_and(|routers| routers.initialized()) {
            return Box::pin(std::future::ready(grpc::refused(StatusError::unavailable(
                "the API server is not running",
            ))));
        }
        Box::pin(middleware::serve(api, &self.middleware, request, Ok(self.user.clone()), arrival, route))
    }

    /// A message is encoded only if there is an audit log, which skips the prefix of a gRPC frame.
    fn audited<M: Message>(&self, message: &M) -> Body {
        if !self.service.is_audited {
            return Body::empty();
        }
        [&[0; grpc::PREFIX_BYTES][..], &message.encode_to_vec()[..]].concat().into()
    }

    /// Metrics and the audit log count a watch as open for as long as its `body` exists.
    fn streamed<T: Send + 'static>(&self, messages: RpcStream<T>, body: Body) -> Response<RpcStream<T>> {
        let messages = messages.inspect(move |_| {
            let _ = &body;
        });
        // The caller's task polls the stream, so a panic must end only the stream.
        let panics = self.middleware.metrics.request_panics.clone();
        let messages = AssertUnwindSafe(messages).catch_unwind().map(move |next| {
            next.unwrap_or_else(|_| {
                panics.inc();
                error!("a request panicked: this is a bug; please report it");
                Err(Status::internal("the request panicked: see the server's log"))
            })
        });
        Response::new(until_shutdown(messages, self.service.api.shutdown.clone(), || Err(stopping())).boxed())
    }
}

fn endless() -> Body {
    Body::from_stream(stream::pending::<Result<Bytes, Infallible>>())
}
