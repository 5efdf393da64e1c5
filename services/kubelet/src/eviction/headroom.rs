//! What a large write of Forestay's own, such as a backup or a restore, leaves free so that no pod is evicted for it. Pure.

use super::threshold::{Level, Signal, Threshold};

/// Above the highest threshold, since pods go on writing.
const MARGIN_BYTES: Level = Level::Share { millionths: 50_000, amount_max: 1 << 30 };
const MARGIN_INODES: Level = Level::Share { millionths: 10_000, amount_max: 100_000 };

/// Of a disk with `capacity` bytes, which may hold both the pods' files and the images.
pub fn bytes(thresholds: &[Threshold], capacity: u64) -> u64 {
    let signals = [Signal::NodeFsAvailable, Signal::ImageFsAvailable];
    highest(thresholds, signals, capacity).saturating_add(MARGIN_BYTES.of(capacity))
}

/// The same for inodes. A file system that makes them as needed reports a capacity of 0.
pub fn inodes(thresholds: &[Threshold], capacity: u64) -> u64 {
    let signals = [Signal::NodeFsInodesFree, Signal::ImageFsInodesFree];
    highest(thresholds, signals, capacity).saturating_add(MARGIN_INODES.of(capacity)).min(capacity)
}

fn highest(thresholds: &[Threshold], signals: [Signal; 2], capacity: u64) -> u64 {
    let relevant = thresholds.iter().filter(|threshold| signals.contains(&threshold.signal));
    relevant.map(|threshold| threshold.level.of(capacity)).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::eviction::threshold::{ThresholdFlags, defaults};

    #[test]
    fn it_is_above_every_threshold_and_a_small_part_of_a_huge_disk() {
        assert_eq!([10 << 30, 16 << 40].map(|disk| bytes(&defaults(), disk)), [2 << 30, 6 << 30]);
        assert_eq!([0, 1000].map(|disk| inodes(&defaults(), disk)), [0, 60]);
        let (soft, soft_grace) = ("nodefs.available<30%".to_owned(), "nodefs.available=1m".to_owned());
        let thresholds = ThresholdFlags { soft, soft_grace, ..ThresholdFlags::default() }.parse().unwrap();
        assert_eq!(bytes(&thresholds, 100 << 30), 31 << 30);
    }
}
