//! Nodes that are only REST requests, so that any control plane can have the same: each registers, renews its Lease every
//! ten seconds, and reports its pods as running with one write. They share a connection and a watch.

use std::{
    collections::BTreeSet,
    time::{Duration, SystemTime},
};

use objects::{condition, phase::pod as phase};
use proto::{
    Kind,
    k8s::{
        coordination::v1::{Lease, LeaseSpec},
        core::v1::{Node, NodeCondition, NodeStatus, Pod, PodCondition},
        meta::v1::ObjectMeta,
        resource::Quantity,
    },
};
use tokio::task::JoinSet;

use crate::{rest::Rest, workloads::HOLLOW};

const RENEWAL: Duration = Duration::from_secs(10);

/// Returns once all nodes take pods. They run those of the namespace `default` until the result is dropped.
pub async fn start(rest: &Rest, count: usize) -> JoinSet<()> {
    let mut leases = Vec::new();
    for number in 0..count {
        let name = format!("node-{number}");
        rest.create(&node(&name)).await;
        leases.push(create_lease(rest, &name).await);
    }
    let mut running = JoinSet::new();
    running.spawn(keep_renewed(rest.clone(), leases));
    running.spawn(run_pods(rest.clone()));
    let (mut nodes, mut untainted) = (rest.watch::<Node>("").await, BTreeSet::new());
    while untainted.len() < count {
        let node: Node = nodes.next().await;
        if node.meta().name.starts_with("node-") && node.spec.as_ref().is_none_or(|spec| spec.taints.is_empty()) {
            untainted.insert(node.meta().name.clone());
        }
    }
    running
}

fn node(name: &str) -> Node {
    let room = [("cpu", "64"), ("memory", "256Gi"), ("pods", "1000")]
        .map(|(name, amount)| (name.to_owned(), Quantity { string: amount.to_owned() }));
    let ready = NodeCondition {
        r#type: condition::READY.into(),
        status: condition::TRUE.into(),
        last_heartbeat_time: Some(SystemTime::now().into()),
        ..NodeCondition::default()
    };
    let labels = [(HOLLOW.to_owned(), "true".to_owned())].into();
    Node {
        metadata: Some(ObjectMeta { name: name.to_owned(), labels, ..ObjectMeta::default() }),
        spec: None,
        status: Some(NodeStatus {
            capacity: room.clone().into(),
            allocatable: room.into(),
            conditions: vec![ready],
            ..NodeStatus::default()
        }),
    }
}

pub async fn create_lease(rest: &Rest, node: &str) -> Lease {
    let metadata = ObjectMeta { name: node.to_owned(), namespace: "kube-node-lease".into(), ..ObjectMeta::default() };
    let spec = LeaseSpec {
        holder_identity: Some(node.to_owned()),
        lease_duration_seconds: Some(40),
        renew_time: Some(SystemTime::now().into()),
        ..LeaseSpec::default()
    };
    rest.create(&Lease { metadata: Some(metadata), spec: Some(spec) }).await;
    rest.get("kube-node-lease", node).await.unwrap()
}

pub async fn renew(rest: &Rest, lease: &mut Lease) {
    lease.spec.get_or_insert_default().renew_time = Some(SystemTime::now().into());
    *lease = rest.update(lease, "").await.expect("nobody else writes the lease");
}

async fn keep_renewed(rest: Rest, leases: Vec<Lease>) {
    let step = RENEWAL / u32::try_from(leases.len()).unwrap();
    let renewals = leases.into_iter().zip(0..).map(async |(mut lease, number)| {
        let mut ticks = tokio::time::interval_at(tokio::time::Instant::now() + step * number, RENEWAL);
        loop {
            ticks.tick().await;
            renew(&rest, &mut lease).await;
        }
    });
    futures::future::join_all(renewals).await;
}

async fn run_pods(rest: Rest) {
    let (mut pods, mut writes) = (rest.watch::<Pod>("default").await, JoinSet::new());
    loop {
        let mut pod: Pod = pods.next().await;
        if !model::pod::spec(&pod).node_name.is_empty()
            && pod.status.as_ref().is_some_and(|is| is.phase == phase::PENDING)
        {
            set_running(&mut pod);
            let rest = rest.clone();
            // After a conflict the watch brings the pod again.
            writes.spawn(async move { drop(rest.update(&pod, "/status").await) });
        }
        while let Some(written) = writes.try_join_next() {
            written.unwrap();
        }
    }
}

pub fn set_running(pod: &mut Pod) {
    let now = Some(SystemTime::now().into());
    // As a patch would: the server keeps those that it has.
    pod.meta_mut().managed_fields.clear();
    let status = pod.status.get_or_insert_default();
    (status.phase, status.start_time) = (phase::RUNNING.into(), now);
    status.conditions.extend([condition::INITIALIZED, condition::CONTAINERS_READY, condition::READY].map(|name| {
        PodCondition {
            r#type: name.into(),
            status: condition::TRUE.into(),
            last_transition_time: now,
            ..PodCondition::default()
        }
    }));
}

/// The result of `work`, unless a request of the nodes fails first.
pub async fn beside<T>(mut nodes: JoinSet<()>, work: impl Future<Output = T>) -> T {
    tokio::select! {
        result = work => result,
        ended = nodes.join_next() => panic!("the nodes have stopped: {ended:?}"),
    }
}
