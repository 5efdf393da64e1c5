//! What backups need to know about this master.

use std::{path::Path, sync::Arc};

use anyhow::Result;
use forestay_machine::local_machine::LocalMachine;

use crate::flags::ScheduleFlags;

/// Computes the bytes that must stay free on a disk of the given capacity so that no pod is evicted.
pub type EvictionHeadroom = Arc<dyn Fn(u64) -> Result<u64> + Send + Sync>;
/// Reads the cluster-wide flags of the master in a data directory, one per line.
pub type ReadClusterFlags = Arc<dyn Fn(&Path) -> Result<String> + Send + Sync>;

#[derive(Clone)]
pub struct BackupOptions {
    pub local: LocalMachine,
    pub flags: ScheduleFlags,
    pub eviction_headroom: EvictionHeadroom,
    pub cluster_flags: ReadClusterFlags,
}

#[cfg(test)]
pub(crate) mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: ScheduleFlags,
    }

    pub fn options(flags: &[&str]) -> BackupOptions {
        BackupOptions {
            local: LocalMachine::on_loopback(Path::new("/nonexistent")),
            flags: Line::parse_from([&["forestay"], flags].concat()).flags,
            eviction_headroom: Arc::new(|_| Ok(1 << 50)),
            cluster_flags: Arc::new(|_| Ok(String::new())),
        }
    }
}
