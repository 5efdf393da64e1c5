//! Carries gRPC requests from clients to the API servers, in place of TCP, TLS and HTTP/2.

use std::{collections::BTreeMap, sync::Arc};

use api_client::{Client, Target};
use apiserver::{Server, api::RequestContext};
use bytes::Bytes;
use futures::FutureExt;
use http::{Request, Response, request::Parts};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use prost::Message;
use rand::seq::IteratorRandom;
use tokio::io::DuplexStream;
use tonic::{Status, body::Body, transport::Endpoint};

use super::{
    host::{Process, break_at, broken},
    planted,
    recorder::SENDER,
};

/// Bytes before a gRPC message.
const PREFIX_BYTES: usize = 5;

/// The latest API server of each host.
#[derive(Default)]
pub struct Network(Mutex<BTreeMap<String, Arc<Listener>>>);

struct Listener {
    server: Server,
    process: Process,
}

struct Connection {
    network: Arc<Network>,
    process: Process,
    user: RequestContext,
    listener: Mutex<Option<Arc<Listener>>>,
}

/// What the requests of all writes but bindings begin with.
#[derive(Message)]
struct Write {
    #[prost(message, optional, tag = "1")]
    target: Option<Target>,
}

impl Network {
    pub fn listen(&self, process: Process, server: Server) {
        self.0.lock().insert(process.host.name.clone(), Arc::new(Listener { server, process }));
    }

    pub fn client(self: &Arc<Self>, process: &Process, user: &str, groups: &[&str]) -> Client {
        let groups = groups.iter().copied().chain(["system:authenticated"]).map(str::to_owned).collect();
        let user = RequestContext { user: user.to_owned(), groups, ..RequestContext::default() };
        let connection =
            Arc::new(Connection { network: self.clone(), process: process.clone(), user, listener: Mutex::default() });
        let refuse = tower::service_fn(|_: http::Uri| {
            let error = std::io::Error::other("the simulated network carries only the API's verbs");
            std::future::ready(Err::<TokioIo<DuplexStream>, _>(error))
        });
        let channel = Endpoint::from_static("http://apiserver.invalid").connect_with_connector_lazy(refuse);
        Client::from_channel(channel).with_handler(Arc::new(move |request| connection.clone().call(request).boxed()))
    }
}

impl Connection {
    async fn call(self: Arc<Self>, request: Request<Body>) -> Result<Response<Body>, Status> {
        let (mut head, body) = request.into_parts();
        planted::remove_fencing_token(&mut head.headers);
        let message = body.collect().await?.to_bytes();
        let message = planted::without_precondition(method(&head), message.slice(PREFIX_BYTES..)).unwrap_or(message);
        if planted::repeats_writes(&self.writer(&head))
            && let Ok(response) = self.clone().send(head.clone(), message.clone()).await
        {
            return Ok(response);
        }
        self.send(head, message).await
    }

    async fn send(self: Arc<Self>, head: Parts, message: Bytes) -> Result<Response<Body>, Status> {
        let writer = is_decision(&head, &message).then(|| self.writer(&head));
        let serve = self.clone().serve(head, message).boxed();
        let Some(writer) = writer else { return self.process.request(serve).await };
        self.process.host.recorder.attempted(&writer);
        self.process.write(SENDER.scope(writer, serve).boxed()).await
    }

    async fn serve(self: Arc<Self>, head: Parts, message: Bytes) -> Result<Response<Body>, Status> {
        let listener = self.connect().ok_or_else(broken)?;
        let is_watch = method(&head) == "Watch";
        let request = Request::from_parts(head, message.into());
        let response = tokio::select! {
            biased;
            () = listener.process.crashed.triggered() => return Err(broken()),
            response = listener.server.answer_as(self.user.clone(), request) => response,
        };
        Ok(response.map(|body| {
            let frames = break_at(Box::pin(BodyStream::new(Body::new(body))), listener.process.crashed.clone());
            Body::new(StreamBody::new(if is_watch { self.process.receive(frames) } else { frames }))
        }))
    }

    /// A client stays with its API server until that crashes or loses the store.
    fn connect(&self) -> Option<Arc<Listener>> {
        let mut present = self.listener.lock();
        if present.as_ref().is_none_or(|known| known.process.crashed.is_triggered() || known.process.host.is_cut_off())
        {
            let listeners = self.network.0.lock();
            let running = listeners.values().filter(|listener| !listener.process.crashed.is_triggered());
            *present = running.choose(&mut rand::rng()).cloned();
        }
        present.clone()
    }

    /// "controllers-1/job-controller"
    fn writer(&self, head: &Parts) -> String {
        let account = head.headers.get("impersonate-user").and_then(|user| user.to_str().ok()?.rsplit(':').next());
        let host = &self.process.host.name;
        account.map_or_else(|| host.clone(), |account| format!("{host}/{account}"))
    }
}

fn method(head: &Parts) -> &str {
    head.uri.path().rsplit('/').next().unwrap_or_default()
}

/// Whether a request is a write, other than a heartbeat or an Event.
fn is_decision(head: &Parts, message: &Bytes) -> bool {
    match method(head) {
        "Get" | "List" | "Watch" | "Resources" | "Version" => false,
        "Bind" => true,
        _ => {
            let target = Write::decode(message.slice(PREFIX_BYTES..)).ok().and_then(|write| write.target);
            target.is_none_or(|target| !["leases", "events"].contains(&target.resource.as_str()))
        }
    }
}
