//! WireGuard between the pod networks of four nodes, in network namespaces of a guest: this kernel may have none.
//!
//! All nodes are on different sides of a router. Nodes 3 and 4 have the same address, each behind a NAT of its own.

use std::fs;

use api_client::{Client, Reflector, Selection};
use client_testing::fake::FakeApi;
use kubelet::{
    network::{
        self, Config, Network,
        wireguard::{self, LocalNode, WireguardController},
    },
    runtime::PodKey,
};
use objects::{annotation, label};
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::core::v1::{Node, NodeAddress, NodeSpec, NodeStatus},
};
use vm::{File, Guest, Kernel};

use crate::namespace::Namespace;

const IN_GUEST: &str = "WIREGUARD_TEST_IN_GUEST";

struct Machine {
    host: Namespace,
    pod: Namespace,
    local: LocalNode,
    pod_cidrs: Vec<String>,
    shutdown: Shutdown,
}

fn config() -> Config {
    let cluster_cidr = "10.244.0.0/16,fd00:244::/32".parse().unwrap();
    Config { cluster_cidr, service_cidr: None, always_tunnel: false, mtu: None, state_dir: "/tmp/kubelet".into() }
}

impl Machine {
    fn new(number: u8, router: &Namespace, api: &FakeApi) -> Self {
        let (mut host, mut address) = (router.add_client(&format!("10.0.{number}")), format!("10.0.{number}.2"));
        let (mut node, is_behind_nat) = (Node::default(), number >= 3);
        if is_behind_nat {
            host.shell(
                "nft 'add table ip nat; add chain ip nat out { type nat hook postrouting priority 100; }; \
                 add rule ip nat out oifname eth0 masquerade random'",
            );
            (host, address) = (host.add_client("192.168.7"), "192.168.7.2".to_owned());
            node.meta_mut().labels.insert(label::BEHIND_NAT.into(), "true".into());
        }
        let (name, addresses) = (format!("w{number}"), vec![address.parse().unwrap()]);
        let pod_cidrs = vec![format!("10.244.{number}.0/24"), format!("fd00:244:{number}::/64")];
        node.meta_mut().name.clone_from(&name);
        node.spec = Some(NodeSpec { pod_cidrs: pod_cidrs.clone(), ..NodeSpec::default() });
        let reported = vec![NodeAddress { r#type: "InternalIP".into(), address }];
        node.status = Some(NodeStatus { addresses: reported, ..NodeStatus::default() });
        api.put(&node);
        let local = LocalNode { name, addresses, cluster_cidr: config().cluster_cidr, is_behind_nat };
        Self { host, pod: Namespace::new(), local, pod_cidrs, shutdown: Shutdown::new() }
    }

    /// What a kubelet does at its start. The pod gets the second address of each network.
    fn start(&mut self, client: &Client) {
        std::mem::replace(&mut self.shutdown, Shutdown::new()).trigger();
        let (client, local, shutdown) = (client.clone(), self.local.clone(), self.shutdown.clone());
        let (pods, pid) = (self.pod_cidrs.join(",").parse().unwrap(), self.pod.thread);
        self.host.run(async move {
            let network = Network::install(pods, &config()).await.unwrap();
            let among_pods = LocalNode { addresses: vec![[10, 244, 200, 1].into()], ..local.clone() };
            assert!(WireguardController::install(&network, among_pods, pods, &config()).await.is_err());
            let controller = WireguardController::install(&network, local, pods, &config()).await.unwrap().unwrap();
            network.restore_host_ports(&[]).await.unwrap();
            let pod = PodKey { uid: "pod".into(), ..PodKey::default() };
            network
                .attach(
                    &pod,
                    &kubelet::runtime::namespace::NetworkNamespace::of_process(pid),
                    &network.allocate(&pod).unwrap(),
                )
                .await
                .unwrap();
            tokio::spawn(async move {
                let tasks = Tasks::of(&shutdown);
                let nodes = Reflector::builder(client.clone()).watch::<Node>(Selection::default());
                let reflector = nodes.start(&tasks, shutdown.clone());
                controller.run(client, reflector, shutdown).await;
            });
        });
    }
}

/// With the largest packet that a pod can send.
fn ping(node: u8) -> String {
    format!("ping -c 1 -W 1 -s 1392 10.244.{node}.2")
}

#[test]
fn pods_are_reached_through_wireguard_and_in_no_other_way() {
    if std::env::var_os(IN_GUEST).is_some() {
        a_kernel_without_the_module_is_refused();
        return four_nodes();
    }
    if let Err(missing) = Kernel::Emulated.check_available() {
        skips::skip("guests", format_args!("{missing:#}"));
        return;
    }
    let mut guest = Guest::boot(Kernel::Emulated, &[File::this_program("/test").unwrap()]).unwrap();
    let ran = guest.run(&format!("{IN_GUEST}=1 /test --nocapture wireguard::")).unwrap();
    assert!(ran.code == 0 && ran.output.contains("1 passed"), "{}", ran.output);
}

fn a_kernel_without_the_module_is_refused() {
    let machine = Namespace::new();
    fs::rename("/lib/modules", "/lib/hidden").unwrap();
    let refusal = machine.run(wireguard::check_kernel()).unwrap_err().to_string();
    assert!(refusal.contains("--wireguard") && refusal.contains("CONFIG_WIREGUARD"), "{refusal}");
    fs::rename("/lib/hidden", "/lib/modules").unwrap();
    machine.run(wireguard::check_kernel()).unwrap();
}

fn four_nodes() {
    let _ = tracing_subscriber::fmt().try_init();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (client, api) = runtime.block_on(FakeApi::start());
    let key_of = |name: &str| api.get::<Node>("", name).unwrap().meta().annotations[annotation::WIREGUARD_KEY].clone();
    let router = Namespace::new();
    // Before fragments are put together.
    router.shell(
        "nft 'add table ip tap; add counter ip tap other; add chain ip tap in { type filter hook prerouting priority -500; }; \
         add rule ip tap in ip frag-off & 0x3fff != 0 counter name other; \
         add rule ip tap in ip daddr 10.0.0.0/16 udp dport 51845 accept; \
         add rule ip tap in ip daddr 10.0.0.0/16 udp sport 51845 accept; \
         add rule ip tap in icmp type != destination-unreachable counter name other; \
         add rule ip tap in ip protocol != icmp counter name other'",
    );
    let mut machines = [1, 2, 3, 4].map(|number| Machine::new(number, &router, &api));
    // From before the cluster had the flag.
    machines[0].host.shell("ip route add 10.244.2.0/24 via 10.0.1.1 proto 245");
    for machine in &mut machines {
        machine.start(&client);
    }
    // The first node begins: those behind NAT have opened their paths without traffic of their own.
    for machine in &machines {
        for to in 1..=4 {
            machine.pod.until(&format!("{}; ping -c 1 -W 1 fd00:244:{to}::2", ping(to)));
        }
    }
    let [w1, w2, w3, w4] = &mut machines;
    assert!(w3.pod.shell("ip link show eth0").contains("mtu 1420"));
    w2.host.until(&format!("{}; ping -c 1 -W 1 -I 10.0.2.2 10.244.3.2", ping(3)));

    // A restart keeps the key, and removes the peer of a node that was deleted meanwhile.
    let key = key_of("w2");
    w2.shutdown.trigger();
    w4.shutdown.trigger();
    api.remove::<Node>("", "w4");
    w2.start(&client);
    w4.pod.until(&format!("! {} && ! {}", ping(1), ping(2)));
    w2.pod.until(&ping(3));
    assert_eq!(key_of("w2"), key);

    // As after a reboot.
    w2.host.shell("ip link delete fswireguard");
    w2.pod.until(&format!("{}; {}", ping(1), ping(3)));
    assert_ne!(key_of("w2"), key);
    assert!(w1.pod.try_shell(&ping(4)).is_err());
    // As a DHCP server may send it.
    w1.host.shell("ip route add 10.244.2.0/24 via 10.0.1.1");
    assert!(w1.pod.try_shell(&ping(2)).is_err());
    w1.host.shell("ip route delete 10.244.2.0/24");
    let other = || router.shell("nft list counter ip tap other");
    assert!(other().contains("packets 0 "), "unencrypted or fragmented: {}", other());
    w1.host.until("ping -c 1 -W 1 10.0.2.2");
    assert!(!other().contains("packets 0 "), "the router sees what is not encrypted");

    // Nor does a packet with a pod's address come in unencrypted.
    router.shell("ip address add 10.244.2.9/32 dev lo; ip route add 10.244.1.0/24 via 10.0.1.2");
    router.shell("! ping -c 1 -W 1 -I 10.244.2.9 10.244.1.2");
    w1.host.until("nft list chain ip forestay_pods unencrypted_prerouting | grep 'packets [1-9].* drop'");

    w1.shutdown.trigger();
    w1.host.run(async { network::clean_up(&config()).await.unwrap() });
    let left = w1.host.shell("ip link; ip route; ip -6 route; nft list ruleset");
    assert!(["fswireguard", "10.244.", "fd00:244"].iter().all(|ours| !left.contains(ours)), "{left}");
}
