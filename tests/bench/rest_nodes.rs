//! Nodes that are only REST requests, so that any control plane can have the same: each registers, renews its Lease four
//! times within its duration, and reports its pods as running with one write. They share connections and a watch.

use std::{
    collections::BTreeSet,
    pin::pin,
    time::{Duration, SystemTime},
};

use futures::{StreamExt, stream};
use objects::{condition, phase::pod as phase};
use proto::{
    Kind,
    k8s::{
        coordination::v1::{Lease, LeaseSpec},
        core::v1::{Node, NodeCondition, NodeSpec, NodeStatus, Pod, PodCondition},
        meta::v1::ObjectMeta,
        resource::Quantity,
    },
};
use tokio::{task::JoinSet, time::Instant};

use crate::{
    rest::{Endpoint, Rest},
    workloads::HOLLOW,
};

/// The usual duration of a node's Lease.
pub const LEASE_SECONDS: u16 = 40;
/// Nodes that register at a time.
const REGISTERING: usize = 32;
/// So many share a connection for their renewals.
const NODES_PER_CONNECTION: usize = 100;
/// Each node has 256 of these addresses.
pub const POD_CIDR: &str = "10.0.0.0/8";

/// What a node does when its Lease renewal is refused.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OnRefusal {
    /// Reads the Lease again, as a kubelet does.
    Retry,
    Fail,
}

/// Returns once all nodes take pods. They run those of the namespace `default` until the result is dropped.
pub async fn start(endpoint: &Endpoint, count: usize, lease_seconds: u16) -> JoinSet<()> {
    let mut running = register(endpoint, count, lease_seconds, OnRefusal::Retry).await;
    running.spawn(run_pods(endpoint.connect().await.unwrap()));
    running
}

/// Like [`start`], but the nodes only renew their Leases.
pub async fn register(endpoint: &Endpoint, count: usize, lease_seconds: u16, on_refusal: OnRefusal) -> JoinSet<()> {
    let (rest, mut running, began) = (&endpoint.connect().await.unwrap(), JoinSet::new(), Instant::now());
    let interval = Duration::from_secs(lease_seconds.into()) / 4;
    let register = async |number| {
        let node = node(number);
        rest.create(&node).await;
        (number, create_lease(rest, &node.meta().name, lease_seconds).await)
    };
    let mut groups = pin!(stream::iter(0..count).map(register).buffered(REGISTERING).chunks(NODES_PER_CONNECTION));
    while let Some(group) = groups.next().await {
        let connection = endpoint.connect().await.unwrap();
        for (number, lease) in group {
            // As kubelets do, at hundredths of the interval.
            let turn = began + interval / 100 * u32::try_from(number % 100).unwrap();
            running.spawn(keep_renewed(connection.as_node(&lease.meta().name), lease, turn, interval, on_refusal));
        }
    }
    let (mut nodes, mut untainted) = (rest.watch::<Node>("").await, BTreeSet::new());
    while untainted.len() < count {
        let node: Node = nodes.next().await;
        if node.meta().name.starts_with("node-") && node.spec.as_ref().is_none_or(|spec| spec.taints.is_empty()) {
            untainted.insert(node.meta().name.clone());
        }
    }
    running
}

/// An address in a node's pod network. The first network is left to a node with a kubelet.
pub fn pod_address(node: usize, host: usize) -> String {
    let [high, low] = u16::try_from(node + 1).expect("the pod network is full").to_be_bytes();
    format!("10.{high}.{low}.{host}")
}

/// It brings its pod network, as from a cloud.
fn node(number: usize) -> Node {
    let pod_cidr = format!("{}/24", pod_address(number, 0));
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
        metadata: Some(ObjectMeta { name: format!("node-{number}"), labels, ..ObjectMeta::default() }),
        spec: Some(NodeSpec { pod_cidrs: vec![pod_cidr.clone()], pod_cidr, ..NodeSpec::default() }),
        status: Some(NodeStatus {
            capacity: room.clone().into(),
            allocatable: room.into(),
            conditions: vec![ready],
            ..NodeStatus::default()
        }),
    }
}

pub async fn create_lease(rest: &Rest, node: &str, seconds: u16) -> Lease {
    let metadata = ObjectMeta { name: node.to_owned(), namespace: "kube-node-lease".into(), ..ObjectMeta::default() };
    let spec = LeaseSpec {
        holder_identity: Some(node.to_owned()),
        lease_duration_seconds: Some(seconds.into()),
        renew_time: Some(SystemTime::now().into()),
        ..LeaseSpec::default()
    };
    rest.create(&Lease { metadata: Some(metadata), spec: Some(spec) }).await;
    rest.get("kube-node-lease", node).await.unwrap()
}

#[cfg(test)]
pub async fn renew(rest: &Rest, lease: &mut Lease) {
    lease.spec.get_or_insert_default().renew_time = Some(SystemTime::now().into());
    *lease = rest.update(lease, "").await.expect("nobody else writes the lease");
}

/// Renews at `turn`, and at each interval from there.
async fn keep_renewed(rest: Rest, mut lease: Lease, mut turn: Instant, interval: Duration, on_refusal: OnRefusal) {
    loop {
        while turn <= Instant::now() {
            turn += interval;
        }
        tokio::time::sleep_until(turn).await;
        lease.spec.get_or_insert_default().renew_time = Some(SystemTime::now().into());
        let answer = match rest.update(&lease, "").await {
            None if on_refusal == OnRefusal::Fail => panic!("{} could not renew its Lease", lease.meta().name),
            None => rest.get("kube-node-lease", &lease.meta().name).await,
            renewed => renewed,
        };
        lease = answer.unwrap_or(lease);
    }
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
