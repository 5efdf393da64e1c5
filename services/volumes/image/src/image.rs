//! One image and its devices.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use nix::mount::MsFlags;
use rustix::fs::{XattrFlags, fremovexattr, fsetxattr, getxattr};
use tracing::warn;

use crate::{
    ext4,
    loop_device::{self, is_held},
    mapper::{self, Mapping},
    reservation::{self, file_bytes},
    teardown,
    tool::failed,
};

/// The directory of the file system that holds the volume's files. It keeps `lost+found` out of their way.
pub const FILES: &str = "data";
pub(crate) const SNAPSHOTS: &str = ".snapshots";

/// DRBD's superblock is the last block of its backing device.
const SUPERBLOCK_BYTES: u64 = 4096;
const DEVICE_UUID_OFFSET: u64 = 40;
const MAGIC_OFFSET: u64 = 60;
/// The fourth byte depends on the version.
const MAGIC: [u8; 3] = [0x83, 0x74, 0x02];
/// In the last byte of the flags, which precede the magic number.
const CONSISTENT: u8 = 1;
/// An extended attribute. Its value is the copy's id, so new metadata invalidates it.
const FINAL: &str = "trusted.forestay.final";

/// An image file. Operations on one image take turns. Dropping the value changes nothing.
#[derive(Clone, Debug)]
pub struct Image {
    pub(crate) path: PathBuf,
    inode: u64,
}

impl Image {
    /// None unless `path` is a regular file with the length of an image.
    pub fn at(path: &Path) -> Option<Self> {
        let found = fs::symlink_metadata(path).ok()?;
        let is_image = found.is_file() && reservation::is_image_length(found.len());
        is_image.then(|| Self { path: path.to_owned(), inode: found.ino() })
    }

    /// Creates an image of zeros, if `headroom` bytes of the disk stay free. Use a temporary path until it has content.
    pub fn allocate(path: &Path, capacity: u64, headroom: u64) -> io::Result<Self> {
        let file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
        if let Err(error) = reservation::extend(path, file_bytes(capacity), headroom) {
            fs::remove_file(path)?;
            return Err(error);
        }
        Ok(Self { path: path.to_owned(), inode: file.metadata()?.ino() })
    }

    /// Like [`Self::allocate`], with an empty file system. The caller creates [`FILES`] in it.
    pub fn create(path: &Path, capacity: u64, headroom: u64) -> io::Result<Self> {
        let image = Self::allocate(path, capacity, headroom)?;
        ext4::format(path, image.capacity()?)?;
        reservation::refill(path)?;
        Ok(image)
    }

    /// The bytes that the file system may take.
    pub fn capacity(&self) -> io::Result<u64> {
        Ok(reservation::capacity(fs::metadata(&self.path)?.len()))
    }

    pub fn mount_point(&self) -> PathBuf {
        self.companion(".mounts")
    }

    /// The directory of the volume's files, if the image is mounted.
    pub fn files(&self) -> Option<PathBuf> {
        ext4::is_mounted(&self.mount_point()).then(|| self.mount_point().join(FILES))
    }

    /// Finds or creates the backing device, which covers the whole image.
    pub fn attach(&self) -> io::Result<PathBuf> {
        let _turn = self.lock()?;
        self.backing_device()
    }

    /// Mounts the backing device, unless the image is mounted. Returns the directory of the files.
    ///
    /// # Errors
    /// Rejects an unmounted replica: it may be stale, and its peer would miss the writes.
    pub fn mount(&self) -> io::Result<PathBuf> {
        let _turn = self.lock()?;
        if let Some(files) = self.files() {
            return Ok(files);
        }
        if self.is_replica()? {
            return Err(io::Error::other("this copy of a replicated volume is not the primary: run `stay doctor`"));
        }
        self.check_and_mount(&self.backing_device()?)
    }

    /// Like [`Self::mount`], for a device on top of the backing device.
    pub fn mount_through(&self, device: &Path) -> io::Result<PathBuf> {
        let _turn = self.lock()?;
        self.files().map_or_else(|| self.check_and_mount(device), Ok)
    }

    /// Keeps the backing device. Bind mounts of the files keep the file system active.
    pub fn unmount(&self) -> io::Result<()> {
        let _turn = self.lock()?;
        ext4::unmount(&self.mount_point())
    }

    /// Unmounts the image and removes its devices. Required before it is deleted or moved to another directory.
    ///
    /// # Errors
    /// Returns an error if it is in use. It then stays mounted.
    pub fn detach(&self) -> io::Result<()> {
        let _turn = self.lock()?;
        self.discard_snapshot()?;
        let point = self.mount_point();
        let Some(lower) = loop_device::find(&self.path)? else { return ext4::unmount(&point) };
        let origin = Mapping::origin(&lower);
        let device = origin.device().unwrap_or_else(|| lower.clone());
        let is_direct = ext4::is_mounted(&point) && fs::metadata(&point)?.dev() == fs::metadata(&device)?.rdev();
        if is_direct {
            ext4::unmount(&point)?;
        }
        if loop_device::stays_held(&device) {
            if is_direct {
                ext4::mount(&device, &point, MsFlags::empty())?;
            }
            let message = format!("{} is in use by a container or by DRBD: stop its users", device.display());
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, message));
        }
        origin.remove()?;
        loop_device::detach(&lower)
    }

    /// Enlarges the file and the backing device, which it returns. Never shrinks them.
    pub fn extend(&self, capacity: u64, headroom: u64) -> io::Result<PathBuf> {
        let _turn = self.lock()?;
        self.discard_snapshot()?;
        reservation::extend(&self.path, file_bytes(capacity), headroom)?;
        loop_device::update_size(&loop_device::attach(&self.path)?)?;
        self.backing_device()
    }

    /// Grows the file system, which is mounted from `device`, to the image's capacity.
    pub fn grow_file_system(&self, device: &Path) -> io::Result<()> {
        let _turn = self.lock()?;
        if self.files().is_none() {
            return Err(io::Error::other("cannot grow a file system that is not mounted"));
        }
        ext4::grow(device, self.capacity()?).and(reservation::refill(&self.path))
    }

    /// Allocates the holes that a device on top has punched by writing zeros.
    pub fn renew_reservation(&self) -> io::Result<()> {
        reservation::refill(&self.path)
    }

    /// Resumes I/O and frees the space of a snapshot whose process has crashed.
    pub fn recover(&self) -> io::Result<()> {
        let _turn = self.lock()?;
        self.discard_snapshot()
    }

    /// Whether the image has DRBD's metadata.
    pub fn is_replica(&self) -> io::Result<bool> {
        let (file, mut magic) = (File::open(&self.path)?, [0_u8; 3]);
        file.read_exact_at(&mut magic, file.metadata()?.len().saturating_sub(SUPERBLOCK_BYTES) + MAGIC_OFFSET)?;
        Ok(magic == MAGIC)
    }

    /// The identity in DRBD's metadata. None until the image is labeled as a copy.
    pub fn copy_id(&self) -> io::Result<Option<u64>> {
        let (file, mut id) = (File::open(&self.path)?, [0_u8; 8]);
        file.read_exact_at(&mut id, file.metadata()?.len().saturating_sub(SUPERBLOCK_BYTES) + DEVICE_UUID_OFFSET)?;
        let id = u64::from_be_bytes(id);
        Ok((id != 0 && self.is_replica()?).then_some(id))
    }

    /// Whether this copy had every acknowledged write when its volume was deleted.
    pub fn is_final(&self) -> io::Result<bool> {
        let mut id = [0_u8; 8];
        let is_marked = getxattr(self.path.as_path(), FINAL, &mut id).is_ok();
        Ok(is_marked && self.copy_id()? == Some(u64::from_be_bytes(id)))
    }

    /// Sets [`Self::is_final`] durably. Does nothing to a plain image.
    pub fn set_final(&self, is_final: bool) -> io::Result<()> {
        let file = File::open(&self.path)?;
        match (self.copy_id()?, self.is_final()?, is_final) {
            (Some(id), false, true) => fsetxattr(&file, FINAL, &id.to_be_bytes(), XattrFlags::empty())?,
            (_, true, false) => fremovexattr(&file, FINAL)?,
            _ => return Ok(()),
        }
        file.sync_all()
    }

    /// Turns a former replica into a plain image. Does nothing to other images.
    ///
    /// # Errors
    /// Returns an error if DRBD still uses the image, or its last resync did not finish.
    pub fn erase_replica_metadata(&self) -> io::Result<()> {
        if !self.is_replica()? {
            return Ok(());
        }
        self.detach()?;
        let _turn = self.lock()?;
        let (file, mut flags) = (File::options().read(true).write(true).open(&self.path)?, [0_u8]);
        let magic = file.metadata()?.len().saturating_sub(SUPERBLOCK_BYTES) + MAGIC_OFFSET;
        file.read_exact_at(&mut flags, magic - 1)?;
        if flags[0] & CONSISTENT == 0 {
            return Err(io::Error::other("this copy's resync did not finish: use the other copy or a backup"));
        }
        file.write_all_at(&[0; 4], magic)?;
        file.sync_all()
    }

    /// Whether no file system has been written to the image.
    pub fn is_blank(&self) -> io::Result<bool> {
        let mut start = vec![0_u8; 1 << 20];
        File::open(&self.path)?.read_exact_at(&mut start, 0)?;
        Ok(start.iter().all(|byte| *byte == 0))
    }

    /// A path beside the image that does not change when the image is renamed.
    pub(crate) fn companion(&self, directory: &str) -> PathBuf {
        self.path.with_file_name(directory).join(self.inode.to_string())
    }

    pub(crate) fn lock(&self) -> io::Result<File> {
        let file = File::open(&self.path).map_err(|error| failed(&format!("open {}", self.path.display()), error))?;
        file.lock()?;
        if fs::symlink_metadata(&self.path)?.ino() != self.inode {
            return Err(io::Error::other(format!("{} was replaced: try again", self.path.display())));
        }
        Ok(file)
    }

    pub(crate) fn discard_snapshot(&self) -> io::Result<()> {
        teardown::discard(&self.path, &self.companion(SNAPSHOTS))
    }

    fn backing_device(&self) -> io::Result<PathBuf> {
        let lower = loop_device::attach(&self.path)?;
        let origin = Mapping::origin(&lower);
        let needs_table = match origin.device() {
            Some(device) => loop_device::sectors(&device)? != loop_device::sectors(&lower)?,
            None => mapper::is_available() && !is_held(&lower),
        };
        if needs_table {
            origin.set_linear(&lower)?;
        }
        Ok(origin.device().unwrap_or(lower))
    }

    fn check_and_mount(&self, device: &Path) -> io::Result<PathBuf> {
        if !is_held(device) {
            ext4::check(device)?;
        }
        // The files stay accessible on a full disk.
        if let Err(error) = self.renew_reservation() {
            warn!(%error, image = %self.path.display(), "a volume's space may not be fully reserved");
        }
        ext4::mount(device, &self.mount_point(), MsFlags::empty())?;
        Ok(self.mount_point().join(FILES))
    }
}
