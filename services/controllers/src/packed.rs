//! [`Packed`]: a cache entry for kinds that list pods, and are several times larger when decoded.

use std::{fmt, marker::PhantomData, sync::Arc};

use api_client::{Cache, Entry, Error, Reflector};
use proto::{Object, Resource, k8s::meta::v1::ObjectMeta};

/// An object of which only the metadata is decoded. The controllers share their caches, so if one watches a kind as `Packed`,
/// all must.
pub struct Packed<K> {
    pub metadata: ObjectMeta,
    body: Box<[u8]>,
    kind: PhantomData<fn() -> K>,
}

impl<K: Resource> Packed<K> {
    pub fn new(mut object: K) -> Self {
        let metadata = object.metadata_mut().take().unwrap_or_default();
        Self { metadata, body: object.encode_vec().into(), kind: PhantomData }
    }

    pub fn unpack(&self) -> Arc<K> {
        let mut object = K::decode_slice(&self.body).expect("`new` encoded these bytes");
        *object.metadata_mut() = Some(self.metadata.clone());
        Arc::new(object)
    }

    /// Compares everything except the metadata, without decoding. `object` must have no metadata.
    pub fn has_body(&self, object: &K) -> bool {
        object.encoded_len() == self.body.len() && *object.encode_vec() == *self.body
    }

    pub fn cache(caches: &Reflector) -> Cache<Self> {
        caches.entries(K::GROUP, K::PLURAL).expect("all controllers watch this kind as `Packed`")
    }
}

impl<K: Resource> Entry for Packed<K> {
    fn read(object: &Object) -> Result<Self, Error> {
        <K as Entry>::read(object).map(Self::new)
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

impl<K: Resource + fmt::Debug> fmt::Debug for Packed<K> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.unpack(), out)
    }
}

#[cfg(test)]
mod tests {
    use proto::k8s::discovery::v1::{Endpoint, EndpointSlice};

    use super::*;
    use crate::testing::named;

    #[test]
    fn packed_slice_is_small_and_unpacks_unchanged() {
        let mut slice: EndpointSlice = named("web");
        slice.endpoints = vec![Endpoint { addresses: vec!["10.0.0.1".into()], ..Endpoint::default() }; 100];
        let packed = Packed::<EndpointSlice>::read(&Object::of(&slice)).unwrap();
        assert!(packed.body.len() < size_of_val(slice.endpoints.as_slice()) / 10);
        assert_eq!(*packed.unpack(), slice);
    }

    #[test]
    fn bodies_of_equal_length_are_compared_by_content() {
        let body = |family: &str| EndpointSlice { address_type: family.into(), ..EndpointSlice::default() };
        let packed = Packed::new(EndpointSlice { address_type: "IPv4".into(), ..named("web") });
        assert_eq!(["IPv4", "IPv6", ""].map(|family| packed.has_body(&body(family))), [true, false, false]);
    }
}
