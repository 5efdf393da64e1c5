//! Backends whose machine fails. A socket filter that drops all packets stands in for the power cut.

use std::{net::SocketAddr, os::fd::AsFd};

use gateway_table::{Backend, BackendProtocol};
use socket2::{SockFilter, SockRef};
use tokio::{
    io::AsyncWriteExt,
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
    has(interrupt("POST /", BackendProtocol::Http1).await, &["502 Bad"]);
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
