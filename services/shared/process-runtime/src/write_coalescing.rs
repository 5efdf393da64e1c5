//! Write coalescing: responses that are ready at the same time are sent with one system call.
//!
//! A batch of the log completes many requests at once. Each response wakes the connection's task, which would write and
//! wake the client once per response. So the first flush only reschedules the task after all tasks that are ready now;
//! then everything is written at once. This is only correct for HTTP/2, whose connections flush whenever they are polled.

use std::{
    cell::RefCell,
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::{Semaphore, SemaphorePermit},
};
use tonic::transport::server::Connected;

/// Buffer limit; larger writes are not copied.
const WAITING_BYTES_MAX: usize = 16 << 10;
/// The limit for [`CoalescedWrites::if_http2`]. An API server may write to thousands of connections at once.
const SMALL_WAITING_BYTES_MAX: usize = 4 << 10;
/// The limit of such a connection during a burst of large frames. rustls encrypts this much for one system call.
const BURST_BYTES_MAX: usize = 64 << 10;
/// The HTTP/2 connection preface (RFC 9113, section 3.4).
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Unused buffers that a thread keeps.
const SPARE_BUFFERS_MAX: usize = 32;

/// Limits the number of burst buffers in the process. A connection that gets none writes each large frame separately.
static BURSTS: Semaphore = Semaphore::const_new(32);

thread_local! {
    /// Empty buffers. A connection holds one only while it has unwritten bytes.
    static SPARE_BUFFERS: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

fn recycle(mut buffer: Vec<u8>) {
    buffer.clear();
    SPARE_BUFFERS.with_borrow_mut(|spare| {
        if buffer.capacity() > 0 && spare.len() < SPARE_BUFFERS_MAX {
            spare.push(buffer);
        }
    });
}

/// A connection that combines small writes.
pub struct CoalescedWrites<T> {
    io: T,
    waiting: Vec<u8>,
    /// How many bytes of `waiting` are written.
    written: usize,
    is_deferred: bool,
    /// The buffer limit; `None` until the protocol is known.
    bytes_max: Option<usize>,
    /// Held while `waiting` exceeds that limit.
    burst: Option<SemaphorePermit<'static>>,
}

impl<T> CoalescedWrites<T> {
    pub fn of(io: T) -> CoalescedWrites<T> {
        CoalescedWrites {
            io,
            waiting: Vec::new(),
            written: 0,
            is_deferred: false,
            bytes_max: Some(WAITING_BYTES_MAX),
            burst: None,
        }
    }

    /// Combines writes only if the first read returns the HTTP/2 preface.
    pub fn if_http2(io: T) -> CoalescedWrites<T> {
        CoalescedWrites { bytes_max: None, ..Self::of(io) }
    }
}

impl<T: AsyncWrite + Unpin> CoalescedWrites<T> {
    /// Whether `len` more bytes may be buffered. Begins a burst if they need one.
    fn make_room(&mut self, len: usize) -> bool {
        let total = self.waiting.len() + len;
        if total <= self.bytes_max.unwrap_or(0) {
            return true;
        }
        if total > BURST_BYTES_MAX || self.bytes_max != Some(SMALL_WAITING_BYTES_MAX) {
            return false;
        }
        if len > SMALL_WAITING_BYTES_MAX {
            self.burst = self.burst.take().or_else(|| BURSTS.try_acquire().ok());
            // HTTP/2 flushes after each large frame, even if more are queued.
            self.is_deferred = false;
        }
        self.burst.is_some()
    }

    fn write_out(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.waiting.len() {
            match ready!(Pin::new(&mut self.io).poll_write(context, &self.waiting[self.written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                more => self.written += more,
            }
        }
        let buffer = std::mem::take(&mut self.waiting);
        if self.burst.take().is_none() {
            recycle(buffer);
        }
        (self.written, self.is_deferred) = (0, false);
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for CoalescedWrites<T> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let len: usize = parts.iter().map(|part| part.len()).sum();
        if !this.make_room(len) {
            ready!(this.write_out(context))?;
            if !this.make_room(len) {
                return Pin::new(&mut this.io).poll_write_vectored(context, parts);
            }
        }
        if this.waiting.capacity() == 0 && this.burst.is_none() {
            this.waiting = SPARE_BUFFERS.with_borrow_mut(Vec::pop).unwrap_or_default();
        }
        this.waiting.reserve(len);
        parts.iter().for_each(|part| this.waiting.extend_from_slice(part));
        Poll::Ready(Ok(len))
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if !this.waiting.is_empty() && !this.is_deferred {
            this.is_deferred = true;
            // A task that wakes itself is scheduled last.
            context.waker().wake_by_ref();
            return Poll::Ready(Ok(()));
        }
        ready!(this.write_out(context))?;
        Pin::new(&mut this.io).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.write_out(context))?;
        Pin::new(&mut this.io).poll_shutdown(context)
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for CoalescedWrites<T> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (this, start) = (self.get_mut(), buffer.filled().len());
        ready!(Pin::new(&mut this.io).poll_read(context, buffer))?;
        if this.bytes_max.is_none() {
            let is_http2 = buffer.filled()[start..].starts_with(PREFACE);
            this.bytes_max = Some(if is_http2 { SMALL_WAITING_BYTES_MAX } else { 0 });
        }
        Poll::Ready(Ok(()))
    }
}

impl<T: Connected> Connected for CoalescedWrites<T> {
    type ConnectInfo = T::ConnectInfo;

    fn connect_info(&self) -> T::ConnectInfo {
        self.io.connect_info()
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Records each write.
    #[derive(Default)]
    struct Writes(Vec<Vec<u8>>);

    impl AsyncWrite for Writes {
        fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            self.0.push(bytes.to_vec());
            Poll::Ready(Ok(bytes.len()))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[tokio::test]
    async fn answers_that_are_ready_together_leave_with_one_write() {
        let mut connection = CoalescedWrites::of(Writes::default());
        for turn in 0..2 {
            connection.write_all(b"one ").await.unwrap();
            connection.flush().await.unwrap();
            assert_eq!(connection.io.0.len(), turn, "the first flush did not wait for others");
            connection.write_all(b"two").await.unwrap();
            connection.flush().await.unwrap();
            assert_eq!(connection.io.0[turn..], [b"one two".to_vec()]);
            assert_eq!(connection.waiting.capacity(), 0, "an idle connection keeps a buffer");
        }
    }

    #[tokio::test]
    async fn only_http2_connections_defer_writes() {
        for (request, writes) in [(PREFACE, 0), (&b"GET / HTTP/1.1"[..], 1)] {
            let mut connection = CoalescedWrites::if_http2(tokio::io::join(request, Writes::default()));
            connection.read_exact(&mut vec![0; request.len()]).await.unwrap();
            connection.write_all(b"response").await.unwrap();
            assert_eq!(connection.io.writer().0.len(), writes);
        }
    }

    #[tokio::test]
    async fn large_frames_share_writes_while_a_burst_buffer_is_free() {
        let frames: Vec<Vec<u8>> = (0..7).map(|byte| vec![byte; 20_000]).collect();
        for (taken, writes) in [(0, 3), (BURSTS.available_permits(), 7)] {
            let _others = BURSTS.try_acquire_many(taken as u32).unwrap();
            let mut connection = CoalescedWrites::if_http2(tokio::io::join(PREFACE, Writes::default()));
            connection.read_exact(&mut [0; PREFACE.len()]).await.unwrap();
            for frame in &frames {
                connection.write_all(frame).await.unwrap();
                connection.flush().await.unwrap();
            }
            connection.flush().await.unwrap();
            assert_eq!(connection.io.writer().0.len(), writes);
            assert!(connection.io.writer().0.concat() == frames.concat());
            assert!(connection.burst.is_none() && connection.waiting.capacity() == 0);
        }
    }

    #[tokio::test]
    async fn a_flush_that_was_put_off_wakes_its_task() {
        let mut connection = CoalescedWrites::of(Writes::default());
        connection.write_all(b"alone").await.unwrap();
        let mut turns = 0;
        // Like a connection, which flushes each time it is polled and then waits.
        let all_turns = poll_fn(|context| {
            turns += 1;
            ready!(Pin::new(&mut connection).poll_flush(context)).unwrap();
            if connection.io.0.is_empty() { Poll::Pending } else { Poll::Ready(()) }
        });
        all_turns.await;
        assert_eq!(turns, 2);
    }

    #[tokio::test]
    async fn order_and_bytes_are_kept_where_pieces_are_large_and_at_the_end() {
        let mut connection = CoalescedWrites::of(Writes::default());
        let large = vec![7; 3 * WAITING_BYTES_MAX];
        connection.write_all(b"head").await.unwrap();
        connection.write_all(&large).await.unwrap();
        connection.write_all(b"tail").await.unwrap();
        connection.shutdown().await.unwrap();
        assert_eq!(connection.io.0.concat(), [b"head", &large[..], b"tail"].concat());
    }
}
