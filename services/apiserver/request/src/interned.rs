//! Descriptions of kinds and resources that live as long as the process, custom ones like built-in ones.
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
    codec::{MessageId, ResourceInfo, schema},
    schema::Resource,
};

/// The field number of custom objects in `forestay.api.v1.Object`. All custom resources have it.
pub const CUSTOM_ARM: u32 = 9;

/// An API kind and its message in the protobuf schema.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct GroupVersionKind {
    pub message: MessageId,
    /// Its field number in the oneof of `forestay.api.v1.Object`.
    pub arm: u32,
    /// "v1", "apps/v1"
    pub api_version: &'static str,
    /// "Pod"
    pub kind: &'static str,
}

impl GroupVersionKind {
    /// Looks a kind up by its field number in the oneof of `forestay.api.v1.Object`.
    pub fn by_field_number(arm: u32) -> Option<Self> {
        static FORMS: LazyLock<Vec<Option<GroupVersionKind>>> = LazyLock::new(|| {
            let last = proto::ARMS.iter().map(|(arm, ..)| *arm).max().unwrap_or(0);
            let mut forms = vec![None; last as usize + 1];
            for (arm, message, api_version, kind) in proto::ARMS {
                let message = proto::codec::schema().message(message);
                forms[*arm as usize] =
                    message.map(|message| GroupVersionKind { message, arm: *arm, api_version, kind });
            }
            forms
        });
        FORMS.get(arm as usize).copied().flatten()
    }

    /// The kind of a stored object. One of a custom resource may be in another version than is stored now.
    pub fn of_stored(resource: &ResourceInfo, api_version: &str) -> Self {
        let kind = Self::of(resource);
        if resource.arm != CUSTOM_ARM || kind.api_version == api_version {
            return kind;
        }
        Self { api_version: text(api_version), ..kind }
    }

    /// The kind of a resource's objects.
    pub fn of(resource: &ResourceInfo) -> Self {
        if resource.arm == CUSTOM_ARM {
            return kind_of(resource);
        }
        Self::by_field_number(resource.arm).expect("Object has a field for the kind of every resource")
    }
}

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
