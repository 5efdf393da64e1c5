//! Image garbage collection: which unused images are removed, and when. Pure.

use std::{cmp::Reverse, time::Duration};

use jiff::Timestamp;
use kubelet_host::machine_info::DiskSpace;

/// When unused images are removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollectionPolicy {
    /// From this share of the disk on, in percent ...
    pub high_percent: u8,
    /// ... until this share is in use.
    pub low_percent: u8,
    /// Younger images stay: their pod may be about to start.
    pub min_age: Duration,
    /// Images that were unused for longer are removed whatever the disk; None: they stay.
    pub max_age: Option<Duration>,
}

impl Default for CollectionPolicy {
    fn default() -> Self {
        Self { high_percent: 85, low_percent: 80, min_age: Duration::from_secs(120), max_age: None }
    }
}

/// An image that no container uses and that a registry has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnusedImage {
    pub id: String,
    pub size_bytes: u64,
    pub first_seen: Timestamp,
    /// None: not since the kubelet was started.
    pub last_used: Option<Timestamp>,
}

/// What to remove.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemovalPlan {
    pub images: Vec<UnusedImage>,
    /// The next candidates, in case some images cannot be removed.
    pub spare: Vec<UnusedImage>,
    /// Bytes to free; 0 if the disk has room.
    pub wanted_bytes: u64,
}

/// The images to remove now, those that were unused for the longest time first. The kubelet runs since `started`: it
/// knows of no earlier use.
pub fn plan(
    mut images: Vec<UnusedImage>,
    disk: &DiskSpace,
    policy: &CollectionPolicy,
    started: Timestamp,
    now: Timestamp,
) -> RemovalPlan {
    images.sort_by_key(|image| (image.last_used, image.first_seen, Reverse(image.size_bytes)));
    let age = |since: Timestamp| now.duration_since(since).unsigned_abs();
    let is_too_old = |image: &UnusedImage| {
        let since = image.last_used.unwrap_or(image.first_seen).max(started);
        policy.max_age.is_some_and(|max_age| age(since) > max_age)
    };
    let (mut removed, others): (Vec<_>, Vec<_>) = images.into_iter().partition(is_too_old);
    let mut freed = removed.iter().fold(0_u64, |sum, image| sum.saturating_add(image.size_bytes));
    let wanted_bytes = match wanted_bytes(disk, freed, policy) {
        0 => 0,
        more => more.saturating_add(freed),
    };
    let mut spare = Vec::new();
    for image in others.into_iter().filter(|image| age(image.first_seen) >= policy.min_age) {
        if freed >= wanted_bytes {
            spare.push(image);
        } else {
            freed = freed.saturating_add(image.size_bytes);
            removed.push(image);
        }
    }
    RemovalPlan { images: removed, spare, wanted_bytes }
}

/// Bytes between the use of the disk and the lower threshold; 0 while the use is below the upper one.
fn wanted_bytes(disk: &DiskSpace, freed: u64, policy: &CollectionPolicy) -> u64 {
    // This disables collection: https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/kubelet/kubelet.go
    if policy.high_percent == 100 && policy.max_age.is_none() {
        return 0;
    }
    let capacity = u128::from(disk.capacity_bytes);
    let available = u128::from(disk.available_bytes.saturating_add(freed).min(disk.capacity_bytes));
    if capacity == 0 || 100 - available * 100 / capacity < u128::from(policy.high_percent) {
        return 0;
    }
    let goal = capacity * u128::from(100 - policy.low_percent.min(100)) / 100;
    u64::try_from(goal.saturating_sub(available)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(1_000_000 + second).unwrap()
    }

    fn image(id: &str, first_seen: i64, last_used: Option<i64>) -> UnusedImage {
        UnusedImage { id: id.into(), size_bytes: 10, first_seen: at(first_seen), last_used: last_used.map(at) }
    }

    /// The removed images at second 1000, on a disk of 100 bytes.
    fn removed(available: u64, policy: &CollectionPolicy) -> String {
        let images = vec![
            image("recent", 0, Some(900)),
            image("new", 990, None),
            image("old", 0, Some(10)),
            image("never", 0, None),
        ];
        let disk = DiskSpace { capacity_bytes: 100, available_bytes: available, ..Default::default() };
        let collection = plan(images, &disk, policy, at(0), at(1000));
        let ids: Vec<&str> = collection.images.iter().map(|image| image.id.as_str()).collect();
        format!("{} for {}", ids.join(" "), collection.wanted_bytes)
    }

    #[test]
    fn a_full_disk_loses_the_images_that_were_unused_for_the_longest_time() {
        let policy = CollectionPolicy::default();
        assert_eq!(removed(16, &policy), " for 0", "84 % are below the threshold");
        assert_eq!(removed(15, &policy), "never for 5");
        assert_eq!(removed(5, &policy), "never old for 15");
        assert_eq!(
            removed(0, &CollectionPolicy { low_percent: 10, ..policy }),
            "never old recent for 90",
            "not the new one"
        );
    }

    #[test]
    fn images_can_be_removed_by_age() {
        let policy = |seconds| CollectionPolicy { max_age: Some(Duration::from_secs(seconds)), ..Default::default() };
        assert_eq!(removed(50, &policy(500)), "never old for 0");
        assert_eq!(removed(50, &policy(2000)), " for 0", "the kubelet has not run for so long");
    }

    #[test]
    fn expired_images_count_as_freed_space() {
        let policy = CollectionPolicy { max_age: Some(Duration::from_secs(500)), ..Default::default() };
        assert_eq!(removed(5, &policy), "never old for 0");
    }

    #[test]
    fn high_threshold_of_100_disables_collection() {
        assert_eq!(removed(0, &CollectionPolicy { high_percent: 100, ..Default::default() }), " for 0");
    }
}
