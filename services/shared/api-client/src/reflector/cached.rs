//! [`Cached`]: one version of an object in a cache. Pods and metadata that nobody has read for some seconds rest: only their
//! protobuf is kept, in a tenth of the memory, and is decoded for the next reader (design 0040).

use std::{
    any::{Any, TypeId},
    cell::OnceCell,
    collections::{BTreeMap, HashMap},
    convert::Infallible,
    fmt,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use prost::{DecodeError, Message};
use proto::{
    Kind,
    k8s::{core::v1::Pod, meta::v1::ObjectMeta},
};
use tokio::sync::Notify;

use super::{
    Entry,
    delta::PodBytes,
    entry::{AnyEntry, INFORMER},
    outline,
    shrink::shrink,
};
use crate::{Partial, panics};

/// An object rests after up to twice this long without a reader.
const UNREAD: Duration = Duration::from_secs(3);
/// Fewer decoded objects are not worth a timer.
const SWEEP_MIN: usize = 32;
/// With this many waiting for a sweep, a read leaves its object at rest. A scheduler that starts reads all pods.
const NOTED_MAX: usize = 8192;
/// Of the objects that a watch has delivered, only about this many of the newest stay decoded.
pub(super) const DECODED_AT_ONCE_MAX: usize = 1024;
/// Objects that are put to rest at once: about a millisecond of work.
const BATCH: usize = 128;
/// A sweep forgets the known labels if there are more sets than this.
const KNOWN_LABELS_MAX: usize = 4096;

type Labels = BTreeMap<String, String>;
/// Pods of one template share their labels, and the base of their [`PodBytes`].
type KnownLabels = HashMap<Arc<Labels>, Arc<[u8]>>;

/// The name of a cached object. Clones share the text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ObjectName {
    /// Empty for cluster-scoped kinds.
    pub namespace: Arc<str>,
    pub name: Arc<str>,
}

impl ObjectName {
    #[must_use]
    pub fn new(namespace: &str, name: &str) -> Self {
        Self { namespace: namespace.into(), name: name.into() }
    }
}

#[derive(Default)]
pub(super) struct TypeMeta {
    pub(super) api_version: String,
    pub(super) kind: String,
}

pub(super) struct Cached {
    pub(super) name: ObjectName,
    type_meta: Arc<TypeMeta>,
    /// A pod always has it, metadata once it has rested.
    encoded: OnceLock<Encoded>,
    form: Mutex<Form>,
}

enum Encoded {
    /// Locked after the form.
    Pod(Mutex<PodBytes>),
    Metadata(Box<[u8]>),
}

#[derive(Clone)]
enum Form {
    /// A pod before [`Cached::check`].
    Unchecked,
    Decoded {
        entry: Arc<dyn AnyEntry>,
        was_read: bool,
    },
    Resting(Arc<Labels>),
}

/// Why an object stays decoded.
#[derive(PartialEq)]
enum InUse {
    Read,
    Held,
}

impl Cached {
    pub(super) fn new(name: ObjectName, type_meta: Arc<TypeMeta>, entry: Arc<dyn AnyEntry>) -> Arc<Self> {
        let form = Mutex::new(Form::Decoded { entry, was_read: false });
        Arc::new(Self { name, type_meta, encoded: OnceLock::new(), form })
    }

    /// The pod must pass [`Cached::check`] before it is read.
    pub(super) fn of_pod(name: ObjectName, type_meta: Arc<TypeMeta>, raw: &[u8]) -> Arc<Self> {
        let encoded = Encoded::Pod(Mutex::new(PodBytes::new(outline::without_managed_fields(raw)))).into();
        Arc::new(Self { name, type_meta, encoded, form: Mutex::new(Form::Unchecked) })
    }

    /// Decodes a new pod, unless another reflector has done so.
    pub(super) fn check(self: &Arc<Self>, decoded: &Decoded) -> Result<(), DecodeError> {
        let mut form = self.form.lock();
        if matches!(*form, Form::Unchecked) {
            *form = Form::Decoded { entry: self.try_decode()?, was_read: false };
            decoded.note_received(self);
        }
        Ok(())
    }

    pub(super) fn pod_bytes(&self) -> Option<Arc<[u8]>> {
        self.pod().map(|bytes| bytes.lock().get())
    }

    fn pod(&self) -> Option<&Mutex<PodBytes>> {
        if let Some(Encoded::Pod(bytes)) = self.encoded.get() { Some(bytes) } else { None }
    }

    /// Keeps the object decoded for some seconds, unless too many are.
    pub(super) fn read(self: &Arc<Self>, decoded: &Decoded) -> Arc<dyn AnyEntry> {
        let mut form = self.form.lock();
        if let Form::Decoded { entry, was_read } = &mut *form {
            *was_read = true;
            return entry.clone();
        }
        let entry = self.decode();
        if decoded.noted.lock().len() < NOTED_MAX {
            *form = Form::Decoded { entry: entry.clone(), was_read: true };
            decoded.note(self);
        }
        entry
    }

    /// As [`Cached::read`], but a resting object stays at rest.
    fn peek(&self) -> Arc<dyn AnyEntry> {
        let form = self.form.lock().clone();
        if let Form::Decoded { entry, .. } = form { entry } else { self.decode() }
    }

    /// Reads the object as the type that it is watched as, or as [`Partial`].
    pub(super) fn typed<E: Entry>(self: &Arc<Self>, decoded: &Decoded) -> Arc<E> {
        downcast(self.read_as(TypeId::of::<E>(), decoded))
    }

    fn read_as(self: &Arc<Self>, wanted: TypeId, decoded: &Decoded) -> Arc<dyn AnyEntry> {
        // The metadata of a pod is read without the rest.
        let pod = if wanted == TypeId::of::<Partial>() { self.pod_bytes() } else { None };
        match pod.as_deref().and_then(|bytes| proto::envelope::metadata(bytes).ok()) {
            Some(metadata) => self.partial(metadata),
            None => self.convert(self.read(decoded), wanted),
        }
    }

    fn convert(&self, entry: Arc<dyn AnyEntry>, wanted: TypeId) -> Arc<dyn AnyEntry> {
        if wanted == TypeId::of::<Partial>() && !is_partial(&*entry) {
            return self.partial(entry.object_meta().clone());
        }
        entry
    }

    fn partial(&self, metadata: ObjectMeta) -> Arc<dyn AnyEntry> {
        let TypeMeta { api_version, kind } = &*self.type_meta;
        Arc::new(Partial { api_version: api_version.clone(), kind: kind.clone(), metadata })
    }

    fn decode(&self) -> Arc<dyn AnyEntry> {
        self.try_decode().expect("the object was decoded before it entered the cache")
    }

    fn try_decode(&self) -> Result<Arc<dyn AnyEntry>, DecodeError> {
        match self.encoded.get().expect("an object that is not decoded is encoded") {
            Encoded::Pod(bytes) => {
                let bytes = bytes.lock().get();
                let mut pod = Pod::decode_slice(&bytes)?;
                shrink(&mut pod);
                Ok(Arc::new(pod))
            }
            Encoded::Metadata(bytes) => Ok(self.partial(ObjectMeta::decode(&bytes[..])?)),
        }
    }

    /// Neither decodes the object nor keeps it decoded.
    pub(super) fn has_labels(&self, are_wanted: &dyn Fn(&Labels) -> bool) -> bool {
        let form = self.form.lock().clone();
        match form {
            Form::Decoded { entry, .. } => are_wanted(&entry.object_meta().labels),
            Form::Resting(labels) => are_wanted(&labels),
            Form::Unchecked => false,
        }
    }

    /// Drops the decoded form of a pod or of metadata, unless a reader has it or had it since the last call.
    fn rest(&self, known_labels: &mut KnownLabels) -> Option<InUse> {
        let mut form = self.form.lock();
        let Form::Decoded { entry, was_read } = &mut *form else { return None };
        if self.pod().is_none() && !is_partial(&**entry) {
            return None;
        }
        if std::mem::take(was_read) {
            return Some(InUse::Read);
        }
        if Arc::strong_count(entry) > 1 {
            return Some(InUse::Held);
        }
        let meta = entry.object_meta();
        self.encoded.get_or_init(|| Encoded::Metadata(meta.encode_to_vec().into()));
        let known = known_labels.get_key_value(&meta.labels).map(|(labels, base)| (labels.clone(), base.clone()));
        let is_new = known.is_none();
        let (labels, base) = known.unwrap_or_else(|| (Arc::new(meta.labels.clone()), Arc::default()));
        let next_base = self.pod().and_then(|bytes| bytes.lock().compress(&base));
        if is_new || next_base.is_some() {
            known_labels.insert(labels.clone(), next_base.unwrap_or(base));
        }
        *form = Form::Resting(labels);
        None
    }

    /// As [`Cached::rest`], even after a recent read.
    fn rest_unless_held(&self, known_labels: &mut KnownLabels) {
        if self.rest(known_labels) == Some(InUse::Read) {
            self.rest(known_labels);
        }
    }
}

impl fmt::Display for Cached {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}/{}", self.type_meta.kind, self.name.namespace, self.name.name)
    }
}

fn is_partial(entry: &dyn AnyEntry) -> bool {
    (entry as &dyn Any).is::<Partial>()
}

fn downcast<E: Entry>(entry: Arc<dyn AnyEntry>) -> Arc<E> {
    Arc::<dyn Any + Send + Sync>::downcast(entry).expect("a slot keeps the type it was made with")
}

/// An object before or after a change. It is decoded at most once for all indices, aggregates and listeners.
pub(super) struct Version {
    pub(super) cached: Arc<Cached>,
    entry: OnceCell<Arc<dyn AnyEntry>>,
    partial: OnceCell<Arc<dyn AnyEntry>>,
}

impl Version {
    pub(super) fn new(cached: Arc<Cached>) -> Self {
        Self { cached, entry: OnceCell::new(), partial: OnceCell::new() }
    }

    fn entry(&self) -> &Arc<dyn AnyEntry> {
        self.entry.get_or_init(|| self.cached.peek())
    }

    pub(super) fn meta(&self) -> &ObjectMeta {
        self.entry().object_meta()
    }

    pub(super) fn typed<E: Entry>(&self) -> Arc<E> {
        downcast(self.entry_as(TypeId::of::<E>()))
    }

    fn entry_as(&self, wanted: TypeId) -> Arc<dyn AnyEntry> {
        if wanted != TypeId::of::<Partial>() {
            return self.entry().clone();
        }
        self.partial.get_or_init(|| self.cached.convert(self.entry().clone(), wanted)).clone()
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        if let (Some(one), Some(other)) = (self.cached.pod_bytes(), other.cached.pod_bytes()) {
            return one == other;
        }
        let (one, other) = (self.meta(), other.meta());
        one.uid == other.uid && one.resource_version == other.resource_version && !one.resource_version.is_empty()
    }

    /// Runs an index function, an aggregate or a listener, so that its panic does not end the watch.
    pub(super) fn contain(&self, work: &mut dyn FnMut()) {
        let _ = panics::contain(INFORMER, &self.cached, work);
    }
}

/// The objects that one reflector or its readers have decoded, and that can rest.
#[derive(Default)]
pub(super) struct Decoded {
    noted: Mutex<Vec<Weak<Cached>>>,
    /// A reader may hold these indefinitely, so they cause no sweep.
    held: Mutex<Vec<Weak<Cached>>>,
    is_worth_a_sweep: Notify,
    /// Locked before the form of any object.
    received: Mutex<Received>,
}

/// The newest objects from the watch.
#[derive(Default)]
struct Received {
    /// Oldest first.
    objects: Vec<Weak<Cached>>,
    /// The labels of resting objects.
    known_labels: KnownLabels,
}

impl Received {
    fn forget_unused(&mut self) {
        // A weak reference keeps the allocation of a replaced version.
        self.objects.retain(|object| object.strong_count() > 0);
        if self.known_labels.len() > KNOWN_LABELS_MAX {
            self.known_labels = KnownLabels::new();
        }
        self.known_labels.retain(|labels, _| Arc::strong_count(labels) > 1);
    }
}

impl Decoded {
    /// Notes an object from the watch, and puts the oldest to rest if there are too many. Replaced versions do not count.
    pub(super) fn note_received(&self, object: &Arc<Cached>) {
        self.note(object);
        let mut received = self.received.lock();
        let Received { objects, known_labels } = &mut *received;
        objects.push(Arc::downgrade(object));
        if objects.len() >= DECODED_AT_ONCE_MAX + BATCH {
            objects.retain(|object| object.strong_count() > 0);
            let surplus = objects.len().saturating_sub(DECODED_AT_ONCE_MAX);
            for oldest in objects.drain(..surplus).filter_map(|object| object.upgrade()) {
                oldest.rest_unless_held(known_labels);
            }
        }
    }

    fn note(&self, object: &Arc<Cached>) {
        let mut noted = self.noted.lock();
        noted.push(Arc::downgrade(object));
        if noted.len() == SWEEP_MIN {
            self.is_worth_a_sweep.notify_one();
        }
    }

    /// Puts unread objects to rest for as long as it is polled. It has no timer while few are decoded.
    pub(super) async fn keep_sweeping(&self) -> Infallible {
        loop {
            self.is_worth_a_sweep.notified().await;
            tokio::time::sleep(UNREAD).await;
            // Taken in batches, so that `drop` finds the others if this future is dropped.
            let mut left = self.begin_sweep();
            while left > 0 {
                let start = left.saturating_sub(BATCH);
                let batch: Vec<_> = self.held.lock().drain(start..left).collect();
                self.sweep(&batch, &mut self.received.lock().known_labels);
                left = start;
                tokio::task::yield_now().await;
            }
            self.held.lock().shrink_to_fit();
            self.received.lock().forget_unused();
        }
    }

    /// Moves all objects to `held`, and returns their number.
    fn begin_sweep(&self) -> usize {
        let noted = std::mem::take(&mut *self.noted.lock());
        let mut held = self.held.lock();
        held.extend(noted);
        held.len()
    }

    fn sweep(&self, objects: &[Weak<Cached>], known_labels: &mut KnownLabels) {
        for object in objects.iter().filter_map(Weak::upgrade) {
            match object.rest(known_labels) {
                Some(InUse::Read) => self.note(&object),
                Some(InUse::Held) => self.held.lock().push(Arc::downgrade(&object)),
                None => {}
            }
        }
    }
}

impl Drop for Decoded {
    /// Other reflectors may still have these pods.
    fn drop(&mut self) {
        let mut known_labels = KnownLabels::new();
        for object in self.noted.get_mut().iter().chain(self.held.get_mut().iter()).filter_map(Weak::upgrade) {
            object.rest_unless_held(&mut known_labels);
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::{
        Object,
        k8s::core::v1::{Container, PodSpec},
    };

    use super::*;
    use crate::reflector::{
        cache::{Cache, Caches},
        indexer::Indexer,
    };

    fn pod() -> Pod {
        let containers = vec![Container { name: "main".into(), ..Container::default() }];
        let mut pod = Pod { spec: Some(PodSpec { containers, ..PodSpec::default() }), ..Pod::default() };
        pod.meta_mut().labels.insert("app".into(), "web".into());
        pod
    }

    fn type_meta() -> Arc<TypeMeta> {
        Arc::new(TypeMeta { api_version: "v1".into(), kind: "Pod".into() })
    }

    fn cached(decoded: &Decoded) -> Arc<Cached> {
        let cached = Cached::of_pod(ObjectName::default(), type_meta(), &pod().encode_bytes());
        cached.check(decoded).unwrap();
        cached
    }

    fn resting_labels(cached: &Cached) -> Option<Arc<Labels>> {
        if let Form::Resting(labels) = &*cached.form.lock() { Some(labels.clone()) } else { None }
    }

    #[test]
    fn resting_pods_and_metadata_read_as_before() {
        let (decoded, partial) = (Decoded::default(), Partial::of(&Object::of(&pod())).unwrap());
        let whole = cached(&decoded);
        let metadata = Cached::new(ObjectName::default(), type_meta(), Arc::new(partial.clone()));
        for object in [&whole, &metadata] {
            object.rest(&mut KnownLabels::new());
            assert!(resting_labels(object).is_some());
            assert_eq!(*object.typed::<Partial>(&decoded), partial);
        }
        assert!(whole.has_labels(&|labels| labels["app"] == "web"));
        assert_eq!(*Version::new(whole.clone()).typed::<Pod>(), pod());
        assert!(resting_labels(&whole).is_some(), "only a read of the whole pod keeps it decoded");
        assert_eq!(*whole.typed::<Pod>(&decoded), pod());
        assert!(resting_labels(&whole).is_none());
    }

    #[test]
    fn handles_are_listed_and_filtered_without_decoding() {
        // Decoding these bytes would panic. The counter of decodes is shared with concurrent tests.
        let resting = Cached::of_pod(ObjectName::new("shop", "web"), type_meta(), &[0xff]);
        assert!(resting.try_decode().is_err());
        *resting.form.lock() = Form::Resting(Arc::new(Labels::from([("app".to_owned(), "web".to_owned())])));
        let (caches, mut indexer) = (Arc::new(Caches::default()), Indexer::default());
        indexer.insert(&resting, Vec::new());
        let slot = caches.indexers.write().add(indexer);
        let handles = Cache::<Pod>::new(caches, slot).handles_in("shop");
        assert_eq!(handles.len(), 1);
        assert_eq!(["web", "db"].map(|app| handles[0].has_labels(|labels| labels["app"] == app)), [true, false]);
    }

    #[test]
    fn a_scan_keeps_a_limited_number_of_pods_decoded() {
        let decoded = Decoded::default();
        // They rest when their first list is dropped.
        let pods: Vec<_> = (0..NOTED_MAX + 2).map(|_| cached(&Decoded::default())).collect();
        pods.iter().for_each(|pod| drop(pod.read(&decoded)));
        assert_eq!(pods.iter().filter(|pod| resting_labels(pod).is_some()).count(), 2);
    }

    #[test]
    fn only_the_newest_received_pods_and_held_ones_stay_decoded() {
        let decoded = Decoded::default();
        let (held, read) = (cached(&decoded), cached(&decoded));
        let _kept = held.read(&decoded);
        drop(read.read(&decoded));
        (0..2 * DECODED_AT_ONCE_MAX).for_each(|_| drop(cached(&decoded)));
        assert!(resting_labels(&read).is_none(), "replaced versions do not count");
        let pods: Vec<_> = (0..2 * DECODED_AT_ONCE_MAX).map(|_| cached(&decoded)).collect();
        let (labels, oldest) = (resting_labels(&read).unwrap(), &pods[..DECODED_AT_ONCE_MAX - BATCH]);
        assert!(oldest.iter().all(|pod| Arc::ptr_eq(&resting_labels(pod).unwrap(), &labels)));
        assert!(pods[DECODED_AT_ONCE_MAX..].iter().all(|pod| resting_labels(pod).is_none()));
        assert!(resting_labels(&held).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn pods_of_different_sweeps_share_one_base_until_they_are_deleted() {
        let (decoded, mut pods) = (Decoded::default(), Vec::new());
        for _ in 0..2 {
            pods.extend((0..SWEEP_MIN).map(|_| cached(&decoded)));
            let _ = tokio::time::timeout(UNREAD * 5, decoded.keep_sweeping()).await;
        }
        let base = Arc::downgrade(decoded.received.lock().known_labels.values().next().unwrap());
        assert_eq!(base.strong_count(), 2 * SWEEP_MIN + 1);
        for object in pods {
            assert_eq!(*Version::new(object).typed::<Pod>(), pod());
        }
        decoded.received.lock().forget_unused();
        assert_eq!(base.strong_count(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn unread_pods_rest_and_share_labels_and_held_ones_need_no_timer() {
        let decoded = Decoded::default();
        let pods: Vec<_> = (0..3 * BATCH).map(|_| cached(&decoded)).collect();
        let (held, unread) = pods.split_at(BATCH);
        let kept: Vec<_> = held.iter().map(|pod| pod.read(&decoded)).collect();
        let _ = tokio::time::timeout(UNREAD * 5, decoded.keep_sweeping()).await;
        let first = resting_labels(&unread[0]).unwrap();
        assert!(unread.iter().all(|pod| Arc::ptr_eq(&resting_labels(pod).unwrap(), &first)));
        assert!(held.iter().zip(&kept).all(|(pod, kept)| Arc::ptr_eq(&pod.read(&decoded), kept)));
        assert!(decoded.noted.lock().is_empty());
        drop(kept);
        drop(decoded);
        assert!(held.iter().all(|pod| resting_labels(pod).is_some()));
    }
}
