//! A byte stream in the binary messages of a WebSocket: kubectl 1.31 and newer speak SPDY/3.1 in it for port-forward.

use std::pin::pin;

use apiserver_request::memory::RequestMemory;
use axum::extract::ws::{Message, WebSocket};
use futures::{SinkExt, StreamExt};
use process_runtime::shutdown::Shutdown;
use tokio::io::{AsyncWriteExt, DuplexStream};
use tokio_util::io::ReaderStream;

use super::{
    wait_for_close,
    websocket::{normal_closure, split},
};

/// Buffer per direction, and the size of the largest message that is sent.
const BUFFER_BYTES: usize = 32 << 10;

/// Returns the byte stream, and a future that transfers its data until one side closes it.
pub fn tunnel(
    socket: WebSocket,
    shutdown: Shutdown,
    memory: RequestMemory,
) -> (DuplexStream, impl Future<Output = ()> + Send) {
    let (near, far) = tokio::io::duplex(BUFFER_BYTES);
    (near, transfer(socket, far, shutdown, memory))
}

async fn transfer(socket: WebSocket, stream: DuplexStream, shutdown: Shutdown, memory: RequestMemory) {
    let (mut to_client, mut from_client) = split(socket, memory);
    let (mut from_server, mut to_server) = tokio::io::split(stream);
    let mut receive = pin!(async {
        while let Some(Ok(message)) = from_client.next().await {
            match message {
                Message::Binary(bytes) => {
                    if to_server.write_all(&bytes).await.is_err() {
                        return;
                    }
                }
                Message::Ping(_) | Message::Pong(_) => {}
                Message::Text(_) | Message::Close(_) => return,
            }
        }
    });
    let send = async {
        let mut chunks = ReaderStream::with_capacity(&mut from_server, BUFFER_BYTES);
        while let Some(Ok(bytes)) = chunks.next().await {
            to_client.send(Message::Binary(bytes)).await?;
        }
        to_client.send(normal_closure()).await
    };
    tokio::select! {
        () = &mut receive => return,
        _ = send => {}
    }
    // After a failed write, unread output would block the session that takes the remaining input.
    let discard = async {
        let _ = tokio::io::copy(&mut from_server, &mut tokio::io::sink()).await;
        std::future::pending().await
    };
    tokio::select! {
        () = wait_for_close(receive, &shutdown) => {}
        () = discard => {}
    }
}
