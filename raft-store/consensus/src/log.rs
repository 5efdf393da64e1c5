//! The raft log, as openraft's log storage. Entries can be read as soon as they are appended; they are durable once the
//! writer thread reports it.
//!
//! Rows: `l` + index -> entry, `m/vote`, `m/committed`, `m/purged`, `m/format`; all protobuf messages.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    io,
    ops::{Bound, ControlFlow, RangeBounds},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use openraft::{
    EntryPayload, LogState, OptionalSend, RaftLogReader,
    alias::*,
    storage::{IOFlushed, RaftLogStorage},
};
use parking_lot::Mutex;
use prost::Message;
use proto::forestay::raft::v1 as wire;
use tokio::{
    sync::{oneshot, watch},
    time::Instant,
};

use super::{
    TypeConfig, convert,
    disk_space::{DiskMonitor, DiskSpace},
    log_writer::{self, PendingCommitted, Request, entry_key, stopped},
    threads::block_in_place,
};
use engine::{DataDir, Engine, Op, after_prefix};

pub(super) const VOTE: &[u8] = b"m/vote";
const COMMITTED: &[u8] = b"m/committed";
pub(super) const PURGED: &[u8] = b"m/purged";
pub(super) const LOG_FORMAT: &[u8] = b"m/format";
pub(super) const FORMAT: u8 = 1;

/// Size of the newest entries cached in memory for replication and apply; older ones are read from disk.
const TAIL_BYTES_MAX: usize = 8 << 20;

/// Size limit of one read, so that a follower far behind does not load the whole log.
const READ_BYTES_MAX: usize = 4 << 20;

/// A handle to the log. Clones share it.
#[derive(Clone)]
pub struct Log {
    shared: Arc<Shared>,
    queue: log_writer::Queue,
}

struct Shared {
    engine: Arc<dyn Engine>,
    tail: Mutex<Tail>,
    /// The committed index, not written yet.
    committed: PendingCommitted,
    disk: Arc<DiskMonitor>,
    is_saving_vote: watch::Sender<bool>,
}

#[derive(Default)]
struct Tail {
    /// The newest entries without a gap, up to `last`.
    entries: BTreeMap<u64, (EntryOf<TypeConfig>, usize)>,
    bytes: usize,
    durable: u64,
    /// Since when entries wait for the disk without any becoming durable.
    syncing_since: Option<Instant>,
    last: Option<LogIdOf<TypeConfig>>,
    purged: Option<LogIdOf<TypeConfig>>,
    vote: Option<VoteOf<TypeConfig>>,
    /// The commit index, and the index of the last membership entry, as far as they were seen since the log was opened.
    committed: u64,
    last_membership: u64,
}

impl Log {
    /// Opens the log.
    ///
    /// # Errors
    /// The format is not supported by this build, or a row cannot be read.
    pub fn open(name: &str, data_dir: Arc<dyn DataDir>) -> io::Result<Log> {
        let engine = data_dir.log();
        let mut first_rows = Vec::new();
        match engine.get(LOG_FORMAT)? {
            None => {
                // Without its log a member has forgotten its votes and the entries it acknowledged.
                if state_machine::layout::read_position(&*data_dir.state())?
                    .is_some_and(|position| position.applied.is_some())
                {
                    return Err(io::Error::new(
                        io::ErrorKind::NotFound,
                        "the data directory contains state but no raft log: restore the log directory from a backup. Alternatively, if the cluster has other members, remove this member and add it again with an empty data directory",
                    ));
                }
                first_rows.push(Op::Put(Bytes::from_static(LOG_FORMAT), Bytes::from_static(&[FORMAT])));
            }
            Some(format) if format.as_ref() == [FORMAT] => {}
            Some(format) => {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!(
                        "the raft log has format {format:?}, but this build supports format {FORMAT}: start the build that wrote it"
                    ),
                ));
            }
        }
        let purged = row::<wire::LogId>(&*engine, PURGED)?.map(|id| convert::log_id_from_proto(&id));
        let vote = row::<wire::Vote>(&*engine, VOTE)?.map(|vote| convert::vote_from_proto(&vote));
        let last = last_entry(&*engine, purged.map_or(0, |id| id.index() + 1))?.or(purged);
        let durable = last.map_or(0, |id| id.index());
        let tail = Tail { durable, last, purged, vote, ..Tail::default() };
        let committed = PendingCommitted::default();
        let disk = Arc::new(DiskMonitor::new(data_dir));
        let shared = Arc::new(Shared {
            engine: engine.clone(),
            tail: Mutex::new(tail),
            committed: committed.clone(),
            disk: disk.clone(),
            is_saving_vote: watch::Sender::new(false),
        });
        let notified = shared.clone();
        let queue = log_writer::start(name, engine, disk, committed, first_rows, move |durable| {
            notified.tail.lock().mark_durable(durable)
        })?;
        Ok(Log { shared, queue })
    }

    /// Stops the writer thread once everything queued is durable.
    pub async fn stop(&self) -> io::Result<()> {
        let (reply, answer) = oneshot::channel();
        if self.queue.send(Request::Stop { reply }).is_err() {
            return Ok(());
        }
        answer.await.unwrap_or(Ok(()))
    }

    async fn write_durably(&self, ops: Vec<Op>) -> io::Result<()> {
        let (reply, answer) = oneshot::channel();
        self.queue.send(Request::Durable { ops, reply })?;
        answer.await.map_err(|_| stopped())?
    }

    pub(super) fn disk(&self) -> &DiskMonitor {
        &self.shared.disk
    }

    pub(super) fn disk_space(&self) -> DiskSpace {
        self.shared.disk.disk_space()
    }

    pub(super) fn is_saving_vote(&self) -> watch::Receiver<bool> {
        self.shared.is_saving_vote.subscribe()
    }

    /// How long the running write of entries has taken so far.
    pub(super) fn syncing_for(&self) -> Option<Duration> {
        self.shared.tail.lock().syncing_since.map(|since| since.elapsed())
    }

    /// Whether `vote` is the stored one, and the entry is known to be durable.
    pub(super) fn has_durably(&self, vote: &VoteOf<TypeConfig>, id: &LogIdOf<TypeConfig>) -> bool {
        let tail = self.shared.tail.lock();
        let has_entry = tail.entries.get(&id.index()).is_some_and(|(entry, _)| entry.log_id == *id);
        // Index 0 also stands for "nothing is durable".
        tail.vote.as_ref() == Some(vote) && has_entry && (1..=tail.durable).contains(&id.index())
    }

    /// The commit index, unless a membership entry was appended after the entry at `index`.
    pub(super) fn committed_if_no_membership_after(&self, index: u64) -> Option<u64> {
        let tail = self.shared.tail.lock();
        (tail.last_membership <= index).then_some(tail.committed)
    }

    /// Frees the memory of durable entries before `index`.
    pub(super) fn evict_before(&self, index: u64) {
        let mut tail = self.shared.tail.lock();
        let end = index.min(tail.durable);
        tail.drop_entries(..end);
    }

    /// Size of the log in bytes.
    pub(super) fn size(&self) -> u64 {
        self.shared.engine.size().1
    }

    /// Index of the first entry that was not purged.
    pub(super) fn first_index(&self) -> u64 {
        self.shared.tail.lock().purged.map_or(0, |id| id.index() + 1)
    }

    pub(super) fn read(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<EntryOf<TypeConfig>>> {
        let (mut found, disk_to) = {
            let tail = self.shared.tail.lock();
            let from = from.max(tail.purged.map_or(0, |id| id.index() + 1));
            let to = to.min(tail.last.map_or(0, |id| id.index() + 1));
            if from >= to {
                return Ok(Vec::new());
            }
            let in_memory = tail.entries.range(from..to);
            let first = tail.entries.first_key_value().map_or(to, |(index, _)| *index).clamp(from, to);
            let mut bytes = 0;
            let mut entries = Vec::new();
            if first == from {
                for (_, (entry, size)) in in_memory {
                    if bytes > bytes_max {
                        break;
                    }
                    bytes += size;
                    entries.push(entry.clone());
                }
            }
            (entries, if first == from { from } else { to })
        };
        if disk_to > from {
            let mut bytes = 0;
            let mut next = self.shared.tail.lock().purged.map_or(0, |id| id.index() + 1).max(from);
            loop {
                let mut take = |_: &[u8], row: &[u8]| {
                    found.push(convert::entry_from_proto(decode(row)?)?);
                    bytes += row.len();
                    Ok(if bytes > bytes_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
                };
                block_in_place(|| self.shared.engine.scan(&entry_key(next), &entry_key(disk_to), &mut take))?;
                let reached = found.last().map_or(next, |entry| entry.log_id.index() + 1);
                if bytes > bytes_max || reached >= disk_to {
                    break;
                }
                let tail = self.shared.tail.lock();
                // Newer entries may not have reached the disk yet.
                let mut newer = tail.entries.range(reached..disk_to).map(|(_, (entry, _))| entry).peekable();
                let first = newer.peek().map(|entry| entry.log_id.index());
                if first == Some(reached) || found.is_empty() {
                    found.extend(newer.cloned());
                    break;
                }
                // Entries evicted from memory since then are on disk, or were truncated. A gap must not be returned:
                // consensus would apply the entries after it.
                match first {
                    Some(_) if reached == next => {
                        return Err(io::Error::new(io::ErrorKind::NotFound, format!("log entry {next} is missing")));
                    }
                    None if reached == next => break,
                    _ => next = reached,
                }
            }
        }
        Ok(found)
    }
}

impl Tail {
    fn push(&mut self, entry: EntryOf<TypeConfig>, size: usize) {
        self.last = Some(entry.log_id);
        if matches!(entry.payload, EntryPayload::Membership(_)) {
            self.last_membership = entry.log_id.index();
        }
        self.syncing_since.get_or_insert_with(Instant::now);
        self.bytes += size;
        self.entries.insert(entry.log_id.index(), (entry, size));
    }

    fn mark_durable(&mut self, durable: u64) {
        self.durable = self.durable.max(durable);
        self.syncing_since = self.last.is_some_and(|last| last.index() > self.durable).then(Instant::now);
        while self.bytes > TAIL_BYTES_MAX
            && let Some(oldest) = self.entries.first_entry()
            && *oldest.key() <= self.durable
        {
            let (_, size) = oldest.remove();
            self.bytes -= size;
        }
    }

    /// Entries from `first_gone` on are no longer durable, even if older entries at these indexes were.
    fn unmark_durable(&mut self, first_gone: u64) {
        self.durable = self.durable.min(first_gone.saturating_sub(1));
    }

    fn drop_entries(&mut self, deleted: impl RangeBounds<u64>) {
        let indexes: Vec<u64> = self.entries.range(deleted).map(|(index, _)| *index).collect();
        for index in indexes {
            if let Some((_, size)) = self.entries.remove(&index) {
                self.bytes -= size;
            }
        }
    }
}

fn decode<M: Message + Default>(row: &[u8]) -> io::Result<M> {
    M::decode(row).map_err(|error| {
        io::Error::new(io::ErrorKind::InvalidData, format!("cannot decode a row of the raft log: {error}"))
    })
}

fn row<M: Message + Default>(engine: &dyn Engine, key: &[u8]) -> io::Result<Option<M>> {
    engine.get(key)?.map(|row| decode(&row)).transpose()
}

/// The last entry, found by galloping and binary search: reading the whole log at each start would be slow.
fn last_entry(engine: &dyn Engine, first: u64) -> io::Result<Option<LogIdOf<TypeConfig>>> {
    let at_or_after = |index: u64| -> io::Result<Option<wire::Entry>> {
        let mut found = None;
        engine.scan(&entry_key(index), &after_prefix(b"l"), &mut |_, row| {
            found = Some(decode(row)?);
            Ok(ControlFlow::Break(()))
        })?;
        Ok(found)
    };
    let index_of = |entry: &wire::Entry| entry.log_id.as_ref().map_or(0, |id| id.index);
    let Some(mut best) = at_or_after(first)? else { return Ok(None) };
    let mut step = 1u64;
    loop {
        match at_or_after(index_of(&best).saturating_add(step))? {
            Some(further) => {
                best = further;
                step = step.saturating_mul(2);
            }
            None if step == 1 => return Ok(best.log_id.as_ref().map(convert::log_id_from_proto)),
            None => step = 1.max(step / 4),
        }
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(index) => index.saturating_add(1),
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

impl RaftLogReader<TypeConfig> for Log {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<EntryOf<TypeConfig>>> {
        let (from, to) = bounds(&range);
        self.read(from, to, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<EntryOf<TypeConfig>>> {
        self.read(start, end, READ_BYTES_MAX)
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<TypeConfig>>> {
        Ok(self.shared.tail.lock().vote)
    }
}

impl RaftLogStorage<TypeConfig> for Log {
    type LogReader = Log;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let tail = self.shared.tail.lock();
        Ok(LogState { last_purged_log_id: tail.purged, last_log_id: tail.last })
    }

    async fn get_log_reader(&mut self) -> Log {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<TypeConfig>) -> io::Result<()> {
        let row = convert::vote_to_proto(vote).encode_to_vec();
        self.shared.is_saving_vote.send_replace(true);
        self.write_durably(vec![Op::Put(Bytes::from_static(VOTE), row.into())]).await?;
        self.shared.tail.lock().vote = Some(*vote);
        self.shared.is_saving_vote.send_replace(false);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<TypeConfig>>) -> io::Result<()> {
        self.shared.tail.lock().committed = committed.map_or(0, |id| id.index());
        let op = match committed {
            Some(id) => Op::Put(Bytes::from_static(COMMITTED), convert::log_id_to_proto(&id).encode_to_vec().into()),
            None => Op::Delete(Bytes::from_static(COMMITTED)),
        };
        *self.shared.committed.lock() = Some(op);
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogIdOf<TypeConfig>>> {
        let committed = match &*self.shared.committed.lock() {
            Some(Op::Put(_, row)) => Some(decode::<wire::LogId>(row)?),
            Some(_) => None,
            None => row(&*self.shared.engine, COMMITTED)?,
        };
        Ok(committed.map(|id| convert::log_id_from_proto(&id)))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut ops = Vec::new();
        let mut bytes = 0;
        let mut last = 0;
        {
            let mut tail = self.shared.tail.lock();
            for entry in entries {
                let row = convert::entry_to_proto(&entry).encode_to_vec();
                last = entry.log_id.index();
                bytes += row.len();
                tail.push(entry, row.len());
                ops.push(Op::Put(entry_key(last), row.into()));
            }
        }
        self.queue.send(Request::Append { ops, bytes, last, flushed: callback })
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogIdOf<TypeConfig>>) -> io::Result<()> {
        let first_gone = last_log_id.map_or(0, |id| id.index() + 1);
        {
            let mut tail = self.shared.tail.lock();
            tail.drop_entries(first_gone..);
            if tail.last.is_some_and(|last| last.index() >= first_gone) {
                tail.last = last_log_id.or(tail.purged);
            }
            tail.unmark_durable(first_gone);
        }
        // Waits for the deletion, so that no reader finds an old entry on disk after a new one in memory.
        self.write_durably(vec![Op::DeleteRange(entry_key(first_gone), after_prefix(b"l").into())]).await?;
        // A truncated entry may have been reported durable meanwhile.
        self.shared.tail.lock().unmark_durable(first_gone);
        Ok(())
    }

    async fn purge(&mut self, log_id: LogIdOf<TypeConfig>) -> io::Result<()> {
        {
            let mut tail = self.shared.tail.lock();
            tail.purged = Some(log_id);
            tail.drop_entries(..=log_id.index());
            if tail.last.is_none_or(|last| last.index() < log_id.index()) {
                tail.last = Some(log_id);
            }
        }
        // Written before the deletion: a log that starts later than this mark would look damaged.
        let ops = vec![
            Op::Put(Bytes::from_static(PURGED), convert::log_id_to_proto(&log_id).encode_to_vec().into()),
            Op::DeleteRange(entry_key(0), entry_key(log_id.index() + 1)),
        ];
        self.queue.send(Request::Deferred { ops })
    }
}
