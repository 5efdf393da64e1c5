//! A node with real pods changes its address.

use std::{
    future::ready,
    net::Ipv4Addr,
    time::{Duration, Instant, SystemTime},
};

use proto::k8s::{
    coordination::v1::Lease,
    core::v1::{ExecAction, Node, Pod, Probe, ProbeHandler},
};
use tests::{
    cluster::binary,
    eventually,
    machines::{
        cluster::{Cluster, PORT, ip_of, web_on},
        in_testbed,
    },
};

use super::service;

/// Of w1: its process, its containers, and since when it and its pods are ready. A moment of not being ready changes that time.
async fn what_a_restart_changes(cluster: &Cluster<'_>) -> Vec<String> {
    let machine = cluster.testbed.machine("w1");
    let mut facts = vec![machine.process("forestay").to_string(), machine.run("docker", &["ps", "--quiet"])];
    let node = cluster.client.get::<Node>("", "w1").await.unwrap().status.unwrap();
    let ready = node.conditions.iter().find(|condition| condition.r#type == "Ready").unwrap();
    facts.push(format!("w1: {} {:?}", ready.status, ready.last_transition_time));
    for name in ["on-w1", "of-host"] {
        let pod = cluster.client.get::<Pod>("default", name).await.unwrap().status.unwrap();
        let ready = pod.conditions.iter().find(|condition| condition.r#type == "Ready").unwrap();
        let restarts = pod.container_statuses[0].restart_count;
        facts.push(format!("{name}: {} {:?} {restarts:?}", ready.status, ready.last_transition_time));
    }
    facts
}

#[test]
fn pods_run_on_and_are_reached_when_their_node_changes_its_address() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("w1", 0), ("w2", 1)]);
        let cluster = Cluster::start(testbed, &["m1"], &["w1", "w2"], &[]).await;
        let (service, _) = service(&cluster.client).await;
        for node in ["w1", "w2"] {
            let mut pod = web_on(node, &format!("on-{node}"), "web");
            let exec = Some(ExecAction { command: vec!["/bin/echo".into()] });
            let handler = Some(ProbeHandler { exec, ..ProbeHandler::default() });
            let probe = Probe { handler, period_seconds: 2, timeout_seconds: 30, ..Probe::default() };
            let container = &mut pod.spec.as_mut().unwrap().containers[0];
            (container.startup_probe, container.readiness_probe) = (Some(probe.clone()), Some(probe));
            cluster.client.create(&pod).await.unwrap();
        }
        let mut of_host = web_on("w1", "of-host", "host");
        of_host.spec.as_mut().unwrap().host_network = true;
        cluster.client.create(&of_host).await.unwrap();
        let pods = cluster.ready("web", 2).await;
        cluster.ready("host", 1).await;
        let before = what_a_restart_changes(&cluster).await;

        // The worst moment: the renewal is sent on a dead connection, and fast failover then probes the old address.
        eventually("the node is about to renew its Lease", || async {
            let renewed = cluster.client.get::<Lease>("kube-node-lease", "w1").await.ok()?.spec?.renew_time?;
            (SystemTime::from(renewed).elapsed().ok()? >= Duration::from_millis(9600)).then_some(())
        })
        .await;
        cluster.testbed.machine_mut("w1").renumber(Ipv4Addr::new(10, 88, 0, 42));
        let changed_at = Instant::now();
        eventually("the pod has its host's new address", || async {
            let status = cluster.client.get::<Pod>("default", "on-w1").await.ok()?.status?;
            (status.host_ip == "10.88.0.42").then_some(())
        })
        .await;
        eventually("the other node's pod reaches it through the tunnel", || async {
            let responses = cluster.responses_to_pod(&pods[1], &format!("{}:{PORT}", ip_of(&pods[0])), 1).await;
            responses.iter().any(|response| response.pod == "on-w1").then_some(())
        })
        .await;
        eprintln!("pods are reached again after {:?}", changed_at.elapsed());
        eventually("the machine reaches the Service", || {
            let responses = cluster.responses_to_machine("w1", &service, 1);
            ready(responses.iter().any(|response| response.pod == "on-w2").then_some(()))
        })
        .await;
        eventually("the API reaches the kubelet", || {
            let logs = cluster
                .testbed
                .machine("m1")
                .command(&binary("stay"), &["--kubeconfig=/var/lib/forestay/admin.kubeconfig", "logs", "on-w1"])
                .output()
                .unwrap();
            ready(logs.status.success().then_some(()))
        })
        .await;
        eventually("the pod in the host's network has the new address", || async {
            (ip_of(&cluster.client.get::<Pod>("default", "of-host").await.ok()?) == "10.88.0.42").then_some(())
        })
        .await;
        assert_eq!(what_a_restart_changes(&cluster).await, before);
    });
}
