//! The thread that writes the raft log. It takes all queued requests, writes them as one batch with one fsync, and then
//! notifies the callers (group commit).
//!
//! Votes and entries go through one queue, so they reach the disk in order. A failed write or fsync is final: the
//! disk's contents are unknown then, so all later requests fail too. The exception is an [`Unwritten`] batch of the
//! only voter, which is retried until the disk has space. Later requests stay in the queue meanwhile.

use std::{
    io,
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use bytes::Bytes;
use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::{
    TypeConfig,
    disk_space::{DiskMonitor, RETRY_INTERVAL},
    threads,
};
use engine::{Batch, Durability, Engine, Op, Unwritten};

/// Size limit of one batch, which bounds the latency of its first request.
const BATCH_BYTES_MAX: usize = 4 << 20;

/// How long rows without durability may wait to be written with another batch.
const DEFERRED_DELAY: Duration = Duration::from_millis(50);

pub enum Request {
    /// Log entries. The callback is called once they are durable.
    Append {
        ops: Vec<Op>,
        bytes: usize,
        last: u64,
        flushed: IOFlushed<TypeConfig>,
    },
    /// Rows that must be durable before the reply: a vote or a truncation.
    Durable {
        ops: Vec<Op>,
        reply: oneshot::Sender<io::Result<()>>,
    },
    /// Rows that need no durability, only their order: a purge.
    Deferred {
        ops: Vec<Op>,
    },
    Stop {
        reply: oneshot::Sender<io::Result<()>>,
    },
}

/// The latest committed index. It is written along with the next batch and causes no write of its own; if it is lost,
/// it is determined again.
pub type PendingCommitted = Arc<Mutex<Option<Op>>>;

/// Sends requests to the writer.
#[derive(Clone)]
pub struct Queue {
    requests: mpsc::Sender<Request>,
    /// Wakes a writer that runs as a task.
    wake: Option<watch::Sender<()>>,
}

impl Queue {
    pub fn send(&self, request: Request) -> io::Result<()> {
        self.requests.send(request).map_err(|_| stopped())?;
        if let Some(wake) = &self.wake {
            wake.send_replace(());
        }
        Ok(())
    }
}

pub fn stopped() -> io::Error {
    io::Error::other("the log writer has stopped")
}

/// Starts the thread. It ends when the queue is closed or on [`Request::Stop`].
pub fn start(
    name: &str,
    engine: Arc<dyn Engine>,
    disk: Arc<DiskMonitor>,
    committed: PendingCommitted,
    first_rows: Vec<Op>,
    durable: impl Fn(u64) + Send + 'static,
) -> io::Result<Queue> {
    let (queue, requests) = mpsc::channel();
    let writer = Writer {
        engine,
        disk,
        durable,
        committed,
        first_rows,
        failed: None,
        unwritten: None,
        is_stopping: false,
        deferred: Vec::new(),
        waiting: Waiters::default(),
    };
    if threads::is_single_threaded() {
        let (wake, woken) = watch::channel(());
        tokio::spawn(writer.run_as_task(requests, woken));
        return Ok(Queue { requests: queue, wake: Some(wake) });
    }
    thread::Builder::new().name(format!("raft-log {name}")).spawn(move || writer.run(requests))?;
    Ok(Queue { requests: queue, wake: None })
}

struct Writer<F> {
    engine: Arc<dyn Engine>,
    disk: Arc<DiskMonitor>,
    durable: F,
    committed: PendingCommitted,
    /// The format row of a new log. It is synced with the first vote or entry, before the state has anything.
    first_rows: Vec<Op>,
    failed: Option<String>,
    /// The batch that waits for disk space. Its callers remain in `waiting`.
    unwritten: Option<(Batch, Durability)>,
    is_stopping: bool,
    deferred: Vec<Op>,
    /// Empty between batches; kept for its capacity.
    waiting: Waiters,
}

#[derive(Default)]
struct Waiters {
    appends: Vec<(u64, IOFlushed<TypeConfig>)>,
    replies: Vec<oneshot::Sender<io::Result<()>>>,
}

impl<F: Fn(u64)> Writer<F> {
    fn run(mut self, requests: mpsc::Receiver<Request>) {
        while !self.is_stopping {
            if let Some((batch, durability)) = self.unwritten.take() {
                thread::sleep(RETRY_INTERVAL);
                self.attempt(batch, durability);
                continue;
            }
            let first = if self.deferred.is_empty() {
                requests.recv().map_err(|_| mpsc::RecvTimeoutError::Disconnected)
            } else {
                requests.recv_timeout(DEFERRED_DELAY)
            };
            match first {
                Ok(first) => self.drain(first, &requests),
                Err(mpsc::RecvTimeoutError::Timeout) => {
                    let deferred = std::mem::take(&mut self.deferred);
                    // These rows may be lost.
                    self.write(deferred, Durability::Buffered);
                }
                Err(mpsc::RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Like [`Writer::run`], as a task on a shared thread. The engine determines how long a write takes.
    async fn run_as_task(mut self, requests: mpsc::Receiver<Request>, mut woken: watch::Receiver<()>) {
        let mut notes_written_at = tokio::time::Instant::now();
        while !self.is_stopping {
            if let Some((batch, durability)) = self.unwritten.take() {
                tokio::time::sleep(RETRY_INTERVAL).await;
                self.attempt(batch, durability);
                continue;
            }
            tokio::time::sleep(self.engine.sync_latency()).await;
            match requests.try_recv() {
                Ok(first) => self.drain(first, &requests),
                Err(mpsc::TryRecvError::Empty) if notes_written_at.elapsed() >= DEFERRED_DELAY => {
                    notes_written_at = tokio::time::Instant::now();
                    let deferred = std::mem::take(&mut self.deferred);
                    self.write(deferred, Durability::Buffered);
                    if self.unwritten.is_none() {
                        // A closed queue is noticed in the next turn.
                        let _ = woken.changed().await;
                    }
                }
                Err(mpsc::TryRecvError::Empty) => {}
                Err(mpsc::TryRecvError::Disconnected) => return,
            }
        }
    }

    /// Writes `first` and everything queued after it.
    fn drain(&mut self, first: Request, requests: &mpsc::Receiver<Request>) {
        let mut ops = Vec::new();
        let mut bytes = 0;
        let mut next = Some(first);
        while let Some(request) = next {
            match request {
                Request::Append { ops: entries, bytes: size, last, flushed } => {
                    ops.append(&mut self.deferred);
                    if ops.is_empty() {
                        ops = entries;
                    } else {
                        ops.extend(entries);
                    }
                    bytes += size;
                    self.waiting.appends.push((last, flushed));
                }
                Request::Durable { ops: rows, reply } => {
                    ops.append(&mut self.deferred);
                    ops.extend(rows);
                    self.waiting.replies.push(reply);
                }
                Request::Deferred { ops: rows } => self.deferred.extend(rows),
                Request::Stop { reply } => {
                    ops.append(&mut self.deferred);
                    self.waiting.replies.push(reply);
                    self.is_stopping = true;
                    break;
                }
            }
            next = if bytes < BATCH_BYTES_MAX { requests.try_recv().ok() } else { None };
        }
        if !self.waiting.appends.is_empty() || !self.waiting.replies.is_empty() {
            self.write(ops, Durability::Synced);
        }
    }

    fn write(&mut self, mut ops: Vec<Op>, durability: Durability) {
        if let Some(failed) = &self.failed {
            let result = Err(format!("an earlier write to the raft log failed: {failed}"));
            self.notify(&result);
            return;
        }
        if !ops.is_empty() || durability == Durability::Synced {
            ops.append(&mut self.first_rows);
        }
        ops.extend(self.committed.lock().take());
        self.attempt(Batch { ops }, durability);
    }

    /// Writes the batch and notifies its callers, or keeps it for another attempt.
    fn attempt(&mut self, batch: Batch, durability: Durability) {
        let written = match self.disk.check() {
            Ok(()) => self.engine.write(batch, durability),
            Err(error) => Err(Unwritten::attach(batch, error)),
        };
        let result = match written.map_err(io::Error::downcast::<Unwritten>) {
            Ok(()) => Ok(()),
            Err(Ok(Unwritten { batch, error })) if !self.is_stopping && self.disk.may_wait() => {
                if !self.disk.is_log_waiting() {
                    tracing::error!(%error, "cannot write to the raft log; waiting until disk space is freed");
                }
                self.disk.set_log_waiting(true);
                self.unwritten = Some((batch, durability));
                return;
            }
            Err(Ok(Unwritten { error, .. }) | Err(error)) => {
                tracing::error!(%error, "cannot write to the raft log; stopping this member");
                self.failed = Some(error.to_string());
                Err(error.to_string())
            }
        };
        self.disk.set_log_waiting(false);
        self.notify(&result);
    }

    fn notify(&mut self, result: &Result<(), String>) {
        let waiting = &mut self.waiting;
        let outcome = || result.clone().map_err(io::Error::other);
        // Before the replies: after a truncation, no older entry may be reported durable.
        if result.is_ok()
            && let Some((last, _)) = waiting.appends.last()
        {
            (self.durable)(*last);
        }
        for reply in waiting.replies.drain(..) {
            let _ = reply.send(outcome());
        }
        for (_, flushed) in waiting.appends.drain(..) {
            flushed.io_completed(outcome());
        }
    }
}

/// The key of an entry.
pub fn entry_key(index: u64) -> Bytes {
    let mut key = Vec::with_capacity(9);
    key.push(b'l');
    key.extend_from_slice(&index.to_be_bytes());
    key.into()
}
