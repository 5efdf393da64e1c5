//! Renewals of a node that stay in the memory of three masters.

use std::time::{Duration, Instant, SystemTime};

use api_client::{Client, Selection};
use objects::condition;
use proto::{
    Kind,
    k8s::{
        coordination::v1::{Lease, LeaseSpec},
        core::v1::{Event, Node, NodeCondition, NodeStatus},
        meta::v1::ObjectMeta,
        rbac::v1::{ClusterRoleBinding, RoleRef, Subject},
    },
};
use tests::{
    eventually,
    masters::{LocalCluster, kill},
};

const NAMESPACE: &str = "kube-node-lease";
const USER: &str = "system:node:far";
const GRACE: Duration = Duration::from_secs(30);

fn named(namespace: &str) -> Option<ObjectMeta> {
    Some(ObjectMeta { namespace: namespace.into(), name: "far".into(), ..ObjectMeta::default() })
}

/// The master whose controllers lead.
async fn leader(client: &Client) -> Option<String> {
    let holder = client.get::<Lease>("kube-system", "kube-controller-manager").await.ok()?.spec?.holder_identity?;
    Some(holder.split_once('_')?.0.to_owned())
}

/// Makes a ready node without a kubelet, and returns its Lease.
async fn register(client: &Client) -> Lease {
    let group = "rbac.authorization.k8s.io".to_owned();
    let role_ref = Some(RoleRef { api_group: group.clone(), kind: "ClusterRole".into(), name: "cluster-admin".into() });
    let subjects = vec![Subject { api_group: group, kind: "User".into(), name: USER.into(), ..Subject::default() }];
    client.create(&ClusterRoleBinding { metadata: named(""), subjects, role_ref }).await.unwrap();
    let ready = NodeCondition { r#type: condition::READY.into(), status: condition::TRUE.into(), ..Default::default() };
    let status = Some(NodeStatus { conditions: vec![ready], ..NodeStatus::default() });
    client.create(&Node { metadata: named(""), spec: None, status }).await.unwrap();
    let spec = Some(LeaseSpec { lease_duration_seconds: Some(30), ..LeaseSpec::default() });
    client.create(&Lease { metadata: named(NAMESPACE), spec }).await.unwrap()
}

/// Returns whether it was answered from memory.
async fn renew(node: &Client, lease: &mut Lease) -> Option<bool> {
    lease.spec.get_or_insert_default().renew_time = Some(SystemTime::now().into());
    let before = std::mem::replace(lease, node.update(lease).await.ok()?);
    Some(before.meta().resource_version == lease.meta().resource_version)
}

async fn was_lost(client: &Client) -> Option<bool> {
    let selection = Selection { fields: "reason=NodeNotReady,involvedObject.name=far".into(), ..Selection::default() };
    Some(!client.list::<Event>("", selection).await.ok()?.0.is_empty())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_renews_at_another_master_stays_ready_until_it_falls_silent_with_that_master() {
    let cluster = LocalCluster::start(&["--masters=3", "--nodes=1", "--node-grace-seconds=30"]).await;
    let client = cluster.client().unwrap();
    let leading = eventually("the controllers lead", || leader(&client)).await;
    let serving = if leading == "m1" { "m2" } else { "m1" };
    let (at_leader, direct) =
        (cluster.client_at(&cluster.server_of(&leading)), cluster.client_at(&cluster.server_of(serving)));
    // These clients cannot fail over if their first connection times out.
    for client in [&at_leader, &direct] {
        eventually("the master responds", || leader(client)).await;
    }
    let (mut lease, node) = (register(&direct).await, direct.acting_as(USER).unwrap());

    let (mut ticks, mut stored_at, began) = (tokio::time::interval(GRACE / 30), Instant::now(), Instant::now());
    while stored_at.elapsed() < GRACE + GRACE / 10 {
        ticks.tick().await;
        assert!(began.elapsed() < 6 * GRACE, "renewals are stored again and again");
        if renew(&node, &mut lease).await != Some(true) {
            stored_at = Instant::now();
        }
    }
    assert_eq!(was_lost(&at_leader).await, Some(false));
    assert_eq!(at_leader.get::<Lease>(NAMESPACE, "far").await.unwrap().spec, lease.spec);

    let last_at = Instant::now();
    assert!(renew(&node, &mut lease).await.is_some(), "the reader has caused a conflict");
    assert_eq!(at_leader.get::<Lease>(NAMESPACE, "far").await.unwrap().spec, lease.spec);
    kill(cluster.process_of(serving));
    eventually("the node is lost", || async { was_lost(&at_leader).await?.then_some(()) }).await;
    assert!(last_at.elapsed() >= GRACE, "lost after {:?}", last_at.elapsed());
}
