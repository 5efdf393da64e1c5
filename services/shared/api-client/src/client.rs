//! [`Client`]: the API's verbs over gRPC, typed by kind.
//!
//! The calls that every service makes return boxed futures: an `async fn` is compiled in each crate that awaits it.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{Stream, StreamExt, future::BoxFuture, stream::BoxStream};
use http::{HeaderMap, HeaderValue};
use objects::fencing;
use proto::{
    Object, Resource,
    forestay::{
        api::v1::{
            self as api, history_client::HistoryClient, objects_client::ObjectsClient, objects_server::Objects,
            transactions_client::TransactionsClient,
        },
        node::v1::{
            network_client::NetworkClient, node_client::NodeClient, node_history_client::NodeHistoryClient,
            traffic_client::TrafficClient, volume_directories_client::VolumeDirectoriesClient,
            volume_moves_client::VolumeMovesClient,
        },
    },
    k8s::{
        authentication::v1::{TokenRequest, TokenRequestSpec, TokenRequestStatus},
        core::v1::ServiceAccount,
        meta::v1::{DeleteOptions, Status},
    },
};
use tonic::{metadata::MetadataMap, transport::Channel};

use crate::{
    Config, Error, Fence, FenceRequest, Partial,
    acting::{self, ActingAs},
    transport::{Handler, Transport},
};

pub use proto::forestay::api::v1::{
    DeleteResponse, PodBinding, Selection, Target, WatchRequest, WatchResponse, WatchSet,
    patch_request::Type as PatchKind,
};

/// The server limits the size of objects, so there is no need for a tight limit per message.
const MESSAGE_BYTES_MAX: usize = 256 << 20;

/// Timeout of a call; for a watch, of opening it.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// A client of the API. Clones share a connection, which fails over to another server.
#[derive(Clone)]
pub struct Client {
    server: Server,
    channel: Channel,
    field_manager: Arc<str>,
    observer: Option<Observer>,
    pub(crate) acting_as: Option<Arc<ActingAs>>,
    fence: Option<Fence>,
    timeout: Duration,
}

type Messages<T> = BoxStream<'static, Result<T, tonic::Status>>;
type LocalServer = dyn Objects<ListStream = Messages<api::ListResponse>, WatchStream = Messages<WatchResponse>>;

/// What serves the API's verbs.
#[derive(Clone)]
enum Server {
    Remote(Arc<ObjectsClient<Transport>>),
    Local(Arc<LocalServer>),
}

impl Server {
    fn remote(transport: Transport) -> Self {
        let client = ObjectsClient::new(transport)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        Self::Remote(Arc::new(client))
    }
}

/// A closure that calls a method of either [`Server`]. `$convert` gives a remote response the type of a local one.
macro_rules! method {
    ($method:ident, $request:ty $(, $convert:expr)?) => {
        |server: Server, request: tonic::Request<$request>| async move {
            match server {
                Server::Local(local) => local.$method(request).await,
                Server::Remote(remote) => {
                    let call =
                        Box::pin(async move { Arc::unwrap_or_clone(remote).$method(request).await });
                    call.await$(.map(|response| response.map($convert)))?
                }
            }
        }
    };
}

/// Gets the HTTP method, the code and the duration of each request.
pub type Observer = fn(&'static str, i32, Duration);

/// Whether a call is retried after its connection failed.
#[derive(Clone, Copy, PartialEq)]
enum Retry {
    /// Reads.
    Once,
    /// Writes, which may have succeeded.
    Never,
}

impl Client {
    /// A client of the configured servers. It connects when it is first used.
    ///
    /// # Errors
    /// An address or a certificate is invalid.
    pub async fn connect(config: &Config) -> Result<Self, Error> {
        Ok(Self::from_channel(config.channel()?))
    }

    /// A client on an existing channel.
    pub fn from_channel(channel: Channel) -> Self {
        let server = Server::remote(Transport::Channel(channel.clone()));
        Self {
            server,
            channel,
            field_manager: Arc::from(""),
            observer: None,
            acting_as: None,
            fence: None,
            timeout: DEFAULT_TIMEOUT,
        }
    }

    /// Calls the API's verbs on a server in this process, without encoding the messages. [`Client::raw`], [`Client::nodes`],
    /// [`Client::network`] and [`Client::get_json`] still use the connection.
    ///
    /// The server then works in the caller's task, and may hold its locks there. Poll each call until it ends, or drop it.
    #[doc(hidden)]
    #[must_use]
    pub fn with_local_server(self, server: Arc<LocalServer>) -> Self {
        Self { server: Server::Local(server), ..self }
    }

    /// For a simulated network: gives the encoded calls of the API's verbs to `handler`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_handler(self, handler: Handler) -> Self {
        Self { server: Server::remote(Transport::Handler(handler)), ..self }
    }

    /// Names the writer in managed fields and in the server's audit.
    #[must_use]
    pub fn with_field_manager(mut self, name: &str) -> Self {
        self.field_manager = Arc::from(name);
        self
    }

    /// Calls fail with a 504 after `timeout` instead of 60 s. A write that times out may still be stored.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Calls a function after each request, to count them.
    #[must_use]
    pub fn with_observer(self, observer: Observer) -> Self {
        Self { observer: Some(observer), ..self }
    }

    /// Impersonates `user` in each request, on the same connection, to give a part of a program fewer rights and a name in the
    /// audit log. Where the server refuses the impersonation, the request goes out with the client's own identity: this is no
    /// way to act for somebody else. The clients of [`Client::raw`] and of other services never impersonate.
    ///
    /// # Errors
    /// The name cannot be sent in a header.
    pub fn acting_as(self, user: &str) -> Result<Self, Error> {
        Ok(Self { acting_as: Some(Arc::new(ActingAs::new(user)?)), ..self })
    }

    /// Its writes are refused with a conflict once a later term has begun. Those of [`Client::raw`] are not.
    #[must_use]
    pub fn with_fence(self, fence: Fence) -> Self {
        Self { fence: Some(fence), ..self }
    }

    /// To be called after a write of unknown outcome. Writes of this leader that are under way may get a conflict.
    pub fn fence_earlier_writes(&self) -> FenceRequest {
        self.fence.as_ref().map(Fence::request).unwrap_or_default()
    }

    /// Returns the answer to a write once that can no longer be stored, so that a read tells what became of it.
    pub async fn fence_if_unknown<T>(&self, answer: Result<T, Error>) -> Result<T, Error> {
        if answer.as_ref().is_err_and(Error::may_be_stored) {
            self.fence_earlier_writes().granted().await;
        }
        answer
    }

    /// The connection, which also carries requests of the REST API.
    pub(crate) fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// A client for the volumes that nodes store, on the same connection.
    pub fn volume_directories(&self) -> VolumeDirectoriesClient<Channel> {
        VolumeDirectoriesClient::new(self.channel())
    }

    /// A client for logs, commands and ports of pods, on the same connection.
    pub fn nodes(&self) -> NodeClient<Channel> {
        NodeClient::new(self.channel())
    }

    /// A client for moves of volumes, on the same connection. It does not impersonate.
    pub fn volume_moves(&self) -> VolumeMovesClient<Channel> {
        VolumeMovesClient::new(self.channel())
    }

    /// A client that tries the network from nodes and pods, on the same connection.
    pub fn network(&self) -> NetworkClient<Channel> {
        NetworkClient::new(self.channel())
    }

    /// A client for deleted pods and past resource usage, on the same connection.
    pub fn node_history(&self) -> NodeHistoryClient<Channel> {
        NodeHistoryClient::new(self.channel()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The requests that the gateway has served for each route.
    pub fn traffic(&self) -> TrafficClient<Channel> {
        TrafficClient::new(self.channel()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// A client for the history, on the same connection.
    pub fn history(&self) -> HistoryClient<Channel> {
        HistoryClient::new(self.channel()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// A client for several writes in one transaction, on the same connection.
    pub fn transactions(&self) -> TransactionsClient<Channel> {
        TransactionsClient::new(self.channel()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The generated gRPC client.
    pub fn raw(&self) -> ObjectsClient<Channel> {
        ObjectsClient::new(self.channel())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// # Errors
    /// [`Error::NotFound`], or another error of the server or the connection.
    pub async fn get<K: Resource>(&self, namespace: &str, name: &str) -> Result<K, Error> {
        let object = self.get_object(target::<K>(namespace, name), api::View::Full).await?;
        Ok(object.decode_as()?)
    }

    /// An object of any kind, not decoded.
    pub fn get_object(&self, target: Target, view: api::View) -> BoxFuture<'_, Result<Object, Error>> {
        Box::pin(async move {
            let request = api::GetRequest { target: Some(target), view: view.into() };
            self.call("GET", Retry::Once, request, method!(get, api::GetRequest)).await
        })
    }

    /// All objects of a namespace ("" for all namespaces) and the revision of the list.
    pub async fn list<K: Resource>(&self, namespace: &str, selection: Selection) -> Result<(Vec<K>, u64), Error> {
        let (objects, revision) = self.list_objects(target::<K>(namespace, ""), selection, api::View::Full).await?;
        let decoded = objects.iter().map(Object::decode_as).collect::<Result<Vec<K>, _>>()?;
        Ok((decoded, revision))
    }

    /// All objects of a resource, not decoded.
    pub fn list_objects(
        &self,
        target: Target,
        selection: Selection,
        view: api::View,
    ) -> BoxFuture<'_, Result<(Vec<Object>, u64), Error>> {
        Box::pin(async move {
            let request = api::ListRequest {
                target: Some(target),
                selection: Some(selection),
                view: view.into(),
                ..Default::default()
            };
            let list = |server, request| async move {
                let open = method!(list, api::ListRequest, StreamExt::boxed);
                let mut chunks = open(server, request).await?.into_inner();
                let (mut objects, mut revision) = (Vec::new(), 0);
                while let Some(chunk) = chunks.next().await.transpose()? {
                    objects.extend(chunk.items);
                    revision = chunk.revision;
                }
                Ok(tonic::Response::new((objects, revision)))
            };
            self.call("GET", Retry::Once, request, list).await
        })
    }

    /// Creates an object, with namespace and name (or generateName) from its metadata.
    pub async fn create<K: Resource>(&self, object: &K) -> Result<K, Error> {
        let meta = object.meta();
        let created = self.create_object(target::<K>(&meta.namespace, &meta.name), Object::of(object)).await?;
        Ok(created.decode_as()?)
    }

    pub fn create_object(&self, target: Target, object: Object) -> BoxFuture<'_, Result<Object, Error>> {
        Box::pin(async move {
            let request =
                api::CreateRequest { target: Some(target), object: Some(object), options: Some(self.write_options()) };
            self.call("POST", Retry::Never, request, method!(create, api::CreateRequest)).await
        })
    }

    /// Requests a token of a service account.
    ///
    /// # Errors
    /// The account or the object to which the token is bound does not exist, or the user may not have the token.
    pub async fn create_token(
        &self,
        namespace: &str,
        account: &str,
        spec: TokenRequestSpec,
    ) -> Result<TokenRequestStatus, Error> {
        let target = Target { subresource: "token".to_owned(), ..target::<ServiceAccount>(namespace, account) };
        let request = TokenRequest { spec: Some(spec), ..TokenRequest::default() };
        let created: TokenRequest = self.create_object(target, Object::of(&request)).await?.decode_as()?;
        Ok(created.status.unwrap_or_default())
    }

    /// Replaces an object except for its status. If the metadata has a resourceVersion, it must match the stored one.
    pub async fn update<K: Resource>(&self, object: &K) -> Result<K, Error> {
        let meta = object.meta();
        let updated = self.update_object(target::<K>(&meta.namespace, &meta.name), Object::of(object)).await?;
        Ok(updated.decode_as()?)
    }

    /// Replaces an object, or its subresource named by the target.
    pub fn update_object(&self, target: Target, object: Object) -> BoxFuture<'_, Result<Object, Error>> {
        Box::pin(async move {
            let request =
                api::UpdateRequest { target: Some(target), object: Some(object), options: Some(self.write_options()) };
            self.call("PUT", Retry::Never, request, method!(update, api::UpdateRequest)).await
        })
    }

    /// Replaces only the status.
    pub async fn update_status<K: Resource>(&self, object: &K) -> Result<K, Error> {
        let meta = object.meta();
        let updated = self.update_status_object(target::<K>(&meta.namespace, &meta.name), Object::of(object)).await?;
        Ok(updated.decode_as()?)
    }

    pub fn update_status_object(&self, target: Target, object: Object) -> BoxFuture<'_, Result<Object, Error>> {
        Box::pin(async move {
            let request =
                api::UpdateRequest { target: Some(target), object: Some(object), options: Some(self.write_options()) };
            self.call("PUT", Retry::Never, request, method!(update_status, api::UpdateRequest)).await
        })
    }

    /// Changes an object by a patch; `subresource` is "status", "scale" or empty.
    pub async fn patch<K: Resource>(
        &self,
        namespace: &str,
        name: &str,
        subresource: &str,
        kind: PatchKind,
        body: &[u8],
    ) -> Result<K, Error> {
        let target = Target { subresource: subresource.to_owned(), ..target::<K>(namespace, name) };
        Ok(self.patch_object(target, kind, Bytes::copy_from_slice(body)).await?.decode_as()?)
    }

    pub fn patch_object(&self, target: Target, kind: PatchKind, patch: Bytes) -> BoxFuture<'_, Result<Object, Error>> {
        Box::pin(async move {
            let request = api::PatchRequest {
                target: Some(target),
                r#type: kind.into(),
                patch,
                options: Some(self.write_options()),
                force: false,
            };
            self.call("PATCH", Retry::Never, request, method!(patch, api::PatchRequest)).await
        })
    }

    /// Deletes an object, gracefully if its kind has a grace period.
    pub async fn delete<K: Resource>(
        &self,
        namespace: &str,
        name: &str,
        options: DeleteOptions,
    ) -> Result<DeleteResponse, Error> {
        self.delete_object(target::<K>(namespace, name), options).await
    }

    pub fn delete_object(
        &self,
        target: Target,
        options: DeleteOptions,
    ) -> BoxFuture<'_, Result<DeleteResponse, Error>> {
        Box::pin(async move {
            let request = api::DeleteRequest { target: Some(target), options: Some(options) };
            self.call("DELETE", Retry::Never, request, method!(delete, api::DeleteRequest)).await
        })
    }

    /// Deletes the selected objects of a resource in a namespace. Returns their number.
    pub async fn delete_collection(
        &self,
        target: Target,
        selection: Selection,
        options: DeleteOptions,
    ) -> Result<i64, Error> {
        let request =
            api::DeleteCollectionRequest { target: Some(target), selection: Some(selection), options: Some(options) };
        let answer = self
            .call("DELETE", Retry::Never, request, method!(delete_collection, api::DeleteCollectionRequest))
            .await?;
        Ok(answer.deleted)
    }

    /// Binds pods to nodes. Returns one Status per binding, in order.
    pub async fn bind(&self, bindings: Vec<PodBinding>) -> Result<Vec<Status>, Error> {
        let request = api::BindRequest { bindings };
        let bind = method!(bind, api::BindRequest);
        Ok(self.call("POST", Retry::Never, request, bind).await?.results)
    }

    /// Watches several sets of objects with one stream, in revision order. The stream ends when the server stops;
    /// [`crate::Reflector`] reconnects.
    pub async fn watch(
        &self,
        request: WatchRequest,
    ) -> Result<impl Stream<Item = Result<WatchResponse, Error>> + Send + Unpin + use<>, Error> {
        let watch = method!(watch, api::WatchRequest, StreamExt::boxed);
        let stream = self.call("GET", Retry::Once, request, watch).await?;
        Ok(stream.map(|message| message.map_err(Error::from)))
    }

    /// All resources that the server has.
    pub async fn resources(&self) -> Result<Vec<proto::schema::Resource>, Error> {
        let resources = method!(resources, api::ResourcesRequest);
        Ok(self.call("GET", Retry::Once, api::ResourcesRequest {}, resources).await?.resources)
    }

    pub async fn version(&self) -> Result<api::VersionResponse, Error> {
        let version = method!(version, api::VersionRequest);
        self.call("GET", Retry::Once, api::VersionRequest {}, version).await
    }

    /// Metadata of one object of any resource.
    pub async fn metadata(&self, target: Target) -> Result<Partial, Error> {
        Partial::of(&self.get_object(target, api::View::Metadata).await?)
    }

    fn write_options(&self) -> api::WriteOptions {
        api::WriteOptions { dry_run: false, field_manager: self.field_manager.to_string() }
    }

    /// Sends a request with a deadline. Retries a read once if the connection fails.
    async fn call<Request, Answer, Call, Pending>(
        &self,
        method: &'static str,
        retry: Retry,
        request: Request,
        call: Call,
    ) -> Result<Answer, Error>
    where
        Request: Clone,
        Call: Fn(Server, tonic::Request<Request>) -> Pending,
        Pending: Future<Output = Result<tonic::Response<Answer>, tonic::Status>>,
    {
        let began = tokio::time::Instant::now();
        let deadline = began + self.timeout;
        let send = |headers| self.call_until(deadline, retry, headers, &request, &call);
        let answer = acting::send(self.acting_as.as_deref(), send).await;
        if let Some(observe) = self.observer {
            let code = match &answer {
                Ok(_) if method == "POST" => 201,
                Ok(_) => 200,
                Err(error) => error.status().code,
            };
            observe(method, code, began.elapsed());
        }
        answer
    }

    async fn call_until<Request, Answer, Call, Pending>(
        &self,
        deadline: tokio::time::Instant,
        retry: Retry,
        headers: HeaderMap,
        request: &Request,
        call: &Call,
    ) -> Result<Answer, Error>
    where
        Request: Clone,
        Call: Fn(Server, tonic::Request<Request>) -> Pending,
        Pending: Future<Output = Result<tonic::Response<Answer>, tonic::Status>>,
    {
        let (mut retry, mut headers) = (retry, headers);
        if let Some(token) = self.fence.as_ref().and_then(|fence| HeaderValue::try_from(fence.token().to_string()).ok())
        {
            headers.insert(fencing::HEADER, token);
        }
        loop {
            let mut sent = tonic::Request::new(request.clone());
            *sent.metadata_mut() = MetadataMap::from_headers(if retry == Retry::Once {
                headers.clone()
            } else {
                std::mem::take(&mut headers)
            });
            let answer = tokio::time::timeout_at(deadline, call(self.server.clone(), sent)).await;
            match answer {
                Ok(Ok(answer)) => return Ok(answer.into_inner()),
                Ok(Err(status)) if retry == Retry::Once && is_broken(&status) => retry = Retry::Never,
                Ok(Err(status)) => return Err(status.into()),
                Err(_) => {
                    let message = format!("the server did not respond within {} s", self.timeout.as_secs_f32());
                    return Err(Error::from_status(crate::error::failure(504, "Timeout", message)));
                }
            }
        }
    }
}

/// The target for an object of kind `K`. The namespace is left out for cluster-scoped kinds.
pub fn target<K: Resource>(namespace: &str, name: &str) -> Target {
    Target {
        group: K::GROUP.to_owned(),
        resource: K::PLURAL.to_owned(),
        namespace: if K::NAMESPACED { namespace.to_owned() } else { String::new() },
        name: name.to_owned(),
        subresource: String::new(),
        version: K::VERSION.to_owned(),
    }
}

/// Whether the connection failed, and not the call: only then does the status have a local cause.
fn is_broken(status: &tonic::Status) -> bool {
    std::error::Error::source(status).is_some()
}
