//! The record of one request: its events, from its arrival to the end of its answer.

use std::sync::Arc;

use apiserver_auth::authentication::Impersonator;
use apiserver_request::{RequestContext, notes::Annotation};
use axum::body::Body;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use process_runtime::{clock::Clock, grpc::ConnectInfo};
use serde_json::{Map, Value, json};
use uuid::Uuid;

use super::{
    AuditLog, Sinks,
    event::{self, BODY_BYTES_MAX, Received},
    policy::{Level, Recording, Stage},
};
use crate::{
    audit_hints::{Outcomes, Streamed, WrittenObjects},
    grpc,
    request_info::RequestInfo,
};

/// Names the event in requests and answers.
const AUDIT_ID: &str = "audit-id";

/// The record of one request. Its last events are written when it is dropped, at the latest.
pub(crate) struct Record {
    sinks: Sinks,
    /// What the events of all parts and stages have.
    event: Map<String, Value>,
    parts: Vec<Part>,
    id: String,
    /// `None` unless the request is about one resource, and its objects are recorded.
    request_body: Option<(Copied, HeaderMap)>,
    clock: Arc<dyn Clock>,
    is_grpc: bool,
    /// The status of the last events; `None` once those are written.
    ends_with: Option<Value>,
}

/// One of the things that a request asks for: a set of a watch, a binding. Most requests have one.
struct Part {
    /// Its place in the request.
    index: usize,
    recording: Recording,
    /// `None` for the first, which the record's event is about.
    info: Option<RequestInfo>,
    annotations: Map<String, Value>,
}

impl AuditLog {
    /// Begins the record of a request, with an event for each of `infos` that the policy wants; `None` if it wants none.
    pub(crate) fn begin(
        &self,
        request: &mut Request<Body>,
        infos: &[RequestInfo],
        user: &RequestContext,
        clock: &Arc<dyn Clock>,
        is_grpc: bool,
    ) -> Option<Record> {
        let impersonator = request.extensions().get::<Impersonator>().cloned();
        let login = impersonator.as_ref().map_or(user, |Impersonator(login)| &**login);
        let recordings = infos.iter().map(|info| self.policy.recording(login, info)).enumerate();
        let recordings = recordings.filter(|(_, recording)| recording.level != Level::None);
        let part = |(index, recording): (usize, Recording)| Part {
            index,
            recording,
            info: (index > 0).then(|| infos[index].clone()),
            annotations: Map::new(),
        };
        let parts: Vec<Part> = recordings.map(part).collect();
        let (level, info) = (parts.first()?.recording.level, infos.first()?);
        let id = request.headers().get(AUDIT_ID).and_then(|id| id.to_str().ok()).filter(|id| !id.is_empty());
        let id = id.map_or_else(|| Uuid::new_v4().to_string(), |id| event::shortened(id).to_owned());
        let event = event::received(&Received {
            id: &id,
            level: level.as_str(),
            uri: event::uri(request.uri(), info, is_grpc),
            info,
            user: login,
            impersonated: impersonator.is_some().then_some(user),
            source: request.extensions().get::<ConnectInfo>().map(|client| client.address.ip().to_string()),
            headers: request.headers(),
            at: clock.now(),
        });
        let has_objects = infos.len() == 1 && info.is_resource && level >= Level::Request;
        let request_body = has_objects.then(|| {
            let copy = Copied::default();
            let body = std::mem::take(request.body_mut());
            *request.body_mut() = copy.of(body);
            (copy, request.headers().clone())
        });
        let (sinks, clock, ends_with) = (self.sinks.clone(), clock.clone(), Some(event::aborted()));
        let record = Record { sinks, event, parts, id, request_body, clock, is_grpc, ends_with };
        record.parts.iter().for_each(|part| record.write(part, Stage::RequestReceived, []));
        Some(record)
    }
}

impl Record {
    /// For a request that is refused before its route.
    pub fn without_objects(mut self) -> Self {
        self.request_body = None;
        self
    }

    /// Adds annotations to the following events of the parts that they are about.
    pub fn annotate(&mut self, annotations: &[Annotation]) {
        for part in &mut self.parts {
            let has_objects = part.recording.level >= Level::Request;
            let shown = annotations.iter().filter(|one| one.part == part.index && (has_objects || !one.shows_object));
            part.annotations = shown.map(|annotation| (annotation.key.clone(), json!(annotation.value))).collect();
        }
    }

    /// Records the answer: at once, or when a long-running request has ended.
    pub async fn answered(mut self, mut response: Response<Body>, is_long_running: bool) -> Response<Body> {
        if let Ok(id) = HeaderValue::from_str(&self.id) {
            response.headers_mut().insert(AUDIT_ID, id);
        }
        let code = response.status();
        let (head, body) = response.into_parts();
        // gRPC refuses with the HTTP code 200.
        let failure = if self.is_grpc { grpc::status_of(&head.headers) } else { None };
        if is_long_running && failure.is_none() && (code.is_success() || code == StatusCode::SWITCHING_PROTOCOLS) {
            let status = event::response_status(code.as_u16(), None);
            for part in &self.parts {
                self.write(part, Stage::ResponseStarted, [("responseStatus", status.clone())]);
            }
            self.ends_with = Some(status);
            let body = body.map_frame(move |frame| {
                // The record ends with the body.
                let _ = &self;
                frame
            });
            return Response::from_parts(head, Body::new(body));
        }
        // Other answers have no object, and may be streams: the health of a service, a snapshot of the store.
        let is_streamed = head.extensions.get::<Streamed>().is_some();
        let wants_object = self.parts.iter().any(|part| part.recording.level == Level::RequestResponse);
        let has_object = wants_object && self.request_body.is_some() && !is_streamed;
        let (body, sent) = if has_object || !code.is_success() { collected(body).await } else { (body, None) };
        let answer = match failure {
            Some(failure) => event::of_status(&failure),
            None if self.is_grpc => (code.as_u16(), sent.and_then(|sent| event::object_of_grpc(&sent, false))),
            None => (code.as_u16(), sent.and_then(|sent| event::object_of_rest(&head.headers, &sent))),
        };
        self.ends_with = None;
        for part in &self.parts {
            let outcome = head.extensions.get().and_then(|Outcomes(outcomes)| outcomes.get(part.index));
            let (code, body) = outcome.map_or_else(|| answer.clone(), event::of_status);
            let written = head.extensions.get().and_then(|WrittenObjects(objects)| objects.get(part.index));
            let written = written.filter(|_| part.recording.level == Level::RequestResponse).and_then(event::of_object);
            self.complete(part, code, written.or(body));
        }
        Response::from_parts(head, body)
    }

    fn complete(&self, part: &Part, code: u16, body: Option<Value>) {
        let status = event::response_status(code, body.as_ref());
        let returned = body.filter(|_| part.recording.level == Level::RequestResponse);
        self.write(
            part,
            Stage::ResponseComplete,
            [
                ("responseStatus", status),
                ("requestObject", part.object(self.sent_object())),
                ("responseObject", part.object(returned)),
            ],
        );
    }

    fn sent_object(&self) -> Option<Value> {
        let (copy, headers) = self.request_body.as_ref()?;
        let body = copy.take()?;
        if self.is_grpc { event::object_of_grpc(&body, true) } else { event::object_of_rest(headers, &body) }
    }

    fn write<const N: usize>(&self, part: &Part, stage: Stage, more: [(&str, Value); N]) {
        if !part.recording.has(stage) {
            return;
        }
        let mut event = self.event.clone();
        if let Some(info) = &part.info {
            // Readers take events with one id and stage for duplicates.
            event::about(&mut event, &format!("{}-{}", self.id, part.index), part.recording.level, info);
        }
        if !part.annotations.is_empty() {
            event.insert("annotations".to_owned(), part.annotations.clone().into());
        }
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

impl Drop for Record {
    fn drop(&mut self) {
        let Some(status) = self.ends_with.take() else { return };
        for part in &self.parts {
            self.write(part, Stage::ResponseComplete, [("responseStatus", status.clone())]);
        }
    }
}

impl Part {
    fn object(&self, object: Option<Value>) -> Value {
        let Some(mut object) = object else { return Value::Null };
        if self.recording.omits_managed_fields {
            event::without_managed_fields(&mut object);
        }
        object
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
