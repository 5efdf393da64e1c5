//! Services and host ports at IPv6 addresses, beside those of IPv4.

use std::collections::BTreeMap;

use eventually::blocking::eventually;
use ipnet::IpNet;
use kubelet::network::{
    Config,
    firewall::{self, Firewall},
    host_ports::{HostPort, HostPorts},
    nat_rules::NatRules,
    veth::VethPairs,
};
use objects::ip_family::Family;
use proto::k8s::{core::v1::Service, discovery::v1::EndpointSlice};
use proxy::Options;

use crate::{
    answers,
    host::packet_filter,
    testbed::{self, IPV6_PORT, Testbed, ask, in_namespace},
};

const NODE: &str = "fd00:77::1";
const SERVICE: &str = "[fd00:96::a]:80";
const EXTERNAL: &str = "2001:db8::7";
const NODE_PORT: &str = "[fd00:77::1]:30080";

fn address(pod: &str) -> String {
    format!("fd00:244::{}", pod.as_bytes()[0] - b'a' + 1)
}

/// Starts pods named "a", "b" and so on, with an address of each family.
fn run_pods(testbed: &mut Testbed, pods: &[&str]) {
    for pod in pods {
        testbed.run_pod("default", pod, "{app: web}");
        testbed.add_ipv6(pod, &address(pod));
        testbed.pod(pod).serve_ipv6(pod);
    }
}

/// Sets the endpoints of the Service in both families.
fn set_endpoints(testbed: &Testbed, pods: &[&str]) {
    for (family, port) in [("IPv4", testbed::PORT), ("IPv6", IPV6_PORT)] {
        let address = |pod: &&str| match family {
            "IPv4" => testbed.pod(pod).address.clone(),
            _ => address(pod),
        };
        let endpoints = pods.iter().map(|pod| format!("{{addresses: ['{}'], nodeName: n1}}", address(pod)));
        let endpoints = endpoints.collect::<Vec<_>>().join(", ");
        testbed.apply::<EndpointSlice>(&format!(
            "metadata: {{name: web-{family}, namespace: default, labels: {{kubernetes.io/service-name: web}}}}\n\
             addressType: {family}\nports: [{{port: {port}, protocol: TCP}}]\nendpoints: [{endpoints}]"
        ));
    }
}

/// Starts a proxy for both families, with a Service that leads to these pods.
fn start(testbed: &mut Testbed, pods: &[&str], affinity: &str) {
    run_pods(testbed, pods);
    testbed.apply::<Service>(&format!(
        "metadata: {{name: web, namespace: default}}\n\
         spec:\n  type: NodePort\n  clusterIP: 10.96.0.10\n  clusterIPs: [10.96.0.10, 'fd00:96::a']\n  \
         ipFamilies: [IPv4, IPv6]\n  externalTrafficPolicy: Cluster\n  sessionAffinity: {affinity}\n  \
         externalIPs: ['{EXTERNAL}']\n  \
         ports: [{{port: 80, protocol: TCP, nodePort: 30080}}]"
    ));
    set_endpoints(testbed, pods);
    testbed::add_address_ipv6(NODE);
    start_proxy(testbed);
}

fn start_proxy(testbed: &mut Testbed) {
    testbed.start_with(Options {
        service_cidr: "10.96.0.0/16,fd00:96::/112".parse().unwrap(),
        cluster_cidr: "10.244.0.0/16,fd00:244::/56".parse().ok(),
        ..testbed.options()
    });
}

#[test]
fn a_service_of_both_families_answers_at_both_addresses() {
    in_namespace(async |testbed: &mut Testbed| {
        start(testbed, &["a", "b"], "None");
        eventually("both addresses answer", || ask("10.96.0.10:80").is_ok() && ask(SERVICE).is_ok());
        for address in ["10.96.0.10:80", SERVICE, NODE_PORT] {
            eventually("the address answers", || ask(address).is_ok());
            assert_eq!(answers(60, address).len(), 2, "{address} from the node");
            let from_pod = testbed.pod("a").run(move || answers(60, address));
            assert_eq!(from_pod.len(), 2, "{address} from a pod");
        }
        assert_eq!(
            testbed.pod("a").run(|| answers(60, &format!("[{EXTERNAL}]:80"))).len(),
            2,
            "at an external address"
        );
        // Its own answer would have the node's address.
        let client = testbed.pod("a").run(|| {
            let answer = std::iter::repeat_with(|| ask(SERVICE).unwrap()).find(|answer| answer.pod == "b");
            answer.unwrap().client
        });
        assert_eq!(client, address("a"));
        assert_eq!(ask("[fd00:96::b]:80").unwrap_err().kind(), std::io::ErrorKind::ConnectionRefused);
    });
}

#[test]
fn a_client_keeps_its_pod_at_ipv6_addresses_until_the_pod_goes() {
    in_namespace(async |testbed: &mut Testbed| {
        let pods = ["a", "b", "c", "d"];
        start(testbed, &pods, "ClientIP");
        for address in [SERVICE, NODE_PORT] {
            eventually("the service answers", || ask(address).is_ok());
            let first = answers(30, address);
            assert_eq!(first.len(), 1, "{address} {first:?}");
        }
        let chosen = |testbed: &Testbed| pods.map(|client| testbed.pod(client).run(|| ask(SERVICE).unwrap().pod));
        let (before, own) = (chosen(testbed), ask(SERVICE).unwrap().pod);
        testbed.stop().await;
        testbed.service("marker", "10.96.0.12", &["a"], |_| ());
        start_proxy(testbed);
        eventually("the proxy is at work again", || ask("10.96.0.12:80").is_ok());
        assert_eq!(chosen(testbed), before);

        let others: Vec<&str> = pods.into_iter().filter(|pod| *pod != own).collect();
        set_endpoints(testbed, &others);
        eventually("another takes over", || ask(SERVICE).is_ok_and(|answer| answer.pod != own));
        assert_eq!(answers(30, SERVICE).len(), 1);
        let kept = ask(SERVICE).unwrap().pod;
        set_endpoints(testbed, &pods);
        testbed.service("marker", "10.96.0.13", &["a"], |_| ());
        eventually("the change is through", || ask("10.96.0.13:80").is_ok());
        assert_eq!(answers(30, SERVICE), BTreeMap::from([(kept, 30)]));
    });
}

#[test]
fn a_host_port_answers_at_ipv6_addresses_and_on_loopback() {
    in_namespace(async |testbed: &mut Testbed| {
        run_pods(testbed, &["a", "b"]);
        testbed::add_address_ipv6(NODE);
        let state_dir = tempfile::tempdir().unwrap();
        let config = Config {
            cluster_cidr: "fd00:244::/56".parse().unwrap(),
            service_cidr: None,
            always_tunnel: false,
            mtu: None,
            state_dir: state_dir.path().to_owned(),
        };
        let veths = VethPairs::install("fd00:244::/64".parse().unwrap(), &config).await.unwrap();
        let pods: IpNet = "fd00:244::/56".parse().unwrap();
        let mut ports = HostPorts::default();
        for (pod, port) in [("a", 8091), ("b", 8092)] {
            let host_port = HostPort { protocol: "tcp", port, address: None };
            let to = format!("[{}]:{IPV6_PORT}", address(pod)).parse().unwrap();
            ports.open(pod, [(host_port, to)].into()).unwrap();
            veths.accept_loopback(pod, Family::IPv6).await;
            // A restarted kubelet does so again.
            veths.accept_loopback(pod, Family::IPv6).await;
        }
        let rules = NatRules { pod_cidr: pods, service_cidr: None, ports, is_encrypted: false };
        let firewall = Firewall { filter: packet_filter(Family::IPv6).await, rules };
        firewall.apply().await.unwrap();
        for (port, pod) in [(8091, "a"), (8092, "b")] {
            for host in [NODE, "::1"] {
                assert_eq!(ask(&format!("[{host}]:{port}")).unwrap().pod, pod, "{host}");
            }
        }
        assert_eq!(testbed.pod("b").run(|| ask("[fd00:77::1]:8091").unwrap().client), address("b"));
        firewall::remove(pods).await.unwrap();
        assert!(ask("[::1]:8091").is_err());
    });
}
