//! Log repair (`raft-store repair`): truncates the corrupt log of a single member. No other member has the data, so the
//! user has to confirm the loss.

use std::{
    fmt, fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use prost::Message;
use proto::forestay::raft::v1::{Identity, LogId, Position};

use crate::{
    consensus,
    engine::{self, IDENTITY, LostBatches, Rocks, RocksDataDir, TempDir, Tuning},
    state_machine::layout,
};

/// A planned repair and what it would lose.
pub struct Repair {
    dir: PathBuf,
    member_id: u64,
    lost: LostBatches,
    /// Last entry before the corruption.
    intact_to: u64,
    /// First and last readable entry after the corruption.
    readable_after: Option<(u64, u64)>,
    /// The applied position of the state, which is kept.
    applied: Option<LogId>,
    /// The lock of the data directory.
    _lock: fs::File,
}

impl Repair {
    /// Inspects the log without changing it; `None` if it is intact except for its last batch.
    ///
    /// # Errors
    /// The directory is in use, or has no member's data; or the cluster has several members.
    pub fn inspect(dir: &Path) -> anyhow::Result<Option<Repair>> {
        let identity = fs::read(dir.join(IDENTITY)).with_context(|| {
            format!("cannot read {}: --data-dir is not a member's data directory", dir.join(IDENTITY).display())
        })?;
        let identity = Identity::decode(Bytes::from(identity)).context("cannot decode the IDENTITY file")?;
        let lock = RocksDataDir::lock(dir)?;
        let log = dir.join("log");
        let Some(lost) = engine::inspect_log(&log).context("cannot read the raft log")? else { return Ok(None) };
        let position = position(dir)?;
        // A copy, since opening a log writes to it.
        let copy = TempDir { path: dir.join(format!("repair-{}", std::process::id())) };
        engine::copy_dir(&log, &copy.path).context("cannot copy the raft log")?;
        let summary = consensus::summarize_log(&engine::truncate_log(&copy.path)?);
        let summary = summary.context("cannot read the intact part of the raft log")?;
        let of_state = position.as_ref().and_then(|position| position.membership.as_ref()?.membership.as_ref());
        let voters = of_state.map(consensus::count_voters).max(summary.voters);
        match voters {
            Some(1) => {}
            Some(voters) => bail!(
                "this member is one of {voters} voting members, and the others have the lost log entries: remove this member from the cluster and add it again with an empty data directory"
            ),
            None => bail!("neither the state nor the intact part of the log contains the cluster membership"),
        }
        let mut readable_after: Vec<u64> = lost.keys.iter().filter_map(|key| consensus::entry_index(key)).collect();
        readable_after.sort_unstable();
        Ok(Some(Repair {
            dir: dir.to_owned(),
            member_id: identity.member_id,
            intact_to: summary.last_index,
            readable_after: readable_after.first().copied().zip(readable_after.last().copied()),
            applied: position.and_then(|position| position.applied),
            lost,
            _lock: lock,
        }))
    }

    /// The last entry whose changes are kept.
    fn kept_to(&self) -> u64 {
        self.intact_to.max(self.applied.as_ref().map_or(0, |applied| applied.index))
    }

    /// Truncates the log. Returns the directory with a copy of the original log.
    ///
    /// # Errors
    /// An I/O error.
    pub fn run(self) -> anyhow::Result<PathBuf> {
        let log = self.dir.join("log");
        let free = (1..).map(|number| self.dir.join(format!("damaged-log-{number}"))).find(|path| !path.exists());
        let kept = free.context("cannot find an unused name for the copy of the corrupt log")?;
        engine::copy_dir(&log, &kept).context("cannot copy the corrupt log")?;
        let whole = engine::truncate_log(&log)?;
        consensus::continue_log_after(&whole, self.member_id, self.applied.as_ref())
            .context("cannot write to the raft log")?;
        drop(whole);
        ensure!(
            engine::inspect_log(&log)?.is_none(),
            "the log is still corrupt; the original was saved in {}",
            kept.display()
        );
        Ok(kept)
    }
}

/// The applied position of the state; none if there is no state on disk.
fn position(dir: &Path) -> anyhow::Result<Option<Position>> {
    let Some(state) = RocksDataDir::state_dir(dir)?.filter(|state| state.exists()) else { return Ok(None) };
    let rocks = Rocks::open(&state, &Tuning::state())
        .map_err(io::Error::other)
        .with_context(|| format!("cannot open the state in {}", state.display()))?;
    let position = layout::read_position(&rocks);
    rocks.close();
    position.context("cannot read the state")
}

impl fmt::Display for Repair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let damage = &self.lost.damage;
        writeln!(
            f,
            "{} is corrupt at byte {}, and {} readable batches follow.",
            damage.file.display(),
            damage.offset,
            damage.after
        )?;
        writeln!(f, "The log is intact up to entry {}.", self.intact_to)?;
        if let Some(applied) = &self.applied {
            writeln!(f, "Entries up to {} have already been applied to the state and will be kept.", applied.index)?;
        }
        let first_lost = self.kept_to() + 1;
        match self.readable_after {
            Some((_, last)) if last >= first_lost => write!(
                f,
                "Entries {first_lost} to {last} will be lost, a total of {} entries that clients consider committed.",
                last - first_lost + 1
            ),
            _ => write!(f, "No readable entry after the corruption will be lost."),
        }
    }
}
