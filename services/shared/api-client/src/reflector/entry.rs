//! [`Entry`]: the types of objects that a cache can contain.

use std::{any::Any, fmt, sync::Arc};

use proto::{Kind, Object, forestay::api::v1::View, k8s::meta::v1::ObjectMeta};

use super::{shared, shrink::shrink};
use crate::{DynamicObject, Error, Partial, panics};

/// An object that a cache can contain.
pub trait Entry: Send + Sync + Sized + 'static {
    /// How much of an object is requested.
    const VIEW: View = View::Full;

    fn read(object: &Object) -> Result<Self, Error>;
    fn meta(&self) -> &ObjectMeta;

    /// The object for a cache. Other caches of the process may have the same one.
    ///
    /// # Errors
    /// Those of [`Entry::read`].
    fn read_shared(object: &Object) -> Result<Arc<Self>, Error> {
        Self::read(object).map(Arc::new)
    }
}

impl<K: Kind> Entry for K {
    /// Without managedFields, which would take much of the memory. An update without them keeps the stored ones.
    fn read(object: &Object) -> Result<Self, Error> {
        let mut decoded: K = object.decode_as()?;
        shrink(&mut decoded);
        Ok(decoded)
    }

    fn read_shared(object: &Object) -> Result<Arc<Self>, Error> {
        shared::get_or_decode(object, || Self::read(object).map(Arc::new))
    }

    fn meta(&self) -> &ObjectMeta {
        Kind::meta(self)
    }
}

impl Entry for Partial {
    const VIEW: View = View::Metadata;

    fn read(object: &Object) -> Result<Self, Error> {
        let mut partial = Self::of(object)?;
        partial.metadata.managed_fields = Vec::new();
        Ok(partial)
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

impl Entry for DynamicObject {
    fn read(object: &Object) -> Result<Self, Error> {
        let mut dynamic = Self::of(object)?;
        dynamic.metadata.managed_fields = Vec::new();
        Ok(dynamic)
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

/// Lists the values that an object has in an index.
pub(super) type IndexBy<E> = Box<dyn Fn(&E) -> Vec<String> + Send + Sync>;

/// An entry of any type: indexers hold these, so that their maps are compiled once and not for each kind.
pub(super) trait AnyEntry: Any + Send + Sync {
    fn object_meta(&self) -> &ObjectMeta;
    fn type_name(&self) -> &'static str;
}

impl<E: Entry> AnyEntry for E {
    fn object_meta(&self) -> &ObjectMeta {
        self.meta()
    }

    fn type_name(&self) -> &'static str {
        std::any::type_name::<E>()
    }
}

const SAME_TYPE: &str = "a slot keeps the type it was made with";

pub(super) fn downcast<E: Entry>(entry: Arc<dyn AnyEntry>) -> Arc<E> {
    Arc::<dyn Any + Send + Sync>::downcast(entry).expect(SAME_TYPE)
}

pub(super) fn for_any_entry<E: Entry>(by: IndexBy<E>) -> IndexBy<dyn AnyEntry> {
    Box::new(move |entry| by((entry as &dyn Any).downcast_ref().expect(SAME_TYPE)))
}

/// What panics of decoders, indices and listeners are counted as.
pub(super) const INFORMER: &str = "informer";

/// Runs an index function or a listener on an object, so that its panic does not end the watch.
pub(super) fn contain<T>(object: &dyn AnyEntry, work: impl FnOnce() -> T) -> Option<T> {
    panics::contain(INFORMER, Named(object), work).ok()
}

/// Shows an entry by type, namespace and name.
struct Named<'entry>(&'entry dyn AnyEntry);

impl fmt::Display for Named<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (path, meta) = (self.0.type_name(), self.0.object_meta());
        write!(f, "{} {}/{}", path.rsplit("::").next().unwrap_or(path), meta.namespace, meta.name)
    }
}
