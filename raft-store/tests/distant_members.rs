//! Members whose round trips take longer than the heartbeat interval.

use std::time::Duration;

use eventually::eventually;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::mpsc,
    time::Instant,
};

use crate::test_cluster::{TestCluster, free_ports};

/// In each direction. The tests' heartbeat interval is 100 ms.
const DELAY: Duration = Duration::from_millis(60);

async fn copy_with_delay(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let (sender, mut underway) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let _ = sender.send((Instant::now() + DELAY, buffer[..length].to_vec()));
        }
    });
    while let Some((arrival, bytes)) = underway.recv().await {
        tokio::time::sleep_until(arrival).await;
        if to.write_all(&bytes).await.is_err() {
            return;
        }
    }
}

async fn relay(listener: TcpListener, port: u16) {
    while let Ok((near, _)) = listener.accept().await {
        let Ok(far) = TcpStream::connect(("127.0.0.1", port)).await else { continue };
        near.set_nodelay(true).unwrap();
        far.set_nodelay(true).unwrap();
        let (near, far) = (near.into_split(), far.into_split());
        tokio::spawn(copy_with_delay(near.0, far.1));
        tokio::spawn(copy_with_delay(far.0, near.1));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn distant_members_write_read_and_replace_their_leader() {
    let mut cluster = TestCluster::new();
    for (number, port) in (1..=3).zip(free_ports(3)) {
        let advertised = cluster.peer_url(number).replace("http://", "");
        tokio::spawn(relay(TcpListener::bind(advertised).await.unwrap(), port));
        cluster.start_as(number, &[format!("--listen-peer-urls=http://127.0.0.1:{port}")]);
    }
    for value in ["three members", "two members"] {
        let follower = cluster.followers().await[0];
        eventually("a write is acknowledged", async || cluster.put(follower, "k", value).await.is_ok()).await;
        // A linearizable read needs an answered heartbeat.
        let is_read = async || cluster.get(follower, "k").await.is_ok_and(|found| found.as_deref() == Some(value));
        eventually("the write is read", is_read).await;
        let leader = cluster.leader().await;
        cluster.kill(leader);
    }
}
