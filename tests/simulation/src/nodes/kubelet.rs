//! A kubelet: registers its node, renews its lease, waits for volumes, reports its pods and removes deleted ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use anyhow::Context;
use api_client::{Client, Reflector, Selection};
use ipnet::Ipv4Net;
use objects::{
    condition, label, pod,
    volume::{claims_of, csi},
};
use process_runtime::{
    clock::Clock,
    shutdown::{Shutdown, Tasks},
};
use proto::{
    Kind,
    codec::{schema, value_to_proto},
    k8s::{
        coordination::v1::Lease,
        core::v1::{Node, NodeCondition, PersistentVolume, PersistentVolumeClaim, Pod},
        meta::v1::{DeleteOptions, MicroTime, Preconditions, Time},
        storage::v1::CsiNode,
    },
};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout_at};
use tracing::debug;

use super::containers::Containers;
use crate::history::CSI_DRIVER;

const LEASES: &str = "kube-node-lease";
const RENEWAL: Duration = Duration::from_secs(4);
const RETRY: Duration = Duration::from_secs(1);

struct Kubelet {
    name: String,
    client: Client,
    clock: Arc<dyn Clock>,
    reflector: Reflector,
    /// By the pod's uid, as is the next.
    containers: BTreeMap<String, Containers>,
    volumes: BTreeMap<String, Vec<String>>,
    /// Pods that were started; it chooses the next address.
    started: usize,
    /// The revision of its last write.
    written: u64,
}

pub async fn run(name: String, client: Client, clock: Arc<dyn Clock>) {
    let own = |field: &str| Selection { fields: format!("{field}={name}"), ..Selection::default() };
    let watches = Reflector::builder(client.clone()).watch::<Pod>(own("spec.nodeName"));
    let reflector = watches.watch::<Node>(own("metadata.name")).start(&Tasks::new(), Shutdown::new());
    let mut changes = reflector.changes();
    reflector.synced().await;
    tokio::spawn(renew_lease(name.clone(), client.clone(), clock.clone()));
    let (containers, volumes) = Default::default();
    let mut kubelet = Kubelet { name, client, clock, reflector, containers, volumes, started: 0, written: 0 };
    loop {
        sleep(Duration::from_millis(rand::random_range(20..400))).await;
        kubelet.reflector.reached(kubelet.written).await;
        changes.take();
        let wake = match kubelet.sync().await {
            Ok(()) => kubelet.containers.values().filter_map(Containers::exits_at).min(),
            Err(error) => {
                debug!(node = kubelet.name, %error, "sync failed");
                Some(Instant::now() + RETRY)
            }
        };
        match wake {
            Some(wake) => drop(timeout_at(wake, changes.recv()).await),
            None => drop(changes.recv().await),
        }
    }
}

async fn renew_lease(name: String, client: Client, clock: Arc<dyn Clock>) {
    let new: Lease =
        object(&json!({"metadata": {"namespace": LEASES, "name": name}, "spec": {"holderIdentity": name}}));
    let mut known: Option<Lease> = None;
    loop {
        if known.is_none() {
            known = client.get(LEASES, &name).await.ok();
        }
        let mut lease = known.clone().unwrap_or_else(|| new.clone());
        lease.spec.get_or_insert_default().renew_time = Some(MicroTime { seconds: clock.now().as_second(), nanos: 0 });
        known = if known.is_some() { client.update(&lease).await.ok() } else { client.create(&lease).await.ok() };
        sleep(if known.is_some() { RENEWAL } else { RETRY }).await;
    }
}

impl Kubelet {
    async fn sync(&mut self) -> anyhow::Result<()> {
        let Some(node) = self.reflector.cache::<Node>().get("", &self.name) else { return self.register().await };
        let pods = self.reflector.cache::<Pod>().list();
        let is_active = |uid: &String| pods.iter().any(|pod| pod.meta().uid == *uid && !pod::is_terminal(pod));
        self.containers.retain(|uid, _| is_active(uid));
        self.volumes.retain(|uid, _| is_active(uid));
        // One pod's trouble does not hold up the others.
        let mut synced = Ok(());
        for pod in &pods {
            synced = synced.and(self.find_volumes(pod).await);
        }
        let node = self.report_node(node).await?;
        for pod in &pods {
            synced = synced.and(self.sync_pod(pod, &node).await);
        }
        synced
    }

    async fn register(&mut self) -> anyhow::Result<()> {
        let drivers = json!([{"name": CSI_DRIVER, "nodeID": self.name}]);
        let drivers: CsiNode = object(&json!({"metadata": {"name": self.name}, "spec": {"drivers": drivers}}));
        if let Err(error) = self.client.create(&drivers).await
            && !error.is_already_exists()
        {
            return Err(error.into());
        }
        let resources = json!({"cpu": "4", "memory": "8Gi", "pods": "110"});
        let node: Node = object(&json!({
            "metadata": {"name": self.name, "labels": {(label::HOSTNAME): self.name}},
            "status": {"capacity": resources, "allocatable": resources},
        }));
        self.written = objects::meta::revision(self.client.create(&node).await?.meta());
        Ok(())
    }

    async fn find_volumes(&mut self, pod: &Pod) -> anyhow::Result<()> {
        if !pod::is_live(pod) || self.volumes.contains_key(&pod.meta().uid) {
            return Ok(());
        }
        let mut names = Vec::new();
        for used in claims_of(pod) {
            let claim: PersistentVolumeClaim = self.client.get(&pod.meta().namespace, &used.claim).await?;
            let volume: PersistentVolume = self.client.get("", &claim.spec.unwrap_or_default().volume_name).await?;
            names.extend(csi::source(&volume).map(|source| csi::unique_name(&source.driver, &source.volume_handle)));
        }
        self.volumes.insert(pod.meta().uid.clone(), names);
        Ok(())
    }

    /// A volume is reported as in use before it is mounted. Returns the node as it is then.
    async fn report_node(&mut self, known: Arc<Node>) -> anyhow::Result<Arc<Node>> {
        let in_use = Vec::from_iter(self.volumes.values().flatten().cloned().collect::<BTreeSet<_>>());
        let mut status = known.status.clone().unwrap_or_default();
        if status.volumes_in_use == in_use && condition::is_true(&status.conditions, condition::READY) {
            return Ok(known);
        }
        status.volumes_in_use = in_use;
        let (r#type, holds) = (condition::READY.to_owned(), condition::TRUE.to_owned());
        let ready =
            NodeCondition { r#type, status: holds, last_heartbeat_time: Some(self.now()), ..Default::default() };
        condition::set(&mut status.conditions, ready, self.now());
        let node = self.client.update_status(&Node { status: Some(status), ..(*known).clone() }).await?;
        self.written = objects::meta::revision(node.meta());
        Ok(Arc::new(node))
    }

    async fn sync_pod(&mut self, pod: &Pod, node: &Node) -> anyhow::Result<()> {
        let (meta, now) = (pod.meta(), self.now());
        if pod::is_terminal(pod) {
            return self.remove_if_deleted(pod).await;
        }
        if pod::is_live(pod) && !self.containers.contains_key(&meta.uid) && self.has_volumes(pod, node) {
            let ip = self.next_address(node).context("the node has no pod CIDR")?;
            self.containers.insert(meta.uid.clone(), Containers::start(pod, ip, now));
        }
        let mut changed = pod.clone();
        if let Some(containers) = self.containers.get_mut(&meta.uid) {
            containers.advance(pod, now);
            changed.status = Some(containers.status(pod, now));
        } else if pod::is_deleting(pod) {
            changed.status.get_or_insert_default().phase = pod::phase::FAILED.to_owned();
        }
        if pod::phase(&changed) != pod::phase(pod) || pod::is_ready(&changed) != pod::is_ready(pod) {
            self.written = objects::meta::revision(self.client.update_status(&changed).await?.meta());
        }
        Ok(())
    }

    async fn remove_if_deleted(&self, pod: &Pod) -> anyhow::Result<()> {
        let meta = pod.meta();
        // A pod without a grace period or finalizers is left if the API server failed between the two writes of its deletion.
        if meta.deletion_grace_period_seconds.is_some_and(|seconds| seconds > 0 || meta.finalizers.is_empty()) {
            let preconditions = Some(Preconditions { uid: Some(meta.uid.clone()), resource_version: None });
            let options = DeleteOptions { grace_period_seconds: Some(0), preconditions, ..DeleteOptions::default() };
            self.client.delete::<Pod>(&meta.namespace, &meta.name, options).await?;
        }
        Ok(())
    }

    fn has_volumes(&self, pod: &Pod, node: &Node) -> bool {
        let attached = node.status.as_ref().map(|status| status.volumes_attached.as_slice()).unwrap_or_default();
        let is_attached = |name: &String| attached.iter().any(|volume| volume.name == *name);
        self.volumes.get(&pod.meta().uid).is_some_and(|names| names.iter().all(is_attached))
    }

    fn next_address(&mut self, node: &Node) -> Option<String> {
        let network: Ipv4Net = node.spec.as_ref()?.pod_cidr.parse().ok()?;
        self.started += 1;
        let mut addresses = network.hosts().cycle().skip(self.started).map(|address| address.to_string());
        addresses.find(|address| self.containers.values().all(|containers| containers.ip != *address))
    }

    fn now(&self) -> Time {
        Time::from_seconds(self.clock.now().as_second())
    }
}

fn object<K: Kind>(manifest: &Value) -> K {
    let message = schema().message(K::MESSAGE).expect("each kind is in the schema");
    let encoded = value_to_proto(message, manifest).expect("the manifest is valid");
    K::decode_bytes(encoded.bytes.into()).expect("it was just encoded")
}
