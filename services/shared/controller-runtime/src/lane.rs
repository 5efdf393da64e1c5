//! [`Lane`]: the writes of one plan to one resource in one namespace. They pass the same quotas and webhooks, so they tend to
//! fail together. Different lanes do not depend on each other.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use api_client::Error;
use futures::{StreamExt, future::join_all, stream};
use tokio::{sync::Semaphore, time::Instant};

use crate::{
    Action,
    pacing::{PacedPlan, Slot},
};

/// Backpressure: the concurrent requests that all lanes share, so that controllers do not slow down other clients.
pub(crate) const SHARED_REQUESTS: usize = 64;
/// A transient failure that takes this long ends its lane. The next plan has the remaining writes.
const SLOW_FAILURE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Lane {
    creations: Vec<Action>,
    others: Vec<Action>,
}

/// Sorts writes into lanes, in the order of their first writes.
pub(crate) fn split(writes: Vec<Action>) -> Vec<Lane> {
    let (mut lanes, mut places) = (Vec::<Lane>::new(), BTreeMap::new());
    for write in writes {
        let id = write.target().map(|target| [&target.group, &target.resource, &target.namespace].map(String::clone));
        let at = *places.entry(id).or_insert(lanes.len());
        lanes.resize_with(places.len(), Lane::default);
        match write {
            Action::Create(_) => lanes[at].creations.push(write),
            _ => lanes[at].others.push(write),
        }
    }
    lanes
}

impl Lane {
    /// Returns the results of the writes that were sent. One request at a time needs no `shared` permit, so the lane makes
    /// progress even if hanging requests hold all of them.
    pub(crate) async fn run<T, F: Future<Output = Result<T, Error>>>(
        self,
        shared: &Semaphore,
        paced: Option<&PacedPlan>,
        send: impl Fn(Action, Option<Slot>) -> F,
    ) -> Vec<Result<T, Error>> {
        let (reserved, is_stalled, send) = (&Semaphore::new(1), &AtomicBool::new(false), &send);
        let attempt = |action: Action| async move {
            // Before the permit, which other plans can use meanwhile.
            let slot = match paced {
                Some(paced) if !is_stalled.load(Ordering::Relaxed) => Box::pin(paced.slot_for(&action)).await,
                _ => None,
            };
            let _permit = tokio::select! {
                biased;
                permit = reserved.acquire() => permit,
                permit = shared.acquire() => permit,
            };
            if is_stalled.load(Ordering::Relaxed) {
                return None;
            }
            let began = Instant::now();
            // Boxed, so that actions that wait for a permit stay small.
            let result = Box::pin(send(action, slot)).await;
            if result.as_ref().is_err_and(Error::is_transient) && began.elapsed() >= SLOW_FAILURE {
                is_stalled.store(true, Ordering::Relaxed);
            }
            Some(result)
        };
        let others = stream::iter(self.others).map(attempt).buffer_unordered(SHARED_REQUESTS).collect::<Vec<_>>();
        let (created, others) = tokio::join!(slow_start(self.creations, attempt), others);
        created.into_iter().chain(others.into_iter().flatten()).collect()
    }
}

/// One creation, then two, four, ... at once. Ends with the first batch that has a failure.
async fn slow_start<T, F: Future<Output = Option<Result<T, Error>>>>(
    creations: Vec<Action>,
    attempt: impl Fn(Action) -> F,
) -> Vec<Result<T, Error>> {
    let (mut done, mut waiting, mut together) = (Vec::new(), creations.into_iter(), 1);
    while waiting.len() > 0 {
        let batch: Vec<F> = waiting.by_ref().take(together).map(&attempt).collect();
        let results = join_all(batch).await;
        let is_rejected = results.iter().any(|result| matches!(result, Some(Err(error)) if !error.is_conflict()));
        done.extend(results.into_iter().flatten());
        if is_rejected {
            break;
        }
        together = (together * 2).min(SHARED_REQUESTS);
    }
    done
}

#[cfg(test)]
mod tests {
    use api_client::error::failure;
    use proto::k8s::core::v1::Pod;

    use super::*;

    fn deletions(count: usize) -> Lane {
        split(vec![Action::delete(&Pod::default()); count]).remove(0)
    }

    #[tokio::test(start_paused = true)]
    async fn hanging_lane_delays_no_other_and_ends_at_its_first_timeout() {
        let (shared, began) = (Semaphore::new(8), Instant::now());
        let hanging = deletions(200).run(&shared, None, |_, _| async {
            tokio::time::sleep(Duration::from_secs(10)).await;
            Err::<(), _>(Error::from_status(failure(500, "InternalError", "failed calling webhook")))
        });
        let other = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(shared.available_permits(), 0);
            (deletions(200).run(&shared, None, |_, _| async { Ok(()) }).await.len(), began.elapsed().as_secs())
        };
        let (failed, other) = tokio::join!(hanging, other);
        assert_eq!(other, (200, 1));
        assert_eq!((failed.len(), began.elapsed().as_secs()), (9, 10));
    }
}
