//! Applies a [`Connection`]'s limits to its socket, which outlives HTTP after an upgrade.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use apiserver_request::memory::RequestMemory;
use futures::{
    FutureExt,
    future::{BoxFuture, Fuse, FusedFuture},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::connection::Connection;

pub(crate) struct Socket<T> {
    io: T,
    connection: Option<Arc<Connection>>,
    /// Set after an upgrade. Before that, the connection's task waits for the same.
    closed: Option<Fuse<BoxFuture<'static, &'static str>>>,
}

impl<T> Socket<T> {
    pub fn new(io: T, connection: Option<Arc<Connection>>) -> Self {
        Self { io, connection, closed: None }
    }

    fn session(&self) -> Option<&RequestMemory> {
        self.connection.as_ref()?.session.get()
    }

    fn check_open(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let upgraded = self.connection.as_ref().filter(|connection| connection.session.get().is_some());
        let Some(connection) = upgraded else { return Ok(()) };
        let closed = self.closed.get_or_insert_with(|| connection.clone().closed().boxed().fuse());
        if closed.is_terminated() || closed.poll_unpin(context).is_ready() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Socket<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_open(context)?;
        let start = buffer.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(context, buffer))?;
        let counted = self.session().map_or(Ok(()), |session| session.received(buffer.filled().len() - start));
        Poll::Ready(counted.map_err(|error| {
            buffer.set_filled(start);
            io::Error::other(error)
        }))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Socket<T> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check_open(context)?;
        if let Some(session) = self.session() {
            // A WebSocket writes from one buffer, which keeps its largest size.
            session.buffer(bytes.len()).map_err(io::Error::other)?;
        }
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_open(context)?;
        Pin::new(&mut self.io).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_open(context)?;
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
