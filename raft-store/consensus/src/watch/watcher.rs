//! A watcher: its filter and its position in the event stream.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use proto::{
    etcdserverpb::{WatchCreateRequest, watch_create_request::FilterType},
    mvccpb::{Event, event::EventType},
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    time::{Instant, sleep_until},
};

use super::{WatchHub, key_wait::KeyWait};
use crate::{AppliedState, run_blocking};

/// Size limit of one update. A single revision may exceed it, since revisions are not split here.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// Delay of a progress notification after revisions without matching events.
const PROGRESS_DELAY: Duration = Duration::from_secs(1);

/// Selects events, and whether they include previous values.
#[derive(Clone, Debug)]
pub struct WatchFilter {
    key: Bytes,
    range_end: Bytes,
    puts: bool,
    deletes: bool,
    pub prev_kv: bool,
    progress: bool,
}

impl WatchFilter {
    pub fn of(create: &WatchCreateRequest) -> WatchFilter {
        let filters = |filter: FilterType| create.filters.contains(&(filter as i32));
        WatchFilter {
            // An empty key means the smallest key, as in etcd.
            key: if create.key.is_empty() { Bytes::from_static(&[0]) } else { create.key.clone() },
            range_end: create.range_end.clone(),
            puts: !filters(FilterType::Noput),
            deletes: !filters(FilterType::Nodelete),
            prev_kv: create.prev_kv,
            progress: create.progress_notify,
        }
    }

    /// Whether the range is empty; etcd refuses such a watch.
    pub fn is_empty(&self) -> bool {
        !matches!(self.range_end.as_ref(), [] | [0]) && self.range_end <= self.key
    }

    fn covers(&self, key: &[u8]) -> bool {
        match self.range_end.as_ref() {
            [] => key == self.key,
            [0] => key >= self.key.as_ref(),
            end => self.key.as_ref() <= key && key < end,
        }
    }

    fn matches(&self, event: &Event) -> bool {
        let kind = if event.r#type() == EventType::Put { self.puts } else { self.deletes };
        kind && event.kv.as_ref().is_some_and(|kv| self.covers(&kv.key))
    }
}

/// The next update of a watcher.
#[derive(Debug, PartialEq)]
pub enum WatchUpdate {
    /// Complete revisions in order. All events up to `revision` are delivered.
    Events { revision: i64, events: Vec<Event> },
    /// No matching events up to `revision`.
    Progress { revision: i64 },
    /// The requested revision is compacted.
    Compacted { compacted: i64 },
}

/// A position in the event stream.
pub struct Watcher {
    hub: Arc<WatchHub>,
    applied_state: Arc<AppliedState>,
    filter: WatchFilter,
    /// The next revision to deliver.
    next: i64,
    newest: watch::Receiver<i64>,
    /// All events up to this revision are delivered.
    delivered: watch::Sender<i64>,
    /// The last revision the client was notified of.
    notified: i64,
    last_notified: Instant,
    /// Interval of progress notifications while nothing changes.
    idle: Duration,
    /// Empty between calls; kept so that a revision without matching events allocates nothing.
    revisions: Vec<Arc<super::RevisionEvents>>,
    permits: Arc<Semaphore>,
    /// Held from reading events until they are delivered.
    permit: Option<OwnedSemaphorePermit>,
    /// Set while the watcher sleeps until its key changes.
    key_wait: Option<KeyWait>,
}

impl Watcher {
    /// Starts at revision `next`, which may be in the past or in the future.
    pub fn new(
        hub: Arc<WatchHub>,
        applied_state: Arc<AppliedState>,
        filter: WatchFilter,
        next: i64,
        idle: Duration,
    ) -> Watcher {
        let newest = hub.newest.subscribe();
        let delivered = watch::Sender::new(next - 1);
        Watcher {
            hub,
            applied_state,
            filter,
            next,
            newest,
            delivered,
            notified: next - 1,
            last_notified: Instant::now(),
            idle,
            permits: Arc::new(Semaphore::new(1)),
            revisions: Vec::new(),
            permit: None,
            key_wait: None,
        }
    }

    /// Shares read permits with other watchers of the same client, which limits how many hold undelivered events.
    pub fn with_permits(self, permits: Arc<Semaphore>) -> Watcher {
        Watcher { permits, ..self }
    }

    /// Releases the read permit, so that another watcher of the client can read. Keeps the events it holds.
    pub fn release_permit(&mut self) {
        self.permit = None;
    }

    /// The progress of this watcher. Subscribe before the first call of [`Watcher::next`].
    pub fn delivered(&self) -> watch::Receiver<i64> {
        self.delivered.subscribe()
    }

    /// Records that all events up to `revision` are delivered, if an update contains later ones as well.
    pub fn mark_delivered(&self, revision: i64) {
        self.delivered.send_if_modified(|delivered| {
            let is_news = *delivered < revision;
            *delivered = revision.max(*delivered);
            is_news
        });
    }

    /// Waits for the next update. Calling it again confirms that the previous one was delivered. Cancel safe.
    ///
    /// # Errors
    /// The history cannot be read.
    pub async fn next(&mut self) -> io::Result<WatchUpdate> {
        loop {
            if let Some(key_wait) = &mut self.key_wait {
                self.next = (&mut key_wait.woken).await.unwrap_or(self.next);
                self.key_wait = None;
            }
            let delivered = self.next - 1;
            self.delivered.send_if_modified(|known| std::mem::replace(known, delivered) != delivered);
            self.permit = None;
            let newest = *self.newest.borrow_and_update();
            if delivered >= newest {
                // Changes of other keys matter only if somebody follows the progress.
                if self.filter.range_end.is_empty() && !self.filter.progress && self.delivered.is_closed() {
                    self.key_wait = KeyWait::register(&self.hub, &self.filter.key, self.next);
                }
                if self.key_wait.is_none()
                    && let Some(progress) = self.wait(delivered, newest).await
                {
                    return Ok(progress);
                }
                continue;
            }
            // The semaphore is never closed.
            self.permit = self.permits.clone().acquire_owned().await.ok();
            let (events, next) = match self.hub.revisions_from(self.next, ANSWER_BYTES_MAX, &mut self.revisions) {
                Some(()) => {
                    let next = self.revisions.last().map_or(newest + 1, |last| last.revision + 1);
                    let events = self.matching(self.revisions.iter().flat_map(|revision| &revision.events));
                    self.revisions.clear();
                    self.revisions.shrink_to(16);
                    (events, next)
                }
                None => match self.replay().await? {
                    Ok(replayed) => replayed,
                    Err(compacted) => return Ok(WatchUpdate::Compacted { compacted }),
                },
            };
            self.next = next;
            if !events.is_empty() {
                self.notify(next - 1);
                return Ok(WatchUpdate::Events { revision: next - 1, events });
            }
            if self.filter.progress && Instant::now() >= self.last_notified + PROGRESS_DELAY {
                return Ok(self.notify(next - 1));
            }
        }
    }

    fn notify(&mut self, revision: i64) -> WatchUpdate {
        self.notified = revision;
        self.last_notified = Instant::now();
        WatchUpdate::Progress { revision }
    }

    /// Waits for the next revision, or for a future one the watch starts at.
    async fn wait(&mut self, delivered: i64, newest: i64) -> Option<WatchUpdate> {
        let due =
            self.last_notified + if delivered > self.notified { PROGRESS_DELAY.min(self.idle) } else { self.idle };
        if !self.filter.progress || delivered > newest {
            // The hub outlives its watchers; an error would mean that there are no more events.
            let _ = self.newest.changed().await;
            return None;
        }
        tokio::select! {
            _ = self.newest.changed() => None,
            () = sleep_until(due) => Some(self.notify(delivered)),
        }
    }

    fn matching<'e>(&self, events: impl Iterator<Item = &'e Event>) -> Vec<Event> {
        events
            .filter(|event| self.filter.matches(event))
            .map(|event| Event {
                prev_kv: if self.filter.prev_kv { event.prev_kv.clone() } else { None },
                r#type: event.r#type,
                kv: event.kv.clone(),
            })
            .collect()
    }

    async fn replay(&self) -> io::Result<Result<(Vec<Event>, i64), i64>> {
        let (applied_state, filter, from) = (self.applied_state.clone(), self.filter.clone(), self.next);
        let replayed = run_blocking(move || {
            applied_state.read(|view, position| {
                if from < position.compacted_revision {
                    return Ok(Err(position.compacted_revision));
                }
                let wanted = |key: &[u8]| filter.covers(key);
                Ok(Ok(state_machine::changes_between(
                    view,
                    from,
                    position.revision,
                    ANSWER_BYTES_MAX,
                    filter.prev_kv,
                    &wanted,
                )?))
            })
        })
        .await?;
        Ok(replayed
            .map(|(events, next)| (events.into_iter().filter(|event| self.filter.matches(event)).collect(), next)))
    }
}
