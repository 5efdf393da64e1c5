//! Tunnels: connections to kubelets behind NAT, which their nodes have opened.
//!
//! A node keeps one unused tunnel open to this server. A tunnel carries the bytes of one connection and has no destination:
//! it leads to the kubelet of the node that has opened it. Nodes are told apart by name, never by address.

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use bytes::BytesMut;
use futures::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use process_runtime::grpc::CONNECTION_AGE_MAX;
use proto::forestay::cluster::v1::TunnelMessage;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream},
    sync::Notify,
};
use tonic::Status;

/// What the certificates of a node behind NAT name instead of its address. No host has this name (RFC 6761).
pub const SERVER_NAME: &str = "behind-nat.invalid";
/// Largest payload of a message, and the buffer of a tunnel per direction.
const PAYLOAD_BYTES_MAX: usize = 32 << 10;
/// Largest encoded message.
pub const MESSAGE_BYTES_MAX: usize = PAYLOAD_BYTES_MAX + 1024;
/// Unused tunnels of a node. It has one for each name and address by which it knows this server.
const UNUSED_MAX: usize = 8;
/// How long to wait for a node that is connecting again.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The unused tunnels of all nodes.
#[derive(Default)]
pub struct Tunnels {
    unused: Mutex<Unused>,
    opened: Notify,
}

/// A node's name, and a number that grows with each tunnel.
type Key = (String, u64);

#[derive(Default)]
struct Unused {
    tunnels: BTreeMap<Key, DuplexStream>,
    last_number: u64,
}

impl Unused {
    /// The oldest first.
    fn keys_of(&self, node: &str) -> Vec<Key> {
        self.tunnels.range((node.to_owned(), 0)..(node.to_owned(), u64::MAX)).map(|(key, _)| key.clone()).collect()
    }

    fn add(&mut self, node: &str, tunnel: DuplexStream) -> Key {
        self.last_number += 1;
        let key = (node.to_owned(), self.last_number);
        self.tunnels.insert(key.clone(), tunnel);
        for surplus in self.keys_of(node).iter().rev().skip(UNUSED_MAX) {
            self.tunnels.remove(surplus);
        }
        key
    }

    /// The newest: older ones may be from before the node lost power, or its router forgot them.
    fn take(&mut self, node: &str) -> Option<DuplexStream> {
        let newest = self.keys_of(node).pop()?;
        self.tunnels.remove(&newest)
    }
}

impl Tunnels {
    /// Keeps a tunnel of a node, which the caller has authenticated. Returns the messages for the node.
    pub fn accept<S>(self: Arc<Self>, node: &str, incoming: S) -> stream::BoxStream<'static, TunnelMessage>
    where
        S: Stream<Item = Result<TunnelMessage, Status>> + Send + Unpin + 'static,
    {
        let (near, far) = tokio::io::duplex(PAYLOAD_BYTES_MAX);
        let (reader, writer) = tokio::io::split(far);
        let key = self.unused.lock().add(node, near);
        self.opened.notify_waiters();
        tokio::spawn(async move {
            let mut writing = Box::pin(write_messages(incoming, writer));
            // An unused tunnel must not outlast its certificate for long.
            let has_ended = tokio::time::timeout(CONNECTION_AGE_MAX, &mut writing).await.is_ok();
            self.unused.lock().tunnels.remove(&key);
            if !has_ended {
                writing.await;
            }
        });
        stream::unfold(reader, |mut reader| async move { Some((read_message(&mut reader).await?, reader)) }).boxed()
    }

    /// A connection to the kubelet of a node.
    pub(crate) async fn connect(&self, node: &str) -> io::Result<DuplexStream> {
        let waiting = async {
            loop {
                let opened = self.opened.notified();
                let tunnel = self.unused.lock().take(node);
                match tunnel {
                    Some(tunnel) => return tunnel,
                    None => opened.await,
                }
            }
        };
        tokio::time::timeout(WAIT_MAX, waiting).await.map_err(|_| {
            let why = "the node is behind NAT and has no tunnel to this master: check that the node is running and can reach every master";
            io::Error::new(io::ErrorKind::NotConnected, why)
        })
    }
}

/// The next bytes of a connection; `None` once it has ended or failed.
pub async fn read_message(connection: &mut (impl AsyncRead + Unpin)) -> Option<TunnelMessage> {
    let mut payload = BytesMut::with_capacity(PAYLOAD_BYTES_MAX);
    let read = connection.read_buf(&mut payload).await.ok()?;
    (read > 0).then(|| TunnelMessage { node: String::new(), payload: payload.freeze() })
}

/// Writes payloads to a connection, as fast as that takes them, and shuts it down when either ends or fails. TLS inside the
/// tunnel tells the two apart.
pub async fn write_messages(
    mut messages: impl Stream<Item = Result<TunnelMessage, Status>> + Unpin,
    mut connection: impl AsyncWrite + Unpin,
) {
    while let Some(Ok(message)) = messages.next().await {
        if connection.write_all(&message.payload).await.is_err() {
            return;
        }
    }
    // It fails if the other end has gone already.
    let _ = connection.shutdown().await;
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn open(tunnels: &Arc<Tunnels>, node: &str) -> stream::BoxStream<'static, TunnelMessage> {
        tunnels.clone().accept(node, stream::pending())
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_gets_only_its_own_connections() {
        let tunnels = Arc::new(Tunnels::default());
        let (mut own, mut other) = (open(&tunnels, "w1"), open(&tunnels, "w10"));
        tunnels.connect("w1").await.unwrap().write_all(b"hello").await.unwrap();
        assert_eq!(own.next().await.unwrap().payload, "hello");
        assert!(tunnels.connect("w1").await.unwrap_err().to_string().contains("has no tunnel"));
        assert!(other.next().now_or_never().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_waits_for_the_next_tunnel() {
        let tunnels = Arc::new(Tunnels::default());
        let mut connecting = Box::pin(tunnels.connect("w1"));
        assert!((&mut connecting).now_or_never().is_none());
        let _tunnel = open(&tunnels, "w1");
        connecting.await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn the_newest_tunnel_is_used_and_surplus_old_and_ended_ones_are_closed() {
        let tunnels = Arc::new(Tunnels::default());
        let mut opened: Vec<_> = (0..=UNUSED_MAX).map(|_| open(&tunnels, "w1")).collect();
        assert_eq!(opened[0].next().now_or_never(), Some(None));
        assert_eq!(tunnels.clone().accept("w2", stream::empty()).next().await, None);
        let mut used = tunnels.connect("w1").await.unwrap();
        tokio::time::sleep(2 * CONNECTION_AGE_MAX).await;
        assert!(tunnels.unused.lock().tunnels.is_empty());
        used.write_all(b"still").await.unwrap();
        assert_eq!(opened[UNUSED_MAX].next().await.unwrap().payload, "still");
    }
}
