//! Field ownership and server-side apply.

use apiserver_request::{Patch, PatchKind, WriteResult};
use expect_test::{Expect, expect};
use proto::{
    Kind,
    k8s::{
        apps::v1::Deployment,
        core::v1::{ConfigMap, Pod, Service},
        meta::v1::ManagedFieldsEntry,
    },
};

use super::*;

fn options(manager: &str) -> WriteOptions {
    WriteOptions { field_manager: manager.to_owned(), ..Default::default() }
}

impl Cluster {
    async fn apply<K: Resource>(&self, manager: &str, name: &str, config: &str, force: bool) -> Result<WriteResult> {
        self.apply_at::<K>(manager, name, "", config, force).await
    }

    async fn apply_at<K: Resource>(
        &self,
        manager: &str,
        name: &str,
        subresource: &str,
        config: &str,
        force: bool,
    ) -> Result<WriteResult> {
        let target = Target { subresource, ..self.target::<K>("default", name) };
        let patch = Patch { kind: PatchKind::Apply, body: config.as_bytes(), force };
        self.api().patch(&self.request(), target, patch, &options(manager)).await
    }

    async fn patch_by<K: Resource>(&self, options: &WriteOptions, name: &str, body: &str) -> Result<K> {
        let patch = Patch { kind: PatchKind::Merge, body: body.as_bytes(), force: false };
        let written = self.api().patch(&self.request(), self.target::<K>("default", name), patch, options).await?;
        Ok(typed(&written.object))
    }

    async fn owners<K: Resource>(&self, name: &str) -> String {
        let object: K = self.get("default", name).await.unwrap();
        // Their own order depends on the second of each write.
        let mut entries: Vec<&ManagedFieldsEntry> = object.meta().managed_fields.iter().collect();
        entries.sort_by_key(|entry| (&entry.operation, &entry.manager, &entry.api_version, &entry.subresource));
        entries.into_iter().map(line).collect()
    }
}

fn line(entry: &ManagedFieldsEntry) -> String {
    let ManagedFieldsEntry { manager, operation, api_version, subresource, fields_v1, .. } = entry;
    let fields = String::from_utf8(fields_v1.clone().unwrap().raw).unwrap();
    let part = if subresource.is_empty() { String::new() } else { format!("/{subresource}") };
    format!("{manager} {operation}{part} {api_version} {fields}\n")
}

fn check_error<T: std::fmt::Debug>(result: Result<T>, expected: Expect) {
    let error = result.unwrap_err();
    let causes = error.status().details.clone().unwrap_or_default().causes;
    let causes = causes.iter().map(|cause| format!("\n- {} {}: {}", cause.reason, cause.field, cause.message));
    expected.assert_eq(&format!(
        "{} {}: {}{}",
        error.code(),
        error.reason(),
        error.message(),
        causes.collect::<String>()
    ));
}

const OWNED: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: owned}\ndata: {colour: blue}\n";

#[tokio::test]
async fn apply_creates_what_is_missing_and_changes_nothing_the_second_time() {
    let cluster = cluster().await;
    let created = cluster.apply::<ConfigMap>("kubectl", "owned", OWNED, false).await.unwrap();
    assert!(created.created);
    let again = cluster.apply::<ConfigMap>("kubectl", "owned", OWNED, false).await.unwrap();
    assert_eq!((again.created, again.object.revision), (false, created.object.revision));
    let changed = OWNED.replace("colour: blue", "shade: dark");
    let changed = cluster.apply::<ConfigMap>("kubectl", "owned", &changed, false).await.unwrap();
    assert_eq!(typed::<ConfigMap>(&changed.object).data, [("shade".to_owned(), "dark".to_owned())].into());
    expect![[r#"
        kubectl Apply v1 {"f:data":{"f:shade":{}}}
    "#]]
    .assert_eq(&cluster.owners::<ConfigMap>("owned").await);
}

#[tokio::test]
async fn a_dry_run_of_apply_answers_with_the_result_and_changes_nothing() {
    let cluster = cluster().await;
    let (target, dry) =
        (cluster.target::<ConfigMap>("default", "owned"), WriteOptions { dry_run: true, ..options("two") });
    let try_out = async |config: &str, force: bool| {
        let patch = Patch { kind: PatchKind::Apply, body: config.as_bytes(), force };
        cluster.api().patch(&cluster.request(), target, patch, &dry).await
    };
    let created = try_out(OWNED, false).await.unwrap();
    assert!(created.created);
    assert_eq!(typed::<ConfigMap>(&created.object).data["colour"], "blue");
    assert_eq!(cluster.get::<ConfigMap>("default", "owned").await.unwrap_err().code(), 404);

    let config = OWNED.replace("colour: blue", "colour: blue, size: '1'");
    cluster.apply::<ConfigMap>("one", "owned", &config, false).await.unwrap();
    let before: ConfigMap = cluster.get("default", "owned").await.unwrap();
    let red = OWNED.replace("blue", "red");
    assert_eq!(try_out(&red, false).await.unwrap_err().code(), 409);
    let forced: ConfigMap = typed(&try_out(&red, true).await.unwrap().object);
    assert_eq!((forced.data["colour"].as_str(), forced.data["size"].as_str()), ("red", "1"));
    expect![[r#"
        one Apply v1 {"f:data":{"f:size":{}}}
        two Apply v1 {"f:data":{"f:colour":{}}}
    "#]]
    .assert_eq(&forced.meta().managed_fields.iter().map(line).collect::<String>());
    assert_eq!(cluster.get::<ConfigMap>("default", "owned").await.unwrap(), before);
}

#[tokio::test]
async fn a_conflict_names_the_field_and_its_owner() {
    let cluster = cluster().await;
    cluster.apply::<ConfigMap>("one", "owned", OWNED, false).await.unwrap();
    cluster.patch_by::<ConfigMap>(&options("edit"), "owned", r#"{"data":{"size":"1"}}"#).await.unwrap();
    let other = OWNED.replace("colour: blue", "colour: red, size: '2'");
    check_error(
        cluster.apply::<ConfigMap>("two", "owned", &other, false).await,
        expect![[r#"
            409 Conflict: Apply failed with 2 conflicts: conflicts with "edit" using v1:
            - .data.size
            conflicts with "one":
            - .data.colour
            - FieldManagerConflict .data.size: conflict with "edit" using v1
            - FieldManagerConflict .data.colour: conflict with "one""#]],
    );
    cluster.apply::<ConfigMap>("two", "owned", &other, true).await.unwrap();
    expect![[r#"
        two Apply v1 {"f:data":{"f:colour":{},"f:size":{}}}
    "#]]
    .assert_eq(&cluster.owners::<ConfigMap>("owned").await);
}

#[tokio::test]
async fn every_write_records_its_writer() {
    let cluster = cluster().await;
    let config = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 1
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: 'web:1'}]}
";
    cluster.apply::<Deployment>("helm", "web", config, false).await.unwrap();
    let deployment: Deployment = cluster.get("default", "web").await.unwrap();
    let mut reported = deployment.clone();
    reported.status.get_or_insert_default().replicas = 1;
    cluster.update_status(&reported).await.unwrap();
    let scale = "{apiVersion: autoscaling/v1, kind: Scale, metadata: {name: web}, spec: {replicas: 3}}";
    check_error(
        cluster.apply_at::<Deployment>("scaler", "web", "scale", scale, false).await,
        expect![[r#"
        409 Conflict: Apply failed with 1 conflict: conflict with "helm": .spec.replicas
        - FieldManagerConflict .spec.replicas: conflict with "helm""#]],
    );
    cluster.apply_at::<Deployment>("scaler", "web", "scale", scale, true).await.unwrap();
    let agent = WriteOptions { user_agent: "kubectl/v1.36.0 (linux/amd64)".to_owned(), ..Default::default() };
    cluster.patch_by::<Deployment>(&agent, "web", r#"{"metadata":{"labels":{"a":"b"}}}"#).await.unwrap();
    expect![[r#"
        helm Apply apps/v1 {"f:spec":{"f:selector":{},"f:template":{"f:metadata":{"f:labels":{"f:app":{}}},"f:spec":{"f:containers":{"k:{\"name\":\"web\"}":{".":{},"f:image":{},"f:name":{}}}}}}}
        scaler Apply/scale apps/v1 {"f:spec":{"f:replicas":{}}}
        kubectl Update apps/v1 {"f:metadata":{"f:labels":{".":{},"f:a":{}}}}
        unknown Update/status apps/v1 {"f:status":{"f:replicas":{}}}
    "#]].assert_eq(&cluster.owners::<Deployment>("web").await);
    assert_eq!(cluster.get::<Deployment>("default", "web").await.unwrap().spec.unwrap().replicas, Some(3));
}

#[tokio::test]
async fn defaults_belong_to_the_creator_and_what_admission_adds_to_nobody() {
    let cluster = cluster().await;
    cluster.create(&pod("web")).await.unwrap();
    expect![[r#"
        unknown Update v1 {"f:spec":{"f:containers":{"k:{\"name\":\"c\"}":{".":{},"f:image":{},"f:imagePullPolicy":{},"f:name":{},"f:resources":{},"f:terminationMessagePath":{},"f:terminationMessagePolicy":{}}},"f:dnsPolicy":{},"f:enableServiceLinks":{},"f:restartPolicy":{},"f:schedulerName":{},"f:securityContext":{},"f:terminationGracePeriodSeconds":{}}}
    "#]].assert_eq(&cluster.owners::<Pod>("web").await);
}

#[tokio::test]
async fn a_client_may_write_or_reset_the_owners_but_not_lose_them() {
    let cluster = cluster().await;
    cluster.apply::<ConfigMap>("a", "owned", OWNED, false).await.unwrap();
    let mut object: ConfigMap = cluster.get("default", "owned").await.unwrap();
    // A client that knows no managedFields.
    let entries = std::mem::take(&mut object.meta_mut().managed_fields);
    object.meta_mut().resource_version.clear();
    assert_eq!(cluster.update(&object).await.unwrap().meta().managed_fields, entries);
    object.meta_mut().managed_fields = vec![ManagedFieldsEntry { manager: "b".into(), ..entries[0].clone() }];
    assert_eq!(cluster.update(&object).await.unwrap().meta().managed_fields[0].manager, "b");
    object.meta_mut().managed_fields = vec![ManagedFieldsEntry { operation: "Guess".into(), ..entries[0].clone() }];
    assert_eq!(cluster.update(&object).await.unwrap().meta().managed_fields[0].manager, "b");

    for reset in [r#"{"metadata":{"managedFields":[{}]}}"#, r#"{"metadata":{"managedFields":[]}}"#] {
        let forgotten: ConfigMap = cluster.patch_by(&options("x"), "owned", reset).await.unwrap();
        assert_eq!(forgotten.meta().managed_fields, [], "{reset}");
        // Nobody is recorded until the next apply, which gives what is there an owner.
        cluster.patch_by::<ConfigMap>(&options("x"), "owned", r#"{"data":{"size":"1"}}"#).await.unwrap();
        let red = OWNED.replace("blue", "red");
        check_error(
            cluster.apply::<ConfigMap>("c", "owned", &red, false).await,
            expect![[r#"
                409 Conflict: Apply failed with 1 conflict: conflict with "before-first-apply" using v1: .data.colour
                - FieldManagerConflict .data.colour: conflict with "before-first-apply" using v1"#]],
        );
        cluster.apply::<ConfigMap>("c", "owned", OWNED, false).await.unwrap();
        expect![[r#"
            c Apply v1 {"f:data":{"f:colour":{}}}
            before-first-apply Update v1 {"f:data":{".":{},"f:colour":{},"f:size":{}}}
        "#]]
        .assert_eq(&cluster.owners::<ConfigMap>("owned").await);
    }
}

#[tokio::test]
async fn configurations_that_cannot_be_applied_are_refused() {
    let cluster = cluster().await;
    let refused = async |manager: &str, config: &str| cluster.apply::<ConfigMap>(manager, "owned", config, false).await;
    check_error(
        refused("", OWNED).await,
        expect![[r#"
            422 Invalid: PatchOptions.meta.k8s.io "" is invalid: fieldManager: Required value: is required for apply patch
            - FieldValueRequired fieldManager: Required value: is required for apply patch"#]],
    );
    check_error(
        refused("a\n", OWNED).await,
        expect![[r#"
        422 Invalid: PatchOptions.meta.k8s.io "" is invalid: fieldManager: Invalid value: "a\n": invalid character U+000A (at position 1)
        - FieldValueInvalid fieldManager: Invalid value: "a\n": invalid character U+000A (at position 1)"#]],
    );
    check_error(
        refused("a", "kind: Secret\napiVersion: v1\n").await,
        expect!["400 BadRequest: invalid object type: /v1, Kind=Secret"],
    );
    check_error(
        refused("a", &OWNED.replace("\ndata", "\ndate")).await,
        expect![[r#"
        400 BadRequest: failed to create typed patch object (default/owned; /v1, Kind=ConfigMap): .date: field not declared in schema"#]],
    );
    check_error(
        refused("a", &OWNED.replace("name: owned", "name: owned, uid: x")).await,
        expect![[
            r#"409 Conflict: Operation cannot be fulfilled on configmaps "owned": uid mismatch: the provided object specified uid x, and no existing object was found"#
        ]],
    );
    check_error(
        refused("a", &OWNED.replace("name: owned", "name: other")).await,
        expect!["400 BadRequest: the name of the object (other) does not match the name on the URL (owned)"],
    );
    check_error(
        refused("a", &OWNED.replace("name: owned", "name: owned, managedFields: [{}]")).await,
        expect!["400 BadRequest: metadata.managedFields must be nil"],
    );
    check_error(
        refused("a", "a: [").await,
        expect!["400 BadRequest: error decoding YAML: line 1: unclosed bracket '['"],
    );
}

#[tokio::test]
async fn allocated_addresses_stay_when_a_service_is_applied_again() {
    let cluster = cluster().await;
    let config = "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: 80}]}}";
    let first = cluster.apply::<Service>("a", "web", config, false).await.unwrap();
    let again = cluster.apply::<Service>("a", "web", config, false).await.unwrap();
    assert_eq!(first.object.revision, again.object.revision);
    assert!(!typed::<Service>(&again.object).spec.unwrap().cluster_ip.is_empty());
}
