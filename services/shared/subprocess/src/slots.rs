//! Limits the number of children, and each user's share of them.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
/// Running and waiting requests of one user.
const USER_REQUESTS_MAX: usize = 32;

/// A user gets at most half of the slots. Requests beyond that share do not queue ahead of other users.
pub struct Slots {
    free: Arc<Semaphore>,
    share: usize,
    users: Mutex<HashMap<String, Weak<Semaphore>>>,
}

/// The right to run one child.
pub struct Slot {
    _permits: [OwnedSemaphorePermit; 2],
}

impl Slots {
    pub fn new(count: usize) -> Self {
        Self { free: Arc::new(Semaphore::new(count)), share: count / 2, users: Mutex::default() }
    }

    /// Returns `None` if the user has too many requests, or no slot becomes free in time.
    pub async fn acquire(&self, user: &str) -> Option<Slot> {
        let share = self.share_of(user)?;
        let both = async {
            Some(Slot { _permits: [share.acquire_owned().await.ok()?, self.free.clone().acquire_owned().await.ok()?] })
        };
        timeout(QUEUE_TIMEOUT, both).await.ok()?
    }

    fn share_of(&self, user: &str) -> Option<Arc<Semaphore>> {
        // A tenant can create any number of service accounts, so those of a namespace have one share.
        let account = user.rsplit_once(':').filter(|_| user.starts_with("system:serviceaccount:"));
        let mut users = self.users.lock();
        users.retain(|_, share| share.strong_count() > 0);
        let known = users.entry(account.map_or(user, |(namespace, _)| namespace).to_owned()).or_default();
        let share = known.upgrade().unwrap_or_else(|| Arc::new(Semaphore::new(self.share)));
        *known = Arc::downgrade(&share);
        (known.strong_count() <= USER_REQUESTS_MAX).then_some(share)
    }
}
