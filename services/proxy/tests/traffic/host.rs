//! The proxy and the rest of the machine: other programs' ports and rules, restarts, and cleanup.

use std::{
    fs,
    io::{ErrorKind, Read as _, Write as _},
    net::{TcpListener, TcpStream, UdpSocket},
    process::Command,
    time::Duration,
};

use eventually::blocking::eventually;
use hickory_proto::{
    op::{Message, Query},
    rr::{Name, RecordType},
};
use kubelet::network::{
    firewall::{self, Firewall, PacketFilter},
    host_ports::{HostPort, HostPorts},
    nat_rules::NatRules,
};
use objects::ip_family::Family;
use process_runtime::shutdown::Shutdown;
use proto::k8s::discovery::v1::EndpointSlice;
use proxy::{
    Mode, Options,
    dataplane::{CHECK_INTERVAL, Dataplane},
    diff::diff,
    iptables::Iptables,
    nftables::{Nftables, Ranges},
    rules::{Backend, Frontend, Origin, Protocol, Rule, RuleSet, ServiceKey},
};

use crate::{
    VIP, sticky,
    testbed::{self, NODE, OUTSIDE, Testbed, ask, ask_udp, in_namespace},
};

#[test]
fn names_are_answered_where_pods_ask_beside_a_resolver_on_port_53() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a"]);
        testbed.service("web", "10.96.0.20", &["a"], |_| ());
        // Another DNS server has the port on all addresses.
        let _taken = (UdpSocket::bind("0.0.0.0:53").unwrap(), TcpListener::bind("0.0.0.0:53").unwrap());
        testbed.start().await;
        let name = "web.default.svc.cluster.local.";
        for is_tcp in [false, true] {
            eventually("the node is answered", || {
                look_up(name, is_tcp).is_ok_and(|answer| answer.ends_with("10.96.0.20"))
            });
            let answer = testbed.pod("a").run(move || look_up(name, is_tcp).unwrap());
            assert!(answer.ends_with("10.96.0.20"), "{answer}");
        }
    });
}

/// The last record of the response from the cluster DNS address.
fn look_up(name: &str, is_tcp: bool) -> std::io::Result<String> {
    const PLACE: &str = "10.96.0.10:53";
    let mut question = Message::query();
    question.add_query(Query::query(Name::from_ascii(name).unwrap(), RecordType::A));
    let question = question.to_vec().unwrap();
    let mut packet = vec![0; 4096];
    if is_tcp {
        let mut stream = std::net::TcpStream::connect(PLACE)?;
        stream.write_all(&u16::try_from(question.len()).unwrap().to_be_bytes())?;
        stream.write_all(&question)?;
        let mut length = [0; 2];
        stream.read_exact(&mut length)?;
        packet.truncate(u16::from_be_bytes(length).into());
        stream.read_exact(&mut packet)?;
    } else {
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        socket.set_read_timeout(Some(Duration::from_secs(2)))?;
        socket.send_to(&question, PLACE)?;
        let (length, _) = socket.recv_from(&mut packet)?;
        packet.truncate(length);
    }
    let answer = Message::from_vec(&packet).unwrap();
    Ok(answer.answers.last().map(ToString::to_string).unwrap_or_default())
}

#[test]
fn cleaning_up_leaves_the_machine_as_it_was() {
    in_namespace(async |testbed: &mut Testbed| {
        let before = testbed::state();
        testbed::add_rules_of_others();
        testbed.pods(&["a"]);
        let with_pods = testbed::state();
        testbed.service("web", VIP, &["a"], |_| ());
        testbed.start().await;
        eventually("the service answers", || ask("10.96.0.10:80").is_ok());
        testbed.stop().await;
        // Services keep working while the proxy is stopped.
        assert!(ask("10.96.0.10:80").is_ok());
        assert_ne!(testbed::state(), with_pods);

        proxy::cleanup(testbed.state_dir()).await.unwrap();
        assert_eq!(testbed::state(), with_pods);
        proxy::cleanup(testbed.state_dir()).await.unwrap();
        assert_eq!(before.forwarding, with_pods.forwarding);
    });
}

/// Connection pools of databases may be idle all night.
#[test]
fn quiet_connections_are_remembered_for_a_day() {
    const SETTING: &str = "/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_established";
    const DAY: u32 = 24 * 3600;
    const SHORT: u32 = 600;
    async fn remembered() -> Vec<u32> {
        let mut seconds = vec![fs::read_to_string(SETTING).unwrap().trim().parse().unwrap()];
        if testbed::is_ipvs() {
            let timeouts = ipvs_rs::Ipvs::connect().await.unwrap().timeouts().await.unwrap();
            seconds.push(timeouts.tcp_seconds);
        }
        seconds
    }
    in_namespace(async |testbed: &mut Testbed| {
        testbed::track_connections();
        fs::write(SETTING, SHORT.to_string()).unwrap();
        let before = remembered().await;
        assert!(before.iter().all(|seconds| *seconds < DAY), "{before:?}");
        testbed.pods(&["a"]);
        testbed.service("web", VIP, &["a"], |_| ());
        testbed.start().await;
        eventually("the service answers", || ask("10.96.0.10:80").is_ok());
        assert!(remembered().await.iter().all(|seconds| *seconds >= DAY));
        testbed.stop().await;
        proxy::cleanup(testbed.state_dir()).await.unwrap();
        assert_eq!(remembered().await, before);
    });
}

/// As with `systemctl restart nftables`, and with some firewalls when they start.
#[test]
fn rules_that_somebody_flushes_come_back() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a"]);
        testbed.service("web", VIP, &["a"], |_| ());
        let (shutdown, (flushed, was_flushed)) = (Shutdown::new(), tokio::sync::oneshot::channel::<()>());
        let running = Box::pin(proxy::run(testbed.options(), testbed.client(), shutdown.clone()));
        // Only a single-threaded runtime can advance its clock to the next check.
        let running = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.spawn(async move {
                was_flushed.await.unwrap();
                tokio::time::pause();
                tokio::time::advance(CHECK_INTERVAL).await;
                tokio::time::resume();
            });
            runtime.block_on(running)
        });
        eventually("the service answers", || ask("10.96.0.10:80").is_ok());
        let before = testbed::state();
        testbed::flush_packet_filter();
        assert!(Command::new("ip").args("route flush table local proto 245".split(' ')).status().unwrap().success());
        fs::write("/proc/sys/net/ipv4/ip_forward", "0").unwrap();
        assert_ne!(testbed::state(), before);
        flushed.send(()).unwrap();
        eventually("all is as before", || testbed::state() == before && ask("10.96.0.10:80").is_ok());
        shutdown.trigger();
        running.join().unwrap().unwrap();
    });
}

#[test]
fn a_restart_takes_over_what_is_there() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a", "b"]);
        testbed.service("web", VIP, &["a"], |_| ());
        testbed.start().await;
        eventually("the service answers", || ask("10.96.0.10:80").is_ok());
        testbed.stop().await;
        testbed.endpoints("web", &["b"]);
        testbed.start().await;
        eventually("the new pod answers", || ask("10.96.0.10:80").is_ok_and(|answer| answer.pod == "b"));
    });
}

/// A restart of the proxy must not give clients other pods.
#[test]
fn clients_keep_their_pods_when_the_proxy_starts_again() {
    in_namespace(async |testbed: &mut Testbed| {
        let clients = ["a", "b", "c", "d", "e", "f"];
        testbed.pods(&clients);
        testbed.service("web", "10.96.0.20", &clients, sticky);
        testbed.start().await;
        eventually("the service answers", || ask("10.96.0.20:80").is_ok());
        let chosen =
            |testbed: &Testbed| clients.map(|client| testbed.pod(client).run(|| ask("10.96.0.20:80").unwrap().pod));
        let before = chosen(testbed);
        testbed.stop().await;
        testbed.service("marker", "10.96.0.12", &["a"], |_| ());
        testbed.start().await;
        eventually("the proxy is at work again", || ask("10.96.0.12:80").is_ok());
        assert_eq!(chosen(testbed), before);
    });
}

#[test]
fn a_service_range_that_is_in_use_is_refused() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a"]);
        for (service_cidr, in_the_way) in
            [("10.244.0.0/16", "the route 10.244.0.1/32"), ("192.168.0.0/16", "192.168.77")]
        {
            let options = Options { service_cidr: service_cidr.parse().unwrap(), ..testbed.options() };
            let refusal = proxy::run(options, testbed.client(), process_runtime::shutdown::Shutdown::new())
                .await
                .unwrap_err()
                .to_string();
            assert!(refusal.contains(in_the_way) && refusal.contains("--service-cidr"), "{refusal}");
        }
    });
}

#[test]
fn services_work_beside_wider_routes() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a"]);
        testbed::add_route("10.0.0.0/8");
        testbed::add_route("0.0.0.0/1");
        testbed.service("web", VIP, &["a"], |_| ());
        testbed.start().await;
        eventually("the service answers", || ask("10.96.0.10:80").is_ok());
    });
}

#[test]
fn a_node_port_follows_the_nodes_addresses() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a"]);
        testbed.service("web", VIP, &["a"], |spec| spec.ports[0].node_port = 30080);
        testbed.start().await;
        eventually("the node port answers", || ask("192.168.77.1:30080").is_ok());
        testbed::add_address("192.168.79.1");
        eventually("the new address answers", || ask("192.168.79.1:30080").is_ok());
    });
}

/// The packet filter that the kubelet has beside a proxy in this mode.
pub async fn packet_filter(family: Family) -> PacketFilter {
    match testbed::mode() {
        Mode::Nftables => PacketFilter::nftables(family).await.unwrap(),
        Mode::Iptables => PacketFilter::iptables(family).await.unwrap(),
        _ => PacketFilter::find(family).await.unwrap(),
    }
}

/// The rules of kubelet and proxy share one packet filter.
#[test]
fn host_ports_lead_to_their_pod_and_pods_leave_as_their_node() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a", "b"]);
        testbed.outside();
        testbed.service("web", VIP, &["b"], |_| ());
        // Of a further ServiceCIDR, with the number of the host port.
        testbed.service("more", "10.97.0.10", &["b"], |spec| spec.ports[0].port = 8081);
        testbed.start().await;
        let more = || testbed.pod("a").run(|| ask("10.97.0.10:8081"));
        eventually("the services answer", || ask("10.96.0.10:80").is_ok() && more().is_ok());
        let before = testbed::packet_filter();

        let filter = packet_filter(Family::IPv4).await;
        let is_old =
            testbed::mode() == Mode::Iptables || std::env::var(testbed::AUTO).is_ok_and(|auto| auto == "iptables");
        assert_eq!(matches!(filter, PacketFilter::Iptables(_)), is_old, "{filter:?}");
        let port = |protocol| (HostPort { protocol, port: 8081, address: None }, "10.244.0.1:8080".parse().unwrap());
        let (pods, mut ports) = ("10.244.0.0/16".parse().unwrap(), HostPorts::default());
        ports.open("a", [port("tcp"), port("udp")].into()).unwrap();
        let rules = NatRules { pod_cidr: pods, service_cidr: "10.96.0.0/16".parse().ok(), ports, is_encrypted: false };
        let mut firewall = Firewall { filter, rules };
        firewall.apply().await.unwrap();
        firewall.apply().await.unwrap();

        let heard = |from: &str, address: &'static str| {
            let answer = testbed.pod(from).run(move || ask(address)).unwrap();
            format!("{} hears {}", answer.pod, answer.client)
        };
        assert_eq!(heard(OUTSIDE, "192.168.77.1:8081"), "a hears 192.168.78.2");
        assert_eq!(heard("b", "192.168.77.1:8081"), "a hears 10.244.0.2");
        assert_eq!(heard("a", "192.168.77.1:8081"), format!("a hears {NODE}"));
        assert_eq!(ask("192.168.77.1:8081").unwrap().pod, "a");
        let by_udp = || ask_udp(&UdpSocket::bind("0.0.0.0:0")?, "192.168.77.1:8081");
        assert_eq!(testbed.pod(OUTSIDE).run(by_udp).unwrap().pod, "a");
        for elsewhere in ["127.0.0.1:8081", "10.96.0.10:8081"] {
            assert!(ask(elsewhere).is_err(), "{elsewhere}");
        }
        assert_eq!(more().unwrap().pod, "b");
        assert_eq!(heard("b", "10.244.0.1:8080"), "a hears 10.244.0.2");
        assert_eq!(heard("b", "192.168.78.2:8080"), format!("{OUTSIDE} hears {NODE}"));
        assert_eq!(testbed.pod(OUTSIDE).run(|| ask("10.96.0.10:80")).unwrap().pod, "b");

        firewall::remove(pods).await.unwrap();
        assert!(ask("192.168.77.1:8081").is_err());
        firewall.restore().await.unwrap();
        assert_eq!(ask("192.168.77.1:8081").unwrap().pod, "a");

        firewall.rules.ports.close("a");
        firewall.apply().await.unwrap();
        assert!(ask("192.168.77.1:8081").is_err());
        firewall::remove(pods).await.unwrap();
        assert_eq!(testbed::packet_filter(), before);
    });
}

/// DNS queries go to the machine itself in every proxy mode; with IPVS, so do all Service connections.
#[test]
fn pods_find_names_on_a_machine_that_lets_nothing_in() {
    if !testbed::has_firewall() {
        return;
    }
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a"]);
        testbed.service("web", "10.96.0.20", &["a"], |_| ());
        testbed.start().await;
        let name = "web.default.svc.cluster.local.";
        eventually("names are answered", || look_up(name, false).is_ok_and(|answer| answer.ends_with("10.96.0.20")));
        testbed::let_nothing_in();
        let found = || testbed.pod("a").run(move || look_up(name, false));
        assert!(found().is_err());

        let pods = "10.244.0.0/16".parse().unwrap();
        let rules = NatRules {
            pod_cidr: pods,
            service_cidr: "10.96.0.0/16".parse().ok(),
            ports: HostPorts::default(),
            is_encrypted: false,
        };
        firewall::add_accept_rules(&rules).await.unwrap();
        assert!(found().unwrap().ends_with("10.96.0.20"));
        // That must not make host ports reachable through Service addresses.
        let _host = TcpListener::bind("0.0.0.0:9999").unwrap();
        let refused = testbed.pod("a").run(|| ask("10.96.0.20:9999").unwrap_err().kind());
        assert_eq!(refused, ErrorKind::ConnectionRefused);
        firewall::remove(pods).await.unwrap();
        assert!(found().is_err());
    });
}

/// Such as the API server of `forestay up` behind ufw.
#[test]
fn pods_reach_endpoints_on_their_node_through_a_closed_firewall() {
    if !testbed::has_firewall() {
        return;
    }
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a"]);
        testbed.apply::<EndpointSlice>(&format!(
            "{{metadata: {{namespace: default, name: api, labels: {{kubernetes.io/service-name: api}}}}, addressType: IPv4, \
             endpoints: [{{addresses: [{NODE}]}}], ports: [{{port: 6443, protocol: TCP}}]}}"
        ));
        testbed.service("api", "10.96.0.20", &[], |_| ());
        let _server = TcpListener::bind("0.0.0.0:6443").unwrap();
        testbed.start().await;
        let connects = |address: &str| {
            let address = address.parse().unwrap();
            testbed.pod("a").run(move || TcpStream::connect_timeout(&address, Duration::from_millis(300)).is_ok())
        };
        eventually("the service answers", || connects("10.96.0.20:80"));
        testbed::let_nothing_in();
        let rules = NatRules {
            pod_cidr: "10.244.0.0/16".parse().unwrap(),
            service_cidr: "10.96.0.0/16".parse().ok(),
            ports: HostPorts::default(),
            is_encrypted: false,
        };
        firewall::add_accept_rules(&rules).await.unwrap();
        eventually("the service answers through the firewall", || connects("10.96.0.20:80"));
        assert!(!connects("192.168.77.1:6443"), "the node's own address stays closed");
    });
}

/// Such as a pod with `hostNetwork` on another node. Docker lets the machine forward nothing by default.
#[test]
fn services_lead_from_outside_to_an_endpoint_that_is_no_pod() {
    if !testbed::has_firewall() {
        return;
    }
    in_namespace(async |testbed: &mut Testbed| {
        // The endpoint is the client's own machine.
        testbed.outside();
        testbed.service("web", VIP, &[], |spec| spec.ports[0].node_port = 30080);
        testbed.endpoints_on("n2", "web", &[OUTSIDE]);
        testbed.start().await;
        let from_outside = |address: &'static str| testbed.pod(OUTSIDE).run(move || ask(address));
        eventually("the node port answers", || from_outside("192.168.77.1:30080").is_ok());
        assert!(Command::new("iptables").args(["-w", "-P", "FORWARD", "DROP"]).status().unwrap().success());
        let before = testbed::packet_filter();

        let pods = "10.244.0.0/16".parse().unwrap();
        let rules = NatRules {
            pod_cidr: pods,
            service_cidr: "10.96.0.0/16".parse().ok(),
            ports: HostPorts::default(),
            is_encrypted: false,
        };
        firewall::add_accept_rules(&rules).await.unwrap();
        for address in ["192.168.77.1:30080", "10.96.0.10:80"] {
            assert_eq!(from_outside(address).unwrap().client, NODE, "{address}");
        }
        firewall::remove(pods).await.unwrap();
        assert_eq!(testbed::packet_filter(), before);
    });
}

/// The reconciler rebuilds all rules after a rejected change, which would hide it. This test uses the dataplane
/// directly.
#[test]
fn the_packet_filter_takes_every_kind_of_change() {
    if testbed::is_ipvs() {
        return skips::skip("other-proxy-mode", "only with nftables and iptables");
    }
    in_namespace(async |_: &mut Testbed| {
        let ranges = Ranges { services: "10.96.0.0/16".parse().unwrap(), pods: None };
        let backends = |endpoints: u8| {
            (1..=endpoints).map(|host| Backend {
                address: format!("10.244.0.{host}:8080").parse().unwrap(),
                is_local: host % 2 == 0,
            })
        };
        let rule = |key: &Frontend, endpoints: u8, affinity_seconds, masquerade| {
            let mut rule = Rule {
                service: ServiceKey { namespace: "default".to_owned(), name: "web".to_owned() },
                origin: Origin::Allocated,
                port_name: String::new(),
                backends: backends(endpoints).collect(),
                affinity_seconds,
                masquerade,
            };
            if key.address == "192.0.2.1".parse().ok() && endpoints > 1 {
                rule.backends.internal = Some(backends(endpoints + 1).collect());
                let ranges = ["10.0.0.0/8", "192.168.0.0/16"].into_iter().take(usize::from(endpoints) - 2);
                rule.backends.source_ranges = Some(ranges.map(|range| range.parse().unwrap()).collect());
            }
            rule
        };
        let keys = ["10.96.0.1", "192.0.2.1", ""].into_iter().flat_map(|address| {
            Protocol::ALL.map(|protocol| Frontend { address: address.parse().ok(), protocol, port: 80 })
        });
        let keys: Vec<Frontend> = keys.collect();
        let mut backend: Box<dyn Dataplane> = match testbed::mode() {
            Mode::Nftables => Box::new(Nftables::probe(ranges).await.unwrap()),
            _ => Box::new(Iptables::probe(ranges).await.unwrap()),
        };
        let mut now = RuleSet::new();
        backend.rebuild(&now).await.unwrap();
        for (endpoints, affinity, masquerade) in [
            (1, None, false),
            (3, None, true),
            (2, Some(60), true),
            (4, Some(120), false),
            (0, None, false),
            (2, Some(60), false),
        ] {
            let next: RuleSet = keys.iter().map(|key| (*key, rule(key, endpoints, affinity, masquerade))).collect();
            backend.apply(&diff(&now, &next)).await.unwrap();
            now = next;
        }
        backend.apply(&diff(&now, &RuleSet::new())).await.unwrap();
        backend.remove().await.unwrap();
        backend.remove().await.unwrap();
    });
}
