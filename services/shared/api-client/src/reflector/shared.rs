//! Decoded objects that the caches of one process share.
//!
//! Controllers, scheduler and kubelet each have a watch, and get the same pods from it. The first one decodes an object; the
//! others find it here. An object lasts only as long as a cache or a reader has it.

use std::{
    any::Any,
    collections::HashMap,
    hash::{BuildHasher, Hash, Hasher, RandomState},
    sync::{Arc, LazyLock, Weak},
};

use parking_lot::Mutex;
use proto::Object;

/// Entries of dropped objects are removed after as many changes as a quarter of the table, and at least this many.
const CHANGES_MIN: usize = 256;

static OBJECTS: LazyLock<SharedObjects> = LazyLock::new(SharedObjects::default);

/// The decoded object with these bytes: one that the process has, or else that of `decode`.
pub(super) fn get_or_decode<T: Any + Send + Sync, E>(
    object: &Object,
    decode: impl FnOnce() -> Result<Arc<T>, E>,
) -> Result<Arc<T>, E> {
    OBJECTS.get_or_decode(object, decode)
}

/// As [`get_or_decode`], for a value that keeps its bytes: comparing them is cheaper than hashing them.
pub(super) fn get_or_create<T: Any + Send + Sync>(
    identity: &impl Hash,
    is_same: impl Fn(&T) -> bool,
    create: impl FnOnce() -> Arc<T>,
) -> Arc<T> {
    OBJECTS.get_or_create(identity, is_same, create)
}

/// Tells that a cache deletes an object. Its allocation lasts until its entry here is removed.
pub(super) fn count_deletion() {
    OBJECTS.table.lock().count_change();
    OBJECTS.encoded.lock().count_change();
}

/// 128 bits of a keyed hash: nobody can choose objects that have the same.
type Digest = (u64, u64);

#[derive(Default)]
struct SharedObjects {
    key: RandomState,
    table: Mutex<Table>,
    /// Pods have their own table, so that their number does not delay the release of large decoded objects.
    encoded: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    objects: HashMap<Digest, Weak<dyn Any + Send + Sync>>,
    /// The number of entries after the last removal of dropped objects.
    cleaned_len: usize,
    /// Insertions and deletions since then.
    changes: usize,
}

impl SharedObjects {
    fn get_or_create<T: Any + Send + Sync>(
        &self,
        identity: &impl Hash,
        is_same: impl Fn(&T) -> bool,
        create: impl FnOnce() -> Arc<T>,
    ) -> Arc<T> {
        let digest = (self.key.hash_one(identity), 0);
        let known = self.encoded.lock().get::<T>(digest);
        if let Some(known) = known.filter(|known| is_same(known)) {
            return known;
        }
        let created = create();
        let mut table = self.encoded.lock();
        table.get::<T>(digest).filter(|known| is_same(known)).unwrap_or_else(|| {
            table.insert(digest, &created);
            created
        })
    }

    fn get_or_decode<T: Any + Send + Sync, E>(
        &self,
        object: &Object,
        decode: impl FnOnce() -> Result<Arc<T>, E>,
    ) -> Result<Arc<T>, E> {
        let digest = self.digest(object);
        if let Some(known) = self.table.lock().get(digest) {
            return Ok(known);
        }
        let decoded = decode()?;
        let mut table = self.table.lock();
        // Another thread may have decoded it meanwhile.
        Ok(table.get(digest).unwrap_or_else(|| {
            table.insert(digest, &decoded);
            decoded
        }))
    }

    fn digest(&self, object: &Object) -> Digest {
        let mut hasher = self.key.build_hasher();
        hasher.write_u32(object.arm);
        hasher.write(&object.raw);
        hasher.write_u8(0);
        let first = hasher.finish();
        hasher.write_u8(1);
        (first, hasher.finish())
    }
}

impl Table {
    fn get<T: Any + Send + Sync>(&self, digest: Digest) -> Option<Arc<T>> {
        self.objects.get(&digest)?.upgrade()?.downcast().ok()
    }

    fn count_change(&mut self) {
        self.changes += 1;
        if self.changes >= (self.cleaned_len / 4).max(CHANGES_MIN) {
            self.objects.retain(|_, object| object.strong_count() > 0);
            (self.cleaned_len, self.changes) = (self.objects.len(), 0);
            self.objects.shrink_to(2 * self.cleaned_len.max(CHANGES_MIN));
        }
    }

    fn insert<T: Any + Send + Sync>(&mut self, digest: Digest, object: &Arc<T>) {
        self.count_change();
        let weak: Weak<T> = Arc::downgrade(object);
        self.objects.insert(digest, weak);
    }
}

#[cfg(test)]
mod tests {
    use proto::{Kind, k8s::core::v1::Pod};

    use super::*;

    fn read(shared: &SharedObjects, version: usize) -> Arc<Pod> {
        let mut pod = Pod::default();
        pod.meta_mut().resource_version = version.to_string();
        let object = Object::of(&pod);
        shared.get_or_decode(&object, || object.decode_as().map(Arc::new)).unwrap()
    }

    #[test]
    fn only_objects_with_the_same_bytes_are_shared() {
        let shared = SharedObjects::default();
        let (first, again, other) = (read(&shared, 1), read(&shared, 1), read(&shared, 2));
        assert!(Arc::ptr_eq(&first, &again));
        assert_eq!((&*first.meta().resource_version, &*other.meta().resource_version), ("1", "2"));
    }

    #[test]
    fn deleted_objects_are_freed_although_no_new_ones_come() {
        let shared = SharedObjects::default();
        let mut all: Vec<_> = (0..3_000).map(|version| read(&shared, version)).collect();
        while all.pop().is_some() {
            shared.table.lock().count_change();
        }
        assert!(shared.table.lock().objects.len() <= CHANGES_MIN);
    }

    #[test]
    fn objects_that_nobody_has_are_forgotten() {
        let shared = SharedObjects::default();
        let _pods: Vec<_> =
            (0..3_000_u32).map(|id| shared.get_or_create::<u32>(&id, |_| true, || Arc::new(id))).collect();
        let kept = read(&shared, 0);
        (1..10_000).for_each(|version| drop(read(&shared, version)));
        assert!(shared.table.lock().objects.len() <= CHANGES_MIN + 1);
        assert!(Arc::ptr_eq(&kept, &read(&shared, 0)));
    }
}
