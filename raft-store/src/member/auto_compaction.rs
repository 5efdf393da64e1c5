//! Automatic compaction with etcd's two modes. Every member records revisions over time; the leader compacts.

use std::{collections::VecDeque, time::Duration};

use proto::etcdserverpb::CompactionRequest;
use tokio::time::Instant;

use super::Member;
use crate::state_machine::EtcdError;

/// How much history is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    /// All versions of this last period.
    Periodic(Duration),
    /// This number of revisions.
    Revision(i64),
}

/// How often the current revision is checked in revision mode.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// With a longer period, compaction runs once per hour.
const STEP_MAX: Duration = Duration::from_secs(3600);

/// Recorded revisions per compaction interval.
const SAMPLES_PER_STEP: u32 = 10;

/// Decides when to compact and to which revision.
struct CompactionSchedule {
    rule: AutoCompaction,
    /// Recorded revisions that cover the period.
    samples: VecDeque<i64>,
    last: i64,
    succeeded: Instant,
    /// Time until the next compaction: first a whole period, then one interval.
    wait: Duration,
}

impl CompactionSchedule {
    fn new(rule: AutoCompaction, now: Instant) -> CompactionSchedule {
        let wait = match rule {
            AutoCompaction::Periodic(period) => period,
            AutoCompaction::Revision(_) => Duration::ZERO,
        };
        CompactionSchedule { rule, samples: VecDeque::new(), last: 0, succeeded: now, wait }
    }

    fn interval(&self) -> Duration {
        match self.rule {
            AutoCompaction::Periodic(period) => period.min(STEP_MAX) / SAMPLES_PER_STEP,
            AutoCompaction::Revision(_) => CHECK_INTERVAL,
        }
    }

    /// Records the current revision. Returns the revision to compact to, if it is time.
    fn next_revision(&mut self, now: Instant, newest: i64) -> Option<i64> {
        let revision = match self.rule {
            AutoCompaction::Revision(kept) => newest - kept,
            AutoCompaction::Periodic(period) => {
                self.samples.push_back(newest);
                let covers = (period.as_nanos() / self.interval().as_nanos().max(1)) as usize + 1;
                while self.samples.len() > covers {
                    self.samples.pop_front();
                }
                if now < self.succeeded + self.wait {
                    return None;
                }
                *self.samples.front()?
            }
        };
        (revision > self.last.max(0)).then_some(revision)
    }

    fn done(&mut self, now: Instant, revision: i64) {
        (self.last, self.succeeded) = (revision, now);
        if let AutoCompaction::Periodic(period) = self.rule {
            self.wait = period.min(STEP_MAX);
        }
    }
}

pub(super) async fn run(member: Member, rule: AutoCompaction) {
    let shutdown = member.until_shutdown();
    let mut schedule = CompactionSchedule::new(rule, Instant::now());
    loop {
        tokio::select! {
            () = tokio::time::sleep(schedule.interval()) => {}
            () = shutdown.triggered() => return,
        }
        let newest = member.raft_node().applied_state().revision();
        let Some(revision) = schedule.next_revision(Instant::now(), newest) else { continue };
        if !member.raft_node().is_leader() {
            continue;
        }
        match member.compaction(CompactionRequest { revision, physical: false }).await {
            Ok(_) => {
                tracing::info!(revision, "history compacted according to --auto-compaction-retention");
                schedule.done(Instant::now(), revision);
            }
            // A client has already compacted it.
            Err(status) if status.message() == EtcdError::Compacted.to_string() => {
                schedule.done(Instant::now(), revision)
            }
            Err(status) => {
                tracing::warn!(%status, revision, "automatic compaction failed; retrying at the next interval")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_revisions_are_kept() {
        let now = Instant::now();
        let mut schedule = CompactionSchedule::new(AutoCompaction::Revision(100), now);
        assert_eq!(schedule.next_revision(now, 100), None);
        assert_eq!(schedule.next_revision(now, 150), Some(50));
        schedule.done(now, 50);
        assert_eq!(schedule.next_revision(now, 150), None);
        assert_eq!(schedule.next_revision(now, 151), Some(51));
    }

    #[test]
    fn what_was_written_within_the_period_is_kept() {
        for (period, step) in [(Duration::from_secs(600), 600), (Duration::from_secs(7_200), 3_600)] {
            let begun = Instant::now();
            let mut schedule = CompactionSchedule::new(AutoCompaction::Periodic(period), begun);
            let mut compacted: Vec<(u64, i64)> = Vec::new();
            // One revision per second.
            let interval = schedule.interval().as_secs();
            for second in (interval..5 * period.as_secs()).step_by(interval as usize) {
                let now = begun + Duration::from_secs(second);
                if let Some(revision) = schedule.next_revision(now, second as i64) {
                    schedule.done(now, revision);
                    compacted.push((second, revision));
                }
            }
            assert!(compacted[0].0 >= period.as_secs(), "{compacted:?}");
            for pair in compacted.windows(2) {
                assert_eq!(pair[1].0 - pair[0].0, step, "{compacted:?}");
            }
            for (second, revision) in &compacted[1..] {
                let age = second - *revision as u64;
                assert_eq!(age, period.as_secs(), "{compacted:?}");
            }
        }
    }

    #[test]
    fn a_store_that_is_not_written_to_is_not_compacted_again() {
        let begun = Instant::now();
        let mut schedule = CompactionSchedule::new(AutoCompaction::Periodic(Duration::from_secs(10)), begun);
        let mut compactions = 0;
        for second in 1..100 {
            let now = begun + Duration::from_secs(second);
            if let Some(revision) = schedule.next_revision(now, 5) {
                schedule.done(now, revision);
                compactions += 1;
            }
        }
        assert_eq!(compactions, 1);
    }
}
