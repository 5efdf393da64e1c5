//! Applying committed entries: openraft drives the state machine through [`StateMachine`]. Entries are applied in
//! batches; events and responses follow once a batch is written.

use std::{
    cell::Cell,
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use futures::{FutureExt, Stream, StreamExt};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    alias::*,
    storage::{ApplyResponder, EntryResponder, RaftStateMachine, Snapshot, SnapshotMeta},
};
use parking_lot::{Mutex, RwLock};
use prost::Message;
use proto::{
    etcdserverpb::{AlarmMember, AlarmType},
    forestay::raft::v1::{AuthState, Command, Position, StoredMembership},
    mvccpb::Event,
};
use tokio::sync::watch;

use super::{
    Outcome, Proposal, TypeConfig, convert,
    disk_space::RETRY_INTERVAL,
    log::Log,
    log_compaction::LogRetention,
    threads::{block_in_place, run_blocking},
    witness::is_witness,
};
use engine::{Checkpoint, DataDir, Durability, Engine, Overlay, View};
use state_machine::{self, EtcdError, LeaseChange, Response, layout};

/// Entries per batch: enough to amortize the write, few enough for low latency.
const BATCH_ENTRIES_MAX: usize = 256;
const BATCH_BYTES_MAX: usize = 1 << 20;

/// Memory limit for data that commands of one batch read for their responses. Responses are held until the whole batch
/// is written.
const RESPONSES_BYTES_MAX: usize = 64 << 20;

/// A batch ends early once its events hold this many bytes: a short command can delete many keys.
const EVENTS_BYTES_MAX: usize = 64 << 20;

/// Called with applied changes in revision order, once they are readable.
pub trait ApplyHook: Send + Sync + 'static {
    /// Consecutive revisions with their events.
    fn events(&self, revisions: Vec<(i64, Vec<Event>)>);
    fn leases(&self, changes: &[LeaseChange]);
    /// Revisions before this one can no longer be read.
    fn compacted(&self, revision: i64);
    /// A snapshot replaced the whole state.
    fn replaced(&self, position: &Position, engine: &dyn Engine);
    /// The newest state machine version this member may run.
    fn machine_version_max(&self) -> u32 {
        state_machine::MACHINE_VERSION
    }
}

/// How far the log has been applied.
#[derive(Clone, Copy)]
struct Applied {
    /// Index of the last applied entry.
    index: u64,
    /// Consensus has stopped: no further entry will be applied.
    is_final: bool,
}

/// The applied state, shared by readers and the apply loop.
pub struct AppliedState {
    engine: RwLock<Arc<dyn Engine>>,
    position: RwLock<Arc<Position>>,
    /// The membership of the previous position, reused for the next one.
    spare_membership: Mutex<Option<StoredMembership>>,
    /// Set while the rows may be ahead of `position`.
    is_changing: AtomicBool,
    applied: watch::Sender<Applied>,
    /// Set when corrupt rows were found. Also notifies its receivers when the alarms change.
    has_corrupt_rows: watch::Sender<bool>,
    /// Other members exist, so the state can be rebuilt from the leader.
    has_peers: AtomicBool,
}

impl AppliedState {
    /// Waits until the entry at `index` is applied on this member.
    ///
    /// # Errors
    /// Consensus stopped before that entry was applied.
    pub async fn wait_applied(&self, index: u64) -> Result<(), EtcdError> {
        if self.applied_index() >= index {
            return Ok(());
        }
        let mut applied = self.applied.subscribe();
        let reached = applied.wait_for(|applied| applied.index >= index || applied.is_final).await;
        if reached.is_ok_and(|applied| applied.index >= index) { Ok(()) } else { Err(EtcdError::Stopped) }
    }

    pub fn applied_index(&self) -> u64 {
        self.applied.borrow().index
    }

    /// To be called before the rows change. [`AppliedState::end_change`] follows.
    fn begin_change(&self) {
        self.is_changing.store(true, Ordering::SeqCst);
    }

    /// Returns the position before the change.
    fn end_change(&self, position: Position) -> Arc<Position> {
        let before = std::mem::replace(&mut *self.position.write(), Arc::new(position));
        self.is_changing.store(false, Ordering::SeqCst);
        if before.alarms != self.position.read().alarms {
            self.has_corrupt_rows.send_modify(|_| {});
        }
        before
    }

    fn replace(&self, engine: Arc<dyn Engine>, position: Position) {
        self.begin_change();
        *self.engine.write() = engine;
        self.end_change(position);
    }

    fn advance(&self, index: u64) {
        self.applied.send_modify(|applied| applied.index = index);
    }

    /// Wakes everyone who waits for an entry that will never be applied.
    pub(super) fn stop(&self) {
        self.applied.send_modify(|applied| applied.is_final = true);
    }

    pub fn engine(&self) -> Arc<dyn Engine> {
        self.engine.read().clone()
    }

    pub fn position(&self) -> Position {
        Position::clone(&self.position.read())
    }

    /// Like [`AppliedState::position`], but usually without allocating.
    fn next_position(&self) -> Position {
        let known = self.position.read();
        let spare = self.spare_membership.lock().take();
        let membership = if spare == known.membership { spare } else { known.membership.clone() };
        Position { membership, alarms: known.alarms.clone(), ..**known }
    }

    pub fn revision(&self) -> i64 {
        self.position.read().revision
    }

    pub fn may_have_users(&self) -> bool {
        self.position.read().machine_version >= state_machine::MACHINE_VERSION_WITH_AUTH
    }

    pub fn auth(&self) -> AuthState {
        state_machine::auth::state(&self.position.read())
    }

    /// Marks the state as corrupt if `error` reports corruption and the state can be rebuilt from another member.
    pub(crate) fn report_corruption(&self, error: &io::Error) -> bool {
        let is_corruption = error.kind() == io::ErrorKind::InvalidData && self.has_peers.load(Ordering::Relaxed);
        let is_corruption = is_corruption && !self.is_single_member();
        if is_corruption && !self.has_corrupt_rows.send_replace(true) {
            tracing::error!(%error, "this member's state is corrupt; rejecting requests until the state has been rebuilt");
        }
        is_corruption
    }

    /// Whether this is the only member, so that no other one could rebuild its state.
    fn is_single_member(&self) -> bool {
        let position = self.position.read();
        let membership = position.membership.as_ref().and_then(|stored| stored.membership.as_ref());
        membership.is_some_and(|membership| membership.peers.values().filter(|peer| !is_witness(peer)).count() == 1)
    }

    /// Records that other members exist, so that a corrupt state can be rebuilt.
    pub fn set_has_peers(&self) {
        self.has_peers.store(true, Ordering::Relaxed);
    }

    pub fn has_corrupt_rows(&self) -> bool {
        *self.has_corrupt_rows.borrow()
    }

    /// Reports a change whenever the result of [`AppliedState::is_corrupt`] may have changed.
    pub fn corruption_changes(&self) -> watch::Receiver<bool> {
        self.has_corrupt_rows.subscribe()
    }

    /// Marks the state as corrupt.
    pub fn mark_corrupt(&self) {
        self.has_corrupt_rows.send_replace(true);
    }

    /// Waits until a corrupt state has been replaced.
    async fn wait_until_repaired(&self) {
        // `self` holds the sender, so it cannot be closed.
        let _ = self.has_corrupt_rows.subscribe().wait_for(|has_corrupt_rows| !has_corrupt_rows).await;
    }

    /// Whether this member must refuse requests because of corruption. A CORRUPT alarm for member 0 applies to all
    /// members.
    pub fn is_corrupt(&self, member_id: u64) -> bool {
        let is_named = |alarm: &AlarmMember| {
            alarm.alarm == AlarmType::Corrupt as i32 && (alarm.member_id == member_id || alarm.member_id == 0)
        };
        self.has_corrupt_rows() || self.position.read().alarms.iter().any(is_named)
    }

    /// Whether the NOSPACE alarm is active, as far as this member has applied the log.
    pub fn is_full(&self) -> bool {
        state_machine::is_full(&self.position.read())
    }

    /// Whether no batch has changed the rows since `known` was the position.
    fn is_current(&self, known: &Arc<Position>) -> bool {
        // In this order: a change that began earlier is still in progress, or has replaced the position.
        !self.is_changing.load(Ordering::SeqCst) && Arc::ptr_eq(known, &self.position.read())
    }

    /// Like [`AppliedState::read`] for a few rows, which come from the row cache. If a batch is written meanwhile, the
    /// result is discarded and `read` runs again on a snapshot.
    ///
    /// # Errors
    /// Returns the error of `read`.
    pub fn read_cached<T>(&self, read: impl Fn(&dyn View, &Position) -> io::Result<T>) -> io::Result<T> {
        let known = self.position.read().clone();
        if self.is_current(&known)
            && let Ok(found) = read(&*self.engine(), &known)
            && self.is_current(&known)
        {
            return Ok(found);
        }
        self.read(read)
    }

    /// Runs `read` on a consistent view of the rows and the position they belong to.
    pub fn read<T>(&self, read: impl FnOnce(&dyn View, &Position) -> io::Result<T>) -> io::Result<T> {
        let known = self.position.read().clone();
        engine::read(&*self.engine(), |view| {
            if self.is_current(&known) {
                return read(view, &known);
            }
            let position = layout::read_position(view)?.unwrap_or_else(state_machine::initial_position);
            read(view, &position)
        })
        .inspect_err(|error| {
            self.report_corruption(error);
        })
    }
}

/// The replicated state machine of one member, as openraft uses it.
#[derive(Clone)]
pub struct StateMachine {
    data_dir: Arc<dyn DataDir>,
    pub applied_state: Arc<AppliedState>,
    apply_hook: Arc<dyn ApplyHook>,
    snapshot: Arc<Mutex<Option<SnapshotOf<TypeConfig, Checkpoint>>>>,
    /// The newest state machine version this member runs.
    machine_version_max: u32,
    /// Serializes apply, snapshot installation and rebuild.
    apply_lock: Arc<tokio::sync::Mutex<()>>,
    /// Decides how long the log is kept for slow followers. Set once consensus runs.
    log_retention: Arc<OnceLock<LogRetention>>,
}

/// The outcome of a batch of entries, not published yet.
struct AppliedBatch {
    events: Vec<(i64, Vec<Event>)>,
    leases: Vec<LeaseChange>,
    outcomes: Vec<Result<Response, EtcdError>>,
}

impl StateMachine {
    /// # Errors
    /// The state has a format or state machine version that this build does not support.
    pub fn open(data_dir: Arc<dyn DataDir>, apply_hook: Arc<dyn ApplyHook>) -> io::Result<StateMachine> {
        let machine_version_max = apply_hook.machine_version_max();
        let engine = data_dir.state();
        let position = check_version(layout::read_position(&*engine)?, machine_version_max)?;
        apply_hook.replaced(&position, &*engine);
        let applied = watch::Sender::new(Applied { index: applied_index(&position), is_final: false });
        let applied_state = Arc::new(AppliedState {
            engine: RwLock::new(engine),
            position: RwLock::new(Arc::new(position)),
            spare_membership: Mutex::default(),
            is_changing: AtomicBool::new(false),
            applied,
            has_corrupt_rows: watch::Sender::new(false),
            has_peers: AtomicBool::new(false),
        });
        Ok(StateMachine {
            data_dir,
            applied_state,
            apply_hook,
            snapshot: Arc::default(),
            machine_version_max,
            apply_lock: Arc::default(),
            log_retention: Arc::default(),
        })
    }

    /// Sets what decides how long the log is kept for slow followers.
    pub fn set_log_retention(&self, log_retention: LogRetention) {
        // Set once: consensus starts only once.
        let _ = self.log_retention.set(log_retention);
    }

    /// Whether a slow follower still needs log entries that a snapshot already covers.
    pub fn must_keep_log(&self) -> bool {
        self.log_retention.get().is_some_and(LogRetention::must_keep_log)
    }

    /// Applies a batch and sends the responses. If the state turns out to be corrupt, waits until it has been rebuilt,
    /// then continues.
    async fn apply_batch(
        &self,
        entries: &[EntryOf<TypeConfig>],
        responders: &mut [Option<ApplyResponder<TypeConfig>>],
    ) -> io::Result<()> {
        let mut done = 0;
        while done < entries.len() {
            let tried = {
                let _apply_lock = self.apply_lock.lock().await;
                self.apply_entries(&entries[done..], &|number| responders[done + number].is_some())
            };
            let outcomes = match tried {
                Ok(outcomes) => outcomes,
                Err(error) if self.applied_state.report_corruption(&error) => {
                    self.applied_state.wait_until_repaired().await;
                    continue;
                }
                // Found while replaying the log at startup, before other members can be reached. The next start
                // rebuilds the state.
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    self.data_dir.mark_corrupt();
                    return Err(error);
                }
                Err(error) => return Err(error),
            };
            for outcome in outcomes {
                if let Some(responder) = responders[done].take() {
                    responder.send(Outcome(outcome));
                }
                done += 1;
            }
        }
        Ok(())
    }

    /// Applies as many of `entries` as fit into one batch, usually all of them. Returns their outcomes.
    fn apply_entries(
        &self,
        entries: &[EntryOf<TypeConfig>],
        is_awaited: &dyn Fn(usize) -> bool,
    ) -> io::Result<Vec<Result<Response, EtcdError>>> {
        let engine = self.applied_state.engine();
        let mut position = self.applied_state.next_position();
        let AppliedBatch { events, leases, outcomes } =
            self.write_batch(&*engine, &mut position, entries, is_awaited)?;
        let (compacted, applied) = (position.compacted_revision, applied_index(&position));
        let before = self.applied_state.end_change(position);
        let was_compacted = before.compacted_revision;
        *self.applied_state.spare_membership.lock() = Arc::into_inner(before).and_then(|before| before.membership);
        if !events.is_empty() {
            self.apply_hook.events(events);
        }
        self.apply_hook.leases(&leases);
        if compacted > was_compacted {
            self.apply_hook.compacted(compacted);
        }
        self.applied_state.advance(applied);
        Ok(outcomes)
    }

    /// Writes the changes of the first of `entries` as one batch, as many as the memory limits for events and responses
    /// allow. For entries without a waiting client, only the changes are computed.
    fn write_batch(
        &self,
        engine: &dyn Engine,
        position: &mut Position,
        entries: &[EntryOf<TypeConfig>],
        is_awaited: &dyn Fn(usize) -> bool,
    ) -> io::Result<AppliedBatch> {
        let held = Cell::new(0);
        let allow_bytes = |bytes| {
            held.set(held.get() + bytes);
            held.get() <= RESPONSES_BYTES_MAX
        };
        let mut rows = Overlay::new(engine, position.digest);
        let mut applied_batch =
            AppliedBatch { events: Vec::new(), leases: Vec::new(), outcomes: Vec::with_capacity(entries.len()) };
        let mut events_bytes = 0;
        for (number, entry) in entries.iter().enumerate() {
            // The remaining entries go into the next batch, with limits of their own.
            if events_bytes > EVENTS_BYTES_MAX || held.get() > RESPONSES_BYTES_MAX {
                break;
            }
            // After a rebuild from the leader's state, the state can be ahead of the entries openraft passes in.
            if position.applied.as_ref().is_some_and(|applied| entry.log_id.index() <= applied.index) {
                applied_batch.outcomes.push(Err(EtcdError::LeaderChanged));
                continue;
            }
            let outcome = match &entry.payload {
                EntryPayload::Blank => Ok(Response::Done),
                EntryPayload::Membership(membership) => {
                    let stored = StoredMembershipOf::<TypeConfig>::new(Some(entry.log_id), membership.clone());
                    position.membership = Some(convert::stored_to_proto(&stored));
                    Ok(Response::Done)
                }
                EntryPayload::Normal(Proposal(command)) => {
                    // Not reported as corruption of the state: the other members have the same log.
                    let command = Command::decode(command.clone()).map_err(|error| {
                        io::Error::other(format!("cannot decode a command in the raft log: {error}"))
                    })?;
                    let allow_bytes: state_machine::AllowBytes<'_> =
                        if is_awaited(number) { Some(&allow_bytes) } else { None };
                    let applied = if state_machine::is_wide(&command) {
                        block_in_place(|| state_machine::apply(&mut rows, position, command, allow_bytes))?
                    } else {
                        state_machine::apply(&mut rows, position, command, allow_bytes)?
                    };
                    if position.machine_version > self.machine_version_max {
                        return Err(unsupported_version(position, self.machine_version_max));
                    }
                    if !applied.events.is_empty() {
                        events_bytes += applied.events.iter().map(event_bytes).sum::<usize>();
                        applied_batch.events.push((position.revision, applied.events));
                    }
                    applied_batch.leases.extend(applied.leases);
                    applied.response
                }
            };
            position.applied = Some(convert::log_id_to_proto(&entry.log_id));
            applied_batch.outcomes.push(outcome);
        }
        rows.put(layout::POSITION.into(), position.encode_to_vec().into());
        let batch = rows.into_batch();
        self.applied_state.begin_change();
        if !engine.try_write(&batch)? {
            block_in_place(|| engine.write(batch, Durability::Buffered))?;
        }
        Ok(applied_batch)
    }

    /// Replaces the state by a copy from the leader, then replays the log up to where this member was.
    ///
    /// # Errors
    /// The log does not reach back to the copy, or an I/O error.
    pub async fn replace_state(&self, copy: Checkpoint, log: &Log) -> io::Result<u64> {
        let _apply_lock = self.apply_lock.lock().await;
        let row = self.data_dir.read_checkpoint(&copy, layout::POSITION)?;
        let of_copy = row.map(|row| layout::decode("the position of a copy", row)).transpose()?;
        let mut position = check_version(of_copy, self.machine_version_max)?;
        let reached = applied_index(&self.applied_state.position());
        let next = |position: &Position| applied_index(position) + 1;
        if next(&position) <= reached && log.first_index() > next(&position) {
            return Err(io::Error::other(format!(
                "the snapshot ends at log entry {}, but this member's log begins at entry {}",
                applied_index(&position),
                log.first_index()
            )));
        }
        let data_dir = self.data_dir.clone();
        let engine = run_blocking(move || data_dir.install(copy)).await?;
        while next(&position) <= reached {
            let entries = log.read(next(&position), reached + 1, BATCH_BYTES_MAX)?;
            if entries.is_empty() {
                return Err(io::Error::other(format!("entry {} is missing from the log", next(&position))));
            }
            self.write_batch(&*engine, &mut position, &entries, &|_| false)?;
        }
        let applied = applied_index(&position);
        self.applied_state.replace(engine.clone(), position.clone());
        self.apply_hook.replaced(&position, &*engine);
        self.applied_state.advance(applied);
        // The existing snapshot may contain corrupt rows.
        let fresh = self.take_snapshot().await?;
        *self.snapshot.lock() = Some(fresh);
        self.applied_state.has_corrupt_rows.send_replace(false);
        Ok(applied)
    }

    async fn take_snapshot(&self) -> io::Result<SnapshotOf<TypeConfig, Checkpoint>> {
        let data_dir = self.data_dir.clone();
        let (checkpoint, position) = run_blocking(move || {
            let checkpoint = data_dir.checkpoint()?;
            let position = data_dir.read_checkpoint(&checkpoint, layout::POSITION)?;
            Ok((checkpoint, position))
        })
        .await?;
        let position = position.map(|row| layout::decode("the position of a snapshot", row)).transpose()?;
        Ok(Snapshot { meta: snapshot_meta(&check_version(position, self.machine_version_max)?)?, snapshot: checkpoint })
    }
}

/// Approximate size of an event in bytes.
fn event_bytes(event: &Event) -> usize {
    event.kv.iter().chain(&event.prev_kv).map(|kv| kv.key.len() + kv.value.len()).sum()
}

fn applied_index(position: &Position) -> u64 {
    position.applied.as_ref().map_or(0, |id| id.index)
}

/// Checks that this build supports the format and the state machine version of a stored position.
///
/// # Errors
/// It has another format, or a newer state machine version.
pub fn check_version(position: Option<Position>, machine_version_max: u32) -> io::Result<Position> {
    let Some(position) = position else { return Ok(state_machine::initial_position()) };
    if position.format != state_machine::FORMAT || position.machine_version > machine_version_max {
        return Err(unsupported_version(&position, machine_version_max));
    }
    Ok(position)
}

fn unsupported_version(position: &Position, machine_version_max: u32) -> io::Error {
    io::Error::new(
        io::ErrorKind::Unsupported,
        format!(
            "the state has format {} and machine version {}, but this build supports only format {} and machine versions up to {machine_version_max}: start the build that wrote it, or a newer one",
            position.format,
            position.machine_version,
            state_machine::FORMAT,
        ),
    )
}

pub(super) fn snapshot_meta(position: &Position) -> io::Result<SnapshotMetaOf<TypeConfig>> {
    Ok(SnapshotMeta {
        last_log_id: position.applied.as_ref().map(convert::log_id_from_proto),
        last_membership: convert::stored_from_proto(position.membership.as_ref())?,
    })
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = Checkpoint;
    type SnapshotBuilder = StateMachine;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<TypeConfig>>, StoredMembershipOf<TypeConfig>)> {
        let meta = snapshot_meta(&self.applied_state.position())?;
        Ok((meta.last_log_id, meta.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(first) = entries.next().await {
            let first = first?;
            let mut bytes = size_of(&first);
            let (mut batch, mut responders) = (vec![first.0], vec![first.1]);
            while batch.len() < BATCH_ENTRIES_MAX
                && bytes < BATCH_BYTES_MAX
                && let Some(Some(entry)) = entries.next().now_or_never()
            {
                let entry = entry?;
                bytes += size_of(&entry);
                batch.push(entry.0);
                responders.push(entry.1);
            }
            self.apply_batch(&batch, &mut responders).await?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> StateMachine {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<TypeConfig>, snapshot: Checkpoint) -> io::Result<()> {
        let _apply_lock = self.apply_lock.lock().await;
        let data_dir = self.data_dir.clone();
        let installed = snapshot.clone();
        let engine = run_blocking(move || data_dir.install(installed)).await?;
        let position = check_version(layout::read_position(&*engine)?, self.machine_version_max)?;
        self.applied_state.replace(engine.clone(), position.clone());
        self.apply_hook.replaced(&position, &*engine);
        self.applied_state.advance(applied_index(&position));
        *self.snapshot.lock() = Some(Snapshot { meta: meta.clone(), snapshot });
        self.applied_state.has_corrupt_rows.send_replace(false);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<TypeConfig, Checkpoint>>> {
        Ok(self.snapshot.lock().clone())
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateMachine {
    type SnapshotData = Checkpoint;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, Checkpoint>> {
        self.applied_state.wait_until_repaired().await;
        if let Some(log_retention) = self.log_retention.get() {
            log_retention.wait_until_unneeded().await;
        }
        // An error would stop consensus. The log writer decides whether a full disk stops this member.
        let snapshot = loop {
            match self.take_snapshot().await {
                Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                    tracing::debug!(%error, "the snapshot is waiting for disk space");
                    tokio::time::sleep(RETRY_INTERVAL).await;
                    if self.applied_state.applied.borrow().is_final {
                        return Err(error);
                    }
                }
                taken => break taken?,
            }
        };
        *self.snapshot.lock() = Some(snapshot.clone());
        Ok(snapshot)
    }
}

fn size_of(entry: &EntryResponder<TypeConfig>) -> usize {
    match &entry.0.payload {
        EntryPayload::Normal(Proposal(command)) => command.len(),
        _ => 0,
    }
}
