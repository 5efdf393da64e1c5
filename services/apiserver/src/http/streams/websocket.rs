//! Channels over a WebSocket: the subprotocols `channel.k8s.io` (v4 and v5, too), `binary.k8s.io`, and their base64 forms.

use std::pin::pin;

use apiserver_request::memory::RequestMemory;
use axum::extract::ws::{self, CloseFrame, WebSocket, close_code};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures::{Sink, SinkExt, Stream, StreamExt, TryStreamExt};
use process_runtime::shutdown::Shutdown;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{Channel, Message, Output, QUEUE, wait_for_close};

/// In v5 the byte after this one is the channel that the client ends.
const CLOSE: u8 = 255;
/// Data is passed on in pieces of at most this size, so that the queues of a session hold little.
const PIECE_BYTES: usize = 64 << 10;

/// How a subprotocol writes channels and their data into messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Format {
    /// The first byte is the channel. Without it there is one channel.
    has_channels: bool,
    payload: Payload,
    can_end_channels: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Payload {
    Binary,
    Text,
    /// In text messages. The channel is a character: '0'.
    Base64,
}

impl Format {
    /// Events of a watch in JSON.
    pub const TEXT: Self = Self { has_channels: false, payload: Payload::Text, can_end_channels: false };
    /// Bytes without channels.
    pub const BINARY: Self = Self { has_channels: false, payload: Payload::Binary, can_end_channels: false };

    /// The format of a subprotocol: `v4.base64.channel.k8s.io`. Those without a name are binary.
    pub fn of(subprotocol: &str) -> Self {
        let is_base64 = subprotocol.split('.').any(|part| part == "base64");
        Self {
            has_channels: !subprotocol.ends_with("binary.k8s.io"),
            payload: if is_base64 { Payload::Base64 } else { Payload::Binary },
            can_end_channels: subprotocol.starts_with("v5."),
        }
    }

    fn encode(self, channel: u32, bytes: &[u8]) -> ws::Message {
        let channel = u8::try_from(channel).ok().filter(|_| self.has_channels);
        match self.payload {
            Payload::Binary => {
                let mut message = Vec::with_capacity(bytes.len() + 1);
                message.extend(channel);
                message.extend_from_slice(bytes);
                ws::Message::Binary(message.into())
            }
            Payload::Text => ws::Message::Text(String::from_utf8_lossy(bytes).into_owned().into()),
            Payload::Base64 => {
                let mut message = String::new();
                message.extend(channel.map(|channel| char::from(b'0'.wrapping_add(channel))));
                STANDARD.encode_string(bytes, &mut message);
                ws::Message::Text(message.into())
            }
        }
    }

    /// The channel of a message and its data; `None` in place of data ends the channel.
    fn decode(self, message: &Bytes) -> Option<(u8, Option<Bytes>)> {
        let (&first, rest) = message.split_first()?;
        if !self.has_channels {
            return None;
        }
        match self.payload {
            Payload::Base64 => Some((first.wrapping_sub(b'0'), Some(STANDARD.decode(rest).ok()?.into()))),
            _ if self.can_end_channels && first == CLOSE => Some((*rest.first()?, None)),
            _ => Some((first, Some(message.slice(1..)))),
        }
    }
}

/// Opens channels with the numbers 0, 1 and so on; `is_read` says of each whether the client may send data on it.
///
/// The future transfers the data. It ends with the connection.
pub fn serve(
    socket: WebSocket,
    format: Format,
    is_read: &[bool],
    shutdown: Shutdown,
    memory: RequestMemory,
) -> (Vec<Channel>, impl Future<Output = ()> + Send + use<>) {
    let (messages, outgoing) = mpsc::channel(QUEUE);
    let closed = CancellationToken::new();
    let (mut channels, mut inputs) = (Vec::new(), Vec::new());
    for (channel, &is_read) in (0..).zip(is_read) {
        let (sender, input) = mpsc::channel(QUEUE);
        inputs.push(is_read.then_some(sender));
        let output = Output { channel, messages: messages.clone(), closed: closed.clone() };
        channels.push(Channel { input, output });
    }
    (channels, transfer(socket, format, inputs, outgoing, closed, shutdown, memory))
}

async fn transfer(
    socket: WebSocket,
    format: Format,
    inputs: Vec<Option<mpsc::Sender<Bytes>>>,
    mut outgoing: mpsc::Receiver<Message>,
    closed: CancellationToken,
    shutdown: Shutdown,
    memory: RequestMemory,
) {
    let _closed = closed.clone().drop_guard();
    let (mut to_client, from_client) = split(socket, memory);
    let mut receive = pin!(receive(from_client, format, inputs));
    let send = async move {
        while let Some(message) = outgoing.recv().await {
            let Message::Data { channel, bytes } = message else { continue };
            to_client.send(format.encode(channel, &bytes)).await?;
        }
        to_client.send(normal_closure()).await
    };
    tokio::select! {
        () = &mut receive => return,
        sent = send => if sent.is_err() { closed.cancel() },
    }
    wait_for_close(receive, &shutdown).await;
}

/// Splits a socket into its directions. Received bytes are charged to `memory` until their message is complete.
pub(super) fn split(
    socket: WebSocket,
    memory: RequestMemory,
) -> (impl Sink<ws::Message, Error = axum::Error> + Unpin, impl Stream<Item = Result<ws::Message, axum::Error>> + Unpin)
{
    memory.expect_messages();
    let (to_client, from_client) = socket.split();
    let from_client = from_client.inspect_ok(move |message| {
        let bytes = match message {
            ws::Message::Binary(bytes) | ws::Message::Ping(bytes) | ws::Message::Pong(bytes) => bytes.len(),
            ws::Message::Text(text) => text.len(),
            ws::Message::Close(_) => 0,
        };
        // A frame's header has 6 bytes, and more from 126 bytes of data. Large messages may have several frames.
        memory.consumed(bytes + 6 + bytes / 126 * 2);
    });
    (to_client, from_client)
}

/// Passes data on to its channel. Returns when the client disconnects.
async fn receive(
    mut from_client: impl Stream<Item = Result<ws::Message, axum::Error>> + Unpin,
    format: Format,
    mut inputs: Vec<Option<mpsc::Sender<Bytes>>>,
) {
    while let Some(Ok(message)) = from_client.next().await {
        let message = match message {
            ws::Message::Binary(bytes) => bytes,
            ws::Message::Text(text) => text.into(),
            ws::Message::Close(_) => return,
            ws::Message::Ping(_) | ws::Message::Pong(_) => continue,
        };
        let Some((channel, bytes)) = format.decode(&message) else { continue };
        match (inputs.get_mut(usize::from(channel)), bytes) {
            (Some(Some(input)), Some(bytes)) => {
                for piece in bytes.chunks(PIECE_BYTES) {
                    // This fails if the session reads no more; its output may still arrive.
                    let _ = input.send(bytes.slice_ref(piece)).await;
                }
            }
            (Some(input), None) => *input = None,
            _ => {}
        }
    }
}

pub(super) fn normal_closure() -> ws::Message {
    ws::Message::Close(Some(CloseFrame { code: close_code::NORMAL, reason: "".into() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_byte_of_a_message_is_its_channel() {
        let read = |name: &str, bytes: &'static [u8]| {
            Format::of(name)
                .decode(&Bytes::from_static(bytes))
                .map(|(channel, data)| format!("{channel} {:?}", data.as_deref().map(String::from_utf8_lossy)))
        };
        assert_eq!(read("v5.channel.k8s.io", b"\x00ls\n").unwrap(), r#"0 Some("ls\n")"#);
        assert_eq!(read("v5.channel.k8s.io", b"\xff\x00").unwrap(), "0 None");
        assert_eq!(read("channel.k8s.io", b"\xff\x00").unwrap(), r#"255 Some("\0")"#);
        assert_eq!(read("", b"\x02").unwrap(), r#"2 Some("")"#);
        assert_eq!(read("base64.channel.k8s.io", b"0bHMK").unwrap(), r#"0 Some("ls\n")"#);
        for ignored in [
            ("", &b""[..]),
            ("v5.channel.k8s.io", b"\xff"),
            ("v4.base64.channel.k8s.io", b"0bHM"),
            ("binary.k8s.io", b"x"),
        ] {
            assert_eq!(read(ignored.0, ignored.1), None);
        }
    }

    #[test]
    fn damaged_messages_are_read_or_ignored() {
        let formats =
            ["v5.channel.k8s.io", "v4.channel.k8s.io", "v4.base64.channel.k8s.io", "binary.k8s.io"].map(Format::of);
        fuzzing::fuzz(&["0bHMK", "\0ls", "\u{2}"], &["\0", "0", "=", "\n"], |bytes| {
            let message = Bytes::copy_from_slice(bytes);
            let read = formats.map(|format| format.decode(&message));
            assert!(read.iter().flatten().all(|(_, data)| data.as_ref().is_none_or(|data| data.len() < bytes.len())));
            read[1].is_some()
        });
    }

    #[test]
    fn browsers_get_text() {
        let written = |format: Format| match format.encode(1, b"\n") {
            ws::Message::Binary(bytes) => format!("binary {bytes:?}"),
            ws::Message::Text(text) => format!("text {text}"),
            other => panic!("{other:?}"),
        };
        assert_eq!(written(Format::of("channel.k8s.io")), r#"binary b"\x01\n""#);
        assert_eq!(written(Format::of("v4.base64.channel.k8s.io")), "text 1Cg==");
        assert_eq!(written(Format::of("binary.k8s.io")), r#"binary b"\n""#);
        assert_eq!(written(Format::of("base64.binary.k8s.io")), "text Cg==");
        assert_eq!(written(Format::TEXT), "text \n");
    }
}
