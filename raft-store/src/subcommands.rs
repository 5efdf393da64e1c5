//! Subcommands that work on the data of a stopped member.

use std::{io::Write, path::PathBuf};

use crate::flags::Urls;
use anyhow::ensure;
use clap::{Args, Subcommand};
use raft_store::{Cluster, Repair, Restore, RevisionBump};

#[derive(Subcommand, Debug)]
pub enum StoreCommand {
    /// Create a data directory from a snapshot or from etcd data; run this on each member of a new cluster
    Restore(RestoreFlags),
    /// Write a snapshot that `etcdutl snapshot restore` accepts
    Export(ExportFlags),
    /// Truncate the corrupt log of a single-member cluster; without --yes, only print what would be lost
    Repair(RepairFlags),
}

#[derive(Args, Debug)]
pub struct ExportFlags {
    /// Path to a snapshot of this store or to the data directory of a stopped member
    source: PathBuf,
    /// Snapshot file to create
    #[arg(long, value_name = "FILE")]
    to: PathBuf,
}

#[derive(Args, Debug)]
pub struct RepairFlags {
    /// Data directory of the member
    #[arg(long, default_value = "default.etcd")]
    data_dir: PathBuf,
    /// Truncate the log
    #[arg(long)]
    yes: bool,
}

/// The flags of `etcdutl snapshot restore`.
#[derive(Args, Debug)]
pub struct RestoreFlags {
    /// Path to a file written by `etcdctl snapshot save` (from this store or etcd) or to the data directory of a
    /// stopped etcd member
    snapshot: PathBuf,
    /// Name of this member
    #[arg(long, default_value = "default")]
    name: String,
    /// Data directory to create; defaults to <name>.etcd
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// Members of the new cluster; must be the same on all members
    #[arg(long, default_value = "default=http://localhost:2380")]
    initial_cluster: String,
    /// Token that distinguishes clusters whose members have the same URLs
    #[arg(long, default_value = "etcd-cluster")]
    initial_cluster_token: String,
    /// Peer URLs to advertise to other members
    #[arg(long, default_value = "http://localhost:2380")]
    initial_advertise_peer_urls: Urls,
    /// Accept a file with a missing or incorrect checksum
    #[arg(long)]
    skip_hash_check: bool,
    /// Increase the revision by this amount so that clients never see a revision twice
    #[arg(long, default_value_t = 0)]
    bump_revision: u64,
    /// Mark all revisions up to the bumped revision as compacted, so that clients restart their watches and refresh
    /// their caches; required with --bump-revision
    #[arg(long)]
    mark_compacted: bool,
}

impl StoreCommand {
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        match self {
            StoreCommand::Restore(flags) => flags.run(out),
            StoreCommand::Export(ExportFlags { source, to }) => {
                let revision = raft_store::export_to_etcd(source, to)?;
                Ok(writeln!(out, "{} written: revision {revision}", to.display())?)
            }
            StoreCommand::Repair(flags) => flags.run(out),
        }
    }
}

impl RepairFlags {
    fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        let Some(repair) = Repair::inspect(&self.data_dir)? else {
            writeln!(out, "the log in {} is intact: there is nothing to repair", self.data_dir.display())?;
            return Ok(());
        };
        writeln!(out, "{repair}")?;
        if self.yes {
            let kept = repair.run()?;
            writeln!(out, "Done. The original log was saved in {}.", kept.display())?;
        } else {
            writeln!(out, "Nothing was changed. To truncate the log and discard these entries, add --yes.")?;
        }
        Ok(())
    }
}

impl RestoreFlags {
    fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        ensure!(
            (self.bump_revision > 0) == self.mark_compacted,
            "--mark-compacted and --bump-revision must be used together: without a higher revision, there is nothing to compact; without compaction, watches would not detect the revision gap"
        );
        let data_dir = self.data_dir.clone().unwrap_or_else(|| PathBuf::from(format!("{}.etcd", self.name)));
        let restore = Restore {
            snapshot: self.snapshot.clone(),
            data_dir,
            name: self.name.clone(),
            cluster: Cluster::parse(&self.initial_cluster, &self.initial_cluster_token)?,
            advertise_peer_urls: self.initial_advertise_peer_urls.0.clone(),
            skip_checksum: self.skip_hash_check,
            revision_bump: RevisionBump {
                bump_revision: i64::try_from(self.bump_revision)?,
                mark_compacted: self.mark_compacted,
            },
        };
        let restored = restore.run()?;
        writeln!(
            out,
            "{} restored: revision {}, member {:x} of cluster {:x}",
            restore.data_dir.display(),
            restored.revision,
            restored.member_id,
            restored.cluster_id
        )?;
        Ok(())
    }
}
