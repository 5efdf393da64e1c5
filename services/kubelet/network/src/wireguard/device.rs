//! Keys and peers of the WireGuard interface, over generic netlink.
//!
//! The private key is in the kernel alone. Messages contain it, so they are never logged: that is why this module has a plain
//! socket and not netlink-proto, which traces what it sends.

use std::{fmt::Debug, io};

use ipnet::IpNet;
use netlink_packet_core::{
    Emitable, NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload, ParseableParametrized,
};
use netlink_packet_generic::{
    GenlFamily, GenlHeader, GenlMessage,
    ctrl::{GenlCtrl, GenlCtrlCmd, nlas::GenlCtrlAttrs},
};
use netlink_packet_wireguard::{
    WireguardAddressFamily, WireguardAllowedIp, WireguardAllowedIpAttr, WireguardAttribute as Attribute, WireguardCmd,
    WireguardMessage, WireguardPeer, WireguardPeerAttribute as PeerAttribute, WireguardPeerFlags,
};
use process_runtime::ports_and_paths;
use rtnetlink::sys::{AsyncSocket, AsyncSocketExt, TokioSocket};

use super::{
    interface::INTERFACE,
    peers::{Peer, PublicKey},
};
use crate::{Error, netlink::io_error};

/// The kernel fills at most 32 KiB.
const DATAGRAM_BYTES_MAX: usize = 64 << 10;
/// Per message: the length of an attribute has 16 bits.
const ALLOWED_IPS_MAX: usize = 512;

pub struct Device {
    /// The number of the netlink family.
    family: u16,
    interface: &'static str,
    port: u16,
}

impl Device {
    /// The kernel loads its module if it has to.
    pub async fn open() -> Result<Self, Error> {
        let nlas = vec![GenlCtrlAttrs::FamilyName(WireguardMessage::family_name().to_owned())];
        let answers = match request(0, GenlCtrl { cmd: GenlCtrlCmd::GetFamily, nlas }, NLM_F_ACK).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            answers => answers.map_err(io_error("cannot query the kernel for WireGuard support"))?,
        };
        let found = answers.into_iter().flat_map(|answer| answer.nlas).find_map(|attribute| match attribute {
            GenlCtrlAttrs::FamilyId(family) => {
                Some(Self { family, interface: INTERFACE, port: ports_and_paths::WIREGUARD })
            }
            _ => None,
        });
        found.ok_or_else(|| {
            let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
            Error::Refused(format!(
                "the cluster uses --wireguard, but this machine's kernel {} does not support WireGuard: install the `wireguard` module, or boot a kernel with CONFIG_WIREGUARD",
                release.trim()
            ))
        })
    }

    /// Selects an interface other than the pod network's.
    pub fn for_interface(self, interface: &'static str, port: u16) -> Self {
        Self { interface, port, ..self }
    }

    /// Sets the port, and a new private key unless there is one. Returns the public key, and those of the present peers.
    pub async fn configure(&self) -> io::Result<(PublicKey, Vec<PublicKey>)> {
        if self.keys().await?.0.is_none() {
            // From a cryptographic generator. The kernel clamps it for Curve25519.
            let key = rand::random();
            self.set(Attribute::PrivateKey(key)).await?;
        }
        self.set(Attribute::ListenPort(self.port)).await?;
        let (own, peers) = self.keys().await?;
        Ok((own.ok_or_else(|| io::Error::other("the kernel did not retain the WireGuard key"))?, peers))
    }

    /// Adds or changes a peer. Its session goes on.
    pub async fn set_peer(&self, key: PublicKey, peer: &Peer) -> io::Result<()> {
        let mut chunks = peer.allowed_ips.chunks(ALLOWED_IPS_MAX);
        let mut attributes = vec![
            PeerAttribute::Flags(WireguardPeerFlags::ReplaceAllowedIps),
            PeerAttribute::PersistentKeepalive(peer.keepalive_seconds),
            allowed_ips(chunks.next().unwrap_or_default()),
        ];
        attributes.extend(peer.endpoint.map(PeerAttribute::Endpoint));
        self.change_peer(key, attributes).await?;
        for chunk in chunks {
            self.change_peer(key, vec![allowed_ips(chunk)]).await?;
        }
        Ok(())
    }

    pub async fn remove_peer(&self, key: PublicKey) -> io::Result<()> {
        self.change_peer(key, vec![PeerAttribute::Flags(WireguardPeerFlags::RemoveMe)]).await
    }

    async fn change_peer(&self, key: PublicKey, mut attributes: Vec<PeerAttribute>) -> io::Result<()> {
        attributes.push(PeerAttribute::PublicKey(key));
        self.set(Attribute::Peers(vec![WireguardPeer(attributes)])).await
    }

    async fn set(&self, attribute: Attribute) -> io::Result<()> {
        let attributes = vec![Attribute::IfName(self.interface.to_owned()), attribute];
        request(self.family, WireguardMessage { cmd: WireguardCmd::SetDevice, attributes }, NLM_F_ACK).await.map(drop)
    }

    async fn keys(&self) -> io::Result<(Option<PublicKey>, Vec<PublicKey>)> {
        let attributes = vec![Attribute::IfName(self.interface.to_owned())];
        let answers =
            request(self.family, WireguardMessage { cmd: WireguardCmd::GetDevice, attributes }, NLM_F_DUMP).await?;
        let key = |attribute| if let PeerAttribute::PublicKey(key) = attribute { Some(key) } else { None };
        let (mut own, mut peers) = (None, Vec::new());
        for attribute in answers.into_iter().flat_map(|answer| answer.attributes) {
            match attribute {
                Attribute::PublicKey(key) => own = Some(key),
                Attribute::Peers(listed) => peers.extend(listed.into_iter().flat_map(|peer| peer.0).filter_map(key)),
                _ => {}
            }
        }
        Ok((own, peers))
    }
}

fn allowed_ips(networks: &[IpNet]) -> PeerAttribute {
    let allowed = |network: &IpNet| {
        let family = if network.addr().is_ipv4() { WireguardAddressFamily::Ipv4 } else { WireguardAddressFamily::Ipv6 };
        WireguardAllowedIp(vec![
            WireguardAllowedIpAttr::Family(family),
            WireguardAllowedIpAttr::IpAddr(network.network()),
            WireguardAllowedIpAttr::Cidr(network.prefix_len()),
        ])
    };
    PeerAttribute::AllowedIps(networks.iter().map(allowed).collect())
}

/// Sends one request on a new socket. Returns the answers up to the acknowledgement, or the end of the dump.
async fn request<F>(family: u16, payload: F, flags: u16) -> io::Result<Vec<F>>
where
    F: GenlFamily + Emitable + ParseableParametrized<[u8], GenlHeader> + Debug,
{
    let mut message = GenlMessage::from_payload(payload);
    message.set_resolved_family_id(family);
    let mut message = NetlinkMessage::from(message);
    message.header.flags = NLM_F_REQUEST | flags;
    message.finalize();
    let mut sent = vec![0; message.buffer_len()];
    message.serialize(&mut sent);
    let socket = TokioSocket::new(libc::NETLINK_GENERIC)?;
    socket.send(&sent).await?;
    let mut answers = Vec::new();
    let mut datagram = vec![0; DATAGRAM_BYTES_MAX];
    loop {
        let length = socket.recv(&mut datagram).await?;
        let mut rest = &datagram[..length];
        while !rest.is_empty() {
            // The decoder's error may quote the message.
            let answer = NetlinkMessage::<GenlMessage<F>>::deserialize(rest)
                .map_err(|_| io::Error::other("cannot decode the kernel's response"))?;
            rest = rest.get((answer.header.length as usize).next_multiple_of(4)..).unwrap_or_default();
            match answer.payload {
                NetlinkPayload::InnerMessage(answer) => answers.push(answer.payload),
                NetlinkPayload::Error(error) if error.code.is_some() => return Err(error.to_io()),
                NetlinkPayload::Done(done) if done.code < 0 => return Err(io::Error::from_raw_os_error(-done.code)),
                NetlinkPayload::Error(_) | NetlinkPayload::Done(_) => return Ok(answers),
                _ => {}
            }
        }
    }
}
