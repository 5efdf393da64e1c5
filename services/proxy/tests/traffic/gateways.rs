//! Source ranges, host ports and NetworkPolicies in front of and behind a Gateway's proxy.

use std::{
    io::Write,
    net::{SocketAddr, TcpListener},
    process::{Command, Stdio},
    thread,
};

use eventually::blocking::eventually;
use kubelet::network::{
    host_ports::{HostPort, HostPorts},
    nat_rules::NatRules,
};
use proto::k8s::{
    core::v1::{Namespace, Node, Service},
    networking::v1::NetworkPolicy,
};
use proxy::{
    Mode, Options,
    gateways::{FIRST_USER, Proxies, Proxy},
    node_addresses,
    policy::{Gateway, Hook, script},
};
use socket2::{Domain, Socket, Type};
use tokio::sync::watch;

use crate::{
    policies::{is_open, patience, shop},
    testbed::{self, NODE, OUTSIDE, Testbed, ask, in_namespace},
};

const SERVICE: &str = "
metadata: {name: gateway, namespace: kube-system, labels: {forestay.dev/gateway-uid: uid}, annotations: {}}
spec: {type: LoadBalancer, clusterIP: 10.96.0.80, externalTrafficPolicy: Local, loadBalancerSourceRanges: [], ports: [{port: 80, nodePort: 30080}]}
status:
  conditions: [{type: forestay.dev/NodeAddressesAssigned, status: 'True'}]
  loadBalancer: {ingress: [{ip: 192.168.77.1, ipMode: Proxy, ports: [{port: 80, protocol: TCP}]}]}";

fn add_node(testbed: &Testbed, name: &str, address: &str) {
    testbed.apply::<Node>(&format!(
        "metadata: {{name: {name}, annotations: {{forestay.dev/gateway-proxies: '{{\"uid\":\"\"}}'}}}}\n\
         status: {{addresses: [{{type: InternalIP, address: {address}}}]}}"
    ));
}

/// Starts the service proxy, with a server in place of the Gateway's proxy.
fn start(testbed: &mut Testbed) {
    shop(testbed);
    add_node(testbed, "n1", NODE);
    testbed.apply::<Service>(SERVICE);
    let listener = TcpListener::bind((NODE, 0)).unwrap();
    let sockets = vec![(80, listener.local_addr().unwrap())];
    thread::spawn(move || listener.incoming().flatten().for_each(|mut stream| _ = stream.write_all(b"gateway -\n")));
    let proxies =
        Proxies::from([("uid".into(), Proxy { namespace: "kube-system".into(), sockets, error: String::new() })]);
    let own = node_addresses::Options {
        client: testbed.client(),
        cluster_ports: Vec::new(),
        proxies: watch::channel(proxies).1,
        has_gateways: watch::Sender::default(),
    };
    testbed.start_with(Options { node_addresses: Some(own), ..testbed.options() });
    eventually("the Gateway answers", || servers(testbed) == ["gateway"; 2]);
}

/// Who answers an external client on the Gateway's port and on its node port.
fn servers(testbed: &Testbed) -> [String; 2] {
    let server = |port: u16| {
        let address = format!("{NODE}:{port}");
        if is_open(&address) { ask(&address).map(|it| it.pod).unwrap_or_default() } else { String::new() }
    };
    testbed.pod(OUTSIDE).run(move || [80, 30080].map(server))
}

fn nft(script: &str) {
    let mut child = Command::new("nft").args(["--file", "-"]).stdin(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(script.as_bytes()).unwrap();
    assert!(child.wait().unwrap().success(), "{script}");
}

#[test]
fn source_ranges_close_node_ports_except_to_other_nodes() {
    in_namespace(async |testbed: &mut Testbed| {
        start(testbed);
        for (range, expected) in [("'2001:db8::/64'", ""), ("0.0.0.0/0", "gateway"), ("192.0.2.0/24", "")] {
            testbed.apply::<Service>(&SERVICE.replace("[]", &format!("[{range}]")));
            eventually("the range applies to both ports", || servers(testbed) == [expected; 2]);
        }
        add_node(testbed, "n2", &testbed.pod(OUTSIDE).address);
        eventually("another node can forward the cluster IP", || servers(testbed) == ["", "gateway"]);
    });
}

#[test]
fn pod_cannot_take_the_ports_of_a_gateway() {
    if testbed::mode() == Mode::Iptables {
        return skips::skip("other-proxy-mode", "host ports take precedence in iptables mode");
    }
    in_namespace(async |testbed: &mut Testbed| {
        start(testbed);
        let (mut ports, web) = (HostPorts::default(), SocketAddr::from(([10, 244, 0, 1], testbed::PORT)));
        ports
            .open("web", [80, 30080].map(|port| (HostPort { protocol: "tcp", port, address: None }, web)).into())
            .unwrap();
        nft(&NatRules { pod_cidr: "10.244.0.0/16".parse().unwrap(), service_cidr: None, ports, is_encrypted: false }
            .nftables());
        assert_eq!(servers(testbed), ["gateway"; 2]);
        testbed.api().remove::<Service>("kube-system", "gateway");
        eventually("the pod gets the released ports", || servers(testbed) == ["web"; 2]);
    });
}

/// Whether this user reaches the pod `web` from the current network namespace.
fn reaches_web(user: u32, dscp: u32) -> bool {
    let previous = nix::unistd::setfsuid(user.into());
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    nix::unistd::setfsuid(previous);
    socket.set_tos_v4(dscp << 2).unwrap();
    socket.connect_timeout(&SocketAddr::from(([10, 244, 0, 1], testbed::PORT)).into(), patience()).is_ok()
}

#[test]
fn policies_treat_the_gateway_the_same_on_every_node() {
    in_namespace(async |testbed: &mut Testbed| {
        start(testbed);
        testbed.apply::<Namespace>("metadata: {name: kube-system, labels: {name: system}}");
        let other = testbed.pod(OUTSIDE);
        add_node(testbed, "n2", &other.address);
        let gateway = Gateway { addresses: [other.address.parse().unwrap()].into(), is_enforced_locally: true };
        other.run(move || nft(&(script::base(Hook::Forward) + &gateway.script(Hook::Forward))));
        let expect = |rules: &str, expected: [bool; 2]| {
            testbed.apply::<NetworkPolicy>(&format!(
                "metadata: {{name: web, namespace: shop}}\nspec: {{podSelector: {{}}, ingress: [{rules}]}}"
            ));
            let connect = || reaches_web(FIRST_USER + 7, 0);
            eventually(&format!("[{rules}] applies"), || [connect(), other.run(connect)] == expected);
        };
        // The Service of an upgraded cluster lacks the annotation.
        expect("", [true, false]);
        testbed.apply::<Service>(&SERVICE.replace("{}", "{forestay.dev/enforce-network-policies: 'true'}"));
        testbed.apply::<Service>("metadata: {name: copy, namespace: shop, labels: {forestay.dev/gateway-uid: uid}}");
        expect("", [false; 2]);
        eventually("probes still reach the pod", || is_open("10.244.0.1:8080"));
        expect("{from: [{ipBlock: {cidr: 192.168.78.2/32}}]}", [true; 2]);
        let peer = "from: [{namespaceSelector: {matchLabels: {name: system}}, \
                    podSelector: {matchLabels: {app.kubernetes.io/name: forestay-gateway}}}]";
        expect(&format!("{{{peer}, ports: [{{port: 81}}]}}"), [false; 2]);
        expect(&format!("{{{peer}, ports: [{{port: web}}]}}"), [true; 2]);
        for client in [other, testbed.pod("api")] {
            assert!(!client.run(|| reaches_web(0, 3)), "the DSCP value alone must not identify the gateway");
        }
    });
}
