//! Objects for the tests of all layers.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use prost::Message;
use proto::{
    Kind, Resource,
    k8s::core::v1::{Container, Namespace, Pod, PodSpec},
};

use crate::StoredObject;

/// An object of a manifest.
pub fn from_yaml<K: Resource>(manifest: &str) -> K {
    let document = objects::yaml::parse(manifest, "manifest").unwrap().remove(0);
    let message = proto::codec::schema().message(K::MESSAGE).unwrap();
    let decoded = proto::codec::value_to_proto(message, &document.value).unwrap();
    assert_eq!(decoded.issues, []);
    K::decode(decoded.bytes.as_slice()).unwrap()
}

pub fn raw<K: Message>(object: &K) -> Bytes {
    object.encode_to_vec().into()
}

pub fn typed<K: Resource>(stored: &StoredObject) -> K {
    K::decode(stored.raw.clone()).unwrap()
}

pub fn pod(name: &str) -> Pod {
    let container = Container { name: "c".into(), image: "nginx:1".into(), ..Default::default() };
    named(
        "default",
        name,
        Pod { spec: Some(PodSpec { containers: vec![container], ..Default::default() }), ..Default::default() },
    )
}

pub fn named<K: Resource>(namespace: &str, name: &str, mut object: K) -> K {
    let meta = proto::Kind::meta_mut(&mut object);
    meta.namespace = namespace.into();
    meta.name = name.into();
    object
}

pub fn namespace(name: &str) -> Namespace {
    named("", name, Namespace::default())
}

pub fn names<K: Kind>(objects: &[K]) -> Vec<String> {
    objects.iter().map(|object| proto::Kind::meta(object).name.clone()).collect()
}
