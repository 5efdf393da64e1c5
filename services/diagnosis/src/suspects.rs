//! The changes that may have caused a problem.

use std::collections::BTreeSet;

use api_client::{Client, Target};
use jiff::Timestamp;
use objects::condition;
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
/// A condition that is false so soon after the start was never true.
const FIRST_STATUS_MILLIS: i64 = 2000;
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
    let mut until = None;
    for (at, object) in objects.into_iter().take(READ_MAX).enumerate() {
        let object = read(client, object).await.unwrap_or_default();
        add_used(&object, &mut related);
        until = if at == 0 { ready_until(&object) } else { until };
    }
    let is_related = |change: &&Change| {
        change.target.as_ref().is_some_and(|target| related.contains(&(change.kind.clone(), target.name.clone())))
    };
    let changes: Vec<&Change> = changes.iter().filter(is_related).collect();
    diagnosis.changes = suspects(&changes, until).map(|change| ShownChange::of(change, false)).collect();
    diagnosis.ready_until = until.filter(|_| !diagnosis.changes.is_empty());
}

/// Of changes, newest first: the last one, and the last other one before the object stopped being ready.
fn suspects<'a>(changes: &[&'a Change], ready_until: Option<i64>) -> impl Iterator<Item = &'a Change> {
    // Conditions have whole seconds.
    let is_before = |change: &&&Change| ready_until.is_none_or(|until| change.time < until + 1000);
    [changes.first(), changes.iter().skip(1).find(is_before).or(changes.get(1))]
        .map(Option::<&&Change>::copied)
        .into_iter()
        .flatten()
}

/// When a Deployment or pod stopped being ready; `None` if it is, or never was.
fn ready_until(object: &Value) -> Option<i64> {
    let millis = |time: &Value| Some(time.as_str()?.parse::<Timestamp>().ok()?.as_millisecond());
    let is_lost = |one: &&Value| {
        (one["type"] == condition::AVAILABLE || one["type"] == condition::READY) && one["status"] == condition::FALSE
    };
    let lost = millis(&object["status"]["conditions"].as_array()?.iter().find(is_lost)?["lastTransitionTime"])?;
    let began = millis(&object["status"]["startTime"]).or_else(|| millis(&object["metadata"]["creationTimestamp"]))?;
    (lost > began + FIRST_STATUS_MILLIS).then_some(lost)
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn attempts_to_repair_hide_neither_the_cause_nor_the_last_of_them() {
        let changes = [9000, 8000, 5500, 1000].map(|time| Change { time, ..Change::default() });
        let times = |until| Vec::from_iter(suspects(&changes.each_ref(), until).map(|change| change.time));
        assert_eq!([times(Some(5000)), times(None), times(Some(-5000))], [[9000, 5500], [9000, 8000], [9000, 8000]]);
    }

    #[test]
    fn only_what_was_ready_once_was_ready_until_a_time() {
        let until = |status: &str, changed: &str, started: Value| {
            let conditions = json!([{"type": "Ready", "status": status, "lastTransitionTime": changed}]);
            let metadata = json!({"creationTimestamp": "1970-01-01T00:00:00Z"});
            ready_until(&json!({"metadata": metadata, "status": {"startTime": started, "conditions": conditions}}))
        };
        assert_eq!(until("False", "1970-01-01T00:01:00Z", Value::Null), Some(60_000));
        assert_eq!(until("True", "1970-01-01T00:01:00Z", Value::Null), None);
        assert_eq!(until("False", "1970-01-01T00:00:01Z", Value::Null), None);
        assert_eq!(until("False", "1970-01-01T00:01:00Z", "1970-01-01T00:01:00Z".into()), None, "it waited for a node");
    }
}
