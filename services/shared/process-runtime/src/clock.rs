//! The clock as a dependency: the system clock in production, a manual one in tests.
//!
//! A sandbox can [`advance`] the time that its workloads see. TLS, timeouts and the heartbeats of nodes keep the real one.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use tokio::sync::watch;

/// How far [`now`] is ahead of the machine's clock, in milliseconds.
static AHEAD: AtomicI64 = AtomicI64::new(0);
/// What [`now`] was right after the last [`advance`]. Only a sandbox has it, so that others' timers cost nothing more.
static ADVANCED_TO: OnceLock<watch::Sender<Timestamp>> = OnceLock::new();

/// The machine's time, and all that was skipped by [`advance`].
pub fn now() -> Timestamp {
    later(Timestamp::now(), ahead())
}

pub fn ahead() -> SignedDuration {
    SignedDuration::from_millis(AHEAD.load(Ordering::Relaxed))
}

/// To be called before any timer is set that [`advance`] shall reach.
pub fn allow_advancing() -> &'static watch::Sender<Timestamp> {
    ADVANCED_TO.get_or_init(|| watch::Sender::new(Timestamp::MIN))
}

/// Skips time for the whole process.
pub fn advance(by: Duration) {
    allow_advancing().send_modify(|advanced_to| {
        AHEAD.fetch_add(i64::try_from(by.as_millis()).unwrap_or(i64::MAX), Ordering::Relaxed);
        *advanced_to = now();
    });
}

/// Whether time was skipped since [`now`] returned `then`.
pub fn was_advanced_since(then: Timestamp) -> bool {
    ADVANCED_TO.get().is_some_and(|advanced_to| *advanced_to.borrow() > then)
}

/// Waits until [`was_advanced_since`].
pub async fn until_advanced_since(then: Timestamp) {
    let Some(advanced_to) = ADVANCED_TO.get() else { return std::future::pending().await };
    // A static has the sender.
    Box::pin(async { drop(advanced_to.subscribe().wait_for(|advanced_to| *advanced_to > then).await) }).await;
}

/// Waits for this long from the call on, skipped time included.
pub fn sleep(mut left: Duration) -> impl Future<Output = ()> {
    let mut since = now();
    async move {
        while tokio::time::timeout(left, until_advanced_since(since)).await.is_ok() {
            let present = now();
            left = left.saturating_sub(present.duration_since(since).try_into().unwrap_or_default());
            since = present;
        }
    }
}

/// A source of wall-clock time.
pub trait Clock: Send + Sync + 'static {
    fn now(&self) -> Timestamp;
}

/// The system clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct System;

impl Clock for System {
    fn now(&self) -> Timestamp {
        now()
    }
}

/// The system clock, for APIs that take a shared [`Clock`].
pub fn system() -> Arc<dyn Clock> {
    Arc::new(System)
}

/// `instant + wait`, or [`Timestamp::MAX`] if that overflows, as it may with durations from users.
pub fn later(instant: Timestamp, wait: SignedDuration) -> Timestamp {
    instant.checked_add(wait).unwrap_or(Timestamp::MAX)
}

/// A clock that only [`Manual::advance`] moves.
#[derive(Clone, Debug)]
pub struct Manual(Arc<Mutex<Timestamp>>);

impl Manual {
    pub fn at(now: Timestamp) -> Self {
        Self(Arc::new(Mutex::new(now)))
    }

    pub fn advance(&self, by: Duration) {
        *self.0.lock() += by;
    }
}

impl Clock for Manual {
    fn now(&self) -> Timestamp {
        *self.0.lock()
    }
}
