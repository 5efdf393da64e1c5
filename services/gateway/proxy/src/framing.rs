//! Notices a `Content-Length` header that hyper discards.
//!
//! Given both that header and `Transfer-Encoding`, hyper drops the former and closes the connection after the response
//! (RFC 9112, section 6.1). This is safe, but hides the conflict, and the proxy wants to reject it. Framing never
//! depends on this module: for a pipelined request, which it misses, hyper's handling remains.

use std::{
    io::{self, BufRead as _, IoSlice},
    pin::Pin,
    sync::Arc,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const NAME: &[u8] = b"content-length:";

/// Searches what the client sends after each response, up to the first empty line.
pub struct LengthDetector<S> {
    stream: S,
    search: ScanState,
    has_length: Arc<AtomicBool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ScanState {
    Start,
    /// The line begins with this many bytes of the name.
    Matched(usize),
    OtherLine,
    Done {
        is_found: bool,
    },
}

impl ScanState {
    fn advance(mut self, mut bytes: &[u8]) -> Self {
        while let Some((&byte, rest)) = bytes.split_first() {
            self = match (self, byte) {
                (Self::Done { .. }, _) => break,
                (Self::Start, b'\r' | b'\n') => Self::Start,
                (Self::Matched(0), b'\r' | b'\n') => Self::Done { is_found: false },
                (_, b'\n') => Self::Matched(0),
                (Self::Matched(length), _) if NAME[length] == byte.to_ascii_lowercase() => {
                    if byte == b':' {
                        Self::Done { is_found: true }
                    } else {
                        Self::Matched(length + 1)
                    }
                }
                _ => Self::OtherLine,
            };
            bytes = if self == Self::OtherLine { &rest[line_length(rest)..] } else { rest };
        }
        self
    }
}

/// The number of bytes before the first line feed. `skip_until` compares whole words, unlike an iterator.
pub fn line_length(bytes: &[u8]) -> usize {
    let mut reader = bytes;
    let skipped = reader.skip_until(b'\n').unwrap_or(0);
    skipped - usize::from(bytes[..skipped].ends_with(b"\n"))
}

impl<S> LengthDetector<S> {
    pub fn new(stream: S, has_length: Arc<AtomicBool>) -> Self {
        Self { stream, search: ScanState::Start, has_length }
    }

    fn restart(&mut self) {
        self.search = ScanState::Start;
        self.has_length.store(false, Relaxed);
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LengthDetector<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        self.search = self.search.advance(&buffer.filled()[start..]);
        self.has_length.store(self.search == ScanState::Done { is_found: true }, Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LengthDetector<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.restart();
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.restart();
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_and_other_headers_are_ignored() {
        let request = b"POST / HTTP/1.1\r\nX-Content-Length: 1\r\n\r\nContent-Length: 1\r\n";
        assert_eq!(ScanState::Start.advance(request), ScanState::Done { is_found: false });
    }

    #[test]
    fn fuzz_search_is_independent_of_read_sizes() {
        fuzzing::fuzz(
            &["\r\nPOST / HTTP/1.1\r\nContent-Length: 1\r\n\r\n"],
            &["\r\n", "content-length", ":"],
            |input| {
                let whole = ScanState::Start.advance(input);
                assert_eq!(input.chunks(3).fold(ScanState::Start, ScanState::advance), whole);
                whole == ScanState::Done { is_found: true }
            },
        );
    }
}
