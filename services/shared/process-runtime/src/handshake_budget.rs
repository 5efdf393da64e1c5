//! Limits the memory of unfinished TLS handshakes on all ports of a process together.

use std::{
    io::{self, IoSlice},
    net::IpAddr,
    pin::Pin,
    sync::{Arc, LazyLock},
    task::{Context, Poll, ready},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

use crate::connection_limit::{ClientLimiter, Permit, Share};

/// High, because a silent client counts until its handshake times out.
pub const PERMITS_MAX: usize = 4096;
const CLIENT_PERMITS_MAX: usize = 1024;
/// Enough for an ordinary handshake. rustls would buffer a message of up to 64 KiB.
const BYTES_PER_PERMIT: usize = 8 << 10;

/// Peers have their own budget, so that a flood on a public port does not separate the masters.
pub fn limiter(share: Share) -> Arc<ClientLimiter> {
    static LIMITERS: LazyLock<[Arc<ClientLimiter>; 2]> =
        LazyLock::new(|| [(); 2].map(|()| ClientLimiter::new(PERMITS_MAX, CLIENT_PERMITS_MAX)));
    LIMITERS[usize::from(share == Share::Peers)].clone()
}

/// A connection that holds permits for the bytes that it has received, until its handshake is finished.
pub struct Metered {
    pub stream: TcpStream,
    charge: Option<Charge>,
}

struct Charge {
    limiter: Arc<ClientLimiter>,
    client: IpAddr,
    received: usize,
    permits: Vec<Permit>,
}

impl Metered {
    /// Returns `None` if the budget or the client's share is used up.
    pub fn new(stream: TcpStream, client: IpAddr, limiter: &Arc<ClientLimiter>) -> Option<Self> {
        let permits = vec![limiter.acquire(client)?];
        Some(Self { stream, charge: Some(Charge { limiter: limiter.clone(), client, received: 0, permits }) })
    }

    pub fn finish_handshake(&mut self) {
        self.charge = None;
    }
}

impl AsyncRead for Metered {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buf))?;
        if let Some(charge) = &mut self.charge {
            charge.received += buf.filled().len() - before;
            while charge.received > charge.permits.len() * BYTES_PER_PERMIT {
                let permit = charge.limiter.acquire(charge.client);
                charge.permits.push(permit.ok_or_else(|| io::Error::other("too many pending TLS handshakes"))?);
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Metered {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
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
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    #[tokio::test]
    async fn received_bytes_count_until_the_handshake_is_finished() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let ((stream, address), limiter) = (listener.accept().await.unwrap(), ClientLimiter::new(8, 2));
        let mut metered = Metered::new(stream, address.ip(), &limiter).unwrap();
        client.write_all(&vec![0; 3 * BYTES_PER_PERMIT]).await.unwrap();

        metered.read_exact(&mut vec![0; 2 * BYTES_PER_PERMIT]).await.unwrap();
        assert!(limiter.acquire(address.ip()).is_none());
        assert!(metered.read_u8().await.is_err());

        metered.finish_handshake();
        assert!(metered.read_u8().await.is_ok() && limiter.acquire(address.ip()).is_some());
    }
}
