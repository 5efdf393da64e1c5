//! Evicts the victims of a preemption: each gets the condition DisruptionTarget, and is deleted with its grace period.

use std::{sync::Arc, time::Duration};

use api_client::{Backoff, Cache, Client, Error};
use futures::{StreamExt, stream};
use objects::{disruption::mark_target, reason};
use process_runtime::clock::Clock;
use proto::{
    Kind,
    k8s::{
        core::v1::Pod,
        meta::v1::{DeleteOptions, Preconditions, Time},
    },
};
use tracing::{info, warn};

use crate::{
    recorders::Recorders,
    requirements::{PodInfo, PodRequirements},
};

/// Concurrent evictions for one pod.
const CALLS_MAX: usize = 8;
const ATTEMPTS_MAX: u32 = 5;
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(2);

/// Pods to evict from a node, for a pod of higher priority.
#[derive(Clone, Debug)]
pub struct Eviction {
    pub preemptor: PodRequirements,
    pub node: Arc<str>,
    pub victims: Vec<Arc<PodInfo>>,
}

/// What [`evict`] needs besides the eviction.
#[derive(Clone)]
pub struct Evictor {
    pub client: Client,
    pub pods: Cache<Pod>,
    pub recorders: Recorders,
    pub clock: Arc<dyn Clock>,
}

/// Evicts the victims. Returns those that could not be evicted.
pub async fn evict(evictor: &Evictor, eviction: &Eviction) -> Vec<Arc<PodInfo>> {
    let evictions = stream::iter(eviction.victims.clone()).map(|victim| async move {
        match evict_one(evictor, eviction, &victim).await {
            Ok(()) => None,
            Err(error) => {
                warn!(victim = %victim.key, %error, "cannot evict a lower-priority pod");
                Some(victim)
            }
        }
    });
    evictions.buffer_unordered(CALLS_MAX).filter_map(std::future::ready).collect().await
}

async fn evict_one(evictor: &Evictor, eviction: &Eviction, victim: &PodInfo) -> Result<(), Error> {
    let (namespace, name) = (&victim.key.namespace, &victim.key.name);
    let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX);
    let mut found = evictor.pods.get(namespace, name);
    loop {
        let Some(pod) = found.filter(|pod| pod.meta().uid == victim.uid) else { return Ok(()) };
        let error = match mark_and_delete(evictor, eviction, &pod, victim).await {
            Ok(was_deleted) => {
                if was_deleted {
                    let Eviction { preemptor, node, .. } = eviction;
                    info!(victim = %victim.key, %node, "preempted");
                    let message = format!("Preempted by pod {} on node {node}", preemptor.uid);
                    let by = &preemptor.profile.scheduler_name;
                    evictor.recorders.event_by(by, &pod, "Normal", "Preempted", &message);
                }
                return Ok(());
            }
            Err(error) if error.is_not_found() => return Ok(()),
            Err(error) => error,
        };
        let may_pass = error.is_conflict() || error.is_transient();
        if !may_pass || backoff.failures() >= ATTEMPTS_MAX {
            return Err(error);
        }
        let wait = backoff.wait();
        if !error.is_conflict() {
            tokio::time::sleep(wait).await;
        }
        found = match evictor.client.get(namespace, name).await {
            Ok(newest) => Some(Arc::new(newest)),
            Err(error) if error.is_not_found() => return Ok(()),
            // Tried again as it was, until the attempts are used up.
            Err(_) => Some(pod),
        };
    }
}

/// Returns false if the pod is terminating already.
async fn mark_and_delete(evictor: &Evictor, eviction: &Eviction, pod: &Pod, victim: &PodInfo) -> Result<bool, Error> {
    if objects::pod::is_deleting(pod) {
        return Ok(false);
    }
    let now = Time { seconds: evictor.clock.now().as_second(), nanos: 0 };
    let message =
        format!("{}: preempting to accommodate a higher priority pod", eviction.preemptor.profile.scheduler_name);
    let mut marked = pod.clone();
    if mark_target(&mut marked, reason::PREEMPTION_BY_SCHEDULER, &message, now) {
        evictor.client.update_status(&marked).await?;
    }
    let preconditions = Preconditions { uid: Some(victim.uid.clone()), ..Preconditions::default() };
    let options = DeleteOptions { preconditions: Some(preconditions), ..DeleteOptions::default() };
    evictor.client.delete::<Pod>(&victim.key.namespace, &victim.key.name, options).await?;
    Ok(true)
}
