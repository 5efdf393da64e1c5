//! What is in the way between nodes is named by `stay doctor` and `stay why`.

use tests::{
    cluster::binary,
    eventually,
    machines::{
        cluster::{Cluster, web_on},
        in_testbed,
    },
    satisfies,
};

use super::{service, until_routes};

/// Waits until the command's answer has all of these texts: nodes take a while to know what has changed.
pub async fn until_stay_says(cluster: &Cluster<'_>, line: &str, expected: &[&str]) -> String {
    let words = ["--kubeconfig", "/var/lib/forestay/admin.kubeconfig"].into_iter().chain(line.split(' '));
    let words: Vec<&str> = words.collect();
    eventually(&format!("`stay {line}` prints {expected:?}"), async || {
        let output = cluster.testbed.machine("m1").command(&binary("stay"), &words).output().unwrap();
        let output = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        satisfies(output, |output| expected.iter().all(|text| output.contains(text)))
    })
    .await
}

/// Drops packets that come to a machine, until [`open`].
fn close(cluster: &Cluster<'_>, machine: &str, packets: &str) {
    let words = [
        "nft add table inet cut".to_owned(),
        "nft add chain inet cut in '{ type filter hook input priority 0; }'".to_owned(),
        format!("nft add rule inet cut in iifname eth0 {packets} drop"),
    ];
    cluster.testbed.machine(machine).run("sh", &["-ec", &words.join(";")]);
}

fn open(cluster: &Cluster<'_>, machine: &str) {
    cluster.testbed.machine(machine).run("nft", &["delete", "table", "inet", "cut"]);
}

/// The nodes stand on both sides of a router.
#[test]
fn what_is_in_the_way_between_nodes_is_named() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("w1", 0), ("w2", 1)]);
        let nodes = ["w1", "w2"];
        let cluster = Cluster::start(testbed, &["m1"], &nodes, &[]).await;
        for node in nodes {
            until_routes(cluster.testbed, node, 1).await;
        }
        service(&cluster.client).await;
        for (node, name) in [("w1", "client"), ("w2", "web")] {
            cluster.client.create(&web_on(node, name, name)).await.unwrap();
            cluster.ready(name, 1).await;
        }
        let why = "why service/web -n default --from client";
        until_stay_says(&cluster, why, &["pod/client", "can resolve the name and connect to port 80"]).await;

        // A firewall between a node and its own pods.
        let rules = "add table inet cut; add chain inet cut in { type filter hook input priority 0; }; \
                     add rule inet cut in iifname \"fsp*\" meta l4proto udp drop";
        cluster.testbed.machine("w1").run("nft", &[rules]);
        let told = ["a firewall on w1 (nftables table inet cut)", "pods on w1 cannot reach the cluster's DNS"];
        let said = until_stay_says(&cluster, "doctor", &told).await;
        assert!(!said.contains("pods on w2 cannot reach") && !said.contains("the API's Service"), "{said}");
        open(&cluster, "w1");

        // A firewall that lets nothing of the tunnel pass.
        close(&cluster, "w2", "udp dport 8472");
        let lost = "pod/client on w1 cannot reach pod/web, which is running on w2 and accepting connections";
        until_stay_says(&cluster, why, &[lost, "stay doctor"]).await;
        let told = [
            "from w1: pods on w2 are unreachable, although the node is reachable",
            "open UDP port 8472",
            "a firewall on w2",
        ];
        until_stay_says(&cluster, "doctor", &told).await;
        open(&cluster, "w2");

        // A network that passes less than the interfaces say. The tunnel adds 50 bytes.
        close(&cluster, "w2", "udp dport 8472 meta length gt 1400");
        let told =
            ["from w1: packets of 1450 bytes to pods on w2 are being dropped, but packets of 1350 bytes get through"];
        until_stay_says(&cluster, "doctor", &told).await;
        open(&cluster, "w2");

        // No way at all, though both reach the master.
        let address = cluster.testbed.machine("w1").address;
        close(&cluster, "w2", &format!("ip saddr {address}"));
        until_stay_says(&cluster, "doctor", &["from w1: w2 is unreachable at"]).await;
        open(&cluster, "w2");
    });
}
