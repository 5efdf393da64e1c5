//! A testbed: a node with pods, made of network namespaces that belong to threads.
//!
//! The proxy mode is that of `FORESTAY_PROXY_MODE`, or nftables.

pub mod lan;

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, BufRead, BufReader, Read, Write},
    net::{Shutdown as Shut, SocketAddr, TcpListener, TcpStream, UdpSocket},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::mpsc,
    thread,
    time::Duration,
};

use api_client::Client;
use client_testing::fake::FakeApi;
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind, Resource, codec,
    k8s::{
        core::v1::{LoadBalancerIngress, Pod as K8sPod, Service, ServicePort, ServiceSpec},
        discovery::v1::{Endpoint, EndpointConditions, EndpointPort, EndpointSlice},
    },
};
use proxy::{Mode, Options, dns, policy::objects::interface_name};
use vm::File;

pub const NODE: &str = "192.168.77.1";
pub const OUTSIDE: &str = "outside";
const NODE_NAME: &str = "n1";
pub const PORT: u16 = 8080;
pub const IPV6_PORT: u16 = 8081;
/// Emulated machines are slow.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
pub const MODE: &str = "FORESTAY_PROXY_MODE";
/// The mode that `auto` must detect in this guest.
pub const AUTO: &str = "FORESTAY_PROXY_AUTO";
const GATEWAY: &str = "169.254.1.1";

/// The proxy mode of this run.
pub fn mode() -> Mode {
    std::env::var(MODE).map_or(Mode::Nftables, |mode| mode.parse().unwrap())
}

/// Whether this is a guest where `auto` must detect IPVS.
pub fn is_ipvs() -> bool {
    std::env::var(AUTO).is_ok_and(|found| found == "ipvs")
}

/// Runs a test in a new network namespace, or prints why it is skipped.
pub fn in_namespace(test: impl AsyncFnOnce(&mut Testbed) + Send + 'static) {
    if let Some(missing) = missing() {
        skips::skip("namespaces", format_args!("{missing}"));
        return;
    }
    let body = thread::spawn(move || {
        own_namespace();
        // The runtime's threads inherit this thread's namespace.
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        runtime.block_on(async {
            let mut testbed = Testbed::new().await;
            test(&mut testbed).await;
            testbed.stop().await;
        });
    });
    if let Err(panic) = body.join() {
        std::panic::resume_unwind(panic);
    }
}

fn missing() -> Option<String> {
    if !nix::unistd::Uid::effective().is_root() {
        return Some("network namespaces need root".to_owned());
    }
    if let Some(tool) = ["nft", "ip"].into_iter().find(|tool| !has(tool)) {
        return Some(format!("no {tool} (Debian: apt-get install nftables iproute2)"));
    }
    let may = thread::spawn(|| nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET)).join().unwrap();
    may.err().map(|error| format!("no network namespaces here: {error}"))
}

/// Whether a test can give the machine a firewall. Skips it if not.
pub fn has_firewall() -> bool {
    if std::env::var_os(AUTO).is_some() {
        skips::skip("other-kernel", "guests have no iptables to close the machine with");
    } else if !has("iptables") {
        skips::skip("iptables", "nothing to close the machine with (Debian: apt-get install iptables)");
    } else {
        return true;
    }
    false
}

pub fn has(tool: &str) -> bool {
    find(tool).is_some()
}

pub fn find(tool: &str) -> Option<PathBuf> {
    let folders = std::env::var("PATH").unwrap_or_default();
    folders.split(':').map(|folder| Path::new(folder).join(tool)).find(|program| program.exists())
}

/// The legacy variant of iptables for a guest, with the libraries for all features that our rules use.
pub fn legacy_iptables() -> Option<Vec<File>> {
    const DONE: [&str; 14] = [
        "_standard.so",
        "_tcp.so",
        "_udp.so",
        "_sctp.so",
        "_addrtype.so",
        "_conntrack.so",
        "_mark.so",
        "_recent.so",
        "_statistic.so",
        "_MARK.so",
        "_NAT.so",
        "_DNAT.so",
        "_MASQUERADE.so",
        "ipt_REJECT.so",
    ];
    let program = |name: &str| Some(File { from: find(name)?, to: format!("/usr/sbin/{name}") });
    let mut files = vec![program("iptables-legacy-restore")?, program("iptables-legacy-save")?];
    for folder in std::fs::read_dir("/usr/lib").ok()?.flatten().map(|entry| entry.path().join("xtables")) {
        for library in std::fs::read_dir(folder).into_iter().flatten().flatten() {
            let place = library.path().display().to_string();
            if DONE.iter().any(|library| place.ends_with(*library)) {
                files.push(File { from: library.path(), to: place });
            }
        }
    }
    Some(files)
}

fn own_namespace() {
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
    ip("link set lo up");
}

/// Runs several commands of `ip` at once, in this thread's namespace.
fn ip_all(commands: &[String]) {
    let mut child = Command::new("ip").args(["-batch", "-"]).stdin(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all((commands.join("\n") + "\n").as_bytes()).unwrap();
    assert!(child.wait().unwrap().success(), "ip {commands:#?}");
}

/// Runs `ip` in this thread's namespace.
fn ip(arguments: &str) -> String {
    let output = Command::new("ip").args(arguments.split_whitespace()).output().unwrap();
    assert!(output.status.success(), "ip {arguments}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Adds an address to the node.
pub fn add_address(address: &str) {
    ip(&format!("addr add {address}/32 dev node0"));
}

/// Adds an IPv6 address to the node.
pub fn add_address_ipv6(address: &str) {
    ip(&format!("-6 addr add {address}/128 dev node0 nodad"));
}

/// Adds an address to this pod.
pub fn add_own_address(address: &str) {
    ip(&format!("addr replace {address}/32 dev eth0"));
}

pub fn has_interface(name: &str) -> bool {
    ip("-o link show").contains(name)
}

pub fn remove_interface(name: &str) {
    ip(&format!("link del {name}"));
}

/// Lets packets pass whose source is elsewhere, as most distributions do.
pub fn accept_any_source() {
    for settings in std::fs::read_dir("/proc/sys/net/ipv4/conf").unwrap() {
        std::fs::write(settings.unwrap().path().join("rp_filter"), "0").unwrap();
    }
}

/// Routes a range to a link without neighbors. Connections fail after 150 ms there, instead of ARP's usual three seconds.
pub fn add_route(range: &str) {
    std::fs::write("/proc/sys/net/ipv4/neigh/node0/retrans_time_ms", "50").unwrap();
    ip(&format!("route add {range} dev node0"));
}

/// Adds rules such as Docker's, if the machine has iptables.
pub fn add_rules_of_others() {
    const RULES: &str = "*nat\n:DOCKER - [0:0]\n-A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER\n\
        -A OUTPUT ! -d 127.0.0.0/8 -m addrtype --dst-type LOCAL -j DOCKER\n-A DOCKER -i docker0 -j RETURN\nCOMMIT\n\
        *filter\n:DOCKER-USER - [0:0]\n-A FORWARD -j DOCKER-USER\n-A DOCKER-USER -j RETURN\nCOMMIT\n";
    let Some(program) = ["iptables-restore", "iptables-legacy-restore"].into_iter().find_map(find) else { return };
    let mut child = Command::new(program).args(["--noflush", "--wait=60"]).stdin(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(RULES.as_bytes()).unwrap();
    assert!(child.wait().unwrap().success());
}

/// Loads the kernel's connection tracking, as any rule with a state match does.
pub fn track_connections() {
    const RULES: &str = "table ip tracked { chain tracked { ct state new accept; }; }";
    assert!(Command::new("nft").args(["--check", RULES]).status().unwrap().success());
}

/// Drops all incoming packets except replies, as `ufw enable` does.
pub fn let_nothing_in() {
    for rule in ["-A INPUT -i lo -j ACCEPT", "-A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT", "-P INPUT DROP"] {
        let status = Command::new("iptables").arg("-w").args(rule.split(' ')).status().unwrap();
        assert!(status.success(), "iptables {rule}");
    }
}

/// Deletes all rules of all programs.
pub fn flush_packet_filter() {
    let _ = Command::new("nft").args(["flush", "ruleset"]).status();
    if let Some(program) = find("iptables-legacy-restore") {
        let mut child = Command::new(program).arg("--wait=60").stdin(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(b"*nat\nCOMMIT\n*filter\nCOMMIT\n").unwrap();
        assert!(child.wait().unwrap().success());
    }
}

/// Rules of iptables and tables of nftables, except the empty tables that iptables leaves.
pub fn packet_filter() -> BTreeSet<String> {
    let listed = |program: &str, arguments: &[&str]| {
        let output = Command::new(program).args(arguments).output().map(|output| output.stdout).unwrap_or_default();
        String::from_utf8(output).unwrap()
    };
    let tables = listed("nft", &["list", "tables"]);
    let saved = ["iptables-save", "iptables-legacy-save"].map(|program| listed(program, &[])).concat();
    let tables = tables.lines().filter(|table| !["table ip nat", "table ip filter"].contains(table));
    let rules = saved.lines().filter(|line| line.starts_with("-A") || line.starts_with(':') && line.contains(" - "));
    tables.chain(rules).map(str::to_owned).collect()
}

/// The parts of the machine's state that a proxy may change.
#[derive(Debug, PartialEq)]
pub struct State {
    pub forwarding: String,
    packet_filter: BTreeSet<String>,
    routes: String,
    virtual_services: Vec<String>,
}

pub fn state() -> State {
    State {
        forwarding: std::fs::read_to_string("/proc/sys/net/ipv4/ip_forward").unwrap(),
        packet_filter: packet_filter(),
        // Links may still be coming up.
        routes: ip("-4 route show table all").replace(" linkdown", ""),
        virtual_services: virtual_services(),
    }
}

/// The IPVS services of this thread's namespace, with hexadecimal addresses; empty without IPVS.
pub fn virtual_services() -> Vec<String> {
    let Ok(table) = std::fs::File::open("/proc/thread-self/net/ip_vs") else { return Vec::new() };
    // One large read returns the whole table. Between the small first reads of `read_to_string`, Linux skips as many
    // services as it has passed in other network namespaces. The header has three lines.
    BufReader::new(table).lines().skip(3).map(Result::unwrap).collect()
}

/// Whether the kernel has the rules of network policies. Their table alone proves nothing: it is listed for a moment while
/// nft only checks it.
pub fn has_policies() -> bool {
    let output = Command::new("nft").args(["list", "set", "inet", "forestay_policies", "pods"]).output().unwrap();
    String::from_utf8(output.stdout).unwrap().contains("elements")
}

/// The table of network policies, as sorted elements and rules.
pub fn policy_table() -> Vec<String> {
    let output =
        Command::new("nft").args(["--stateless", "list", "table", "inet", "forestay_policies"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let words = String::from_utf8(output.stdout).unwrap().split_whitespace().collect::<Vec<_>>().join(" ");
    // Each set and chain by itself: a set lists its elements in any order.
    let parts = words.split(" } ").map(|part| {
        let (name, elements) = part.split_once("elements = { ").unwrap_or((part, ""));
        let mut elements: Vec<&str> = elements.split(", ").collect();
        elements.sort_unstable();
        format!("{name}{}", elements.join(", "))
    });
    parts.collect()
}

/// Objects of one kind, from YAML.
pub fn read<K: Kind>(manifest: &str) -> Vec<K> {
    let object = |document: objects::yaml::Document| {
        let message = codec::schema().message(K::MESSAGE).unwrap();
        let decoded = codec::value_to_proto(message, &document.value).unwrap();
        assert_eq!(decoded.issues, [], "{manifest}");
        K::decode(decoded.bytes.as_slice()).unwrap()
    };
    objects::yaml::parse(manifest, "manifest").unwrap().into_iter().map(object).collect()
}

/// The pod that answered, and the client address it saw.
#[derive(Debug)]
pub struct Answer {
    pub pod: String,
    pub client: String,
}

impl Answer {
    fn parse(text: &str) -> io::Result<Self> {
        let (pod, client) = text.trim().split_once(' ').ok_or(io::ErrorKind::InvalidData)?;
        Ok(Self { pod: pod.to_owned(), client: client.to_owned() })
    }
}

pub fn ask(address: &str) -> io::Result<Answer> {
    let address: SocketAddr = address.parse().unwrap();
    let mut stream = TcpStream::connect_timeout(&address, ANSWER_TIMEOUT)?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    stream.shutdown(Shut::Write)?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    Answer::parse(&text)
}

/// A long-lived connection.
pub struct OpenConnection {
    pub pod: String,
    stream: BufReader<TcpStream>,
}

impl OpenConnection {
    pub fn connect(address: &str) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&address.parse().unwrap(), ANSWER_TIMEOUT)?;
        stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        let (mut stream, mut greeting) = (BufReader::new(stream), String::new());
        stream.read_line(&mut greeting)?;
        Ok(Self { pod: Answer::parse(&greeting)?.pod, stream })
    }

    /// Sends a line, and expects its echo.
    pub fn is_alive(&mut self) -> bool {
        let mut echo = String::new();
        let said = self.stream.get_mut().write_all(b"still there?\n");
        said.and_then(|()| self.stream.read_line(&mut echo)).is_ok() && echo == "still there?\n"
    }
}

pub fn ask_udp(socket: &UdpSocket, address: &str) -> io::Result<Answer> {
    socket.send_to(b"?", address)?;
    let mut buffer = [0; 128];
    let (length, _) = socket.recv_from(&mut buffer)?;
    Answer::parse(&String::from_utf8_lossy(&buffer[..length]))
}

type Job = Box<dyn FnOnce() + Send>;

/// A pod: a thread in a network namespace, with a server beside it.
pub struct Pod {
    pub address: String,
    jobs: mpsc::Sender<Job>,
}

impl Pod {
    /// Runs something inside the pod.
    pub fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let (sender, receiver) = mpsc::channel();
        self.jobs.send(Box::new(move || _ = sender.send(job()))).unwrap();
        receiver.recv().expect("the pod's thread did not finish its job")
    }

    /// Creates a namespace. Returns the thread id that identifies it.
    fn start(address: &str) -> (Self, String) {
        let (jobs, queue) = mpsc::channel::<Job>();
        thread::spawn(move || {
            own_namespace();
            for job in queue {
                job();
            }
        });
        let pod = Self { address: address.to_owned(), jobs };
        let thread = pod.run(|| nix::unistd::gettid().to_string());
        (pod, thread)
    }

    /// Serves TCP over IPv6, at a port of its own.
    pub fn serve_ipv6(&self, name: &str) {
        let name = name.to_owned();
        self.run(move || {
            let listener = TcpListener::bind(("::", IPV6_PORT)).unwrap();
            thread::spawn(move || {
                for mut stream in listener.incoming().flatten() {
                    let client = stream.peer_addr().map(|client| client.ip().to_string()).unwrap_or_default();
                    let _ = stream.write_all(format!("{name} {client}\n").as_bytes());
                }
            });
        });
    }

    fn serve(&self, name: &str) {
        let (tcp_name, udp_name) = (name.to_owned(), name.to_owned());
        self.run(move || {
            let listener = TcpListener::bind(("0.0.0.0", PORT)).unwrap();
            thread::spawn(move || {
                for mut stream in listener.incoming().flatten() {
                    let client = stream.peer_addr().map(|client| client.ip().to_string()).unwrap_or_default();
                    let greeting = format!("{tcp_name} {client}\n");
                    // Sends its name, then echoes what it receives.
                    thread::spawn(move || {
                        stream.write_all(greeting.as_bytes())?;
                        io::copy(&mut stream.try_clone()?, &mut stream)
                    });
                }
            });
            let socket = UdpSocket::bind(("0.0.0.0", PORT)).unwrap();
            thread::spawn(move || {
                let mut buffer = [0; 16];
                while let Ok((_, client)) = socket.recv_from(&mut buffer) {
                    let _ = socket.send_to(format!("{udp_name} {}", client.ip()).as_bytes(), client);
                }
            });
        });
    }
}

/// The node: this thread's namespace, an API, and the proxy.
pub struct Testbed {
    api: FakeApi,
    client: Client,
    pods: BTreeMap<String, Pod>,
    state_dir: tempfile::TempDir,
    running: Option<(Shutdown, tokio::task::JoinHandle<anyhow::Result<()>>)>,
}

impl Testbed {
    async fn new() -> Self {
        ip_all(&[
            "link add node0 type veth peer name node1".to_owned(),
            format!("addr add {NODE}/32 dev node0"),
            "link set node0 up".to_owned(),
        ]);
        let (client, api) = FakeApi::start().await;
        let state_dir = tempfile::tempdir().unwrap();
        Self { api, client, pods: BTreeMap::new(), state_dir, running: None }
    }

    pub fn options(&self) -> Options {
        Options {
            node_name: NODE_NAME.to_owned(),
            node_ip: Some(NODE.parse().unwrap()),
            mode: mode(),
            state_dir: self.state_dir.path().to_owned(),
            dns: Some(dns::Options { resolv_conf: self.state_dir.path().join("none"), ..dns::Options::default() }),
            ..Options::default()
        }
    }

    pub fn client(&self) -> Client {
        self.client.clone()
    }

    pub fn state_dir(&self) -> &Path {
        self.state_dir.path()
    }

    pub async fn start(&mut self) {
        self.start_as(mode()).await;
    }

    /// Starts the proxy in a given mode.
    pub async fn start_as(&mut self, mode: Mode) {
        self.start_with(Options { mode, ..self.options() });
    }

    pub fn start_with(&mut self, options: Options) {
        let shutdown = Shutdown::new();
        let (client, stopped) = (self.client.clone(), shutdown.clone());
        let running = tokio::spawn(async move {
            // A test that waits for its rules would not say why there are none.
            proxy::run(options, client, stopped).await.inspect_err(|error| eprintln!("the proxy has ended: {error:#}"))
        });
        self.running = Some((shutdown, running));
    }

    pub async fn stop(&mut self) {
        if let Some((shutdown, running)) = self.running.take() {
            shutdown.trigger();
            running.await.unwrap().unwrap();
        }
    }

    pub fn pod(&self, name: &str) -> &Pod {
        &self.pods[name]
    }

    /// Adds pods with the same network as the kubelet's: a veth pair, a /32, and a gateway that exists only as a
    /// neighbour entry.
    pub fn pods(&mut self, names: &[&str]) {
        for name in names {
            let number = self.pods.len() + 1;
            let pod = self.wired(&format!("10.244.0.{number}"), number, &format!("host{number}"));
            pod.serve(name);
            self.pods.insert(name.to_string(), pod);
        }
    }

    /// Adds a pod to the API, as the scheduler binds it and the kubelet reports it, and to the node. `labels` are YAML.
    pub fn run_pod(&mut self, namespace: &str, name: &str, labels: &str) {
        let number = self.pods.len() + 1;
        self.bind_pod(namespace, name, labels, &format!("10.244.0.{number}"));
        self.connect_pod(name);
    }

    /// Adds a pod to the API only.
    pub fn bind_pod(&self, namespace: &str, name: &str, labels: &str, address: &str) {
        self.apply::<K8sPod>(&format!(
            "metadata: {{name: {name}, namespace: {namespace}, uid: {name}, labels: {labels}}}\n\
             spec: {{nodeName: {NODE_NAME}, containers: [{{name: a, ports: [{{name: web, containerPort: {PORT}}}]}}]}}\n\
             status: {{podIP: {address}, podIPs: [{{ip: {address}}}]}}"
        ));
    }

    /// Gives a pod of the API its network, with the interface name that the kubelet chooses.
    pub fn connect_pod(&mut self, name: &str) {
        let number = self.pods.len() + 1;
        let pod = self.wired(&format!("10.244.0.{number}"), number, &interface_name(name));
        pod.serve(name);
        self.pods.insert(name.to_owned(), pod);
    }

    /// Gives a pod an IPv6 address, with a gateway as for IPv4.
    pub fn add_ipv6(&self, name: &str, address: &str) {
        std::fs::write("/proc/sys/net/ipv6/conf/all/forwarding", "1").unwrap();
        ip(&format!("-6 route add {address} dev {}", interface_name(name)));
        let number: u8 = self.pods[name].address.rsplit('.').next().unwrap().parse().unwrap();
        let inside = [
            format!("addr add {address}/128 dev eth0 nodad"),
            format!("neigh add fe80::1 lladdr 02:00:00:00:00:{number:02x} dev eth0 nud permanent"),
            "route add default via fe80::1 dev eth0".to_owned(),
        ];
        self.pods[name].run(move || ip_all(&inside));
    }

    pub fn api(&self) -> &FakeApi {
        &self.api
    }

    /// Puts objects of one kind into the API, from YAML.
    pub fn apply<K: Resource>(&self, manifest: &str) {
        read::<K>(manifest).iter().for_each(|object| _ = self.api.put(object));
    }

    /// Adds a client outside the cluster.
    pub fn outside(&mut self) {
        let number = self.pods.len() + 1;
        let outside = self.wired("192.168.78.2", number, &format!("host{number}"));
        outside.serve(OUTSIDE);
        self.pods.insert(OUTSIDE.to_owned(), outside);
    }

    /// `host` is the name of the node's end.
    fn wired(&self, address: &str, number: usize, host: &str) -> Pod {
        let (pod, thread) = Pod::start(address);
        let mac = format!("02:00:00:00:00:{number:02x}");
        ip_all(&[
            format!("link add {host} address {mac} type veth peer name eth0 netns {thread}"),
            format!("link set {host} up"),
            format!("route add {address} dev {host}"),
        ]);
        let inside = [
            format!("addr add {address}/32 dev eth0"),
            "link set eth0 up".to_owned(),
            format!("neigh add {GATEWAY} lladdr {mac} dev eth0 nud permanent"),
            format!("route add {GATEWAY} dev eth0"),
            format!("route add default via {GATEWAY} dev eth0"),
        ];
        pod.run(move || ip_all(&inside));
        pod
    }

    pub fn service(&self, name: &str, address: &str, pods: &[&str], change: impl FnOnce(&mut ServiceSpec)) {
        let port = ServicePort { port: 80, protocol: "TCP".to_owned(), ..ServicePort::default() };
        let mut spec = ServiceSpec { cluster_ip: address.to_owned(), ports: vec![port], ..ServiceSpec::default() };
        change(&mut spec);
        let mut service = Service { spec: Some(spec), ..Service::default() };
        service.meta_mut().namespace = "default".to_owned();
        service.meta_mut().name = name.to_owned();
        self.api.put(&service);
        self.endpoints(name, pods);
    }

    /// Sets the load balancer address of a Service.
    pub fn balance(&self, name: &str, address: &str) {
        self.api.edit::<Service>("default", name, |service| {
            let balancer = service.status.get_or_insert_default().load_balancer.get_or_insert_default();
            balancer.ingress = vec![LoadBalancerIngress { ip: address.to_owned(), ..LoadBalancerIngress::default() }];
        });
    }

    pub fn endpoints(&self, name: &str, pods: &[&str]) {
        self.endpoints_on(NODE_NAME, name, pods);
    }

    /// Sets the endpoints on one node; those on others remain.
    pub fn endpoints_on(&self, node: &str, name: &str, pods: &[&str]) {
        self.put_slice(node, name, pods, &[]);
    }

    /// Sets ready and terminating endpoints.
    pub fn endpoints_leaving(&self, name: &str, ready: &[&str], leaving: &[&str]) {
        self.put_slice(NODE_NAME, name, ready, leaving);
    }

    fn put_slice(&self, node: &str, name: &str, ready: &[&str], leaving: &[&str]) {
        let service: Service = self.api.get("default", name).unwrap();
        let protocol = service.spec.unwrap().ports[0].protocol.clone();
        let endpoint = |(pod, is_ready): (&&str, bool)| Endpoint {
            addresses: vec![self.pods[*pod].address.clone()],
            conditions: Some(EndpointConditions {
                ready: Some(is_ready),
                serving: Some(true),
                terminating: Some(!is_ready),
            }),
            node_name: Some(node.to_owned()),
            ..Endpoint::default()
        };
        let (ready, leaving) = (ready.iter().map(|pod| (pod, true)), leaving.iter().map(|pod| (pod, false)));
        let port = EndpointPort { port: Some(PORT.into()), protocol: Some(protocol), ..EndpointPort::default() };
        let mut slice = EndpointSlice {
            address_type: "IPv4".to_owned(),
            endpoints: ready.chain(leaving).map(endpoint).collect(),
            ports: vec![port],
            ..EndpointSlice::default()
        };
        slice.meta_mut().namespace = "default".to_owned();
        slice.meta_mut().name = format!("{name}-{node}");
        slice.meta_mut().labels.insert("kubernetes.io/service-name".to_owned(), name.to_owned());
        self.api.put(&slice);
    }
}
