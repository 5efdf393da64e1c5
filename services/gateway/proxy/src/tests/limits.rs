//! Malformed, oversized, slow and excessive requests.

use std::time::Duration;

use eventually::{eventually, satisfies};
use gateway_table::Policy;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{harness::*, tls::Identity};
use crate::{
    Options, Timeouts,
    limits::{HTTP_BYTES, HTTP2_BYTES, REQUEST_BYTES, SOCKET_BYTES},
};

const PREFACE: &str = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const CONTINUATION: u8 = 9;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&u32::try_from(payload.len()).unwrap().to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// A complete HTTP/2 request for `http://x/PATH`.
fn get(index: u32, path: &str) -> Vec<u8> {
    let block = [&b"\x82\x86\x01\x01x\x04"[..], &[path.len().try_into().unwrap()], path.as_bytes()].concat();
    frame(HEADERS, 5, 2 * index + 1, &block)
}

#[tokio::test]
async fn ambiguous_requests_are_rejected_and_end_the_connection() {
    let proxy = Proxy::start(vec![rule("/", "a")]).await;
    for headers in [
        "Content-Length: 5\r\nTransfer-Encoding: chunked",
        "Transfer-Encoding: chunked\r\nContent-Length: 5",
        "Content-Length: 5\r\nContent-Length: 6",
        "Content-Length: +5",
        "Transfer-Encoding: gzip, chunked",
        "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked",
        "Transfer-Encoding: identity",
        "Transfer-Encoding : chunked",
        "Folded: a\r\n b",
        "Host: y",
        "Transfer-Encoding: chunked\r\n\r\nnot a size",
    ] {
        let response = proxy
            .raw(&format!("POST / HTTP/1.1\r\nHost: x\r\n{headers}\r\n\r\n0\r\n\r\nGET / HTTP/1.1\r\nHost: x\r\n\r\n"))
            .await;
        has(format!("{headers}: {response}"), &["400 Bad", "!<a>"]);
    }
    has(proxy.raw("GET / HTTP/1.1\r\n\r\n").await, &["400 Bad"]);
    has(proxy.send("GET http://y/", "x", "").await, &["400 Bad"]);
    has(proxy.send("CONNECT x:80", "x:80", "").await, &["405 Method"]);
}

#[tokio::test]
async fn headers_and_bodies_are_limited() {
    let proxy = Proxy::start(vec![with_policy("/", Policy { body_bytes_max: 4, ..Policy::default() })]).await;
    has(proxy.send("GET /", "x", &format!("A: {}\r\n", "a".repeat(31 << 10))).await, &["200 OK"]);
    has(proxy.send("GET /", "x", &format!("A: {}\r\n", "a".repeat(32 << 10))).await, &["431 Request"]);
    has(proxy.send("GET /", "x", &"A: a\r\n".repeat(100)).await, &["431 Request"]);
    has(proxy.send("POST /", "x", "Content-Length: 5\r\n").await, &["413 "]);
    has(
        proxy.raw(&(request("POST /", "x", "Transfer-Encoding: chunked\r\n") + "5\r\nhello\r\n0\r\n\r\n")).await,
        &["413 "],
    );
    let mut client = http2(proxy.connect("").await).await;
    let many = (0..101).fold(http::Request::get("http://x/"), |request, _| request.header("a", "a"));
    has(fetch(&mut client, many).await, &["431 Request"]);
}

#[tokio::test]
async fn each_kind_of_slow_client_is_disconnected() {
    let (short, long) = (Duration::from_millis(100), Duration::from_hours(1));
    let never = Timeouts { first_request: long, idle: long, stalled: long, silent: long, ..options().timeouts };
    let cases = [
        (Timeouts { first_request: short, ..never }, b"GET / HTTP/1.1\r\nHost".to_vec()),
        (Timeouts { first_request: short, ..never }, PREFACE.into()),
        (Timeouts { idle: short, ..never }, b"GET / HTTP/1.1\r\nHost: x\r\n\r\nGET".to_vec()),
        (Timeouts { stalled: short, ..never }, request("POST /", "x", "Content-Length: 9\r\n").into()),
        (Timeouts { stalled: short, ..never }, request("GET /endless", "x", "").into()),
        (Timeouts { stalled: short, ..never }, [PREFACE.into(), get(0, "/endless")].concat()),
        (Timeouts { silent: short, ..never }, request("GET /hang", "x", "").into()),
    ];
    futures::future::join_all(cases.map(async |(timeouts, bytes)| {
        let mut proxy = Proxy::start_with(Options { timeouts, ..options() }, vec![rule("/", "a")]).await;
        let mut client = proxy.connect("").await;
        let _ = client.write_all(&bytes).await;
        let _ = tokio::time::timeout(eventually::TIMEOUT, client.read_u8()).await.unwrap();
        eventually(&bytes.escape_ascii().to_string(), async || proxy.metric("buffer_reserved").await == 0).await;
    }))
    .await;

    let mut proxy =
        Proxy::start_with(Options { timeouts: Timeouts { first_request: short, ..never }, ..options() }, Vec::new())
            .await;
    proxy.change(|table| Identity::new("x").install(table, &[])).await;
    assert_eq!(proxy.raw("\x16\x03\x01\x02\x00").await, "");
}

#[tokio::test]
async fn http2_floods_end_the_connection() {
    let mut proxy = Proxy::start(vec![rule("/", "a")]).await;
    let resets = (0..5000).flat_map(|index| [get(index, "/hang"), frame(RST_STREAM, 0, 2 * index + 1, &[0, 0, 0, 8])]);
    let continuations = [frame(HEADERS, 0, 1, b"\x82"), frame(CONTINUATION, 0, 1, b"").repeat(5000)];
    for flood in [resets.flatten().collect(), continuations.concat()] {
        let mut client = proxy.connect(PREFACE).await;
        let _ = client.write_all(&flood).await;
        read_all(client).await;
    }
    eventually("all memory is released", async || proxy.metric("buffer_reserved").await == 0).await;
    has(proxy.get("/").await, &["<a>"]);

    let mut client = proxy.connect(PREFACE).await;
    client.write_all(&(0..=100).flat_map(|index| get(index, "/hang")).collect::<Vec<_>>()).await.unwrap();
    let refused: String = frame(RST_STREAM, 0, 201, &[0, 0, 0, 7]).into_iter().map(char::from).collect();
    read_until(&mut client, &refused).await;
}

#[tokio::test]
async fn queued_http2_responses_keep_their_reservation() {
    let mut proxy = Proxy::start(vec![rule("/", "a")]).await;
    let mut client = proxy.connect(PREFACE).await;
    let window = |bytes: u32| frame(SETTINGS, 0, 0, &[&[0, 4][..], &bytes.to_be_bytes()].concat());
    client.write_all(&[window(1), get(0, "/"), get(1, "/")].concat()).await.unwrap();
    eventually("both responses are complete", async || proxy.metric("requests_total").await == 2).await;
    let idle = (SOCKET_BYTES + HTTP_BYTES + HTTP2_BYTES) as u64;
    assert!(proxy.metric("buffer_reserved").await > idle + 2 * REQUEST_BYTES as u64);
    client.write_all(&window(65535)).await.unwrap();
    eventually("both are sent", async || proxy.metric("buffer_reserved").await == idle).await;
}

#[tokio::test]
async fn route_beyond_the_expression_limit_recovers() {
    let regex = |index: u32| {
        let mut rule = rule(&format!("/{index}"), "a");
        rule.matches[0].set_path_kind(gateway_table::PathKind::Regex);
        rule
    };
    let mut proxy =
        Proxy::start_with(Options { memory_bytes_max: 2 << 20, ..options() }, (0..8).map(regex).collect()).await;
    let problems =
        proxy.change(|table| table.routes.insert("late".into(), route(&["shop.test"], vec![regex(8)]))).await;
    has(problems.concat(), &["no memory left for regular expressions"]);
    has(proxy.get("/8").await, &["500 Internal"]);
    proxy.change(|table| table.routes.insert("HTTPRoute/other/r".into(), route(&["other.test"], vec![regex(9)]))).await;
    has(proxy.send("GET /9", "other.test", "").await, &["<a>"]);
    proxy.change(|table| table.routes.remove("main")).await;
    has(proxy.get("/8").await, &["<a>"]);
}

#[tokio::test]
async fn overload_stays_within_the_memory_limit() {
    let (mut proxy, child) = Proxy::start_process("overload_stays_within", vec![rule("/", "a"), rule("/b", "b")]).await;
    let peak_kib = || status_kib(&child, "VmHWM:");
    has(proxy.get("/").await, &["<a>"]);
    let program_kib = peak_kib();

    let large = format!("A: {}\r\n", "a".repeat(30 << 10));
    for (count, bytes) in [
        (1000, format!("GET / HTTP/1.1\r\n{large}").into_bytes()),
        (200, request("GET /endless", "x", &large).into()),
        (10, PREFACE.bytes().chain((0..100).flat_map(|index| get(index, "/endless"))).collect()),
    ] {
        let mut clients = Vec::new();
        for _ in 0..count {
            let mut client = proxy.connect("").await;
            let _ = client.write_all(&bytes).await;
            clients.push(client);
        }
        eventually("others are served", async || satisfies(proxy.get("/b").await, |response| response.contains("<b>")))
            .await;
        if count < 1000 {
            for client in &mut clients {
                let _ = client.read_u8().await;
            }
        }
        println!("{count} connections: {} KiB", peak_kib() - program_kib);
    }
    assert!(proxy.metric("evictions_total").await > 0);
    assert!(peak_kib() - program_kib < PROCESS_LIMIT_KIB);
}
