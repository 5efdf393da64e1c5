//! A node with real pods changes its address.

use std::{future::ready, net::Ipv4Addr};

use proto::k8s::core::v1::Pod;
use tests::{
    cluster::binary,
    eventually,
    machines::{
        cluster::{Cluster, PORT, ip_of, web_on},
        in_testbed,
    },
};

use super::service;

#[test]
fn pods_run_on_and_are_reached_when_their_node_changes_its_address() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("w1", 0), ("w2", 1)]);
        let cluster = Cluster::start(testbed, &["m1"], &["w1", "w2"], &[]).await;
        let (service, _) = service(&cluster.client).await;
        for node in ["w1", "w2"] {
            cluster.client.create(&web_on(node, &format!("on-{node}"), "web")).await.unwrap();
        }
        let pods = cluster.ready("web", 2).await;
        let containers = cluster.testbed.machine("w1").run("docker", &["ps", "--quiet"]);

        cluster.testbed.machine_mut("w1").renumber(Ipv4Addr::new(10, 88, 0, 42));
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
        assert_eq!(cluster.testbed.machine("w1").run("docker", &["ps", "--quiet"]), containers);
    });
}
