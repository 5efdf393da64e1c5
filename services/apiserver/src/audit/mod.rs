//! The audit log: who did what, and when, as `audit.k8s.io/v1` events in a file or for a webhook. A policy says what is recorded.

mod event;
mod log;
mod policy;
mod webhook;

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use anyhow::Result;
use axum::body::Body;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use process_runtime::{clock::Clock, grpc::ConnectInfo};
use serde_json::{Map, Value, json};
use uuid::Uuid;

use self::{
    event::{BODY_BYTES_MAX, Received},
    log::Log,
    policy::{Level, Policy, Recording, Stage},
    webhook::Webhook,
};
pub use self::{log::LogOptions, webhook::AuditWebhookOptions};
use crate::{
    admission::notes::Annotation, api::RequestContext, auth::authentication::Impersonator, config_file,
    metrics::Metrics, request_info::RequestInfo,
};

const API_VERSIONS: [&str; 1] = ["audit.k8s.io/v1"];
/// Names the event in requests and answers.
const AUDIT_ID: &str = "audit-id";

/// Marks an answer with too many objects to be recorded.
#[derive(Clone, Copy)]
pub(crate) struct Streamed;

/// Records requests as a policy says.
#[derive(Clone, Debug)]
pub struct AuditLog {
    policy: Arc<Policy>,
    sinks: Sinks,
}

/// Where events go: to one or both.
#[derive(Clone, Debug, Default)]
pub struct SinkOptions {
    pub log: Option<LogOptions>,
    pub webhook: Option<AuditWebhookOptions>,
}

impl From<LogOptions> for SinkOptions {
    fn from(log: LogOptions) -> Self {
        Self { log: Some(log), webhook: None }
    }
}

#[derive(Clone, Debug)]
struct Sinks {
    log: Option<Log>,
    webhook: Option<Webhook>,
    /// Events since the last look at the metrics.
    written: Arc<AtomicUsize>,
}

impl Sinks {
    /// Takes a line with an event.
    fn write(&self, line: Vec<u8>) {
        let line = Bytes::from(line);
        self.written.fetch_add(1, Ordering::Relaxed);
        if let Some(webhook) = &self.webhook {
            webhook.write(line.clone());
        }
        if let Some(log) = &self.log {
            log.write(line);
        }
    }
}

impl AuditLog {
    /// Opens the log, and starts the thread for the webhook. Without a policy file, metadata of all requests are recorded.
    ///
    /// # Errors
    /// If the policy has a mistake, or the log cannot be created.
    pub fn open(policy_file: Option<&Path>, sinks: impl Into<SinkOptions>) -> Result<Self> {
        let policy = match policy_file {
            None => Policy::metadata_of_everything(),
            Some(path) => {
                let (document, policy): (_, Policy) = config_file::read(path, &API_VERSIONS, "Policy")?;
                policy.check(&document)?;
                policy
            }
        };
        let SinkOptions { log, webhook } = sinks.into();
        let (log, webhook) = (log.map(Log::open).transpose()?, webhook.map(Webhook::start).transpose()?);
        Ok(Self { policy: policy.into(), sinks: Sinks { log, webhook, written: Arc::default() } })
    }

    /// Waits until the webhook has all events of requests that have ended.
    pub(crate) async fn flush(&self) {
        if let Some(webhook) = &self.sinks.webhook {
            webhook.flush().await;
        }
    }

    /// Begins the record of a request; `None` if the policy wants none.
    pub(crate) fn begin(
        &self,
        request: &mut Request<Body>,
        info: &RequestInfo,
        user: &RequestContext,
        clock: &Arc<dyn Clock>,
        is_grpc: bool,
    ) -> Option<Record> {
        let impersonator = request.extensions().get::<Impersonator>().cloned();
        let login = impersonator.as_ref().map_or(user, |Impersonator(login)| &**login);
        let recording = self.policy.recording(login, info);
        if recording.level == Level::None {
            return None;
        }
        let id = request.headers().get(AUDIT_ID).and_then(|id| id.to_str().ok()).filter(|id| !id.is_empty());
        let id = id.map_or_else(|| Uuid::new_v4().to_string(), str::to_owned);
        let event = event::received(&Received {
            id: &id,
            level: recording.level.as_str(),
            uri: event::uri(request.uri(), info, is_grpc),
            info,
            user: login,
            impersonated: impersonator.is_some().then_some(user),
            source: request.extensions().get::<ConnectInfo>().map(|client| client.address.ip().to_string()),
            headers: request.headers(),
            at: clock.now(),
        });
        let request_body = (recording.level >= Level::Request && info.is_resource).then(|| {
            let copy = Copied::default();
            let body = std::mem::take(request.body_mut());
            *request.body_mut() = copy.of(body);
            (copy, request.headers().clone())
        });
        let (sinks, clock, ends_with) = (self.sinks.clone(), clock.clone(), Some(event::aborted()));
        let record = Record { sinks, recording, event, id, request_body, clock, is_grpc, ends_with };
        record.write(Stage::RequestReceived, []);
        Some(record)
    }

    /// Updates the metrics.
    pub(crate) fn measure(&self, metrics: &Metrics) {
        let Sinks { log, webhook, written } = &self.sinks;
        metrics.audit_events.inc_by(written.swap(0, Ordering::Relaxed) as u64);
        let lost = [("log", log.as_ref().map(Log::take_lost)), ("webhook", webhook.as_ref().map(Webhook::take_lost))];
        for (plugin, lost) in lost {
            if let Some(lost) = lost {
                metrics.audit_errors.with_label_values(&[plugin]).inc_by(lost as u64);
            }
        }
    }
}

/// The data frames of a body, which pass through; `None` once they are too large.
#[derive(Clone)]
struct Copied(Arc<Mutex<Option<Vec<Bytes>>>>);

impl Default for Copied {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Some(Vec::new()))))
    }
}

impl Copied {
    /// The same body, whose frames are copied as they are read.
    fn of(&self, body: Body) -> Body {
        let (copy, mut size) = (self.clone(), 0);
        Body::new(body.map_frame(move |frame| {
            if let Some(data) = frame.data_ref() {
                size += data.len();
                let mut frames = copy.0.lock();
                if size > BODY_BYTES_MAX {
                    *frames = None;
                } else if let Some(frames) = frames.as_mut() {
                    frames.push(data.clone());
                }
            }
            frame
        }))
    }

    fn take(&self) -> Option<Bytes> {
        let frames = self.0.lock().take()?;
        (!frames.is_empty()).then(|| frames.concat().into())
    }
}

/// The record of one request. Its last event is written when it is dropped, at the latest.
pub(crate) struct Record {
    sinks: Sinks,
    recording: Recording,
    event: Map<String, Value>,
    id: String,
    /// `None` for requests that are not about a resource, and if no object is recorded.
    request_body: Option<(Copied, HeaderMap)>,
    clock: Arc<dyn Clock>,
    is_grpc: bool,
    /// The status of the last event; `None` once that is written.
    ends_with: Option<Value>,
}

impl Record {
    /// Adds annotations to the following events.
    pub fn annotate(&mut self, annotations: &[Annotation]) {
        let has_objects = self.recording.level >= Level::Request;
        let shown = annotations.iter().filter(|annotation| has_objects || !annotation.shows_object);
        let shown: Map<String, Value> =
            shown.map(|annotation| (annotation.key.clone(), json!(annotation.value))).collect();
        if !shown.is_empty() {
            self.event.insert("annotations".to_owned(), shown.into());
        }
    }

    /// Records the answer: at once, or when a long-running request has ended.
    pub async fn answered(mut self, mut response: Response<Body>, is_long_running: bool) -> Response<Body> {
        if let Ok(id) = HeaderValue::from_str(&self.id) {
            response.headers_mut().insert(AUDIT_ID, id);
        }
        let code = response.status();
        let (parts, body) = response.into_parts();
        if is_long_running && (code.is_success() || code == StatusCode::SWITCHING_PROTOCOLS) {
            let status = event::response_status(code.as_u16(), None);
            self.write(Stage::ResponseStarted, [("responseStatus", status.clone())]);
            self.ends_with = Some(status);
            let body = body.map_frame(move |frame| {
                // The record ends with the body.
                let _ = &self;
                frame
            });
            return Response::from_parts(parts, Body::new(body));
        }
        // Other answers have no object, and may be streams: the health of a service, a snapshot of the store.
        let is_streamed = parts.extensions.get::<Streamed>().is_some();
        let has_object = self.recording.level == Level::RequestResponse && self.request_body.is_some() && !is_streamed;
        let (body, sent) = if has_object || !code.is_success() { collected(body).await } else { (body, None) };
        self.complete(code.as_u16(), &parts.headers, sent);
        Response::from_parts(parts, body)
    }

    fn complete(&mut self, code: u16, headers: &HeaderMap, sent: Option<Bytes>) {
        let (code, body) = if self.is_grpc {
            let (code, error) = event::grpc_status(headers);
            (code, error.or_else(|| event::object_of_grpc(&sent?, false)))
        } else {
            (code, sent.and_then(|sent| event::object_of_rest(headers, &sent)))
        };
        let status = event::response_status(code, body.as_ref());
        let returned = body.filter(|_| self.recording.level == Level::RequestResponse);
        self.ends_with = None;
        self.write(
            Stage::ResponseComplete,
            [
                ("responseStatus", status),
                ("requestObject", self.object(self.sent_object())),
                ("responseObject", self.object(returned)),
            ],
        );
    }

    fn sent_object(&self) -> Option<Value> {
        let (copy, headers) = self.request_body.as_ref()?;
        let body = copy.take()?;
        if self.is_grpc { event::object_of_grpc(&body, true) } else { event::object_of_rest(headers, &body) }
    }

    fn object(&self, object: Option<Value>) -> Value {
        let Some(mut object) = object else { return Value::Null };
        if self.recording.omits_managed_fields {
            event::without_managed_fields(&mut object);
        }
        object
    }

    fn write<const N: usize>(&self, stage: Stage, more: [(&str, Value); N]) {
        if !self.recording.has(stage) {
            return;
        }
        let mut event = self.event.clone();
        event.insert("stage".to_owned(), json!(stage.as_str()));
        event.extend(
            more.into_iter().filter(|(_, value)| !value.is_null()).map(|(name, value)| (name.to_owned(), value)),
        );
        event.insert("stageTimestamp".to_owned(), json!(format!("{:.6}", self.clock.now())));
        let mut line = Value::Object(event).to_string().into_bytes();
        line.push(b'\n');
        self.sinks.write(line);
    }
}

/// Reads a whole body, and returns the same again. Of a stream, only the answer's size limits what this takes.
async fn collected(body: Body) -> (Body, Option<Bytes>) {
    match body.collect().await {
        Ok(collected) => {
            let trailers = collected.trailers().cloned();
            let bytes = collected.to_bytes();
            let body = http_body_util::Full::new(bytes.clone());
            let body = match trailers {
                Some(trailers) => Body::new(body.with_trailers(std::future::ready(Some(Ok(trailers))))),
                None => Body::new(body),
            };
            (body, Some(bytes))
        }
        // The connection broke, and nobody reads on.
        Err(_) => (Body::empty(), None),
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        if let Some(status) = self.ends_with.take() {
            self.write(Stage::ResponseComplete, [("responseStatus", status)]);
        }
    }
}
