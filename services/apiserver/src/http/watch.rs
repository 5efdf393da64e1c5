//! REST watches: encodes events as JSON lines or protobuf frames, with bookmarks and a timeout.

use std::{convert::Infallible, pin::Pin, sync::Arc, time::Duration};

use apiserver_request::{
    Batch, ChangeKind, GroupVersionKind, StoredObject, WatchStream,
    status_error::{Result, StatusError},
};
use apiserver_verbs::handlers::watch::random_lifetime;
use axum::{body::Body, response::Response};
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use http::StatusCode;
use process_runtime::clock::Clock;
use prost::{Message, encoding};
use proto::{
    envelope,
    k8s::meta::v1::{ListMeta, ObjectMeta, PartialObjectMetadata},
};
use serde_json::json;
use tokio::time::{Instant, Interval, MissedTickBehavior, Sleep, interval_at, sleep_until};

use super::{
    accept::{Encoding, View},
    format::{IncludeObject, ResponseFormat, partial_metadata_json},
    response, table,
};
use crate::query::{InitialEvents, Watch};

/// Interval of bookmarks, for clients that request them.
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(60);
/// Largest timeout. Clients start a new watch afterwards.
const LIFETIME_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// Events that are ready together share a chunk until it has this size.
const CHUNK_BYTES: usize = 32 << 10;
/// Annotation of the bookmark after the initial events (KEP-3157).
const INITIAL_EVENTS_END: &str = "k8s.io/initial-events-end";

/// The response of a watch, with a streaming body.
pub fn response(
    watch_stream: WatchStream,
    watch: &Watch,
    gvk: GroupVersionKind,
    format: ResponseFormat,
    clock: Arc<dyn Clock>,
) -> Response {
    let media_type = match format.encoding {
        Encoding::Protobuf => "application/vnd.kubernetes.protobuf;stream=watch",
        Encoding::Json | Encoding::Yaml => super::accept::JSON,
    };
    let lifetime = match watch.timeout_seconds {
        Some(seconds) => Duration::from_secs(seconds).min(LIFETIME_MAX),
        None => random_lifetime(),
    };
    let chunks = chunks(watch_stream, watch.clone(), EventWriter::new(gvk, format, clock), lifetime);
    response::with_body(StatusCode::OK, media_type, Body::from_stream(chunks.map(Ok::<_, Infallible>)))
}

/// The state of a response body.
struct EventStream {
    watch_stream: WatchStream,
    watch: Watch,
    writer: EventWriter,
    /// The revision up to which the client has all events; `None` until it has the initial ones.
    synced_revision: Option<u64>,
    bookmarks: Interval,
    ends: Pin<Box<Sleep>>,
    is_over: bool,
}

fn chunks(
    watch_stream: WatchStream,
    watch: Watch,
    writer: EventWriter,
    lifetime: Duration,
) -> impl Stream<Item = Bytes> {
    let now = Instant::now();
    let mut bookmarks = interval_at(now + BOOKMARK_INTERVAL, BOOKMARK_INTERVAL);
    bookmarks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let synced_revision = (watch.from > 0).then_some(watch.from);
    let ends = Box::pin(sleep_until(now + lifetime));
    let events = EventStream { watch_stream, watch, writer, synced_revision, bookmarks, ends, is_over: false };
    stream::unfold(events, |mut events| async move {
        let chunk = events.next().await?;
        Some((chunk, events))
    })
}

impl EventStream {
    /// The next chunk of the body; `None` at the end.
    async fn next(&mut self) -> Option<Bytes> {
        let mut out = Vec::new();
        while out.len() < CHUNK_BYTES && !self.is_over {
            tokio::select! {
                biased;
                batch = self.watch_stream.next() => match batch {
                    Some(Ok(batch)) => self.write(&batch, &mut out),
                    Some(Err(error)) => self.fail(&error, &mut out),
                    None => self.is_over = true,
                },
                () = std::future::ready(()), if !out.is_empty() => break,
                _ = self.bookmarks.tick(), if self.watch.bookmarks => self.bookmark(&mut out),
                () = &mut self.ends => {
                    self.bookmark(&mut out);
                    self.is_over = true;
                }
            }
        }
        (!out.is_empty()).then(|| out.into())
    }

    fn write(&mut self, batch: &Batch, out: &mut Vec<u8>) {
        let is_skipped = batch.initial && self.watch.initial == InitialEvents::Skipped;
        for change in batch.changes.iter().filter(|_| !is_skipped) {
            let kind = match change.kind {
                ChangeKind::Added => "ADDED",
                ChangeKind::Modified => "MODIFIED",
                ChangeKind::Deleted => "DELETED",
            };
            if let Err(error) = self.writer.event(kind, &change.object, out) {
                return self.fail(&error, out);
            }
        }
        if !batch.initial {
            self.synced_revision = Some(batch.revision);
        }
        if batch.synced && self.watch.initial == InitialEvents::SentWithBookmark {
            self.writer.bookmark(batch.revision, true, out);
        }
    }

    fn bookmark(&mut self, out: &mut Vec<u8>) {
        if let (true, Some(revision)) = (self.watch.bookmarks, self.synced_revision) {
            self.writer.bookmark(revision, false, out);
        }
    }

    fn fail(&mut self, error: &StatusError, out: &mut Vec<u8>) {
        self.writer.error(error, out);
        self.is_over = true;
    }
}

/// Encodes events.
struct EventWriter {
    gvk: GroupVersionKind,
    format: ResponseFormat,
    /// For ages in a Table.
    clock: Arc<dyn Clock>,
    /// Columns of a Table are sent with the first event only.
    has_columns: bool,
}

impl EventWriter {
    fn new(gvk: GroupVersionKind, format: ResponseFormat, clock: Arc<dyn Clock>) -> Self {
        Self { gvk, format, clock, has_columns: false }
    }

    fn event(&mut self, kind: &str, object: &StoredObject, out: &mut Vec<u8>) -> Result<()> {
        match (self.format.view, self.format.encoding) {
            (View::Full, Encoding::Protobuf) => {
                let GroupVersionKind { api_version, kind: object_kind, .. } = object.gvk;
                frame(kind, &envelope::wrap(api_version, object_kind, &object.raw), out);
            }
            (View::Metadata, Encoding::Protobuf) => {
                let partial_metadata = response::partial_metadata(object)?.encode_to_vec();
                frame(kind, &envelope::wrap(self.format.meta_version, "PartialObjectMetadata", &partial_metadata), out);
            }
            (View::Full, _) => line(kind, &object.json()?, out),
            (View::Metadata, _) => line(kind, &partial_metadata_json(object, self.format.meta_version)?, out),
            (View::Table, _) => {
                let mut table = self.table_head(object.revision);
                table.extend_from_slice(&table::row(object, self.format.at(self.clock.now().as_second()))?);
                table.extend_from_slice(b"]}");
                line(kind, &table, out);
            }
        }
        Ok(())
    }

    fn table_head(&mut self, revision: u64) -> Vec<u8> {
        let meta = ListMeta { resource_version: revision.to_string(), ..ListMeta::default() };
        if std::mem::replace(&mut self.has_columns, true) {
            return table::head_without_columns(self.format, &meta);
        }
        table::head(self.gvk, self.format, &meta)
    }

    /// A bookmark: an object of the kind with only a resourceVersion.
    fn bookmark(&mut self, revision: u64, ends_initial: bool, out: &mut Vec<u8>) {
        let (api_version, kind) = match (self.format.view, self.format.include) {
            (View::Full, _) | (View::Table, IncludeObject::Object) => (self.gvk.api_version, self.gvk.kind),
            _ => (self.format.meta_version, "PartialObjectMetadata"),
        };
        if self.format.encoding == Encoding::Protobuf {
            let mut meta = ObjectMeta { resource_version: revision.to_string(), ..ObjectMeta::default() };
            if ends_initial {
                meta.annotations.insert(INITIAL_EVENTS_END.to_owned(), "true".to_owned());
            }
            // Metadata is field 1 of every kind.
            let raw = PartialObjectMetadata { metadata: Some(meta) }.encode_to_vec();
            return frame("BOOKMARK", &envelope::wrap(api_version, kind, &raw), out);
        }
        let mut metadata = json!({ "resourceVersion": revision.to_string() });
        if ends_initial {
            metadata["annotations"] = json!({ INITIAL_EVENTS_END: "true" });
        }
        let mut object =
            json!({ "kind": kind, "apiVersion": api_version, "metadata": metadata }).to_string().into_bytes();
        if self.format.view == View::Table {
            let mut table = self.table_head(revision);
            // Clients of Tables expect the annotation on the object of a row.
            if ends_initial {
                table.extend_from_slice(b"{\"cells\":[],\"object\":");
                table.append(&mut object);
                table.push(b'}');
            }
            table.extend_from_slice(b"]}");
            object = table;
        }
        line("BOOKMARK", &object, out);
    }

    fn error(&self, error: &StatusError, out: &mut Vec<u8>) {
        match self.format.encoding {
            Encoding::Protobuf => {
                frame("ERROR", &envelope::wrap("v1", "Status", &error.status().encode_to_vec()), out);
            }
            Encoding::Json | Encoding::Yaml => line("ERROR", &response::status_json(error.status()), out),
        }
    }
}

fn line(kind: &str, object: &[u8], out: &mut Vec<u8>) {
    out.reserve(object.len() + 40);
    out.extend_from_slice(b"{\"type\":\"");
    out.extend_from_slice(kind.as_bytes());
    out.extend_from_slice(b"\",\"object\":");
    out.extend_from_slice(object);
    out.extend_from_slice(b"}\n");
}

/// A length of four bytes, then `WatchEvent { type = 1, object = 2 { raw = 1 } }` without an envelope.
fn frame(kind: &str, object: &[u8], out: &mut Vec<u8>) {
    let raw_len = 1 + encoding::encoded_len_varint(object.len() as u64) + object.len();
    let event_len = 1
        + encoding::encoded_len_varint(kind.len() as u64)
        + kind.len()
        + 1
        + encoding::encoded_len_varint(raw_len as u64)
        + raw_len;
    out.reserve(event_len + 4);
    // This cannot overflow: the store limits the size of objects.
    out.extend_from_slice(&(event_len as u32).to_be_bytes());
    encoding::string::encode(1, &kind.to_owned(), out);
    encoding::encode_key(2, encoding::WireType::LengthDelimited, out);
    encoding::encode_varint(raw_len as u64, out);
    encoding::encode_key(1, encoding::WireType::LengthDelimited, out);
    encoding::encode_varint(object.len() as u64, out);
    out.extend_from_slice(object);
}

#[cfg(test)]
mod tests {
    use apiserver_request::Change;
    use expect_test::expect;
    use proto::k8s::{core::v1::ConfigMap, meta::v1::WatchEvent};

    use super::{super::path, *};

    fn gvk() -> GroupVersionKind {
        GroupVersionKind::of(path::resource("", "v1", "configmaps").unwrap())
    }

    fn format(encoding: Encoding, view: View) -> ResponseFormat {
        ResponseFormat::new(encoding, view, IncludeObject::Nothing)
    }

    fn map(name: &str, revision: u64) -> Arc<StoredObject> {
        let mut object = ConfigMap::default();
        let meta = proto::Kind::meta_mut(&mut object);
        meta.name = name.to_owned();
        meta.resource_version = revision.to_string();
        let resource = path::resource("", "v1", "configmaps").unwrap();
        Arc::new(StoredObject::new(resource, revision, object.encode_to_vec().into()))
    }

    fn batch(revision: u64, changes: &[(ChangeKind, &str)]) -> Batch {
        let change = |(kind, name): &(ChangeKind, &str)| Change { kind: *kind, set: 0, object: map(name, revision) };
        Batch { revision, changes: changes.iter().map(change).collect(), initial: false, synced: false }
    }

    fn present(revision: u64) -> Vec<Result<Batch>> {
        let initial = Batch { initial: true, ..batch(revision, &[(ChangeKind::Added, "old")]) };
        vec![Ok(initial), Ok(Batch { synced: true, ..batch(revision, &[]) })]
    }

    async fn sent(batches: Vec<Result<Batch>>, watch: Watch, format: ResponseFormat) -> Vec<u8> {
        let watch_stream: WatchStream = stream::iter(batches).boxed();
        let writer = EventWriter::new(gvk(), format, process_runtime::clock::system());
        chunks(watch_stream, watch, writer, Duration::from_secs(9)).map(|chunk| chunk.to_vec()).concat().await
    }

    fn watch(from: u64, initial: InitialEvents, bookmarks: bool) -> Watch {
        Watch { selection: apiserver_request::Selection::default(), from, initial, bookmarks, timeout_seconds: None }
    }

    #[tokio::test]
    async fn events_are_lines_of_json() {
        let batches = vec![
            Ok(batch(4, &[(ChangeKind::Added, "a")])),
            Ok(batch(5, &[])),
            Ok(batch(6, &[(ChangeKind::Modified, "a"), (ChangeKind::Deleted, "b")])),
        ];
        let lines = sent(batches, watch(3, InitialEvents::Sent, false), format(Encoding::Json, View::Full)).await;
        expect![[r#"
            {"type":"ADDED","object":{"kind":"ConfigMap","apiVersion":"v1","metadata":{"name":"a","resourceVersion":"4"}}}
            {"type":"MODIFIED","object":{"kind":"ConfigMap","apiVersion":"v1","metadata":{"name":"a","resourceVersion":"6"}}}
            {"type":"DELETED","object":{"kind":"ConfigMap","apiVersion":"v1","metadata":{"name":"b","resourceVersion":"6"}}}
        "#]]
        .assert_eq(&String::from_utf8(lines).unwrap());
    }

    #[tokio::test(start_paused = true)]
    async fn ready_events_share_bounded_chunks_without_waiting() {
        let batches: Vec<Result<Batch>> =
            (100..500).map(|revision| Ok(batch(revision, &[(ChangeKind::Added, "a")]))).collect();
        let watch_stream: WatchStream = stream::iter(batches).chain(stream::pending()).boxed();
        let writer = EventWriter::new(gvk(), format(Encoding::Json, View::Full), process_runtime::clock::system());
        let start = Instant::now();
        let chunks = chunks(watch_stream, watch(3, InitialEvents::Sent, false), writer, Duration::from_secs(9));
        let chunks: Vec<Bytes> = chunks.take(2).collect().await;
        assert_eq!(start.elapsed(), Duration::ZERO);
        assert_eq!(String::from_utf8(chunks.concat()).unwrap().lines().count(), 400);
    }

    #[tokio::test]
    async fn initial_events_end_with_an_annotated_bookmark() {
        let lines =
            sent(present(7), watch(0, InitialEvents::SentWithBookmark, true), format(Encoding::Json, View::Metadata))
                .await;
        expect![[r#"
            {"type":"ADDED","object":{"kind":"PartialObjectMetadata","apiVersion":"meta.k8s.io/v1","metadata":{"name":"old","resourceVersion":"7"}}}
            {"type":"BOOKMARK","object":{"kind":"PartialObjectMetadata","apiVersion":"meta.k8s.io/v1","metadata":{"resourceVersion":"7","annotations":{"k8s.io/initial-events-end":"true"}}}}
        "#]]
        .assert_eq(&String::from_utf8(lines).unwrap());
        let skipped =
            sent(present(7), watch(0, InitialEvents::Skipped, false), format(Encoding::Json, View::Full)).await;
        assert_eq!(String::from_utf8(skipped).unwrap(), "");
    }

    #[tokio::test]
    async fn compacted_history_is_an_error_event() {
        let batches = vec![Err(StatusError::expired("too old resource version: 3 (9)"))];
        let lines = sent(batches, watch(3, InitialEvents::Sent, false), format(Encoding::Json, View::Table)).await;
        expect![[r#"
            {"type":"ERROR","object":{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Failure","message":"too old resource version: 3 (9)","reason":"Expired","code":410}}
        "#]]
        .assert_eq(&String::from_utf8(lines).unwrap());
    }

    #[tokio::test]
    async fn the_columns_of_a_table_are_sent_with_the_first_event() {
        let batches = vec![Ok(batch(4, &[(ChangeKind::Added, "a"), (ChangeKind::Added, "b")]))];
        let lines = sent(batches, watch(3, InitialEvents::Sent, false), format(Encoding::Json, View::Table)).await;
        let lines = String::from_utf8(lines).unwrap();
        let tables: Vec<serde_json::Value> = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(tables[0]["object"]["columnDefinitions"].as_array().unwrap().len(), 3);
        assert!(tables[1]["object"]["columnDefinitions"].is_null());
        assert_eq!(tables[1]["object"]["rows"][0]["cells"], json!(["b", 0, "<unknown>"]));
    }

    #[tokio::test]
    async fn frames_of_protobuf_carry_enveloped_objects() {
        let batches = vec![Ok(batch(4, &[(ChangeKind::Added, "a")]))];
        let bytes = sent(batches, watch(3, InitialEvents::Sent, false), format(Encoding::Protobuf, View::Full)).await;
        let length = u32::from_be_bytes(bytes[..4].try_into().unwrap());
        assert_eq!(length as usize, bytes.len() - 4);
        let event = WatchEvent::decode(&bytes[4..]).unwrap();
        assert_eq!(event.r#type, "ADDED");
        let (meta, raw) = envelope::unwrap(&event.object.unwrap().raw.into()).unwrap();
        assert_eq!(
            (meta.kind.as_str(), proto::Kind::meta(&ConfigMap::decode(raw).unwrap()).name.as_str()),
            ("ConfigMap", "a")
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_watch_ends_at_its_timeout_with_a_bookmark() {
        let watch_stream: WatchStream = stream::iter(vec![Ok(batch(8, &[]))]).chain(stream::pending()).boxed();
        let writer = EventWriter::new(gvk(), format(Encoding::Json, View::Full), process_runtime::clock::system());
        let chunks = chunks(watch_stream, watch(3, InitialEvents::Sent, true), writer, Duration::from_secs(130));
        let lines = chunks.map(|chunk| chunk.to_vec()).concat().await;
        let bookmark =
            r#"{"type":"BOOKMARK","object":{"kind":"ConfigMap","apiVersion":"v1","metadata":{"resourceVersion":"8"}}}"#;
        assert_eq!(String::from_utf8(lines).unwrap(), format!("{bookmark}\n{bookmark}\n{bookmark}\n"));
    }
}
