//! Changes of objects as the watch cache has them. Each is decoded once, when first needed.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use apiserver_request::{GroupVersionKind, StoredObject, protobuf_field};
use bytes::Bytes;
use proto::{
    Kind,
    codec::ResourceInfo,
    envelope,
    etcdserverpb::WatchResponse,
    k8s::{coordination::v1::Lease, core::v1::Pod},
    mvccpb::{self, event::EventType},
};
use tokio::sync::OwnedSemaphorePermit;
use tracing::warn;

use crate::{Entry, keys};

/// Field numbers of `spec.nodeName` in a pod.
const POD_NODE_NAME: [u32; 2] = [2, 10];

/// Field numbers of `metadata`, and of `labels` in it.
const METADATA: u32 = 1;
const LABELS: u32 = 11;

/// An in-process store already shares smaller values between successive events.
const LARGE_BYTES: usize = 4 << 10;

/// Finds a resource by group and plural.
pub type ResourceLookup = Arc<dyn Fn(&str, &str) -> Option<&'static ResourceInfo> + Send + Sync>;

/// One change of one object.
pub struct Event {
    pub resource: &'static ResourceInfo,
    pub namespace: String,
    pub name: String,
    pub revision: u64,
    key: Bytes,
    creates: bool,
    value: Option<Bytes>,
    previous_value: Option<Bytes>,
    previous_revision: u64,
    // Decoded from the values when first needed.
    object: OnceLock<Option<Arc<StoredObject>>>,
    previous_object: OnceLock<Option<Arc<StoredObject>>>,
    labels: OnceLock<BTreeMap<String, String>>,
    /// `None` if they are the same as `labels`.
    previous_labels: OnceLock<Option<BTreeMap<String, String>>>,
}

impl Event {
    fn read(event: mvccpb::Event, resource_lookup: &ResourceLookup) -> Option<Self> {
        let is_deleted = event.r#type() == EventType::Delete;
        let pair = event.kv?;
        let key = std::str::from_utf8(&pair.key).ok()?;
        let scope = |group: &str, plural: &str| resource_lookup(group, plural).map(|found| found.resource.namespaced);
        let parsed = keys::parse(key, scope)?;
        let mut read = Self {
            resource: resource_lookup(parsed.group, parsed.plural)?,
            namespace: parsed.namespace.to_owned(),
            name: parsed.name.to_owned(),
            revision: u64::try_from(pair.mod_revision).ok()?,
            key: pair.key.clone(),
            creates: !is_deleted && pair.create_revision == pair.mod_revision,
            value: (!is_deleted).then_some(pair.value),
            previous_revision: event.prev_kv.as_ref().map_or(0, |pair| pair.mod_revision.unsigned_abs()),
            // A value without the prefix is still encrypted, or was emptied for that.
            previous_value: event.prev_kv.map(|pair| pair.value).filter(|value| value.starts_with(envelope::MAGIC)),
            object: OnceLock::new(),
            previous_object: OnceLock::new(),
            labels: OnceLock::new(),
            previous_labels: OnceLock::new(),
        };
        if let Some((value, object)) = read.large_value_with_object() {
            (read.value, read.object) = (Some(value), Some(Arc::new(object)).into());
        }
        Some(read)
    }

    /// Adds the resourceVersion to a large value, so that the object can share its memory.
    fn large_value_with_object(&self) -> Option<(Bytes, StoredObject)> {
        // Updates reuse these values, which must therefore stay as they are stored.
        let is_reused = [Pod::ARM, Lease::ARM].contains(&self.resource.arm);
        let value = self.value.as_ref().filter(|value| value.len() > LARGE_BYTES && !is_reused)?;
        let (api_version, kind, raw) = envelope::parts(value).ok()?;
        let raw = envelope::with_resource_version(raw, self.revision).ok()?;
        let value = Bytes::from(envelope::wrap(api_version, kind, &raw));
        let raw = value.slice(value.len() - raw.len()..);
        let kind = GroupVersionKind::of_stored(self.resource, api_version);
        Some((value, StoredObject::with_kind(self.resource, kind, self.revision, raw)))
    }

    /// The object after the change; `None` for a deletion, or if it is unreadable.
    pub fn object(&self) -> Option<&Arc<StoredObject>> {
        self.object.get_or_init(|| self.decode(self.value.as_ref()?)).as_ref()
    }

    /// The object before the change, with the revision of the change. `None` for a creation, or if the store did not send
    /// it.
    pub fn previous_object(&self) -> Option<&Arc<StoredObject>> {
        self.previous_object.get_or_init(|| self.decode(self.previous_value.as_ref()?)).as_ref()
    }

    /// The bytes of [`Event::previous_object`], except for its resourceVersion. Unlike that function, it keeps no copy.
    pub fn previous_raw(&self) -> Option<&[u8]> {
        Some(envelope::parts(self.previous_value.as_ref()?).ok()?.2)
    }

    /// As [`Event::pod`], but also for any object that is or was large.
    pub(super) fn pod_or_large(&self) -> Option<(&Bytes, Option<&Bytes>)> {
        let is_large = self.value.iter().chain(&self.previous_value).any(|value| value.len() > LARGE_BYTES);
        if is_large { Some((&self.key, self.value.as_ref())) } else { self.pod() }
    }

    /// Uses the memory of `known` for the previous value, if that was written at `revision`.
    pub(super) fn share_previous_value(&mut self, revision: u64, known: &Bytes) {
        if self.previous_value.is_some() && self.previous_revision == revision && known.starts_with(envelope::MAGIC) {
            self.previous_value = Some(known.clone());
        }
    }

    pub fn is_creation(&self) -> bool {
        self.creates
    }

    /// Whether there is an object after the change, but it is damaged or this server lacks its encryption key.
    pub fn is_unreadable(&self) -> bool {
        !self.is_deletion() && self.object().is_none()
    }

    /// Whether somebody has needed the object after the change, and it is unreadable.
    pub fn has_failed(&self) -> bool {
        !self.is_deletion() && self.object.get().is_some_and(Option::is_none)
    }

    /// Whether the object before the change is unknown: it was compacted, the revision was too large to send it, or this
    /// server lacks its encryption key.
    pub fn lacks_previous_object(&self) -> bool {
        !self.creates && self.previous_value.is_none()
    }

    pub fn is_deletion(&self) -> bool {
        self.value.is_none()
    }

    /// Labels after the change.
    pub fn labels(&self) -> &BTreeMap<String, String> {
        self.labels.get_or_init(|| labels_of(self.object().map(|object| &*object.raw)))
    }

    /// Labels before the change.
    pub fn previous_labels(&self) -> &BTreeMap<String, String> {
        let different = self.previous_labels.get_or_init(|| match (self.previous_raw(), self.object()) {
            (Some(old), Some(new)) if encoded_labels(old).eq(encoded_labels(&new.raw)) => None,
            (old, _) => Some(labels_of(old)),
        });
        different.as_ref().unwrap_or_else(|| self.labels())
    }

    /// The object after the change, in memory of its own; `None` for a deletion, or if it is unreadable.
    pub fn copied_entry(&self) -> Option<Entry> {
        let (key, value) = (self.key.clone(), Bytes::copy_from_slice(self.value.as_ref()?));
        Entry::read(mvccpb::KeyValue { key, value, mod_revision: self.revision.cast_signed(), ..Default::default() })
            .ok()
    }

    /// The key of a pod, and its value after the change.
    pub(super) fn pod(&self) -> Option<(&Bytes, Option<&Bytes>)> {
        (self.resource.arm == Pod::ARM).then_some((&self.key, self.value.as_ref()))
    }

    pub(super) fn key(&self) -> &[u8] {
        &self.key
    }

    /// The node of a pod after and before the change: "" for a pod without one, `None` where there was no pod.
    /// Returns `None` if either version is unknown.
    pub(super) fn node_names(&self) -> Option<[Option<&str>; 2]> {
        fn node(value: Option<&Bytes>) -> Option<&str> {
            Some(protobuf_field::text(envelope::parts(value?).ok()?.2, &POD_NODE_NAME))
        }
        let is_known = !self.lacks_previous_object() && !self.is_unreadable();
        is_known.then(|| [node(self.value.as_ref()), node(self.previous_value.as_ref())])
    }

    fn decode(&self, value: &Bytes) -> Option<Arc<StoredObject>> {
        let read = envelope::parts(value).and_then(|(api_version, _, raw)| {
            Ok((api_version, envelope::splice_resource_version(&value.slice_ref(raw), self.revision)?))
        });
        match read {
            Ok((api_version, raw)) => {
                let kind = GroupVersionKind::of_stored(self.resource, api_version);
                Some(Arc::new(StoredObject::with_kind(self.resource, kind, self.revision, raw)))
            }
            Err(error) => {
                warn!(name = self.name, revision = self.revision, %error, "cannot decode a changed object from the store");
                None
            }
        }
    }

    fn size_bytes(&self) -> usize {
        // Cached JSON and table rows are not counted; JSON is about four times as large as the value.
        256 + self.value.as_ref().map_or(0, Bytes::len) + self.previous_value.as_ref().map_or(0, Bytes::len)
    }
}

/// All changes of one revision.
#[derive(Default)]
pub struct Revision {
    pub revision: u64,
    pub events: Vec<Event>,
    pub(super) size_bytes: usize,
    /// Its part of the budget that lagging watchers share.
    pub(super) reservation: OnceLock<OwnedSemaphorePermit>,
}

impl Revision {
    /// Splits a watch response of the store into revisions. Each is read when it is asked for: the ones before may define the
    /// resources of its objects.
    pub(super) fn read(response: WatchResponse, resource_lookup: &ResourceLookup) -> impl Iterator<Item = Arc<Self>> {
        let revision_of =
            |event: &mvccpb::Event| event.kv.as_ref().map_or(0, |pair| u64::try_from(pair.mod_revision).unwrap_or(0));
        let mut events = response.events.into_iter().peekable();
        std::iter::from_fn(move || {
            let mut read = Self { revision: revision_of(events.peek()?), size_bytes: 64, ..Self::default() };
            // Most revisions have one event, and `push` would reserve four.
            read.events.reserve_exact(1);
            while let Some(event) = events.next_if(|event| revision_of(event) == read.revision) {
                if let Some(event) = Event::read(event, resource_lookup) {
                    read.size_bytes += event.size_bytes();
                    read.events.push(event);
                }
            }
            Some(Arc::new(read))
        })
    }
}

/// The map entries of an object's labels.
fn encoded_labels(raw: &[u8]) -> impl Iterator<Item = &[u8]> {
    protobuf_field::messages(raw, METADATA).flat_map(|metadata| protobuf_field::messages(metadata, LABELS))
}

fn labels_of(raw: Option<&[u8]>) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::new();
    for entry in encoded_labels(raw.unwrap_or_default()) {
        labels.insert(protobuf_field::text(entry, &[1]).to_owned(), protobuf_field::text(entry, &[2]).to_owned());
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn previous_labels_and_bytes_keep_no_copy_of_the_object() {
        let pods = proto::codec::schema().resource("", "pods").unwrap();
        let lookup: ResourceLookup = Arc::new(move |_: &str, plural: &str| (plural == "pods").then_some(pods));
        let mut pod = Pod::default();
        pod.meta_mut().labels.insert("app".into(), "web".into());
        let raw = pod.encode_vec();
        let pair = mvccpb::KeyValue {
            key: keys::object(pods, "default", "web").into(),
            value: envelope::wrap("v1", "Pod", &raw).into(),
            mod_revision: 2,
            ..Default::default()
        };
        let update = mvccpb::Event { kv: Some(pair.clone()), prev_kv: Some(pair), ..Default::default() };
        let event = Event::read(update, &lookup).unwrap();
        assert_eq!(event.previous_raw(), Some(raw.as_slice()));
        assert_eq!(*event.previous_labels(), pod.meta().labels);
        assert!(std::ptr::eq(event.previous_labels(), event.labels()), "unchanged labels are shared");
        assert!(event.previous_object.get().is_none());
    }

    #[test]
    fn changed_labels_are_reported_for_each_version() {
        let pods = proto::codec::schema().resource("", "pods").unwrap();
        let lookup: ResourceLookup = Arc::new(move |_: &str, plural: &str| (plural == "pods").then_some(pods));
        let labels = |app: Option<&str>| -> BTreeMap<String, String> {
            app.map(|app| ("app".to_owned(), app.to_owned())).into_iter().collect()
        };
        let pair = |app: Option<&str>| {
            let mut pod = Pod::default();
            pod.meta_mut().labels = labels(app);
            mvccpb::KeyValue {
                key: keys::object(pods, "default", "web").into(),
                value: envelope::wrap("v1", "Pod", &pod.encode_vec()).into(),
                mod_revision: 2,
                ..Default::default()
            }
        };
        for (before, after) in [(Some("web"), Some("api")), (Some("web"), None), (None, Some(""))] {
            let update = mvccpb::Event { kv: Some(pair(after)), prev_kv: Some(pair(before)), ..Default::default() };
            let event = Event::read(update, &lookup).unwrap();
            assert_eq!(*event.previous_labels(), labels(before));
            assert_eq!(*event.labels(), labels(after));
        }
    }
}
