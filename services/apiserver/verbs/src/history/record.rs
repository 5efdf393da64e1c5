//! Which writes are recorded, and what their records have.

use std::io::Read;

use apiserver_admission::decode::OBJECT_BYTES_MAX;
use apiserver_kinds::RegisteredResource;
use apiserver_request::{
    GroupVersionKind, protobuf_field,
    state::RequestState,
    status_error::{Result, StatusError},
};
use apiserver_storage::history::{ObjectKey, Row};
use bytes::Bytes;
use objects::{
    annotation, label,
    meta::{controller_of, is_deleting},
};
use prost::Message;
use proto::{
    codec::{ResourceInfo, proto_to_value},
    forestay::api::v1::{Change, Target, change::Operation},
    k8s::meta::v1::ObjectMeta,
};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::difference::difference;
use crate::{Api, version::Version};

const NEVER_RECORDED: [(&str, &str); 2] = [("", "events"), ("coordination.k8s.io", "leases")];
/// Nodes and controllers make these, though no controller owns them.
const MADE_BY_MACHINES: [(&str, &str); 8] = [
    ("", "nodes"),
    ("certificates.k8s.io", "certificatesigningrequests"),
    ("certificates.k8s.io", "podcertificaterequests"),
    ("networking.k8s.io", "ipaddresses"),
    ("resource.k8s.io", "resourceslices"),
    ("storage.k8s.io", "csinodes"),
    ("storage.k8s.io", "csistoragecapacities"),
    ("storage.k8s.io", "volumeattachments"),
];
/// Beginnings of the names of users that are no people.
const MACHINES: [&str; 4] = [SERVER, "system:kube-", "system:node:", "system:serviceaccount:"];
const SERVER: &str = "system:apiserver";
/// Metadata that the server and controllers keep.
const UNDECLARED: [&str; 4] = ["deletionGracePeriodSeconds", "deletionTimestamp", "finalizers", "generation"];
const MANAGED_FIELDS: &[u32] = &[1, 17];

/// The first byte of a record.
const PLAIN: u8 = 0;
const ZSTD: u8 = 1;
/// The store compresses smaller ones well enough.
const PLAIN_BYTES_MAX: usize = 4 << 10;
const UNPACKED_BYTES_MAX: usize = 8 << 20;

pub fn is_person(user: &str) -> bool {
    !MACHINES.iter().any(|prefix| user.starts_with(prefix))
}

/// Of such an object only the changes by people are recorded, so its past is not known.
pub fn is_made_by_machine(info: &ResourceInfo, meta: &ObjectMeta) -> bool {
    let resource = (info.resource.group.as_str(), info.resource.plural.as_str());
    // A StatefulSet or an operator would make its claims again, but empty.
    controller_of(meta).is_some_and(|owner| resource != ("", "persistentvolumeclaims") || owner.kind == "Pod")
        || MADE_BY_MACHINES.contains(&resource)
        || (resource == ("", "endpoints") && meta.labels.contains_key(label::ENDPOINTS_MANAGED_BY))
        || (resource == ("", "configmaps") && meta.name == "kube-root-ca.crt")
}

pub fn is_never_recorded(info: &ResourceInfo) -> bool {
    NEVER_RECORDED.contains(&(info.resource.group.as_str(), info.resource.plural.as_str()))
}

/// An object that is terminating counts as deleted.
fn is_recorded(info: &ResourceInfo, meta: &ObjectMeta, user: &str) -> bool {
    let is_pod = info.resource.group.is_empty() && info.resource.plural == "pods";
    !is_never_recorded(info)
        && !is_deleting(meta)
        && user != SERVER
        && (!is_made_by_machine(info, meta) || (is_person(user) && !is_pod))
}

/// What people declare of an encoded object without resourceVersion. It lacks apiVersion and kind.
pub fn declared(info: &ResourceInfo, raw: &[u8]) -> Result<Value> {
    let mut object = proto_to_value(info.message, &protobuf_field::without(raw, MANAGED_FIELDS), None)
        .map_err(StatusError::internal)?;
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|name, _| !["apiVersion", "kind", "status"].contains(&name.as_str()));
    }
    if let Some(meta) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        meta.retain(|name, _| !UNDECLARED.contains(&name.as_str()));
    }
    remove_annotations(&mut object, &[annotation::REVISION]);
    Ok(object)
}

pub fn remove_annotations(object: &mut Value, names: &[&str]) {
    let Some(meta) = object.get_mut("metadata").and_then(Value::as_object_mut) else { return };
    let Some(annotations) = meta.get_mut("annotations").and_then(Value::as_object_mut) else { return };
    annotations.retain(|name, _| !names.contains(&name.as_str()));
    if annotations.is_empty() {
        meta.shift_remove("annotations");
    }
}

/// Empties the values of a Secret, and returns their keys.
fn withhold(parts: [&mut Value; 2]) -> Vec<String> {
    let mut keys = Vec::new();
    for part in parts {
        // It repeats them.
        remove_annotations(part, &[annotation::LAST_APPLIED]);
        for (key, value) in part.get_mut("data").and_then(Value::as_object_mut).into_iter().flatten() {
            *value = "".into();
            keys.push(key.clone());
        }
    }
    keys.sort();
    keys.dedup();
    keys
}

pub fn target_of(object: &ObjectKey) -> Target {
    let ObjectKey { mut namespace, group, plural, name } = object.clone();
    if object.is("", "namespaces") {
        namespace.clear();
    }
    Target { group, resource: plural, namespace, name, ..Target::default() }
}

fn pack(change: &Change) -> Option<Vec<u8>> {
    let mut record = vec![PLAIN];
    change.encode(&mut record).ok()?;
    match record.len() {
        ..=PLAIN_BYTES_MAX => Some(record),
        UNPACKED_BYTES_MAX.. => None,
        // At this level the window has 2 MiB, so that `after` can refer to `before`.
        _ => Some([&[ZSTD], &zstd::bulk::compress(&record[1..], 3).ok()?[..]].concat()),
    }
}

/// A record that cannot be read gives what its key says.
pub fn unpack(row: &Row, record: &[u8]) -> Change {
    let unzip = |packed: &[u8]| {
        let mut plain = Vec::new();
        zstd::Decoder::new(packed).ok()?.take(UNPACKED_BYTES_MAX as u64).read_to_end(&mut plain).ok()?;
        Change::decode(&plain[..]).ok()
    };
    let stored = match record {
        [PLAIN, plain @ ..] => Change::decode(plain).ok(),
        [ZSTD, packed @ ..] => unzip(packed),
        _ => None,
    };
    let (revision, target) = (row.revision.unsigned_abs(), Some(target_of(&row.object)));
    Change { revision, time: row.time, target, ..stored.unwrap_or_default() }
}

impl Api {
    /// Key and record for the history, if this write belongs there. Without `new` it is a deletion. `written` is what the same write stores.
    pub(crate) fn record_change(
        &self,
        state: &RequestState,
        registered: &RegisteredResource,
        (old, new): (Option<Version<'_>>, Option<Version<'_>>),
        written: Option<&Bytes>,
    ) -> Result<Option<(String, Bytes)>> {
        let info = registered.info;
        let is_wanted =
            |one: &Version<'_>| !self.options.history.retention.is_zero() && is_recorded(info, one.meta, &state.user);
        let Some(Version { meta, .. }) = old.or(new).filter(is_wanted) else { return Ok(None) };
        let object = ObjectKey::new(&meta.namespace, &info.resource.group, &info.resource.plural, &meta.name);
        let (operation, (mut before, mut after)) = match (old, new) {
            (Some(old), Some(new)) => {
                (Operation::Update, difference(&declared(info, old.raw)?, &declared(info, new.raw)?))
            }
            (Some(old), None) => (Operation::Delete, (declared(info, old.raw)?, Value::Null)),
            (None, _) => (Operation::Create, (Value::Null, Value::Null)),
        };
        if operation == Operation::Update && before == after {
            return Ok(None);
        }
        let is_withheld = object.is("", "secrets") && !self.keeps_secret_values();
        if is_withheld && self.options.history.keeps_secret_values {
            state.notes.warn(
                "--history-secret-values has no effect until Secrets are encrypted: forestay keys rotate-encryption",
            );
        }
        let withheld_keys = if is_withheld { withhold([&mut before, &mut after]) } else { Vec::new() };
        let [before, after] = [before, after].map(|part| if part.is_null() { String::new() } else { part.to_string() });
        let GroupVersionKind { api_version, kind, .. } = GroupVersionKind::of(info);
        let (api_version, kind) = (api_version.to_owned(), kind.to_owned());
        let change = Change {
            operation: operation.into(),
            api_version,
            kind,
            before,
            after,
            withheld_keys,
            ..Change::default()
        };
        // Object and record must fit into one request to the store.
        Ok(Some(self.new_record(
            state,
            &object,
            change,
            OBJECT_BYTES_MAX.saturating_sub(written.map_or(0, Bytes::len)),
        )))
    }

    /// Adds who has made the change. Its fields are left out if it would be larger than `bytes_max`.
    pub(super) fn new_record(
        &self,
        state: &RequestState,
        object: &ObjectKey,
        change: Change,
        bytes_max: usize,
    ) -> (String, Bytes) {
        let author = &state.author;
        let impersonator = author.impersonator.as_ref().map(|login| login.user.clone()).unwrap_or_default();
        let change = Change { user: state.user.clone(), impersonator, program: author.program().to_owned(), ..change };
        let record =
            pack(&change).filter(|record| record.len() <= bytes_max.max(PLAIN_BYTES_MAX)).unwrap_or_else(|| {
                let (before, after, withheld_keys) = Default::default();
                pack(&Change { before, after, withheld_keys, too_large: true, ..change }).unwrap_or_default()
            });
        // With the user, so that nobody adds changes to the command of another.
        let digest = author.session().map(|session| Sha256::digest(format!("{}\n{session}", state.user)));
        let command = digest.and_then(|digest| digest.first_chunk().copied()).map_or(0, u64::from_be_bytes);
        (object.new_row(self.clock.now().as_millisecond(), record.len(), command), record.into())
    }

    pub(super) fn keeps_secret_values(&self) -> bool {
        self.options.history.keeps_secret_values && self.objects.store().encrypts("", "secrets")
    }
}
