//! What requests depend on: signing keys, revocations, and the caches of admission, authorization, and priority and fairness. They are
//! read from the store at the start, and follow it from there.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use apiserver_admission::AdmissionCache;
use apiserver_kinds::Catalog;
use apiserver_request::status_error::{Result, StatusError};
use apiserver_storage::{Entry, Event, FollowEnd, Objects, keys};
use bytes::Bytes;
use proto::{Resource, codec::schema, k8s::apiextensions::v1::CustomResourceDefinition};
use tokio::{sync::watch, time::Instant};
use tracing::warn;

use crate::handlers::Api;

/// Interval of attempts to read the store at the start, when it may have no leader yet.
const RETRY: Duration = Duration::from_millis(200);
/// Interval of attempts to read changed objects that could not be read. They can be once a master has their new key.
const UNREADABLE_RETRY: Duration = Duration::from_secs(2);
/// An outage that lasts so long is reported.
const OUTAGE_MAX: Duration = Duration::from_secs(5);
/// Interval of warnings about the same failure.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// A part of a server whose configuration is in admission's cache.
pub trait CacheObserver: Send + Sync {
    /// Applies all that the cache has.
    fn configure(&self, cache: &AdmissionCache);
    /// Applies a change that the cache has.
    fn observe(&self, event: &Event, cache: &AdmissionCache);
}

/// Reads everything as soon as the store answers.
pub(crate) async fn fill(api: &Api, observers: &[Arc<dyn CacheObserver>]) {
    let mut warnings = Warnings::new();
    while !api.shutdown.is_triggered() {
        let Err(error) = read(api, observers).await else { return };
        warnings.report(&error);
        tokio::select! {
            () = api.shutdown.triggered() => {}
            () = tokio::time::sleep(RETRY) => {}
        }
    }
}

/// Reads everything once. The watch cache continues at that revision.
async fn read(api: &Api, observers: &[Arc<dyn CacheObserver>]) -> Result<()> {
    api.authentication.keys.load(api.clock.now()).await?;
    api.revocations().load().await?;
    let recovered = readable(&api.objects, api.skipped.keys()).await;
    let objects = api.objects.skipping(api.skipped.clone());
    let revision = api.admission.cache().load(&objects).await?;
    api.catalog.replace_definitions(&definitions(&api.objects, revision).await?);
    api.admission.dynamic.configure();
    observers.iter().for_each(|observer| observer.configure(api.admission.cache()));
    api.aggregation.load(&api.objects, revision).await?;
    api.authorizer.load(&objects, revision).await?;
    api.skipped.forget(&readable(&api.objects, recovered).await);
    api.authentication.verified.clear();
    api.options.heartbeats.changes_were_missed();
    api.watch_cache.reset(revision);
    api.metrics.object_counts.reset();
    Ok(())
}

/// The keys and messages of all CustomResourceDefinitions.
async fn definitions(objects: &Objects, revision: u64) -> Result<Vec<(String, Bytes)>> {
    let info = schema().resource(CustomResourceDefinition::GROUP, CustomResourceDefinition::PLURAL);
    let prefix = keys::resource_prefix(info.ok_or_else(StatusError::unknown_resource)?);
    let mut found = Vec::new();
    let add = |entry: &Entry| found.push((entry.key.clone(), entry.raw.clone()));
    objects.for_each(&prefix, i64::try_from(revision).unwrap_or(0), add).await?;
    Ok(found)
}

/// Applies the changes of the store until the server stops.
pub(crate) async fn follow(api: Arc<Api>, observers: Vec<Arc<dyn CacheObserver>>) {
    // The keys of changed objects that a cache needs and could not read.
    let unreadable = watch::Sender::new(BTreeSet::<String>::new());
    let observe = |event: &Event| {
        if Catalog::covers(event.resource) && !event.is_unreadable() {
            api.catalog.set_definition(&event.name, event.object().map(|object| &*object.raw));
        }
        api.admission.observe(event);
        observers.iter().for_each(|observer| observer.observe(event, api.admission.cache()));
        api.options.heartbeats.observe(event);
        api.metrics.object_counts.observe(event);
        api.aggregation.observe(event);
        api.authorizer.observe(event);
        api.authentication.verified.observe(event);
        if event.has_failed() {
            unreadable.send_if_modified(|all| all.insert(keys::object(event.resource, &event.namespace, &event.name)));
        }
    };
    let mut warnings = Warnings::new();
    loop {
        let ended = tokio::select! {
            ended = api.watch_cache.follow(observe, &api.shutdown) => Some(ended),
            () = readable_again(&api.objects, &unreadable) => None,
            () = skipped_is_readable(&api) => None,
        };
        match ended {
            Some(FollowEnd::Stopped) => return,
            Some(FollowEnd::Compacted) => fill(&api, &observers).await,
            // If this fails the caches follow the store as before: other changes must not wait for it.
            None => {
                if let Err(error) = read(&api, &observers).await {
                    warnings.report(&error);
                    continue;
                }
            }
        }
        unreadable.send_modify(BTreeSet::clear);
    }
}

/// Waits until there were unreadable objects, and all of them can be read.
async fn readable_again(objects: &Objects, unreadable: &watch::Sender<BTreeSet<String>>) {
    drop(unreadable.subscribe().wait_for(|keys| !keys.is_empty()).await);
    loop {
        tokio::time::sleep(UNREADABLE_RETRY).await;
        let keys = unreadable.borrow().clone();
        if are_readable(objects, &keys).await {
            return;
        }
    }
}

/// Waits until one of the objects that the caches were filled without can be read.
async fn skipped_is_readable(api: &Api) {
    while !api.skipped.keys().is_empty() {
        tokio::time::sleep(UNREADABLE_RETRY).await;
        if !readable(&api.objects, api.skipped.keys()).await.is_empty() {
            return;
        }
    }
    std::future::pending().await
}

async fn readable(objects: &Objects, keys: BTreeSet<String>) -> BTreeSet<String> {
    let mut readable = BTreeSet::new();
    for key in keys {
        if objects.get(&key).await.is_ok() {
            readable.insert(key);
        }
    }
    readable
}

async fn are_readable(objects: &Objects, keys: &BTreeSet<String>) -> bool {
    for key in keys {
        if objects.get(key).await.is_err() {
            return false;
        }
    }
    true
}

/// Limits the warnings about attempts that fail again and again.
struct Warnings {
    since: Instant,
    /// The last warning about an error, and about an outage.
    last: [Option<Instant>; 2],
}

impl Warnings {
    fn new() -> Self {
        Self { since: Instant::now(), last: [None; 2] }
    }

    fn report(&mut self, error: &StatusError) {
        if let Some(remedy) = self.remedy(error) {
            warn!(%error, remedy, "cannot read signing keys, roles and namespaces, retrying; a new server cannot serve requests until this succeeds");
        }
    }

    /// What to do about a failure, if a warning is due: after some seconds for an outage, which may pass, else at once.
    fn remedy(&mut self, error: &StatusError) -> Option<&'static str> {
        let is_outage = matches!(error.code(), 503 | 504);
        let last = &mut self.last[usize::from(is_outage)];
        let is_due = match last {
            Some(last) => last.elapsed() >= WARNING_INTERVAL,
            None => !is_outage || self.since.elapsed() >= OUTAGE_MAX,
        };
        if !is_due {
            return None;
        }
        *last = Some(Instant::now());
        Some(if is_outage {
            "check that a majority of store members are running and reachable from this server"
        } else {
            "if the store is encrypted, give this server the same --encryption-provider-config as the other masters, including all keys"
        })
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_missing_key_is_reported_at_once_and_an_outage_after_seconds() {
        let mut shown = String::new();
        for error in [StatusError::internal("cannot decrypt"), StatusError::unavailable("no leader")] {
            let (began, mut warnings) = (Instant::now(), Warnings::new());
            while began.elapsed() < Duration::from_secs(60) {
                if let Some(remedy) = warnings.remedy(&error) {
                    shown += &format!("{} after {} s: {remedy}\n", error.code(), began.elapsed().as_secs());
                }
                tokio::time::sleep(RETRY).await;
            }
        }
        expect![[r#"
            500 after 0 s: if the store is encrypted, give this server the same --encryption-provider-config as the other masters, including all keys
            500 after 30 s: if the store is encrypted, give this server the same --encryption-provider-config as the other masters, including all keys
            503 after 5 s: check that a majority of store members are running and reachable from this server
            503 after 35 s: check that a majority of store members are running and reachable from this server
        "#]]
        .assert_eq(&shown);
    }
}
