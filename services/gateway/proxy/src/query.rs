//! Percent-encodes `"`, `<` and `>` in the query of an HTTP/1 request. nginx accepts them, but hyper's URI type does not.
//!
//! A body must never change. The start of the next request is therefore derived from the length that hyper reports, and
//! after a chunked body, an upgrade or pipelining, the rest of the connection is left alone.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use percent_encoding::percent_encode_byte;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::framing::line_length;

const UNREPORTED: u64 = u64::MAX;
const UNKNOWN: u64 = u64::MAX - 1;

pub struct QueryEscaper<S> {
    stream: S,
    position: Position,
    /// Escaped bytes that hyper has not read yet.
    pending: Option<Bytes>,
    pub body_length: Arc<BodyLength>,
}

/// The length of the current request's body.
pub struct BodyLength(AtomicU64);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    Start,
    Path,
    Query,
    LineStart,
    Header,
    /// This many bytes after the head.
    Body(u64),
}

impl BodyLength {
    /// Must be called for every request.
    pub fn report(&self, length: Option<u64>) {
        let is_pipelined = self.0.load(Relaxed) != UNREPORTED;
        self.0.store(length.filter(|_| !is_pipelined).unwrap_or(UNKNOWN), Relaxed);
    }
}

impl<S> QueryEscaper<S> {
    pub fn new(stream: S) -> Self {
        let body_length = Arc::new(BodyLength(AtomicU64::new(UNREPORTED)));
        Self { stream, position: Position::Start, pending: None, body_length }
    }

    /// Returns the replacement of `bytes`, if they need one.
    fn scan(&mut self, bytes: &[u8]) -> Option<Bytes> {
        if self.position == Position::Body(self.body_length.0.load(Relaxed)) {
            self.position = Position::Start;
            self.body_length.0.store(UNREPORTED, Relaxed);
        }
        let (mut escaped, mut copied, mut index) = (Vec::<u8>::new(), 0_usize, 0_usize);
        while let Some(&byte) = bytes.get(index) {
            self.position = match (self.position, byte) {
                (Position::Body(seen), _) => {
                    self.position = Position::Body(seen + (bytes.len() - index) as u64);
                    break;
                }
                (Position::Start, b'\r' | b'\n') | (Position::LineStart, b'\r') => self.position,
                (Position::LineStart, b'\n') => Position::Body(0),
                (_, b'\n') => Position::LineStart,
                (Position::LineStart | Position::Header, _) => {
                    index += line_length(&bytes[index + 1..]);
                    Position::Header
                }
                (Position::Query, b'"' | b'<' | b'>') => {
                    escaped.extend_from_slice(&bytes[copied..index]);
                    escaped.extend_from_slice(percent_encode_byte(byte).as_bytes());
                    copied = index + 1;
                    Position::Query
                }
                (Position::Query, _) | (Position::Path, b'?') => Position::Query,
                (Position::Start | Position::Path, _) => Position::Path,
            };
            index += 1;
        }
        (copied > 0).then(|| Bytes::from([escaped.as_slice(), &bytes[copied..]].concat()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for QueryEscaper<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (this, start) = (self.get_mut(), buffer.filled().len());
        if this.pending.is_none() {
            ready!(Pin::new(&mut this.stream).poll_read(context, buffer))?;
            this.pending = this.scan(&buffer.filled()[start..]);
        }
        if let Some(mut pending) = this.pending.take() {
            buffer.set_filled(start);
            let length = pending.len().min(buffer.remaining());
            buffer.put_slice(&pending.split_to(length));
            this.pending = (!pending.is_empty()).then_some(pending);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for QueryEscaper<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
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

    const REQUEST: &[u8] = b"PUT /?\" HTTP/1.1\r\nA: ?\"\r\n\r\n";

    #[test]
    fn only_queries_are_escaped() {
        let mut escaper = QueryEscaper::new(());
        for _ in 0..2 {
            assert_eq!(escaper.scan(REQUEST).unwrap(), "PUT /?%22 HTTP/1.1\r\nA: ?\"\r\n\r\n");
            escaper.body_length.report(Some(REQUEST.len() as u64));
            assert_eq!(escaper.scan(REQUEST), None);
        }
    }

    #[test]
    fn pipelining_ends_the_escaping() {
        let mut escaper = QueryEscaper::new(());
        escaper.scan(&REQUEST.repeat(2));
        escaper.body_length.report(Some(0));
        escaper.body_length.report(Some(REQUEST.len() as u64));
        assert_eq!(escaper.scan(REQUEST), None);
    }
}
