//! [`FakeApi`]: the API's gRPC service over objects in memory, for the tests of every service.
//!
//! It implements what services rely on: revisions, consistent watches over several sets, preconditions, graceful
//! deletion, finalizers, binding and custom resources. The contract tests compare it with the real server. It has no validation except of
//! names, no authorization and no quota; [`FakeApi::refuse`] injects errors.

// Errors are whole Statuses; a test server need not save memory.
#![allow(clippy::result_large_err)]

mod custom;
mod errors;
mod patch;
mod raw;
mod scale;
mod selection;
mod service;
mod store;
mod token;
mod watch;

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
    time::Duration,
};

use api_client::{Client, Target, target};
use parking_lot::Mutex;
use process_runtime::{clock::Clock, shutdown::Shutdown};
use proto::{
    Kind, Object, Resource,
    forestay::api::v1::{WatchSet, objects_server::ObjectsServer},
    k8s::{
        apiextensions::v1::{CustomResourceDefinition, CustomResourceDefinitionCondition},
        core::v1::Namespace,
        meta::v1::{Status, Time},
    },
};
use tokio::sync::watch as watch_channel;

/// Timeout of waits in tests.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Called before each write with the verb, the target, and the object if there is one.
type Hook = Box<dyn Fn(&str, &Target, Option<&Object>) -> Result<(), Status> + Send + Sync>;

/// A fake API server. It stops when the last clone is dropped.
#[derive(Clone)]
pub struct FakeApi {
    inner: Arc<Inner>,
    address: String,
    _stop: Arc<StopOnDrop>,
}

struct Inner {
    store: Mutex<store::Store>,
    revision: watch_channel::Sender<u64>,
    /// Counts how often all watches were broken.
    epoch: watch_channel::Sender<u64>,
    held: std::sync::atomic::AtomicBool,
    clock: Arc<dyn Clock>,
    hook: Mutex<Option<Hook>>,
    /// Names of objects whose watches are refused.
    unwatchable: Mutex<BTreeSet<String>>,
    /// Plurals of the resources that cannot be listed or watched.
    unreadable: Mutex<BTreeSet<String>>,
    /// The sets of open watches.
    watched: Mutex<Vec<Weak<[WatchSet]>>>,
    writes: Mutex<Vec<String>>,
}

struct StopOnDrop(Shutdown);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.trigger();
    }
}

impl FakeApi {
    /// Starts a fake on a free loopback port, with the usual namespaces.
    pub async fn start() -> (Client, Self) {
        Self::start_with_clock(process_runtime::clock::system()).await
    }

    /// Like [`FakeApi::start`], with timestamps from `clock`.
    pub async fn start_with_clock(clock: Arc<dyn Clock>) -> (Client, Self) {
        let inner = Arc::new(Inner {
            store: Mutex::default(),
            revision: watch_channel::Sender::new(0),
            epoch: watch_channel::Sender::new(0),
            held: Default::default(),
            clock,
            hook: Mutex::default(),
            unwatchable: Mutex::default(),
            unreadable: Mutex::default(),
            watched: Mutex::default(),
            writes: Mutex::default(),
        });
        for name in ["default", "kube-system", "kube-public", "kube-node-lease"] {
            let mut namespace = Namespace::default();
            namespace.meta_mut().name = name.to_owned();
            inner
                .change(|store| store.create(&target::<Namespace>("", name), Object::of(&namespace), inner.now()))
                .expect("an empty store takes the first namespaces");
        }
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("bind a free loopback port");
        let address = format!("http://{}", listener.local_addr().expect("a bound listener has an address"));
        let stop = Shutdown::new();
        let server = tonic::transport::Server::builder()
            .add_service(ObjectsServer::new(service::ObjectsService(inner.clone())).max_decoding_message_size(64 << 20))
            .serve_with_incoming(tonic::transport::server::TcpIncoming::from(listener).with_nodelay(Some(true)));
        let stopped = stop.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = stopped.triggered() => {}
                served = server => drop(served),
            }
        });
        let fake = Self { inner, address, _stop: Arc::new(StopOnDrop(stop)) };
        (fake.client(), fake)
    }

    /// Another client, with its own connection.
    pub fn client(&self) -> Client {
        let endpoint =
            tonic::transport::Endpoint::from_shared(self.address.clone()).expect("a loopback address is a URI");
        Client::from_channel(endpoint.tcp_nodelay(true).connect_lazy())
    }

    /// "http://127.0.0.1:port"
    pub fn address(&self) -> &str {
        &self.address
    }

    pub fn get<K: Resource>(&self, namespace: &str, name: &str) -> Option<K> {
        let store = self.inner.store.lock();
        store.get(&target::<K>(namespace, name)).ok().and_then(|stored| stored.object.decode_as().ok())
    }

    /// All objects of a kind, by namespace and name.
    pub fn list<K: Resource>(&self) -> Vec<K> {
        let store = self.inner.store.lock();
        let resource = (K::GROUP.to_owned(), K::PLURAL.to_owned());
        store.all(&resource).filter_map(|stored| stored.object.decode_as().ok()).collect()
    }

    /// Stores an object with its status, without any checks. New objects get a uid and a creation time.
    pub fn put<K: Resource>(&self, object: &K) -> K {
        let mut meta = object.meta().clone();
        if meta.uid.is_empty() {
            let present = self.get::<K>(&meta.namespace, &meta.name);
            meta.uid = present.map_or_else(|| uuid::Uuid::new_v4().to_string(), |present| present.meta().uid.clone());
        }
        meta.creation_timestamp.get_or_insert_with(|| self.inner.now());
        let target = target::<K>(&meta.namespace, &meta.name);
        let stored = self.inner.change(|store| Ok(store.put(&target, meta, Object::of(object))));
        stored.ok().and_then(|stored| stored.object.decode_as().ok()).expect("a put object is read back")
    }

    /// Changes a stored object, including its status.
    ///
    /// # Panics
    /// It does not exist.
    pub fn edit<K: Resource>(&self, namespace: &str, name: &str, edit: impl FnOnce(&mut K)) -> K {
        let edited = self.try_edit(namespace, name, edit);
        edited.unwrap_or_else(|| panic!("{} {namespace}/{name} does not exist", K::PLURAL))
    }

    /// Like [`FakeApi::edit`], for an object that somebody may have deleted: `None` then. No other write comes in between.
    pub fn try_edit<K: Resource>(&self, namespace: &str, name: &str, edit: impl FnOnce(&mut K)) -> Option<K> {
        let target = target::<K>(namespace, name);
        let edited = self.inner.change(|store| {
            let mut object: K = store.get(&target)?.object.decode_as().expect("objects are stored as their kind");
            edit(&mut object);
            Ok(store.put(&target, object.meta().clone(), Object::of(&object)))
        });
        edited.ok().map(|stored| stored.object.decode_as().expect("an edited object is read back"))
    }

    /// An object of any resource.
    pub fn object(&self, target: &Target) -> Option<Object> {
        self.inner.store.lock().get(target).ok().map(|stored| stored.object.clone())
    }

    /// Accepts the names of a stored CustomResourceDefinition, as a controller does: its resources are served then.
    ///
    /// # Panics
    /// It does not exist.
    pub fn establish(&self, name: &str) {
        self.edit::<CustomResourceDefinition>("", name, |definition| {
            let names = definition.spec.as_ref().and_then(|spec| spec.names.clone());
            let status = definition.status.get_or_insert_default();
            status.accepted_names = names;
            let established = CustomResourceDefinitionCondition {
                r#type: objects::custom_resource::ESTABLISHED.into(),
                status: "True".into(),
                ..Default::default()
            };
            objects::condition::set(&mut status.conditions, established, self.inner.now());
        });
    }

    /// Removes an object at once, even if it has finalizers.
    pub fn remove<K: Resource>(&self, namespace: &str, name: &str) -> bool {
        let target = target::<K>(namespace, name);
        self.inner.change(|store| store.force_remove(&target)).is_ok()
    }

    pub fn revision(&self) -> u64 {
        *self.inner.revision.borrow()
    }

    /// Waits until a condition over the objects holds.
    ///
    /// # Panics
    /// It does not hold within 60 s.
    pub async fn until(&self, what: &str, mut is_so: impl FnMut(&Self) -> bool) {
        let mut revision = self.inner.revision.subscribe();
        let wait = async {
            loop {
                revision.borrow_and_update();
                if is_so(self) {
                    return;
                }
                if revision.changed().await.is_err() {
                    return;
                }
            }
        };
        if tokio::time::timeout(WAIT_MAX, wait).await.is_err() {
            panic!("timed out after {WAIT_MAX:?} waiting until {what}; writes: {:#?}", self.writes());
        }
    }

    /// Sets a hook that can refuse writes. It gets the verb ("create", "update", "patch", "delete", "bind"), target and
    /// object.
    pub fn refuse(&self, hook: impl Fn(&str, &Target, Option<&Object>) -> Result<(), Status> + Send + Sync + 'static) {
        *self.inner.hook.lock() = Some(Box::new(hook));
    }

    pub fn refuse_nothing(&self) {
        *self.inner.hook.lock() = None;
    }

    /// Refuses new watches of objects with this name, as for a user who may not read them.
    pub fn forbid_watching(&self, name: &str) {
        self.inner.unwatchable.lock().insert(name.to_owned());
    }

    /// Makes lists and watches of exactly these resources fail, as if each had an undecryptable object in the namespace `broken`.
    pub fn set_unreadable(&self, plurals: &[&str]) {
        *self.inner.unreadable.lock() = plurals.iter().map(ToString::to_string).collect();
        self.break_watches();
    }

    /// Whether somebody watches an object by its name.
    pub fn is_watched<K: Resource>(&self, namespace: &str, name: &str) -> bool {
        let target = Some(target::<K>(namespace, name));
        let mut watched = self.inner.watched.lock();
        watched.retain(|sets| sets.strong_count() > 0);
        watched.iter().filter_map(Weak::upgrade).any(|sets| sets.iter().any(|set| set.target == target))
    }

    /// The sets of all open watches.
    pub fn watched_sets(&self) -> Vec<WatchSet> {
        let watched = self.inner.watched.lock();
        watched.iter().filter_map(Weak::upgrade).flat_map(|sets| sets.to_vec()).collect()
    }

    /// All requested writes so far, such as "create pods default/web-x".
    pub fn writes(&self) -> Vec<String> {
        self.inner.writes.lock().clone()
    }

    /// Ends all watch streams, as when a server restarts.
    pub fn break_watches(&self) {
        self.inner.epoch.send_modify(|epoch| *epoch += 1);
    }

    /// While set, existing watches end and new ones are refused.
    pub fn hold_watches(&self, is_held: bool) {
        self.inner.held.store(is_held, std::sync::atomic::Ordering::SeqCst);
        self.break_watches();
    }

    /// Compacts the history: watches from earlier revisions fail with "Expired".
    pub fn compact(&self) {
        self.inner.store.lock().compact();
    }
}

impl Inner {
    fn is_unreadable(&self, target: &Target) -> bool {
        matches!(&*target.namespace, "" | "broken") && self.unreadable.lock().contains(&target.resource)
    }

    fn now(&self) -> Time {
        Time { seconds: self.clock.now().as_second(), nanos: 0 }
    }

    fn admit(&self, verb: &'static str, target: &Target, object: Option<&Object>) -> Result<(), Status> {
        let Target { resource, namespace, name, .. } = target;
        let prefix = if namespace.is_empty() { String::new() } else { format!("{namespace}/") };
        self.writes.lock().push(format!("{verb} {resource} {prefix}{name}"));
        self.hook.lock().as_ref().map_or(Ok(()), |hook| hook(verb, target, object))
    }

    fn change<T>(&self, change: impl FnOnce(&mut store::Store) -> Result<T, Status>) -> Result<T, Status> {
        let mut store = self.store.lock();
        let outcome = change(&mut store);
        self.revision.send_if_modified(|revision| {
            let is_moved = *revision != store.revision;
            *revision = store.revision;
            is_moved
        });
        outcome
    }
}
