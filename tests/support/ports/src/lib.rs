//! Ports on loopback that no other test gets.
//!
//! A port that was found free may be found by another test too, before its server has bound it or while that is
//! stopped. So a test claims its ports until its process ends, by the name of an abstract Unix socket.

use std::{
    hash::{BuildHasher, RandomState},
    net::TcpListener,
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    },
};

/// How many ports one claim has.
pub const COUNT: u16 = 10;
/// `forestay up --masters 3` uses these ports above each that it is given.
const ABOVE: [u16; 3] = [0, 100, 200];

/// The first port of each claim: above Forestay's defaults, below node ports and the kernel's range for outgoing
/// connections.
fn first_ports() -> Vec<u16> {
    (11_000..29_700).step_by(300).flat_map(|block| (block..block + 100).step_by(COUNT.into())).collect()
}

/// [`COUNT`] free ports, which belong to this process from now on, as do those 100 and 200 above each.
///
/// # Panics
/// All are taken.
pub fn claim() -> Vec<u16> {
    // From a random place, so that a port is not used again at once, while clients of an ended test may still call it.
    let (mut firsts, random) = (first_ports(), RandomState::new());
    firsts.sort_by_cached_key(|first| random.hash_one(first));
    let first = firsts.into_iter().find(|first| claim_from(*first)).expect("tests leave some ports below 30000 free");
    (first..first + COUNT).collect()
}

fn claim_from(first: u16) -> bool {
    let name = SocketAddr::from_abstract_name(format!("forestay-test-ports-{first}"));
    let Ok(claim) = name.and_then(|name| UnixDatagram::bind_addr(&name)) else { return false };
    let mut ports = (first..first + COUNT).flat_map(|port| ABOVE.map(|above| port + above));
    let are_free = ports.all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok());
    if are_free {
        std::mem::forget(claim);
    }
    are_free
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn ports_that_nobody_has_bound_yet_are_not_given_twice() {
        assert!(!claim_from(claim()[0]));
    }

    #[test]
    fn no_port_belongs_to_two_claims() {
        let ports = first_ports().into_iter().flat_map(|first| first..first + COUNT);
        let ports: Vec<u16> = ports.flat_map(|port| ABOVE.map(|above| port + above)).collect();
        assert_eq!(ports.iter().collect::<BTreeSet<_>>().len(), ports.len());
        assert!(ports.iter().all(|port| *port < 30_000));
    }
}
