//! The supervisor's end of the control protocol. The proxy faces the internet, so its replies are not trusted.

pub mod wire;

use std::{
    io,
    net::TcpListener,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    path::Path,
    time::Duration,
};

use gateway_table::Update;
use tokio::{io::AsyncReadExt, net::UnixStream};

use self::wire::{Command, Ports, Reply, Request};
use crate::error::Error;

const TIMEOUT: Duration = Duration::from_secs(30);
const REPLY_BYTES_MAX: u32 = 16 << 20;
pub const PROBLEMS_MAX: usize = 100;

/// A listening socket.
#[derive(Debug)]
pub struct Socket {
    /// The port of the table's listeners that it serves. The socket itself may be bound to another.
    pub port: u16,
    pub listener: TcpListener,
}

/// A connection to a proxy. After an error or a canceled call, it must be replaced.
#[derive(Debug)]
pub struct Control(UnixStream);

impl Control {
    #[must_use]
    pub fn new(stream: UnixStream) -> Self {
        Self(stream)
    }

    /// # Errors
    /// Returns an error if no proxy listens at `path`.
    pub async fn connect(path: &Path) -> Result<Self, Error> {
        UnixStream::connect(path).await.map(Self).map_err(Error::Control)
    }

    /// Returns once new requests use the updated table, with a message for each entry that is invalid.
    ///
    /// # Errors
    /// Returns an error if the proxy does not respond.
    pub async fn apply(&mut self, update: Update) -> Result<Vec<String>, Error> {
        let (reply, _) = self.call(Command::Apply(Box::new(update)), &[]).await?;
        let printable = |line: &str| line.chars().filter(|c| !c.is_control()).take(1000).collect();
        Ok(reply.text.lines().take(PROBLEMS_MAX).map(printable).collect())
    }

    /// Replaces the sockets on which the proxy accepts connections. Established connections stay open.
    ///
    /// # Errors
    /// Returns an error if the proxy does not respond, is draining, or cannot use a socket.
    pub async fn set_sockets(&mut self, sockets: &[Socket]) -> Result<(), Error> {
        let (ports, descriptors) = split(sockets);
        self.call(Command::SetSockets(ports), &descriptors).await.map(drop)
    }

    /// Copies of the proxy's sockets, for a successor.
    ///
    /// # Errors
    /// Returns an error if the proxy does not respond, or returns anything but listening TCP sockets.
    pub async fn sockets(&mut self) -> Result<Vec<Socket>, Error> {
        let (reply, descriptors) = self.call(Command::GetSockets(()), &[]).await?;
        join(&reply.ports, descriptors).map_err(Error::Control)
    }

    /// Samples for [`crate::merge_metrics`], with `gateway` as a label.
    ///
    /// # Errors
    /// Returns an error if the proxy does not respond.
    pub async fn metrics(&mut self, gateway: &str) -> Result<String, Error> {
        Ok(self.call(Command::Metrics(gateway.to_owned()), &[]).await?.0.text)
    }

    /// The requests since the last call, as length-delimited `forestay.node.v1.RouteTraffic` messages.
    ///
    /// # Errors
    /// Returns an error if the proxy does not respond, or is older than 0.5.
    pub async fn take_traffic(&mut self) -> Result<Vec<u8>, Error> {
        Ok(self.call(Command::TakeTraffic(()), &[]).await?.0.reports)
    }

    /// Requests the paths of the route `KIND/NAMESPACE/NAME`. The result has the format of [`Self::take_traffic`].
    ///
    /// # Errors
    /// Returns an error if the proxy does not respond, or is older than 0.5.
    pub async fn check(&mut self, route: &str) -> Result<Vec<u8>, Error> {
        Ok(self.call(Command::Check(route.to_owned()), &[]).await?.0.reports)
    }

    /// Makes the proxy close its sockets, and exit after its last connection.
    ///
    /// # Errors
    /// Returns an error if the proxy does not respond.
    pub async fn drain(&mut self) -> Result<(), Error> {
        self.call(Command::Drain(()), &[]).await.map(drop)
    }

    /// Completes when the proxy has exited or broken the protocol. This call may be canceled.
    pub async fn closed(&mut self) {
        let _ = self.0.read_u8().await;
    }

    async fn call(&mut self, command: Command, descriptors: &[BorrowedFd<'_>]) -> Result<(Reply, Vec<OwnedFd>), Error> {
        let call = async {
            wire::send(&mut self.0, &Request { command: Some(command) }, descriptors).await?;
            wire::receive::<Reply>(&mut self.0, REPLY_BYTES_MAX).await
        };
        let result = tokio::time::timeout(TIMEOUT, call).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        match result.map_err(Error::Control)? {
            (Reply { error: Some(error), .. }, _) => Err(Error::Rejected(error.escape_debug().take(1000).collect())),
            reply => Ok(reply),
        }
    }
}

pub fn split(sockets: &[Socket]) -> (Ports, Vec<BorrowedFd<'_>>) {
    let (ports, descriptors) = sockets.iter().map(|socket| (u32::from(socket.port), socket.listener.as_fd())).unzip();
    (Ports { ports }, descriptors)
}

pub fn join(ports: &Ports, descriptors: Vec<OwnedFd>) -> io::Result<Vec<Socket>> {
    if ports.ports.len() != descriptors.len() {
        return Err(io::Error::other("not all sockets were received; the open file limit may be too low"));
    }
    let socket = |(&port, descriptor): (&u32, OwnedFd)| {
        let listener = TcpListener::from(descriptor);
        if listener.local_addr().is_err() || !socket2::SockRef::from(&listener).is_listener()? {
            return Err(io::Error::other(format!("the socket for port {port} is not a TCP listener")));
        }
        Ok(Socket { port: port.try_into().map_err(io::Error::other)?, listener })
    };
    ports.ports.iter().zip(descriptors).map(socket).collect()
}
