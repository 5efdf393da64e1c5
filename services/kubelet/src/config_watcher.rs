//! ConfigMaps and Secrets of this node's pods: read on demand, then watched for changes.
//!
//! Objects are requested by name, because a node may read only those that its pods refer to.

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
use tokio::sync::{Notify, mpsc};
use tracing::{debug, warn};

use crate::volume::payload::References;

/// Delay before a failed watch is retried.
const RETRY: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(10);
/// How long the API may take if there are objects that were read before.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// Objects in one watch: the API server accepts no more.
const WATCHED_MAX: usize = 256;

/// The ConfigMaps and Secrets that a pod refers to, by name. Missing objects are left out.
#[derive(Clone, Debug, Default)]
pub struct ConfigObjects {
    pub config_maps: HashMap<String, ConfigMap>,
    pub secrets: HashMap<String, Secret>,
}

/// A reference to a ConfigMap or Secret.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct ObjectRef {
    is_secret: bool,
    namespace: String,
    name: String,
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
    /// The uids of the pods that refer to each object. Locked after `pods`.
    users: Mutex<HashMap<ObjectRef, BTreeSet<String>>>,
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

    /// Replaces or removes an entry of the locked `pods`.
    fn set(&self, pods: &mut HashMap<String, PodObjects>, uid: &str, objects: Option<PodObjects>) {
        let mut users = self.users.lock();
        for name in pods.remove(uid).into_iter().flat_map(|old| old.names) {
            if users.get_mut(&name).is_some_and(|uids| uids.remove(uid) && uids.is_empty()) {
                users.remove(&name);
                self.changed.notify_one();
            }
        }
        let Some(objects) = objects else { return };
        for name in &objects.names {
            if !users.contains_key(name) {
                self.changed.notify_one();
            }
            users.entry(name.clone()).or_default().insert(uid.to_owned());
        }
        pods.insert(uid.to_owned(), objects);
    }
}

#[derive(Default)]
struct PodObjects {
    /// What is watched for the pod.
    names: BTreeSet<ObjectRef>,
    /// As last read: containers restart with them while the API is unavailable.
    last_read: Option<Arc<ConfigObjects>>,
    /// The pod was deleted from the API: the node may no longer read its objects.
    is_deleted: bool,
}

/// Why objects cannot be read.
enum ReadError {
    /// The API does not answer. It may answer later.
    Unavailable(String),
    Refused(String),
}

impl ConfigWatcher {
    pub fn new(client: Client) -> Self {
        Self { client, shared: Arc::default() }
    }

    /// Reads all ConfigMaps and Secrets that the pod refers to, and watches them from now on. While the API does not answer,
    /// these are the ones that were read last.
    ///
    /// Missing objects are no error here: the caller knows which are optional.
    ///
    /// # Errors
    /// The API has not answered yet, or refuses.
    pub async fn read_for_pod(&self, pod: &Pod, references: References) -> Result<Arc<ConfigObjects>, String> {
        if references.config_maps.is_empty() && references.secrets.is_empty() {
            return Ok(Arc::default());
        }
        let (namespace, uid) = (pod.meta().namespace.as_str(), pod.meta().uid.as_str());
        self.watch_for_pod(pod, namespace, &references.config_maps, &references.secrets);
        let last_read = self.shared.pods.lock().get(uid).and_then(|objects| objects.last_read.clone());
        let read = self.read(namespace, references);
        let answer = match last_read {
            None => read.await,
            Some(_) => tokio::time::timeout(ANSWER_MAX, read)
                .await
                .unwrap_or_else(|_| Err(ReadError::Unavailable(format!("no response within {ANSWER_MAX:?}")))),
        };
        match (answer, last_read) {
            (Ok(objects), _) => {
                let objects = Arc::new(objects);
                if let Some(known) = self.shared.pods.lock().get_mut(uid) {
                    known.last_read = Some(objects.clone());
                }
                Ok(objects)
            }
            (Err(ReadError::Unavailable(error)), Some(last_read)) => {
                debug!(error, "using cached ConfigMaps and Secrets");
                Ok(last_read)
            }
            (Err(ReadError::Unavailable(error) | ReadError::Refused(error)), _) => Err(error),
        }
    }

    async fn read(&self, namespace: &str, references: References) -> Result<ConfigObjects, ReadError> {
        let mut objects = ConfigObjects::default();
        for name in references.config_maps {
            if let Some(found) = self.get::<ConfigMap>(namespace, &name).await? {
                objects.config_maps.insert(name, found);
            }
        }
        for name in references.secrets {
            if let Some(found) = self.get::<Secret>(namespace, &name).await? {
                objects.secrets.insert(name, found);
            }
        }
        Ok(objects)
    }

    async fn get<K: Resource>(&self, namespace: &str, name: &str) -> Result<Option<K>, ReadError> {
        match self.client.get::<K>(namespace, name).await {
            Ok(found) => Ok(Some(found)),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => {
                let message = format!("cannot get {} {namespace}/{name}: {error}", K::PLURAL);
                Err(if error.is_transient() { ReadError::Unavailable(message) } else { ReadError::Refused(message) })
            }
        }
    }

    fn watch_for_pod(&self, pod: &Pod, namespace: &str, config_maps: &BTreeSet<String>, secrets: &BTreeSet<String>) {
        let name = |is_secret| {
            move |name: &String| ObjectRef { is_secret, namespace: namespace.to_owned(), name: name.clone() }
        };
        let names: BTreeSet<ObjectRef> =
            config_maps.iter().map(name(false)).chain(secrets.iter().map(name(true))).collect();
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
        self.shared.users.lock().keys().cloned().collect()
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
        let mut stream = self.client.watch(WatchRequest { sets }).await?;
        // The initial state counts as a change: it may differ from what was read before the watch began.
        while let Some(message) = stream.next().await.transpose()? {
            retry.reset();
            let changed_refs: HashSet<&ObjectRef> =
                message.events.iter().filter_map(|event| names.get(event.set as usize).copied()).collect();
            let uids: BTreeSet<String> = {
                let users = self.shared.users.lock();
                changed_refs.into_iter().filter_map(|name| users.get(name)).flatten().cloned().collect()
            };
            for uid in uids {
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
    fn refer(watcher: &ConfigWatcher, uid: &str, name: &str) {
        let mut pod = Pod::default();
        pod.meta_mut().uid = uid.to_owned();
        watcher.watch_for_pod(&pod, "default", &BTreeSet::from([name.to_owned()]), &BTreeSet::new());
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
}
