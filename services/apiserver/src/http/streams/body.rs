//! The body of a response as messages of a WebSocket, for browsers: logs and watches.

use apiserver_request::{memory::RequestMemory, status_error::Result};
use apiserver_verbs::Api;
use axum::{extract::ws::WebSocketUpgrade, response::Response};
use bytes::{Buf, Bytes};
use futures::StreamExt;
use http::{HeaderValue, header, request::Parts};

use super::{
    upgrade,
    websocket::{self, Format},
};
use crate::backpressure::response::{Delivery, metered};

/// The read buffer and the queues of a WebSocket.
const SOCKET_BYTES: usize = 160 << 10;
/// Largest message of a client, which has nothing to say but pings.
const MESSAGE_BYTES_MAX: usize = 64 << 10;

/// Sends a log, chunk by chunk. An empty message tells the client that the connection stands.
///
/// # Errors
/// 400 for an invalid upgrade.
pub async fn log(api: &Api, memory: &RequestMemory, parts: &mut Parts, response: Response) -> Result<Response> {
    let (upgrade, protocol) = upgrade::websocket(parts, &["binary.k8s.io", "base64.binary.k8s.io"]).await?;
    let format = if protocol.is_empty() { Format::BINARY } else { Format::of(protocol) };
    Ok(send(api, memory.clone(), upgrade, response, format, |chunk| vec![chunk], true))
}

/// Sends the events of a watch, one a message.
///
/// # Errors
/// 400 for an invalid upgrade.
pub async fn watch(api: &Api, memory: &RequestMemory, parts: &mut Parts, response: Response) -> Result<Response> {
    // Watches have no subprotocol: the first one that a client names is as good as any.
    let named = parts.headers.get(header::SEC_WEBSOCKET_PROTOCOL).and_then(|names| names.to_str().ok());
    let named = named.and_then(|names| HeaderValue::from_str(names.split(',').next()?.trim()).ok());
    parts.headers.remove(header::SEC_WEBSOCKET_PROTOCOL);
    let (mut upgrade, _) = upgrade::websocket(parts, &[]).await?;
    if let Some(named) = named {
        upgrade.set_selected_protocol(named);
    }
    memory.hold(SOCKET_BYTES)?;
    let response = response.map(|body| metered(body, memory, parts.extensions.remove(), Delivery::WebSocket));
    let content_type = response.headers().get(header::CONTENT_TYPE);
    let is_protobuf = content_type.is_some_and(|content_type| content_type.as_bytes().ends_with(b"stream=watch"));
    Ok(if is_protobuf {
        send(api, memory.clone(), upgrade, response, Format::BINARY, frames, false)
    } else {
        send(api, memory.clone(), upgrade, response, Format::TEXT, lines, false)
    })
}

fn send(
    api: &Api,
    memory: RequestMemory,
    upgrade: WebSocketUpgrade,
    response: Response,
    format: Format,
    messages: fn(Bytes) -> Vec<Bytes>,
    begins_empty: bool,
) -> Response {
    let (sessions, shutdown) = (api.connections.exec_sessions.clone(), api.shutdown.clone());
    upgrade.max_message_size(MESSAGE_BYTES_MAX).max_frame_size(MESSAGE_BYTES_MAX).on_upgrade(move |socket| async move {
        let (mut channels, connection) = websocket::serve(socket, format, &[false], shutdown, memory);
        let session = async move {
            let Some(channel) = channels.pop() else { return };
            if begins_empty && channel.output.send(Bytes::new()).await.is_err() {
                return;
            }
            let mut chunks = response.into_body().into_data_stream();
            loop {
                let chunk = tokio::select! {
                    () = channel.output.closed() => return,
                    chunk = chunks.next() => chunk,
                };
                // An error ends the connection as it ends a response.
                let Some(Ok(chunk)) = chunk else { return };
                for message in messages(chunk) {
                    if channel.output.send(message).await.is_err() {
                        return;
                    }
                }
            }
        };
        // The server waits for these sessions when it stops.
        sessions.track_future(async { tokio::join!(connection, session) }).await;
    })
}

/// The lines of a chunk, with their ends.
fn lines(chunk: Bytes) -> Vec<Bytes> {
    chunk.split_inclusive(|byte| *byte == b'\n').map(|line| chunk.slice_ref(line)).collect()
}

/// The messages of a chunk, each of which has its length before it.
fn frames(mut chunk: Bytes) -> Vec<Bytes> {
    let mut frames = Vec::new();
    while let Ok(length) = chunk.try_get_u32() {
        frames.push(chunk.split_to(chunk.len().min(length as usize)));
    }
    frames
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_is_split_into_its_events() {
        assert_eq!(lines(Bytes::from_static(b"{1}\n{2}\n")), ["{1}\n", "{2}\n"]);
        assert_eq!(frames(Bytes::from_static(b"\0\0\0\x02ab\0\0\0\x01c")), ["ab", "c"]);
        assert_eq!(frames(Bytes::from_static(b"\0\0\0\x09ab")), ["ab"]);
    }
}
