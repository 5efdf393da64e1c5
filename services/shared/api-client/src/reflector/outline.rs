//! Reads the name of an encoded object and removes its `managedFields`, without decoding it.

use std::sync::Arc;

use prost::{
    bytes::BufMut,
    encoding::{self, DecodeContext, WireType},
};
use proto::Object;

/// The metadata is this field of every kind.
const METADATA: u32 = 1;
const NAME: u32 = 1;
const NAMESPACE: u32 = 3;
const UID: u32 = 5;
const RESOURCE_VERSION: u32 = 6;
const MANAGED_FIELDS: u32 = 17;

/// What identifies one version of an object.
#[derive(Default, Hash)]
pub(super) struct Identity<'a> {
    pub(super) namespace: &'a str,
    pub(super) name: &'a str,
    pub(super) uid: &'a str,
    resource_version: &'a str,
}

impl<'a> Identity<'a> {
    pub(super) fn of(object: &'a Object) -> Self {
        if let Some(meta) = &object.metadata {
            let (uid, resource_version) = (meta.uid.as_str(), meta.resource_version.as_str());
            return Self { namespace: &meta.namespace, name: &meta.name, uid, resource_version };
        }
        let mut identity = Self::default();
        for field in metadata_fields(&object.raw) {
            let text = match field.number {
                NAME => &mut identity.name,
                NAMESPACE => &mut identity.namespace,
                UID => &mut identity.uid,
                RESOURCE_VERSION => &mut identity.resource_version,
                _ => continue,
            };
            *text = std::str::from_utf8(field.content).unwrap_or_default();
        }
        identity
    }
}

/// Copies an object without its `managedFields`. The copy keeps no larger buffer alive.
pub(super) fn without_managed_fields(raw: &[u8]) -> Arc<[u8]> {
    let metadata_len: usize = metadata_fields(raw).map(|field| field.encoded.len()).sum();
    let other_len: usize = other_fields(raw).map(|field| field.encoded.len()).sum();
    let len = 1 + prost::length_delimiter_len(metadata_len) + metadata_len + other_len;
    // Converting a vector would allocate twice.
    let mut copy: Arc<[u8]> = std::iter::repeat_n(0_u8, len).collect();
    let mut rest: &mut [u8] = Arc::get_mut(&mut copy).expect("the copy is not shared yet");
    encoding::encode_key(METADATA, WireType::LengthDelimited, &mut rest);
    encoding::encode_varint(u64::try_from(metadata_len).unwrap_or(u64::MAX), &mut rest);
    metadata_fields(raw).chain(other_fields(raw)).for_each(|field| rest.put_slice(field.encoded));
    copy
}

/// Whether two objects have the same bytes, except for `managedFields`.
pub(super) fn is_same<'a>(one: &'a [u8], other: &'a [u8]) -> bool {
    let encoded = |field: Field<'a>| field.encoded;
    metadata_fields(one).map(encoded).eq(metadata_fields(other).map(encoded))
        && other_fields(one).map(encoded).eq(other_fields(other).map(encoded))
}

struct Field<'a> {
    /// 0 unless the field is length-delimited.
    number: u32,
    /// With key and length.
    encoded: &'a [u8],
    content: &'a [u8],
}

fn metadata_fields(raw: &[u8]) -> impl Iterator<Item = Field<'_>> {
    let metadata = fields(raw).filter(|field| field.number == METADATA);
    metadata.flat_map(|field| fields(field.content)).filter(|field| field.number != MANAGED_FIELDS)
}

fn other_fields(raw: &[u8]) -> impl Iterator<Item = Field<'_>> {
    fields(raw).filter(|field| field.number != METADATA)
}

/// A damaged remainder is returned as the last field, so that a copy fails to decode as well.
fn fields(mut rest: &[u8]) -> impl Iterator<Item = Field<'_>> {
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let field = first_field(rest).unwrap_or(Field { number: 0, encoded: rest, content: &[] });
        rest = &rest[field.encoded.len()..];
        Some(field)
    })
}

fn first_field(raw: &[u8]) -> Option<Field<'_>> {
    let mut rest = raw;
    let (number, wire_type) = encoding::decode_key(&mut rest).ok()?;
    if wire_type != WireType::LengthDelimited {
        encoding::skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
        return Some(Field { number: 0, encoded: &raw[..raw.len() - rest.len()], content: &[] });
    }
    let len = usize::try_from(encoding::decode_varint(&mut rest).ok()?).ok()?;
    let (content, rest) = rest.split_at_checked(len)?;
    Some(Field { number, encoded: &raw[..raw.len() - rest.len()], content })
}

#[cfg(test)]
mod tests {
    use proto::{
        Kind,
        k8s::{
            core::v1::{Pod, PodSpec},
            meta::v1::ManagedFieldsEntry,
        },
    };

    use super::*;

    #[test]
    fn copy_lacks_only_managed_fields_and_keeps_damage() {
        let mut pod = Pod { spec: Some(PodSpec { node_name: "n1".into(), ..PodSpec::default() }), ..Pod::default() };
        let meta = pod.meta_mut();
        (meta.namespace, meta.name, meta.generation) = ("shop".into(), "web".into(), 300);
        let expected = pod.encode_bytes();
        pod.meta_mut().managed_fields = vec![ManagedFieldsEntry::default(); 2];
        let object = Object::of(&pod);
        let identity = Identity::of(&object);
        assert_eq!((identity.namespace, identity.name), ("shop", "web"));
        assert_eq!(without_managed_fields(&object.raw)[..], expected[..]);
        assert!(is_same(&object.raw, &expected));
        for len in 0..object.raw.len() {
            let truncated = object.raw.slice(..len);
            assert!(!is_same(&truncated, &expected));
            let copy = without_managed_fields(&truncated);
            assert_eq!(Pod::decode_slice(&copy).is_ok(), Pod::decode_bytes(truncated).is_ok(), "{len}");
        }
    }
}
