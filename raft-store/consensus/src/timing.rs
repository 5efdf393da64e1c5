//! Heartbeat interval, election timeout and log retention.

use std::time::Duration;

use openraft::{Config, SnapshotPolicy};

use super::late_answer::LATE_INTERVALS;

/// Timing of leader election and log retention. All members need the same election timeouts.
///
/// A member campaigns after `election_max` without a heartbeat plus a random time between `election_min` and
/// `election_max`. By then the old leader has given up its leadership.
#[derive(Clone, Debug)]
pub struct Timing {
    pub heartbeat: Duration,
    pub election_min: Duration,
    pub election_max: Duration,
    /// Entries between snapshots. The log before a snapshot is purged, except for `log_kept` entries for slow
    /// followers.
    pub snapshot_entries: u64,
    pub log_kept: u64,
    /// A log larger than this is purged earlier, since entries differ in size. While a slow follower needs it, it may
    /// be four times as large.
    pub log_bytes_max: u64,
}

impl Default for Timing {
    fn default() -> Timing {
        Timing {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(180),
            election_max: Duration::from_millis(320),
            snapshot_entries: 20_000,
            log_kept: 5_000,
            log_bytes_max: 512 << 20,
        }
    }
}

impl Timing {
    /// The default timing, slowed down so that `election_max` is this long.
    pub fn with_election_timeout(election_max: Duration) -> Timing {
        let usual = Timing::default();
        let scaled = |time: Duration| time * election_max.as_millis() as u32 / usual.election_max.as_millis() as u32;
        Timing { heartbeat: scaled(usual.heartbeat), election_min: scaled(usual.election_min), election_max, ..usual }
    }

    /// How long a late answer to a heartbeat is waited for. The next heartbeat waits too, and must arrive before the follower
    /// campaigns.
    pub(crate) fn heartbeat_grace(&self) -> Duration {
        (LATE_INTERVALS * self.heartbeat).min(self.election_max * 3 / 4)
    }

    /// How long another member may take to accept a connection, or to answer a ping. Members that need a long election timeout
    /// would otherwise spend their time on handshakes.
    pub fn connection_timeout(&self) -> Duration {
        (3 * self.election_max).max(Duration::from_secs(1))
    }

    /// How long a follower waits for the leader's ReadIndex before it asks again. The leader answers after one round trip to a
    /// quorum, or not at all; each of the two round trips may take an election timeout.
    pub fn read_timeout(&self) -> Duration {
        (2 * self.election_max).max(Duration::from_secs(2))
    }
}

pub fn config(timing: &Timing) -> Config {
    let millis = |duration: Duration| duration.as_millis() as u64;
    Config {
        cluster_name: "forestay".to_owned(),
        heartbeat_interval: millis(timing.heartbeat),
        election_timeout_min: millis(timing.election_min),
        election_timeout_max: millis(timing.election_max),
        enable_pre_vote: Some(true),
        // A restarted leader must be elected again: its state may be older than what it acknowledged.
        enable_leader_restore: Some(false),
        allow_log_reversion: Some(false),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(timing.snapshot_entries),
        max_in_snapshot_log_to_keep: timing.log_kept,
        purge_batch_size: timing.log_kept.clamp(1, 1_000),
        max_payload_entries: 1_000,
        // Backpressure: the queue is bounded, so that a burst waits in the clients and not in memory.
        api_channel_size: Some(4_096),
        ..Config::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unanswered_heartbeat_leaves_time_for_the_next_one() {
        let timing = Timing::default();
        assert!(2 * timing.heartbeat + timing.heartbeat_grace() < timing.election_max + timing.election_min);
    }

    #[test]
    fn heartbeats_connections_and_reads_follow_the_election_timeout() {
        let millis = |election_ms| {
            let timing = Timing::with_election_timeout(Duration::from_millis(election_ms));
            [timing.heartbeat, timing.election_min, timing.connection_timeout(), timing.read_timeout()]
                .map(|time| time.as_millis())
        };
        assert_eq!([millis(320), millis(3200)], [[100, 180, 1000, 2000], [1000, 1800, 9600, 6400]]);
    }
}
