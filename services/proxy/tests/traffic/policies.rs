//! NetworkPolicies as pods notice them.

use std::{
    collections::BTreeMap,
    net::{SocketAddr, TcpListener, TcpStream, UdpSocket},
    process::Command,
    sync::Arc,
    thread,
    time::Duration,
};

use eventually::blocking::eventually;
use kubelet::network::{firewall, host_ports::HostPorts, nat_rules::NatRules};
use proto::{
    Kind,
    k8s::{
        core::v1::{Event, Namespace, Node, Pod, PodIp},
        networking::v1::NetworkPolicy,
    },
};
use proxy::{
    Options,
    policy::{
        Change, Hook, Index, Table,
        objects::{ObjectKey, PodSummary, Policy, object_key},
    },
};

use crate::testbed::{self, OUTSIDE, OpenConnection, Testbed, ask, in_namespace};

/// Long enough for a connection in one machine, also if the processor is emulated. Packets that policies drop get no answer
/// at all.
pub fn patience() -> Duration {
    Duration::from_millis(if std::env::var_os(testbed::AUTO).is_some() { 1000 } else { 300 })
}

const NAMESPACES: &str = "
metadata: {name: shop, labels: {kubernetes.io/metadata.name: shop, purpose: production}}
---
metadata: {name: ops, labels: {kubernetes.io/metadata.name: ops, purpose: operations}}
";

pub fn shop(testbed: &mut Testbed) {
    testbed.apply::<Namespace>(NAMESPACES);
    testbed.run_pod("shop", "web", "{app: web}");
    testbed.run_pod("shop", "api", "{app: api}");
    testbed.run_pod("shop", "db", "{app: db}");
    testbed.run_pod("ops", "monitor", "{type: monitoring}");
    testbed.outside();
}

/// Whether a server answers a new connection in time. A second one covers that the machine was busy.
pub fn is_open(address: &str) -> bool {
    let address: SocketAddr = address.parse().unwrap();
    (0..2).any(|_| TcpStream::connect_timeout(&address, patience()).is_ok())
}

const ONLY_API: &str = "
metadata: {name: web, namespace: shop}
spec: {podSelector: {matchLabels: {app: web}}, ingress: [{from: [{podSelector: {matchLabels: {app: api}}}]}]}";

/// A policy for this pod alone, whose only effect is that others cannot reach it.
fn deny(testbed: &Testbed, pod: &str) {
    testbed.apply::<NetworkPolicy>(&format!(
        "metadata: {{name: no-{pod}, namespace: shop}}\nspec: {{podSelector: {{matchLabels: {{app: {pod}}}}}}}"
    ));
}

/// Starts the proxy, and waits until it forwards packets and its policies are in force.
async fn enforce(testbed: &mut Testbed) {
    testbed.start().await;
    eventually("policies are in force", testbed::has_policies);
    // The proxy turns forwarding on. Before, no pod reaches another.
    let monitor = format!("{}:8080", testbed.pod("monitor").address);
    eventually("pods are connected", || {
        testbed.pod(OUTSIDE).run({
            let monitor = monitor.clone();
            move || is_open(&monitor)
        })
    });
}

#[test]
fn connections_end_when_a_policy_no_longer_allows_them() {
    in_namespace(async |testbed: &mut Testbed| {
        shop(testbed);
        testbed.apply::<NetworkPolicy>(ONLY_API);
        enforce(testbed).await;
        let address = format!("{}:8080", testbed.pod("web").address);
        let is_reached = |client: &str| {
            let address = address.clone();
            testbed.pod(client).run(move || is_open(&address))
        };
        assert!(!is_reached("db"));
        let mut connection = testbed.pod("api").run({
            let address = address.clone();
            move || OpenConnection::connect(&address).unwrap()
        });
        assert!(connection.is_alive());

        // A flow on which, from now on, only replies are sent.
        let server = testbed.pod("web").run(|| UdpSocket::bind("0.0.0.0:9000").unwrap());
        let client = testbed.pod("api").run(|| UdpSocket::bind("0.0.0.0:9001").unwrap());
        client.set_read_timeout(Some(patience())).unwrap();
        client.send_to(b"?", address.replace("8080", "9000")).unwrap();
        let (_, source) = server.recv_from(&mut [0; 8]).unwrap();
        let replies = || server.send_to(b"!", source).is_ok() && client.recv_from(&mut [0; 8]).is_ok();
        eventually("replies arrive", replies);

        testbed.apply::<NetworkPolicy>(&ONLY_API.replace("app: api", "app: db"));
        eventually("replies end", || !replies());
        assert!(!connection.is_alive());
        testbed.apply::<NetworkPolicy>(ONLY_API);
        eventually("a new connection is allowed again", || is_reached("api"));
    });
}

/// It is closed until its rules are there, which is before it has a network.
#[test]
fn a_new_pod_is_never_open() {
    in_namespace(async |testbed: &mut Testbed| {
        shop(testbed);
        deny(testbed, "late");
        enforce(testbed).await;
        testbed.stop().await;

        // Without the proxy nobody knows the rules of a new pod.
        testbed.connect_pod("late");
        let address = format!("{}:8080", testbed.pod("late").address);
        let is_reached = |testbed: &Testbed, client: &str| {
            let address = address.clone();
            testbed.pod(client).run(move || is_open(&address))
        };
        assert!(!is_reached(testbed, "api"));
        eventually("the node reaches it", || is_open(&address));
        let web = format!("{}:8080", testbed.pod("web").address);
        assert!(!testbed.pod("late").run(move || is_open(&web)));

        testbed.bind_pod("shop", "late", "{app: other}", "10.244.0.6");
        testbed.start().await;
        eventually("its rules are there", || is_reached(testbed, "api"));
        testbed.bind_pod("shop", "late", "{app: late}", "10.244.0.6");
        eventually("a policy selects it by its new label", || !is_reached(testbed, "api"));
    });
}

/// After a reboot the kernel has no rules, and pods may start before the API answers.
#[test]
fn pods_stay_closed_after_a_reboot_until_policies_are_known() {
    in_namespace(async |testbed: &mut Testbed| {
        shop(testbed);
        deny(testbed, "web");
        enforce(testbed).await;
        let is_reached = |testbed: &Testbed, pod: &str| {
            let address = format!("{}:8080", testbed.pod(pod).address);
            testbed.pod("api").run(move || is_open(&address))
        };
        assert!(!is_reached(testbed, "web"));
        testbed.stop().await;
        testbed::flush_packet_filter();
        assert!(is_reached(testbed, "web"));

        testbed.api().hold_watches(true);
        testbed.start().await;
        eventually("all pods are closed", || !is_reached(testbed, "db"));
        testbed.api().hold_watches(false);
        eventually("the policies are known", || is_reached(testbed, "db"));
        assert!(!is_reached(testbed, "web"));
    });
}

#[test]
fn a_table_that_somebody_flushes_comes_back() {
    in_namespace(async |testbed: &mut Testbed| {
        shop(testbed);
        deny(testbed, "web");
        enforce(testbed).await;
        let address = format!("{}:8080", testbed.pod("web").address);
        let is_reached = || {
            let address = address.clone();
            testbed.pod("api").run(move || is_open(&address))
        };
        assert!(!is_reached());
        testbed::flush_packet_filter();
        eventually("the table is there again", testbed::has_policies);
        assert!(!is_reached());
    });
}

/// The kubelet opens such a firewall for all packets of pods. That must not override policies.
#[test]
fn a_policy_holds_beside_a_firewall_that_is_open_only_for_pods() {
    if !testbed::has_firewall() {
        return;
    }
    in_namespace(async |testbed: &mut Testbed| {
        shop(testbed);
        testbed.apply::<NetworkPolicy>(ONLY_API);
        enforce(testbed).await;
        let address = format!("{}:8080", testbed.pod("web").address);
        let is_reached = |client: &str| {
            let address = address.clone();
            testbed.pod(client).run(move || is_open(&address))
        };
        testbed::let_nothing_in();
        assert!(Command::new("iptables").args(["-w", "-P", "FORWARD", "DROP"]).status().unwrap().success());
        // Nor does a policy override the firewall.
        assert!(!is_reached("api"));

        let pods = "10.244.0.0/16".parse().unwrap();
        let rules = NatRules {
            pod_cidr: pods,
            service_cidr: "10.96.0.0/16".parse().ok(),
            ports: HostPorts::default(),
            is_encrypted: false,
        };
        firewall::add_accept_rules(&rules).await.unwrap();
        eventually("the allowed pod passes the firewall", || is_reached("api"));
        assert!(!is_reached("db"));
    });
}

/// The proxy replaces the table after a rejected change, which would hide it. This test uses the table directly.
#[test]
fn the_kernel_takes_every_kind_of_change_and_ends_with_what_a_new_table_has() {
    const PODS: &str = "
metadata: {name: web, namespace: shop, uid: u1, labels: {app: web}}
spec: {nodeName: n1, containers: [{name: a, ports: [{name: http, containerPort: 80}]}]}
status: {podIP: 10.244.0.1}
---
metadata: {name: api, namespace: shop, uid: u2, labels: {app: api}}
spec: {nodeName: n1, containers: [{name: a}]}
status: {podIP: 10.244.0.2, podIPs: [{ip: 10.244.0.2}, {ip: 'fd00:244::2'}]}
---
metadata: {name: far, namespace: shop, uid: u3, labels: {app: api}}
spec: {nodeName: n2, containers: [{name: a, ports: [{name: http, containerPort: 8080}]}]}
status: {podIP: 10.244.1.1}";
    // One policy after the other, under the same name.
    const SPECS: [&str; 8] = [
        "{podSelector: {}, ingress: [{from: [{podSelector: {matchLabels: {app: api}}}], ports: [{port: 80}]}]}",
        "{podSelector: {}, ingress: [{from: [{podSelector: {matchLabels: {app: api}}}], ports: [{port: 80, endPort: 90}, {port: 85, endPort: 99, protocol: UDP}]}]}",
        "{podSelector: {}, ingress: [{ports: [{port: 80, endPort: 91}, {protocol: SCTP}]}, {from: [{ipBlock: {cidr: 0.0.0.0/0}}]}]}",
        "{podSelector: {}, ingress: [{from: [{ipBlock: {cidr: 0.0.0.0/0, except: [10.244.0.0/24]}}, {ipBlock: {cidr: '::/0'}}]}]}",
        "{podSelector: {}, ingress: [{from: [{ipBlock: {cidr: 0.0.0.0/0, except: [10.244.0.0/25, 10.244.1.1/32]}}, {ipBlock: {cidr: 'fd00::/8'}}]}]}",
        "{podSelector: {}, policyTypes: [Egress], egress: [{ports: [{port: http}]}, {to: [{namespaceSelector: {}}], ports: [{port: 53, protocol: UDP}]}]}",
        "{podSelector: {matchLabels: {app: web}}, policyTypes: [Ingress, Egress]}",
        "{podSelector: {matchLabels: {app: nobody}}}",
    ];
    in_namespace(async |_: &mut Testbed| {
        let (mut index, table) = (Index::new("n1"), Table::probe(Hook::Forward).await.unwrap());
        table.rebuild(&mut index).await.unwrap();
        let pods = || testbed::read::<Pod>(PODS).into_iter();
        let present = pods().map(|pod| Change::Pod(key(&pod), Some(Arc::new(PodSummary::of(&pod)))));
        let gone = pods().map(|pod| Change::Pod(key(&pod), None));
        let policies = SPECS.iter().flat_map(|spec| {
            testbed::read::<NetworkPolicy>(&format!("metadata: {{name: one, namespace: shop}}\nspec: {spec}"))
        });
        let policies = policies.map(|policy| Change::Policy(key(&policy), Some(Policy::of(&policy))));
        let namespace = Change::Namespace("shop".to_owned(), Some(BTreeMap::new()));
        for change in [namespace].into_iter().chain(present).chain(policies).chain(gone) {
            let described = format!("{change:?}");
            index.update([change]);
            table.apply(&mut index).await.unwrap_or_else(|error| panic!("{described}: {error:#}"));
            let changed = testbed::policy_table();
            table.rebuild(&mut index).await.unwrap();
            assert_eq!(changed, testbed::policy_table(), "{described}");
        }
    });
}

fn key(object: &impl Kind) -> ObjectKey {
    object_key(&object.meta().namespace, &object.meta().name)
}

/// The address of a Service says nothing about the pod behind it.
#[test]
fn connections_to_a_service_are_judged_by_its_pod() {
    in_namespace(async |testbed: &mut Testbed| {
        shop(testbed);
        testbed.service("api", "10.96.0.20", &["api"], |spec| spec.ports[0].node_port = 30080);
        testbed.service("db", "10.96.0.21", &["db"], |_| ());
        testbed.start().await;
        eventually("the services answer", || ask("10.96.0.20:80").is_ok() && ask("10.96.0.21:80").is_ok());
        testbed.apply::<NetworkPolicy>(
            "
metadata: {name: web, namespace: shop}
spec:
  podSelector: {matchLabels: {app: web}}
  policyTypes: [Egress]
  egress: [{to: [{podSelector: {matchLabels: {app: api}}}], ports: [{port: 8080}]}]
---
metadata: {name: api, namespace: shop}
spec:
  podSelector: {matchLabels: {app: api}}
  ingress: [{from: [{podSelector: {matchLabels: {app: web}}}, {ipBlock: {cidr: 192.168.78.2/32}}]}]",
        );
        let opens = |client: &str, address: &'static str| testbed.pod(client).run(move || is_open(address));
        eventually("egress is limited", || !opens("web", "10.96.0.21:80"));
        eventually("the other pod is allowed", || opens("web", "10.96.0.20:80"));
        eventually("ingress is limited", || !opens("db", "10.96.0.20:80"));
        // The client's own address counts, not that of the node which translates it.
        eventually("the client outside is allowed", || opens(OUTSIDE, "192.168.77.1:30080"));
        assert!(!opens("monitor", "192.168.77.1:30080"));
        eventually("the node reaches all of its pods", || ask("10.96.0.20:80").is_ok() && ask("10.96.0.21:80").is_ok());

        // Nobody can keep a pod from itself.
        testbed.endpoints("db", &["web"]);
        eventually("the service leads to web", || ask("10.96.0.21:80").is_ok_and(|answer| answer.pod == "web"));
        eventually("it reaches itself", || opens("web", "10.96.0.21:80"));
    });
}

/// Queries go to the pod's own node, whose traffic no policy restricts.
#[test]
fn names_are_answered_without_any_egress() {
    in_namespace(async |testbed: &mut Testbed| {
        shop(testbed);
        testbed.apply::<NetworkPolicy>(
            "metadata: {name: none, namespace: shop}\nspec: {podSelector: {}, policyTypes: [Egress]}",
        );
        enforce(testbed).await;
        let other = format!("{}:8080", testbed.pod("api").address);
        assert!(!testbed.pod("web").run(move || is_open(&other)));
        eventually("the node answers", || testbed.pod("web").run(|| is_open("10.96.0.10:53")));
    });
}

/// Policies name peers by their addresses.
#[test]
fn a_pod_cannot_take_the_address_of_another() {
    in_namespace(async |testbed: &mut Testbed| {
        shop(testbed);
        testbed.apply::<NetworkPolicy>(ONLY_API);
        enforce(testbed).await;
        let web = testbed.pod("web").address.clone();
        testbed::accept_any_source();
        let server = testbed.pod("web").run(|| UdpSocket::bind("0.0.0.0:9000").unwrap());
        server.set_read_timeout(Some(patience())).unwrap();
        let send = |client: &str, source: String| {
            let target = format!("{web}:9000");
            testbed.pod(client).run(move || {
                testbed::add_own_address(&source);
                UdpSocket::bind((source.as_str(), 0)).unwrap().send_to(b"?", target).unwrap();
            });
        };
        let api = testbed.pod("api").address.clone();
        send("api", api.clone());
        assert!(server.recv_from(&mut [0; 8]).is_ok());
        send("db", api);
        assert!(server.recv_from(&mut [0; 8]).is_err());
    });
}

#[test]
fn policies_hold_for_ipv6_addresses_of_pods() {
    in_namespace(async |testbed: &mut Testbed| {
        shop(testbed);
        let pods = BTreeMap::from([("web", "fd00:244::1"), ("api", "fd00:244::2"), ("db", "fd00:244::3")]);
        for (pod, address) in &pods {
            testbed.add_ipv6(pod, address);
            testbed.api().edit::<Pod>("shop", pod, |pod| {
                pod.status.as_mut().unwrap().pod_ips.push(PodIp { ip: address.to_string() });
            });
        }
        testbed.pod("web").run(|| {
            let listener = TcpListener::bind("[fd00:244::1]:8080").unwrap();
            thread::spawn(move || listener.incoming().for_each(drop));
        });
        let opens = |testbed: &Testbed, client: &str| testbed.pod(client).run(|| is_open("[fd00:244::1]:8080"));
        eventually("the pods reach each other", || opens(testbed, "api") && opens(testbed, "db"));
        testbed.start().await;
        testbed.apply::<NetworkPolicy>(ONLY_API);
        eventually("the policy is in force", || !opens(testbed, "db"));
        eventually("its peer is allowed", || opens(testbed, "api"));
        testbed.apply::<NetworkPolicy>(
            "
metadata: {name: web, namespace: shop}
spec: {podSelector: {matchLabels: {app: web}}, ingress: [{from: [{ipBlock: {cidr: 'fd00:244::3/128'}}]}]}",
        );
        eventually("the range is allowed instead", || opens(testbed, "db") && !opens(testbed, "api"));
    });
}

#[test]
fn a_proxy_without_policies_removes_those_of_an_earlier_one() {
    in_namespace(async |testbed: &mut Testbed| {
        shop(testbed);
        deny(testbed, "web");
        enforce(testbed).await;
        let has_table = || testbed::packet_filter().contains("table inet forestay_policies");
        testbed.stop().await;
        assert!(has_table());
        testbed.start_with(Options { network_policies: false, ..testbed.options() });
        eventually("the table is gone", || !has_table());
        testbed.stop().await;

        enforce(testbed).await;
        testbed.stop().await;
        proxy::cleanup(testbed.state_dir()).await.unwrap();
        assert!(!has_table());
    });
}

/// In a kernel without nftables.
#[test]
fn an_event_says_that_policies_have_no_effect() {
    if !std::env::var(testbed::AUTO).is_ok_and(|found| found == "iptables") {
        return skips::skip("other-kernel", "only in a guest without nftables");
    }
    in_namespace(async |testbed: &mut Testbed| {
        testbed.apply::<Node>("metadata: {name: n1}");
        deny(testbed, "web");
        testbed.start().await;
        let has_event = |api: &client_testing::fake::FakeApi| {
            api.list::<Event>().iter().any(|event| event.reason == "NetworkPoliciesNotEnforced")
        };
        testbed.api().until("the event is there", has_event).await;
    });
}

/// The rules of pods are found by the names of their interfaces.
#[test]
fn the_kubelet_names_interfaces_as_policies_expect() {
    in_namespace(async |testbed: &mut Testbed| {
        let config = kubelet::network::Config {
            cluster_cidr: "10.200.0.0/16".parse().unwrap(),
            service_cidr: None,
            always_tunnel: false,
            mtu: None,
            state_dir: testbed.state_dir().to_owned(),
        };
        let veths =
            kubelet::network::veth::VethPairs::install("10.200.1.0/24".parse().unwrap(), &config).await.unwrap();
        testbed.pods(&["a"]);
        let thread = testbed.pod("a").run(|| {
            testbed::remove_interface("eth0");
            nix::unistd::gettid().as_raw()
        });
        let uid = "0f2e4a52-8f0e-4c7d-9f3e-0a1b2c3d4e5f";
        veths
            .attach(
                uid,
                &kubelet::runtime::namespace::NetworkNamespace::of_process(u32::try_from(thread).unwrap()),
                &[[10, 200, 1, 2].into()],
            )
            .await
            .unwrap();
        assert!(testbed::has_interface(&proxy::policy::objects::interface_name(uid)));
    });
}

#[test]
fn oversized_policy_closes_only_its_own_pods() {
    in_namespace(async |testbed: &mut Testbed| {
        shop(testbed);
        let rule =
            |n: u32| format!("{{from: [{{ipBlock: {{cidr: 0.0.0.0/0, except: [11.0.{}.{}/32]}}}}]}}", n / 256, n % 256);
        let rules = Vec::from_iter((0..501).map(rule)).join(", ");
        testbed.apply::<NetworkPolicy>(&format!(
            "metadata: {{name: large, namespace: shop}}\nspec: {{ingress: [{rules}]}}"
        ));
        enforce(testbed).await;
        assert!(!testbed.pod(OUTSIDE).run(|| is_open("10.244.0.1:8080")));
        eventually("an event names the limit", || {
            testbed.api().list::<Event>().iter().any(|it| it.reason == "TooManyRules")
        });
    });
}
