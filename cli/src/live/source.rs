//! [`Source`]: watches the cluster for the live view, as far as the user may.

use std::time::{Duration, Instant};

use api_client::{Change as Changed, Changes, Client, Error, Reflector, Selection, WatchRequest, WatchSet, target};
use futures::future::join_all;
use objects::{meta::controller_of, resources::Resources};
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind as _, Resource,
    forestay::api::v1::View,
    k8s::{
        apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
        batch::v1::{CronJob, Job},
        core::v1::{Event, Namespace, Node, Pod, ReplicationController},
        metrics::v1beta1::{NodeMetrics, PodMetrics},
    },
};
use tokio::sync::mpsc;

use super::{
    item::{Item, Key},
    state::{Change, Connection, Input},
    table::Usage,
};

/// Nodes measure usage every 15 seconds.
const USAGE_INTERVAL: Duration = Duration::from_secs(15);

/// A kind that is watched.
struct Watched {
    name: &'static str,
    plural: &'static str,
    arm: u32,
    set: fn(&str) -> WatchSet,
    add: fn(api_client::Builder, &str) -> api_client::Builder,
    get: fn(&Reflector, &Changed) -> Option<Item>,
}

const fn watched<K: Resource>() -> Watched
where
    Item: From<std::sync::Arc<K>>,
{
    Watched {
        name: K::KIND,
        plural: K::PLURAL,
        arm: K::ARM,
        set: |namespace| WatchSet {
            target: Some(target::<K>(namespace, "")),
            view: View::Metadata.into(),
            ..WatchSet::default()
        },
        add: |builder, namespace| builder.watch_in::<K>(namespace, Selection::default()),
        get: |reflector, changed| reflector.cache::<K>().get(&changed.namespace, &changed.name).map(Item::from),
    }
}

static WATCHED: [Watched; 11] = [
    watched::<Pod>(),
    watched::<Node>(),
    watched::<Namespace>(),
    watched::<Event>(),
    watched::<Deployment>(),
    watched::<StatefulSet>(),
    watched::<DaemonSet>(),
    watched::<ReplicaSet>(),
    watched::<ReplicationController>(),
    watched::<Job>(),
    watched::<CronJob>(),
];

/// A running watch. It ends when this is dropped.
pub struct Source {
    reflector: Reflector,
    changes: Changes,
    stop: Shutdown,
    /// "" for all.
    pub namespace: String,
    /// Resources that the user may not watch.
    pub unreadable: Vec<&'static str>,
}

impl Drop for Source {
    fn drop(&mut self) {
        self.stop.trigger();
    }
}

impl Source {
    /// Watches all namespaces or, if the user may not, one. Usage is sent to `inputs`.
    ///
    /// # Errors
    /// The server does not answer, or the user may not watch anything.
    pub async fn open(
        client: &Client,
        namespace: &str,
        (tasks, shutdown): (&Tasks, &Shutdown),
        inputs: mpsc::Sender<Input>,
    ) -> Result<Self, Error> {
        let everywhere = readable(client, "").await;
        let is_enough = |found: &Vec<&Watched>| found.iter().any(|kind| kind.name == Pod::KIND);
        let (namespace, readable) = match everywhere {
            Ok(found) if is_enough(&found) => ("", found),
            Err(error) if !is_refusal(&error) => return Err(error),
            _ => (namespace, readable(client, namespace).await?),
        };
        let builder = readable.iter().fold(Reflector::builder(client.clone()), |all, kind| (kind.add)(all, namespace));
        let stop = shutdown.child();
        let reflector = builder.start(tasks, stop.clone());
        // Before the first list arrives: everything in it is a change.
        let changes = reflector.changes();
        let (client, namespace, stopped) = (client.clone(), namespace.to_owned(), stop.clone());
        let unreadable = WATCHED.iter().filter(|kind| !readable.iter().any(|found| found.name == kind.name));
        let source = Self {
            reflector,
            changes,
            stop,
            namespace: namespace.clone(),
            unreadable: unreadable.map(|kind| kind.plural).collect(),
        };
        tasks.spawn("usage", async move {
            tokio::select! {
                () = stopped.triggered() => {}
                () = measure(client, namespace, inputs) => {}
            }
        });
        Ok(source)
    }

    /// The next changes. It can be dropped at any time.
    pub async fn changes(&mut self) -> Vec<Change> {
        let changed = self.changes.recv_all().await;
        if changed.is_empty() {
            // The watch has ended, and with it the program.
            std::future::pending::<()>().await;
        }
        changed.iter().filter_map(|changed| self.change(changed)).collect()
    }

    fn change(&self, changed: &Changed) -> Option<Change> {
        let kind = WATCHED.iter().find(|kind| kind.arm == changed.arm)?;
        let item = (kind.get)(&self.reflector, changed);
        // Its Deployment is shown.
        let item = item.filter(|item| !matches!(item, Item::ReplicaSet(set) if controller_of(set.meta()).is_some()));
        let key = Key { namespace: changed.namespace.clone(), name: changed.name.clone(), kind: kind.name };
        Some(Change { key, item })
    }

    /// At a time in seconds since 1970. A short interruption is none.
    pub fn connection(&self, before: Connection, now: i64) -> Connection {
        let present = Instant::now();
        match before {
            _ if !self.reflector.is_synced() => Connection::Reading,
            _ if self.reflector.current_since() < present => Connection::Live,
            Connection::LostAt(since) => Connection::LostAt(since),
            _ => Connection::LostAt(now),
        }
    }
}

/// The kinds that the user may watch in a namespace or, for "", everywhere.
async fn readable(client: &Client, namespace: &str) -> Result<Vec<&'static Watched>, Error> {
    let all = WATCHED.iter().map(|kind| (kind.set)(namespace)).collect();
    match client.watch(WatchRequest { sets: all }).await {
        Ok(_) => return Ok(WATCHED.iter().collect()),
        Err(error) if !is_refusal(&error) => return Err(error),
        Err(_) => {}
    }
    let tried = join_all(WATCHED.iter().map(|kind| async move {
        let watch = client.watch(WatchRequest { sets: vec![(kind.set)(namespace)] }).await;
        watch.map(|_| kind)
    }));
    let (mut found, mut refusal) = (Vec::new(), None);
    for outcome in tried.await {
        match outcome {
            Ok(kind) => found.push(kind),
            Err(error) if is_refusal(&error) => refusal = refusal.or(Some(error)),
            Err(error) => return Err(error),
        }
    }
    match refusal {
        Some(refusal) if found.is_empty() => Err(refusal),
        _ => Ok(found),
    }
}

fn is_refusal(error: &Error) -> bool {
    error.is_forbidden() || error.is_not_found()
}

/// Reads again and again what nodes and pods use. Without measurements, none is shown.
async fn measure(client: Client, namespace: String, inputs: mpsc::Sender<Input>) {
    loop {
        let (nodes, pods) = tokio::join!(
            client.list::<NodeMetrics>("", Selection::default()),
            client.list::<PodMetrics>(&namespace, Selection::default())
        );
        let mut usage = Usage::new();
        for node in nodes.map(|(nodes, _)| nodes).unwrap_or_default() {
            usage.insert((String::new(), node.meta().name.clone()), Resources::of(&node.usage));
        }
        for pod in pods.map(|(pods, _)| pods).unwrap_or_default() {
            let mut total = Resources::default();
            pod.containers.iter().for_each(|container| total.add(&Resources::of(&container.usage)));
            usage.insert((pod.meta().namespace.clone(), pod.meta().name.clone()), total);
        }
        if inputs.send(Input::Usage(usage)).await.is_err() {
            return;
        }
        tokio::time::sleep(USAGE_INTERVAL).await;
    }
}
