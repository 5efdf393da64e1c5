//! Renewals of the nodes' Leases, which stay in the memory of the API servers.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use apiserver_request::{Selection, WatchSet};
use bytes::Bytes;
use futures::StreamExt;
use objects::annotation::MEASURED_USE;
use proto::{
    Kind,
    k8s::{
        coordination::v1::{Lease, LeaseSpec},
        meta::v1::{DeleteOptions, MicroTime},
    },
};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use super::{
    heartbeats::{send, user},
    *,
};
use crate::{Heartbeats, OtherServers};

const NAMESPACE: &str = "kube-node-lease";

/// The way from one server to the others, which have their index as id.
struct Link {
    own: u64,
    all: Vec<Arc<Heartbeats>>,
    is_cut: Arc<AtomicBool>,
}

#[async_trait::async_trait]
impl OtherServers for Link {
    fn ids(&self) -> Vec<u64> {
        (0..self.all.len() as u64).filter(|id| *id != self.own).collect()
    }

    async fn ask(&self, id: u64, question: Bytes) -> Result<Bytes, Status> {
        if self.is_cut.load(Ordering::Relaxed) {
            return std::future::pending().await;
        }
        self.all[id as usize].answer(self.own, question)
    }
}

/// API servers on one store, with the nodes `n1` and `n2`.
struct Servers {
    all: Vec<Cluster>,
    is_cut: Arc<AtomicBool>,
    /// As the kubelet of `n1` has it.
    lease: Lease,
    _running: Vec<AbortOnDropHandle<std::convert::Infallible>>,
}

/// On the paused clock. All tasks get as far as they can.
async fn pass(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

impl Servers {
    async fn start(count: usize) -> Self {
        Self::with_grace(count, 40).await
    }

    async fn with_grace(count: usize, grace_seconds: u64) -> Self {
        let (store, is_cut) = (MemoryStore::new(), Arc::<AtomicBool>::default());
        let heartbeats: Vec<Arc<Heartbeats>> = std::iter::repeat_with(Arc::default).take(count).collect();
        let (mut all, mut _running) = (Vec::new(), Vec::new());
        for (own, of_server) in (0..).zip(heartbeats.clone()) {
            of_server.enable(
                Arc::new(Link { own, all: heartbeats.clone(), is_cut: is_cut.clone() }),
                Duration::from_secs(grace_seconds),
            );
            let options = ApiOptions { heartbeats: of_server.clone(), ..ApiOptions::default() };
            let cluster = cluster_on(options, store.clone(), Arc::new(store.clone())).await;
            let objects = cluster.api().objects.clone();
            _running.push(AbortOnDropHandle::new(tokio::spawn(async move { of_server.run(&objects).await })));
            all.push(cluster);
        }
        let spec = LeaseSpec {
            lease_duration_seconds: Some(40),
            renew_time: Some(MicroTime::default()),
            ..Default::default()
        };
        let mut lease = Lease { metadata: None, spec: Some(spec) };
        (lease.meta_mut().namespace, lease.meta_mut().name) = (NAMESPACE.to_owned(), "n2".to_owned());
        all[0].create(&lease).await.unwrap();
        lease.meta_mut().name = "n1".to_owned();
        let lease = all[0].create(&lease).await.unwrap();
        pass(3).await;
        Self { all, is_cut, lease, _running }
    }

    /// Returns whether the renewal was stored.
    async fn renew_at(&mut self, server: usize) -> Result<bool> {
        self.lease.spec.get_or_insert_default().renew_time.get_or_insert_default().seconds += 1;
        send(&self.all[server], "system:node:n1", &mut self.lease, "").await?;
        Ok(self.stored().await.spec == self.lease.spec)
    }

    async fn is_stored_at(&mut self, server: usize) -> bool {
        self.renew_at(server).await.unwrap()
    }

    async fn stored(&self) -> Lease {
        self.all[0].api().objects.read(NAMESPACE, "n1").await.unwrap().unwrap()
    }

    async fn watch_at(&self, server: usize, state: &RequestState) -> apiserver_request::WatchStream {
        let (resource, selection) = (self.all[server].target::<Lease>("", "").resource, Selection::default());
        let from = self.all[server].api().watch_cache.head();
        let set = WatchSet { resource, namespace: String::new(), name: String::new(), selection, from };
        self.all[server].api().watch(state, vec![set]).await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn renewals_make_no_revision_and_every_server_knows_when_they_arrived() {
    let mut servers = Servers::start(3).await;
    let revision = servers.all[0].api().objects.revision().await.unwrap();
    for (server, seconds) in [0, 0, 1, 2, 0].into_iter().zip(1..) {
        assert!(!servers.is_stored_at(server).await);
        let sent_at = tokio::time::Instant::now().into_std();
        pass(10).await;
        for cluster in &servers.all {
            let known = cluster.api().options.heartbeats.node_renewal("n1").unwrap();
            assert_eq!((known.0.seconds, known.1), (seconds, sent_at));
        }
    }
    assert_eq!(servers.all[0].api().objects.revision().await.unwrap(), revision);
}

#[tokio::test(start_paused = true)]
async fn a_reader_at_any_server_gets_the_newest_renewal_and_the_node_meets_no_conflict() {
    let mut servers = Servers::start(2).await;
    for reader in [0, 1] {
        assert!(!servers.is_stored_at(0).await);
        assert_eq!(servers.all[reader].get::<Lease>(NAMESPACE, "n1").await.unwrap().spec, servers.lease.spec);
        pass(1).await;
        assert!(!servers.is_stored_at(0).await);
        assert_eq!(
            servers.all[reader].list::<Lease>("", ListOptions::default()).await.unwrap()[0].spec,
            servers.lease.spec
        );
        pass(1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_at_any_server_gets_each_renewal() {
    let mut servers = Servers::start(2).await;
    let mut in_process = user("system:kube-controller-manager");
    in_process.is_in_process = true;
    let _cache = servers.watch_at(0, &in_process).await;
    for (server, watcher) in [(0, "alice"), (1, "alice"), (1, "system:kube-controller-manager")] {
        assert!(!servers.is_stored_at(0).await);
        let mut changes = servers
            .watch_at(server, &user(watcher))
            .await
            .flat_map(|batch| futures::stream::iter(batch.unwrap().changes));
        assert_eq!(typed::<Lease>(&changes.next().await.unwrap().object).spec, servers.lease.spec);
        pass(2).await;
        assert!(servers.is_stored_at(0).await);
        assert_eq!(typed::<Lease>(&changes.next().await.unwrap().object), servers.lease);
        drop(changes);
        pass(2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn renewals_are_stored_while_a_server_is_not_informed() {
    let mut servers = Servers::start(2).await;
    servers.is_cut.store(true, Ordering::Relaxed);
    pass(5).await;
    assert!(servers.is_stored_at(0).await);
    let asked_at = tokio::time::Instant::now();
    servers.all[1].get::<Lease>(NAMESPACE, "n1").await.unwrap();
    assert_eq!(asked_at.elapsed(), Duration::ZERO, "a reader waits for a server that does not answer");
    servers.is_cut.store(false, Ordering::Relaxed);
    pass(5).await;
    assert!(!servers.is_stored_at(0).await);
}

#[tokio::test(start_paused = true)]
async fn the_last_renewal_of_a_late_node_is_stored_and_so_is_its_return() {
    let mut servers = Servers::start(1).await;
    assert!(!servers.is_stored_at(0).await);
    pass(19).await;
    assert_ne!(servers.stored().await.spec, servers.lease.spec);
    pass(7).await;
    assert_eq!(servers.stored().await.spec, servers.lease.spec);
    let sent_at = tokio::time::Instant::now().into_std();
    assert!(servers.is_stored_at(0).await);
    assert_eq!(servers.all[0].api().options.heartbeats.node_renewal("n1").unwrap().1, sent_at);
    pass(10).await;
    assert!(!servers.is_stored_at(0).await);
}

#[tokio::test(start_paused = true)]
async fn a_renewal_outlives_the_server_that_had_it() {
    let mut servers = Servers::start(2).await;
    assert!(!servers.is_stored_at(1).await);
    pass(2).await;
    servers.is_cut.store(true, Ordering::Relaxed);
    assert_eq!(servers.all[0].get::<Lease>(NAMESPACE, "n1").await.unwrap().spec, servers.lease.spec);
    servers.renew_at(0).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn other_changes_than_the_time_are_stored() {
    let mut servers = Servers::start(1).await;
    for key in [MEASURED_USE, "example.com/other"] {
        servers.lease.meta_mut().annotations.insert(key.to_owned(), "cpu=1m,memory=1".to_owned());
        assert!(servers.is_stored_at(0).await, "{key}");
        pass(1).await;
        assert!(!servers.is_stored_at(0).await, "{key}");
    }
    // There is no choice between nodes.
    servers.all[0].delete::<Lease>(NAMESPACE, "n2", DeleteOptions::default()).await.unwrap();
    pass(1).await;
    servers.lease.meta_mut().annotations.insert(MEASURED_USE.to_owned(), "cpu=2m,memory=2".to_owned());
    assert!(!servers.is_stored_at(0).await);
}

#[tokio::test(start_paused = true)]
async fn renewals_of_a_short_lease_are_stored_if_there_are_several_servers() {
    for (count, grace, duration, is_stored) in
        [(1, 29, 29, false), (2, 30, 30, false), (2, 29, 40, true), (2, 40, 29, true)]
    {
        let mut servers = Servers::with_grace(count, grace).await;
        servers.lease.spec.get_or_insert_default().lease_duration_seconds = Some(duration);
        assert_eq!(servers.is_stored_at(0).await, is_stored);
    }
}

#[tokio::test(start_paused = true)]
async fn writes_of_others_conflict_with_renewals_as_if_all_were_stored() {
    let mut servers = Servers::start(2).await;
    let mut read = servers.lease.clone();
    assert!(!servers.is_stored_at(0).await);
    read.meta_mut().labels.insert("by".to_owned(), "alice".to_owned());
    assert_eq!(send(&servers.all[1], "alice", &mut read, "").await.unwrap_err().code(), 409);

    read.metadata
        .get_or_insert_default()
        .resource_version
        .clone_from(&servers.all[1].get::<Lease>(NAMESPACE, "n1").await.unwrap().meta().resource_version);
    assert!(send(&servers.all[1], "alice", &mut read, "").await.unwrap());
    pass(1).await;
    assert_eq!(servers.renew_at(0).await.unwrap_err().code(), 409);
}

#[tokio::test(start_paused = true)]
async fn a_renewal_does_not_bring_back_a_deleted_lease() {
    let mut servers = Servers::start(2).await;
    assert!(!servers.is_stored_at(0).await);
    servers.all[1].delete::<Lease>(NAMESPACE, "n1", DeleteOptions::default()).await.unwrap();
    pass(30).await;
    assert_eq!(servers.all[0].get::<Lease>(NAMESPACE, "n1").await.unwrap_err().code(), 404);
    assert!(servers.all.iter().all(|cluster| cluster.api().options.heartbeats.node_renewal("n1").is_none()));
}

#[tokio::test(start_paused = true)]
async fn a_renewal_that_arrives_while_the_one_before_is_being_stored_is_not_lost() {
    for reader in [0, 1] {
        let mut servers = Servers::start(2).await;
        assert!(!servers.is_stored_at(0).await);
        let mut lease = servers.lease.clone();
        lease.spec.get_or_insert_default().renew_time = Some(MicroTime { seconds: 50, nanos: 0 });
        // The reader's write waits for a group commit.
        let renewing = async {
            tokio::time::sleep(Duration::from_millis(10)).await;
            send(&servers.all[0], "system:node:n1", &mut lease, "").await
        };
        let (read, is_stored) = tokio::join!(servers.all[reader].get::<Lease>(NAMESPACE, "n1"), renewing);
        assert_eq!((&read.unwrap().spec, is_stored.unwrap()), (&servers.lease.spec, false));
        pass(1).await;
        assert_eq!(servers.all[reader].get::<Lease>(NAMESPACE, "n1").await.unwrap().spec, lease.spec);
        servers.lease = lease;
        servers.renew_at(0).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_only_server_stores_the_renewals_when_it_stops() {
    let mut servers = Servers::start(1).await;
    assert!(!servers.is_stored_at(0).await);
    let api = servers.all[0].api();
    api.options.heartbeats.stop(&api.objects).await;
    assert_eq!(servers.stored().await.spec, servers.lease.spec);
}

#[test]
fn a_damaged_question_is_refused() {
    let refused = Heartbeats::default().answer(1, Bytes::from_static(b"\xff")).unwrap_err();
    assert_eq!(refused.code(), tonic::Code::InvalidArgument);
}
