//! A node's update of its own Lease that changes only `renewTime` is spliced into the stored bytes (design 0078).

use apiserver_request::{
    StoredObject, Target,
    protobuf_field::{
        FieldValue,
        Mask::{self, Except, Nothing, Part, Whole},
        field, messages, select, splice, text,
    },
    state::RequestState,
};
use apiserver_storage::Entry;
use model::managed_fields::{FieldSet, PathElement, RESTORING_MANAGER, Writer};
use prost::{Message, encoding::message};
use proto::{k8s::meta::v1::MicroTime, wire};

use super::{
    Api,
    field_numbers::{
        fields_v1,
        lease::{METADATA, SPEC},
        lease_spec::{LEASE_DURATION_SECONDS, RENEW_TIME},
        managed,
        meta::{DELETION_TIMESTAMP, MANAGED_FIELDS, RESOURCE_VERSION},
    },
    stored::{to_storage, written_object},
};
use crate::heartbeats::LeaseUpdate;

/// The path to the JSON in an entry of `managedFields`.
const ENTRY_FIELDS: [u32; 2] = [managed::FIELDS_V1, fields_v1::RAW];
const ENTRY_IDENTITY: [u32; 5] =
    [managed::MANAGER, managed::OPERATION, managed::API_VERSION, managed::FIELDS_TYPE, managed::SUBRESOURCE];

const UNCHANGED: Mask = Except(&[
    (METADATA, Except(&[(RESOURCE_VERSION, Nothing), (MANAGED_FIELDS, Nothing)])),
    (SPEC, Except(&[(RENEW_TIME, Nothing)])),
]);
const TIMES: Mask = Part(&[
    (METADATA, Part(&[(MANAGED_FIELDS, Part(&[(managed::TIME, Whole)]))])),
    (SPEC, Part(&[(RENEW_TIME, Whole)])),
]);

impl Api {
    /// Answers an authorized update if it is a renewal that can be deferred. After `None` the update takes the general path.
    pub(super) fn renew_node_lease(
        &self,
        state: &RequestState,
        target: &Target<'_>,
        sent: &[u8],
        writer: &Writer<'_>,
    ) -> Option<StoredObject> {
        let heartbeats = &self.options.heartbeats;
        let entry = heartbeats.own_lease(&state.user, target)?;
        if state.staged.is_active() || self.admission.dynamic.may_match(target) {
            return None;
        }
        let FieldValue::Number(seconds) = field(&entry.raw, &[SPEC, LEASE_DURATION_SECONDS])? else { return None };
        let (raw, renew_time) = renewed(&entry, sent, writer)?;
        let value = to_storage(target.resource, &raw).ok()?;
        let update =
            LeaseUpdate { revision: entry.revision, value, renew_time, duration_seconds: seconds.try_into().ok()? };
        let object = written_object(target.resource, raw, entry.revision).ok()?;
        heartbeats.defer_renewal(target.name, update).then(|| {
            self.metrics.deferred_heartbeats.inc();
            object
        })
    }
}

/// The Lease to store and its `renewTime`, if the update changes nothing else.
fn renewed(stored: &Entry, sent: &[u8], writer: &Writer<'_>) -> Option<(Vec<u8>, MicroTime)> {
    let time = renew_time(sent)?;
    let is_renewal = text(sent, &[METADATA, RESOURCE_VERSION]) == stored.revision.to_string()
        && time != renew_time(&stored.raw)?
        && field(sent, &[METADATA, DELETION_TIMESTAMP]).is_none()
        && select(sent, UNCHANGED) == select(&stored.raw, UNCHANGED)
        && keeps_ownership(&stored.raw, sent, writer);
    if !is_renewal {
        return None;
    }
    let mut times = Vec::with_capacity(64);
    message::encode(managed::TIME, &writer.now, &mut times);
    wire::wrap(MANAGED_FIELDS, 0, &mut times);
    wire::wrap(METADATA, 0, &mut times);
    let spec = times.len();
    message::encode(RENEW_TIME, &time, &mut times);
    wire::wrap(SPEC, spec, &mut times);
    Some((splice(&stored.raw, &times, TIMES), time))
}

fn renew_time(lease: &[u8]) -> Option<MicroTime> {
    let FieldValue::Bytes(time) = field(lease, &[SPEC, RENEW_TIME])? else { return None };
    MicroTime::decode(time).ok().filter(|time| *time != MicroTime::default())
}

/// Whether the writer is the only manager, already owns `renewTime`, and sends no other owners.
fn keeps_ownership(stored: &[u8], sent: &[u8], writer: &Writer<'_>) -> bool {
    let ([Some(entry), None], [sent, None]) = (first_entries(stored), first_entries(sent)) else { return false };
    let Some(FieldValue::Bytes(owned)) = field(entry, &ENTRY_FIELDS) else { return false };
    let is_own = |entry: &[u8]| {
        ENTRY_IDENTITY.map(|number| text(entry, &[number]))
            == [writer.manager, "Update", writer.api_version, "FieldsV1", ""]
            && field(entry, &ENTRY_FIELDS) == Some(FieldValue::Bytes(owned))
    };
    writer.manager != RESTORING_MANAGER
        && is_own(entry)
        && sent.is_none_or(is_own)
        && FieldSet::from_json(owned).is_ok_and(|owned| owned.contains(&["spec", "renewTime"].map(PathElement::field)))
}

fn first_entries(lease: &[u8]) -> [Option<&[u8]>; 2] {
    let mut entries = messages(lease, METADATA).flat_map(|metadata| messages(metadata, MANAGED_FIELDS));
    [entries.next(), entries.next()]
}
