//! Snapshot files for backups (`etcdctl snapshot save`): a tar archive followed by its SHA-256.
//!
//! The outer form is the one etcd's clients expect: a multiple of 512 bytes plus a 32-byte checksum. The contents are
//! RocksDB files, so etcd's own tools cannot read them; `tar tf` can.

use std::{
    fs,
    io::{self, Read, Write},
    path::Path,
    sync::Arc,
};

use bytes::Bytes;
use digest_io::IoWrapper;
use prost::Message;
use proto::forestay::raft::v1::ArchiveHeader;
use sha2::{Digest, Sha256};

use super::{
    Checkpoint, TempDir,
    snapshot_transfer::{ROWS, decode, encode, invalid, is_plain},
};

/// The snapshot file format of this build.
const FORMAT: u32 = 1;

/// The name of the header file in the archive.
const HEADER: &str = "SNAPSHOT";

const BLOCK: usize = 512;

/// Size of the SHA-256 at the end.
pub const CHECKSUM_BYTES: usize = 32;

/// A file in the archive.
enum Content {
    Memory(Bytes),
    File(fs::File),
}

/// Writes a checkpoint as a snapshot file.
pub struct SnapshotFileWriter {
    files: Vec<(String, u64, Content)>,
    /// Removed after the file was sent.
    _copy: Checkpoint,
}

impl SnapshotFileWriter {
    /// # Errors
    /// A file of the checkpoint cannot be opened.
    pub fn of(copy: Checkpoint, header: ArchiveHeader) -> io::Result<SnapshotFileWriter> {
        let header = ArchiveHeader { format: FORMAT, ..header }.encode_to_vec();
        let mut files = vec![(HEADER.to_owned(), header.len() as u64, Content::Memory(header.into()))];
        match &copy {
            Checkpoint::Rows(rows) => {
                let rows = encode(rows);
                files.push((ROWS.to_owned(), rows.len() as u64, Content::Memory(rows)));
            }
            Checkpoint::Files(dir) => {
                for entry in fs::read_dir(&dir.path)? {
                    let entry = entry?;
                    let file = fs::File::open(entry.path())?;
                    let name = entry.file_name().to_string_lossy().into_owned();
                    files.push((name, file.metadata()?.len(), Content::File(file)));
                }
                files[1..].sort_by(|one, other| one.0.cmp(&other.0));
            }
        }
        Ok(SnapshotFileWriter { files, _copy: copy })
    }

    /// Size without the checksum.
    pub fn size(&self) -> u64 {
        let files: u64 = self.files.iter().map(|(_, size, _)| BLOCK as u64 + size.next_multiple_of(BLOCK as u64)).sum();
        files + 2 * BLOCK as u64
    }

    /// Passes the file to `send` in chunks of `chunk_bytes`, the checksum last, until `send` returns false.
    ///
    /// # Errors
    /// A file cannot be read or has shrunk.
    pub fn send_chunks(self, chunk_bytes: usize, send: &mut dyn FnMut(Bytes) -> bool) -> io::Result<()> {
        let mut chunks =
            ChunkWriter { chunk: Vec::with_capacity(chunk_bytes), chunk_bytes, hasher: Sha256::new(), send };
        for (name, size, content) in self.files {
            chunks.write_all(&tar_header(&name, size))?;
            let copied = match content {
                Content::Memory(bytes) => io::copy(&mut bytes.as_ref(), &mut chunks)?,
                Content::File(file) => io::copy(&mut file.take(size), &mut chunks)?,
            };
            if copied != size {
                return Err(invalid(format!(
                    "snapshot file {name} is {copied} bytes long, but {size} bytes were expected"
                )));
            }
            chunks.write_all(&[0; BLOCK][..padding(size)])?;
        }
        chunks.write_all(&[0; 2 * BLOCK])?;
        chunks.end();
        Ok(())
    }
}

fn padding(size: u64) -> usize {
    (size.next_multiple_of(BLOCK as u64) - size) as usize
}

/// Collects bytes into chunks and hashes them.
struct ChunkWriter<'a> {
    chunk: Vec<u8>,
    chunk_bytes: usize,
    hasher: Sha256,
    send: &'a mut dyn FnMut(Bytes) -> bool,
}

impl ChunkWriter<'_> {
    fn send_chunk(&mut self) -> bool {
        let chunk = std::mem::replace(&mut self.chunk, Vec::with_capacity(self.chunk_bytes));
        self.hasher.update(&chunk);
        (self.send)(chunk.into())
    }

    fn end(mut self) {
        if self.chunk.is_empty() || self.send_chunk() {
            (self.send)(Bytes::copy_from_slice(&self.hasher.finalize()));
        }
    }
}

impl Write for ChunkWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = (self.chunk_bytes - self.chunk.len()).min(bytes.len());
        self.chunk.extend_from_slice(&bytes[..taken]);
        if self.chunk.len() == self.chunk_bytes && !self.send_chunk() {
            return Err(io::Error::new(io::ErrorKind::BrokenPipe, "the client has closed the snapshot stream"));
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A tar header for a regular file (ustar); sizes from 8 GiB on use GNU tar's encoding.
fn tar_header(name: &str, size: u64) -> [u8; BLOCK] {
    let mut block = [0; BLOCK];
    let mut put = |at: usize, field: &[u8]| block[at..at + field.len()].copy_from_slice(field);
    put(0, name.as_bytes().get(..100).unwrap_or(name.as_bytes()));
    put(100, b"0000600\0");
    put(108, b"0000000\0");
    put(116, b"0000000\0");
    if size < 1 << 33 {
        put(124, format!("{size:011o}\0").as_bytes());
    } else {
        put(124, &[0x80]);
        put(128, &size.to_be_bytes());
    }
    put(136, b"00000000000\0");
    put(148, b"        ");
    put(156, b"0");
    put(257, b"ustar\x0000");
    let sum: u32 = block.iter().map(|byte| u32::from(*byte)).sum();
    block[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
    block
}

/// Name and size in a tar header; `None` at the end of the archive.
fn read_tar_header(block: &[u8; BLOCK]) -> io::Result<Option<(String, u64)>> {
    if block.iter().all(|byte| *byte == 0) {
        return Ok(None);
    }
    let text = |field: &[u8]| {
        let field: Vec<u8> = field.iter().copied().take_while(|byte| *byte != 0).collect();
        String::from_utf8_lossy(&field).trim().to_owned()
    };
    let sum: u32 =
        block.iter().enumerate().map(|(at, byte)| if (148..156).contains(&at) { 32 } else { u32::from(*byte) }).sum();
    let announced = u32::from_str_radix(&text(&block[148..156]), 8);
    if announced != Ok(sum) || &block[257..262] != b"ustar" || block[156] != b'0' {
        return Err(invalid("the file is not a raft-store snapshot".to_owned()));
    }
    let size = if block[124] == 0x80 {
        block[128..136].iter().fold(0, |size, byte| size << 8 | u64::from(*byte))
    } else {
        u64::from_str_radix(&text(&block[124..135]), 8)
            .map_err(|_| invalid("a file in the snapshot has an invalid size".to_owned()))?
    };
    Ok(Some((text(&block[..100]), size)))
}

/// Whether the checksum at the end is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checksum {
    Required,
    Skipped,
}

/// A snapshot file that was read.
pub struct OpenedSnapshot {
    pub header: ArchiveHeader,
    pub copy: Checkpoint,
    /// SHA-256 of the archive.
    pub checksum: [u8; CHECKSUM_BYTES],
}

/// Extracts a snapshot file into the new directory `dir`.
///
/// # Errors
/// It is damaged, no snapshot file, or of an unsupported format; `dir` is removed then.
pub fn open_snapshot_file(path: &Path, dir: &Path, checksum: Checksum) -> io::Result<OpenedSnapshot> {
    let mut file = fs::File::open(path)?;
    let len = file.metadata()?.len();
    let has_checksum = len % BLOCK as u64 == CHECKSUM_BYTES as u64;
    if !has_checksum && checksum == Checksum::Required {
        return Err(invalid(format!(
            "the file is truncated or not a snapshot: its size ({len} bytes) is not a multiple of {BLOCK} bytes plus a {CHECKSUM_BYTES}-byte checksum"
        )));
    }
    let body = len - if has_checksum { CHECKSUM_BYTES as u64 } else { 0 };
    let mut hasher = IoWrapper(Sha256::new());
    io::copy(&mut (&mut file).take(body), &mut hasher)?;
    let found: [u8; CHECKSUM_BYTES] = hasher.0.finalize().into();
    if checksum == Checksum::Required {
        let mut announced = [0; CHECKSUM_BYTES];
        file.read_exact(&mut announced)?;
        if announced != found {
            return Err(invalid("SHA-256 checksum mismatch: the file is corrupt".to_owned()));
        }
    }
    fs::create_dir(dir)?;
    let dir = TempDir { path: dir.to_owned() };
    let mut archive = io::BufReader::new(fs::File::open(path)?.take(body));
    let (mut header, mut has_rows) = (None, false);
    loop {
        let mut block = [0; BLOCK];
        archive.read_exact(&mut block)?;
        let Some((name, size)) = read_tar_header(&block)? else { break };
        if name == HEADER {
            let mut bytes = Vec::new();
            (&mut archive).take(size).read_to_end(&mut bytes)?;
            header = Some(decode_header(&bytes)?);
        } else if header.is_none() || !is_plain(&name) {
            return Err(invalid(format!(
                "the archive is not a raft-store snapshot: it contains an unexpected file {name:?}"
            )));
        } else {
            has_rows |= name == ROWS;
            let mut file = fs::OpenOptions::new().write(true).create_new(true).open(dir.path.join(&name))?;
            let copied = io::copy(&mut (&mut archive).take(size), &mut file)?;
            if copied < size {
                return Err(invalid(format!("the snapshot ends {} bytes before the end of {name}", size - copied)));
            }
        }
        io::copy(&mut (&mut archive).take(padding(size) as u64), &mut io::sink())?;
    }
    let header = header.ok_or_else(|| invalid("the snapshot is empty".to_owned()))?;
    let copy = if has_rows {
        Checkpoint::Rows(Arc::new(decode(fs::read(dir.path.join(ROWS))?.into())?))
    } else {
        Checkpoint::Files(Arc::new(dir))
    };
    Ok(OpenedSnapshot { header, copy, checksum: found })
}

fn decode_header(header: &[u8]) -> io::Result<ArchiveHeader> {
    let header = ArchiveHeader::decode(header)
        .map_err(|error| invalid(format!("cannot decode the snapshot header: {error}")))?;
    if header.format != FORMAT {
        return Err(invalid(format!(
            "the file has format {}, but this build supports format {FORMAT}: use the build that wrote it",
            header.format
        )));
    }
    Ok(header)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn header() -> ArchiveHeader {
        ArchiveHeader { cluster_id: 7, revision: 9, ..ArchiveHeader::default() }
    }

    fn files(dir: &Path) -> Checkpoint {
        let path = dir.join("source");
        fs::create_dir(&path).unwrap();
        fs::write(path.join("1.sst"), vec![7; 5_000]).unwrap();
        fs::write(path.join("CURRENT"), b"MANIFEST-1").unwrap();
        fs::write(path.join("EMPTY"), b"").unwrap();
        Checkpoint::Files(Arc::new(TempDir { path }))
    }

    /// The snapshot file as a client stores it.
    fn stored(copy: Checkpoint) -> Vec<u8> {
        let archive = SnapshotFileWriter::of(copy, header()).unwrap();
        let size = archive.size();
        let mut bytes = Vec::new();
        archive
            .send_chunks(1_000, &mut |chunk| {
                bytes.extend_from_slice(&chunk);
                true
            })
            .unwrap();
        assert_eq!(bytes.len() as u64, size + CHECKSUM_BYTES as u64);
        bytes
    }

    #[test]
    fn an_archive_opens_to_what_went_in() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("snapshot");
        fs::write(&file, stored(files(dir.path()))).unwrap();
        let opened = open_snapshot_file(&file, &dir.path().join("out"), Checksum::Required).unwrap();
        assert_eq!((opened.header.cluster_id, opened.header.revision), (7, 9));
        let read = |name: &str| fs::read(dir.path().join("out").join(name)).unwrap();
        assert_eq!((read("1.sst"), read("CURRENT"), read("EMPTY")), (vec![7; 5_000], b"MANIFEST-1".to_vec(), vec![]));

        let rows: BTreeMap<Bytes, Bytes> = [("a".into(), "1".into())].into();
        fs::write(&file, stored(Checkpoint::Rows(Arc::new(rows.clone())))).unwrap();
        let opened = open_snapshot_file(&file, &dir.path().join("rows"), Checksum::Required).unwrap();
        let Checkpoint::Rows(found) = opened.copy else { panic!("rows went in") };
        assert_eq!(*found, rows);
    }

    #[test]
    fn an_archive_is_a_tar() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("snapshot");
        fs::write(&file, stored(files(dir.path()))).unwrap();
        let listed = std::process::Command::new("tar").arg("tf").arg(&file).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&listed.stdout), "SNAPSHOT\n1.sst\nCURRENT\nEMPTY\n");
    }

    #[test]
    fn a_large_file_keeps_its_size_in_the_header() {
        for size in [0, 511, (1 << 33) - 1, 1 << 33, 1 << 40] {
            let read = read_tar_header(&tar_header("x.sst", size)).unwrap();
            assert_eq!(read, Some(("x.sst".to_owned(), size)));
        }
    }

    #[test]
    fn what_is_damaged_is_refused_and_leaves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let (file, out) = (dir.path().join("snapshot"), dir.path().join("out"));
        let whole = stored(files(dir.path()));
        let refused = |bytes: &[u8], checksum| {
            fs::write(&file, bytes).unwrap();
            let error = open_snapshot_file(&file, &out, checksum).err().expect("it was opened").to_string();
            assert!(!out.exists(), "{error}");
            error
        };
        let mut flipped = whole.clone();
        flipped[2_000] ^= 1;
        assert!(refused(&flipped, Checksum::Required).contains("SHA-256 checksum mismatch"));
        assert!(refused(&whole[..whole.len() - 100], Checksum::Required).contains("is truncated"));
        assert!(refused(&whole[..2_048], Checksum::Skipped).contains("before the end of 1.sst"));
        assert!(refused(&[7; 2_048], Checksum::Skipped).contains("not a raft-store snapshot"));
        assert!(refused(&[0; 2_048], Checksum::Skipped).contains("empty"));
    }
}
