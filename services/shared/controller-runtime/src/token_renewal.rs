//! When a leader gets a new fencing token: it acquires its own Lease again, with another `acquireTime` (design 0034).

use std::time::Duration;

use api_client::Fence;
use proto::{
    Kind,
    k8s::{coordination::v1::Lease, meta::v1::MicroTime},
};
use tokio::time::{Instant, sleep_until};

/// While new tokens are asked for again and again, the pause between them doubles up to this. A write that takes longer than the
/// pause always gets a conflict.
const PAUSE_MAX: Duration = Duration::from_secs(16);

pub(crate) struct TokenRenewal {
    pub fence: Fence,
    /// The `acquireTime` for the new token, until that is known to be stored.
    pub acquire_time: Option<MicroTime>,
    pacing: Pacing,
    pause: Duration,
    pause_ends_at: Instant,
}

#[derive(Clone, Copy)]
pub(crate) struct Pacing {
    pub pause_min: Duration,
    /// A token that comes this long after the end of a pause is followed by the shortest one.
    pub reset_after: Duration,
}

impl TokenRenewal {
    pub fn new(fence: Fence, pacing: Pacing) -> Self {
        Self { fence, acquire_time: None, pacing, pause: Duration::ZERO, pause_ends_at: Instant::now() }
    }

    /// Not at once: each new token costs a write, and conflicts for the writes that are under way.
    pub async fn due(&self) {
        self.fence.outdated().await;
        sleep_until(self.pause_ends_at.max(Instant::now() + self.pacing.pause_min)).await;
    }

    pub fn begin_if_due(&mut self, now: MicroTime) {
        if self.fence.is_outdated() && self.pause_ends_at <= Instant::now() {
            self.acquire_time.get_or_insert(now);
        }
    }

    /// Takes the new token if `stored` shows that the Lease was acquired again.
    pub fn observe(&mut self, stored: &Lease) {
        let acquire_time = stored.spec.as_ref().and_then(|spec| spec.acquire_time);
        if self.acquire_time.take_if(|time| Some(*time) == acquire_time).is_some() {
            self.fence.advance(objects::meta::revision(stored.meta()).cast_signed());
            self.pause = self.pacing.next_pause(self.pause, self.pause_ends_at.elapsed());
            self.pause_ends_at = Instant::now() + self.pause;
        }
    }
}

impl Pacing {
    /// The pause after a new token that came `overdue` after the end of the `last` pause.
    fn next_pause(self, last: Duration, overdue: Duration) -> Duration {
        let doubled = if overdue < self.reset_after { last * 2 } else { Duration::ZERO };
        doubled.min(PAUSE_MAX).max(self.pause_min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_that_follow_each_other_come_ever_more_slowly() {
        let millis = Duration::from_millis;
        let pacing = Pacing { pause_min: millis(500), reset_after: millis(2_000) };
        let pause = |(last, overdue)| pacing.next_pause(millis(last), millis(overdue)).as_millis();
        assert_eq!([(0, 0), (500, 0), (16_000, 0), (16_000, 2_000)].map(pause), [500, 1_000, 16_000, 500]);
    }
}
