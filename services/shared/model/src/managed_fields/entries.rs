//! Who owns which fields: the entries of `metadata.managedFields`.

use std::{collections::HashMap, fmt};

use proto::k8s::meta::v1::{FieldsV1, ManagedFieldsEntry, Time};
use smallvec::SmallVec;

use super::{element::PathElement, json::has_only_top_fields, set::FieldSet};

/// Updates are remembered for so many managers; older ones share an entry.
const UPDATE_MANAGERS_MAX: usize = 10;
const OLD_UPDATES_MANAGER: &str = "ancient-changes";
const APPLY: &str = "Apply";
const UPDATE: &str = "Update";
const FIELDS_TYPE: &str = "FieldsV1";

/// Who writes: what managedFields records beside the fields.
#[derive(Clone, Copy, Debug)]
pub struct Writer<'a> {
    /// "kubectl", "kube-controller-manager"
    pub manager: &'a str,
    /// The version that the fields are named in: "apps/v1".
    pub api_version: &'a str,
    /// "status", "scale" or empty.
    pub subresource: &'a str,
    pub now: Time,
}

/// One entry, decoded. It is identified by its name, operation and subresource; that of updates by its version, too.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Manager<'a> {
    pub name: &'a str,
    pub is_applied: bool,
    pub api_version: &'a str,
    pub subresource: &'a str,
    pub time: Option<Time>,
    pub fields: FieldSet<'a>,
    /// The set as it was stored, as long as it has not changed.
    stored: Option<&'a [u8]>,
    /// The stored set is not empty, but was not parsed into `fields`.
    pub is_skipped: bool,
}

impl<'a> Manager<'a> {
    pub fn new(writer: &Writer<'a>, is_applied: bool, fields: FieldSet<'a>) -> Self {
        Self {
            name: writer.manager,
            is_applied,
            api_version: writer.api_version,
            subresource: writer.subresource,
            time: Some(writer.now),
            fields,
            stored: None,
            is_skipped: false,
        }
    }

    pub fn owns_fields(&self) -> bool {
        self.is_skipped || !self.fields.is_empty()
    }

    pub fn set_fields(&mut self, fields: FieldSet<'a>) {
        self.fields = fields;
        self.stored = None;
    }

    /// Saves encoding the fields again. `json` must be their [`FieldSet::to_json`].
    pub fn with_json(self, json: &'a [u8]) -> Self {
        Self { stored: Some(json), ..self }
    }

    /// Whether this is the entry of a writer.
    pub fn is(&self, writer: &Writer<'_>, is_applied: bool) -> bool {
        self.name == writer.manager
            && self.subresource == writer.subresource
            && self.is_applied == is_applied
            && (is_applied || self.api_version == writer.api_version)
    }

    /// Removes the fields that others have written or removed.
    pub fn release(&mut self, written: &FieldSet<'_>, removed: &FieldSet<'_>) {
        if self.fields.intersects(written) || self.fields.intersects(removed) {
            self.set_fields(self.fields.difference(written).difference(removed));
        }
    }

    fn decode(entry: &'a ManagedFieldsEntry, is_skipped: bool) -> Result<Self, String> {
        let is_applied = match entry.operation.as_str() {
            APPLY => true,
            UPDATE => false,
            _ => return Err("operation must be `Apply` or `Update`".to_owned()),
        };
        if entry.api_version.is_empty() {
            return Err("apiVersion must not be empty".to_owned());
        }
        if entry.fields_type != FIELDS_TYPE {
            return Err(format!("invalid fieldsType {:?}", entry.fields_type));
        }
        let stored = entry.fields_v1.as_ref().map_or(&b"{}"[..], |fields| &fields.raw);
        let fields = if is_skipped { Ok(FieldSet::default()) } else { FieldSet::from_json(stored) };
        let fields = fields.map_err(|error| format!("invalid fieldsV1: {error}"))?;
        Ok(Self {
            name: &entry.manager,
            is_applied,
            api_version: &entry.api_version,
            subresource: &entry.subresource,
            time: entry.time,
            fields,
            stored: Some(stored),
            is_skipped,
        })
    }

    fn encode(&self) -> ManagedFieldsEntry {
        ManagedFieldsEntry {
            manager: self.name.to_owned(),
            operation: if self.is_applied { APPLY } else { UPDATE }.to_owned(),
            api_version: self.api_version.to_owned(),
            time: self.time,
            fields_type: FIELDS_TYPE.to_owned(),
            fields_v1: Some(FieldsV1 { raw: self.stored.map_or_else(|| self.fields.to_json(), <[u8]>::to_vec) }),
            subresource: self.subresource.to_owned(),
        }
    }

    fn seconds(&self) -> i64 {
        self.time.map_or(0, |time| time.seconds)
    }
}

/// As in conflicts: `"kubelet" with subresource "status" using v1`.
impl fmt::Display for Manager<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.name)?;
        if !self.subresource.is_empty() {
            write!(f, " with subresource {:?}", self.subresource)?;
        }
        if self.is_applied { Ok(()) } else { write!(f, " using {}", self.api_version) }
    }
}

/// # Errors
/// Why an entry is invalid.
pub(super) fn decode(entries: &[ManagedFieldsEntry]) -> Result<Vec<Manager<'_>>, String> {
    entries.iter().map(|entry| Manager::decode(entry, false)).collect()
}

/// Like [`decode`], but returns the applier's entry separately. Its set is skipped if it equals `declared`.
pub(super) fn decode_for_apply<'a>(
    entries: &'a [ManagedFieldsEntry],
    writer: &Writer<'_>,
    declared: &[u8],
) -> Result<(Option<Manager<'a>>, Vec<Manager<'a>>), String> {
    let (mut own, mut others) = (None, Vec::with_capacity(entries.len() + 1));
    for entry in entries {
        if own.is_none() && Manager::decode(entry, true)?.is(writer, true) {
            let is_same = entry.fields_v1.as_ref().is_some_and(|fields| fields.raw == declared);
            own = Some(Manager::decode(entry, is_same)?);
        } else {
            others.push(Manager::decode(entry, false)?);
        }
    }
    Ok((own, others))
}

/// Like [`decode`], but skips the sets that an update of the `changed` paths cannot affect. For example, a status update skips the
/// owners of the spec.
pub(super) fn decode_affected<'a>(
    entries: &'a [ManagedFieldsEntry],
    changed: [&FieldSet<'_>; 2],
    writer: &Writer<'_>,
) -> Result<Vec<Manager<'a>>, String> {
    let is_unchanged = |name: &str| changed.iter().all(|set| set.node(&PathElement::field(name)).is_none());
    let is_skipped = |entry: &ManagedFieldsEntry| {
        // Beyond this number, old sets are merged.
        entries.len() < UPDATE_MANAGERS_MAX
            && (entry.manager != writer.manager || entry.subresource != writer.subresource)
            && entry.fields_v1.as_ref().is_some_and(|fields| has_only_top_fields(&fields.raw, is_unchanged))
    };
    entries.iter().map(|entry| Manager::decode(entry, is_skipped(entry))).collect()
}

/// The entries to store, in Kubernetes' order.
pub(super) fn encode(managers: &[Manager<'_>]) -> Vec<ManagedFieldsEntry> {
    let mut managers: SmallVec<[&Manager<'_>; 8]> = managers.iter().filter(|manager| manager.owns_fields()).collect();
    managers.sort_by_key(|manager| {
        (!manager.is_applied, manager.seconds(), manager.name, manager.api_version, manager.subresource)
    });
    managers.into_iter().map(Manager::encode).collect()
}

/// Whether a client asks to forget all owners: by a list with one empty entry.
pub fn is_reset(entries: &[ManagedFieldsEntry]) -> bool {
    matches!(entries, [only] if *only == ManagedFieldsEntry::default())
}

/// Whether the entries can be read, and there are any.
pub fn are_valid(entries: &[ManagedFieldsEntry]) -> bool {
    !entries.is_empty() && decode(entries).is_ok()
}

/// Whether two lists differ in nothing but times.
pub fn are_equal_but_for_times(entries: &[ManagedFieldsEntry], others: &[ManagedFieldsEntry]) -> bool {
    fn untimed(entry: &ManagedFieldsEntry) -> ([&String; 5], &Option<FieldsV1>) {
        let ManagedFieldsEntry { manager, operation, api_version, time: _, fields_type, fields_v1, subresource } =
            entry;
        ([manager, operation, api_version, fields_type, subresource], fields_v1)
    }
    entries.len() == others.len() && entries.iter().zip(others).all(|(a, b)| untimed(a) == untimed(b))
}

/// Unites the oldest updates, one entry per version, until few enough managers are left.
pub(super) fn unite_old_updates(managers: &mut Vec<Manager<'_>>) {
    let mut updates: SmallVec<[usize; 16]> = (0..managers.len()).filter(|at| !managers[*at].is_applied).collect();
    let mut surplus = updates.len().saturating_sub(UPDATE_MANAGERS_MAX);
    if surplus == 0 {
        return;
    }
    updates.sort_by_key(|at| {
        let manager = &managers[*at];
        (manager.seconds(), manager.name, manager.api_version, manager.subresource)
    });
    // The shared entry of a version is the present one. Without one, the oldest becomes it, once there is a second.
    let is_shared = |at: &&usize| managers[**at].name == OLD_UPDATES_MANAGER && managers[**at].subresource.is_empty();
    let mut shared: HashMap<&str, usize> =
        updates.iter().filter(is_shared).map(|at| (managers[*at].api_version, *at)).collect();
    let mut is_united = vec![false; managers.len()];
    let mut united: HashMap<usize, Vec<usize>> = HashMap::new();
    for at in updates {
        if surplus == 0 {
            break;
        }
        let into = *shared.entry(managers[at].api_version).or_insert(at);
        if into == at {
            continue;
        }
        let time = managers[at].time;
        let target = &mut managers[into];
        (target.name, target.subresource, target.time) = (OLD_UPDATES_MANAGER, "", time);
        united.entry(into).or_insert_with(|| vec![into]).push(at);
        is_united[at] = true;
        surplus -= 1;
    }
    for (into, parts) in united {
        let fields = FieldSet::union_of(parts.iter().map(|at| &managers[*at].fields));
        managers[into].set_fields(fields);
    }
    let mut is_united = is_united.into_iter();
    managers.retain(|_| !is_united.next().unwrap_or_default());
}
