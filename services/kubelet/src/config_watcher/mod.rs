//! ConfigMaps and Secrets of this node's pods: read on demand, then watched for changes.
//!
//! Objects are requested by name, because a node may read only those that its pods refer to.

mod cached;

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use api_client::{Client, Error, Selection, WatchRequest, WatchSet, target};
use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, join_all},
};
use kubelet_host::retry::Retry;
use parking_lot::Mutex;
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind, Resource,
    k8s::core::v1::{ConfigMap, Pod, Secret},
};
use tokio::{
    sync::{Notify, mpsc},
    time::{Instant, timeout},
};
use tracing::{debug, warn};

use crate::volume::payload::References;
use cached::{Cached, Content};
pub use cached::{Freshness, ReadError};

/// Delay before a failed watch is retried.
const RETRY: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(10);
/// How long a container start waits for the API if it could use earlier copies.
pub const FALLBACK_DELAY: Duration = Duration::from_secs(5);
/// Objects in one watch: the API server accepts no more.
const WATCHED_MAX: usize = 256;

/// The ConfigMaps and Secrets that a pod refers to, by name. Missing objects are left out.
#[derive(Clone, Debug, Default)]
pub struct ConfigObjects {
    pub config_maps: HashMap<String, ConfigMap>,
    pub secrets: HashMap<String, Secret>,
}

impl ConfigObjects {
    fn new(contents: Vec<Content>) -> Self {
        let mut objects = Self::default();
        for content in contents {
            match content {
                Content::Missing => {}
                Content::ConfigMap(map) => _ = objects.config_maps.insert(map.meta().name.clone(), (*map).clone()),
                Content::Secret(secret) => _ = objects.secrets.insert(secret.meta().name.clone(), (*secret).clone()),
            }
        }
        objects
    }
}

/// A reference to a ConfigMap or Secret.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct ObjectRef {
    is_secret: bool,
    namespace: String,
    name: String,
}

fn object_refs(pod: &Pod, References { config_maps, secrets }: References) -> BTreeSet<ObjectRef> {
    let of_kind = |is_secret| move |name| ObjectRef { is_secret, namespace: pod.meta().namespace.clone(), name };
    config_maps.into_iter().map(of_kind(false)).chain(secrets.into_iter().map(of_kind(true))).collect()
}

#[derive(Default)]
struct Watched {
    /// The uids of the pods that refer to the object, and since when they do.
    users: HashMap<String, Instant>,
    cached: Arc<Cached>,
}

/// A handle; clones share their state.
#[derive(Clone)]
pub struct ConfigWatcher {
    client: Client,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    /// By pod uid.
    pods: Mutex<HashMap<String, PodObjects>>,
    /// Locked after `pods`.
    watched: Mutex<HashMap<ObjectRef, Watched>>,
    /// Notified when an object gets its first user or loses its last.
    changed: Notify,
    /// The revision up to which the changes of each watched object have been sent to its pods.
    delivered: Mutex<HashMap<ObjectRef, u64>>,
}

impl Shared {
    fn note_delivered(&self, names: &[&ObjectRef], revision: u64) {
        let mut delivered = self.delivered.lock();
        for &name in names {
            let known = delivered.entry(name.clone()).or_default();
            *known = revision.max(*known);
        }
    }

    /// An object that is not watched has no copy.
    fn cached(&self, name: &ObjectRef) -> Arc<Cached> {
        self.watched.lock().get(name).map(|watched| watched.cached.clone()).unwrap_or_default()
    }

    /// Marks the copies as outdated, and returns the uids of their pods.
    fn invalidate(&self, names: HashSet<&ObjectRef>) -> BTreeSet<String> {
        let (watched, mut uids) = (self.watched.lock(), BTreeSet::new());
        for object in names.into_iter().filter_map(|name| watched.get(name)) {
            object.cached.invalidate();
            uids.extend(object.users.keys().cloned());
        }
        uids
    }

    /// The last copies of all these objects, if the pod may use them.
    fn fallback(&self, uid: &str, names: &BTreeSet<ObjectRef>) -> Option<Vec<Content>> {
        let watched = self.watched.lock();
        names.iter().map(|name| watched.get(name).and_then(|it| it.cached.fallback(*it.users.get(uid)?))).collect()
    }

    /// Replaces or removes an entry of the locked `pods`.
    fn set(&self, pods: &mut HashMap<String, PodObjects>, uid: &str, objects: Option<PodObjects>) {
        let mut watched = self.watched.lock();
        let is_dropped = |name: &ObjectRef| objects.as_ref().is_none_or(|new| !new.names.contains(name));
        for name in pods.remove(uid).into_iter().flat_map(|old| old.names).filter(is_dropped) {
            if watched.get_mut(&name).is_some_and(|it| it.users.remove(uid).is_some() && it.users.is_empty()) {
                watched.remove(&name);
                self.changed.notify_one();
            }
        }
        let Some(objects) = objects else { return };
        for name in &objects.names {
            if !watched.contains_key(name) {
                self.changed.notify_one();
            }
            watched.entry(name.clone()).or_default().users.entry(uid.to_owned()).or_insert_with(Instant::now);
        }
        pods.insert(uid.to_owned(), objects);
    }
}

#[derive(Default)]
struct PodObjects {
    /// What is watched for the pod.
    names: BTreeSet<ObjectRef>,
    /// The pod was deleted from the API: the node may no longer read its objects.
    is_deleted: bool,
}

impl ConfigWatcher {
    pub fn new(client: Client) -> Self {
        Self { client, shared: Arc::default() }
    }

    /// Reads objects in the pod's namespace. Missing ones are not an error: the caller knows which are optional.
    ///
    /// # Errors
    /// Returns an error if a request fails.
    pub async fn read(
        &self,
        pod: &Pod,
        references: References,
        freshness: Freshness,
    ) -> Result<ConfigObjects, ReadError> {
        let mut contents = Vec::new();
        for name in object_refs(pod, references) {
            contents.push(self.shared.cached(&name).read(freshness, self.fetch(&name).boxed()).await?);
        }
        Ok(ConfigObjects::new(contents))
    }

    /// Reads objects for a start that `began` then. Falls back to the last copies if the API is slow or unavailable.
    ///
    /// # Errors
    /// Returns an error if a request is rejected, or if it fails and there are no copies.
    pub async fn read_for_start(
        &self,
        pod: &Pod,
        references: References,
        began: Instant,
    ) -> Result<ConfigObjects, ReadError> {
        let fallback = self.shared.fallback(&pod.meta().uid, &object_refs(pod, references.clone()));
        let read = self.read(pod, references, Freshness::Since(began));
        let Some(fallback) = fallback else { return read.await };
        match timeout(FALLBACK_DELAY, read).await {
            Err(_) | Ok(Err(ReadError { is_transient: true, .. })) => {
                debug!("starting with cached ConfigMaps and Secrets");
                Ok(ConfigObjects::new(fallback))
            }
            Ok(read) => read,
        }
    }

    async fn fetch(&self, object: &ObjectRef) -> Result<Content, ReadError> {
        match object.is_secret {
            true => self.get(object, Content::Secret).await,
            false => self.get(object, Content::ConfigMap).await,
        }
    }

    async fn get<K: Resource>(&self, object: &ObjectRef, wrap: fn(Arc<K>) -> Content) -> Result<Content, ReadError> {
        let ObjectRef { namespace, name, .. } = object;
        match self.client.get::<K>(namespace, name).await {
            Ok(found) => Ok(wrap(Arc::new(found))),
            Err(error) if error.is_not_found() => Ok(Content::Missing),
            Err(error) => {
                let message = format!("cannot get {} {namespace}/{name}: {error}", K::PLURAL);
                Err(ReadError { message, is_transient: error.is_transient() })
            }
        }
    }

    /// Watches and caches these objects for a pod, instead of its earlier ones.
    pub fn watch_for_pod(&self, pod: &Pod, references: References) {
        let names = object_refs(pod, references);
        if names.is_empty() {
            return;
        }
        let mut pods = self.shared.pods.lock();
        if pods.get(&pod.meta().uid).is_none_or(|known| !known.is_deleted && known.names != names) {
            self.shared.set(&mut pods, &pod.meta().uid, Some(PodObjects { names, ..Default::default() }));
        }
    }

    /// Stops watching for a pod that was deleted from the API. Its containers may still have to be removed.
    pub fn stop_watching_for(&self, uid: &str) {
        let deleted = PodObjects { is_deleted: true, ..Default::default() };
        self.shared.set(&mut self.shared.pods.lock(), uid, Some(deleted));
    }

    /// Forgets a pod of which nothing is left on this node.
    pub fn forget_pod(&self, uid: &str) {
        self.shared.set(&mut self.shared.pods.lock(), uid, None);
    }

    /// Watches all referenced objects. Sends the uid of each pod whose objects changed.
    pub async fn run(self, changed: mpsc::Sender<String>, shutdown: Shutdown) {
        while !shutdown.is_triggered() {
            let names = self.names();
            self.shared.delivered.lock().retain(|name, _| names.contains(name));
            let refs: Vec<&ObjectRef> = names.iter().collect();
            let watches = join_all(refs.chunks(WATCHED_MAX).map(|refs| self.watch(refs, &changed)));
            tokio::select! {
                () = shutdown.triggered() => return,
                () = self.until_other_than(&names) => {}
                // Nobody receives the changes any more.
                _ = watches, if !names.is_empty() => return,
            }
        }
    }

    /// All objects that a pod refers to.
    fn names(&self) -> BTreeSet<ObjectRef> {
        self.shared.watched.lock().keys().cloned().collect()
    }

    /// Returns when the pods refer to other objects than these. Most pods of a namespace refer to the same.
    async fn until_other_than(&self, names: &BTreeSet<ObjectRef>) {
        while self.names() == *names {
            self.shared.changed.notified().await;
        }
    }

    /// Watches the sorted `names` until `changed` is closed.
    ///
    /// If the API refuses them together, each half is watched by itself: one object that this node may not read does not
    /// stop the others.
    fn watch<'a>(&'a self, names: &'a [&'a ObjectRef], changed: &'a mpsc::Sender<String>) -> BoxFuture<'a, ()> {
        async move {
            let mut retry = Retry::new(RETRY, RETRY_MAX);
            while !changed.is_closed() {
                let outcome = self.follow(names, changed, &mut retry).await;
                // The store may have been compacted or restored, so the next watch reads the objects again.
                self.shared.delivered.lock().retain(|name, _| names.binary_search(&name).is_err());
                match outcome {
                    Err(error) if names.len() > 1 && (error.is_forbidden() || error.is_invalid()) => {
                        let (first, second) = names.split_at(names.len() / 2);
                        tokio::join!(self.watch(first, changed), self.watch(second, changed));
                        return;
                    }
                    Err(error) if retry.should_log(&error) => {
                        warn!(%error, "cannot watch the pods' ConfigMaps and Secrets, retrying");
                    }
                    _ => {}
                }
                tokio::time::sleep(retry.wait()).await;
            }
        }
        .boxed()
    }

    /// Reads one watch stream until it ends.
    async fn follow(
        &self,
        names: &[&ObjectRef],
        changed: &mpsc::Sender<String>,
        retry: &mut Retry,
    ) -> Result<(), Error> {
        let set = |name: &&ObjectRef| WatchSet {
            target: Some(match name.is_secret {
                true => target::<Secret>(&name.namespace, &name.name),
                false => target::<ConfigMap>(&name.namespace, &name.name),
            }),
            selection: Some(Selection::default()),
            from_revision: self.shared.delivered.lock().get(*name).copied().unwrap_or(0),
            ..Default::default()
        };
        let sets: Vec<WatchSet> = names.iter().map(set).collect();
        let mut is_synced = sets.iter().all(|set| set.from_revision > 0);
        let mut unlisted: HashSet<&ObjectRef> =
            names.iter().zip(&sets).filter(|(_, set)| set.from_revision == 0).map(|(name, _)| *name).collect();
        let mut stream = self.client.watch(WatchRequest { sets }).await?;
        // The initial state counts as a change: it may differ from what was read before the watch began.
        while let Some(message) = stream.next().await.transpose()? {
            retry.reset();
            let mut changed_refs: HashSet<&ObjectRef> =
                message.events.iter().filter_map(|event| names.get(event.set as usize).copied()).collect();
            unlisted.retain(|name| !changed_refs.contains(name));
            if message.synced {
                // An object that was deleted between two watches has no event.
                changed_refs.extend(unlisted.drain().filter(|name| self.shared.cached(name).exists()));
            }
            for uid in self.shared.invalidate(changed_refs) {
                if changed.send(uid).await.is_err() {
                    return Ok(());
                }
            }
            is_synced |= message.synced;
            if is_synced {
                self.shared.note_delivered(names, message.revision);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use client_testing::FakeApi;

    use super::*;

    fn map(name: &str) -> ConfigMap {
        let mut map = ConfigMap::default();
        (map.meta_mut().namespace, map.meta_mut().name) = ("default".to_owned(), name.to_owned());
        map
    }

    /// The pod `uid` refers to a ConfigMap.
    fn refer(watcher: &ConfigWatcher, uid: &str, name: &str) -> (Pod, References) {
        let mut pod = Pod::default();
        (pod.meta_mut().namespace, pod.meta_mut().uid) = ("default".to_owned(), uid.to_owned());
        let references = References { config_maps: [name.to_owned()].into(), ..Default::default() };
        watcher.watch_for_pod(&pod, references.clone());
        (pod, references)
    }

    /// The pods whose objects change, until there are so many.
    async fn changed_pods(watcher: ConfigWatcher, count: usize) -> Vec<String> {
        let (sender, mut receiver) = mpsc::channel(8);
        let running = tokio::spawn(watcher.run(sender, Shutdown::new()));
        let mut pods = BTreeSet::new();
        let receive = async {
            while pods.len() < count {
                pods.insert(receiver.recv().await.expect("the watcher runs"));
            }
        };
        let received = tokio::time::timeout(Duration::from_secs(20), receive).await;
        running.abort();
        assert!(received.is_ok(), "only the objects of these pods are watched: {pods:?}");
        pods.into_iter().collect()
    }

    #[tokio::test]
    async fn only_the_first_and_last_user_of_an_object_wake_the_watcher() {
        let watcher = ConfigWatcher::new(FakeApi::start().await.0);
        let is_woken = || watcher.shared.changed.notified().now_or_never().is_some();
        refer(&watcher, "first", "shared");
        assert!(is_woken());
        refer(&watcher, "second", "shared");
        watcher.stop_watching_for("first");
        watcher.forget_pod("first");
        assert!(!is_woken());
        watcher.forget_pod("second");
        assert!(is_woken() && watcher.names().is_empty());
    }

    #[tokio::test]
    async fn a_new_object_wakes_no_other_pod_and_loses_no_change() {
        let (client, api) = FakeApi::start().await;
        let watcher = ConfigWatcher::new(client);
        let (sender, mut woken) = mpsc::channel(8);
        tokio::spawn(watcher.clone().run(sender, Shutdown::new()));
        for (earlier, name) in ["a", "b", "c"].into_iter().enumerate() {
            api.put(&map(name));
            refer(&watcher, name, name);
            assert_eq!(woken.recv().await.unwrap(), name);
            eventually::eventually("the watch is synced", async || watcher.shared.delivered.lock().len() > earlier)
                .await;
            while let Ok(again) = woken.try_recv() {
                assert_eq!(again, name);
            }
        }
        watcher.forget_pod("c");
        api.put(&ConfigMap { immutable: Some(true), ..map("b") });
        assert_eq!(woken.recv().await.unwrap(), "b");
    }

    /// Every pod refers to the certificate authority of its namespace.
    #[tokio::test]
    async fn more_objects_are_watched_than_one_watch_may_have() {
        let (client, api) = FakeApi::start().await;
        let watcher = ConfigWatcher::new(client);
        for number in 0..=WATCHED_MAX {
            refer(&watcher, &format!("pod-{number:03}"), &format!("map-{number:03}"));
        }
        api.put(&map("map-000"));
        api.put(&map("map-256"));
        assert_eq!(changed_pods(watcher, 2).await, ["pod-000", "pod-256"]);
    }

    #[tokio::test]
    async fn an_object_that_the_node_may_not_read_does_not_stop_the_others() {
        let (client, api) = FakeApi::start().await;
        let watcher = ConfigWatcher::new(client);
        for name in ["a", "b", "refused", "z"] {
            api.put(&map(name));
            refer(&watcher, name, name);
        }
        api.forbid_watching("refused");
        assert_eq!(changed_pods(watcher, 3).await, ["a", "b", "z"]);
    }

    #[tokio::test]
    async fn deletion_before_the_watch_is_delivered() {
        let (client, api) = FakeApi::start().await;
        let watcher = ConfigWatcher::new(client);
        api.put(&map("settings"));
        let (pod, references) = refer(&watcher, "web", "settings");
        let count =
            async || watcher.read(&pod, references.clone(), Freshness::Watched).await.unwrap().config_maps.len();
        assert_eq!(count().await, 1);
        api.remove::<ConfigMap>("default", "settings");
        assert_eq!(changed_pods(watcher.clone(), 1).await, ["web"]);
        assert_eq!(count().await, 0);
    }
}
