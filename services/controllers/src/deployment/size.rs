//! How large each ReplicaSet of a Deployment may be: surge, unavailability, proportional scaling. Arithmetic only.

use std::cmp::Reverse;

use objects::{
    annotation,
    int_or_percent::{Rounding, scaled_value},
};
use proto::{
    Kind,
    k8s::{
        apps::v1::{Deployment, ReplicaSet},
        intstr::IntOrString,
    },
};

use super::revision::number;

pub const RECREATE: &str = "Recreate";

/// What a rolling update may have beside the wanted number of pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RollingUpdateLimits {
    /// Pods beyond the wanted ones.
    pub surge: i32,
    /// Wanted pods that need not be available.
    pub unavailable: i32,
}

/// A ReplicaSet and the size that it gets.
pub type Resized<'a> = (&'a ReplicaSet, i32);

impl RollingUpdateLimits {
    pub fn of(deployment: &Deployment) -> Self {
        let replicas = wanted(deployment);
        let strategy = deployment.spec.as_ref().and_then(|spec| spec.strategy.as_ref());
        if strategy.is_some_and(|strategy| strategy.r#type == RECREATE) {
            return Self { surge: 0, unavailable: 0 };
        }
        let rolling = strategy.and_then(|strategy| strategy.rolling_update.as_ref());
        let resolve = |value: Option<&IntOrString>, rounding| {
            let quarter = IntOrString { r#type: 1, int_val: 0, str_val: "25%".to_owned() };
            scaled_value(value.unwrap_or(&quarter), replicas, rounding).unwrap_or(0).max(0)
        };
        let surge = resolve(rolling.and_then(|it| it.max_surge.as_ref()), Rounding::Up);
        let unavailable = resolve(rolling.and_then(|it| it.max_unavailable.as_ref()), Rounding::Down).min(replicas);
        // Without either, nothing could ever be replaced.
        Self { surge, unavailable: if surge == 0 { unavailable.max(1).min(replicas) } else { unavailable } }
    }
}

pub fn wanted(deployment: &Deployment) -> i32 {
    deployment.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1)
}

pub fn size(set: &ReplicaSet) -> i32 {
    set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1)
}

pub fn available(set: &ReplicaSet) -> i32 {
    set.status.as_ref().map_or(0, |status| status.available_replicas)
}

/// Pods that there are, as far as the ReplicaSet has counted.
pub fn present(set: &ReplicaSet) -> i32 {
    set.status.as_ref().map_or(0, |status| status.replicas)
}

pub fn total<'a>(sets: impl IntoIterator<Item = &'a ReplicaSet>, count: fn(&ReplicaSet) -> i32) -> i32 {
    sets.into_iter().map(count).fold(0, i32::saturating_add)
}

/// The size of the ReplicaSet of the present template: as large as the surge allows, `size` being what it has.
pub fn of_new_set(deployment: &Deployment, size_now: i32, size_of_all: i32) -> i32 {
    let wanted = wanted(deployment);
    let is_recreated = is_recreate(deployment);
    if is_recreated || size_now > wanted {
        return wanted;
    }
    let room = wanted.saturating_add(RollingUpdateLimits::of(deployment).surge).saturating_sub(size_of_all);
    size_now + room.clamp(0, wanted - size_now)
}

pub fn is_recreate(deployment: &Deployment) -> bool {
    let strategy = deployment.spec.as_ref().and_then(|spec| spec.strategy.as_ref());
    strategy.is_some_and(|strategy| strategy.r#type == RECREATE)
}

/// What a rolling update takes from older ReplicaSets: first pods that are not available, then as many others as the
/// available ones of all allow. `old` comes oldest first.
pub fn of_old_sets<'a>(deployment: &Deployment, new: &ReplicaSet, old: &[&'a ReplicaSet]) -> Vec<Resized<'a>> {
    let min_available = wanted(deployment) - RollingUpdateLimits::of(deployment).unavailable;
    let size_of_all = total(old.iter().copied(), size).saturating_add(size(new));
    // The status of a ReplicaSet that was scaled down may still count the pods that it is about to delete.
    let staying = |set: &ReplicaSet| available(set).min(size(set));
    let unavailable_new = size(new) - staying(new);
    let mut removable = size_of_all - min_available - unavailable_new;
    if removable <= 0 {
        return Vec::new();
    }
    let mut sizes: Vec<Resized<'a>> = old.iter().map(|set| (*set, size(set))).collect();
    for (set, size) in &mut sizes {
        let broken = (*size - available(set)).clamp(0, removable.max(0));
        *size -= broken;
        removable -= broken;
    }
    let mut spare = total(old.iter().copied(), staying).saturating_add(staying(new)) - min_available;
    for (_, size) in &mut sizes {
        let taken = (*size).clamp(0, spare.max(0));
        *size -= taken;
        spare -= taken;
    }
    sizes.retain(|(set, wanted)| size(set) != *wanted);
    sizes
}

/// Sizes after the Deployment was scaled while several ReplicaSets have pods: each keeps its share, and the rest goes to
/// the largest.
pub fn proportional<'a>(deployment: &Deployment, sets: &[&'a ReplicaSet]) -> Vec<Resized<'a>> {
    let wanted = wanted(deployment);
    let allowed = if wanted > 0 { wanted.saturating_add(RollingUpdateLimits::of(deployment).surge) } else { 0 };
    let to_add = allowed - total(sets.iter().copied(), size);
    let mut sets: Vec<&ReplicaSet> = sets.to_vec();
    let age = |set: &ReplicaSet| set.meta().creation_timestamp.map_or(0, |time| time.seconds);
    // The largest first; of equal ones the newest where pods are added, the oldest where they are taken.
    if to_add > 0 {
        sets.sort_by_key(|set| Reverse((size(set), age(set), set.meta().name.clone())));
    } else {
        sets.sort_by_key(|set| (Reverse(size(set)), age(set), set.meta().name.clone()));
    }
    let mut added = 0;
    let mut sizes: Vec<Resized<'a>> = Vec::with_capacity(sets.len());
    for set in sets {
        let left = to_add - added;
        let share = share(deployment, set, allowed);
        let change = if size(set) == 0 || left == 0 {
            0
        } else if to_add > 0 {
            share.min(left)
        } else {
            share.max(left)
        };
        added += change;
        sizes.push((set, size(set) + change));
    }
    if let Some((_, largest)) = sizes.first_mut() {
        *largest = (*largest + to_add - added).max(0);
    }
    sizes
}

/// By how much a ReplicaSet grows or shrinks when it keeps its share of all pods.
fn share(deployment: &Deployment, set: &ReplicaSet, allowed: i32) -> i32 {
    if wanted(deployment) == 0 {
        return -size(set);
    }
    let before = number(set, annotation::MAX_REPLICAS)
        .filter(|max| *max > 0)
        .or_else(|| deployment.status.as_ref().map(|status| status.replicas))
        .filter(|max| *max > 0);
    let Some(before) = before else { return 0 };
    let (size, allowed, before) = (i64::from(size(set)), i64::from(allowed), i64::from(before));
    // To the nearest, halves away from zero.
    let share = (2 * size * allowed + before) / (2 * before);
    i32::try_from(share - size).unwrap_or(0)
}

/// Whether the Deployment was scaled since its ReplicaSets were given their sizes.
pub fn was_scaled(deployment: &Deployment, sets: &[&ReplicaSet]) -> bool {
    sets.iter()
        .filter(|set| size(set) > 0)
        .any(|set| number(set, annotation::DESIRED_REPLICAS).is_some_and(|desired| desired != wanted(deployment)))
}

/// Whether a ReplicaSet has all wanted pods because the rollout got there, and not because the Deployment was scaled down.
pub fn is_saturated(deployment: &Deployment, set: &ReplicaSet) -> bool {
    let wanted = wanted(deployment);
    size(set) == wanted && available(set) == wanted && number(set, annotation::DESIRED_REPLICAS) == Some(wanted)
}
