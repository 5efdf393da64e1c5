//! Creates the store of a restored, recovered or imported cluster from a snapshot.

use std::{fs, path::Path};

use forestay_machine::local_machine::LocalMachine;
use jiff::Timestamp;
use process_runtime::tls::write_private;
use proto::forestay::raft::v1::Peer;
use raft_store::{Cluster, Restore, Restored, RevisionBump};

use crate::{
    error::{Result, failed},
    revisions,
    unfinished::ignore_missing,
};

/// File of a recovered or restored master: peer URL and name of each member from before, one per line.
pub const OLD_MASTERS: &str = "old-masters";

/// Creates the store of a cluster that continues a snapshot, with this master as its only member.
///
/// # Errors
/// Where the snapshot is damaged, or the disk fails.
pub fn create_store(
    local: &LocalMachine,
    name: &str,
    snapshot: &Path,
    store: &Path,
    revision_seen: i64,
) -> Result<Restored> {
    let restored = create_first_store(local, name, snapshot, store, revision_seen)?;
    record_old_masters(local, &restored.former_members)?;
    Ok(restored)
}

/// As [`create_store`], for a snapshot whose members were no masters.
pub fn create_first_store(
    local: &LocalMachine,
    name: &str,
    snapshot: &Path,
    store: &Path,
    revision_seen: i64,
) -> Result<Restored> {
    let urls = vec![local.peer_url()];
    // Cluster and member id follow from it. They must differ from those of an earlier restore of the same snapshot.
    let token = format!("{:x}", rand::random::<u64>());
    let restore = Restore {
        snapshot: snapshot.to_owned(),
        data_dir: store.to_owned(),
        name: name.to_owned(),
        cluster: Cluster { token, members: [(name.to_owned(), urls.clone())].into() },
        advertise_peer_urls: urls,
        skip_checksum: false,
        revision_bump: RevisionBump { bump_revision: revisions::SKIPPED, mark_compacted: true },
    };
    let restored = restore.run_at_least(revisions::after_recovery(revision_seen, Timestamp::now()));
    restored.map_err(failed("cannot create the store"))
}

/// This master is the first of its cluster now, whether or not it had joined one before.
///
/// # Errors
/// Where the data directory cannot be written.
pub fn forget_other_masters(local: &LocalMachine, name: &str) -> Result<()> {
    let directories = local.directories();
    write_private(&directories.known_stores(), &format!("{name}\n"))?;
    ignore_missing(fs::remove_file(directories.joined())).map_err(failed("cannot remove the record of the old cluster"))
}

/// Adds to the masters that `stay doctor` reports if they run again.
///
/// # Errors
/// Where the file cannot be written.
pub fn record_old_masters(local: &LocalMachine, members: &[Peer]) -> Result<()> {
    let path = local.data_dir.join(OLD_MASTERS);
    let mut text = fs::read_to_string(&path).unwrap_or_default();
    for Peer { name, peer_urls, .. } in members {
        for url in peer_urls {
            if !text.lines().any(|line| line.split(' ').next() == Some(url.as_str())) {
                text.push_str(&format!("{url} {name}\n"));
            }
        }
    }
    Ok(write_private(&path, &text)?)
}
