//! Destinations: the real servers behind a virtual service.

use std::net::SocketAddr;

use crate::{
    attributes::{AF_INET, AF_INET6, Incoming, Outgoing},
    error::Error,
};

pub(crate) mod number {
    pub const ADDRESS: u16 = 1;
    pub const PORT: u16 = 2;
    pub const FORWARD: u16 = 3;
    pub const WEIGHT: u16 = 4;
    pub const UPPER_THRESHOLD: u16 = 5;
    pub const LOWER_THRESHOLD: u16 = 6;
    pub const ACTIVE: u16 = 7;
    pub const INACTIVE: u16 = 8;
    pub const PERSISTENT: u16 = 9;
    pub const FAMILY: u16 = 11;
    pub const TUNNEL_TYPE: u16 = 13;
    pub const TUNNEL_PORT: u16 = 14;
    pub const TUNNEL_FLAGS: u16 = 15;
}

/// A real server behind a virtual service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    /// Its port may differ from the service's only with [`Forward::Masquerade`].
    pub address: SocketAddr,
    pub forward: Forward,
    /// 0: existing connections remain, but there are no new ones (draining).
    pub weight: u32,
    /// Upper threshold: no new connections at this number; 0: unlimited.
    pub connections_max: u32,
    /// Lower threshold: new connections again below this number; 0: three quarters of the upper one.
    pub connections_again: u32,
}

/// The forwarding method.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Forward {
    /// NAT: replies must return through this machine.
    #[default]
    Masquerade,
    /// The destination is this machine.
    Local,
    /// The packet is encapsulated.
    Tunnel(Tunnel),
    /// Direct routing by MAC address: the destination must be on the same network, and have the service's address.
    Direct,
    /// The packet goes to its original destination, for transparent caches.
    Bypass,
}

/// The encapsulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Tunnel {
    Ipip,
    Gue { port: u16, checksum: Checksum },
    Gre { checksum: Checksum },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Checksum {
    #[default]
    None,
    Whole,
    /// Checksum offload to the remote end of the tunnel.
    Remote,
}

impl Destination {
    /// A destination with NAT and weight 1.
    pub fn new(address: SocketAddr) -> Self {
        Self { address, forward: Forward::Masquerade, weight: 1, connections_max: 0, connections_again: 0 }
    }

    /// The attributes that identify a destination within its service.
    pub(crate) fn key(address: SocketAddr) -> Outgoing {
        let mut out = Outgoing::default();
        out.u16(number::FAMILY, if address.is_ipv4() { AF_INET } else { AF_INET6 })
            .address(number::ADDRESS, address.ip())
            .port(number::PORT, address.port());
        out
    }

    pub(crate) fn attributes(&self) -> Outgoing {
        let mut out = Self::key(self.address);
        out.u32(number::FORWARD, self.forward.number())
            .u32(number::WEIGHT, self.weight)
            .u32(number::UPPER_THRESHOLD, self.connections_max)
            .u32(number::LOWER_THRESHOLD, self.connections_again);
        if let Forward::Tunnel(tunnel) = self.forward {
            let (kind, port, checksum) = match tunnel {
                Tunnel::Ipip => (0, 0, Checksum::None),
                Tunnel::Gue { port, checksum } => (1, port, checksum),
                Tunnel::Gre { checksum } => (2, 0, checksum),
            };
            out.u8(number::TUNNEL_TYPE, kind)
                .port(number::TUNNEL_PORT, port)
                .u16(number::TUNNEL_FLAGS, checksum as u16);
        }
        out
    }

    pub(crate) fn read(attributes: &Incoming<'_>) -> Result<Self, Error> {
        let family = match attributes.get(number::FAMILY) {
            // Kernels before 3.18 support only the service's own family.
            None => AF_INET,
            Some(_) => attributes.u16(number::FAMILY)?,
        };
        let address = SocketAddr::new(attributes.address(number::ADDRESS, family)?, attributes.port(number::PORT)?);
        Ok(Self {
            address,
            forward: Forward::read(attributes)?,
            weight: attributes.u32(number::WEIGHT)?,
            connections_max: attributes.u32(number::UPPER_THRESHOLD)?,
            connections_again: attributes.u32(number::LOWER_THRESHOLD)?,
        })
    }
}

impl Forward {
    fn number(self) -> u32 {
        match self {
            Self::Masquerade => 0,
            Self::Local => 1,
            Self::Tunnel(_) => 2,
            Self::Direct => 3,
            Self::Bypass => 4,
        }
    }

    fn read(attributes: &Incoming<'_>) -> Result<Self, Error> {
        // The upper bits are connection flags.
        match attributes.u32(number::FORWARD)? & 0x7 {
            0 => Ok(Self::Masquerade),
            1 => Ok(Self::Local),
            2 => Tunnel::read(attributes).map(Self::Tunnel),
            3 => Ok(Self::Direct),
            4 => Ok(Self::Bypass),
            other => Err(Error::Malformed(format!("a destination with unknown forwarding method {other}"))),
        }
    }
}

impl Tunnel {
    fn read(attributes: &Incoming<'_>) -> Result<Self, Error> {
        // Kernels before 5.3 support IPIP only.
        if attributes.get(number::TUNNEL_TYPE).is_none() {
            return Ok(Self::Ipip);
        }
        let checksum = match attributes.u16(number::TUNNEL_FLAGS)? {
            0 => Checksum::None,
            1 => Checksum::Whole,
            _ => Checksum::Remote,
        };
        match attributes.u8(number::TUNNEL_TYPE)? {
            0 => Ok(Self::Ipip),
            1 => Ok(Self::Gue { port: attributes.port(number::TUNNEL_PORT)?, checksum }),
            2 => Ok(Self::Gre { checksum }),
            other => Err(Error::Malformed(format!("a destination with unknown tunnel type {other}"))),
        }
    }
}
