//! Services as clients see them: load balancing, session affinity, rejected connections, connection draining.

use std::{
    collections::BTreeMap,
    io::ErrorKind,
    net::{TcpListener, TcpStream},
    time::Duration,
};

use eventually::blocking::eventually;
use futures::TryStreamExt;
use objects::ip_family::Family;
use proxy::{
    Mode,
    rules::{Frontend, Protocol},
};

use crate::{
    VIP, answers,
    segment::Segments,
    sticky,
    testbed::{self, NODE, OUTSIDE, OpenConnection, Testbed, ask, in_namespace},
};

fn is_dropped(address: &str) -> bool {
    let connected = TcpStream::connect_timeout(&address.parse().unwrap(), Duration::from_millis(500));
    connected.is_err_and(|error| error.kind() == ErrorKind::TimedOut)
}

#[test]
fn a_cluster_ip_spreads_connections_over_its_pods() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a", "b", "c"]);
        testbed.service("web", VIP, &["a", "b", "c"], |_| ());
        testbed.start().await;
        eventually("the service answers", || ask("10.96.0.10:80").is_ok());

        let from_node = answers(90, "10.96.0.10:80");
        assert_eq!(from_node.len(), 3, "{from_node:?}");
        let from_pod = testbed.pod("a").run(|| answers(90, "10.96.0.10:80"));
        assert_eq!(from_pod.len(), 3, "{from_pod:?}");
    });
}

#[test]
fn pods_see_who_calls() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a", "b"]);
        testbed.service("web", VIP, &["b"], |_| ());
        testbed.start().await;
        eventually("the service answers", || ask("10.96.0.10:80").is_ok());
        assert_eq!(ask("10.96.0.10:80").unwrap().client, NODE);
        let address = testbed.pod("a").address.clone();
        assert_eq!(testbed.pod("a").run(|| ask("10.96.0.10:80").unwrap().client), address);
    });
}

#[test]
fn what_no_service_answers_is_refused_at_once() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a"]);
        testbed.service("web", VIP, &["a"], |_| ());
        testbed.service("empty", "10.96.0.11", &[], |spec| spec.ports[0].node_port = 9999);
        testbed.start().await;
        eventually("the service answers", || ask("10.96.0.10:80").is_ok());

        // The node itself listens here. Service addresses must not lead to it.
        let _host = TcpListener::bind("0.0.0.0:9999").unwrap();
        for address in ["10.96.0.11:80", "10.96.0.10:81", "10.96.0.10:9999", "10.96.77.77:80", "192.168.77.1:9999"] {
            assert_eq!(ask(address).unwrap_err().kind(), ErrorKind::ConnectionRefused, "{address} from the node");
            let refused = testbed.pod("a").run(move || ask(address).unwrap_err().kind());
            assert_eq!(refused, ErrorKind::ConnectionRefused, "{address} from a pod");
        }
    });
}

#[test]
fn connections_follow_pods_that_come_and_go() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a", "b", "c"]);
        testbed.service("web", VIP, &["a", "b"], |_| ());
        testbed.start().await;
        eventually("the service answers", || ask("10.96.0.10:80").is_ok());
        assert_eq!(answers(40, "10.96.0.10:80").len(), 2);
        testbed.endpoints("web", &["b", "c"]);
        eventually("the new one answers", || answers(20, "10.96.0.10:80").contains_key("c"));
        assert!(!answers(60, "10.96.0.10:80").contains_key("a"));
        testbed.endpoints("web", &[]);
        eventually("nobody answers", || {
            ask("10.96.0.10:80").is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
        });
        testbed.endpoints("web", &["a"]);
        eventually("the one that came back answers", || ask("10.96.0.10:80").is_ok_and(|answer| answer.pod == "a"));
    });
}

/// As in a rolling update: the old pod finishes its work, and the new one gets all new connections.
#[test]
fn connections_last_while_their_pod_leaves() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a", "b"]);
        testbed.service("web", VIP, &["a"], |_| ());
        testbed.start().await;
        eventually("the service answers", || ask("10.96.0.10:80").is_ok());
        let mut from_node = OpenConnection::connect("10.96.0.10:80").unwrap();
        let mut from_pod = testbed.pod("b").run(|| OpenConnection::connect("10.96.0.10:80").unwrap());
        assert_eq!([&from_node.pod, &from_pod.pod], ["a", "a"]);
        testbed.endpoints("web", &["b"]);
        eventually("the new one answers", || ask("10.96.0.10:80").is_ok_and(|answer| answer.pod == "b"));
        assert_eq!(answers(20, "10.96.0.10:80"), BTreeMap::from([("b".to_owned(), 20)]));
        assert!(from_node.is_alive() && from_pod.is_alive());
        testbed.endpoints("web", &[]);
        eventually("nobody answers", || ask("10.96.0.10:80").is_err());
        assert!(from_node.is_alive() && from_pod.is_alive());
    });
}

/// Kernels before 6.1 see many of these in large transfers. One that is not translated has an address unknown to the
/// client, which resets the connection.
#[test]
fn a_segment_from_outside_of_the_window_breaks_no_connection() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a", "b"]);
        testbed.service("web", VIP, &["b"], |_| ());
        testbed.start().await;
        eventually("the service answers", || ask("10.96.0.10:80").is_ok());
        let from_pod = testbed.pod("a").run(|| OpenConnection::connect("10.96.0.10:80").unwrap());
        for mut held in [from_pod, OpenConnection::connect("10.96.0.10:80").unwrap()] {
            let mut segments = testbed.pod("b").run(Segments::open);
            assert!(held.is_alive());
            segments.answer_from_outside_of_the_window(b"still there?\n");
            assert!(held.is_alive());
            assert!(held.is_alive());
        }
    });
}

#[test]
fn a_pod_that_leaves_is_given_connections_only_where_no_other_is_left() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a", "b", "c"]);
        testbed.service("web", VIP, &["a"], |_| ());
        testbed.start().await;
        eventually("the service answers", || ask("10.96.0.10:80").is_ok());
        let mut held = OpenConnection::connect("10.96.0.10:80").unwrap();
        testbed.endpoints_leaving("web", &["b"], &["a"]);
        eventually("the new one answers", || ask("10.96.0.10:80").is_ok_and(|answer| answer.pod == "b"));
        assert_eq!(answers(20, "10.96.0.10:80"), BTreeMap::from([("b".to_owned(), 20)]));
        assert!(held.is_alive());
        // No pod is ready: terminating ones are used.
        testbed.endpoints_leaving("web", &[], &["a", "b"]);
        eventually("the first is asked again", || ask("10.96.0.10:80").is_ok_and(|answer| answer.pod == "a"));
        assert_eq!(answers(40, "10.96.0.10:80").len(), 2);
        testbed.endpoints_leaving("web", &["c"], &["a", "b"]);
        eventually("the third answers", || ask("10.96.0.10:80").is_ok_and(|answer| answer.pod == "c"));
        assert_eq!(answers(20, "10.96.0.10:80").len(), 1);
        assert!(held.is_alive());
    });
}

#[test]
fn the_kernel_counts_connections() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a", "b"]);
        testbed.service("web", VIP, &["a", "b"], |_| ());
        testbed.start().await;
        eventually("the service answers", || ask("10.96.0.10:80").is_ok());
        answers(10, "10.96.0.10:80");
        let all_are_counted = async {
            loop {
                let counted = match testbed::mode() {
                    _ if testbed::is_ipvs() => proxy::ipvs::connections(&[Family::IPv4]).await.unwrap(),
                    Mode::Nftables => proxy::nftables::connections(&[Family::IPv4]).await.unwrap(),
                    _ => proxy::iptables::connections(&[Family::IPv4]).await,
                };
                let web = Frontend { address: VIP.parse().ok(), protocol: Protocol::Tcp, port: 80 };
                if counted.get(&web) == Some(&11) {
                    return;
                }
            }
        };
        tokio::time::timeout(Duration::from_secs(60), all_are_counted).await.expect("eleven connections are counted");
    });
}

#[test]
fn an_external_address_leads_to_pods_and_to_nothing_else() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a"]);
        testbed.outside();
        // Without a proxy the address would be routed elsewhere.
        testbed::add_route("192.0.2.0/24");
        testbed.service("web", VIP, &["a"], |spec| spec.external_ips = vec!["192.0.2.7".to_owned()]);
        testbed.service("empty", "10.96.0.11", &[], |spec| spec.external_ips = vec!["192.0.2.8".to_owned()]);
        testbed.start().await;
        eventually("the service answers", || ask("192.0.2.7:80").is_ok());
        let _host = TcpListener::bind("0.0.0.0:9999").unwrap();
        let (served, host, empty) = testbed
            .pod(OUTSIDE)
            .run(|| (ask("192.0.2.7:80").unwrap().pod, ask("192.0.2.7:9999"), ask("192.0.2.8:80").unwrap_err().kind()));
        assert_eq!((served.as_str(), host.is_err(), empty), ("a", true, ErrorKind::ConnectionRefused));
        testbed.service("web", VIP, &["a"], |_| ());
        eventually("the address is given back", || ask("192.0.2.7:80").is_err());
        assert!(ask("10.96.0.10:80").is_ok());
    });
}

#[test]
fn a_load_balancers_address_is_open_to_its_source_ranges_only() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a"]);
        testbed.outside();
        testbed::add_route("192.0.2.0/24");
        let open_to = |testbed: &Testbed, range: &str| {
            testbed.service("web", VIP, &["a"], |spec| {
                spec.r#type = "LoadBalancer".to_owned();
                spec.external_ips = vec!["192.0.2.7".to_owned()];
                spec.load_balancer_source_ranges = vec![range.to_owned(), "2001:db8::/64".to_owned()];
            });
            testbed.balance("web", "192.0.2.8");
        };
        open_to(testbed, "192.168.78.0/24");
        testbed.start().await;
        let from_outside = || testbed.pod(OUTSIDE).run(|| ask("192.0.2.8:80").map(|answer| answer.pod));
        eventually("the address answers", || from_outside().is_ok_and(|pod| pod == "a"));
        assert!(is_dropped("192.0.2.8:80"), "the node is not among them");
        assert!(testbed.pod("a").run(|| is_dropped("192.0.2.8:80")), "nor is a pod");
        // The other addresses of the Service are not restricted.
        assert!(ask("192.0.2.7:80").is_ok() && ask("10.96.0.10:80").is_ok());

        open_to(testbed, "192.168.77.0/24");
        eventually("the node is let in", || ask("192.0.2.8:80").is_ok());
        eventually("those outside are dropped", || testbed.pod(OUTSIDE).run(|| is_dropped("192.0.2.8:80")));
    });
}

/// They connect through their own node, not through the external load balancer, which would pick any node.
#[test]
fn clients_inside_of_the_cluster_reach_all_pods_by_an_external_address() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["here", "there", "client"]);
        testbed.outside();
        testbed::add_route("192.0.2.0/24");
        testbed.service("web", "10.96.0.20", &["here"], |spec| {
            spec.external_ips = vec!["192.0.2.7".to_owned()];
            spec.external_traffic_policy = "Local".to_owned();
        });
        testbed.endpoints_on("n2", "web", &["there"]);
        testbed.start().await;
        eventually("the service answers", || ask("10.96.0.20:80").is_ok());
        eventually("both pods answer", || answers(20, "10.96.0.20:80").len() == 2);
        // With IPVS, an external address gets its route after the cluster IP works.
        eventually("the external address answers", || testbed.pod(OUTSIDE).run(|| ask("192.0.2.7:80").is_ok()));
        let pods = |client: &str| testbed.pod(client).run(|| answers(20, "192.0.2.7:80")).len();
        assert_eq!([pods(OUTSIDE), pods("client"), answers(20, "192.0.2.7:80").len()], [1, 2, 2]);

        testbed.endpoints("web", &[]);
        eventually("outside nobody answers", || testbed.pod(OUTSIDE).run(|| ask("192.0.2.7:80").is_err()));
        assert_eq!(testbed.pod("client").run(|| ask("192.0.2.7:80").unwrap().pod), "there");
    });
}

#[test]
fn a_local_policy_leads_pods_to_other_nodes_with_their_own_address() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["there", "client"]);
        testbed.outside();
        testbed::add_route("192.0.2.0/24");
        testbed.service("web", "10.96.0.20", &[], |spec| {
            spec.ports[0].node_port = 30020;
            spec.external_ips = vec!["192.0.2.7".to_owned()];
            spec.external_traffic_policy = "Local".to_owned();
        });
        testbed.endpoints_on("n2", "web", &["there"]);
        testbed.start().await;
        for address in ["192.0.2.7:80", "192.168.77.1:30020"] {
            eventually("the node gets an answer", || ask(address).is_ok());
            let client = testbed.pod("client");
            assert_eq!(client.run(move || ask(address).unwrap().client), client.address, "{address}");
            assert!(testbed.pod(OUTSIDE).run(move || is_dropped(address)), "{address}");
        }
    });
}

#[test]
fn local_policies_keep_to_the_pods_of_this_node() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["here", "there"]);
        testbed.outside();
        for (name, address, node_port) in [("outer", "10.96.0.20", 30020), ("inner", "10.96.0.21", 30021)] {
            testbed.service(name, address, &["here"], |spec| {
                spec.ports[0].node_port = node_port;
                match name {
                    "outer" => spec.external_traffic_policy = "Local".to_owned(),
                    _ => spec.internal_traffic_policy = Some("Local".to_owned()),
                }
            });
            testbed.endpoints_on("n2", name, &["there"]);
        }
        testbed.start().await;
        eventually("both answer", || ask("10.96.0.20:80").is_ok() && ask("10.96.0.21:80").is_ok());
        let pods = |address: &'static str| testbed.pod(OUTSIDE).run(move || answers(20, address)).len();
        assert_eq!([pods("192.168.77.1:30020"), pods("192.168.77.1:30021")], [1, 2]);
        assert_eq!([answers(20, "10.96.0.20:80").len(), answers(20, "10.96.0.21:80").len()], [2, 1]);
        // The pod sees the client's own address.
        let client = testbed.pod(OUTSIDE).run(|| ask("192.168.77.1:30020").unwrap().client);
        assert_eq!(client, testbed.pod(OUTSIDE).address);
    });
}

#[test]
fn a_pod_reaches_itself_through_its_service() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a"]);
        testbed.service("web", VIP, &["a"], |_| ());
        testbed.start().await;
        eventually("the service answers", || ask("10.96.0.10:80").is_ok());
        let answer = testbed.pod("a").run(|| ask("10.96.0.10:80"));
        assert_eq!(answer.unwrap().pod, "a");
    });
}

#[test]
fn a_node_port_answers_from_outside_from_the_node_and_from_pods() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a", "b"]);
        testbed.outside();
        testbed.service("web", VIP, &["a", "b"], |spec| spec.ports[0].node_port = 30080);
        testbed.start().await;
        let port = "192.168.77.1:30080";
        eventually("the node port answers", || ask(port).is_ok());
        assert_eq!(answers(40, port).len(), 2);
        assert_eq!(testbed.pod("a").run(move || answers(40, port)).len(), 2);
        let answer = testbed.pod(OUTSIDE).run(move || ask(port).unwrap());
        // The pod is on this node, so replies return through it, and the client's address can be kept.
        assert_eq!(answer.client, testbed.pod(OUTSIDE).address);
    });
}

/// Otherwise the pod would reply to the client directly, from an address unknown to it.
#[test]
fn who_comes_from_outside_reaches_other_nodes_by_this_nodes_address() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a"]);
        testbed.outside();
        testbed.service("web", VIP, &[], |spec| spec.ports[0].node_port = 30080);
        testbed.endpoints_on("n2", "web", &["a"]);
        testbed.start().await;
        eventually("the node port answers", || ask("192.168.77.1:30080").is_ok());
        for address in ["192.168.77.1:30080", "10.96.0.10:80"] {
            assert_eq!(testbed.pod(OUTSIDE).run(move || ask(address).unwrap().client), NODE, "{address}");
        }
        // A pod keeps its own address inside the cluster.
        testbed.pods(&["b"]);
        let address = testbed.pod("b").address.clone();
        assert_eq!(testbed.pod("b").run(|| ask("10.96.0.10:80").unwrap().client), address);
    });
}

#[test]
fn a_client_keeps_its_pod_until_the_pod_goes() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a", "b", "c", "d"]);
        testbed.service("web", VIP, &["a", "b", "c"], |spec| {
            sticky(spec);
            spec.ports[0].node_port = 30080;
        });
        testbed.start().await;
        for address in ["10.96.0.10:80", "192.168.77.1:30080"] {
            eventually("the service answers", || ask(address).is_ok());
            let first = answers(30, address);
            assert_eq!(first.len(), 1, "{address} {first:?}");
        }

        let chosen = ask("10.96.0.10:80").unwrap().pod;
        let others: Vec<&str> = ["a", "b", "c"].into_iter().filter(|name| **name != *chosen).collect();

        // One of the other pods is removed, and another replaced. This client must not notice.
        testbed.endpoints("web", &[&chosen, "d"]);
        testbed.service("marker", "10.96.0.13", &["a"], |_| ());
        eventually("the change is through", || ask("10.96.0.13:80").is_ok());
        assert_eq!(answers(30, "10.96.0.10:80"), BTreeMap::from([(chosen.clone(), 30)]));

        testbed.endpoints("web", &others);
        eventually("another takes over", || ask("10.96.0.10:80").is_ok_and(|answer| answer.pod != chosen));
        let second = answers(30, "10.96.0.10:80");
        assert_eq!(second.len(), 1, "{second:?}");

        // The pod returns as a new endpoint. The client keeps its current one.
        let kept = ask("10.96.0.10:80").unwrap().pod;
        testbed.endpoints("web", &["a", "b", "c"]);
        testbed.service("marker", "10.96.0.12", &["a"], |_| ());
        eventually("the change is through", || ask("10.96.0.12:80").is_ok());
        assert_eq!(answers(30, "10.96.0.10:80"), BTreeMap::from([(kept, 30)]));
    });
}

#[test]
fn a_client_is_forgotten_after_its_affinity_has_timed_out() {
    if testbed::is_ipvs() {
        return skips::skip(
            "other-proxy-mode",
            "IPVS counts from when it forgets a client's last connection, after two minutes",
        );
    }
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a", "b"]);
        testbed.service("web", VIP, &["a", "b"], |spec| {
            sticky(spec);
            let config = spec.session_affinity_config.as_mut().unwrap();
            config.client_ip.as_mut().unwrap().timeout_seconds = Some(2);
        });
        testbed.start().await;
        eventually("the service answers", || ask("10.96.0.10:80").is_ok());
        let first = answers(20, "10.96.0.10:80");
        assert_eq!(first.len(), 1);
        // Each connection renews the timeout, so there must be none meanwhile.
        eventually("the client is given another pod", || {
            std::thread::sleep(Duration::from_millis(2100));
            !first.contains_key(&ask("10.96.0.10:80").unwrap().pod)
        });
    });
}

/// Waiting for the timeout itself would take minutes.
#[test]
fn ipvs_is_told_for_how_long_clients_keep_their_pod() {
    if !testbed::is_ipvs() {
        return skips::skip("other-proxy-mode", "only with IPVS");
    }
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a"]);
        testbed.service("web", VIP, &["a"], sticky);
        testbed.start().await;
        eventually("the service answers", || ask("10.96.0.10:80").is_ok());
        let mut kernel = ipvs_rs::Ipvs::connect().await.unwrap();
        let services: Vec<_> = kernel.services().try_collect().await.unwrap();
        let kept = services.iter().filter_map(|service| service.object.persistence.as_ref());
        assert_eq!(kept.map(|kept| kept.timeout_seconds).collect::<Vec<_>>(), [300]);
    });
}

/// Nothing of a Service remains once it has no connections.
#[test]
fn ipvs_lets_go_of_pods_without_connections() {
    if !testbed::is_ipvs() {
        return skips::skip("other-proxy-mode", "only with IPVS");
    }
    in_namespace(async |testbed: &mut Testbed| {
        testbed.pods(&["a", "b"]);
        testbed.service("web", VIP, &["a", "b"], |spec| spec.ports[0].node_port = 30080);
        testbed.start().await;
        let has_lines = |count: usize| {
            let mut lines = testbed::virtual_services();
            lines.retain(|line| !line.contains(":0035 ") && !line.contains("A9FE0135:"));
            if lines.len() == count { Ok(()) } else { Err(lines) }
        };
        // Two services, each with two pods.
        eventually("the kernel has them", || has_lines(6));
        testbed.endpoints("web", &["a"]);
        eventually("one is gone", || has_lines(4));
        testbed.endpoints("web", &[]);
        eventually("all are gone", || has_lines(0));
    });
}
