//! Pods that talk over both IP families, and over IPv6 alone.

use std::collections::BTreeSet;

use api_client::{Client, Config};
use process_runtime::ports_and_paths::{API, DATA_DIR};
use proto::{
    Kind,
    k8s::{
        core::v1::{ContainerPort, Node, Pod, Service, ServicePort, ServiceSpec},
        intstr::IntOrString,
    },
};
use tests::{
    eventually,
    machines::{
        cluster::{Cluster, PORT, WebResponse, web_on, web_response},
        in_testbed,
    },
};

use super::{HOST_PORT, TIMES, meta, names};

const GRACE: &str = "--node-grace-seconds=12";

/// Creates a Service with a node port for the application `web`, and returns its spec.
async fn service(cluster: &Cluster<'_>, policy: &str) -> ServiceSpec {
    let target = IntOrString { int_val: PORT, ..IntOrString::default() };
    let spec = ServiceSpec {
        r#type: "NodePort".into(),
        ip_family_policy: Some(policy.into()),
        selector: [("app".to_owned(), "web".to_owned())].into(),
        ports: vec![ServicePort { port: 80, target_port: Some(target), ..ServicePort::default() }],
        ..ServiceSpec::default()
    };
    let service = Service { metadata: meta("web", "web"), spec: Some(spec), status: None };
    cluster.client.create(&service).await.unwrap().spec.unwrap()
}

/// Creates a pod of the application on each node.
async fn pods_on(cluster: &Cluster<'_>, nodes: &[&str]) -> Vec<Pod> {
    for node in nodes {
        let mut pod = web_on(node, &format!("on-{node}"), "web");
        let port = ContainerPort { host_port: HOST_PORT.into(), container_port: PORT, ..ContainerPort::default() };
        pod.spec.as_mut().unwrap().containers[0].ports = vec![port];
        cluster.client.create(&pod).await.unwrap();
    }
    cluster.ready("web", nodes.len()).await
}

fn ips(pod: &Pod) -> Vec<&str> {
    pod.status.as_ref().unwrap().pod_ips.iter().map(|ip| ip.ip.as_str()).collect()
}

/// An address in a URL.
fn host(address: &str) -> String {
    if address.contains(':') { format!("[{address}]") } else { address.to_owned() }
}

async fn pods_reach_each_other(cluster: &Cluster<'_>, pods: &[Pod]) {
    for from in pods {
        for to in pods {
            for (own, address) in ips(from).into_iter().zip(ips(to)) {
                let responses = cluster.responses_to_pod(from, &format!("{}:{PORT}", host(address)), 1).await;
                let expected = WebResponse { pod: to.meta().name.clone(), client: own.to_owned() };
                assert_eq!(responses, [expected].into(), "{} asks {address}", from.meta().name);
            }
        }
    }
}

async fn services_lead_to_all(cluster: &Cluster<'_>, pods: &[Pod], nodes: &[&str], spec: &ServiceSpec) {
    let all: BTreeSet<&str> = pods.iter().map(|pod| pod.meta().name.as_str()).collect();
    for address in spec.cluster_ips.iter().map(|address| host(address)) {
        for node in nodes {
            eventually(&format!("{node} reaches all pods at {address}"), || async {
                (names(&cluster.responses_to_machine(node, &address, TIMES)) == all).then_some(())
            })
            .await;
        }
        assert_eq!(names(&cluster.responses_to_pod(&pods[0], &address, TIMES).await), all, "at {address}");
    }
}

/// Two nodes are neighbours; the third stands behind a router that knows no pod.
#[test]
fn pods_talk_over_both_ip_families_across_machines() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("w1", 0), ("w2", 0), ("w3", 1)]);
        let (nodes, machines) = (["w1", "w2", "w3"], ["m1", "w1", "w2", "w3"]);
        let addresses = machines.map(|name| testbed.machine(name).ipv6_address());
        let flags =
            ["--service-cidr=10.96.0.0/16,fd00:10:96::/112", "--pod-cidr=10.244.0.0/16,fd00:10:244::/56", GRACE];
        let cluster = Cluster::start(testbed, &["m1"], &nodes, &flags).await;
        let spec = service(&cluster, "RequireDualStack").await;
        let pods = pods_on(&cluster, &nodes).await;
        assert!(pods.iter().all(|pod| ips(pod).len() == 2), "{:?}", pods.iter().map(ips).collect::<Vec<_>>());
        let node = cluster.client.get::<Node>("", "w1").await.unwrap().status.unwrap();
        let internal = node.addresses.iter().filter(|address| address.r#type == "InternalIP");
        assert_eq!(
            internal.map(|address| address.address.clone()).collect::<Vec<_>>(),
            ["10.88.0.2".to_owned(), addresses[1].to_string()]
        );

        pods_reach_each_other(&cluster, &pods).await;
        let way = |to: &Pod| cluster.testbed.machine("w1").run("ip", &["route", "get", ips(to)[1]]);
        assert!(way(&pods[1]).contains(&format!("via {} dev eth0", addresses[2])), "{}", way(&pods[1]));
        let far = cluster.testbed.machine(nodes[2]).run("ip", &["-6", "address", "show", "fstunnel6", "scope", "link"]);
        let gateway = far.split([' ', '/']).find(|word| word.starts_with("fe80:")).expect(&far);
        assert!(way(&pods[2]).contains(&format!("via {gateway} dev fstunnel6")), "{}", way(&pods[2]));
        // 40 bytes for IPv6 and 8 for ICMP make 1430, which the tunnel carries whole.
        let ping = format!("ip link show eth0; ping -c 1 -W 10 -s 1382 {}", ips(&pods[2])[1]);
        let said = cluster.run_in_pod(&pods[0], &ping).await;
        assert!(said.contains("mtu 1430") && said.contains("1 packets received"), "{said}");

        services_lead_to_all(&cluster, &pods, &nodes, &spec).await;
        let door = format!("[{}]:{}", addresses[3], spec.ports[0].node_port);
        web_response(&door).await.expect("a node port answers over IPv6");
        for host in [addresses[1].to_string(), "::1".to_owned()] {
            let responses = cluster.responses_to_machine("w1", &format!("[{host}]:{HOST_PORT}"), 1);
            assert_eq!(names(&responses), ["on-w1"].into(), "the host port at {host}");
        }
        let found = cluster.run_in_pod(&pods[0], "nslookup -type=aaaa web.default.svc.cluster.local.").await;
        assert!(found.contains(&spec.cluster_ips[1]), "{found}");
        // The master listens there, and its certificate has the address.
        let kubeconfig = cluster.testbed.machine("m1").path(DATA_DIR).join("admin.kubeconfig");
        let servers = vec![format!("https://[{}]:{}", addresses[0], API.default)];
        let config = Config { servers, ..Config::from_kubeconfig(&kubeconfig).unwrap() };
        Client::from_channel(config.channel().unwrap()).get::<Node>("", "w1").await.unwrap();
    });
}

/// Their nodes have no IPv4 address.
#[test]
fn a_cluster_runs_on_ipv6_alone() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("w1", 0), ("w2", 1)]);
        let nodes = ["w1", "w2"];
        for node in nodes {
            testbed.machine(node).run("ip", &["-4", "address", "flush", "dev", "eth0"]);
        }
        let flags = ["--service-cidr=fd00:10:96::/112", "--pod-cidr=fd00:10:244::/56", GRACE];
        let cluster = Cluster::start(testbed, &["m1"], &nodes, &flags).await;
        let spec = service(&cluster, "SingleStack").await;
        assert_eq!(spec.ip_families, ["IPv6"]);
        let pods = pods_on(&cluster, &nodes).await;
        assert!(pods.iter().all(|pod| ips(pod).len() == 1 && ips(pod)[0].contains(':')));
        pods_reach_each_other(&cluster, &pods).await;
        services_lead_to_all(&cluster, &pods, &nodes, &spec).await;
        let found = cluster.run_in_pod(&pods[0], "nslookup -type=aaaa web.default.svc.cluster.local.").await;
        assert!(found.contains(&spec.cluster_ips[0]), "{found}");
        // A master says itself that this is no TLS.
        let said = cluster.run_in_pod(&pods[1], "echo GET / | timeout 20 busybox nc fd00:10:96::1 443 | busybox wc -c");
        assert_ne!(said.await.trim(), "0", "pods reach the API");
    });
}
