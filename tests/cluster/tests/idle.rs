//! An idle cluster of one node writes nothing, and still notices a dead node and a second master.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

use api_client::Client;
use proto::k8s::{coordination::v1::Lease, core::v1::Node};
use tests::{
    cluster::{Process, admin_client, role_arguments},
    eventually,
    masters::Master,
};

const GRACE: &str = "--node-grace-seconds=8";
/// Longer than the grace period, a leader's lease and a round of compaction.
const UNCHANGED_FOR: Duration = Duration::from_secs(10);

fn modification_times(path: &Path) -> BTreeMap<PathBuf, Option<SystemTime>> {
    let below = fs::read_dir(path).into_iter().flatten().flatten().flat_map(|entry| modification_times(&entry.path()));
    below.chain([(path.to_owned(), fs::metadata(path).and_then(|found| found.modified()).ok())]).collect()
}

async fn until_nothing_is_written(folder: &Path) {
    let last = RefCell::new((BTreeMap::new(), Instant::now()));
    eventually("neither data nor logs are written", || async {
        let (mut last, files) = (last.borrow_mut(), modification_times(folder));
        if last.0 != files {
            *last = (files, Instant::now());
        }
        (last.1.elapsed() > UNCHANGED_FOR).then_some(())
    })
    .await;
}

async fn is_ready(client: &Client) -> Option<bool> {
    let conditions = client.get::<Node>("", "a").await.ok()?.status?.conditions;
    Some(conditions.iter().any(|condition| condition.r#type == "Ready" && condition.status == "True"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_cluster_writes_nothing_finds_a_dead_node_and_keeps_its_leader_when_a_master_joins() {
    let folder = tempfile::tempdir().unwrap();
    let first = Master::create_cluster(folder.path(), "a", &[GRACE, "--compaction-seconds=2"]).await;
    let arguments = role_arguments("kubelet", &first.settings, &[GRACE]);
    let mut kubelet = Process::forestay(&arguments, &folder.path().join("kubelet.log"));
    let client = admin_client(&first.settings).await;
    eventually("the node is ready", || async { is_ready(&client).await?.then_some(()) }).await;

    until_nothing_is_written(folder.path()).await;
    assert_eq!(is_ready(&client).await, Some(true));

    kubelet.kill();
    eventually("the node is not ready", || async { (!is_ready(&client).await?).then_some(()) }).await;

    // Its candidates read the leases in their own store: the first API server sees no request.
    let [join, token] = first.join_flags("master");
    let second = Master::start(folder.path(), "b", &[&join, &token]);
    let (client, renewals) = (admin_client(&second.settings).await, RefCell::new(BTreeSet::new()));
    eventually("the leader renews for longer than its lease lasts", || async {
        let lease = client.get::<Lease>("kube-system", "kube-scheduler").await.ok()?.spec?;
        assert_eq!(lease.lease_transitions, Some(0), "{lease:?}");
        let mut renewals = renewals.borrow_mut();
        renewals.insert(lease.renew_time?.seconds);
        (renewals.len() > 4).then_some(())
    })
    .await;
}
