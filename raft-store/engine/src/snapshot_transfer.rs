//! Snapshot transfer: a snapshot is sent to another member as a sequence of files with sizes and checksums.
//!
//! A received snapshot is kept separate from the state until it is complete and verified; then [`DataDir::install`]
//! replaces the state atomically. The received part survives a restart together with its manifest, so that the transfer
//! can be resumed. Damaged data is dropped.
//!
//! [`DataDir::install`]: super::DataDir::install

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Read, Seek, Write},
    path::{Component, Path, PathBuf},
    sync::Arc,
};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use crc32fast::Hasher;
use prost::Message;
use proto::forestay::raft::v1::{SnapshotFile, SnapshotMeta};

use super::{Checkpoint, TempDir};

/// The only file of a snapshot from memory.
pub(super) const ROWS: &str = "ROWS";

/// The manifest with its checksum, while the transfer is incomplete.
const ANNOUNCED: &str = "ANNOUNCED";

/// The manifest: names, sizes and checksums of the snapshot's files, in sending order.
///
/// # Errors
/// A file cannot be read.
pub fn manifest(checkpoint: &Checkpoint) -> io::Result<Vec<SnapshotFile>> {
    let dir = match checkpoint {
        Checkpoint::Rows(rows) => {
            let bytes = encode(rows);
            let crc32 = crc32fast::hash(&bytes);
            return Ok(vec![SnapshotFile { name: ROWS.to_owned(), size: bytes.len() as u64, crc32 }]);
        }
        Checkpoint::Files(dir) => dir,
    };
    let mut files = Vec::new();
    for entry in fs::read_dir(&dir.path)? {
        let entry = entry?;
        let mut hasher = Hasher::new();
        let size = io::copy(&mut fs::File::open(entry.path())?, &mut HashOnly(&mut hasher))?;
        let name = entry.file_name().to_string_lossy().into_owned();
        files.push(SnapshotFile { name, size, crc32: hasher.finalize() });
    }
    files.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(files)
}

/// Passes the snapshot's data from offset `from` on to `send`, in chunks, until `send` returns false.
///
/// # Errors
/// A file cannot be read.
pub fn send_chunks(
    checkpoint: &Checkpoint,
    files: &[SnapshotFile],
    mut from: u64,
    chunk_bytes: usize,
    send: &mut dyn FnMut(Bytes) -> bool,
) -> io::Result<()> {
    match checkpoint {
        Checkpoint::Rows(rows) => {
            let mut bytes = encode(rows);
            bytes.advance(usize::try_from(from).unwrap_or(usize::MAX).min(bytes.len()));
            while !bytes.is_empty() {
                if !send(bytes.split_to(chunk_bytes.min(bytes.len()))) {
                    return Ok(());
                }
            }
        }
        Checkpoint::Files(dir) => {
            for file in files {
                let skipped = from.min(file.size);
                from -= skipped;
                let mut open = fs::File::open(dir.path.join(&file.name))?;
                open.seek(io::SeekFrom::Start(skipped))?;
                let mut open = open.take(file.size - skipped);
                loop {
                    let mut chunk = Vec::with_capacity(chunk_bytes);
                    (&mut open).take(chunk_bytes as u64).read_to_end(&mut chunk)?;
                    if chunk.is_empty() {
                        break;
                    }
                    if !send(chunk.into()) {
                        return Ok(());
                    }
                }
            }
        }
    }
    Ok(())
}

/// Where a received snapshot is stored.
#[derive(Debug)]
pub enum SnapshotTarget {
    /// A directory that does not exist yet.
    Directory(PathBuf),
    Memory,
}

/// A snapshot that is being received.
#[derive(Debug)]
pub struct PartialSnapshot {
    files: std::vec::IntoIter<SnapshotFile>,
    /// The current file, its missing bytes and its checksum so far.
    open: Option<(SnapshotFile, u64, Hasher)>,
    received: u64,
    place: Sink,
}

#[derive(Debug)]
enum Sink {
    Directory { dir: TempDir, file: Option<fs::File> },
    Memory(BytesMut),
}

impl PartialSnapshot {
    /// # Errors
    /// An invalid file name, or the directory cannot be created.
    pub fn begin(new_snapshot_target: SnapshotTarget, announced: &SnapshotMeta) -> io::Result<PartialSnapshot> {
        if let Some(odd) = announced.files.iter().find(|file| !is_plain(&file.name) || file.name == ANNOUNCED) {
            return Err(invalid(format!("the snapshot contains an invalid file name: {:?}", odd.name)));
        }
        let place = match new_snapshot_target {
            SnapshotTarget::Directory(path) => {
                fs::create_dir(&path)?;
                let dir = TempDir { path };
                let announced = announced.encode_to_vec();
                let checksum = crc32fast::hash(&announced).to_be_bytes();
                fs::write(dir.path.join(ANNOUNCED), [checksum.as_slice(), announced.as_slice()].concat())?;
                Sink::Directory { dir, file: None }
            }
            SnapshotTarget::Memory => Sink::Memory(BytesMut::new()),
        };
        let mut partial =
            PartialSnapshot { files: announced.files.clone().into_iter(), open: None, received: 0, place };
        partial.next_file()?;
        Ok(partial)
    }

    /// Resumes a transfer from before a restart. All received data is verified again; damaged files are received again.
    /// `None` if there is no incomplete transfer at `path`.
    ///
    /// # Errors
    /// An I/O error.
    pub fn resume(path: PathBuf) -> io::Result<Option<(SnapshotMeta, PartialSnapshot)>> {
        let announced = match fs::read(path.join(ANNOUNCED)) {
            Ok(announced) => announced,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let whole = announced
            .split_first_chunk::<4>()
            .filter(|(crc32, rest)| u32::from_be_bytes(**crc32) == crc32fast::hash(rest));
        let Some(announced) = whole.and_then(|(_, rest)| SnapshotMeta::decode(rest).ok()) else { return Ok(None) };
        let mut files = announced.files.clone().into_iter();
        let mut received = 0;
        let mut begun = None;
        for file in files.by_ref() {
            let (size, hasher) = match fs::File::open(path.join(&file.name)) {
                Ok(mut found) => {
                    let mut hasher = Hasher::new();
                    (io::copy(&mut found, &mut HashOnly(&mut hasher))?, hasher)
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => (0, Hasher::new()),
                Err(error) => return Err(error),
            };
            if size == file.size && hasher.clone().finalize() == file.crc32 {
                received += size;
                continue;
            }
            // A shorter file may be correct so far; its checksum is verified at the end.
            let (size, hasher) = if size < file.size { (size, hasher) } else { (0, Hasher::new()) };
            let open = fs::OpenOptions::new().create(true).truncate(false).append(true).open(path.join(&file.name))?;
            open.set_len(size)?;
            received += size;
            let missing = file.size - size;
            begun = Some((open, (file, missing, hasher)));
            break;
        }
        let (file, open) = begun.unzip();
        let place = Sink::Directory { dir: TempDir { path }, file };
        Ok(Some((announced, PartialSnapshot { files, open, received, place })))
    }

    /// Keeps the received part for the next start.
    pub fn keep(self) {
        if let Sink::Directory { dir, .. } = self.place {
            dir.keep();
        }
    }

    /// Writes the next bytes, which may span several files.
    ///
    /// # Errors
    /// More data than announced, a wrong checksum, or an I/O error.
    pub fn write(&mut self, mut bytes: Bytes) -> io::Result<()> {
        while !bytes.is_empty() {
            let Some((_, missing, hasher)) = &mut self.open else {
                return Err(invalid(format!("the snapshot has {} extra bytes after its last file", bytes.len())));
            };
            let part = bytes.split_to(bytes.len().min(usize::try_from(*missing).unwrap_or(usize::MAX)));
            *missing -= part.len() as u64;
            self.received += part.len() as u64;
            hasher.update(&part);
            match &mut self.place {
                Sink::Directory { file: Some(file), .. } => file.write_all(&part)?,
                Sink::Directory { file: None, .. } => {
                    return Err(invalid("no snapshot file is open".to_owned()));
                }
                Sink::Memory(rows) => rows.extend_from_slice(&part),
            }
            if *missing == 0 {
                self.next_file()?;
            }
        }
        Ok(())
    }

    /// Number of received bytes.
    pub fn received(&self) -> u64 {
        self.received
    }

    pub fn is_complete(&self) -> bool {
        self.open.is_none()
    }

    /// The complete snapshot.
    ///
    /// # Errors
    /// Data is missing.
    pub fn finish(self) -> io::Result<Checkpoint> {
        if let Some((file, missing, _)) = self.open {
            return Err(invalid(format!("the snapshot ended {missing} bytes before the end of {}", file.name)));
        }
        Ok(match self.place {
            Sink::Directory { dir, .. } => {
                fs::remove_file(dir.path.join(ANNOUNCED))?;
                if dir.path.join(ROWS).exists() {
                    let rows = fs::read(dir.path.join(ROWS))?;
                    return Ok(Checkpoint::Rows(Arc::new(decode(rows.into())?)));
                }
                Checkpoint::Files(Arc::new(dir))
            }
            Sink::Memory(rows) => Checkpoint::Rows(Arc::new(decode(rows.freeze())?)),
        })
    }

    /// Verifies the current file and opens the next one that is not empty.
    fn next_file(&mut self) -> io::Result<()> {
        loop {
            if let Some((file, _, hasher)) = self.open.take() {
                let found = hasher.finalize();
                if found != file.crc32 {
                    return Err(invalid(format!(
                        "snapshot file {} was corrupted in transit: its checksum is {found:08x}, but {:08x} was expected",
                        file.name, file.crc32
                    )));
                }
            }
            let Some(next) = self.files.next() else { return Ok(()) };
            if let Sink::Directory { dir, file } = &mut self.place {
                *file = Some(fs::File::create(dir.path.join(&next.name))?);
            }
            let size = next.size;
            self.open = Some((next, size, Hasher::new()));
            if size > 0 {
                return Ok(());
            }
        }
    }
}

struct HashOnly<'a>(&'a mut Hasher);

impl Write for HashOnly<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether a file name has no path components.
pub(super) fn is_plain(name: &str) -> bool {
    let mut parts = Path::new(name).components();
    matches!(parts.next(), Some(Component::Normal(_))) && parts.next().is_none() && !name.contains('/')
}

pub(super) fn encode(rows: &BTreeMap<Bytes, Bytes>) -> Bytes {
    let size = rows.iter().map(|(key, value)| 8 + key.len() + value.len()).sum();
    let mut bytes = BytesMut::with_capacity(size);
    for part in rows.iter().flat_map(|(key, value)| [key, value]) {
        bytes.put_u32(part.len() as u32);
        bytes.put_slice(part);
    }
    bytes.freeze()
}

pub(super) fn decode(mut bytes: Bytes) -> io::Result<BTreeMap<Bytes, Bytes>> {
    let mut part = || -> io::Result<Option<Bytes>> {
        if bytes.is_empty() {
            return Ok(None);
        }
        let len = bytes.try_get_u32().map_err(|_| invalid("a snapshot row has a truncated length field".to_owned()))?;
        if bytes.len() < len as usize {
            return Err(invalid("a snapshot row is truncated".to_owned()));
        }
        Ok(Some(bytes.split_to(len as usize)))
    };
    let mut rows = BTreeMap::new();
    while let Some(key) = part()? {
        let value = part()?.ok_or_else(|| invalid("the last row of a snapshot has no value".to_owned()))?;
        rows.insert(key, value);
    }
    Ok(rows)
}

pub(super) fn invalid(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(dir: &Path) -> Checkpoint {
        let path = dir.join("source");
        fs::create_dir(&path).unwrap();
        fs::write(path.join("1.sst"), vec![7; 5_000]).unwrap();
        fs::write(path.join("CURRENT"), b"MANIFEST-1").unwrap();
        fs::write(path.join("EMPTY"), b"").unwrap();
        Checkpoint::Files(Arc::new(TempDir { path }))
    }

    fn sent(checkpoint: &Checkpoint) -> (Vec<SnapshotFile>, Vec<Bytes>) {
        let announced = manifest(checkpoint).unwrap();
        let mut chunks = Vec::new();
        send_chunks(checkpoint, &announced, 0, 999, &mut |chunk| {
            chunks.push(chunk);
            true
        })
        .unwrap();
        (announced, chunks)
    }

    fn all_of(files: &[SnapshotFile]) -> SnapshotMeta {
        SnapshotMeta { files: files.to_vec(), ..SnapshotMeta::default() }
    }

    /// As after a crash, or after a power failure that lost the end of the file.
    #[test]
    fn a_transfer_goes_on_in_the_next_life_of_the_receiver() {
        let dir = tempfile::tempdir().unwrap();
        let copy = files(dir.path());
        let announced = manifest(&copy).unwrap();
        for (stop, lost) in [(1, 0), (4_999, 0), (4_999, 100), (5_000, 0), (5_001, 1), (5_001, 0)] {
            let new_snapshot_target = dir.path().join(format!("in-{stop}-{lost}"));
            let mut partial =
                PartialSnapshot::begin(SnapshotTarget::Directory(new_snapshot_target.clone()), &all_of(&announced))
                    .unwrap();
            send_chunks(&copy, &announced, 0, 1, &mut |chunk| {
                partial.write(chunk).unwrap();
                partial.received() < stop
            })
            .unwrap();
            partial.keep();
            let last = new_snapshot_target.join(if stop > 5_000 { "CURRENT" } else { "1.sst" });
            let written = fs::metadata(&last).unwrap().len();
            fs::File::options().write(true).open(&last).unwrap().set_len(written - lost).unwrap();
            let (known, mut partial) = PartialSnapshot::resume(new_snapshot_target).unwrap().unwrap();
            assert_eq!((known, partial.received()), (all_of(&announced), stop - lost));
            send_chunks(&copy, &announced, partial.received(), 999, &mut |chunk| {
                partial.write(chunk).unwrap();
                true
            })
            .unwrap();
            assert_eq!(manifest(&partial.finish().unwrap()).unwrap(), announced, "left at {stop} less {lost}");
        }
    }

    #[test]
    fn files_that_a_power_cut_garbled_come_anew() {
        let dir = tempfile::tempdir().unwrap();
        let copy = files(dir.path());
        let announced = manifest(&copy).unwrap();
        let new_snapshot_target = dir.path().join("in");
        let mut partial =
            PartialSnapshot::begin(SnapshotTarget::Directory(new_snapshot_target.clone()), &all_of(&announced))
                .unwrap();
        send_chunks(&copy, &announced, 0, 5_000, &mut |chunk| {
            partial.write(chunk).unwrap();
            false
        })
        .unwrap();
        partial.keep();
        fs::write(new_snapshot_target.join("1.sst"), vec![0; 5_000]).unwrap();
        let (_, partial) = PartialSnapshot::resume(new_snapshot_target.clone()).unwrap().unwrap();
        assert_eq!(partial.received(), 0);
        partial.keep();
        fs::write(new_snapshot_target.join(ANNOUNCED), b"torn").unwrap();
        assert!(PartialSnapshot::resume(new_snapshot_target).unwrap().is_none());
    }

    #[test]
    fn files_arrive_as_they_were() {
        let dir = tempfile::tempdir().unwrap();
        let (announced, chunks) = sent(&files(dir.path()));
        let mut partial =
            PartialSnapshot::begin(SnapshotTarget::Directory(dir.path().join("in")), &all_of(&announced)).unwrap();
        for chunk in chunks {
            partial.write(chunk).unwrap();
        }
        assert_eq!(manifest(&partial.finish().unwrap()).unwrap(), announced);
    }

    #[test]
    fn a_transfer_that_broke_off_goes_on_at_the_byte_it_reached() {
        let dir = tempfile::tempdir().unwrap();
        let copy = files(dir.path());
        let announced = manifest(&copy).unwrap();
        for stop in [1, 4_999, 5_000, 5_001, 5_010] {
            let new_snapshot_target = dir.path().join(format!("in-{stop}"));
            let mut partial =
                PartialSnapshot::begin(SnapshotTarget::Directory(new_snapshot_target), &all_of(&announced)).unwrap();
            send_chunks(&copy, &announced, 0, 1, &mut |chunk| {
                partial.write(chunk).unwrap();
                partial.received() < stop
            })
            .unwrap();
            assert_eq!((partial.received(), partial.is_complete()), (stop, stop == 5_010));
            let from = partial.received();
            send_chunks(&copy, &announced, from, 999, &mut |chunk| {
                partial.write(chunk).unwrap();
                true
            })
            .unwrap();
            assert_eq!(manifest(&partial.finish().unwrap()).unwrap(), announced, "broken off at {stop}");
        }
    }

    #[test]
    fn rows_arrive_as_they_were() {
        let rows: BTreeMap<Bytes, Bytes> = [("a".into(), "1".into()), ("b".into(), Bytes::new())].into();
        let (announced, chunks) = sent(&Checkpoint::Rows(Arc::new(rows.clone())));
        let mut partial = PartialSnapshot::begin(SnapshotTarget::Memory, &all_of(&announced)).unwrap();
        for chunk in chunks {
            partial.write(chunk).unwrap();
        }
        let Checkpoint::Rows(arrived) = partial.finish().unwrap() else { panic!("rows were sent") };
        assert_eq!(*arrived, rows);
    }

    #[test]
    fn a_damaged_or_short_snapshot_is_refused_and_leaves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let new_snapshot_target = dir.path().join("in");
        let (announced, mut chunks) = sent(&files(dir.path()));
        let mut short =
            PartialSnapshot::begin(SnapshotTarget::Directory(new_snapshot_target.clone()), &all_of(&announced))
                .unwrap();
        short.write(chunks[0].clone()).unwrap();
        assert!(short.finish().unwrap_err().to_string().contains("before the end of 1.sst"));
        assert!(!new_snapshot_target.exists());
        chunks[2] = vec![8; chunks[2].len()].into();
        let mut damaged =
            PartialSnapshot::begin(SnapshotTarget::Directory(new_snapshot_target.clone()), &all_of(&announced))
                .unwrap();
        let error = chunks.into_iter().find_map(|chunk| damaged.write(chunk).err()).unwrap();
        assert!(error.to_string().contains("snapshot file 1.sst was corrupted in transit"), "{error}");
        drop(damaged);
        assert!(!new_snapshot_target.exists());
    }

    #[test]
    fn a_name_that_leads_out_of_the_folder_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["../evil", "/evil", "a/b", "..", "", ANNOUNCED] {
            let file = SnapshotFile { name: name.to_owned(), size: 1, crc32: 0 };
            assert!(
                PartialSnapshot::begin(SnapshotTarget::Directory(dir.path().join("in")), &all_of(&[file])).is_err(),
                "{name:?}"
            );
        }
    }
}
