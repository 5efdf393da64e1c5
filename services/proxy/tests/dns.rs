//! Cluster DNS as clients see it: with dig, and with resolvers of the node that are slow, silent or in a forwarding
//! loop.

use std::{
    collections::BTreeSet,
    io::Write as _,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use api_client::{Reflector, Selection};
use client_testing::fake::FakeApi;
use eventually::eventually;
use expect_test::expect;
use hickory_proto::{
    op::{Message, MessageType, OpCode, Query, ResponseCode},
    rr::{
        Name, RData, Record, RecordType,
        rdata::{SOA, TXT},
    },
};
use parking_lot::Mutex;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::{
        core::v1::{Namespace, Service, ServicePort, ServiceSpec},
        discovery::v1::{Endpoint, EndpointPort, EndpointSlice},
    },
};
use proxy::dns;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, UdpSocket},
    process::Command,
    sync::watch,
};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A DNS server on loopback, with a fake API behind it.
struct DnsFixture {
    api: FakeApi,
    place: dns::DnsServer,
    tasks: Tasks,
    shutdown: Shutdown,
    _resolv_conf: tempfile::NamedTempFile,
}

impl DnsFixture {
    async fn start(resolvers: &[SocketAddr]) -> Self {
        let (client, api) = FakeApi::start().await;
        let mut resolv_conf = tempfile::NamedTempFile::new().unwrap();
        for resolver in resolvers {
            writeln!(resolv_conf, "nameserver {resolver}").unwrap();
        }
        let shutdown = Shutdown::new();
        let tasks = Tasks::of(&shutdown);
        let builder = Reflector::builder(client)
            .watch::<Service>(Selection::default())
            .watch::<EndpointSlice>(Selection::default());
        let builder = builder.index::<EndpointSlice>("service", |slice| {
            vec![format!("{}/{}", slice.meta().namespace, slice.meta().labels["kubernetes.io/service-name"])]
        });
        let reflector = dns::watch(builder).start(&tasks, shutdown.clone());
        let options = dns::Options {
            listen: "127.0.0.1:0".parse().unwrap(),
            resolv_conf: resolv_conf.path().to_owned(),
            ..dns::Options::default()
        };
        let ranges = ("10.96.0.0/16".parse().unwrap(), Some("10.244.0.0/16".parse().unwrap()));
        let place = dns::start(&options, ranges, &reflector, &tasks, &shutdown).unwrap();
        reflector.synced().await;
        Self { api, place, tasks, shutdown, _resolv_conf: resolv_conf }
    }

    async fn stop(self) {
        self.shutdown.trigger();
        self.tasks.join(TIMEOUT).await;
        self.tasks.check().unwrap();
    }

    fn service(&self, name: &str, address: &str, endpoints: &[(String, Option<&str>)]) {
        let mut namespace = Namespace::default();
        namespace.meta_mut().name = "shop".into();
        self.api.put(&namespace);
        let port = ServicePort { name: "http".into(), protocol: "TCP".into(), port: 80, ..Default::default() };
        let spec = ServiceSpec { cluster_ip: address.into(), ports: vec![port], ..Default::default() };
        self.put(Service { spec: Some(spec), ..Default::default() }, name);
        let endpoint = |(address, hostname): &(String, Option<&str>)| Endpoint {
            addresses: vec![address.clone()],
            hostname: hostname.map(str::to_owned),
            ..Default::default()
        };
        let port = EndpointPort { name: Some("http".into()), port: Some(8080), ..Default::default() };
        let mut slice = EndpointSlice {
            address_type: "IPv4".into(),
            endpoints: endpoints.iter().map(endpoint).collect(),
            ports: vec![port],
            ..Default::default()
        };
        slice.meta_mut().labels.insert("kubernetes.io/service-name".into(), name.into());
        self.put(slice, &format!("{name}-1"));
    }

    fn put<K: proto::Resource>(&self, mut object: K, name: &str) {
        (object.meta_mut().namespace, object.meta_mut().name) = ("shop".into(), name.into());
        self.api.put(&object);
    }

    async fn dig(&self, words: &str) -> String {
        let port = self.place.udp.port().to_string();
        let place = ["@127.0.0.1", "-p", &port, "+nocookie", "+timeout=30", "+tries=1"];
        let output = Command::new("dig").args(place).args(words.split_whitespace()).output().await.unwrap();
        String::from_utf8(output.stdout).unwrap()
    }

    /// Queries until there is an answer: the server gets objects slightly later than the API.
    async fn until(&self, question: &str) {
        eventually(&format!("{question} resolves"), async || !self.dig(&format!("+short {question}")).await.is_empty())
            .await;
    }

    /// The response code for one UDP query.
    async fn ask(&self, name: &str) -> ResponseCode {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        socket.send_to(&query(name), self.place.udp).await.unwrap();
        answer_to(&socket).await
    }
}

fn address(last: u8) -> RData {
    RData::from(std::net::IpAddr::from(Ipv4Addr::new(192, 0, 2, last)))
}

fn query(name: &str) -> Vec<u8> {
    let mut message = Message::query();
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), RecordType::A));
    message.to_vec().unwrap()
}

async fn answer_to(socket: &UdpSocket) -> ResponseCode {
    let mut packet = [0; 4096];
    let length = tokio::time::timeout(TIMEOUT, socket.recv(&mut packet)).await.expect("an answer comes").unwrap();
    Message::from_vec(&packet[..length]).unwrap().metadata.response_code
}

fn has_dig() -> bool {
    let found = std::process::Command::new("dig").arg("-v").output().is_ok();
    if !found {
        skips::skip("dig", "no dig (Debian: apt-get install dnsutils)");
    }
    found
}

/// A fake resolver of the node.
#[derive(Clone)]
struct Resolver {
    address: SocketAddr,
    asked: Arc<Mutex<Vec<String>>>,
}

impl Resolver {
    /// Answers for example.com.
    async fn start() -> Self {
        let (resolver, socket) = Self::bind().await;
        let listener = TcpListener::bind(resolver.address).await.unwrap();
        let over_udp = resolver.clone();
        tokio::spawn(async move {
            let mut packet = [0; 4096];
            loop {
                let (length, client) = socket.recv_from(&mut packet).await.unwrap();
                let mut answer = over_udp.answer(&packet[..length]);
                if answer.answers.iter().any(|record| record.record_type() == RecordType::TXT) {
                    answer = answer.truncate();
                }
                let _ = socket.send_to(&answer.to_vec().unwrap(), client).await;
            }
        });
        let over_tcp = resolver.clone();
        tokio::spawn(async move {
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                while let Ok(length) = stream.read_u16().await {
                    let mut packet = vec![0; length.into()];
                    stream.read_exact(&mut packet).await.unwrap();
                    let answer = over_tcp.answer(&packet).to_vec().unwrap();
                    stream.write_u16(answer.len().try_into().unwrap()).await.unwrap();
                    stream.write_all(&answer).await.unwrap();
                }
            }
        });
        resolver
    }

    /// Receives queries and never responds.
    async fn silent() -> Self {
        let (resolver, socket) = Self::bind().await;
        let silent = resolver.clone();
        tokio::spawn(async move {
            let mut packet = [0; 4096];
            loop {
                let (length, _) = socket.recv_from(&mut packet).await.unwrap();
                silent.answer(&packet[..length]);
            }
        });
        resolver
    }

    /// Forwards all queries to another server.
    async fn passing_on(mut to: watch::Receiver<Option<SocketAddr>>) -> Self {
        let (resolver, socket) = Self::bind().await;
        let (passing, socket) = (resolver.clone(), Arc::new(socket));
        tokio::spawn(async move {
            let mut packet = [0; 4096];
            loop {
                let (length, client) = socket.recv_from(&mut packet).await.unwrap();
                passing.answer(&packet[..length]);
                let to = to.wait_for(Option::is_some).await.unwrap().unwrap();
                let (question, socket) = (packet[..length].to_vec(), socket.clone());
                tokio::spawn(async move {
                    let onwards = UdpSocket::bind("127.0.0.1:0").await.unwrap();
                    onwards.send_to(&question, to).await.unwrap();
                    let mut packet = [0; 4096];
                    let length = onwards.recv(&mut packet).await.unwrap();
                    let _ = socket.send_to(&packet[..length], client).await;
                });
            }
        });
        resolver
    }

    async fn bind() -> (Self, UdpSocket) {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        (Self { address: socket.local_addr().unwrap(), asked: Arc::default() }, socket)
    }

    fn answer(&self, packet: &[u8]) -> Message {
        let request = Message::from_vec(packet).unwrap();
        let question = request.queries[0].clone();
        let name = question.name.to_ascii().to_lowercase();
        let before = self.times(&name);
        self.asked.lock().push(name.clone());
        let mut answer = Message::new(request.metadata.id, MessageType::Response, OpCode::Query);
        answer.add_query(question.clone());
        let record = |data| Record::from_rdata(question.name.clone(), 60, data);
        match (name.as_str(), question.query_type) {
            // A new address for each query, so that caching is visible.
            ("example.com.", RecordType::A) => {
                answer.add_answer(record(address(u8::try_from(before).unwrap())));
            }
            (late, RecordType::A) if late.ends_with("late.example.com.") && before > 0 => {
                answer.add_answer(record(address(0)));
            }
            ("long.example.com.", RecordType::TXT) => {
                let text = TXT::try_new(std::iter::repeat_n([b'x'; 200], 20)).unwrap();
                answer.add_answer(record(RData::TXT(text)));
            }
            _ => {
                let apex = Name::from_ascii("example.com.").unwrap();
                let soa = SOA::new(apex.clone(), apex.clone(), 1, 2, 3, 4, 60);
                answer.add_authority(Record::from_rdata(apex, 60, RData::SOA(soa)));
                answer.metadata.response_code = ResponseCode::NXDomain;
            }
        }
        answer
    }

    fn times(&self, name: &str) -> usize {
        self.asked.lock().iter().filter(|asked| *asked == name).count()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dig_is_told_every_kind_of_record() {
    if !has_dig() {
        return;
    }
    let fixture = DnsFixture::start(&[]).await;
    fixture.service("web", "10.96.0.20", &[("10.244.0.3".into(), None)]);
    fixture.service("db", "None", &[("10.244.0.4".into(), Some("db-0"))]);
    let external = ServiceSpec {
        r#type: "ExternalName".into(),
        external_name: "web.shop.svc.cluster.local".into(),
        ..Default::default()
    };
    fixture.put(Service { spec: Some(external), ..Default::default() }, "front");
    fixture.until("front.shop.svc.cluster.local").await;
    fixture.until("db-0.db.shop.svc.cluster.local").await;

    let mut told = String::new();
    for question in [
        "wEb.shop.svc.cluster.local A",
        "front.shop.svc.cluster.local A",
        "_http._tcp.db.shop.svc.cluster.local SRV",
        "db-0.db.shop.svc.cluster.local A",
        "-x 10.96.0.20",
        "-x 10.244.0.4",
        "dns-version.cluster.local TXT",
        "10-244-0-3.shop.pod.cluster.local A",
        "web.shop.svc.cluster.local AAAA",
        "none.shop.svc.cluster.local A",
    ] {
        let answer = fixture.dig(&format!("+noall +answer +authority +additional +comments {question}")).await;
        let code = answer.split("status: ").nth(1).and_then(|rest| rest.split(',').next()).unwrap_or("none");
        told += &format!("{question}: {code}\n");
        for line in answer.lines().filter(|line| !line.is_empty() && !line.starts_with(';')) {
            // The serial number is the API's revision.
            let words = line.split_whitespace().enumerate().filter(|(at, _)| !(line.contains("SOA") && *at == 6));
            told += &format!("  {}\n", words.map(|(_, word)| word).collect::<Vec<_>>().join(" "));
        }
    }
    expect![[r#"
        wEb.shop.svc.cluster.local A: NOERROR
          wEb.shop.svc.cluster.local. 5 IN A 10.96.0.20
        front.shop.svc.cluster.local A: NOERROR
          front.shop.svc.cluster.local. 5 IN CNAME web.shop.svc.cluster.local.
          web.shop.svc.cluster.local. 5 IN A 10.96.0.20
        _http._tcp.db.shop.svc.cluster.local SRV: NOERROR
          _http._tcp.db.shop.svc.cluster.local. 5 IN SRV 0 100 8080 db-0.db.shop.svc.cluster.local.
          db-0.db.shop.svc.cluster.local. 5 IN A 10.244.0.4
        db-0.db.shop.svc.cluster.local A: NOERROR
          db-0.db.shop.svc.cluster.local. 5 IN A 10.244.0.4
        -x 10.96.0.20: NOERROR
          20.0.96.10.in-addr.arpa. 5 IN PTR web.shop.svc.cluster.local.
        -x 10.244.0.4: NOERROR
          4.0.244.10.in-addr.arpa. 5 IN PTR db-0.db.shop.svc.cluster.local.
        dns-version.cluster.local TXT: NOERROR
          dns-version.cluster.local. 5 IN TXT "1.1.0"
        10-244-0-3.shop.pod.cluster.local A: NOERROR
          10-244-0-3.shop.pod.cluster.local. 5 IN A 10.244.0.3
        web.shop.svc.cluster.local AAAA: NOERROR
          cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 7200 1800 86400 5
        none.shop.svc.cluster.local A: NXDOMAIN
          cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 7200 1800 86400 5
    "#]]
    .assert_eq(&told);
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_endpoints_are_cut_in_a_datagram_and_whole_over_a_connection() {
    if !has_dig() {
        return;
    }
    let fixture = DnsFixture::start(&[]).await;
    let many: Vec<_> = (0..300).map(|nth| (format!("10.244.{}.{}", nth / 200, nth % 200 + 1), None)).collect();
    fixture.service("many", "None", &many);
    fixture.until("many.shop.svc.cluster.local").await;
    let count = |text: String| text.lines().filter(|line| line.starts_with("10.244.")).count();
    assert_eq!(count(fixture.dig("+short +tcp many.shop.svc.cluster.local").await), 300);
    let datagram = fixture.dig("+ignore many.shop.svc.cluster.local").await;
    assert!(datagram.contains("flags: qr aa tc rd ra"), "{datagram}");
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_names_are_asked_of_the_nodes_resolvers_and_remembered() {
    if !has_dig() {
        return;
    }
    let (silent, resolver) = (Resolver::silent().await, Resolver::start().await);
    let fixture = DnsFixture::start(&[silent.address, resolver.address]).await;
    let first = fixture.dig("+short example.com").await;
    assert!(first.starts_with("192.0.2."), "{first}");
    for _ in 0..3 {
        assert_eq!(fixture.dig("+short example.com").await, first);
        assert_eq!(fixture.ask("late.example.com.").await, ResponseCode::NXDomain);
    }
    let external =
        ServiceSpec { r#type: "ExternalName".into(), external_name: "example.com".into(), ..Default::default() };
    fixture.put(Service { spec: Some(external), ..Default::default() }, "away");
    fixture.until("away.shop.svc.cluster.local").await;
    assert_eq!(fixture.dig("+short away.shop.svc.cluster.local").await, format!("example.com.\n{first}"));
    fixture.stop().await;
}

/// A local resolver may know names that public ones deny.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_that_one_resolver_denies_is_found_where_another_knows_it() {
    const TRIES: usize = 20;
    // This resolver knows the name at the second query, which is the one forwarded by the other resolver, slightly
    // later.
    let public = Resolver::start().await;
    let (_tell, told) = watch::channel(Some(public.address));
    let fixture = DnsFixture::start(&[public.address, Resolver::passing_on(told).await.address]).await;
    for nth in 0..TRIES {
        // On a busy machine the second answer may be too late.
        if fixture.ask(&format!("n{nth}.late.example.com.")).await == ResponseCode::NoError {
            return fixture.stop().await;
        }
    }
    panic!("the first answer counts, though it is a denial");
}

/// A silent resolver delays neither the UDP query nor the TCP one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_does_not_fit_into_a_datagram_is_fetched_and_told_over_a_connection() {
    if !has_dig() {
        return;
    }
    let fixture = DnsFixture::start(&[Resolver::silent().await.address, Resolver::start().await.address]).await;
    // dig's timeout is that of usual clients: five seconds.
    let long = fixture.dig("+short +timeout=5 long.example.com TXT").await;
    assert_eq!(long.matches('x').count(), 4000, "{long}");
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_resolvers_hold_up_neither_the_clusters_names_nor_each_other() {
    const FLOOD: usize = 200;
    let silent = Resolver::silent().await;
    let fixture = DnsFixture::start(&[silent.address]).await;
    fixture.service("web", "10.96.0.20", &[]);
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let flood = |from: usize| {
        let questions: Vec<_> = (from..from + FLOOD).map(|nth| query(&format!("n{nth}.example.com."))).collect();
        let (socket, place) = (&socket, fixture.place.udp);
        async move {
            for question in questions {
                socket.send_to(&question, place).await.unwrap();
            }
        }
    };
    flood(0).await;
    // These are answered while the others wait.
    eventually("the name resolves", async || fixture.ask("web.shop.svc.cluster.local.").await == ResponseCode::NoError)
        .await;
    assert_eq!(fixture.ask("none.shop.svc.cluster.local.").await, ResponseCode::NXDomain);
    for _ in 0..FLOOD {
        assert_eq!(answer_to(&socket).await, ResponseCode::ServFail);
    }
    let heard = |silent: &Resolver| silent.asked.lock().iter().cloned().collect::<BTreeSet<_>>().len();
    let before = heard(&silent);
    // A client's limit is 32.
    assert!(before < FLOOD / 4, "one client had {before} questions under way at once");

    // The resolver now counts as down: most queries fail without an attempt.
    flood(FLOOD).await;
    for _ in 0..FLOOD {
        assert_eq!(answer_to(&socket).await, ResponseCode::ServFail);
    }
    assert!(heard(&silent) - before < FLOOD / 8, "{} new questions reached it", heard(&silent) - before);

    // Nor does the client of a trial wait for the timeouts, which take four seconds.
    for name in (0..).map(|nth| format!("trial{nth}.example.com.")) {
        let answer = tokio::time::timeout(std::time::Duration::from_secs(3), fixture.ask(&name)).await;
        assert_eq!(answer, Ok(ResponseCode::ServFail));
        if silent.times(&name) > 0 {
            break;
        }
    }
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resolver_that_asks_this_server_in_turn_is_left_out() {
    let (tell, told) = watch::channel(None);
    let circle = Resolver::passing_on(told).await;
    let fixture = DnsFixture::start(&[circle.address]).await;
    tell.send_replace(Some(fixture.place.udp));
    let left_out = async {
        for nth in 0.. {
            let name = format!("n{nth}.example.com.");
            assert_eq!(fixture.ask(&name).await, ResponseCode::ServFail);
            if circle.times(&name) == 0 {
                break;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, left_out).await.expect("the circle is noticed");
    fixture.stop().await;
}
