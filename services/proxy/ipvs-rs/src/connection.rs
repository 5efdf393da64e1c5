//! The netlink connection to the kernel.

use std::collections::VecDeque;

use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use netlink_packet_core::{NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_generic::{GenlCtrlAttr, GenlCtrlCmd, GenlCtrlMessage, GenlMessage};
use netlink_sys::{AsyncSocket, AsyncSocketExt, SocketAddr, TokioSocket};

use crate::{
    attributes::{Incoming, Outgoing},
    change::{Change, number},
    counters::Listed,
    destination::Destination,
    error::{Error, Refusal},
    message::{self, Answer, Request},
    service::{Service, Target},
    settings::{Daemon, Timeouts, Version},
};

/// Changes per datagram. The kernel answers all of them before the send returns, and the answers must fit into the
/// socket's receive buffer: about 270 by default.
const BATCH: usize = 128;
/// The kernel sends lists in datagrams of at most half this size.
const DATAGRAM_MAX: usize = 64 * 1024;

/// A connection to the IPVS of the network namespace in which it was opened. It needs a tokio runtime.
///
/// A cancelled call may still take effect. It does not disturb the next one.
pub struct Ipvs {
    socket: TokioSocket,
    /// The kernel's number of the generic netlink family "IPVS".
    family: u16,
    sequence: u32,
    /// Sequence number of a list that was not read to its end. The kernel sends one list at a time.
    listing: Option<u32>,
}

impl std::fmt::Debug for Ipvs {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Ipvs").field("family", &self.family).finish_non_exhaustive()
    }
}

impl Ipvs {
    /// Connects, and lets the kernel load its module if necessary.
    ///
    /// # Errors
    /// [`Error::Missing`] where the kernel has no IPVS.
    pub async fn connect() -> Result<Self, Error> {
        let socket = TokioSocket::new(libc::NETLINK_GENERIC)?;
        socket.socket_ref().bind_auto()?;
        socket.socket_ref().connect(&SocketAddr::new(0, 0))?;
        // Extended acknowledgements: with an error text, and without a copy of the request.
        socket.socket_ref().set_cap_ack(true)?;
        socket.socket_ref().set_ext_ack(true)?;
        let mut ipvs = Self { socket, family: 0, sequence: 0, listing: None };
        let name = GenlCtrlAttr::FamilyName("IPVS".to_owned());
        let request = GenlCtrlMessage::new(GenlCtrlCmd::GetFamily, vec![name]);
        let mut datagram = Vec::new();
        let sequence = ipvs.next();
        message::write(request, 0, NLM_F_REQUEST, sequence, &mut datagram)?;
        ipvs.socket.send(&datagram).await?;
        let answer = ipvs.answer(sequence, "find the IPVS netlink family").await.map_err(|error| match error {
            Error::Refused(_) => Error::Missing,
            other => other,
        })?;
        ipvs.family = answer.attributes()?.u16(1)?;
        Ok(ipvs)
    }

    /// Applies a change.
    ///
    /// # Errors
    /// [`Error::Refused`] with the reason if the kernel rejects it.
    pub async fn change(&mut self, change: Change) -> Result<(), Error> {
        match self.change_all(&[change]).await?.into_iter().next() {
            Some((_, refusal)) => Err(refusal.into()),
            None => Ok(()),
        }
    }

    /// Applies changes in order, many in one system call. A rejected change does not stop the following ones. Returns
    /// the rejected ones with their indexes.
    ///
    /// # Errors
    /// Where the kernel cannot be reached. It is unknown then which changes were applied.
    pub async fn change_all(&mut self, changes: &[Change]) -> Result<Vec<(usize, Refusal)>, Error> {
        self.settle().await?;
        let mut refusals = Vec::new();
        for (batch, changes) in changes.chunks(BATCH).enumerate() {
            let (first, mut datagram) = (self.sequence.wrapping_add(1), Vec::new());
            for change in changes {
                message::write(change.request(), self.family, NLM_F_REQUEST | NLM_F_ACK, self.next(), &mut datagram)?;
            }
            self.socket.send(&datagram).await?;
            let mut open = changes.len();
            while open > 0 {
                for answer in self.receive().await? {
                    let at = usize::try_from(answer.header.sequence_number.wrapping_sub(first)).unwrap_or(usize::MAX);
                    let (Some(change), NetlinkPayload::Error(error)) = (changes.get(at), &answer.payload) else {
                        continue;
                    };
                    open = open.saturating_sub(1);
                    if !error.is_ack() {
                        let refusal = Refusal::of(change.to_string(), Some(change), error);
                        refusals.push((batch * BATCH + at, refusal));
                    }
                }
            }
        }
        Ok(refusals)
    }

    /// Lists all virtual services.
    pub fn services(&mut self) -> BoxStream<'_, Result<Listed<Service>, Error>> {
        let read = |answer: &Incoming<'_>| Listed::<Service>::read(&answer.nested(number::SERVICE, "a service")?);
        self.list("list services", Request { command: 4, attributes: Outgoing::default() }, read)
    }

    /// Lists the destinations of a service; none if the service does not exist.
    pub fn destinations(&mut self, target: Target) -> BoxStream<'_, Result<Listed<Destination>, Error>> {
        let mut attributes = Outgoing::default();
        attributes.nested(number::SERVICE, &target.attributes());
        let read =
            |answer: &Incoming<'_>| Listed::<Destination>::read(&answer.nested(number::DESTINATION, "a destination")?);
        self.list("list destinations", Request { command: 8, attributes }, read)
    }

    /// Lists the connection synchronization daemons.
    pub fn daemons(&mut self) -> BoxStream<'_, Result<Daemon, Error>> {
        let read = |answer: &Incoming<'_>| Daemon::read(&answer.nested(number::DAEMON, "a daemon")?);
        self.list("list daemons", Request { command: 11, attributes: Outgoing::default() }, read)
    }

    /// # Errors
    /// Where the kernel cannot be reached.
    pub async fn timeouts(&mut self) -> Result<Timeouts, Error> {
        Timeouts::read(&self.ask(13, "read timeouts").await?.attributes()?)
    }

    /// # Errors
    /// Where the kernel cannot be reached.
    pub async fn version(&mut self) -> Result<Version, Error> {
        Version::read(&self.ask(15, "read the version").await?.attributes()?)
    }

    async fn ask(&mut self, command: u8, what: &str) -> Result<Answer, Error> {
        self.settle().await?;
        let sequence = self.send(Request { command, attributes: Outgoing::default() }, NLM_F_REQUEST).await?;
        self.answer(sequence, what).await
    }

    /// A list that is requested when the stream is first polled.
    fn list<'a, T: Send + 'a>(
        &'a mut self,
        what: &'static str,
        request: Request,
        read: fn(&Incoming<'_>) -> Result<T, Error>,
    ) -> BoxStream<'a, Result<T, Error>> {
        let start: (&'a mut Self, _, VecDeque<T>) = (self, Some(request), VecDeque::new());
        let list = stream::try_unfold(start, move |(ipvs, request, mut ready)| async move {
            if let Some(request) = request {
                ipvs.settle().await?;
                ipvs.listing = Some(ipvs.send(request, NLM_F_REQUEST | NLM_F_DUMP).await?);
            }
            while ready.is_empty() && ipvs.listing.is_some() {
                for answer in ipvs.piece(what).await? {
                    ready.push_back(read(&answer.attributes()?)?);
                }
            }
            Ok::<_, Error>(ready.pop_front().map(|found| (found, (ipvs, None, ready))))
        });
        list.boxed()
    }

    /// Reads the rest of a list whose stream was dropped.
    async fn settle(&mut self) -> Result<(), Error> {
        while self.listing.is_some() {
            self.piece("end a list").await?;
        }
        Ok(())
    }

    /// The next datagram of the current list.
    async fn piece(&mut self, what: &str) -> Result<Vec<Answer>, Error> {
        let mut found = Vec::new();
        for message in self.receive().await? {
            if Some(message.header.sequence_number) != self.listing {
                continue;
            }
            match message.payload {
                NetlinkPayload::InnerMessage(answer) => found.push(answer.payload),
                NetlinkPayload::Done(_) => self.listing = None,
                NetlinkPayload::Error(error) => {
                    self.listing = None;
                    return Err(Refusal::of(what.to_owned(), None, &error).into());
                }
                _ => {}
            }
        }
        Ok(found)
    }

    /// The answer to a request that has exactly one.
    async fn answer(&mut self, sequence: u32, what: &str) -> Result<Answer, Error> {
        loop {
            for message in self.receive().await? {
                if message.header.sequence_number != sequence {
                    continue;
                }
                match message.payload {
                    NetlinkPayload::InnerMessage(answer) => return Ok(answer.payload),
                    NetlinkPayload::Error(error) => {
                        return Err(Refusal::of(what.to_owned(), None, &error).into());
                    }
                    _ => {}
                }
            }
        }
    }

    async fn send(&mut self, request: Request, flags: u16) -> Result<u32, Error> {
        let (sequence, mut datagram) = (self.next(), Vec::new());
        message::write(request, self.family, flags, sequence, &mut datagram)?;
        self.socket.send(&datagram).await?;
        Ok(sequence)
    }

    async fn receive(&mut self) -> Result<Vec<NetlinkMessage<GenlMessage<Answer>>>, Error> {
        let mut datagram = vec![0; DATAGRAM_MAX];
        let length = self.socket.recv(&mut datagram).await?;
        message::read(&datagram[..length])
    }

    fn next(&mut self) -> u32 {
        self.sequence = self.sequence.wrapping_add(1);
        self.sequence
    }
}
