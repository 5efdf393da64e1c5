//! `stay volume`: the directories of built-in volumes on the nodes.

mod adopt;
mod promote;
pub mod relocate;

use anyhow::{Context as _, anyhow, bail, ensure};
use api_client::{Error, Selection};
use health::{
    copies::Copies,
    inventory::{Inventory, copy_status, full_name, size},
};
use jiff::Timestamp;
use objects::volume::local;
use objects::volume::moves::{STRANDED, Stage};
use proto::{
    Kind as _,
    forestay::node::v1::{
        PurgeVolumeDirectoryRequest, VolumeDirectory, VolumeMoveRequest, volume_move_request::Operation,
    },
    k8s::core::v1::{Node, PersistentVolume},
};

use crate::{
    failure::Failures,
    output::{Streams, columns},
    session::Session,
};

/// List, move, adopt and purge the directories of built-in volumes
#[derive(Debug, clap::Args)]
pub struct Volume {
    #[command(subcommand)]
    pub action: VolumeAction,
}

#[derive(Debug, clap::Subcommand)]
pub enum VolumeAction {
    /// List the volume directories on all nodes, with their disk usage
    #[command(visible_alias = "ls")]
    List,
    Move(relocate::MoveClaims),
    Adopt(adopt::Adopt),
    Promote(promote::Promote),
    Purge(Purge),
}

/// Permanently delete an orphaned directory, or a deleted volume's directory before its retention period ends
#[derive(Debug, clap::Args)]
pub struct Purge {
    #[command(flatten)]
    pub location: Location,
    /// Confirm that the files should be deleted, even if this is the last copy (required)
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub delete_files: bool,
}

#[derive(Debug, clap::Args)]
pub struct Location {
    /// Name of the directory, as shown by `stay volume list`
    pub directory: String,
    /// Node that stores the directory
    #[arg(long)]
    pub node: String,
}

impl Volume {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        match self.action {
            VolumeAction::List => list(session, streams).await,
            VolumeAction::Move(claims) => Box::pin(claims.run(session, &session.namespace(), streams)).await,
            VolumeAction::Adopt(adopt) => Box::pin(adopt.run(session, streams)).await,
            VolumeAction::Promote(promote) => Box::pin(promote.run(session, streams)).await,
            VolumeAction::Purge(purge) => purge.run(session, streams).await,
        }
    }
}

impl Location {
    /// The node's root of volumes, and the directory. Of several with this name, one that is not deleted comes first.
    fn find<'a>(&self, inventory: &'a Inventory) -> anyhow::Result<(&'a str, &'a VolumeDirectory)> {
        let Self { directory, node } = self;
        let listed = inventory.nodes.get(node).with_context(|| format!("node {node} has no built-in volumes"))?;
        let listed = listed.as_ref().map_err(|why| anyhow!("cannot list the volumes on node {node}: {why}"))?;
        let found = listed.directories.iter().find(|found| found.name == *directory);
        let found = found
            .with_context(|| format!("directory {directory:?} not found on node {node}: see `stay volume list`"))?;
        ensure!(
            inventory.move_of(found).is_none(),
            "directory {directory} is being moved: wait, or run `stay volume move --cancel` for its claim"
        );
        Ok((&listed.root, found))
    }

    /// Returns the directory's name in the node's own data directory. A stranded one is moved there first.
    async fn recover(&self, session: &Session) -> anyhow::Result<String> {
        let Some(name) = self.directory.strip_suffix(STRANDED) else { return Ok(self.directory.clone()) };
        let id = format!("{:08x}", rand::random::<u32>());
        let request = VolumeMoveRequest {
            node: self.node.clone(),
            id: id.clone(),
            directories: vec![name.to_owned()],
            operation: Operation::RecoverStranded.into(),
            ..VolumeMoveRequest::default()
        };
        let opened = session.volume_moves_client()?.session(futures::stream::iter([request])).await;
        let response = opened.map_err(Error::from)?.into_inner().message().await.map_err(Error::from)?;
        ensure!(response.is_some(), "node {} did not respond: see `stay volume list`", self.node);
        Ok(Stage::Found.name(name, &id))
    }
}

async fn list(session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
    let (nodes, _) = session.client()?.list::<Node>("", Selection::default()).await?;
    let inventory =
        Inventory::read(&session.client()?, session.volume_directories_client()?, &Vec::from_iter(&nodes)).await?;
    let copies = Copies::read(&session.client()?).await;
    let last_copy = |uid: &str| copies.of(uid).first().map(|copy| copy.to_string());
    let mut rows = vec![["NODE", "DIRECTORY", "USED", "STATUS", "LAST COPY"].map(str::to_owned).to_vec()];
    for (node, directory) in inventory.directories() {
        let status = match (directory.deleted_seconds, inventory.volume_in(node, directory)) {
            (Some(seconds), _) => format!("Deleted at {}", Timestamp::from_second(seconds).unwrap_or_default()),
            (None, None) => match (inventory.move_of(directory), inventory.moved_claim(directory)) {
                (Some(record), _) => format!("Moving to {}", record.target),
                (None, Some(claim))
                    if inventory.volume_of(claim).and_then(|own| inventory.directory_of(own)).is_none() =>
                {
                    format!("Copy of unavailable {}", full_name(claim))
                }
                (None, Some(claim)) => format!("Old copy of {}", full_name(claim)),
                (None, None) if directory.name.ends_with(STRANDED) => "Stranded".to_owned(),
                (None, None) => "Orphaned".to_owned(),
            },
            (None, Some(volume)) => match inventory.claim_of(volume) {
                Some(claim) if local::peer(volume) == Some(node) => format!("Second copy of {}", full_name(claim)),
                Some(claim) => format!("Bound to {}", full_name(claim)),
                None => format!("Unbound volume {}", volume.meta().name),
            },
        };
        let copy = inventory.volume_in(node, directory).and_then(|volume| last_copy(&volume.meta().uid));
        let copy = copy.unwrap_or_else(|| "<none>".to_owned());
        rows.push(vec![node.to_owned(), directory.name.clone(), size(directory), status, copy]);
    }
    for volume in inventory.volumes.iter().filter(|volume| inventory.directory_of(volume).is_none()) {
        if let (Some(node), Some(directory), Some(copy)) =
            (local::node(volume), local::directory(volume), last_copy(&volume.meta().uid))
        {
            rows.push([node, directory, "unmeasured", "Unavailable", copy.as_str()].map(str::to_owned).to_vec());
        }
    }
    columns::print(streams.out, &rows)?;
    let mut rows = vec![["CLAIM", "STATE", "NODE", "ROLE", "COPY"].map(str::to_owned).to_vec()];
    rows.extend(inventory.volumes.iter().flat_map(|volume| replica_rows(&inventory, volume)));
    if rows.len() > 1 {
        writeln!(streams.out)?;
        columns::print(streams.out, &rows)?;
    }
    let mut failures = Failures::default();
    for (node, listed) in &inventory.nodes {
        if let Err(why) = listed {
            failures.report(streams, &anyhow!("node {node}: {why}"))?;
        }
    }
    failures.into_result()
}

/// One row for each copy of a replicated volume, including those on nodes that did not respond.
fn replica_rows(inventory: &Inventory, volume: &PersistentVolume) -> Vec<Vec<String>> {
    let Some(record) = volume_record::read(volume) else { return Vec::new() };
    let name = inventory.claim_of(volume).map_or_else(|| format!("<volume {}>", volume.meta().name), full_name);
    let row = |(node, role): (&str, &str)| {
        let status = inventory.copy_on(node, volume).map_or_else(|| "<unknown>".to_owned(), copy_status);
        vec![name.clone(), record.state.to_string(), node.to_owned(), role.to_owned(), status]
    };
    local::holders(volume).zip(["Primary", "Secondary"]).map(row).collect()
}

impl Purge {
    async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        ensure!(self.delete_files, "this command deletes files permanently: pass --delete-files to confirm");
        let Location { directory: name, node } = &self.location;
        let inventory = Inventory::read(
            &session.client()?,
            session.volume_directories_client()?,
            &[&session.client()?.get::<Node>("", node).await?],
        )
        .await?;
        let (_, first) = self.location.find(&inventory)?;
        // If a deleted volume and an orphan share the name, the one that expires anyway is meant.
        let mut same_name = inventory.directories().map(|(_, found)| found).filter(|found| found.name == *name);
        let directory = same_name.find(|found| found.deleted_seconds.is_some()).unwrap_or(first);
        if let Some(volume) = inventory.volume_in(node, directory) {
            bail!("directory {name} belongs to volume {}: delete its claim and the volume first", volume.meta().name);
        }
        let deleted_seconds = directory.deleted_seconds;
        let request = PurgeVolumeDirectoryRequest {
            node: node.clone(),
            name: self.location.recover(session).await?,
            deleted_seconds,
        };
        session.volume_directories_client()?.purge(request).await.map_err(Error::from)?;
        Ok(writeln!(streams.out, "{name} deleted from node {node}")?)
    }
}
