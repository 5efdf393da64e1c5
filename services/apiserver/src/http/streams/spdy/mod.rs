//! The server's side of a SPDY/3.1 connection, for kubectl before 1.31 and older programs with client-go.
//!
//! One reader serves all streams, as in client-go: a stream whose data nobody takes stops the others.

use std::{collections::HashMap, io, pin::pin, sync::Arc};

use bytes::Bytes;
use futures::StreamExt;
use parking_lot::Mutex;
use process_runtime::shutdown::Shutdown;
use spdy::frame::{self, Frame, FrameDecoder};
pub use spdy::headers::Headers;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt},
    sync::mpsc,
};
use tokio_util::{codec::FramedRead, sync::CancellationToken};

use super::{Channel, Message, Output, QUEUE, wait_for_close};

/// Open streams of a connection. Port-forward needs two per forwarded connection.
const STREAMS_MAX: usize = 1_000;
/// Buffer for received data, which is passed on in pieces of at most this size.
const READ_BYTES: usize = 16 << 10;
/// Replies to frames of the client that wait for being sent.
const REPLIES: usize = 16;

/// A stream that the client has opened.
pub struct Stream {
    pub id: u32,
    pub headers: Headers,
    pub channel: Channel,
}

/// The streams of a connection, in the order in which the client opens them.
pub struct Streams {
    opened: mpsc::Receiver<Stream>,
    /// Without this the connection would end between two streams.
    _keeps_open: mpsc::Sender<Message>,
}

impl Streams {
    /// The next stream; `None` once the client has disconnected.
    pub async fn next(&mut self) -> Option<Stream> {
        self.opened.recv().await
    }
}

/// Where the data of an open stream goes.
struct OpenStream {
    /// `None` once the client has sent everything.
    input: Option<mpsc::Sender<Bytes>>,
    closed: CancellationToken,
}

type OpenStreams = Arc<Mutex<HashMap<u32, OpenStream>>>;

/// Serves a connection. The future transfers the data until the client disconnects, or [`Streams`] and all outputs are
/// dropped.
pub fn serve(
    connection: impl AsyncRead + AsyncWrite + Send,
    shutdown: Shutdown,
) -> (Streams, impl Future<Output = ()> + Send) {
    let (messages, outgoing) = mpsc::channel(QUEUE);
    let (opened, streams) = mpsc::channel(QUEUE);
    let weak = messages.downgrade();
    let transfer = async move {
        let closed = CancellationToken::new();
        let _closed = closed.clone().drop_guard();
        let open = OpenStreams::default();
        let (replies, outgoing_replies) = mpsc::channel(REPLIES);
        let (from_client, to_client) = tokio::io::split(connection);
        let receiver =
            Receiver { open: open.clone(), opened, messages: weak, replies, closed: closed.clone(), last: 0 };
        let frames = FramedRead::with_capacity(from_client, FrameDecoder::default(), READ_BYTES);
        let mut receive = pin!(receiver.run(frames));
        tokio::select! {
            () = &mut receive => return,
            sent = send(to_client, &open, outgoing_replies, outgoing) => if sent.is_err() { closed.cancel() },
        }
        wait_for_close(receive, &shutdown).await;
    };
    (Streams { opened: streams, _keeps_open: messages }, transfer)
}

async fn send(
    to_client: impl AsyncWrite,
    open: &OpenStreams,
    mut replies: mpsc::Receiver<Bytes>,
    mut outgoing: mpsc::Receiver<Message>,
) -> io::Result<()> {
    let mut to_client = pin!(to_client);
    let mut last = 0;
    loop {
        let frame = tokio::select! {
            // First: a stream is accepted before its data is sent.
            biased;
            Some(reply) = replies.recv() => reply,
            message = outgoing.recv() => match message {
                Some(Message::Data { channel, bytes }) => frame::data(channel, &bytes),
                Some(Message::End { channel }) => {
                    open.lock().remove(&channel);
                    last = last.max(channel);
                    frame::end(channel)
                }
                None => break,
            },
        };
        to_client.write_all(&frame).await?;
        to_client.flush().await?;
    }
    to_client.write_all(&frame::go_away(last)).await?;
    to_client.shutdown().await
}

/// Handles the frames of a client.
struct Receiver {
    open: OpenStreams,
    opened: mpsc::Sender<Stream>,
    messages: mpsc::WeakSender<Message>,
    replies: mpsc::Sender<Bytes>,
    closed: CancellationToken,
    /// The newest stream; 0 before the first.
    last: u32,
}

impl Receiver {
    /// Returns when the client disconnects or sends something invalid.
    async fn run(mut self, frames: FramedRead<impl AsyncRead, FrameDecoder>) {
        let mut frames = pin!(frames);
        while let Some(Ok(frame)) = frames.next().await {
            match frame {
                Frame::Open { stream, headers, is_last } => self.open(stream, headers, is_last).await,
                Frame::Data { stream, bytes, is_last } => self.data(stream, bytes, is_last).await,
                Frame::Reset { stream } => {
                    if let Some(open) = self.open.lock().remove(&stream) {
                        open.closed.cancel();
                    }
                }
                // A full queue shows by itself that the connection is alive. The server sends no pings of its own.
                Frame::Ping { id } => drop(self.replies.try_send(frame::ping(id))),
                Frame::Reply { .. } => {}
                Frame::GoAway => return,
            }
        }
    }

    async fn open(&mut self, id: u32, headers: Headers, is_last: bool) {
        // The session is over.
        let Some(messages) = self.messages.upgrade() else { return };
        let is_full = self.open.lock().len() >= STREAMS_MAX;
        let is_valid = id % 2 == 1 && id > self.last;
        if is_full || !is_valid {
            let reason = if is_valid { frame::REFUSED_STREAM } else { frame::PROTOCOL_ERROR };
            let _ = self.replies.send(frame::reset(id, reason)).await;
            return;
        }
        let is_first = std::mem::replace(&mut self.last, id) == 0;
        let (sender, input) = mpsc::channel(QUEUE);
        let closed = self.closed.child_token();
        let stream = OpenStream { input: (!is_last).then_some(sender), closed: closed.clone() };
        self.open.lock().insert(id, stream);
        // These fail if the session is over.
        let _ = self.replies.send(frame::reply(id, is_first)).await;
        let channel = Channel { input, output: Output { channel: id, messages, closed } };
        let _ = self.opened.send(Stream { id, headers, channel }).await;
    }

    /// Passes data on. That of unknown streams is ignored: their session may just have ended.
    async fn data(&self, stream: u32, bytes: Bytes, is_last: bool) {
        let input = self.open.lock().get(&stream).and_then(|open| open.input.clone());
        if let Some(input) = input
            && !bytes.is_empty()
        {
            // This fails if the session reads no more of this stream.
            let _ = input.send(bytes).await;
        }
        if is_last && let Some(open) = self.open.lock().get_mut(&stream) {
            open.input = None;
        }
    }
}

#[cfg(test)]
pub mod tests {
    use std::{collections::BTreeMap, time::Duration};

    use tokio::io::{ReadHalf, WriteHalf};

    use super::*;
    use spdy::{frame::open, headers::HeaderEncoder};

    /// A client, which sends and receives frames.
    pub struct Client<C> {
        to_server: WriteHalf<C>,
        frames: FramedRead<ReadHalf<C>, FrameDecoder>,
        headers: HeaderEncoder,
        next: u32,
    }

    impl<C: AsyncRead + AsyncWrite> Client<C> {
        pub fn new(connection: C) -> Self {
            let (from_server, to_server) = tokio::io::split(connection);
            let frames = FramedRead::new(from_server, FrameDecoder::default());
            Self { to_server, frames, headers: HeaderEncoder::default(), next: 1 }
        }

        async fn write(&mut self, frame: Bytes) {
            self.to_server.write_all(&frame).await.unwrap();
            self.to_server.flush().await.unwrap();
        }

        pub async fn open(&mut self, headers: &[(&str, &str)]) -> u32 {
            let id = self.next;
            self.next += 2;
            let frame = open(id, &mut self.headers, headers);
            self.write(frame).await;
            id
        }

        pub async fn send(&mut self, stream: u32, text: &str) {
            self.write(frame::data(stream, text.as_bytes())).await;
        }

        pub async fn end(&mut self, stream: u32) {
            self.write(frame::end(stream)).await;
        }

        /// The next frame that is no reply to an opened stream.
        async fn next(&mut self) -> Frame {
            loop {
                match self.frames.next().await.expect("the connection goes on").unwrap() {
                    Frame::Reply { .. } => {}
                    frame => return frame,
                }
            }
        }

        /// What the server sends on each stream until these have ended.
        pub async fn received(&mut self, streams: &[u32]) -> BTreeMap<u32, String> {
            let (mut texts, mut open) = (BTreeMap::<u32, String>::new(), streams.to_vec());
            while !open.is_empty() {
                match self.next().await {
                    Frame::Data { stream, bytes, is_last } => {
                        *texts.entry(stream).or_default() += &String::from_utf8_lossy(&bytes);
                        open.retain(|open| !is_last || *open != stream);
                    }
                    Frame::Reset { stream } => open.retain(|open| *open != stream),
                    other => panic!("{other:?}"),
                }
            }
            texts
        }

        /// Whether the server ends the connection as intended.
        pub async fn is_ended(&mut self) -> bool {
            while let Some(Ok(frame)) = self.frames.next().await {
                if frame == Frame::GoAway {
                    return true;
                }
            }
            false
        }
    }

    #[tokio::test]
    async fn streams_of_a_connection_are_independent() {
        let (near, far) = tokio::io::duplex(1 << 10);
        let (mut streams, connection) = serve(far, Shutdown::new());
        let echo = async move {
            let mut sessions = tokio::task::JoinSet::new();
            while let Some(mut stream) = streams.next().await {
                if stream.headers.get("name") == "last" {
                    break;
                }
                sessions.spawn(async move {
                    while let Some(bytes) = stream.channel.input.recv().await {
                        stream.channel.output.send(bytes).await.unwrap();
                    }
                    stream.channel.output.end().await;
                });
            }
            drop(streams);
            sessions.join_all().await;
        };
        let client = async {
            let mut client = Client::new(near);
            client.write(frame::ping(1)).await;
            assert_eq!(client.next().await, Frame::Ping { id: 1 });
            let (one, two) = (client.open(&[("name", "one")]).await, client.open(&[("name", "two")]).await);
            client.send(two, "b").await;
            client.send(one, "a").await;
            client.end(one).await;
            assert_eq!(client.received(&[one]).await[&one], "a");
            client.write(frame::reset(two, frame::PROTOCOL_ERROR)).await;
            client.open(&[("name", "last")]).await;
            assert!(client.is_ended().await);
        };
        tokio::join!(connection, echo, client);
    }

    /// The server closed it after a second, and the end of the output was lost with the exit code.
    #[tokio::test(start_paused = true)]
    async fn a_finished_connection_waits_for_a_slow_client_until_that_closes_it_or_the_server_stops() {
        for stops in [false, true] {
            let (near, far) = tokio::io::duplex(1 << 10);
            let shutdown = Shutdown::new();
            let (mut streams, connection) = serve(far, shutdown.clone());
            let mut connection = tokio::spawn(connection);
            let mut client = Client::new(near);
            client.open(&[]).await;
            drop(streams.next().await.unwrap());
            drop(streams);
            let waiting = tokio::time::timeout(Duration::from_secs(30), &mut connection).await;
            assert!(waiting.is_err(), "the server has closed it");
            if stops {
                shutdown.trigger();
            } else {
                drop(client);
            }
            tokio::time::timeout(Duration::from_secs(2), connection).await.expect("it ends").unwrap();
        }
    }

    #[tokio::test]
    async fn too_many_streams_are_refused() {
        let (near, far) = tokio::io::duplex(1 << 20);
        let (mut streams, connection) = serve(far, Shutdown::new());
        let session = async move {
            let mut open = Vec::new();
            while let Some(stream) = streams.next().await {
                open.push(stream);
            }
            open.len()
        };
        let client = async move {
            let mut client = Client::new(near);
            for _ in 0..=STREAMS_MAX {
                client.open(&[]).await;
            }
            let refused = Frame::Reset { stream: client.next - 2 };
            assert_eq!(client.next().await, refused);
        };
        assert_eq!(tokio::join!(connection, session, client).1, STREAMS_MAX);
    }
}
