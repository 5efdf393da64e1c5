//! Probes the paths to other nodes with ICMP echo requests. The peer's kernel answers, even while its kubelet restarts.

use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, SocketAddr},
    num::NonZeroU32,
    time::Duration,
};

use etherparse::{IcmpEchoHeader, Icmpv4Header, Icmpv4Type, Icmpv6Header, Icmpv6Type, Ipv4HeaderSlice, icmpv4, icmpv6};
use ipnet::IpNet;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::UdpSocket;

use super::fallback::{Answers, Peer, direct_address, tunnel_address};

/// How long a round waits for answers.
const ROUND: Duration = Duration::from_secs(1);

/// The sockets for one round of probes.
pub struct PathProbe {
    node: UdpSocket,
    direct: UdpSocket,
    tunnel: Option<UdpSocket>,
}

impl PathProbe {
    /// `uplink` and `tunnel` are interface indexes. An answer counts only if it arrives by the path of its request.
    pub fn open(address: IpAddr, pods: IpNet, uplink: Option<u32>, tunnel: Option<u32>) -> io::Result<Self> {
        Ok(Self {
            node: open(address, None)?,
            direct: open(direct_address(pods), uplink)?,
            tunnel: tunnel.map(|index| open(tunnel_address(pods), Some(index))).transpose()?,
        })
    }

    pub async fn run(self, peers: Vec<Peer>) -> Vec<(Peer, Answers)> {
        let id = rand::random();
        for peer in &peers {
            // This goes first, so that an ARP request has the node's own address as its sender.
            send(&self.node, peer.address, id);
            send(&self.direct, direct_address(peer.pods), id);
            if let Some(tunnel) = &self.tunnel {
                send(tunnel, tunnel_address(peer.pods), id);
            }
        }
        let (node, direct, tunnel) = tokio::join!(
            responders(Some(&self.node)),
            responders(Some(&self.direct)),
            responders(self.tunnel.as_ref())
        );
        let answers = |peer: Peer| Answers {
            node: node.contains(&peer.address),
            // Before 0.4, nodes lack the probe address, and report from their own that it is unreachable.
            direct: direct.contains(&direct_address(peer.pods)) || direct.contains(&peer.address),
            tunnel: tunnel.contains(&tunnel_address(peer.pods)),
        };
        peers.into_iter().map(|peer| (peer, answers(peer))).collect()
    }
}

fn open(source: IpAddr, interface: Option<u32>) -> io::Result<UdpSocket> {
    let source = SocketAddr::new(source, 0);
    let protocol = if source.is_ipv4() { Protocol::ICMPV4 } else { Protocol::ICMPV6 };
    let socket = Socket::new(Domain::for_address(source), Type::RAW.nonblocking(), Some(protocol))?;
    if source.is_ipv6() {
        // The direct probe address is only a local route.
        socket.set_freebind_v6(true)?;
    }
    socket.bind(&source.into())?;
    // On Linux this applies to both IP families.
    socket.bind_device_by_index_v4(interface.and_then(NonZeroU32::new))?;
    UdpSocket::from_std(socket.into())
}

fn send(socket: &UdpSocket, to: IpAddr, id: u16) {
    let echo = IcmpEchoHeader { id, seq: 0 };
    let request = match to {
        IpAddr::V4(_) => Icmpv4Header::with_checksum(Icmpv4Type::EchoRequest(echo), &[]).to_bytes().to_vec(),
        // The kernel computes this checksum.
        IpAddr::V6(_) => Icmpv6Header::new(Icmpv6Type::EchoRequest(echo)).to_bytes().to_vec(),
    };
    // A request that cannot be sent counts as unanswered.
    let _ = socket2::SockRef::from(socket).send_to(&request, &SocketAddr::new(to, 0).into());
}

/// The addresses that answer within a round.
async fn responders(socket: Option<&UdpSocket>) -> BTreeSet<IpAddr> {
    /// Bounds memory during a flood of ICMP messages.
    const RESPONDERS_MAX: usize = 4096;
    let (mut found, mut buffer) = (BTreeSet::new(), [0; 128]);
    let Some(socket) = socket else { return found };
    let receiving = async {
        while let Ok((read, from)) = socket.recv_from(&mut buffer).await {
            if is_answer(&buffer[..read], from.ip()) && found.len() < RESPONDERS_MAX {
                found.insert(from.ip());
            }
        }
    };
    let _ = tokio::time::timeout(ROUND, receiving).await;
    found
}

/// The peer's own echo requests are not answers: they prove only one direction.
fn is_answer(packet: &[u8], from: IpAddr) -> bool {
    if from.is_ipv6() {
        return matches!(packet.first().copied(), Some(icmpv6::TYPE_ECHO_REPLY | icmpv6::TYPE_DST_UNREACH));
    }
    let kind = Ipv4HeaderSlice::from_slice(packet).ok().and_then(|header| packet.get(header.slice().len()));
    matches!(kind.copied(), Some(icmpv4::TYPE_ECHO_REPLY | icmpv4::TYPE_DEST_UNREACH))
}
