//! Whether a disk can be written, and how fast. An idle machine makes no syncs to go by, so this makes some.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use proto::forestay::cluster::v1::Disk;
use tokio::{sync::Mutex, time::timeout};

use super::TIMEOUT;

/// Unlinked as soon as it is open. The next probe removes one that a crash left.
const FILE: &str = ".sync-probe";
/// One slow sync says little.
const SYNCS: usize = 3;

/// The probes of one directory take turns: a disk that hangs blocks one thread, however often it is asked.
#[derive(Default)]
pub struct SyncProbe(Mutex<()>);

impl SyncProbe {
    pub const fn new() -> Self {
        Self(Mutex::const_new(()))
    }

    /// The file system of a directory, with the time of a sync there or why that fails; `None` if it has no size.
    pub async fn disk(&'static self, directory: &Path) -> Option<Disk> {
        let mut disk = super::disk(directory)?;
        // A node that has had no pod may lack its directory.
        let directory = directory.ancestors().find(|above| above.exists())?;
        match timeout(TIMEOUT, self.probe(directory.join(FILE))).await.unwrap_or(Ok(TIMEOUT)) {
            Ok(took) => disk.sync_seconds = took.as_secs_f64(),
            Err(error) => disk.error = error.to_string(),
        }
        Some(disk)
    }

    async fn probe(&'static self, path: PathBuf) -> io::Result<Duration> {
        let turn = self.0.lock().await;
        let probing = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            fastest_sync(&path)
        });
        probing.await?
    }
}

fn fastest_sync(path: &Path) -> io::Result<Duration> {
    // What is there may be a link, which must not be followed.
    let _ = fs::remove_file(path);
    let file = File::create_new(path)?;
    fs::remove_file(path)?;
    let (first, mut fastest) = (Instant::now(), Duration::MAX);
    for _ in (0..SYNCS).take_while(|done| *done == 0 || first.elapsed() < TIMEOUT / 2) {
        let began = Instant::now();
        file.write_all_at(&[1; 4096], 0)?;
        file.sync_data()?;
        fastest = fastest.min(began.elapsed());
    }
    Ok(fastest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_in_place_of_the_file_is_removed_and_not_followed() {
        let folder = tempfile::tempdir().unwrap();
        let (probe, other) = (folder.path().join(FILE), folder.path().join("other"));
        fs::write(&other, "kept").unwrap();
        std::os::unix::fs::symlink(&other, &probe).unwrap();
        fastest_sync(&probe).unwrap();
        assert_eq!((fs::read_to_string(other).unwrap().as_str(), probe.is_symlink()), ("kept", false));
    }
}
