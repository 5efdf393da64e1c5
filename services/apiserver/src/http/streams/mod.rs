//! Connections that clients upgrade to carry several streams: WebSockets and SPDY/3.1.
//!
//! Whatever a client speaks, its session gets [`Channel`]s, so `exec`, `attach`, `portforward` and `log` are written once.
//! [`upgrade`] selects the protocol by the request's headers; [`websocket::serve`] and [`spdy::serve`] read and write the
//! connection.

pub mod body;
#[cfg(test)]
mod drain_tests;
pub mod spdy;
#[cfg(test)]
mod tests;
mod tunnel;
pub mod upgrade;
pub mod websocket;

use std::time::Duration;

use bytes::Bytes;
use process_runtime::shutdown::Shutdown;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

pub use tunnel::tunnel;

/// Chunks that are buffered per channel and direction. A full buffer stops reading from the connection.
const QUEUE: usize = 4;
/// How long a finished connection waits for the client to close it. Closing it first could destroy output on its way.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(60);
/// The same while the server stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// One stream of a client's connection.
pub struct Channel {
    /// Ends when the client has sent everything.
    pub input: mpsc::Receiver<Bytes>,
    pub output: Output,
}

/// The direction of a channel that the client reads. The connection ends when all its outputs are dropped.
#[derive(Clone)]
pub struct Output {
    channel: u32,
    messages: mpsc::Sender<Message>,
    closed: CancellationToken,
}

/// What a session sends.
#[derive(Debug)]
enum Message {
    Data { channel: u32, bytes: Bytes },
    End { channel: u32 },
}

/// The client has disconnected, or wants no more of this channel.
#[derive(Debug)]
pub struct Closed;

impl Output {
    pub async fn send(&self, bytes: impl Into<Bytes>) -> Result<(), Closed> {
        if self.is_closed() {
            return Err(Closed);
        }
        let message = Message::Data { channel: self.channel, bytes: bytes.into() };
        self.messages.send(message).await.map_err(|_| Closed)
    }

    /// Ends the channel, where the protocol can say so.
    pub async fn end(self) {
        // This fails if the client has disconnected.
        let _ = self.messages.send(Message::End { channel: self.channel }).await;
    }

    pub fn is_closed(&self) -> bool {
        self.closed.is_cancelled()
    }

    /// Waits until the client disconnects or resets the channel.
    pub async fn closed(&self) {
        self.closed.cancelled().await;
    }
}

/// Receives the rest of a client's input once nothing more is sent to it. Input can still be unread after a write has failed.
async fn wait_for_close(receive: impl Future<Output = ()>, shutdown: &Shutdown) {
    let stopped = async {
        shutdown.triggered().await;
        tokio::time::sleep(STOP_TIMEOUT).await;
    };
    tokio::select! {
        () = receive => {}
        () = stopped => {}
        () = tokio::time::sleep(CLOSE_TIMEOUT) => {}
    }
}
