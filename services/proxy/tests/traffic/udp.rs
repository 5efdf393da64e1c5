//! UDP flows do not end by themselves: clients that keep sending must be moved to another pod.

use std::{io::ErrorKind, net::UdpSocket, sync::mpsc::Receiver, time::Duration};

use eventually::blocking::eventually;

use crate::{
    VIP,
    testbed::{self, OUTSIDE, Testbed, ask, ask_udp, in_namespace},
};

#[test]
fn udp_flows_leave_a_pod_that_goes() {
    with_conntrack(async |testbed: &mut Testbed| {
        testbed.pods(&["a", "b"]);
        testbed.service("dns", VIP, &["a"], |spec| spec.ports[0].protocol = "UDP".to_owned());
        testbed.start().await;
        // A single socket, so that conntrack sees one flow.
        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
        eventually("a answers", || ask_udp(&socket, "10.96.0.10:80").is_ok_and(|answer| answer.pod == "a"));
        testbed.endpoints("dns", &["b"]);
        eventually("b answers", || ask_udp(&socket, "10.96.0.10:80").is_ok_and(|answer| answer.pod == "b"));
    });
}

#[test]
fn udp_flows_stay_with_a_terminating_pod() {
    if testbed::is_ipvs() {
        return skips::skip("other-proxy-mode", "IPVS does not drain UDP backends");
    }
    with_conntrack(async |testbed: &mut Testbed| {
        testbed.pods(&["a", "b"]);
        testbed.service("dns", VIP, &["a"], |spec| spec.ports[0].protocol = "UDP".to_owned());
        testbed.start().await;
        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
        let answers = |pod: &str| ask_udp(&socket, "10.96.0.10:80").is_ok_and(|answer| answer.pod == pod);
        eventually("a answers", || answers("a"));
        testbed.endpoints_leaving("dns", &["b"], &["a"]);
        // The second marker is applied after the first change's flows have been deleted.
        for marker in ["10.96.0.12", "10.96.0.13"] {
            testbed.service("marker", marker, &["b"], |_| ());
            eventually("the marker answers", || ask(&format!("{marker}:80")).is_ok());
        }
        eventually("a still answers", || answers("a"));
        testbed.endpoints("dns", &["b"]);
        eventually("b answers", || answers("b"));
    });
}

/// The new proxy has not seen the old pod's removal. The client kept sending to it.
#[test]
fn udp_flows_leave_a_pod_that_went_while_the_proxy_was_away() {
    with_conntrack(async |testbed: &mut Testbed| {
        testbed.pods(&["a", "b"]);
        testbed.service("dns", VIP, &["a"], |spec| spec.ports[0].protocol = "UDP".to_owned());
        testbed.start().await;
        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
        eventually("a answers", || ask_udp(&socket, "10.96.0.10:80").is_ok_and(|answer| answer.pod == "a"));
        testbed.stop().await;
        testbed.endpoints("dns", &["b"]);
        testbed.start().await;
        eventually("b answers", || ask_udp(&socket, "10.96.0.10:80").is_ok_and(|answer| answer.pod == "b"));
    });
}

/// Without a pod, conntrack tracks the flow to the node itself, for as long as the client keeps sending.
#[test]
fn udp_flows_find_a_node_port_that_gets_its_first_pod() {
    with_conntrack(async |testbed: &mut Testbed| {
        start_without_a_pod(testbed).await;
        let outcomes = keep_asking(testbed, "192.168.77.1:30053");
        assert!(outcomes.recv().unwrap().is_err());
        testbed.endpoints("dns", &["a"]);
        eventually("the pod answers", || outcomes.recv().unwrap().is_ok_and(|pod| pod == "a"));
    });
}

#[test]
fn udp_flows_find_a_node_port_that_got_its_first_pod_while_the_proxy_was_away() {
    with_conntrack(async |testbed: &mut Testbed| {
        start_without_a_pod(testbed).await;
        testbed.stop().await;
        let outcomes = keep_asking(testbed, "192.168.77.1:30053");
        assert!(outcomes.recv().unwrap().is_err());
        testbed.endpoints("dns", &["a"]);
        testbed.start().await;
        eventually("the pod answers", || outcomes.recv().unwrap().is_ok_and(|pod| pod == "a"));
    });
}

/// The flow was routed on to the address's former location, and is tracked as such.
#[test]
fn udp_flows_find_an_external_address_that_becomes_a_services() {
    with_conntrack(async |testbed: &mut Testbed| {
        testbed.pods(&["a"]);
        testbed.outside();
        testbed::add_route("192.0.2.0/24");
        testbed.service("marker", "10.96.0.12", &["a"], |_| ());
        testbed.start().await;
        eventually("the proxy is at work", || ask("10.96.0.12:80").is_ok());
        let outcomes = keep_asking(testbed, "192.0.2.7:80");
        assert!(outcomes.recv().unwrap().is_err());
        testbed.service("dns", "10.96.0.20", &["a"], |spec| {
            spec.ports[0].protocol = "UDP".to_owned();
            spec.external_ips = vec!["192.0.2.7".to_owned()];
        });
        eventually("the pod answers", || outcomes.recv().unwrap().is_ok_and(|pod| pod == "a"));
    });
}

/// Runs a test in a new network namespace, if the `conntrack` command exists.
fn with_conntrack(test: impl AsyncFnOnce(&mut Testbed) + Send + 'static) {
    if !testbed::has("conntrack") {
        return skips::skip("conntrack", "no conntrack tool (Debian: apt-get install conntrack)");
    }
    in_namespace(test);
}

/// Starts a proxy with the node port 30053, which has no pod yet.
async fn start_without_a_pod(testbed: &mut Testbed) {
    testbed.pods(&["a"]);
    testbed.outside();
    testbed.service("dns", VIP, &[], |spec| {
        spec.ports[0].protocol = "UDP".to_owned();
        spec.ports[0].node_port = 30053;
    });
    testbed.service("marker", "10.96.0.12", &["a"], |_| ());
    testbed.start().await;
    eventually("the proxy is at work", || ask("10.96.0.12:80").is_ok());
}

/// Keeps sending queries from outside through one socket, until the receiver is dropped.
fn keep_asking(testbed: &Testbed, address: &'static str) -> Receiver<Result<String, ErrorKind>> {
    let (asking, outcomes) = std::sync::mpsc::sync_channel(1);
    testbed.pod(OUTSIDE).run(move || {
        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
        std::thread::spawn(move || {
            let ask = || ask_udp(&socket, address).map(|answer| answer.pod).map_err(|error| error.kind());
            while asking.send(ask()).is_ok() {}
        });
    });
    outcomes
}
