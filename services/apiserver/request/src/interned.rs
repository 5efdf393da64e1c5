//! Descriptions of custom resources that live as long as the process, like those of the built-in ones.
//!
//! Requests, watches and cached objects refer to them without counting references. Equal descriptions share one, so only
//! definitions with new names need memory: about 1 KiB each.

use std::{
    collections::{HashMap, HashSet},
    sync::LazyLock,
};

use parking_lot::RwLock;
use prost::Message;
use proto::{
    codec::{ResourceInfo, schema},
    schema::Resource,
};

use crate::{CUSTOM_ARM, GroupVersionKind};

#[derive(Default)]
struct Interned {
    /// By the encoded description.
    resources: HashMap<Vec<u8>, &'static ResourceInfo>,
    /// By the address of the description.
    kinds: HashMap<usize, GroupVersionKind>,
    texts: HashSet<&'static str>,
}

static INTERNED: LazyLock<RwLock<Interned>> = LazyLock::new(RwLock::default);

/// The description with these contents.
pub fn resource(resource: Resource) -> &'static ResourceInfo {
    let encoded = resource.encode_to_vec();
    if let Some(known) = INTERNED.read().resources.get(&encoded) {
        return known;
    }
    let mut interned = INTERNED.write();
    if let Some(known) = interned.resources.get(&encoded) {
        return known;
    }
    let message = schema().custom_object();
    let info: &'static ResourceInfo = Box::leak(Box::new(ResourceInfo { resource, message, arm: CUSTOM_ARM }));
    let api_version: &'static str = info.api_version().leak();
    let kind = GroupVersionKind { message, arm: CUSTOM_ARM, api_version, kind: &info.resource.kind };
    interned.kinds.insert(address(info), kind);
    interned.resources.insert(encoded, info);
    info
}

/// The kind of a custom resource's objects.
pub(crate) fn kind_of(resource: &ResourceInfo) -> GroupVersionKind {
    *INTERNED.read().kinds.get(&address(resource)).expect("all descriptions of custom resources are interned")
}

/// A text that stays: the versions in which objects were stored are few.
pub(crate) fn text(text: &str) -> &'static str {
    if let Some(known) = INTERNED.read().texts.get(text) {
        return known;
    }
    let kept: &'static str = text.to_owned().leak();
    INTERNED.write().texts.insert(kept);
    kept
}

fn address(resource: &ResourceInfo) -> usize {
    std::ptr::from_ref(resource).addr()
}
