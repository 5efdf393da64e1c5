//! Plans for the definitions of one group: names, conditions, and the deletion of their objects. Pure.

use std::{collections::BTreeMap, sync::Arc};

use api_client::{PatchKind, Target, target};
use controller_runtime::{Action, action::Patch};
use jiff::Timestamp;
use objects::{
    condition, finalizer,
    meta::{has_finalizer, is_deleting},
};
use prost::Message;
use proto::{
    Kind,
    codec::{proto_to_value, schema},
    k8s::apiextensions::v1::{
        CustomResourceDefinition, CustomResourceDefinitionCondition, CustomResourceDefinitionStatus,
    },
};
use serde_json::{Value, json};

use super::{
    definition::Definition,
    names::{self, TakenNames},
};
use crate::time::api_time;

/// The objects of a custom resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Instances {
    /// They are not in the caches yet.
    Unknown,
    /// `staying` ones have not been deleted.
    Present { all: usize, staying: usize },
}

#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The oldest first: it gets a name that others want, too.
    pub definitions: Vec<Arc<Definition>>,
    /// For definitions that are being deleted, by name.
    pub instances: BTreeMap<String, Instances>,
    /// Why objects could not be deleted.
    pub failure: Option<String>,
    pub now: Timestamp,
}

pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let mut taken = TakenNames::default();
    for definition in &snapshot.definitions {
        taken.add(&definition.status().accepted_names.unwrap_or_default());
    }
    let mut actions = Vec::new();
    for definition in &snapshot.definitions {
        if is_deleting(definition.meta()) {
            actions.extend(terminate(definition, snapshot));
            continue;
        }
        let status = names::status(definition, &taken, snapshot.now);
        taken.add(&status.accepted_names.clone().unwrap_or_default());
        actions.extend(status_update(definition, &status));
    }
    actions
}

/// The next step towards the end of a definition: its objects go first.
fn terminate(definition: &Definition, snapshot: &Snapshot) -> Vec<Action> {
    let meta = definition.meta();
    if !has_finalizer(meta, finalizer::CUSTOM_RESOURCE_CLEANUP) {
        return Vec::new();
    }
    let (is_done, reason, message) = match progress(definition, snapshot) {
        Ok((reason, message)) => (true, reason, message.to_owned()),
        Err((reason, message)) => (false, reason, message),
    };
    let mut status = definition.status();
    let terminating = CustomResourceDefinitionCondition {
        r#type: condition::TERMINATING.to_owned(),
        status: condition::status_of(!is_done).to_owned(),
        reason: reason.to_owned(),
        message,
        ..CustomResourceDefinitionCondition::default()
    };
    condition::set(&mut status.conditions, terminating, api_time(snapshot.now));
    let updated = status_update(definition, &status);
    if is_done {
        let left: Vec<&String> =
            meta.finalizers.iter().filter(|finalizer| *finalizer != finalizer::CUSTOM_RESOURCE_CLEANUP).collect();
        // Only other finalizers leave anybody who could read the condition.
        if let Some(updated) = updated.filter(|_| !left.is_empty()) {
            return vec![updated];
        }
        return vec![patch(definition, "", json!({ "metadata": { "finalizers": left } }))];
    }
    let staying = snapshot.instances.get(&meta.name);
    let clear = matches!(staying, Some(Instances::Present { staying: 1.., .. })).then(|| clear(definition));
    serve_again(definition).map_or_else(|| updated.into_iter().chain(clear).collect(), |patch| vec![patch])
}

/// Objects can be deleted only through a served version.
fn serve_again(definition: &Definition) -> Option<Action> {
    let (meta, versions) = (definition.meta(), definition.spec().versions);
    let stored = versions.iter().position(|version| version.storage);
    let stored = stored.filter(|_| versions.iter().all(|version| !version.served))?;
    let operations = json!([
        { "op": "replace", "path": "/metadata/resourceVersion", "value": meta.resource_version },
        { "op": "add", "path": format!("/spec/versions/{stored}/served"), "value": true },
    ]);
    Some(Action::Patch(Patch {
        target: target::<CustomResourceDefinition>("", &meta.name),
        object_kind: CustomResourceDefinition::KIND.to_owned(),
        kind: PatchKind::Json,
        body: operations.to_string().into(),
    }))
}

/// Whether no object is left, with the reason and the message of the condition.
fn progress(
    definition: &Definition,
    snapshot: &Snapshot,
) -> Result<(&'static str, &'static str), (&'static str, String)> {
    if !definition.is_established() {
        return Ok(("NeverEstablished", "resource was never established"));
    }
    let in_progress = ("InstanceDeletionInProgress", "CustomResource deletion is in progress".to_owned());
    match snapshot.instances.get(&definition.meta().name) {
        Some(Instances::Present { all: 0, .. }) => Ok(("InstanceDeletionCompleted", "removed all instances")),
        Some(Instances::Present { staying: 1.., .. }) => Err(match &snapshot.failure {
            Some(error) => ("InstanceDeletionFailed", format!("could not issue all deletes: {error}")),
            None => in_progress,
        }),
        Some(Instances::Present { .. } | Instances::Unknown) | None => Err(in_progress),
    }
}

/// Deletes all objects of a definition, in all namespaces.
fn clear(definition: &Definition) -> Action {
    let names = definition.status().accepted_names.unwrap_or_default();
    Action::Clear(Target { group: definition.group().to_owned(), resource: names.plural, ..Target::default() })
}

fn status_update(definition: &Definition, status: &CustomResourceDefinitionStatus) -> Option<Action> {
    if definition.status() == *status {
        return None;
    }
    let message = schema().message("k8s.api.apiextensions.v1.CustomResourceDefinitionStatus");
    let message = message.expect("the schema has all of apiextensions/v1");
    let mut value = proto_to_value(message, &status.encode_to_vec(), None).expect("a status has a JSON form");
    // A merge patch keeps what it does not name.
    for name in ["singular", "shortNames", "listKind", "categories"] {
        if value["acceptedNames"].get(name).is_none() {
            value["acceptedNames"][name] = Value::Null;
        }
    }
    let status = json!({ "acceptedNames": value["acceptedNames"], "conditions": value["conditions"] });
    Some(patch(definition, "status", json!({ "status": status })))
}

/// A merge patch for the definition as it was observed, of which only a part is known here.
fn patch(definition: &Definition, subresource: &str, mut body: Value) -> Action {
    let meta = definition.meta();
    body["metadata"]["uid"] = meta.uid.as_str().into();
    body["metadata"]["resourceVersion"] = meta.resource_version.as_str().into();
    let target = target::<CustomResourceDefinition>("", &meta.name);
    Action::Patch(Patch {
        target: Target { subresource: subresource.to_owned(), ..target },
        object_kind: CustomResourceDefinition::KIND.to_owned(),
        kind: PatchKind::Merge,
        body: body.to_string().into(),
    })
}
