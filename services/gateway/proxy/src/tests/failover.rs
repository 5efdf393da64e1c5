//! Backends whose machine fails. A socket filter that drops all packets stands in for the power cut.

use std::{net::SocketAddr, os::fd::AsFd};

use gateway_table::{Backend, BackendProtocol};
use socket2::{SockFilter, SockRef};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

use super::harness::*;
use crate::Options;

const OK: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";

fn cut_power(socket: &impl AsFd) {
    const RETURN: u16 = 6;
    SockRef::from(socket).attach_filter(&[SockFilter::new(RETURN, 0, 0, 0)]).unwrap();
}

/// The first request goes to the first endpoint.
async fn start(endpoints: &[SocketAddr], protocol: BackendProtocol) -> Proxy {
    let mut proxy = Proxy::start_with(Options { workers: 1, ..options() }, vec![rule("/", "a")]).await;
    let backend = Backend { protocol: protocol.into(), ..backend(endpoints) };
    proxy.change(|table| table.backends.insert("a".into(), backend)).await;
    proxy
}

/// Returns the client's and the backend's connection, once the backend has received the request or the HTTP/2 preface.
async fn deliver(proxy: &Proxy, server: &TcpListener, line: &str) -> (TcpStream, TcpStream) {
    let client = proxy.connect(&request(line, "x", "")).await;
    let (mut accepted, _) = server.accept().await.unwrap();
    read_until(&mut accepted, "\r\n\r\n").await;
    (client, accepted)
}

async fn interrupt(line: &str, protocol: BackendProtocol) -> String {
    let (server, address) = listen().await;
    let proxy = start(&[address, spawn_echo("other").await], protocol).await;
    let (client, accepted) = deliver(&proxy, &server, line).await;
    cut_power(&server);
    cut_power(&accepted);
    read_all(client).await
}

#[tokio::test]
async fn waiting_requests_leave_a_failed_machine_but_not_a_slow_backend() {
    let (server, address) = listen().await;
    let proxy = start(&[address], BackendProtocol::Http1).await;
    let (patient, mut slow) = deliver(&proxy, &server, "POST /").await;
    // A full accept queue also drops new connections.
    cut_power(&server);
    let (first, second) =
        tokio::join!(interrupt("GET /", BackendProtocol::Http1), interrupt("GET /", BackendProtocol::Http2));
    has(first, &["<other>"]);
    has(second, &["<other>"]);
    slow.write_all(OK).await.unwrap();
    has(read_all(patient).await, &["200 OK"]);
}

#[tokio::test]
async fn request_on_a_pooled_connection_to_a_failed_machine_is_retried() {
    let (server, address) = listen().await;
    let proxy = start(&[address, spawn_echo("other").await], BackendProtocol::Http1).await;
    let (client, mut pooled) = deliver(&proxy, &server, "GET /").await;
    pooled.write_all(OK).await.unwrap();
    has(read_all(client).await, &["200 OK"]);
    cut_power(&server);
    cut_power(&pooled);
    for _ in 0..2 {
        has(proxy.get("/").await, &["<other>"]);
    }
}

#[tokio::test]
async fn failed_endpoint_gets_no_requests_until_a_probe_succeeds() {
    let (server, address) = listen().await;
    cut_power(&server);
    let mut proxy = start(&[address, spawn_echo("other").await], BackendProtocol::Http1).await;
    for _ in 0..4 {
        has(proxy.send("POST /", "x", "").await, &["<other>"]);
    }
    assert_eq!(proxy.metric("retries_total").await, 1);
    SockRef::from(&server).detach_filter().unwrap();
    let (probe, _) = tokio::time::timeout(eventually::TIMEOUT, server.accept()).await.unwrap().unwrap();
    assert_eq!(read_all(probe).await, "");
    tokio::spawn(run_echo(server, "recovered"));
    let recovery = async { while !proxy.get("/").await.contains("<recovered>") {} };
    tokio::time::timeout(eventually::TIMEOUT, recovery).await.unwrap();
}

#[tokio::test]
async fn brief_outage_cuts_nothing_that_cannot_be_retried() {
    let (server, address) = listen().await;
    let alone = start(&[address], BackendProtocol::Http1).await;
    let replicated = start(&[address, spawn_echo("other").await], BackendProtocol::Http1).await;
    let mut socket =
        alone.connect("GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n").await;
    let (mut upgraded, _) = server.accept().await.unwrap();
    read_until(&mut upgraded, "\r\n\r\n").await;
    upgraded
        .write_all(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
        .await
        .unwrap();
    has(read_until(&mut socket, "\r\n\r\n").await, &["101"]);
    let waiting =
        [(socket, upgraded), deliver(&alone, &server, "GET /").await, deliver(&replicated, &server, "POST /").await];
    for (_, accepted) in &waiting {
        cut_power(accepted);
    }
    // The outage lasts twice as long as its detection.
    for _ in 0..2 {
        has(interrupt("GET /", BackendProtocol::Http1).await, &["<other>"]);
    }
    for (mut client, mut accepted) in waiting {
        SockRef::from(&accepted).detach_filter().unwrap();
        accepted.write_all(OK).await.unwrap();
        has(read_until(&mut client, "\r\n\r\nok").await, &["200 OK"]);
    }
}

#[tokio::test]
async fn long_proof_post_fails_on_a_failed_machine_but_an_unread_upload_waits() {
    const BYTES: usize = 8 << 20;
    let (server, address) = listen().await;
    let proxy = start(&[address], BackendProtocol::Http1).await;
    let mut client = proxy.connect(&request("POST /", "x", &format!("Content-Length: {BYTES}\r\n"))).await;
    let upload = tokio::spawn(async move { client.write_all(&vec![0; BYTES]).await.map(|()| client) });
    let (mut slow, _) = server.accept().await.unwrap();
    read_until(&mut slow, "\r\n\r\n").await;
    has(interrupt("POST /", BackendProtocol::Http1).await, &["502 Bad"]);
    slow.read_exact(&mut vec![0; BYTES]).await.unwrap();
    slow.write_all(OK).await.unwrap();
    has(read_all(upload.await.unwrap().unwrap()).await, &["200 OK"]);
}
