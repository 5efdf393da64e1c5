//! Event recorder: [`Recorder`] writes `core/v1` Events about objects. Repeated ones are counted in one Event, and each
//! object has a rate limit.

mod cause;
mod rate_limit;

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use futures::future::join_all;
use jiff::Timestamp;
use objects::meta::{NAME_BYTES_MAX, derived_name};
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::{
        core::v1::{Event, EventSource, ObjectReference},
        meta::v1::{ObjectMeta, Time},
    },
};
use tokio::{sync::mpsc, time::Instant};
use tracing::debug;

pub use self::cause::{EventCause, ProbeFailure, ProbeType};
use self::rate_limit::RateLimit;
use crate::{Client, Error};

pub const NORMAL: &str = "Normal";
pub const WARNING: &str = "Warning";

/// Events that wait to be written; more are dropped, since nothing depends on them.
const WAITING_MAX: usize = 4096;
/// Waiting events that are written concurrently, so that the store commits them together.
const BATCH_MAX: usize = 16;
/// Number of event series whose repetitions are counted.
const SERIES_MAX: usize = 4096;

/// An event to record.
#[derive(Clone, Debug, PartialEq)]
pub struct EventRecord {
    pub regarding: ObjectReference,
    /// "Normal" or "Warning".
    pub r#type: String,
    pub reason: String,
    pub message: String,
}

impl EventRecord {
    pub fn new<K: Kind>(regarding: &K, r#type: &str, reason: &str, message: impl Into<String>) -> Self {
        let regarding = reference(regarding);
        Self { regarding, r#type: r#type.to_owned(), reason: reason.to_owned(), message: message.into() }
    }
}

/// A reference to an object by everything that identifies it.
pub fn reference<K: Kind>(object: &K) -> ObjectReference {
    let meta = object.meta();
    ObjectReference {
        api_version: K::API_VERSION.to_owned(),
        kind: K::KIND.to_owned(),
        namespace: meta.namespace.clone(),
        name: meta.name.clone(),
        uid: meta.uid.clone(),
        resource_version: meta.resource_version.clone(),
        ..Default::default()
    }
}

/// An event that waits to be written, and when it happened.
type Queued = (EventRecord, Option<EventCause>, Vec<(String, String)>, Timestamp);

/// Writes events in the background. Clones share a queue.
#[derive(Clone)]
pub struct Recorder(mpsc::Sender<Queued>);

impl Recorder {
    /// Starts a recorder for `component`. `host` is its node, or empty.
    pub fn start(client: Client, component: &str, host: &str, tasks: &Tasks, shutdown: Shutdown) -> Self {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        let source = EventSource { component: component.to_owned(), host: host.to_owned() };
        let writer = Writer {
            client,
            source,
            series: HashMap::new(),
            order: VecDeque::new(),
            limit: RateLimit::default(),
            named_at: 0,
        };
        tasks.spawn("event recorder", writer.run(receiver, shutdown));
        Self(sender)
    }

    /// Records an event about an object. Never blocks.
    pub fn event<K: Kind>(&self, regarding: &K, r#type: &str, reason: &str, message: impl Into<String>) {
        self.record(EventRecord::new(regarding, r#type, reason, message));
    }

    pub fn record(&self, record: EventRecord) {
        self.record_with_cause(record, None);
    }

    /// Records an event with what its message says in a form for programs.
    pub fn record_with_cause(&self, record: EventRecord, cause: Option<EventCause>) {
        self.record_annotated(record, cause, Vec::new());
    }

    /// As [`Self::record_with_cause`], with annotations for the Event.
    pub fn record_annotated(&self, record: EventRecord, cause: Option<EventCause>, annotations: Vec<(String, String)>) {
        if self.0.try_send((record, cause, annotations, process_runtime::clock::now())).is_err() {
            debug!("event queue is full; dropping an event");
        }
    }
}

/// Events with the same object, part of it, type, reason and message are one series.
type Series = Arc<[String; 5]>;

struct Writer {
    client: Client,
    source: EventSource,
    /// The stored event of each series; see [`compact`].
    series: HashMap<Series, Box<[u8]>>,
    order: VecDeque<Series>,
    limit: RateLimit,
    /// The time in the newest event's name, in nanoseconds.
    named_at: i128,
}

impl Writer {
    async fn run(mut self, mut receiver: mpsc::Receiver<Queued>, shutdown: Shutdown) {
        loop {
            let mut queued = Vec::new();
            tokio::select! {
                () = shutdown.triggered() => return,
                _ = receiver.recv_many(&mut queued, BATCH_MAX) => {}
            }
            if queued.is_empty() {
                return;
            }
            let now = Instant::now();
            queued.retain(|(record, ..)| self.limit.try_acquire(&record.regarding.uid, &record.r#type, now));
            let mut waiting: Vec<(Series, Event)> = queued.into_iter().map(|queued| self.prepare(queued)).collect();
            while !waiting.is_empty() && !shutdown.is_triggered() {
                waiting = self.write_batch(waiting).await;
            }
        }
    }

    /// Writes the first event of each object and returns the rest, so that an object's events are stored in order.
    async fn write_batch(&mut self, waiting: Vec<(Series, Event)>) -> Vec<(Series, Event)> {
        let (mut batch, mut rest): (Vec<(Series, Event)>, _) = (Vec::new(), Vec::new());
        for (series, event) in waiting {
            if batch.iter().any(|(other, _)| other[0] == series[0]) {
                rest.push((series, event));
            } else {
                batch.push((series, event));
            }
        }
        let writes: Vec<_> =
            batch.iter().map(|(series, event)| Box::pin(self.write_with_retry(series, event))).collect();
        let results = join_all(writes).await;
        for ((series, _), result) in batch.into_iter().zip(results) {
            match result {
                Ok(stored) => self.remember(series, stored),
                Err(error) => debug!(%error, "cannot write an event"),
            }
        }
        rest
    }

    async fn write_with_retry(&self, series: &Series, event: &Event) -> Result<Event, Error> {
        match self.write(series, event).await {
            // A leader's fencing token may have changed on the way.
            Err(Error::Conflict(_)) => {}
            result => return result,
        }
        self.write(series, event).await
    }

    /// Counts a repetition of a stored event, or creates the event.
    async fn write(&self, series: &Series, event: &Event) -> Result<Event, Error> {
        if let Some(mut repeated) = self.series.get(series).and_then(|stored| Event::decode_partial(stored).ok()) {
            repeated.count += 1;
            repeated.last_timestamp = event.last_timestamp;
            match self.client.update(&repeated).await {
                Err(error) if error.is_not_found() => {}
                result => return result,
            }
        }
        self.client.create(event).await
    }

    fn prepare(&mut self, (record, cause, annotations, happened_at): Queued) -> (Series, Event) {
        let about = if record.regarding.uid.is_empty() {
            format!("{}/{}", record.regarding.namespace, record.regarding.name)
        } else {
            record.regarding.uid.clone()
        };
        let series =
            [&about, &record.regarding.field_path, &record.r#type, &record.reason, &record.message].map(String::clone);
        // Unique, and in order for events of the same second.
        self.named_at = happened_at.as_nanosecond().max(self.named_at + 1);
        let mut event = self.event(record, Time { seconds: happened_at.as_second(), nanos: 0 });
        event.meta_mut().annotations.extend(annotations);
        if let Some(cause) = cause {
            cause.annotate(&mut event);
        }
        (Arc::new(series), event)
    }

    fn event(&self, record: EventRecord, now: Time) -> Event {
        let namespace = match record.regarding.namespace.as_str() {
            "" => "default",
            namespace => namespace,
        };
        let metadata = ObjectMeta {
            namespace: namespace.to_owned(),
            name: derived_name(&record.regarding.name, &format!(".{:x}", self.named_at), NAME_BYTES_MAX),
            ..Default::default()
        };
        Event {
            metadata: Some(metadata),
            involved_object: Some(record.regarding),
            reason: record.reason,
            message: record.message,
            source: Some(self.source.clone()),
            first_timestamp: Some(now),
            last_timestamp: Some(now),
            count: 1,
            r#type: record.r#type,
            reporting_component: self.source.component.clone(),
            reporting_instance: self.source.host.clone(),
            ..Default::default()
        }
    }

    fn remember(&mut self, series: Series, event: Event) {
        if self.series.insert(series.clone(), compact(event)).is_none() {
            self.order.push_back(series);
        }
        if self.order.len() > SERIES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.series.remove(&oldest);
        }
    }
}

/// Encodes what an unconditional update needs. Most events never repeat, and a decoded one takes several times the memory.
fn compact(mut event: Event) -> Box<[u8]> {
    event.meta_mut().resource_version.clear();
    event.meta_mut().managed_fields.clear();
    event.encode_partial().into_boxed_slice()
}

#[cfg(test)]
mod tests {
    use proto::k8s::meta::v1::ManagedFieldsEntry;

    use super::*;

    #[test]
    fn remembered_event_has_no_version_or_managed_fields() {
        let event = Event { count: 2, metadata: Some(ObjectMeta::default()), ..Event::default() };
        let mut stored = event.clone();
        stored.meta_mut().resource_version = "7".into();
        stored.meta_mut().managed_fields.push(ManagedFieldsEntry::default());
        assert_eq!(Event::decode_partial(&compact(stored)).unwrap(), event);
    }
}
