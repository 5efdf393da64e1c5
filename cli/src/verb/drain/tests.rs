use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use api_client::error::failure;
use expect_test::expect;
use proto::{
    Kind as _,
    k8s::{
        apps::v1::{DaemonSet, ReplicaSet},
        core::v1::Pod,
    },
};

use crate::verb::fixture::Fixture;

/// A node with a pod of a ReplicaSet, one of a DaemonSet, one with a volume and one without a controller.
async fn fixture() -> Fixture {
    let fixture = Fixture::new().await;
    fixture.create("apiVersion: v1\nkind: Node\nmetadata: {name: n1}\n").await;
    let workload = |kind: &str| {
        format!(
            "apiVersion: apps/v1\nkind: {kind}\nmetadata: {{name: web}}\nspec: {{selector: {{matchLabels: {{a: b}}}}}}\n"
        )
    };
    fixture.create(&workload("ReplicaSet")).await;
    fixture.create(&workload("DaemonSet")).await;
    let replica_set = objects::meta::controlled_by(&fixture.fake.get::<ReplicaSet>("default", "web").unwrap());
    let daemon_set = objects::meta::controlled_by(&fixture.fake.get::<DaemonSet>("default", "web").unwrap());
    for (name, owner, volumes) in [
        ("replica", Some(&replica_set), ""),
        ("daemon", Some(&daemon_set), ""),
        ("data", Some(&replica_set), "volumes: [{name: tmp, emptyDir: {}}],"),
        ("single", None, ""),
    ] {
        let spec = format!(
            "{{nodeName: n1, terminationGracePeriodSeconds: 0, {volumes} containers: [{{name: a, image: i}}]}}"
        );
        fixture.create(&format!("apiVersion: v1\nkind: Pod\nmetadata: {{name: {name}}}\nspec: {spec}\n")).await;
        fixture.fake.edit::<Pod>("default", name, |pod| {
            pod.meta_mut().owner_references = owner.cloned().into_iter().collect();
        });
    }
    fixture
}

#[tokio::test]
async fn pods_that_would_be_lost_need_a_flag() {
    let fixture = fixture().await;
    fixture
        .check(
            "drain n1",
            expect![[r#"
                node/n1 cordoned
                stderr: error: unable to drain node "n1" due to error: cannot delete DaemonSet-managed Pods (use --ignore-daemonsets to ignore): default/daemon; cannot delete Pods that declare no controller (use --force to override): default/single; cannot delete Pods with local storage (use --delete-emptydir-data to override): default/data
                stderr: There are pending nodes to be drained:
                stderr:  n1
                exit code 1
            "#]],
        )
        .await;
    assert_eq!(fixture.fake.list::<Pod>().len(), 4);
}

#[tokio::test]
async fn pods_are_evicted_but_those_of_daemon_sets() {
    let fixture = fixture().await;
    let output = fixture.run("drain n1 --ignore-daemonsets --delete-emptydir-data --force").await;
    // Evictions are concurrent.
    let mut lines: Vec<&str> = output.lines().collect();
    lines.sort_unstable();
    expect![[r#"
        evicting pod default/data
        evicting pod default/replica
        evicting pod default/single
        node/n1 cordoned
        node/n1 drained
        pod/data evicted
        pod/replica evicted
        pod/single evicted
        stderr: Warning: deleting Pods that declare no controller: default/single; deleting Pods with local storage: default/data; ignoring DaemonSet-managed Pods: default/daemon"#]]
    .assert_eq(&lines.join("\n"));
    let left: Vec<String> = fixture.fake.list::<Pod>().iter().map(|pod| pod.meta().name.clone()).collect();
    assert_eq!(left, ["daemon"]);
}

#[tokio::test]
#[allow(clippy::result_large_err)] // The fake's hook returns a whole Status.
async fn an_eviction_that_a_budget_refuses_is_retried() {
    let fixture = fixture().await;
    let refused = Arc::new(AtomicUsize::new(0));
    let attempts = refused.clone();
    fixture.fake.refuse(move |verb, target, _| {
        let is_refused =
            verb == "create" && target.subresource == "eviction" && attempts.fetch_add(1, Ordering::SeqCst) < 2;
        let why = "Cannot evict pod as it would violate the pod's disruption budget.";
        if is_refused { Err(failure(429, "TooManyRequests", why)) } else { Ok(()) }
    });
    let output =
        fixture.run("drain n1 --ignore-daemonsets --pod-selector=!nothing --force --delete-emptydir-data").await;
    assert_eq!(output.matches("(will retry after 5s): Cannot evict pod as it would violate").count(), 2, "{output}");
    assert!(output.contains("node/n1 drained\n"), "{output}");
    assert_eq!(refused.load(Ordering::SeqCst), 5);
}

#[tokio::test]
async fn a_dry_run_evicts_nothing() {
    let fixture = fixture().await;
    fixture
        .check(
            "drain n1 --ignore-daemonsets --delete-emptydir-data --force --dry-run=client",
            expect![[r#"
                node/n1 cordoned (dry run)
                evicting pod default/data (dry run)
                evicting pod default/replica (dry run)
                evicting pod default/single (dry run)
                node/n1 drained (dry run)
                stderr: Warning: deleting Pods that declare no controller: default/single; deleting Pods with local storage: default/data; ignoring DaemonSet-managed Pods: default/daemon
            "#]],
        )
        .await;
    assert_eq!(fixture.fake.list::<Pod>().len(), 4);
}
