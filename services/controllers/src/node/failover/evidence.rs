//! The evidence that one node's machine is down. Pure.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use objects::failover::{DEFAULT_GRACE, OVERDUE, PROBES_TO_EVICT};

/// After an answered probe, and at least. The pause grows with the age of the Lease.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Lets the plan act on one probe before the next begins.
const PAUSE_WHILE_SILENT: Duration = Duration::from_millis(200);
/// How long a probe's result is valid.
const VALIDITY: Duration = Duration::from_secs(5);

pub struct Evidence {
    renew_time: Timestamp,
    renewed_at: Instant,
    probe_at: Instant,
    /// The number of consecutive unanswered probes, and when the last one ended.
    silence: Option<(u32, Instant)>,
}

impl Evidence {
    /// For the first renewal that a leader sees. Only here does the node's clock matter, and a wrong one at most causes a probe.
    pub fn new(renew_time: Timestamp, now: Timestamp, instant: Instant) -> Self {
        let age: Duration = now.duration_since(renew_time).try_into().unwrap_or_default();
        // After an outage of the control plane, the machine may still be booting.
        let probe_at = instant + if age < DEFAULT_GRACE { OVERDUE.saturating_sub(age) } else { DEFAULT_GRACE };
        Self { renew_time, renewed_at: instant, probe_at, silence: None }
    }

    /// A new renewal discards all evidence.
    pub fn record_renewal(&mut self, renew_time: Timestamp, renewed_at: Instant) {
        if renew_time != self.renew_time {
            *self = Self { renew_time, renewed_at, probe_at: renewed_at + OVERDUE, silence: None };
        }
    }

    /// `stored` is the renewal that the store had after an unanswered probe, and `None` after any other outcome.
    pub fn record_probe(&mut self, stored: Option<Timestamp>, began: Instant, ended: Instant) {
        let is_silent = stored.is_some_and(|stored| stored <= self.renew_time);
        self.silence = is_silent.then_some((self.silent_probes(began).saturating_add(1), ended));
        let pause = match self.silence {
            None => PAUSE_MIN.max(ended.saturating_duration_since(self.renewed_at) / 10),
            Some((count, _)) if count < PROBES_TO_EVICT => PAUSE_WHILE_SILENT,
            Some(_) => VALIDITY / 2,
        };
        self.probe_at = ended + pause;
    }

    pub fn silent_probes(&self, instant: Instant) -> u32 {
        self.silence.filter(|(_, at)| instant.saturating_duration_since(*at) <= VALIDITY).map_or(0, |(count, _)| count)
    }

    pub fn until_probe(&self, instant: Instant) -> Duration {
        self.probe_at.saturating_duration_since(instant)
    }
}
