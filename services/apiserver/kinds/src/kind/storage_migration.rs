//! StorageVersionMigrations (KEP-4192): requests to write all objects of a resource again.

use apiserver_request::Causes;
use objects::{condition, validate};
use proto::{
    Kind,
    k8s::{meta::v1::GroupResource, storagemigration::v1::StorageVersionMigration},
};
use serde_json::json;

use crate::{Strategy, conditions, meta};

const CONDITIONS: &str = "status.conditions";
const REVISION: &str = "status.resourceVersion";

pub(super) struct StorageMigrations;

impl Strategy for StorageMigrations {
    type Object = StorageVersionMigration;

    fn prepare_status(&self, new: &mut StorageVersionMigration, old: &StorageVersionMigration) {
        meta::reset_for_status(new.meta_mut(), old.meta());
    }

    /// Follows `ValidateStorageVersionMigration`.
    fn validate(&self, migration: &StorageVersionMigration, causes: &mut Causes) {
        let GroupResource { group, resource } = migrated(migration);
        let field = "spec.resource.resource";
        if resource.is_empty() {
            causes.required(field, "resource is required to be set");
        } else {
            causes.invalid_each(field, &resource, validate::dns1035_label(&resource));
        }
        if !group.is_empty() {
            causes.invalid_each("spec.resource.group", &group, validate::dns_subdomain(&group));
        }
    }

    fn validate_update(&self, new: &StorageVersionMigration, old: &StorageVersionMigration, causes: &mut Causes) {
        self.validate(new, causes);
        let named = migrated(new);
        if named != migrated(old) {
            let spec = json!({ "resource": { "group": named.group, "resource": named.resource } });
            causes.invalid_json("spec", spec, "field is immutable");
        }
    }

    /// Follows `ValidateStorageVersionMigrationStatusUpdate`.
    fn validate_status(&self, new: &StorageVersionMigration, old: &StorageVersionMigration, causes: &mut Causes) {
        let (new, old) = (new.status.clone().unwrap_or_default(), old.status.clone().unwrap_or_default());
        let revision = &new.resource_version;
        if revision.starts_with('0') || !revision.bytes().all(|byte| byte.is_ascii_digit()) {
            causes.invalid(REVISION, revision, format!("resource version is not well formed: {revision}"));
        }
        if !old.resource_version.is_empty() && old.resource_version != *revision {
            causes.immutable(REVISION, revision);
        }
        conditions::validate(&new.conditions, CONDITIONS, causes);
        let holds = |kind: &str| condition::is_true(&new.conditions, kind);
        if holds(condition::SUCCEEDED) && holds(condition::FAILED) {
            causes.inconsistent(CONDITIONS, "Both success and failed conditions cannot be true at the same time");
        }
        // literal: Kubernetes' message
        for (kind, name) in [(condition::SUCCEEDED, "Success"), (condition::FAILED, "Failed")] {
            if condition::is_true(&old.conditions, kind) && !holds(kind) {
                causes.inconsistent(CONDITIONS, format!("{name} condition cannot be set to false once it is true"));
            }
        }
    }
}

fn migrated(migration: &StorageVersionMigration) -> GroupResource {
    migration.spec.clone().and_then(|spec| spec.resource).unwrap_or_default()
}
