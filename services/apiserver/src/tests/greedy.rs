//! A greedy tenant is limited on a master with 512 MiB, while others are served. The clock is paused.

use std::{convert::Infallible, time::Duration};

use axum::body::Body;
use futures::{StreamExt, future::join_all, stream};
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::{
    body::Incoming,
    client::conn::http2::{Builder, SendRequest},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use proto::{
    forestay::api::v1::{self as wire, objects_client::ObjectsClient},
    k8s::{core::v1::ConfigMap, rbac::v1::ClusterRoleBinding},
};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::*;
use crate::{backpressure::response::SEND_TIMEOUT, flow_control::lease::TENANT_LEASE};

const MIB: usize = 1 << 20;
const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const RESERVED: &str = "forestay_request_memory_reserved_bytes";
const SEATS: &str = "apiserver_flowcontrol_current_executing_seats";
/// The paused clock advances only when all tasks are idle.
const IDLE: Duration = Duration::from_millis(10);

/// All service accounts have all permissions. The ConfigMaps `m0`, `m1` and so on have 1 MB.
async fn small_master(maps: usize) -> Cluster {
    let (store, clock) = (MemoryStore::new(), process_runtime::clock::system());
    let server = Server::with_memory(Options::default(), Arc::new(store.clone()), clock, 512 * MIB);
    server.start().await;
    let cluster = Cluster::bootstrapped(server, store).await;
    let binding: ClusterRoleBinding = from_yaml(
        "{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: all}, \
         roleRef: {kind: ClusterRole, name: cluster-admin}, subjects: [{kind: Group, name: 'system:serviceaccounts'}]}",
    );
    cluster.create(&binding).await.unwrap();
    for number in 0..maps {
        cluster.create(&large_map(number)).await.unwrap();
    }
    sleep(IDLE).await;
    cluster
}

fn large_map(number: usize) -> ConfigMap {
    let data = [("k".to_owned(), "x".repeat(1_000_000))].into();
    named("default", &format!("m{number}"), ConfigMap { data, ..Default::default() })
}

fn account(namespace: &str) -> RequestContext {
    let groups = vec!["system:serviceaccounts".into(), "system:authenticated".into()];
    RequestContext { user: format!("system:serviceaccount:{namespace}:default"), groups, ..Default::default() }
}

fn metric(cluster: &Cluster, name: &str) -> usize {
    let text = cluster.api().metrics_text();
    let lines = text.lines().filter(|line| line.starts_with(name));
    lines.map(|line| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap()).sum()
}

struct Client(SendRequest<Body>);

impl Client {
    async fn of(cluster: &Cluster, user: RequestContext) -> Self {
        let socket = TokioIo::new(cluster.server.connect_limited(user));
        let mut builder = Builder::new(TokioExecutor::new());
        let (requests, connection) = builder.initial_stream_window_size(64 << 10).handshake(socket).await.unwrap();
        tokio::spawn(connection);
        Self(requests)
    }

    async fn send(&self, method: &str, path: &str, kind: &str, body: impl Into<Body>) -> Response<Incoming> {
        let request = Request::builder().method(method).uri(format!("http://apiserver{path}"));
        let request = request.header("content-type", format!("application/{kind}"));
        let request = request.header("accept", "application/vnd.kubernetes.protobuf");
        self.0.clone().send_request(request.body(body.into()).unwrap()).await.unwrap()
    }

    /// Reads the whole response.
    async fn code(&self, method: &str, path: &str, kind: &str, body: impl Into<Body>) -> u16 {
        let (head, body) = self.send(method, path, kind, body).await.into_parts();
        body.collect().await.unwrap();
        head.status.as_u16()
    }
}

async fn assert_others_are_served(cluster: &Cluster) {
    let start = Instant::now();
    for user in [account("innocent"), RequestContext::apiserver()] {
        assert_eq!(Client::of(cluster, user).await.code("GET", MAPS, "json", "").await, 200);
    }
    assert_eq!(start.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn unfinished_calls_are_limited_by_their_announced_size_and_hold_no_seats() {
    let cluster = small_master(0).await;
    for (user, size, admitted_max) in [(RequestContext::anonymous(), 64_u32 << 10, 128), (account("a"), 3 << 20, 13)] {
        for path in ["/forestay.api.v1.Objects/Create", "/grpc.health.v1.Health/Check"] {
            let client = Client::of(&cluster, user.clone()).await;
            let prefix = Ok::<_, Infallible>([&[0][..], &size.to_be_bytes()].concat());
            let body = || Body::from_stream(stream::iter([prefix.clone()]).chain(stream::pending()));
            let (responses, ()) =
                tokio::join!(join_all((0..200).map(|_| client.send("POST", path, "grpc", body()))), async {
                    sleep(IDLE).await;
                    assert_eq!(metric(&cluster, SEATS), 0);
                    assert_others_are_served(&cluster).await;
                });
            let count =
                |code: &str| responses.iter().filter(|response| response.headers()["grpc-status"] == code).count();
            assert!((1..=admitted_max).contains(&count("4")), "{path}: {} timed out", count("4"));
            assert_eq!(count("4") + count("8"), 200);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn unread_responses_are_limited_and_lose_their_seats_and_connection() {
    let cluster = small_master(12).await;
    for path in [format!("{MAPS}/m0"), MAPS.to_owned(), format!("{MAPS}?watch=1")] {
        let client = Client::of(&cluster, account("greedy")).await;
        let responses = join_all((0..50).map(|_| client.send("GET", &path, "json", ""))).await;
        let rejected = responses.iter().filter(|response| response.status() == 429).count();
        assert!((20..50).contains(&rejected), "{path}: {rejected}");
        sleep(TENANT_LEASE + IDLE).await;
        assert_eq!(metric(&cluster, SEATS), 0, "{path}");
        assert!((10 * MIB..80 * MIB).contains(&metric(&cluster, RESERVED)), "{path}");
        assert_others_are_served(&cluster).await;
        sleep(SEND_TIMEOUT).await;
        assert_eq!(metric(&cluster, RESERVED), 0, "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_reader_gets_its_whole_response() {
    let cluster = small_master(1).await;
    let client = Client::of(&cluster, account("slow")).await;
    let mut body = client.send("GET", &format!("{MAPS}/m0"), "json", "").await.into_body();
    let start = Instant::now();
    while body.frame().await.transpose().unwrap().is_some() {
        sleep(Duration::from_secs(1)).await;
    }
    assert!(start.elapsed() > SEND_TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn bursts_larger_than_the_share_wait_and_succeed() {
    let cluster = small_master(0).await;
    let client = Client::of(&cluster, account("busy")).await;
    let body = |number| proto::envelope::wrap("v1", "ConfigMap", &raw(&large_map(number)));
    let creates = (0..32).map(|number| client.code("POST", MAPS, "vnd.kubernetes.protobuf", body(number)));
    assert_eq!(join_all(creates).await, [201; 32]);
    let path = format!("{MAPS}?limit=6");
    assert_eq!(join_all((0..12).map(|_| client.code("GET", &path, "json", ""))).await, [200; 12]);
}

#[tokio::test(start_paused = true)]
async fn dense_input_is_rejected_before_it_is_parsed() {
    let cluster = small_master(1).await;
    let (client, map) = (Client::of(&cluster, account("greedy")).await, format!("{MAPS}/m0"));
    let dense = |count| format!(r#"{{"z":[{}0]}}"#, r#"{"a":0},"#.repeat(count));
    assert_eq!(client.code("PATCH", &map, "merge-patch+json", dense(100_000)).await, 413);
    assert_eq!(client.code("POST", MAPS, "yaml", format!("[[{}a]]", "a,".repeat(300_000))).await, 413);
    let pod = format!(r#"{{"spec":{{"containers":[{}{{}}]}}}}"#, "{},".repeat(20_000));
    assert_eq!(client.code("POST", "/api/v1/namespaces/default/pods", "json", pod).await, 413);
    let mut doubling = vec![json!({"op": "copy", "from": "/z", "path": "/z/-"}); 18];
    doubling[0] = json!({"op": "add", "path": "/z", "value": [0]});
    assert_eq!(client.code("PATCH", &map, "json-patch+json", json!(doubling).to_string()).await, 400);
    let admin = Client::of(&cluster, RequestContext::apiserver()).await;
    assert_eq!(admin.code("PATCH", &map, "merge-patch+json", dense(380_000)).await, 413);
}

#[tokio::test(start_paused = true)]
async fn watch_with_many_overlapping_sets_ends_before_its_event_is_copied() {
    let cluster = small_master(0).await;
    let from_revision = cluster.api().watch_cache.head();
    cluster.create(&large_map(0)).await.unwrap();
    let target =
        Some(wire::Target { resource: "configmaps".into(), namespace: "default".into(), ..Default::default() });
    let set = wire::WatchSet { target, from_revision, view: wire::View::Metadata.into(), ..Default::default() };
    let mut client = ObjectsClient::new(cluster.server.channel_as(account("greedy")));
    for (sets, expected) in [(8, Ok(8)), (1600, Err(tonic::Code::ResourceExhausted))] {
        let mut watch = client.watch(wire::WatchRequest { sets: vec![set.clone(); sets] }).await.unwrap().into_inner();
        let events = watch.message().await.map(|message| message.unwrap().events.len());
        assert_eq!(events.map_err(|status| status.code()), expected);
    }
}
