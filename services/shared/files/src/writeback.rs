//! Syncs a large file while it is written. A single sync at the end delays all other syncs on the disk, including those of
//! the store and of databases, until the whole file is written.

use std::{
    fs::File,
    io::{self, Write},
};

use tokio::io::AsyncWriteExt;

const UNSYNCED_BYTES_MAX: usize = 8 << 20;

/// Limits the unsynced data of one transfer. The caller must still sync after the last write.
#[derive(Debug, Default)]
pub struct Writeback {
    unsynced_bytes: usize,
}

impl Writeback {
    /// Returns a blocking writer that syncs `file` at intervals.
    pub fn writer(file: &File) -> impl Write {
        Writer { file, writeback: Self::default() }
    }

    /// Writes `data`, and syncs `file` if a sync is due.
    ///
    /// # Errors
    /// Returns an error if the write or the sync fails. The caller must not ignore it, because a later sync may succeed.
    pub async fn write_all(&mut self, file: &mut tokio::fs::File, data: &[u8]) -> io::Result<()> {
        file.write_all(data).await?;
        if self.is_due(data.len()) { file.sync_data().await } else { Ok(()) }
    }

    /// Counts the bytes that the caller has written to `file`, and syncs it if a sync is due.
    ///
    /// # Errors
    /// As [`Self::write_all`].
    pub fn count(&mut self, file: &File, bytes: usize) -> io::Result<()> {
        if self.is_due(bytes) { file.sync_data() } else { Ok(()) }
    }

    fn is_due(&mut self, bytes: usize) -> bool {
        self.unsynced_bytes += bytes;
        let is_due = self.unsynced_bytes >= UNSYNCED_BYTES_MAX;
        if is_due {
            self.unsynced_bytes = 0;
        }
        is_due
    }
}

struct Writer<'a> {
    file: &'a File,
    writeback: Writeback,
}

impl Write for Writer<'_> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let bytes = self.file.write(data)?;
        self.writeback.count(self.file, bytes)?;
        Ok(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    /// It accepts all writes and rejects all syncs, so each error shows a sync.
    fn null_device() -> File {
        File::options().write(true).open("/dev/null").unwrap()
    }

    #[test]
    fn blocking_writer_syncs_every_eight_mebibytes() {
        let (file, mebibyte) = (null_device(), vec![0; 1 << 20]);
        let mut writer = Writeback::writer(&file);
        let synced: Vec<_> = (1..=20).filter(|_| writer.write_all(&mebibyte).is_err()).collect();
        assert_eq!(synced, [8, 16]);
    }

    #[tokio::test]
    async fn async_writes_sync_every_eight_mebibytes() {
        let (mut file, mebibyte) = (tokio::fs::File::from_std(null_device()), vec![0; 1 << 20]);
        let (mut writeback, mut synced) = (Writeback::default(), Vec::new());
        for number in 1..=20 {
            if writeback.write_all(&mut file, &mebibyte).await.is_err() {
                synced.push(number);
            }
        }
        assert_eq!(synced, [8, 16]);
    }
}
