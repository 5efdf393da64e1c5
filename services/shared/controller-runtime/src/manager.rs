//! [`Manager`]: starts controllers with shared caches, one executor and an event recorder.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use api_client::{Builder, Client, Reflector, events::Recorder};
use parking_lot::Mutex;
use process_runtime::{
    clock::{self, Clock},
    shutdown::{Shutdown, Tasks},
};
use proto::schema::Resource;
use tokio::sync::Notify;

use crate::{
    Controller, Executor, Key, Queue,
    any_controller::AnyController,
    controller::{Explanation, Watches},
    metrics,
    pacing::Pacer,
    reconciler::Reconciler,
    worker,
};

/// Runs controllers over one reflector and one executor.
pub struct Manager {
    client: Client,
    clock: Arc<dyn Clock>,
    builder: Builder,
    controllers: Vec<Registration>,
    resources: Resources,
}

/// By group and plural. All versions of a resource are the same objects, so there is one of them.
type Resources = BTreeMap<(String, String), Resource>;

struct Registration {
    controller: Arc<dyn AnyController>,
    queue: Queue<Key>,
    /// The controller's own client, if it has one.
    client: Option<Client>,
    needed: BTreeSet<(String, String)>,
}

impl Manager {
    pub fn new(client: Client, clock: Arc<dyn Clock>) -> Self {
        let client = metrics::measured(client);
        let builder = Reflector::builder(client.clone()).isolate_failures();
        Self { builder, client, clock, controllers: Vec::new(), resources: Resources::new() }
    }

    /// Starts reconciling only when the caches have all changes up to `revision`, such as those of an earlier leader.
    #[must_use]
    pub fn not_older_than(mut self, revision: u64) -> Self {
        self.builder = self.builder.not_older_than(revision);
        self
    }

    /// The resources that the server has now, for [`Controller::watches_of`].
    #[must_use]
    pub fn with_resources(mut self, resources: &[Resource]) -> Self {
        self.resources = distinct(resources);
        self
    }

    #[must_use]
    pub fn with<C: Controller>(self, controller: C) -> Self {
        self.register(Arc::new(controller), None)
    }

    /// As [`Manager::with`], for a controller whose writes and events go through `client`; see [`Client::acting_as`]. The caches
    /// are still filled by the manager's client.
    #[must_use]
    pub fn with_client<C: Controller>(self, client: Client, controller: C) -> Self {
        self.register(Arc::new(controller), Some(metrics::measured(client)))
    }

    fn register(mut self, controller: Arc<dyn AnyController>, client: Option<Client>) -> Self {
        let queue = Queue::<Key>::named(controller.name(), |key| key.namespace.as_str());
        let mut watches = controller.watches(Watches::new(self.builder, queue.clone()));
        self.controllers.push(Registration { controller, queue, client, needed: watches.take_needed() });
        self.builder = watches.builder;
        self
    }

    /// Starts the reflector and the controllers.
    pub fn start(self, component: &str, tasks: &Tasks, shutdown: Shutdown) -> Running {
        let mut since = clock::now();
        let running = self.start_paused(component, tasks, shutdown.clone());
        for (name, reconciler) in &running.reconcilers {
            worker::start(name, reconciler.clone(), tasks);
        }
        let queues: Vec<Queue<Key>> = running.controllers.iter().map(|entry| entry.queue.clone()).collect();
        tasks.spawn("work queues", async move {
            loop {
                tokio::select! {
                    biased;
                    () = shutdown.triggered() => return queues.iter().for_each(Queue::close),
                    () = clock::until_advanced_since(since) => since = clock::now(),
                }
                // Each plans again, and finds out whether its time has come.
                queues.iter().for_each(Queue::end_delays);
            }
        });
        running
    }

    /// Starts the reflector without workers, for tests: only [`Running::reconcile_next`] reconciles keys.
    pub fn start_paused(self, component: &str, tasks: &Tasks, shutdown: Shutdown) -> Running {
        let Self { client, clock, mut builder, controllers, resources } = self;
        let pacer = Arc::new(Pacer::default());
        if controllers.iter().any(|entry| entry.controller.is_paced()) {
            builder = pacer.clone().watch_pods(builder);
        }
        let recorder = |client: &Client| Recorder::start(client.clone(), component, "", tasks, shutdown.clone());
        let shared = Executor::new(client.clone(), recorder(&client), shutdown.clone());
        let caches = all_watches(builder, &controllers, resources.values()).start(tasks, shutdown.clone());
        let mut reconcilers = Vec::new();
        for Registration { controller, queue, client: own, needed } in &controllers {
            let executor =
                own.as_ref().map_or_else(|| shared.clone(), |own| shared.with_client(own.clone(), recorder(own)));
            let reconciler = Reconciler::new(
                controller.clone(),
                queue.clone(),
                client.clone(),
                caches.clone(),
                executor,
                clock.clone(),
                shutdown.clone(),
            );
            let reconciler = reconciler.needing(needed.clone()).paced_by(controller.is_paced().then(|| pacer.clone()));
            reconcilers.push((controller.name(), Arc::new(reconciler)));
        }
        Running { client, caches, controllers, reconcilers, followed: Mutex::new(resources) }
    }
}

fn all_watches<'a>(
    mut builder: Builder,
    controllers: &[Registration],
    resources: impl Iterator<Item = &'a Resource>,
) -> Builder {
    for resource in resources {
        for Registration { controller, queue, .. } in controllers {
            builder = controller.watches_of(Watches::new(builder, queue.clone()), resource).builder;
        }
    }
    builder
}

fn distinct(resources: &[Resource]) -> Resources {
    let mut distinct = Resources::new();
    for resource in resources {
        let id = (resource.group.clone(), resource.plural.clone());
        distinct.entry(id).or_insert_with(|| resource.clone());
    }
    distinct
}

/// The handle of running controllers.
pub struct Running {
    client: Client,
    caches: Reflector,
    controllers: Vec<Registration>,
    reconcilers: Vec<(&'static str, Arc<Reconciler>)>,
    followed: Mutex<Resources>,
}

impl Running {
    pub fn caches(&self) -> &Reflector {
        &self.caches
    }

    /// Makes `resources` those that the controllers look after by [`Controller::watches_of`]. What is watched already is not
    /// listed again; resources that are gone are no longer watched.
    pub fn follow(&self, resources: &[Resource]) {
        let resources = distinct(resources);
        let before = std::mem::replace(&mut *self.followed.lock(), resources.clone());
        // What a controller watches whole stays: it relies on the cache.
        for (group, plural) in before.keys().filter(|id| !resources.contains_key(*id)) {
            if !self.caches.is_watched_whole(group, plural) {
                self.caches.unwatch(group, plural);
            }
        }
        let new = resources.values().filter(|new| !self.caches.is_requested(&new.group, &new.plural));
        self.caches.extend(all_watches(Reflector::builder(self.client.clone()), &self.controllers, new));
    }

    pub fn names(&self) -> Vec<&'static str> {
        let mut names: Vec<_> = self.reconcilers.iter().map(|(name, _)| *name).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// What a controller observes and plans for a key; `None` if there is no such controller.
    pub fn explain(&self, controller: &str, key: &Key) -> Option<Explanation> {
        Some(self.reconciler(controller)?.explain(key))
    }

    /// The work queue of a controller; `None` if there is no such controller.
    pub fn queue(&self, controller: &str) -> Option<&Queue<Key>> {
        Some(&self.reconciler(controller)?.queue)
    }

    /// Reconciles one queued key after [`Manager::start_paused`], and returns the name of its controller. Delayed keys
    /// and cooldowns are ignored.
    pub async fn reconcile_next(&self) -> Option<&'static str> {
        self.caches.synced().await;
        for (name, reconciler) in &self.reconcilers {
            if let Some(key) = reconciler.queue.try_get() {
                reconciler.process(&key, &Notify::new()).await;
                reconciler.queue.done(&key);
                return Some(*name);
            }
        }
        None
    }

    fn reconciler(&self, controller: &str) -> Option<&Reconciler> {
        self.reconcilers.iter().rfind(|(name, _)| *name == controller).map(|(_, reconciler)| &**reconciler)
    }
}
