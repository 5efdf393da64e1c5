//! Load balancer addresses on a network segment: the kernels of other machines find the node that has one.

use std::{
    io::ErrorKind,
    net::{SocketAddr, TcpStream, UdpSocket},
    time::{Duration, Instant},
};

use eventually::blocking::eventually;
use proxy::Mode;

use crate::testbed::{
    self, Testbed, ask, in_namespace,
    lan::{ADDRESS, IPV6_ADDRESS, Lan, known_holder, who_has},
};

const WEB: &str = "192.168.50.200:80";

const TAKEOVER_MAX: Duration = Duration::from_secs(3);

/// The node that answers a client, once one does: it has the address, since only its own endpoints are used.
fn answering(lan: &Lan) -> String {
    eventually("the address answers", || lan.on_client(|| ask(WEB))).pod
}

#[test]
fn an_address_moves_to_another_node_within_three_seconds_of_a_power_cut() {
    if std::env::var_os(testbed::AUTO).is_some() {
        return skips::skip("other-kernel", "emulated machines are too slow for four of them");
    }
    in_namespace(async |testbed: &mut Testbed| {
        let lan = Lan::start(testbed, 3);
        let first = answering(&lan);
        let holders = lan.on_client(|| who_has([192, 168, 50, 200], Duration::from_millis(300)));
        assert_eq!(holders, [first.clone()].into(), "exactly one node answers");

        lan.set_link(&first, false);
        let began = Instant::now();
        let address: SocketAddr = WEB.parse().unwrap();
        // A connection attempt that lasts would measure the client's retransmissions.
        let is_reached = move || TcpStream::connect_timeout(&address, Duration::from_millis(100)).is_ok();
        eventually("another node answers", || lan.on_client(is_reached));
        let took = began.elapsed();
        println!("the address moved within {took:?}");
        assert!(took < TAKEOVER_MAX, "it took {took:?}");
        let second = answering(&lan);
        assert_ne!(second, first);

        // It goes back to the first one. Nobody is left without an answer meanwhile.
        lan.set_link(&first, true);
        eventually("the first node has it again", || answering(&lan) == first);
        eventually("the other one has given it up", || {
            lan.on_client(|| who_has([192, 168, 50, 200], Duration::from_millis(100))) == [first.clone()].into()
        });
    });
}

#[test]
fn ports_that_no_service_has_are_refused_at_once() {
    if testbed::mode() != Mode::Nftables {
        return skips::skip("other-proxy-mode", "only with nftables");
    }
    in_namespace(async |testbed: &mut Testbed| {
        let lan = Lan::start(testbed, 1);
        answering(&lan);
        let refusal = |address: &'static str| lan.on_client(move || ask(address).unwrap_err().kind());
        eventually("it is refused", || refusal("192.168.50.200:8080") == ErrorKind::ConnectionRefused);
    });
}

#[test]
fn neighbors_find_an_ipv6_address_and_follow_it_to_another_node() {
    if testbed::mode() != Mode::Nftables {
        return skips::skip("other-proxy-mode", "it is the same in all modes");
    }
    in_namespace(async |testbed: &mut Testbed| {
        let lan = Lan::start(testbed, 2);
        let holder = |lan: &Lan| {
            lan.on_client(|| {
                // Any packet makes the kernel ask for the address.
                let _ = UdpSocket::bind("[::]:0").unwrap().send_to(b"?", (IPV6_ADDRESS, 9));
                known_holder(IPV6_ADDRESS)
            })
        };
        eventually("a node answers", || holder(&lan).is_some());
        let first = holder(&lan).unwrap();
        lan.set_link(&first, false);
        let began = Instant::now();
        // No further packet: the new holder announces itself.
        eventually("another node has it", || {
            lan.on_client(|| known_holder(IPV6_ADDRESS)).is_some_and(|node| node != first)
        });
        assert!(began.elapsed() < TAKEOVER_MAX, "it took {:?}", began.elapsed());
    });
}

#[test]
fn an_address_is_given_up_with_its_service() {
    if testbed::mode() != Mode::Nftables {
        return skips::skip("other-proxy-mode", "it is the same in all modes");
    }
    in_namespace(async |testbed: &mut Testbed| {
        let lan = Lan::start(testbed, 2);
        answering(&lan);
        let events = || testbed.api().list::<proto::k8s::core::v1::Event>();
        eventually("an event names the node", || events().iter().any(|event| event.message.contains(ADDRESS)));
        testbed.api().remove::<proto::k8s::core::v1::Service>("default", "web");
        eventually("nobody answers", || {
            lan.on_client(|| who_has([192, 168, 50, 200], Duration::from_millis(100))).is_empty()
        });
    });
}
