//! Matches built-in volumes with the directories on the nodes, for `stay volume` and `stay doctor`.

use std::{collections::BTreeMap, time::Duration};

use api_client::{Client, Error, Selection, error::failure};
use futures::{StreamExt as _, stream};
use objects::{
    node::serves_grpc,
    volume::{
        local,
        moves::{Move, Stage},
    },
};
use proto::{
    Kind as _,
    forestay::node::v1::{
        ListVolumeDirectoriesRequest, ListVolumeDirectoriesResponse, VolumeCopy, VolumeDirectory,
        volume_directories_client::VolumeDirectoriesClient,
    },
    k8s::core::v1::{Node, PersistentVolume, PersistentVolumeClaim},
};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::{Code, transport::Channel};

const TIMEOUT: Duration = Duration::from_secs(12);
const ALL_NODES_TIMEOUT: Duration = Duration::from_secs(40);
const REQUESTS_MAX: usize = 32;

#[derive(Clone, Debug, Default)]
pub struct Inventory {
    pub claims: Vec<PersistentVolumeClaim>,
    pub volumes: Vec<PersistentVolume>,
    /// By the name of each node that was asked: its directories, or why they are unknown.
    pub nodes: BTreeMap<String, Result<ListVolumeDirectoriesResponse, String>>,
}

impl Inventory {
    /// # Errors
    /// Returns an error if claims or volumes cannot be listed.
    pub async fn read(
        client: &Client,
        service: VolumeDirectoriesClient<Channel>,
        nodes: &[&Node],
    ) -> Result<Self, Error> {
        let timed_out = |_| Error::from_status(failure(504, "Timeout", "the API is not responding"));
        let lists =
            futures::future::try_join(client.list("", Selection::default()), client.list("", Selection::default()));
        let ((claims, _), (volumes, _)) = timeout(2 * TIMEOUT, lists).await.map_err(timed_out)??;
        let deadline = Instant::now() + ALL_NODES_TIMEOUT;
        let names: Vec<String> =
            nodes.iter().filter(|node| serves_grpc(node)).map(|node| node.meta().name.clone()).collect();
        let asked = stream::iter(names).map(|node| {
            let mut service = service.clone();
            async move {
                let listing = service.list(ListVolumeDirectoriesRequest { node: node.clone() });
                let listed = match timeout_at(deadline.min(Instant::now() + TIMEOUT), listing).await {
                    Ok(Ok(listed)) => Ok(listed.into_inner()),
                    Ok(Err(status)) if status.code() == Code::Unimplemented => {
                        Err("masters and nodes must be running Forestay 0.4 or later".to_owned())
                    }
                    Ok(Err(status)) => Err(status.message().to_owned()),
                    Err(_) => Err("the node did not respond in time".to_owned()),
                };
                (node, listed)
            }
        });
        Ok(Self { claims, volumes, nodes: asked.buffer_unordered(REQUESTS_MAX).collect().await })
    }

    /// All directories, each with its node.
    pub fn directories(&self) -> impl Iterator<Item = (&str, &VolumeDirectory)> {
        let answers = self.nodes.iter().filter_map(|(node, listed)| Some((node.as_str(), listed.as_ref().ok()?)));
        answers.flat_map(|(node, listed)| listed.directories.iter().map(move |directory| (node, directory)))
    }

    /// The directory of a built-in volume, if its node has listed it.
    pub fn directory_of(&self, volume: &PersistentVolume) -> Option<&VolumeDirectory> {
        let (listed, name) = (self.nodes.get(local::node(volume)?)?.as_ref().ok()?, local::directory(volume)?);
        listed.directories.iter().find(|directory| directory.name == name && directory.deleted_seconds.is_none())
    }

    /// The volume that uses a directory. It may be a `local` volume that a user wrote.
    pub fn volume_in(&self, node: &str, directory: &VolumeDirectory) -> Option<&PersistentVolume> {
        let uses = |volume: &&PersistentVolume| {
            local::directory(volume) == Some(&directory.name)
                && (local::node(volume).is_none_or(|own| own == node) || local::peer(volume) == Some(node))
        };
        self.volumes.iter().find(uses).filter(|_| directory.deleted_seconds.is_none())
    }

    /// What a node reports about its copy of a replicated volume.
    pub fn copy_on(&self, node: &str, volume: &PersistentVolume) -> Option<&VolumeCopy> {
        self.nodes.get(node)?.as_ref().ok()?.copies.iter().find(|copy| copy.volume == volume.meta().name)
    }

    /// The moves in progress, each with the volume that holds its record.
    pub fn moves(&self) -> impl Iterator<Item = (&PersistentVolume, Move)> {
        let records = self.volumes.iter().filter_map(|volume| Some((volume, Move::read(volume)?)));
        records.filter(|(_, record)| !record.phase.is_final())
    }

    /// The move in progress that needs this directory.
    pub fn move_of(&self, directory: &VolumeDirectory) -> Option<Move> {
        let name = directory.name.as_str();
        let name = Stage::Moving.original(name).or_else(|| Stage::Incoming.original(name)).unwrap_or(name);
        self.moves().map(|(_, record)| record).find(|record| record.members.iter().any(|one| one.directory == name))
    }

    /// The claim that used this directory until it was moved.
    pub fn moved_claim(&self, directory: &VolumeDirectory) -> Option<&PersistentVolumeClaim> {
        let name = Stage::Moved.original(&directory.name)?;
        self.claim_of(self.volumes.iter().find(|volume| local::directory(volume) == Some(name))?)
    }

    pub fn claim_of(&self, volume: &PersistentVolume) -> Option<&PersistentVolumeClaim> {
        let uid = &volume.spec.as_ref()?.claim_ref.as_ref()?.uid;
        self.claims.iter().find(|claim| claim.meta().uid == *uid)
    }

    pub fn claim(&self, namespace: &str, name: &str) -> Option<&PersistentVolumeClaim> {
        self.claims.iter().find(|claim| claim.meta().namespace == namespace && claim.meta().name == name)
    }

    /// By the volume's own reference, because any claim can name any volume.
    pub fn volume_of(&self, claim: &PersistentVolumeClaim) -> Option<&PersistentVolume> {
        self.volumes.iter().find(|volume| {
            let owner = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref());
            owner.is_some_and(|owner| owner.uid == claim.meta().uid)
        })
    }
}

pub fn full_name(claim: &PersistentVolumeClaim) -> String {
    format!("{}/{}", claim.meta().namespace, claim.meta().name)
}

/// Disk usage, rounded up.
pub fn size(directory: &VolumeDirectory) -> String {
    directory.used_bytes.map_or_else(|| "unmeasured".to_owned(), |bytes| format!("{}Mi", bytes.div_ceil(1 << 20)))
}

/// One line, without the control characters that a node could send.
pub fn copy_status(copy: &VolumeCopy) -> String {
    let progress = copy.resync_percent.map(|percent| format!("resync {percent}% done"));
    let frozen = if copy.frozen { "writes suspended" } else { "" };
    let parts = [copy.disk.as_str(), frozen, progress.as_deref().unwrap_or(&copy.waiting), copy.error.as_str()];
    Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join(", ").replace(char::is_control, " ")
}
