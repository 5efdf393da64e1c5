//! What a migration notes in the CustomResourceDefinition of its resource. Follows `markAsActive` and `finishCRDMigration`. Pure.

use api_client::{PatchKind, Target, target};
use controller_runtime::{Action, action::Patch};
use jiff::Timestamp;
use objects::condition;
use prost::Message;
use proto::{
    Kind,
    codec::{proto_to_value, schema},
    k8s::apiextensions::v1::{
        CustomResourceDefinition, CustomResourceDefinitionCondition, CustomResourceDefinitionStatus,
    },
};
use serde_json::json;

use crate::time::api_time;

const MIGRATING: &str = "StorageMigrating";

/// What a migration needs of a CustomResourceDefinition.
#[derive(Clone, Debug, Default)]
pub struct Definition {
    pub name: String,
    pub resource_version: String,
    pub generation: i64,
    /// The version in which objects are written.
    pub storage_version: String,
    pub status: CustomResourceDefinitionStatus,
}

impl Definition {
    pub fn of(definition: &CustomResourceDefinition) -> Self {
        let meta = definition.meta();
        let storage = definition.spec.iter().flat_map(|spec| &spec.versions).find(|version| version.storage);
        Self {
            name: meta.name.clone(),
            resource_version: meta.resource_version.clone(),
            generation: meta.generation,
            storage_version: storage.map(|version| version.name.clone()).unwrap_or_default(),
            status: definition.status.clone().unwrap_or_default(),
        }
    }

    /// The generation at which this migration began, while the definition says that it runs.
    pub fn marked_at(&self, migration: &str) -> Option<i64> {
        let found = condition::find(&self.status.conditions, MIGRATING)?;
        (found.status == "True" && found.message == running(migration)).then_some(found.observed_generation)
    }

    pub fn mark(&self, migration: &str, now: Timestamp) -> Action {
        self.write(self.status.clone(), "True", "MigrationRunning", &running(migration), now)
    }

    /// Former versions leave `storedVersions` only if the spec has not changed meanwhile: objects may have been written in any.
    pub fn succeed(&self, migration: &str, now: Timestamp) -> Action {
        let mut status = self.status.clone();
        let message = if self.marked_at(migration) == Some(self.generation) {
            status.stored_versions = vec![self.storage_version.clone()];
            "The migration has succeeded and the stored versions have been updated"
        } else {
            "The migration has succeeded but the stored versions have not been updated due to a generation mismatch"
        };
        self.write(status, "False", "MigrationSucceeded", message, now)
    }

    pub fn fail(&self, now: Timestamp) -> Action {
        self.write(self.status.clone(), "False", "MigrationFailed", "The migration has failed", now)
    }

    /// Writes the status with the condition, if the definition is still as it was read.
    fn write(
        &self,
        mut status: CustomResourceDefinitionStatus,
        value: &str,
        reason: &str,
        message: &str,
        now: Timestamp,
    ) -> Action {
        let migrating = CustomResourceDefinitionCondition {
            r#type: MIGRATING.to_owned(),
            status: value.to_owned(),
            reason: reason.to_owned(),
            message: message.to_owned(),
            observed_generation: self.generation,
            last_transition_time: None,
        };
        condition::set(&mut status.conditions, migrating, api_time(now));
        let form = schema().message("k8s.api.apiextensions.v1.CustomResourceDefinitionStatus");
        let form = form.expect("the schema has all of apiextensions/v1");
        let status = proto_to_value(form, &status.encode_to_vec(), None).expect("a status has a JSON form");
        let body = json!({
            "metadata": { "resourceVersion": self.resource_version },
            "status": { "conditions": status["conditions"], "storedVersions": status["storedVersions"] },
        });
        Action::Patch(Patch {
            target: Target { subresource: "status".to_owned(), ..target::<CustomResourceDefinition>("", &self.name) },
            object_kind: CustomResourceDefinition::KIND.to_owned(),
            kind: PatchKind::Merge,
            body: body.to_string().into(),
        })
    }
}

fn running(migration: &str) -> String {
    format!("Migration {migration} is running")
}
