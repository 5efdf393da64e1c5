//! The packets of address resolution: ARP for IPv4 (RFC 826, RFC 5227), Neighbor Discovery for IPv6 (RFC 4861). Pure.

use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use etherparse::{
    ArpEthIpv4Packet, ArpOperation, Icmpv6Slice, Icmpv6Type, Ipv6Slice, LinkSlice, NetSlice, PacketBuilder,
    SlicedPacket, TransportSlice,
    icmpv6::{Icmpv6PayloadSlice, NdpOptionSlice, NeighborAdvertisementHeader},
};

use super::fitness::Bid;

/// Packets with another hop limit have passed a router.
const HOP_LIMIT: u8 = 255;
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// The type of the option with the sender's own hardware address, and its length in units of eight bytes.
const TARGET_LINK_LAYER_ADDRESS: [u8; 2] = [2, 1];
/// Follows the packet, where other machines see the frame's padding. With it a frame has 60 bytes or more, so that no padding
/// is added after it. Other builds read it too.
const RESTART_MARK: &[u8] = b"forestay-restarting";

/// A hardware address of Ethernet.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Mac(pub [u8; 6]);

impl Mac {
    const BROADCAST: Self = Self([0xff; 6]);
    const UNKNOWN: Self = Self([0; 6]);

    /// RFC 2464, section 7.
    fn of_group(group: Ipv6Addr) -> Self {
        let [.., a, b, c, d] = group.octets();
        Self([0x33, 0x33, a, b, c, d])
    }

    fn is_group(self) -> bool {
        self.0[0] & 1 == 1
    }
}

impl fmt::Display for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, e, g] = self.0;
        write!(f, "{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{g:02x}")
    }
}

impl fmt::Debug for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// What a packet says about an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Message {
    Query(Query),
    /// The machine with this hardware address has the IP address.
    Claim(IpAddr, Mac, Option<Bid>),
    /// The holder of the address restarts its process, and keeps forwarding. It follows that holder's claim.
    Restart(IpAddr),
}

/// Somebody asks who has an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Query {
    pub address: IpAddr,
    /// Whoever asks. Absent in a probe, which only asks whether somebody has the address.
    pub sender: Option<IpAddr>,
    pub sender_mac: Mac,
    /// Whether all machines of the segment were asked.
    pub is_broadcast: bool,
}

/// Reads an Ethernet frame. An ARP request both asks for an address and claims that of its sender.
pub fn read(frame: &[u8]) -> Vec<Message> {
    let mut messages = read_packet(frame);
    if let [Message::Claim(_, _, bid)] = &mut messages[..] {
        *bid = Bid::read(frame);
    }
    if let [Message::Claim(address, ..)] = messages[..]
        && frame.ends_with(RESTART_MARK)
    {
        messages.push(Message::Restart(address));
    }
    messages
}

fn read_packet(frame: &[u8]) -> Vec<Message> {
    let Ok(SlicedPacket { link: Some(LinkSlice::Ethernet2(link)), net: Some(net), transport, link_exts }) =
        SlicedPacket::from_ethernet(frame)
    else {
        return Vec::new();
    };
    // Another virtual LAN is another segment.
    if !link_exts.is_empty() {
        return Vec::new();
    }
    let is_broadcast = Mac(link.destination()).is_group();
    match (net, transport) {
        (NetSlice::Arp(arp), _) => {
            arp.to_packet().try_eth_ipv4().map(|arp| read_arp(&arp, is_broadcast)).unwrap_or_default()
        }
        (NetSlice::Ipv6(ip), Some(TransportSlice::Icmpv6(icmp))) => {
            read_neighbor_discovery(&ip, &icmp, Mac(link.source()), is_broadcast).into_iter().collect()
        }
        _ => Vec::new(),
    }
}

fn read_arp(arp: &ArpEthIpv4Packet, is_broadcast: bool) -> Vec<Message> {
    let (sender, target, sender_mac) = (arp.sender_ipv4_addr(), arp.target_ipv4_addr(), Mac(arp.sender_mac));
    let sender = Some(IpAddr::V4(sender)).filter(|sender| !sender.is_unspecified());
    let mut messages: Vec<Message> =
        sender.map(|sender| Message::Claim(sender, sender_mac, None)).into_iter().collect();
    if arp.operation == ArpOperation::REQUEST && sender != Some(target.into()) {
        messages.push(Message::Query(Query { address: target.into(), sender, sender_mac, is_broadcast }));
    }
    messages
}

fn read_neighbor_discovery(
    ip: &Ipv6Slice<'_>,
    icmp: &Icmpv6Slice<'_>,
    source_mac: Mac,
    is_broadcast: bool,
) -> Option<Message> {
    let header = ip.header();
    if header.hop_limit() != HOP_LIMIT || !icmp.is_checksum_valid(header.source(), header.destination()) {
        return None;
    }
    match icmp.payload_slice().ok()? {
        Icmpv6PayloadSlice::NeighborSolicitation(asked) => Some(Message::Query(Query {
            address: asked.target_address().into(),
            sender: Some(IpAddr::V6(header.source_addr())).filter(|sender| !sender.is_unspecified()),
            sender_mac: source_mac,
            is_broadcast,
        })),
        Icmpv6PayloadSlice::NeighborAdvertisement(said) => {
            let named = said.options_iterator().find_map(|option| match option {
                Ok(NdpOptionSlice::TargetLinkLayerAddress(option)) => option.link_layer_address().try_into().ok(),
                _ => None,
            });
            Some(Message::Claim(said.target_address().into(), named.map_or(source_mac, Mac), None))
        }
        _ => None,
    }
}

/// Answers a query with the own hardware address.
pub fn answer(query: &Query, own: Mac) -> Vec<u8> {
    match (query.address, query.sender) {
        (IpAddr::V4(address), sender) => {
            let sender = match sender {
                Some(IpAddr::V4(sender)) => sender,
                _ => Ipv4Addr::UNSPECIFIED,
            };
            arp(ArpOperation::REPLY, (own, address), (query.sender_mac, sender), query.sender_mac)
        }
        (IpAddr::V6(address), Some(IpAddr::V6(sender))) => advertisement(address, own, sender, query.sender_mac),
        (IpAddr::V6(address), _) => advertisement(address, own, ALL_NODES, query.sender_mac),
    }
}

/// Tells all machines of the segment the hardware address of an IP address, so that they replace the one they know.
pub fn announcement(address: IpAddr, own: Mac) -> Vec<Vec<u8>> {
    match address {
        // Some machines learn from requests only, others from replies only.
        IpAddr::V4(address) => vec![
            arp(ArpOperation::REQUEST, (own, address), (Mac::UNKNOWN, address), Mac::BROADCAST),
            arp(ArpOperation::REPLY, (own, address), (own, address), Mac::BROADCAST),
        ],
        IpAddr::V6(address) => vec![advertisement(address, own, ALL_NODES, Mac::of_group(ALL_NODES))],
    }
}

/// An announcement that also tells the standbys of a restart.
pub fn restart_notice(address: IpAddr, own: Mac) -> Vec<Vec<u8>> {
    announcement(address, own).iter().map(|frame| [frame, RESTART_MARK].concat()).collect()
}

/// Asks one machine, or all, whether it has an address. The sender claims none itself.
pub fn probe(address: IpAddr, own: Mac, target: Option<Mac>) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => {
            let unspecified = (own, Ipv4Addr::UNSPECIFIED);
            arp(ArpOperation::REQUEST, unspecified, (Mac::UNKNOWN, address), target.unwrap_or(Mac::BROADCAST))
        }
        IpAddr::V6(address) => {
            let group = solicited_node(address);
            let target = target.unwrap_or(Mac::of_group(group));
            let message = Icmpv6Type::NeighborSolicitation;
            neighbor_discovery(message, (own, Ipv6Addr::UNSPECIFIED), (target, group), &address.octets())
        }
    }
}

/// The multicast group in which an IPv6 address is asked for: RFC 4291, section 2.7.1.
pub fn solicited_node(address: Ipv6Addr) -> Ipv6Addr {
    const PREFIX: u128 = 0xff02_0000_0000_0000_0000_0001_ff00_0000;
    Ipv6Addr::from_bits(PREFIX | address.to_bits() & 0xff_ffff)
}

fn arp(operation: ArpOperation, sender: (Mac, Ipv4Addr), target: (Mac, Ipv4Addr), destination: Mac) -> Vec<u8> {
    let packet = ArpEthIpv4Packet {
        operation,
        sender_mac: sender.0.0,
        sender_ipv4: sender.1.octets(),
        target_mac: target.0.0,
        target_ipv4: target.1.octets(),
    };
    let mut frame = Vec::new();
    let builder = PacketBuilder::ethernet2(sender.0.0, destination.0).arp(packet.to_arp_packet());
    builder.write_to_vec(&mut frame).expect("an ARP packet has a fixed length");
    frame
}

fn advertisement(address: Ipv6Addr, own: Mac, receiver: Ipv6Addr, receiver_mac: Mac) -> Vec<u8> {
    let solicited = receiver != ALL_NODES;
    let header = NeighborAdvertisementHeader { router: false, solicited, r#override: true };
    let payload = [&address.octets()[..], &TARGET_LINK_LAYER_ADDRESS, &own.0].concat();
    neighbor_discovery(Icmpv6Type::NeighborAdvertisement(header), (own, address), (receiver_mac, receiver), &payload)
}

fn neighbor_discovery(
    message: Icmpv6Type,
    source: (Mac, Ipv6Addr),
    destination: (Mac, Ipv6Addr),
    payload: &[u8],
) -> Vec<u8> {
    let mut frame = Vec::new();
    let builder = PacketBuilder::ethernet2(source.0.0, destination.0.0)
        .ipv6(source.1.octets(), destination.1.octets(), HOP_LIMIT)
        .icmpv6(message);
    builder.write_to_vec(&mut frame, payload).expect("the payload is short");
    frame
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const OWN: Mac = Mac([2, 0, 0, 0, 0, 1]);
    const OTHER: Mac = Mac([2, 0, 0, 0, 0, 2]);

    fn address(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    fn query(address: IpAddr, sender: Option<IpAddr>, is_broadcast: bool) -> Query {
        Query { address, sender, sender_mac: OTHER, is_broadcast }
    }

    #[test]
    fn an_arp_announcement_is_as_rfc_5227_has_it() {
        let frames = announcement(address("192.0.2.7"), OWN);
        let expected = [
            &[0xff; 6][..],
            &OWN.0,
            &[8, 6, 0, 1, 8, 0, 6, 4, 0, 1],
            &OWN.0,
            &[192, 0, 2, 7, 0, 0, 0, 0, 0, 0, 192, 0, 2, 7],
        ];
        assert_eq!(frames[0], expected.concat());
        assert!(frames.iter().all(|frame| read(frame) == [Message::Claim(address("192.0.2.7"), OWN, None)]));
    }

    #[test]
    fn probes_ask_without_claiming_and_are_answered() {
        for text in ["192.0.2.7", "2001:db8::1:2:3"] {
            let asked = address(text);
            assert_eq!(read(&probe(asked, OTHER, None)), [Message::Query(query(asked, None, true))]);
            assert_eq!(read(&probe(asked, OTHER, Some(OWN))), [Message::Query(query(asked, None, false))]);
            assert_eq!(read(&answer(&query(asked, None, true), OWN)), [Message::Claim(asked, OWN, None)]);
        }
    }

    #[test]
    fn a_restart_notice_is_a_claim_too() {
        for held in ["192.0.2.7", "2001:db8::7"].map(address) {
            for frame in restart_notice(held, OWN) {
                assert_eq!(read(&frame), [Message::Claim(held, OWN, None), Message::Restart(held)]);
                assert!(frame.len() >= 60, "Ethernet would pad it");
            }
        }
    }

    #[test]
    fn an_ipv6_address_is_asked_for_in_its_group() {
        let frame = probe(address("2001:db8::1:2:3"), OWN, None);
        assert_eq!(frame[..6], [0x33, 0x33, 0xff, 2, 0, 3]);
        assert_eq!(solicited_node("2001:db8::12:3456:789a".parse().unwrap()), address("ff02::1:ff56:789a"));
    }

    #[test]
    fn packets_from_behind_a_router_and_damaged_ones_are_ignored() {
        let frame = announcement(address("2001:db8::7"), OWN).remove(0);
        assert_eq!(read(&frame).len(), 1);
        for at in [21, 56, 60] {
            let mut damaged = frame.clone();
            damaged[at] ^= 1;
            assert_eq!(read(&damaged), [], "byte {at}");
        }
    }

    #[test]
    fn any_frame_is_read() {
        let mut samples = [announcement(address("192.0.2.7"), OWN), announcement(address("2001:db8::7"), OWN)].concat();
        samples.extend(["192.0.2.7", "2001:db8::7"].map(|text| probe(address(text), OWN, None)));
        fuzzing::fuzz(&samples, &[], |frame| !read(frame).is_empty());
    }

    proptest! {
        #[test]
        fn whoever_asks_gets_the_answer(target: u128, sender in 1..u128::MAX, is_ipv6: bool) {
            let address = |bits: u128| match is_ipv6 {
                true => IpAddr::V6(Ipv6Addr::from_bits(bits)),
                false => IpAddr::V4(Ipv4Addr::from_bits((bits % (1 << 32)) as u32)),
            };
            let asked = query(address(target), Some(address(sender)), true);
            let frame = answer(&asked, OWN);
            prop_assert_eq!(&frame[..12], &[OTHER.0, OWN.0].concat()[..]);
            if !address(target).is_unspecified() {
                prop_assert_eq!(read(&frame), [Message::Claim(asked.address, OWN, None)]);
            }
        }
    }
}
