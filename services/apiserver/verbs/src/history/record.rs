//! Which writes are recorded, and what their records have.

use std::{cell::Cell, io::Read};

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
    annotation, gateway, label,
    meta::{controller_of, is_deleting},
};
use prost::Message;
use proto::{
    codec::{ResourceInfo, proto_to_value},
    forestay::api::v1::{Change, OwnershipChange, Target, change::Operation},
    k8s::meta::v1::ObjectMeta,
};
use serde_json::Value;
use zstd::bulk::Compressor;

use super::{
    custom::extend_difference,
    difference::{difference, remove_annotations},
    helm_tag::{Tag, digest},
    owners::{UNDECLARED_ANNOTATIONS, ownership_change},
    secrets::withhold,
    writer::{SERVER, is_controller, is_person, is_state},
};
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
/// The cluster's controllers derive these from their owners.
const DERIVED: [(&str, &str); 6] = [
    ("", "pods"),
    ("apps", "controllerrevisions"),
    ("apps", "replicasets"),
    ("batch", "jobs"),
    ("discovery.k8s.io", "endpointslices"),
    ("resource.k8s.io", "resourceclaims"),
];
/// Metadata that the server and controllers keep.
const UNDECLARED: [&str; 4] = ["deletionGracePeriodSeconds", "deletionTimestamp", "finalizers", "generation"];
const MANAGED_FIELDS: &[u32] = &[1, 17];
/// The fields of a custom object other than its metadata.
const CUSTOM_JSON: &[u32] = &[2];

/// The first byte of a record.
const PLAIN: u8 = 0;
const ZSTD: u8 = 1;
/// The store compresses smaller ones well enough.
const PLAIN_BYTES_MAX: usize = 4 << 10;
const UNPACKED_BYTES_MAX: usize = 8 << 20;
/// A compressor grows with its input, so a thread does not keep it after a larger record.
const COMPRESSOR_REUSE_BYTES_MAX: usize = 64 << 10;

/// The changes that nodes and the cluster's controllers make to such an object are not recorded, so its past is not known.
pub fn is_made_by_machine(info: &ResourceInfo, meta: &ObjectMeta) -> bool {
    let resource = (info.resource.group.as_str(), info.resource.plural.as_str());
    let is_claim = resource == ("", "persistentvolumeclaims");
    controller_of(meta).is_some_and(|owner| DERIVED.contains(&resource) || (is_claim && owner.kind == "Pod"))
        || MADE_BY_MACHINES.contains(&resource)
        || (resource == ("", "endpoints") && meta.labels.contains_key(label::ENDPOINTS_MANAGED_BY))
        || (resource == ("", "configmaps") && meta.name == "kube-root-ca.crt")
}

pub fn is_never_recorded(info: &ResourceInfo) -> bool {
    NEVER_RECORDED.contains(&(info.resource.group.as_str(), info.resource.plural.as_str()))
}

fn is_recorded(info: &ResourceInfo, meta: &ObjectMeta, user: &str) -> bool {
    if is_never_recorded(info) || user == SERVER || user == gateway::CONTROLLER_USER {
        return false;
    }
    match (info.resource.group.as_str(), info.resource.plural.as_str()) {
        _ if !is_made_by_machine(info, meta) => true,
        ("", "pods") => false,
        resource if MADE_BY_MACHINES.contains(&resource) => is_person(user),
        _ => !is_controller(user),
    }
}

fn is_replication_step(old: &ObjectMeta, new: &ObjectMeta) -> bool {
    let [old, new] = [old, new].map(|meta| meta.annotations.get(annotation::REPLICATION));
    new.is_some() && old != new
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
    // Records of 0.3 lack these constants, and must compare equal to the same object today.
    if info.resource.group == "apps"
        && let Some(Value::Array(claims)) = object.pointer_mut("/spec/volumeClaimTemplates")
    {
        for claim in claims.iter_mut().filter_map(Value::as_object_mut) {
            claim.retain(|name, _| !["apiVersion", "kind"].contains(&name.as_str()));
        }
    }
    remove_annotations(&mut object, &UNDECLARED_ANNOTATIONS);
    Ok(object)
}

/// The fields before and after a change; null where the record has none.
pub fn parts_of(change: &Change) -> [Value; 2] {
    [&change.before, &change.after].map(|text| serde_json::from_str(text).unwrap_or_default())
}

fn set_parts(change: &mut Change, parts: [Value; 2]) {
    // Faster than `Display`, which passes every token through a formatter.
    let text = |part: &Value| serde_json::to_string(part).expect("a JSON value can be serialized");
    [change.before, change.after] = parts.map(|part| if part.is_null() { String::new() } else { text(&part) });
}

/// The last state of the object, if the change is a deletion.
pub fn deleted_object(change: &Change) -> Option<Value> {
    (change.operation() == Operation::Delete).then(|| serde_json::from_str(&change.before).ok()).flatten()
}

pub fn target_of(object: &ObjectKey) -> Target {
    let ObjectKey { mut namespace, group, plural, name } = object.clone();
    if object.is("", "namespaces") {
        namespace.clear();
    }
    Target { group, resource: plural, namespace, name, ..Target::default() }
}

fn compress(plain: &[u8]) -> Option<Vec<u8>> {
    thread_local!(static COMPRESSOR: Cell<Option<Compressor<'static>>> = const { Cell::new(None) });
    // At this level the window has 2 MiB, so that `after` can refer to `before`.
    let mut compressor = COMPRESSOR.take().or_else(|| Compressor::new(3).ok())?;
    let packed = compressor.compress(plain).ok()?;
    if plain.len() <= COMPRESSOR_REUSE_BYTES_MAX {
        COMPRESSOR.set(Some(compressor));
    }
    Some(packed)
}

fn pack(change: &Change) -> Option<Vec<u8>> {
    let mut record = Vec::with_capacity(1 + change.encoded_len());
    record.push(PLAIN);
    change.encode(&mut record).ok()?;
    match record.len() {
        ..=PLAIN_BYTES_MAX => Some(record),
        UNPACKED_BYTES_MAX.. => None,
        _ => Some([&[ZSTD], &compress(&record[1..])?[..]].concat()),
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
    let mut change = Change { revision, time: row.time, target, ..stored.unwrap_or_default() };
    // Clients of version 0.3 do not mark their undos.
    change.undo |= ["stay undo", "stay apply --wait"].contains(&change.program.as_str());
    // Version 0.3 stored the annotations of Secrets whose values it withheld.
    if !change.withheld_keys.is_empty() && !change.withheld_annotations {
        let mut parts = parts_of(&change);
        withhold(&mut change, &mut parts);
        set_parts(&mut change, parts);
    }
    change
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
        let Some(Version { meta, .. }) = old.into_iter().chain(new).find(is_wanted) else { return Ok(None) };
        // The deletion of a terminating object was recorded when it began.
        let terminating = is_deleting(meta);
        if terminating && new.is_none() {
            return Ok(None);
        }
        let object = ObjectKey::new(&meta.namespace, &info.resource.group, &info.resource.plural, &meta.name);
        // The undo of a claim needs the last owner of its volume, even if that changed after the volume's deletion began.
        if object.is("", "persistentvolumes")
            && !terminating
            && is_controller(&state.user)
            && old.zip(new).is_some_and(|(old, new)| is_replication_step(old.meta, new.meta))
        {
            return Ok(None);
        }
        let custom = old.and_then(|old| old.custom_fields).zip(new.and_then(|new| new.custom_fields));
        let (operation, (mut before, mut after)) = match (old, new) {
            (Some(old), Some(new)) if custom.is_some() => {
                let [old, new] = [old, new].map(|one| declared(info, &protobuf_field::without(one.raw, CUSTOM_JSON)));
                (Operation::Update, difference(&old?, &new?))
            }
            (Some(old), Some(new)) => {
                (Operation::Update, difference(&declared(info, old.raw)?, &declared(info, new.raw)?))
            }
            (Some(old), None) => (Operation::Delete, (declared(info, old.raw)?, Value::Null)),
            (None, Some(new)) if !is_person(&state.user) => {
                (Operation::Create, (Value::Null, declared(info, new.raw)?))
            }
            (None, _) => (Operation::Create, (Value::Null, Value::Null)),
        };
        let texts = custom
            .map(|(old, new)| [extend_difference(&mut before, old, new), extend_difference(&mut after, new, old)]);
        let is_unchanged = texts.as_ref().map_or_else(|| before == after, |[before, after]| before == after);
        let new_owners = new.map_or(&[][..], |new| &new.meta.managed_fields);
        let ownership = old.map(|old| ownership_change(&old.meta.managed_fields, new_owners));
        let changes_only_owners = || {
            let [old, new] = [old, new].map(|one| one.map(|one| protobuf_field::without(one.raw, MANAGED_FIELDS)));
            old == new && ownership != Some(OwnershipChange::default())
        };
        if operation == Operation::Update && is_unchanged && !changes_only_owners() {
            return Ok(None);
        }
        let is_withheld = object.is("", "secrets") && !self.keeps_secret_values();
        if is_withheld && self.options.history.keeps_secret_values {
            state.notes.warn(
                "--history-secret-values has no effect until Secrets are encrypted: run `forestay keys \
                 rotate-encryption`",
            );
        }
        let GroupVersionKind { api_version, kind, .. } = GroupVersionKind::of(info);
        let (api_version, kind) = (api_version.to_owned(), kind.to_owned());
        let restored_uid = (old.is_none() && object.is("", "namespaces")).then(|| self.restored_uid(state, meta));
        let mut change =
            Change { api_version, kind, terminating, restored_uid, ownership, ..change_by(state, operation) };
        let is_state = is_state(&object, &change, [&before, &after], controller_of(meta).is_some());
        if let Some(texts) = texts {
            [change.before, change.after] = texts;
        } else if operation != Operation::Create {
            let mut parts = [before, after];
            if is_withheld {
                withhold(&mut change, &mut parts);
            }
            set_parts(&mut change, parts);
        }
        // Object and record must fit into one request to the store.
        let bytes_max = OBJECT_BYTES_MAX.saturating_sub(written.map_or(0, Bytes::len));
        let tag = Tag::of_write(state, &object, [old, new].map(|one| one.map(|one| one.meta)));
        Ok(Some(self.new_record(state, &object, change, is_state, tag, bytes_max)))
    }

    /// The owners, and then the fields of the change, are left out if its record would be larger than `bytes_max`.
    pub(super) fn new_record(
        &self,
        state: &RequestState,
        object: &ObjectKey,
        mut change: Change,
        is_state: bool,
        tag: Option<Tag>,
        bytes_max: usize,
    ) -> (String, Bytes) {
        let fitting = |change: &Change| pack(change).filter(|record| record.len() <= bytes_max.max(PLAIN_BYTES_MAX));
        let record = fitting(&change).or_else(|| change.ownership.take().and_then(|_| fitting(&change)));
        let record = record.unwrap_or_else(|| {
            let (before, after, withheld_keys) = Default::default();
            pack(&Change { before, after, withheld_keys, too_large: true, ..change }).unwrap_or_default()
        });
        // With the user, so that nobody adds changes to the command of another.
        let command = state.author.session().map_or(0, |session| digest(&state.user, session));
        let tag = tag.map(|tag| tag.to_string()).unwrap_or_default();
        let key = object.new_row(self.clock.now().as_millisecond(), record.len(), command, is_state, &tag);
        self.history_growth.add(key.len() + record.len(), self.options.history);
        (key, record.into())
    }

    pub(super) async fn change_of(&self, row: &Row) -> Result<Change> {
        let record = self.objects.history_records(std::slice::from_ref(row)).next().await?;
        Ok(unpack(row, &record.map(|(_, record)| record).unwrap_or_default()))
    }

    /// The rows of one object, oldest first.
    pub(super) async fn rows_of(&self, object: &ObjectKey, revision: i64) -> Result<Vec<Row>> {
        let mut rows = self.objects.history_rows(&object.prefix(), revision).filter(|_| true).await?;
        rows.sort_unstable_by_key(|row| row.revision);
        Ok(rows)
    }
}

/// A change by the sender of a request.
pub fn change_by(state: &RequestState, operation: Operation) -> Change {
    let impersonator = state.author.impersonator.as_ref().map(|login| login.user.clone()).unwrap_or_default();
    let (user, program) = (state.user.clone(), state.author.program().to_owned());
    Change { operation: operation.into(), user, impersonator, program, undo: state.author.is_undo, ..Change::default() }
}
