//! The renames that hand a volume to another node. Each is durable, and can be repeated.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use files::disk_use::disk_use;
use objects::volume::{
    local,
    moves::{Stage, fence_of},
};
use tokio::sync::Mutex;
use tracing::warn;
use volume_image::Image;

use super::{
    VolumeData,
    directories::{Directory, is_volume, rename},
    images,
    in_use::check_unused,
    reconcile::{check_removable, mark_purged},
    stranded::other_root,
};

/// Held from reading a fence until the rename, so that a delayed seal cannot follow its own rollback.
static TURN: Mutex<()> = Mutex::const_new(());

/// The operations of `VolumeMoveRequest` with the same names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handover {
    Seal,
    Unseal,
    Retire,
    Install,
    Discard,
    RecoverStranded,
}

/// The target has lost its disk, or the move's record was restored after the files had left.
#[derive(Debug, thiserror::Error)]
#[error("the copy of {0} is missing")]
pub struct CopyMissing(String);

impl VolumeData {
    /// The caller has validated `names` and `id`.
    pub async fn hand_over(&self, step: Handover, names: Vec<String>, id: String) -> Result<()> {
        let turn = TURN.lock().await;
        if step == Handover::Seal {
            let mut fenced = self.volumes().await?;
            fenced.retain(|volume| fence_of(volume) == Some(id.as_str()));
            let is_fenced = |name: &String| fenced.iter().any(|volume| local::directory(volume) == Some(name.as_str()));
            ensure!(names.iter().all(is_fenced), "a PersistentVolume was changed during the move");
        }
        self.locked(move |root| names.iter().try_for_each(|name| apply(root, step, name, &id))).await?;
        drop(turn);
        if step == Handover::Discard {
            self.remove_expired().await?;
        }
        Ok(())
    }

    /// The space that a volume needs on another node. Fails if it cannot be moved. Blocks.
    ///
    /// `capacity_bytes` is that of its image there, or 0 for a directory.
    pub fn measure(&self, name: &str, capacity_bytes: u64) -> Result<u64> {
        let path = self.root.join(name);
        ensure!(is_volume(&path), "{} is missing: run `stay doctor`", path.display());
        check_removable(&path)?;
        let used = disk_use(&images::files_of(&path)?)?;
        // An estimate that spares the pods a restart. The copy into the image is the exact check.
        let needed = used.bytes.saturating_add(used.bytes / 20);
        ensure!(
            capacity_bytes == 0 || path.is_file() || needed <= volume_image::file_bytes(capacity_bytes),
            "the files of {name} do not fit into {} MiB: they need more than {} MiB. Delete some, or increase the claim's request",
            capacity_bytes >> 20,
            needed >> 20
        );
        // The files arrive as a directory, and are then copied into a new image.
        Ok(used.bytes.saturating_add(capacity_bytes))
    }
}

fn apply(root: &Path, step: Handover, name: &str, id: &str) -> Result<()> {
    let (live, staged) = (root.join(name), |stage: Stage| root.join(stage.name(name, id)));
    let (sealed, incoming) = (staged(Stage::Moving), staged(Stage::Incoming));
    // A restored store can repeat an id.
    let vacant = |stage: Stage| -> PathBuf {
        let other = format!("{:016x}", rand::random::<u64>());
        root.join(stage.name(name, if staged(stage).exists() { other.as_str() } else { id }))
    };
    let put_in_place = |from: &Path| -> Result<()> {
        if live.try_exists()? {
            rename_unused(&live, &vacant(Stage::Replaced))?;
        }
        Ok(rename(from, &live)?)
    };
    match step {
        Handover::Seal if live.try_exists()? || !sealed.try_exists()? => rename_unused(&live, &sealed)?,
        Handover::Unseal if sealed.try_exists()? => put_in_place(&sealed)?,
        Handover::Retire if sealed.try_exists()? => {
            if let Err(error) = images::detach(&sealed) {
                warn!(%error, volume = name, "cannot unmount the old copy of a volume");
            }
            rename(&sealed, &vacant(Stage::Moved))?;
        }
        Handover::Install if incoming.try_exists()? => put_in_place(&incoming)?,
        Handover::Install => ensure!(live.try_exists()?, CopyMissing(name.to_owned())),
        Handover::Discard if incoming.try_exists()? => {
            mark_purged(root, &Directory::in_place(&Stage::Incoming.name(name, id)))?;
        }
        Handover::RecoverStranded => {
            let other = other_root(root).context("this node has no stranded volumes")?;
            std::fs::create_dir_all(root)?;
            rename_unused(&other.join(name), &staged(Stage::Found))?;
        }
        Handover::Seal | Handover::Unseal | Handover::Retire | Handover::Discard => {}
    }
    // An earlier process may have been killed between its rename and its sync.
    if root.exists() {
        files::sync_directory(root)?;
    }
    Ok(())
}

fn rename_unused(from: &Path, to: &Path) -> Result<()> {
    check_removable(from)?;
    let mounted = Image::at(from).and_then(|image| image.files());
    check_unused(mounted.as_deref().unwrap_or(from))?;
    rename(from, to).with_context(|| format!("cannot move {} to {}", from.display(), to.display()))
}

#[cfg(test)]
mod tests {
    use super::{
        Handover::{Discard, Install, Retire, Seal, Unseal},
        *,
    };

    /// Applies each step twice, and lists the directories.
    fn after(directories: &[&str], steps: &[Handover]) -> Vec<String> {
        let root = tempfile::tempdir().unwrap();
        directories.iter().for_each(|name| std::fs::create_dir(root.path().join(name)).unwrap());
        for step in steps.iter().flat_map(|step| [*step; 2]) {
            apply(root.path(), step, "v", "1").unwrap();
        }
        crate::volume_data::list(root.path()).unwrap().into_iter().map(|found| found.name).collect()
    }

    #[test]
    fn retired_source_never_returns() {
        assert_eq!(after(&["v"], &[Seal, Unseal]), ["v"]);
        assert_eq!(after(&["v"], &[Seal, Retire, Unseal]), ["v.moved-1"]);
    }

    #[test]
    fn repeated_id_neither_reuses_nor_replaces_older_files() {
        assert_eq!(after(&["v", "v.moved-1"], &[Seal, Retire]).len(), 2);
        let root = tempfile::tempdir().unwrap();
        assert!(apply(root.path(), Install, "v", "1").unwrap_err().is::<CopyMissing>());
        for path in ["v/new", "v.moving-1/old"] {
            std::fs::create_dir_all(root.path().join(path)).unwrap();
        }
        assert!(apply(root.path(), Seal, "v", "1").is_err());
    }

    #[test]
    fn target_keeps_its_earlier_copy() {
        assert_eq!(after(&["v", "v.incoming-1"], &[Install, Discard]), ["v", "v.replaced-1"]);
        assert_eq!(after(&["v", "v.incoming-1"], &[Discard]), ["v"]);
    }
}
