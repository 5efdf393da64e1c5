//! The revision at which a recovered or restored cluster continues, and by which its old masters are recognized. Pure.
//!
//! It follows the clock, far faster than any cluster writes. So it is above all revisions that clients have seen, even
//! after the restore of an old backup, and masters from before stay far behind. See docs/design/0017.

use jiff::Timestamp;

/// A master that is further behind than this belongs to the cluster as it was before a recovery.
const GAP: i64 = 100_000_000;
/// The least by which a recovery raises the revision.
pub const SKIPPED: i64 = 2 * GAP;
/// The lowest revision after a recovery. No cluster reaches it by writing.
const FIRST: i64 = 1_000_000_000_000;
/// With this rate from [`EPOCH_SECOND`] on, revisions stay below 2^53, and so exact in JavaScript, until 2054.
const PER_SECOND: i64 = 10_000_000;
/// 2026-01-01T00:00:00Z
const EPOCH_SECOND: i64 = 1_767_225_600;

/// The lowest revision for a cluster that is recovered at `now`, if its predecessors are known to have reached `seen`.
pub fn after_recovery(seen: i64, now: Timestamp) -> i64 {
    let by_clock = (now.as_second() - EPOCH_SECOND).saturating_mul(PER_SECOND);
    by_clock.max(FIRST).max(seen.saturating_add(SKIPPED))
}

/// Whether a recovery lies between two revisions.
pub fn is_replaced(revision: i64, newest: i64) -> bool {
    newest >= FIRST && revision.saturating_add(GAP) < newest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(time: &str) -> Timestamp {
        time.parse().unwrap()
    }

    #[test]
    fn an_old_backup_continues_above_an_earlier_recovery() {
        let recovered = after_recovery(5_000, at("2027-03-01T12:00:00Z"));
        let restored = after_recovery(4_000, at("2027-03-01T12:01:00Z"));
        assert!(is_replaced(5_000, recovered) && is_replaced(recovered + 1_000_000, restored));
        assert!(after_recovery(0, at("2054-01-01T00:00:00Z")) < 1 << 53);
    }

    #[test]
    fn a_clock_that_is_behind_still_raises_the_revision() {
        let first = after_recovery(5_000, Timestamp::UNIX_EPOCH);
        assert!(is_replaced(5_000, first) && is_replaced(first, after_recovery(first, Timestamp::UNIX_EPOCH)));
        assert!(after_recovery(0, Timestamp::MAX) < i64::MAX / 2);
    }

    #[test]
    fn neither_lag_nor_a_disk_that_was_rolled_back_looks_like_a_recovery() {
        assert!(!is_replaced(1, 3_000_000_000), "never recovered");
        assert!(!is_replaced(FIRST, FIRST + 50_000_000));
    }
}
