use api_client::error::failure;
use expect_test::expect;
use proto::k8s::{
    meta::v1::{GroupResource, StatusDetails},
    storagemigration::v1::StorageVersionMigrationSpec,
};

use super::{
    rewrite::{Verdict, verdict},
    *,
};
use crate::testing::{ago, named, now};

fn of_widgets(name: &str) -> StorageVersionMigration {
    let resource = Some(GroupResource { group: "example.com".into(), resource: "widgets".into() });
    StorageVersionMigration { spec: Some(StorageVersionMigrationSpec { resource }), ..named(name) }
}

/// Widgets were stored in v1, and are now in v2.
fn migration() -> Migration {
    let mut definition = Definition { generation: 2, storage_version: "v2".into(), ..Definition::default() };
    definition.status.stored_versions = vec!["v1".into(), "v2".into()];
    let verbs = vec!["list".into(), "patch".into(), "update".into()];
    Migration {
        object: of_widgets("m"),
        has_turn: true,
        resource: Some(Resource { verbs, ..Resource::default() }),
        definition: Some(definition),
        revision: 40,
        progress: Progress::default(),
    }
}

/// Carries out plans until one writes nothing. Returns a line for each write.
fn settle(migration: &mut Migration) -> String {
    let mut lines = String::new();
    while !plan::is_over(&migration.object) {
        match plan(&Snapshot { migration: Some(migration.clone()), error: None, now: now() }).remove(0) {
            Action::UpdateStatus(write) => {
                migration.object = write.object.decode_as().unwrap();
                let status = migration.object.status.clone().unwrap();
                let conditions: Vec<_> =
                    status.conditions.iter().map(|found| format!("{}={}", found.r#type, found.status)).collect();
                lines += &format!("migration {:?} {}\n", status.resource_version, conditions.join(" "));
            }
            Action::Patch(patch) => {
                let form = proto::codec::schema().message(CustomResourceDefinition::MESSAGE).unwrap();
                let raw = proto::codec::value_to_proto(form, &serde_json::from_slice(&patch.body).unwrap()).unwrap();
                let patched: CustomResourceDefinition = prost::Message::decode(&raw.bytes[..]).unwrap();
                let status = patched.status.unwrap();
                lines += &format!("definition {} {:?}\n", status.conditions[0].reason, status.stored_versions);
                migration.definition.as_mut().unwrap().status = status;
            }
            _ => break,
        }
    }
    lines
}

#[test]
fn former_versions_leave_the_definition_before_the_migration_succeeds() {
    let mut migration = migration();
    assert_eq!(migration.next_page(), None);
    expect![[r#"
        definition MigrationRunning ["v1", "v2"]
        migration "40" Running=True
    "#]]
    .assert_eq(&settle(&mut migration));
    // Another leader goes on with the revision of the first.
    migration.revision = 90;
    assert_eq!((settle(&mut migration).as_str(), migration.next_page().unwrap().revision_max), ("", 40));
    migration.progress = Progress::Done;
    expect![[r#"
        definition MigrationSucceeded ["v2"]
        migration "40" Running=False Succeeded=True
    "#]]
    .assert_eq(&settle(&mut migration));
}

#[test]
fn former_versions_stay_after_a_refusal_or_a_change_of_the_definition() {
    let mut refused = migration();
    settle(&mut refused);
    let mut changed = refused.clone();
    refused.progress = Progress::Refused("a webhook says no".into());
    expect![[r#"
        migration "40" Running=True Failed=True
        definition MigrationFailed ["v1", "v2"]
        migration "40" Running=False Failed=True
    "#]]
    .assert_eq(&settle(&mut refused));
    changed.definition.as_mut().unwrap().generation += 1;
    changed.progress = Progress::Done;
    expect![[r#"
        definition MigrationSucceeded ["v1", "v2"]
        migration "40" Running=False Succeeded=True
    "#]]
    .assert_eq(&settle(&mut changed));
}

#[test]
fn a_resource_that_is_missing_for_a_minute_or_cannot_be_written_fails_it() {
    let mut missing = Migration { resource: None, definition: None, ..migration() };
    missing.object.meta_mut().creation_timestamp = Some(ago(59));
    assert_eq!(settle(&mut missing), "");
    missing.object.meta_mut().creation_timestamp = Some(ago(60));
    assert_eq!(settle(&mut missing), "migration \"\" Failed=True\n");
    let mut unwritable = Migration { resource: Some(Resource::default()), definition: None, ..migration() };
    assert_eq!(settle(&mut unwritable), "migration \"\" Failed=True\n");
}

#[test]
fn of_one_resource_the_running_migration_comes_first_and_then_the_oldest() {
    let (mut old, new) = (of_widgets("z"), of_widgets("a"));
    old.meta_mut().creation_timestamp = Some(ago(7200));
    let mut running = migration();
    settle(&mut running);
    let turns = |all: &[StorageVersionMigration]| all.iter().map(|one| plan::has_turn(one, all)).collect::<Vec<_>>();
    assert_eq!(turns(&[new.clone(), old.clone(), named("other")]), [false, true, true]);
    assert_eq!(turns(&[old.clone(), running.object.clone()]), [false, true]);
    running.progress = Progress::Done;
    settle(&mut running);
    assert_eq!(turns(&[new, running.object]), [true, false]);
    let mut waiting = Migration { object: old, has_turn: false, ..migration() };
    assert_eq!(settle(&mut waiting), "");
}

#[test]
fn a_missing_object_is_settled_and_a_missing_version_is_not() {
    let mut gone = failure(404, "NotFound", "");
    assert_eq!(verdict(&Error::from_status(gone.clone()), "a"), Verdict::Retry);
    gone.details = Some(StatusDetails { name: "a".into(), ..StatusDetails::default() });
    assert_eq!(verdict(&Error::from_status(gone), "a"), Verdict::Settled);
    let of_code = |code| verdict(&Error::from_status(failure(code, "", "")), "a");
    assert_eq!([409, 429, 500, 403].map(of_code), [Verdict::Retry, Verdict::Retry, Verdict::Retry, Verdict::Refused]);
}
