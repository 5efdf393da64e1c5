//! Records how a write changed `metadata.managedFields`, and reverts that. Pure. See docs/design/0067.

use std::{collections::BTreeMap, sync::LazyLock};

use model::managed_fields::{Changes, FieldSet, RESTORING_MANAGER, are_equal_but_for_times};
use objects::{annotation, gateway};
use proto::{
    forestay::api::v1::{Change, OwnershipChange, change::Operation},
    k8s::meta::v1::{FieldsV1, ManagedFieldsEntry, Time},
};
use serde_json::{Value, json};

/// Annotations that the history does not record.
pub const UNDECLARED_ANNOTATIONS: [&str; 6] = [
    annotation::REVISION,
    annotation::RESTORED_FROM,
    gateway::REPORT_ANNOTATION,
    annotation::REPLICATION,
    annotation::REPLICATION_DISCARDED,
    annotation::REPLICATION_STORE,
];
const APPLY: &str = "Apply";
const UPDATE: &str = "Update";
const FIELDS_TYPE: &str = "FieldsV1";

type Fields = FieldSet<'static>;
type ByManager<'a> = BTreeMap<Manager, (FieldSet<'a>, Option<Time>)>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Manager {
    operation: String,
    name: String,
    api_version: String,
    subresource: String,
}

impl Manager {
    fn new(operation: &str, name: &str, api_version: &str) -> Self {
        Self {
            operation: operation.into(),
            name: name.into(),
            api_version: api_version.into(),
            subresource: String::new(),
        }
    }
}

/// The fields of each manager, and the time of its last write.
#[derive(Clone, Debug, Default)]
pub struct Owners(ByManager<'static>);

fn parse(json: &[u8]) -> Fields {
    FieldSet::from_json(json).map(FieldSet::into_owned).unwrap_or_default()
}

fn annotations(members: &Value) -> Fields {
    parse(json!({"f:metadata": {"f:annotations": members}}).to_string().as_bytes())
}

/// Keeps only the elements of keyed lists in a set of fields. Returns whether there are any.
fn retain_list_elements(set: &mut Value) -> bool {
    let Some(members) = set.as_object_mut() else { return false };
    members.retain(|name, inner| {
        name.starts_with("k:") || (!["f:metadata", "f:status"].contains(&name.as_str()) && retain_list_elements(inner))
    });
    !members.is_empty()
}

fn decode_entries(entries: &[ManagedFieldsEntry]) -> ByManager<'_> {
    let mut owners = BTreeMap::new();
    for ManagedFieldsEntry { operation, manager, api_version, subresource, time, fields_v1, .. } in entries {
        let manager = Manager { subresource: subresource.clone(), ..Manager::new(operation, manager, api_version) };
        let fields = fields_v1.as_ref().and_then(|fields| FieldSet::from_json(&fields.raw).ok());
        owners.insert(manager, (fields.unwrap_or_default(), *time));
    }
    owners
}

/// In the order of Kubernetes.
fn encode_entries(owners: &ByManager<'_>) -> Vec<ManagedFieldsEntry> {
    let mut entries = Vec::from_iter(owners.iter().map(|(manager, (fields, time))| ManagedFieldsEntry {
        manager: manager.name.clone(),
        operation: manager.operation.clone(),
        api_version: manager.api_version.clone(),
        subresource: manager.subresource.clone(),
        time: *time,
        fields_type: FIELDS_TYPE.to_owned(),
        fields_v1: Some(FieldsV1 { raw: fields.to_json() }),
    }));
    entries.sort_by_key(|entry| (entry.operation == UPDATE, entry.time.map(|time| time.seconds)));
    entries
}

/// Removes the fields that the history does not record.
fn declared_fields(fields: FieldSet<'_>) -> FieldSet<'_> {
    static HIDDEN: LazyLock<Fields> = LazyLock::new(|| {
        annotations(&Value::from_iter(UNDECLARED_ANNOTATIONS.map(|name| (format!("f:{name}"), json!({})))))
    });
    let added = if fields.intersects(&HIDDEN) { fields.difference(&HIDDEN) } else { fields };
    Changes { added, ..Changes::default() }.without_system_fields(&["status", "metadata.finalizers"]).added
}

fn declared_entries(mut owners: ByManager<'_>) -> Vec<ManagedFieldsEntry> {
    owners.retain(|_, (fields, _)| {
        *fields = declared_fields(std::mem::take(fields));
        !fields.is_empty()
    });
    encode_entries(&owners)
}

impl Owners {
    pub fn of(entries: &[ManagedFieldsEntry]) -> Self {
        let borrowed = decode_entries(entries).into_iter();
        Self(borrowed.map(|(manager, (fields, time))| (manager, (fields.into_owned(), time))).collect())
    }

    fn entries(&self) -> Vec<ManagedFieldsEntry> {
        encode_entries(&self.0)
    }

    /// The value of `metadata.managedFields`.
    pub fn to_json(&self) -> Value {
        let encode = |entry: ManagedFieldsEntry| {
            let time = entry.time.and_then(|time| jiff::Timestamp::from_second(time.seconds).ok());
            json!({
                "manager": entry.manager,
                "operation": entry.operation,
                "apiVersion": entry.api_version,
                "subresource": entry.subresource,
                "time": time.map(|time| time.to_string()),
                "fieldsType": entry.fields_type,
                "fieldsV1": serde_json::from_slice::<Value>(&entry.fields_v1.unwrap_or_default().raw).ok(),
            })
        };
        self.entries().into_iter().map(encode).collect()
    }

    /// Drops the managers that are left without fields.
    fn map(&self, change: impl Fn(&Manager, &Fields) -> Fields) -> Self {
        let changed =
            self.0.iter().map(|(manager, (fields, time))| (manager.clone(), (change(manager, fields), *time)));
        Self(changed.filter(|(_, (fields, _))| !fields.is_empty()).collect())
    }

    fn minus(&self, other: &Self) -> Self {
        self.map(|manager, fields| {
            other.0.get(manager).map_or_else(|| fields.clone(), |(own, _)| fields.difference(own))
        })
    }

    fn plus(mut self, other: &Self) -> Self {
        for (manager, (added, time)) in &other.0 {
            let (fields, _) = self.0.entry(manager.clone()).or_insert_with(|| (Fields::default(), *time));
            *fields = fields.union(added);
        }
        self
    }

    /// Without the fields that the history does not record.
    fn declared(&self) -> Self {
        self.map(|_, fields| declared_fields(fields.clone()))
    }

    /// The fields whose owners differ.
    pub fn differences(&self, other: &Self) -> Fields {
        let differing = self.minus(other).plus(&other.minus(self));
        differing.0.values().fold(Fields::default(), |all, (fields, _)| all.union(fields))
    }

    /// Gives the list elements among `restored`, such as ports, to the object's only applier, or to Helm if it installed the object.
    /// An apply could never remove or replace an element that nobody owns.
    pub fn with_guessed_applier(self, restored: &FieldSet<'_>, object: &Value, api_version: &str) -> Self {
        let is_of_helm = object["metadata"]["annotations"].get(annotation::HELM_RELEASE_NAME).is_some();
        let appliers = Vec::from_iter(self.0.keys().filter(|one| one.operation == APPLY && one.subresource.is_empty()));
        let applier = match appliers[..] {
            [only] => only.clone(),
            [] if is_of_helm => Manager::new(APPLY, "helm", api_version),
            _ => return self,
        };
        let mut set = serde_json::from_slice(&restored.to_json()).unwrap_or_default();
        if !retain_list_elements(&mut set) {
            return self;
        }
        self.plus(&Self([(applier, (parse(set.to_string().as_bytes()), None))].into()))
    }

    fn revert(&mut self, change: &OwnershipChange) {
        if *change != OwnershipChange::default() {
            *self = self.minus(&Self::of(&change.acquired)).plus(&Self::of(&change.released));
        }
    }
}

/// What to record for a write. `after` is empty for a deletion.
pub fn ownership_change(before: &[ManagedFieldsEntry], after: &[ManagedFieldsEntry]) -> OwnershipChange {
    if are_equal_but_for_times(before, after) {
        return OwnershipChange::default();
    }
    let (mut released, mut acquired) = (decode_entries(before), decode_entries(after));
    for (manager, (old, _)) in &mut released {
        if let Some((new, _)) = acquired.get_mut(manager) {
            (*old, *new) = (old.difference(new), new.difference(old));
        }
    }
    OwnershipChange { released: declared_entries(released), acquired: declared_entries(acquired) }
}

/// Takes the owners of an object back through its changes, newest first.
#[derive(Default)]
pub struct PastOwners {
    pub present: Owners,
    /// Of the present object, or of the deleted one that is restored.
    newest: Owners,
    /// `newest` with all changes reverted.
    past: Owners,
    /// `newest` with only those changes reverted that the undo keeps.
    without_kept: Owners,
    /// A reverted record does not say how the owners changed.
    pub is_incomplete: bool,
}

impl PastOwners {
    pub fn of(present: Owners) -> Self {
        Self {
            newest: present.clone(),
            past: present.clone(),
            without_kept: present.clone(),
            present,
            is_incomplete: false,
        }
    }

    /// Passes a change that stays in effect.
    pub fn keep(&mut self, change: &Change) {
        if let (Operation::Update, Some(ownership)) = (change.operation(), &change.ownership) {
            self.past.revert(ownership);
            self.without_kept.revert(ownership);
        }
    }

    pub fn revert(&mut self, change: &Change) {
        match (change.operation(), &change.ownership) {
            (Operation::Update, Some(ownership)) => self.past.revert(ownership),
            (Operation::Update, None) => self.is_incomplete = true,
            (Operation::Delete, ownership) => {
                let present = std::mem::take(&mut self.present);
                let last = match ownership {
                    Some(ownership) => present.minus(&present.declared()).plus(&Owners::of(&ownership.released)),
                    None => present.clone(),
                };
                *self = Self { present, is_incomplete: ownership.is_none(), ..Self::of(last) };
            }
            _ => {}
        }
    }

    /// The owners after an undo that makes `changes` to the newest state of the object.
    pub fn after_undo(&self, changes: &Changes<'_>, api_version: &str) -> Owners {
        let written = changes.written();
        let kept = self.newest.differences(&self.without_kept).difference(&written).difference(&changes.removed);
        // The map of annotations stays if it has one that is not recorded.
        let removed = changes.removed.difference(&annotations(&json!({})));
        let restored = self.past.map(|manager, fields| {
            let fields = fields.difference(&kept).difference(&removed);
            // The earlier owner is unknown, and a field without an owner conflicts with nobody.
            if self.is_incomplete && manager.operation == UPDATE { fields.difference(&written) } else { fields }
        });
        let mut owners = self.newest.map(|_, fields| fields.intersection(&kept)).plus(&restored);
        if self.is_incomplete && owners.0.is_empty() {
            // The first apply to an object without any entry would conflict on every field that it changes.
            owners.0.insert(Manager::new(UPDATE, RESTORING_MANAGER, api_version), (annotations(&json!({})), None));
        }
        owners
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(letters: &str) -> Fields {
        parse(Value::from_iter(letters.chars().map(|name| (format!("f:{name}"), json!({})))).to_string().as_bytes())
    }

    /// The fields that Helm applied, and those that kubectl updated.
    fn owners(helm: &str, kubectl: &str) -> Owners {
        let entries = [(APPLY, "helm", helm), (UPDATE, "kubectl", kubectl)]
            .map(|(operation, name, letters)| (Manager::new(operation, name, "v1"), (fields(letters), None)));
        Owners(entries.into()).declared()
    }

    fn update(before: &Owners, after: &Owners) -> Change {
        let ownership = Some(ownership_change(&before.entries(), &after.entries()));
        Change { operation: Operation::Update.into(), ownership, ..Change::default() }
    }

    fn after_writing(past: &PastOwners, letters: &str) -> Value {
        past.after_undo(&Changes { modified: fields(letters), ..Changes::default() }, "v1").to_json()
    }

    #[test]
    fn restored_list_elements_go_to_helm_if_their_owner_is_unknown() {
        let ports = json!({"f:ports": {r#"k:{"port":80}"#: {".": {}, "f:port": {}}}});
        let restored = parse(json!({"f:data": {"f:key": {}}, "f:spec": ports}).to_string().as_bytes());
        let object = json!({"metadata": {"annotations": {annotation::HELM_RELEASE_NAME: "shop"}}});
        let entries = Owners::default().with_guessed_applier(&restored, &object, "v1").to_json();
        assert_eq!((&entries[0]["manager"], &entries[0]["fieldsV1"]), (&json!("helm"), &json!({"f:spec": ports})));
    }

    #[test]
    fn later_manager_loses_only_the_fields_that_the_undo_overwrites() {
        let mut past = PastOwners::of(owners("", "ab"));
        past.keep(&update(&owners("ab", ""), &owners("", "ab")));
        past.revert(&update(&owners("abc", ""), &owners("ab", "")));
        assert_eq!(after_writing(&past, "ac"), owners("ac", "b").to_json());
    }

    #[test]
    fn records_without_owners_leave_nothing_to_conflict_with() {
        let mut past = PastOwners::of(owners("a", "bc"));
        past.revert(&Change { operation: Operation::Update.into(), ..Change::default() });
        assert_eq!(after_writing(&past, "ab"), owners("a", "c").to_json());

        let mut deleted = PastOwners::default();
        deleted.revert(&Change { operation: Operation::Delete.into(), ..Change::default() });
        assert_eq!(after_writing(&deleted, "")[0]["manager"], RESTORING_MANAGER);
    }
}
