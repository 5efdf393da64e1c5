//! `stay volume promote`: overrides the arbitration of a replicated volume.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use api_client::Selection;
use health::{inventory::Inventory, is_ready};
use objects::volume::local;
use proto::{
    Kind as _,
    k8s::core::v1::{Node, PersistentVolume},
};
use volume_record::{Record, State};

use crate::{output::Streams, session::Session};

const WAIT_SECONDS: usize = 60;

/// Activate a possibly stale copy of a replicated volume whose other copy is permanently lost
#[derive(Debug, clap::Args)]
pub struct Promote {
    /// Name of the claim
    pub claim: String,
    /// Node whose copy becomes the volume
    #[arg(long)]
    pub node: String,
    /// Give up the writes that this copy lacks. Without this flag, the command only describes the possible loss
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub accept_data_loss: bool,
}

impl Promote {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let (client, namespace) = (session.client()?, session.namespace());
        let Self { claim: name, node, .. } = &self;
        let (mut nodes, _) = client.list::<Node>("", Selection::default()).await?;
        nodes.retain(is_ready);
        let inventory = Inventory::read(&client, session.volume_directories_client()?, &Vec::from_iter(&nodes)).await?;
        let claim = inventory.claim(&namespace, name);
        let claim = claim.with_context(|| format!("claim {name:?} not found in namespace {namespace}"))?;
        let mut volume = inventory.volume_of(claim).with_context(|| format!("claim {name} has no volume"))?.clone();
        let record = self.decide(&inventory, &volume)?;
        volume_record::write(&mut volume, &record);
        match client.update(&volume).await {
            Err(error) if error.is_conflict() => bail!("the volume has just changed: run the command again"),
            updated => updated.with_context(|| format!("cannot update PersistentVolume {}", volume.meta().name))?,
        };
        for _ in 0..WAIT_SECONDS {
            session.delay(Duration::from_secs(1)).await;
            let stored = volume_record::read(&client.get::<PersistentVolume>("", &volume.meta().name).await?);
            if stored.is_some_and(|stored| stored.owner == *node && stored.state != State::Forced) {
                return Ok(writeln!(streams.out, "persistentvolumeclaim/{name} now uses its copy on node {node}")?);
            }
        }
        bail!(
            "node {node} has not activated its copy, and keeps trying: see `stay volume list`. Until it succeeds, you can promote the other copy instead"
        )
    }

    /// The record to write.
    fn decide(&self, inventory: &Inventory, volume: &PersistentVolume) -> anyhow::Result<Record> {
        let Self { claim, node, .. } = self;
        let record = volume_record::read(volume).with_context(|| format!("claim {claim} is not replicated"))?;
        let owner = &record.owner;
        ensure!(
            inventory.copy_on(owner, volume).is_none_or(|copy| !copy.mountable),
            "claim {claim} is working on node {owner}: drain that node to switch copies without losing data"
        );
        let listed = inventory.nodes.get(node).and_then(|listed| listed.as_ref().ok());
        let listed = listed.with_context(|| format!("node {node} does not exist or is not responding"))?;
        let mut present = listed.directories.iter().filter(|found| found.deleted_seconds.is_none());
        ensure!(
            present.any(|found| local::directory(volume) == Some(found.name.as_str())),
            "node {node} has no copy of claim {claim}: see `stay volume list`"
        );
        let others = Vec::from_iter(local::holders(volume).filter(|other| *other != node.as_str())).join(" or ");
        let others = if others.is_empty() { "another node" } else { others.as_str() };
        ensure!(
            self.accept_data_loss,
            "promoting the copy on {node} permanently loses every write that only {others} has, including committed transactions, and gives up the copy there. Nothing was changed. If that copy cannot return, make sure that no pod still uses it, and pass --accept-data-loss"
        );
        Ok(record.forced(node))
    }
}

#[cfg(test)]
mod tests {
    use objects::volume::{Layout, PROVISIONED_BY};
    use proto::forestay::node::v1::{ListVolumeDirectoriesResponse, VolumeCopy, VolumeDirectory};

    use super::*;

    #[test]
    fn promotion_needs_consent_a_copy_and_an_unavailable_volume() {
        let mut volume = PersistentVolume::default();
        volume.meta_mut().annotations.insert(PROVISIONED_BY.into(), Layout::Replicated.provisioner().into());
        local::set_location(&mut volume, &Node::default(), "/v/image".into());
        let record = Record::new("epoch", 0, "a", 1).claimed("a").with_peer(Some("b"));
        volume_record::write(&mut volume, &record);
        let decide = |node: &str, accept_data_loss: bool, mountable: bool| {
            let (mut owner, mut peer): (ListVolumeDirectoriesResponse, ListVolumeDirectoriesResponse) =
                Default::default();
            owner.copies.push(VolumeCopy { mountable, ..Default::default() });
            peer.directories.push(VolumeDirectory { name: "image".into(), ..Default::default() });
            let nodes = [("a".to_owned(), Ok(owner)), ("b".to_owned(), Ok(peer))].into();
            let command = Promote { claim: "db".into(), node: node.into(), accept_data_loss };
            command.decide(&Inventory { nodes, ..Inventory::default() }, &volume).map_err(|error| error.to_string())
        };
        assert_eq!(decide("b", true, false), Ok(record.forced("b")));
        assert!(decide("b", false, false).unwrap_err().contains("every write that only a has"));
        assert!(decide("b", true, true).unwrap_err().contains("is working on node a"));
        assert!(decide("a", true, false).unwrap_err().contains("has no copy"));
    }
}
