//! The way back to etcd: a snapshot in its format, from one of this store or from a stopped member.

use std::{fs::DirBuilder, io, os::unix::fs::DirBuilderExt, path::Path};

use anyhow::{Context, ensure};
use files::{Draft, Durability};
use proto::forestay::raft::v1::Position;

use super::StoppedMember;
use crate::{
    consensus,
    engine::{Checkpoint, Checksum, Memory, Rocks, TempDir, Tuning, View, open_snapshot_file},
    etcd_files,
    state_machine::{MACHINE_VERSION, layout},
};

/// Creates the file `to`, completely or not at all. Returns its revision. Blocks.
///
/// # Errors
/// The source is damaged or in use, the file exists, or the disk is full.
pub fn export_to_etcd(source: &Path, to: &Path) -> anyhow::Result<i64> {
    ensure!(
        !to.exists(),
        "the --to file {} already exists: choose another name, or move the existing file",
        to.display()
    );
    let name = to.file_name().with_context(|| format!("the --to path {} does not end in a file name", to.display()))?;
    let path = to.with_file_name(format!(".{}.exporting-{}", name.to_string_lossy(), std::process::id()));
    DirBuilder::new()
        .mode(0o700)
        .create(&path)
        .with_context(|| format!("cannot create a directory next to {}", to.display()))?;
    let staging = TempDir { path };
    let mut draft = Draft::create_unique(to, 0o600)?;
    let write = |view: &dyn View, position: &Position| etcd_files::export(view, position, draft.file());
    let revision = if source.is_dir() {
        StoppedMember::open(source).and_then(|member| member.read(write))
    } else {
        read_snapshot(source, &staging.path.join("state"), write)
    };
    let revision = revision.with_context(|| format!("export {}", source.display()))?;
    draft.commit(Durability::Durable).with_context(|| format!("create {}", to.display()))?;
    Ok(revision)
}

fn read_snapshot<T>(
    path: &Path,
    scratch: &Path,
    read: impl FnOnce(&dyn View, &Position) -> io::Result<T>,
) -> anyhow::Result<T> {
    ensure!(!etcd_files::is_of_etcd(path), "the source is already an etcd snapshot");
    let with_position = |view: &dyn View| {
        let position = consensus::check_version(layout::read_position(view)?, MACHINE_VERSION)?;
        read(view, &position)
    };
    Ok(match open_snapshot_file(path, scratch, Checksum::Required)?.copy {
        Checkpoint::Rows(rows) => with_position(&Memory::from_rows(rows))?,
        Checkpoint::Files(dir) => {
            let state = Rocks::open(&dir.path, &Tuning::state()).map_err(io::Error::other)?;
            let found = with_position(&state);
            // Also after an error: RocksDB crashes if the process exits while it works.
            state.close();
            found?
        }
    })
}
