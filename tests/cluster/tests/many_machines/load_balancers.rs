//! A load balancer's address during rolling updates and upgrades.

use std::{collections::BTreeSet, time::Duration};

use api_client::PatchKind;
use process_runtime::ports_and_paths::DATA_DIR;
use proto::{
    Kind,
    k8s::{
        apps::v1::{DaemonSet, DaemonSetSpec},
        core::v1::{PodSpec, PodTemplateSpec, Service, ServicePort, ServiceSpec},
        meta::v1::LabelSelector,
    },
};
use serde_json::json;
use tests::{
    builds::Build,
    cluster::binary,
    eventually, eventually_within,
    machines::{
        cluster::{Cluster, PORT, web, web_on, web_response},
        in_testbed,
    },
};

use super::meta;

const ADDRESS: &str = "10.88.0.200";
const NODES: [&str; 3] = ["w1", "w2", "w3"];

/// As the pods of Kubernetes' spec, these have no readiness probe, and serve until their grace period ends. They listen only three
/// seconds after their start.
fn daemon_set() -> DaemonSet {
    let mut pod = PodSpec { termination_grace_period_seconds: Some(60), ..web() };
    let command = format!("sleep 3; exec {}", pod.containers[0].command.join(" "));
    pod.containers[0].command = vec!["/bin/sh".into(), "-c".into(), command];
    let selector = LabelSelector { match_labels: [("app".to_owned(), "web".to_owned())].into(), ..Default::default() };
    let template = PodTemplateSpec { metadata: meta("web", "web"), spec: Some(pod) };
    let spec = DaemonSetSpec { selector: Some(selector), template: Some(template), ..Default::default() };
    DaemonSet { metadata: meta("web", "web"), spec: Some(spec), status: None }
}

fn load_balancer() -> Service {
    let spec = ServiceSpec {
        r#type: "LoadBalancer".into(),
        external_traffic_policy: "Local".into(),
        selector: [("app".to_owned(), "web".to_owned())].into(),
        ports: vec![ServicePort { port: PORT, ..Default::default() }],
        ..Default::default()
    };
    Service { metadata: meta("web", "web"), spec: Some(spec), status: None }
}

/// Replaces all pods, and waits until the new ones are ready.
async fn roll(cluster: &Cluster<'_>, version: u32) {
    let patch =
        json!({"spec": {"template": {"metadata": {"annotations": {"version": version.to_string()}}}}}).to_string();
    let patched: DaemonSet =
        cluster.client.patch("default", "web", "", PatchKind::Merge, patch.as_bytes()).await.unwrap();
    let generation = patched.meta().generation;
    eventually_within(Duration::from_secs(280), "the rolling update ends", || async {
        let status = cluster.client.get::<DaemonSet>("default", "web").await.ok()?.status?;
        let seen = (status.observed_generation, status.updated_number_scheduled, status.number_available);
        (seen == (generation, 3, 3)).then_some(())
    })
    .await;
}

/// The workload and the threshold are those of Kubernetes' `testRollingUpdateLBConnectivityDisruption`.
#[test]
fn long_proof_a_local_policy_serves_through_rolling_updates() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("w1", 0), ("w2", 0), ("w3", 0)]);
        let pool = format!("--load-balancer-addresses={ADDRESS}-{ADDRESS}");
        let cluster = Cluster::start(testbed, &["m1"], &NODES, &[&pool]).await;
        cluster.client.create(&daemon_set()).await.unwrap();
        cluster.ready("web", NODES.len()).await;
        cluster.client.create(&load_balancer()).await.unwrap();
        let address = format!("{ADDRESS}:{PORT}");
        eventually("the load balancer answers", || web_response(&address)).await;

        for version in 1..=2 {
            let (mut sent, mut failed, mut pods) = (0_u32, 0_u32, BTreeSet::new());
            let traffic = async {
                let mut pace = tokio::time::interval(Duration::from_millis(200));
                pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
                loop {
                    pace.tick().await;
                    let response = web_response(&address).await;
                    sent += 1;
                    failed += u32::from(response.is_none());
                    pods.extend(response.map(|response| response.pod));
                }
            };
            tokio::select! {
                () = roll(&cluster, version) => {}
                () = traffic => {}
            }
            eprintln!("update {version}: {failed} of {sent} requests failed; {} pods answered", pods.len());
            assert!(pods.len() > 1, "the address never moved: {pods:?}");
            assert!(failed * 20 <= sent, "update {version}: {failed} of {sent} requests failed");
        }
    });
}

#[test]
fn long_proof_an_address_stays_with_its_node_through_an_upgrade() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("w1", 0), ("w2", 0)]);
        let pool = format!("--load-balancer-addresses={ADDRESS}-{ADDRESS}");
        let cluster = Cluster::start(testbed, &["m1"], &NODES[..2], &[&pool]).await;
        for node in &NODES[..2] {
            cluster.client.create(&web_on(node, node, "web")).await.unwrap();
        }
        cluster.ready("web", 2).await;
        cluster.client.create(&load_balancer()).await.unwrap();
        let address = format!("{ADDRESS}:{PORT}");
        let first = eventually("the load balancer answers", || web_response(&address)).await.pod;

        // It starts later than standbys wait for a node that has lost power.
        let slow = Build::faulty("node", "sleep(2)");
        let kubeconfig = format!("--kubeconfig={DATA_DIR}/admin.kubeconfig");
        let words = [kubeconfig.as_str(), "upgrade", &slow.archive, "--min-ready=1s"];
        let mut upgrade = cluster.testbed.machine("m1").command(&binary("stay"), &words).spawn().unwrap();
        let (mut pace, mut answers) = (tokio::time::interval(Duration::from_millis(20)), Vec::new());
        while upgrade.try_wait().unwrap().is_none() {
            pace.tick().await;
            answers.push(web_response(&address).await.map(|response| response.pod));
        }
        assert!(upgrade.wait().unwrap().success());
        eprintln!("{} requests", answers.len());
        // With a local policy, the pod tells which node has the address.
        assert_eq!(BTreeSet::from_iter(answers), [Some(first)].into());
    });
}
