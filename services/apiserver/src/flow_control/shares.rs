//! One tenant holds at most half of a priority level's nominal seats. Its further requests wait outside the level's queues.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use apiserver_request::{
    RequestContext,
    user::{Tenant, node_of},
};
use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::Instant,
};

use super::seats::{LevelLimits, Queuing, Reason};
use crate::request_info::RequestInfo;

/// Whose share a request uses. A node has one for the requests whose duration it can choose.
pub(super) fn holder(user: &RequestContext, request: &RequestInfo) -> Option<Tenant> {
    let is_node_stream = || matches!(request.verb.as_str(), "list" | "watch") && node_of(user).is_some();
    Tenant::of(user).or_else(|| is_node_stream().then(|| Tenant::User(user.user.clone())))
}

/// The shares of one level.
#[derive(Default)]
pub(super) struct Shares(Mutex<HashMap<Tenant, Weak<Semaphore>>>);

impl Shares {
    pub async fn acquire(
        &self,
        holder: Tenant,
        limits: &LevelLimits,
        seats: u32,
        deadline: Instant,
    ) -> Result<OwnedSemaphorePermit, Reason> {
        let size = (limits.nominal / 2).max(limits.request_seats_max) as usize;
        let (share, seats) = (self.of(holder, size), seats.min(limits.request_seats_max));
        if let Ok(permit) = share.clone().try_acquire_many_owned(seats) {
            return Ok(permit);
        }
        let Queuing::Queue { hand_size, length_max, .. } = limits.queuing else { return Err(Reason::ConcurrencyLimit) };
        // Each running or waiting request has one reference. Together they may be as many as the level would accept of one flow.
        if Arc::strong_count(&share) > limits.most as usize + hand_size * length_max {
            return Err(Reason::QueueFull);
        }
        let permit = tokio::time::timeout_at(deadline, share.acquire_many_owned(seats)).await;
        permit.ok().and_then(Result::ok).ok_or(Reason::TimeOut)
    }

    fn of(&self, holder: Tenant, size: usize) -> Arc<Semaphore> {
        let mut shares = self.0.lock();
        if let Some(share) = shares.get(&holder).and_then(Weak::upgrade) {
            return share;
        }
        if shares.len() == shares.capacity() {
            shares.retain(|_, share| share.strong_count() > 0);
        }
        let share = Arc::new(Semaphore::new(size));
        shares.insert(holder, Arc::downgrade(&share));
        share
    }
}
