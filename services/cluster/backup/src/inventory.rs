//! The built-in volumes that the cluster has now.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use anyhow::{Context, Result};
use api_client::{Client, Selection};
use jiff::Timestamp;
use objects::{
    condition,
    meta::{has_finalizer, key},
    pod::is_terminal,
    volume::{Layout, claims_of, local, requested},
};
use proto::{
    Kind,
    k8s::core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod},
};
use tokio::time::timeout;

use crate::{manifest::VolumeId, transfer::CHUNK_TIMEOUT};

/// An annotation of a PersistentVolume. Changing it makes the masters copy the volume again.
const RESTORED_AT: &str = "forestay.dev/restored-at";

/// The built-in volume of a claim.
#[derive(Clone, Default)]
pub struct Volume {
    pub id: VolumeId,
    pub name: String,
    pub created: Timestamp,
    /// When a backup last replaced its files.
    pub restored: Option<Timestamp>,
    pub node: String,
    pub directory: String,
    /// False until a pod has used the volume.
    pub has_directory: bool,
    /// The claim's size, which only images enforce.
    pub requested_bytes: u64,
    pub layout: Layout,
    /// The directories that are copied from one snapshot, including this one. Empty unless the volume has an image.
    pub snapshot_group: BTreeSet<String>,
}

#[derive(Default)]
pub struct Inventory {
    /// By `NAMESPACE/NAME` of the claim.
    pub claims: BTreeMap<String, Volume>,
    /// The uids of volumes whose claim was deleted.
    pub unclaimed: BTreeSet<String>,
    /// The uids of the nodes that are ready.
    pub ready_nodes: BTreeSet<String>,
}

impl Inventory {
    pub async fn read(client: &Client) -> Result<Self> {
        let lists = futures::future::try_join3(
            client.list::<PersistentVolumeClaim>("", Selection::default()),
            client.list::<PersistentVolume>("", Selection::default()),
            client.list::<Node>("", Selection::default()),
        );
        let lists = timeout(CHUNK_TIMEOUT, lists).await.context("the API is not responding")?;
        let ((claims, _), (volumes, _), (nodes, _)) =
            lists.context("cannot list the claims (this requires a running API server)")?;
        let mut inventory = Self::of(&claims, &volumes, &nodes);
        for namespace in inventory.namespaces_with_several_images() {
            let listed = timeout(CHUNK_TIMEOUT, client.list::<Pod>(&namespace, Selection::default())).await;
            let (pods, _) = listed.context("the API is not responding")?.context("cannot list pods")?;
            join_groups(&mut inventory.claims, &pods);
        }
        Ok(inventory)
    }

    fn namespaces_with_several_images(&self) -> BTreeSet<String> {
        let mut seen = BTreeSet::new();
        let images = self.claims.iter().filter(|(_, volume)| volume.layout.is_image());
        let namespaces = images.filter_map(|(claim, _)| Some(claim.split_once('/')?.0));
        namespaces.filter(|namespace| !seen.insert(*namespace)).map(str::to_owned).collect()
    }

    fn of(claims: &[PersistentVolumeClaim], volumes: &[PersistentVolume], nodes: &[Node]) -> Self {
        let claims: BTreeMap<_, _> = claims.iter().map(|claim| (&claim.meta().uid, claim)).collect();
        let node_uids: BTreeMap<_, _> = nodes.iter().map(|node| (&node.meta().name, node.meta().uid.clone())).collect();
        let with_claim = |volume: &PersistentVolume| {
            // By the claim that a volume names: any claim can name any volume.
            let claim = *claims.get(&volume.spec.as_ref()?.claim_ref.as_ref()?.uid)?;
            let (meta, node) = (volume.meta(), local::node(volume)?.to_owned());
            let has_image = Layout::of(volume).is_image() && has_finalizer(meta, local::FOLDER);
            let found = Volume {
                id: VolumeId { uid: meta.uid.clone(), node_uid: node_uids.get(&node).cloned().unwrap_or_default() },
                created: Timestamp::from_second(meta.creation_timestamp.as_ref()?.seconds).ok()?,
                name: meta.name.clone(),
                restored: restored_at(volume),
                node,
                directory: local::folder(volume, Path::new(""))?.to_str()?.to_owned(),
                has_directory: has_finalizer(meta, local::FOLDER),
                requested_bytes: u64::try_from(requested(claim).value()).unwrap_or(0),
                layout: Layout::of(volume),
                snapshot_group: local::directory(volume).filter(|_| has_image).map(str::to_owned).into_iter().collect(),
            };
            Some((key(claim.meta()), found))
        };
        let unclaimed = volumes.iter().filter(|volume| with_claim(volume).is_none());
        Self {
            claims: volumes.iter().filter_map(with_claim).collect(),
            unclaimed: unclaimed.map(|volume| volume.meta().uid.clone()).collect(),
            ready_nodes: nodes.iter().filter(|node| is_ready(node)).map(|node| node.meta().uid.clone()).collect(),
        }
    }

    /// Whether the volume with this uid is the current one of `claim`.
    pub fn is_bound(&self, claim: &str, uid: &str) -> bool {
        self.claims.get(claim).is_some_and(|volume| volume.id.uid == uid)
    }
}

pub fn restored_at(volume: &PersistentVolume) -> Option<Timestamp> {
    volume.meta().annotations.get(RESTORED_AT)?.parse().ok()
}

pub fn set_restored(volume: &mut PersistentVolume) {
    volume.meta_mut().annotations.insert(RESTORED_AT.to_owned(), Timestamp::now().to_string());
}

pub async fn record_restore(client: &Client, name: &str) -> Result<()> {
    let updating = async {
        loop {
            let mut volume = client.get::<PersistentVolume>("", name).await?;
            set_restored(&mut volume);
            match client.update(&volume).await {
                Err(error) if error.is_conflict() => {}
                updated => return anyhow::Ok(updated?),
            }
        }
    };
    timeout(CHUNK_TIMEOUT, updating).await.context("the API is not responding")?.map(drop)
}

fn is_ready(node: &Node) -> bool {
    node.status.as_ref().is_some_and(|status| condition::is_true(&status.conditions, condition::READY))
}

/// Joins the snapshot groups of volumes that share a pod.
fn join_groups(claims: &mut BTreeMap<String, Volume>, pods: &[Pod]) {
    for pod in pods.iter().filter(|pod| !is_terminal(pod)) {
        let mut by_node = BTreeMap::<String, BTreeSet<String>>::new();
        for used in claims_of(pod) {
            if let Some(volume) = claims.get(&format!("{}/{}", pod.meta().namespace, used.claim)) {
                by_node.entry(volume.node.clone()).or_default().extend(volume.snapshot_group.iter().cloned());
            }
        }
        for (node, group) in by_node.into_iter().filter(|(_, group)| group.len() > 1) {
            for volume in claims.values_mut().filter(|volume| volume.node == node && group.contains(&volume.directory))
            {
                volume.snapshot_group.clone_from(&group);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_that_share_pods_share_a_snapshot() {
        let mut claims = BTreeMap::from(["a", "b", "c", "d", "plain"].map(|name| {
            let snapshot_group = (name != "plain").then(|| name.to_owned()).into_iter().collect();
            (format!("/{name}"), Volume { directory: name.into(), snapshot_group, ..Volume::default() })
        }));
        let pods = [["a", "b"], ["b", "c"], ["c", "plain"]].map(|names| {
            let mut pod = Pod::default();
            for name in names {
                let mut volume = proto::k8s::core::v1::Volume::default();
                let source = volume.volume_source.get_or_insert_default();
                source.persistent_volume_claim.get_or_insert_default().claim_name = name.into();
                pod.spec.get_or_insert_default().volumes.push(volume);
            }
            pod
        });
        join_groups(&mut claims, &pods);
        assert_eq!(Vec::from_iter(claims.values().map(|volume| volume.snapshot_group.len())), [3, 3, 3, 1, 0]);
    }
}
