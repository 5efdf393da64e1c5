//! Builds and verifies the store and files of a restored, recovered or imported master, without changing the present ones.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use forestay_machine::local_machine::LocalMachine;
use forestay_pki::keyring::Keyring;
use jiff::Timestamp;
use process_runtime::{permissions::create_private_dir, ports_and_paths::Directories, tls::write_private};
use proto::forestay::raft::v1::Peer;
use raft_store::{Cluster, Restore, Restored, RevisionBump, StoppedMember};

use crate::{
    error::{Error, Result, cannot, failed, require},
    master_state, revisions,
    scratch::Scratch,
    swap::{FILES, Lock, Replaces, Swap},
};

/// File of a recovered or restored master: peer URL and name of each member from before, one per line.
pub const OLD_MASTERS: &str = "old-masters";

/// New content for a data directory. Dropping it removes that content.
pub struct Staged {
    /// Where the caller writes keys and flags. [`crate::swap`] lists the files that are installed.
    pub directories: Directories,
    swap: Swap,
    data_dir: PathBuf,
    scratch: Scratch,
}

/// Staged content whose store opens and whose keys load.
pub struct Verified(Staged);

impl Staged {
    /// # Errors
    /// Returns an error if the master to replace is running or has a mount point, or if the disk fails.
    pub fn create(swap: Swap, data_dir: &Path, scratch: Scratch) -> Result<Self> {
        if swap.plan().replaces == Replaces::Master {
            let (present, device) = (Directories::below(data_dir), fs::metadata(data_dir)?.dev());
            for path in [present.store(), present.pki()] {
                let is_mounted = fs::symlink_metadata(&path).is_ok_and(|found| found.is_dir() && found.dev() != device);
                require(!is_mounted, Error::MountPoint(path))?;
            }
            master_state::check_stopped(data_dir)?;
        }
        let directories = Directories::below(scratch.path().join("staged"));
        create_private_dir(&directories.root).map_err(cannot("create", &directories.root))?;
        Ok(Self { directories, swap, data_dir: data_dir.to_owned(), scratch })
    }

    /// Creates the store of a cluster that continues a snapshot, with this master as its only member.
    ///
    /// # Errors
    /// Returns an error if the snapshot is damaged, or the disk fails.
    pub fn create_store(
        &self,
        local: &LocalMachine,
        name: &str,
        snapshot: &Path,
        revision_seen: i64,
    ) -> Result<Restored> {
        write_private(&self.directories.known_stores(), &format!("{name}\n"))?;
        let urls = vec![local.peer_url()];
        // Cluster and member id follow from it. They must differ from those of an earlier restore of the same snapshot.
        let token = format!("{:x}", rand::random::<u64>());
        let restore = Restore {
            snapshot: snapshot.to_owned(),
            data_dir: self.directories.store(),
            name: name.to_owned(),
            cluster: Cluster { token, members: [(name.to_owned(), urls.clone())].into() },
            advertise_peer_urls: urls,
            skip_checksum: false,
            revision_bump: RevisionBump { bump_revision: revisions::SKIPPED, mark_compacted: true },
        };
        let restored = restore.run_at_least(revisions::after_recovery(revision_seen, Timestamp::now()));
        restored.map_err(failed("cannot create the store"))
    }

    /// Adds to the masters that `stay doctor` reports if they run again.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn record_old_masters(&self, members: impl IntoIterator<Item = Peer>) -> Result<()> {
        let present = fs::read_to_string(self.data_dir.join(OLD_MASTERS)).ok();
        let mut text = present.filter(|_| self.swap.plan().replaces != Replaces::Master).unwrap_or_default();
        for Peer { name, peer_urls, .. } in members {
            for url in peer_urls {
                if !text.lines().any(|line| line.split(' ').next() == Some(url.as_str())) {
                    text.push_str(&format!("{url} {name}\n"));
                }
            }
        }
        Ok(write_private(&self.directories.root.join(OLD_MASTERS), &text)?)
    }

    /// # Errors
    /// Returns an error if a master could not start with the staged store or keys.
    pub fn verify(self) -> Result<Verified> {
        drop(StoppedMember::open(&self.directories.store()).map_err(failed("cannot check the new store"))?);
        if self.swap.plan().replaces != Replaces::Store {
            Keyring::load(&self.directories.pki())
                .and_then(|keys| keys.cluster.signer.open().and(keys.store.signer.open()))
                .map_err(failed("cannot check the new keys"))?;
        }
        let (root, pki) = (&self.directories.root, self.directories.pki());
        for entry in fs::read_dir(root)?.chain(fs::read_dir(pki).into_iter().flatten()) {
            let path = entry?.path();
            require(
                FILES.iter().chain(&["store", "pki"]).any(|name| root.join(name) == path),
                Error::UnknownFile(path),
            )?;
        }
        files::sync_directory(&self.directories.root).map_err(cannot("sync", &self.directories.root))?;
        Ok(Verified(self))
    }
}

impl Verified {
    /// Puts the content in place. The old store must be closed.
    ///
    /// # Errors
    /// Returns an error if the disk fails. The data directory then has its old state, or a swap that the next lock completes.
    pub fn swap(self, lock: &Lock) -> Result<()> {
        lock.swap(self.0.swap, &self.0.directories.root, self.0.scratch)
    }
}
