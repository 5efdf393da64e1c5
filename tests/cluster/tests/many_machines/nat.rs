//! Nodes behind NAT: every master reaches their kubelets and pods through the connections that they open.

use std::{
    future::ready,
    io::Write,
    process::{Command, Stdio},
};

use api_client::{Client, Config};
use forestay_pki::certificates::{Certificates, Holder};
use futures::{StreamExt, stream};
use objects::annotation::WIREGUARD_KEY;
use process_runtime::{
    ports_and_paths::Directories,
    tls::{self, ClientTls},
};
use proto::forestay::{
    cluster::v1::{TunnelMessage, tunnels_client::TunnelsClient},
    node::v1::{Container, PortForwardRequest, StreamRequest, StreamStart, stream_request::Input},
};
use tests::{
    cluster::binary,
    eventually,
    machines::{
        PRIVATE_ADDRESS,
        cluster::{Cluster, PORT, web_on},
        in_testbed,
    },
    satisfies,
};

use super::{ways::until_stay_says, webhook};

const KUBECONFIG: &str = "/var/lib/forestay/admin.kubeconfig";

fn url(cluster: &Cluster<'_>, master: &str) -> String {
    format!("https://{}:6443", cluster.testbed.machine(master).address)
}

/// An administrator's client, with a connection of its own.
fn client(cluster: &Cluster<'_>) -> Client {
    let config = Config::from_kubeconfig(cluster.testbed.machine("m1").path(KUBECONFIG)).unwrap();
    Client::from_channel(Config { servers: vec![url(cluster, "m1")], ..config }.channel().unwrap())
}

fn kubectl(cluster: &Cluster<'_>, master: &str, line: &str, input: &str) -> String {
    let mut command = Command::new("timeout");
    command.args(["50", "kubectl", "--server", &url(cluster, master)]).args(line.split(' '));
    command.env("KUBECONFIG", cluster.testbed.machine("m1").path(KUBECONFIG)).env("HOME", cluster.testbed.folder());
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

async fn until_says(cluster: &Cluster<'_>, master: &str, line: &str, expected: &str) {
    let check = async || satisfies(kubectl(cluster, master, line, ""), |output| output.contains(expected));
    eventually(&format!("`kubectl {line}` at {master} prints {expected:?}"), check).await;
}

fn container(pod: &str) -> Option<Container> {
    Some(Container { namespace: "default".into(), pod: pod.into(), ..Container::default() })
}

fn start(pod: &str, command: &[&str]) -> StreamRequest {
    let command = command.iter().map(|word| (*word).to_owned()).collect();
    let start = StreamStart { target: container(pod), command, stdout: true, ..StreamStart::default() };
    StreamRequest { input: Some(Input::Start(start)) }
}

/// Both nodes have the same address, each behind a router of its own.
#[test]
fn nodes_behind_nat_are_reached_through_their_own_connections() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("m2", 0), ("r1", 1), ("r2", 1), ("w1", 1), ("w2", 1)]);
        testbed.put_behind_nat("w1", "r1");
        testbed.put_behind_nat("w2", "r2");
        let mut cluster = Cluster::start(testbed, &["m1", "m2"], &["w1"], &[]).await;
        cluster.leader(&["m1", "m2"]).await;
        until_says(&cluster, "m1", "get --raw /api/v1/nodes/w1/proxy/healthz", "ServiceUnavailable").await;
        // One renews its certificates for the flag, the other joins with it.
        cluster.add_node_flag("--behind-nat");
        cluster.testbed.machine_mut("w1").stop("forestay");
        cluster.start_node("w1");
        cluster.add_node("w2").await;
        for node in ["w1", "w2"] {
            let mut pod = web_on(node, &format!("on-{node}"), "web");
            let script = format!("httpd -p {PORT} -h /www; while echo this is $POD; do sleep 1; done");
            pod.spec.as_mut().unwrap().containers[0].command = vec!["/bin/sh".into(), "-c".into(), script];
            cluster.client.create(&pod).await.unwrap();
        }
        cluster.ready("web", 2).await;

        every_master_reaches_each_node(&cluster).await;
        attach_and_port_forward_work(&cluster).await;
        clients_that_do_not_read_stall_no_other(&cluster).await;
        a_certificate_opens_tunnels_for_its_own_node_and_names_no_address(&cluster).await;
        until_stay_says(&cluster, "doctor", &["w1, w2", "behind NAT", "wireguard=true"]).await;
        webhooks_and_aggregated_apis_answer(&cluster).await;

        // The router restarts, and forgets all connections.
        cluster.testbed.machine("r1").run("conntrack", &["--flush"]);
        until_says(&cluster, "m2", "logs on-w1", "this is on-w1").await;

        // This kernel may have no WireGuard, so the test gives the node a key.
        until_says(&cluster, "m1", &format!("annotate --overwrite node w2 {WIREGUARD_KEY}=key"), "annotated").await;
        cluster.testbed.machine("m1").run(binary("forestay"), &["revocations", "create", "user:system:node:w2"]);
        let revoked = kubectl(&cluster, "m1", "get node w2 -o yaml", "");
        assert!(revoked.contains("name: w2") && !revoked.contains(WIREGUARD_KEY), "{revoked}");
        until_says(&cluster, "m2", "logs on-w2", "has no tunnel to this master").await;
        until_says(&cluster, "m1", "logs on-w1", "this is on-w1").await;
    });
}

async fn every_master_reaches_each_node(cluster: &Cluster<'_>) {
    for (master, node) in [("m1", "w1"), ("m1", "w2"), ("m2", "w1"), ("m2", "w2")] {
        until_says(cluster, master, &format!("logs on-{node}"), &format!("this is on-{node}")).await;
    }
    assert_eq!(kubectl(cluster, "m2", "exec -i on-w1 -- sh", "echo $POD\n"), "on-w1\n");
    for (path, expected) in [
        ("/api/v1/namespaces/default/pods/on-w2:8080/proxy/cgi-bin/who", "on-w2 ["),
        ("/api/v1/nodes/w1/proxy/metrics", "# TYPE kubelet_"),
        ("/apis/metrics.k8s.io/v1beta1/nodes/w2", "\"usage\""),
        ("/api/v1/nodes/w1:10256/proxy/healthz", "only its kubelet and its pods"),
    ] {
        until_says(cluster, "m2", &format!("get --raw {path}"), expected).await;
    }
}

async fn attach_and_port_forward_work(cluster: &Cluster<'_>) {
    let mut nodes = client(cluster).nodes();
    let attached = nodes.attach(stream::iter([start("on-w2", &[])]).chain(stream::pending())).await.unwrap();
    let output = attached.into_inner().message().await.unwrap();
    assert!(format!("{output:?}").contains("this is on-w2"), "{output:?}");
    let payload = "GET /cgi-bin/who HTTP/1.0\r\n\r\n".into();
    let request = PortForwardRequest { target: container("on-w1"), port: 8080, payload, ..Default::default() };
    let forwarded = nodes.port_forward(stream::iter([request]).chain(stream::pending())).await.unwrap();
    let answer = forwarded.into_inner().map(|piece| piece.unwrap().payload.to_vec()).concat().await;
    assert!(String::from_utf8(answer).unwrap().contains("on-w1"));
}

async fn clients_that_do_not_read_stall_no_other(cluster: &Cluster<'_>) {
    let mut unread = Vec::new();
    for _ in 0..12 {
        let requests = stream::iter([start("on-w1", &["cat", "/dev/zero"])]).chain(stream::pending());
        unread.push(client(cluster).nodes().exec(requests).await.unwrap());
    }
    // Each look is a session of its own, beside them.
    let (script, mut before) =
        ("for cat in $(busybox pidof cat); do sed -n /wchar/p /proc/$cat/io; done\n", String::new());
    eventually("all buffers are full, and the writers wait", || {
        let written = kubectl(cluster, "m1", "exec -i on-w1 -- sh", script);
        let is_still = written.matches("wchar").count() == unread.len() && written == before;
        before = written;
        ready(is_still.then_some(()))
    })
    .await;
    assert_eq!(kubectl(cluster, "m1", "exec on-w1 -- head -c 3000000 /dev/zero", "").len(), 3_000_000);
}

async fn a_certificate_opens_tunnels_for_its_own_node_and_names_no_address(cluster: &Cluster<'_>) {
    let certificates = Certificates::of(&Directories::below(cluster.testbed.machine("w1").path("/var/lib/forestay")));
    for (holder, node) in [(Holder::Node("w1".into()), "w2"), (Holder::Proxy, "w1")] {
        let identity = certificates.identity(&holder).unwrap();
        assert!(!identity.is_valid_for(&PRIVATE_ADDRESS.to_string()));
        let own = ClientTls { ca_pem: certificates.cluster_ca().unwrap(), identity: Some(identity) };
        let mut master = TunnelsClient::new(tls::channel(&[url(cluster, "m1")], &own).unwrap());
        let opened = master.open(stream::iter([TunnelMessage { node: node.into(), ..Default::default() }])).await;
        assert_eq!(opened.unwrap_err().code(), tonic::Code::PermissionDenied);
    }
}

async fn webhooks_and_aggregated_apis_answer(cluster: &Cluster<'_>) {
    let mut pod = web_on("w2", "hook", "hook");
    pod.spec.as_mut().unwrap().host_network = true;
    cluster.client.create(&pod).await.unwrap();
    let objects = webhook::serve(cluster.testbed.machine("w2").process("forestay"), PRIVATE_ADDRESS).await;
    let created = kubectl(cluster, "m1", "create --validate=false -f -", &objects);
    assert_eq!(created.matches(" created").count(), 3, "{created}");
    until_says(cluster, "m1", "create quota some --dry-run=server", webhook::ANSWER).await;
    until_says(cluster, "m2", "get --raw /apis/example.com/v1/things", webhook::ANSWER).await;
}
