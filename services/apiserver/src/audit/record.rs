//! The record of one request: its events, from its arrival to the end of its answer.

use std::{sync::Arc, time::Duration};

use apiserver_auth::authentication::Impersonator;
use apiserver_request::{
    RequestContext,
    notes::Annotation,
    user::{Tenant, is_anonymous},
};
use axum::body::Body;
use http::{Extensions, HeaderMap, HeaderValue, Request, Response, StatusCode, Uri};
use http_body_util::BodyExt;
use process_runtime::clock::Clock;
use serde_json::{Map, Value, json};
use uuid::Uuid;

use super::{
    AuditLog,
    body::{Copied, collected},
    budget::Class,
    event::{self, ABORTED, Received},
    policy::{Level, Recording, Stage},
};
use crate::{
    audit_hints::{Caller, Disclosed, Outcomes, PastObjects, Streamed, WrittenObjects},
    grpc,
    request_info::RequestInfo,
};

/// Names the event in requests and answers.
const AUDIT_ID: &str = "audit-id";
/// Rejected parts of one request that get an event. They cost a client two bytes each, and need no permission.
const REJECTED_PARTS_MAX: usize = 16;
/// Annotation with the number of parts that got no event.
const OMITTED: &str = "forestay.dev/omitted-events";

/// The record of one request. Its last events are written when it is dropped, at the latest.
pub(crate) struct Record {
    audit: AuditLog,
    login: RequestContext,
    tenant: Option<Tenant>,
    /// What the events of all parts and stages have.
    event: Map<String, Value>,
    /// The parts that the policy records.
    parts: Vec<Part>,
    /// The number of all parts.
    part_count: usize,
    id: String,
    uri: Uri,
    /// `None` unless objects are recorded.
    request_body: Option<(Copied, HeaderMap)>,
    clock: Arc<dyn Clock>,
    is_grpc: bool,
    is_history: bool,
    progress: Progress,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// The request has not reached its route, so it has had no effect.
    Waiting,
    Dispatched,
    /// A long-running response has begun with this code.
    Streaming(u16),
    Complete,
}

/// One of the things that a request asks for: a set of a watch, a binding, a write. Most requests have one.
struct Part {
    /// Its place in the request.
    index: usize,
    recording: Recording,
    info: RequestInfo,
    annotations: Map<String, Value>,
    /// Whether its stage RequestReceived has passed.
    is_announced: bool,
}

/// An HTTP code, with the returned object or Status.
type Outcome = (u16, Option<Value>);

impl AuditLog {
    /// Begins the record of a request, with a part for each of `infos` that the policy wants; `None` if it wants none.
    pub(crate) fn begin(
        &self,
        request: &mut Request<Body>,
        infos: &[RequestInfo],
        user: &RequestContext,
        clock: &Arc<dyn Clock>,
        is_grpc: bool,
    ) -> Option<Record> {
        let Caller { impersonator, address } = Caller::of(request.extensions());
        let login = impersonator.as_ref().map_or(user, |Impersonator(login)| &**login);
        let (info, parts) = (infos.first()?, self.parts(login, infos, 0));
        // Only its response tells which objects the history discloses.
        if parts.is_empty() && !info.is_history() {
            return None;
        }
        let id = request.headers().get(AUDIT_ID).and_then(|id| id.to_str().ok()).filter(|id| !id.is_empty());
        let id = id.map_or_else(|| Uuid::new_v4().to_string(), |id| event::shortened(id).to_owned());
        let event = event::received(&Received {
            id: &id,
            level: parts.first().map_or(Level::None, |part| part.recording.level).as_str(),
            uri: &event::uri(request.uri(), info, is_grpc),
            info,
            user: login,
            impersonated: impersonator.is_some().then_some(user),
            source: address.map(|address| address.to_string()),
            headers: request.headers(),
            at: clock.now(),
        });
        let has_objects = info.is_resource && parts.iter().any(|part| part.recording.level >= Level::Request);
        let request_body = has_objects.then(|| {
            let copy = Copied::default();
            let body = std::mem::take(request.body_mut());
            *request.body_mut() = copy.of(body);
            (copy, request.headers().clone())
        });
        Some(Record {
            audit: self.clone(),
            login: login.clone(),
            tenant: Tenant::of(login),
            event,
            parts,
            part_count: infos.len(),
            id,
            uri: request.uri().clone(),
            request_body,
            clock: clock.clone(),
            is_grpc,
            is_history: info.is_history(),
            progress: Progress::Waiting,
        })
    }

    fn parts(&self, login: &RequestContext, infos: &[RequestInfo], first_index: usize) -> Vec<Part> {
        let part = |(index, info): (usize, &RequestInfo)| {
            let recording = Some(self.policy.recording(login, info)).filter(|it| it.level != Level::None)?;
            Some(Part { index, recording, info: info.clone(), annotations: Map::new(), is_announced: false })
        };
        (first_index..).zip(infos).filter_map(part).collect()
    }
}

impl Record {
    /// To be called just before the request reaches its route.
    ///
    /// # Errors
    /// Returns the time to wait if the tenant has exceeded its budget. The request must then be rejected.
    pub fn dispatch(&mut self) -> Result<(), Duration> {
        // Health checks and joining machines share the anonymous user with everybody.
        let is_public = is_anonymous(&self.login) && self.parts.first().is_some_and(|part| !part.info.is_resource);
        if !is_public && let Some(wait) = self.audit.sinks.exhausted_for(self.tenant.as_ref(), Class::Required) {
            return Err(wait);
        }
        self.progress = Progress::Dispatched;
        // The other parts are announced once it is known which of them get events.
        self.announce(1);
        Ok(())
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
        if let Ok(mut id) = HeaderValue::from_str(&self.id) {
            // Keeps a value that never repeats out of the HPACK tables.
            id.set_sensitive(true);
            response.headers_mut().insert(AUDIT_ID, id);
        }
        let code = response.status();
        let (head, body) = response.into_parts();
        // gRPC refuses with the HTTP code 200.
        let failure = if self.is_grpc { grpc::status_of(&head.headers) } else { None };
        if is_long_running && failure.is_none() && (code.is_success() || code == StatusCode::SWITCHING_PROTOCOLS) {
            self.announce(usize::MAX);
            self.write_all(Stage::ResponseStarted, code.as_u16());
            (self.progress, self.request_body) = (Progress::Streaming(code.as_u16()), None);
            let body = body.map_frame(move |frame| {
                // The record ends with the body.
                let _ = &self;
                frame
            });
            return Response::from_parts(head, Body::new(body));
        }
        if let Some(Disclosed(reads)) = head.extensions.get() {
            let is_new = |read: &&RequestInfo| self.parts.iter().all(|part| part.info != **read);
            let reads: Vec<_> = reads.iter().filter(is_new).cloned().collect();
            self.parts.extend(self.audit.parts(&self.login, &reads, self.part_count));
        }
        // Other answers have no object, and may be streams: the health of a service, a snapshot of the store.
        // Those of the history mix objects that have different levels.
        let is_one_object = self.part_count == 1 && !self.is_history && head.extensions.get::<Streamed>().is_none();
        let wants_object = self.parts.iter().any(|part| part.recording.level == Level::RequestResponse);
        let has_object = wants_object && self.request_body.is_some() && is_one_object;
        let (body, sent) = if has_object || !code.is_success() { collected(body).await } else { (body, None) };
        let outcome = match failure {
            Some(failure) => event::of_status(&failure),
            None if self.is_grpc => (code.as_u16(), sent.and_then(|sent| event::object_of_grpc(&sent))),
            None => (code.as_u16(), sent.and_then(|sent| event::object_of_rest(&head.headers, &sent))),
        };
        self.complete(&outcome, &head.extensions);
        Response::from_parts(head, body)
    }

    /// Writes the last events. `whole` is the outcome of the parts that have none of their own in `hints`.
    fn complete(&mut self, whole: &Outcome, hints: &Extensions) {
        let own = |part: &Part| hints.get().and_then(|Outcomes(all)| all.get(part.index)).map(event::of_status);
        self.omit_rejected(whole.0, |part| own(part).map_or(whole.0, |(code, _)| code));
        self.announce(usize::MAX);
        for (part, sent) in self.parts.iter().zip(self.sent_objects()) {
            let (code, body) = own(part).unwrap_or_else(|| whole.clone());
            let status = event::response_status(code, body.as_ref());
            let has_response = part.recording.level == Level::RequestResponse && code != ABORTED;
            let returned = if has_response { part.returned(hints).or(body) } else { None };
            let fields = [
                ("responseStatus", status),
                ("requestObject", part.object(sent)),
                ("responseObject", part.object(returned)),
            ];
            self.write(part, Stage::ResponseComplete, Some(code), fields);
        }
        self.progress = Progress::Complete;
    }

    /// Limits the number of parts that had no effect. After a server error or a disconnect a write may have been stored.
    fn omit_rejected(&mut self, whole_code: u16, code_of: impl Fn(&Part) -> u16) {
        let is_untrusted = self.progress == Progress::Waiting || is_anonymous(&self.login);
        let is_rejected = |code: u16| (400..ABORTED).contains(&code) || (is_untrusted && code >= 400);
        let is_one_event = is_untrusted || (is_rejected(whole_code) && !self.is_history);
        let (mut rejected, others): (Vec<_>, Vec<_>) =
            self.parts.drain(..).partition(|part| is_rejected(code_of(part)));
        // Forbidden parts matter most, and writes that failed only because of others least.
        rejected.sort_by_cached_key(|part| {
            let code = code_of(part);
            (!part.is_announced, code != StatusCode::FORBIDDEN, code == StatusCode::FAILED_DEPENDENCY)
        });
        let omitted = rejected.len().saturating_sub(if is_one_event { 1 } else { REJECTED_PARTS_MAX });
        rejected.truncate(rejected.len() - omitted);
        if let Some(first) = rejected.first_mut().filter(|_| omitted > 0) {
            first.annotations.insert(OMITTED.to_owned(), json!(omitted.to_string()));
        }
        self.parts.extend(rejected.into_iter().chain(others));
        self.parts.sort_by_key(|part| part.index);
    }

    /// The request body of each part, if its level has one.
    fn sent_objects(&self) -> Vec<Option<Value>> {
        let copy = self.request_body.as_ref().filter(|_| self.progress != Progress::Waiting);
        let body = copy.and_then(|(copy, headers)| Some((copy.take()?, headers)));
        let payloads =
            body.as_ref().filter(|_| self.is_grpc).and_then(|(body, _)| grpc::payloads(self.uri.path(), body));
        let sent = |part: &Part| {
            let (body, headers) = body.as_ref().filter(|_| part.recording.level >= Level::Request)?;
            match self.is_grpc {
                true => event::of_payload(payloads.as_ref()?.get(part.index)?.as_ref()?),
                false => event::object_of_rest(headers, body),
            }
        };
        self.parts.iter().map(sent).collect()
    }

    /// Writes the stage RequestReceived of the first `count` parts, once.
    fn announce(&mut self, count: usize) {
        for part in self.parts.iter().take(count).filter(|part| !part.is_announced) {
            self.write(part, Stage::RequestReceived, None, []);
        }
        self.parts.iter_mut().take(count).for_each(|part| part.is_announced = true);
    }

    fn write_all(&self, stage: Stage, code: u16) {
        for part in &self.parts {
            self.write(part, stage, Some(code), [("responseStatus", event::response_status(code, None))]);
        }
    }

    /// Of anonymous requests, only successful joins and accesses to objects must be recorded.
    fn class(&self, info: &RequestInfo, code: Option<u16>) -> Class {
        let is_granted =
            code.is_some_and(|code| code < 400) && (info.is_resource || info.path.starts_with("/forestay.cluster."));
        let is_required = self.progress != Progress::Waiting && (is_granted || !is_anonymous(&self.login));
        if is_required { Class::Required } else { Class::BestEffort }
    }

    fn write<const N: usize>(&self, part: &Part, stage: Stage, code: Option<u16>, more: [(&str, Value); N]) {
        if !part.recording.has(stage) {
            return;
        }
        let mut event = self.event.clone();
        if part.index > 0 {
            // Readers take events with one id and stage for duplicates.
            let (id, uri) = (format!("{}-{}", self.id, part.index), event::rest_uri(&part.info));
            event::about(&mut event, &id, part.recording.level, &uri, &part.info);
        }
        if !part.annotations.is_empty() {
            event.insert("annotations".to_owned(), part.annotations.clone().into());
        }
        event.insert("stage".to_owned(), json!(stage.as_str()));
        event.extend(
            more.into_iter().filter(|(_, value)| !value.is_null()).map(|(name, value)| (name.to_owned(), value)),
        );
        event.insert("stageTimestamp".to_owned(), json!(format!("{:.6}", self.clock.now())));
        let line = Value::Object(event).to_string() + "\n";
        self.audit.sinks.write(line.into(), self.tenant.as_ref(), self.class(&part.info, code));
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        match self.progress {
            Progress::Waiting | Progress::Dispatched => {
                self.complete(&(ABORTED, Some(event::aborted())), &Extensions::new())
            }
            Progress::Streaming(code) => self.write_all(Stage::ResponseComplete, code),
            Progress::Complete => {}
        }
    }
}

impl Part {
    /// What a transaction or the history has returned for this part.
    fn returned(&self, hints: &Extensions) -> Option<Value> {
        if let Some(WrittenObjects(objects)) = hints.get() {
            return event::of_object(objects.get(self.index)?);
        }
        let PastObjects(objects) = hints.get().filter(|_| !self.info.is_history())?;
        if objects.iter().map(|stored| stored.raw.len()).sum::<usize>() > event::BODY_BYTES_MAX {
            return None;
        }
        let mut items = objects.iter().filter_map(|stored| serde_json::from_slice::<Value>(&stored.json().ok()?).ok());
        match self.info.name.is_empty() {
            true => Some(json!({ "kind": "List", "apiVersion": "v1", "items": items.collect::<Vec<_>>() })),
            false => items.next(),
        }
    }

    fn object(&self, object: Option<Value>) -> Value {
        let Some(mut object) = object else { return Value::Null };
        if self.recording.omits_managed_fields {
            event::without_managed_fields(&mut object);
        }
        object
    }
}
