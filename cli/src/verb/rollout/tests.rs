use expect_test::expect;
use proto::{
    Kind as _,
    k8s::{
        apps::v1::{ControllerRevision, DaemonSet, Deployment, ReplicaSet},
        runtime::RawExtension,
    },
};

use crate::verb::fixture::Fixture;

const DEPLOYMENT: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, annotations: {deployment.kubernetes.io/revision: '2', team: shop}}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: 'web:2'}]}
";

/// A Deployment at its second revision.
async fn deployment() -> Fixture {
    let fixture = Fixture::new().await;
    fixture.create(DEPLOYMENT).await;
    let deployment: Deployment = fixture.fake.get("default", "web").unwrap();
    for (revision, cause) in [("1", Some("first")), ("2", None)] {
        let mut set = ReplicaSet::default();
        let meta = set.meta_mut();
        (meta.name, meta.namespace) = (format!("web-{revision}"), "default".into());
        meta.labels = [("app".into(), "web".into()), ("pod-template-hash".into(), revision.into())].into();
        meta.annotations.insert("deployment.kubernetes.io/revision".into(), revision.into());
        meta.annotations.extend(cause.map(|cause| ("kubernetes.io/change-cause".into(), cause.into())));
        meta.owner_references = vec![objects::meta::controlled_by(&deployment)];
        let mut template = deployment.spec.clone().unwrap().template.unwrap();
        template.metadata.as_mut().unwrap().labels.insert("pod-template-hash".into(), revision.into());
        template.spec.as_mut().unwrap().containers[0].image = format!("web:{revision}");
        set.spec.get_or_insert_default().template = Some(template);
        fixture.client.create(&set).await.unwrap();
    }
    fixture
}

/// Sets the replicas of the status: all, updated, available.
fn report(fixture: &Fixture, replicas: [i32; 3]) {
    fixture.fake.edit::<Deployment>("default", "web", |deployment| {
        let generation = deployment.meta().generation;
        let status = deployment.status.get_or_insert_default();
        status.observed_generation = generation;
        [status.replicas, status.updated_replicas, status.available_replicas] = replicas;
    });
}

#[tokio::test]
async fn a_rollout_is_followed_until_it_is_complete() {
    let fixture = deployment().await;
    report(&fixture, [3, 1, 3]);
    let (output, status) = fixture.start("rollout status deploy/web");
    let rollout = async {
        output.wait_for("1 out of 3 new replicas have been updated...").await;
        report(&fixture, [3, 3, 2]);
        output.wait_for("2 of 3 updated replicas are available...").await;
        report(&fixture, [3, 3, 3]);
    };
    tokio::join!(status, rollout);
    assert!(output.text().ends_with("deployment \"web\" successfully rolled out\n"), "{}", output.text());
    report(&fixture, [4, 3, 2]);
    let line = "Waiting for deployment \"web\" rollout to finish: 1 old replicas are pending termination...\n";
    assert_eq!(fixture.run("rollout status deploy/web --watch=false").await, line);
    fixture
        .check(
            "rollout status deploy/web --revision=1",
            expect![[r#"
                stderr: error: desired revision (1) is different from the running revision (2)
                exit code 1
            "#]],
        )
        .await;
}

#[tokio::test]
async fn the_history_lists_revisions_and_shows_their_templates() {
    let fixture = deployment().await;
    fixture
        .check(
            "rollout history deploy/web",
            expect![[r#"
                deployment.apps/web 
                REVISION  CHANGE-CAUSE
                1         first
                2         <none>

            "#]],
        )
        .await;
    let shown = fixture.run("rollout history deploy/web --revision=1").await;
    assert!(shown.starts_with("deployment.apps/web with revision #1\nPod Template:\n"), "{shown}");
    assert!(shown.contains("web:1"), "{shown}");
    fixture
        .check(
            "rollout history deploy/web --revision=7",
            expect![[r#"
                stderr: error: unable to find the specified revision
                exit code 1
            "#]],
        )
        .await;
}

#[tokio::test]
async fn undo_restores_template_and_annotations_of_the_previous_revision() {
    let fixture = deployment().await;
    fixture.check("rollout undo deploy/web", expect!["deployment.apps/web rolled back\n"]).await;
    let restored: Deployment = fixture.fake.get("default", "web").unwrap();
    let template = restored.spec.clone().unwrap().template.unwrap();
    assert_eq!(template.spec.unwrap().containers[0].image, "web:1");
    assert_eq!(template.metadata.unwrap().labels.len(), 1);
    let annotations: Vec<(&str, &str)> =
        restored.meta().annotations.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    assert_eq!(annotations, [("deployment.kubernetes.io/revision", "2"), ("kubernetes.io/change-cause", "first")]);
    fixture
        .check(
            "rollout undo deploy/web --to-revision=1",
            expect!["deployment.apps/web skipped rollback (current template already matches revision 1)\n"],
        )
        .await;
}

#[tokio::test]
async fn a_daemon_set_is_restored_from_its_controller_revisions() {
    let fixture = Fixture::new().await;
    fixture.create(&DEPLOYMENT.replace("kind: Deployment", "kind: DaemonSet").replace("  replicas: 3\n", "")).await;
    let set: DaemonSet = fixture.fake.get("default", "web").unwrap();
    for number in [1, 2] {
        let data = format!(
            r#"{{"spec":{{"template":{{"$patch":"replace","metadata":{{"labels":{{"app":"web"}}}},"spec":{{"containers":[{{"image":"web:{number}","name":"web"}}]}}}}}}}}"#
        );
        let mut revision = ControllerRevision { revision: number, ..Default::default() };
        revision.data = Some(RawExtension { raw: data.into_bytes() });
        let meta = revision.meta_mut();
        (meta.name, meta.namespace) = (format!("web-{number}"), "default".into());
        meta.labels = [("app".into(), "web".into())].into();
        meta.owner_references = vec![objects::meta::controlled_by(&set)];
        fixture.client.create(&revision).await.unwrap();
    }
    fixture.check("rollout undo ds/web", expect!["daemonset.apps/web rolled back\n"]).await;
    let restored: DaemonSet = fixture.fake.get("default", "web").unwrap();
    assert_eq!(restored.spec.unwrap().template.unwrap().spec.unwrap().containers[0].image, "web:1");
}

#[tokio::test]
async fn deployments_are_paused_resumed_and_restarted() {
    let fixture = deployment().await;
    fixture.check("rollout pause deploy/web", expect!["deployment.apps/web paused\n"]).await;
    fixture
        .check(
            "rollout pause deploy/web",
            expect![[r#"
                stderr: error: deployments.apps "web" is already paused
                exit code 1
            "#]],
        )
        .await;
    fixture
        .check(
            "rollout restart deploy",
            expect![[r#"
                stderr: error: deployments.apps "web" can't restart paused deployment (run rollout resume first)
                exit code 1
            "#]],
        )
        .await;
    fixture.check("rollout resume deploy/web", expect!["deployment.apps/web resumed\n"]).await;
    fixture.check("rollout restart deploy", expect!["deployment.apps/web restarted\n"]).await;
    let restarted: Deployment = fixture.fake.get("default", "web").unwrap();
    let template = restarted.spec.unwrap().template.unwrap().metadata.unwrap();
    assert!(template.annotations.contains_key("kubectl.kubernetes.io/restartedAt"));
}
