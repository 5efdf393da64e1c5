//! Restore: creates a data directory from a snapshot file, or from the data of etcd, with the same keys and revisions and new members.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, bail, ensure};
use prost::Message;
use proto::forestay::raft::v1::{Identity, Peer};

use super::{Cluster, export::members_at, identity};
use crate::{
    consensus,
    engine::{Checksum, DataDir, Durability, Engine, RocksDataDir, TempDir, Tuning, View, open_snapshot_file},
    etcd_files,
    state_machine::{self, RevisionBump, layout},
};

/// The options of `raft-store restore`. Each member of the new cluster restores the same file.
#[derive(Clone, Debug)]
pub struct Restore {
    /// A snapshot of this store or of etcd, or the data directory of a stopped etcd.
    pub snapshot: PathBuf,
    /// Must be missing or empty.
    pub data_dir: PathBuf,
    pub name: String,
    pub cluster: Cluster,
    pub advertise_peer_urls: Vec<String>,
    /// For a file that was copied without its checksum.
    pub skip_checksum: bool,
    pub revision_bump: RevisionBump,
}

/// The result.
#[derive(Clone, Debug, PartialEq)]
pub struct Restored {
    pub cluster_id: u64,
    pub member_id: u64,
    pub revision: i64,
    /// The members of the cluster that the snapshot is from.
    pub former_members: Vec<Peer>,
}

impl Restore {
    /// Creates the data directory, completely or not at all.
    ///
    /// # Errors
    /// The file is damaged, the directory is in use, or the flags contradict each other.
    pub fn run(&self) -> anyhow::Result<Restored> {
        self.run_at_least(0)
    }

    /// Like [`Restore::run`], with a larger bump where the revision would be below `revision_min`.
    ///
    /// # Errors
    /// As [`Restore::run`].
    pub fn run_at_least(&self, revision_min: i64) -> anyhow::Result<Restored> {
        self.cluster.check_member(&self.name, &self.advertise_peer_urls)?;
        let target = &self.data_dir;
        if target.exists() {
            let mut entries = fs::read_dir(target).with_context(|| format!("list {}", target.display()))?;
            ensure!(
                entries.next().is_none(),
                "the data directory {} exists and is not empty: use another --data-dir, or move the existing directory",
                target.display()
            );
        }
        let parent = match target.parent() {
            Some(parent) if parent != Path::new("") => parent.to_owned(),
            _ => PathBuf::from("."),
        };
        let Some(name) = target.file_name() else {
            bail!("the --data-dir path {} does not end in a directory name", target.display())
        };
        fs::create_dir_all(&parent).with_context(|| format!("create {}", parent.display()))?;
        let path = parent.join(format!(".{}.restoring-{}", name.to_string_lossy(), std::process::id()));
        // Removed unless it is renamed below.
        let staging = TempDir { path };
        let restored = self.fill(&staging.path, revision_min)?;
        fs::rename(&staging.path, target)
            .with_context(|| format!("cannot rename the restored data directory to {}", target.display()))?;
        fs::File::open(&parent)?.sync_all()?;
        Ok(restored)
    }

    fn fill(&self, dir: &Path, revision_min: i64) -> anyhow::Result<Restored> {
        fs::create_dir(dir).with_context(|| format!("create {}", dir.display()))?;
        let checksum = if self.skip_checksum { Checksum::Skipped } else { Checksum::Required };
        let place = || format!("cannot read the snapshot {}", self.snapshot.display());
        let own = (!etcd_files::is_of_etcd(&self.snapshot))
            .then(|| open_snapshot_file(&self.snapshot, &dir.join("arriving-0"), checksum).with_context(place))
            .transpose()?;
        let data_dir = RocksDataDir::open(dir, &Tuning::state()).context("cannot create the data directory")?;
        let filled = match own {
            Some(opened) => {
                let installed = data_dir.install(opened.copy).context("cannot open the state stored in the snapshot");
                installed.map(|_| opened.checksum)
            }
            None => etcd_files::import(&self.snapshot, checksum, &*data_dir.state())
                .with_context(|| format!("cannot read etcd's data in {}", self.snapshot.display())),
        };
        let restored = filled.and_then(|checksum| {
            let identity = identity::initial_identity(&self.cluster, &self.name, &checksum)?;
            self.write_identity(&data_dir, &*data_dir.state(), &identity, revision_min)
        });
        // Also after an error: RocksDB crashes if the process exits while it works.
        data_dir.close();
        restored
    }

    fn write_identity(
        &self,
        data_dir: &RocksDataDir,
        state: &dyn Engine,
        identity: &Identity,
        revision_min: i64,
    ) -> anyhow::Result<Restored> {
        let position =
            consensus::check_version(layout::read_position(state as &dyn View)?, state_machine::MACHINE_VERSION)?;
        let beginning = consensus::write_initial_log(&*data_dir.log(), identity.member_id, self.cluster.peers())
            .context("cannot create the raft log")?;
        let former_members = members_at(&position).into_iter().map(|(_, peer)| peer).collect();
        let bump_revision = self.revision_bump.bump_revision.max(revision_min.saturating_sub(position.revision));
        let bump = RevisionBump { bump_revision, ..self.revision_bump };
        let (batch, position) = state_machine::restored_state(state as &dyn View, position, beginning, bump)?;
        state.write(batch, Durability::Synced).context("cannot write the cluster membership to the state")?;
        data_dir.set_identity(identity.encode_to_vec().into()).context("cannot write the IDENTITY file")?;
        Ok(Restored {
            cluster_id: identity.cluster_id,
            member_id: identity.member_id,
            revision: position.revision,
            former_members,
        })
    }
}
