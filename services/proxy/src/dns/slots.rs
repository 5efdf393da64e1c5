//! Limits concurrent work, with a reserve that a few busy clients cannot use up.

use std::{net::IpAddr, sync::Arc};

use process_runtime::connection_limit::{ClientLimiter, Permit};

const SHARED: usize = 128;
/// Enough for every pod of a node with the default `--max-pods`.
const RESERVED: usize = 256;
pub const TOTAL: usize = SHARED + RESERVED;
const CLIENT_MAX: usize = 32;
/// Resolvers send the A and AAAA queries together.
const CLIENT_RESERVED: usize = 2;

pub struct Slots([Arc<ClientLimiter>; 2]);

impl Default for Slots {
    fn default() -> Self {
        Self([ClientLimiter::new(RESERVED, CLIENT_RESERVED), ClientLimiter::new(SHARED, CLIENT_MAX - CLIENT_RESERVED)])
    }
}

impl Slots {
    pub fn acquire(&self, client: IpAddr) -> Option<Permit> {
        self.0.iter().find_map(|limiter| limiter.acquire(client))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_pods_leave_slots_for_every_other_pod() {
        let slots = Slots::default();
        let take_all = |pod: u8| Vec::from_iter(std::iter::from_fn(|| slots.acquire([10, 244, 0, pod].into())));
        let held = Vec::from_iter((0..110).map(take_all));
        assert_eq!([held[0].len(), held[109].len()], [CLIENT_MAX, CLIENT_RESERVED]);
    }
}
