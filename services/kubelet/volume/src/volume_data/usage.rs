//! Measures volume directories on request. Pods choose the number of files, so the cost is bounded by time.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use files::disk_use::FileUse;
use kubelet_host::tasks;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{
    directories::{Directory, list},
    images,
    stranded::list_stranded,
};

const INTERVAL_MIN: Duration = Duration::from_secs(10);
/// Measuring takes at most 1/N of one thread's time, shared equally among the directories.
const TIME_SHARE: u32 = 10;
/// How long a request waits for new measurements before it gets the previous ones.
const WAIT_MAX: Duration = Duration::from_secs(2);

pub struct UsageMeter {
    pub root: PathBuf,
    /// With the time at which each may be repeated.
    measurements: Mutex<BTreeMap<Directory, (FileUse, Instant)>>,
    thread: Arc<Semaphore>,
}

impl UsageMeter {
    pub fn new(root: PathBuf) -> Arc<Self> {
        Arc::new(Self { root, measurements: Mutex::default(), thread: Arc::new(Semaphore::new(1)) })
    }

    /// The latest measurements. A directory is absent until its first one has finished.
    pub async fn usage(self: &Arc<Self>) -> BTreeMap<Directory, FileUse> {
        let meter = self.clone();
        let refresh = async {
            let permit = self.thread.clone().acquire_owned().await;
            tasks::blocking(move || {
                let _permit = permit;
                meter.refresh();
            })
            .await
        };
        let _ = tokio::time::timeout(WAIT_MAX, refresh).await;
        self.measurements.lock().iter().map(|(directory, (used, _))| (directory.clone(), *used)).collect()
    }

    fn refresh(&self) {
        let own = list(&self.root).unwrap_or_default().into_iter().map(|found| (found.clone(), found.path(&self.root)));
        let directories: BTreeMap<Directory, PathBuf> = own.chain(list_stranded(&self.root)).collect();
        self.measurements.lock().retain(|directory, _| directories.contains_key(directory));
        let factor = TIME_SHARE.saturating_mul(directories.len().try_into().unwrap_or(u32::MAX));
        for (directory, path) in directories {
            let started = Instant::now();
            let is_due = self.measurements.lock().get(&directory).is_none_or(|(_, due)| *due <= started);
            if is_due && let Ok(used) = images::usage(&path) {
                let due = started + started.elapsed().saturating_mul(factor).max(INTERVAL_MIN);
                self.measurements.lock().insert(directory, (used, due));
            }
        }
    }
}
