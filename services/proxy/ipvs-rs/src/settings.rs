//! Settings for all services of a network namespace: timeouts and connection synchronization.

use std::fmt;

use crate::{
    attributes::{Incoming, Outgoing},
    error::Error,
};

/// Timeouts of idle connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timeouts {
    /// 0 in any field leaves the current value.
    pub tcp_seconds: u32,
    /// Timeout after a FIN.
    pub tcp_fin_seconds: u32,
    pub udp_seconds: u32,
}

impl Timeouts {
    pub(crate) fn attributes(&self) -> Outgoing {
        let mut out = Outgoing::default();
        out.u32(4, self.tcp_seconds).u32(5, self.tcp_fin_seconds).u32(6, self.udp_seconds);
        out
    }

    pub(crate) fn read(attributes: &Incoming<'_>) -> Result<Self, Error> {
        Ok(Self {
            tcp_seconds: attributes.u32(4)?,
            tcp_fin_seconds: attributes.u32(5)?,
            udp_seconds: attributes.u32(6)?,
        })
    }
}

/// A daemon that synchronizes connections between machines for failover: it sends them, or receives them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Daemon {
    pub part: Part,
    /// The network interface for multicast.
    pub interface: String,
    /// 0 to 255. A backup accepts connections of masters with the same id; with 0, of all.
    pub sync_id: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Part {
    Master,
    Backup,
}

impl fmt::Display for Part {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Master => "master",
            Self::Backup => "backup",
        })
    }
}

impl Daemon {
    pub(crate) fn attributes(&self) -> Outgoing {
        let mut out = Outgoing::default();
        out.u32(1, self.part.number()).text(2, &self.interface).u32(3, self.sync_id);
        out
    }

    pub(crate) fn read(attributes: &Incoming<'_>) -> Result<Self, Error> {
        let part = match attributes.u32(1)? {
            1 => Part::Master,
            2 => Part::Backup,
            other => return Err(Error::Malformed(format!("a daemon with unknown state {other}"))),
        };
        Ok(Self { part, interface: attributes.text(2)?, sync_id: attributes.u32(3)? })
    }
}

impl Part {
    pub(crate) fn number(self) -> u32 {
        match self {
            Self::Master => 1,
            Self::Backup => 2,
        }
    }
}

/// The version of the kernel's IPVS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version {
    pub major: u8,
    pub minor: u8,
    pub patch: u8,
    /// Size of the connection hash table.
    pub table_size: u32,
}

impl Version {
    pub(crate) fn read(attributes: &Incoming<'_>) -> Result<Self, Error> {
        let [_, major, minor, patch] = attributes.u32(1)?.to_be_bytes();
        Ok(Self { major, minor, patch, table_size: attributes.u32(2)? })
    }
}

impl fmt::Display for Version {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}
