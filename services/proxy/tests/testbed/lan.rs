//! Several nodes and a client on one network segment: network namespaces behind a bridge in that of the test.

use std::{
    collections::BTreeSet,
    io::Read,
    os::fd::AsRawFd,
    time::{Duration, Instant},
};

use nix::{ifaddrs::getifaddrs, sys::socket::bind};
use process_runtime::shutdown::Shutdown;
use proto::k8s::{
    core::v1::{Node, Service},
    discovery::v1::EndpointSlice,
};
use proxy::Options;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::runtime::Runtime;

use super::{PORT, Pod, Testbed, ip, ip_all, mode};

/// The address of the Service, and one of IPv6.
pub const ADDRESS: &str = "192.168.50.200";
pub const IPV6_ADDRESS: &str = "fd00:50::200";
const ETHERTYPE_ARP: u16 = 0x0806;

/// A machine behind a port of the bridge.
struct Machine {
    pod: Pod,
    /// Runs until it is dropped, if this is a node.
    _proxy: Option<Proxy>,
    state_dir: tempfile::TempDir,
}

/// A running proxy.
struct Proxy {
    runtime: Option<Runtime>,
    shutdown: Shutdown,
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.shutdown.trigger();
        // Tests are asynchronous: they must not wait for it.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

pub struct Lan {
    nodes: Vec<Machine>,
    client: Machine,
}

impl Lan {
    /// Starts a proxy on each node, with a server as the only endpoint there, and a Service that leads to these.
    pub fn start(testbed: &Testbed, nodes: u8) -> Self {
        ip("link add lan0 type bridge");
        ip("link set lan0 up");
        let lan = Self { nodes: (1..=nodes).map(machine).collect(), client: machine(99) };
        let mut endpoints = String::new();
        for (number, node) in (1..).zip(&lan.nodes) {
            node.pod.serve(&format!("n{number}"));
            testbed.apply::<Node>(&format!(
                "metadata: {{name: n{number}}}\nstatus: {{conditions: [{{type: Ready, status: 'True'}}]}}"
            ));
            endpoints += &format!("- {{addresses: [{}], nodeName: n{number}}}\n", node.pod.address);
        }
        testbed.apply::<EndpointSlice>(&format!(
            "metadata: {{name: web, namespace: default, labels: {{kubernetes.io/service-name: web}}}}\n\
             addressType: IPv4\nports: [{{port: {PORT}, protocol: TCP}}]\nendpoints:\n{endpoints}"
        ));
        testbed.apply::<Service>(&format!(
            "metadata: {{name: web, namespace: default}}\n\
             spec: {{type: LoadBalancer, clusterIP: 10.96.0.10, externalTrafficPolicy: Local, \
             ports: [{{port: 80, protocol: TCP}}]}}\n\
             status:\n  loadBalancer: {{ingress: [{{ip: {ADDRESS}}}, {{ip: '{IPV6_ADDRESS}'}}]}}\n  \
             conditions: [{{type: {}, status: 'True', reason: Test, message: ''}}]",
            objects::load_balancer::ALLOCATED
        ));
        let nodes = (1..).zip(lan.nodes).map(|(number, node)| {
            let options = Options {
                node_name: format!("n{number}"),
                node_ip: Some(node.pod.address.parse().unwrap()),
                mode: mode(),
                state_dir: node.state_dir.path().to_owned(),
                network_policies: false,
                ..Options::default()
            };
            let (client, shutdown) = (testbed.client(), Shutdown::new());
            let stopped = shutdown.clone();
            // The runtime's threads inherit the namespace of the thread that makes them.
            let runtime = node.pod.run(move || {
                let runtime =
                    tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
                runtime.spawn(async move { proxy::run(options, client, stopped).await.unwrap() });
                runtime
            });
            Machine { _proxy: Some(Proxy { runtime: Some(runtime), shutdown }), ..node }
        });
        Self { nodes: nodes.collect(), client: lan.client }
    }

    /// Runs something on the client's machine.
    pub fn on_client<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        self.client.pod.run(job)
    }

    /// Cuts a node off from the segment, as a power cut does, or connects it again.
    pub fn set_link(&self, node: &str, is_up: bool) {
        let number = node.strip_prefix('n').unwrap();
        ip(&format!("link set port{number} {}", if is_up { "up" } else { "down" }));
    }
}

/// The node with this hardware address.
pub fn node_of(mac: &str) -> Option<String> {
    let number = mac.trim().strip_prefix("02:00:00:00:50:")?;
    Some(format!("n{}", u8::from_str_radix(number, 16).ok()?))
}

fn machine(number: u8) -> Machine {
    let (pod, thread) = Pod::start(&format!("192.168.50.{number}"));
    ip_all(&[
        format!("link add port{number} type veth peer name eth0 netns {thread}"),
        format!("link set port{number} master lan0"),
        format!("link set port{number} up"),
    ]);
    pod.run(move || {
        ip_all(&[
            format!("link set eth0 address 02:00:00:00:50:{number:02x}"),
            format!("addr add 192.168.50.{number}/24 dev eth0"),
            format!("addr add fd00:50::{number}/64 dev eth0 nodad"),
            "link set eth0 up".to_owned(),
        ]);
    });
    Machine { pod, _proxy: None, state_dir: tempfile::tempdir().unwrap() }
}

/// The node that this machine's kernel knows as the holder of an address.
pub fn known_holder(address: &str) -> Option<String> {
    let entry = ip(&format!("neigh show {address} dev eth0"));
    node_of(entry.split_once("lladdr ")?.1.split(' ').next()?)
}

/// Asks all machines of the segment who has an address, and gives all that answer within a time.
pub fn who_has(address: [u8; 4], time: Duration) -> BTreeSet<String> {
    let protocol = Protocol::from(i32::from(ETHERTYPE_ARP.to_be()));
    let socket = Socket::new(Domain::PACKET, Type::RAW, Some(protocol)).unwrap();
    let mut interfaces = getifaddrs().unwrap().filter(|interface| interface.interface_name == "eth0");
    let link = interfaces.find_map(|interface| interface.address?.as_link_addr().copied()).unwrap();
    bind(socket.as_raw_fd(), &link).unwrap();
    let own = link.addr().unwrap();
    let request = [&[0xff; 6][..], &own, &[8, 6, 0, 1, 8, 0, 6, 4, 0, 1], &own, &[192, 168, 50, 99], &[0; 6], &address];
    socket.send(&request.concat()).unwrap();
    let (began, mut found, mut frame) = (Instant::now(), BTreeSet::new(), [0; 128]);
    while let Some(left) = time.checked_sub(began.elapsed()).filter(|left| !left.is_zero()) {
        socket.set_read_timeout(Some(left)).unwrap();
        if let Ok(42..) = (&socket).read(&mut frame)
            && frame[20..22] == [0, 2]
            && frame[28..32] == address
        {
            let mac: Vec<String> = frame[22..28].iter().map(|byte| format!("{byte:02x}")).collect();
            found.insert(node_of(&mac.join(":")).unwrap());
        }
    }
    found
}
