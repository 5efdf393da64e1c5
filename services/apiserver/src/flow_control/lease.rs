//! A streamed list or watch proceeds at its client's pace, so it keeps its seats only for a limited time.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;

use super::Seat;

/// Afterwards the memory budget alone limits a tenant's streams.
pub(crate) const TENANT_LEASE: Duration = Duration::from_secs(5);
pub(crate) const COMPONENT_LEASE: Duration = Duration::from_secs(60);

pub(crate) struct Lease {
    seats: Mutex<Vec<Seat>>,
    timer: OnceLock<AbortOnDropHandle<()>>,
}

impl Lease {
    pub fn new(seats: Vec<Seat>) -> Arc<Self> {
        Arc::new(Self { seats: Mutex::new(seats), timer: OnceLock::new() })
    }

    pub fn expire_after(self: Arc<Self>, duration: Duration) {
        let lease = Arc::downgrade(&self);
        let expire = async move {
            tokio::time::sleep(duration).await;
            if let Some(lease) = lease.upgrade() {
                lease.seats.lock().clear();
            }
        };
        self.timer.get_or_init(|| AbortOnDropHandle::new(tokio::spawn(expire)));
    }
}
