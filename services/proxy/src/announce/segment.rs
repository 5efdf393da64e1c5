//! Sends and receives packets of address resolution on the network segment of this node.

use std::{
    collections::BTreeSet,
    io::{self, Read as _},
    net::{IpAddr, Ipv6Addr},
    os::fd::AsRawFd as _,
    time::Instant,
};

use anyhow::{Context as _, ensure};
use nix::{
    ifaddrs::getifaddrs,
    libc,
    net::if_::InterfaceFlags,
    sys::socket::{LinkAddr, bind},
};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use tokio::io::unix::AsyncFd;
use tracing::debug;

use super::{
    claim::{Claim, Step},
    fitness::with_bid,
    packet::{self, Mac, Message},
};

/// Longer frames are none of address resolution.
const FRAME_BYTES_MAX: usize = 256;
/// Frames that are read at once.
const FRAMES_MAX: usize = 64;

/// Passes neighbor solicitations and advertisements in Ethernet frames, so that the process is not woken for all of the
/// machine's IPv6 traffic. IPv6 extension headers are not allowed there.
const NEIGHBOR_DISCOVERY: [SockFilter; 7] = {
    const LOAD_BYTE: u16 = 0x30;
    const JUMP_IF_EQUAL: u16 = 0x15;
    const RETURN: u16 = 0x06;
    [
        SockFilter::new(LOAD_BYTE, 0, 0, 14 + 6),
        SockFilter::new(JUMP_IF_EQUAL, 0, 4, 58),
        SockFilter::new(LOAD_BYTE, 0, 0, 14 + 40),
        SockFilter::new(JUMP_IF_EQUAL, 1, 0, 135),
        SockFilter::new(JUMP_IF_EQUAL, 0, 1, 136),
        SockFilter::new(RETURN, 0, 0, u32::MAX),
        SockFilter::new(RETURN, 0, 0, 0),
    ]
};

/// The interface with the node's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface {
    pub name: String,
    pub mac: Mac,
    link: LinkAddr,
}

impl Interface {
    /// # Errors
    /// Where no interface has the address, or its network has no address resolution.
    pub fn with_address(address: IpAddr) -> anyhow::Result<Self> {
        let interfaces: Vec<_> = getifaddrs().context("cannot list network interfaces")?.collect();
        let has_address = |found: &&nix::ifaddrs::InterfaceAddress| {
            let Some(found) = &found.address else { return false };
            let ipv4 = found.as_sockaddr_in().map(|found| IpAddr::V4(found.ip()));
            ipv4.or_else(|| Some(IpAddr::V6(found.as_sockaddr_in6()?.ip()))) == Some(address)
        };
        let found = interfaces.iter().find(has_address);
        let found = found.with_context(|| format!("this node's address {address} is not assigned to any interface"))?;
        // An address with a label has it as its interface's name, as in eth0:1.
        let name = found.interface_name.split(':').next().unwrap_or_default().to_owned();
        ensure!(
            !found.flags.intersects(InterfaceFlags::IFF_NOARP | InterfaceFlags::IFF_LOOPBACK),
            "the interface {name}, which has this node's address {address}, is not on a network segment"
        );
        let mut named = interfaces.iter().filter(|interface| interface.interface_name == name);
        let link = named.find_map(|interface| interface.address.as_ref()?.as_link_addr());
        let link = *link.with_context(|| format!("the interface {name} has no hardware address"))?;
        let mac = Mac(link.addr().with_context(|| format!("the interface {name} has no hardware address"))?);
        Ok(Self { name, mac, link })
    }

    pub fn index(&self) -> u32 {
        u32::try_from(self.link.ifindex()).unwrap_or_default()
    }
}

/// The segment behind one interface.
pub struct Segment {
    interface: Interface,
    arp: AsyncFd<Socket>,
    neighbor_discovery: AsyncFd<Socket>,
    /// Receives nothing: it joins the groups in which held IPv6 addresses are asked for. Switches send their packets to
    /// members only.
    membership: Option<Socket>,
    groups: BTreeSet<Ipv6Addr>,
}

impl Segment {
    /// # Errors
    /// Where the interface is gone, or this process may not send raw packets.
    pub fn open(interface: Interface) -> anyhow::Result<Self> {
        let arp = open_socket(&interface.link, libc::ETH_P_ARP, &[]);
        let neighbor_discovery = open_socket(&interface.link, libc::ETH_P_IPV6, &NEIGHBOR_DISCOVERY);
        let context = || format!("cannot open a packet socket on {} (requires root or CAP_NET_RAW)", interface.name);
        let (arp, neighbor_discovery) = (arp.with_context(context)?, neighbor_discovery.with_context(context)?);
        // There is none on machines without IPv6.
        let membership = Socket::new(Domain::IPV6, Type::DGRAM, None).ok();
        Ok(Self { interface, arp, neighbor_discovery, membership, groups: BTreeSet::new() })
    }

    pub fn interface(&self) -> &Interface {
        &self.interface
    }

    /// Waits for packets and reads them. Cancel safe.
    pub async fn receive(&self) -> io::Result<Vec<Message>> {
        let socket = tokio::select! {
            ready = self.arp.readable() => ready,
            ready = self.neighbor_discovery.readable() => ready,
        };
        let mut socket = socket?;
        let mut messages = Vec::new();
        let mut frame = [0; FRAME_BYTES_MAX];
        for _ in 0..FRAMES_MAX {
            let Ok(length) = socket.try_io(|socket| socket.get_ref().read(&mut frame)) else { break };
            messages.extend(packet::read(&frame[..length?]));
        }
        Ok(messages)
    }

    /// Sends a frame. One that is lost is sent again by the protocol.
    pub fn send(&self, address: IpAddr, frame: &[u8]) {
        let socket = if address.is_ipv4() { &self.arp } else { &self.neighbor_discovery };
        if let Err(error) = socket.get_ref().send(frame) {
            debug!(interface = self.interface.name, %address, %error, "cannot send an ARP or NDP packet");
        }
    }

    /// Sends the packets that are due for an address.
    pub fn send_due(&self, address: IpAddr, claim: &mut Claim, now: Instant) {
        claim.discount_pause(now);
        for step in claim.next_steps(now) {
            match step {
                Step::Announce => {
                    for frame in packet::announcement(address, self.interface.mac) {
                        self.send(address, &with_bid(frame, claim.bid()));
                    }
                }
                Step::Probe(target) => self.send(address, &packet::probe(address, self.interface.mac, target)),
            }
        }
    }

    /// Joins the groups in which these addresses are asked for, and leaves all others.
    pub fn follow(&mut self, held: impl Iterator<Item = IpAddr>) {
        let wanted: BTreeSet<Ipv6Addr> = held
            .filter_map(|address| match address {
                IpAddr::V6(address) => Some(packet::solicited_node(address)),
                IpAddr::V4(_) => None,
            })
            .collect();
        let Some(socket) = self.membership.as_ref().filter(|_| wanted != self.groups) else { return };
        let index = self.interface.index();
        let joined = wanted.difference(&self.groups).map(|group| (group, socket.join_multicast_v6(group, index)));
        let left = self.groups.difference(&wanted).map(|group| (group, socket.leave_multicast_v6(group, index)));
        for (group, outcome) in joined.chain(left) {
            if let Err(error) = outcome {
                debug!(interface = self.interface.name, %group, %error, "cannot change multicast group membership");
            }
        }
        self.groups = wanted;
    }
}

/// A socket for the frames of one protocol on one interface.
fn open_socket(link: &LinkAddr, protocol: i32, filter: &[SockFilter]) -> io::Result<AsyncFd<Socket>> {
    let protocol = u16::try_from(protocol).unwrap_or_default().to_be();
    let socket = Socket::new(Domain::PACKET, Type::RAW, Some(Protocol::from(i32::from(protocol))))?;
    socket.set_nonblocking(true)?;
    if !filter.is_empty() {
        socket.attach_filter(filter)?;
    }
    bind(socket.as_raw_fd(), link)?;
    // Until now it received frames of all interfaces.
    let mut frame = [0; FRAME_BYTES_MAX];
    while (&socket).read(&mut frame).is_ok() {}
    #[allow(unsafe_code, reason = "the socket keeps its file descriptor until it is dropped")]
    let registered = unsafe { AsyncFd::register(socket) };
    Ok(registered?)
}
