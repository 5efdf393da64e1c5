use expect_test::expect;
use proto::{
    Kind,
    k8s::{
        core::v1::{Container, Pod, PodSpec, ReplicationController, ReplicationControllerSpec},
        meta::v1::{ObjectMeta, Time},
    },
};

use crate::verb::fixture::Fixture;

async fn fixture() -> Fixture {
    let fixture = Fixture::new().await;
    for name in ["web-a", "web-b"] {
        let container = Container { name: "web".into(), image: "nginx".into(), ..Default::default() };
        let spec = PodSpec { containers: vec![container], ..Default::default() };
        let mut pod = Pod { spec: Some(spec), ..Default::default() };
        pod.meta_mut().name = name.into();
        pod.meta_mut().namespace = "default".into();
        pod.meta_mut().labels = [("app".to_owned(), name.to_owned())].into();
        fixture.client.create(&pod).await.unwrap();
    }
    let mut rc = ReplicationController {
        spec: Some(ReplicationControllerSpec { replicas: Some(2), ..Default::default() }),
        ..Default::default()
    };
    rc.meta_mut().name = "web".into();
    rc.meta_mut().namespace = "default".into();
    fixture.client.create(&rc).await.unwrap();
    for name in ["web-a", "web-b"] {
        fixture.fake.edit::<Pod>("default", name, |pod| ten_days_old(pod.meta_mut()));
    }
    fixture.fake.edit::<ReplicationController>("default", "web", |rc| ten_days_old(rc.meta_mut()));
    fixture
}

/// An age that a slow machine does not change.
fn ten_days_old(meta: &mut ObjectMeta) {
    let seconds = process_runtime::clock::system().now().as_second() - 10 * 24 * 60 * 60;
    meta.creation_timestamp = Some(Time { seconds, nanos: 0 });
}

#[tokio::test]
async fn a_table_has_aligned_columns() {
    fixture()
        .await
        .check(
            "get pods",
            expect![[r#"
        NAME    READY   STATUS    RESTARTS   AGE
        web-a   0/1     Pending   0          10d
        web-b   0/1     Pending   0          10d
    "#]],
        )
        .await;
}

#[tokio::test]
async fn several_types_name_their_kind() {
    fixture()
        .await
        .check(
            "get po,rc",
            expect![[r#"
        NAME        READY   STATUS    RESTARTS   AGE
        pod/web-a   0/1     Pending   0          10d
        pod/web-b   0/1     Pending   0          10d

        NAME                        DESIRED   CURRENT   READY   AGE
        replicationcontroller/web   2         0         0       10d
    "#]],
        )
        .await;
}

#[tokio::test]
async fn selectors_labels_and_namespaces_are_shown() {
    let fixture = fixture().await;
    fixture
        .check(
            "get pods -A -l app=web-b --show-labels -L app",
            expect![[r#"
        NAMESPACE   NAME    READY   STATUS    RESTARTS   AGE   APP     LABELS
        default     web-b   0/1     Pending   0          10d   web-b   app=web-b
    "#]],
        )
        .await;
    fixture
        .check(
            "get pods -o name --sort-by .metadata.name",
            expect![[r#"
        pod/web-a
        pod/web-b
    "#]],
        )
        .await;
}

#[tokio::test]
async fn what_is_missing_is_told_and_the_rest_is_shown() {
    let fixture = fixture().await;
    fixture
        .check(
            "get pod web-a nope",
            expect![[r#"
        NAME    READY   STATUS    RESTARTS   AGE
        web-a   0/1     Pending   0          10d
        stderr: Error from server (NotFound): pods "nope" not found
        exit code 1
    "#]],
        )
        .await;
    fixture.check("get pod nope --ignore-not-found", expect![""]).await;
    fixture.check("get cm", expect!["stderr: No resources found in default namespace.\n"]).await;
    fixture.check("get nodes", expect!["stderr: No resources found\n"]).await;
    fixture
        .check(
            "get foos",
            expect![[r#"
                stderr: error: the server doesn't have a resource type "foos"
                exit code 1
            "#]],
        )
        .await;
}

#[tokio::test]
async fn one_object_is_shown_as_yaml_and_several_as_a_list() {
    let fixture = fixture().await;
    let yaml = fixture.run("get rc web -o yaml").await;
    assert!(
        yaml.starts_with("apiVersion: v1\nkind: ReplicationController\nmetadata:\n  creationTimestamp: \""),
        "{yaml}"
    );
    let json = fixture.run("get pods -o json").await;
    assert!(
        json.starts_with(
            "{\n    \"apiVersion\": \"v1\",\n    \"items\": [\n        {\n            \"apiVersion\": \"v1\","
        ),
        "{json}"
    );
    assert!(
        json.ends_with("    \"kind\": \"List\",\n    \"metadata\": {\n        \"resourceVersion\": \"\"\n    }\n}\n"),
        "{json}"
    );
}

#[tokio::test]
async fn custom_columns_show_objects_of_all_types_in_one_table() {
    fixture()
        .await
        .check(
            "get po,rc -o custom-columns=NAME:.metadata.name,REPLICAS:.spec.replicas",
            expect![[r#"
                NAME    REPLICAS
                web-a   <none>
                web-b   <none>
                web     2
            "#]],
        )
        .await;
}

#[tokio::test]
async fn a_watch_is_of_one_type() {
    fixture()
        .await
        .check(
            "get pods,rc -w",
            expect![[r#"
        stderr: error: you may only specify a single resource type, and at most one name, to watch
        exit code 1
    "#]],
        )
        .await;
}

#[tokio::test]
async fn a_watch_shows_what_changes() {
    let fixture = fixture().await;
    let (output, mut running) = fixture.follow("get pods -w --output-watch-events").await;
    let acts = async {
        output.wait_for("web-b").await;
        fixture.fake.edit::<Pod>("default", "web-a", |pod| pod.status.get_or_insert_default().phase = "Running".into());
        output.wait_for("MODIFIED   web-a   0/1     Running").await;
        fixture.fake.break_watches();
        fixture.run("delete pod web-b").await;
        output.wait_for("DELETED    web-b").await;
    };
    tokio::select! {
        () = acts => {}
        () = &mut running => {}
    }
    assert!(
        output.text().starts_with("EVENT      NAME    READY   STATUS    RESTARTS   AGE\nADDED      web-a   0/1"),
        "{}",
        output.text()
    );
}
