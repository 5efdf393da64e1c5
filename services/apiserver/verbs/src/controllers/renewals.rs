//! Tells Lease renewals from other writes. With several masters, an idle cluster stores one each second.

use apiserver_storage::{CacheRead, Event, Revision, WatchCache};
use proto::{Kind, k8s::coordination::v1::Lease};

use super::older_masters;

/// Revisions read from the watch cache at once.
const REVISIONS_PER_READ: usize = 64;

/// The cache's newest revision, if only Leases were renewed after `position`.
pub(super) fn skip(cache: &WatchCache, mut position: u64) -> Option<u64> {
    loop {
        match cache.read_after(position, REVISIONS_PER_READ) {
            CacheRead::UpToDate => return Some(position),
            CacheRead::Revisions(revisions) if revisions.iter().all(|revision| is_renewal(revision)) => {
                position = revisions.last()?.revision;
            }
            CacheRead::Revisions(_) | CacheRead::Evicted => return None,
        }
    }
}

/// Waits for any other write after `position`.
pub(super) async fn until_other_write(cache: &WatchCache, mut position: u64) {
    let mut heads = cache.subscribe();
    while let Some(head) = skip(cache, position) {
        position = head;
        // This cannot fail: the cache owns the sender.
        let _ = heads.changed().await;
    }
}

/// A revision without events has changed keys that are not objects, such as the registration of an API server.
fn is_renewal(revision: &Revision) -> bool {
    let renews = |event: &Event| event.resource.arm == Lease::ARM && !older_masters::is_concerned_by(event);
    !revision.events.is_empty() && revision.events.iter().all(renews)
}
