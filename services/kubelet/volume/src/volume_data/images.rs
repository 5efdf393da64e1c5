//! Volumes whose entry is an image file instead of a directory. All functions block.
//!
//! Every image begins as a directory: an empty one, or one from a move, a backup or an adoption. [`convert`] replaces it.

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail, ensure};
use files::{
    disk_use::{FileUse, disk_use},
    file_tree,
};
use kubelet_host::machine_info::DiskSpace;
use objects::volume::{Layout, moves::Stage};
use parking_lot::{Condvar, Mutex};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use tracing::warn;
use volume_image::{FILES, Image, file_bytes};

use super::{
    copy::{Pass, Receiver, Sender},
    directories::{is_valid_name, names, rename},
    in_use::check_unused,
    reconcile::{DISK, check_removable},
};

pub use volume_image::{missing_replica_requirement, missing_requirement};

/// Holds unfinished images, and the directories that finished ones have replaced. Neither is a last copy.
const DRAFTS: &str = ".drafts";

static REPLACING: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
static REPLACED: Condvar = Condvar::new();

/// The exclusive right to replace an entry.
pub(super) struct Turn(PathBuf);

impl Turn {
    pub(super) fn take(entry: &Path) -> Self {
        let mut replacing = REPLACING.lock();
        while !replacing.insert(entry.to_owned()) {
            REPLACED.wait(&mut replacing);
        }
        Self(entry.to_owned())
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        REPLACING.lock().remove(&self.0);
        REPLACED.notify_all();
    }
}

/// The size of a volume, and what its image must leave free on the disk.
#[derive(Clone, Copy, Debug)]
pub struct Reservation {
    pub capacity_bytes: u64,
    pub headroom_bytes: u64,
}

/// The directory of the files of any entry. An image is mounted if needed, and stays mounted.
pub fn files_of(entry: &Path) -> io::Result<PathBuf> {
    Image::at(entry).map_or_else(|| Ok(entry.to_owned()), |image| image.mount())
}

/// Like [`files_of`], for a pod. First gives the entry the layout and size of its PersistentVolume.
pub fn prepare(entry: &Path, layout: Layout, reservation: Reservation) -> Result<PathBuf> {
    if let Some(image) = Image::at(entry).filter(|_| layout != Layout::Replicated) {
        image.erase_replica_metadata()?;
    }
    match layout {
        Layout::Directory => Ok(files_of(entry)?),
        Layout::Sized => {
            let image = convert(entry, reservation)?;
            // An adopted image can be smaller than its volume.
            if image.capacity()? < reservation.capacity_bytes
                && let Err(error) = grow(entry, reservation)
            {
                warn!(error = format!("{error:#}"), image = %entry.display(), "cannot expand a volume");
            }
            Ok(image.mount()?)
        }
        Layout::Replicated => bail!("a replicated volume can be mounted only through its replica"),
    }
}

/// Makes an entry an unmounted image of this size, from which replication can start.
pub(crate) fn prepare_first_copy(entry: &Path, reservation: Reservation) -> Result<()> {
    let image = convert(entry, reservation)?;
    let capacity = image.capacity()?;
    // The second copy gets the volume's size, and must hold the whole file system.
    ensure!(
        file_bytes(capacity) <= file_bytes(reservation.capacity_bytes),
        "the volume's image is larger than its claim: increase the claim's request to {}Mi",
        capacity >> 20
    );
    if capacity < reservation.capacity_bytes {
        image.erase_replica_metadata()?;
        grow(entry, reservation)?;
    }
    if image.files().is_some() {
        image.detach()?;
    }
    Ok(())
}

/// Puts a blank image in place. Whatever was there becomes an orphan, because it may have writes that no other copy has.
pub(crate) fn allocate_second_copy(entry: &Path, reservation: Reservation) -> io::Result<()> {
    let (_turn, Reservation { capacity_bytes, headroom_bytes }) = (Turn::take(entry), reservation);
    if let Some(image) = Image::at(entry)
        && image.is_blank()?
    {
        return image.extend(capacity_bytes, headroom_bytes).map(drop);
    }
    let name = entry.file_name().unwrap_or_default();
    if entry.exists() {
        detach(entry)?;
        let seconds = process_runtime::clock::system().now().as_second();
        let orphan = entry.with_file_name(format!("{}.{seconds}", name.display()));
        let _disk = DISK.lock();
        rename(entry, &orphan)?;
        warn!(orphan = %orphan.display(), "kept a former copy of a volume; delete it with `stay volume purge`");
    }
    DirBuilder::new().recursive(true).mode(0o700).create(entry.with_file_name(DRAFTS))?;
    let draft = entry.with_file_name(DRAFTS).join(name);
    remove_draft(&draft)?;
    Image::allocate(&draft, capacity_bytes, headroom_bytes)?;
    let _disk = DISK.lock();
    rename(&draft, entry)
}

/// Grows an image and its file system while pods use it.
pub fn grow(entry: &Path, reservation: Reservation) -> Result<()> {
    let image = Image::at(entry).with_context(|| format!("{} is missing: run `stay doctor`", entry.display()))?;
    if image.is_replica()? {
        bail!("a replicated volume cannot be expanded on one node alone");
    }
    image.mount()?;
    let device = image.extend(reservation.capacity_bytes, reservation.headroom_bytes)?;
    Ok(image.grow_file_system(&device)?)
}

/// Atomically replaces an unused directory with an unmounted image of its files. Returns an existing image unchanged.
pub fn convert(entry: &Path, reservation: Reservation) -> Result<Image> {
    let _turn = Turn::take(entry);
    if let Some(image) = Image::at(entry) {
        return Ok(image);
    }
    if let Some(missing) = missing_requirement() {
        bail!("this node does not support sized volumes: install {missing}");
    }
    check_removable(entry)?;
    check_unused(entry)?;
    DirBuilder::new().recursive(true).mode(0o700).create(entry.with_file_name(DRAFTS))?;
    let draft = entry.with_file_name(DRAFTS).join(entry.file_name().unwrap_or_default());
    remove_draft(&draft)?;
    let replaced = replace(entry, &draft, reservation);
    let removed = remove_draft(&draft);
    replaced?;
    removed?;
    Image::at(entry).context("the volume was moved while its image was being created")
}

fn replace(entry: &Path, draft: &Path, reservation: Reservation) -> Result<()> {
    let inode = fs::metadata(entry)?.ino();
    let image = Image::create(draft, reservation.capacity_bytes, reservation.headroom_bytes)?;
    image.mount()?;
    copy_files(entry, &image.mount_point())
        .context("cannot copy the volume's files into its image (if they do not fit, increase the claim's request)")?;
    image.detach()?;
    image.renew_reservation()?;
    check_unused(entry)?;
    let _disk = DISK.lock();
    ensure!(fs::metadata(entry)?.ino() == inode, "the volume was replaced while its image was being created");
    renameat_with(CWD, draft, CWD, entry, RenameFlags::EXCHANGE)?;
    Ok(files::sync_parent(entry)?)
}

fn copy_files(directory: &Path, file_system: &Path) -> Result<()> {
    const ID: &str = "0";
    let (mut receiver, sources) = (Receiver::new(file_system)?, [(FILES, directory.to_owned())]);
    let last = Sender::default().read(&sources, Pass::Final, &mut |batch| receiver.write(batch.changes))?;
    receiver.write(last.changes)?;
    receiver.complete(&[FILES.to_owned()], ID)?;
    Ok(rename(&file_system.join(Stage::Incoming.name(FILES, ID)), &file_system.join(FILES))?)
}

fn remove_draft(draft: &Path) -> io::Result<()> {
    detach(draft)?;
    // The exchange must be durable before the replaced files are deleted.
    files::sync_parent(draft)?;
    file_tree::remove(draft)
}

/// Unmounts an entry if it is an image. Fails if a container uses it.
pub(super) fn detach(entry: &Path) -> io::Result<()> {
    Image::at(entry).map_or(Ok(()), |image| image.detach())
}

pub(super) fn detach_all(root: &Path) -> io::Result<()> {
    for directory in [root.to_owned(), root.join(DRAFTS)].iter().filter(|directory| directory.is_dir()) {
        names(directory)?.iter().try_for_each(|name| detach(&directory.join(name)))?;
    }
    Ok(())
}

/// Removes the snapshots and drafts that a crash has left. It needs no API server, because a volume may be suspended.
pub fn recover(root: &Path) {
    let entries =
        |directory: &Path| names(directory).unwrap_or_default().into_iter().filter(|name| is_valid_name(name));
    for name in entries(root) {
        if let Some(Err(error)) = Image::at(&root.join(&name)).map(|image| image.recover()) {
            warn!(%error, volume = name, "cannot remove a snapshot");
        }
    }
    let drafts = root.join(DRAFTS);
    for name in entries(&drafts) {
        let _turn = Turn::take(&root.join(&name));
        if let Err(error) = remove_draft(&drafts.join(&name)) {
            warn!(%error, volume = name, "cannot remove an unfinished image");
        }
    }
}

/// The usage of any entry. An image that is not mounted counts in full.
pub(super) fn usage(entry: &Path) -> io::Result<FileUse> {
    match Image::at(entry).and_then(|image| DiskSpace::of(&image.files()?)) {
        Some(space) => Ok(FileUse { bytes: space.used_bytes, inodes: space.inodes.saturating_sub(space.inodes_free) }),
        None => disk_use(entry),
    }
}
