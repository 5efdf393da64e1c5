//! How well a machine can serve an address. Holders attach this to their claims, and a fitter standby takes over. Pure.

use std::{
    net::{IpAddr, Ipv6Addr},
    time::Duration,
};

/// Longer than the time by which two machines differ in noticing that a third one has failed or returned.
const HOLD_DOWN: Duration = Duration::from_millis(1500);
/// Masters notice the end of an election at different times.
const QUORUM_HOLD_DOWN: Duration = Duration::from_secs(5);
/// Ends a frame with a [`Bid`], where other machines see padding. Other builds read it too.
const MARK: &[u8] = b"forestay-bid";

/// Greater is better. The fields are in order of importance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fitness {
    /// False once the process is shutting down.
    pub is_running: bool,
    pub serves_gateway: bool,
    pub reachable_nodes: u8,
    pub is_schedulable: bool,
    pub has_quorum: bool,
}

impl Fitness {
    /// How long this machine must stay fitter than `holder` before it takes over.
    pub(super) fn hold_down(self, holder: Self) -> Duration {
        if !holder.is_running {
            Duration::ZERO
        } else if (self.serves_gateway, self.reachable_nodes) != (holder.serves_gateway, holder.reachable_nodes) {
            HOLD_DOWN
        } else if self.is_schedulable != holder.is_schedulable {
            Duration::ZERO
        } else {
            QUORUM_HOLD_DOWN
        }
    }

    pub(super) fn to_bytes(self) -> [u8; 5] {
        let Self { is_running, serves_gateway, reachable_nodes, is_schedulable, has_quorum } = self;
        [is_running.into(), serves_gateway.into(), reachable_nodes, is_schedulable.into(), has_quorum.into()]
    }

    pub(super) fn from_bytes(bytes: [u8; 5]) -> Self {
        let [is_running, serves_gateway, _, is_schedulable, has_quorum] = bytes.map(|byte| byte != 0);
        Self { is_running, serves_gateway, reachable_nodes: bytes[2], is_schedulable, has_quorum }
    }
}

/// A machine's fitness, with its own address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bid {
    pub fitness: Fitness,
    pub machine: IpAddr,
}

impl Bid {
    /// Reads the end of a frame.
    pub fn read(frame: &[u8]) -> Option<Self> {
        let (rest, machine) = frame.strip_suffix(MARK)?.split_last_chunk::<16>()?;
        let fitness = Fitness::from_bytes(*rest.last_chunk::<5>()?);
        Some(Self { fitness, machine: Ipv6Addr::from(*machine).to_canonical() })
    }
}

pub fn with_bid(mut frame: Vec<u8>, bid: Option<Bid>) -> Vec<u8> {
    if let Some(Bid { fitness, machine }) = bid {
        frame.extend(fitness.to_bytes());
        frame.extend(match machine {
            IpAddr::V4(machine) => machine.to_ipv6_mapped().octets(),
            IpAddr::V6(machine) => machine.octets(),
        });
        frame.extend(MARK);
    }
    frame
}
