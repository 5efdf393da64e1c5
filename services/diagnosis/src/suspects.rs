//! The changes that may have caused a problem.

use std::collections::BTreeSet;

use api_client::{Client, Target};
use proto::{
    codec::{ResourceInfo, proto_to_value, schema},
    forestay::api::v1::{Change, ListChangesRequest, View, change::Operation},
};
use serde_json::Value;

use crate::{
    history::{ShownChange, is_controller},
    report::{Diagnosis, ObjectRef},
    survey::Survey,
};

/// How far back the causes of a problem are looked for.
const SUSPECTED_MILLIS: i64 = 24 * 3_600_000;
const SUSPECTS_MAX: usize = 2;
/// Objects of a diagnosis whose ConfigMaps and Secrets are looked up.
const READ_MAX: usize = 4;
/// Problems of a survey that get their changes.
const PROBLEMS_MAX: usize = 5;

impl Survey {
    pub async fn add_changes(&mut self, client: &Client) {
        for problem in self.problems.iter_mut().take(PROBLEMS_MAX) {
            add_changes(client, problem).await;
        }
    }
}

/// Adds the last changes of the objects that a problem is about, and of the ConfigMaps and Secrets that these use. None if the user
/// may not read the history.
pub async fn add_changes(client: &Client, diagnosis: &mut Diagnosis) {
    let namespace = diagnosis.object.namespace.clone();
    if !diagnosis.is_problem() || namespace.is_empty() {
        return;
    }
    let since = process_runtime::clock::system().now().as_millisecond() - SUSPECTED_MILLIS;
    let request = ListChangesRequest {
        target: Some(Target { namespace, ..Target::default() }),
        since,
        limit: 500,
        ..Default::default()
    };
    let Ok(listed) = client.history().list(request).await else { return };
    let mut changes = listed.into_inner().changes;
    changes.retain(|change| {
        matches!(change.operation(), Operation::Update | Operation::Delete) && !is_controller(&change.user)
    });
    if changes.is_empty() {
        return;
    }
    let objects: Vec<&ObjectRef> =
        [&diagnosis.object].into_iter().chain(diagnosis.steps.iter().map(|step| &step.object)).collect();
    let mut related: BTreeSet<(String, String)> =
        objects.iter().map(|object| (object.kind.clone(), object.name.clone())).collect();
    for object in objects.into_iter().take(READ_MAX) {
        add_used(&read(client, object).await.unwrap_or_default(), &mut related);
    }
    let is_related = |change: &&Change| {
        change.target.as_ref().is_some_and(|target| related.contains(&(change.kind.clone(), target.name.clone())))
    };
    diagnosis.changes =
        changes.iter().filter(is_related).take(SUSPECTS_MAX).map(|change| ShownChange::of(change, false)).collect();
}

async fn read(client: &Client, object: &ObjectRef) -> Option<Value> {
    let is_its = |info: &&ResourceInfo| info.resource.kind == object.kind && info.api_version() == object.api_version;
    let info = schema().resources().iter().find(is_its).filter(|_| object.kind != "Secret")?;
    let (group, resource) = (info.resource.group.clone(), info.resource.plural.clone());
    let target =
        Target { group, resource, namespace: object.namespace.clone(), name: object.name.clone(), ..Target::default() };
    proto_to_value(info.message, &client.get_object(target, View::Full).await.ok()?.raw, None).ok()
}

/// Kinds and names of the ConfigMaps and Secrets that a pod or its template names.
fn add_used(value: &Value, used: &mut BTreeSet<(String, String)>) {
    value.as_array().into_iter().flatten().for_each(|element| add_used(element, used));
    for (field, inner) in value.as_object().into_iter().flatten() {
        let kind = match field.as_str() {
            "configMap" | "configMapRef" | "configMapKeyRef" => "ConfigMap",
            "secret" | "secretRef" | "secretKeyRef" => "Secret",
            _ => {
                add_used(inner, used);
                continue;
            }
        };
        used.extend(
            inner["name"].as_str().or(inner["secretName"].as_str()).map(|name| (kind.to_owned(), name.to_owned())),
        );
    }
}
