//! Counts the machines that answer ICMP echo requests. Their kernels answer, so an overloaded machine still counts.
//!
//! A machine whose firewall drops requests would count more machines than any other. So its own requests confirm that it has
//! received a reply, which proves that the link works in both directions.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, UdpSocket},
};

use socket2::{Domain, Protocol, SockFilter, Socket, Type};

/// A machine is unreachable after this many rounds without a reply.
const MISSED_ROUNDS: u8 = 3;
const REPLIES_MAX: usize = 1024;
/// In a larger cluster, all candidates ping the same sample of nodes.
pub const TARGETS_MAX: usize = 64;
/// The sequence number of a request to a machine that answered in the last round. Other builds read it too.
const CONFIRMATION: u16 = 0x4653;

pub struct Pinger {
    /// A raw socket. This type has a safe `recv_from`.
    socket: UdpSocket,
    request: Vec<u8>,
    confirmation: Vec<u8>,
    /// The offset of the ICMP header in received packets.
    offset: usize,
    /// The machines that replied in the last round.
    replied: BTreeSet<IpAddr>,
    /// The reachable machines, with the rounds since their last reply.
    missed: BTreeMap<IpAddr, u8>,
}

impl Pinger {
    /// Opens a socket for the IP family of `own`. Requires `CAP_NET_RAW`.
    pub fn open(own: IpAddr) -> io::Result<Self> {
        const LOAD_HALF_WORD: u16 = 0x28;
        const JUMP_IF_EQUAL: u16 = 0x15;
        const RETURN: u16 = 0x06;
        // `kind` is the request's type and code.
        let (domain, protocol, kind, offset) = match own {
            IpAddr::V4(_) => (Domain::IPV4, Protocol::ICMPV4, 0x0800_u16, 20_u8),
            IpAddr::V6(_) => (Domain::IPV6, Protocol::ICMPV6, 0x8000, 0),
        };
        let identifier = rand::random::<u16>() >> 1;
        let socket = Socket::new(domain, Type::RAW, Some(protocol))?;
        socket.set_nonblocking(true)?;
        // Other ICMP traffic must not fill the socket's buffer.
        socket.attach_filter(&[
            SockFilter::new(LOAD_HALF_WORD, 0, 0, u32::from(offset) + 4),
            SockFilter::new(JUMP_IF_EQUAL, 2, 0, identifier.into()),
            SockFilter::new(LOAD_HALF_WORD, 0, 0, u32::from(offset) + 6),
            SockFilter::new(JUMP_IF_EQUAL, 0, 1, CONFIRMATION.into()),
            SockFilter::new(RETURN, 0, 0, u32::MAX),
            SockFilter::new(RETURN, 0, 0, 0),
        ])?;
        // For IPv4, the sum has no carry. For IPv6, the kernel replaces the checksum.
        let [request, confirmation] = [0, CONFIRMATION].map(|sequence| {
            [kind, !(kind + identifier).wrapping_add(sequence), identifier, sequence].map(u16::to_be_bytes).concat()
        });
        Ok(Self {
            socket: socket.into(),
            request,
            confirmation,
            offset: offset.into(),
            replied: BTreeSet::new(),
            missed: BTreeMap::new(),
        })
    }

    /// Begins a round.
    pub fn send(&self, targets: &BTreeSet<IpAddr>) {
        for target in targets {
            let request = if self.replied.contains(target) { &self.confirmation } else { &self.request };
            // A failure counts as a missing reply.
            let _ = self.socket.send_to(request, (*target, 0));
        }
    }

    /// Ends a round, and returns the number of reachable targets. It counts rounds, so a pause of this process has no effect.
    pub fn collect(&mut self, targets: &BTreeSet<IpAddr>) -> u8 {
        self.missed.values_mut().for_each(|missed| *missed += 1);
        self.replied.clear();
        let mut packet = [0; 64];
        for _ in 0..REPLIES_MAX {
            let Ok((_, sender)) = self.socket.recv_from(&mut packet) else { break };
            self.missed.insert(sender.ip(), 0);
            if packet.get(self.offset) != self.request.first() {
                self.replied.insert(sender.ip());
            }
        }
        self.missed.retain(|machine, missed| *missed < MISSED_ROUNDS && targets.contains(machine));
        u8::try_from(self.missed.len()).unwrap_or(u8::MAX)
    }
}
