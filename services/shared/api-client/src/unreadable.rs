//! Finds the set that made a watch fail, and waits until that set can be read again (design 0092).

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
    time::Duration,
};

use futures::{StreamExt, future::BoxFuture};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::{Backoff, Client, Error, WatchRequest, WatchSet};

/// The reason of the Status cause whose message is the index of the failed set.
pub const CAUSE: &str = "UnreadableWatchSet";
/// The metric that lists [`resources`], for `stay doctor`.
pub const METRIC: &str = "informer_unreadable_resource";

const RETRY_MIN: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(10);
/// The server's limit for a conversion in a watch of several sets.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// About five minutes.
const ATTEMPTS_PER_WARNING: u32 = 30;

static AWAITED: Mutex<Vec<Weak<str>>> = Mutex::new(Vec::new());

/// The [`qualified`] names of the resources that this process is waiting for.
pub fn resources() -> BTreeSet<Arc<str>> {
    AWAITED.lock().iter().filter_map(Weak::upgrade).collect()
}

/// The resource is among [`resources`] until the result is dropped.
fn register(resource: &str) -> Arc<str> {
    let (resource, mut awaited) = (Arc::<str>::from(resource), AWAITED.lock());
    awaited.retain(|other| other.strong_count() > 0);
    awaited.push(Arc::downgrade(&resource));
    resource
}

/// The index of the set that caused a watch's error. The other sets can be watched without it.
pub fn failed_set(error: &Error) -> Option<usize> {
    error.status().details.as_ref()?.causes.iter().find(|cause| cause.reason == CAUSE)?.message.parse().ok()
}

/// A resource's name in messages: "pods", "deployments.apps".
pub fn qualified(group: &str, plural: &str) -> String {
    if group.is_empty() { plural.to_owned() } else { format!("{plural}.{group}") }
}

/// Lists a set on its own stream until that succeeds, and logs the failures.
pub fn until_readable(client: Client, set: WatchSet) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let resource = set.target.as_ref().map(|target| qualified(&target.group, &target.resource)).unwrap_or_default();
        let mut registration = None;
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX);
        loop {
            sleep(backoff.wait()).await;
            let Err(error) = list(&client, &set).await else { break };
            registration.get_or_insert_with(|| register(&resource));
            if backoff.failures() % ATTEMPTS_PER_WARNING == 1 {
                warn!(resource, %error, "cannot read a resource, retrying; work that needs it is paused");
            }
        }
        info!(resource, "the resource can be read again");
    })
}

/// Uses a watch, which needs the same permission and takes the same path as the one that failed.
async fn list(client: &Client, set: &WatchSet) -> Result<(), Error> {
    let mut stream = client.watch(WatchRequest { sets: vec![WatchSet { from_revision: 0, ..set.clone() }] }).await?;
    while let Ok(Some(message)) = timeout(SILENCE_MAX, stream.next()).await {
        if message?.synced {
            return Ok(());
        }
    }
    Err(Error::internal(
        "the list ended early or stalled; if the resource has a conversion webhook, check that it responds",
    ))
}
