//! Tries names, connections and packets, from this node or from one of its pods.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::Duration,
};

use etherparse::{Icmpv4Type, Ipv4HeaderSlice, PacketBuilder, icmpv4::DestUnreachableHeader};
use hickory_proto::{
    op::{Message, MessageType, OpCode, Query, ResponseCode},
    rr::{Name, RecordType},
};
use kubelet_runtime::namespace::NetworkNamespace;
use nix::sys::socket::{getsockopt, sockopt::IpMtu};
use proto::forestay::node::v1::ProbeResult;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::{
    net::{TcpSocket, UdpSocket},
    time::{Instant, timeout, timeout_at},
};

/// The kernel repeats a lost request for a connection after a second.
const ANSWER_MAX: Duration = Duration::from_millis(2500);
/// Datagrams get lost, too.
const REPEAT_AFTER: Duration = Duration::from_secs(1);
const DNS_PORT: u16 = 53;
/// The largest answer without EDNS, and more than what is read of an ICMP message.
const ANSWER_BYTES_MAX: usize = 512;
/// Headers of IPv4 and ICMP.
const ECHO_HEADER_BYTES: u16 = 28;
/// The size of `ping`'s packets.
const ECHO_BYTES: u16 = 84;
const HOPS_MAX: u8 = 64;

/// What is tried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    /// A whole name, and the server that is asked.
    Name {
        name: Name,
        server: IpAddr,
    },
    Tcp(SocketAddr),
    /// 0 bytes: the largest packet that the route allows.
    Echo {
        address: Ipv4Addr,
        packet_bytes: u16,
    },
}

/// Tries it in a network namespace.
///
/// # Errors
/// It could not be tried, which says nothing about the network.
pub async fn probe(namespace: &NetworkNamespace, probe: Probe) -> io::Result<ProbeResult> {
    match probe {
        Probe::Name { name, server } => {
            let socket = open(namespace, Domain::for_address((server, 0).into()), Type::DGRAM, None).await?;
            resolve(UdpSocket::from_std(socket.into())?, &name, server).await
        }
        Probe::Tcp(address) => {
            let socket = open(namespace, Domain::for_address(address), Type::STREAM, None).await?;
            Ok(connect(TcpSocket::from_std_stream(socket.into()), address).await)
        }
        Probe::Echo { address, packet_bytes } => {
            let route = open(namespace, Domain::IPV4, Type::DGRAM, None).await?;
            let packet_bytes = match packet_bytes {
                // Connecting a datagram's socket sends nothing, and looks up the route.
                0 => match route.connect(&SocketAddr::new(address.into(), 1).into()) {
                    Ok(()) => u16::try_from(getsockopt(&route, IpMtu).map_err(io::Error::from)?).unwrap_or(u16::MAX),
                    Err(error) => return Ok(unanswered(error.to_string())),
                },
                bytes => bytes.max(ECHO_BYTES),
            };
            let socket = open(namespace, Domain::IPV4, Type::RAW, Some(Protocol::ICMPV4)).await?;
            // With a header of our own, the packet is never fragmented.
            socket.set_header_included_v4(true)?;
            echo(UdpSocket::from_std(socket.into())?, address, packet_bytes).await
        }
    }
}

async fn open(
    namespace: &NetworkNamespace,
    domain: Domain,
    kind: Type,
    protocol: Option<Protocol>,
) -> io::Result<Socket> {
    namespace
        .run(move || {
            let socket = Socket::new(domain, kind, protocol)?;
            socket.set_nonblocking(true)?;
            Ok(socket)
        })
        .await
}

fn unanswered(error: impl Into<String>) -> ProbeResult {
    ProbeResult { error: error.into(), ..ProbeResult::default() }
}

fn answered(error: impl Into<String>) -> ProbeResult {
    ProbeResult { error: error.into(), is_answered: true, ..ProbeResult::default() }
}

async fn connect(socket: TcpSocket, address: SocketAddr) -> ProbeResult {
    match timeout(ANSWER_MAX, socket.connect(address)).await {
        Ok(Ok(_)) => answered(""),
        Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => answered(error.to_string()),
        Ok(Err(error)) => unanswered(error.to_string()),
        Err(_) => unanswered("no response"),
    }
}

async fn resolve(socket: UdpSocket, name: &Name, server: IpAddr) -> io::Result<ProbeResult> {
    let mut message = Message::new(rand::random(), MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    let kind = if server.is_ipv4() { RecordType::A } else { RecordType::AAAA };
    message.add_query(Query::query(name.clone(), kind));
    let request = message.to_vec().map_err(io::Error::other)?;
    if let Err(error) = socket.connect((server, DNS_PORT)).await {
        return Ok(unanswered(format!("cannot query {server}: {error}")));
    }
    let (deadline, mut buffer) = (Instant::now() + ANSWER_MAX, [0; ANSWER_BYTES_MAX]);
    while Instant::now() < deadline {
        // A refusal of the last one is reported here.
        if let Err(error) = socket.send(&request).await {
            return Ok(unanswered(format!("cannot query {server}: {error}")));
        }
        match timeout_at(deadline.min(Instant::now() + REPEAT_AFTER), socket.recv(&mut buffer)).await {
            Ok(Ok(read)) => {
                let answer = Message::from_vec(&buffer[..read]).map_err(io::Error::other)?;
                return Ok(of_answer(name, server, &answer));
            }
            Ok(Err(error)) => return Ok(unanswered(format!("cannot query {server}: {error}"))),
            Err(_) => {}
        }
    }
    Ok(unanswered(format!("the DNS server {server} is not responding")))
}

fn of_answer(name: &Name, server: IpAddr, answer: &Message) -> ProbeResult {
    let addresses = answer.answers.iter().filter_map(|record| record.data.ip_addr());
    let addresses: Vec<String> = addresses.map(|address| address.to_string()).collect();
    let error = match answer.metadata.response_code {
        _ if !addresses.is_empty() => String::new(),
        ResponseCode::NoError | ResponseCode::NXDomain => format!("the DNS server {server} cannot resolve {name}"),
        code => format!("the DNS server {server} answers {name} with {code}"),
    };
    ProbeResult { addresses, ..answered(error) }
}

async fn echo(socket: UdpSocket, address: Ipv4Addr, packet_bytes: u16) -> io::Result<ProbeResult> {
    let id = rand::random();
    let request = echo_request(address, id, packet_bytes)?;
    let (deadline, mut buffer) = (Instant::now() + ANSWER_MAX, [0; ANSWER_BYTES_MAX]);
    let sent = |result| ProbeResult { packet_bytes: packet_bytes.into(), ..result };
    while Instant::now() < deadline {
        if let Err(error) = socket.send_to(&request, (address, 0)).await {
            return Ok(sent(unanswered(error.to_string())));
        }
        let repeat_at = deadline.min(Instant::now() + REPEAT_AFTER);
        // The socket gets the answers to everybody's requests.
        while let Ok(received) = timeout_at(repeat_at, socket.recv_from(&mut buffer)).await {
            let (read, from) = received?;
            if let Some(result) = read_echo_answer(&buffer[..read], from.ip(), id) {
                return Ok(sent(result));
            }
        }
    }
    Ok(sent(unanswered("no response")))
}

/// The kernel fills in the source and the checksum of the IP header.
fn echo_request(address: Ipv4Addr, id: u16, packet_bytes: u16) -> io::Result<Vec<u8>> {
    let payload = vec![0; packet_bytes.saturating_sub(ECHO_HEADER_BYTES).into()];
    let packet = PacketBuilder::ipv4([0; 4], address.octets(), HOPS_MAX).icmpv4_echo_request(id, 1);
    let mut bytes = Vec::with_capacity(packet_bytes.into());
    packet.write(&mut bytes, &payload).map_err(io::Error::other)?;
    Ok(bytes)
}

/// What an ICMP message says about the echo request of this id; `None` if it is about something else.
fn read_echo_answer(packet: &[u8], from: IpAddr, id: u16) -> Option<ProbeResult> {
    // The end of a long packet was not read.
    let header = Ipv4HeaderSlice::from_slice(packet).ok()?;
    let icmp = packet.get(header.slice().len()..)?;
    let icmp = etherparse::Icmpv4Slice::from_slice(icmp).ok()?;
    match icmp.icmp_type() {
        Icmpv4Type::EchoReply(reply) => (reply.id == id).then(|| answered("")),
        Icmpv4Type::DestinationUnreachable(reason) => {
            // It repeats the header and the first eight bytes of the request.
            let request = icmp.payload();
            let request = request.get(Ipv4HeaderSlice::from_slice(request).ok()?.slice().len()..)?;
            if request.get(4..6)? != id.to_be_bytes() {
                return None;
            }
            Some(match reason {
                DestUnreachableHeader::FragmentationNeeded { next_hop_mtu } => {
                    answered(format!("{from} cannot forward packets larger than {next_hop_mtu} bytes"))
                }
                DestUnreachableHeader::NetworkProhibited
                | DestUnreachableHeader::HostProhibited
                | DestUnreachableHeader::FilterProhibited => unanswered(format!("refused by the firewall on {from}")),
                _ => unanswered(format!("{from} has no route to the destination")),
            })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use etherparse::{SlicedPacket, TransportSlice};

    use super::*;

    const NODE: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 2);

    fn packet(write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
        let mut bytes = Vec::new();
        write(&mut bytes);
        bytes
    }

    #[test]
    fn echo_requests_have_their_size_and_are_never_fragmented() {
        let request = echo_request(NODE, 7, 1450).unwrap();
        assert_eq!(request.len(), 1450);
        let header = Ipv4HeaderSlice::from_slice(&request).unwrap();
        assert!(header.dont_fragment());
        assert_eq!(header.destination_addr(), NODE);
        assert!(matches!(
            SlicedPacket::from_ip(&request).unwrap().transport,
            Some(TransportSlice::Icmpv4(icmp)) if matches!(icmp.icmp_type(), Icmpv4Type::EchoRequest(echo) if echo.id == 7)
        ));
    }

    #[test]
    fn only_answers_to_the_own_request_count() {
        let reply = packet(|bytes| {
            PacketBuilder::ipv4(NODE.octets(), [0; 4], 64).icmpv4_echo_reply(7, 1).write(bytes, &[0; 1400]).unwrap();
        });
        // Long packets are cut when they are read.
        let read = |id| read_echo_answer(&reply[..ANSWER_BYTES_MAX], NODE.into(), id);
        assert_eq!(read(7), Some(answered("")));
        assert_eq!(read(8), None);
        let request = echo_request([10, 1, 0, 7].into(), 7, 1500).unwrap();
        let told = |reason| {
            let message = packet(|bytes| {
                let message = PacketBuilder::ipv4(NODE.octets(), [0; 4], 64);
                message.icmpv4(Icmpv4Type::DestinationUnreachable(reason)).write(bytes, &request[..28]).unwrap();
            });
            [7, 8]
                .map(|id| read_echo_answer(&message, NODE.into(), id).map(|result| (result.error, result.is_answered)))
        };
        let too_long = DestUnreachableHeader::FragmentationNeeded { next_hop_mtu: 1400 };
        assert_eq!(
            told(too_long),
            [Some(("10.0.0.2 cannot forward packets larger than 1400 bytes".into(), true)), None]
        );
        assert_eq!(
            told(DestUnreachableHeader::Host),
            [Some(("10.0.0.2 has no route to the destination".into(), false)), None]
        );
        assert_eq!(read_echo_answer(&[0x4f; 40], NODE.into(), 7), None);
    }

    #[tokio::test]
    async fn a_refused_connection_is_an_answer() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(probe(&NetworkNamespace::Own, Probe::Tcp(address)).await.unwrap(), answered(""));
        drop(listener);
        let refused = probe(&NetworkNamespace::Own, Probe::Tcp(address)).await.unwrap();
        assert!(refused.is_answered && refused.error.contains("refused"), "{refused:?}");
    }
}
