//! Whole namespaces.

use expect_test::expect;

use super::{Cluster, value};
use crate::survey;

#[test]
fn each_cause_is_shown_once_and_what_is_starting_is_no_problem() {
    let cluster = Cluster::of(&value(
        r#"
with: [node, deployment]
objects:
  Service/web: {spec: {clusterIP: 10.96.0.12, selector: {app: web}, ports: [{port: 80}]}}
  Pod/web-6d4b75cb6d-x7k2p:
    status:
      containerStatuses:
      - name: web
        state: {waiting: {reason: ErrImagePull, message: 'Failed to pull image "web:1": manifest unknown'}}
  Pod/tool:
    metadata: {creationTimestamp: "2026-01-05T11:59:55Z"}
    spec: {nodeName: n1, containers: [{name: tool}]}
    status: {phase: Pending}
  Deployment/idle: {spec: {replicas: 0}, status: {observedGeneration: 1}}
"#,
    ));
    let found = survey(&cluster.snapshot, "shop");
    expect![[r#"
        deployment/web -n shop
          Container "web" of pod/web-6d4b75cb6d-x7k2p cannot start: docker.io does not have the image "web:1".
          Use an existing image name and tag: stay set image deployment/web -n shop web=IMAGE

        Not running (expected):
          deployment/idle has no pods because it is scaled to 0.
          pod/tool is starting on n1.
    "#]]
    .assert_eq(&found.to_string());
    assert!(found.is_problem() && !survey(&cluster.snapshot, "other").is_problem());
}
