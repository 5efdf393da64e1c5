//! The directory of image archives, each named after its digest.

use std::{collections::BTreeSet, fs, io, path::PathBuf};

use bytes::Bytes;
use files::{Draft, Writeback};
use futures::{Stream, StreamExt, stream::BoxStream};
use kubelet_host::machine_info::DiskSpace;
use proto::forestay::node::v1::ImageArchive;
use sha2::{Digest, Sha256};
use tokio::io::AsyncWriteExt;
use tokio_util::io::ReaderStream;

use crate::eviction::{Threshold, headroom};

const CHUNK_BYTES: usize = 256 << 10;

pub struct Archives {
    pub directory: PathBuf,
    pub thresholds: Vec<Threshold>,
}

impl Archives {
    /// Removes the drafts that a crash has left.
    pub fn remove_drafts(&self) {
        for entry in self.entries().filter(|entry| !entry.file_name().to_str().is_some_and(is_digest)) {
            let _ = fs::remove_file(entry.path());
        }
    }

    pub fn digests(&self) -> BTreeSet<String> {
        self.entries().filter_map(|entry| entry.file_name().into_string().ok()).filter(|name| is_digest(name)).collect()
    }

    /// The largest archive that fits. All archives may fill a tenth of the disk, and loading one needs more space than its size.
    pub fn room_bytes(&self) -> u64 {
        let _ = fs::create_dir_all(&self.directory);
        let disk = DiskSpace::of(&self.directory).unwrap_or_default();
        let used: u64 = self.entries().filter_map(|entry| entry.metadata().ok()).map(|file| file.len()).sum();
        let spare = disk.available_bytes.saturating_sub(headroom::bytes(&self.thresholds, disk.capacity_bytes));
        (disk.capacity_bytes / 10).saturating_sub(used).min(spare / 4)
    }

    pub fn draft(&self) -> io::Result<Draft> {
        fs::create_dir_all(&self.directory)?;
        Draft::create_unique(&self.directory.join("archive"), 0o600)
    }

    /// Reads all of `content`, even if it cannot be written or is larger than `bytes_max`.
    pub async fn receive(
        &self,
        mut content: BoxStream<'_, Bytes>,
        bytes_max: u64,
    ) -> (ImageArchive, io::Result<Draft>) {
        let mut target =
            self.draft().and_then(|mut draft| Ok((tokio::fs::File::from_std(draft.file().try_clone()?), draft)));
        let (mut hash, mut size_bytes, mut writeback) = (Sha256::new(), 0, Writeback::default());
        while let Some(chunk) = content.next().await {
            hash.update(&chunk);
            size_bytes += chunk.len() as u64;
            if size_bytes > bytes_max {
                target = Err(io::ErrorKind::StorageFull.into());
            } else if let Ok((file, _)) = &mut target
                && let Err(error) = writeback.write_all(file, &chunk).await
            {
                target = Err(error);
            }
        }
        let draft = match target {
            Ok((mut file, draft)) => file.flush().await.and(file.sync_all().await).map(|()| draft),
            Err(error) => Err(error),
        };
        (ImageArchive { digest: hex::encode(hash.finalize()), size_bytes, ..ImageArchive::default() }, draft)
    }

    pub fn keep(&self, draft: &Draft, digest: &str) -> io::Result<()> {
        fs::rename(draft.path(), self.path(digest)?)?;
        files::sync_directory(&self.directory)
    }

    pub fn remove(&self, digest: &str) -> io::Result<()> {
        fs::remove_file(self.path(digest)?)
    }

    pub fn path(&self, digest: &str) -> io::Result<PathBuf> {
        let invalid = || io::Error::new(io::ErrorKind::InvalidInput, "the digest must be 64 hexadecimal digits");
        is_digest(digest).then(|| self.directory.join(digest)).ok_or_else(invalid)
    }

    fn entries(&self) -> impl Iterator<Item = fs::DirEntry> {
        fs::read_dir(&self.directory).into_iter().flatten().flatten()
    }
}

pub fn read(path: &std::path::Path) -> io::Result<BoxStream<'static, Bytes>> {
    // trusted: only the kubelet writes to this directory
    let file = tokio::fs::File::from_std(fs::File::open(path)?);
    Ok(until_error(ReaderStream::with_capacity(file, CHUNK_BYTES)))
}

/// An error truncates the archive, which its reader then rejects.
pub fn until_error<E: 'static>(
    chunks: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
) -> BoxStream<'static, Bytes> {
    chunks.scan((), |(), chunk| std::future::ready(chunk.ok())).boxed()
}

fn is_digest(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}
