//! The whole proxy without a kernel: rules follow the API, and the gRPC service lists them.

use std::net::SocketAddr;

use client_testing::fake::FakeApi;
use eventually::{eventually, satisfies};
use process_runtime::{
    shutdown::Shutdown,
    tls::{self, Ca, ClientAuth, ClientTls, Subject},
};
use proto::{
    Kind,
    forestay::proxy::v1::{RulesRequest, proxy_client::ProxyClient},
    k8s::{
        core::v1::{Event, Node, NodeSpec, Service, ServicePort, ServiceSpec, Taint},
        discovery::v1::{Endpoint, EndpointHints, EndpointPort, EndpointSlice, ForZone},
    },
};
use proxy::{Mode, Options, Recording, rules::RuleSet};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

fn service(name: &str, address: &str) -> Service {
    let port = ServicePort { port: 80, ..ServicePort::default() };
    let spec = ServiceSpec { cluster_ip: address.to_owned(), ports: vec![port], ..ServiceSpec::default() };
    let mut service = Service { spec: Some(spec), ..Service::default() };
    (service.meta_mut().namespace, service.meta_mut().name) = ("default".to_owned(), name.to_owned());
    service
}

fn slice(service: &str, addresses: &[&str]) -> EndpointSlice {
    let mut slice = EndpointSlice {
        address_type: "IPv4".to_owned(),
        endpoints: addresses
            .iter()
            .map(|address| Endpoint { addresses: vec![address.to_string()], ..Endpoint::default() })
            .collect(),
        ports: vec![EndpointPort { port: Some(8080), ..EndpointPort::default() }],
        ..EndpointSlice::default()
    };
    (slice.meta_mut().namespace, slice.meta_mut().name) = ("default".to_owned(), format!("{service}-x"));
    slice.meta_mut().labels.insert("kubernetes.io/service-name".to_owned(), service.to_owned());
    slice
}

fn options(recording: &Recording) -> Options {
    Options { node_name: "n1".to_owned(), mode: Mode::Recording, recording: recording.clone(), ..Options::default() }
}

fn backends(rules: &RuleSet) -> Vec<String> {
    rules.values().flat_map(|rule| rule.backends.iter()).map(|backend| backend.address.to_string()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_follow_services_and_slices_even_when_those_go() {
    let (client, api) = FakeApi::start().await;
    api.put(&service("web", "10.96.0.10"));
    api.put(&slice("web", &["10.244.0.1", "10.244.0.2"]));
    let (recording, shutdown) = (Recording::default(), Shutdown::new());
    let running = tokio::spawn(proxy::run(options(&recording), client, shutdown.clone()));
    recording.until(|rules| backends(rules) == ["10.244.0.1:8080", "10.244.0.2:8080"]).await;
    api.put(&slice("web", &["10.244.0.2"]));
    recording.until(|rules| backends(rules) == ["10.244.0.2:8080"]).await;
    api.remove::<EndpointSlice>("default", "web-x");
    recording.until(|rules| rules.len() == 1 && backends(rules).is_empty()).await;
    api.remove::<Service>("default", "web");
    recording.until(RuleSet::is_empty).await;
    shutdown.trigger();
    running.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_follow_the_zone_of_the_node() {
    let (client, api) = FakeApi::start().await;
    let mut endpoints = slice("web", &["10.244.0.1", "10.244.0.2"]);
    for (endpoint, zone) in endpoints.endpoints.iter_mut().zip(["north", "south"]) {
        let for_zones = vec![ForZone { name: zone.to_owned() }];
        endpoint.hints = Some(EndpointHints { for_zones, ..EndpointHints::default() });
    }
    let move_to = |zone: &str| {
        let mut node = Node::default();
        node.meta_mut().name = "n1".to_owned();
        node.meta_mut().labels.insert("topology.kubernetes.io/zone".to_owned(), zone.to_owned());
        api.put(&node);
    };
    api.put(&service("web", "10.96.0.10"));
    api.put(&endpoints);
    move_to("north");
    let (recording, shutdown) = (Recording::default(), Shutdown::new());
    let running = tokio::spawn(proxy::run(options(&recording), client, shutdown.clone()));
    recording.until(|rules| backends(rules) == ["10.244.0.1:8080"]).await;
    move_to("south");
    recording.until(|rules| backends(rules) == ["10.244.0.2:8080"]).await;
    shutdown.trigger();
    running.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn pods_find_the_masters_by_the_nodes_own_way() {
    let (client, api) = FakeApi::start().await;
    api.put(&service("kubernetes", "10.96.0.1"));
    api.put(&slice("kubernetes", &["10.0.0.1", "10.0.0.2"]));
    let (recording, shutdown) = (Recording::default(), Shutdown::new());
    let api_proxy = Some("169.254.1.53:6444".parse().unwrap());
    let running = tokio::spawn(proxy::run(Options { api_proxy, ..options(&recording) }, client, shutdown.clone()));
    recording.until(|rules| backends(rules) == ["169.254.1.53:6444"]).await;
    shutdown.trigger();
    running.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_watch_costs_nothing_but_time() {
    let (client, api) = FakeApi::start().await;
    let (recording, shutdown) = (Recording::default(), Shutdown::new());
    let running = tokio::spawn(proxy::run(options(&recording), client, shutdown.clone()));
    api.put(&service("web", "10.96.0.10"));
    recording.until(|rules| rules.len() == 1).await;
    api.break_watches();
    api.put(&slice("web", &["10.244.0.1"]));
    recording.until(|rules| backends(rules) == ["10.244.0.1:8080"]).await;
    shutdown.trigger();
    running.await.unwrap().unwrap();
}

/// The response to a GET; `None` if nothing listens there.
async fn get(address: SocketAddr, path: &str) -> Option<(u16, Value)> {
    let mut stream = TcpStream::connect(address).await.ok()?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await.ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, serde_json::from_str(body).unwrap_or_else(|_| json!(body))))
}

async fn until_code(address: SocketAddr, path: &str, code: Option<u16>) -> Option<Value> {
    let has_code =
        async || satisfies(get(address, path).await, |answer| answer.as_ref().map(|(code, _)| *code) == code);
    eventually(&format!("{path} returns {code:?}"), has_code).await.map(|(_, body)| body)
}

#[tokio::test(flavor = "multi_thread")]
async fn load_balancers_are_told_whether_a_node_has_endpoints() {
    let free = || std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let (health, check) = (free(), free());
    let (client, api) = FakeApi::start().await;
    let mut web = service("web", "10.96.0.10");
    let spec = web.spec.as_mut().unwrap();
    (spec.r#type, spec.external_traffic_policy) = ("LoadBalancer".to_owned(), "Local".to_owned());
    spec.health_check_node_port = check.port().into();
    let mut endpoints = slice("web", &["10.244.0.1", "10.244.1.1"]);
    endpoints.endpoints[0].node_name = Some("n1".to_owned());
    let mut node = Node::default();
    node.meta_mut().name = "n1".to_owned();
    api.put(&web);
    api.put(&endpoints);
    api.put(&node);
    let (recording, shutdown) = (Recording::default(), Shutdown::new());
    let running =
        tokio::spawn(proxy::run(Options { health: Some(health), ..options(&recording) }, client, shutdown.clone()));
    let expected =
        json!({"service": {"namespace": "default", "name": "web"}, "localEndpoints": 1, "serviceProxyHealthy": true});
    assert_eq!(until_code(check, "/", Some(200)).await, Some(expected));
    assert_eq!(until_code(health, "/healthz", Some(200)).await.unwrap()["nodeEligible"], true);

    endpoints.endpoints.remove(0);
    api.put(&endpoints);
    assert_eq!(until_code(check, "/", Some(503)).await.unwrap()["localEndpoints"], 0);
    web.spec.as_mut().unwrap().external_traffic_policy = "Cluster".to_owned();
    api.put(&web);
    until_code(check, "/", None).await;

    // A node that will be deleted gets no new connections, but its proxy is healthy.
    let taint = Taint { key: "ToBeDeletedByClusterAutoscaler".to_owned(), ..Taint::default() };
    node.spec = Some(NodeSpec { taints: vec![taint], ..NodeSpec::default() });
    api.put(&node);
    until_code(health, "/healthz", Some(503)).await;
    assert_eq!(until_code(health, "/livez", Some(200)).await.unwrap()["status"]["IPv4"]["healthy"], true);
    shutdown.trigger();
    running.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn administrators_see_the_rules_in_force() {
    let ca = Ca::create("test").unwrap();
    let day = std::time::Duration::from_secs(86400);
    let server = ca.issue(&Subject::server("proxy", ["127.0.0.1"]), day).unwrap();
    let tls = tls::server_config(&server, ca.cert_pem(), ClientAuth::Optional, &["h2"]).unwrap();
    let address = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let (client, api) = FakeApi::start().await;
    api.put(&service("web", "10.96.0.10"));
    api.put(&slice("web", &["10.244.0.1"]));
    let (recording, shutdown) = (Recording::default(), Shutdown::new());
    let options = Options { listen: Some(address), tls: Some(tls), ..options(&recording) };
    let running = tokio::spawn(proxy::run(options, client, shutdown.clone()));
    recording.until(|rules| !rules.is_empty()).await;

    let ask = async |organization: &str| {
        let identity = ca.issue(&Subject::client("someone", &[organization]), day).unwrap();
        let tls = ClientTls { ca_pem: ca.cert_pem().to_owned(), identity: Some(identity) };
        let channel = tls::channel(&[format!("https://{address}")], &tls).unwrap();
        ProxyClient::new(channel).rules(RulesRequest::default()).await
    };
    let answer = loop {
        let answer = ask("system:masters").await.unwrap().into_inner();
        if answer.is_in_force {
            break answer;
        }
    };
    assert_eq!(answer.backend, "recording");
    assert!(answer.revision > 0 && answer.revision_in_force == answer.revision, "{answer:?}");
    assert_eq!(answer.counters.unwrap().rebuilds, 1);
    assert_eq!(answer.rules[0].backends, ["10.244.0.1:8080"]);
    assert_eq!(ask("system:nodes").await.unwrap_err().code(), tonic::Code::PermissionDenied);
    // Without TLS the port tells the mode, and nothing else.
    assert_eq!(get(address, "/proxyMode").await, Some((200, json!("recording"))));
    assert_eq!(get(address, "/forestay.proxy.v1.Proxy/Rules").await, Some((404, json!(""))));
    shutdown.trigger();
    running.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn external_ip_is_ignored_while_it_is_a_control_plane_endpoint() {
    let (client, api) = FakeApi::start().await;
    let mut web = service("web", "10.96.0.10");
    web.spec.as_mut().unwrap().external_ips = vec!["192.0.2.1".to_owned(), "192.0.2.2".to_owned()];
    api.put(&web);
    let (recording, shutdown) = (Recording::default(), Shutdown::new());
    let (masters, control_plane) = tokio::sync::watch::channel(["192.0.2.1:80".parse().unwrap()].into());
    let running = tokio::spawn(proxy::run(Options { control_plane, ..options(&recording) }, client, shutdown.clone()));
    let frontends = |rules: &RuleSet| rules.keys().map(ToString::to_string).collect::<Vec<_>>();
    recording.until(|rules| frontends(rules) == ["10.96.0.10:80 TCP", "192.0.2.2:80 TCP"]).await;
    masters.send_replace(["192.0.2.2:80".parse().unwrap()].into());
    recording.until(|rules| frontends(rules) == ["10.96.0.10:80 TCP", "192.0.2.1:80 TCP"]).await;
    shutdown.trigger();
    running.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_service_is_rejected_and_others_are_served() {
    let (client, api) = FakeApi::start().await;
    let mut large = service("large", "10.96.0.11");
    let spec = large.spec.get_or_insert_default();
    spec.ports = (1..=500).map(|port| ServicePort { port, ..ServicePort::default() }).collect();
    spec.external_ips = (1..=200).map(|host| format!("192.0.2.{host}")).collect();
    api.put(&large);
    api.put(&service("web", "10.96.0.10"));
    let (recording, shutdown) = (Recording::default(), Shutdown::new());
    let running = tokio::spawn(proxy::run(options(&recording), client, shutdown.clone()));
    eventually("an event names the limit", async || api.list::<Event>().iter().any(|it| it.reason == "TooManyRules"))
        .await;
    recording.until(|rules| rules.len() == 1).await;
    api.put(&service("large", "10.96.0.11"));
    recording.until(|rules| rules.len() == 2).await;
    shutdown.trigger();
    running.await.unwrap().unwrap();
}
