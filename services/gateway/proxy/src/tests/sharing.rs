//! One namespace or client cannot use up the memory of the others.

use eventually::eventually;
use tokio::{io::AsyncWriteExt, net::TcpStream};

use super::harness::*;

/// `greedy.test` and `shop.test` belong to different namespaces.
async fn add_tenants(proxy: &mut Proxy) {
    proxy
        .change(|table| {
            table.trusted_proxies = vec!["127.0.0.1".into()];
            for (namespace, backend) in [("greedy", "a"), ("shop", "b")] {
                let route = route(&[&format!("{namespace}.test")], vec![rule("/", backend)]);
                table.routes.insert(format!("HTTPRoute/{namespace}/web"), route);
            }
        })
        .await;
}

/// Opens a response that stays silent, unless the proxy refuses it.
async fn quiet_stream(proxy: &Proxy, host: &str, client: usize) -> Option<TcpStream> {
    let mut stream =
        proxy.connect(&request("GET /silent", host, &format!("X-Forwarded-For: 192.0.2.{client}\r\n"))).await;
    read_until(&mut stream, "\r\n\r\n").await.contains("200 OK").then_some(stream)
}

#[tokio::test]
async fn full_namespace_causes_no_failures_for_others() {
    let (mut proxy, child) = Proxy::start_process("full_namespace_causes", Vec::new()).await;
    add_tenants(&mut proxy).await;
    let mut streams = Vec::new();
    for client in 1..=3 {
        while let Some(stream) = quiet_stream(&proxy, "greedy.test", client).await {
            streams.push(stream);
            assert!(streams.len() < 1000, "the namespace has no limit");
        }
        assert!(streams.len() > 300, "only {} quiet streams fit", streams.len());
    }
    // These need more than is free, so the larger namespace must make room.
    for _ in 0..100 {
        streams.push(quiet_stream(&proxy, "shop.test", 1).await.expect("the smaller namespace is served"));
    }
    has(proxy.get("/").await, &["<b>"]);
    assert_eq!(proxy.metric("requests_total{gateway=\"test\",route=\"HTTPRoute/shop").await, 1, "streams have ended");
    assert!(proxy.metric("namespace=\"greedy\"").await > proxy.metric("namespace=\"shop\"").await);
    assert!(status_kib(&child, "RssAnon:") < PROCESS_LIMIT_KIB);
    streams.clear();
    eventually("all memory is released", async || proxy.metric("buffer_reserved").await == 0).await;
}

#[tokio::test]
async fn unread_data_in_the_kernel_counts_toward_its_namespace() {
    let (mut proxy, _child) = Proxy::start_process("unread_data_in_the_kernel", Vec::new()).await;
    add_tenants(&mut proxy).await;
    let _other = quiet_stream(&proxy, "shop.test", 1).await.unwrap();
    let mut streams = Vec::new();
    for _ in 0..300 {
        let mut stream = quiet_stream(&proxy, "greedy.test", 1).await.unwrap();
        // The proxy stops reading at the start of a pipelined request.
        stream.write_all(b"G").await.unwrap();
        streams.push(stream);
    }
    let data = vec![b'x'; 256 << 10];
    eventually("connections are evicted", async || {
        streams.iter().for_each(|stream| drop(stream.try_write(&data)));
        proxy.metric("evictions_total").await > 0
    })
    .await;
    assert_eq!(proxy.metric("route=\"HTTPRoute/shop").await, 0, "the other stream has ended");
    has(proxy.get("/").await, &["<b>"]);
}
