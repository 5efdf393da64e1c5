//! I1: an applied entry, which may have been acknowledged, is on the disks of at least two members. For a witness, its id is.

use prost::Message;
use proto::forestay::raft::v1 as wire;

use super::{Host, Invariant};
use crate::log_writer::entry_key;
use engine::View;

#[derive(Default)]
pub struct Acknowledged {
    /// Entries up to here were checked.
    seen: u64,
}

impl Invariant for Acknowledged {
    fn look(&mut self, hosts: &[Host]) {
        let applied = hosts.iter().filter_map(|host| host.position()?.applied).map(|id| id.index).max().unwrap_or(0);
        for index in self.seen + 1..=applied {
            let on_disk = hosts.iter().filter(|host| has(host, index)).count();
            assert!(on_disk >= 2, "entry {index} was applied, and is on {on_disk} disks only");
        }
        self.seen = self.seen.max(applied);
    }
}

fn has(host: &Host, index: u64) -> bool {
    if let Some(witness) = &host.witness {
        return witness.stored().required.is_some_and(|required| required.index >= index);
    }
    let durable = host.data_dir.log.durable();
    let purged = View::get(&*durable, b"m/purged").unwrap().map(|row| wire::LogId::decode(row).unwrap().index);
    purged.is_some_and(|purged| purged >= index) || View::get(&*durable, &entry_key(index)).unwrap().is_some()
}
