//! [`Cached`]: an object in a cache. Pods and metadata that nobody has read for some seconds are kept encoded, in a tenth of the
//! memory, and are decoded for their next reader (design 0040).

use std::{
    any::Any,
    collections::{BTreeMap, HashSet, VecDeque},
    convert::Infallible,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use proto::{Kind, Object, k8s::core::v1::Pod};

use super::{entry::AnyEntry, shrink::shrink};
use crate::Partial;

/// An object is encoded after one to three times this long without a reader.
const UNREAD: Duration = Duration::from_secs(3);
/// Objects that are encoded at once: about a millisecond of work.
const BATCH: usize = 128;
const ENCODED_HERE: &str = "it was encoded from this type";

/// Those of this process.
pub(super) static DECODED: Decoded = Decoded::new();

type Labels = BTreeMap<String, String>;

pub(super) struct Cached {
    pub(super) namespace: Box<str>,
    pub(super) name: Box<str>,
    form: Mutex<Form>,
    noted_in: &'static Decoded,
}

enum Form {
    Decoded { entry: Arc<dyn AnyEntry>, was_read: bool },
    Encoded { bytes: Bytes, decode: Decode, labels: Arc<Labels> },
}

type Decode = fn(Bytes) -> Arc<dyn AnyEntry>;

/// The types of which a cluster has many objects, and few that are read at a time. Others stay decoded.
fn can_encode(entry: &dyn Any) -> bool {
    entry.is::<Pod>() || entry.is::<Partial>()
}

fn encode(entry: &dyn Any) -> Option<(Bytes, Decode)> {
    if let Some(pod) = entry.downcast_ref::<Pod>() {
        return Some((pod.encode_bytes(), decode_pod));
    }
    let Partial { api_version, kind, metadata } = entry.downcast_ref::<Partial>()?.clone();
    let object = Object { api_version, kind, metadata: Some(metadata), ..Object::default() };
    Some((object.encode_to_vec().into(), decode_partial))
}

fn decode_pod(bytes: Bytes) -> Arc<dyn AnyEntry> {
    let mut pod = Pod::decode_bytes(bytes).expect(ENCODED_HERE);
    shrink(&mut pod);
    Arc::new(pod)
}

fn decode_partial(bytes: Bytes) -> Arc<dyn AnyEntry> {
    let Object { api_version, kind, metadata, .. } = Object::decode(bytes).expect(ENCODED_HERE);
    Arc::new(Partial { api_version, kind, metadata: metadata.unwrap_or_default() })
}

impl Cached {
    pub(super) fn new(entry: Arc<dyn AnyEntry>, noted_in: &'static Decoded) -> Arc<Self> {
        let (meta, is_noted) = (entry.object_meta(), can_encode(&*entry));
        let (namespace, name) = (meta.namespace.as_str().into(), meta.name.as_str().into());
        let form = Mutex::new(Form::Decoded { entry, was_read: false });
        let cached = Arc::new(Self { namespace, name, form, noted_in });
        if is_noted {
            noted_in.note(&cached, Instant::now());
        }
        cached
    }

    /// The same `Arc` for as long as any reader has it.
    pub(super) fn read(self: &Arc<Self>) -> Arc<dyn AnyEntry> {
        let mut form = self.form.lock();
        let entry = match &mut *form {
            Form::Decoded { entry, was_read } => {
                *was_read = true;
                return entry.clone();
            }
            Form::Encoded { bytes, decode, .. } => decode(bytes.clone()),
        };
        *form = Form::Decoded { entry: entry.clone(), was_read: true };
        self.noted_in.note(self, Instant::now());
        entry
    }

    /// This is no read: it neither decodes the object nor keeps it decoded.
    pub(super) fn has_labels(&self, are_wanted: &dyn Fn(&Labels) -> bool) -> bool {
        let form = self.form.lock();
        match &*form {
            Form::Decoded { entry, .. } => {
                let entry = entry.clone();
                drop(form);
                are_wanted(&entry.object_meta().labels)
            }
            Form::Encoded { labels, .. } => {
                let labels = labels.clone();
                drop(form);
                are_wanted(&labels)
            }
        }
    }

    /// Encodes the object, unless a reader has it or had it since the last call. After `false` it is due again.
    fn encode_if_unread(&self, known_labels: &mut HashSet<Arc<Labels>>) -> bool {
        let mut form = self.form.lock();
        let Form::Decoded { entry, was_read } = &mut *form else { return true };
        if std::mem::take(was_read) || Arc::strong_count(entry) > 1 {
            return false;
        }
        let Some((bytes, decode)) = encode(&**entry) else { return true };
        let labels = known_labels.get(&entry.object_meta().labels).cloned().unwrap_or_else(|| {
            let labels = Arc::new(entry.object_meta().labels.clone());
            known_labels.insert(labels.clone());
            labels
        });
        *form = Form::Encoded { bytes, decode, labels };
        true
    }
}

/// Objects that are decoded and could be encoded, in the order in which they are looked at again.
pub(super) struct Decoded(Mutex<VecDeque<(Instant, Weak<Cached>)>>);

impl Decoded {
    const fn new() -> Self {
        Self(Mutex::new(VecDeque::new()))
    }

    fn note(&self, object: &Arc<Cached>, now: Instant) {
        self.0.lock().push_back((now + UNREAD, Arc::downgrade(object)));
    }

    /// Encodes unread objects for as long as it is polled.
    pub(super) async fn keep_encoding(&self) -> Infallible {
        loop {
            tokio::time::sleep(UNREAD).await;
            // Pods of one template have the same.
            let (now, mut known_labels) = (Instant::now(), HashSet::new());
            while self.encode_batch(now, &mut known_labels) {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Returns whether more may be due.
    fn encode_batch(&self, now: Instant, known_labels: &mut HashSet<Arc<Labels>>) -> bool {
        let due: Vec<Weak<Cached>> = {
            let mut noted = self.0.lock();
            let count = noted.iter().take(BATCH).take_while(|(due_at, _)| *due_at <= now).count();
            if noted.capacity() > 4 * noted.len() {
                let room = 2 * noted.len();
                noted.shrink_to(room);
            }
            noted.drain(..count).map(|(_, object)| object).collect()
        };
        for object in due.iter().filter_map(Weak::upgrade) {
            if !object.encode_if_unread(known_labels) {
                self.note(&object, now);
            }
        }
        due.len() == BATCH
    }
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{Container, PodSpec};

    use super::{super::entry::downcast, *};

    fn pod(name: &str) -> Pod {
        let containers = vec![Container { name: "main".into(), ..Container::default() }];
        let mut pod = Pod { spec: Some(PodSpec { containers, ..PodSpec::default() }), ..Pod::default() };
        pod.meta_mut().name = name.into();
        pod.meta_mut().labels.insert("app".into(), "web".into());
        pod
    }

    fn cached<const COUNT: usize>() -> (&'static Decoded, [Arc<Cached>; COUNT]) {
        let decoded: &Decoded = Box::leak(Box::new(Decoded::new()));
        (decoded, std::array::from_fn(|number| Cached::new(Arc::new(pod(&format!("web-{number}"))), decoded)))
    }

    fn encode_after(decoded: &Decoded, periods: u32) {
        let (now, mut known_labels) = (Instant::now() + UNREAD * periods, HashSet::new());
        while decoded.encode_batch(now, &mut known_labels) {}
    }

    fn encoded_labels(cached: &Cached) -> Option<Arc<Labels>> {
        if let Form::Encoded { labels, .. } = &*cached.form.lock() { Some(labels.clone()) } else { None }
    }

    #[test]
    fn an_unread_pod_is_encoded_and_reads_as_before_each_time() {
        let (decoded, [cached]) = cached();
        for periods in [1, 3] {
            encode_after(decoded, periods);
            encode_after(decoded, periods + 1);
            assert!(encoded_labels(&cached).is_some());
            assert_eq!(*downcast::<Pod>(cached.read()), pod("web-0"));
            assert!(encoded_labels(&cached).is_none());
        }
    }

    #[test]
    fn unread_metadata_is_encoded_and_reads_as_before() {
        let (decoded, []) = cached();
        let partial = Partial::of(&Object::of(&pod("web"))).unwrap();
        let cached = Cached::new(Arc::new(partial.clone()), decoded);
        encode_after(decoded, 1);
        assert!(encoded_labels(&cached).is_some());
        assert_eq!(*downcast::<Partial>(cached.read()), partial);
    }

    #[test]
    fn a_pod_stays_decoded_while_it_is_read_or_held() {
        let (decoded, [read, held, selected]) = cached();
        let kept = held.read();
        for periods in 1..=3 {
            drop(read.read());
            assert!(selected.has_labels(&|labels| labels["app"] == "web"));
            encode_after(decoded, periods);
            assert_eq!([&read, &held, &selected].map(|pod| encoded_labels(pod).is_some()), [false, false, true]);
        }
        assert!(Arc::ptr_eq(&kept, &held.read()));
    }

    #[test]
    fn pods_of_one_template_share_their_labels() {
        let (decoded, pods) = cached::<{ 2 * BATCH + 1 }>();
        encode_after(decoded, 1);
        let first = encoded_labels(&pods[0]).unwrap();
        assert!(pods.iter().all(|pod| Arc::ptr_eq(&encoded_labels(pod).unwrap(), &first)));
        assert!(decoded.0.lock().is_empty());
    }
}
