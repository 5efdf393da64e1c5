//! The node's user and group ids that stand for those of a pod with `hostUsers: false`.
//!
//! Each such pod has a block of its own. The file `userns` in its folder says which, in the format of Kubernetes' kubelet.

use std::{collections::BTreeSet, io, ops::Range};

use files::Durability;
use kubelet_host::state_file;
use kubelet_runtime::IDS_PER_POD;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::Volumes;

/// The first block is the node's own, and the last has the id that means none.
const BLOCKS: Range<u32> = 1..u32::MAX / IDS_PER_POD;
/// Held from the search for a free block until it is recorded.
static ALLOCATION: Mutex<()> = Mutex::new(());

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    uid_mappings: [Mapping; 1],
    gid_mappings: [Mapping; 1],
}

#[derive(Clone, Copy, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct Mapping {
    host_id: u32,
    container_id: u32,
    length: u32,
}

/// The first id of the next block from `start` on that is not used.
fn free_block(start: u32, used: &BTreeSet<Option<u32>>) -> Option<u32> {
    let blocks = (start..BLOCKS.end).chain(BLOCKS.start..start);
    blocks.map(|block| block * IDS_PER_POD).find(|first| !used.contains(&Some(*first)))
}

impl Volumes {
    /// The id that stands for the pod's root. It is the pod's until its folder is removed.
    ///
    /// # Errors
    /// A record cannot be read or written, or no block is free.
    pub fn first_host_id(&self, uid: &str) -> io::Result<u32> {
        let path = |uid: &str| self.pod_dir(uid).map(|dir| dir.join("userns"));
        let recorded = |uid: &str| {
            let path = path(uid)?;
            let failed = |error| io::Error::other(format!("{}: {error}", path.display()));
            state_file::read::<Record>(&path).map(|found| found.map(|it| it.uid_mappings[0].host_id)).map_err(failed)
        };
        let _held = ALLOCATION.lock();
        if let Some(first) = recorded(uid)? {
            return Ok(first);
        }
        let used: BTreeSet<Option<u32>> = self.uids().iter().map(|other| recorded(other)).collect::<Result<_, _>>()?;
        // At random, as in Kubernetes' `allocateOne`: pods of other nodes, and earlier ones, then rarely had the same ids.
        let host_id = free_block(rand::random_range(BLOCKS), &used)
            .ok_or_else(|| io::Error::other("no user ID range is available"))?;
        let mapping = [Mapping { host_id, container_id: 0, length: IDS_PER_POD }];
        super::create_dir(&self.pod_dir(uid)?, 0o750).map_err(io::Error::other)?;
        state_file::write(&path(uid)?, &Record { uid_mappings: mapping, gid_mappings: mapping }, Durability::Intact)?;
        Ok(host_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_goes_on_at_the_first_block_after_the_nodes_own() {
        let last = BLOCKS.end - 1;
        assert_eq!(free_block(last, &BTreeSet::new()), Some(4_294_836_224));
        assert_eq!(free_block(last, &[Some(4_294_836_224), Some(65_536)].into()), Some(131_072));
        assert_eq!(free_block(7, &BLOCKS.map(|block| Some(block * IDS_PER_POD)).collect()), None);
    }

    #[test]
    fn no_two_pods_share_ids_and_a_pod_keeps_its_own() {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::new(dir.path().to_owned(), Default::default(), dir.path().join("none"));
        let [a, b, c, again] = ["a", "b", "c", "a"].map(|uid| volumes.first_host_id(uid).unwrap());
        assert_eq!((BTreeSet::from([a, b, c]).len(), again), (3, a));
        assert_ne!([a, b, c], [1, 2, 3].map(|block| block * IDS_PER_POD), "every node would give out the same");
        // Its block might be given out twice.
        std::fs::write(volumes.pod_dir("b").unwrap().join("userns"), "{").unwrap();
        assert!(volumes.first_host_id("d").unwrap_err().to_string().contains("b/userns"));
    }
}
