//! Lists as answers. A long one is encoded and sent piece by piece, so that it takes no more memory than its next objects.

use std::{io, sync::Arc, time::Duration};

use apiserver_request::{
    CUSTOM_ARM, GroupVersionKind, ListOptions, ObjectList, StoredObject, Target,
    state::RequestState,
    status_error::{Result, StatusError},
};
use apiserver_verbs::{
    Api,
    handlers::{cost, read::ListRest},
};
use axum::{body::Body, response::Response};
use bytes::Bytes;
use futures::{Stream, future, stream};
use http::StatusCode;
use prost::{Message, encoding};
use proto::{codec, envelope, k8s::meta::v1::ListMeta};
use serde_json::Value;
use tokio::sync::mpsc;
use tracing::{Instrument, debug};

use super::{
    accept::{Encoding, META_BETA, View},
    format::{ResponseFormat, list_meta_json, partial_metadata_json},
    response::{list_meta, partial_metadata, with_body, yaml_of},
    table,
};
use crate::audit_hints::Streamed;

/// Bytes that are sent at once.
const CHUNK_BYTES: usize = 256 << 10;
/// Leaves room for the object that completes a chunk.
const CHUNK_CAPACITY: usize = CHUNK_BYTES + (32 << 10);
/// The answer breaks off if the client takes nothing for so long.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

/// Reads a list and answers with it.
///
/// # Errors
/// Those of [`Api::list`]. After an error in the middle of a long list the answer breaks off.
pub async fn answer(
    api: &Arc<Api>,
    state: &RequestState,
    target: Target<'_>,
    options: ListOptions,
    gvk: GroupVersionKind,
    format: ResponseFormat,
) -> Result<Response> {
    cost::hold_selection(state, &options.selection)?;
    let first = api.list(state, target, options.clone()).await?;
    let rest = ListRest::of(api, state, &target, options, &first)?;
    let is_long = rest.is_some();
    // Text can be many times as large as the stored objects, which is more than a list has reserved. A client can also
    // decode one chunk while the next is encoded.
    let is_large = || first.items.iter().map(|stored| stored.raw.len()).sum::<usize>() > CHUNK_BYTES;
    if !(is_long || is_large()) {
        return whole(gvk, &first, format);
    }
    let encoder = ListEncoder::new(gvk, format);
    let head = encoder.head_of(&first, rest.as_ref()).await?;
    let (sender, receiver) = mpsc::channel(1);
    let seat = state.take_seat();
    tokio::spawn(
        async move {
            let _seat = seat;
            if let Err(error) = send(encoder, head, first, rest, &sender).await {
                debug!(%error, "a list response was aborted");
            }
        }
        .in_current_span(),
    );
    let mut response = with_body(StatusCode::OK, format.encoding.media_type(), Body::from_stream(chunks(receiver)));
    if is_long {
        response.extensions_mut().insert(Streamed);
    }
    Ok(response)
}

async fn send(
    mut encoder: ListEncoder,
    head: Vec<u8>,
    first: ObjectList,
    mut rest: Option<ListRest>,
    sender: &mpsc::Sender<Bytes>,
) -> Result<()> {
    let (mut out, mut next) = (head, Some(first));
    out.reserve(CHUNK_CAPACITY);
    while let Some(part) = next {
        // The store reads the next part while this one is sent.
        let reading = read_next(rest.as_mut());
        next = future::try_join(reading, send_part(&mut encoder, part, &mut out, sender)).await?.0;
    }
    out.extend_from_slice(encoder.tail().as_bytes());
    // An unsent chunk is charged by its length.
    out.shrink_to_fit();
    // An empty chunk marks the end.
    if !out.is_empty() {
        send_chunk(sender, out).await?;
    }
    send_chunk(sender, Vec::new()).await
}

async fn read_next(rest: Option<&mut ListRest>) -> Result<Option<ObjectList>> {
    match rest {
        Some(rest) => rest.next().await,
        None => Ok(None),
    }
}

/// Sends the complete chunks, and leaves the remaining bytes in `out`.
async fn send_part(
    encoder: &mut ListEncoder,
    part: ObjectList,
    out: &mut Vec<u8>,
    sender: &mpsc::Sender<Bytes>,
) -> Result<()> {
    for stored in part.items {
        encoder.write(&stored, out)?;
        if out.len() >= CHUNK_BYTES {
            send_chunk(sender, std::mem::take(out)).await?;
            out.reserve(CHUNK_CAPACITY);
        }
    }
    Ok(())
}

async fn send_chunk(sender: &mpsc::Sender<Bytes>, chunk: Vec<u8>) -> Result<()> {
    let sent = sender.send_timeout(chunk.into(), SEND_TIMEOUT).await;
    sent.map_err(|_| StatusError::timeout("the client stopped reading the response"))
}

/// The chunks up to the empty one. If that is missing, the answer breaks off: no client may take it for the whole list.
fn chunks(receiver: mpsc::Receiver<Bytes>) -> impl Stream<Item = io::Result<Bytes>> {
    stream::unfold(Some(receiver), |receiver| async {
        let mut receiver = receiver?;
        match receiver.recv().await {
            Some(chunk) if chunk.is_empty() => None,
            Some(chunk) => Some((Ok(chunk), Some(receiver))),
            None => Some((Err(io::Error::other("cannot read the rest of the list")), None)),
        }
    })
}

/// Encodes a list that is in memory.
///
/// # Errors
/// If the stored bytes cannot be decoded.
pub fn whole(gvk: GroupVersionKind, listed: &ObjectList, format: ResponseFormat) -> Result<Response> {
    let mut encoder = ListEncoder::new(gvk, format);
    let meta = list_meta(listed.revision, &listed.continue_, listed.remaining);
    let mut out = if encoder.is_protobuf() { Vec::new() } else { encoder.head(&meta, 0)? };
    for stored in &listed.items {
        encoder.write(stored, &mut out)?;
    }
    if encoder.is_protobuf() {
        let mut message = encoder.head(&meta, out.len())?;
        message.append(&mut out);
        out = message;
    }
    out.extend_from_slice(encoder.tail().as_bytes());
    Ok(with_body(StatusCode::OK, format.encoding.media_type(), out))
}

/// Encodes the objects of a list one by one.
struct ListEncoder {
    gvk: GroupVersionKind,
    format: ResponseFormat,
    is_empty: bool,
}

impl ListEncoder {
    fn new(gvk: GroupVersionKind, format: ResponseFormat) -> Self {
        Self { gvk, format, is_empty: true }
    }

    fn is_protobuf(&self) -> bool {
        self.format.encoding == Encoding::Protobuf
    }

    /// The numbers of the metadata and of the objects in a protobuf list.
    fn field_numbers(&self) -> (u32, u32) {
        if (self.format.view, self.format.meta_version) == (View::Metadata, META_BETA) { (2, 1) } else { (1, 2) }
    }

    /// What stands in front of the objects of a long list. Some of it is known only at the end: then the list is read to its
    /// end first, and a second time for the answer. Both are of one revision.
    async fn head_of(&self, first: &ObjectList, rest: Option<&ListRest>) -> Result<Vec<u8>> {
        let (mut meta, mut size) =
            (list_meta(first.revision, &first.continue_, first.remaining), self.size_of(&first.items)?);
        if let Some(rest) = rest.filter(|rest| self.is_protobuf() || rest.is_limited()) {
            let mut ahead = rest.clone();
            while let Some(part) = ahead.next().await? {
                size += self.size_of(&part.items)?;
                meta = list_meta(first.revision, &part.continue_, part.remaining);
            }
        }
        self.head(&meta, size)
    }

    /// What these objects add to a protobuf message.
    fn size_of(&self, items: &[StoredObject]) -> Result<usize> {
        if !self.is_protobuf() {
            return Ok(0);
        }
        let size = |stored: &StoredObject| {
            let length = match self.format.view {
                View::Metadata => partial_metadata(stored)?.encoded_len(),
                _ => stored.raw.len(),
            };
            Ok(1 + encoding::encoded_len_varint(length as u64) + length)
        };
        items.iter().map(size).sum()
    }

    /// What stands in front of the objects, which take `size` bytes of a protobuf message.
    fn head(&self, meta: &ListMeta, size: usize) -> Result<Vec<u8>> {
        let (api_version, kind) = match self.format.view {
            View::Metadata => (self.format.meta_version, "PartialObjectMetadataList".to_owned()),
            _ => (self.gvk.api_version, format!("{}List", self.gvk.kind)),
        };
        if self.is_protobuf() {
            let mut encoded = Vec::new();
            encoding::message::encode(self.field_numbers().0, meta, &mut encoded);
            let mut out = envelope::head(api_version, &kind, encoded.len() + size);
            out.append(&mut encoded);
            return Ok(out);
        }
        let mut out = if self.format.view == View::Table {
            table::head(self.gvk, self.format, meta)
        } else {
            let mut meta = list_meta_json(meta);
            if self.gvk.arm == CUSTOM_ARM && self.format.view == View::Full && meta.get("continue").is_none() {
                meta["continue"] = "".into();
            }
            format!("{{\"kind\":\"{kind}\",\"apiVersion\":\"{api_version}\",\"metadata\":{meta},\"items\":[")
                .into_bytes()
        };
        if self.format.encoding == Encoding::Yaml || self.format.pretty {
            // The empty list without its end.
            out.extend_from_slice(b"]}");
            out = if self.format.encoding == Encoding::Yaml { yaml_of(&out)?.into() } else { pretty(&out)? };
            let tail = Self::new(self.gvk, self.format).tail();
            out.truncate(out.trim_ascii_end().len() - tail.trim_end().len());
        }
        Ok(out)
    }

    /// Appends the next object.
    fn write(&mut self, stored: &StoredObject, out: &mut Vec<u8>) -> Result<()> {
        let is_first = std::mem::replace(&mut self.is_empty, false);
        if self.is_protobuf() {
            match self.format.view {
                View::Metadata => encoding::message::encode(self.field_numbers().1, &partial_metadata(stored)?, out),
                _ => encoding::bytes::encode(2, &stored.raw, out),
            }
            return Ok(());
        }
        if self.format.encoding == Encoding::Yaml {
            let mut list = vec![b'['];
            self.write_json(stored, &mut list)?;
            list.push(b']');
            out.extend_from_slice(if is_first { b"\n" } else { b"" });
            out.extend_from_slice(yaml_of(&list)?.as_bytes());
            return Ok(());
        }
        if !is_first {
            out.push(b',');
        }
        if !self.format.pretty {
            return self.write_json(stored, out);
        }
        let mut json = Vec::new();
        self.write_json(stored, &mut json)?;
        for line in pretty(&json)?.split(|byte| *byte == b'\n') {
            out.extend_from_slice(b"\n    ");
            out.extend_from_slice(line);
        }
        Ok(())
    }

    fn write_json(&self, stored: &StoredObject, out: &mut Vec<u8>) -> Result<()> {
        match self.format.view {
            View::Full if stored.gvk.arm == CUSTOM_ARM => stored.write_json(out)?,
            // The list names the kind of built-in objects.
            View::Full => {
                codec::proto_to_json(stored.gvk.message, &stored.raw, None, out).map_err(StatusError::internal)?;
            }
            View::Table => out.extend_from_slice(&table::row(stored, self.format)?),
            View::Metadata => out.extend_from_slice(&partial_metadata_json(stored, self.format.meta_version)?),
        }
        Ok(())
    }

    /// What stands behind the objects.
    fn tail(&self) -> &'static str {
        match (self.format.encoding, self.is_empty) {
            (Encoding::Protobuf, _) | (Encoding::Yaml, false) => "",
            (Encoding::Yaml, true) => " []\n",
            (Encoding::Json, _) if !self.format.pretty => "]}",
            (Encoding::Json, true) => "]\n}\n",
            (Encoding::Json, false) => "\n  ]\n}\n",
        }
    }
}

fn pretty(json: &[u8]) -> Result<Vec<u8>> {
    let value: Value = serde_json::from_slice(json).map_err(StatusError::internal)?;
    serde_json::to_vec_pretty(&value).map_err(StatusError::internal)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use http_body_util::BodyExt;
    use proto::k8s::core::v1::{Pod, PodStatus};

    use super::{super::path, *};
    use crate::http::format::IncludeObject;

    fn pod(name: &str, phase: &str) -> StoredObject {
        let status = Some(PodStatus { phase: phase.to_owned(), ..Default::default() });
        let mut pod = Pod { status, ..Default::default() };
        let meta = proto::Kind::meta_mut(&mut pod);
        (meta.name, meta.namespace, meta.resource_version) = (name.to_owned(), "a".to_owned(), "7".to_owned());
        StoredObject::new(path::resource("", "v1", "pods").unwrap(), 7, pod.encode_to_vec().into())
    }

    async fn body(response: Response) -> Bytes {
        response.into_body().collect().await.unwrap().to_bytes()
    }

    async fn encoded_list(encoding: Encoding, view: View, include: IncludeObject) -> Bytes {
        let listed = ObjectList {
            revision: 9,
            items: vec![pod("one", "Running"), pod("two", "Succeeded")],
            continue_: "next".to_owned(),
            remaining: Some(3),
            ..ObjectList::default()
        };
        let gvk = GroupVersionKind::of(path::resource("", "v1", "pods").unwrap());
        body(whole(gvk, &listed, ResponseFormat::new(encoding, view, include)).unwrap()).await
    }

    #[tokio::test]
    async fn a_list_has_its_revision_and_the_remaining_item_count() {
        let text = encoded_list(Encoding::Yaml, View::Metadata, IncludeObject::Metadata).await;
        expect![[r#"
            kind: PartialObjectMetadataList
            apiVersion: meta.k8s.io/v1
            metadata:
              resourceVersion: "9"
              continue: next
              remainingItemCount: 3
            items:
            - kind: PartialObjectMetadata
              apiVersion: meta.k8s.io/v1
              metadata:
                name: one
                namespace: a
                resourceVersion: "7"
            - kind: PartialObjectMetadata
              apiVersion: meta.k8s.io/v1
              metadata:
                name: two
                namespace: a
                resourceVersion: "7"
        "#]]
        .assert_eq(std::str::from_utf8(&text).unwrap());
    }

    #[tokio::test]
    async fn a_table_has_rows_with_as_much_of_the_object_as_asked_for() {
        let rows = |bytes: Bytes| {
            let table: Value = serde_json::from_slice(&bytes).unwrap();
            table["rows"].as_array().unwrap().iter().map(|row| format!("{row}\n")).collect::<String>()
        };
        expect![[r#"
            {"cells":["one","0/0","Running","0","<unknown>","<none>","<none>","<none>","<none>"],"object":null}
            {"cells":["two","0/0","Succeeded","0","<unknown>","<none>","<none>","<none>","<none>"],"conditions":[{"type":"Completed","status":"True","reason":"Succeeded","message":"The pod has completed successfully."}],"object":null}
        "#]]
        .assert_eq(&rows(encoded_list(Encoding::Json, View::Table, IncludeObject::Nothing).await));
        let with_metadata = rows(encoded_list(Encoding::Json, View::Table, IncludeObject::Metadata).await);
        assert!(with_metadata.contains(r#""object":{"kind":"PartialObjectMetadata","#), "{with_metadata}");
        let with_object = rows(encoded_list(Encoding::Json, View::Table, IncludeObject::Object).await);
        assert!(with_object.contains(r#""object":{"kind":"Pod","#), "{with_object}");
    }

    #[tokio::test]
    async fn protobuf_lists_are_enveloped_and_pass_stored_bytes_through() {
        let bytes = encoded_list(Encoding::Protobuf, View::Full, IncludeObject::Metadata).await;
        let (meta, raw) = envelope::unwrap(&bytes).unwrap();
        assert_eq!((meta.api_version.as_str(), meta.kind.as_str()), ("v1", "PodList"));
        let list = proto::k8s::core::v1::PodList::decode(raw).unwrap();
        assert_eq!(list.metadata.unwrap().remaining_item_count, Some(3));
        assert_eq!(list.items[1].encode_to_vec(), pod("two", "Succeeded").raw);
    }

    #[test]
    fn lists_are_written_as_their_whole_document_would_be() {
        let gvk = GroupVersionKind::of(path::resource("", "v1", "pods").unwrap());
        let (meta, pods) = (list_meta(9, "", None), [pod("one", "Running"), pod("two", "Failed")]);
        for count in 0..=2 {
            let written = |encoding, is_pretty| {
                let format = ResponseFormat::new(encoding, View::Full, IncludeObject::Metadata);
                let mut encoder = ListEncoder::new(gvk, ResponseFormat { pretty: is_pretty, ..format });
                let mut out = encoder.head(&meta, 0).unwrap();
                pods[..count].iter().for_each(|pod| encoder.write(pod, &mut out).unwrap());
                String::from_utf8(out).unwrap() + encoder.tail()
            };
            let compact = written(Encoding::Json, false);
            let document: Value = serde_json::from_str(&compact).unwrap();
            assert_eq!(document["items"].as_array().unwrap().len(), count);
            assert_eq!(written(Encoding::Json, true), serde_json::to_string_pretty(&document).unwrap() + "\n");
            assert_eq!(written(Encoding::Yaml, false), objects::yaml::to_string(&document));
        }
    }

    #[tokio::test]
    async fn an_answer_without_its_end_is_an_error() {
        let (sender, receiver) = mpsc::channel(2);
        sender.send(Bytes::from_static(b"{")).await.unwrap();
        drop(sender);
        assert!(Body::from_stream(chunks(receiver)).collect().await.is_err());
    }
}
