//! The snapshots that backups are reading. Taking, reading and dropping one blocks.

use std::{
    collections::BTreeMap,
    io::{self, Write},
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use files::file_tree::archive;
use parking_lot::Mutex;
use volume_image::{Image, Snapshot};

use super::images::files_of;

/// A snapshot has room for changes to a fifth of its largest volume, or to this much of a small one.
const CHANGES_BYTES_MIN: u64 = 256 << 20;

static OPEN: Mutex<BTreeMap<String, Weak<OpenSnapshot>>> = Mutex::new(BTreeMap::new());

pub struct OpenSnapshot {
    pub id: String,
    entries: Vec<PathBuf>,
    snapshot: Snapshot,
}

impl OpenSnapshot {
    /// Fails with `ResourceBusy` if an entry already has a snapshot.
    pub fn take(mut entries: Vec<PathBuf>, headroom_bytes: u64) -> io::Result<Arc<Self>> {
        // In a fixed order, so that one of two concurrent backups succeeds.
        entries.sort();
        entries.dedup();
        let (mut images, mut largest) = (Vec::new(), 0_u64);
        for entry in &entries {
            let image = Image::at(entry).ok_or_else(|| io::Error::other("a volume has no image yet"))?;
            files_of(entry)?;
            largest = largest.max(image.capacity()?);
            images.push(image);
        }
        let snapshot = Snapshot::take(&images, (largest / 5).max(CHANGES_BYTES_MIN).min(largest), headroom_bytes)?;
        let taken = Arc::new(Self { id: format!("{:016x}", rand::random::<u64>()), entries, snapshot });
        let mut open = OPEN.lock();
        open.retain(|_, other| other.strong_count() > 0);
        open.insert(taken.id.clone(), Arc::downgrade(&taken));
        Ok(taken)
    }
}

/// Writes the archive of `entry` as it was in the snapshot `id`.
pub fn pack(id: &str, entry: &Path, out: &mut dyn Write) -> io::Result<()> {
    let open = OPEN.lock().get(id).and_then(Weak::upgrade);
    let open = open.ok_or_else(|| io::Error::other("its snapshot no longer exists: try again"))?;
    let found = open.entries.iter().zip(open.snapshot.files()).find(|(member, _)| member.as_path() == entry);
    let (_, directory) = found.ok_or_else(|| io::Error::other("it is not part of the snapshot"))?;
    let packed = archive::pack(&directory, out);
    // An overflow also explains read errors.
    open.snapshot.verify().and(packed)
}
